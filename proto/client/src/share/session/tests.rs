use streambus_proto::ids::LeaderEpoch;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use super::Acknowledgement::{Accept, Reject, Renew};
use super::*;

const KEY: PartitionKey = (TopicId::ZERO, 0);

fn batch(first: i64, count: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_place(Offset(first), LeaderEpoch(0));
    for _ in 0..count {
        builder.push(&NewRecord::default());
    }
    builder.build()
}

fn read(
    session: &mut ShareSession,
    bytes: &[u8],
    acquired: &[OffsetRun<i16>],
    how: Option<Acknowledgement>,
) -> Option<Vec<(i64, i16)>> {
    let mut seen = Vec::new();
    let mut scratch = Vec::new();
    let outcome = session.read(
        KEY,
        (bytes, acquired.to_vec()),
        (&mut scratch, DecompressLimits::default()),
        |record, count| {
            seen.push((record.offset.0, count));
            how
        },
    );
    outcome.ok().map(|_| seen)
}

#[test]
fn only_acquired_records_are_handed_on_and_offsets_without_records_are_gaps() {
    let mut session = ShareSession::default();
    let bytes = [batch(0, 4), batch(6, 1)].concat();
    let seen = read(&mut session, &bytes, &[(3, 8, 1), (1, 1, 2)], Some(Accept));
    assert_eq!(seen.unwrap(), [(1, 2), (3, 1), (6, 1)]);
    assert_eq!(
        session.begin().1[&KEY],
        [(1, 1, 1), (3, 3, 1), (4, 5, 0), (6, 6, 1), (7, 8, 0)]
    );
    let mut receipts = Receipts::default();
    session.answered([(KEY, None)].into(), &mut receipts);
    assert_eq!((receipts.accepted, receipts.failure), (3, None));
}

#[test]
fn the_records_of_a_damaged_batch_are_released() {
    let mut session = ShareSession::default();
    let mut bytes = [batch(0, 2), batch(2, 2)].concat();
    *bytes.last_mut().unwrap() ^= 1;
    assert_eq!(read(&mut session, &bytes, &[(0, 3, 1)], Some(Accept)), None);
    assert_eq!(session.begin().1[&KEY], [(0, 1, 1), (2, 3, 2)]);
}

#[test]
fn held_records_are_settled_once_in_any_order_and_no_fetch_renews() {
    let mut session = ShareSession::default();
    read(&mut session, &batch(0, 4), &[(0, 3, 1)], None).unwrap();
    for (offset, how) in [(2, Reject), (1, Renew), (1, Accept), (0, Accept)] {
        assert!(session.acknowledge(KEY, offset, how));
    }
    assert!(!session.acknowledge(KEY, 0, Reject) && !session.must_acknowledge(&[KEY].into()));
    assert_eq!(session.begin().1[&KEY], [(0, 1, 1), (2, 2, 3)]);
    assert!(session.acknowledge(KEY, 3, Renew) && session.must_acknowledge(&[KEY].into()));
    assert!(session.acknowledgements().is_renew_ack && session.holds_records());
    let mut receipts = Receipts::default();
    session.lose("closed".to_owned(), &mut receipts);
    assert!(receipts.accepted == 0 && receipts.failure.is_some());
}

#[test]
fn a_fetch_names_only_what_has_changed() {
    let mut session = ShareSession::default();
    let other = (TopicId::ZERO, 1);
    for (key, expected) in [(KEY, (0, 1, 0)), (KEY, (1, 0, 0)), (other, (2, 1, 1))] {
        let sent = session.fetch(&[key].into(), &ShareConfig::default());
        assert_eq!(
            (
                sent.share_session_epoch,
                sent.topics.len(),
                sent.forgotten_topics_data.len()
            ),
            expected
        );
    }
}
