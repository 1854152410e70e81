//! Verifies the metadata's files while the node runs. The image in memory can still replace them.

use std::time::Duration;

use streambus_settings::Config;
use streambus_shards::{Instant, now};
use streambus_storage::journal::Journal;

/// When the files are verified next. The default is never.
#[derive(Debug, Clone, Copy, Default)]
pub struct MetadataScrub(Option<(Instant, Duration)>);

impl MetadataScrub {
    /// As often as the tables. A start has just read the files.
    pub fn of(config: &Config) -> MetadataScrub {
        let every = Duration::from_millis(config.storage.scrub_interval_ms);
        MetadataScrub((config.storage.scrub_bytes_per_second > 0).then(|| (now() + every, every)))
    }

    /// The time until the next verification.
    pub(super) fn left(self) -> Option<Duration> {
        self.0.map(|(due, _)| due.since(now()))
    }

    /// Verifies the journal if that is due. Returns whether it needs a new snapshot.
    pub(super) async fn finds_damage(&mut self, journal: &Journal) -> bool {
        let Some((due, every)) = self.0.as_mut().filter(|(due, _)| *due <= now()) else {
            return false;
        };
        *due = now() + *every;
        let is_damaged = !Box::pin(journal.is_intact()).await;
        if is_damaged {
            tracing::error!(
                "a file of the metadata is damaged; writing it again from memory; check the disk"
            );
        }
        is_damaged
    }
}
