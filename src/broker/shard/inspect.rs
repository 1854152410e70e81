//! Checks of a produced batch. The header is always checked. The records are scanned if the topic
//! needs that, or if the header can't be trusted (`contents.rs` has the rule). If the topic has its
//! own codec, the batch is recompressed.
//!
//! [`inspect`] checks nearly every batch at once, within about 100 µs. A batch that takes longer
//! becomes an [`Inspection`], which scans the records in steps and yields between them.

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::records::{
    BatchRewrite, BatchView, Codec, DecompressLimits, Progress, RecordScan, RecordsError,
    STEP_BYTES,
};
use streambus_rules::partition::BatchFacts;
use streambus_rules::partition::conditions::BatchConditions;
use streambus_rules::partition::producers::ProducerBatch;
use streambus_settings::topics::{DECOMPRESSED_BYTES_ANY, TopicSettings};
use streambus_shards::Buf;

use super::LongWork;
use super::asks::AppendRefusal;
use super::contents::{Contents, RecordRules, unsound};
use super::scans::Scan;
use crate::error;

/// The most records whose timestamps are scanned at once, at about 7 ns each.
const TIMESTAMPS_AT_ONCE_MAX: i32 = 16_384;
/// The largest compressed batch that is scanned at once, provided that it decompresses to no more
/// than [`STEP_BYTES`].
const SCANNED_BYTES_MAX: usize = 16 << 10;
/// The largest batch that is recompressed at once. A codec takes up to 20 ns per byte.
const REWRITTEN_BYTES_MAX: usize = 4 << 10;
/// Bytes that are recompressed between two yields.
const REWRITE_STEP_BYTES: usize = 8 << 10;

/// The most decompressed bytes of a batch of the usual size. Clients fill batches up to about 1 MB,
/// and most clients count that before compression.
pub(super) const SHORT_BYTES_MAX: usize = 8 << 20;

/// A batch that has passed the checks of this module.
#[derive(Debug, Clone)]
pub(super) struct SoundBatch {
    /// The batch as produced, or recompressed with another codec.
    pub(super) records: Buf,
    pub(super) facts: BatchFacts,
    /// The largest timestamp of its records, if the header is wrong. The append corrects that.
    pub(super) max_timestamp: Option<i64>,
    /// The offsets that its records ask for, once their headers were read for `append.conditions`.
    pub(super) conditions: Option<Box<BatchConditions>>,
}

/// The result of [`inspect`].
#[derive(Debug)]
pub(super) enum InspectionOutcome {
    /// All checks are done.
    Sound(SoundBatch),
    /// The records must first be scanned in steps.
    NeedsScan(Inspection),
}

/// A batch whose records must be scanned.
#[derive(Debug)]
pub(super) struct Inspection {
    records: Buf,
    rules: RecordRules,
    /// The codec that the producer has used.
    produced_codec: Codec,
    /// The codec that the topic requires, if the batch must be recompressed.
    required_codec: Option<Codec>,
    settings: Rc<TopicSettings>,
    /// The largest batch that fits a log file.
    file_bytes_max: usize,
}

/// Checks everything about a batch that needs no state of the partition. Work that would take too
/// long is returned as an [`Inspection`].
///
/// `scans_left` is how many batches of the request may still be scanned at once; each such scan
/// lowers it. `file_bytes_max` is the largest batch that fits a log file, which may be less than
/// the topic allows.
///
/// # Errors
/// With Kafka's code; nothing of the batch may be appended.
pub(super) fn inspect(
    records: &Buf,
    settings: &Rc<TopicSettings>,
    file_bytes_max: usize,
    now_ms: i64,
    scans_left: &mut usize,
) -> Result<InspectionOutcome, AppendRefusal> {
    let batch = BatchView::produced(records).map_err(|error| malformed(&error))?;
    // Check the size before anything is decompressed.
    if records.len() > settings.message_max_bytes {
        return Err(too_large(records.len(), settings.message_max_bytes));
    }
    if records.len() > file_bytes_max {
        return Err(too_large_for_file(records.len(), file_bytes_max));
    }
    let rules = RecordRules::new(settings, now_ms);
    let produced_codec = batch.codec().map_err(|error| malformed(&error))?;
    let required_codec = settings
        .stored_codec()
        .filter(|codec| *codec != produced_codec);
    let mut max_timestamp = batch.max_timestamp();
    // Only a scan can check keys or recompress.
    let mut passes_without_scan = !rules.keys && required_codec.is_none();
    if produced_codec != Codec::None {
        // A compressed batch passes on its header alone, unless the size of records is limited.
        passes_without_scan &= rules.trusts_header(&batch)
            && settings.max_decompressed_message_bytes == DECOMPRESSED_BYTES_ANY;
    } else if rules.timestamps.is_some() && passes_without_scan {
        // The timestamps of plain records are cheap to read. If one is not allowed, the scan below
        // finds the record for the error.
        passes_without_scan = batch.record_count() <= TIMESTAMPS_AT_ONCE_MAX;
        if passes_without_scan {
            let range = batch.timestamp_range().map_err(|error| unsound(&error))?;
            max_timestamp = range.newest;
            passes_without_scan = rules.allows_timestamps(range);
        }
    }
    if passes_without_scan {
        let batch = SoundBatch::new(records.clone(), &batch, max_timestamp);
        return Ok(InspectionOutcome::Sound(batch));
    }
    let at_once_bytes_max = match required_codec {
        Some(_) => REWRITTEN_BYTES_MAX,
        None if produced_codec == Codec::None => STEP_BYTES,
        None => SCANNED_BYTES_MAX,
    };
    let inspection = Inspection {
        records: records.clone(),
        rules,
        produced_codec,
        required_codec,
        settings: Rc::clone(settings),
        file_bytes_max,
    };
    if records.len() <= at_once_bytes_max && *scans_left > 0 {
        *scans_left -= 1;
        if let Some(batch) = inspection.scan_at_once()? {
            return Ok(InspectionOutcome::Sound(batch));
        }
    }
    Ok(InspectionOutcome::NeedsScan(inspection))
}

/// Checks that a coordinator's batch is intact. Its records are not scanned.
///
/// # Errors
/// If `records` is damaged, or is not exactly one batch with records.
pub(super) fn inspect_coordinator_batch(records: &Buf) -> Result<SoundBatch, AppendRefusal> {
    let (batch, rest) = BatchView::split_first(records).map_err(|error| malformed(&error))?;
    batch.verify().map_err(|error| malformed(&error))?;
    if !rest.is_empty() || batch.record_count() == 0 {
        return Err(malformed(&RecordsError::Invalid(
            "not one batch with records",
        )));
    }
    if batch.attributes().is_control() {
        return Err(malformed(&RecordsError::Invalid(
            "markers are written with `WriteMarkers`",
        )));
    }
    Ok(SoundBatch::new(
        records.clone(),
        &batch,
        batch.max_timestamp(),
    ))
}

impl InspectionOutcome {
    /// The facts of the batch, as far as its header gives them.
    pub(super) fn facts(&self) -> Option<BatchFacts> {
        match self {
            InspectionOutcome::Sound(batch) => Some(batch.facts),
            InspectionOutcome::NeedsScan(Inspection { records, .. }) => {
                let (batch, _) = BatchView::split_first(records).ok()?;
                Some(SoundBatch::new(records.clone(), &batch, batch.max_timestamp()).facts)
            }
        }
    }

    /// The facts that the transaction rules need, if the batch is part of a transaction.
    pub(super) fn transactional_facts(&self) -> Option<BatchFacts> {
        let records = match self {
            InspectionOutcome::Sound(batch) => &batch.records,
            InspectionOutcome::NeedsScan(inspection) => &inspection.records,
        };
        let (batch, _) = BatchView::split_first(records).ok()?;
        let is_transactional = batch.attributes().is_transactional();
        is_transactional
            .then(|| SoundBatch::new(records.clone(), &batch, batch.max_timestamp()).facts)
    }
}

impl Inspection {
    /// Scans all records without a yield. `None` if they are too large for one step.
    fn scan_at_once(&self) -> Result<Option<SoundBatch>, AppendRefusal> {
        let batch = BatchView::produced(&self.records).map_err(|error| malformed(&error))?;
        let mut scan = begin_scan(&batch, DecompressLimits::default())?;
        let mut contents = Contents::new(self.rules.clone());
        let progress = scan.step(|record| contents.check_record(record));
        self.check_record_size(&scan)?;
        if progress.map_err(|error| unsound(&error))? == Progress::More {
            return Ok(None);
        }
        let max_timestamp = contents.max_timestamp_or_refusal()?;
        let Some(codec) = self.required_codec else {
            return Ok(Some(SoundBatch::new(
                self.records.clone(),
                &batch,
                max_timestamp,
            )));
        };
        if scan.chunk().len() > REWRITE_STEP_BYTES {
            return Ok(None);
        }
        let mut rewrite = BatchRewrite::new(batch, codec, self.settings.compression_level());
        rewrite.write(scan.chunk());
        self.finish_rewrite(rewrite, max_timestamp).map(Some)
    }

    /// Scans all records, and recompresses them if the topic requires that. Yields between steps.
    async fn scan_in_steps(&self, limits: DecompressLimits) -> Result<SoundBatch, AppendRefusal> {
        let batch = BatchView::produced(&self.records).map_err(|error| malformed(&error))?;
        let mut scan = begin_scan(&batch, limits)?;
        let mut contents = Contents::new(self.rules.clone());
        let level = self.settings.compression_level();
        let mut rewrite = self
            .required_codec
            .map(|codec| BatchRewrite::new(batch, codec, level));
        let mut work = LongWork::default();
        loop {
            let progress = scan.step(|record| contents.check_record(record));
            self.check_record_size(&scan)?;
            let progress = progress.map_err(|error| unsound(&error))?;
            if let Some(rewrite) = &mut rewrite {
                for records in scan.chunk().chunks(REWRITE_STEP_BYTES) {
                    rewrite.write(records);
                    self.check_batch_size(rewrite.bytes())?;
                    work.yield_if_needed().await;
                }
            }
            if progress == Progress::Done {
                break;
            }
            work.yield_if_needed().await;
        }
        let max_timestamp = contents.max_timestamp_or_refusal()?;
        match rewrite {
            Some(rewrite) => self.finish_rewrite(rewrite, max_timestamp),
            None => Ok(SoundBatch::new(self.records.clone(), &batch, max_timestamp)),
        }
    }

    /// Ends a recompression, and checks the size of the new batch.
    fn finish_rewrite(
        &self,
        rewrite: BatchRewrite<'_>,
        max_timestamp: i64,
    ) -> Result<SoundBatch, AppendRefusal> {
        let records = Buf::from(rewrite.finish(max_timestamp));
        self.check_batch_size(records.len())?;
        let batch = BatchView::produced(&records).map_err(|error| malformed(&error))?;
        Ok(SoundBatch::new(records.clone(), &batch, max_timestamp))
    }

    /// Checks the largest record so far against `max.decompressed.message.bytes`. As in Kafka, the
    /// limit is only for batches that came compressed.
    fn check_record_size(&self, scan: &RecordScan<'_>) -> Result<(), AppendRefusal> {
        let bytes = scan.largest_record_bytes();
        let bytes_max = self.settings.max_decompressed_message_bytes;
        if bytes <= bytes_max || self.produced_codec == Codec::None {
            return Ok(());
        }
        let message = format!(
            "a record decompresses to {bytes} bytes, above max.decompressed.message.bytes={bytes_max} of the topic; send smaller records or raise it"
        );
        Err(AppendRefusal::new(ErrorCode::InvalidRecord, message))
    }

    /// Checks the size of a recompressed batch. As in Kafka, `max.message.bytes` applies to it too.
    fn check_batch_size(&self, bytes: usize) -> Result<(), AppendRefusal> {
        let bytes_max = self.settings.message_max_bytes;
        if bytes <= bytes_max.min(self.file_bytes_max) {
            return Ok(());
        }
        if bytes <= bytes_max {
            return Err(too_large_for_file(bytes, self.file_bytes_max));
        }
        let message = format!(
            "a batch of {} bytes becomes {bytes} or more with compression.type of the topic, above its max.message.bytes={bytes_max}; send smaller batches or raise it",
            self.records.len()
        );
        Err(AppendRefusal::new(ErrorCode::MessageTooLarge, message))
    }
}

impl Scan for Inspection {
    type Outcome = SoundBatch;

    fn takes_memory(&self) -> bool {
        self.produced_codec != Codec::None || self.required_codec.is_some()
    }

    fn is_long(&self) -> bool {
        self.records.len() > SHORT_BYTES_MAX
    }

    async fn within(&self, limits: DecompressLimits) -> Result<SoundBatch, AppendRefusal> {
        self.scan_in_steps(limits).await
    }
}

fn begin_scan<'a>(
    batch: &BatchView<'a>,
    limits: DecompressLimits,
) -> Result<RecordScan<'a>, AppendRefusal> {
    RecordScan::new(batch, limits).map_err(|error| unsound(&error))
}

impl SoundBatch {
    /// `batch` is the view of `records`. `max_timestamp` may differ from that in its header.
    fn new(records: Buf, batch: &BatchView<'_>, max_timestamp: i64) -> SoundBatch {
        let record_count = batch.record_count();
        let producer = batch.producer_id().map(|producer_id| ProducerBatch {
            producer_id,
            producer_epoch: batch.producer_epoch(),
            base_sequence: Some(batch.base_sequence()).filter(|sequence| *sequence >= 0),
            record_count,
            max_timestamp_ms: max_timestamp,
            transactional: batch.attributes().is_transactional(),
        });
        SoundBatch {
            facts: BatchFacts {
                size_bytes: records.len(),
                record_count,
                producer,
            },
            max_timestamp: (max_timestamp != batch.max_timestamp()).then_some(max_timestamp),
            conditions: None,
            records,
        }
    }
}

/// The refusal of a batch with a bad header or checksum.
fn malformed(error: &RecordsError) -> AppendRefusal {
    AppendRefusal::new(error::of_batch(error), error.to_string())
}

/// The refusal of a batch above the topic's `max.message.bytes`.
pub(super) fn too_large(bytes: usize, bytes_max: usize) -> AppendRefusal {
    let message = format!(
        "a batch of {bytes} bytes is above max.message.bytes={bytes_max} of the topic; send smaller batches or raise it"
    );
    AppendRefusal::new(ErrorCode::MessageTooLarge, message)
}

/// The refusal of a batch that the topic allows, but that is larger than a file of the write-ahead
/// log. A batch is never split over two files.
fn too_large_for_file(bytes: usize, bytes_max: usize) -> AppendRefusal {
    let message = format!(
        "a batch of {bytes} bytes is above the {bytes_max} that a log file takes; send smaller batches, or raise storage.wal_file_bytes on all nodes"
    );
    AppendRefusal::new(ErrorCode::MessageTooLarge, message)
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use streambus_proto::records::{BatchBuilder, NewRecord, set_max_timestamp};
    use streambus_shards::sim::mutated;

    use super::*;
    use streambus_settings::layers::{ConfigMap, Layers};

    const NOW: i64 = 1_700_000_000_000;
    const FILE_BYTES_MAX: usize = 2 << 20;

    fn settings(configs: &[(&str, &str)]) -> Rc<TopicSettings> {
        let none = ConfigMap::new();
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Rc::new(TopicSettings::resolve(
            &Layers::of_file(&none),
            &configs.iter().map(own).collect(),
        ))
    }

    fn batch(codec: Codec, records: i64, value_bytes: usize) -> Vec<u8> {
        let value = vec![b'v'; value_bytes];
        let mut builder = BatchBuilder::new(codec);
        for index in 0..records {
            builder.push(&NewRecord {
                timestamp: NOW + index,
                key: Some(b"key"),
                value: Some(&value),
                ..NewRecord::default()
            });
        }
        builder.build()
    }

    fn claiming(max_timestamp: i64, mut batch: Vec<u8>) -> Vec<u8> {
        set_max_timestamp(&mut batch, max_timestamp);
        batch
    }

    /// No executor runs here, so this polls through the pauses.
    fn in_steps(inspection: &Inspection) -> Result<SoundBatch, AppendRefusal> {
        let mut context = Context::from_waker(Waker::noop());
        let mut steps = std::pin::pin!(inspection.in_steps());
        let began = streambus_shards::now();
        while began.elapsed().as_secs() < 60 {
            if let Poll::Ready(done) = steps.as_mut().poll(&mut context) {
                return done;
            }
        }
        panic!("it waits for something")
    }

    /// Whether it was seen at once, and what came of it then or in steps.
    fn inspected(
        bytes: &[u8],
        settings: &Rc<TopicSettings>,
    ) -> (bool, Result<SoundBatch, ErrorCode>) {
        let records = Buf::from(bytes.to_vec());
        match inspect(&records, settings, FILE_BYTES_MAX, NOW, &mut 1) {
            Ok(InspectionOutcome::Sound(batch)) => (true, Ok(batch)),
            Ok(InspectionOutcome::NeedsScan(inspection)) => {
                (false, in_steps(&inspection).map_err(|refusal| refusal.code))
            }
            Err(refusal) => (true, Err(refusal.code)),
        }
    }

    #[test]
    fn a_compressed_record_above_the_topics_limit_is_refused() {
        // A record with a value of 90 bytes has 100 after its length.
        let limited = settings(&[("max.decompressed.message.bytes", "100")]);
        for (codec, records, value_bytes, is_taken) in [
            (Codec::Gzip, 3, 90, true),
            (Codec::Gzip, 3, 91, false),
            (Codec::Zstd, 5_000, 80, true),
            (Codec::Lz4, 1, 3_000_000, false),
            (Codec::None, 3, 5_000, true),
        ] {
            let (_, outcome) = inspected(&batch(codec, records, value_bytes), &limited);
            let expected = (!is_taken).then_some(ErrorCode::InvalidRecord);
            assert_eq!(outcome.err(), expected, "{codec:?} {value_bytes}");
        }
    }

    #[expect(clippy::too_many_lines, reason = "one table")]
    #[test]
    fn what_takes_long_is_done_in_steps_and_all_is_found() {
        // Proves, row by row, which batches are seen at once, with which codec they are stored, and
        // what their header is stamped with.
        let plain = settings(&[]);
        let compacted = settings(&[("cleanup.policy", "compact")]);
        let broker_clock = settings(&[("message.timestamp.type", "LogAppendTime")]);
        let zstd = settings(&[("compression.type", "zstd")]);
        let stored_plain = settings(&[("compression.type", "uncompressed")]);
        let none = Codec::None;
        let gzip = Codec::Gzip;
        let table = [
            ("honest", &plain, batch(none, 3, 10), true, none, None),
            (
                "honest and compressed",
                &plain,
                batch(gzip, 3, 500_000),
                true,
                gzip,
                None,
            ),
            (
                "claims 0",
                &plain,
                claiming(0, batch(none, 3, 10)),
                true,
                none,
                Some(NOW + 2),
            ),
            (
                "claims -1",
                &plain,
                claiming(-1, batch(gzip, 3, 10)),
                true,
                gzip,
                Some(NOW + 2),
            ),
            (
                "claims 0, large",
                &plain,
                claiming(0, batch(gzip, 3, 50_000)),
                false,
                gzip,
                Some(NOW + 2),
            ),
            (
                "many records",
                &plain,
                batch(none, 20_000, 10),
                false,
                none,
                None,
            ),
            (
                "claims 0, broker's clock",
                &broker_clock,
                claiming(0, batch(gzip, 3, 10)),
                true,
                gzip,
                None,
            ),
            ("keys", &compacted, batch(none, 3, 10), true, none, None),
            (
                "keys, compressed",
                &compacted,
                batch(gzip, 3, 10),
                true,
                gzip,
                None,
            ),
            (
                "keys, large",
                &compacted,
                batch(gzip, 3, 50_000),
                false,
                gzip,
                None,
            ),
            (
                "own codec",
                &zstd,
                batch(none, 3, 10),
                true,
                Codec::Zstd,
                None,
            ),
            (
                "own codec, large",
                &zstd,
                batch(gzip, 3, 50_000),
                false,
                Codec::Zstd,
                None,
            ),
            (
                "own codec already",
                &zstd,
                batch(Codec::Zstd, 3, 50_000),
                true,
                Codec::Zstd,
                None,
            ),
            (
                "claims 0, own codec",
                &stored_plain,
                claiming(0, batch(gzip, 3, 10)),
                true,
                none,
                None,
            ),
        ];
        for (name, settings, bytes, at_once, codec, stamp) in table {
            let (seen, sound) = inspected(&bytes, settings);
            let sound = sound.unwrap_or_else(|code| panic!("{name}: {code:?}"));
            assert_eq!(seen, at_once, "{name}");
            assert_eq!(sound.max_timestamp, stamp, "{name}");
            let stored = BatchView::produced(&sound.records).expect("a sound batch");
            assert_eq!(stored.codec(), Ok(codec), "{name}");
            assert_eq!(sound.facts.size_bytes, sound.records.len(), "{name}");
            if codec
                != BatchView::produced(&bytes)
                    .expect("a batch")
                    .codec()
                    .expect("a codec")
            {
                assert!(stored.max_timestamp() > NOW, "{name}");
            }
        }
    }

    #[test]
    fn a_batch_must_fit_a_log_file_whatever_the_topic_allows() {
        // Proves it for a batch as it comes, and for one that grows when it is decompressed.
        let plain = settings(&[
            ("max.message.bytes", "104857600"),
            ("compression.type", "uncompressed"),
        ]);
        for codec in [Codec::None, Codec::Zstd] {
            assert!(inspected(&batch(codec, 2, 1_000_000), &plain).1.is_ok());
            let refused = inspected(&batch(codec, 3, 1_000_000), &plain).1;
            assert_eq!(refused.err(), Some(ErrorCode::MessageTooLarge));
        }
    }

    #[test]
    fn batches_of_a_request_are_scanned_at_once_up_to_a_bound() {
        // Proves that a request of many compressed batches does not hold the core: those beyond the
        // bound are put off.
        let compacted = settings(&[("cleanup.policy", "compact")]);
        let records = Buf::from(batch(Codec::Gzip, 3, 10));
        let mut left = 2;
        let mut seen = || {
            let inspected = inspect(&records, &compacted, FILE_BYTES_MAX, NOW, &mut left);
            matches!(inspected, Ok(InspectionOutcome::Sound(_)))
        };
        assert_eq!([seen(), seen(), seen(), seen()], [true, true, false, false]);
    }

    #[test]
    fn no_bytes_of_a_batch_make_an_inspection_panic() {
        // Proves with mutations, checksum made to fit, that what is taken has the size that its
        // facts say.
        let configs = [
            settings(&[("cleanup.policy", "compact")]),
            settings(&[("compression.type", "lz4"), ("max.message.bytes", "100000")]),
            settings(&[("message.timestamp.before.max.ms", "1000")]),
        ];
        for codec in Codec::ALL {
            mutated(&[batch(codec, 20, 100)], |bytes| {
                if bytes.len() < 61 {
                    return;
                }
                let claimed = bytes.get(35..43).and_then(|field| field.first_chunk());
                let claimed = i64::from_be_bytes(*claimed.expect("in the header"));
                let bytes = claiming(claimed, bytes.clone());
                for settings in &configs {
                    if let (_, Ok(sound)) = inspected(&bytes, settings) {
                        assert_eq!(sound.facts.size_bytes, sound.records.len());
                        assert!(sound.records.len() <= settings.message_max_bytes);
                    }
                }
            });
        }
    }
}
