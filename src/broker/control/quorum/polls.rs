//! When the controller closes the polls of unclean elections.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_metadata::commands::ClosePolls;
use streambus_metadata::tables::LogPoll;
use streambus_metadata::{Command, Delta, Image};
use streambus_proto::partition::PartitionKey;
use streambus_shards::{Instant, now};

/// How long a replica in service may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The open polls, and since when this controller knows them.
pub(super) struct OpenPolls {
    since: BTreeMap<PartitionKey, Instant>,
    looked: Instant,
}

impl OpenPolls {
    pub(super) fn of(image: &Image) -> OpenPolls {
        OpenPolls {
            since: LogPoll::open(image).map(|key| (key, now())).collect(),
            looked: now(),
        }
    }

    /// Follows a delta that the image has absorbed, and logs what elections have given up.
    pub(super) fn absorbed(&mut self, image: &Image, delta: &Delta) {
        for edit in delta.edits::<LogPoll>() {
            let key = edit.key;
            let poll = edit.record.as_ref();
            if let Some(poll) = poll.filter(|poll| poll.winner.is_none()) {
                if poll.logs.is_empty() {
                    self.since.insert(key, now());
                }
                continue;
            }
            self.since.remove(&key);
            if let Some(account) = LogPoll::account(image, key)
                && let Some(topic) = image.topic_by_id(key.topic)
            {
                tracing::error!(topic = %topic.name, index = key.index, "unclean election: {account}");
            }
        }
    }

    /// The command that closes those which have all answers, or have waited long enough.
    pub(super) fn due(&mut self, image: &Image) -> Option<Command> {
        if self.since.is_empty() || self.looked.elapsed() < LOOK_EVERY {
            return None;
        }
        self.looked = now();
        let due = self.since.iter().filter(|(key, since)| {
            since.elapsed() >= ANSWER_WITHIN || !LogPoll::waits(image, **key)
        });
        let keys: Vec<PartitionKey> = due.map(|(key, _)| *key).collect();
        (!keys.is_empty()).then(|| ClosePolls { keys }.into())
    }
}
