use streambus_proto::ids::LeaderEpoch;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord, set_base_offset};

use super::*;

fn batch(id: i64, epoch: i16, base_sequence: i32, record_count: i32) -> ProducerBatch {
    ProducerBatch {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch),
        base_sequence: Some(base_sequence),
        record_count,
        max_timestamp_ms: 7,
        transactional: false,
    }
}

/// A batch of a transaction.
fn transactional(id: i64, epoch: i16, base_sequence: i32) -> ProducerBatch {
    ProducerBatch {
        transactional: true,
        ..batch(id, epoch, base_sequence, 1)
    }
}

fn end(id: i64, epoch: i16, kind: ControlKind, decision: Option<i64>) -> TransactionEnd {
    TransactionEnd {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch),
        marker: EndTransactionMarker {
            kind,
            coordinator_epoch: 3,
            decision: decision.map(|offset| Decision {
                epoch: LeaderEpoch(2),
                offset: Offset(offset),
            }),
        },
        timestamp_ms: 8,
    }
}

/// Appends through the rule as the partition does; returns the verdict.
fn offer(producers: &mut Producers, log_end: &mut i64, batch: ProducerBatch) -> Verdict {
    let verdict = producers.check(&batch);
    if verdict == Verdict::New {
        producers.record(&batch, Offset(*log_end), 1_000);
        *log_end += i64::from(batch.record_count);
    }
    verdict
}

#[test]
fn verdicts_follow_the_table() {
    // Proves each rule of KIP-98 in turn: (batch, verdict) over one partition.
    let mut producers = Producers::default();
    let mut end = 0;
    let table = [
        (batch(1, 0, 0, 10), Verdict::New),
        (batch(1, 0, 10, 5), Verdict::New),
        (
            batch(1, 0, 0, 10),
            Verdict::Duplicate {
                base_offset: Offset(0),
                last_offset: Offset(9),
            },
        ),
        (
            batch(1, 0, 10, 5),
            Verdict::Duplicate {
                base_offset: Offset(10),
                last_offset: Offset(14),
            },
        ),
        // Same first sequence, other length: not the same batch.
        (batch(1, 0, 10, 6), Verdict::OutOfOrder { expected: 15 }),
        (batch(1, 0, 16, 1), Verdict::OutOfOrder { expected: 15 }),
        // A new epoch starts from 0 and nowhere else.
        (batch(1, 1, 15, 1), Verdict::OutOfOrder { expected: 0 }),
        (batch(1, 1, 0, 1), Verdict::New),
        (
            batch(1, 0, 15, 1),
            Verdict::Fenced {
                current: ProducerEpoch(1),
            },
        ),
        // Another producer is none of its business; an unknown one may start anywhere.
        (batch(2, 0, 42, 1), Verdict::New),
        (batch(2, 0, 43, 1), Verdict::New),
    ];
    for (step, (offered, expected)) in table.into_iter().enumerate() {
        assert_eq!(
            offer(&mut producers, &mut end, offered),
            expected,
            "step {step}"
        );
    }
}

#[test]
fn what_was_refused_for_want_of_space_comes_first_when_it_is_tried_again() {
    // Proves that a producer with nothing in the log keeps its order across a refusal, and that a
    // known producer, or one with a new epoch, is checked as usual.
    let mut producers = Producers::default();
    let mut end = 0;
    producers.refused(&batch(1, 0, 3, 2), 1_000);
    producers.refused(&batch(1, 0, 1, 2), 1_000);
    producers.refused(&batch(1, 0, 5, 2), 1_000);
    assert_eq!(
        Producers::decode(&producers.encode()),
        Some(Producers::default())
    );
    assert_eq!(producers.views(), []);
    let table = [
        (batch(1, 0, 3, 2), Verdict::OutOfOrder { expected: 1 }),
        (batch(1, 0, 1, 2), Verdict::New),
        (batch(1, 0, 3, 2), Verdict::New),
        (batch(1, 0, 9, 2), Verdict::OutOfOrder { expected: 5 }),
        (batch(2, 0, 9, 1), Verdict::New),
    ];
    for (step, (offered, expected)) in table.into_iter().enumerate() {
        let verdict = offer(&mut producers, &mut end, offered);
        assert_eq!(verdict, expected, "step {step}");
    }
    producers.refused(&batch(1, 0, 5, 2), 1_000);
    assert_eq!(
        producers.check(&batch(1, 0, 5, 2)),
        Verdict::New,
        "known: nothing changed"
    );
    producers.refused(&batch(3, 0, 7, 1), 1_000);
    assert_eq!(
        producers.check(&batch(3, 1, 0, 1)),
        Verdict::New,
        "a new epoch"
    );
    assert_eq!(
        producers.check(&batch(3, 1, 8, 1)),
        Verdict::OutOfOrder { expected: 0 }
    );
}

#[test]
fn window_holds_five_batches() {
    // Proves that the fifth last batch is still a duplicate and the sixth last is not.
    let mut producers = Producers::default();
    let mut end = 0;
    for sequence in 0..6 {
        assert_eq!(
            offer(&mut producers, &mut end, batch(9, 0, sequence, 1)),
            Verdict::New
        );
    }
    let fifth = producers.check(&batch(9, 0, 1, 1));
    assert_eq!(
        fifth,
        Verdict::Duplicate {
            base_offset: Offset(1),
            last_offset: Offset(1)
        }
    );
    assert_eq!(
        producers.check(&batch(9, 0, 0, 1)),
        Verdict::OutOfOrder { expected: 6 }
    );
}

#[test]
fn sequences_wrap_to_zero() {
    // Proves that after i32::MAX comes 0, within a batch and between batches.
    let mut producers = Producers::default();
    let mut end = 0;
    assert_eq!(
        offer(&mut producers, &mut end, batch(1, 0, i32::MAX - 1, 4)),
        Verdict::New
    );
    assert_eq!(
        offer(&mut producers, &mut end, batch(1, 0, 2, 1)),
        Verdict::New
    );
    assert_eq!(add_sequence(i32::MAX, 1), 0);
}

/// Producers of each kind: idempotent, within a transaction, after one, after one in a new epoch,
/// and after an operator's abort.
fn all_kinds() -> (Producers, i64) {
    let mut producers = Producers::default();
    let mut log_end = 0;
    for id in 0..5 {
        for sequence in 0..7 {
            let transactional = id > 0;
            let batch = ProducerBatch {
                transactional,
                ..batch(id, 3, sequence, 1)
            };
            offer(&mut producers, &mut log_end, batch);
        }
    }
    for (id, epoch, decision) in [(2, 3, Some(70)), (3, 4, Some(71)), (4, 3, None)] {
        let end = end(id, epoch, ControlKind::Commit, decision);
        producers.record_end(&end, Offset(log_end), 1_000);
        log_end += 1;
    }
    producers.committed(Offset(log_end));
    (producers, log_end)
}

#[test]
fn state_survives_encoding() {
    // Proves that a restart knows the same duplicates, transactions and markers, and that damage is
    // refused.
    let (producers, _) = all_kinds();
    let bytes = producers.encode();
    assert_eq!(Producers::decode(&bytes), Some(producers));
    for cut in 1..bytes.len() {
        assert_eq!(Producers::decode(&bytes[..cut]), None, "cut at {cut}");
    }
    let mut other_version = bytes.clone();
    other_version[0] = 9;
    assert_eq!(Producers::decode(&other_version), None);
    assert_eq!(Producers::decode(&[]), Some(Producers::default()));
}

#[test]
fn an_encoder_keeps_its_time_while_producers_come_write_and_go() {
    let mut producers = Producers::default();
    let mut end = 0;
    for id in 0..1_000 {
        offer(&mut producers, &mut end, batch(id, 0, 0, 1));
    }
    let then = producers.encode();
    let mut encode_some = producers.encoder();
    let mut out = Vec::new();
    let mut steps = 0;
    while encode_some(&mut out) {
        offer(&mut producers, &mut end, batch(900 - steps, 0, 1, 1));
        offer(&mut producers, &mut end, batch(2_000 + steps, 0, 0, 1));
        for id in steps * 50..steps * 50 + 10 {
            let forgotten = producers.forget(ProducerId(id), i64::MAX, 0);
            assert_eq!(forgotten, ForgetOutcome::Now);
        }
        steps += 1;
    }
    assert_eq!((steps, out), (15, then));
    for id in 0..1_000 {
        let is_forgotten = id < 750 && id % 50 < 10;
        assert_eq!(producers.knows(ProducerId(id)), !is_forgotten, "{id}");
    }
    assert_eq!(Producers::decode(&producers.encode()), Some(producers));
}

#[test]
fn the_format_before_transactions_is_read() {
    // Proves that duplicates are still detected after an upgrade. The bytes are what the previous
    // version wrote for producer 5 in epoch 3 with two batches: sequences 7 to 9 at offset 100, and
    // sequence 10 at offset 200.
    let mut bytes = vec![1, 1, 0, 0, 0];
    bytes.extend(5_i64.to_le_bytes());
    bytes.extend(3_i16.to_le_bytes());
    bytes.extend(1_000_i64.to_le_bytes());
    bytes.push(2);
    for (first, last, base_offset, last_offset) in [(7, 9, 100, 102), (10, 10, 200, 200)] {
        bytes.extend(i32::to_le_bytes(first));
        bytes.extend(i32::to_le_bytes(last));
        bytes.extend(i64::to_le_bytes(base_offset));
        bytes.extend(i64::to_le_bytes(last_offset));
        bytes.extend(7_i64.to_le_bytes());
    }
    let mut expected = Producers::default();
    expected.record(&batch(5, 3, 7, 3), Offset(100), 1_000);
    expected.record(&batch(5, 3, 10, 1), Offset(200), 1_000);
    assert_eq!(Producers::decode(&bytes), Some(expected));
    for cut in 1..bytes.len() {
        assert_eq!(Producers::decode(&bytes[..cut]), None, "cut at {cut}");
    }
}

#[test]
fn a_log_says_what_its_batches_said_when_they_came() {
    // Proves that replaying the log from any snapshot, markers included, gives the same state as
    // appending did.
    let mut producers = Producers::default();
    let mut log_end = 0;
    let mut log: Vec<Vec<u8>> = Vec::new();
    let mut snapshots = vec![producers.encode()];
    for round in 0..12 {
        let id = round % 3;
        let epoch = i16::try_from(round / 6).unwrap();
        let sequence = i32::try_from(round % 6 / 3 * 2).unwrap();
        let written = ProducerBatch {
            record_count: 2,
            max_timestamp_ms: 5,
            ..transactional(id, epoch, sequence)
        };
        producers.record(&written, Offset(log_end), 1_000);
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(written.producer_id, written.producer_epoch, sequence);
        builder.set_transactional();
        for _ in 0..2 {
            builder.push(&NewRecord {
                timestamp: 5,
                ..NewRecord::default()
            });
        }
        log.push(placed(builder.build(), log_end));
        log_end += 2;
        snapshots.push(producers.encode());
        if round % 2 == 0 {
            let kind = [ControlKind::Commit, ControlKind::Abort][usize::from(round % 4 == 0)];
            let end = end(id, epoch, kind, (id != 2).then_some(round));
            producers.record_end(&end, Offset(log_end), 1_000);
            let marker = end.marker.to_batch(end.producer_id, end.producer_epoch, 8);
            log.push(placed(marker, log_end));
            log_end += 1;
            snapshots.push(producers.encode());
        }
    }
    for (known, snapshot) in snapshots.iter().enumerate() {
        let mut replayed = Producers::decode(snapshot).unwrap();
        for bytes in &log[known..] {
            let (batch, _) = BatchView::split_first(bytes).unwrap();
            replayed.replay(&batch, 1_000).unwrap();
        }
        let kept = |producers: &Producers| Producers::decode(&producers.encode());
        assert_eq!(kept(&replayed), kept(&producers), "from {known}");
        if known == 0 {
            assert_eq!(replayed, producers);
        }
    }
}

#[test]
fn the_last_batches_of_each_producer_are_known() {
    // Proves which batch headers compaction must keep: those of the five batches that a producer
    // may send again. Kafka keeps only the last one.
    let mut producers = Producers::default();
    let mut log_end = 0;
    let six = (0..6).map(|sequence| batch(1, 0, sequence, 1));
    for written in six.chain([batch(2, 0, 0, 1)]) {
        offer(&mut producers, &mut log_end, written);
    }
    for (id, offset, is_recent) in [
        (1, 0, false),
        (1, 1, true),
        (1, 5, true),
        (2, 6, true),
        (3, 6, false),
    ] {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(id), ProducerEpoch(0), 0);
        builder.push(&NewRecord::default());
        let header = BatchHeader::read(&placed(builder.build(), offset)).unwrap();
        assert_eq!(producers.is_recent(&header), is_recent, "{id} at {offset}");
    }
}

/// A batch where the log has it.
fn placed(mut batch: Vec<u8>, base_offset: i64) -> Vec<u8> {
    set_base_offset(&mut batch, Offset(base_offset));
    batch
}

#[test]
fn no_bytes_are_too_much_for_the_decoder() {
    // Proves that a mutated producer snapshot is either refused or round-trips, and that an
    // accepted one can check and record batches without a panic.
    let (mut producers, end) = all_kinds();
    let mut samples = vec![producers.encode()];
    producers.record(&batch(1, 4, i32::MAX, 9), Offset(end), 2_000);
    samples.push(producers.encode());
    streambus_shards::sim::mutated(&samples, |bytes| {
        let Some(mut read) = Producers::decode(bytes) else {
            return;
        };
        assert!(read.len() <= bytes.len());
        assert_eq!(Producers::decode(&read.encode()).as_ref(), Some(&read));
        for view in read.views() {
            let id = view.producer_id.0;
            let epoch = view.producer_epoch.0;
            for base_sequence in [0, i32::MAX] {
                offer(&mut read, &mut 90, batch(id, epoch, base_sequence, 2));
            }
        }
    });
}

#[test]
fn a_reset_forgets_all_producers_but_those_with_open_transactions() {
    let mut producers = Producers::default();
    let mut log_end = 0;
    offer(&mut producers, &mut log_end, batch(1, 5, 0, 1));
    offer(&mut producers, &mut log_end, transactional(2, 0, 0));
    assert_ne!(producers.check(&batch(1, 5, 0, 1)), Verdict::New);
    let reset = end(RESET_PRODUCER.0, 0, ControlKind::Abort, None);
    assert!(!producers.record_end(&reset, Offset(log_end), 1_000));
    assert_eq!(producers.check(&batch(1, 5, 0, 1)), Verdict::New);
    assert_eq!(producers.check(&batch(1, 0, 0, 1)), Verdict::New);
    assert_eq!(producers.len(), 1);
    assert_eq!(producers.first_unstable(), Some(Offset(1)));
}
