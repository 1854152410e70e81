//! Reminds leaders of records that wait for their dead letters, and of deferred starts.
//!
//! A new leader loads a share group's progress only when somebody asks for it, and the group may
//! have no member.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_shard::remote_asks;
use streambus_metadata::tables::MirrorTopic;
use streambus_shards::{now, spawn, yield_if_needed};
use streambus_storage::PartitionKey;

use super::groups::GroupCoordinator;

const REMIND_EVERY: Duration = Duration::from_secs(10);

/// When the next round of reminders is due. Never, while one is under way.
#[derive(Default)]
pub(super) struct LetterReminder(Rc<Cell<Duration>>);

impl LetterReminder {
    pub(super) fn step(&self, coordinator: &GroupCoordinator) {
        if now().since_start() < self.0.get() {
            return;
        }
        self.0.set(now().since_start() + REMIND_EVERY);
        let mut due: Vec<(Rc<str>, Vec<PartitionKey>)> = Vec::new();
        for runtime in coordinator.runtimes_in_order() {
            // A partition that is still loading has no groups.
            let _ = runtime.look(|rules| {
                for (group, partitions) in rules.groups.awaiting_leaders() {
                    let keys = partitions.map(|(topic, index)| PartitionKey { topic, index });
                    due.push((Rc::clone(group), keys.collect()));
                }
            });
        }
        if due.is_empty() {
            return;
        }
        let shard = Rc::clone(&coordinator.shard);
        let next = Rc::clone(&self.0);
        let later = next.replace(Duration::MAX);
        spawn(async move {
            for (group, mut keys) in due {
                // The letters of a mirror are left to its source.
                shard.image(|image| {
                    keys.retain(|key| !MirrorTopic::state_of(image, key.topic).is_mirror());
                });
                remote_asks::open_shares(&shard.messenger, &group, keys).await;
                yield_if_needed().await;
            }
            next.set(later);
        })
        .detach();
    }
}
