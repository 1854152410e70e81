//! The threads of a streams group. They give up tasks late, fall silent, and leave.
//!
//! A thread that was fenced does not know it yet. So two owners of a task are a breach only if the
//! coordinator accepts a later heartbeat of each.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::StreamsGroupHeartbeatRequest;
use streambus_proto::messages::streams_group_heartbeat_request::{
    Subtopology, TaskIds, TopicInfo, Topology,
};
use streambus_proto::wire::Array;
use streambus_shards::{Task, sleep, timeout};

use super::Scene;
use crate::checkers::{Breach, Rule};
use crate::client::Client;
use crate::swarm::has_streams_group;

/// The first letter names the process.
const THREADS: [&str; 4] = ["a1", "a2", "b1", "c1"];
const GROUP: &str = "application";
/// It is its own changelog.
const TOPIC: &str = "stays-0";
const PAUSE: Duration = Duration::from_millis(120);
/// Longer than a session.
const NAP: Duration = Duration::from_millis(1_500);
const SETTLE_LIMIT: Duration = Duration::from_mins(2);

/// What the threads have, and what was wrong with it.
#[derive(Default)]
pub(super) struct TaskLedger {
    /// By thread, whether it is active, and task: since when the thread has it, and when it sent
    /// its last heartbeat that was accepted.
    held: BTreeMap<(&'static str, bool, i32), [Duration; 2]>,
    breaches: Vec<Breach>,
}

impl TaskLedger {
    /// A heartbeat of this thread, which said what it has, was accepted.
    fn confirm(&mut self, thread: &str, sent: Duration) {
        for (_, times) in self.held.iter_mut().filter(|(key, _)| key.0 == thread) {
            times[1] = sent;
        }
        for (own, times) in self.held.iter().filter(|(key, _)| key.0 == thread) {
            let is_rival = |key: &(&str, bool, i32)| {
                key.0 != thread && key.2 == own.2 && (key.1 && own.1 || key.0[..1] == thread[..1])
            };
            let mut rivals = self.held.iter().filter(|(key, _)| is_rival(key));
            let both = rivals.find(|(_, other)| times[0].max(other[0]) < times[1].min(other[1]));
            self.breaches.extend(both.map(|(other, _)| Breach {
                rule: Rule::TwoOwners,
                what: format!("{own:?} and {other:?} have a task at {sent:?}"),
            }));
        }
    }

    fn tasks(&self, thread: &str, is_active: bool) -> Vec<i32> {
        let own = self
            .held
            .keys()
            .filter(|key| key.0 == thread && key.1 == is_active);
        own.map(|key| key.2).collect()
    }
}

struct StreamThread<'a> {
    scene: &'a Scene,
    ledger: &'a RefCell<TaskLedger>,
    client: Rc<Client>,
    id: &'static str,
    epoch: i32,
    granted: BTreeSet<(bool, i32)>,
}

impl<'a> StreamThread<'a> {
    fn new(scene: &'a Scene, client: Rc<Client>, id: &'static str) -> StreamThread<'a> {
        StreamThread {
            scene,
            ledger: &scene.tasks,
            client,
            id,
            epoch: 0,
            granted: BTreeSet::new(),
        }
    }

    /// Gives up the tasks that are no longer granted.
    fn release(&self) {
        let held = &mut self.ledger.borrow_mut().held;
        held.retain(|key, _| key.0 != self.id || self.granted.contains(&(key.1, key.2)));
    }

    fn give_up(&mut self, epoch: i32) {
        (self.epoch, self.granted) = (epoch, BTreeSet::new());
        self.release();
    }

    fn request(&self) -> StreamsGroupHeartbeatRequest<'static> {
        let [active_tasks, standby_tasks] = [true, false].map(|is_active| {
            let tasks = self.ledger.borrow().tasks(self.id, is_active);
            let ids = (!tasks.is_empty()).then(|| TaskIds {
                subtopology_id: "0".into(),
                partitions: tasks.into(),
            });
            Some(ids.into_iter().collect())
        });
        let changelog = TopicInfo {
            name: TOPIC.into(),
            ..TopicInfo::default()
        };
        let part = Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec![TOPIC.into()].into(),
            state_changelog_topics: vec![changelog].into(),
            ..Subtopology::default()
        };
        StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.into(),
            member_epoch: self.epoch,
            process_id: Some(self.id[..1].into()),
            rebalance_timeout_ms: 1_000,
            topology: (self.epoch == 0).then(|| Topology {
                epoch: 0,
                subtopologies: vec![part].into(),
            }),
            active_tasks,
            standby_tasks,
            warmup_tasks: Some(Array::default()),
            ..StreamsGroupHeartbeatRequest::default()
        }
    }

    async fn beat(&mut self) -> Option<()> {
        let sent = self.scene.recorder.now();
        let request = self.request();
        self.epoch = self.epoch.max(0);
        let reply = self.client.ask_group(GROUP, &request).await.ok()?;
        let response = reply.read().ok()?;
        match ErrorCode::from_i16(response.error_code) {
            ErrorCode::None if response.member_epoch > 0 => self.epoch = response.member_epoch,
            ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::GroupIdNotFound => {
                self.give_up(0);
                return None;
            }
            _ => return None,
        }
        let mut ledger = self.ledger.borrow_mut();
        ledger.confirm(self.id, sent);
        self.granted = BTreeSet::new();
        for (is_active, given) in [
            (true, &response.active_tasks),
            (false, &response.standby_tasks),
        ] {
            // The request has said what the thread has, so no list means that this is right.
            let given = given.as_ref().map(|it| {
                it.iter()
                    .flat_map(|it| it.partitions.iter().collect::<Vec<_>>())
                    .collect()
            });
            for task in given.unwrap_or_else(|| ledger.tasks(self.id, is_active)) {
                self.granted.insert((is_active, task));
                let now = self.scene.recorder.now();
                ledger
                    .held
                    .entry((self.id, is_active, task))
                    .or_insert([now, Duration::ZERO]);
            }
        }
        Some(())
    }
}

/// Starts the threads, if the seed has any.
pub(super) fn begin(scene: &Rc<Scene>) -> impl Iterator<Item = Task<()>> {
    let names = THREADS
        .into_iter()
        .filter(|_| has_streams_group(scene.world.seed()));
    names.map(|id| {
        let (host, client) = scene.client();
        scene
            .world
            .spawn_on(host, run(Rc::clone(scene), client, id))
    })
}

async fn run(scene: Rc<Scene>, client: Rc<Client>, id: &'static str) {
    let mut thread = StreamThread::new(&scene, client, id);
    while !scene.over.get() {
        scene
            .pause(if scene.work.percent(2) { NAP } else { PAUSE })
            .await;
        if scene.work.percent(3) {
            thread.give_up(-1);
        } else if scene.work.percent(35) {
            thread.release();
        }
        thread.beat().await;
    }
    thread.give_up(0);
}

/// A last thread must get all tasks, once the sessions of the others have ended.
pub(super) async fn finish(scene: &Rc<Scene>) -> Vec<Breach> {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let settling = async move {
        let mut thread = StreamThread::new(&shared, client, "z1");
        let all = 0..shared.mix.topics[0].partitions;
        while !all
            .clone()
            .all(|task| thread.granted.contains(&(true, task)))
        {
            sleep(PAUSE).await;
            thread.release();
            thread.beat().await;
        }
    };
    let settled = timeout(SETTLE_LIMIT, scene.world.spawn_on(host, settling)).await;
    let mut breaches = scene.tasks.take().breaches;
    breaches.extend(
        settled
            .err()
            .map(|_| Breach::liveness("some tasks run nowhere".to_owned())),
    );
    breaches
}
