//! Where a consumer reads, and what it commits.

use streambus_client::app::ConsumerItem;
use streambus_client::member::{Assignor, GroupProtocol, MemberConfig, Subscription};

use super::*;

/// A member without automatic commits.
fn manual_member(cluster: &Cluster, group: &str, topic: &str) -> StreamConsumer {
    let mut options = ConsumerOptions::in_group(group, &[topic]);
    options.commit_every = None;
    cluster.consumer(options).unwrap()
}

/// Creates a topic whose only partition has these numbers.
async fn single(cluster: &Cluster, name: &str, numbers: std::ops::Range<u64>) -> TopicPartition {
    until(async || cluster.client().create_topic(name, 1, 1).await.is_ok()).await;
    write(cluster, name, numbers).await;
    TopicPartition::new(name, 0)
}

async fn committed(cluster: &Cluster, group: &str) -> Vec<i64> {
    let offsets = cluster.client().committed_offsets(group).await.unwrap();
    offsets.values().map(|offset| offset.0).collect()
}

#[test]
fn a_rewind_goes_to_the_last_commit_whatever_was_sought() {
    on_a_node("rewind", async |cluster, group| {
        let partition = single(&cluster, &format!("{group}-1"), 0..20).await;
        let mut consumer = manual_member(&cluster, group, &partition.topic);
        read(&mut consumer, 11).await;
        assert!(consumer.seek(&partition, Start::Offset(Offset(10))));
        consumer.rewind();
        assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
        let finished = consumer.recv().await.unwrap();
        read(&mut consumer, 5).await;
        let chosen = [(partition.clone(), finished.bookmark())];
        consumer.commit_bookmarks(chosen.into()).await.unwrap();
        assert_eq!(committed(&cluster, group).await, [4]);
        assert!(consumer.seek(&partition, Start::Offset(Offset(15))));
        assert_eq!(read(&mut consumer, 1).await, [15]);
        consumer.rewind();
        assert_eq!(read(&mut consumer, 1).await, [4]);
        let foreign = [(TopicPartition::new(group, 0), finished.bookmark())];
        consumer.commit_bookmarks(foreign.into()).await.unwrap_err();
        assert_eq!(committed(&cluster, group).await, [4]);
    });
}

#[test]
fn an_offset_of_a_deleted_topic_is_not_committed_for_its_namesake() {
    on_a_node("namesake", async |cluster, group| {
        let name = format!("{group}-1");
        single(&cluster, &name, 0..50).await;
        // The coordinator itself ignores such a commit of a KIP-848 member.
        let mut options = ConsumerOptions::as_member(MemberConfig {
            protocol: GroupProtocol::Classic(Assignor::Range),
            ..MemberConfig::new(group, Subscription::Topics(vec![name.clone()]))
        });
        options.commit_every = None;
        let mut consumer = cluster.consumer(options).unwrap();
        read(&mut consumer, 50).await;
        cluster.client().delete_topics(&[&name]).await.unwrap();
        single(&cluster, &name, 100..200).await;
        // It may fail, or have nothing left to commit.
        drop(consumer.commit().await);
        drop(consumer.close().await);
        let mut successor = manual_member(&cluster, group, &name);
        assert_eq!(read(&mut successor, 1).await, [100]);
    });
}

#[test]
fn a_member_commits_in_its_hook_and_keeps_its_pauses() {
    on_a_node("hook", async |cluster, topic| {
        write(&cluster, topic, 0..100).await;
        let mut first = manual_member(&cluster, topic, topic);
        let mut ends = BTreeMap::new();
        let mut count = 0;
        while ends.len() < 4 {
            match first.next_item().await.unwrap() {
                ConsumerItem::Record(record) => {
                    assert!(!ends.contains_key(record.partition()));
                    count += 1;
                }
                ConsumerItem::Event(ConsumerEvent::End(partition, at)) => {
                    ends.insert(partition, at.0);
                }
                ConsumerItem::Event(_) => {}
            }
        }
        assert_eq!((count, ends.values().sum()), (100, 100));
        for partition in ends.keys() {
            first.pause(partition);
        }
        let mut second = manual_member(&cluster, topic, topic);
        let item = first.next_item().await.unwrap();
        assert!(
            matches!(&item, ConsumerItem::Event(ConsumerEvent::Revoking(it)) if it.len() == 2),
            "{item:?}"
        );
        first.commit().await.unwrap();
        assert!(committed(&cluster, topic).await.iter().eq(ends.values()));
        assert_eq!(second.partitions(), []);
        let item = first.next_item().await.unwrap();
        assert!(matches!(
            item,
            ConsumerItem::Event(ConsumerEvent::Revoked(_))
        ));
        until(async || second.try_recv().unwrap().is_none() && second.partitions().len() == 2)
            .await;
        let moved = second.partitions();
        second.close().await.unwrap();
        until(async || first.try_recv().unwrap().is_none() && first.partitions().len() == 4).await;
        write(&cluster, topic, 0..100).await;
        first.resume(&moved[0]);
        for _ in 0..ends[&moved[0]] {
            assert_eq!(first.recv().await.unwrap().partition(), &moved[0]);
        }
        assert!(first.try_recv().unwrap().is_none());
        assert_eq!(first.paused().len(), 3);
    });
}

#[test]
fn a_consumer_changes_its_topics() {
    on_a_node("subscribe", async |cluster, topic| {
        write(&cluster, topic, 0..10).await;
        let other = single(&cluster, &format!("{topic}-1"), 10..20).await;
        let all = super::groups::PROTOCOLS
            .map(|protocol| ConsumerOptions::as_member(super::groups::member(topic, protocol)));
        for options in all
            .into_iter()
            .chain([ConsumerOptions::of_topics(&[topic])])
        {
            let mut consumer = cluster.consumer(options).unwrap();
            read(&mut consumer, 10).await;
            let topics = Subscription::Topics(vec![other.topic.to_string()]);
            consumer.subscribe(topics).unwrap();
            assert!(read(&mut consumer, 10).await.into_iter().eq(10..20));
            assert_eq!(consumer.partitions(), std::slice::from_ref(&other));
        }
    });
}

#[test]
fn pending_offsets_of_other_partitions_stall_no_member() {
    on_a_node("pending", async |cluster, group| {
        let busy = single(&cluster, &format!("{group}-1"), 0..5).await;
        let free = single(&cluster, &format!("{group}-2"), 5..10).await;
        let mut holder = manual_member(&cluster, group, &busy.topic);
        read(&mut holder, 5).await;
        let config = ProducerConfig {
            record_bytes_max: 100,
            ..ProducerConfig::default()
        };
        let producer = cluster.exactly_once_producer(group, PATIENCE * 2, config);
        let mut producer = producer.await.unwrap();
        // A transaction whose only record was refused is empty, and can be committed.
        producer.begin().await.unwrap();
        let oversized = OutgoingRecord::to(group).value(&[0; 200]);
        producer.send(oversized).await.unwrap_err();
        producer.commit().await.unwrap();
        producer.begin().await.unwrap();
        producer.send_positions(&holder).await.unwrap();
        let mut other = manual_member(&cluster, group, &free.topic);
        assert_eq!(read(&mut other, 1).await, [5]);
        producer.commit().await.unwrap();
        // Kafka answers a commit before it has written the markers.
        until(async || committed(&cluster, group).await == [5]).await;
    });
}

#[test]
fn a_member_reads_a_namesake_only_once_it_is_assigned() {
    on_a_node("assigned", async |cluster, group| {
        let name = format!("{group}-1");
        let partition = single(&cluster, &name, 0..10).await;
        let options = ConsumerOptions::in_group(group, &[&name]);
        let mut consumer = cluster.consumer(options).unwrap();
        read(&mut consumer, 10).await;
        consumer.take_events();
        cluster.client().delete_topics(&[&name]).await.unwrap();
        single(&cluster, &name, 100..120).await;
        assert_eq!(read(&mut consumer, 1).await, [100]);
        let assigned = ConsumerEvent::Assigned(vec![partition]);
        assert!(consumer.take_events().contains(&assigned));
        consumer.commit().await.unwrap();
        assert_eq!(committed(&cluster, group).await, [1]);
    });
}

#[test]
fn each_seek_to_the_end_reports_that_end() {
    on_a_node("end", async |cluster, group| {
        let partition = single(&cluster, &format!("{group}-1"), 0..3).await;
        let options = ConsumerOptions::of_partitions([(partition.clone(), Start::Latest)]);
        let mut consumer = cluster.consumer(options).unwrap();
        for _ in 0..3 {
            let item = consumer.next_item().await.unwrap();
            let end = ConsumerEvent::End(partition.clone(), Offset(3));
            assert!(
                matches!(&item, ConsumerItem::Event(it) if *it == end),
                "{item:?}"
            );
            assert!(consumer.seek(&partition, Start::Latest));
        }
    });
}
