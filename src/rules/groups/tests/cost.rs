//! What groups cost while nothing happens.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::hint::black_box;
use std::time::Duration;

use allocation_counter::measure;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::{ConsumerGroupHeartbeatRequest, HeartbeatRequest};
use streambus_proto::tenant::marked_prefix;

use super::beat::Beat;
use super::classic::settled;
use super::log::LogEntry;
use super::stage::{Commit, FewTopics, Stage};
use crate::groups::{Caller, Context, GroupSettings, Groups, Ticket, Topic, Topics};

/// What a group of five members with a hundred offsets may take.
const IDLE_BYTES_MAX: i64 = 32 << 10;

const CALLER: Caller<'_> = Caller {
    ticket: Ticket(0),
    version: 1,
    client_id: "client",
    client_host: "/127.0.0.1",
    software: "",
    random: 0,
};

/// Makes ten topics with ten partitions each. Returns their names.
fn topics(stage: &mut Stage) -> Vec<String> {
    let topics = (1..=10).map(|topic| {
        let name = format!("a topic with a name of some length {topic}");
        stage.create_topic(&name, topic, 10);
        name
    });
    topics.collect()
}

/// A member commits an offset of each partition.
fn commit(stage: &mut Stage, topics: &[String], member: &str, generation: i32) {
    let offsets: Vec<_> = (0..10).map(|partition| (partition, 1_000)).collect();
    for (id, name) in (1..).zip(topics) {
        stage.commit(Commit {
            member,
            generation,
            topic: name,
            topic_id: id,
            offsets: &offsets,
            version: 9,
            ..Commit::default()
        });
    }
}

fn idle_group() -> (Stage, Vec<String>, i32) {
    let mut stage = Stage::new(GroupSettings::default());
    let (members, generation) = settled(&mut stage, 5);
    let topics = topics(&mut stage);
    commit(&mut stage, &topics, &members[0], generation);
    (stage, members, generation)
}

/// The same with the consumer protocol: each member has its part of all topics.
fn idle_consumer_group() -> (Stage, Vec<String>, i32) {
    let mut stage = Stage::new(GroupSettings {
        consumer_assignment_interval: Duration::ZERO,
        ..GroupSettings::default()
    });
    let topics = topics(&mut stage);
    let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
    let members: Vec<String> = (0..5)
        .map(|number| format!("GQwTgvuBQh2Mo2xbQ0cIs{number}"))
        .collect();
    for member in &members {
        stage.accepted(Beat::joining(member, &names));
    }
    let mut epoch = 0;
    for _ in 0..5 {
        for member in &members {
            // A full heartbeat gets the full assignment in its response.
            let again = Beat::joining(member, &names);
            let reported = stage.accepted(again).assigned.unwrap();
            epoch = stage.accepted(Beat::of(member, 5).owning(&reported)).epoch;
        }
    }
    commit(&mut stage, &topics, &members[0], epoch);
    (stage, members, epoch)
}

#[test]
fn a_heartbeat_allocates_nothing() {
    // Proves that plain heartbeats allocate no memory, so that thousands of members are cheap. In
    // the consumer protocol, the response has to repeat the member's id.
    let (mut stage, members, generation) = idle_group();
    let request = HeartbeatRequest {
        group_id: "group".into(),
        generation_id: generation,
        member_id: members[3].as_str().into(),
        group_instance_id: None,
    };
    let context = Context {
        now: stage.now,
        now_ms: 0,
        expiry_ms: 0,
        topics: &stage.topics,
        core_members: 0,
    };
    let groups = &mut stage.groups;
    let used = measure(|| drop(black_box(groups.heartbeat(&CALLER, &request, &context))));
    assert_eq!(used.count_total, 0);

    let (mut stage, members, epoch) = idle_consumer_group();
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "group".into(),
        member_id: members[3].as_str().into(),
        member_epoch: epoch,
        ..ConsumerGroupHeartbeatRequest::default()
    };
    let context = Context {
        topics: &stage.topics,
        ..context
    };
    let groups = &mut stage.groups;
    let used = measure(|| {
        drop(black_box(
            groups.consumer_heartbeat(&CALLER, &request, &context),
        ));
    });
    assert_eq!(used.count_total, 1);
}

#[test]
fn an_idle_group_takes_little_memory() {
    // Proves the bound on what a group takes that is only there, and that the count of the
    // coordinator is close to it.
    for (kind, stage) in [
        ("classic", idle_group().0),
        ("consumer", idle_consumer_group().0),
    ] {
        let context = Context {
            now: stage.now,
            now_ms: 0,
            expiry_ms: 0,
            topics: &stage.topics,
            core_members: 0,
        };
        let mut groups = Groups::new(GroupSettings::default());
        let used = measure(|| {
            for logged in &stage.log {
                if let LogEntry::Record { key, value, .. } = logged {
                    groups.replay(None, key, value.as_deref()).unwrap();
                }
            }
            while groups.next_deadline() <= context.now {
                groups.elapsed(&context);
            }
        });
        let bytes = used.bytes_current;
        println!("an idle {kind} group takes {bytes} bytes");
        assert!(bytes < IDLE_BYTES_MAX, "{kind}: {bytes}");
        let counted = i64::try_from(groups.memory.core_bytes()).unwrap();
        assert!(
            (bytes / 2..bytes * 2).contains(&counted),
            "{kind}: {counted} bytes are counted for {bytes}"
        );
    }
}

/// The topics of a stage. Each visit of a group asks for the topics that the group sees.
struct WatchedTopics<'a> {
    topics: &'a FewTopics,
    visited: RefCell<BTreeSet<String>>,
}

impl Topics for WatchedTopics<'_> {
    fn version(&self) -> u64 {
        self.topics.version()
    }

    fn by_name(&self, name: &str) -> Option<Topic<'_>> {
        self.topics.by_name(name)
    }

    fn by_id(&self, id: TopicId) -> Option<Topic<'_>> {
        self.topics.by_id(id)
    }

    fn names_after<'a>(&'a self, name: &str) -> Box<dyn Iterator<Item = &'a str> + 'a> {
        self.topics.names_after(name)
    }

    fn of_group<'a>(&'a self, group: &'a str) -> Option<Box<dyn Topics + 'a>> {
        self.visited.borrow_mut().insert(group.to_owned());
        None
    }
}

/// Does all that is due. Returns the groups that this has visited.
fn visited(stage: &mut Stage) -> Vec<String> {
    let topics = stage.topics.clone();
    let watched = WatchedTopics {
        topics: &topics,
        visited: RefCell::default(),
    };
    while stage.groups.next_deadline() <= stage.now {
        stage.event(0, |groups, _, context| {
            groups.elapsed(&Context {
                topics: &watched,
                ..*context
            })
        });
    }
    watched.visited.into_inner().into_iter().collect()
}

#[test]
fn a_change_of_a_topic_visits_only_the_groups_that_use_it() {
    let of_tenant = format!("{}reader", marked_prefix("shop", 1));
    for restarts in [false, true] {
        let mut stage = Stage::new(GroupSettings::default());
        stage.create_topic("topic", 1, 1);
        stage.create_topic("rare", 2, 1);
        let others = (0..100).map(|number| (format!("other {number}"), "topic"));
        let readers = [("reader".to_owned(), "rare"), (of_tenant.clone(), "rare")];
        for (group, topic) in others.chain(readers) {
            stage.commit(Commit {
                group: &group,
                topic,
                ..Commit::default()
            });
        }
        stage.accepted(Beat::joining("member", &["awaited"]));
        if restarts {
            stage.restart(GroupSettings::default());
        }
        stage.pass(0);
        let pairs = stage.groups.topic_users.len();

        stage.groups.topic_changed("unused");
        assert_eq!(visited(&mut stage), [""; 0]);
        stage.create_topic("awaited", 3, 1);
        stage.groups.topic_changed("awaited");
        assert_eq!(visited(&mut stage), ["group"]);
        for (name, reader) in [("rare", "reader"), ("shop/rare", &*of_tenant)] {
            let records = stage.log.len();
            stage.groups.topic_deleted(name, TopicId([2; 16]));
            assert_eq!(visited(&mut stage), [reader]);
            assert_eq!(stage.log.len(), records + 1, "its offset is deleted");
        }
        assert_eq!((pairs, stage.groups.topic_users.len()), (103, 101));
    }
}
