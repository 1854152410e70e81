//! A crowd of fetches that wait for records which never come, on every core for partitions of the
//! other one: more than one core may wait for at another. Beside them topics must still come and
//! go, and coordinators must answer.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::versions::TransactionVersion;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_shards::{Task, now, sleep, spawn, timeout};

use super::{CREATE_TRIES, Scene};
use crate::checkers::Breach;
use crate::client::{Client, ClientConfig, Transactional, group_name};
use crate::cluster::NODE_PORT;
use crate::history::Recorder;

/// Nobody writes to it. Each lane has some of its partitions.
const TOPIC: &str = "quiet";
const PARTITIONS: i32 = 6;
/// Simulated cores have 64 tickets for waits in each direction.
const FETCHES: usize = 200;
const WAIT_MS: i32 = 20_000;
/// How long a topic may take to come or to go when all is well: much less than a fetch waits.
const TOPIC_LIMIT: Duration = Duration::from_secs(10);
/// Topics that come and go.
const ROUNDS: usize = 3;
/// Groups and transactional ids that nothing else uses. Both cores coordinate some of them.
const SUBJECTS: Range<u32> = 200..206;
/// How long a coordinator may take when all is well.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Fetches until the seed's work is over.
pub(super) async fn run(scene: Rc<Scene>, client: Rc<Client>) {
    let created = client.create_topic(TOPIC, PARTITIONS, &[], CREATE_TRIES, &scene.recorder);
    let Some(id) = created.await else { return };
    scene.topics.borrow_mut().push((TOPIC.to_owned(), id));
    let fetching: Vec<Task<()>> = (0..FETCHES)
        .map(|_| spawn(fetch(Rc::clone(&scene), id)))
        .collect();
    for task in fetching {
        task.await;
    }
}

async fn fetch(scene: Rc<Scene>, topic_id: TopicId) {
    let config = ClientConfig {
        request_timeout: Duration::from_millis(2 * u64::from(WAIT_MS.unsigned_abs())),
        ..ClientConfig::default()
    };
    let client = Client::new(vec![scene.nodes[0].bootstrap(NODE_PORT)], config);
    let partition = |partition| FetchPartition {
        partition,
        partition_max_bytes: 1,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic: TOPIC.into(),
        topic_id,
        partitions: (0..PARTITIONS).map(partition).collect(),
    };
    let request = FetchRequest {
        max_wait_ms: WAIT_MS,
        min_bytes: 1,
        max_bytes: 1,
        session_epoch: -1,
        topics: vec![topic].into(),
        ..FetchRequest::default()
    };
    while !scene.over.get() {
        if client.call(None, &request).await.is_err() {
            sleep(config.retry_pause).await;
        }
    }
}

/// Makes and deletes topics beside the crowd, when all is well.
///
/// # Errors
/// If one takes too long.
pub(super) async fn topics_come_and_go(scene: &Rc<Scene>) -> Result<(), Breach> {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let working = async move {
        for round in 0..ROUNDS {
            let name = format!("beside-the-crowd-{round}");
            let began = now();
            let coming_and_going = async {
                let created = client.create_topic(&name, 2, &[], CREATE_TRIES, &shared.recorder);
                let id = created.await?;
                let deleted = client.delete_topic(&name, id, CREATE_TRIES, &shared.recorder);
                deleted.await.then_some(())
            };
            if timeout(TOPIC_LIMIT, coming_and_going).await != Ok(Some(())) {
                let what = format!(
                    "{name} did not come and go within {:?}, beside {FETCHES} fetches that wait",
                    began.elapsed()
                );
                return Err(Breach::liveness(what));
            }
        }
        Ok(())
    };
    scene.world.spawn_on(host, working).await
}

/// Asks the coordinators of groups and transactions beside the crowd, when all is well.
///
/// # Errors
/// If one takes too long.
pub(super) async fn coordinators_answer(scene: &Rc<Scene>) -> Result<(), Breach> {
    let (host, client) = scene.client();
    let asking = async move {
        let unwatched = Recorder::new();
        for subject in SUBJECTS {
            let name = group_name(subject);
            let answered = async {
                let started =
                    Transactional::start(Rc::clone(&client), &name, TransactionVersion::V2, 1_000);
                let has_started = started.await.is_ok();
                let read = || client.committed(subject, &[], false, &unwatched);
                while read().await.is_err() {
                    sleep(client.config().retry_pause).await;
                }
                has_started
            };
            if timeout(ANSWER_LIMIT, answered).await != Ok(true) {
                return Err(Breach::liveness(format!(
                    "a coordinator of {name} did not answer beside {FETCHES} fetches that wait"
                )));
            }
        }
        Ok(())
    };
    scene.world.spawn_on(host, asking).await
}
