//! Groups without members, which commit how far they have read and ask for it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_shards::{now, sleep};

use super::Scene;
use crate::client::Client;

/// Groups of one seed.
const GROUPS: u32 = 5;
/// The longest pause between two requests.
const PAUSE: Duration = Duration::from_millis(100);
/// How long the last reading of a group may take.
const READ_LIMIT: Duration = Duration::from_secs(30);
/// A topic that stays.
const TOPIC: &str = "stays-0";

fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

/// Commits and reads until the seed's work is over.
pub(super) async fn run(scene: Rc<Scene>, client: Rc<Client>) {
    let mut offset = 0;
    let own = [partition()];
    while !scene.over.get() {
        scene.pause(PAUSE).await;
        client.find_leaders(&own).await;
        if client.log_of(&partition()).is_none() {
            // The history could not name what is committed.
            continue;
        }
        let group = u32::try_from(scene.work.between(1, GROUPS.into())).expect("a small number");
        if scene.work.percent(30) {
            // An error says nothing of the offset.
            let committed = client.committed(group, &own, false, &scene.recorder);
            let _ = committed.await;
            continue;
        }
        offset += 1;
        let offsets = BTreeMap::from([(partition(), Offset(offset))]);
        if client.find_coordinator(group).await.is_ok() {
            // The history knows whether it is stored.
            let _ = client
                .commit(group, None, &offsets, false, &scene.recorder)
                .await;
        }
    }
}

/// Reads what each group has committed, when all is well. Returns whether all could be read.
pub(super) async fn read_all(scene: &Scene, client: &Client) -> bool {
    let end = now() + READ_LIMIT;
    let own = [partition()];
    // The client's own knowledge of the topic's id.
    while client.refresh(&[TOPIC]).await.is_err() && now() < end {
        sleep(client.config().retry_pause).await;
    }
    for group in 1..=GROUPS {
        let read = || client.committed(group, &own, false, &scene.recorder);
        while read().await.is_err() {
            if now() >= end {
                return false;
            }
            if scene.recorder.with(|history| history.commits.is_empty()) {
                // Only this request creates the coordinators' topic. The next read shows a failure.
                let _ = client.find_coordinator(group).await;
            }
            sleep(client.config().retry_pause).await;
        }
    }
    true
}
