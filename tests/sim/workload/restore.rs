//! A disk goes back in time. Somebody copies the directory of a running node while faults happen,
//! and puts the copy back once they are over. The clients still work then.
//!
//! A restored node counts as one that has failed. So no other node is down meanwhile, except that
//! all may restart together. The seed's number decides everything, so that no draw changes.

use std::rc::Rc;
use std::time::Duration;

use streambus_shards::sim::{Backup, Kill};
use streambus_shards::sleep;

use super::Scene;
use crate::cluster::{DATA_DIR, Node};
use crate::swarm::upgrades_from;

/// How long it takes to put a copy back. The others have elected a controller by then.
const RESTORE_TAKES: Duration = Duration::from_secs(2);

/// The copy of a node's directory.
pub(super) struct Snapshot {
    files: Backup,
    taken: Duration,
    /// How often the node had started then.
    starts: u32,
}

/// One of `count` choices. Each `nth` is independent of the others.
fn choice(scene: &Scene, nth: u32, count: usize) -> usize {
    let mixed = scene.world.seed().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (56 - 8 * nth);
    usize::from(mixed.to_le_bytes()[0]) % count
}

fn node(scene: &Scene) -> &Node {
    &scene.nodes[choice(scene, 0, scene.nodes.len())]
}

/// Copies the directory once, when no more than some of the time for faults is `left`.
pub(super) fn back_up_if_due(scene: &Scene, left: Duration, backup: &mut Option<Snapshot>) {
    let quarters = [1, 2, 3, 4][choice(scene, 1, 4)];
    if scene.mix.restores && backup.is_none() && left <= scene.mix.length * quarters / 4 {
        *backup = Some(Snapshot {
            files: scene.world.disk(node(scene).host()).back_up(DATA_DIR),
            taken: scene.recorder.now(),
            starts: node(scene).starts(),
        });
    }
}

/// Ends the node, alone or with all others, and puts the copy back.
pub(super) async fn put_back(scene: &Rc<Scene>, backup: &Snapshot) {
    let restored = node(scene);
    let others = || {
        scene
            .nodes
            .iter()
            .filter(|one| one.host() != restored.host())
    };
    match choice(scene, 2, 4) {
        0 => {}
        1 => {
            // The restored node stops last, so it is the last one in the ISRs.
            for other in others() {
                other.stop().await;
            }
        }
        _ => others().for_each(|other| other.kill(Kill::Power)),
    }
    restored.kill(Kill::Power);
    sleep(RESTORE_TAKES).await;
    scene.world.disk(restored.host()).restore(&backup.files);
    // Without the limits of tombstones, nothing shows that a copy of the last run is too old.
    if restored.starts() == backup.starts && upgrades_from(scene.world.seed()).is_some() {
        let times = backup.taken..scene.recorder.now();
        scene
            .recorder
            .with(|history| history.copy_of_last_run = Some(times));
    }
}
