//! Which of a node's disks have failed, before its start or since.

use std::path::Path;
use std::sync::atomic::Ordering;

use streambus_metadata::tables::node_disks::{NodeDisks, ReportedDisk};
use streambus_metadata::{DiskState, Image, NodeId};

use super::{DataDisk, Disks};

impl DataDisk {
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Acquire)
    }
}

impl Disks {
    /// Notes that the disk at this position is not used until the next start.
    pub(crate) fn fail(&self, nth: usize, reason: &str) {
        let one = &self.all[nth];
        if !one.has_failed.swap(true, Ordering::AcqRel) {
            tracing::error!(directory = %one.path.display(), reason, "a disk has failed, so its replicas are offline; mend or mount it and restart the node; after you replace it, run `streambus storage repair`");
        }
    }

    /// The positions of the disks that have failed.
    pub(crate) fn failed(&self) -> Vec<usize> {
        let all = 0..self.all.len();
        all.filter(|nth| self.all[*nth].has_failed()).collect()
    }

    /// Their directories.
    pub(crate) fn failed_directories(&self) -> impl Iterator<Item = &Path> {
        let failed = self.all.iter().filter(|one| one.has_failed());
        failed.map(|one| one.path.as_path())
    }

    /// Whether the disk of a lane has failed.
    pub(crate) fn is_offline(&self, lane: u16) -> bool {
        self.all[self.disk_of(lane)].has_failed()
    }

    /// Finds the disk of each missing lane, and lets it count as failed.
    ///
    /// # Errors
    /// If no listed directory can have had the lane.
    pub(crate) fn take_missing_for_failed(
        &mut self,
        image: &Image,
        node: NodeId,
    ) -> Result<(), String> {
        let missing = self.missing();
        let before = image.disks(node);
        let all: Vec<_> = self.directories().map(Path::to_string_lossy).collect();
        let found = missing.iter().map(|lane| self.disk_without(*lane, before));
        let found = found.collect::<Option<Vec<usize>>>();
        let Some(found) = found else {
            return Err(format!(
                "lanes {missing:?} are in none of {}: mount their disk, and list it in data.dirs; if it is lost, `streambus storage repair` creates empty lanes, which other replicas refill",
                all.join(", ")
            ));
        };
        for (lane, nth) in missing.into_iter().zip(found) {
            self.lanes.insert(lane, nth);
            self.fail(nth, &format!("lane {lane} is missing"));
        }
        Ok(())
    }

    /// The further disk that has lost a lane. The lane may have been moved since the last report,
    /// so a directory that is bare comes before the reported one.
    fn disk_without(&self, lane: u16, before: Option<&NodeDisks>) -> Option<usize> {
        let reported = before.and_then(|disks| disks.of_lane(lane));
        let ranked = self
            .all
            .iter()
            .enumerate()
            .skip(1)
            .filter_map(|(nth, one)| {
                let had_it = reported.is_some_and(|disk| Path::new(&disk.path) == one.path);
                let was_listed =
                    before.is_none_or(|it| it.position(&one.path.to_string_lossy()).is_some());
                let is_gone = (one.is_new || one.has_failed()) && was_listed;
                (had_it || is_gone).then_some((!is_gone, !had_it, nth))
            });
        ranked.min().map(|(.., nth)| nth)
    }

    /// The report to the controller. A disk without an entry in `states` is sound unless it failed.
    pub(crate) fn report(&self, broker_epoch: u64, states: &[DiskState]) -> NodeDisks {
        let disk = |(nth, one): (usize, &DataDisk)| ReportedDisk {
            path: one.path.to_string_lossy().into_owned(),
            state: match states.get(nth) {
                _ if one.has_failed() => DiskState::Failed,
                state => state.copied().unwrap_or(DiskState::Sound),
            },
        };
        let positions = self
            .lanes
            .values()
            .map(|nth| u8::try_from(*nth).unwrap_or(u8::MAX));
        NodeDisks {
            broker_epoch,
            disks: self.all.iter().enumerate().map(disk).collect(),
            lanes: positions.collect(),
        }
    }
}
