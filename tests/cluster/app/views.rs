//! The client reads a view like a compacted topic.

use streambus_client::consumer::Isolation;

use super::groups::{PROTOCOLS, member};
use super::*;

async fn create_view(cluster: &Cluster, base: &str, keys: &str) -> String {
    let settings = [("view.of", base), ("view.keys", keys)];
    let view = NewTopic {
        name: format!("{base}-view"),
        configs: Vec::from(settings.map(|(name, value)| (name.to_owned(), value.to_owned()))),
        ..NewTopic::default()
    };
    let mut client = cluster.client();
    let created = client.create_topics(std::slice::from_ref(&view), false);
    created.await.unwrap().remove(0).1.unwrap();
    view.name
}

#[test]
fn a_member_gets_only_the_records_of_a_view_and_commits_past_the_others() {
    on_a_node("filtered", async |cluster, topic| {
        let view = create_view(&cluster, topic, "3,7,2500").await;
        write(&cluster, topic, 0..1_000).await;
        let config = member(&view, PROTOCOLS[0]);
        let group = format!("{view}-{:?}", PROTOCOLS[0]);
        let mut options = ConsumerOptions::as_member(config);
        options.commit_every = Some(Duration::from_millis(20));
        let mut consumer = cluster.consumer(options).unwrap();
        assert_eq!(read(&mut consumer, 2).await, [3, 7]);
        // Nothing of these matches, in any partition.
        write(&cluster, topic, 1_000..2_000).await;
        let mut client = cluster.client();
        until(async || {
            assert!(consumer.try_recv().unwrap().is_none());
            let committed = client.committed_offsets(&group).await.unwrap_or_default();
            committed.values().map(|offset| offset.0).sum::<i64>() == 2_000
        })
        .await;
        assert!(consumer.lags().values().all(|lag| *lag == 0));
        write(&cluster, topic, 2_000..3_000).await;
        assert_eq!(read(&mut consumer, 1).await, [2_500]);
    });
}

#[test]
fn a_view_is_read_to_the_end_of_its_base() {
    on_a_node("ended", async |cluster, topic| {
        write(&cluster, topic, 0..1_000).await;
        let view = create_view(&cluster, topic, "999,0").await;
        let mut client = cluster.client();
        let mut keys = BTreeSet::new();
        let mut offsets = 0;
        for index in 0..4 {
            let partition = TopicPartition::new(&*view, index);
            let read = client.read_to_end(&partition, Isolation::ReadCommitted, |_, record| {
                assert!(keys.insert(record.key.unwrap().to_vec()));
            });
            offsets += read.await.unwrap().0;
        }
        assert_eq!(Vec::from_iter(keys), [&b"0"[..], b"999"]);
        assert_eq!(offsets, 1_000);
    });
}
