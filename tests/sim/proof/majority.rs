//! `commit.quorum=majority`: a scenario for each of its rules, which fails with a planted bug.
//!
//! Node 0 is the only voter and has no replica, so any replica may fail or be cut off.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_planted::plant;
use streambus_proto::ids::Offset;
use streambus_proto::messages::ElectLeadersRequest;
use streambus_shards::sim::{Kill, World};
use streambus_shards::{now, sleep, timeout};
use streambus_telemetry::PartitionProblem;
use streambus_tests::client::{Client, ClientConfig};
use streambus_tests::cluster::{CORE_PORT, DATA_DIR, Node};
use streambus_tests::history::Acks;

use crate::rig::{PARTITIONS, Rig, TOPIC, one_lane, run_rig};

/// The leader, and its followers in the order in which they are elected.
const A: usize = 1;
const B: usize = 2;
const C: usize = 3;
/// Far longer than a commit, and far shorter than a session.
const MOMENT: Duration = Duration::from_millis(300);
/// Longer than a session.
const FENCED: Duration = Duration::from_secs(2);
/// Longer than `cluster.restart_wait_ms`, and than the time between two preferred elections.
const SETTLED: Duration = Duration::from_secs(12);

/// Runs a scenario on a voter and `replicas` more nodes that have the topic.
pub(crate) fn apart<F: Future<Output = ()> + 'static>(
    (seed, replicas): (u64, u8),
    configs: &[(&'static str, &str)],
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) {
    let nodes = move |world: &World| {
        let nodes = Node::cluster(world, one_lane, 1 + replicas);
        for node in &nodes {
            node.configure(|config| {
                config.cluster.seeds.0.truncate(1);
                config.cluster.voters = 1;
                config.topics.retention_check_interval_ms = 100;
                config.groups.offsets_topic_num_partitions = 4;
                config.transactions.state_log_num_partitions = 4;
            });
        }
        nodes
    };
    let configs = configs.iter().map(|(name, it)| (*name, (*it).to_owned()));
    run_rig(seed, nodes, 1, configs.collect(), move |rig| async move {
        rig.all_serve().await;
        rig.move_to(&(1..=replicas.into()).collect::<Vec<_>>())
            .await;
        sleep(SETTLED).await;
        body(rig).await;
    });
}

fn on_a_majority<F: Future<Output = ()> + 'static>(
    size: (u64, u8),
    configs: &[(&'static str, &str)],
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) {
    apart(size, configs, |rig| async move {
        rig.set_quorum("majority").await;
        rig.rest(C).await;
        rig.write(30).await;
        sleep(FENCED).await;
        body(rig).await;
    });
}

impl Rig {
    /// Asks the voter, which always runs.
    pub(crate) async fn ask<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        ask: impl FnOnce(Rc<Client>) -> F,
    ) -> T {
        // A client with one address takes it for the coordinator.
        let voter = vec![self.node.bootstrap(CORE_PORT); 2];
        let client = Client::new(voter, ClientConfig::default());
        self.on_client(ask(client)).await
    }

    async fn set_quorum(&self, value: &'static str) {
        let set =
            async move |it: Rc<Client>| it.configure_topic(TOPIC, ("commit.quorum", value)).await;
        self.ask(set).await.unwrap();
        sleep(MOMENT).await;
    }

    /// Lets a node lead only if it must.
    async fn rest(&self, nth: usize) {
        let broker = format!("{nth}000");
        let setting = ("node.maintenance", "true");
        let set = async move |it: Rc<Client>| it.set((4, &broker), setting).await;
        self.ask(set).await.unwrap();
    }

    pub(crate) fn cut(&self, one: usize, other: usize) {
        let [one, other] = [one, other].map(|nth| self.nth(nth).host());
        self.world.network().partition(one, other);
    }

    /// The node that leads each partition of a topic, or -1.
    pub(crate) async fn leaders_of(&self, name: &str) -> Vec<i32> {
        let topics = self.ask(async |it| it.all_topics().await).await.unwrap();
        let topic = topics.iter().find(|topic| &*topic.name == name).unwrap();
        let leaders = topic.partitions.values().map(|one| one.leader);
        leaders.map(|id| id.map_or(-1, |id| id.0 / 1_000)).collect()
    }

    fn wipe(&self, nth: usize) {
        self.nth(nth).kill(Kill::Power);
        self.world.disk(self.nth(nth).host()).lose_files(DATA_DIR);
    }

    /// The other holder restarts too. It then no longer knows what is committed, and would keep
    /// no record from a leader that lacks it.
    fn kill_the_leader(&self) {
        self.cut_power(&[A, C]);
        self.nth(C).start();
    }

    /// Has a record of each partition acknowledged that this follower lacks.
    async fn write_without(&self, follower: usize) {
        self.cut(A, follower);
        self.write(3).await;
    }

    async fn is_acknowledged_soon(&self) -> bool {
        timeout(MOMENT, self.produce(3, 30_000)).await == Ok(3)
    }

    pub(crate) async fn mend(&self) {
        self.world.network().heal_all();
        self.all_serve().await;
        sleep(SETTLED).await;
        self.write(30).await;
        self.verify().await;
    }
}

/// Declares a test of a scenario, and one that it fails with a bug.
macro_rules! rule {
    ($holds:ident, $is_found:ident, $scenario:expr, $bug:literal, $says:literal) => {
        rule!($holds, $is_found, (3, &[]), $scenario, $bug, $says);
    };
    ($holds:ident, $is_found:ident, ($replicas:literal, $configs:expr), $scenario:expr, $bug:literal, $says:literal) => {
        #[test]
        fn $holds() {
            for seed in 0..2 {
                on_a_majority((seed, $replicas), $configs, $scenario);
            }
        }

        #[test]
        #[should_panic(expected = $says)]
        fn $is_found() {
            plant(Some($bug));
            on_a_majority((0, $replicas), $configs, $scenario);
        }
    };
}

#[test]
fn a_slow_follower_delays_no_commit_of_a_majority() {
    on_a_majority((0, 3), &[], |rig| async move {
        for (quorum, is_fast) in [("majority", true), ("all", false), ("majority", true)] {
            rig.set_quorum(quorum).await;
            rig.world.stall(rig.nth(C).host(), 0, 2 * MOMENT);
            assert_eq!(rig.is_acknowledged_soon().await, is_fast, "{quorum}");
            sleep(FENCED).await;
        }
        rig.mend().await;
    });
}

#[test]
fn groups_commit_on_a_majority_if_the_cluster_says_so() {
    apart((0, 3), &[], |rig| async move {
        let commit = async || {
            let client = Rc::clone(&rig.client);
            let recorder = rig.recorder.clone();
            let committing = async move {
                let offsets = BTreeMap::from([(TopicPartition::new(TOPIC, 0), Offset(0))]);
                let _ = client.find_coordinator(1).await;
                client.commit(1, None, &offsets, false, &recorder).await
            };
            matches!(timeout(MOMENT, rig.on_client(committing)).await, Ok(Ok(())))
        };
        commit().await;
        sleep(FENCED).await;
        let placed = async |it: Rc<Client>| {
            let brokers = [1_000, 2_000, 3_000];
            it.reassign_topic("__consumer_offsets", 4, &brokers, 300)
                .await
        };
        assert!(rig.ask(placed).await);
        for (quorum, is_fast) in [("all", false), ("majority", true)] {
            let setting = ("internal.topics.commit.quorum", quorum);
            rig.ask(async move |it| it.set((4, ""), setting).await)
                .await
                .unwrap();
            sleep(SETTLED).await;
            assert!(commit().await || commit().await);
            rig.world.stall(rig.nth(C).host(), 0, 2 * MOMENT);
            assert_eq!(commit().await, is_fast, "{quorum}");
        }
    });
}

#[test]
fn a_follower_that_always_lags_takes_over_when_it_is_asked_to() {
    on_a_majority((0, 3), &[], |rig| async move {
        rig.world
            .network()
            .slow(rig.nth(A).host(), rig.nth(B).host(), 100);
        let busy = Rc::clone(&rig);
        let end = now() + FENCED;
        let load = streambus_shards::spawn(async move { busy.write(6_000).await });
        rig.rest(A).await;
        while rig.leaders_of(TOPIC).await.contains(&1) {
            assert!(now() < end, "the leader stays");
            sleep(Duration::from_millis(50)).await;
        }
        load.await;
        assert!(!rig.leaders_of(TOPIC).await.contains(&1));
        rig.mend().await;
    });
}

async fn one_replica_is_left(rig: Rc<Rig>) {
    rig.cut_power(&[B, C]);
    sleep(FENCED).await;
    assert_eq!(rig.produce(3, 3_000).await, 0, "too few");
    rig.mend().await;
}

rule!(
    a_small_isr_does_not_lower_the_quorum,
    a_quorum_of_the_isr_is_found,
    one_replica_is_left,
    "a-smaller-isr-lowers-the-quorum",
    "too few"
);

async fn the_next_leader_lags(rig: Rc<Rig>) {
    rig.write_without(B).await;
    rig.kill_the_leader();
    rig.write(3).await;
    rig.mend().await;
}

rule!(
    the_longest_log_leads,
    a_leader_that_trusts_the_isr_is_found,
    the_next_leader_lags,
    "trust-the-isr",
    "TwoValues"
);

#[test]
#[should_panic(expected = "TwoValues")]
fn a_cut_before_the_choice_is_found() {
    plant(Some("cut-before-the-choice"));
    on_a_majority((0, 3), &[], the_next_leader_lags);
}

async fn both_holders_are_away(rig: Rc<Rig>) {
    rig.write_without(B).await;
    rig.cut_power(&[A, C]);
    sleep(SETTLED).await;
    rig.nth(C).start();
    sleep(SETTLED).await;
    rig.write(3).await;
    rig.mend().await;
}

rule!(
    an_election_waits_for_enough_members,
    a_wait_that_ends_is_found,
    both_holders_are_away,
    "lead-after-the-wait",
    "TwoValues"
);

#[test]
fn an_unclean_election_ends_the_wait() {
    on_a_majority((0, 3), &[], |rig| async move {
        rig.cut_power(&[A, C]);
        sleep(SETTLED).await;
        assert_eq!(rig.leaders_of(TOPIC).await, [-1; 3]);
        rig.elect_uncleanly_at(0).await;
        sleep(FENCED).await;
        assert_eq!(rig.leaders_of(TOPIC).await, [2; 3]);
        rig.mend().await;
    });
}

#[test]
fn an_election_across_a_broken_link_is_named_and_can_be_ended() {
    on_a_majority((0, 3), &[], |rig| async move {
        rig.cut(B, C);
        rig.cut_power(&[A]);
        sleep(SETTLED).await;
        assert_eq!(rig.leaders_of(TOPIC).await, [-1; 3]);
        assert_eq!(rig.troubled(PartitionProblem::Election), 3);
        rig.elect_uncleanly_at(0).await;
        sleep(SETTLED).await;
        assert!(!rig.leaders_of(TOPIC).await.contains(&-1));
        rig.mend().await;
    });
}

async fn a_holder_is_emptied(rig: Rc<Rig>) {
    rig.write_without(B).await;
    rig.cut_power(&[A]);
    rig.wipe(C);
    rig.nth(C).start();
    sleep(SETTLED).await;
    rig.produce(3, 1_000).await;
    rig.mend().await;
}

rule!(
    an_emptied_replica_counts_in_no_election,
    an_emptied_replica_that_counts_is_found,
    a_holder_is_emptied,
    "hear-an-emptied-replica",
    "TwoValues"
);

/// Figure 8 of the Raft paper: each of two leaders writes alone. The records of the first are
/// committed later, and those of the second have the higher epoch.
async fn figure_8(rig: Rc<Rig>) {
    for (leader, follower) in [(A, B), (B, C)] {
        // The client finds the leader first, or the cuts would last until the leader hands over.
        rig.read_all(600 + 3 * u32::try_from(leader).unwrap()).await;
        rig.cut(leader, follower);
        rig.cut(leader, C);
        rig.produce_with(Acks::None, 3, 1_000).await;
        sleep(MOMENT).await;
        rig.cut_power(&[leader]);
        sleep(FENCED).await;
    }
    rig.world.network().heal_all();
    rig.nth(A).start();
    sleep(FENCED).await;
    rig.read_all(700).await;
    rig.cut_power(&[A, C]);
    rig.nth(B).start();
    rig.nth(C).start();
    sleep(SETTLED).await;
    rig.produce(3, 1_000).await;
    rig.mend().await;
}

rule!(
    inherited_records_are_not_replaced,
    a_commit_before_the_renewal_is_found,
    figure_8,
    "commit-before-the-renewal",
    "TwoValues"
);

async fn the_former_leader_is_unaware(rig: Rc<Rig>) {
    for other in [0, B, C] {
        rig.cut(A, other);
    }
    let electing = async |it: Rc<Client>| {
        it.reassign_topic(TOPIC, PARTITIONS, &[2_000, 1_000, 3_000], 1)
            .await;
        let preferred = ElectLeadersRequest {
            election_type: 0,
            topic_partitions: None,
            timeout_ms: 100,
        };
        it.call(None, &preferred).await.unwrap();
    };
    rig.ask(electing).await;
    assert_eq!(rig.leaders_of(TOPIC).await, [2; 3]);
    let writing = async |it: Rc<Client>| {
        let partition = TopicPartition::new(TOPIC, 0);
        it.find_leaders(std::slice::from_ref(&partition)).await;
        sleep(MOMENT / 3).await;
        crate::answers::produce_at(&it, it.leader(&partition).unwrap(), &partition).await
    };
    assert_ne!(rig.ask(writing).await.0, 0, "too early");
    sleep(FENCED).await;
    assert_eq!(rig.ask(writing).await.0, 0);
}

rule!(
    a_new_leader_waits_for_the_lease_of_the_former,
    a_renewal_without_the_former_leader_is_found,
    the_former_leader_is_unaware,
    "renew-without-the-former-leader",
    "too early"
);

async fn the_holders_are_moved_away(rig: Rc<Rig>) {
    rig.cut(A, 4);
    rig.write_without(5).await;
    let brokers = [1_000, 4_000, 5_000];
    rig.ask(async move |it| it.reassign_topic(TOPIC, PARTITIONS, &brokers, 1).await)
        .await;
    sleep(MOMENT).await;
    rig.wipe(A);
    sleep(SETTLED).await;
    assert!(!rig.leaders_of(TOPIC).await.contains(&-1), "no leader");
    rig.mend().await;
}

rule!(
    replicas_are_removed_once_the_others_have_everything,
    a_removal_with_slack_is_found,
    (5, &[]),
    the_holders_are_moved_away,
    "remove-replicas-with-slack",
    "no leader"
);

async fn the_setting_is_taken_back(rig: Rc<Rig>) {
    rig.write_without(B).await;
    rig.set_quorum("all").await;
    rig.kill_the_leader();
    rig.write(3).await;
    rig.mend().await;
}

rule!(
    elections_stay_strict_until_all_replicas_have_everything,
    an_early_end_of_the_slack_is_found,
    the_setting_is_taken_back,
    "tighten-before-the-replicas",
    "TwoValues"
);

pub(crate) const COMPACTED: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "0"),
    ("max.compaction.lag.ms", "50"),
    ("min.cleanable.dirty.ratio", "0.01"),
];

async fn a_follower_lacks_tombstones(rig: Rc<Rig>) {
    rig.write(300).await;
    rig.cut(A, B);
    for count in [90, 3, 3, 3, 3] {
        rig.write(count).await;
        sleep(MOMENT).await;
    }
    // Otherwise the records would still come from memory.
    rig.cut_power(&[A, B, C]);
    rig.world.network().heal_all();
    rig.all_serve().await;
    sleep(SETTLED).await;
    rig.move_to(&[2, 1, 3]).await;
    sleep(SETTLED).await;
    assert_eq!(rig.leaders_of(TOPIC).await, [2; 3]);
    let mut passes = rig.read_all(900).await.unwrap();
    // The first records are compacted away, and the logs start before them.
    for pass in &mut passes {
        pass.log_start = Offset(0);
    }
    rig.recorder.with(|history| history.passes.extend(passes));
    assert_eq!(rig.breaches(), []);
}

rule!(
    tombstones_stay_until_each_replica_has_them,
    a_compaction_ahead_of_a_follower_is_found,
    (3, COMPACTED),
    a_follower_lacks_tombstones,
    "clean-ahead-of-the-slowest",
    "Resurrected"
);

async fn a_follower_lacks_the_log_start(rig: Rc<Rig>) {
    rig.cut(A, B);
    let recorder = rig.recorder.clone();
    let deleting = async move |it: Rc<Client>| {
        let partition = TopicPartition::new(TOPIC, 0);
        it.delete_records(&partition, Offset(5), &recorder).await
    };
    assert!(
        timeout(MOMENT, rig.ask(deleting)).await.is_err(),
        "too early"
    );
    rig.mend().await;
}

rule!(
    a_deletion_waits_for_each_member,
    a_deletion_without_the_slowest_is_found,
    a_follower_lacks_the_log_start,
    "delete-without-the-slowest",
    "too early"
);
