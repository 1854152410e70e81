//! Tables of histories for the checker of transactions.

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId};
use streambus_proto::records::Decision;
use streambus_tests::checkers::Rule::{
    AbortedRead, Duplicate, ExactlyOnce, Garbage, LostCommit, LostWrite, MarkerTwice, OneOutcome,
    PendingOffset, Phantom, ProducerOrder, Undecided,
};
use streambus_tests::checkers::transactions::check;
use streambus_tests::history::{
    History, Log, Marker, Pass, ProgressRead, Read, ReadValue, Topic, Transaction, TransactionEnd,
    Value,
};

use super::{Case, LOG, PASS, ms, run_on};

const OTHER: Log = Log {
    partition: 1,
    ..LOG
};
/// A reader that works while transactions are open.
const READER: u32 = 5;

fn read(reader: u32, log: Log, offset: i64, producer: u32, sequence: u32) -> Read {
    Read {
        reader,
        log,
        offset: Offset(offset),
        seen: ReadValue::Value(Value { producer, sequence }),
        leader_epoch: LeaderEpoch(0),
        at: ms(if reader == PASS { 1_000 } else { 100 }),
        repositioned: offset == 0,
    }
}

fn progress(invoked: u64, next: u32, stable: bool) -> ProgressRead {
    ProgressRead {
        id: 1,
        next,
        stable,
        invoked: ms(invoked),
        completed: ms(invoked + 1),
    }
}

/// One id with three transactions of two items, one for each log. The first is committed, the
/// second aborted, and the response to the commit of the third was lost.
fn sound() -> History {
    let transaction = |first, commit_invoked, end| Transaction {
        id: 1,
        first,
        items: vec![LOG, OTHER],
        commit_invoked,
        end,
    };
    let topic = Topic {
        delete_retention: None,
        name: "t".to_owned(),
        partitions: 2,
        retention: false,
        compacted: false,
        may_leave_tier: false,
        may_have_one_copy: false,
        delete_invoked: None,
    };
    let reads = |reader| {
        [LOG, OTHER]
            .into_iter()
            .zip([0, 1])
            .flat_map(move |(log, place)| {
                let second = read(reader, log, 4, 2, 2 + place);
                [read(reader, log, 0, 0, place), second]
            })
    };
    let pass = |log| Pass {
        log,
        reader: PASS,
        log_start: Offset(0),
        high_watermark: Offset(6),
    };
    let marker = |log, offset, of| Marker {
        log,
        offset: Offset(offset),
        producer_id: ProducerId(7),
        decision: Some(Decision {
            epoch: LeaderEpoch(0),
            offset: Offset(of),
        }),
    };
    History {
        transactions: vec![
            transaction(0, Some(ms(20)), Some((ms(30), TransactionEnd::Committed))),
            transaction(2, None, Some((ms(50), TransactionEnd::Aborted))),
            transaction(2, Some(ms(70)), None),
        ],
        reads: reads(READER).chain(reads(PASS)).collect(),
        markers: vec![
            marker(LOG, 1, 10),
            marker(OTHER, 1, 10),
            marker(LOG, 1, 10),
            marker(LOG, 3, 20),
        ],
        progress: vec![
            progress(25, 0, false),
            progress(40, 2, true),
            progress(2_000, 4, true),
        ],
        passes: vec![pass(LOG), pass(OTHER)],
        topics: [(LOG.topic, topic)].into(),
        ..History::default()
    }
}

/// Removes all reads of a transaction's records from these logs.
fn gone(history: &mut History, number: u32, from: &[Log]) {
    history.reads.retain(|read| {
        let ReadValue::Value(value) = read.seen else {
            return true;
        };
        value.producer != number || !from.contains(&read.log)
    });
}

#[test]
fn a_transaction_has_one_outcome_and_is_seen_once_it_is_decided() {
    // Proves the rules about all logs together, and about what readers saw before the last pass.
    let cases: &[Case] = &[
        (
            "half of a committed transaction is missing",
            |history| gone(history, 0, &[OTHER]),
            &[LostWrite, ExactlyOnce],
        ),
        (
            "half of one with an unknown end is missing",
            |history| gone(history, 2, &[OTHER]),
            &[OneOutcome, ExactlyOnce],
        ),
        (
            "all of one with an unknown end is missing",
            |history| {
                gone(history, 2, &[LOG, OTHER]);
                history.progress.push(progress(3_000, 2, true));
            },
            &[],
        ),
        (
            "an aborted record is read",
            |history| history.reads.push(read(PASS, LOG, 5, 1, 2)),
            &[AbortedRead],
        ),
        (
            "a refused commit is read",
            |history| {
                history.transactions[2].end = Some((ms(80), TransactionEnd::Aborted));
                history.progress.pop();
            },
            &[AbortedRead, ExactlyOnce],
        ),
        (
            "a record is read before its commit",
            |history| history.transactions[2].commit_invoked = Some(ms(110)),
            &[Undecided],
        ),
        (
            "a reader passes what is committed later",
            |history| history.reads[0].repositioned = false,
            &[],
        ),
        (
            "a record is there twice, and a reader skipped the second",
            |history| history.reads.push(read(PASS, LOG, 2, 0, 0)),
            &[Duplicate, ProducerOrder, Undecided],
        ),
        (
            "a record of a transaction that never wrote there",
            |history| history.transactions[0].items = vec![LOG, LOG],
            &[Phantom],
        ),
        (
            "bytes that nobody wrote",
            |history| history.reads[0].seen = ReadValue::Garbage,
            &[Garbage],
        ),
        (
            "a decision has two markers in a log",
            |history| history.markers[2].offset = Offset(7),
            &[MarkerTwice],
        ),
        (
            "two coordinators give their decisions the same number",
            |history| {
                history.markers[2].offset = Offset(7);
                history.markers[2].producer_id = ProducerId(8);
            },
            &[],
        ),
    ];
    run_on(sound, check, cases);
}

#[test]
fn a_committed_offset_moves_with_its_transaction() {
    // Proves the rules about committed offsets, while transactions are open and at the end.
    let cases: &[Case] = &[
        (
            "an offset of an open transaction",
            |history| history.progress[0].next = 2,
            &[],
        ),
        (
            "an offset before anybody asked for its commit",
            |history| history.progress[1].next = 4,
            &[PendingOffset],
        ),
        (
            "the offset before a commit that was answered",
            |history| history.progress[1].next = 0,
            &[LostCommit],
        ),
        (
            "the same, and its markers are not awaited",
            |history| {
                history.progress[1].next = 0;
                history.progress[1].stable = false;
            },
            &[],
        ),
        (
            "an offset that is less than what was copied",
            |history| history.progress[2].next = 2,
            &[ExactlyOnce],
        ),
    ];
    run_on(sound, check, cases);
}
