//! A cluster that starts from copied disks, beside the original or in its place.

use std::rc::Rc;

use streambus_shards::sim::Kill;
use streambus_telemetry::PartitionProblem;
use streambus_tests::client::{Client, ClientConfig};
use streambus_tests::cluster::{CORE_PORT, DATA_DIR, Node, small_config};

use super::rules::proves;
use super::*;

const TAKEOVER_S: u64 = 30;

impl TieredSite {
    /// A node that is alone, on the host with this number. It does not run yet.
    fn alone(world: &World, host: u8, store: &SimStore) -> TieredSite {
        let node = Node::new(world, |address, _| small_config(address, 0), host);
        node.tier_to(store);
        node.configure(|config| {
            config.tiering.upload_age_ms = 200;
            config.tiering.takeover_ms = TAKEOVER_S * 1_000;
            config.storage.erase_deadline_ms = 10_000;
        });
        let client = Client::new(vec![node.bootstrap(CORE_PORT)], ClientConfig::default());
        let nodes = Rc::new(vec![node]);
        TieredSite {
            site: Site { nodes, client },
            store: store.clone(),
        }
    }

    async fn run(&self) {
        self.revive();
        assert_eq!(self.nodes[0].ready().await, Ok(()));
    }

    /// A node with uploaded records, and a copy of its disk on another host.
    async fn with_copy(world: &World, version: u8) -> [TieredSite; 2] {
        let store = SimStore::default();
        let [original, copy] = [0, 1].map(|host| TieredSite::alone(world, host, &store));
        for site in [&original, &copy] {
            site.nodes[0].install(1, version);
        }
        original.run().await;
        original.topic(1, &[TIERED, NOTHING_LOCAL, KEEP_ALL]).await;
        original.upload(5).await;
        let files = world.disk(original.nodes[0].host()).back_up(DATA_DIR);
        world.disk(copy.nodes[0].host()).restore(&files);
        [original, copy]
    }

    fn problems(&self) -> Vec<PartitionProblem> {
        let troubles = self.nodes[0].health().unwrap().troubles();
        troubles.partitions.iter().map(|it| it.kind).collect()
    }

    async fn await_problems(&self, expected: &[PartitionProblem]) {
        let what = format!("health names {expected:?}");
        until(&what, async || self.problems() == expected).await;
    }

    async fn drop_topic(&self) {
        let id = patiently(async || self.locate(0).await).await.unwrap().0;
        let recorder = Recorder::new();
        assert!(self.client.delete_topic(TOPIC, id, 50, &recorder).await);
    }

    async fn await_empty_store(&self) {
        let is_empty = async || self.store.names("").is_empty();
        until("the store is empty", is_empty).await;
    }
}

#[test]
fn a_clone_changes_nothing_of_the_original() {
    let scenario = |world: World| async move {
        let [original, clone] = TieredSite::with_copy(&world, 6).await;
        // With the other seed, the store has nothing that the copy does not know.
        if world.seed() == 1 {
            original.black_out();
            original.upload(5).await;
        }
        pass(TAKEOVER_S + 15).await;
        let files = original.store.names("");
        let assert_untouched = || assert_eq!(original.store.names(""), files, "the store changes");
        clone.run().await;
        clone.fill(0, 3, 2).await;
        pass(2).await;
        clone.drop_topic().await;
        pass(15).await;
        assert_untouched();
        for site in [&original, &clone] {
            site.await_problems(&[PartitionProblem::TierShared]).await;
        }

        // A clone that has met the original takes nothing over, also after its own restart.
        original.nodes[0].kill(Kill::Power);
        clone.black_out();
        pass(3 * TAKEOVER_S).await;
        assert_untouched();

        // The original uploads beside the clone, and keeps the files that the clone may read.
        original.run().await;
        let log = original.upload(5).await;
        pass(20).await;
        let kept = original.store.names("");
        assert!(files.iter().all(|name| kept.contains(name)));
        clone.nodes[0].kill(Kill::Power);
        original.await_problems(&[]).await;
        original.assert_stored(&log).await;
        original.drop_topic().await;
        pass(TAKEOVER_S).await;
        original.await_empty_store().await;
    };
    let bugs = ["tier-ignores-claims", "tier-clone-outwaits-the-original"];
    proves(scenario, &bugs.map(|bug| (bug, "the store changes")));
}

#[test]
fn a_restore_takes_the_store_over() {
    let scenario = |world: World| async move {
        let [original, restored] = TieredSite::with_copy(&world, 6).await;
        let log = original.upload(5).await;
        original.nodes[0].kill(Kill::Power);
        restored.run().await;
        assert!(restored.upload(1).await.starts_with(&log));
        assert_eq!(restored.problems(), []);
        restored.drop_topic().await;
        pass(3).await;
        assert!(!restored.store.names("").is_empty(), "it deletes at once");
        restored.await_empty_store().await;
    };
    proves(scenario, &[]);
}

#[test]
fn an_operator_hands_the_store_to_a_clone() {
    let scenario = |world: World| async move {
        let [original, clone] = TieredSite::with_copy(&world, 6).await;
        clone.run().await;
        clone.await_problems(&[PartitionProblem::TierShared]).await;
        // The clone has compared its head with the store before these uploads.
        original.upload(5).await;
        let log = original.upload(5).await;
        original.nodes[0].kill(Kill::Power);
        clone
            .await_problems(&[PartitionProblem::TierReadOnly])
            .await;
        let cluster = (4, "");
        clone
            .client
            .unset(cluster, "tiering.read.only")
            .await
            .unwrap();
        clone.await_problems(&[]).await;
        let has_all = async || clone.offset(LATEST).await == 15;
        until("it has the later uploads", has_all).await;
        assert!(clone.upload(1).await.starts_with(&log));
    };
    proves(scenario, &[]);
}

#[test]
fn a_copy_from_before_the_upgrade_changes_nothing() {
    let scenario = |world: World| async move {
        let [original, clone] = TieredSite::with_copy(&world, 5).await;
        let is_claim = |name: &String| name.starts_with("claims/");
        assert!(!original.store.state().files.keys().any(is_claim));
        original.nodes[0].install(1, 6);
        original.black_out();
        let log = original.upload(5).await;
        clone.run().await;
        clone.drop_topic().await;
        pass(2 * TAKEOVER_S).await;
        original.assert_stored(&log).await;
    };
    proves(scenario, &[("tier-ignores-claims", "unreadable")]);
}

#[test]
fn a_cluster_of_three_gives_way_to_a_node_that_answers() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        site.upload(5).await;
        pass(15).await;
        let files = site.store.names("");
        site.nodes.iter().for_each(|node| node.kill(Kill::Process));
        // The simulated network has each address once, so the test plays the original.
        let store = site.store.clone();
        let original = streambus_shards::spawn(async move {
            for beat in 0..15 {
                let name = format!("claims/0-{0:016x}-{0:032x}-{beat:012}-holding", 1);
                store.state().files.insert(name, Vec::new());
                pass(2).await;
            }
        });
        site.revive();
        site.fill(0, 3, 1).await;
        site.await_problems(&[PartitionProblem::TierShared]).await;
        original.await;
        pass(40).await;
        assert_eq!(site.store.names(""), files, "the store changes");
        assert_eq!(site.problems(), [PartitionProblem::TierReadOnly]);
    };
    let bug = "tier-clone-outwaits-the-original";
    proves(scenario, &[(bug, "the store changes")]);
}

#[test]
fn a_restart_waits_for_no_silence() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        site.upload(5).await;
        let began = now();
        // All nodes have their locks again. Then one has another lock, and the others know it.
        for node in site.nodes.iter() {
            node.kill(Kill::Process);
        }
        site.revive();
        site.upload(5).await;
        let last = &site.nodes[2];
        last.stop().await;
        world
            .disk(last.host())
            .lose_files(format!("{DATA_DIR}/lock"));
        last.start();
        assert_eq!(last.ready().await, Ok(()));
        site.drop_topic().await;
        site.await_empty_store().await;
        assert!(began.elapsed() < Duration::from_mins(1));
    };
    proves(scenario, &[]);
}
