//! Reads the settings: `streambus.toml`, then `STREAMBUS_SECTION__KEY` variables, then flags. Later
//! sources override earlier ones. Each value remembers where it came from.
//!
//! Which settings there are stands in `src/settings`.

#![forbid(unsafe_code)]

use streambus_settings::Config;
use streambus_settings::node::NodeIo;
use streambus_settings::storage::{CommitSync, StorageConfig};
use streambus_shards::{Backend, choose_backend};
use streambus_storage::{AdoptionRules, LaneConfig, SyncMode};

mod check;
mod cores;
mod kafka_file;
mod load;
mod otel;
mod show;
mod source;
#[cfg(test)]
mod tests;
mod topology;
mod variables;

pub use check::{LANES_MAX, hosts_overlap};
pub use cores::{CONTROL_CPU_FILE, CORE_MEMORY_BYTES, CorePlan, node_memory_bytes};
pub use kafka_file::import_kafka_file;
pub use load::{LoadedConfig, load};
pub use show::{SettingView, to_toml};
pub use source::{FlagSetting, Origin, SettingsFile, Sources};
pub use topology::{Topology, parse_cpus, show_cpus};

/// Why a node does not start, as one line with the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct StartRefusal(pub String);

impl From<StartRefusal> for String {
    fn from(refusal: StartRefusal) -> String {
        refusal.0
    }
}

/// The number of threads with an executor: the cores, and in a cluster the control thread.
pub fn executor_count(config: &Config) -> usize {
    CorePlan::here(config).cores + usize::from(config.cluster.address.is_some())
}

/// The backend that `node.io` demands. `None` leaves the choice open.
pub fn wanted_backend(config: &Config) -> Option<Backend> {
    match config.node.io {
        NodeIo::Auto => None,
        NodeIo::Uring => Some(Backend::Uring),
        NodeIo::Glommio => Some(Backend::Glommio),
        NodeIo::Epoll => Some(Backend::Epoll),
    }
}

/// `node.io` demands `io_uring`, which is not available.
#[derive(Debug, thiserror::Error)]
#[error("{0}; or set node.io=auto, which falls back to epoll")]
pub struct IoRefused(String);

/// Sets the backend of this process by `node.io`, for this many executors. Logs a fallback.
///
/// # Errors
/// If `io_uring` is demanded and not available.
pub fn choose_io(config: &Config, executors: usize) -> Result<(), IoRefused> {
    let choice = choose_backend(wanted_backend(config), executors)
        .map_err(|why| IoRefused(why.to_string()))?;
    if let Some(refused) = &choice.refusal {
        tracing::warn!(
            "the node falls back to epoll, which is slower but equally durable; {refused}; or set node.io=epoll to accept that"
        );
    }
    Ok(())
}

/// What each lane is opened with.
pub fn lane_config(storage: &StorageConfig) -> LaneConfig {
    let defaults = LaneConfig::default();
    LaneConfig {
        adoption: storage.write_once.then(|| AdoptionRules {
            commit_bytes_min: storage.write_once_commit_bytes_min,
            run_bytes_min: storage.write_once_run_bytes_min,
            bytes_per_second_min: storage.write_once_bytes_per_second_min,
            ..AdoptionRules::default()
        }),
        erase_deadline: std::time::Duration::from_millis(storage.erase_deadline_ms),
        delete_piece_bytes: (storage.wal_file_bytes / 64).min(defaults.delete_piece_bytes),
        // The cache must hold the strides of several readers.
        read_stride_bytes: (storage.cache_bytes as u64 / 16)
            .clamp(64 << 10, defaults.read_stride_bytes),
        wal_file_bytes: storage.wal_file_bytes,
        wal_files_max: storage.wal_files_max as u64,
        memtable_bytes: storage.memtable_bytes,
        memtables_frozen_max: storage.memtables_frozen_max,
        memtables_kept_bytes: storage.memtables_kept_bytes.unwrap_or(0),
        table_files_max: storage.table_files_max.unwrap_or(defaults.table_files_max),
        unmerged_index_bytes: storage
            .unmerged_index_bytes
            .unwrap_or(storage.memtable_bytes / 2),
        block_bytes: storage.block_bytes,
        cache_bytes: storage.cache_bytes,
        commit_bytes_max: storage.commit_bytes_max,
        scrub_bytes_per_second: storage.scrub_bytes_per_second,
        scrub_interval: std::time::Duration::from_millis(storage.scrub_interval_ms),
        sync: match storage.sync {
            CommitSync::Dsync => SyncMode::Dsync,
            CommitSync::Fdatasync => SyncMode::WriteThenSync,
        },
        ..defaults
    }
}

/// What is wrong with the settings; its text is one line that says what, where and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The settings file is not TOML.
    #[error("settings at {origin} are not TOML: {reason}")]
    Syntax {
        /// Where the reader stopped.
        origin: Origin,
        /// What it stopped at.
        reason: String,
    },
    /// A source names a setting that there is not.
    #[error("unknown setting {path} ({origin}): {}", suggestion_words(suggestion.as_deref()))]
    Unknown {
        /// The name as given.
        path: String,
        /// Who named it.
        origin: Origin,
        /// The setting that was probably meant.
        suggestion: Option<String>,
    },
    /// A value that isn't of its setting's type or is outside its bound.
    #[error("{path} = {value} ({origin}) is refused: it must be {wants}")]
    Value {
        /// The setting.
        path: String,
        /// The value as given.
        value: String,
        /// Who gave it.
        origin: Origin,
        /// What would be taken.
        wants: String,
    },
    /// Settings that exclude one another.
    #[error("{reason}")]
    Conflict {
        /// Which, and why.
        reason: String,
    },
}

fn suggestion_words(suggestion: Option<&str>) -> String {
    match suggestion {
        Some(path) => format!("did you mean {path}?"),
        None => "`streambus config show` lists all settings".to_owned(),
    }
}
