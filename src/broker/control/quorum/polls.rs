//! Decides when the controller closes the poll of an unclean election.
//!
//! Before an unclean election, the controller polls the replicas for the ends of their logs.
//! Closing the poll elects the best log among the answers.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_metadata::commands::ClosePolls;
use streambus_metadata::tables::LogPoll;
use streambus_metadata::{Command, Delta, Image};
use streambus_proto::partition::PartitionKey;
use streambus_shards::{Instant, now};

/// How long a replica in service may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The least time between two checks of the open polls.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// The polls that still collect answers.
pub(super) struct OpenPolls {
    /// When this controller first saw the poll of each partition.
    since: BTreeMap<PartitionKey, Instant>,
    checked_at: Instant,
}

impl OpenPolls {
    pub(super) fn of(image: &Image) -> OpenPolls {
        OpenPolls {
            since: LogPoll::open(image).map(|key| (key, now())).collect(),
            checked_at: now(),
        }
    }

    /// Tracks the polls that a delta opens or closes, and logs the outcome of each election.
    /// `image` has already absorbed the delta.
    pub(super) fn track_delta(&mut self, image: &Image, delta: &Delta) {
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
            if let Some(account) = LogPoll::describe_outcome(image, key)
                && let Some(topic) = image.topic_by_id(key.topic)
            {
                tracing::error!(topic = %topic.name, index = key.index, "unclean election: {account}");
            }
        }
    }

    /// The command that closes the polls which have all answers, or have waited long enough.
    pub(super) fn close_command(&mut self, image: &Image) -> Option<Command> {
        if self.since.is_empty() || self.checked_at.elapsed() < CHECK_EVERY {
            return None;
        }
        self.checked_at = now();
        let due = self.since.iter().filter(|(key, since)| {
            since.elapsed() >= ANSWER_WITHIN || !LogPoll::awaits_answers(image, **key)
        });
        let keys: Vec<PartitionKey> = due.map(|(key, _)| *key).collect();
        (!keys.is_empty()).then(|| ClosePolls { keys }.into())
    }
}
