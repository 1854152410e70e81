//! The traps of names: ids, patterns, collisions, lengths, and the header `tenant-id`.

use streambus_proto::ids::{ProducerEpoch, ProducerId, TopicId};
use streambus_proto::messages::{
    ConsumerGroupHeartbeatRequest, DescribeTransactionsRequest, ListTransactionsRequest,
};
use streambus_proto::records::{BatchBuilder, Codec, Header, NewRecord};

use super::*;
use crate::records::{PRODUCE, request, send};

#[test]
fn names_collide_only_within_a_tenant() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let [mut a, mut ab] = ["a", "a-b"].map(|id| tenant(&site, &broker, id));
    let longest = "n".repeat(249);
    ab.create_topic("x_y", 1, 1).unwrap();
    for name in ["x.y", &longest] {
        a.create_topic(name, 1, 1).unwrap();
    }
    let refusal = |client: &mut Client, name: &str| {
        let error = client.create_topic(name, 1, 1).unwrap_err();
        error.to_string()
    };
    let collision = refusal(&mut a, "x_y");
    let expected = "Topic 'x_y' collides with existing topic: x.y";
    assert!(collision.contains(expected), "{collision}");
    assert!(refusal(&mut a, &format!("{longest}n")).contains("length 250"));
    // The stored spelling is no way in, not even for an operator who has not asked for it.
    assert!(refusal(&mut ab, "a/new").contains("'a/new' contains"));
    let mut operator = site.client(&broker, "admin");
    assert!(refusal(&mut operator, "a/x.y").contains("'a/x.y' contains"));

    commit(&mut a, "b-c", "x.y", 1);
    commit(&mut a, "", "x.y", 2);
    commit(&mut ab, "c", "x_y", 3);
    assert_eq!(groups(&mut a), ["", "b-c"]);
    assert_eq!(groups(&mut ab), ["c"]);
    assert_eq!(ab.committed_offsets("").unwrap().len(), 0);
    // The offsets of a deleted topic go, and only those.
    ab.create_topic("x.z", 1, 1).unwrap();
    a.create_topic("x.z", 1, 1).unwrap();
    commit(&mut a, "b-c", "x.z", 4);
    commit(&mut ab, "c", "x.z", 5);
    ab.delete_topics(&["x.z"]).unwrap();
    eventually("they go", || ab.committed_offsets("c").unwrap().len() == 1);
    assert_eq!(a.committed_offsets("b-c").unwrap().len(), 2);
}

#[test]
fn a_batch_for_the_topic_id_of_another_tenant_holds_up_no_producer() {
    // A core remembers a refused batch, and then refuses the later ones of its producer.
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} node.cores=1"));
    let [mut a, _] = ["a", "b"].map(|id| tenant(&site, &broker, id));
    let id = a.create_topic("t", 1, 1).unwrap().id;
    produce(&mut a, "t", b"first").unwrap();
    let batch = |sequence| {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.set_producer(ProducerId(1 << 40), ProducerEpoch(0), sequence);
        batch.push(&NewRecord::default());
        batch.build()
    };
    let earlier = batch(0);
    let mut by_id = request("", &earlier);
    let mut topic = by_id.topic_data.iter().next().unwrap();
    topic.topic_id = id;
    by_id.topic_data = vec![topic].into();
    let code = wire_of(&broker, "b/boss").ask(&by_id, 13, |it| {
        let topic = it.responses.iter().next().unwrap();
        let only = topic.partition_responses.iter().next().unwrap();
        only.error_code
    });
    assert_eq!(code, 100, "the id is unknown, not denied");
    let later = send(&mut wire_of(&broker, "a/boss"), "t", &batch(3), PRODUCE);
    assert_eq!((later.code, later.base_offset), (0, 1));
}

/// The topics that a member gets for a pattern.
fn matched(wire: &mut Wire, pattern: &str) -> Vec<TopicId> {
    let mut beat = ConsumerGroupHeartbeatRequest {
        group_id: pattern.into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some(pattern.into()),
        topic_partitions: Some(Vec::new().into()),
        ..Default::default()
    };
    let mut found = Vec::new();
    eventually("the member gets its topics", || {
        let epoch = wire.ask(&beat, 1, |answer| {
            let topics = answer.assignment.iter().flat_map(|it| &it.topic_partitions);
            found.extend(topics.map(|topic| topic.topic_id));
            (answer.error_code == 0).then_some(answer.member_epoch)
        });
        beat.member_epoch = epoch.unwrap_or(beat.member_epoch);
        !found.is_empty()
    });
    found
}

#[test]
fn patterns_and_members_see_the_names_of_their_tenant() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let [a, b] = ["a", "b"].map(|id| tenant(&site, &broker, id));
    let operator = site.client(&broker, "admin");
    let mut all = [("a/boss", a), ("b/boss", b), ("admin", operator)];
    let ids = all.each_mut().map(|(user, client)| {
        let id = client.create_topic("orders", 1, 1).unwrap().id;
        let config = ProducerConfig::default();
        let mut producer = client
            .transactional_producer("x", PATIENCE, config)
            .unwrap();
        producer.begin().unwrap();
        let partition = TopicPartition::new("orders", 0);
        producer.send(&partition, None, user.as_bytes()).unwrap();
        producer.commit().unwrap();
        id
    });
    for ((user, client), id) in all.iter_mut().zip(ids) {
        let start = Start::Earliest;
        let config = ConsumerConfig::default();
        let mut member = client.group_consumer("g", &["orders"], start, config);
        let mut read = vec![];
        eventually("the member reads", || {
            let polled = member.poll(&mut |_, _, it| read.extend(it.value.map(<[u8]>::to_vec)));
            polled.unwrap() > 0
        });
        assert_eq!(read, [user.as_bytes()]);
        member.leave().unwrap();
        let wire = &mut wire_of(&broker, user);
        for pattern in ["ord.*", ".*"] {
            assert_eq!(matched(wire, pattern), [id], "{user} {pattern}");
        }
        let list = ListTransactionsRequest {
            transactional_id_pattern: Some("x".into()),
            ..Default::default()
        };
        eventually("its one transactional id is listed", || {
            wire.ask(&list, 2, |it| {
                let ids = it.transaction_states.iter();
                ids.map(|one| one.transactional_id).eq(["x"])
            })
        });
    }
}

#[test]
fn an_open_transaction_shows_the_own_topics_and_does_not_look_hanging() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut a = tenant(&site, &broker, "a");
    a.create_topic("t", 1, 1).unwrap();
    let config = ProducerConfig::default();
    let mut producer = a.transactional_producer("x", 6 * PATIENCE, config).unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("t", 0), None, b"v")
        .unwrap();
    producer.flush().unwrap();
    let describe = DescribeTransactionsRequest {
        transactional_ids: vec!["x".into()].into(),
    };
    let shown = wire_of(&broker, "a/boss").ask(&describe, 0, |it| {
        let topics = it
            .transaction_states
            .iter()
            .flat_map(|one| one.topics.iter().collect::<Vec<_>>());
        topics.map(|one| one.topic.to_string()).collect::<Vec<_>>()
    });
    assert_eq!(shown, ["t"]);
    let open = site.client(&broker, "a/boss").describe_transaction("x");
    let abort = json!({"topic": "a/t", "partition": 0, "producer_id": open.unwrap().producer.0});
    let operator = login(&broker, "admin");
    let (status, answer) = operator.call("POST /hanging-transactions/abort", &abort);
    assert!([404, 409].contains(&status), "{answer}");
    producer.commit().unwrap();
    assert_eq!(consume(&mut a, "t"), [b"v"]);
}

#[test]
fn a_header_cannot_name_another_tenant() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, BOUND);
    Http::to("http", &broker).expect(201, "POST /tenants", &json!({"id": "a"}));
    let batch = |codec, count: usize, last: Option<&[u8]>| {
        let mut batch = BatchBuilder::new(codec);
        for value in std::iter::repeat_n(Some(&b"a"[..]), count).chain([last]) {
            let key = b"tenant-id";
            batch.push(&NewRecord {
                value: Some(b"v"),
                headers: &[Header { key, value }],
                ..NewRecord::default()
            });
        }
        batch.build()
    };
    let [mut a, mut default] = [broker.core, broker.node].map(|address| {
        client(address).create_topic("t", 1, 1).unwrap();
        Wire::connect(address)
    });
    // Small batches are checked at once, and the others in steps.
    for (codec, count) in [(Codec::None, 2), (Codec::None, 6_000), (Codec::Lz4, 2)] {
        assert_eq!(
            send(&mut a, "t", &batch(codec, count, Some(b"a")), PRODUCE).code,
            0
        );
        for other in [Some(&b"b"[..]), None] {
            let refused = send(&mut a, "t", &batch(codec, count, other), PRODUCE);
            assert_eq!((refused.code, refused.records.len()), (87, 1), "{codec:?}");
            assert_eq!(usize::try_from(refused.records[0].0), Ok(count));
        }
    }
    // The header leads nowhere: this record stays with the default tenant.
    let named = batch(Codec::None, 0, Some(b"a"));
    assert_eq!(send(&mut default, "t", &named, PRODUCE).base_offset, 0);
    assert_eq!(consume(&mut client(broker.core), "t").len(), 6_007);
}
