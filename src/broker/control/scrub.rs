//! Verifies the metadata's files while the node runs, when the image in memory can still replace a
//! damaged file.

use std::time::Duration;

use streambus_settings::Config;
use streambus_shards::{Instant, now};
use streambus_storage::journal::Journal;

/// The schedule on which the files are verified. The default is never.
#[derive(Debug, Clone, Copy, Default)]
pub struct MetadataScrub {
    /// `None` if scrubbing is off.
    due_at: Option<Instant>,
    interval: Duration,
}

impl MetadataScrub {
    /// Uses the interval of the scrub of tables. The first run is one interval away, because the
    /// node's start has just read the files.
    pub fn of(config: &Config) -> MetadataScrub {
        let interval = Duration::from_millis(config.storage.scrub_interval_ms);
        let is_on = config.storage.scrub_bytes_per_second > 0;
        MetadataScrub {
            due_at: is_on.then(|| now() + interval),
            interval,
        }
    }

    /// The time until the next verification. `None` if scrubbing is off.
    pub(super) fn time_until_due(self) -> Option<Duration> {
        self.due_at.map(|due_at| due_at.since(now()))
    }

    /// Verifies the journal if that is due. Returns whether damage calls for a new snapshot.
    pub(super) async fn finds_damage(&mut self, journal: &Journal) -> bool {
        if self.due_at.is_none_or(|due_at| due_at > now()) {
            return false;
        }
        self.due_at = Some(now() + self.interval);
        let is_damaged = !Box::pin(journal.is_intact()).await;
        if is_damaged {
            tracing::error!(
                "a file of the metadata is damaged; writing it again from memory; check the disk"
            );
        }
        is_damaged
    }
}
