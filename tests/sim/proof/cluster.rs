//! Three nodes as one broker.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::ids::BrokerId;
use streambus_shards::sim::Kill;
use streambus_shards::{now, rng_u64, sleep, spawn, timeout};
use streambus_tests::client::{Client, ClientConfig};
use streambus_tests::cluster::{CORE_PORT, Node};
use streambus_tests::history::{ReadValue, Recorder};

use crate::rig::{PARTITIONS, Rig, TOPIC, clustered, clustered_with, growing, of_releases};

const RESTART_LIMIT: Duration = Duration::from_secs(30);

impl Rig {
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        std::iter::once(&self.node).chain(&self.others)
    }

    /// Fails if two cores of any nodes had different metadata at the same index.
    pub(crate) fn same_metadata(&self) {
        let images: BTreeSet<(u64, u32)> = self.nodes().flat_map(Node::images).collect();
        let indexes: BTreeSet<u64> = images.iter().map(|(index, _)| *index).collect();
        assert_eq!(images.len(), indexes.len(), "{images:?}");
    }
}

async fn one_cluster(rig: Rc<Rig>) {
    assert_eq!(rig.produce(60, 30_000).await, 60);
    for node in rig.nodes() {
        node.kill(Kill::Power);
        // The others go on without it.
        sleep(Duration::from_secs(2)).await;
        node.start();
        let ready = timeout(RESTART_LIMIT, node.ready()).await;
        assert_eq!(ready, Ok(Ok(())));
    }
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.verify().await;
    rig.same_metadata();
}

#[test]
fn three_nodes_make_one_cluster() {
    // Proves that nodes found a cluster at their first start, share its topics, and come back one
    // after the other, with the metadata that the others have.
    for seed in 0..10 {
        clustered(seed, 1, one_cluster);
    }
}

async fn one_node_less(rig: Rc<Rig>) {
    assert_eq!(rig.produce(60, 30_000).await, 60);
    for node in rig.nodes() {
        node.kill(Kill::Power);
        assert_eq!(rig.produce(60, 30_000).await, 60, "two nodes go on");
        node.start();
        let ready = timeout(RESTART_LIMIT, node.ready()).await;
        assert_eq!(ready, Ok(Ok(())));
    }
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.verify().await;
    rig.same_metadata();
}

#[test]
fn records_survive_each_node_in_turn() {
    // Proves that a partition with three replicas takes and keeps records while any one node is
    // down, though each of them loses its power once.
    for seed in 0..10 {
        clustered(seed, 3, one_node_less);
    }
}

/// A number below `count`, drawn from the seed.
pub(crate) fn draw(count: u64) -> u64 {
    rng_u64() % count
}

impl Rig {
    /// Something goes wrong with one node, and after a while it is over.
    async fn trouble(&self) {
        let nodes: Vec<&Node> = self.nodes().collect();
        let nth = usize::try_from(draw(3)).expect("a small number");
        let node = nodes[nth];
        let network = self.world.network();
        let others = [1, 2].map(|step| nodes[(nth + step) % 3].host());
        let host = node.host();
        let disk = self.world.disk(node.host());
        let kind = draw(11);
        self.world.note(format!("trouble {kind} with node {nth}"));
        match kind {
            0 => node.kill(Kill::Process),
            1 => node.kill(Kill::Power),
            2 => nodes.iter().for_each(|node| node.kill(Kill::Power)),
            3 => network.partition(host, others[0]),
            4 => others
                .iter()
                .for_each(|other| network.partition(host, *other)),
            5 => others.iter().for_each(|other| network.block(host, *other)),
            6 => others.iter().for_each(|other| network.block(*other, host)),
            7 => self
                .world
                .stall(host, 0, Duration::from_millis(draw(4_000))),
            8 => others.iter().for_each(|other| {
                network.half_open(host, *other);
            }),
            9 => disk.slow("/", draw(200)),
            _ => disk.fail_syncs("/", 1),
        }
        sleep(Duration::from_millis(draw(4_000))).await;
        network.heal_all();
        disk.heal();
        disk.slow("/", 1);
        self.world.end_stalls(host);
        sleep(Duration::from_millis(draw(1_000))).await;
        for node in nodes.iter().filter(|node| !node.is_alive()) {
            node.start();
        }
    }

    /// Waits until all nodes serve.
    pub(crate) async fn all_serve(&self) {
        for node in self.nodes() {
            if !node.is_alive() {
                node.start();
            }
            let ready = timeout(RESTART_LIMIT, node.ready()).await;
            assert_eq!(ready, Ok(Ok(())));
        }
    }
}

async fn random_trouble(rig: Rc<Rig>) {
    let over = Rc::new(Cell::new(false));
    let working = Rc::clone(&rig);
    let is_over = Rc::clone(&over);
    let work = spawn(async move {
        while !is_over.get() {
            working.produce(40, 20_000).await;
        }
    });
    for _ in 0..draw(8) {
        rig.trouble().await;
    }
    rig.all_serve().await;
    over.set(true);
    work.await;
    // Everything works again, and also without any one of them.
    assert_eq!(rig.produce(60, 30_000).await, 60);
    sleep(Duration::from_secs(3)).await;
    let nodes: Vec<&Node> = rig.nodes().collect();
    nodes[usize::try_from(draw(3)).expect("a small number")].kill(Kill::Power);
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.verify().await;
    rig.same_metadata();
}

#[test]
#[ignore = "slow"]
fn no_trouble_of_one_node_loses_records() {
    // Proves that acknowledged records survive what happens to processes, disks and networks, one
    // node at a time, or all of them when the power fails.
    for seed in 0..25 {
        clustered(seed, 3, random_trouble);
    }
}

async fn one_stays_away(rig: Rc<Rig>) {
    assert_eq!(rig.produce(60, 30_000).await, 60);
    let nodes: Vec<&Node> = rig.nodes().collect();
    let away = usize::try_from(draw(3)).expect("a small number");
    for node in &nodes {
        node.kill(Kill::Power);
    }
    for (nth, node) in nodes.iter().enumerate().filter(|(nth, _)| *nth != away) {
        sleep(Duration::from_millis(draw(2_000))).await;
        node.start();
        rig.world.note(format!("node {nth} is back"));
    }
    assert_eq!(rig.produce(60, 30_000).await, 60, "two nodes are enough");
    nodes[away].start();
    rig.all_serve().await;
    rig.verify().await;
    rig.same_metadata();
}

#[test]
fn after_a_power_failure_no_single_node_is_needed() {
    // Proves that any two nodes go on after all of them lost their power, whichever comes back
    // first.
    for seed in 0..15 {
        clustered(seed, 3, one_stays_away);
    }
}

async fn grow(rig: Rc<Rig>) {
    assert_eq!(rig.produce(60, 30_000).await, 60);
    assert!(rig.node.stop().await);
    rig.node.invite();
    rig.all_serve().await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.move_to(&[1, 2, 0]).await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    // The other two have votes by now, and all records.
    sleep(Duration::from_secs(10)).await;
    rig.node.kill(Kill::Power);
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.all_serve().await;
    rig.verify().await;
    rig.same_metadata();
}

#[test]
fn a_cluster_grows_while_it_works() {
    // Proves that a node which was alone takes others in, that its partitions move to them, and
    // that afterwards the cluster does not need it any more.
    for seed in 0..10 {
        growing(seed, grow);
    }
}

async fn lose_a_disk(rig: Rc<Rig>) {
    assert_eq!(rig.produce(60, 30_000).await, 60);
    let nodes: Vec<&Node> = rig.nodes().collect();
    let lost = usize::try_from(draw(3)).expect("a small number");
    nodes[lost].kill(Kill::Power);
    nodes[lost].configure(|config| "/other".clone_into(&mut config.data.dir));
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.all_serve().await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    // Its replicas are complete by now, and it has a vote again.
    sleep(Duration::from_secs(10)).await;
    nodes[(lost + 1) % 3].kill(Kill::Power);
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.all_serve().await;
    rig.verify().await;
    rig.same_metadata();
}

#[test]
fn a_node_comes_back_with_an_empty_disk() {
    // Proves that a node which has lost its data directory replaces itself: it copies everything,
    // votes again, and then another node may fail.
    for seed in 0..10 {
        clustered(seed, 3, lose_a_disk);
    }
}

impl Rig {
    /// How long 300 records take until all are acknowledged.
    pub(crate) async fn time_to_produce(&self) -> Duration {
        let began = now();
        assert_eq!(self.produce(300, 30_000).await, 300);
        began.elapsed()
    }

    /// The median p99 of five rounds. One round has a few slow syncs or none, by chance.
    async fn usual_p99(&self) -> Duration {
        let mut rounds = Vec::new();
        for _ in 0..5 {
            self.time_to_produce().await;
            rounds.push(self.last_p99());
        }
        rounds.sort_unstable();
        rounds[2]
    }

    /// The 99th percentile of the waits of the last 300 records.
    fn last_p99(&self) -> Duration {
        let mut waits: Vec<Duration> = self.recorder.with(|history| {
            let sends = history.sends.iter().rev().take(300);
            sends
                .map(|send| send.end.as_ref().unwrap().0.saturating_sub(send.invoked))
                .collect()
        });
        waits.sort_unstable();
        waits[296]
    }

    /// The size of the largest ISR.
    pub(crate) async fn in_sync(&self) -> Option<usize> {
        let client = Rc::clone(&self.client);
        let topics = self
            .on_client(async move { client.all_topics().await })
            .await
            .ok()?;
        let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
        partitions.map(|one| one.in_sync.len()).max()
    }
}

async fn slow_disk(rig: Rc<Rig>) {
    let usual = rig.time_to_produce().await;
    let usual_p99 = rig.usual_p99().await;
    let node = rig
        .nodes()
        .nth(usize::try_from(draw(3)).expect("a small number"));
    let node = node.expect("there are three");
    let disk = rig.world.disk(node.host());
    let slow_commits = || {
        let page = node.metrics();
        let lines = page
            .lines()
            .filter(|line| line.starts_with("streambus_slow_commits_total{"));
        lines
            .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
            .sum::<u64>()
    };
    let counted = slow_commits();
    // About half a second for a commit.
    disk.slow("/", 2_500);
    let began = now();
    assert!(rig.time_to_produce().await > usual * 3);
    while began.elapsed() < Duration::from_secs(20) {
        rig.time_to_produce().await;
        sleep(Duration::from_millis(500)).await;
    }
    assert!(slow_commits() > counted);
    let without = rig.time_to_produce().await;
    assert!(without < usual * 5 / 4, "{without:?} after {usual:?}");
    let p99 = rig.usual_p99().await;
    assert!(p99 <= usual_p99 * 2, "{p99:?} after {usual_p99:?}");
    disk.slow("/", 1);
    for in_sync in [2, 3] {
        sleep(Duration::from_secs(40)).await;
        assert_eq!(rig.in_sync().await, Some(in_sync));
    }
    rig.verify().await;
}

#[test]
#[ignore = "slow"]
fn producers_do_not_wait_for_a_slow_disk() {
    // Proves that a node with a slow disk loses its work, and gets it back a minute after the disk
    // is fast again.
    for seed in 0..4 {
        clustered(seed, 3, slow_disk);
    }
}

async fn cancelled_reassignments(rig: Rc<Rig>) {
    rig.move_to(&[0]).await;
    assert_eq!(rig.produce(300, 30_000).await, 300);
    // No reassignment to this node can end.
    rig.others[1].kill(Kill::Power);
    sleep(Duration::from_secs(3)).await;
    let client = Rc::clone(&rig.client);
    let moving = async move {
        for to in [Some(&[1_000, 2_000][..]), None].repeat(3) {
            while client.try_reassign(TOPIC, PARTITIONS, to).await.is_err() {
                sleep(Duration::from_millis(100)).await;
            }
            sleep(Duration::from_millis(draw(500))).await;
        }
        let end = now() + Duration::from_secs(2);
        while !matches!(client.moving().await, Ok(0)) {
            assert!(now() < end, "the cancellation does not end");
            sleep(Duration::from_millis(10)).await;
        }
        client.all_topics().await.unwrap()
    };
    for partition in rig.on_client(moving).await[0].partitions.values() {
        assert_eq!(partition.replicas, [BrokerId(0)]);
    }
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.move_to(&[1]).await;
    rig.verify().await;
}

#[test]
fn a_reassignment_that_was_cancelled_can_begin_again() {
    for seed in 0..4 {
        clustered(seed, 1, cancelled_reassignments);
    }
}

async fn unclean_election(rig: Rc<Rig>) {
    rig.move_to(&[0, 1]).await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.others[0].kill(Kill::Power);
    assert_eq!(rig.produce(90, 30_000).await, 90);
    // The first node has a checkpoint by then, with records that the election loses.
    sleep(Duration::from_secs(6)).await;
    rig.node.kill(Kill::Power);
    rig.others[0].start();
    assert_eq!(rig.produce(30, 60_000).await, 30);
    rig.all_serve().await;
    rig.move_to(&[0]).await;
    assert!(rig.read_all(700).await.is_some());
    let mut read: BTreeMap<u32, usize> = BTreeMap::new();
    rig.recorder.with(|history| {
        for one in &history.reads {
            let ReadValue::Value(value) = one.seen else {
                panic!("{one:?}");
            };
            *read.entry(value.producer).or_default() += 1;
        }
    });
    assert_eq!(read, [(1, 60), (3, 30)].into(), "records by producer");
}

#[test]
fn after_an_unclean_election_the_old_leader_drops_what_only_it_had() {
    for seed in 0..4 {
        let configs = vec![("unclean.leader.election.enable", "true".to_owned())];
        clustered_with(seed, 2, configs, unclean_election);
    }
}

async fn racks(rig: Rc<Rig>) {
    rig.move_to(&[0, 1]).await;
    // The first replicas lead by then.
    sleep(Duration::from_secs(6)).await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    let client = Rc::clone(&rig.client);
    let reading = async move {
        let log = client
            .log_of(&TopicPartition::new(TOPIC, 0))
            .expect("it was written");
        let leader = BrokerId(0);
        let follower = BrokerId(1_000);
        // Each row: who is asked, the rack, and unless it refuses, the broker that it names.
        for (broker, rack, expected) in [
            (leader, "", Some(None)),
            (leader, "rack-0", Some(None)),
            (leader, "rack-1", Some(Some(follower))),
            (leader, "rack-2", Some(None)),
            (follower, "rack-1", Some(None)),
            (follower, "rack-0", None),
            (follower, "", None),
        ] {
            assert_eq!(
                client.closer_replica(broker, log, rack).await.ok(),
                expected,
                "{broker} {rack}"
            );
        }
        let replica = client
            .read_replica(follower, log)
            .await
            .expect("it is in sync");
        assert_eq!(replica.batches.last().map(|batch| batch.end.0), Some(20));
    };
    rig.on_client(reading).await;
}

#[test]
fn consumers_read_in_their_own_rack() {
    clustered(0, 2, racks);
}

impl Rig {
    /// Restarts a node with a release that knows these versions.
    pub(crate) async fn install(&self, node: &Node, oldest: u8, newest: u8) -> Result<(), String> {
        if node.is_alive() {
            assert!(node.stop().await);
        }
        node.install(oldest, newest);
        node.start();
        let started = timeout(RESTART_LIMIT, node.ready()).await;
        assert_eq!(self.produce(30, 30_000).await, 30);
        started.expect("it serves or ends")
    }

    pub(crate) async fn finalize(&self, version: i16) -> Option<String> {
        let client = Rc::clone(&self.client);
        self.on_client(async move { client.finalize(version).await })
            .await
    }
}

async fn upgrade(rig: Rc<Rig>) {
    let says = |refusal: Option<String>, part: &str| {
        assert!(
            refusal.as_ref().is_some_and(|text| text.contains(part)),
            "{refusal:?}"
        );
    };
    let last = &rig.others[1];
    for node in rig.nodes() {
        assert_eq!(rig.install(node, 5, 6).await, Ok(()));
    }
    assert_eq!(rig.install(last, 1, 5).await, Ok(()), "it can go back");
    says(rig.finalize(6).await, "node 2 knows versions 1 to 5");
    assert_eq!(rig.install(last, 5, 6).await, Ok(()));
    // It learns of the new version only from the controller.
    assert!(last.stop().await);
    assert_eq!(rig.finalize(6).await, None);
    says(rig.finalize(5).await, "can't go back");
    says(rig.install(last, 1, 5).await.err(), "start a later release");
    last.configure(|config| "/other".clone_into(&mut config.data.dir));
    says(rig.install(last, 1, 5).await.err(), "start a later release");
    says(rig.install(last, 7, 8).await.err(), "stop all nodes");
    assert_eq!(rig.install(last, 6, 7).await, Ok(()));
    rig.verify().await;
    rig.same_metadata();
}

#[test]
fn nodes_of_two_releases_work_together_until_the_upgrade_is_finalized() {
    for seed in 0..3 {
        of_releases(seed, [5; 3], upgrade);
    }
}

async fn many_partitions(rig: Rc<Rig>) {
    // Their changes have 300 KB together, and a file of the metadata log has 256 KiB.
    for topic in ["a", "b", "c"] {
        let client = Rc::clone(&rig.client);
        let made = async move {
            client
                .create_topic(topic, 2_000, &[], 50, &Recorder::new())
                .await
        };
        assert!(rig.on_client(made).await.is_some());
    }
    rig.node.kill(Kill::Power);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(rig.in_sync().await, Some(2));
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.all_serve().await;
    rig.verify().await;
    rig.same_metadata();
}

#[test]
fn a_node_is_fenced_although_that_changes_more_than_a_log_entry_holds() {
    clustered(0, 3, many_partitions);
}

async fn outdated_node(rig: Rc<Rig>) {
    let only = |node: &Node| Client::new(vec![node.bootstrap(CORE_PORT)], ClientConfig::default());
    for other in &rig.others {
        rig.world.network().partition(rig.node.host(), other.host());
    }
    sleep(Duration::from_secs(3)).await;
    let outdated = only(&rig.node);
    let current = only(&rig.others[0]);
    let deleting = async move {
        let recorder = Recorder::new();
        let id = current.create_topic("new", 1, &[], 50, &recorder).await;
        outdated
            .delete_topic("new", id.unwrap(), 1, &recorder)
            .await
    };
    assert!(!rig.on_client(deleting).await, "it must not count as gone");
}

#[test]
fn a_node_with_old_metadata_does_not_say_that_a_topic_to_delete_is_gone() {
    for seed in 0..4 {
        clustered(seed, 3, outdated_node);
    }
}

async fn stuck_core(rig: Rc<Rig>) {
    for node in rig.nodes() {
        rig.world.stall(node.host(), 0, Duration::from_hours(1));
        assert_eq!(rig.produce(60, 30_000).await, 60);
        rig.world.end_stalls(node.host());
        sleep(Duration::from_secs(10)).await;
    }
    rig.verify().await;
}

#[test]
fn partitions_leave_a_stuck_core_also_on_the_controller() {
    for seed in 0..3 {
        clustered(seed, 3, stuck_core);
    }
}

async fn cut_off(rig: Rc<Rig>) {
    assert_eq!(rig.produce(60, 30_000).await, 60);
    let nodes: Vec<&Node> = rig.nodes().collect();
    let alone = usize::try_from(draw(3)).expect("a small number");
    let network = rig.world.network();
    let other = |step: usize| nodes[(alone + step) % 3].host();
    for step in [1, 2] {
        network.partition(nodes[alone].host(), other(step));
    }
    sleep(Duration::from_mins(3)).await;
    network.heal_all();
    // TCP would try again after up to two minutes.
    sleep(Duration::from_secs(10)).await;
    nodes[(alone + 1) % 3].kill(Kill::Power);
    assert_eq!(rig.produce(60, 15_000).await, 60);
    rig.all_serve().await;
    rig.verify().await;
}

#[test]
#[ignore = "slow"]
fn a_node_is_back_soon_after_a_long_partition() {
    // Proves that connections which the network has lost are replaced: ten seconds after a cut of
    // three minutes, the node has all records again and another one may fail.
    for seed in 0..10 {
        clustered(seed, 3, cut_off);
    }
}
