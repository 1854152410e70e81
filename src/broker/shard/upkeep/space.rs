//! Free space: batches are refused before the disk is full. Retention, deletion and flushes, which
//! free space, need some space themselves.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::{DiskState, THIRD_VERSION};
use streambus_proto::error_code::ErrorCode;
use streambus_shards::{CoreId, Instant, disk, now, spawn, timeout};
use streambus_storage::{Lane, LaneConditions};
use streambus_telemetry::{CoreMetrics, LowSpace};

use super::gauge;
use crate::Shard;
use crate::asks::{AppendRefusal, DiskRoom};

/// The highest age of the last look at the file system when a batch is appended. A fast disk writes
/// 250 MB in this time, half of the default `storage.min_free_bytes`. A look takes about a
/// microsecond.
const LOOK_AGE_MAX: Duration = Duration::from_millis(100);
/// Batches are accepted again once this fraction of the limit is free above the limit. Otherwise a
/// disk at the limit would switch between the two states with each batch.
const RESUME_ABOVE_PART: u64 = 8;
/// Plans leave each lane the room of this many log files: two further logs, a flush and a merge.
const WORKING_LOG_FILES: u64 = 4;
/// Fills in percent, each with the percentage of tables that may be dead from there on. Each step
/// about doubles what a rewrite copies for a byte that it frees.
const DEAD_PERCENT_BY_FILL: [(u64, u64); 4] = [(0, 50), (60, 15), (80, 8), (92, 4)];

/// The fill from which local retention no longer keeps uploaded records.
const TIGHT_PERCENT: u64 = 90;

/// A disk hangs if a commit, or a wait for room in a lane, takes this long.
pub const HANGS_AFTER: Duration = Duration::from_secs(3);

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
    capacity_bytes: u64,
    is_low: bool,
}

impl Watermark {
    /// Accepts all batches until the first look.
    fn new(min_free_bytes: u64) -> Watermark {
        Watermark {
            min_free_bytes,
            free_bytes: u64::MAX,
            capacity_bytes: u64::MAX,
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

    /// How full the disk is. At 100, batches are refused.
    fn fill_percent(&self) -> u64 {
        let usable = self.capacity_bytes.saturating_sub(self.min_free_bytes);
        let used = self.capacity_bytes.saturating_sub(self.free_bytes);
        (used / (usable / 100).max(1)).min(100)
    }

    fn conditions(&self, may_write_once: bool) -> LaneConditions {
        let mut steps = DEAD_PERCENT_BY_FILL.into_iter();
        let step = steps.rfind(|(from, _)| *from <= self.fill_percent());
        LaneConditions {
            may_write_once,
            is_short_of_space: self.is_low,
            dead_percent_max: step.map(|(_, percent)| percent),
            free_bytes_min: self.resume_bytes(),
        }
    }

    /// The free space at which batches are accepted again.
    fn resume_bytes(&self) -> u64 {
        self.min_free_bytes
            .saturating_add(self.min_free_bytes / RESUME_ABOVE_PART)
    }

    /// Moves leave a twentieth of the disk, or the minimum once more if that is less.
    fn is_nearly_full(&self) -> bool {
        let margin = self.min_free_bytes.min(self.capacity_bytes / 20);
        self.is_low || self.free_bytes < self.min_free_bytes.saturating_add(margin)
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

/// Tells the lanes of the cluster's version and of the free space. Call it about once a second.
pub fn tend_lanes(shard: &Shard) {
    let may_write_once = shard.image(|image| image.version()) >= THIRD_VERSION;
    let space = &shard.space;
    let has_others = shard.image(|image| image.disks(image.node()).is_some());
    space.has_other_disks.set(has_others);
    for (number, lane) in shard.lanes.working() {
        let disk = space.disk(lane);
        lane.tend(disk.watermark.get().conditions(may_write_once));
        let state = shard.image(|image| image.lane_state(image.node(), number));
        disk.is_slow.set(state == DiskState::Slow);
    }
    for disk in space.working() {
        let hangs =
            disk.has_stuck_lane.get() || disk.lanes.iter().any(|it| it.commit_time() > HANGS_AFTER);
        disk.hangs.set(hangs);
        if hangs && has_others {
            shard.wake_writers();
        }
    }
}

/// The refusal of a batch for a disk that holds up others. It may still be committed.
fn unanswered() -> AppendRefusal {
    let message = "the disk of the partition hangs or is very slow; send the batch again";
    AppendRefusal::new(ErrorCode::KafkaStorageError, message.to_owned())
}

/// The free space of the disks that have a core's lanes, as of the last look.
pub struct Space {
    core: CoreId,
    disks: Vec<DiskSpace>,
    looked: Cell<Instant>,
    /// The positions of the node's disks that have failed.
    failed: RefCell<Vec<usize>>,
    /// Whether the node has several. Connections then carry the batches of more than one.
    has_other_disks: Cell<bool>,
}

/// The free space of one data directory.
pub struct DiskSpace {
    /// Its position among the node's directories.
    position: usize,
    directory: PathBuf,
    lanes: Vec<Rc<Lane>>,
    watermark: Cell<Watermark>,
    is_slow: Cell<bool>,
    hangs: Cell<bool>,
    /// Whether a lane has had no room for [`HANGS_AFTER`], and still has none.
    has_stuck_lane: Rc<Cell<bool>>,
}

impl Space {
    /// The space of a core with one disk.
    pub fn new(core: CoreId, directory: PathBuf, min_free_bytes: u64) -> Space {
        Space::of_disks(
            core,
            vec![DiskSpace::new((0, directory), Vec::new(), min_free_bytes)],
        )
    }

    /// Accepts all batches until the first look.
    ///
    /// # Panics
    /// Without a disk.
    pub fn of_disks(core: CoreId, disks: Vec<DiskSpace>) -> Space {
        assert!(!disks.is_empty(), "core {core} has no disk");
        Space {
            core,
            disks,
            looked: Cell::new(now()),
            failed: RefCell::default(),
            has_other_disks: Cell::default(),
        }
    }

    fn disk(&self, lane: &Rc<Lane>) -> &DiskSpace {
        let has_it = |disk: &&DiskSpace| disk.lanes.iter().any(|one| Rc::ptr_eq(one, lane));
        self.disks[1..]
            .iter()
            .find(has_it)
            .unwrap_or(&self.disks[0])
    }

    /// The position of a lane's directory among the node's.
    pub(crate) fn position_of(&self, lane: &Rc<Lane>) -> usize {
        self.disk(lane).position
    }

    pub(crate) fn directory_of(&self, lane: &Rc<Lane>) -> String {
        self.disk(lane).directory.display().to_string()
    }

    /// The directories whose disks hang.
    pub(crate) fn hung(&self) -> Vec<String> {
        let hung = self.working().filter(|disk| disk.hangs.get());
        hung.map(|it| it.directory.display().to_string()).collect()
    }

    /// The refusal of a request that would wait for a disk that hangs, and hold up other disks.
    pub(crate) fn hang_refusal(&self, lane: &Rc<Lane>) -> Option<AppendRefusal> {
        (self.has_other_disks.get() && self.disk(lane).hangs.get()).then(unanswered)
    }

    /// Whether nobody waits for room in a lane, because its disk hangs or is slow.
    pub(crate) fn is_spared(&self, lane: &Rc<Lane>) -> bool {
        let disk = self.disk(lane);
        self.has_other_disks.get() && (disk.hangs.get() || disk.is_slow.get())
    }

    /// Waits until a full lane should be tried again, unless that would hold up other disks.
    pub(crate) async fn wait_for_room(&self, lane: &Rc<Lane>) -> Result<(), AppendRefusal> {
        if !self.has_other_disks.get() {
            lane.writable().await;
            return Ok(());
        }
        if self.is_spared(lane) {
            return Err(unanswered());
        }
        if timeout(HANGS_AFTER, lane.writable()).await.is_ok() {
            return Ok(());
        }
        let disk = self.disk(lane);
        let lane = Rc::clone(lane);
        disk.hangs.set(true);
        if !disk.has_stuck_lane.replace(true) {
            let is_stuck = Rc::clone(&disk.has_stuck_lane);
            let ending = async move {
                lane.writable().await;
                is_stuck.set(false);
            };
            spawn(ending).detach();
        }
        Err(unanswered())
    }

    /// What operators see while batches are refused: the disk with the least space.
    pub(crate) fn low(&self) -> Option<LowSpace> {
        let low = |disk: &DiskSpace| disk.watermark.get().low(&disk.directory.to_string_lossy());
        self.working()
            .filter_map(low)
            .min_by_key(|low| low.free_bytes)
    }

    /// The position of a lane's disk, and its space. Only the lane's own dead bytes count.
    pub(crate) fn room(&self, lane: &Rc<Lane>) -> (usize, DiskRoom) {
        let disk = self.disk(lane);
        let dead_bytes = lane.stats().dead_bytes;
        let Watermark {
            free_bytes,
            min_free_bytes,
            ..
        } = disk.watermark.get();
        (
            disk.position,
            DiskRoom {
                free_bytes,
                min_free_bytes,
                working_bytes: WORKING_LOG_FILES * lane.batch_bytes_max() as u64,
                dead_bytes,
            },
        )
    }

    fn working(&self) -> impl Iterator<Item = &DiskSpace> {
        let disks = self.disks.iter();
        disks.filter(|disk| !self.failed.borrow().contains(&disk.position))
    }

    /// The positions of the disks that this core knows to have failed.
    pub fn failed(&self) -> Vec<usize> {
        self.failed.borrow().clone()
    }

    /// Returns whether that is news.
    pub(crate) fn note_failure(&self, position: usize) -> bool {
        let mut failed = self.failed.borrow_mut();
        let is_new = !failed.contains(&position);
        failed.extend(is_new.then_some(position));
        is_new
    }

    /// Whether the disk of a lane should lose what the store has too.
    pub(crate) fn is_tight(&self, lane: &Rc<Lane>) -> bool {
        let watermark = self.disk(lane).watermark.get();
        watermark.is_nearly_full() || watermark.fill_percent() >= TIGHT_PERCENT
    }

    /// Whether the disk of a lane has too little space for what a move copies.
    pub(crate) fn is_nearly_full(&self, lane: &Rc<Lane>, metrics: &CoreMetrics) -> bool {
        self.look_if_due(metrics);
        self.disk(lane).watermark.get().is_nearly_full()
    }

    /// The refusal of a batch, if its lane has no space for it.
    pub(crate) fn refusal(&self, lane: &Rc<Lane>, metrics: &CoreMetrics) -> Option<AppendRefusal> {
        self.look_if_due(metrics);
        self.disk(lane).watermark.get().refusal()
    }

    /// Why the disk refuses the records of a coordinator. They may use half of the space that must
    /// stay free, so that consumers can go on reading.
    pub(crate) fn coordinator_refusal(
        &self,
        lane: &Rc<Lane>,
        metrics: &CoreMetrics,
    ) -> Option<AppendRefusal> {
        let refusal = self.refusal(lane, metrics)?;
        let watermark = self.disk(lane).watermark.get();
        (watermark.free_bytes < watermark.min_free_bytes / 2).then_some(refusal)
    }

    fn look_if_due(&self, metrics: &CoreMetrics) {
        if self.looked.get().elapsed() >= LOOK_AGE_MAX {
            self.look(metrics);
        }
    }

    /// Reads the free space. The metrics show the fullest disk.
    pub fn look(&self, metrics: &CoreMetrics) {
        self.looked.set(now());
        let sizes = self.working().filter_map(|one| {
            // A file system that can't be asked fails writes too, and those failures are handled.
            let (capacity_bytes, free_bytes) = disk::space(&one.directory).ok()?;
            one.note(self.core.0, capacity_bytes, free_bytes);
            Some((gauge(free_bytes), gauge(capacity_bytes)))
        });
        let fullest = sizes.min_by(|one, other| (one.0 / one.1).total_cmp(&(other.0 / other.1)));
        if let Some((free_bytes, capacity_bytes)) = fullest {
            let storage = &metrics.storage;
            storage.disk_free_bytes.set(free_bytes);
            storage.disk_capacity_bytes.set(capacity_bytes);
            storage.low_space.set(u8::from(self.low().is_some()));
        }
    }
}

impl DiskSpace {
    /// A directory with its position among the node's, and the core's lanes in it.
    pub fn new(
        (position, directory): (usize, PathBuf),
        lanes: Vec<Rc<Lane>>,
        min_free_bytes: u64,
    ) -> DiskSpace {
        DiskSpace {
            position,
            directory,
            lanes,
            watermark: Cell::new(Watermark::new(min_free_bytes)),
            is_slow: Cell::default(),
            hangs: Cell::default(),
            has_stuck_lane: Rc::default(),
        }
    }

    fn note(&self, core: u16, capacity_bytes: u64, free_bytes: u64) {
        let mut space = self.watermark.get();
        space.capacity_bytes = capacity_bytes;
        let turn = space.look(free_bytes);
        self.watermark.set(space);
        let directory = self.directory.to_str();
        let min_free_bytes = space.min_free_bytes;
        match turn {
            Some(Turn::Low) => tracing::error!(
                core,
                directory,
                free_bytes,
                min_free_bytes,
                "the disk is almost full: produce is refused until there is space"
            ),
            Some(Turn::Recovered) => tracing::info!(
                core,
                directory,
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
    fn fewer_dead_bytes_are_allowed_as_the_refusal_comes_closer() {
        let mut space = Watermark::new(1_000);
        space.capacity_bytes = 11_000;
        for (free_bytes, percent) in [(11_000, 50), (5_001, 50), (5_000, 15), (3_000, 8), (0, 4)] {
            space.look(free_bytes);
            assert_eq!(space.conditions(true).dead_percent_max, Some(percent));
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
