//! The rules for the records of a produced batch, and when its header is trusted instead of its
//! records.
//!
//! A batch has its largest timestamp in its header, under the CRC. Some clients write 0 or -1 there
//! (sarama 1.43), or a time in the future. Retention, look-ups by time and
//! `message.timestamp.*.max.ms` use this timestamp. So:
//!
//! * If the batch is not compressed, its records are always scanned, and their largest timestamp
//!   counts.
//! * If the batch is compressed, its header is trusted. There are three exceptions: the largest
//!   timestamp is negative, it is below the base timestamp, or one of the two is outside
//!   `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms`. Then the batch is
//!   decompressed and its records count. They also count if it is decompressed for another reason:
//!   to check its keys or the sizes of its records, or to compress it with another codec.
//! * If the header differs from the records, their largest timestamp is stamped into it, with a new
//!   CRC.
//!
//! Two kinds of wrong headers go unnoticed in compressed batches. Kafka finds both, since it
//! decompresses every batch.
//!
//! * The largest timestamp is one that the topic allows and that no record has. Retention then goes
//!   by that timestamp, and look-ups by time read the batch and find nothing.
//! * The header's timestamps are allowed, but a record's timestamp is out of bounds.
//!
//! On a topic with `LogAppendTime` the broker's clock goes into the header, and the timestamps of
//! records are not checked.

use std::borrow::Cow;
use std::ops::{ControlFlow, RangeInclusive};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::records::{BatchView, RecordsError, ScannedRecord, TimestampRange};
use streambus_settings::topics::{TimestampSource, TopicSettings};

use super::asks::AppendRefusal;

/// The most records that one refusal names. A few hundred compressed bytes can hold a million
/// records, and each named record takes about 170 bytes until the response is written.
pub(super) const NAMED_RECORDS_MAX: usize = 100;

/// The message for a record without a key, in Kafka's words.
const KEYLESS: &str = "Compacted topic cannot accept message without key.";

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// What a topic requires of new records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RecordRules {
    /// Whether every record needs a key.
    pub(super) keys: bool,
    /// The timestamps that are allowed. `None` if the broker's clock is used.
    pub(super) timestamps: Option<RangeInclusive<i64>>,
}

impl RecordRules {
    /// The rules of a topic with these settings.
    pub(super) fn new(settings: &TopicSettings, now_ms: i64) -> RecordRules {
        let created = settings.message_timestamp_type == TimestampSource::CreateTime;
        let timestamps = created.then(|| {
            let before = now_ms.saturating_sub(settings.message_timestamp_before_max_ms);
            before..=now_ms.saturating_add(settings.message_timestamp_after_max_ms)
        });
        RecordRules {
            keys: settings.cleanup_policy.compact,
            timestamps,
        }
    }

    /// Whether the timestamps in a compressed batch's header are plausible and allowed, so that the
    /// batch need not be decompressed to check them.
    pub(super) fn trusts_header(&self, batch: &BatchView<'_>) -> bool {
        let base = batch.base_timestamp();
        let newest = batch.max_timestamp();
        let allowed = |timestamps: &RangeInclusive<i64>| {
            newest >= 0
                && newest >= base
                && timestamps.contains(&newest)
                && timestamps.contains(&base)
        };
        self.timestamps.as_ref().is_none_or(allowed)
    }

    /// Whether all timestamps of a batch are allowed.
    pub(super) fn allows_timestamps(&self, range: TimestampRange) -> bool {
        let Some(timestamps) = &self.timestamps else {
            return true;
        };
        let has_no_timestamps = range.oldest == i64::MAX && range.newest == NO_TIMESTAMP;
        // If all timestamps are before 1970, `newest` is -1, which means that there is no
        // timestamp.
        let newest = range.newest.max(range.oldest);
        has_no_timestamps || timestamps.contains(&range.oldest) && timestamps.contains(&newest)
    }
}

/// What is wrong with a record. One such record makes the broker refuse the whole batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Keyless,
    Timestamp(i64),
}

/// What a scan has found so far in the records of a batch.
#[derive(Debug)]
pub(super) struct Contents {
    rules: RecordRules,
    /// The number of records checked so far.
    count: i32,
    range: TimestampRange,
    keyless_count: usize,
    bad_timestamp_count: usize,
    /// The first [`NAMED_RECORDS_MAX`] faults, each with the record's index in the batch.
    faults: Vec<(i32, Fault)>,
    has_wrong_offset_delta: bool,
}

impl Contents {
    /// Starts a scan.
    pub(super) fn new(rules: RecordRules) -> Contents {
        Contents {
            rules,
            count: 0,
            range: TimestampRange::EMPTY,
            keyless_count: 0,
            bad_timestamp_count: 0,
            faults: Vec::new(),
            has_wrong_offset_delta: false,
        }
    }

    /// Checks the next record. Only a wrong offset delta ends the scan early. After other faults
    /// the scan goes on, so that the refusal can count them.
    pub(super) fn check_record(&mut self, record: ScannedRecord) -> ControlFlow<()> {
        let index = self.count;
        if record.offset_delta != index {
            self.has_wrong_offset_delta = true;
            return ControlFlow::Break(());
        }
        self.count += 1;
        self.range.see(record.timestamp);
        if self.rules.keys && !record.has_key {
            self.keyless_count += 1;
            self.note_fault(index, Fault::Keyless);
        } else if let Some(timestamps) = &self.rules.timestamps
            && record.timestamp != NO_TIMESTAMP
            && !timestamps.contains(&record.timestamp)
        {
            self.bad_timestamp_count += 1;
            self.note_fault(index, Fault::Timestamp(record.timestamp));
        }
        ControlFlow::Continue(())
    }

    fn note_fault(&mut self, index: i32, fault: Fault) {
        if self.faults.len() < NAMED_RECORDS_MAX {
            self.faults.push((index, fault));
        }
    }

    /// The result once all records were checked: their largest timestamp, or -1 if none has one.
    ///
    /// # Errors
    /// With Kafka's code, and the records that are at fault.
    pub(super) fn max_timestamp_or_refusal(&self) -> Result<i64, AppendRefusal> {
        if self.has_wrong_offset_delta {
            return Err(unsound(&RecordsError::Invalid(
                "offset deltas are not 0, 1, 2, …",
            )));
        }
        if self.keyless_count == 0 && self.bad_timestamp_count == 0 {
            return Ok(self.range.newest);
        }
        let (code, message) = if self.bad_timestamp_count > 0 {
            let message = format!(
                "{} of the batch's {} records have a timestamp that message.timestamp.before.max.ms and message.timestamp.after.max.ms of the topic do not allow{}; none was appended",
                self.bad_timestamp_count,
                self.count,
                self.bounds_hint()
            );
            (ErrorCode::InvalidTimestamp, message)
        } else {
            let message = format!(
                "{} of the batch's {} records have no key, which cleanup.policy=compact of the topic needs; none was appended",
                self.keyless_count, self.count
            );
            (ErrorCode::InvalidRecord, message)
        };
        let named = |(index, fault): &(i32, Fault)| (*index, self.record_error(*index, *fault));
        Err(AppendRefusal {
            code,
            message,
            records: self.faults.iter().map(named).collect(),
        })
    }

    /// The error message for one record, in Kafka's words.
    fn record_error(&self, index: i32, fault: Fault) -> Cow<'static, str> {
        match fault {
            Fault::Keyless => Cow::Borrowed(KEYLESS),
            Fault::Timestamp(timestamp) => Cow::Owned(format!(
                "Timestamp {timestamp} of message with offset {index} is out of range{}",
                self.bounds_hint()
            )),
        }
    }

    /// The end of an error message, which names the allowed timestamps.
    fn bounds_hint(&self) -> String {
        let bounds = |timestamps: &RangeInclusive<i64>| {
            format!(
                ". The timestamp should be within [{}, {}]",
                timestamps.start(),
                timestamps.end()
            )
        };
        self.rules.timestamps.as_ref().map_or_default(bounds)
    }
}

/// The refusal of a batch with a correct checksum whose records cannot be read. The client created
/// it this way and must not send it again, as it would after `CORRUPT_MESSAGE`.
pub(super) fn unsound(error: &RecordsError) -> AppendRefusal {
    let code = match error {
        RecordsError::Corrupt(_) => ErrorCode::InvalidRecord,
        other => crate::error::of_batch(other),
    };
    let remedy = match error {
        RecordsError::TooLarge { .. } => {
            "; send smaller batches: the limits are limits.decompressed_bytes_max, whose default follows the node's memory, and 1000 times the compressed size"
        }
        _ => "",
    };
    AppendRefusal::new(code, format!("{error}{remedy}"))
}

#[cfg(test)]
mod tests {
    use streambus_proto::records::{BatchBuilder, Codec, NewRecord, set_max_timestamp};

    use super::*;

    const NOW: i64 = 1_000_000;

    fn rules(before: i64, after: i64) -> RecordRules {
        RecordRules {
            keys: false,
            timestamps: Some(NOW.saturating_sub(before)..=NOW.saturating_add(after)),
        }
    }

    #[test]
    fn headers_are_believed_within_what_the_topic_allows() {
        // Proves the rule for compressed batches, row by row: base and largest timestamp of the
        // header, believed or not.
        let table = [
            (NOW, NOW, true),
            (NOW - 5, NOW, true),
            (NOW, NOW - 1, false), // Below the base.
            (NOW, 0, false),       // What sarama 1.43 sends.
            (NOW, -1, false),
            (-1, -1, false),
            (0, 0, false), // Before what is allowed.
            (NOW, NOW + 10, true),
            (NOW, NOW + 11, false), // After what is allowed.
            (NOW - 100, NOW, true),
            (NOW - 101, NOW, false),
            (i64::MIN, i64::MAX, false),
        ];
        for (base, newest, believed) in table {
            let mut builder = BatchBuilder::new(Codec::Zstd);
            builder.push(&NewRecord {
                timestamp: base,
                ..NewRecord::default()
            });
            let mut bytes = builder.build();
            set_max_timestamp(&mut bytes, newest);
            let batch = BatchView::produced(&bytes).unwrap();
            assert_eq!(
                rules(100, 10).trusts_header(&batch),
                believed,
                "{base} to {newest}"
            );
            let broker_clock = RecordRules {
                keys: true,
                timestamps: None,
            };
            assert!(broker_clock.trusts_header(&batch));
        }
    }

    #[test]
    fn a_range_is_allowed_if_both_its_ends_are() {
        // Proves, from the ends of the type on, that -1 is no timestamp and that nothing overflows.
        let table = [
            (&[NOW, NOW + 10][..], true),
            (&[NOW + 11], false),
            (&[NOW - 101, NOW], false),
            (&[-1, -1], true),
            (&[-1, NOW], true),
            (&[-1, 5], false),
            (&[-2], false),
            (&[i64::MIN], false),
            (&[i64::MAX], false),
        ];
        for (timestamps, allowed) in table {
            let mut range = TimestampRange::EMPTY;
            for timestamp in timestamps {
                range.see(*timestamp);
            }
            assert_eq!(
                rules(100, 10).allows_timestamps(range),
                allowed,
                "{timestamps:?}"
            );
        }
        let mut range = TimestampRange::EMPTY;
        range.see(i64::MAX);
        assert!(rules(i64::MAX, i64::MAX).allows_timestamps(range));
    }

    #[test]
    fn records_that_are_to_blame_are_named() {
        // Proves Kafka's codes and words for records without a key and out of time, that the time
        // goes before, that a bounded number is named, and that records in other places are
        // refused.
        let record = |offset_delta, timestamp, has_key| ScannedRecord {
            offset_delta,
            timestamp,
            has_key,
        };
        let mut contents = Contents::new(RecordRules {
            keys: true,
            ..rules(100, 10)
        });
        for one in [
            record(0, NOW, true),
            record(1, NOW + 5, true),
            record(2, -1, true),
        ] {
            assert!(contents.check_record(one).is_continue());
        }
        assert_eq!(contents.max_timestamp_or_refusal(), Ok(NOW + 5));
        let _ = contents.check_record(record(3, NOW, false));
        let refused = contents.max_timestamp_or_refusal().unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidRecord);
        assert_eq!(refused.records, [(3, Cow::Borrowed(KEYLESS))]);
        let _ = contents.check_record(record(4, 7, true));
        let refused = contents.max_timestamp_or_refusal().unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidTimestamp);
        let said = "Timestamp 7 of message with offset 4 is out of range. The timestamp should be within [999900, 1000010]";
        assert_eq!(refused.records[1], (4, Cow::Borrowed(said)));
        for index in 5..5_000 {
            let _ = contents.check_record(record(index, NOW, false));
        }
        assert_eq!(
            contents
                .max_timestamp_or_refusal()
                .unwrap_err()
                .records
                .len(),
            NAMED_RECORDS_MAX
        );
        assert!(contents.check_record(record(7, NOW, true)).is_break());
        let refused = contents.max_timestamp_or_refusal().unwrap_err();
        assert_eq!(
            (refused.code, refused.records.len()),
            (ErrorCode::InvalidRecord, 0)
        );
    }
}
