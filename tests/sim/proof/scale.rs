//! Counts what a cluster of large nodes needs. `ops/manual/sizing.md` has the figures.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_shards::sim::World;
use streambus_shards::{now, sleep};
use streambus_tests::client::{ProducerPlan, ProducerTask};
use streambus_tests::cluster::Node;
use streambus_tests::history::Acks;

use crate::rig::{Rig, one_lane, run_rig};

/// Names other numbers of cores, such as `8,32,128`.
const CORES: &str = "STREAMBUS_SCALE_CORES";
const RECORDS: usize = 200;
const WINDOW: Duration = Duration::from_secs(2);

/// The requests between cores and the messages to followers in a window with this many records.
async fn messages(
    rig: &Rig,
    producer: &ProducerTask,
    to: &[TopicPartition],
    records: usize,
) -> [u64; 2] {
    let counts = || {
        ["streambus_mesh_hops_total", "streambus_cluster_sends_total"].map(|name| rig.sum_of(name))
    };
    let before = counts();
    let end = now() + WINDOW;
    for partition in to.iter().cycle().take(records) {
        producer.send(partition, 100);
        assert!(producer.flush(WINDOW).await);
    }
    assert!(now() < end);
    sleep(end.since(now())).await;
    let after = counts();
    [0, 1].map(|nth| after[nth] - before[nth])
}

async fn count(rig: Rc<Rig>, cores: usize) {
    // Topics of different sizes, until each core leads four partitions.
    let mut all = Vec::new();
    for (nth, partitions) in [7, 50, 12, 1, 100].into_iter().cycle().enumerate() {
        if all.len() >= 12 * cores {
            break;
        }
        let name = format!("topic-{nth}");
        rig.client
            .create_topic(&name, partitions, &[], 50, &rig.recorder)
            .await
            .unwrap();
        all.extend((0..partitions).map(|index| TopicPartition::new(&*name, index)));
    }
    sleep(WINDOW).await;
    let links = rig.world.network().connections(rig.others[0].host());
    rig.client.find_leaders(&all).await;
    let config = ProducerConfig {
        linger_ms: 0,
        ..ProducerConfig::default()
    };
    let plan = ProducerPlan {
        number: 1,
        acks: Acks::All,
        config,
    };
    let producer = ProducerTask::new(Rc::clone(&rig.client), plan, rig.recorder.clone());
    messages(&rig, &producer, &all, 1).await;
    let [idle_hops, idle_sends] = messages(&rig, &producer, &all, 0).await;
    let [hops, sends] = messages(&rig, &producer, &all, RECORDS).await;
    println!(
        "{cores} cores, {} partitions: {links} connections of a node; idle for {WINDOW:?}: {idle_hops} hops, {idle_sends} sends; with {RECORDS} records: {hops} hops, {sends} sends",
        all.len()
    );
    assert!(
        links <= 4 * cores + 12,
        "each core has one link to and from each other node"
    );
    assert!(
        idle_hops > 0 && hops <= idle_hops + idle_hops / 10,
        "records cross no cores"
    );
    assert!(
        sends <= idle_sends + 4 * RECORDS as u64,
        "each follower gets a batch and its commit"
    );
}

#[test]
fn links_grow_with_the_cores_and_messages_for_a_record_do_not() {
    let all = std::env::var(CORES).unwrap_or_else(|_| "12".to_owned());
    for cores in all.split(',').map(|cores| cores.parse::<usize>().unwrap()) {
        let nodes = move |world: &World| {
            let nodes = Node::cluster(world, one_lane, 3);
            for node in &nodes {
                node.configure(|config| {
                    (config.node.cores, config.data.lanes, config.node.rack) = (cores, cores, None);
                });
            }
            nodes
        };
        run_rig(0, nodes, 3, Vec::new(), move |rig| async move {
            rig.on_client(count(Rc::clone(&rig), cores)).await;
        });
    }
}
