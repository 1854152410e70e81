//! Transactions write to both partitions of a topic while cuts are taken. Then the mirror fails
//! over to the last whole cut. Nodes of both clusters crash and are cut off all the while.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::mirror::MirrorChange;
use streambus_client::partition::TopicPartition;
use streambus_client::versions::TransactionVersion;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::ProducerId;
use streambus_proto::messages::{PrepareRewindRequest, TakeCutRequest};
use streambus_proto::records::{BatchView, Batches, ControlKind, EndTransactionMarker};
use streambus_shards::sim::World;
use streambus_shards::{sleep, spawn};
use streambus_tests::client::{ToWrite, Transactional};
use streambus_tests::history::{Recorder, Value};

use super::site::{PAUSE, Site, patiently};
use super::switches::{PARTITIONS, Pullers, millis, trouble};
use super::{TOPIC, finds, passes};

const TORN: &str = "a transaction is torn";

/// The ends of the partitions in each cut, oldest first.
type Cuts = Rc<RefCell<Vec<Vec<i64>>>>;

/// Commits one record in each partition, again and again.
async fn transact(site: Site, id: &'static str, version: TransactionVersion) {
    let record = |index| ToWrite {
        to: TopicPartition::new(TOPIC, index),
        value: Value {
            producer: 1,
            sequence: 0,
        },
        bytes: 40,
    };
    let records: Vec<ToWrite> = (0..PARTITIONS).map(record).collect();
    loop {
        let client = Rc::clone(&site.client);
        if let Ok(mut producer) = Transactional::start(client, id, version, 5_000).await {
            while producer.begin().await.is_ok()
                && producer.write(&records).await.is_ok()
                && producer.commit().await.is_ok()
            {
                sleep(Duration::from_millis(5)).await;
            }
        }
        sleep(4 * PAUSE).await;
    }
}

async fn take_cuts(site: Site, cuts: Cuts) {
    let request = TakeCutRequest {
        topics: vec![TOPIC.into()].into(),
    };
    loop {
        sleep(PAUSE).await;
        let Ok(reply) = site.client.call(None, &request).await else {
            continue;
        };
        // A refusal has no topics.
        for topic in &reply.read().unwrap().topics {
            let ends = topic.partitions.iter().map(|it| it.high_watermark);
            cuts.borrow_mut().push(ends.collect());
        }
    }
}

fn is_commit(batch: &BatchView<'_>) -> bool {
    let marker = EndTransactionMarker::of_batch(batch).unwrap();
    marker.is_some_and(|it| it.kind == ControlKind::Commit)
}

/// The number of committed batches of each producer before an offset.
fn committed(log: &[u8], end: i64) -> BTreeMap<ProducerId, usize> {
    let mut open = BTreeMap::new();
    let mut counts = BTreeMap::new();
    let batches = Batches::new(log).flatten();
    for batch in batches.take_while(|it| it.base_offset().0 < end) {
        let Some(producer) = batch.producer_id() else {
            continue;
        };
        if !batch.attributes().is_control() {
            *open.entry(producer).or_insert(0) += 1;
        } else if let Some(count) = open.remove(&producer).filter(|_| is_commit(&batch)) {
            *counts.entry(producer).or_insert(0) += count;
        }
    }
    counts
}

fn assert_whole(logs: &[Vec<u8>], ends: &[i64]) {
    let [first, second] = [0, 1].map(|at| committed(&logs[at], ends[at]));
    assert_eq!(first, second, "{TORN} at {ends:?}");
}

async fn log_ends(site: &Site) -> Vec<i64> {
    let mut ends = Vec::new();
    for index in 0..PARTITIONS {
        ends.push(site.position(index).await.unwrap().log_end.0);
    }
    ends
}

async fn logs(site: &Site, ends: &[i64]) -> Vec<Vec<u8>> {
    let mut logs = Vec::new();
    for (index, end) in (0..).zip(ends) {
        logs.push(site.log(index, 0, 0, *end).await);
    }
    logs
}

/// Lets each partition of a stopped mirror end before its first commit after the cut.
async fn plan_rewind(mirror: &Site, logs: &[Vec<u8>], cut: &[i64]) {
    let first_late_commit = |(log, end): (&Vec<u8>, &i64)| {
        let mut batches = Batches::new(log).flatten();
        let late = batches.find(|it| it.base_offset().0 >= *end && is_commit(it));
        late.map_or(-1, |it| it.base_offset().0)
    };
    let request = PrepareRewindRequest {
        topic_id: mirror.describe().await.id,
        is_floor: false,
        offsets: logs.iter().zip(cut).map(first_late_commit).collect(),
    };
    let planned = patiently(async || {
        let reply = mirror.client.call(None, &request).await;
        let reply = reply.map_err(|_| ErrorCode::NetworkException)?;
        mirror.heed(reply.read().unwrap().error_code).await
    });
    assert_eq!(planned.await, Ok(()));
}

async fn fail_over_to_a_cut(world: World) {
    let east = Site::start(&world, 0).await;
    let west = Site::start(&world, 1).await;
    let link = world.add_host(IpAddr::from([10, 0, 1, 2]));
    world.boot(link);
    let recorder = Recorder::new();
    let created = east
        .client
        .create_topic(TOPIC, PARTITIONS, &[], 50, &recorder);
    let topic = created.await.unwrap();
    west.create(topic, PARTITIONS, &[]).await;
    let faults = spawn(trouble(world.clone(), [east.clone(), west.clone()], link));
    let cuts = Cuts::default();
    let work = [
        spawn(transact(east.again(), "one", TransactionVersion::V1)),
        spawn(transact(east.again(), "two", TransactionVersion::V2)),
        spawn(take_cuts(east.again(), Rc::clone(&cuts))),
    ];
    let pullers = Pullers::start(&world, link, [&east, &west], topic);
    sleep(millis(&world, 2_000, 5_000)).await;
    let last_whole = |ends: &[i64]| {
        let is_whole = |cut: &&Vec<i64>| cut.iter().zip(ends).all(|(cut, end)| cut <= end);
        cuts.borrow().iter().rfind(is_whole).cloned()
    };
    while last_whole(&log_ends(&west).await).is_none_or(|cut| cut[0] < 10) {
        sleep(PAUSE).await;
    }

    world.note("the failover begins");
    let stop = MirrorChange::Stop("a failover".into());
    assert_eq!(west.alter(&stop).await, Ok(()));
    drop((work, pullers));
    let cut = last_whole(&log_ends(&west).await).unwrap();
    let source_ends = log_ends_of_cuts(&cuts);
    let source_logs = logs(&east, &source_ends).await;
    let copied = logs(&west, &log_ends(&west).await).await;
    plan_rewind(&west, &copied, &cut).await;
    let switched = west.switch().await;
    drop(faults);
    world.network().heal_all();
    east.revive();
    west.revive();

    for ends in &*cuts.borrow() {
        assert_whole(&source_logs, ends);
    }
    let forks: Vec<i64> = switched.forks.iter().map(|it| it.offset.0).collect();
    assert!(forks.iter().zip(&cut).all(|(fork, end)| fork >= end));
    let kept = logs(&east, &forks).await;
    assert_whole(&kept, &forks);
    for (index, log) in (0..).zip(&kept) {
        west.assert_log(index, 0, log).await;
    }
}

/// The highest end of each partition in any cut.
fn log_ends_of_cuts(cuts: &Cuts) -> Vec<i64> {
    let highest = |at: usize| cuts.borrow().iter().map(|cut| cut[at]).max().unwrap();
    vec![highest(0), highest(1)]
}

#[test]
fn no_transaction_crosses_a_cut_or_a_failover_under_faults() {
    let seeds = std::env::var("STREAMBUS_MIRROR_SEEDS").map_or(3, |text| text.parse().unwrap());
    for seed in 1..=seeds {
        passes(seed, fail_over_to_a_cut);
    }
}

#[test]
fn a_cut_that_holds_no_commit_is_found() {
    finds("cut-holds-no-commit", fail_over_to_a_cut, TORN);
}
