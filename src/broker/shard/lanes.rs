//! The lanes of one core. A lane is a directory with one write-ahead log and its tables.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use streambus_proto::ids::TopicId;
use streambus_storage::{Lane, PartitionKey, RecoveredPartition};
use streambus_telemetry::DamageReport;

/// An opened lane.
pub struct OpenedLane {
    /// The lane's number within its node.
    pub number: u16,
    /// The lane.
    pub lane: Rc<Lane>,
    /// The partitions that recovery found in the lane.
    pub partitions: Vec<RecoveredPartition>,
}

/// The lanes of one core.
#[derive(Default)]
pub(super) struct Lanes {
    by_number: BTreeMap<u16, Rc<Lane>>,
    /// The lanes whose disks have failed.
    failed: RefCell<BTreeSet<u16>>,
    /// The logs whose deletion has begun and is not durable yet, by partition and lane number.
    dropping: RefCell<BTreeSet<(PartitionKey, u16)>>,
}

impl Lanes {
    pub(super) fn add(&mut self, number: u16, lane: Rc<Lane>) {
        if let Some(first) = self.each().next() {
            lane.share_decompressions(first);
        }
        let before = self.by_number.insert(number, lane);
        assert!(before.is_none(), "lane {number} is opened twice");
    }

    /// A lane by its number, if it is this core's and has not failed.
    pub(super) fn get(&self, number: u16) -> Option<&Rc<Lane>> {
        self.by_number
            .get(&number)
            .filter(|_| !self.has_failed(number))
    }

    /// All lanes, including those that have failed.
    pub(super) fn each(&self) -> impl Iterator<Item = &Rc<Lane>> {
        self.by_number.values()
    }

    /// The lanes that have not failed, with their numbers.
    pub(super) fn working(&self) -> impl Iterator<Item = (u16, &Rc<Lane>)> {
        let all = self.by_number.iter().map(|(number, lane)| (*number, lane));
        all.filter(|(number, _)| !self.has_failed(*number))
    }

    pub(super) fn note_failure(&self, number: u16) {
        self.failed.borrow_mut().insert(number);
    }

    pub(super) fn has_failed(&self, number: u16) -> bool {
        self.failed.borrow().contains(&number)
    }

    /// Records that a lane has begun to delete its log of a partition.
    pub(super) fn begin_dropping(&self, key: PartitionKey, lane: u16) {
        self.dropping.borrow_mut().insert((key, lane));
    }

    /// Records that the deletion of that log is durable.
    pub(super) fn dropped(&self, key: PartitionKey, lane: u16) {
        self.dropping.borrow_mut().remove(&(key, lane));
    }

    /// Whether a lane is still deleting its log of a partition.
    pub(super) fn is_dropping(&self, key: PartitionKey, lane: u16) -> bool {
        self.dropping.borrow().contains(&(key, lane))
    }

    /// The topics of which a lane is still deleting a log.
    pub(super) fn dropping_topics(&self) -> Vec<TopicId> {
        let mut topics: Vec<TopicId> = self
            .dropping
            .borrow()
            .iter()
            .map(|(key, _)| key.topic)
            .collect();
        topics.dedup();
        topics
    }

    /// Writes everything that was appended, and closes all lanes.
    pub(super) async fn close(&self) {
        for (number, lane) in self.working() {
            if let Err(failed) = lane.close().await {
                tracing::error!(lane = number, error = %failed, "a lane did not close cleanly");
            }
        }
    }

    /// The damage that the lanes have found, for the health report.
    pub(super) fn damage(&self) -> Option<DamageReport> {
        let lanes = self.working().filter_map(|(_, lane)| lane.damage());
        let mut report: Option<DamageReport> = None;
        for (places, first) in lanes {
            let report = report.get_or_insert_with(|| DamageReport {
                places: 0,
                file: first.file.display().to_string(),
                position: first.position,
            });
            report.places += places;
        }
        report
    }
}
