//! Opens the lanes of a core, and checks that they are the node's own.

use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use streambus_broker_config::lane_config;
use streambus_broker_control::repair_check::can_spare;
use streambus_broker_shard::{DiskSpace, OpenedLane, gauge, saved_producers};
use streambus_metadata::tables::CoreMove;
use streambus_metadata::{DiskState, Image};
use streambus_shards::{disk, now};
use streambus_storage::offline::Depth;
use streambus_storage::{Lane, LaneConfig, RecoveredPartition, Recovery, StorageError};
use streambus_telemetry::WalMetrics;

use super::prepare::Start;
use super::repair::{examine_lane, repair_at_start};

/// Why a lane is not opened.
enum Unopened {
    /// Its disk fails, or has lost it. The node may go on without that disk.
    Lost(String),
    /// An operator has mixed something up.
    Refused(String),
}

/// Opens the lanes of this core. If the metadata has partitions in a lane, the lane must exist. A
/// new, empty lane would assign their offsets a second time.
pub(super) async fn open_lanes(
    start: &Start,
    core: usize,
    image: &Image,
    figures: &WalMetrics,
) -> Result<Vec<OpenedLane>, String> {
    let mut opened = Vec::new();
    for number in lanes_of(start, core).filter(|lane| !start.disks.is_offline(*lane)) {
        let directory = start.disks.lane(number);
        let disk = start.disks.disk_of(number);
        let began = now();
        let (lane, recovery, is_known) = match open_lane(start, image, number).await {
            Ok(opened) => opened,
            Err(Unopened::Lost(reason)) if disk > 0 => {
                start.disks.fail(disk, &reason);
                continue;
            }
            Err(Unopened::Lost(reason) | Unopened::Refused(reason)) => return Err(reason),
        };
        let Recovery {
            partitions,
            tables,
            replayed_commits,
            replayed_bytes,
            scanned_bytes,
            replayed_in,
            cut_bytes,
            quarantined,
        } = recovery;
        for found in &partitions {
            check_partition(found, (number, is_known), image, start).map_err(|reason| {
                format!(
                    "partition {} in {} {reason}",
                    found.key,
                    directory.display()
                )
            })?;
        }
        tracing::info!(
            lane = number,
            partitions = partitions.len(),
            tables,
            replayed_commits,
            replayed_bytes,
            scanned_bytes,
            replayed_ms = millis(replayed_in),
            cut_bytes,
            elapsed_ms = millis(began.elapsed()),
            "opened a lane"
        );
        figures.replayed_bytes.increment(gauge(replayed_bytes));
        figures.cut_bytes.increment(gauge(cut_bytes));
        for file in &quarantined {
            tracing::warn!(
                lane = number,
                file,
                "moved a file that does not belong to the lane to quarantine/"
            );
        }
        opened.push(OpenedLane {
            number,
            lane,
            partitions,
        });
    }
    Ok(opened)
}

pub(super) fn lanes_of(start: &Start, core: usize) -> impl Iterator<Item = u16> {
    (0..start.lanes).filter(move |lane| usize::from(*lane) % start.cores == core)
}

/// The disks that have these lanes. A core without lanes watches the first.
pub(super) fn disks_of(start: &Start, lanes: &[OpenedLane]) -> Vec<DiskSpace> {
    let disks = start
        .disks
        .directories()
        .enumerate()
        .filter_map(|(nth, path)| {
            let own = lanes
                .iter()
                .filter(|one| start.disks.disk_of(one.number) == nth);
            let own: Vec<_> = own.map(|one| Rc::clone(&one.lane)).collect();
            let is_watched = !own.is_empty() || (nth == 0 && lanes.is_empty());
            is_watched.then(|| {
                DiskSpace::new(
                    nth,
                    path.to_owned(),
                    own,
                    start.config.storage.min_free_bytes,
                )
            })
        });
    disks.collect()
}

/// Opens a lane. Repairs it first if it is damaged and other nodes have its records. Also returns
/// whether its id shows that the node has had it under this number.
async fn open_lane(
    start: &Start,
    image: &Image,
    number: u16,
) -> Result<(Rc<Lane>, Recovery, bool), Unopened> {
    let config = &start.config;
    let directory = start.disks.lane(number);
    let known = image.lane_partitions(start.identity.node);
    let known = known.get(usize::from(number)).copied().unwrap_or(0);
    let is_new = start.cluster.as_ref().is_some_and(|member| member.is_new);
    if known > 0 && !is_new && !Lane::is_in(&directory) && !was_never_made(start, image, number) {
        return Err(Unopened::Lost(format!(
            "lane {number} has {known} partitions, but {} contains no lane: mount or restore it; if it is lost, `streambus storage repair` creates an empty one",
            directory.display()
        )));
    }
    let said = |reason: String| format!("lane {number} can't be opened: {reason}");
    let refused = |reason| Unopened::Refused(said(reason));
    let settings = LaneConfig {
        device: start.disks.scheduler(number),
        ..lane_config(&config.storage)
    };
    let open = || Lane::open(&directory, settings.clone());
    let mut opened = open().await;
    // The first repair leaves damaged blocks alone, because the running node can restore them.
    for depth in [Depth::Listing, Depth::Everything] {
        let repairs = start.cluster.is_some() && config.cluster.repair_at_start;
        let damage = opened.as_ref().err().filter(|error| is_damage(error));
        let Some(error) = damage.filter(|_| repairs) else {
            break;
        };
        tracing::warn!(lane = number, %error, "a lane is damaged; it is repaired if other nodes lead all partitions of this one");
        let examined = examine_lane(&directory, depth, Some(image), &mut |_| {}).await;
        let Some(id) = examined.id() else { break };
        check_identity(start, number, id).await.map_err(refused)?;
        let network = start
            .around
            .network(config, usize::from(number) % start.cores);
        if !can_spare(&network, image, &start.identity, number).await {
            break;
        }
        let repaired = Box::pin(repair_at_start(Path::new(&config.data.dir), examined)).await;
        repaired.map_err(|reason| Unopened::Lost(said(reason)))?;
        opened = open().await;
    }
    let unopened = |error: StorageError| match &error {
        StorageError::Disk { source, .. } if source.is_of_device() => {
            Unopened::Lost(said(error.to_string()))
        }
        _ if is_damage(&error) => Unopened::Lost(said(error.to_string())),
        _ => refused(error.to_string()),
    };
    let (lane, recovery) = opened.map_err(unopened)?;
    let is_known = (start.cluster.is_some() || start.disks.is_several())
        && check_identity(start, number, lane.id())
            .await
            .map_err(refused)?;
    let replayed = start.cached_writes.replay(number, (lane, recovery)).await;
    let (lane, recovery) = replayed.map_err(unopened)?;
    if let Some(member) = &start.cluster {
        member
            .has_torn_tail
            .fetch_or(recovery.cut_bytes > 0, Ordering::Release);
    }
    Ok((lane, recovery, is_known))
}

/// Whether the disk had failed when the node joined, so that the lane has never had records.
fn was_never_made(start: &Start, image: &Image, lane: u16) -> bool {
    let node = start.identity.node;
    let mut places = image.topics().flat_map(|topic| &topic.partitions);
    image.lane_state(node, lane) == DiskState::Failed
        && !disk::exists(&start.disks.id_file(lane))
        && !places.any(|place| place.lane_on(node) == Some(lane) && place.is_complete_on(node))
}

/// Whether the bytes of a file are wrong, or the disk can't read them.
fn is_damage(error: &StorageError) -> bool {
    match error {
        StorageError::Corrupt { .. } => true,
        StorageError::Disk { source, .. } => source.is_of_medium(),
        _ => false,
    }
}

/// Checks that a lane is the one that this node had at its last start. With another one, the node
/// would lead its partitions without their records, and the other replicas would remove theirs.
/// Returns `false` for one that is accepted as new.
async fn check_identity(start: &Start, number: u16, id: u64) -> Result<bool, String> {
    let directory = start.disks.lane(number);
    let path = start.disks.id_file(number);
    let may_be_new = start
        .cluster
        .as_ref()
        .is_some_and(|member| member.may_have_new_lanes);
    let id = format!("{id:016x}\n").into_bytes();
    let failed = |error| format!("{}: {error}", path.display());
    let noted = disk::read_file(&path).await;
    if noted.as_ref().is_ok_and(|noted| *noted == id) {
        return Ok(true);
    }
    if !disk::exists(&path) || may_be_new {
        let written = disk::replace_file(&path, id).await;
        return written.map(|()| false).map_err(failed);
    }
    noted.map_err(failed)?;
    Err(format!(
        "{} is not the lane that this node had before: mount the right disk; if it is lost, move this directory away, and `streambus storage repair` creates an empty one",
        directory.display()
    ))
}

/// Checks that a recovered partition belongs to the lane, and that this build can serve it.
fn check_partition(
    found: &RecoveredPartition,
    (lane, is_known): (u16, bool),
    image: &Image,
    start: &Start,
) -> Result<(), String> {
    let node = start.identity.node;
    // In a cluster, a lane may keep a former replica for long.
    let has_moved = (is_known && start.cluster.is_some())
        || image
            .table::<CoreMove>()
            .contains_key(&(found.key, node, lane));
    let place = image.place(found.key);
    // A replica that does not count may have left the node and come back to another lane.
    let counts = place.filter(|place| place.is_complete_on(node));
    let belongs = counts.and_then(|place| place.lane_on(node));
    if let Some(other) = belongs.filter(|other| *other != lane && !has_moved) {
        return Err(format!(
            "belongs to lane {other}; rename the lane directories to their original names"
        ));
    }
    if saved_producers(found).is_none() {
        return Err("has the state of its producers in a format that this build does not know; start the version that wrote it, or a later one".to_owned());
    }
    Ok(())
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
