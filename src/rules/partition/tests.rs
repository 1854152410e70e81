use streambus_proto::ids::ProducerEpoch;
use streambus_proto::records::{ControlKind, Decision, EndTransactionMarker};

use super::producers::TransactionEnd;
use super::*;

const BYTES_MAX: usize = 1_000;

pub(super) fn plain(record_count: i32) -> BatchFacts {
    BatchFacts {
        size_bytes: 100,
        record_count,
        producer: None,
    }
}

/// One record of an idempotent producer.
pub(super) fn idempotent(id: i64, epoch: i16, base_sequence: i32) -> BatchFacts {
    let producer = ProducerBatch {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch),
        base_sequence: Some(base_sequence),
        record_count: 1,
        max_timestamp_ms: 0,
        transactional: false,
    };
    BatchFacts {
        producer: Some(producer),
        ..plain(1)
    }
}

/// One record of a transaction.
fn transactional(id: i64, epoch: i16, base_sequence: i32) -> BatchFacts {
    let mut batch = idempotent(id, epoch, base_sequence);
    batch.producer.as_mut().unwrap().transactional = true;
    batch
}

pub(super) fn empty() -> Partition {
    Partition::new(LeaderEpoch(0), Offset(0), Offset(0), Producers::default())
}

fn at(offset: i64) -> Admission {
    Admission::Append {
        base_offset: Offset(offset),
    }
}

fn append(partition: &mut Partition, batch: &BatchFacts) -> Admission {
    let admission = partition.admit(batch, BYTES_MAX);
    if let Admission::Append { base_offset } = admission {
        partition.appended(batch, base_offset, 0);
    }
    admission
}

/// Appends a batch for which the coordinator answers at once.
fn append_verified(partition: &mut Partition, batch: &BatchFacts) -> Admission {
    let Admission::VerifyFirst(asked) = partition.admit(batch, BYTES_MAX) else {
        panic!("nothing to verify");
    };
    let verified = Verification {
        asked,
        epoch_is_new: false,
    };
    let admission = partition.admit_verified(batch, BYTES_MAX, verified);
    if let Admission::Append { base_offset } = admission {
        partition.appended(batch, base_offset, 0);
    }
    admission
}

fn commit_all(partition: &mut Partition) {
    let end = partition.log_end();
    partition.durable(end);
    partition.advance_high_watermark(end);
}

/// A marker of a coordinator of epoch 5. `decision` is the offset of its decision.
fn marker(id: i64, epoch: i16, kind: ControlKind, decision: i64) -> TransactionEnd {
    TransactionEnd {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch),
        marker: EndTransactionMarker {
            kind,
            coordinator_epoch: 5,
            decision: Some(Decision {
                epoch: LeaderEpoch(5),
                offset: Offset(decision),
            }),
        },
        timestamp_ms: 0,
    }
}

/// Ends a transaction of a producer that keeps its epoch.
fn end(partition: &mut Partition, end: &TransactionEnd) -> MarkerAdmission {
    let admission = partition.admit_marker(end, Some(partition.leader_epoch()), false);
    if let MarkerAdmission::Append { offset } = admission {
        partition.marker_appended(end, offset, 0);
    }
    admission
}

#[test]
fn offsets_are_dense_and_invisible_until_committed() {
    // Proves the append rule: offsets are consecutive, only records that every replica has are
    // visible, and the node's own durable offset is tracked separately.
    let mut partition = empty();
    assert_eq!(append(&mut partition, &plain(3)), at(0));
    assert_eq!(append(&mut partition, &plain(2)), at(3));
    let positions = |partition: &Partition| {
        let Partition {
            high_watermark,
            durable_end,
            log_end,
            ..
        } = partition;
        (high_watermark.0, durable_end.0, log_end.0)
    };
    assert_eq!(positions(&partition), (0, 0, 5));
    partition.durable(Offset(5));
    assert_eq!(positions(&partition), (0, 5, 5));
    assert!(partition.advance_high_watermark(Offset(3)));
    partition.durable(Offset(4));
    assert!(!partition.advance_high_watermark(Offset(2)));
    assert_eq!(
        positions(&partition),
        (3, 5, 5),
        "older reports move nothing"
    );
}

#[test]
fn an_empty_log_begins_with_any_batch_of_a_producer() {
    // Proves that a producer goes on where it was when its topic was deleted and created again, and
    // that from then on its batches come in order.
    let mut partition = empty();
    let behind = Admission::OutOfOrderSequence { expected: 8 };
    assert_eq!(append(&mut partition, &idempotent(1, 0, 7)), at(0));
    assert_eq!(append(&mut partition, &idempotent(1, 0, 9)), behind);
    assert_eq!(append(&mut partition, &idempotent(1, 0, 8)), at(1));
    assert_eq!(append(&mut partition, &idempotent(2, 0, 0)), at(2));
}

#[test]
fn reads_stay_between_log_start_and_log_end() {
    // Proves the bounds of a read at both ends, and that a read is empty where nothing is committed
    // yet.
    let mut partition = empty();
    append(&mut partition, &plain(10));
    partition.durable(Offset(9));
    partition.advance_high_watermark(Offset(8));
    assert_eq!(partition.advance_log_start(Offset(9)), Err(OutOfRange));
    assert_eq!(partition.advance_log_start(Offset(4)), Ok(true));
    assert_eq!(partition.advance_log_start(Offset(2)), Ok(false));
    let table = [
        (3, Err(OutOfRange)),
        (4, Ok(8)),
        (8, Ok(8)),
        (9, Ok(9)),
        (10, Ok(10)),
        (11, Err(OutOfRange)),
    ];
    for (from, until) in table {
        let read = partition.readable_until(Offset(from), Isolation::ReadUncommitted);
        assert_eq!(read, until.map(Offset), "from {from}");
    }
}

#[test]
fn refused_batches_leave_no_trace() {
    // Proves that size, sequence and epoch refusals change nothing, and that a retry is recognized
    // after them.
    let mut partition = empty();
    append(&mut partition, &idempotent(1, 1, 0));
    let big = BatchFacts {
        size_bytes: BYTES_MAX + 1,
        ..plain(1)
    };
    let table = [
        (big, Admission::TooLarge),
        (
            idempotent(1, 1, 2),
            Admission::OutOfOrderSequence { expected: 1 },
        ),
        (idempotent(1, 0, 1), Admission::FencedProducer),
        (
            idempotent(1, 1, 0),
            Admission::Duplicate {
                base_offset: Offset(0),
                end_offset: Offset(1),
            },
        ),
    ];
    for (batch, expected) in table {
        assert_eq!(append(&mut partition, &batch), expected);
        assert_eq!(partition.log_end(), Offset(1));
    }
}

#[test]
fn a_transaction_begins_with_a_verified_batch() {
    // Proves KIP-890: only the first batch of a transaction is verified, its retry is not, and no
    // non-transactional batch of the producer is accepted in between.
    let mut partition = empty();
    let first = transactional(1, 0, 0);
    assert!(matches!(
        partition.admit(&first, BYTES_MAX),
        Admission::VerifyFirst(_)
    ));
    assert_eq!(append_verified(&mut partition, &first), at(0));
    assert_eq!(append(&mut partition, &transactional(1, 0, 1)), at(1));
    let retried = Admission::Duplicate {
        base_offset: Offset(0),
        end_offset: Offset(1),
    };
    assert_eq!(append(&mut partition, &first), retried);
    let outside = idempotent(1, 0, 2);
    assert_eq!(
        append(&mut partition, &outside),
        Admission::OutsideTransaction
    );
    end(&mut partition, &marker(1, 0, ControlKind::Commit, 70));
    let repeated = append(&mut partition, &first);
    assert!(matches!(repeated, Admission::DuplicateOfEnded { .. }));
    assert_eq!(append(&mut partition, &outside), at(3));
}

#[test]
fn what_was_verified_counts_for_one_transaction() {
    // Proves that an answer of the coordinator that arrives after the transaction's end begins no
    // transaction that nobody would end: whether the partition remembers the marker, or has
    // forgotten the producer, or was led elsewhere since.
    type Meanwhile = fn(&mut Partition);
    let ended: Meanwhile = |partition| {
        end(partition, &marker(1, 0, ControlKind::Abort, 70));
    };
    let forgotten: Meanwhile = |partition| {
        end(partition, &marker(1, 0, ControlKind::Abort, 70));
        let forgotten = partition.forget_producer(ProducerId(1), i64::MAX, 0);
        assert_eq!(forgotten, ForgetOutcome::Now);
    };
    let led_again: Meanwhile = |partition| partition.begin_epoch(LeaderEpoch(2));
    let nothing: Meanwhile = |partition| {
        end(partition, &marker(2, 0, ControlKind::Abort, 70));
    };
    for (meanwhile, holds) in [
        (ended, false),
        (forgotten, false),
        (led_again, false),
        (nothing, true),
    ] {
        let mut partition = empty();
        append(&mut partition, &plain(5));
        let batch = transactional(1, 0, 0);
        let Admission::VerifyFirst(asked) = partition.admit(&batch, BYTES_MAX) else {
            panic!("nothing to verify");
        };
        meanwhile(&mut partition);
        let verified = Verification {
            asked,
            epoch_is_new: false,
        };
        let admission = partition.admit_verified(&batch, BYTES_MAX, verified);
        assert_eq!(matches!(admission, Admission::Append { .. }), holds);
        assert_eq!(matches!(admission, Admission::VerifyFirst(_)), !holds);
    }
}

#[test]
fn a_later_batch_does_not_begin_a_transaction() {
    // Proves that a later batch can't overtake a first batch that the coordinator did not verify.
    // If each transaction has a new epoch, the sequence ensures this. Otherwise the partition
    // remembers the refused batch.
    let verify = |partition: &Partition, batch: &BatchFacts, epoch_is_new| {
        let admission = partition.admit(batch, BYTES_MAX);
        let Admission::VerifyFirst(asked) = admission else {
            return admission;
        };
        let verified = Verification {
            asked,
            epoch_is_new,
        };
        partition.admit_verified(batch, BYTES_MAX, verified)
    };
    let mut partition = empty();
    let first = transactional(1, 0, 0);
    let later = transactional(1, 0, 1);
    let early = Admission::OutOfOrderSequence { expected: 0 };
    assert_eq!(verify(&partition, &later, true), early);
    assert_eq!(verify(&partition, &later, false), at(0), "it may go on");
    partition.refused(&first, 0);
    assert_eq!(verify(&partition, &later, false), early);
    assert_eq!(verify(&partition, &first, false), at(0));
}

#[test]
fn offsets_of_a_group_have_no_sequence() {
    // Proves that a group coordinator's transactional batches are checked by their producer epoch
    // alone.
    let offsets = |epoch| {
        let mut batch = transactional(1, epoch, 0);
        batch.producer.as_mut().unwrap().base_sequence = None;
        batch
    };
    let mut partition = empty();
    assert_eq!(append_verified(&mut partition, &offsets(1)), at(0));
    assert_eq!(append(&mut partition, &offsets(1)), at(1));
    assert_eq!(
        append(&mut partition, &offsets(0)),
        Admission::FencedProducer
    );
}

#[test]
fn open_transactions_hold_readers_of_committed_records_back() {
    // Proves the last stable offset over two transactions that overlap: it passes neither, and a
    // marker only once that is committed itself.
    let mut partition = empty();
    let stable = |partition: &Partition| partition.last_stable_offset().0;
    append(&mut partition, &plain(2));
    append_verified(&mut partition, &transactional(1, 0, 0));
    append_verified(&mut partition, &transactional(2, 0, 0));
    assert_eq!(stable(&partition), 0, "nothing is committed");
    commit_all(&mut partition);
    assert_eq!((stable(&partition), partition.high_watermark().0), (2, 4));
    end(&mut partition, &marker(1, 0, ControlKind::Commit, 70));
    assert_eq!(stable(&partition), 2, "the marker may be lost");
    commit_all(&mut partition);
    assert_eq!(stable(&partition), 3);
    let read = partition.readable_until(Offset(0), Isolation::ReadCommitted);
    assert_eq!(read, Ok(Offset(3)));
    end(&mut partition, &marker(2, 0, ControlKind::Commit, 71));
    append(&mut partition, &plain(1));
    commit_all(&mut partition);
    assert_eq!(stable(&partition), 7);
}

#[test]
fn a_transaction_before_the_log_start_holds_nobody_back() {
    // Proves that deleting records past an open transaction moves the last stable offset with the
    // log start.
    let mut partition = empty();
    append_verified(&mut partition, &transactional(1, 0, 0));
    append(&mut partition, &plain(9));
    commit_all(&mut partition);
    assert_eq!(partition.last_stable_offset(), Offset(0));
    assert_eq!(partition.advance_log_start(Offset(6)), Ok(true));
    assert_eq!(partition.last_stable_offset(), Offset(6));
    end(&mut partition, &marker(1, 0, ControlKind::Commit, 70));
    commit_all(&mut partition);
    assert_eq!(partition.last_stable_offset(), Offset(11));
}

#[test]
fn markers_are_judged_by_the_table() {
    // Proves who may end a transaction: (marker, the leader epoch it was sent to, whether its epoch
    // is new, verdict) for producer 1, whose transaction of epoch 4 is open after one that decision
    // 70 ended, and producer 2, which is unknown.
    let mut partition = Partition::new(LeaderEpoch(3), Offset(0), Offset(0), Producers::default());
    append_verified(&mut partition, &transactional(1, 4, 0));
    end(&mut partition, &marker(1, 4, ControlKind::Commit, 70));
    append_verified(&mut partition, &transactional(1, 4, 1));
    let append = MarkerAdmission::Append { offset: Offset(3) };
    let done = MarkerAdmission::Done { end: Offset(2) };
    let refuse = MarkerAdmission::Refuse;
    let other_leader = refuse(MarkerRefusal::OtherLeaderEpoch {
        current: LeaderEpoch(3),
    });
    let late = refuse(MarkerRefusal::FencedProducer {
        current: ProducerEpoch(4),
    });
    let old_coordinator = refuse(MarkerRefusal::FencedCoordinator { current: 5 });
    let commit = |epoch, decision| marker(1, epoch, ControlKind::Commit, decision);
    let sent_by = |coordinator_epoch| {
        let mut end = commit(4, 71);
        end.marker.coordinator_epoch = coordinator_epoch;
        end
    };
    let of_operator = |id, epoch, kind| {
        let mut end = marker(id, epoch, kind, 0);
        end.marker.decision = None;
        end
    };
    let table = [
        (commit(4, 71), Some(3), false, append),
        (commit(5, 71), Some(3), true, append),
        (commit(4, 71), Some(2), false, other_leader),
        (commit(4, 71), Some(4), false, other_leader),
        (sent_by(6), Some(3), false, append),
        (sent_by(4), Some(3), false, old_coordinator),
        (commit(4, 70), Some(3), false, done),
        (commit(4, 69), Some(3), false, done),
        (commit(3, 71), Some(3), false, late),
        (commit(4, 71), Some(3), true, late),
        (marker(2, 4, ControlKind::Abort, 1), Some(3), true, append),
        (of_operator(1, 4, ControlKind::Abort), None, false, append),
        (of_operator(1, 5, ControlKind::Abort), None, false, late),
        (
            of_operator(2, 5, ControlKind::Abort),
            None,
            false,
            MarkerAdmission::Done { end: Offset(0) },
        ),
        (
            of_operator(1, 4, ControlKind::Commit),
            None,
            false,
            refuse(MarkerRefusal::Undecided),
        ),
    ];
    for (step, (end, leader_epoch, epoch_is_new, expected)) in table.into_iter().enumerate() {
        let admission = partition.admit_marker(&end, leader_epoch.map(LeaderEpoch), epoch_is_new);
        assert_eq!(admission, expected, "step {step}");
    }
}

#[test]
fn a_refused_batch_fences_nobody() {
    // Proves that a refused batch, which anyone may have sent, blocks neither the producer that the
    // coordinator knows nor the marker that ends its transaction.
    let mut partition = empty();
    partition.refused(&transactional(1, 9, 3), 0);
    let append = MarkerAdmission::Append { offset: Offset(0) };
    let commit = marker(1, 5, ControlKind::Commit, 70);
    assert_eq!(partition.admit_marker(&commit, None, true), append);
    assert_eq!(
        append_verified(&mut partition, &transactional(1, 4, 0)),
        at(0)
    );
    let older = partition.admit(&transactional(1, 3, 0), usize::MAX);
    assert_eq!(older, Admission::FencedProducer);
}

#[test]
fn a_sequence_of_an_ended_transaction_is_no_plain_retry() {
    let mut partition = empty();
    let first = transactional(1, 0, 0);
    append_verified(&mut partition, &first);
    let base_offset = Offset(0);
    let end_offset = Offset(1);
    assert!(matches!(
        append(&mut partition, &first),
        Admission::Duplicate { .. }
    ));
    end(&mut partition, &marker(1, 0, ControlKind::Abort, 70));
    let repeated = Admission::DuplicateOfEnded {
        base_offset,
        end_offset,
    };
    assert_eq!(append(&mut partition, &first), repeated);
    let mut longer = first;
    (
        longer.record_count,
        longer.producer.as_mut().unwrap().record_count,
    ) = (2, 2);
    assert_eq!(
        append_verified(&mut partition, &longer),
        Admission::ReusedSequence
    );
    // The client aborts, and begins a new epoch.
    assert_eq!(
        append_verified(&mut partition, &transactional(1, 1, 0)),
        at(2)
    );
}

#[test]
fn a_marker_that_comes_twice_ends_one_transaction() {
    // Proves that a late copy leaves the next transaction of a producer open that keeps its epoch,
    // also after an operator ended one with a wrong coordinator epoch, and after a restart.
    let mut partition = empty();
    let decided = marker(1, 0, ControlKind::Commit, 70);
    append_verified(&mut partition, &transactional(1, 0, 0));
    assert!(matches!(
        end(&mut partition, &decided),
        MarkerAdmission::Append { .. }
    ));
    let mut by_operator = marker(1, 0, ControlKind::Abort, 0);
    by_operator.marker.decision = None;
    by_operator.marker.coordinator_epoch = i32::MAX;
    append_verified(&mut partition, &transactional(1, 0, 1));
    end(&mut partition, &by_operator);
    append_verified(&mut partition, &transactional(1, 0, 2));
    let log_end = partition.log_end();
    assert!(matches!(
        end(&mut partition, &decided),
        MarkerAdmission::Done { .. }
    ));
    let saved = Producers::decode(&partition.producers().encode()).unwrap();
    let mut restarted = Partition::new(LeaderEpoch(0), Offset(0), log_end, saved);
    assert!(matches!(
        end(&mut restarted, &decided),
        MarkerAdmission::Done { .. }
    ));
    let open = |partition: &Partition| partition.producers().views()[0].transaction_start;
    assert_eq!(
        (open(&partition), open(&restarted)),
        (Some(Offset(4)), Some(Offset(4)))
    );
}

#[test]
fn an_epoch_begins_with_its_marker() {
    // Proves that with a new epoch for each transaction nothing of the ended one comes late, and
    // that the next one begins with sequence 0.
    let mut partition = empty();
    append_verified(&mut partition, &transactional(1, 6, 0));
    let ended = marker(1, 7, ControlKind::Commit, 70);
    let MarkerAdmission::Append { offset } = partition.admit_marker(&ended, None, true) else {
        panic!("a sound marker");
    };
    partition.marker_appended(&ended, offset, 0);
    let late = partition.admit(&transactional(1, 6, 1), BYTES_MAX);
    assert_eq!(late, Admission::FencedProducer);
    let skipping = append_verified(&mut partition, &transactional(1, 7, 1));
    assert_eq!(skipping, Admission::OutOfOrderSequence { expected: 0 });
    assert_eq!(
        append_verified(&mut partition, &transactional(1, 7, 0)),
        at(2)
    );
}

#[test]
fn a_hanging_transaction_is_not_committed_with_the_next() {
    // Proves that a transaction whose marker was lost with a leader absorbs no batch of a later
    // transaction.
    let mut partition = empty();
    append_verified(&mut partition, &transactional(1, 0, 0));
    let hanging = Admission::HangingTransaction { start: Offset(0) };
    assert_eq!(
        append_verified(&mut partition, &transactional(1, 1, 0)),
        hanging
    );
}

#[test]
fn readers_learn_of_the_aborted_transactions_in_their_range() {
    // Proves which aborted transactions a fetch has to name: (from, until, their producers). In the
    // log are records of 1, 2 and 3 at 0, 1 and 2, and the ends of 2 at 3 (aborted), 1 at 4
    // (aborted), 3 at 5 (committed), then a record of 4 at 6 and its end at 7 (aborted).
    let mut partition = empty();
    for id in 1..=3 {
        append_verified(&mut partition, &transactional(id, 0, 0));
    }
    end(&mut partition, &marker(2, 0, ControlKind::Abort, 70));
    end(&mut partition, &marker(1, 0, ControlKind::Abort, 71));
    end(&mut partition, &marker(3, 0, ControlKind::Commit, 72));
    append_verified(&mut partition, &transactional(4, 0, 0));
    end(&mut partition, &marker(4, 0, ControlKind::Abort, 73));
    commit_all(&mut partition);
    let aborted = |partition: &Partition, from, until| {
        let found = partition.aborted_since_snapshot(Offset(from), Offset(until));
        found.map(|one| one.producer_id.0).collect::<Vec<_>>()
    };
    let table: [(i64, i64, &[i64]); 6] = [
        (0, 1, &[1]),
        (0, 8, &[2, 1, 4]),
        (2, 6, &[2, 1]),
        (4, 8, &[1, 4]),
        (5, 6, &[]),
        (6, 7, &[4]),
    ];
    for (from, until, expected) in table {
        assert_eq!(
            aborted(&partition, from, until),
            expected,
            "{from}..{until}"
        );
    }
    partition.aborted_are_stored(Offset(4));
    assert_eq!(aborted(&partition, 0, 8), [1, 4]);
    partition.advance_log_start(Offset(5)).unwrap();
    assert_eq!(aborted(&partition, 0, 8), [4]);
}
