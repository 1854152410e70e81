//! Members of consumer groups: they join, read, commit, leave, hang and die at any moment.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::member::{Assignor, GroupProtocol, MemberConfig, Subscription};
use streambus_client::partition::TopicPartition;
use streambus_shards::{now, sleep, spawn};

use super::Scene;
use crate::checkers::Breach;
use crate::client::{Client, GroupMember, GroupReader, Reader, group_name};
use crate::history::Recorder;

/// A group of the consumer protocol, a classic one, and one whose members use either protocol.
const GROUPS: [u32; 3] = [CONSUMER, CLASSIC, MIXED];
const CONSUMER: u32 = 11;
const CLASSIC: u32 = 12;
const MIXED: u32 = 13;
/// The group of each place. One member after another takes a place.
pub(super) const PLACES: [u32; 7] = [CONSUMER, CONSUMER, CONSUMER, CLASSIC, CLASSIC, MIXED, MIXED];
/// The session of a classic member. Groups of the consumer protocol have a setting for it.
const SESSION_MS: i32 = 1_000;
/// The longest time before a member gives partitions up.
const REVOKE_MS: u64 = 400;
/// How long a group waits for a member that hangs.
const REBALANCE_MS: i32 = 2_000;
/// The first number of a member as a reader in the history.
const READERS: u32 = 20_000;
/// The longest life of a member.
const LIFE_MS: u64 = 4_000;
/// The longest pause before the next member takes a place.
const VACANCY: Duration = Duration::from_millis(500);
/// The longest pause between two polls.
const PAUSE: Duration = Duration::from_millis(50);
/// The longest time for which a member hangs: longer than its session.
const ABSENCE: Duration = Duration::from_secs(3);
/// The longest time for which a commit is under way.
const LATE_MS: u64 = 3_000;
/// How long a member that stays alone in its group may take to read all partitions.
const TAKE_OVER_LIMIT: Duration = Duration::from_mins(1);
/// The same if cores have so little memory that a response has two or three records. Thousands of
/// such responses may each wait for the store of a tier.
const TAKE_OVER_LIMIT_IN_LITTLE_MEMORY: Duration = Duration::from_mins(3);

/// Takes a place in a group with one member after another, until the seed's work is over.
pub(super) async fn run(scene: Rc<Scene>, client: Rc<Client>, group: u32) {
    scene
        .recorder
        .with(|history| history.mixed_groups.insert(MIXED));
    while !scene.over.get() {
        live(&scene, &client, group).await;
        scene.pause(VACANCY).await;
    }
}

/// A member that subscribes to `topics` or to the pattern that matches them.
pub(super) fn new_member(
    scene: &Scene,
    group: u32,
    (topics, pattern): (Vec<String>, &str),
    recorder: &Recorder,
) -> GroupMember {
    let number = scene.members.get() + 1;
    scene.members.set(number);
    let subscription = if scene.work.percent(70) {
        Subscription::Topics(topics)
    } else {
        Subscription::Pattern(pattern.to_owned())
    };
    // The members of a classic group need an assignor that all know.
    let assignor = if (scene.world.seed() / 4).is_multiple_of(2) {
        Assignor::Range
    } else {
        Assignor::CooperativeSticky
    };
    let protocol = match group {
        CLASSIC => GroupProtocol::Classic(assignor),
        MIXED if scene.work.percent(50) => GroupProtocol::Classic(assignor),
        _ => GroupProtocol::Consumer,
    };
    let config = MemberConfig {
        protocol,
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        ..MemberConfig::new(group_name(group), subscription)
    };
    let random = scene.work.between(0, u64::MAX - 1).into();
    let client = scene.connections();
    GroupMember::new(client, (group, number), config, random, recorder.clone())
}

fn new_reader(scene: &Scene, client: &Rc<Client>, group: u32) -> GroupReader {
    let topics = (0..scene.mix.topics.len()).map(|number| format!("stays-{number}"));
    let topics = (topics.collect(), "stays-[0-9]+");
    let member = new_member(scene, group, topics, &scene.recorder);
    let number = READERS + member.number();
    let reader = Reader::new(Rc::clone(client), number, 50, scene.recorder.clone());
    GroupReader::new(member, reader, scene.work.time(0, REVOKE_MS))
}

/// The life of one member.
async fn live(scene: &Rc<Scene>, client: &Rc<Client>, group: u32) {
    let mut member = new_reader(scene, client, group);
    let end = now() + scene.work.time(0, LIFE_MS);
    let late = || scene.work.time(0, LATE_MS);
    while now() < end && !scene.over.get() {
        if member.poll().await.is_err() {
            return;
        }
        if scene.work.percent(30) {
            // A member that was fenced joins again with the next poll.
            let _ = member.commit().await;
        }
        if scene.work.percent(5) {
            spawn(member.late_commit(late())).detach();
        }
        if scene.work.percent(2) {
            scene.pause(ABSENCE).await;
        }
        scene.pause(PAUSE).await;
    }
    if scene.work.percent(40) {
        member.leave().await;
    } else {
        // The member dies, and its last commit is still under way.
        spawn(member.late_commit(late())).detach();
    }
}

/// After the faults, one new member for each group must get all partitions, read them to their ends
/// and commit.
///
/// # Errors
/// If it cannot.
pub(super) async fn take_over(scene: &Rc<Scene>, client: &Rc<Client>) -> Result<(), Breach> {
    let all = scene
        .mix
        .topics
        .iter()
        .enumerate()
        .flat_map(|(number, topic)| {
            let name = format!("stays-{number}");
            (0..topic.partitions).map(move |index| TopicPartition::new(&*name, index))
        });
    let all: Vec<TopicPartition> = all.collect();
    let limit = match scene.mix.node.client_bytes_max {
        Some(_) => TAKE_OVER_LIMIT_IN_LITTLE_MEMORY,
        None => TAKE_OVER_LIMIT,
    };
    for group in GROUPS {
        let mut member = new_reader(scene, client, group);
        let end = now() + limit;
        loop {
            let polled = member.poll().await;
            let has_all = member.partitions().eq(&all);
            if has_all && member.at_end() && member.commit().await.is_ok() {
                break;
            }
            if polled.is_err() || now() >= end {
                let what = format!(
                    "a new member of {} does not read all {} partitions: {polled:?}, {member:?}",
                    group_name(group),
                    all.len()
                );
                return Err(Breach::liveness(what));
            }
            // A core with little memory gives a few records in each response. With a pause after
            // each, the time would run out although the member makes progress.
            if !matches!(polled, Ok(1..)) {
                sleep(client.config().retry_pause).await;
            }
        }
        member.leave().await;
        // The coordinator may move right now, because its preferred replica leads again.
        while let Err(why) = client.committed(group, &all, false, &scene.recorder).await {
            if now() >= end {
                let group = group_name(group);
                let what = format!("the offsets of {group} could not be read: {why:?}");
                return Err(Breach::liveness(what));
            }
            sleep(client.config().retry_pause).await;
        }
    }
    Ok(())
}
