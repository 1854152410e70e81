//! Links and mirrored topics, as StreamBus's own APIs describe and change them.
//!
//! [`streambus_proto::mirror`] has the states of a topic. The calls are those of
//! [`AsyncClient`](crate::driver::AsyncClient) with `mirror` in their names.

use std::collections::BTreeMap;
use std::fmt;

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId, TopicId};
use streambus_proto::messages::alter_mirror_topic_request::{
    AlterMirrorTopicRequest, MirrorTopicConfig,
};
use streambus_proto::messages::describe_mirrors_response::{
    DescribeMirrorsResponse, DescribedFork, DescribedLink, DescribedMirror,
};
use streambus_proto::messages::mirror_append_response::MirrorAppendResult;
use streambus_proto::mirror::MirrorAction;
pub use streambus_proto::mirror::MirrorState;
use streambus_proto::records::Batches;

/// The largest answer to a fetch: a batch of the largest request that a broker can allow, and more.
pub const ANSWER_BYTES_MAX: usize = (1 << 30) + (64 << 20);

/// Splits whole batches into runs of at most `bytes_max`. A larger batch is a run of its own.
pub fn batch_runs(mut batches: &[u8], bytes_max: usize) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        for batch in Batches::new(batches).flatten() {
            if bytes > 0 && bytes + batch.as_bytes().len() > bytes_max {
                break;
            }
            bytes += batch.as_bytes().len();
        }
        batches.split_off(..bytes).filter(|run| !run.is_empty())
    })
}

/// What to describe. The default is all links and topics, as the node knows them now.
#[derive(Debug, Clone, Default)]
pub struct MirrorQuery {
    /// Only these topics. All links are listed anyway.
    pub topics: Option<Vec<String>>,
    /// Whether topics come with their forks.
    pub with_forks: bool,
    /// Whether links come with their secrets. Only a service inside a node may ask for that.
    pub with_secrets: bool,
    /// Whether the node first waits for all changes so far. That needs a controller.
    pub catches_up: bool,
    /// If [`Mirrors::index`] is still this, the answer lists nothing.
    pub known_index: Option<i64>,
}

/// The links and the mirrored topics of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mirrors {
    /// Grows with each change of the cluster's metadata.
    pub index: i64,
    /// The links, by name.
    pub links: Vec<MirrorLink>,
    /// The topics that have a state.
    pub topics: Vec<MirroredTopic>,
}

/// The secret of a link. It is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct LinkSecret(pub Vec<u8>);

impl fmt::Debug for LinkSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// A link. The broker only stores its options and its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorLink {
    /// Its name.
    pub name: String,
    /// Above 0. It grows with each change, and never repeats.
    pub revision: i64,
    /// Everything that may be shown.
    pub options: BTreeMap<String, String>,
    /// Whether it has a secret.
    pub has_secret: bool,
    /// The secret, if the query asked for it.
    pub secret: Option<LinkSecret>,
}

/// Where the records of a mirrored topic come from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorSource {
    /// The name of a link, which must exist. A text with a colon is a label that needs no link.
    pub link: String,
    /// The id of the source's cluster.
    pub cluster: String,
    /// The id of the topic there.
    pub topic_id: TopicId,
}

/// A topic that is or was a mirror, or is read-only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredTopic {
    /// Its name.
    pub name: String,
    /// Its id in this cluster.
    pub id: TopicId,
    /// The number of its partitions.
    pub partition_count: i32,
    /// What it accepts.
    pub state: MirrorState,
    /// Its last source. Empty if it never was a mirror.
    pub source: MirrorSource,
    /// Why it is stopped or read-only.
    pub reason: String,
    /// Where its last switch left the source, for each partition that has switched.
    pub forks: Vec<Fork>,
}

/// Where a partition left its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fork {
    /// The partition's index.
    pub partition: i32,
    /// The offset after the last mirrored batch.
    pub offset: Offset,
    /// The source's leader epoch in that batch. `None` if the log was empty.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The number of transactions that the switch aborted.
    pub aborted_count: i32,
    /// The first 32 of them, each with its first offset.
    pub aborted: Vec<(ProducerId, Offset)>,
}

/// A change of a topic's state. Repeating one does no harm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorChange {
    /// Creates a topic that is mirroring from its first moment. If the topic exists, this succeeds
    /// only if it is a mirror of the same source.
    Create {
        /// Its source.
        source: MirrorSource,
        /// The number of its partitions.
        partitions: i32,
        /// `None` for the cluster's default.
        replication_factor: Option<i16>,
        /// Its settings.
        configs: Vec<(String, String)>,
    },
    /// Lets a paused or stopped topic mirror again.
    Resume,
    /// Pauses a mirror. A stopped one stays stopped.
    Pause,
    /// Stops a mirror for this reason.
    Stop(String),
    /// Begins to make a mirror writable. Settle it then.
    Switch {
        /// Each partition gets a leader epoch above this one, and above those of its batches.
        source_epoch: Option<LeaderEpoch>,
    },
    /// Makes a writable topic read-only for this reason. Open transactions can still end.
    Freeze(String),
    /// Undoes `Freeze`.
    Unfreeze,
    /// Begins to remove the records from these offsets on, and to make the topic a mirror. Settle
    /// it then. A topic that is mirroring must be paused first.
    ///
    /// A compacted partition that loses any record is emptied, because compaction may have removed
    /// earlier records in favour of the lost ones.
    Cut {
        /// Its source from now on.
        source: MirrorSource,
        /// One offset for each partition. One after the log end removes nothing.
        offsets: Vec<Offset>,
    },
}

impl MirrorChange {
    /// The request for this change of a topic.
    pub fn request(&self, topic: &str, validate_only: bool) -> AlterMirrorTopicRequest<'static> {
        let mut request = AlterMirrorTopicRequest {
            topic: topic.to_owned().into(),
            validate_only,
            ..AlterMirrorTopicRequest::default()
        };
        if let MirrorChange::Create { source, .. } | MirrorChange::Cut { source, .. } = self {
            request.link = source.link.clone().into();
            request.source_cluster = source.cluster.clone().into();
            request.source_topic_id = source.topic_id;
        }
        if let MirrorChange::Stop(reason) | MirrorChange::Freeze(reason) = self {
            request.reason = reason.clone().into();
        }
        let action = match self {
            MirrorChange::Create {
                partitions,
                replication_factor,
                configs,
                ..
            } => {
                let config = |(name, value): &(String, String)| MirrorTopicConfig {
                    name: name.clone().into(),
                    value: value.clone().into(),
                };
                request.partitions = *partitions;
                request.replication_factor = replication_factor.unwrap_or(-1);
                request.configs = configs.iter().map(config).collect();
                MirrorAction::Create
            }
            MirrorChange::Resume => MirrorAction::Resume,
            MirrorChange::Pause => MirrorAction::Pause,
            MirrorChange::Stop(_) => MirrorAction::Stop,
            MirrorChange::Switch { source_epoch } => {
                request.leader_epoch_min = source_epoch.map_or(-1, |one| one.0.saturating_add(1));
                MirrorAction::Switch
            }
            MirrorChange::Freeze(_) => MirrorAction::Freeze,
            MirrorChange::Unfreeze => MirrorAction::Unfreeze,
            MirrorChange::Cut { offsets, .. } => {
                request.cut_offsets = offsets.iter().map(|offset| offset.0).collect();
                MirrorAction::Cut
            }
        };
        request.action = action as i8;
        request
    }
}

/// Where the log of a partition stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MirrorPosition {
    /// Its first offset.
    pub log_start: Offset,
    /// The offset after its last batch.
    pub log_end: Offset,
    /// The leader epoch in that batch. `None` if the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// The end of what is committed.
    pub high_watermark: Offset,
    /// No transaction is open before this offset.
    pub last_stable_offset: Offset,
}

fn epoch(number: i32) -> Option<LeaderEpoch> {
    (number >= 0).then_some(LeaderEpoch(number))
}

impl From<&MirrorAppendResult<'_>> for MirrorPosition {
    fn from(result: &MirrorAppendResult<'_>) -> MirrorPosition {
        MirrorPosition {
            log_start: Offset(result.log_start),
            log_end: Offset(result.log_end),
            last_epoch: epoch(result.last_epoch),
            high_watermark: Offset(result.high_watermark),
            last_stable_offset: Offset(result.last_stable_offset),
        }
    }
}

impl From<&DescribeMirrorsResponse<'_>> for Mirrors {
    fn from(answer: &DescribeMirrorsResponse<'_>) -> Mirrors {
        Mirrors {
            index: answer.index,
            links: answer.links.iter().map(link).collect(),
            topics: answer.topics.iter().map(topic).collect(),
        }
    }
}

fn link(link: DescribedLink<'_>) -> MirrorLink {
    let options = link.options.iter();
    let options = options.map(|one| (one.name.into_owned(), one.value.into_owned()));
    MirrorLink {
        options: options.collect(),
        name: link.name.into_owned(),
        revision: link.revision,
        has_secret: link.has_secret,
        secret: link.secret.map(|bytes| LinkSecret(bytes.into_owned())),
    }
}

fn topic(topic: DescribedMirror<'_>) -> MirroredTopic {
    MirroredTopic {
        forks: topic.forks.iter().map(|one| fork(&one)).collect(),
        name: topic.name.into_owned(),
        id: topic.topic_id,
        partition_count: topic.partition_count,
        // This release cannot continue a topic in a state of a later one.
        state: MirrorState::from_code(topic.state).unwrap_or(MirrorState::Stopped),
        source: MirrorSource {
            link: topic.link.into_owned(),
            cluster: topic.source_cluster.into_owned(),
            topic_id: topic.source_topic_id,
        },
        reason: topic.reason.into_owned(),
    }
}

fn fork(fork: &DescribedFork<'_>) -> Fork {
    let aborted = fork.aborted.iter();
    let aborted = aborted.map(|one| (ProducerId(one.producer_id), Offset(one.first_offset)));
    Fork {
        partition: fork.partition,
        offset: Offset(fork.offset),
        leader_epoch: epoch(fork.leader_epoch),
        aborted_count: fork.aborted_count,
        aborted: aborted.collect(),
    }
}
