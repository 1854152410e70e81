//! Each rule that keeps records safe, and a planted bug that breaks it.

use streambus_shards::sim::Kill;
use streambus_shards::timeout;
use streambus_tests::cluster::DATA_DIR;

use super::*;
use crate::mirror::{finds, passes};

pub(super) fn proves<F: Future<Output = ()> + 'static>(
    scenario: fn(World) -> F,
    bugs: &[(&'static str, &str)],
) {
    (1..=2).for_each(|seed| passes(seed, scenario));
    for (bug, reason) in bugs {
        finds(bug, scenario, reason);
    }
}

impl TieredSite {
    /// Returns the whole log, once the disks have none of it.
    pub(super) async fn upload(&self, count: usize) -> Vec<u8> {
        self.fill(0, count, 1).await;
        self.freed().await;
        self.all().await
    }

    /// Reads without what the nodes have cached.
    pub(super) async fn assert_stored(&self, expected: &[u8]) {
        self.black_out();
        assert!(self.all().await == expected, "the log differs");
    }
}

#[test]
fn a_node_with_another_store_frees_and_uploads_nothing() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        let other = SimStore::default();
        let lost = (site.leader(0).await + 1) % 3;
        site.nodes[lost].stop().await;
        site.nodes[lost].tier_to(&other);
        site.revive();
        pass(5).await;
        let log = site.upload(20).await;
        pass(5).await;
        assert!(
            site.metric(lost, "local_bytes") > 20_000,
            "it has freed what it cannot read"
        );
        assert!(
            site.client
                .reassign_topic(TOPIC, 1, &[1_000 * i32::try_from(lost).unwrap()], 300)
                .await
        );
        site.fill(0, 1, 1).await;
        until("the store is refused", async || {
            site.metric(lost, "\"location\"") > 0
        })
        .await;
        assert!(other.state().files.is_empty() && site.all().await.starts_with(&log));
    };
    proves(scenario, &[("tier-frees-unverified", "it has freed")]);
}

#[test]
fn the_prefix_of_another_cluster_is_refused() {
    passes(1, |world: World| async move {
        let site = TieredSite::start(&world, |_| {}).await;
        site.store
            .state()
            .files
            .insert("clusters/other".to_owned(), Vec::new());
        site.topic(1, &[TIERED, NOTHING_LOCAL]).await;
        site.fill(0, 20, 1).await;
        pass(65).await;
        assert_eq!(site.metric(site.leader(0).await, "stalled"), 1);
        assert_eq!(site.store.state().files.len(), 1);
    });
}

#[test]
fn a_write_that_lands_late_replaces_nothing_and_is_swept() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        site.fail("/manifests/", true);
        site.fill(0, 3, 1).await;
        pass(3).await;
        site.fill(0, 3, 1).await;
        site.heal();
        let log = site.upload(0).await;
        site.store.land();
        site.assert_stored(&log).await;
        pass(10).await;
        site.upload(1).await;
        until("only one manifest and its objects stay", async || {
            site.store.names("").len() == 3
        })
        .await;
    };
    proves(scenario, &[("tier-reuses-names", "unreadable")]);
}

#[test]
fn no_file_goes_while_a_head_names_it_or_may_name_it() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        site.upload(20).await;
        // The sweep comes while the objects wait for their manifest.
        site.store.state().faults = StoreFaults {
            part: "/manifests/",
            only_writes: true,
            delay: Duration::from_secs(12),
            ..StoreFaults::default()
        };
        let log = site.upload(5).await;
        pass(15).await;
        site.fill(0, 1, 1).await;
        pass(2).await;
        site.black_out();
        site.heal();
        assert!(site.all().await.starts_with(&log));
    };
    proves(
        scenario,
        &[
            ("tier-sweeps-what-may-be-committed", "unreadable"),
            ("tier-deletes-before-the-commit", "unreadable"),
        ],
    );
}

#[test]
fn a_lost_or_damaged_object_is_an_error_until_it_is_back_or_given_up() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        site.fill(0, 3, 1).await;
        site.freed().await;
        let name = site.store.names("/data/").remove(0);
        let whole = site.store.state().files.remove(&name).unwrap();
        let leader = site.leader(0).await;
        assert_eq!(
            site.fetch_at(0).await,
            Err(ErrorCode::KafkaStorageError),
            "a missing object"
        );
        let mut damaged = whole.clone();
        // The leader epoch, which the checksum of the batch omits.
        damaged[15] ^= 1;
        site.store.state().files.insert(name.clone(), damaged);
        pass(2).await;
        assert_eq!(
            site.fetch_at(0).await,
            Err(ErrorCode::KafkaStorageError),
            "a damaged object"
        );
        assert!(site.metric(leader, "missing") > 0 && site.metric(leader, "damaged") > 0);
        site.store.state().files.insert(name, whole);
        assert_eq!(site.all().await.len() / 1_000, 3);

        site.store
            .state()
            .files
            .retain(|name, _| !name.contains("/manifests/"));
        site.black_out();
        site.fill(0, 2, 1).await;
        pass(5).await;
        assert_eq!(site.offset(PENDING).await, 3);
        site.delete_before(3).await;
        assert_eq!(site.upload(0).await.len() / 1_000, 2);
    };
    proves(
        scenario,
        &[
            ("tier-skips-what-is-missing", "a missing object"),
            ("tier-skips-the-checksum", "a damaged object"),
        ],
    );
}

#[test]
fn uploads_win_over_the_log_of_an_unclean_leader() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        assert!(site.client.reassign_topic(TOPIC, 1, &[0, 1_000], 300).await);
        site.set(("min.insync.replicas", "1")).await;
        site.set(("unclean.leader.election.enable", "true")).await;
        site.upload(5).await;
        site.nodes[1].stop().await;
        let log = site.upload(20).await;
        site.nodes[0].kill(Kill::Power);
        site.fail("", false);
        site.nodes[1].start();
        assert_eq!(
            site.produce(0, &batch(&["new"], None).build()).await,
            Ok(25),
            "offsets are given out again"
        );
        site.heal();
        assert!(site.upload(1).await.starts_with(&log));
    };
    proves(
        scenario,
        &[("tier-leads-with-a-short-log", "given out again")],
    );
}

#[test]
fn older_metadata_take_over_what_the_store_has() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        site.upload(5).await;
        let copies: Vec<_> = site
            .nodes
            .iter()
            .map(|node| world.disk(node.host()).back_up(DATA_DIR))
            .collect();
        site.upload(20 * usize::from(world.seed() == 1)).await;
        let write = async |site: &Site| site.produce(0, &batch(&["v"], Some((7, 0))).build()).await;
        let last = write(&site).await.unwrap();
        let log = site.upload(0).await;
        for (node, copy) in site.nodes.iter().zip(&copies) {
            node.kill(Kill::Power);
            world.disk(node.host()).restore(copy);
        }
        site.revive();
        site.store.state().faults.delay = Duration::from_millis(300);
        // The metadata may give the same id to another producer.
        assert_eq!(write(&site.again()).await, Ok(last + 1), "records are lost");
        pass(40).await;
        assert!(site.upload(1).await.starts_with(&log));
    };
    proves(scenario, &[("tier-trusts-an-old-head", "records are lost")]);
}

impl TieredSite {
    /// Uploads 5 records, copies the disks, uploads 20 more, and restores the disks with these
    /// faults of the store. Returns the log that the store has.
    async fn rewind(&self, world: &World, faults: StoreFaults) -> Vec<u8> {
        self.upload(5).await;
        let disks = || self.nodes.iter().map(|node| world.disk(node.host()));
        let copies: Vec<_> = disks().map(|disk| disk.back_up(DATA_DIR)).collect();
        let log = self.upload(20).await;
        self.nodes.iter().for_each(|node| node.kill(Kill::Power));
        disks()
            .zip(&copies)
            .for_each(|(disk, copy)| disk.restore(copy));
        self.store.state().faults = faults;
        self.revive();
        log
    }
}

#[test]
fn a_check_that_makes_progress_is_awaited() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        let slow = StoreFaults {
            delay: Duration::from_secs(2),
            ..StoreFaults::default()
        };
        let log = site.rewind(&world, slow).await;
        let first = site
            .again()
            .produce(0, &batch(&["new"], None).build())
            .await;
        assert!(first.unwrap() >= 25, "offsets are given out again");
        site.heal();
        assert!(site.upload(0).await.starts_with(&log));
    };
    proves(scenario, &[("tier-checks-by-the-clock", "given out again")]);
}

#[test]
fn after_a_conflict_both_histories_stay_until_one_is_chosen() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        let away = StoreFaults {
            failing_percent: 100,
            ..StoreFaults::default()
        };
        let stored = site.rewind(&world, away).await;
        site.again().fill(0, 3, 2).await;
        site.heal();
        let conflicts = async || {
            let leader = &site.nodes[site.leader(0).await];
            leader.health().unwrap().troubles().partitions.len()
        };
        until("health names it", async || conflicts().await == 1).await;
        let files = site.store.names("");
        site.black_out();
        pass(30).await;
        site.fill(0, 1, 2).await;
        assert_eq!(
            (site.offset(LATEST).await, site.store.names("")),
            (9, files)
        );
        if world.seed() == 2 {
            // The store can't win against a longer log: the rest of that would stay.
            site.fill(0, 20, 2).await;
            site.set(("remote.log.conflict.winner", "store")).await;
            pass(30).await;
            assert_eq!(conflicts().await, 1, "the histories are spliced");
        }
        let own = site.all().await;
        let (winner, expected) = if world.seed() == 1 {
            ("store", stored)
        } else {
            ("disks", own)
        };
        site.set(("remote.log.conflict.winner", winner)).await;
        until("it ends", async || conflicts().await == 0).await;
        pass(2).await;
        site.freed().await;
        site.assert_stored(&expected).await;
    };
    proves(scenario, &[]);
}

#[test]
fn tiering_ends_only_when_each_replica_has_what_any_has() {
    let scenario = |world: World| async move {
        let site = TieredSite::start(&world, |_| {}).await;
        site.topic(1, &[TIERED, ("remote.log.delete.on.disable", "true")])
            .await;
        assert!(
            site.client
                .reassign_topic(TOPIC, 1, &[1_000, 2_000], 300)
                .await
        );
        site.fill(0, 50, 1).await;
        let log = site.all().await;
        // The leader frees its disk, and its follower does not.
        site.nodes[2].stop().await;
        site.set(NOTHING_LOCAL).await;
        site.freed().await;
        site.set(("local.retention.bytes", "-2")).await;
        site.revive();
        pass(5).await;
        site.set(("remote.storage.enable", "false")).await;
        pass(15).await;
        assert_eq!(site.offset(EARLIEST).await, 0, "records are lost");
        assert!(site.all().await == log && !site.store.names("").is_empty());
        // Without the follower, no disk would have the records.
        assert!(!site.client.reassign_topic(TOPIC, 1, &[1_000], 300).await);
        assert_eq!(site.offset(EARLIEST).await, 0, "records are lost");
        site.client
            .try_reassign(TOPIC, 1, Some(&[2_000]))
            .await
            .unwrap();
        site.set(TIERED).await;
        until("it moves", async || {
            site.client.moving().await.ok() == Some(0)
        })
        .await;
        site.set(("remote.storage.enable", "false")).await;
        until("the store is empty", async || {
            site.store.names("").is_empty()
        })
        .await;
        site.assert_stored(&log).await;
    };
    proves(scenario, &[("tier-ends-at-once", "records are lost")]);
}

#[test]
fn retention_counts_each_byte_once_needs_no_store_and_erases() {
    let scenario = |world: World| async move {
        let site = TieredSite::start(&world, |_| {}).await;
        site.topic(1, &[TIERED, ("retention.bytes", "100000")])
            .await;
        site.fill(0, 90, 1).await;
        pass(5).await;
        assert_eq!(site.offset(EARLIEST).await, 0, "too much is deleted");
        site.fail("", false);
        site.fill(0, 60, 1).await;
        pass(5).await;
        assert!((25..=56).contains(&site.offset(EARLIEST).await));
        site.heal();
        until("all is uploaded", async || {
            site.offset(PENDING).await == 150
        })
        .await;
        site.delete_before(149).await;
        let stored = || {
            site.store
                .state()
                .files
                .values()
                .map(Vec::len)
                .sum::<usize>()
        };
        until("the deleted records are erased", async || stored() < 2_000).await;
        site.set(("retention.ms", "1")).await;
        until("the last one expires", async || {
            site.store.names("/data/").is_empty()
        })
        .await;
        assert_eq!(site.offset(EARLIEST).await, 150);
    };
    proves(
        scenario,
        &[("tier-counts-both-copies", "too much is deleted")],
    );
}

#[test]
fn without_the_store_a_full_disk_refuses_and_drops_nothing() {
    let scenario = |world: World| async move {
        let site =
            TieredSite::start(&world, |config| config.tiering.object_bytes = 256 << 10).await;
        site.topic(1, &[TIERED]).await;
        assert!(site.client.reassign_topic(TOPIC, 1, &[1_000], 300).await);
        let disk = world.disk(site.nodes[1].host());
        disk.set_capacity(DATA_DIR, Some(disk.used_bytes() + (20 << 20)));
        site.fill(0, 1, 50).await;
        pass(1).await;
        site.fail("", false);
        site.black_out();
        let filled = timeout(Duration::from_mins(1), async {
            for _ in 0..200 {
                site.again().fill(0, 1, 50).await;
                sleep(PAUSE).await;
            }
        });
        assert!(filled.await.is_err(), "records are dropped");
        assert!(site.offset(LATEST).await > 20 && site.fetch_at(1).await.unwrap() > 0);
        site.heal();
        // Without a local retention, the space alone frees the disk.
        site.fill(0, 200, 50).await;
        assert_eq!(
            i64::try_from(site.all().await.len() / 50_000),
            Ok(site.offset(LATEST).await)
        );
    };
    proves(
        scenario,
        &[("tier-drops-what-waits", "records are dropped")],
    );
}

#[test]
fn a_new_replica_copies_no_history_and_knows_the_producers() {
    let scenario = |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        // Retention would read a header of the first object.
        site.set(KEEP_ALL).await;
        assert!(site.client.reassign_topic(TOPIC, 1, &[1_000], 300).await);
        let first = batch(&["once"], Some((site.producer_id().await, 0))).build();
        assert_eq!(site.produce(0, &first).await, Ok(0));
        let log = site.upload(50).await;
        let read_bytes = site.store.state().read_bytes;
        // To another node, and then to its other core.
        for broker in [0, 1] {
            assert!(site.client.reassign_topic(TOPIC, 1, &[broker], 300).await);
            site.black_out();
            assert_eq!(
                site.produce(0, &first).await,
                Ok(0),
                "a retry is appended again"
            );
        }
        assert_eq!(
            (
                site.metric(0, "local_bytes"),
                site.store.state().read_bytes - read_bytes
            ),
            (0, 0)
        );
        site.assert_stored(&log).await;
    };
    proves(
        scenario,
        &[("tier-forgets-the-producers", "appended again")],
    );
}

/// Node 1 is a former replica with records that the store lacks. It is copied again from node 0.
async fn a_former_replica_returns(world: World, loses_the_leader: bool) {
    let site = TieredSite::with_topic(&world).await;
    site.set(KEEP_ALL).await;
    site.set(("min.insync.replicas", "1")).await;
    site.set(("follower.replication.throttled.replicas", "*"))
        .await;
    assert!(
        site.client
            .reassign_topic(TOPIC, 1, &[1_000, 2_000], 300)
            .await
    );
    site.upload(5).await;
    pass(5).await;
    site.fail("", true);
    site.nodes[2].stop().await;
    site.fill(0, 300, 10).await;
    let log = site.all().await;
    assert!(site.client.reassign_topic(TOPIC, 1, &[0, 2_000], 300).await);
    let cluster = (4, "");
    let rate = "follower.replication.throttled.rate";
    site.client.set(cluster, (rate, "100000")).await.unwrap();
    let returning = site.client.try_reassign(TOPIC, 1, Some(&[1_000, 2_000]));
    returning.await.unwrap();
    pass(3).await;
    if loses_the_leader {
        site.nodes[0].kill(Kill::Power);
        site.nodes[2].start();
        site.set(("unclean.leader.election.enable", "true")).await;
    } else {
        site.client.unset(cluster, rate).await.unwrap();
    }
    until("node 1 leads", async || site.leader(0).await == 1).await;
    assert!(site.all().await == log, "records are lost");
}

#[test]
fn a_replica_that_is_copied_again_keeps_what_the_store_lacks() {
    proves(|world| a_former_replica_returns(world, false), &[]);
    proves(
        |world| a_former_replica_returns(world, true),
        &[("empty-a-log-before-its-copy", "")],
    );
}
