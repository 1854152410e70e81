//! What a large consumer group costs its core: 1,000 members that read 1,000 topics of 50
//! partitions, and send heartbeats five times a second.
//!
//! The longest event is what others on the core may have to wait for.

use std::time::{Duration, Instant};

use streambus_proto::ids::TopicId;
use streambus_proto::messages::consumer_group_heartbeat_request::TopicPartitions;
use streambus_proto::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use streambus_rules::groups::{
    Answer, Caller, Context, GroupSettings, Groups, Outcome, Ticket, Topic, Topics,
};

const MEMBERS: u32 = 1_000;
const TOPICS: u32 = 1_000;
const PARTITIONS: u32 = 50;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// This many rounds of heartbeats follow a change. The rebalance ends before the last one.
const ROUNDS: u32 = 15;
/// The machine interrupts some runs. The best of several counts.
const RUNS: usize = 5;

/// The names, in order.
struct Names(Vec<String>);

impl Names {
    fn topic(&self, number: usize) -> Option<Topic<'_>> {
        Some(Topic {
            id: TopicId((number as u128 + 1).to_be_bytes()),
            name: self.0.get(number)?,
            partitions: PARTITIONS,
            racks_hash: 0,
        })
    }
}

impl Topics for Names {
    fn version(&self) -> u64 {
        1
    }

    fn by_name(&self, name: &str) -> Option<Topic<'_>> {
        let number = self.0.binary_search_by(|known| (**known).cmp(name));
        self.topic(number.ok()?)
    }

    fn by_id(&self, id: TopicId) -> Option<Topic<'_>> {
        let number = u128::from_be_bytes(id.0);
        self.topic(usize::try_from(number).ok()?.checked_sub(1)?)
    }

    fn names_after<'a>(&'a self, name: &str) -> Box<dyn Iterator<Item = &'a str> + 'a> {
        let first = self.0.partition_point(|known| **known <= *name);
        Box::new(self.0[first..].iter().map(|name| &**name))
    }
}

#[derive(Debug, Default)]
struct Member {
    id: String,
    epoch: i32,
    /// The assignment that the member received and has not yet acknowledged.
    target: Vec<(TopicId, Vec<i32>)>,
}

impl Member {
    fn new(number: u32) -> Member {
        Member {
            id: format!("member {number:04}"),
            ..Member::default()
        }
    }

    fn hear(&mut self, response: &ConsumerGroupHeartbeatResponse<'_>) {
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        self.epoch = response.member_epoch;
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            let topics = topics.map(|topic| (topic.topic_id, topic.partitions.iter().collect()));
            self.target = topics.collect();
        }
    }
}

/// What events took and wrote.
#[derive(Debug, Clone, Copy, Default)]
struct Cost {
    sum: Duration,
    longest: Duration,
    bytes: usize,
}

struct Group {
    groups: Groups,
    topics: Names,
    now: Duration,
    members: Vec<Member>,
    log: Vec<Outcome>,
    cost: Cost,
}

impl Group {
    fn new() -> Group {
        Group {
            groups: Groups::new(GroupSettings::default()),
            topics: Names(
                (0..TOPICS)
                    .map(|number| format!("topic {number:04}"))
                    .collect(),
            ),
            now: Duration::from_secs(1),
            members: (0..MEMBERS).map(Member::new).collect(),
            log: Vec::new(),
            cost: Cost::default(),
        }
    }

    /// Returns the answer, if there is one.
    fn event(&mut self, act: impl FnOnce(&mut Groups, &Context<'_>) -> Outcome) -> Option<Answer> {
        let context = Context {
            now: self.now,
            now_ms: 0,
            expiry_ms: 0,
            topics: &self.topics,
            core_members: self.groups.consumer_members(),
        };
        let start = Instant::now();
        let mut outcome = act(&mut self.groups, &context);
        let took = start.elapsed();
        self.cost.sum += took;
        self.cost.longest = self.cost.longest.max(took);
        for (key, value) in outcome.records.iter() {
            self.cost.bytes += key.len() + value.map_or(0, <[u8]>::len);
        }
        let answers = std::mem::take(&mut outcome.answers);
        self.log.push(outcome);
        answers.into_iter().next().map(|(_, answer)| answer)
    }

    /// Time passes until the next round of heartbeats.
    fn pass(&mut self) {
        let end = self.now + HEARTBEAT_INTERVAL;
        while self.groups.next_deadline() <= end {
            self.now = self.now.max(self.groups.next_deadline());
            self.event(Groups::elapsed);
        }
        self.now = end;
    }

    /// Sends a member's heartbeat: it joins, or stays alive and acknowledges any new assignment.
    fn beat(&mut self, number: usize) {
        let member = &mut self.members[number];
        let id = member.id.clone();
        let epoch = member.epoch;
        let owned = std::mem::take(&mut member.target);
        let names = if epoch == 0 { &*self.topics.0 } else { &[] };
        let names: Vec<String> = names.to_vec();
        let request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: if epoch == 0 { 60_000 } else { -1 },
            subscribed_topic_names: (epoch == 0)
                .then(|| names.iter().map(|name| name.as_str().into()).collect()),
            topic_partitions: (epoch == 0 || !owned.is_empty()).then(|| {
                let topics = owned.into_iter();
                let topics = topics.map(|(topic_id, partitions)| TopicPartitions {
                    topic_id,
                    partitions: partitions.into(),
                });
                topics.collect()
            }),
            ..of(&id, epoch)
        };
        match self.event(|groups, context| groups.consumer_heartbeat(&CALLER, &request, context)) {
            Some(Answer::ConsumerHeartbeat(response)) => self.members[number].hear(&response),
            answer => panic!("a heartbeat was answered {answer:?}"),
        }
    }

    /// All send heartbeats. Returns what it took since the last time.
    fn settle(&mut self) -> Cost {
        for _ in 0..ROUNDS {
            self.pass();
            for number in 0..self.members.len() {
                self.beat(number);
            }
        }
        std::mem::take(&mut self.cost)
    }

    /// The coordinator starts again.
    fn load(&mut self) -> Cost {
        self.groups = Groups::new(GroupSettings::default());
        let start = Instant::now();
        for outcome in std::mem::take(&mut self.log) {
            for (key, value) in outcome.records.iter() {
                let replayed = self.groups.replay(None, key, value);
                replayed.expect("it was written here");
            }
        }
        self.cost.sum = start.elapsed();
        self.pass();
        std::mem::take(&mut self.cost)
    }
}

const CALLER: Caller<'_> = Caller {
    ticket: Ticket(0),
    version: 1,
    client_id: "client",
    client_host: "/127.0.0.1",
    software: "",
    random: 0,
};

fn of(id: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest<'_> {
    ConsumerGroupHeartbeatRequest {
        group_id: "group".into(),
        member_id: id.into(),
        member_epoch: epoch,
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

fn run() -> [(&'static str, Cost); 5] {
    let mut group = Group::new();
    let all_join = group.settle();
    let nothing = group.settle();
    let leaver = group.members.remove(MEMBERS as usize / 2);
    let request = of(&leaver.id, -1);
    group.event(|groups, context| groups.consumer_heartbeat(&CALLER, &request, context));
    let one_leaves = group.settle();
    group.members.push(Member::new(MEMBERS));
    let one_joins = group.settle();
    let load = group.load();
    [
        ("all join", all_join),
        ("nothing happens", nothing),
        ("one leaves", one_leaves),
        ("one joins", one_joins),
        ("the log is read", load),
    ]
}

fn main() {
    let mut best = run();
    for _ in 1..RUNS {
        for ((_, best), (_, cost)) in best.iter_mut().zip(run()) {
            best.sum = best.sum.min(cost.sum);
            best.longest = best.longest.min(cost.longest);
        }
    }
    for (
        what,
        Cost {
            sum,
            longest,
            bytes,
        },
    ) in best
    {
        let kib = bytes / 1024;
        println!("{what}: {sum:.1?} in all, {longest:.1?} in one event, {kib} KiB written");
    }
}
