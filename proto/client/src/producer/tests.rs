//! Tables of events in, batches and deliveries out; no broker, no clock.

use super::*;
use streambus_proto::records::BatchView;

const LEADER: BrokerId = BrokerId(1);

fn config() -> ProducerConfig {
    ProducerConfig {
        batch_bytes_max: 200,
        linger_ms: 10,
        ..ProducerConfig::default()
    }
}

fn producer(config: ProducerConfig) -> Producer {
    let mut producer = Producer::new(config);
    if config.idempotent {
        assert!(
            producer
                .set_identity(ProducerId(7), ProducerEpoch(0))
                .is_empty()
        );
    }
    producer
}

fn append(producer: &mut Producer, value: &[u8], now_ms: u64) -> Ticket {
    let record = NewRecord {
        value: Some(value),
        ..NewRecord::default()
    };
    producer
        .append(&TopicPartition::new("t", 0), &record, now_ms)
        .unwrap()
}

fn take(producer: &mut Producer, now_ms: u64) -> Vec<ReadyBatch> {
    producer.take_ready(|_| Some(LEADER), false, now_ms)
}

fn sequences(sends: &[ReadyBatch]) -> Vec<i32> {
    sends
        .iter()
        .map(|send| BatchView::produced(&send.bytes).unwrap().base_sequence())
        .collect()
}

/// Three batches of one large record each, sent and in flight.
fn three_in_flight(config: ProducerConfig) -> (Producer, Vec<ReadyBatch>) {
    let mut producer = producer(config);
    for _ in 0..3 {
        append(&mut producer, &[b'x'; 120], 0);
    }
    let sends = take(&mut producer, 10);
    assert_eq!(sends.len(), 3);
    (producer, sends)
}

#[test]
fn a_batch_does_not_overtake_one_that_is_lost_meanwhile() {
    let (mut producer, sends) = three_in_flight(config());
    assert!(!producer.would_overtake(&sends));
    producer.finished(sends[1].batch, BatchResult::Lost, 10);
    assert!(!producer.would_overtake(&sends[..1]));
    assert!(producer.would_overtake(&sends[2..]));
}

#[test]
fn records_share_a_batch_until_it_is_full_or_due() {
    // Small records gather for the linger time; a full batch goes at once; tickets count up.
    let mut producer = producer(config());
    let first = append(&mut producer, b"a", 0);
    let second = append(&mut producer, b"b", 5);
    assert_eq!((first.batch, first.offset_delta), (second.batch, 0));
    assert_eq!(second.offset_delta, 1);
    assert!(take(&mut producer, 9).is_empty());
    assert_eq!(producer.wake_at_ms(), Some(10));
    append(&mut producer, &[b'x'; 150], 9);
    assert_eq!(take(&mut producer, 9).len(), 1, "the full one");
    let due = take(&mut producer, 19);
    assert_eq!(sequences(&due), [2]);
    assert!(take(&mut producer, 100).is_empty(), "all in flight");
}

#[test]
fn the_buffer_is_bounded_and_freed_by_deliveries() {
    // A full buffer refuses, and takes again once something was stored.
    let config = ProducerConfig {
        buffered_bytes_max: 500,
        record_bytes_max: 400,
        ..config()
    };
    let mut producer = producer(config);
    let partition = TopicPartition::new("t", 0);
    let record = NewRecord {
        value: Some(&[b'x'; 150]),
        ..NewRecord::default()
    };
    let mut taken = 0;
    let refused = loop {
        match producer.append(&partition, &record, 0) {
            Ok(_) => taken += 1,
            Err(error) => break error,
        }
    };
    assert_eq!((taken, refused), (2, AppendError::Full));
    let huge = NewRecord {
        value: Some(&[b'x'; 500]),
        ..NewRecord::default()
    };
    assert!(matches!(
        producer.append(&partition, &huge, 0),
        Err(AppendError::TooLarge(_))
    ));
    for send in take(&mut producer, 10) {
        let offset = Some(Offset(3));
        let end = producer
            .finished(send.batch, BatchResult::Stored(offset), 11)
            .unwrap();
        assert_eq!((end.record_count, end.result), (1, Ok(offset)));
    }
    assert_eq!((producer.buffered_bytes(), producer.is_idle()), (0, true));
    assert!(producer.append(&partition, &record, 12).is_ok());
}

#[test]
fn a_lost_answer_is_retried_alone_under_its_sequence() {
    // After a connection broke, batches go again one by one, in order, with the same bytes.
    let (mut producer, sends) = three_in_flight(config());
    assert_eq!(sequences(&sends), [0, 1, 2]);
    for send in &sends {
        assert_eq!(producer.finished(send.batch, BatchResult::Lost, 20), None);
    }
    assert!(take(&mut producer, 119).is_empty(), "paused");
    for sent in &sends {
        let again = take(&mut producer, 120);
        assert_eq!(again.len(), 1);
        assert_eq!(again[0].bytes, sent.bytes);
        let stored = BatchResult::Refused(ErrorCode::DuplicateSequenceNumber);
        assert_eq!(
            producer.finished(sent.batch, stored, 121).unwrap().result,
            Ok(None)
        );
    }
    assert!(producer.is_idle());
}

#[test]
fn a_batch_behind_a_failed_one_follows_it() {
    // The broker refuses 1 and 2 as out of order because 0 failed: all go again, in order.
    let (mut producer, sends) = three_in_flight(config());
    let codes = [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::OutOfOrderSequenceNumber,
        ErrorCode::OutOfOrderSequenceNumber,
    ];
    for (send, code) in sends.iter().zip(codes) {
        assert_eq!(
            producer.finished(send.batch, BatchResult::Refused(code), 20),
            None
        );
    }
    for expected in 0..3 {
        let again = take(&mut producer, 120);
        assert_eq!(sequences(&again), [expected]);
        producer
            .finished(again[0].batch, BatchResult::Stored(Some(Offset(0))), 121)
            .unwrap();
    }
}

/// The epoch and the sequence of each batch.
fn identities(sends: &[ReadyBatch]) -> Vec<(i16, i32)> {
    let views = sends
        .iter()
        .map(|send| BatchView::produced(&send.bytes).unwrap());
    views
        .map(|it| (it.producer_epoch().0, it.base_sequence()))
        .collect()
}

const TOO_LARGE: BatchResult = BatchResult::Refused(ErrorCode::MessageTooLarge);
const BEHIND: BatchResult = BatchResult::Refused(ErrorCode::OutOfOrderSequenceNumber);

#[test]
fn the_batches_behind_a_refused_one_go_on_in_a_new_epoch() {
    let (mut producer, sends) = three_in_flight(config());
    let end = producer.finished(sends[0].batch, TOO_LARGE, 20).unwrap();
    assert_eq!(
        end.result,
        Err(DeliveryError::Refused(ErrorCode::MessageTooLarge))
    );
    assert_eq!(producer.finished(sends[1].batch, BEHIND, 21), None);
    assert!(take(&mut producer, 1_000).is_empty(), "one is in flight");
    assert_eq!(producer.finished(sends[2].batch, BEHIND, 22), None);
    assert!(!producer.needs_identity());
    assert_eq!(identities(&take(&mut producer, 1_000)), [(1, 0), (1, 1)]);
}

#[test]
fn a_refusal_fails_no_batch_of_another_partition() {
    let (mut producer, sends) = three_in_flight(config());
    producer
        .append(&TopicPartition::new("other", 0), &NewRecord::default(), 10)
        .unwrap();
    let other = take(&mut producer, 20).remove(0);
    for send in &sends {
        assert_eq!(producer.finished(send.batch, BatchResult::Lost, 20), None);
    }
    assert!(producer.finished(other.batch, TOO_LARGE, 21).is_some());
    assert!(!producer.needs_identity() && producer.expire(22).is_empty());
    for sent in &sends {
        let again = take(&mut producer, 120).remove(0);
        assert_eq!(again.bytes, sent.bytes);
        producer
            .finished(again.batch, BatchResult::Stored(None), 121)
            .unwrap();
    }
}

#[test]
fn what_may_be_stored_is_never_sent_under_another_identity() {
    // The second batch is lost behind a gap. It is sent again as it was, and the answer decides.
    let stored = BatchResult::Stored(None);
    let unknown = Err(DeliveryError::Unknown);
    for (is_gap_certain, answer, end, next) in [
        (true, BEHIND, None, &[(1, 0), (1, 1)][..]),
        (true, stored, Some(Ok(None)), &[(1, 0)]),
        (false, BEHIND, Some(unknown), &[(1, 0)]),
        (false, stored, Some(Ok(None)), &[(1, 0)]),
    ] {
        let (mut producer, sends) = three_in_flight(config());
        assert_eq!(
            producer.finished(sends[1].batch, BatchResult::Lost, 20),
            None
        );
        assert_eq!(producer.finished(sends[2].batch, BEHIND, 20), None);
        if !is_gap_certain {
            assert_eq!(
                producer.finished(sends[0].batch, BatchResult::Lost, 20),
                None
            );
            assert_eq!(take(&mut producer, 200)[0].batch, sends[0].batch);
        }
        assert!(producer.finished(sends[0].batch, TOO_LARGE, 200).is_some());
        let again = take(&mut producer, 1_000);
        assert!(again.len() == 1 && again[0].bytes == sends[1].bytes);
        assert!(!producer.would_overtake(&again));
        let ended = producer.finished(sends[1].batch, answer, 1_001);
        let ended = ended.or_else(|| producer.expire(1_001).pop());
        assert_eq!(
            ended.map(|it| it.result),
            end,
            "{is_gap_certain} {answer:?}"
        );
        assert_eq!(identities(&take(&mut producer, 2_000)), next);
    }
}

#[test]
fn a_producer_whose_epochs_are_used_up_asks_for_a_new_identity() {
    let mut producer = Producer::new(config());
    producer.set_identity(ProducerId(7), ProducerEpoch(i16::MAX - 2));
    for needs_identity in [false, true] {
        append(&mut producer, b"a", 0);
        let sent = take(&mut producer, 10).remove(0);
        assert!(producer.finished(sent.batch, TOO_LARGE, 10).is_some());
        assert_eq!(producer.needs_identity(), needs_identity);
    }
}

#[test]
fn a_broker_that_stopped_waiting_may_have_stored_it() {
    // Answers that leave it open, and a lost one, make a later end an unknown one, never a refusal.
    for first in [
        BatchResult::Lost,
        BatchResult::Refused(ErrorCode::RequestTimedOut),
        BatchResult::Refused(ErrorCode::NotEnoughReplicasAfterAppend),
        BatchResult::Refused(ErrorCode::KafkaStorageError),
        BatchResult::Refused(ErrorCode::NotLeaderOrFollower),
        BatchResult::Refused(ErrorCode::UnknownTopicOrPartition),
    ] {
        let refused = BatchResult::Refused(ErrorCode::MessageTooLarge);
        let (mut producer, sends) = three_in_flight(config());
        assert_eq!(producer.finished(sends[0].batch, first, 20), None);
        let end = producer.expire(1_000_000).remove(0);
        assert_eq!(end.result, Err(DeliveryError::Unknown), "{first:?}");
        let (mut producer, sends) = three_in_flight(config());
        for send in &sends {
            producer.finished(send.batch, first, 20);
        }
        let again = take(&mut producer, 1_000);
        let end = producer.finished(again[0].batch, refused, 1_010).unwrap();
        assert_eq!(end.result, Err(DeliveryError::Unknown), "{first:?}");
    }
}

#[test]
fn batches_are_given_up_in_time() {
    // An unsent batch expires, and a sent batch without an answer has an unknown outcome. Both are
    // reported.
    let config = ProducerConfig {
        delivery_timeout_ms: 500,
        ..config()
    };
    let mut producer = producer(config);
    append(&mut producer, b"a", 0);
    let sent = take(&mut producer, 10);
    producer.finished(sent[0].batch, BatchResult::Lost, 20);
    append(&mut producer, b"b", 30);
    assert!(producer.expire(499).is_empty());
    let expired = producer.expire(500);
    assert_eq!(expired.len(), 1);
    assert_eq!(expired[0].result, Err(DeliveryError::Unknown));
    let expired = producer.expire(530);
    assert_eq!(expired[0].result, Err(DeliveryError::Expired));
    assert!(producer.is_idle());
}

#[test]
fn without_a_leader_nothing_is_sent_and_nothing_is_lost() {
    // Batches of a leaderless partition wait, and name the partition to ask about.
    let mut producer = producer(ProducerConfig {
        idempotent: false,
        ..config()
    });
    append(&mut producer, b"a", 0);
    assert!(producer.take_ready(|_| None, true, 1).is_empty());
    assert_eq!(producer.waiting_partitions().count(), 1);
    let sends = producer.take_ready(|_| Some(LEADER), true, 2);
    assert_eq!(sends.len(), 1);
    assert_eq!(
        BatchView::produced(&sends[0].bytes).unwrap().producer_id(),
        None
    );
}

#[test]
fn a_new_leader_gets_nothing_before_the_one_before_has_answered() {
    // Proves that batches do not overtake those in flight to an earlier leader, and that they go to
    // the new leader once all of those have finished.
    let (mut producer, sends) = three_in_flight(config());
    append(&mut producer, &[b'x'; 120], 20);
    let elsewhere = BrokerId(LEADER.0 + 1);
    for sent in sends {
        assert!(
            producer
                .take_ready(|_| Some(elsewhere), false, 30)
                .is_empty()
        );
        producer.finished(sent.batch, BatchResult::Stored(None), 30);
    }
    let sends = producer.take_ready(|_| Some(elsewhere), false, 30);
    assert_eq!(sends.len(), 1);
    assert_eq!(sends[0].broker, elsewhere);
}

#[test]
fn stale_answers_are_ignored() {
    // An answer for a batch that ended, or was not sent again yet, changes nothing.
    let (mut producer, sends) = three_in_flight(config());
    let stored = BatchResult::Stored(Some(Offset(1)));
    assert!(producer.finished(sends[0].batch, stored, 20).is_some());
    assert!(producer.finished(sends[0].batch, stored, 20).is_none());
    assert!(
        producer
            .finished(sends[1].batch, BatchResult::Lost, 20)
            .is_none()
    );
    assert!(producer.finished(sends[1].batch, stored, 20).is_none());
    assert_eq!(producer.in_flight(), 1);
}

#[test]
fn what_is_given_up_is_distinguished_by_whether_it_may_be_stored() {
    // Giving up removes every batch that is not in flight, however young. A batch that was sent and
    // not answered may be stored; an unsent batch is not.
    let (mut producer, sends) = three_in_flight(config());
    assert_eq!(
        producer.finished(sends[0].batch, BatchResult::Lost, 11),
        None
    );
    append(&mut producer, b"open", 12);
    let results = |ended: Vec<Delivery>| -> Vec<_> {
        ended.into_iter().map(|delivery| delivery.result).collect()
    };
    let unknown = Err(DeliveryError::Unknown);
    let expired = Err(DeliveryError::Expired);
    assert_eq!(results(producer.give_up()), [unknown, expired]);
    assert!(!producer.is_idle(), "two are in flight");
    for send in &sends[1..] {
        assert_eq!(producer.finished(send.batch, BatchResult::Lost, 13), None);
    }
    assert_eq!(results(producer.give_up()), [unknown, unknown]);
    assert_eq!((producer.is_idle(), producer.buffered_bytes()), (true, 0));
}

#[test]
fn a_transactional_producer_gets_its_identity() {
    // Proves: it does not ask for one itself, sends nothing without it, and marks its batches.
    let mut producer = Producer::transactional(config());
    append(&mut producer, b"a", 0);
    assert!(!producer.needs_identity());
    assert!(take(&mut producer, 10).is_empty());
    let identity = (ProducerId(7), ProducerEpoch(1));
    assert!(producer.set_identity(identity.0, identity.1).is_empty());
    assert_eq!(producer.identity(), Some(identity));
    let sends = take(&mut producer, 10);
    let view = BatchView::produced(&sends[0].bytes).unwrap();
    assert!(view.attributes().is_transactional());
}

#[test]
fn the_first_batch_of_a_partition_goes_alone() {
    // A new leader may refuse the first batch and accept the second, which then has overtaken it.
    let config = ProducerConfig {
        batch_bytes_max: 1,
        ..ProducerConfig::default()
    };
    let mut producer = Producer::new(config).beginning_alone();
    for (id, epoch, first_round) in [(5, 0, 1), (5, 1, 3), (6, 0, 1)] {
        producer.set_identity(ProducerId(id), ProducerEpoch(epoch));
        for _ in 0..3 {
            producer
                .append(&TopicPartition::new("t", 0), &NewRecord::default(), 0)
                .unwrap();
        }
        for count in [first_round, 3 - first_round] {
            let sends = producer.take_ready(|_| Some(BrokerId(1)), true, 0);
            assert_eq!(sends.len(), count, "id {id}, epoch {epoch}");
            for send in sends {
                producer
                    .finished(send.batch, BatchResult::Stored(None), 0)
                    .unwrap();
            }
        }
    }
}
