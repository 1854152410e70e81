//! Which topics are tiered, and which have left files in the store.
//!
//! A replica's local log may start later than the others', so that it needs the store for records
//! that the others have locally. So a topic whose tiering is turned off keeps its folder until each
//! leader has released its head: see `streambus_rules::partition::custody::TierExit`.

use rkyv::{Archive, Deserialize, Serialize};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_proto::recovery::{InternalTopic, is_query_state};
use streambus_settings::layers::{ConfigMap, Layers};
use streambus_settings::tiering::{
    self, COPY_DISABLE, DELETE_ON_DISABLE, ENABLE, READ_ONLY, SYSTEM_ENABLE, is_on,
};
use streambus_settings::topics::TopicSettings;

use super::{SafeDefaults, TierHead, core_moves};
use crate::derived::AsPlain;
use crate::{Change, ConfigScope, Decide, Image, NodeFile, Record, Refusal, SIXTH_VERSION, places};

/// The most folders that wait for their removal: 3 MB of a snapshot.
const RETIRED_MAX: usize = 100_000;

/// The files of a topic in the store. The key has the topic and the **era**: the index of the delta
/// that turned tiering on. The record outlasts its topic, until the files are gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TierFolder {
    /// Whether the topic was deleted, or its tiering was turned off.
    pub is_retired: bool,
}

impl Record for TierFolder {
    type Key = (TopicId, u64);
}

impl Image {
    /// The era of a topic that is tiered.
    pub fn tier_era(&self, id: TopicId) -> Option<u64> {
        let ((_, era), last) = self
            .table::<TierFolder>()
            .range((id, 0)..=(id, u64::MAX))
            .next_back()?;
        (!last.is_retired).then_some(*era)
    }

    /// Whether the tiering of a topic is turned off, and a replica may still need the store.
    pub fn is_leaving_tier(&self, id: TopicId) -> bool {
        let topic = self.topic_by_id(id).filter(|_| self.tier_era(id).is_some());
        topic.is_some_and(|topic| !is_on(&topic.configs, ENABLE))
    }

    /// Whether a replica of the topic may lack records that another replica and the store have.
    fn may_need_store(&self, topic: TopicId) -> bool {
        if planted::on("tier-ends-at-once") {
            return false;
        }
        let is_shared = |key: PartitionKey| self.place(key).is_some_and(|it| it.replicas.len() > 1);
        TierHead::keys_of(self, topic).any(|key| is_shared(key) && !self.tier_head(key).is_empty())
    }
}

/// Removes the record of a retired folder, after its files were deleted. The value is the key of
/// the [`TierFolder`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ForgetTierFolder(#[rkyv(with = AsPlain)] pub (TopicId, u64));

impl Decide for ForgetTierFolder {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let retired = image
            .table::<TierFolder>()
            .get(&self.0)
            .filter(|it| it.is_retired);
        Ok(Vec::from_iter(
            retired.map(|_| Change::remove::<TierFolder>(self.0)),
        ))
    }
}

/// Checks the tiering settings in these changes, and adds the edits that begin or retire folders.
pub(crate) fn follow_topics(
    image: &Image,
    changes: &mut Vec<Change>,
    file: &NodeFile,
) -> Result<(), Refusal> {
    let mut added = Vec::new();
    let check_topic = |id: TopicId, name: &str, own: &ConfigMap| {
        let defaults = image.safe_defaults_after(id, changes);
        check_tiering(image, id, name, own, defaults, file)
    };
    for change in changes.iter() {
        let (id, is_tiered) = match change {
            Change::TopicDeleted { id } => {
                if let Some(era) = image.tier_era(*id) {
                    added.extend(retire(image, *id, era));
                }
                continue;
            }
            Change::TopicCreated {
                id, name, configs, ..
            } => (*id, check_topic(*id, name, configs)?),
            Change::TopicConfigsSet { id, configs } => {
                let name = image.topic_by_id(*id).map_or("", |topic| &topic.name);
                (*id, check_topic(*id, name, configs)?)
            }
            Change::BrokerConfigsSet { scope, configs } => {
                if configs.contains_key(READ_ONLY) {
                    image.require_version(SIXTH_VERSION)?;
                }
                check_defaults(image, *scope, configs, file)?;
                continue;
            }
            _ => continue,
        };
        match image.tier_era(id) {
            None if is_tiered => {
                added.push(Change::put(
                    (id, image.index().next().0),
                    TierFolder { is_retired: false },
                ));
            }
            Some(era) if !is_tiered && !image.may_need_store(id) => {
                added.extend(retire(image, id, era));
            }
            Some(_) if !is_tiered && !image.is_leaving_tier(id) => {
                added.extend(next_epochs(image, id));
            }
            _ => {}
        }
    }
    changes.append(&mut added);
    Ok(())
}

/// Retires a topic's folder, so that its files get deleted, and removes the topic's heads.
pub(super) fn retire(image: &Image, topic: TopicId, era: u64) -> impl Iterator<Item = Change> {
    let heads = TierHead::keys_of(image, topic).map(Change::remove::<TierHead>);
    let retired = Change::put((topic, era), TierFolder { is_retired: true });
    [retired].into_iter().chain(heads)
}

/// Begins a new leader epoch in each partition of a topic whose tiering is turned off. A follower
/// that reports its log start in that epoch knows that it must free no more local records.
fn next_epochs(image: &Image, id: TopicId) -> impl Iterator<Item = Change> {
    let topic = image.topic_by_id(id).into_iter();
    let all = topic.flat_map(|topic| places::of(topic));
    all.map(move |(_, index, place)| {
        let mut place = place.in_next_partition_epoch();
        core_moves::next_leader_epoch(&mut place);
        Change::PartitionChanged { id, index, place }
    })
}

/// Checks the tiering settings of a topic, and returns whether they turn tiering on.
fn check_tiering(
    image: &Image,
    id: TopicId,
    name: &str,
    own: &ConfigMap,
    defaults: SafeDefaults,
    file: &NodeFile,
) -> Result<bool, Refusal> {
    let refused = |message: &str| Err(Refusal::new(ErrorCode::InvalidConfig, message));
    let was_tiered = image.tier_era(id).is_some();
    let settings = || defaults.resolve(&file.layers(image), own);
    if !is_on(own, ENABLE) {
        if was_tiered && image.may_need_store(id) && settings().cleanup_policy.compact {
            return refused(
                "cleanup.policy=compact is refused while the topic has records in the store; it needs remote.storage.enable=false, and the state off in `streambus tier status`",
            );
        }
        if was_tiered && !image.is_leaving_tier(id) && !is_on(own, DELETE_ON_DISABLE) {
            return refused(
                "remote.storage.enable=false deletes all uploaded records, so it needs remote.log.delete.on.disable=true; to keep them and only pause uploads, set remote.log.copy.disable=true",
            );
        }
        return Ok(false);
    }
    if !was_tiered && !is_on(&file.settings, SYSTEM_ENABLE) {
        return refused(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage. Set tiering.url on each node.",
        );
    }
    if InternalTopic::named(name).is_some() || is_query_state(name) {
        return refused(
            "remote.storage.enable=true is refused for an internal topic: the cluster must work while the store is away",
        );
    }
    let settings = settings();
    if settings.cleanup_policy.compact {
        return refused(
            "remote.storage.enable=true is refused for a compacted topic: uploaded records are never compacted; set cleanup.policy=delete",
        );
    }
    if !was_tiered && image.table::<TierFolder>().len() >= image.topic_count() + RETIRED_MAX {
        return refused(&format!(
            "the files of {RETIRED_MAX} deleted topics are still in the store; check that the nodes may delete them"
        ));
    }
    tiering::check_retention(&settings, is_on(own, COPY_DISABLE))?;
    // An invalid copy lag that an earlier version has stored must not block other changes.
    let stored = image.topic_by_id(id).filter(|_| was_tiered);
    let stored = stored.map(|it| image.resolve_topic(&file.layers(image), it));
    if stored.is_none_or(|it| tiering::check_copy_lag(&it).is_ok()) {
        tiering::check_copy_lag(&settings)?;
    }
    Ok(true)
}

/// Refuses new defaults that a tiered topic would inherit, and could not have as its own settings.
fn check_defaults(
    image: &Image,
    scope: ConfigScope,
    configs: &ConfigMap,
    file: &NodeFile,
) -> Result<(), Refusal> {
    let mut before = file.layers(image);
    let after = match scope {
        ConfigScope::Cluster => Layers {
            cluster: Some(configs),
            ..file.layers(image)
        },
        ConfigScope::Node(_) => {
            before.node = image.broker_configs(scope);
            Layers {
                node: Some(configs),
                ..file.layers(image)
            }
        }
    };
    let mut folders = image.table::<TierFolder>().iter().peekable();
    let defaults = |layers| TopicSettings::resolve(layers, &ConfigMap::new());
    if folders.peek().is_none() || defaults(&before) == defaults(&after) {
        return Ok(());
    }
    let tiered = folders.filter(|(_, folder)| !folder.is_retired);
    for topic in tiered.filter_map(|((id, _), _)| image.topic_by_id(*id)) {
        let conflicts = |layers| {
            let settings = image.resolve_topic(layers, topic);
            let compacts = "uploaded records are never compacted; set cleanup.policy=delete for it";
            let is_paused = is_on(&topic.configs, COPY_DISABLE);
            let lag = tiering::check_copy_lag(&settings).err();
            [
                settings.cleanup_policy.compact.then(|| compacts.to_owned()),
                tiering::check_retention(&settings, is_paused)
                    .err()
                    .map(|it| it.to_string()),
                lag.map(|it| it.to_string()),
            ]
        };
        // Only a conflict that the new defaults cause is refused.
        let mut pairs = conflicts(&before).into_iter().zip(conflicts(&after));
        if let Some(why) = pairs.find_map(|(old, new)| new.filter(|_| old.is_none())) {
            let name = &topic.name;
            let message = format!("the tiered topic {name} would inherit this default: {why}");
            return Err(Refusal::new(ErrorCode::InvalidConfig, message));
        }
    }
    Ok(())
}
