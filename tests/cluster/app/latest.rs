//! The latest records of keys, and a consumer that goes on from them.

use streambus_client::driver::{LatestQuery, LatestRecords};

use super::*;

const KEYS: u64 = 50;

async fn create(cluster: &Cluster, name: &str, settings: &[(&str, &str)]) {
    let settings = settings.iter();
    let settings = settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let topic = NewTopic {
        name: name.to_owned(),
        configs: settings.collect(),
        ..NewTopic::default()
    };
    cluster.client().add_topic(&topic, false).await.unwrap();
}

/// Gives a new topic the key index, and this many partitions.
async fn create_indexed(cluster: &Cluster, name: &str, partitions: i32) {
    create(cluster, name, &[("key.index", "true")]).await;
    let mut client = cluster.client();
    let grown = client.create_partitions(name, partitions, &[], false);
    grown.await.unwrap();
    until(async || {
        let described = client.describe_topics(&[name]).await.unwrap().remove(name);
        let count = described.and_then(Result::ok).map(|it| it.partitions.len());
        count == usize::try_from(partitions).ok()
    })
    .await;
}

/// Writes each number with its remainder by [`KEYS`] as the key.
async fn count_up(cluster: &Cluster, numbers: std::ops::Range<u64>) {
    let producer = cluster.producer(ProducerConfig::default());
    for number in numbers {
        let key = (number % KEYS).to_string();
        let value = number.to_string();
        let record = OutgoingRecord::to("t").key(&key).value(&value);
        producer.send(record).await.unwrap();
        if number % 20 == 0 {
            sleep(Duration::from_millis(1)).await;
        }
    }
    producer.close().await.unwrap();
}

fn values(latest: &LatestRecords) -> Vec<&str> {
    let values = latest.records.values().map(|it| it.value.as_deref());
    values
        .map(|value| str::from_utf8(value.unwrap()).unwrap())
        .collect()
}

/// Takes the latest numbers of these keys, and proves that each key then counts on up to `end`.
async fn follow(cluster: &Cluster, query: &LatestQuery, keys: usize, end: u64) {
    let latest = cluster.client().latest(query).await.unwrap();
    let numbers = values(&latest).into_iter().map(|it| it.parse().unwrap());
    let mut last: BTreeMap<u64, u64> = numbers.map(|it: u64| (it % KEYS, it)).collect();
    assert_eq!(last.len(), keys);
    let mut consumer = cluster.consumer(ConsumerOptions::after(&latest)).unwrap();
    while last.values().any(|number| number + KEYS < end) {
        let next = number(&consumer.recv().await.unwrap());
        assert_eq!(last.insert(next % KEYS, next), Some(next - KEYS));
    }
}

#[test]
fn the_latest_and_the_live_records_have_no_gap_and_no_repeat() {
    // Three nodes lead the partitions, and a producer writes during each call.
    const END: u64 = 10_000;
    let site = Site::new(PROGRAM);
    let nodes = site.cluster(&format!("{SMALL} node.cores=1"));
    let address = nodes[0].core.to_string();
    site.good(&format!(
        "cluster health --watch --exit-when-healthy -b {address}"
    ));
    run(async {
        let cluster = Cluster::connect(&address).await.unwrap();
        create_indexed(&cluster, "t", 6).await;
        create(&cluster, "v", &[("view.of", "t"), ("view.keys", "1,2,33")]).await;
        count_up(&cluster, 0..KEYS).await;
        let mut client = cluster.client();
        let of_view = LatestQuery::of_all_keys("v");
        until(async || client.latest(&of_view).await.is_ok()).await;
        let of_keys = LatestQuery::of_keys("t", (0..=KEYS).map(|key| key.to_string()));
        let later = async |query: &LatestQuery, keys: usize, wait_ms: u64| {
            sleep(Duration::from_millis(wait_ms)).await;
            Box::pin(follow(&cluster, query, keys, END)).await;
        };
        let of_all = LatestQuery::of_all_keys("t");
        tokio::join!(
            Box::pin(count_up(&cluster, KEYS..END)),
            later(&of_keys, 50, 20),
            later(&of_view, 3, 100),
            later(&of_all, 50, 250),
        );
    });
}

#[test]
fn a_key_is_found_in_any_partition_and_its_bookmarks_have_epochs() {
    // One address stands for four cores, and a call needs more than one request for 300 partitions.
    let site = Site::new(PROGRAM);
    let node = site.start(0, &format!("{SMALL} node.cores=4"));
    run(async {
        let cluster = Cluster::connect(&node.node.to_string()).await.unwrap();
        create_indexed(&cluster, "t", 300).await;
        let producer = cluster.producer(ProducerConfig::default());
        let headers = [Header {
            key: b"h",
            value: None,
        }];
        for (partition, key, value, timestamp) in [
            (299, "moved", Some("new"), 2_000),
            (1, "moved", Some("old"), 1_000),
            (2, "deleted", Some("old"), 1_000),
            (3, "deleted", None, 2_000),
            (4, "tied", Some("lower"), 1_000),
            (5, "tied", Some("higher"), 1_000),
        ] {
            let record = OutgoingRecord::to("t").partition(partition).key(key);
            let mut record = record.timestamp(timestamp).headers(&headers);
            if let Some(value) = value {
                record = record.value(value);
            }
            producer.send(record).await.unwrap().await.unwrap();
        }
        let mut client = cluster.client();
        let mut query = LatestQuery::of_keys("t", ["moved", "deleted", "tied", "never"]);
        let latest = client.latest(&query).await.unwrap();
        assert_eq!(values(&latest), ["new", "lower"]);
        assert_eq!(latest.get("moved").unwrap().headers, [(vec![b'h'], None)]);
        assert_eq!(latest.bookmarks.len(), 300);
        let place = |index| {
            let bookmark = &latest.bookmarks[&TopicPartition::new("t", index)];
            (bookmark.offset().0, bookmark.leader_epoch().is_some())
        };
        assert_eq!([place(0), place(299)], [(0, false), (1, true)]);

        // A partition that is added later is read from its start.
        client
            .create_partitions("t", 301, &[], false)
            .await
            .unwrap();
        let producer = cluster.producer(ProducerConfig::default());
        let record = OutgoingRecord::to("t").partition(300).value("7");
        producer.send(record).await.unwrap().await.unwrap();
        let mut consumer = cluster.consumer(ConsumerOptions::after(&latest)).unwrap();
        assert_eq!(read(&mut consumer, 1).await, [7]);

        query.partitions = Some(vec![1]);
        assert_eq!(values(&client.latest(&query).await.unwrap()), ["old"]);
        query.bytes_max = 10;
        let refused = client.latest(&query).await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::RecordListTooLarge));
        let too_many = LatestQuery::of_keys("t", (0..20_001).map(|key| key.to_string()));
        let refused = client.latest(&too_many).await.unwrap_err().to_string();
        assert!(
            refused.contains("20000 keys at most, not 20001"),
            "{refused}"
        );
    });
}
