//! Groups that read views.

use std::collections::BTreeMap;

use streambus_client::member::GroupMetadata;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::messages::consumer_group_heartbeat_request::TopicPartitions;
use streambus_proto::messages::{ConsumerGroupHeartbeatRequest, FindCoordinatorRequest};

use super::*;
use crate::wire::PATIENCE;

/// A member of a consumer group that subscribes by a pattern, and takes what it is assigned.
struct PatternMember {
    wire: Wire,
    epoch: i32,
    assigned: Vec<(TopicId, Vec<i32>)>,
}

impl PatternMember {
    fn await_assignment(&mut self, expected: &[(TopicId, Vec<i32>)]) {
        eventually("the member has its partitions", || {
            self.beat();
            self.assigned == expected
        });
    }

    fn beat(&mut self) {
        let owned = self.assigned.iter().map(|(id, indexes)| TopicPartitions {
            topic_id: *id,
            partitions: indexes.clone().into(),
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some("v-.*".into()),
            topic_partitions: Some(owned.collect()),
            ..Default::default()
        };
        self.wire.ask(&request, 1, |answer| {
            if answer.error_code == 0 {
                self.epoch = answer.member_epoch;
            }
            if let Some(assignment) = answer.assignment {
                let topics = assignment.topic_partitions.iter();
                let topics = topics.map(|one| (one.topic_id, one.partitions.iter().collect()));
                self.assigned = topics.collect();
            }
        });
    }
}

#[test]
fn a_group_follows_the_creation_growth_and_deletion_of_a_view() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "node.cores=1");
    let mut client = crate::cli::client(broker.core);
    create_ticks(&mut client);
    let mut wire = Wire::connect(broker.core);
    let find = FindCoordinatorRequest {
        key: "g".into(),
        ..Default::default()
    };
    wire.ask(&find, 3, |_| ());
    let mut member = PatternMember {
        wire,
        epoch: 0,
        assigned: Vec::new(),
    };
    eventually("the member has joined", || {
        member.beat();
        member.epoch > 0
    });
    create(&mut client, "v-1 view.of=ticks view.keys=A").unwrap();
    let id = client.wait_for_topic("v-1").unwrap().id;
    member.await_assignment(&[(id, vec![0])]);
    client.create_partitions("ticks", 2, &[], false).unwrap();
    member.await_assignment(&[(id, vec![0, 1])]);
    client.delete_topics(&["ticks"]).unwrap();
    member.await_assignment(&[]);
}

#[test]
fn offsets_in_a_view_are_its_own_and_end_with_it() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let mut client = crate::cli::client(broker.core);
    create_ticks(&mut client);
    for view in ["first", "second"] {
        create(&mut client, &format!("{view} view.of=ticks view.keys=A")).unwrap();
    }
    let at = |offsets: &[(&str, i64)]| -> BTreeMap<_, _> {
        let entry = |(name, offset): &(&str, i64)| (TopicPartition::new(*name, 0), Offset(*offset));
        offsets.iter().map(entry).collect()
    };
    let plain = at(&[("ticks", 0), ("first", 1)]);
    client.set_committed_offsets("g", &plain).unwrap();
    let config = ProducerConfig::default();
    let mut producer = client
        .transactional_producer("t", PATIENCE, config)
        .unwrap();
    producer.begin().unwrap();
    let base = TopicPartition::new("ticks", 0);
    producer.send(&base, Some(b"C"), b"output").unwrap();
    let group = GroupMetadata::without_member("g");
    producer.send_offsets(group, at(&[("second", 2)])).unwrap();
    producer.commit().unwrap();
    drop(producer);
    let await_offsets = |client: &mut Client, expected: &[(&str, i64)]| {
        eventually("the group has these offsets", || {
            client.committed_offsets("g").unwrap() == at(expected)
        });
    };
    await_offsets(&mut client, &[("ticks", 0), ("first", 1), ("second", 2)]);
    let cut = client.take_cut(&["ticks"]).unwrap();
    let positions = &cut.groups[&(None, "g".to_owned())];
    assert!(
        positions.contains_key(&TopicPartition::new("second", 0)),
        "{cut:?}"
    );

    client.delete_topics(&["first"]).unwrap();
    create(&mut client, "first view.of=ticks view.keys=B").unwrap();
    await_offsets(&mut client, &[("ticks", 0), ("second", 2)]);
    client.delete_topics(&["ticks"]).unwrap();
    await_offsets(&mut client, &[]);
}
