//! Writes the records of a coordinator into batches of its partition.

use streambus_proto::coordinators::KeyedRecords;
use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_shards::Buf;

/// A batch that would become larger is split. A commit of ten thousand offsets with long texts
/// takes tens of megabytes, and the memory of a batch is contiguous.
const BATCH_BYTES: usize = 1 << 20;
/// The sequence of batches without one. Coordinators do not number their batches.
const NO_SEQUENCE: i32 = -1;

/// Returns batches with these records, in order. None of them is empty.
pub(super) fn batches_of(
    records: &KeyedRecords,
    transaction: Option<(ProducerId, ProducerEpoch)>,
    now_ms: i64,
) -> Vec<Buf> {
    let begin = || {
        let mut batch = BatchBuilder::new(Codec::None);
        if let Some((id, epoch)) = transaction {
            batch.set_producer(id, epoch, NO_SEQUENCE);
            batch.set_transactional();
        }
        batch
    };
    let mut batches = Vec::with_capacity(1);
    let mut batch = begin();
    for (key, value) in records.iter() {
        let record = NewRecord {
            timestamp: now_ms,
            key: Some(key),
            value,
            headers: &[],
        };
        if !batch.is_empty() && batch.len_with(&record) > BATCH_BYTES {
            batches.push(std::mem::replace(&mut batch, begin()).build().into());
        }
        batch.push(&record);
    }
    if !batch.is_empty() {
        batches.push(batch.build().into());
    }
    batches
}

#[cfg(test)]
mod tests {
    use streambus_proto::coordinators::{OffsetCommitKey, OffsetCommitValue};
    use streambus_proto::records::{BatchView, DecompressLimits};

    use super::*;

    #[test]
    fn many_records_make_several_batches_and_none_is_lost() {
        // Proves the order of the records over the batches, the sizes of the batches, and the
        // producer and the flag of a transactional batch.
        let metadata = "m".repeat(4_000);
        let mut records = KeyedRecords::default();
        for partition in 0..1_000 {
            let key = OffsetCommitKey {
                group: "g".into(),
                topic: "t".into(),
                partition,
            };
            let value = OffsetCommitValue {
                metadata: metadata.as_str().into(),
                ..OffsetCommitValue::default()
            };
            records.put(&key, &value, 4).unwrap();
        }
        let producer = (ProducerId(7), ProducerEpoch(3));
        let batches = batches_of(&records, Some(producer), 5);
        assert_eq!(batches.len(), 4);
        let mut seen = records.iter();
        for bytes in &batches {
            assert!(bytes.len() <= BATCH_BYTES);
            let (batch, rest) = BatchView::split_first(bytes).unwrap();
            assert!(rest.is_empty() && batch.attributes().is_transactional());
            assert_eq!(
                (batch.producer_id(), batch.producer_epoch()),
                (Some(producer.0), producer.1)
            );
            let mut scratch = Vec::new();
            for record in batch
                .records(&mut scratch, DecompressLimits::default())
                .unwrap()
            {
                let record = record.unwrap();
                assert_eq!(seen.next(), Some((record.key.unwrap(), record.value)));
            }
        }
        assert!(seen.next().is_none());
        assert!(batches_of(&KeyedRecords::default(), None, 5).is_empty());
    }
}
