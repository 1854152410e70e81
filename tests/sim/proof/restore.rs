//! Disks that go back in time.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted::plant;
use streambus_proto::ids::BrokerId;
use streambus_shards::sim::{Backup, Kill};
use streambus_shards::{now, sleep, timeout};
use streambus_tests::checkers::Rule;
use streambus_tests::client::{Client, ClientConfig};
use streambus_tests::cluster::{CORE_PORT, DATA_DIR, Node};
use streambus_tests::history::ReadValue;
use streambus_tests::planted::{BUGS, until_caught};

use crate::reassignments::OF_TOPIC;
use crate::rig::{Rig, TOPIC, clustered_with, of_releases, with_observers};
use crate::seeds::swept;

/// The default of `cluster.restart_wait_ms`.
const WAIT: Duration = Duration::from_secs(5);
/// Every node has written its checkpoints after this time, and the first replicas lead.
const SETTLED: Duration = Duration::from_secs(7);

/// When a copy is taken.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Taken {
    /// The copy is of the node's last start, so the node can't know its age.
    Running,
    Stopped,
}

fn needing(replicas: &str) -> Vec<(&'static str, String)> {
    vec![("min.insync.replicas", replicas.to_owned())]
}

impl Rig {
    pub(crate) fn nth(&self, nth: usize) -> &Node {
        self.nodes().nth(nth).unwrap()
    }

    pub(crate) async fn write(&self, count: u32) {
        assert_eq!(self.produce(count, 30_000).await, count as usize);
    }

    async fn back_up(&self, nth: usize, taken: Taken) -> Backup {
        let node = self.nth(nth);
        assert!(taken == Taken::Running || node.stop().await);
        let backup = self.world.disk(node.host()).back_up(DATA_DIR);
        self.all_serve().await;
        sleep(SETTLED).await;
        backup
    }

    fn restore(&self, nth: usize, backup: &Backup) {
        self.world.disk(self.nth(nth).host()).restore(backup);
    }

    pub(crate) fn start_all(&self) {
        self.nodes()
            .filter(|node| !node.is_alive())
            .for_each(Node::start);
    }

    /// A client without connections to earlier starts. It knows only node 2, which always runs.
    pub(crate) fn new_client(&self) -> Rc<Client> {
        let third = self.others.get(1).unwrap_or(&self.node);
        Client::new(vec![third.bootstrap(CORE_PORT)], ClientConfig::default())
    }

    /// The brokers in the ISR of each partition.
    pub(crate) async fn isrs(&self) -> Vec<Vec<BrokerId>> {
        let client = self.new_client();
        let topics = self
            .on_client(async move { client.all_topics().await })
            .await
            .unwrap();
        let partitions = topics[0].partitions.values();
        partitions.map(|one| one.in_sync.clone()).collect()
    }

    /// Checks that all nodes serve, that nothing is lost, and that all replicas are in sync.
    pub(crate) async fn all_is_well(&self, replicas: usize) {
        self.start_all();
        self.all_serve().await;
        self.write(30).await;
        self.verify().await;
        sleep(SETTLED).await;
        let isrs = self.isrs().await;
        assert!(isrs.iter().all(|isr| isr.len() == replicas), "{isrs:?}");
    }

    pub(crate) async fn elect_uncleanly_at(&self, nth: usize) {
        let client = Client::new(
            vec![self.nth(nth).bootstrap(CORE_PORT)],
            ClientConfig::default(),
        );
        self.on_client(async move { client.elect(true).await.unwrap() })
            .await;
    }

    async fn set_in_sync_min(&self, replicas: &'static str) {
        let client = self.new_client();
        let setting = ("min.insync.replicas", replicas);
        let set = self.on_client(async move { client.configure_topic(TOPIC, setting).await });
        set.await.unwrap();
    }

    /// The number of records of each producer.
    pub(crate) async fn records(&self, reader: u32) -> Vec<(u32, usize)> {
        assert!(self.read_all(reader).await.is_some());
        let mut read: BTreeMap<u32, usize> = BTreeMap::new();
        self.recorder.with(|history| {
            for one in history.reads.iter().filter(|one| one.reader >= reader) {
                let ReadValue::Value(value) = one.seen else {
                    panic!("{one:?}");
                };
                *read.entry(value.producer).or_default() += 1;
            }
        });
        read.into_iter().collect()
    }
}

async fn all_are_killed(rig: Rc<Rig>, taken: Taken) {
    rig.write(60).await;
    let backup = rig.back_up(0, taken).await;
    rig.write(60).await;
    rig.nodes().for_each(|node| node.kill(Kill::Power));
    rig.restore(0, &backup);
    rig.all_is_well(3).await;
    rig.same_metadata();
}

#[test]
fn a_restored_node_removes_no_records_after_all_were_killed() {
    for (seed, taken) in (0..4).zip([Taken::Running, Taken::Stopped].repeat(2)) {
        clustered_with(seed, 3, needing("2"), move |rig| all_are_killed(rig, taken));
        // This much holds before the upgrade is finalized.
        of_releases(seed, [5; 3], move |rig| all_are_killed(rig, taken));
    }
}

#[test]
#[should_panic(expected = "LostWrite")]
fn a_restored_node_that_leads_without_comparing_is_found() {
    plant(Some("lead-without-comparing"));
    clustered_with(0, 3, needing("2"), |rig| {
        all_are_killed(rig, Taken::Running)
    });
}

#[test]
#[ignore = "slow"]
fn random_seeds_restore_a_disk_so_that_records_are_at_risk() {
    let bug = BUGS
        .iter()
        .find(|bug| bug.name == "lead-without-comparing")
        .unwrap();
    let caught = until_caught(bug, swept(1).filter(|seed| (bug.seeds)(*seed)));
    println!("seed {}", caught.expect("no seed loses a record").seed);
}

async fn all_are_stopped(rig: Rc<Rig>, taken: Taken) {
    rig.write(60).await;
    let backup = rig.back_up(2, taken).await;
    rig.write(60).await;
    assert!(rig.nth(0).stop().await);
    rig.write(60).await;
    sleep(Duration::from_secs(2)).await;
    assert!(rig.nth(1).stop().await && rig.nth(2).stop().await);
    rig.restore(2, &backup);
    rig.all_is_well(3).await;
    rig.same_metadata();
}

#[test]
fn the_last_node_to_stop_may_be_restored() {
    for seed in 0..8 {
        let taken = [Taken::Running, Taken::Stopped][seed % 2];
        let configs = needing(["2", "1"][seed / 4]);
        clustered_with(seed as u64, 3, configs, move |rig| {
            all_are_stopped(rig, taken)
        });
    }
}

#[test]
#[should_panic(expected = "different histories")]
fn a_controller_that_a_restored_voter_elects_is_found() {
    plant(Some("elect-without-all-voters"));
    for seed in 0..20 {
        clustered_with(seed, 3, needing("2"), |rig| {
            all_are_stopped(rig, Taken::Running)
        });
    }
}

#[test]
fn a_node_that_is_restored_while_the_others_run_joins_them() {
    for nth in 0..3 {
        clustered_with(0, 3, needing("2"), move |rig| async move {
            let backup = rig.back_up(nth, Taken::Stopped).await;
            rig.write(60).await;
            assert!(rig.nth(nth).stop().await);
            rig.write(60).await;
            rig.restore(nth, &backup);
            rig.all_is_well(3).await;
            rig.same_metadata();
        });
    }
}

/// Node 0 is restored and starts, while node 1, which has the other replicas, stays down.
async fn sound_replica_is_away(rig: &Rig, taken: Taken) {
    rig.move_to(&[0, 1]).await;
    rig.write(60).await;
    let backup = rig.back_up(0, taken).await;
    rig.write(60).await;
    sleep(SETTLED).await;
    rig.nth(0).kill(Kill::Power);
    rig.nth(1).kill(Kill::Power);
    rig.restore(0, &backup);
    assert_eq!(rig.restart().await, Ok(()));
    sleep(3 * WAIT).await;
}

async fn suspect_waits(rig: Rc<Rig>) {
    sound_replica_is_away(&rig, Taken::Stopped).await;
    let isrs = rig.isrs().await;
    assert!(
        !isrs.concat().contains(&BrokerId(0)),
        "a suspect is in {isrs:?}"
    );
    rig.all_is_well(2).await;
}

#[test]
fn a_copy_of_an_earlier_start_does_not_lead_while_a_complete_replica_is_away() {
    for seed in 0..2 {
        clustered_with(seed, 2, needing("2"), suspect_waits);
    }
}

#[test]
#[should_panic(expected = "a suspect is in")]
fn a_copy_that_is_not_suspected_is_found() {
    plant(Some("suspect-nobody"));
    clustered_with(0, 2, needing("2"), suspect_waits);
}

async fn late_follower(rig: Rc<Rig>) {
    sound_replica_is_away(&rig, Taken::Running).await;
    assert_eq!(rig.isrs().await, [[BrokerId(0)]; 3], "the wait is bounded");
    rig.all_serve().await;
    sleep(Duration::from_secs(1)).await;
    rig.all_is_well(2).await;
}

#[test]
fn a_follower_with_committed_records_takes_over_from_a_restored_leader() {
    for (seed, least) in [(0, "1"), (1, "2")] {
        clustered_with(seed, 2, needing(least), late_follower);
    }
}

#[test]
#[should_panic(expected = "LostWrite")]
fn a_follower_that_cuts_committed_records_is_found() {
    plant(Some("cut-committed-records"));
    clustered_with(0, 2, needing("2"), late_follower);
}

#[test]
fn an_operator_chooses_between_two_replicas_with_committed_records() {
    clustered_with(0, 2, needing("1"), |rig| async move {
        sound_replica_is_away(&rig, Taken::Running).await;
        rig.write(30).await;
        rig.all_serve().await;
        sleep(3 * WAIT).await;
        assert_eq!(rig.isrs().await, [[BrokerId(0)]; 3]);
        assert_eq!(rig.records(700).await, [(1, 60), (3, 30)]);
        // The other replica has kept its records.
        assert!(rig.nth(0).stop().await);
        rig.elect_uncleanly_at(2).await;
        rig.all_serve().await;
        sleep(2 * SETTLED).await;
        assert!(rig.isrs().await.iter().all(|isr| isr.len() == 2));
        assert_eq!(rig.records(800).await, [(1, 60), (2, 60)]);
    });
}

#[test]
fn an_operator_keeps_the_records_of_one_replica_of_three_without_losing_the_quorum() {
    // The steps are those of the manual.
    clustered_with(0, 3, needing("2"), |rig| async move {
        rig.write(60).await;
        sleep(SETTLED).await;
        let backups = [0, 1].map(|nth| rig.world.disk(rig.nth(nth).host()).back_up(DATA_DIR));
        rig.write(60).await;
        sleep(SETTLED).await;
        rig.nth(2).kill(Kill::Power);
        put_back(&rig, &backups);
        rig.nth(0).start();
        rig.nth(1).start();
        sleep(3 * WAIT).await;
        rig.write(30).await;
        rig.all_serve().await;
        sleep(3 * WAIT).await;
        assert!(!rig.isrs().await.concat().contains(&BrokerId(2_000)));
        assert_eq!(rig.records(700).await, [(1, 60), (3, 30)]);

        assert!(rig.nth(2).stop().await);
        rig.set((OF_TOPIC, TOPIC), "min.insync.replicas", "1").await;
        rig.move_to(&[0, 2]).await;
        for is_allowed in ["true", "false"] {
            let unclean = "unclean.leader.election.enable";
            rig.set((OF_TOPIC, TOPIC), unclean, is_allowed).await;
            sleep(WAIT).await;
        }
        rig.all_serve().await;
        assert!(rig.nth(0).stop().await);
        sleep(WAIT).await;
        rig.elect_uncleanly_at(2).await;
        rig.all_serve().await;
        rig.move_to(&[0, 1, 2]).await;
        rig.set_in_sync_min("2").await;
        sleep(2 * SETTLED).await;
        assert!(rig.isrs().await.iter().all(|isr| isr.len() == 3));
        assert_eq!(rig.records(800).await, [(1, 60), (2, 60)]);
    });
}

#[test]
fn of_replicas_that_are_all_suspect_the_newest_leads() {
    for order in [[3, 4], [4, 3]] {
        with_observers(0, move |rig| async move {
            rig.all_serve().await;
            rig.move_to(&[3, 4]).await;
            rig.write(60).await;
            let older = rig.back_up(3, Taken::Stopped).await;
            rig.write(60).await;
            let newer = rig.back_up(4, Taken::Stopped).await;
            for nth in order {
                assert!(rig.nth(nth).stop().await);
            }
            rig.restore(3, &older);
            rig.restore(4, &newer);
            rig.all_is_well(2).await;
        });
    }
}

#[test]
fn a_restarted_leader_waits_for_the_other_replicas_as_long_as_is_set() {
    for seconds in [0, 8] {
        clustered_with(0, 2, needing("1"), move |rig| async move {
            rig.move_to(&[0, 1]).await;
            assert!(rig.nth(1).stop().await && rig.nth(0).stop().await);
            rig.node
                .configure(|config| config.cluster.restart_wait_ms = seconds * 1_000);
            assert_eq!(rig.restart().await, Ok(()));
            let began = now();
            rig.write(3).await;
            let waited = began.elapsed() + Duration::from_millis(100);
            assert!(
                (seconds..seconds + 3).contains(&waited.as_secs()),
                "{waited:?}"
            );
        });
    }
}

/// Stops, copies and starts each node in turn, and restores all. Node 2 has the newest copy.
async fn restore_all(rig: &Rig) -> Vec<Backup> {
    let mut backups = Vec::new();
    for nth in 0..3 {
        rig.write(30).await;
        backups.push(rig.back_up(nth, Taken::Stopped).await);
    }
    put_back(rig, &backups);
    backups
}

fn put_back(rig: &Rig, backups: &[Backup]) {
    for (nth, backup) in backups.iter().enumerate() {
        rig.nth(nth).kill(Kill::Power);
        rig.restore(nth, backup);
    }
}

async fn newest_is_late(rig: Rc<Rig>) {
    let backups = restore_all(&rig).await;
    rig.nth(0).start();
    rig.nth(1).start();
    sleep(Duration::from_secs(8)).await;
    // The second start shows that the first one has damaged nothing.
    for _ in 0..2 {
        rig.nth(2).start();
        let said = timeout(6 * WAIT, rig.nth(2).ready())
            .await
            .unwrap()
            .unwrap_err();
        let remedies = ["start all nodes together", "aside", "unclean election"];
        let places = remedies.map(|remedy| said.find(remedy).expect(&said));
        assert!(places.is_sorted(), "{said}");
        assert!(rig.nth(0).is_alive() && rig.nth(1).is_alive());
    }
    // The remedy, without another restore of the newest node.
    put_back(&rig, &backups[..2]);
    rig.start_all();
    rig.all_serve().await;
    rig.all_is_well(3).await;
}

#[test]
fn the_newest_of_three_backups_refuses_a_cluster_that_began_without_it() {
    for seed in 0..3 {
        clustered_with(seed, 3, needing("2"), newest_is_late);
    }
}

#[test]
fn backups_of_different_ages_that_start_together_keep_the_newest_records() {
    for seed in 0..3 {
        clustered_with(seed, 3, needing("2"), |rig| async move {
            restore_all(&rig).await;
            rig.all_is_well(3).await;
        });
    }
}

#[test]
#[ignore = "slow"]
fn no_old_copy_revives_deleted_keys() {
    // The others clean tombstones away while the node is in sync. Its copy then has the deleted
    // records, and no replica has what deleted them. So the node copies the log from its start.
    for (taken, retention_ms, bug) in [
        (Taken::Running, "300", None),
        (Taken::Running, "3600000", None),
        (Taken::Stopped, "300", None),
        (
            Taken::Running,
            "300",
            Some("trust-each-leader-with-tombstones"),
        ),
    ] {
        plant(bug);
        let configs = [
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", retention_ms),
            ("max.compaction.lag.ms", "100"),
            ("min.cleanable.dirty.ratio", "0.01"),
        ];
        let configs = configs.map(|(name, value)| (name, value.to_owned()));
        let scenario = move |rig: Rc<Rig>| async move {
            rig.write(300).await;
            sleep(SETTLED).await;
            let began = rig.recorder.now();
            let backup = rig.back_up(0, taken).await;
            rig.write(90).await;
            sleep(Duration::from_mins(1)).await;
            rig.node.kill(Kill::Power);
            sleep(SETTLED).await;
            rig.restore(0, &backup);
            rig.all_serve().await;
            rig.move_to(&[0]).await;
            let mut passes = rig.read_all(900).await.unwrap();
            for pass in &mut passes {
                // Compaction has removed the first records.
                pass.log_start = streambus_proto::ids::Offset(0);
            }
            rig.recorder.with(|history| history.passes.extend(passes));
            let rules: Vec<Rule> = rig.breaches().iter().map(|breach| breach.rule).collect();
            let times = began..rig.recorder.now();
            rig.recorder
                .with(|history| history.copy_of_last_run = Some(times));
            assert_eq!(rig.breaches(), []);
            rules.contains(&Rule::Resurrected)
        };
        // The keys are random, and not each history ends with a deleted one.
        let has_revived = (0..3).any(|seed| clustered_with(seed, 3, configs.to_vec(), scenario));
        assert_eq!(has_revived, bug.is_some(), "{retention_ms}");
    }
}

/// Nodes 3 and 4 miss the last 60 and 30 records, and node 0 is lost with all of them.
async fn the_last_replica_is_lost(rig: Rc<Rig>) {
    rig.start_all();
    rig.all_serve().await;
    rig.set_in_sync_min("1").await;
    rig.move_to(&[0, 3, 4]).await;
    for nth in [3, 4] {
        rig.write(30).await;
        assert!(rig.nth(nth).stop().await);
    }
    rig.write(30).await;
    rig.node.kill(Kill::Power);
    rig.nth(3).start();
    rig.nth(4).start();
    sleep(SETTLED).await;
    rig.elect_uncleanly_at(2).await;
    assert_eq!(
        rig.records(700).await,
        [(1, 30), (2, 30)],
        "records are given up"
    );
}

#[test]
fn an_unclean_election_takes_the_replica_with_most_records() {
    with_observers(0, the_last_replica_is_lost);
}

#[test]
#[should_panic(expected = "records are given up")]
fn an_unclean_election_that_asks_nobody_is_found() {
    streambus_planted::plant(Some("elect-uncleanly-without-a-poll"));
    with_observers(0, the_last_replica_is_lost);
}
