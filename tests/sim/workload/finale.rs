//! The end of a seed. All faults are over and everything must work. Everything is read once more
//! and then deleted, and the disk must be as empty as the node.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::consumer::{Isolation, Start};
use streambus_client::partition::TopicPartition;
use streambus_metadata::{NodeId, PartitionPlace};
use streambus_proto::ids::Offset;
use streambus_shards::sim::Kill;
use streambus_shards::{Task, now, sleep, timeout};

use super::{Scene, commits, crowd, faults, members, removal, replicas, restore, transactions};
use crate::checkers::{Breach, disk};
use crate::client::{Client, Reader};
use crate::cluster::Node;
use crate::history::{History, Log, Pass, Recorder};
use crate::swarm::{has_share_group, has_streams_group, is_mixed, strands};

/// How long clients work on after healing.
const WORK_ON_MS: (u64, u64) = (200, 1_500);
/// How long what went wrong before the healing may still take to end the node's process.
const SETTLE: Duration = Duration::from_secs(2);
/// The seconds after which no election is to come without an operator, and after which the operator
/// gives up.
const CLEAN_ELECTIONS_END: u32 = 8;
const ELECTIONS_END: u32 = 40;
/// How long clients may take to end: the longest is a producer's flush.
const CLIENTS_END: Duration = Duration::from_mins(4);
/// How long the reading of one log may take.
const PASS_LIMIT: Duration = Duration::from_mins(2);
/// The number of the first reader that reads everything.
const PASS_READERS: u32 = 10_000;
/// How long deleted data may stay on the disk. Retention and deletion run every ten seconds.
const DISK_LIMIT: Duration = Duration::from_mins(2);
/// How often a topic's deletion is asked for.
const DELETE_TRIES: u32 = 50;
/// Manifests and the metadata's log.
const REST_BYTES_MAX: u64 = 8 << 20;
/// Log files of a lane: those that may be in use, and two spare ones.
const WAL_FILES_MAX: usize = 6 + 2;

/// Ends all faults, lets clients finish, and reads every log once more.
pub(super) async fn read_everything(
    scene: &Rc<Scene>,
    tasks: Vec<Task<()>>,
    backup: Option<restore::Snapshot>,
) -> Result<(), Breach> {
    faults::heal(scene);
    let luck = &scene.luck;
    let loses_caches = scene.mix.caches && is_mixed(scene.world.seed());
    if (luck.has_wiped.get() && (scene.mix.node.has_two_disks || loses_caches))
        || (luck.has_repairs.get() && loses_caches)
        || (luck.has_wiped.get() && strands(scene.world.seed()))
    {
        elect_where_needed(scene).await?;
    }
    revive(scene).await?;
    sleep(SETTLE).await;
    revive(scene).await?;
    scene.settled.set(true);
    if let Some(backup) = backup {
        restore::put_back(scene, &backup).await;
        revive(scene).await?;
    }
    let healed = scene.recorder.now();
    scene.world.note("everything is well again");
    for recorder in [&scene.recorder, &scene.copies] {
        recorder.with(|history| history.healed = Some(healed));
    }
    sleep(scene.work.time(WORK_ON_MS.0, WORK_ON_MS.1)).await;
    if scene.mix.has_crowd {
        crowd::topics_come_and_go(scene).await?;
        // This creates internal topics, and the disks of some other seeds must end empty.
        if scene.mix.has_transactions {
            crowd::coordinators_answer(scene).await?;
        }
    }
    scene.over.set(true);
    for task in tasks {
        if timeout(CLIENTS_END, task).await.is_err() {
            return Err(Breach::liveness("a client did not end".to_owned()));
        }
    }
    if scene.trouble.percent(60) {
        if scene.mix.caches {
            sleep(Duration::from_secs(1)).await;
        }
        // What was acknowledged is on the disk, not only in memory.
        for node in &scene.nodes {
            node.kill(Kill::Power);
        }
        revive(scene).await?;
    }
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let reading = async move {
        read_logs(&shared.recorder, &client, Isolation::ReadUncommitted).await;
        if shared.mix.has_commits && !commits::read_all(&shared, &client).await {
            let what = "what groups have committed could not be read".to_owned();
            return Err(Breach::liveness(what));
        }
        if shared.mix.has_members {
            members::take_over(&shared, &client).await?;
        }
        if shared.mix.has_transactions {
            transactions::take_over_once_more(&shared, &client).await?;
            read_logs(&shared.copies, &client, Isolation::ReadCommitted).await;
            transactions::read_all_progress(&shared, &client).await?;
        }
        if shared.mix.cluster.is_some() {
            replicas::at_rest(&shared, &client).await?;
        }
        Ok(())
    };
    scene.world.spawn_on(host, reading).await
}

/// Deletes every topic and waits until the disk is as empty as the node.
pub(super) async fn delete_everything(scene: &Rc<Scene>) -> Vec<Breach> {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let deleting = async move { delete_topics(&shared, &client).await };
    let left = scene.world.spawn_on(host, deleting).await;
    match left {
        Some(name) => vec![Breach::liveness(format!("{name} could not be deleted"))],
        None => disk_at_rest(scene).await,
    }
}

/// A disk that has failed is suspect, so it stands in for a lost one only if an operator says so.
/// It has all that was acknowledged, so that must lose nothing. A replica that has lost its cache
/// is suspect too, and so is a former one.
///
/// Any other partition must find a leader by itself. An unclean election would hide that it can't.
async fn elect_where_needed(scene: &Rc<Scene>) -> Result<(), Breach> {
    let (host, client) = scene.client();
    let mut is_well = false;
    for second in 0..ELECTIONS_END {
        // The wiped node refuses to start while it was the last one in an ISR.
        for node in &scene.nodes {
            if node.has_failed_disk() {
                faults::stop(node).await;
            }
            if !node.is_alive() {
                is_well = false;
                removal::start(scene, node);
            }
        }
        let client = Rc::clone(&client);
        let world = scene.world.clone();
        let mut excused = find_leaderless(scene);
        excused.retain(|(_, place)| second >= CLEAN_ELECTIONS_END && needs_operator(scene, place));
        let looking = async move {
            let topics = client.all_topics().await.unwrap_or_default();
            let mut partitions = topics.iter().flat_map(|topic| topic.partitions.values());
            let are_led = !topics.is_empty() && partitions.all(|one| one.leader.is_some());
            for (partition, _) in excused {
                world.note(format!("an unclean election of {partition}"));
                // The next look shows what it has done.
                let _ = client.elect_uncleanly(&partition).await;
            }
            are_led
        };
        let are_led = scene.world.spawn_on(host, looking).await;
        // Until the wiped node is fenced, it still seems to lead.
        let is_ready = |node: &Node| node.health().is_some_and(|it| it.is_ready());
        if are_led && scene.nodes.iter().all(is_ready) && std::mem::replace(&mut is_well, true) {
            return Ok(());
        }
        sleep(Duration::from_secs(1)).await;
    }
    match find_leaderless(scene).first() {
        Some((partition, place)) => Err(Breach::liveness(format!(
            "the election of {partition} is stuck: {place:?}"
        ))),
        None => Ok(()),
    }
}

/// The partitions without a leader, in the newest metadata of any node.
fn find_leaderless(scene: &Scene) -> Vec<(TopicPartition, PartitionPlace)> {
    let known = scene.nodes.iter().map(Node::leaderless);
    known.max_by_key(|(index, _)| *index).unwrap_or_default().1
}

/// Whether the node that has lost records explains that a partition has no leader: it has a
/// replica, and too few others are known to be complete.
fn needs_operator(scene: &Scene, place: &PartitionPlace) -> bool {
    let mut nodes = (0..).zip(&scene.nodes);
    let harmed = nodes.find(|(_, node)| Some(node.host()) == scene.luck.harmed.get());
    harmed.is_some_and(|(number, _)| {
        let others = place.members().filter(|member| *member != NodeId(number));
        place.lane_on(NodeId(number)).is_some() && others.count() <= place.slack()
    })
}

/// Makes sure that all nodes serve.
async fn revive(scene: &Rc<Scene>) -> Result<(), Breach> {
    for node in scene.nodes.iter().filter(|_| !scene.settled.get()) {
        if node.has_failed_disk() {
            faults::stop(node).await;
        }
    }
    let dead = || scene.nodes.iter().filter(|node| !node.is_alive());
    dead().for_each(|node| removal::start(scene, node));
    let served = scene.serves().await;
    if served.is_err() && dead().count() > 0 && !scene.settled.get() {
        // It was about to end for what went wrong before: the next start has no such reason.
        dead().for_each(|node| removal::start(scene, node));
        return scene.serves().await;
    }
    served
}

/// Reads each log of a history that is there from its first offset to its end.
async fn read_logs(recorder: &Recorder, client: &Rc<Client>, isolation: Isolation) {
    let logs: Vec<(Log, String)> = recorder.with(|history| {
        let name = |log: &Log| history.topics[&log.topic].name.clone();
        history.live_logs().map(|log| (log, name(&log))).collect()
    });
    for (number, (log, name)) in (PASS_READERS..).zip(logs) {
        let partition = TopicPartition::new(name, log.partition);
        let client = Rc::clone(client);
        let mut reader =
            Reader::isolated(Rc::clone(&client), number, 0, recorder.clone(), isolation);
        reader.assign(partition.clone(), Start::Earliest);
        let end = now() + PASS_LIMIT;
        while !reader.has_all(&partition).await && now() < end {
            if reader.poll().await == 0 {
                sleep(client.config().retry_pause).await;
            }
        }
        if now() >= end || client.log_of(&partition) != Some(log) {
            // Without a pass the log counts as one that could not be read.
            continue;
        }
        let high_watermark = reader.position(&partition).unwrap_or_default();
        recorder.with(|history| {
            let log_start = if history.is_compacted(log) {
                last_seen_start(history, log)
            } else if reader.is_repositioned(&partition) {
                // Retention has overtaken the reader, and has left nothing.
                None
            } else {
                first_read(history, log, number)
            };
            let log_start = log_start.unwrap_or(high_watermark);
            history.passes.push(Pass {
                log,
                reader: number,
                log_start,
                high_watermark,
            });
        });
    }
}

/// Where a reader began, the last time that it was sent somewhere: retention may overtake it.
fn first_read(history: &History, log: Log, reader: u32) -> Option<Offset> {
    let mut reads = history
        .reads
        .iter()
        .rev()
        .filter(|read| read.reader == reader && read.log == log);
    reads.find(|read| read.repositioned).map(|read| read.offset)
}

/// The first offset that a log was last said to have; the record there may be compacted away.
fn last_seen_start(history: &History, log: Log) -> Option<Offset> {
    let mut sightings = history.sightings.iter().rev();
    sightings.find_map(|sighting| sighting.log_start.filter(|_| sighting.log == log))
}

/// Deletes the topics that are there; returns one that could not be.
async fn delete_topics(scene: &Rc<Scene>, client: &Rc<Client>) -> Option<String> {
    let names: Vec<_> = scene.topics.borrow().clone();
    for (name, id) in names {
        if !client
            .delete_topic(&name, id, DELETE_TRIES, &scene.recorder)
            .await
        {
            return Some(name);
        }
    }
    None
}

/// Waits until the disk holds nothing of deleted topics.
async fn disk_at_rest(scene: &Rc<Scene>) -> Vec<Breach> {
    let allowance = disk::Allowance {
        lanes: scene.mix.node.lanes,
        wal_files_max: WAL_FILES_MAX,
        wal_file_bytes: scene.mix.node.wal_file_bytes,
        empty: !scene.mix.has_groups()
            && !has_share_group(scene.world.seed())
            && !has_streams_group(scene.world.seed())
            && !scene.mix.has_transactions,
        rest_bytes_max: REST_BYTES_MAX,
    };
    let end = now() + DISK_LIMIT;
    loop {
        let check = |node: &Node| {
            let mut files = node.files();
            // A repair keeps the files that it replaces.
            files.retain(|file| !(node.repairs() && file.path.contains("/quarantine/")));
            let mut breaches = disk::check(&files, allowance);
            if scene.world.tmpfs_bytes(node.host()) > 0 && !node.has_failed_disk() {
                let stays = "a crash buffer stays, although no topic needs it";
                breaches.push(Breach::liveness(stays.to_owned()));
            }
            breaches
        };
        let breaches: Vec<Breach> = scene.nodes.iter().flat_map(check).collect();
        if breaches.is_empty() || now() >= end {
            return breaches;
        }
        sleep(Duration::from_secs(1)).await;
    }
}
