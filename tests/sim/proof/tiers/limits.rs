//! The effect of each setting.

use streambus_shards::spawn;

use super::*;
use crate::mirror::{finds, passes};

const BROKERS: (i8, &str) = (4, "");

#[test]
fn records_are_uploaded_by_age_or_by_size() {
    passes(1, |world: World| async move {
        let site = TieredSite::start(&world, |config| config.tiering.upload_age_ms = 20_000).await;
        site.topic(1, &[]).await;
        assert_eq!(site.offset(PENDING).await, -1);
        site.fill(0, 5, 1).await;
        site.delete_before(2).await;
        site.set(TIERED).await;
        pass(18).await;
        assert_eq!(
            (site.offset(LATEST_TIERED).await, site.offset(PENDING).await),
            (-1, 2)
        );
        pass(4).await;
        assert_eq!(
            (site.offset(LATEST_TIERED).await, site.offset(PENDING).await),
            (4, 5)
        );
        site.fill(0, 100, 1).await;
        pass(2).await;
        assert!((88..105).contains(&site.offset(PENDING).await));
        assert_eq!(
            (
                site.offset(EARLIEST).await,
                site.offset(EARLIEST_LOCAL).await
            ),
            (2, 2)
        );
    });
}

#[test]
fn the_disks_keep_the_local_retention() {
    passes(1, |world: World| async move {
        let site = TieredSite::start(&world, |_| {}).await;
        site.topic(
            1,
            &[
                TIERED,
                ("local.retention.bytes", "10000"),
                ("local.retention.ms", "20000"),
            ],
        )
        .await;
        site.fill(0, 50, 1).await;
        pass(2).await;
        assert_eq!(site.offset(EARLIEST_LOCAL).await, 40);
        assert!((0..3).all(|node| (10_000..11_100).contains(&site.metric(node, "local_bytes"))));
        pass(20).await;
        assert_eq!(
            (
                site.offset(EARLIEST).await,
                site.offset(EARLIEST_LOCAL).await
            ),
            (0, 50)
        );
    });
}

#[test]
fn uploads_pause_and_tiering_ends() {
    passes(1, |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        site.fill(0, 20, 1).await;
        site.freed().await;
        site.set(("local.retention.bytes", "-2")).await;
        site.set(("remote.log.copy.disable", "true")).await;
        pass(1).await;
        site.fill(0, 20, 1).await;
        pass(5).await;
        assert_eq!(
            (site.offset(PENDING).await, site.all().await.len() / 1_050),
            (20, 40)
        );
        site.set(("remote.log.delete.on.disable", "true")).await;
        site.set(("remote.storage.enable", "false")).await;
        until("the store is empty", async || {
            site.store.names("").is_empty()
        })
        .await;
        assert_eq!(
            (site.offset(EARLIEST).await, site.offset(PENDING).await),
            (20, -1)
        );
    });
}

#[test]
fn uploads_and_downloads_keep_their_rates() {
    passes(1, |world: World| async move {
        let site = TieredSite::with_topic(&world).await;
        for name in [
            "remote.log.manager.copy.max.bytes.per.second",
            "remote.log.manager.fetch.max.bytes.per.second",
        ] {
            site.client.set(BROKERS, (name, "20000")).await.unwrap();
        }
        let began = now();
        site.fill(0, 200, 1).await;
        site.freed().await;
        let uploaded = now();
        site.all().await;
        let seconds = [uploaded.since(began), uploaded.elapsed()].map(|it| it.as_secs());
        assert!(seconds.iter().all(|it| (9..15).contains(it)), "{seconds:?}");
    });
}

/// Partitions with this many kilobytes each, all in the store, that node 1 leads.
pub(super) async fn one_leader(world: &World, partitions: i32, kilobytes: usize) -> TieredSite {
    let site = TieredSite::start(world, |config| config.tiering.object_bytes = 512 << 10).await;
    site.topic(partitions, &[TIERED, NOTHING_LOCAL]).await;
    assert!(
        site.client
            .reassign_topic(TOPIC, partitions, &[1_000], 300)
            .await
    );
    for index in (0..partitions).rev() {
        site.fill(index, kilobytes / 20, 20).await;
    }
    site.freed().await;
    site
}

#[test]
fn a_slow_store_delays_no_local_partition() {
    passes(1, |world: World| async move {
        let site = one_leader(&world, 20, 20).await;
        site.store.state().faults.delay = Duration::from_millis(200);
        let all = (2..20).map(|index| (index, 0)).collect::<Vec<_>>();
        let began = now();
        let is_whole = async || {
            site.read_committed(&all, 1 << 20)
                .await
                .iter()
                .flatten()
                .all(|it| !it.0.is_empty())
        };
        until("all partitions are read", is_whole).await;
        assert!(
            began.elapsed() < Duration::from_millis(600),
            "the downloads do not run together"
        );

        site.client
            .set(BROKERS, ("remote.fetch.max.wait.ms", "800"))
            .await
            .unwrap();
        site.client
            .set(BROKERS, ("remote.list.offsets.request.timeout.ms", "300"))
            .await
            .unwrap();
        site.store.state().faults.delay = Duration::from_secs(15);
        let began = now();
        site.fill(1, 1, 1).await;
        let reads = site.read_committed(&[(0, 0), (1, 1)], 1 << 20).await;
        assert_eq!(
            reads
                .iter()
                .flatten()
                .map(|it| it.0.is_empty())
                .collect::<Vec<_>>(),
            [true, false]
        );
        assert!(began.elapsed() < Duration::from_millis(50));
        assert_eq!(site.fetch_at(0).await, Ok(0));
        assert_eq!(site.try_offset(0, 0).await, Err(ErrorCode::RequestTimedOut));
        assert!((1_100..1_200).contains(&began.elapsed().as_millis()));
    });
}

async fn many_readers(world: World) {
    let site = one_leader(&world, 20, 300).await;
    site.store.state().faults.delay = Duration::from_millis(50);
    let reader = |index| {
        let site = site.again();
        spawn(async move { site.log(index, 1, 0, 15).await.len() })
    };
    for read in (0..20).map(reader).collect::<Vec<_>>() {
        assert!(read.await > 300_000);
        assert!(
            site.metric(1, "cache_bytes") <= 1 << 20,
            "the cache is too large"
        );
    }
    assert!(
        site.store.state().read_bytes < 7_000_000,
        "blocks are downloaded again"
    );
    pass(61).await;
    assert_eq!(site.metric(1, "cache_bytes"), 0);
}

#[test]
fn many_readers_share_a_bounded_cache() {
    passes(1, many_readers);
    finds(
        "tier-downloads-without-room",
        many_readers,
        "the cache is too large",
    );
}
