//! What a consumer reads, and how.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::consumer::{Bookmark, ConsumerConfig, Isolation, Reset, Start};
use crate::driver::{FetchBounds, LatestRecords};
use crate::member::{MemberConfig, Subscription};
use crate::partition::TopicPartition;

#[derive(Debug, Clone)]
pub(super) enum Source {
    Group(MemberConfig),
    Topics(Vec<String>),
    Partitions(Vec<(TopicPartition, Start)>),
}

/// The settings of a [`StreamConsumer`](super::StreamConsumer). Make them with one of the
/// functions, and change the fields.
#[derive(Debug, Clone)]
pub struct ConsumerOptions {
    pub(super) source: Source,
    /// These win over the starts of `source`.
    pub(super) bookmarks: BTreeMap<TopicPartition, Bookmark>,
    /// Where to begin in a partition without a committed offset. The default is its first record.
    pub start: Start,
    /// The isolation and the reset. The default reads only committed transactions.
    pub reading: ConsumerConfig,
    /// The bounds of each fetch.
    pub fetch: FetchBounds,
    /// No further fetch begins while this much waits for you. The default is 16 MiB.
    pub ahead_bytes_max: usize,
    /// How often a member commits the records that you have finished. A record is finished when
    /// you ask for the next. The default is 5 s. With `None`, you commit, and a rebalance waits
    /// until you have committed what you took.
    pub commit_every: Option<Duration>,
    /// Kafka's `group.instance.id`. A member that returns under this name within the session
    /// timeout gets its partitions back without a rebalance.
    pub instance_id: Option<String>,
    /// Kafka's `client.rack`. Leaders may then send the consumer to a replica in that rack.
    pub rack: Option<String>,
}

impl ConsumerOptions {
    /// Shares these topics with the other members of a group (KIP-848).
    pub fn in_group(group: &str, topics: &[&str]) -> ConsumerOptions {
        let topics = Subscription::Topics(owned(topics));
        ConsumerOptions::as_member(MemberConfig::new(group, topics))
    }

    /// As [`ConsumerOptions::in_group`], with a pattern, a classic group, or other timeouts.
    /// `rebalance_timeout_ms` is Kafka's `max.poll.interval.ms`.
    pub fn as_member(member: MemberConfig) -> ConsumerOptions {
        ConsumerOptions::of(Source::Group(member))
    }

    /// Reads all partitions of these topics, without a group.
    pub fn of_topics(topics: &[&str]) -> ConsumerOptions {
        ConsumerOptions::of(Source::Topics(owned(topics)))
    }

    /// Reads these partitions, without a group.
    pub fn of_partitions(
        starts: impl IntoIterator<Item = (TopicPartition, Start)>,
    ) -> ConsumerOptions {
        ConsumerOptions::of(Source::Partitions(starts.into_iter().collect()))
    }

    /// Reads all that comes after these latest records, without a group. That includes other keys,
    /// unless the topic is a view. If records are lost before they are read, the consumer fails.
    pub fn after(latest: &LatestRecords) -> ConsumerOptions {
        let starts = latest.bookmarks.iter();
        let starts = starts.map(|(one, at)| (one.clone(), Start::Offset(at.offset())));
        let mut options = match &latest.whole_topic {
            Some(topic) => ConsumerOptions::of_topics(&[topic.as_ref()]),
            None => ConsumerOptions::of_partitions(starts),
        };
        options.bookmarks.clone_from(&latest.bookmarks);
        options.reading.reset = Reset::Fail;
        options
    }

    fn of(source: Source) -> ConsumerOptions {
        ConsumerOptions {
            source,
            bookmarks: BTreeMap::new(),
            start: Start::Earliest,
            reading: ConsumerConfig {
                isolation: Isolation::ReadCommitted,
                ..ConsumerConfig::default()
            },
            fetch: FetchBounds::default(),
            ahead_bytes_max: 16 << 20,
            commit_every: Some(Duration::from_secs(5)),
            instance_id: None,
            rack: None,
        }
    }

    /// Whether a record counts as done only once the application commits it.
    pub(super) fn is_manual(&self) -> bool {
        self.commit_every.is_none() && matches!(self.source, Source::Group(_))
    }

    /// The topics that it names.
    pub(super) fn topics(&self) -> &[String] {
        match &self.source {
            Source::Topics(names)
            | Source::Group(MemberConfig {
                subscription: Subscription::Topics(names),
                ..
            }) => names,
            Source::Group(_) | Source::Partitions(_) => &[],
        }
    }
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}
