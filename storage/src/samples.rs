//! Batches for tests.

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::{
    BATCH_BYTES_MIN, set_base_offset, set_partition_leader_epoch, set_producer,
};

use crate::{AdoptionRules, LaneConditions, LaneConfig};

/// A batch with a valid header and `payload` instead of records. Most of this crate does not read
/// the records.
pub(crate) fn batch(records: i32, max_timestamp: i64, payload: &[u8]) -> Vec<u8> {
    let mut bytes = without_crc(records, max_timestamp, payload);
    // This computes the CRC.
    streambus_proto::records::set_max_timestamp(&mut bytes, max_timestamp);
    bytes
}

/// The same with a CRC of zero, as the older golden files have it.
pub(crate) fn without_crc(records: i32, max_timestamp: i64, payload: &[u8]) -> Vec<u8> {
    assert!(records > 0);
    let mut bytes = vec![0; BATCH_BYTES_MIN];
    let length = i32::try_from(BATCH_BYTES_MIN - 12 + payload.len());
    bytes[8..12].copy_from_slice(&length.unwrap().to_be_bytes());
    bytes[16] = 2;
    bytes[23..27].copy_from_slice(&(records - 1).to_be_bytes());
    bytes[27..35].copy_from_slice(&max_timestamp.to_be_bytes());
    bytes[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
    bytes[43..51].copy_from_slice(&(-1_i64).to_be_bytes());
    bytes[51..53].copy_from_slice(&(-1_i16).to_be_bytes());
    bytes[53..57].copy_from_slice(&(-1_i32).to_be_bytes());
    bytes[57..61].copy_from_slice(&records.to_be_bytes());
    bytes.extend_from_slice(payload);
    bytes
}

/// The same batch from an idempotent producer.
pub(crate) fn produced(records: i32, max_timestamp: i64, payload: &[u8]) -> Vec<u8> {
    let mut bytes = batch(records, max_timestamp, payload);
    set_producer(&mut bytes, ProducerId(7), ProducerEpoch(0), 0);
    bytes
}

/// Sets the batch's place in a log.
pub(crate) fn place(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
    set_base_offset(batch, base_offset);
    set_partition_leader_epoch(batch, leader_epoch);
}

/// Lets a lane take the formats of cluster version 3.
pub(crate) const WRITE_ONCE: LaneConditions = LaneConditions {
    may_write_once: true,
    may_merge_indexes: false,
    is_short_of_space: false,
    dead_percent_max: None,
    free_bytes_min: 0,
};

/// The same settings, with which nearly every WAL file becomes a table, and catalogs are frequent.
pub(crate) fn adopting(config: LaneConfig) -> LaneConfig {
    LaneConfig {
        adoption: Some(AdoptionRules {
            bytes_per_second_min: 0,
            commit_bytes_min: 0,
            run_bytes_min: 300,
            percent_min: 20,
        }),
        manifest_tables_max: 3,
        unmerged_index_bytes: 512,
        read_stride_bytes: 9 << 10,
        ..config
    }
}
