//! The rules of a hosted partition and of its reader.

use std::cell::RefMut;

use super::*;
use streambus_settings::caching::CachingMode;

use crate::replicas::{Caching, Holes};
use streambus_rules::partition::life::{AssignedRole, Truncation};

/// A partition that this core leads.
fn led_partition(shard: &Rc<Shard>) -> PartitionKey {
    PartitionKey {
        topic: create(shard, "rows", &[0]),
        index: 0,
    }
}

/// The same with three durable batches of one record each.
async fn written_partition(shard: &Rc<Shard>) -> PartitionKey {
    let key = led_partition(shard);
    let log = LeaderLog::new(Rc::clone(shard), key, LeaderEpoch(3));
    for value in ["a", "b", "c"] {
        log.append(batch(&[value])).await.unwrap();
    }
    log.committed(Offset(3)).await.unwrap();
    key
}

#[test]
fn a_partition_is_not_served_during_its_cut() {
    on_a_core(|shard| async move {
        let key = led_partition(&shard);
        let life = || RefMut::map(shard.partitions.get_mut(key).unwrap(), |it| &mut it.life);
        life().begin_truncation(Truncation::To(Offset(0)));
        assert!(shard.partitions.led(key).is_none());
        assert!(shard.partitions.readable(key, ReadFrom::Here).is_none());
        life().end_truncation(AssignedRole::Leader);
        assert!(shard.partitions.led(key).is_some());
    });
}

#[test]
#[should_panic(expected = "is cut twice")]
fn a_partition_has_one_cut_at_a_time() {
    on_a_core(|shard| async move {
        let key = led_partition(&shard);
        let mut hosted = shard.partitions.get_mut(key).unwrap();
        hosted.life.begin_truncation(Truncation::To(Offset(0)));
        hosted.life.begin_truncation(Truncation::To(Offset(0)));
    });
}

#[test]
fn a_mark_alone_does_not_turn_caching_on() {
    on_a_core(|shard| async move {
        let key = led_partition(&shard);
        let mut hosted = shard.partitions.get_mut(key).unwrap();
        for marked in [Some(CachingMode::Local), None] {
            hosted.set_marked(marked);
            assert_eq!(hosted.caching(), Caching::Off);
        }
    });
}

#[test]
fn a_hole_counts_only_in_a_replica_that_is_not_complete() {
    on_a_core(|shard| async move {
        let key = written_partition(&shard).await;
        let with_hole = |start| {
            let mut hosted = shard.partitions.get_mut(key).unwrap();
            hosted.life.note_hole(start);
            let intact_end = hosted.intact_end(&shard.image, key);
            (intact_end, hosted.is_whole(&shard.image, key))
        };
        assert_eq!(with_hole(Offset(1)), (Offset(3), true));
        move_to(&shard, key.topic, 0, &[1, 0], LeaderEpoch(4));
        assert_eq!(with_hole(Offset(1)), (Offset(1), false));
        assert_eq!(with_hole(Holes::AT_THE_END), (Offset(3), true));
    });
}

#[test]
fn a_reader_keeps_to_its_bounds() {
    on_a_core(|shard| async move {
        let key = written_partition(&shard).await;
        let reader = shard.partitions.get(key).unwrap().reader(key);
        // The first batch may exceed the size.
        for (bytes_max, until, next) in [(1 << 20, 3, 3), (1 << 20, 2, 2), (1, 3, 1)] {
            let read = reader.batches(Offset(0), bytes_max, Offset(until));
            assert_eq!(read.finish().await.unwrap().next_offset, Offset(next));
        }
        let beyond = reader.batches(Offset(4), 1, Offset(5));
        assert!(beyond.finish().await.is_err());
    });
}

#[test]
fn a_search_in_an_unwritten_partition_finds_nothing() {
    on_a_core(|shard| async move {
        let key = led_partition(&shard);
        let reader = shard.partitions.get(key).unwrap().reader(key);
        let end = Offset(0);
        let question = crate::asks::FindKeys {
            partition: key,
            keys: None,
            filter: None,
            limits: streambus_storage::SearchLimits {
                scanned_bytes_max: 0,
                found_bytes_max: 0,
                headers_max: 0,
            },
        };
        let found = crate::asks::Question::answer(question, &shard)
            .await
            .unwrap();
        assert_eq!(
            (found.hits, found.end, found.leader_epoch),
            (Ok(vec![]), end, None)
        );
        let deadline = streambus_shards::now();
        assert!(matches!(reader.find_time(0, end, deadline).await, Ok(None)));
        assert!(matches!(
            reader.find_latest_time(end, deadline).await,
            Ok(None)
        ));
    });
}

#[test]
fn a_reader_refuses_aborted_transactions_before_the_log_start() {
    on_a_core(|shard| async move {
        let key = written_partition(&shard).await;
        let reader = shard.partitions.get(key).unwrap().reader(key);
        let lane = shard.lanes.get(0).unwrap();
        lane.set_log_start(key, Offset(1)).await.unwrap();
        let aborted = |from| reader.aborted(&shard.partitions, Offset(from), Offset(3));
        assert_eq!(aborted(0).await, Err(ErrorCode::OffsetNotAvailable));
        assert_eq!(aborted(1).await, Ok(Vec::new()));
    });
}
