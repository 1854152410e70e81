//! Many partitions, slow links, full disks, old records and retired keys.

use streambus_proto::records::{BatchBuilder, Batches, Codec, NewRecord};
use streambus_shards::wall_ms;
use streambus_tests::cluster::DATA_DIR;

use super::limits::one_leader;
use super::*;
use crate::mirror::passes;

const DAY_MS: i64 = 86_400_000;

impl TieredSite {
    /// Reads all partitions with one consumer that pauses after each fetch. Returns the bytes.
    async fn replay(&self, partitions: i32, bytes_max: i32, pause: Duration) -> usize {
        let mut positions: Vec<_> = (0..partitions).map(|index| (index, 0)).collect();
        let end = self.offset(LATEST).await;
        let mut served = 0;
        while !positions.is_empty() {
            let reads = self.read_committed(&positions, bytes_max).await;
            for ((_, position), read) in positions.iter_mut().zip(reads) {
                let records = read.expect("the store is only slow").0;
                let last = Batches::new(&records).flatten().last();
                *position = last.map_or(*position, |it| it.next_offset().0);
                served += records.len();
            }
            positions.retain(|(_, position)| *position < end);
            sleep(pause).await;
        }
        served
    }
}

#[test]
fn a_slow_reader_of_many_partitions_downloads_each_byte_once() {
    passes(1, |world: World| async move {
        let site = one_leader(&world, 24, 240).await;
        let before = site.store.state().read_bytes;
        let served = site.replay(24, 30_000, Duration::from_secs(3)).await;
        let downloaded = site.store.state().read_bytes - before;
        assert!(
            downloaded < served + served / 20,
            "{downloaded} for {served}"
        );
    });
}

#[test]
fn a_slow_link_fails_no_transfer() {
    passes(1, |world: World| async move {
        let site = one_leader(&world, 16, 120).await;
        site.store.state().faults.bytes_per_second = 10_000;
        let began = now();
        let served = site.replay(16, 1 << 20, Duration::ZERO).await;
        assert!(began.elapsed().as_millis() < served as u128 / 9);
        site.fill(0, 20, 20).await;
        site.freed().await;
        assert_eq!(site.metric(1, "errors_total"), 0);
    });
}

#[test]
fn a_search_that_is_repeated_downloads_nothing() {
    passes(1, |world: World| async move {
        let site = one_leader(&world, 48, 240).await;
        let mut reads = Vec::new();
        for time_ms in [0, 1] {
            for index in 0..48 {
                let found = patiently(async || site.try_offset(index, time_ms).await);
                assert_eq!(found.await.unwrap().0, 0);
            }
            reads.push(site.store.state().reads);
        }
        assert_eq!(reads[0], reads[1]);
        site.delete_before(5).await;
        assert_eq!(site.offset(1).await, 5);
    });
}

#[test]
fn whole_objects_count_when_a_later_one_fails() {
    passes(1, |world: World| async move {
        let site = TieredSite::start(&world, |_| {}).await;
        site.topic(1, &[]).await;
        site.fill(0, 64, 1).await;
        site.store.state().faults.end_max = Some(Offset(40));
        site.set(TIERED).await;
        until("an object counts", async || site.offset(PENDING).await > 0).await;
        site.heal();
        site.set(NOTHING_LOCAL).await;
        site.freed().await;
        assert_eq!(site.all().await.len() / 1_050, 65);
    });
}

#[test]
fn a_small_object_costs_one_read() {
    passes(1, |world: World| async move {
        let site = TieredSite::start(&world, |_| {}).await;
        site.topic(1, &[TIERED, NOTHING_LOCAL, KEEP_ALL]).await;
        site.fill(0, 100, 1).await;
        site.freed().await;
        site.all().await;
        let objects = site.store.names("/data/").len();
        assert_eq!(site.store.state().reads, objects);
    });
}

#[test]
fn a_nearly_full_disk_makes_no_tiny_objects() {
    passes(1, |world: World| async move {
        let site = TieredSite::start(&world, |config| {
            (config.tiering.upload_age_ms, config.tiering.object_bytes) = (600_000, 16 << 20);
        })
        .await;
        site.topic(1, &[TIERED]).await;
        assert!(site.client.reassign_topic(TOPIC, 1, &[1_000], 300).await);
        site.fill(0, 1, 1).await;
        // The minimum is 16 MiB, and the disk counts as nearly full a twentieth above that.
        let disk = world.disk(site.nodes[1].host());
        disk.set_capacity(DATA_DIR, Some(disk.used_bytes() + (16 << 20) + (700 << 10)));
        for _ in 0..100 {
            site.fill(0, 1, 1).await;
            sleep(Duration::from_millis(300)).await;
        }
        assert_eq!(site.store.names("/data/").len(), 1);
    });
}

#[test]
fn retention_deletes_within_an_object() {
    passes(1, |world: World| async move {
        let site = TieredSite::start(&world, |it| it.tiering.object_bytes = 256 << 10).await;
        site.topic(1, &[KEEP_ALL]).await;
        // One object of one block, and then one of several.
        for kilobytes in [0, 3] {
            let start = site.offset(LATEST).await;
            site.set(("remote.log.delete.on.disable", "true")).await;
            site.set(("remote.storage.enable", "false")).await;
            site.set(KEEP_ALL).await;
            site.delete_before(start).await;
            for days in (0..60).rev() {
                let mut builder = BatchBuilder::new(Codec::None);
                builder.push(&NewRecord {
                    timestamp: wall_ms() - days * DAY_MS - DAY_MS / 2,
                    value: Some(&vec![7; 1_000 * kilobytes]),
                    ..NewRecord::default()
                });
                site.produce(0, &builder.build()).await.unwrap();
            }
            site.set(NOTHING_LOCAL).await;
            site.set(TIERED).await;
            site.freed().await;
            site.set(("retention.ms", "604800000")).await;
            until("seven days are left", async || {
                site.offset(EARLIEST).await == start + 53
            })
            .await;
            pass(20).await;
            let reads = site.store.state().reads;
            pass(20).await;
            assert_eq!(site.store.state().reads, reads, "it searches again");
            assert_eq!(Batches::new(&site.all().await).count(), 7);
        }
    });
}

#[test]
fn a_lag_delays_uploads_by_time_or_by_size() {
    passes(1, |world: World| async move {
        let site = TieredSite::start(&world, |_| {}).await;
        let lags = [
            ("remote.copy.lag.ms", "90000"),
            ("remote.copy.lag.bytes", "20000"),
        ];
        site.topic(1, &[TIERED, lags[0], lags[1]]).await;
        site.fill(0, 30, 1).await;
        pass(80).await;
        assert_eq!(site.offset(PENDING).await, 11);
        assert_eq!(site.metric(site.leader(0).await, "stalled"), 0);
        pass(15).await;
        assert_eq!(site.offset(PENDING).await, 30);
    });
}

#[test]
fn a_key_is_needed_only_for_its_records() {
    for is_seen in [1, 2] {
        passes(is_seen, |world: World| async move {
            let site = TieredSite::start(&world, |_| {}).await;
            // Nobody reads the file of a claim, so it needs no key.
            let is_free = |(name, key): (&String, &u64)| *key == 2 || name.starts_with("claims/");
            let needs_only_the_new_key = || site.store.state().keys_of.iter().all(is_free);
            site.store.state().keys = vec![1];
            site.topic(1, &[TIERED, NOTHING_LOCAL]).await;
            site.fill(0, 5, 1).await;
            site.freed().await;
            site.delete_before(5).await;
            pass(20).await;
            // In the second run, the old key goes while the nodes are down.
            if world.seed() == 1 {
                site.store.state().keys = vec![2, 1];
                pass(20).await;
                assert!(needs_only_the_new_key());
            }
            site.store.state().keys = vec![2];
            site.black_out();
            site.fill(0, 1, 1).await;
            site.freed().await;
            pass(30).await;
            assert!(needs_only_the_new_key());
        });
    }
}

#[test]
fn the_readers_of_a_silent_store_keep_getting_an_error() {
    passes(1, |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        site.fill(0, 5, 1).await;
        site.freed().await;
        site.store.state().faults.delay = Duration::from_hours(1);
        let fails = async || site.fetch_at(0).await == Err(ErrorCode::KafkaStorageError);
        until("it fails", fails).await;
        let mut failures = 0;
        for _ in 0..30 {
            pass(1).await;
            failures += u32::from(fails().await);
        }
        assert!(failures >= 25, "{failures}");
    });
}
