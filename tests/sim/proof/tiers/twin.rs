//! Two clusters get the same batches, with gaps, epochs, disordered times and transactions. Only
//! one has tiers. Their answers must be equal at every offset.

use streambus_client::mirror::MirrorChange;
use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::messages::OffsetForLeaderEpochRequest;
use streambus_proto::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use streambus_proto::records::{
    BatchBuilder, Batches, Codec, ControlKind, EndTransactionMarker, NewRecord,
};
use streambus_shards::rng_u64;

use super::*;
use crate::mirror::site::source;
use crate::mirror::{finds, passes};

const SOURCE: TopicId = TopicId([7; 16]);

fn below(bound: i64) -> i64 {
    rng_u64().cast_signed().rem_euclid(bound)
}

/// Writes the log of a source.
#[derive(Clone, Default)]
struct SourceLog {
    bytes: Vec<u8>,
    end: i64,
    epoch: i32,
}

impl SourceLog {
    fn add(&mut self, mut batch: Vec<u8>, records: i64) {
        batch[..8].copy_from_slice(&self.end.to_be_bytes());
        batch[12..16].copy_from_slice(&self.epoch.to_be_bytes());
        self.bytes.extend(batch);
        self.end += records;
    }

    fn write(&mut self, producer: Option<i64>) {
        let mut builder = BatchBuilder::new(Codec::None);
        let records = 1 + below(3);
        if let Some(id) = producer {
            builder.set_producer(ProducerId(id), ProducerEpoch(0), 0);
            builder.set_transactional();
        }
        for _ in 0..records {
            let timestamp = 10 * self.end + below(300);
            builder.push(&NewRecord {
                timestamp,
                value: Some(&[7; 700]),
                ..NewRecord::default()
            });
        }
        self.add(builder.build(), records);
    }

    fn end_transaction(&mut self, producer: i64, kind: ControlKind) {
        let marker = EndTransactionMarker {
            kind,
            coordinator_epoch: 0,
            decision: None,
        };
        self.add(
            marker.to_batch(ProducerId(producer), ProducerEpoch(0), 10 * self.end),
            1,
        );
    }

    fn grow(&mut self, batches: usize) {
        for _ in 0..batches {
            match below(20) {
                0 => self.epoch += 1,
                1 => self.end += 2,
                2..=4 => self.end_transaction(below(3), ControlKind::Abort),
                5 | 6 => self.end_transaction(below(3), ControlKind::Commit),
                _ => {}
            }
            self.write(Some(below(5)).filter(|id| *id < 3));
        }
    }
}

struct Twins {
    tiered: TieredSite,
    plain: Site,
}

impl Twins {
    async fn start(world: &World) -> Twins {
        let tiered = TieredSite::start(world, |config| config.tiering.object_bytes = 4 << 10).await;
        let plain = Site::start(world, 1).await;
        let forever = ("retention.ms", "-1");
        tiered
            .create(SOURCE, 1, &[TIERED, NOTHING_LOCAL, forever])
            .await;
        plain.create(SOURCE, 1, &[forever]).await;
        Twins { tiered, plain }
    }

    fn both(&self) -> [&Site; 2] {
        [&self.tiered, &self.plain]
    }

    async fn copy(&self, log: &SourceLog) {
        for site in self.both() {
            while let end = site.position(0).await.unwrap().log_end
                && end.0 < log.end
            {
                let later = Batches::new(&log.bytes)
                    .flatten()
                    .filter(|it| it.base_offset() >= end);
                let _ = site
                    .append(
                        0,
                        (end.0, -1),
                        &later.map(|it| it.as_bytes()).collect::<Vec<_>>().concat(),
                    )
                    .await;
            }
        }
    }

    async fn compare(&self, log: &SourceLog) {
        let [tiered, plain] = self.both();
        let read_before = self.tiered.store.state().read_bytes;
        let start = plain.offset(EARLIEST).await;
        for offset in start - 1..=log.end + 1 {
            assert_eq!(
                first_batch(tiered, offset).await,
                first_batch(plain, offset).await,
                "the twins differ at {offset}"
            );
        }
        for time in (-3..1).chain((10 * start..10 * log.end + 400).step_by(37)) {
            let find = async |site: &Site| patiently(async || site.try_offset(0, time).await).await;
            assert_eq!(
                find(tiered).await,
                find(plain).await,
                "the twins differ at time {time}"
            );
        }
        for epoch in 0..=log.epoch {
            // Before the log start, either may have forgotten more.
            let find =
                async |site| Some(epoch_end(site, epoch).await).filter(|found| found.1 > start);
            assert_eq!(
                find(tiered).await,
                find(plain).await,
                "the twins differ in epoch {epoch}"
            );
        }
        tiered.assert_log(0, start, &plain.all().await).await;
        assert!(
            self.tiered.store.state().read_bytes > read_before,
            "nothing was downloaded"
        );
    }
}

/// The offset and the checksum of the first batch of a fetch, and whether it is aborted.
async fn first_batch(site: &Site, offset: i64) -> Result<Option<(i64, u32, bool)>, ErrorCode> {
    let (records, aborted) =
        patiently(async || site.read_committed(&[(0, offset)], 3_000).await.remove(0)).await?;
    Ok(Batches::new(&records).flatten().next().map(|batch| {
        let base = batch.base_offset().0;
        let producer = batch
            .producer_id()
            .filter(|_| !batch.attributes().is_control());
        (
            base,
            batch.crc(),
            aborted
                .iter()
                .any(|(id, first)| Some(ProducerId(*id)) == producer && *first <= base),
        )
    }))
}

async fn epoch_end(site: &Site, leader_epoch: i32) -> (i32, i64) {
    let partitions = vec![OffsetForLeaderPartition {
        leader_epoch,
        ..Default::default()
    }]
    .into();
    let topics = vec![OffsetForLeaderTopic {
        topic: TOPIC.into(),
        partitions,
    }]
    .into();
    let request = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics,
    };
    let found = patiently(async || {
        let reply = site.call(0, &request).await?;
        let topic = reply.read().unwrap().topics.iter().next().unwrap();
        let found = topic.partitions.iter().next().unwrap();
        site.heed(found.error_code)
            .await
            .map(|()| (found.leader_epoch, found.end_offset))
    });
    found.await.unwrap()
}

async fn twins(world: World) {
    let twins = Twins::start(&world).await;
    let mut log = SourceLog::default();
    for _ in 0..8 {
        log.grow(40);
        twins.copy(&log).await;
        pass(1).await;
    }
    assert!(
        twins.tiered.store.names("/data/").len() > 66,
        "there is no page"
    );
    twins.compare(&log).await;

    (0..3).for_each(|producer| log.end_transaction(producer, ControlKind::Abort));
    twins.copy(&log).await;
    twins.tiered.freed().await;
    assert_eq!(twins.tiered.offset(LATEST_TIERED).await, log.end - 1);
    let start = log.end / 2 + below(9);
    for site in twins.both() {
        site.delete_before(start).await;
    }
    pass(below(9).unsigned_abs()).await;
    twins.tiered.black_out();
    twins.compare(&log).await;
}

#[test]
fn a_tiered_topic_answers_as_its_twin() {
    (1..=3).for_each(|seed| passes(seed, twins));
    finds("tier-uploads-open-transactions", twins, "the twins differ");
    finds("tier-lists-only-its-markers", twins, "the twins differ");
}

/// The source aborts a transaction that this cluster has committed and uploaded.
async fn failback(world: World) {
    let twins = Twins::start(&world).await;
    let mut log = SourceLog::default();
    log.grow(30);
    log.write(Some(9));
    log.grow(10);
    let mut other = log.clone();
    let fork = Offset(log.end);
    for (log, kind, more) in [
        (&mut log, ControlKind::Commit, below(300)),
        (&mut other, ControlKind::Abort, 20),
    ] {
        log.end_transaction(9, kind);
        log.grow(more.try_into().unwrap());
        (0..3).for_each(|producer| log.end_transaction(producer, kind));
    }
    twins.copy(&log).await;
    twins.tiered.freed().await;
    for site in twins.both() {
        site.switch().await;
        site.alter(&MirrorChange::Cut {
            source: source(SOURCE),
            offsets: vec![fork],
        })
        .await
        .unwrap();
        let _ = streambus_shards::timeout(
            Duration::from_millis(below(90).unsigned_abs()),
            site.again().settle(),
        )
        .await;
        site.black_out();
        site.settle().await;
    }
    twins.copy(&other).await;
    twins.tiered.freed().await;
    twins.compare(&other).await;
}

#[test]
fn a_failback_cuts_both_tiers() {
    (1..=6).for_each(|seed| passes(seed, failback));
    finds(
        "tier-cuts-within-a-transaction",
        failback,
        "the twins differ",
    );
}
