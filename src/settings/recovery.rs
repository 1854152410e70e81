//! Which settings of a topic a backup and a mirror carry.

/// The settings that decide which records a topic takes and keeps. Their effective values are
/// carried, because another cluster's defaults could delete or admit what the source does not.
/// The settings of validation have no such defaults.
pub const EFFECTIVE: [&str; 11] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// As [`EFFECTIVE`], but only a value that somebody has chosen is carried. The built-in one is no
/// limit, and a cluster before version 4 would refuse it.
pub const EFFECTIVE_IF_CHOSEN: &str = crate::topics::DECOMPRESSED_BYTES_MAX;

/// Whether a setting is about replicas and durability, which each cluster decides for itself.
pub fn is_placement(name: &str) -> bool {
    let prefixes = [
        "min.insync.",
        "unclean.",
        "remote.",
        "local.retention.",
        "streambus.replication.",
        crate::caching::WRITE_CACHING,
        crate::quorum::COMMIT_QUORUM,
    ];
    prefixes.iter().any(|prefix| name.starts_with(prefix)) || name.ends_with(".throttled.replicas")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_default_in_the_file_is_carried_or_known_to_change_no_record() {
        let with_defaults = crate::table::topics().filter(|one| one.file.is_some());
        let mut left: Vec<_> = with_defaults.filter_map(crate::Setting::own_name).collect();
        left.retain(|name| {
            !is_placement(name)
                && *name != EFFECTIVE_IF_CHOSEN
                && !name.starts_with("compression.")
                && !name.starts_with("segment.")
        });
        left.sort_unstable();
        assert_eq!(left, EFFECTIVE);
    }
}
