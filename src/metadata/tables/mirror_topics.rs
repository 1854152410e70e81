//! The state of topics that take part in a mirror. [`streambus_proto::mirror`] has the states.
//!
//! An action that changes who may write also begins a new leader epoch in each partition. So a
//! leader that has not seen the action can commit nothing.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::mirror::MirrorState::{
    self, Cutting, Mirroring, Paused, ReadOnly, Stopped, Switching, Writable,
};
use streambus_proto::partition::PartitionKey;
use streambus_settings::conditions;

use super::mirror_links::MirrorLink;
use super::mirror_rewinds::{self, ClaimsStart, MirrorRewind};
use super::mirror_steps::{MirrorStep, SOURCE_EPOCH_MAX, with_epoch};
use crate::apply::create_topic;
use crate::derived::AsPlain;
use crate::{
    Change, Decide, Image, Layout, NodeFile, Record, Refusal, SIXTH_VERSION, Topic, topic_name,
};

/// The longest reason, label or cluster id. The record of every topic may hold such texts.
pub const MIRROR_TEXT_BYTES_MAX: usize = 1_024;

/// Where the records of a mirror come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirrorSource {
    /// The name of a link. For a restore, this is a label, which contains a colon.
    pub link: String,
    /// The id of the source's cluster.
    pub cluster: String,
    /// The id of the topic in the source's cluster.
    #[rkyv(with = AsPlain)]
    pub topic: TopicId,
}

impl MirrorSource {
    /// Whether the records come from files, as in a restore.
    pub(crate) fn is_label(&self) -> bool {
        self.link.contains(':')
    }

    pub(super) fn exists(&self, image: &Image) -> bool {
        self.is_label() || image.table::<MirrorLink>().contains_key(&self.link)
    }

    fn require(&self, image: &Image) -> Result<(), Refusal> {
        if self.exists(image) {
            return Ok(());
        }
        let message = format!("there is no link {}", self.link.escape_default());
        Err(Refusal::new(ErrorCode::ResourceNotFound, message))
    }
}

/// A topic that is or was a mirror, or is read-only, by its id.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirrorTopic {
    /// The number of the topic's [`MirrorState`].
    pub state: i8,
    /// The topic's last source. Empty if the topic never was a mirror.
    pub source: MirrorSource,
    /// Why the topic is stopped or read-only.
    pub reason: String,
    /// Whether the topic's batches may have producer ids that this cluster assigns too.
    pub shares_producer_ids: bool,
}

impl Record for MirrorTopic {
    type Key = TopicId;

    fn of_topic(id: TopicId) -> Option<RangeInclusive<TopicId>> {
        Some(id..=id)
    }
}

impl MirrorTopic {
    /// The topic's state. An unknown number counts as `Stopped`.
    pub fn state(&self) -> MirrorState {
        MirrorState::from_code(self.state).unwrap_or(Stopped)
    }

    /// The state of any topic. A topic without a record is writable.
    pub fn state_of(image: &Image, id: TopicId) -> MirrorState {
        let topic = image.table::<MirrorTopic>().get(&id);
        topic.map_or(Writable, MirrorTopic::state)
    }

    fn new(state: MirrorState, source: MirrorSource) -> MirrorTopic {
        MirrorTopic {
            state: state as i8,
            source,
            reason: String::new(),
            shares_producer_ids: false,
        }
    }

    pub(super) fn in_state(&self, state: MirrorState, reason: &str) -> MirrorTopic {
        MirrorTopic {
            state: state as i8,
            reason: reason.to_owned(),
            ..self.clone()
        }
    }

    pub(super) fn without_link(&self) -> MirrorTopic {
        self.in_state(Stopped, &format!("link {} was deleted", self.source.link))
    }
}

/// Creates a topic that is a mirror from its first moment.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CreateMirror {
    /// The topic's name.
    pub name: String,
    /// The topic's id in this cluster.
    #[rkyv(with = AsPlain)]
    pub id: TopicId,
    /// Where the records come from.
    pub source: MirrorSource,
    /// The number of partitions.
    pub partitions: i32,
    /// -1 means `default.replication.factor`.
    pub replication_factor: i16,
    /// The topic's settings.
    pub configs: Vec<(String, Option<String>)>,
}

impl Decide for CreateMirror {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, file: &NodeFile) -> Result<Vec<Change>, Refusal> {
        refuse_internal(&self.name)?;
        self.source.require(image)?;
        let known = image.topic(&self.name);
        let known = known.and_then(|topic| image.table::<MirrorTopic>().get(&topic.id));
        if known.is_some_and(|one| one.source == self.source && one.state().is_mirror()) {
            return Ok(Vec::new());
        }
        let layout = Layout::Auto {
            partitions: self.partitions,
            replication_factor: self.replication_factor,
        };
        let mut changes = create_topic(image, &self.name, self.id, &layout, &self.configs, file)?;
        let record = MirrorTopic::new(Mirroring, self.source.clone());
        changes.push(Change::put(self.id, record));
        Ok(changes)
    }
}

/// See [`streambus_proto::mirror::MirrorAction`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MirrorTransition {
    /// To `Mirroring`.
    Resume,
    /// To `Paused`.
    Pause,
    /// To `Stopped`, for this reason.
    Stop(String),
    /// To `Switching`. The value is the lowest leader epoch that the partitions may get.
    Switch(i32),
    /// To `ReadOnly`, for this reason.
    Freeze(String),
    /// From `ReadOnly` to `Writable`.
    Unfreeze,
    /// To `Cutting`, with the new source and an offset for each partition.
    Cut(MirrorSource, Vec<i64>),
}

/// Changes the state of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AlterMirror {
    /// The topic.
    #[rkyv(with = AsPlain)]
    pub id: TopicId,
    /// The change.
    pub transition: MirrorTransition,
}

impl Decide for AlterMirror {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        use MirrorTransition::{Cut, Freeze, Pause, Resume, Stop, Switch, Unfreeze};
        let id = self.id;
        let topic = image.topic_by_id(id);
        let topic =
            topic.ok_or_else(|| Refusal::new(ErrorCode::UnknownTopicId, "no such topic"))?;
        refuse_internal(&topic.name)?;
        let ordinary = MirrorTopic::new(Writable, MirrorSource::default());
        let before = image.table::<MirrorTopic>().get(&id).unwrap_or(&ordinary);
        let was_mirror = !before.source.link.is_empty();
        let set_state = |state, reason: &str| vec![Change::put(id, before.in_state(state, reason))];
        Ok(match (&self.transition, before.state()) {
            (Resume, Mirroring)
            | (Pause, Paused | Stopped)
            // Keep the first reason, which names the cause.
            | (Stop(_), Stopped)
            | (Switch(_), Switching)
            | (Freeze(_), ReadOnly)
            | (Unfreeze, Writable) => Vec::new(),
            (Switch(_), Writable | ReadOnly) if was_mirror => Vec::new(),
            (Resume, Paused | Stopped) => {
                before.source.require(image)?;
                let mut changes = set_state(Mirroring, "");
                changes.extend(MirrorRewind::cancel(image, id));
                changes
            }
            (Pause, Mirroring) => set_state(Paused, ""),
            (Stop(reason), Mirroring | Paused) => set_state(Stopped, reason),
            (Switch(epoch_min), Mirroring | Paused | Stopped) => {
                let records = |key, leader_epoch| {
                    let rewind = MirrorRewind::begin(image, key, leader_epoch);
                    rewind.into_iter().chain([step(key, MirrorStep::Switching(leader_epoch))])
                };
                [set_state(Switching, ""), new_epochs(topic, *epoch_min, records)?].concat()
            }
            (Freeze(reason), Writable) => {
                let has_claims =
                    conditions::mode(&topic.configs).is_on() && image.version() >= SIXTH_VERSION;
                let records = |key, leader_epoch| {
                    has_claims.then(|| Change::put(key, ClaimsStart(leader_epoch)))
                };
                [set_state(ReadOnly, reason), new_epochs(topic, 0, records)?].concat()
            }
            (Unfreeze, ReadOnly) if was_mirror => set_state(Writable, ""),
            (Unfreeze, ReadOnly) => vec![Change::remove::<MirrorTopic>(id)],
            (Cut(source, offsets), Paused | Stopped | Writable | ReadOnly | Cutting) => {
                cut(image, topic, source, offsets)?
            }
            (transition, state) => return Err(refusal(&topic.name, transition, state)),
        })
    }
}

/// Begins to truncate each partition at its offset, so that the topic can then mirror `source`.
fn cut(
    image: &Image,
    topic: &Topic,
    source: &MirrorSource,
    offsets: &[i64],
) -> Result<Vec<Change>, Refusal> {
    source.require(image)?;
    let count = topic.partitions.len();
    if offsets.len() != count || offsets.iter().any(|offset| *offset < 0) {
        let message = format!(
            "topic {} needs an offset of 0 or more for each of its {count} partitions",
            topic.name
        );
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let record = MirrorTopic {
        // The records that remain may have been produced in this cluster.
        shares_producer_ids: true,
        ..MirrorTopic::new(Cutting, source.clone())
    };
    let mut offsets = offsets.iter().map(|offset| Offset(*offset));
    let records = |key, _| offsets.next().map(|at| step(key, MirrorStep::Cutting(at)));
    let mut changes = vec![Change::put(topic.id, record)];
    changes.extend(new_epochs(topic, 0, records)?);
    changes.extend(mirror_rewinds::forget(image, topic.id));
    Ok(changes)
}

fn step(key: PartitionKey, step: MirrorStep) -> Change {
    Change::put((key.topic, key.index), step)
}

/// Begins a new leader epoch of at least `epoch_min` in each partition. What `records` returns for
/// a partition and its new epoch follows the change of that partition.
fn new_epochs<R: IntoIterator<Item = Change>>(
    topic: &Topic,
    epoch_min: i32,
    mut records: impl FnMut(PartitionKey, LeaderEpoch) -> R,
) -> Result<Vec<Change>, Refusal> {
    if epoch_min > SOURCE_EPOCH_MAX {
        let message = format!("leader epoch {epoch_min} is above {SOURCE_EPOCH_MAX}");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let mut changes = Vec::new();
    for (index, place) in (0..).zip(topic.partitions.iter()) {
        let epoch = LeaderEpoch(epoch_min.max(place.leader_epoch.0 + 1));
        let key = PartitionKey {
            topic: topic.id,
            index,
        };
        changes.push(with_epoch(key, place, epoch));
        changes.extend(records(key, epoch));
    }
    Ok(changes)
}

fn refuse_internal(name: &str) -> Result<(), Refusal> {
    if !topic_name::is_internal(name) {
        return Ok(());
    }
    let message = format!("{name} belongs to this cluster's coordinators, and cannot be mirrored");
    Err(Refusal::new(ErrorCode::InvalidTopicException, message))
}

fn refusal(name: &str, transition: &MirrorTransition, state: MirrorState) -> Refusal {
    let why = match (transition, state) {
        (_, Switching) => "complete its switch first",
        (_, Cutting) => "complete its cut first",
        (MirrorTransition::Cut(..), _) => "pause it before it is cut",
        (MirrorTransition::Freeze(_) | MirrorTransition::Unfreeze, _) => {
            "only a switch makes a mirror writable"
        }
        _ => "it is no mirror",
    };
    let message = format!("topic {name} is {state}: {why}");
    Refusal::new(ErrorCode::PolicyViolation, message)
}

#[cfg(test)]
mod tests;
