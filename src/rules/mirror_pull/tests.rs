use streambus_proto::ids::ProducerEpoch;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_shards::sim::mutated;

use super::*;

const TOPIC: TopicId = TopicId([1; 16]);

/// Batches by their first offset, number of records and leader epoch.
fn batches(rows: &[(i64, i32, i32)]) -> Vec<u8> {
    let batch = |&(base, count, epoch): &(i64, i32, i32)| {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_place(Offset(base), LeaderEpoch(epoch));
        for _ in 0..count {
            builder.push(&NewRecord {
                timestamp: 1_000,
                value: Some(b"v"),
                ..NewRecord::default()
            });
        }
        builder.build()
    };
    rows.iter().flat_map(batch).collect()
}

/// A mirror whose source has a leader of epoch 5.
fn located(end: i64, epoch: Option<i32>) -> Pull {
    let position = PullPosition {
        end: Offset(end),
        epoch: epoch.map(LeaderEpoch),
    };
    let mut pull = Pull::new(TOPIC, position, 0);
    assert_eq!(pull.step(), PullStep::Locate);
    pull.located(TOPIC, LeaderEpoch(5)).unwrap();
    pull
}

/// A mirror that ends at 10 in epoch 3, and agrees with its source.
fn fetching() -> Pull {
    let mut pull = located(10, Some(3));
    pull.compared(LeaderEpoch(3), Offset(10)).unwrap();
    pull.fetched(&batches(&[(8, 2, 3)]), Offset(20), 0).unwrap();
    pull
}

fn fetch(offset: i64) -> PullStep {
    PullStep::Fetch {
        current: LeaderEpoch(5),
        offset: Offset(offset),
    }
}

#[test]
fn epochs_show_what_the_source_has_lost() {
    for (epoch, end, expected) in [
        (3, 10, Ok(fetch(9))),
        (3, 99, Ok(fetch(9))),
        (3, 7, Err(PullStop::Truncated(Offset(7)..Offset(10)))),
        (2, 7, Err(PullStop::Diverged(Offset(10)))),
        (2, 20, Ok(fetch(9))),
        (-1, -1, Ok(PullStep::Locate)),
    ] {
        let mut pull = located(10, Some(3));
        let current = LeaderEpoch(5);
        let last = LeaderEpoch(3);
        assert_eq!(pull.step(), PullStep::Compare { current, last });
        let outcome = pull.compared(LeaderEpoch(epoch), Offset(end));
        assert_eq!(outcome.map(|()| pull.step()), expected, "{epoch} {end}");
    }
}

#[test]
fn a_source_that_keeps_denying_the_last_epoch_has_lost_it() {
    let mut pull = located(10, Some(9));
    for _ in 1..DENIALS_MAX {
        pull.compared(LeaderEpoch(-1), Offset(-1)).unwrap();
    }
    let last = pull.compared(LeaderEpoch(-1), Offset(-1));
    assert_eq!(last, Err(PullStop::Diverged(Offset(10))));
}

#[test]
fn the_last_batch_tells_compaction_from_an_unclean_election() {
    for (rows, expected) in [
        (&[(8, 2, 2)][..], Err(PullStop::Diverged(Offset(10)))),
        (&[(8, 4, 2)], Err(PullStop::Diverged(Offset(10)))),
        (&[(12, 4, 2)], Err(PullStop::Diverged(Offset(10)))),
        (&[(8, 2, 3)], Ok(fetch(10))),
        (&[(20, 2, 5)], Ok(fetch(22))),
        (&[], Ok(fetch(9))),
    ] {
        let mut pull = located(10, Some(3));
        pull.compared(LeaderEpoch(2), Offset(20)).unwrap();
        let outcome = pull.fetched(&batches(rows), Offset(30), 0);
        assert_eq!(outcome.map(|_| pull.step()), expected, "{rows:?}");
    }
}

#[test]
fn a_source_that_reuses_an_epoch_has_another_last_batch() {
    for (own, is_equal) in [((8, 2, 3), true), ((9, 1, 3), false)] {
        let mut pull = located(10, Some(3));
        pull.ends_with(BatchHeader::read(&batches(&[own])).unwrap());
        pull.compared(LeaderEpoch(3), Offset(20)).unwrap();
        let outcome = pull.fetched(&batches(&[(8, 2, 3), (10, 1, 3)]), Offset(20), 0);
        assert_eq!(outcome.is_ok(), is_equal, "{own:?}");
    }
}

#[test]
fn only_a_mirror_that_never_had_a_record_skips_to_the_start() {
    let range = |from, to| Offset(from)..Offset(to);
    for (own, epoch, (start, end), expected) in [
        (0, None, (40, 50), Ok(fetch(40))),
        (30, None, (40, 50), Err(PullStop::Overtaken(range(30, 40)))),
        (
            30,
            Some(3),
            (40, 50),
            Err(PullStop::Overtaken(range(30, 40))),
        ),
        (40, Some(3), (40, 50), Ok(fetch(40))),
        (
            60,
            Some(3),
            (40, 50),
            Err(PullStop::Truncated(range(50, 60))),
        ),
    ] {
        let mut pull = located(own, epoch);
        pull.out_of_range();
        assert_eq!(pull.step(), PullStep::Bound);
        let outcome = pull.bounded(Offset(start), Offset(end));
        assert_eq!(outcome.map(|()| pull.step()), expected, "{own}");
    }
}

#[test]
fn a_first_batch_may_begin_before_the_start() {
    let mut pull = located(0, None);
    pull.bounded(Offset(42), Offset(50)).unwrap();
    let records = batches(&[(40, 5, 1)]);
    assert_eq!(pull.fetched(&records, Offset(50), 0), Ok(0..records.len()));
    assert_eq!((pull.step(), pull.lag_records()), (fetch(45), Some(5)));
}

#[test]
fn known_batches_and_a_cut_one_are_left_out() {
    let known = batches(&[(8, 2, 3)]);
    let new = batches(&[(10, 2, 3), (15, 1, 4)]);
    let records = [&known[..], &new, &batches(&[(16, 3, 4)])[..70]].concat();
    let mut pull = fetching();
    let taken = pull.fetched(&records, Offset(19), 0).unwrap();
    assert_eq!((&records[taken], pull.step()), (&new[..], fetch(16)));
}

#[test]
fn a_new_leader_or_a_failure_makes_the_mirror_compare_again() {
    let mut pull = fetching();
    for stale in [4, 5] {
        pull.located(TOPIC, LeaderEpoch(stale)).unwrap();
        assert_eq!(pull.step(), fetch(10));
    }
    pull.located(TOPIC, LeaderEpoch(6)).unwrap();
    assert!(matches!(pull.step(), PullStep::Compare { .. }));
    let mut pull = fetching();
    pull.doubt();
    pull.located(TOPIC, LeaderEpoch(5)).unwrap();
    assert!(matches!(pull.step(), PullStep::Compare { .. }));
    let other = pull.located(TopicId([2; 16]), LeaderEpoch(0));
    assert_eq!(other, Err(PullStop::Recreated));
}

#[test]
fn a_gap_stops_a_mirror_that_was_away_for_longer_than_tombstones_stay() {
    for (kept_ms, now_ms, base, stops) in [
        (Some(60_000), 60_001, 12, true),
        (Some(60_000), 60_000, 12, false),
        (Some(60_000), 60_001, 10, false),
        (Some(100), 4_000, 12, false),
        (None, 60_001, 12, false),
    ] {
        let mut pull = fetching();
        pull.keep_tombstones(kept_ms);
        let outcome = pull.fetched(&batches(&[(base, 1, 3)]), Offset(20), now_ms);
        let expected = stops.then_some(PullStop::Compacted(Offset(10)));
        assert_eq!(outcome.err(), expected, "{kept_ms:?} {now_ms} {base}");
    }
}

#[test]
fn a_gap_among_old_records_stops_a_mirror_whose_source_has_another_leader() {
    // All records have the time 1,000.
    for (replicas_wait, is_in_transaction, epoch, now_ms, stops) in [
        (false, false, 6, 61_001, true),
        (false, false, 6, 61_000, false),
        (false, false, 5, 61_001, false),
        (true, false, 6, 61_001, false),
        (true, true, 6, 61_001, true),
    ] {
        let mut pull = fetching();
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_place(Offset(10), LeaderEpoch(3));
        builder.set_producer(ProducerId(7), ProducerEpoch(0), 0);
        if is_in_transaction {
            builder.set_transactional();
        }
        builder.push(&NewRecord {
            timestamp: 1_000,
            ..NewRecord::default()
        });
        pull.fetched(&builder.build(), Offset(20), now_ms).unwrap();
        pull.keep_tombstones(Some(60_000));
        pull.trust_replicas(replicas_wait);
        pull.located(TOPIC, LeaderEpoch(epoch)).unwrap();
        let outcome = pull.fetched(&batches(&[(12, 1, 3)]), Offset(20), now_ms);
        let expected = stops.then_some(PullStop::Compacted(Offset(11)));
        assert_eq!(outcome.err(), expected, "{replicas_wait} {epoch} {now_ms}");
    }
}

#[test]
fn the_lag_in_time_grows_while_the_source_is_silent() {
    let mut pull = fetching();
    pull.fetched(&batches(&[(10, 1, 3)]), Offset(20), 9_000)
        .unwrap();
    assert_eq!((pull.lag_records(), pull.lag_ms(9_000)), (Some(9), 8_000));
    pull.fetched(&batches(&[(11, 9, 3)]), Offset(20), 9_500)
        .unwrap();
    assert_eq!((pull.lag_records(), pull.lag_ms(10_000)), (Some(0), 0));
    assert_eq!(pull.lag_ms(69_500), 60_000);
}

#[test]
fn any_bytes_from_a_source_never_move_the_mirror_back() {
    mutated(&[batches(&[(8, 2, 3), (10, 2, 3), (15, 1, 4)])], |bytes| {
        let mut pull = fetching();
        if let Ok(taken) = pull.fetched(bytes, Offset(20), 0) {
            assert!(Batches::new(&bytes[taken]).all(|batch| batch.is_ok()));
        }
        assert!(pull.position().end >= Offset(10));
    });
}

#[test]
fn an_empty_mirror_that_is_overtaken_stops() {
    let mut running = located(0, None);
    let mut restarted = located(0, None);
    running.bounded(Offset(0), Offset(0)).unwrap();
    restarted.begin_at_zero();
    for mut pull in [running, restarted] {
        assert_eq!(
            pull.bounded(Offset(80), Offset(100)),
            Err(PullStop::Overtaken(Offset(0)..Offset(80)))
        );
    }
}
