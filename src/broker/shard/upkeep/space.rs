//! Free space: batches are refused before the disk is full. Retention, deletion and flushes, which
//! free space, need some space themselves.

use std::cell::Cell;
use std::path::PathBuf;
use std::time::Duration;

use streambus_metadata::THIRD_VERSION;
use streambus_proto::error_code::ErrorCode;
use streambus_shards::{CoreId, Instant, disk, now};
use streambus_storage::LaneConditions;
use streambus_telemetry::{CoreMetrics, LowSpace};

use super::gauge;
use crate::shard::Shard;
use crate::shard::asks::AppendRefusal;

/// The highest age of the last look at the file system when a batch is appended. A fast disk writes
/// 250 MB in this time, half of the default `storage.min_free_bytes`. A look takes about a
/// microsecond.
const LOOK_AGE_MAX: Duration = Duration::from_millis(100);
/// Batches are accepted again once this fraction of the limit is free above the limit. Otherwise a
/// disk at the limit would switch between the two states with each batch.
const RESUME_ABOVE_PART: u64 = 8;

/// What has changed since the last look at the free space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// Batches are refused from now on.
    Low,
    /// Batches are accepted again.
    Recovered,
}

/// Whether there is space for batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Watermark {
    min_free_bytes: u64,
    free_bytes: u64,
    is_low: bool,
}

impl Watermark {
    /// Accepts all batches until the first look.
    fn new(min_free_bytes: u64) -> Watermark {
        Watermark {
            min_free_bytes,
            free_bytes: u64::MAX,
            is_low: false,
        }
    }

    /// Evaluates the free space. Returns what has changed.
    fn look(&mut self, free_bytes: u64) -> Option<Turn> {
        self.free_bytes = free_bytes;
        if !self.is_low && free_bytes < self.min_free_bytes {
            self.is_low = true;
            return Some(Turn::Low);
        }
        if self.is_low && free_bytes >= self.resume_bytes() {
            self.is_low = false;
            return Some(Turn::Recovered);
        }
        None
    }

    /// The free space at which batches are accepted again.
    fn resume_bytes(&self) -> u64 {
        self.min_free_bytes
            .saturating_add(self.min_free_bytes / RESUME_ABOVE_PART)
    }

    fn low(&self, directory: &str) -> Option<LowSpace> {
        self.is_low.then(|| LowSpace {
            directory: directory.to_owned(),
            free_bytes: self.free_bytes,
            min_free_bytes: self.min_free_bytes,
            resume_bytes: self.resume_bytes(),
        })
    }

    /// The refusal of a batch, if there is no space for it.
    fn refusal(&self) -> Option<AppendRefusal> {
        self.is_low.then(|| {
            let message = format!(
                "the disk has {} bytes free, and storage.min_free_bytes={} must stay free; produce is taken again at {}: delete topics, shorten retention, or make room",
                self.free_bytes,
                self.min_free_bytes,
                self.resume_bytes()
            );
            AppendRefusal::new(ErrorCode::KafkaStorageError, message)
        })
    }
}

impl Shard {
    /// Tells the lanes of the cluster's version and of the free space. Call it about once a second.
    pub fn tend_lanes(&self) {
        let conditions = LaneConditions {
            may_write_once: self.image(|image| image.version()) >= THIRD_VERSION,
            is_short_of_space: self.space.watermark.get().is_low,
        };
        self.lanes.each().for_each(|lane| lane.tend(conditions));
    }
}

/// The free space of the data directory, as of the last look.
#[derive(Debug)]
pub struct Space {
    core: CoreId,
    directory: PathBuf,
    watermark: Cell<Watermark>,
    looked: Cell<Instant>,
}

impl Space {
    /// Accepts all batches until the first look.
    pub fn new(core: CoreId, directory: PathBuf, min_free_bytes: u64) -> Space {
        Space {
            core,
            directory,
            watermark: Cell::new(Watermark::new(min_free_bytes)),
            looked: Cell::new(now()),
        }
    }

    /// What operators see while batches are refused.
    pub(super) fn low(&self) -> Option<LowSpace> {
        let directory = self.directory.display().to_string();
        self.watermark.get().low(&directory)
    }

    /// The refusal of a batch, if there is no space for it. Looks at the disk if the last look is
    /// too old.
    pub(in crate::shard) fn refusal(&self, metrics: &CoreMetrics) -> Option<AppendRefusal> {
        if self.looked.get().elapsed() >= LOOK_AGE_MAX {
            self.look(metrics);
        }
        self.watermark.get().refusal()
    }

    /// The same for the records of a coordinator. They may use half of the space that must stay
    /// free, so that consumers can go on reading.
    pub(in crate::shard) fn coordinator_refusal(
        &self,
        metrics: &CoreMetrics,
    ) -> Option<AppendRefusal> {
        let refusal = self.refusal(metrics)?;
        let watermark = self.watermark.get();
        (watermark.free_bytes < watermark.min_free_bytes / 2).then_some(refusal)
    }

    /// Reads the free space. Batches are refused while it is below the limit.
    pub fn look(&self, metrics: &CoreMetrics) {
        self.looked.set(now());
        // A file system that can't be asked fails writes too, and those failures are handled.
        let Ok((capacity_bytes, free_bytes)) = disk::space(&self.directory) else {
            return;
        };
        let mut space = self.watermark.get();
        let turn = space.look(free_bytes);
        self.watermark.set(space);
        let storage = &metrics.storage;
        storage.disk_free_bytes.set(gauge(free_bytes));
        storage.disk_capacity_bytes.set(gauge(capacity_bytes));
        storage.low_space.set(f64::from(u8::from(space.is_low)));
        let (core, min_free_bytes) = (self.core.0, space.min_free_bytes);
        match turn {
            Some(Turn::Low) => tracing::error!(
                core,
                free_bytes,
                min_free_bytes,
                "the disk is almost full: produce is refused until there is space"
            ),
            Some(Turn::Recovered) => tracing::info!(
                core,
                free_bytes,
                min_free_bytes,
                "there is space again: produce is taken"
            ),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn produce_stops_below_the_limit_and_resumes_above_it() {
        // Proves both limits, the gap between them, and that each change is logged once.
        let mut space = Watermark::new(800);
        assert_eq!(space.refusal(), None, "before the first look");
        let looks = [
            (801, None, false),
            (800, None, false),
            (799, Some(Turn::Low), true),
            (0, None, true),
            (800, None, true),
            (899, None, true),
            (900, Some(Turn::Recovered), false),
            (800, None, false),
            (10, Some(Turn::Low), true),
            (u64::MAX, Some(Turn::Recovered), false),
        ];
        for (step, (free_bytes, turn, refused)) in looks.into_iter().enumerate() {
            assert_eq!(space.look(free_bytes), turn, "step {step}");
            assert_eq!(space.refusal().is_some(), refused, "step {step}");
        }
    }

    #[test]
    fn a_refusal_is_retriable_and_says_what_to_do() {
        // Proves the code and that both numbers and the setting are named.
        let mut space = Watermark::new(800);
        space.look(7);
        let refusal = space.refusal().expect("7 < 800");
        assert_eq!(refusal.code, ErrorCode::KafkaStorageError);
        assert!(refusal.code.is_retriable());
        for part in ["7 bytes", "storage.min_free_bytes=800", "900"] {
            assert!(refusal.message.contains(part), "{}", refusal.message);
        }
    }

    #[test]
    fn the_largest_limit_has_no_overflow() {
        // Proves that a limit beyond all disks refuses, and does not wrap.
        let mut space = Watermark::new(u64::MAX);
        assert_eq!(space.look(u64::MAX - 1), Some(Turn::Low));
        assert_eq!(space.look(u64::MAX), Some(Turn::Recovered));
    }
}
