//! Tables of events and their outcomes.

use super::FetchAction::{AppendFirst, Ignore, KeepCommitted, Recopy, Truncate};
use super::Truncation::{Fully, To};
use super::TruncationCause as Cause;
use super::*;

/// The log has offsets 10 to 49, and the leader's begins at 5.
const LOG: ReplicaLog = ReplicaLog {
    start: Offset(10),
    high_watermark: Offset(40),
    end: Offset(50),
    is_compacted: true,
    is_complete: false,
    has_freed: false,
};
const CONTINUED: SentBatches = sent(50, 50, 5);
const ANEW: Truncation = Fully(Offset(5));

const fn sent(from: i64, base: i64, leader_start: i64) -> SentBatches {
    SentBatches {
        from: Offset(from),
        base: Offset(base),
        leader_start: Offset(leader_start),
    }
}

fn others(holders: usize, kept_from: Option<i64>) -> OtherCopies {
    let assigned = 3;
    OtherCopies {
        proof: Proof::Replicas { holders, assigned },
        tombstones_kept_from: kept_from.map(Offset),
    }
}

fn comparing(history: fn(&mut ReplicaLife)) -> ReplicaLife {
    let mut life = ReplicaLife::new(false);
    history(&mut life);
    life.assign(AssignedRole::Follower);
    life.go_to(FetchStep::Comparing);
    life
}

fn found_at_start(_: &mut ReplicaLife) {}

fn began_empty(life: &mut ReplicaLife) {
    let empty = ReplicaLog {
        start: Offset(0),
        high_watermark: Offset(0),
        end: Offset(0),
        ..LOG
    };
    life.assign(AssignedRole::Follower);
    life.go_to(FetchStep::Comparing);
    let action = life.on_first_batches(&empty, others(2, Some(90)), sent(0, 0, 0), || false);
    assert_eq!(action, AppendFirst);
}

fn began_under_another_leader(life: &mut ReplicaLife) {
    began_empty(life);
    life.note_other_leader();
}

fn was_in_sync(life: &mut ReplicaLife) {
    began_empty(life);
    life.note_in_sync();
    life.note_other_leader();
}

fn was_restored(life: &mut ReplicaLife) {
    life.note_hole(HOLE_AT_THE_END);
}

fn was_repaired(life: &mut ReplicaLife) {
    life.note_hole(Offset(30));
}

fn came_back(life: &mut ReplicaLife) {
    life.leave();
    life.rejoin(true);
}

#[test]
fn a_log_goes_on_only_if_its_leader_has_each_tombstone_that_it_needs() {
    type History = fn(&mut ReplicaLife);
    let rows: [(History, Option<i64>, bool); 12] = [
        (found_at_start, Some(50), true),
        (found_at_start, Some(51), false),
        (found_at_start, None, true),
        (began_empty, Some(90), true),
        (began_empty, None, true),
        (began_under_another_leader, Some(50), true),
        (began_under_another_leader, Some(90), false),
        (began_under_another_leader, None, false),
        (was_in_sync, None, true),
        (was_restored, Some(50), true),
        (was_restored, Some(90), false),
        (was_restored, None, false),
    ];
    for (row, (history, kept_from, goes_on)) in rows.into_iter().enumerate() {
        let answer = |has_every_record| {
            let others = others(2, kept_from);
            comparing(history).on_first_batches(&LOG, others, CONTINUED, || has_every_record)
        };
        let expected = if goes_on {
            AppendFirst
        } else {
            Truncate(ANEW, Cause::MissedTombstones)
        };
        assert_eq!(answer(false), expected, "row {row}");
        assert_eq!(answer(true), AppendFirst, "row {row}");
    }
}

#[test]
fn a_replica_in_the_isr_may_have_gone_back_in_time_until_it_is_proven() {
    let complete = ReplicaLog {
        is_complete: true,
        ..LOG
    };
    let answer = |history| {
        comparing(history).on_first_batches(&complete, others(1, Some(90)), CONTINUED, || false)
    };
    assert_eq!(
        answer(found_at_start),
        Recopy(ANEW, Cause::MissedTombstones)
    );
    assert_eq!(answer(ReplicaLife::prove), AppendFirst);
}

#[test]
fn a_defect_costs_records_at_once_only_with_proof() {
    type History = fn(&mut ReplicaLife);
    let plain = ReplicaLog {
        is_compacted: false,
        ..LOG
    };
    let rows: [(History, ReplicaLog, Truncation, Cause); 5] = [
        (was_repaired, plain, To(Offset(30)), Cause::Hole),
        (was_repaired, LOG, ANEW, Cause::Hole),
        (came_back, plain, ANEW, Cause::Outdated),
        (came_back, LOG, ANEW, Cause::Outdated),
        (was_restored, LOG, ANEW, Cause::MissedTombstones),
    ];
    for (history, log, truncation, cause) in rows {
        let answer = |log, holders| {
            comparing(history).on_first_batches(&log, others(holders, None), CONTINUED, || false)
        };
        assert_eq!(answer(log, 2), Truncate(truncation, cause));
        assert_eq!(answer(log, 1), Recopy(truncation, cause));
        let is_complete = true;
        assert_eq!(answer(ReplicaLog { is_complete, ..log }, 1), AppendFirst);
    }
}

#[test]
fn batches_that_do_not_continue_the_log_are_not_appended() {
    for (sent, expected) in [
        (
            sent(60, 58, 60),
            Truncate(Fully(Offset(58)), Cause::DeletedByLeader),
        ),
        (
            sent(50, 48, 5),
            Truncate(To(Offset(48)), Cause::EndsWithinBatch),
        ),
        (sent(45, 45, 5), Ignore),
    ] {
        let mut life = comparing(found_at_start);
        let action = life.on_first_batches(&LOG, others(1, None), sent, || true);
        assert_eq!(action, expected);
    }
}

#[test]
fn a_divergence_keeps_committed_records_and_what_compaction_may_have_replaced() {
    let diverged = Truncate(To(Offset(45)), Cause::Diverged);
    let anew = Recopy(Fully(Offset(0)), Cause::DivergedAfterCompaction);
    let unknown_to_leader = Recopy(Fully(Offset(0)), Cause::Diverged);
    for (lacks_from, kept_until, compacted_until, is_compacted, expected) in [
        (45, 40, 40, true, diverged),
        (39, 40, 40, true, KeepCommitted),
        (45, 0, 50, true, anew),
        (45, 0, 50, false, diverged),
        (LOG.start.0, 0, 0, true, unknown_to_leader),
    ] {
        let divergence = Divergence {
            truncation: To(Offset(45)),
            lacks_from: Offset(lacks_from),
            kept_until: Offset(kept_until),
            compacted_until: Offset(compacted_until),
        };
        let log = ReplicaLog {
            is_compacted,
            ..LOG
        };
        let action = comparing(found_at_start).on_divergence(&log, others(1, None), divergence);
        assert_eq!(action, expected, "{divergence:?}");
    }
}

fn recopying(log: &ReplicaLog) -> ReplicaLife {
    let mut life = comparing(was_repaired);
    life.on_first_batches(log, others(1, None), CONTINUED, || false);
    life.go_to(FetchStep::Comparing);
    life
}

#[test]
fn a_second_log_begins_where_the_first_stops_being_good() {
    let plain = ReplicaLog {
        is_compacted: false,
        ..LOG
    };
    for (log, sent, replaced) in [
        (plain, sent(30, 28, 5), Some(To(Offset(28)))),
        (plain, sent(35, 35, 35), Some(Fully(Offset(35)))),
        (LOG, sent(5, 4, 5), Some(Fully(Offset(4)))),
        // These were meant for the first log.
        (plain, sent(55, 55, 5), None),
        (LOG, sent(55, 55, 5), None),
    ] {
        let mut life = recopying(&log);
        let is_taken = life.on_recopied_batches(None, sent) == FetchAction::Append;
        assert_eq!(
            is_taken.then(|| life.finish_recopy(LOG.start)),
            replaced,
            "{sent:?}"
        );
    }
}

#[test]
fn a_log_that_the_store_continues_copies_only_its_local_records_again() {
    let freed = ReplicaLog {
        is_compacted: false,
        has_freed: true,
        ..LOG
    };
    let mut life = comparing(came_back);
    let action = life.on_first_batches(&freed, others(1, None), CONTINUED, || false);
    assert_eq!(action, Recopy(To(freed.start), Cause::Outdated));
    life.go_to(FetchStep::Comparing);
    life.on_recopied_batches(None, sent(10, 10, 5));
    assert_eq!(life.finish_recopy(freed.start), To(freed.start));
    assert!(!life.has_defect(&freed));
}

#[test]
fn a_defect_lasts_until_the_second_log_has_replaced_the_first() {
    let mut life = recopying(&LOG);
    life.on_recopied_batches(None, sent(5, 5, 5));
    let gap = life.on_recopied_batches(Some(Offset(20)), sent(25, 25, 5));
    assert_eq!(gap, FetchAction::BackOff);
    let mut interrupted = life.clone();
    interrupted.assign(AssignedRole::Follower);
    assert!(interrupted.has_defect(&LOG));
    life.finish_recopy(LOG.start);
    life.assign(AssignedRole::Leader);
    assert!(life.is_truncating() && life.has_defect(&LOG));
    life.note_truncated(Offset(5)..Offset(5));
    life.end_truncation(AssignedRole::Leader);
    assert_eq!(life.state(), ReplicaState::Leader);
    assert!(!life.has_defect(&LOG));
}

#[test]
#[should_panic(expected = "has Offset(10)..Offset(31)")]
fn a_truncation_that_leaves_too_much_is_a_bug() {
    let mut life = comparing(found_at_start);
    life.begin_truncation(To(Offset(30)));
    life.note_truncated(Offset(10)..Offset(31));
}

#[test]
#[should_panic(expected = "was_truncating: true")]
fn a_replica_that_left_during_a_truncation_cannot_rejoin() {
    let mut life = comparing(found_at_start);
    life.begin_truncation(ANEW);
    came_back(&mut life);
}
