//! Transactions that stay open for longer than their topic's `retention.ms`.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::transactional::TransactionError;
use streambus_client::versions::TransactionVersion;
use streambus_shards::Task;

use super::{CREATE_TRIES, Scene, tiers};
use crate::checkers::{Breach, Rule};
use crate::client::{Client, Reader, ToWrite, Transactional};
use crate::history::{Recorder, Value};

const TOPIC: &str = "expiring";
/// A seed is too short for a longer pause between two checks of retention.
const CHECK_INTERVAL_MS_MAX: u64 = 200;
/// The longest time for which a transaction stays open after its write.
const OPEN_MAX: Duration = Duration::from_millis(1_200);
const TIMEOUT_MS: i32 = 20_000;

/// Creates the topic and starts its producer, in seeds with transactions and frequent retention.
pub(super) async fn begin(scene: &Rc<Scene>) -> Result<Option<Task<()>>, Breach> {
    let interval_ms = scene.nodes[0].config().topics.retention_check_interval_ms;
    if !scene.mix.has_transactions || interval_ms > CHECK_INTERVAL_MS_MAX {
        return Ok(None);
    }
    let (host, client) = scene.client();
    let mut configs = tiers::configs(scene, &[("retention.ms", "50".to_owned())]);
    // A longer local retention is refused.
    configs.retain(|(name, _)| *name != "local.retention.ms");
    let creator = Rc::clone(&client);
    let creating = async move {
        let unwatched = Recorder::new();
        let created = creator.create_topic(TOPIC, 1, &configs, CREATE_TRIES, &unwatched);
        created.await
    };
    let id = scene.world.spawn_on(host, creating).await;
    let id = id.ok_or_else(|| Breach::liveness("a topic could not be made".to_owned()))?;
    scene.topics.borrow_mut().push((TOPIC.to_owned(), id));
    let writing = keep_writing(Rc::clone(scene), client);
    Ok(Some(scene.world.spawn_on(host, writing)))
}

async fn keep_writing(scene: Rc<Scene>, client: Rc<Client>) {
    while !scene.over.get() {
        // After an error, the next instance of the id aborts the transaction.
        let _ = run_instance(&scene, &client).await;
        scene.pause(OPEN_MAX).await;
    }
}

async fn run_instance(scene: &Scene, client: &Rc<Client>) -> Result<(), TransactionError> {
    let partition = TopicPartition::new(TOPIC, 0);
    client.find_leaders(std::slice::from_ref(&partition)).await;
    let version = *scene
        .work
        .one_of(&[TransactionVersion::V1, TransactionVersion::V2]);
    let mut producer = Transactional::start(Rc::clone(client), TOPIC, version, TIMEOUT_MS).await?;
    let reader = Reader::new(Rc::clone(client), 0, 0, Recorder::new());
    let record = ToWrite {
        to: partition.clone(),
        value: Value {
            producer: 0,
            sequence: 0,
        },
        bytes: 1_000,
    };
    while !scene.over.get() {
        producer.begin().await?;
        let records = vec![record.clone(); scene.work.count(1, 8)];
        let first_offset = producer.write(&records).await?;
        scene.pause(OPEN_MAX).await;
        let log_start = match client.leader(&partition) {
            Some(leader) => reader.look_up(leader, &partition, -2).await.ok().flatten(),
            None => None,
        };
        // A commit that succeeds proves that the transaction was still open.
        producer.commit().await?;
        if let (Some(first_offset), Some(log_start)) = (first_offset, log_start)
            && log_start > first_offset
        {
            scene.breaches.borrow_mut().push(Breach {
                rule: Rule::OneOutcome,
                what: format!(
                    "{TOPIC} started at {log_start} while the transaction at {first_offset} was open, and its commit succeeded"
                ),
            });
        }
    }
    Ok(())
}
