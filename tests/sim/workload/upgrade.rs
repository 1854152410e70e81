//! A cluster begins at an earlier version, and is upgraded under load and faults. Nothing here
//! draws a number.

use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::{FIRST_VERSION, Versions};
use streambus_shards::sim::Kill;
use streambus_shards::sync::either;
use streambus_shards::{Task, sleep};

use super::Scene;
use crate::client::Client;
use crate::cluster::Node;

/// The pause between two changes of a record, and between two attempts to finalize.
const PAUSE: Duration = Duration::from_millis(100);
/// The groups whose settings come and go.
const GROUPS: u32 = 3;

fn old_node(scene: &Scene) -> &Node {
    let founder = scene.nodes.iter().rfind(|node| node.is_founder());
    founder.expect("a cluster has founders")
}

/// Lets one founder have the release with this version.
pub(super) fn prepare(scene: &Scene, version: u8) {
    old_node(scene).install(FIRST_VERSION, version);
}

/// Upgrades that node and finalizes, until the task is dropped. Faults may keep it from finishing.
pub(super) fn begin(scene: &Rc<Scene>) -> Task<()> {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let running = async move { either(keep_editing(&client), upgrade(&shared, &client)).await };
    scene.world.spawn_on(host, running)
}

async fn upgrade(scene: &Scene, client: &Client) {
    sleep(scene.mix.length / 5).await;
    let Versions { oldest, newest } = Versions::OWN;
    old_node(scene).install(oldest, newest);
    // It is started again like any node that has ended.
    old_node(scene).kill(Kill::Process);
    while client.finalize(newest.into()).await.is_some() {
        sleep(PAUSE).await;
    }
    scene.world.note("the upgrade is finalized");
    std::future::pending::<()>().await;
}

/// The metadata checker compares these records between nodes of both releases.
async fn keep_editing(client: &Client) {
    for turn in 0..u32::MAX {
        let group = format!("configured-{}", turn % GROUPS);
        // Either outcome is fine.
        let _ = client.configure_group(&group, turn % 2 == 0).await;
        sleep(PAUSE).await;
    }
}
