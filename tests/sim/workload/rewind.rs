//! All disks go back to copies of one moment, and the store does not. The records that are
//! acknowledged afterwards must stay, however slow the store is.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::consumer::Start;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_shards::sim::Kill;
use streambus_shards::{now, sleep};

use super::Scene;
use crate::checkers::{Breach, Rule};
use crate::client::{Client, ProducerPlan, ProducerTask, Reader};
use crate::cluster::{DATA_DIR, Node};
use crate::history::{Acks, ReadValue, Recorder};
use crate::store::StoreFaults;

/// How long the sends may take, and the reading of one partition.
const LIMIT: Duration = Duration::from_mins(1);

/// Ends a seed. The logs no longer fit its history afterwards.
pub(super) async fn run(scene: &Rc<Scene>) -> Result<(), Breach> {
    let disks = || scene.nodes.iter().map(|node| scene.world.disk(node.host()));
    let copies: Vec<_> = disks().map(|disk| disk.back_up(DATA_DIR)).collect();
    write(scene, 1).await;
    sleep(scene.work.time(0, 2_000)).await;
    scene.nodes.iter().for_each(|node| node.kill(Kill::Power));
    disks()
        .zip(&copies)
        .for_each(|(disk, copy)| disk.restore(copy));
    let faults = StoreFaults {
        delay: Duration::from_millis(*scene.trouble.one_of(&[0, 200, 1_500, 5_000])),
        failing_percent: *scene.trouble.one_of(&[0, 0, 30, 100]),
        ..StoreFaults::default()
    };
    scene
        .world
        .note(format!("all disks are restored, with {faults:?}"));
    scene.store.state().faults = faults;
    scene.nodes.iter().for_each(Node::start);
    scene.serves().await?;
    let recorder = write(scene, 2).await;
    scene.store.state().faults = StoreFaults::default();
    sleep(scene.work.time(5_000, 20_000)).await;
    let (host, client) = scene.client();
    let partitions = kept_whole(scene);
    let reading = async move {
        for partition in partitions {
            locate(&client, std::slice::from_ref(&partition)).await;
            let log = client.log_of(&partition);
            let promised: Vec<_> = recorder.with(|history| {
                let sends = history.sends.iter().filter(|send| Some(send.log) == log);
                sends
                    .filter_map(|send| Some((history.promise(send)?.1?, send.value)))
                    .collect()
            });
            let Some((first, _)) = promised.iter().min().copied() else {
                return Err(Breach::liveness(format!(
                    "{partition} takes no records after a restore"
                )));
            };
            let found = Recorder::new();
            let mut reader = Reader::new(Rc::clone(&client), 1, 0, found.clone());
            reader.assign(partition.clone(), Start::Offset(first));
            let end = now() + LIMIT;
            while !reader.has_all(&partition).await && now() < end {
                if reader.poll().await == 0 {
                    sleep(client.config().retry_pause).await;
                }
            }
            let lost = found.with(|history| {
                promised.into_iter().find(|(offset, value)| {
                    let mut reads = history.reads.iter();
                    !reads.any(|it| it.offset == *offset && it.seen == ReadValue::Value(*value))
                })
            });
            if let Some((offset, value)) = lost {
                let what = format!(
                    "{value} was acknowledged at {offset} of {partition} after a restore, and is gone"
                );
                return Err(Breach {
                    rule: Rule::LostWrite,
                    what,
                });
            }
        }
        Ok(())
    };
    scene.world.spawn_on(host, reading).await
}

/// The partitions of the topics that stay, and that delete nothing by themselves.
fn kept_whole(scene: &Scene) -> Vec<TopicPartition> {
    scene.recorder.with(|history| {
        let logs = history
            .live_logs()
            .map(|log| (&history.topics[&log.topic], log.partition));
        let whole = logs.filter(|(it, _)| !it.retention && !it.compacted && !it.may_leave_tier);
        whole
            .map(|(topic, index)| TopicPartition::new(&*topic.name, index))
            .collect()
    })
}

async fn locate(client: &Client, partitions: &[TopicPartition]) {
    let end = now() + LIMIT;
    while partitions.iter().any(|it| client.log_of(it).is_none()) && now() < end {
        client.find_leaders(partitions).await;
        sleep(client.config().retry_pause).await;
    }
}

/// Sends some records to each such partition, with a history of their own.
async fn write(scene: &Rc<Scene>, number: u32) -> Recorder {
    let (host, client) = scene.client();
    let recorder = Recorder::new();
    let shared = Rc::clone(scene);
    let own = recorder.clone();
    let writing = async move {
        let partitions = kept_whole(&shared);
        locate(&client, &partitions).await;
        // The restored metadata give out producer ids again.
        let config = ProducerConfig {
            idempotent: false,
            ..ProducerConfig::default()
        };
        let plan = ProducerPlan {
            number,
            acks: Acks::All,
            config,
        };
        let producer = ProducerTask::new(client, plan, own);
        for _ in 0..shared.work.count(1, 10) {
            for partition in &partitions {
                producer.send(partition, 1_000);
            }
            shared.pause(Duration::from_millis(300)).await;
        }
        producer.flush(LIMIT).await;
    };
    scene.world.spawn_on(host, writing).await;
    recorder
}
