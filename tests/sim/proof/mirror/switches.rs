//! A topic is mirrored from east to west, switched, and mirrored back. Nodes of both clusters
//! crash and are cut off all the while, and so is the link.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::mirror::{Fork, MirrorChange, MirrorState, MirroredTopic};
use streambus_client::partition::TopicPartition;
use streambus_client::versions::TransactionVersion;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, ProducerId, TopicId};
use streambus_proto::records::Batches;
use streambus_rules::mirror_pull::PullStop;
use streambus_shards::sim::{HostId, Kill, RandomStream, World};
use streambus_shards::{Task, sleep, spawn};
use streambus_tests::client::{ToWrite, Transactional};
use streambus_tests::history::{Recorder, Value};

use super::puller::Puller;
use super::site::{PAUSE, Site, batch, source};
use super::{TOPIC, finds, passes};

pub(super) const PARTITIONS: i32 = 2;

/// The checksums of acknowledged batches, by partition and offset.
type Acknowledged = Rc<RefCell<BTreeMap<(i32, i64), u32>>>;

pub(super) fn millis(world: &World, low: u64, high: u64) -> Duration {
    Duration::from_millis(low + world.below(RandomStream::Faults, high - low))
}

/// One fault after the other. Each ends before the next begins.
pub(super) async fn trouble(world: World, sites: [Site; 2], link: HostId) {
    let draw = |end| usize::try_from(world.below(RandomStream::Faults, end)).unwrap();
    let network = world.network();
    loop {
        sleep(millis(&world, 100, 1_500)).await;
        let at = draw(2);
        let number = draw(3);
        let kind = draw(8);
        world.note(format!("fault {kind} of node {number} in cluster {at}"));
        let site = &sites[at];
        let node = &sites[at].nodes[number];
        let hosts = site.nodes.iter().map(streambus_tests::cluster::Node::host);
        match kind {
            0 | 1 => node.kill(Kill::Power),
            2 => node.kill(Kill::Process),
            3 => site.black_out(),
            4 => { hosts.filter(|other| *other != node.host()) }
                .for_each(|other| network.partition(node.host(), other)),
            5 => hosts.for_each(|host| network.partition(link, host)),
            6 => network.block(node.host(), link),
            _ => world.stall(node.host(), 0, millis(&world, 10, 1_500)),
        }
        sleep(millis(&world, 10, 3_000)).await;
        network.heal_all();
        site.revive();
    }
}

/// An idempotent producer. It ends when the topic takes no more.
async fn write(site: Site, index: i32, id: i64, acknowledged: Acknowledged) {
    let address = site.nodes[0].bootstrap(0).ip();
    for sequence in 0.. {
        let value = format!("{address} {id} {sequence}");
        let records = batch(&[&value], Some((id, sequence))).build();
        let crc = Batches::new(&records).flatten().next().unwrap().crc();
        match site.produce(index, &records).await {
            Ok(offset) => {
                let before = acknowledged.borrow_mut().insert((index, offset), crc);
                assert_eq!(before, None, "an acknowledged write is lost at {offset}");
            }
            Err(ErrorCode::PolicyViolation) => return,
            Err(code) => panic!("producer {id} is refused: {code:?}"),
        }
        sleep(PAUSE).await;
    }
}

/// Transactions that stay open most of the time.
async fn transact(site: Site) {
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
        let started = Transactional::start(client, "tx", TransactionVersion::V1, 5_000).await;
        if let Ok(mut producer) = started {
            for commits in [true, false, true].into_iter().cycle() {
                if producer.begin().await.is_err() || producer.write(&records).await.is_err() {
                    break;
                }
                sleep(8 * PAUSE).await;
                let ended = if commits {
                    producer.commit().await
                } else {
                    producer.abort().await
                };
                if ended.is_err() {
                    break;
                }
            }
        }
        sleep(4 * PAUSE).await;
    }
}

/// The pullers of a topic. Each partition has two, as when a former leader's service still runs.
pub(super) struct Pullers {
    acknowledged: Rc<[Cell<i64>; 2]>,
    _tasks: Vec<Task<()>>,
}

impl Pullers {
    pub(super) fn start(
        world: &World,
        link: HostId,
        [from, to]: [&Site; 2],
        topic: TopicId,
    ) -> Pullers {
        let acknowledged: Rc<[Cell<i64>; 2]> = Rc::default();
        let start = |at: usize| {
            let puller = Puller {
                from: from.again(),
                to: to.again(),
                source_topic: topic,
                index: i32::try_from(at).unwrap(),
            };
            let acknowledged = Rc::clone(&acknowledged);
            world.spawn_on(link, async move {
                // A late puller may see the markers of a switch. It cannot stop the topic then.
                if let Err(stop) = puller.run(&acknowledged[at]).await {
                    let stopped = puller.to.alter(&MirrorChange::Stop(stop.to_string())).await;
                    assert!(stopped.is_err(), "a mirror stops without a cause: {stop}");
                }
            })
        };
        let tasks = [0, 0, 1, 1].map(start).into();
        Pullers {
            acknowledged,
            _tasks: tasks,
        }
    }
}

/// Makes a source read-only, and waits until its mirror has everything. Returns the log ends.
async fn drain(from: &Site, to: &Site) -> Vec<i64> {
    assert_eq!(
        from.alter(&MirrorChange::Freeze("test".into())).await,
        Ok(())
    );
    let mut ends = Vec::new();
    for index in 0..PARTITIONS {
        ends.push(loop {
            let own = from.position(index).await.unwrap();
            let mirrored = to.position(index).await.unwrap();
            if own.last_stable_offset == own.log_end && mirrored.log_end == own.log_end {
                break own.log_end.0;
            }
            sleep(4 * PAUSE).await;
        });
    }
    ends
}

fn assert_kept(acknowledged: &Acknowledged, index: i32, log: &[u8]) {
    let batches = Batches::new(log).flatten();
    let stored: BTreeMap<i64, u32> = batches
        .map(|one| (one.base_offset().0, one.crc()))
        .collect();
    for ((_, offset), crc) in acknowledged.borrow().range((index, 0)..(index + 1, 0)) {
        let found = stored.get(offset);
        assert_eq!(
            found,
            Some(crc),
            "an acknowledged write is lost at {offset}"
        );
    }
}

/// The transactions that are open at the end of these batches.
fn open_transactions(log: &[u8]) -> Vec<(ProducerId, Offset)> {
    let mut open = BTreeMap::new();
    for batch in Batches::new(log).flatten() {
        match (batch.producer_id(), batch.attributes()) {
            (Some(id), flags) if flags.is_control() => drop(open.remove(&id)),
            (Some(id), flags) if flags.is_transactional() => {
                open.entry(id).or_insert(batch.base_offset());
            }
            _ => {}
        }
    }
    open.into_iter().collect()
}

/// Checks a switched partition against its source. Returns the batches before the fork.
async fn check_fork(east: &Site, west: &Site, fork: &Fork, acknowledged: i64) -> Vec<u8> {
    let index = fork.partition;
    let end = fork.offset.0;
    assert!(
        acknowledged <= end,
        "mirrored batches are lost from {end} on"
    );
    let common = east.log(index, 0, 0, end).await;
    west.assert_log(index, 0, &common).await;
    let last = Batches::new(&common).flatten().last();
    assert_eq!(
        fork.leader_epoch,
        last.map(|one| one.partition_leader_epoch())
    );
    assert_eq!(
        fork.aborted,
        open_transactions(&common),
        "the aborted transactions"
    );
    common
}

async fn writers(site: &Site, acknowledged: &Acknowledged, id: i64) -> Vec<Task<()>> {
    let write = |index| spawn(write(site.again(), index, id, Rc::clone(acknowledged)));
    let tasks = (0..PARTITIONS).map(write).collect();
    sleep(PAUSE).await;
    tasks
}

async fn cut_at_forks(east: &Site, switched: &MirroredTopic) {
    let cut = MirrorChange::Cut {
        source: source(switched.id),
        offsets: switched.forks.iter().map(|fork| fork.offset).collect(),
    };
    assert_eq!(east.alter(&cut).await, Ok(()));
    assert_eq!(east.settle().await.state, MirrorState::Mirroring);
}

/// Ends all faults, and checks that all six replicas of each partition have the same batches.
async fn assert_equal(
    world: &World,
    [east, west]: [&Site; 2],
    ends: Vec<i64>,
    in_west: &Acknowledged,
) {
    world.network().heal_all();
    east.revive();
    west.revive();
    for (index, end) in (0..).zip(ends) {
        let log = west.log(index, 0, 0, end).await;
        assert_kept(in_west, index, &log);
        west.assert_log(index, 0, &log).await;
        east.assert_log(index, 0, &log).await;
    }
}

async fn there_and_back(world: World) {
    let seed = world.seed();
    let is_planned = seed.is_multiple_of(2);
    let ids_collide = !seed.is_multiple_of(3);
    let east = Site::start(&world, 0).await;
    let west = Site::start(&world, 1).await;
    let link = world.add_host(IpAddr::from([10, 0, 1, 2]));
    world.boot(link);
    let recorder = Recorder::new();
    let created = east
        .client
        .create_topic(TOPIC, PARTITIONS, &[], 50, &recorder);
    let east_topic = created.await.unwrap();
    let east_id = east.producer_id().await;
    let early_id = if ids_collide {
        Some(west.producer_id().await)
    } else {
        None
    };
    west.create(east_topic, PARTITIONS, &[]).await;
    let faults = spawn(trouble(world.clone(), [east.clone(), west.clone()], link));

    let in_east = Acknowledged::default();
    let in_west = Acknowledged::default();
    let east_writers = writers(&east, &in_east, east_id).await;
    let _transactions = spawn(transact(east.again()));
    let pullers = Pullers::start(&world, link, [&east, &west], east_topic);
    sleep(millis(&world, 2_000, 6_000)).await;
    while pullers.acknowledged.iter().any(|end| end.get() == 0) {
        sleep(PAUSE).await;
    }
    world.note("the switch begins");
    if is_planned {
        drain(&east, &west).await;
    }
    let switched = west.switch().await;
    let west_id = match early_id {
        Some(id) => id,
        None => west.producer_id().await,
    };
    let west_writers = writers(&west, &in_west, west_id).await;
    while in_west.borrow().is_empty() {
        sleep(PAUSE).await;
    }
    sleep(millis(&world, 500, 3_000)).await;

    assert_eq!(
        east.alter(&MirrorChange::Freeze("test".into())).await,
        Ok(())
    );
    for writer in east_writers {
        writer.await;
    }
    assert_eq!(switched.forks.len(), 2);
    for (fork, acknowledged) in switched.forks.iter().zip(&*pullers.acknowledged) {
        let common = check_fork(&east, &west, fork, acknowledged.get()).await;
        if is_planned {
            assert_kept(&in_east, fork.partition, &common);
        }
    }
    drop(pullers);

    world.note("the failback begins");
    cut_at_forks(&east, &switched).await;
    let _pullers = Pullers::start(&world, link, [&west, &east], switched.id);
    sleep(millis(&world, 500, 2_000)).await;
    let ends = drain(&west, &east).await;
    drop((faults, west_writers));
    assert_equal(&world, [&east, &west], ends, &in_west).await;
}

#[test]
fn two_clusters_switch_and_fail_back_under_faults() {
    // Even seeds promote, and odd ones fail over. `STREAMBUS_MIRROR_SEEDS` runs more of them.
    let seeds = std::env::var("STREAMBUS_MIRROR_SEEDS").map_or(4, |text| text.parse().unwrap());
    for seed in 1..=seeds {
        passes(seed, there_and_back);
    }
}

#[test]
fn two_clusters_show_a_switch_that_leaves_transactions_open() {
    finds(
        "switch-leaves-transactions-open",
        there_and_back,
        "the aborted transactions",
    );
}

#[test]
fn a_mirror_stops_if_its_source_loses_records_or_is_created_again() {
    passes(1, |world| async move {
        let east = Site::start(&world, 0).await;
        let west = Site::start(&world, 1).await;
        let recorder = Recorder::new();
        let name = TopicPartition::new(TOPIC, 0);
        let created = east.client.create_topic(TOPIC, 1, &[], 50, &recorder);
        let source_topic = created.await.unwrap();
        west.create(source_topic, 1, &[]).await;
        let grow_and_delete = async |before| {
            for _ in 0..3 {
                east.produce(0, &batch(&["a", "b"], None).build())
                    .await
                    .unwrap();
            }
            let deleted = east.client.delete_records(&name, Offset(before), &recorder);
            deleted.await.unwrap();
        };
        let puller = Puller {
            from: east.again(),
            to: west.again(),
            source_topic,
            index: 0,
        };
        // The source's log starts within its second batch.
        grow_and_delete(3).await;
        let acknowledged = Cell::new(0);
        let _ = streambus_shards::timeout(40 * PAUSE, puller.run(&acknowledged)).await;
        assert_eq!(west.position(0).await.unwrap().log_start, Offset(2));
        west.assert_log(0, 2, &east.log(0, 0, 3, 6).await).await;

        grow_and_delete(10).await;
        let lost = PullStop::Overtaken(Offset(6)..Offset(10));
        assert_eq!(puller.run(&acknowledged).await, Err(lost));

        // The source loses its end, and gets other records there.
        let cut = MirrorChange::Cut {
            source: source(source_topic),
            offsets: vec![Offset(4)],
        };
        east.alter(&cut).await.unwrap();
        east.settle().await;
        east.switch().await;
        let other = batch(&["c", "d", "e"], None).build();
        east.produce(0, &other).await.unwrap();
        let stopped = puller.run(&acknowledged).await;
        assert_eq!(stopped, Err(PullStop::Truncated(Offset(4)..Offset(6))));

        assert!(
            east.client
                .delete_topic(TOPIC, source_topic, 50, &recorder)
                .await
        );
        let created = east.client.create_topic(TOPIC, 1, &[], 50, &recorder);
        created.await.unwrap();
        assert_eq!(puller.run(&acknowledged).await, Err(PullStop::Recreated));
        assert_eq!(west.position(0).await.unwrap().log_end, Offset(6));
    });
}
