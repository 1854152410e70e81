//! Watches the disks of a core: their free space, and whether they hang.
//!
//! Batches are refused before a disk is full, because retention, deletion and flushes need some
//! space themselves in order to free space.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::{DiskState, SIXTH_VERSION};
use streambus_proto::error_code::ErrorCode;
use streambus_shards::{CoreId, Instant, disk, now, spawn, timeout};
use streambus_storage::{Lane, LaneConditions};
use streambus_telemetry::{CoreMetrics, LowSpace};

use super::gauge;
use crate::Shard;
use crate::asks::{AppendRefusal, DiskRoom};

/// An append measures the free space again if the last measurement is this old. A fast disk writes
/// 250 MB in this time, half of the default `storage.min_free_bytes`. A measurement takes about a
/// microsecond.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_millis(100);
/// Batches are accepted again once the free space exceeds the limit by the limit divided by this.
/// With a limit of 800 MB, batches are refused below 800 MB and accepted again at 900 MB. Otherwise
/// a disk at the limit would switch between the two states with each batch.
const RESUME_MARGIN_DIVISOR: u64 = 8;
/// Plans that place replicas leave each lane the space of this many log files: two further logs,
/// a flush and a merge.
const WORKING_LOG_FILES: u64 = 4;
/// Pairs of percentages: from this fill of the disk on, this share of the tables' bytes may be
/// dead. Each step about doubles what a rewrite copies for each byte that it frees.
const DEAD_PERCENT_BY_FILL: [(u64, u64); 4] = [(0, 50), (60, 15), (80, 8), (92, 4)];

/// From this fill of a disk on, local retention no longer keeps records that were uploaded.
const TIGHT_PERCENT: u64 = 90;

/// A disk hangs if a commit, or a wait for room in a lane, takes this long.
pub const HANGS_AFTER: Duration = Duration::from_secs(3);

/// How the state of a disk has changed with a measurement of its free space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SpaceTransition {
    /// Batches are refused from now on.
    Low,
    /// Batches are accepted again.
    Recovered,
}

/// The free space of one disk, and whether it is enough to accept batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct FreeSpace {
    min_free_bytes: u64,
    free_bytes: u64,
    capacity_bytes: u64,
    is_low: bool,
}

impl FreeSpace {
    /// Accepts all batches until the first measurement.
    fn new(min_free_bytes: u64) -> FreeSpace {
        FreeSpace {
            min_free_bytes,
            free_bytes: u64::MAX,
            capacity_bytes: u64::MAX,
            is_low: false,
        }
    }

    /// Records a measurement. Returns the change of state, if there is one.
    fn record(&mut self, free_bytes: u64) -> Option<SpaceTransition> {
        self.free_bytes = free_bytes;
        if !self.is_low && free_bytes < self.min_free_bytes {
            self.is_low = true;
            return Some(SpaceTransition::Low);
        }
        if self.is_low && free_bytes >= self.resume_bytes() {
            self.is_low = false;
            return Some(SpaceTransition::Recovered);
        }
        None
    }

    /// How full the disk is. At 100, batches are refused.
    fn fill_percent(&self) -> u64 {
        let usable = self.capacity_bytes.saturating_sub(self.min_free_bytes);
        let used = self.capacity_bytes.saturating_sub(self.free_bytes);
        (used / (usable / 100).max(1)).min(100)
    }

    /// What the lanes on this disk must know about its space.
    fn conditions(&self, may_merge_indexes: bool) -> LaneConditions {
        let mut steps = DEAD_PERCENT_BY_FILL.into_iter();
        let step = steps.rfind(|(from, _)| *from <= self.fill_percent());
        LaneConditions {
            may_write_once: true,
            may_merge_indexes,
            is_short_of_space: self.is_low,
            dead_percent_max: step.map(|(_, percent)| percent),
            free_bytes_min: self.resume_bytes(),
        }
    }

    /// The free space at which batches are accepted again.
    fn resume_bytes(&self) -> u64 {
        self.min_free_bytes
            .saturating_add(self.min_free_bytes / RESUME_MARGIN_DIVISOR)
    }

    /// Whether the disk is too full for the copy of a move. Beyond `min_free_bytes`, moves leave a
    /// margin free: a twentieth of the disk, or `min_free_bytes` again if that is less.
    fn is_nearly_full(&self) -> bool {
        let margin = self.min_free_bytes.min(self.capacity_bytes / 20);
        self.is_low || self.free_bytes < self.min_free_bytes.saturating_add(margin)
    }

    /// What the health report shows while the disk refuses batches.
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

/// Passes the cluster version and the free space on to the lanes, and marks disks as slow or
/// hanging. Call it about once a second.
pub fn update_lane_conditions(shard: &Shard) {
    let may_merge_indexes = shard.image(|image| image.version()) >= SIXTH_VERSION;
    let space = &shard.space;
    let has_others = shard.image(|image| image.disks(image.node()).is_some());
    space.has_other_disks.set(has_others);
    for (number, lane) in shard.lanes.working() {
        let disk = space.disk(lane);
        lane.tend(disk.free_space.get().conditions(may_merge_indexes));
        let state = shard.image(|image| image.lane_state(image.node(), number));
        disk.is_slow.set(state == DiskState::Slow);
    }
    for disk in space.working_disks() {
        let hangs =
            disk.has_stuck_lane.get() || disk.lanes.iter().any(|it| it.commit_time() > HANGS_AFTER);
        disk.hangs.set(hangs);
        if hangs && has_others {
            shard.wake_writers();
        }
    }
}

/// The refusal of a batch whose disk hangs or is slow. The batch may still be committed.
fn slow_disk_refusal() -> AppendRefusal {
    let message = "the disk of the partition hangs or is very slow; send the batch again";
    AppendRefusal::new(ErrorCode::KafkaStorageError, message.to_owned())
}

/// The free space of the disks that have a core's lanes, as of the last measurement.
pub struct Space {
    core: CoreId,
    disks: Vec<DiskSpace>,
    measured_at: Cell<Instant>,
    /// The positions of the node's disks that have failed.
    failed: RefCell<Vec<usize>>,
    /// Whether the node has several disks. A connection then carries batches for more than one, so
    /// a request that waits for one disk delays the requests for the others.
    has_other_disks: Cell<bool>,
}

/// The free space of one data directory.
pub struct DiskSpace {
    /// The position of the directory among the node's data directories.
    position: usize,
    directory: PathBuf,
    lanes: Vec<Rc<Lane>>,
    free_space: Cell<FreeSpace>,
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
            vec![DiskSpace::new(0, directory, Vec::new(), min_free_bytes)],
        )
    }

    /// Accepts all batches until the first measurement.
    ///
    /// # Panics
    /// Without a disk.
    pub fn of_disks(core: CoreId, disks: Vec<DiskSpace>) -> Space {
        assert!(!disks.is_empty(), "core {core} has no disk");
        Space {
            core,
            disks,
            measured_at: Cell::new(now()),
            failed: RefCell::default(),
            has_other_disks: Cell::default(),
        }
    }

    /// The disk that has `lane`. The first disk need not list its lanes.
    fn disk(&self, lane: &Rc<Lane>) -> &DiskSpace {
        let has_lane = |disk: &&DiskSpace| disk.lanes.iter().any(|one| Rc::ptr_eq(one, lane));
        self.disks[1..]
            .iter()
            .find(has_lane)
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
        let hung = self.working_disks().filter(|disk| disk.hangs.get());
        hung.map(|it| it.directory.display().to_string()).collect()
    }

    /// Refuses a request if the disk of its lane hangs, so that it does not delay requests for the
    /// node's other disks. On a node with one disk, the request waits.
    pub(crate) fn hang_refusal(&self, lane: &Rc<Lane>) -> Option<AppendRefusal> {
        (self.has_other_disks.get() && self.disk(lane).hangs.get()).then(slow_disk_refusal)
    }

    /// Whether writers must not wait for room in `lane`: its disk hangs or is slow, and the node
    /// has other disks.
    pub(crate) fn refuses_waits(&self, lane: &Rc<Lane>) -> bool {
        let disk = self.disk(lane);
        self.has_other_disks.get() && (disk.hangs.get() || disk.is_slow.get())
    }

    /// Waits until an append to a full lane should be tried again.
    ///
    /// On a node with several disks, the wait ends with a refusal after [`HANGS_AFTER`]. The disk
    /// then counts as hanging until the lane has room.
    pub(crate) async fn wait_for_room(&self, lane: &Rc<Lane>) -> Result<(), AppendRefusal> {
        if !self.has_other_disks.get() {
            lane.writable().await;
            return Ok(());
        }
        if self.refuses_waits(lane) {
            return Err(slow_disk_refusal());
        }
        if timeout(HANGS_AFTER, lane.writable()).await.is_ok() {
            return Ok(());
        }
        let disk = self.disk(lane);
        let lane = Rc::clone(lane);
        disk.hangs.set(true);
        if !disk.has_stuck_lane.get() {
            disk.has_stuck_lane.set(true);
            let is_stuck = Rc::clone(&disk.has_stuck_lane);
            let clear_when_writable = async move {
                lane.writable().await;
                is_stuck.set(false);
            };
            spawn(clear_when_writable).detach();
        }
        Err(slow_disk_refusal())
    }

    /// What operators see while batches are refused: the disk with the least space.
    pub(crate) fn low(&self) -> Option<LowSpace> {
        let low = |disk: &DiskSpace| disk.free_space.get().low(&disk.directory.to_string_lossy());
        self.working_disks()
            .filter_map(low)
            .min_by_key(|low| low.free_bytes)
    }

    /// The position of a lane's disk among the data directories, and the space on that disk. The
    /// dead bytes are only those of the lane.
    pub(crate) fn room(&self, lane: &Rc<Lane>) -> (usize, DiskRoom) {
        let disk = self.disk(lane);
        let dead_bytes = lane.stats().dead_bytes;
        let FreeSpace {
            free_bytes,
            min_free_bytes,
            ..
        } = disk.free_space.get();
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

    /// The disks that have not failed.
    fn working_disks(&self) -> impl Iterator<Item = &DiskSpace> {
        let disks = self.disks.iter();
        disks.filter(|disk| !self.failed.borrow().contains(&disk.position))
    }

    /// The positions of the disks that this core knows to have failed.
    pub fn failed(&self) -> Vec<usize> {
        self.failed.borrow().clone()
    }

    /// Records that the disk at `position` has failed. Returns `false` if that was already known.
    pub(crate) fn note_failure(&self, position: usize) -> bool {
        let mut failed = self.failed.borrow_mut();
        let is_new = !failed.contains(&position);
        if is_new {
            failed.push(position);
        }
        is_new
    }

    /// Whether the disk of a lane is so full that uploaded records should be freed from it early.
    pub(crate) fn is_tight(&self, lane: &Rc<Lane>) -> bool {
        let free_space = self.disk(lane).free_space.get();
        free_space.is_nearly_full() || free_space.fill_percent() >= TIGHT_PERCENT
    }

    /// Whether the disk of a lane has too little space for what a move copies.
    pub(crate) fn is_nearly_full(&self, lane: &Rc<Lane>, metrics: &CoreMetrics) -> bool {
        self.measure_if_due(metrics);
        self.disk(lane).free_space.get().is_nearly_full()
    }

    /// The refusal of a batch, if its lane has no space for it.
    pub(crate) fn refusal(&self, lane: &Rc<Lane>, metrics: &CoreMetrics) -> Option<AppendRefusal> {
        self.measure_if_due(metrics);
        self.disk(lane).free_space.get().refusal()
    }

    /// The refusal of a coordinator's records, if their lane has no space for them. Coordinators
    /// may use half of `min_free_bytes`, so that consumers can still join groups and commit.
    pub(crate) fn coordinator_refusal(
        &self,
        lane: &Rc<Lane>,
        metrics: &CoreMetrics,
    ) -> Option<AppendRefusal> {
        let refusal = self.refusal(lane, metrics)?;
        let free_space = self.disk(lane).free_space.get();
        (free_space.free_bytes < free_space.min_free_bytes / 2).then_some(refusal)
    }

    fn measure_if_due(&self, metrics: &CoreMetrics) {
        if self.measured_at.get().elapsed() >= MEASUREMENT_AGE_MAX {
            self.measure(metrics);
        }
    }

    /// Measures the free space of each working disk. The metrics show the fullest disk.
    pub fn measure(&self, metrics: &CoreMetrics) {
        self.measured_at.set(now());
        let mut measured = Vec::new();
        for one in self.working_disks() {
            // If a file system can't report its space, its writes fail too. Those are handled.
            if let Ok((capacity_bytes, free_bytes)) = disk::space(&one.directory) {
                one.record_measurement(self.core.0, capacity_bytes, free_bytes);
                measured.push(one.free_space.get());
            }
        }
        let free_share = |it: &FreeSpace| gauge(it.free_bytes) / gauge(it.capacity_bytes);
        let fullest = measured
            .iter()
            .min_by(|one, other| free_share(one).total_cmp(&free_share(other)));
        if let Some(fullest) = fullest {
            let storage = &metrics.storage;
            storage.disk_free_bytes.set(gauge(fullest.free_bytes));
            storage
                .disk_capacity_bytes
                .set(gauge(fullest.capacity_bytes));
            storage.low_space.set(u8::from(self.low().is_some()));
        }
    }
}

impl DiskSpace {
    /// `position` is that of `directory` among the node's data directories. `lanes` are the core's
    /// lanes in the directory.
    pub fn new(
        position: usize,
        directory: PathBuf,
        lanes: Vec<Rc<Lane>>,
        min_free_bytes: u64,
    ) -> DiskSpace {
        DiskSpace {
            position,
            directory,
            lanes,
            free_space: Cell::new(FreeSpace::new(min_free_bytes)),
            is_slow: Cell::default(),
            hangs: Cell::default(),
            has_stuck_lane: Rc::default(),
        }
    }

    /// Records the space of the disk, and logs when batches start or cease to be refused.
    fn record_measurement(&self, core: u16, capacity_bytes: u64, free_bytes: u64) {
        let mut space = self.free_space.get();
        space.capacity_bytes = capacity_bytes;
        let transition = space.record(free_bytes);
        self.free_space.set(space);
        let directory = self.directory.to_str();
        let min_free_bytes = space.min_free_bytes;
        match transition {
            Some(SpaceTransition::Low) => tracing::error!(
                core,
                directory,
                free_bytes,
                min_free_bytes,
                "the disk is almost full: produce is refused until there is space"
            ),
            Some(SpaceTransition::Recovered) => tracing::info!(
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
        let mut space = FreeSpace::new(800);
        assert_eq!(space.refusal(), None, "before the first look");
        let measurements = [
            (801, None, false),
            (800, None, false),
            (799, Some(SpaceTransition::Low), true),
            (0, None, true),
            (800, None, true),
            (899, None, true),
            (900, Some(SpaceTransition::Recovered), false),
            (800, None, false),
            (10, Some(SpaceTransition::Low), true),
            (u64::MAX, Some(SpaceTransition::Recovered), false),
        ];
        for (step, (free_bytes, transition, refused)) in measurements.into_iter().enumerate() {
            assert_eq!(space.record(free_bytes), transition, "step {step}");
            assert_eq!(space.refusal().is_some(), refused, "step {step}");
        }
    }

    #[test]
    fn fewer_dead_bytes_are_allowed_as_the_refusal_comes_closer() {
        let mut space = FreeSpace::new(1_000);
        space.capacity_bytes = 11_000;
        for (free_bytes, percent) in [(11_000, 50), (5_001, 50), (5_000, 15), (3_000, 8), (0, 4)] {
            space.record(free_bytes);
            assert_eq!(space.conditions(true).dead_percent_max, Some(percent));
        }
    }

    #[test]
    fn a_refusal_is_retriable_and_says_what_to_do() {
        // Proves the code and that both numbers and the setting are named.
        let mut space = FreeSpace::new(800);
        space.record(7);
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
        let mut space = FreeSpace::new(u64::MAX);
        assert_eq!(space.record(u64::MAX - 1), Some(SpaceTransition::Low));
        assert_eq!(space.record(u64::MAX), Some(SpaceTransition::Recovered));
    }
}
