//! What a coordinator spends on a heartbeat, and on a commit of a hundred partitions.

use std::hint::black_box;
use std::time::Duration;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use streambus_proto::ids::TopicId;
use streambus_proto::messages::join_group_request::JoinGroupRequestProtocol;
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::{HeartbeatRequest, JoinGroupRequest, Message, OffsetCommitRequest};
use streambus_proto::wire::{Reader, Writer};
use streambus_rules::groups::{
    Answer, Caller, Context, GroupSettings, Groups, Ticket, Topic, Topics,
};

const GROUPS: u32 = 1_000;
const PARTITIONS: u32 = 100;

struct OneTopic;

impl Topics for OneTopic {
    fn version(&self) -> u64 {
        0
    }

    fn by_name(&self, _: &str) -> Option<Topic<'_>> {
        self.by_id(TopicId([1; 16]))
    }

    fn by_id(&self, id: TopicId) -> Option<Topic<'_>> {
        Some(Topic {
            id,
            name: "topic",
            partitions: PARTITIONS,
            racks_hash: 0,
        })
    }

    fn names_after<'a>(&'a self, _name: &str) -> Box<dyn Iterator<Item = &'a str> + 'a> {
        Box::new(std::iter::empty())
    }
}

fn caller() -> Caller<'static> {
    Caller {
        ticket: Ticket(0),
        version: 3,
        client_id: "client",
        client_host: "/127.0.0.1",
        software: "",
        random: 1,
    }
}

fn context(now: Duration) -> Context<'static> {
    Context {
        now,
        now_ms: 0,
        expiry_ms: 0,
        topics: &OneTopic,
        core_members: 0,
    }
}

/// Groups of one member each, all waiting for their first assignment. Returns the members' ids.
fn joined(groups: &mut Groups) -> Vec<(String, String)> {
    let join = |groups: &mut Groups, group: &str| {
        let request = JoinGroupRequest {
            group_id: group.into(),
            session_timeout_ms: 45_000,
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".into(),
                ..JoinGroupRequestProtocol::default()
            }]
            .into(),
            ..JoinGroupRequest::default()
        };
        groups.join(&caller(), &request, &context(Duration::ZERO));
    };
    let names: Vec<String> = (0..GROUPS)
        .map(|number| format!("a consumer group {number}"))
        .collect();
    for name in &names {
        join(groups, name);
    }
    let now = Duration::from_secs(10);
    let mut members = Vec::new();
    while groups.next_deadline() <= now {
        for (_, answer) in groups.elapsed(&context(now)).answers {
            if let Answer::Join(response) = answer {
                members.push(response.member_id.into_owned());
            }
        }
    }
    assert_eq!(members.len(), names.len());
    // The groups have the same deadline, so they were answered in the order of their names.
    let mut names = names;
    names.sort();
    names.into_iter().zip(members).collect()
}

fn bench(criterion: &mut Criterion) {
    let mut groups = Groups::new(GroupSettings::default());
    let members = joined(&mut groups);
    let requests: Vec<_> = members
        .iter()
        .map(|(group, member)| HeartbeatRequest {
            group_id: group.as_str().into(),
            generation_id: 1,
            member_id: member.as_str().into(),
            group_instance_id: None,
        })
        .collect();
    let now = context(Duration::from_secs(11));
    let mut next = requests.iter().cycle();
    criterion.bench_function("heartbeat", |bencher| {
        bencher.iter(|| {
            let request = next.next().expect("a cycle does not end");
            black_box(groups.heartbeat(&caller(), request, &now))
        });
    });

    let partitions = (0..PARTITIONS.cast_signed()).map(|partition| OffsetCommitRequestPartition {
        partition_index: partition,
        committed_offset: 1_000_000,
        committed_leader_epoch: 1,
        committed_metadata: Some("".into()),
    });
    let request = OffsetCommitRequest {
        group_id: "a group without members".into(),
        topics: vec![OffsetCommitRequestTopic {
            name: "topic".into(),
            partitions: partitions.collect(),
            ..OffsetCommitRequestTopic::default()
        }]
        .into(),
        ..OffsetCommitRequest::default()
    };
    let mut writer = Writer::new();
    request.write(&mut writer, 8).expect("a request");
    let mut group = criterion.benchmark_group("commit");
    group.throughput(Throughput::Elements(PARTITIONS.into()));
    group.bench_function("100 partitions", |bencher| {
        bencher.iter(|| {
            let mut reader = Reader::new(writer.as_slice());
            let request = OffsetCommitRequest::read(&mut reader, 8).expect("it was written above");
            black_box(groups.commit_offsets(&caller(), &request, &now))
        });
    });
    group.finish();
}

criterion_group! {
    name = benches;
    config = Criterion::default().measurement_time(Duration::from_secs(2));
    targets = bench
}
criterion_main!(benches);
