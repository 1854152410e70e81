//! One cluster gets the batches of an invented source. Each scenario is a way in which a mirror
//! could lose or hide records.

use std::time::Duration;

use streambus_client::mirror::{MirrorChange, MirrorPosition, MirrorState};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use streambus_proto::messages::import_share_progress_request::{
    ImportShareProgressRequest, ImportedPartition, ImportedTopic,
};
use streambus_proto::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use streambus_proto::messages::{DescribeMirrorsRequest, WriteTxnMarkersRequest};
use streambus_proto::records::{self, BatchBuilder, Batches, ControlKind, EndTransactionMarker};
use streambus_proto::share::ShareProgress;
use streambus_shards::sim::{Kill, World};
use streambus_shards::{sleep, spawn};
use streambus_tests::client::ShareMember;

use super::site::{PAUSE, Site, batch, patiently, source};
use super::{TOPIC, finds, passes};

const SOURCE: TopicId = TopicId([7; 16]);
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");

async fn mirror(world: &World, configs: &[(&str, &str)]) -> Site {
    let site = Site::start(world, 0).await;
    site.create(SOURCE, 1, configs).await;
    site
}

fn at(offset: i64, epoch: i32, mut builder: BatchBuilder) -> Vec<u8> {
    builder.set_place(Offset(offset), LeaderEpoch(epoch));
    builder.build()
}

fn transactional(offset: i64, producer: i64) -> Vec<u8> {
    let mut builder = batch(&["t"], Some((producer, 0)));
    builder.set_transactional();
    at(offset, 3, builder)
}

fn commit(offset: i64, producer: i64) -> Vec<u8> {
    let marker = EndTransactionMarker {
        kind: ControlKind::Commit,
        coordinator_epoch: 9,
        decision: None,
    };
    let mut bytes = marker.to_batch(ProducerId(producer), ProducerEpoch(0), 5);
    records::set_base_offset(&mut bytes, Offset(offset));
    records::set_partition_leader_epoch(&mut bytes, LeaderEpoch(3));
    bytes
}

async fn append(
    site: &Site,
    ends: (i64, i64),
    records: &[u8],
) -> Result<MirrorPosition, ErrorCode> {
    patiently(async || site.append(0, ends, records).await).await
}

async fn cut(site: &Site, offset: i64) {
    let change = MirrorChange::Cut {
        source: source(SOURCE),
        offsets: vec![Offset(offset)],
    };
    assert_eq!(site.alter(&change).await, Ok(()));
}

#[test]
fn batches_keep_their_bytes_and_the_epoch_rises_above_theirs() {
    // The log starts above 0 and has gaps. A committed offset may carry epoch 7, and Java's
    // consumer reads nothing from a partition with a lower one.
    passes(1, |world| async move {
        let site = mirror(&world, &[("message.timestamp.type", "LogAppendTime")]).await;
        let first = at(500, 3, batch(&["a", "b"], None));
        let last = at(900, 7, batch(&["c"], None));
        let log = [first, transactional(510, 4), commit(511, 4), last].concat();
        let position = append(&site, (0, 501), &log).await.unwrap();
        assert_eq!((position.log_start.0, position.log_end.0), (500, 901));
        assert_eq!(position.last_epoch, Some(LeaderEpoch(7)));
        assert_eq!(position.last_stable_offset, Offset(901));
        assert!(site.epoch(0).await.unwrap().1 > LeaderEpoch(7));
        site.black_out();
        site.assert_log(0, 500, &log).await;

        // Nobody has the source's producer ids, so the switch takes no offset.
        let fork = site.switch().await.forks.remove(0);
        assert_eq!(
            (fork.offset, fork.leader_epoch),
            (Offset(901), Some(LeaderEpoch(7)))
        );
        let id = site.producer_id().await;
        assert!(id > 4, "{id}");
        let own = batch(&["d"], Some((id, 0))).build();
        assert_eq!(site.produce(0, &own).await, Ok(901));
    });
}

#[test]
fn an_empty_log_begins_where_its_source_does_on_every_replica() {
    passes(1, |world| async move {
        let site = mirror(&world, &[]).await;
        assert_eq!(
            append(&site, (0, 70), &[]).await.unwrap().log_end,
            Offset(70)
        );
        site.nodes[site.leader(0).await].kill(Kill::Power);
        let position = site.position(0).await.unwrap();
        assert_eq!(
            (position.log_start, position.log_end),
            (Offset(70), Offset(70))
        );
        assert_eq!(site.switch().await.forks[0].leader_epoch, None);
        assert_eq!(site.produce(0, &batch(&["a"], None).build()).await, Ok(70));
    });
}

#[test]
fn a_mirror_refuses_producers_markers_and_batches_that_do_not_fit() {
    use ErrorCode::{InvalidRecord, OffsetOutOfRange, PolicyViolation};
    passes(1, |world| async move {
        let site = mirror(&world, &[]).await;
        let log = [at(0, 3, batch(&["a"], Some((1, 0)))), transactional(1, 2)].concat();
        append(&site, (0, -1), &log).await.unwrap();
        // This one would count as a duplicate.
        let produced = batch(&["b"], Some((1, 0))).build();
        assert_eq!(site.produce(0, &produced).await, Err(PolicyViolation));
        assert_eq!(operator_aborts(&site, 2).await, PolicyViolation);

        let next = at(2, 3, batch(&["c"], None));
        let mut damaged = next.clone();
        *damaged.last_mut().unwrap() ^= 1;
        for (end, records, code) in [
            (1, next.clone(), OffsetOutOfRange),
            (2, at(1, 3, batch(&["c", "d"], None)), InvalidRecord),
            (2, at(2, 2, batch(&["c"], None)), InvalidRecord),
            (2, at(2, i32::MAX, batch(&["c"], None)), InvalidRecord),
            (2, at(i64::MAX - 9, 3, batch(&["c"], None)), InvalidRecord),
            (2, [next.clone(), next.clone()].concat(), InvalidRecord),
            (2, next[..next.len() - 1].to_vec(), InvalidRecord),
            (2, damaged, InvalidRecord),
        ] {
            assert_eq!(append(&site, (end, -1), &records).await, Err(code));
        }
        site.alter(&MirrorChange::Pause).await.unwrap();
        assert_eq!(append(&site, (2, -1), &next).await, Err(PolicyViolation));
        let position = site.position(0).await.unwrap();
        assert_eq!((position.last_stable_offset.0, position.log_end.0), (1, 2));
        site.alter(&MirrorChange::Resume).await.unwrap();
        append(&site, (2, -1), &next).await.unwrap();
        site.switch().await;
        assert_eq!(append(&site, (4, -1), &[]).await, Err(PolicyViolation));

        let request = DescribeMirrorsRequest {
            with_secrets: true,
            ..Default::default()
        };
        let code = site
            .call(0, &request)
            .await
            .unwrap()
            .read()
            .unwrap()
            .error_code;
        assert_eq!(code, i16::from(ErrorCode::ClusterAuthorizationFailed));
    });
}

async fn operator_aborts(site: &Site, producer_id: i64) -> ErrorCode {
    let topic = WritableTxnMarkerTopic {
        name: TOPIC.into(),
        partition_indexes: vec![0].into(),
    };
    let marker = WritableTxnMarker {
        producer_id,
        topics: vec![topic].into(),
        coordinator_epoch: -1,
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest {
        markers: vec![marker].into(),
    };
    let reply = site.call(0, &request).await.unwrap();
    let marker = reply.read().unwrap().markers.iter().next().unwrap();
    let topic = marker.topics.iter().next().unwrap();
    ErrorCode::from_i16(topic.partitions.iter().next().unwrap().error_code)
}

#[test]
fn a_read_only_topic_still_answers_a_duplicate() {
    passes(1, |world| async move {
        let site = mirror(&world, &[]).await;
        site.switch().await;
        let record = |sequence| batch(&["a"], Some((5, sequence))).build();
        assert_eq!(site.produce(0, &record(0)).await, Ok(0));
        site.alter(&MirrorChange::Freeze("promote".into()))
            .await
            .unwrap();
        assert_eq!(site.position(0).await.unwrap().log_end, Offset(1));
        assert_eq!(site.produce(0, &record(0)).await, Ok(0));
        for sequence in [1, 2] {
            let refused = site.produce(0, &record(sequence)).await;
            assert_eq!(refused, Err(ErrorCode::PolicyViolation));
        }
        site.alter(&MirrorChange::Unfreeze).await.unwrap();
        sleep(20 * PAUSE).await;
        assert_eq!(site.produce(0, &record(1)).await, Ok(1));
    });
}

/// The cluster has given out an id that a mirrored batch has too. A power failure comes
/// between the switch and that producer's first batch.
async fn producers_collide(world: World) {
    let site = mirror(&world, &[]).await;
    let id = site.producer_id().await;
    let mirrored = at(0, 0, batch(&["a"], Some((id, 0))));
    append(&site, (0, -1), &mirrored).await.unwrap();
    assert_eq!(site.switch().await.forks[0].offset, Offset(1));
    site.black_out();
    let offset = site.produce(0, &batch(&["b"], Some((id, 0))).build()).await;
    assert_eq!(offset, Ok(2), "the write is taken for a duplicate");
}

#[test]
fn a_producer_with_a_mirrored_id_loses_nothing() {
    passes(1, producers_collide);
    finds(
        "switch-keeps-producers",
        producers_collide,
        "taken for a duplicate",
    );
}

/// The power of all nodes fails during a switch, at a moment that the seed decides.
async fn crash_in_a_switch(world: World) {
    let site = mirror(&world, &[]).await;
    site.producer_id().await;
    let log = [
        transactional(0, 4),
        transactional(1, 5),
        transactional(2, 6),
        commit(3, 5),
    ];
    append(&site, (0, -1), &log.concat()).await.unwrap();
    let other = site.again();
    other.leader(0).await;
    let switching = spawn(async move { other.switch().await });
    sleep(Duration::from_micros(world.seed() * world.seed() * 300)).await;
    site.black_out();
    let fork = switching.await.forks.remove(0);
    let open = [(ProducerId(4), Offset(0)), (ProducerId(6), Offset(2))];
    assert_eq!(fork.aborted, open, "the aborted transactions");
    assert_eq!((fork.offset, fork.aborted_count), (Offset(4), 2));
    assert_eq!(site.switch().await.forks, [fork]);
    let own = batch(&["a"], Some((4, 0))).build();
    let offset = site.produce(0, &own).await.unwrap();
    let fetched = patiently(async || site.fetch((0, None), LeaderEpoch(-1), Offset(0)).await);
    assert_eq!(
        fetched.await.unwrap().last_stable_offset,
        Offset(offset + 1)
    );
}

#[test]
fn a_switch_aborts_and_lists_open_transactions_whenever_it_crashes() {
    (1..=12).for_each(|seed| passes(seed, crash_in_a_switch));
    finds(
        "switch-leaves-transactions-open",
        crash_in_a_switch,
        "the aborted transactions",
    );
}

/// The leader cannot reach its followers while it appends, and then loses its power.
async fn leader_is_alone(world: World) {
    let site = mirror(&world, &[]).await;
    append(&site, (0, -1), &at(0, 0, batch(&["a"], None)))
        .await
        .unwrap();
    let leader = &site.nodes[site.leader(0).await];
    for other in site.nodes.iter().filter(|one| one.host() != leader.host()) {
        world.network().partition(leader.host(), other.host());
    }
    let appended = site
        .append(0, (1, -1), &at(1, 0, batch(&["b"], None)))
        .await;
    leader.kill(Kill::Power);
    let end = site.position(0).await.unwrap().log_end;
    assert!(
        appended.is_err() || end == Offset(2),
        "an acknowledged batch is lost"
    );
}

#[test]
fn a_mirrored_batch_is_acknowledged_only_when_it_is_committed() {
    passes(1, leader_is_alone);
    finds(
        "mirror-acknowledges-early",
        leader_is_alone,
        "an acknowledged batch is lost",
    );
}

/// A replica is away during a cut. The source has other records in the epoch of those to remove.
async fn replica_misses_a_cut(world: World) {
    let site = mirror(&world, &[]).await;
    let common = at(0, 3, batch(&["a"], None));
    let own = [common.clone(), at(1, 4, batch(&["own"], None))].concat();
    append(&site, (0, -1), &own).await.unwrap();
    site.assert_log(0, 0, &own).await;
    site.nodes[(site.leader(0).await + 1) % 3].kill(Kill::Power);
    site.alter(&MirrorChange::Pause).await.unwrap();
    cut(&site, 1).await;
    let mut state = MirrorState::Cutting;
    for _ in 0..20 {
        state = site.try_settle().await.state;
    }
    if state == MirrorState::Cutting {
        site.revive();
        site.settle().await;
    }
    let theirs = [
        at(1, 4, batch(&["theirs"], None)),
        at(2, 4, batch(&["b"], None)),
    ]
    .concat();
    append(&site, (1, -1), &theirs).await.unwrap();
    site.revive();
    site.assert_log(0, 0, &[common, theirs].concat()).await;
}

#[test]
fn a_cut_reaches_every_replica_before_the_topic_mirrors() {
    passes(1, replica_misses_a_cut);
    finds(
        "cut-without-all-replicas",
        replica_misses_a_cut,
        "differs on node",
    );
}

/// Compaction removes a record in favour of one that the cut removes. A mirror continues at the
/// end of the log, so it would never get the first one back.
async fn compaction_passes_the_fork(world: World) {
    let eager = [
        COMPACT,
        ("min.cleanable.dirty.ratio", "0"),
        ("max.compaction.lag.ms", "1"),
    ];
    let site = mirror(&world, &eager).await;
    let common = [
        at(0, 0, batch(&["a1"], None)),
        at(1, 0, batch(&["b1"], None)),
    ];
    append(&site, (0, -1), &common.concat()).await.unwrap();
    site.switch().await;
    let first_offset = async || {
        let fetched = site.fetch((0, None), LeaderEpoch(-1), Offset(0)).await;
        let records = fetched.map_or_default(|one| one.records);
        let mut batches = Batches::new(&records).flatten();
        batches
            .find(|one| one.record_count() > 0)
            .map(|one| one.base_offset().0)
    };
    while first_offset().await <= Some(0) {
        site.produce(0, &batch(&[&"a".repeat(20_000)], None).build())
            .await
            .unwrap();
        sleep(10 * PAUSE).await;
    }
    cut(&site, 2).await;
    site.settle().await;
    let end = site.position(0).await.unwrap().log_end.0;
    let lacking = common[usize::try_from(end).unwrap()..].concat();
    append(&site, (end, -1), &lacking).await.unwrap();
    assert_eq!(first_offset().await, Some(0), "a key is lost");
}

#[test]
fn a_compacted_log_is_copied_anew_after_a_cut() {
    passes(1, compaction_passes_the_fork);
    finds(
        "cut-keeps-a-compacted-log",
        compaction_passes_the_fork,
        "a key is lost",
    );
}

#[test]
fn retention_empties_a_mirror_and_it_goes_on() {
    passes(1, |world| async move {
        let site = mirror(&world, &[("retention.ms", "1000")]).await;
        append(&site, (0, -1), &at(0, 5, batch(&["a"], None)))
            .await
            .unwrap();
        while site.position(0).await.unwrap().log_start == Offset(0) {
            sleep(20 * PAUSE).await;
        }
        let next = at(1, 5, batch(&["b"], None));
        append(&site, (1, 0), &next).await.unwrap();
        site.assert_log(0, 1, &next).await;
    });
}

#[test]
fn imported_progress_of_a_share_group_covers_the_mirrored_records_and_no_others() {
    // The source has had several leaders, and its group is ahead of the mirror. A reset has no
    // epochs.
    for has_epochs in [true, false] {
        let failed = super::failure(1, move |world| async move {
            let site = mirror(&world, &[]).await;
            let mut member = ShareMember::new(site.again().client, "one", TOPIC);
            while member.positions().await.is_err() {
                sleep(PAUSE).await;
            }
            let epochs = [(1, 0), (4, 1), (30, 2), (39, 3)];
            let log = epochs.map(|(epoch, offset)| at(offset, epoch, batch(&["a"], None)));
            append(&site, (0, 0), &log[..3].concat()).await.unwrap();
            let mut progress = ShareProgress::at(5);
            if has_epochs {
                progress.identify(
                    &epochs.map(|it| (LeaderEpoch(it.0), Offset(it.1))),
                    LeaderEpoch(50),
                );
            }
            let partition = ImportedPartition {
                partition_index: 0,
                progress: progress.encode().into(),
            };
            let topic = ImportedTopic {
                name: TOPIC.into(),
                initial_partitions: 1,
                partitions: vec![partition].into(),
            };
            let import = ImportShareProgressRequest {
                group_id: ShareMember::GROUP.into(),
                topics: vec![topic].into(),
            };
            assert_eq!(
                member
                    .ask(&import)
                    .await
                    .unwrap()
                    .read()
                    .unwrap()
                    .error_code,
                0
            );
            site.switch().await;
            assert_eq!(
                site.produce(0, &batch(&["x", "y", "z"], None).build())
                    .await,
                Ok(3)
            );
            member.client.refresh(&[TOPIC]).await.unwrap();
            let acquired = member.exchange(0, &[], 9).await.unwrap().acquired;
            assert_eq!(
                acquired.iter().map(|one| one.place.1).collect::<Vec<_>>(),
                [3, 4, 5]
            );
        });
        assert_eq!(failed, None);
    }
}
