//! Tiered topics, and the faults of their store. The checkers of untiered topics judge them.

use std::rc::Rc;
use std::time::Duration;

use streambus_shards::{now, sleep};

use super::Scene;
use crate::checkers::{Breach, Rule};
use crate::store::StoreFaults;
use crate::swarm::{has_tiers, is_mixed};

/// How long the files of deleted topics may stay.
const EMPTY_WITHIN: Duration = Duration::from_mins(2);

/// Gives the nodes the store. Records leave the disks within a fraction of a second.
pub(super) fn prepare(scene: &Scene) {
    let age_ms = *scene.work.one_of(&[100, 100, 600]);
    let object_bytes = *scene.work.one_of(&[4 << 10, 64 << 10]);
    let retention_check_ms = *scene.work.one_of(&[200, 10_000]);
    for node in &scene.nodes {
        node.tier_to(&scene.store);
        node.configure(|config| {
            (config.tiering.upload_age_ms, config.tiering.object_bytes) = (age_ms, object_bytes);
            config.tiering.takeover_ms = 20_000;
            let interval = &mut config.topics.retention_check_interval_ms;
            *interval = retention_check_ms.min(*interval);
        });
    }
}

/// The settings of a topic, with tiering if the seed has it.
pub(super) fn configs(
    scene: &Scene,
    own: &[(&'static str, String)],
) -> Vec<(&'static str, String)> {
    let mut configs = own.to_vec();
    if has_tiers(scene.world.seed()) && !own.iter().any(|(_, value)| value.contains("compact")) {
        let mut local = vec![
            ("local.retention.bytes", "0"),
            ("local.retention.bytes", "1000"),
            ("local.retention.ms", "500"),
        ];
        // Then only the replicas that are added need the store.
        let long = is_mixed(scene.world.seed()).then_some([("local.retention.ms", "600000"); 2]);
        local.extend(
            long.into_iter()
                .flatten()
                .filter(|_| !own.iter().any(|it| it.0 == "retention.ms")),
        );
        let added = [
            ("remote.storage.enable", "true"),
            *scene.work.one_of(&local),
        ];
        configs.extend(added.map(|(name, value)| (name, value.to_owned())));
    }
    configs
}

/// Changes the faults of the store until all faults end.
pub(super) async fn keep_failing(scene: Rc<Scene>) {
    let dice = &scene.trouble;
    let has_faults = scene.trouble.percent(70);
    while has_faults && !scene.healed.get() {
        scene.store.state().faults = StoreFaults {
            part: ["", "", "/data/", "/manifests/"][dice.count(0, 3)],
            only_writes: dice.percent(20),
            delay: Duration::from_millis(*dice.one_of(&[0, 0, 0, 50, 50, 1_500])),
            failing_percent: *dice.one_of(&[0, 0, 0, 0, 10, 100]),
            wrong_percent: *dice.one_of(&[0, 0, 0, 20]),
            ..StoreFaults::default()
        };
        sleep(dice.time(100, 1_000)).await;
        scene.store.land();
    }
    scene.store.state().faults = StoreFaults::default();
}

/// Waits until the store has nothing of the deleted topics.
pub(super) async fn at_rest(scene: &Scene) -> Option<Breach> {
    scene.store.land();
    let deadline = now() + EMPTY_WITHIN;
    while let Some(left) = scene.store.names("").first() {
        if now() >= deadline {
            return Some(Breach {
                rule: Rule::Disk,
                what: format!("the store has {left}, and there is no topic"),
            });
        }
        sleep(Duration::from_secs(1)).await;
    }
    None
}
