//! Decay: bits rot, and sectors lie where others should be. The simulator keeps one good copy of
//! what it damages; until that comes back, the broker may refuse, and must not serve or build upon
//! wrong bytes.
//!
//! Only where the broker can tell: after a crash, a lane's last commit that does not verify looks
//! like one that the crash tore. So the last commit decays only after a clean stop.

use std::ops::Range;
use std::path::{Path, PathBuf};

use streambus_shards::sim::Kill;

use super::{Scene, faults};
use crate::cluster::{DATA_DIR, Node};
use crate::swarm::FaultKind;

const SECTOR_BYTES: u64 = 512;
/// Bytes of a log file's header: it decays without consequence.
const WAL_HEADER_BYTES: u64 = 4_096;
/// Each commit has whole blocks of this size.
const BLOCK_BYTES: u64 = 4_096;
/// The first bytes of a commit, and those that count its records.
const COMMIT_MAGIC: &[u8] = b"SBWC";
const RECORD_COUNT: Range<usize> = 36..40;
/// How often the node is stopped first, so that the last commit of a lane can decay.
const STOP_PERCENT: u64 = 30;

/// Damages something, if there is anything yet.
pub(super) async fn happen(scene: &Scene, node: &Node, kind: FaultKind) {
    let is_stopped = scene.trouble.percent(STOP_PERCENT) && stop_cleanly(scene, node).await;
    let places = if is_stopped {
        last_commits(scene, node)
    } else {
        places(scene, node)
    };
    if places.is_empty() {
        return;
    }
    let disk = scene.world.disk(node.host());
    let (path, sector) = sector(scene, &places);
    if kind == FaultKind::Misplace {
        let (from, at) = sector_of_table(scene, &places).unwrap_or((path.clone(), 0));
        disk.misplace((&from, at), (&path, sector));
    } else if kind == FaultKind::Unreadable {
        disk.lose_sector(&path, sector);
    } else {
        let byte = scene.trouble.between(0, SECTOR_BYTES - 1);
        disk.rot(&path, sector + byte);
    }
    if scene.trouble.percent(50) {
        // A log and a manifest are read by a start only.
        node.kill(Kill::Process);
    }
}

/// Returns whether the node has closed its logs.
async fn stop_cleanly(scene: &Scene, node: &Node) -> bool {
    if !node.is_alive() {
        return false;
    }
    // A disk that refuses the closing commit makes the stop a crash.
    let disk = scene.world.disk(node.host());
    disk.heal();
    disk.set_capacity("/", None);
    faults::stop(node).await && !node.is_alive()
}

/// The first sector of the last block with records, in each lane of a stopped node. It leaves out
/// the second disk, because a node stops in good order without that.
fn last_commits(scene: &Scene, node: &Node) -> Vec<(PathBuf, Range<u64>)> {
    let disk = scene.world.disk(node.host());
    let last_commit = |lane: PathBuf| {
        let files = disk.files().into_iter().map(|(path, _)| path);
        let logs = files.filter(|path| path.parent() == Some(&lane) && is_log(path));
        let written = logs.map(|path| (path.clone(), disk.latest_durable_write(&path)));
        let (path, last_write) = written.filter(|(_, at)| *at > WAL_HEADER_BYTES).max()?;
        // The last write is the closing commit, unless the broker has failed to write one.
        let bytes = disk.read(&path)?;
        let block = bytes.get(usize::try_from(last_write).ok()?..)?;
        let is_closing = block.starts_with(COMMIT_MAGIC) && block.get(RECORD_COUNT)? == [0; 4];
        let start = last_write - if is_closing { BLOCK_BYTES } else { 0 };
        Some((path, start..start + SECTOR_BYTES))
    };
    let lanes = (0..scene.mix.node.lanes).map(|lane| node.lane_dir(lane));
    let lanes = lanes.filter(|lane| lane.starts_with(DATA_DIR));
    lanes.filter_map(last_commit).collect()
}

/// What may decay at any time: tables, manifests, and logs except their ends.
fn places(scene: &Scene, node: &Node) -> Vec<(PathBuf, Range<u64>)> {
    let disk = scene.world.disk(node.host());
    let lanes: Vec<PathBuf> = (0..scene.mix.node.lanes)
        .map(|lane| node.lane_dir(lane))
        .collect();
    let mut places = Vec::new();
    for (path, bytes) in disk.files() {
        if !lanes.iter().any(|lane| path.parent() == Some(lane)) {
            continue;
        }
        let range = if is_table(&path) || path.ends_with("MANIFEST") {
            0..bytes
        } else if is_log(&path) {
            // A commit may have been written in pieces, of which the latest is not its beginning.
            let last = disk.latest_durable_write(&path);
            let commit = scene.mix.node.commit_bytes_max as u64;
            WAL_HEADER_BYTES..last.saturating_sub(commit)
        } else {
            continue;
        };
        if range.start < range.end {
            places.push((path, range));
        }
    }
    places
}

fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "tbl")
}

/// The beginning of a sector in one of the places.
fn sector(scene: &Scene, places: &[(PathBuf, Range<u64>)]) -> (PathBuf, u64) {
    let (path, range) = scene.trouble.one_of(places);
    let last = (range.end - 1) / SECTOR_BYTES;
    let sector = scene.trouble.between(range.start / SECTOR_BYTES, last);
    (path.clone(), sector * SECTOR_BYTES)
}

fn sector_of_table(scene: &Scene, places: &[(PathBuf, Range<u64>)]) -> Option<(PathBuf, u64)> {
    let mut tables = places.to_vec();
    tables.retain(|(path, _)| is_table(path));
    (!tables.is_empty()).then(|| sector(scene, &tables))
}
