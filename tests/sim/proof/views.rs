//! How fetches of views wait, what they share, and what they do when the log changes.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{
    BATCH_BYTES_MIN, BatchBuilder, Codec, NewRecord, set_max_timestamp,
};
use streambus_shards::sim::World;
use streambus_shards::{Task, now, sleep, spawn, wall_ms};
use streambus_tests::checkers::views::ShownPartition;
use streambus_tests::client::{Client, ClientConfig, FetchTerms};
use streambus_tests::cluster::{NODE_PORT, Node, small_config};

use crate::majority::COMPACTED;
use crate::rig::{PARTITIONS, Rig, TOPIC, run_rig};

const VIEW: &str = "mine";
const MOMENT: Duration = Duration::from_millis(10);
const WAIT: Duration = Duration::from_secs(2);
const CACHE_BYTES: u64 = 768 << 10;

/// A node with four cores behind one address, so that most fetches cross the mesh. The view shows
/// the key `a`.
struct Desk {
    rig: Rc<Rig>,
    client: Rc<Client>,
}

fn with_view(configs: &[(&'static str, &str)], body: impl AsyncFnOnce(Desk) + 'static) {
    let nodes = |world: &World| {
        let node = Node::new(world, small_config, 0);
        node.configure(|config| {
            config.node.cores = 4;
            config.limits.fetch_bytes_per_core_max = 1 << 20;
            config.topics.retention_check_interval_ms = 100;
        });
        vec![node]
    };
    let scenario = async move |rig: Rc<Rig>| {
        let client = connect(&rig).await;
        let filter = [("view.keys", "a")];
        client.create_view(VIEW, TOPIC, &filter).await.unwrap();
        Box::pin(body(Desk { rig, client })).await;
    };
    let configs = configs.iter().map(|(name, it)| (*name, (*it).to_owned()));
    run_rig(0, nodes, 1, configs.collect(), async |rig| {
        rig.on_client(scenario(Rc::clone(&rig))).await;
    });
}

async fn connect(rig: &Rig) -> Rc<Client> {
    let config = ClientConfig {
        // Its fetches keep watches without a session.
        is_librdkafka: true,
        ..ClientConfig::default()
    };
    let client = Client::new(vec![rig.node.bootstrap(NODE_PORT)], config);
    client.refresh(&[TOPIC]).await.unwrap();
    client
}

/// One record for each letter of `keys`.
fn batch(codec: Codec, keys: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    for key in keys.as_bytes().chunks(1) {
        builder.push(&NewRecord {
            timestamp: wall_ms(),
            key: Some(key),
            value: Some(&[7; 100]),
            headers: &[],
        });
    }
    builder.build()
}

fn at(topic: &str, index: i32, offset: i64) -> (TopicPartition, Offset) {
    (TopicPartition::new(topic, index), Offset(offset))
}

/// The offsets of the records, and the position after them.
fn summary(shown: &ShownPartition) -> (Vec<i64>, i64) {
    assert_eq!(shown.error, ErrorCode::None);
    (shown.records.keys().map(|it| it.0).collect(), shown.next.0)
}

impl Desk {
    async fn write(&self, index: i32, keys: &str) {
        let to = TopicPartition::new(TOPIC, index);
        let batch = batch(Codec::Lz4, keys);
        self.client.produce_batch(&to, &batch).await.unwrap();
    }

    fn terms(&self, wait: Duration) -> FetchTerms {
        let broker = self.client.leader(&TopicPartition::new(TOPIC, 0));
        FetchTerms {
            wait_ms: wait.as_millis().try_into().unwrap(),
            ..FetchTerms::at_once(broker.unwrap())
        }
    }

    /// Fetches from partition 0 without a wait.
    async fn read(&self, topic: &str, offset: i64) -> ShownPartition {
        let position = [at(topic, 0, offset)];
        let shown = self.client.fetch_at(&position, self.terms(Duration::ZERO));
        shown.await.unwrap().remove(0)
    }

    /// Parks a fetch on a connection of its own.
    async fn park(
        &self,
        position: (TopicPartition, Offset),
        bytes_min: i32,
    ) -> Task<ShownPartition> {
        let client = connect(&self.rig).await;
        client.refresh(&[&*position.0.topic]).await.unwrap();
        let terms = FetchTerms {
            bytes_min,
            ..self.terms(WAIT)
        };
        let fetch = async move { client.fetch_at(&[position], terms).await.unwrap().remove(0) };
        let parked = spawn(fetch);
        sleep(MOMENT).await;
        parked
    }

    /// The sum of a metric, once all cores have published it.
    async fn metric(&self, name: &str) -> u64 {
        sleep(WAIT).await;
        self.rig.sum_of(&format!("streambus_{name}"))
    }
}

#[test]
fn a_fetch_waits_past_hidden_records_for_a_match_or_its_deadline() {
    with_view(&[], async |desk| {
        for index in 0..PARTITIONS {
            let parked = desk.park(at(VIEW, index, 0), 1).await;
            for keys in ["b", "cd", "b"].repeat(10) {
                desk.write(index, keys).await;
            }
            desk.write(index, "bab").await;
            let written = now();
            assert_eq!(summary(&parked.await), (vec![41], 43));
            assert!(written.elapsed() < MOMENT);

            let began = now();
            let parked = desk.park(at(VIEW, index, 43), 1).await;
            desk.write(index, "bc").await;
            assert_eq!(summary(&parked.await), (vec![], 45));
            assert!(began.elapsed() >= WAIT);
        }
        // Each of the six fetches reads when it comes, and when it is answered. The first record of
        // each partition creates its log, which is a new version and causes a further read.
        let text = desk.rig.node.metrics();
        let reads = text.lines().filter(|line| {
            line.starts_with("streambus_fetch_stage_seconds_count") && line.contains("\"read\"")
        });
        let count = |line: &str| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap();
        assert_eq!(reads.map(count).sum::<u64>(), 6 * 2 + 3);
    });
}

#[test]
fn only_matching_records_count_for_the_least_size() {
    with_view(&[], async |desk| {
        let parked = desk.park(at(VIEW, 0, 0), 400).await;
        for keys in ["abbbbbb", "bbbbbba", "bbbbbbb", "ab"] {
            desk.write(0, keys).await;
            sleep(MOMENT).await;
        }
        let written = now();
        assert_eq!(summary(&parked.await), (vec![0, 13, 21], 23));
        assert!(written.elapsed() < MOMENT);
    });
}

#[test]
fn a_batch_is_decoded_once_for_all_views_and_only_for_views() {
    with_view(&[], async |desk| {
        for _ in 0..20 {
            desk.write(0, "abcdefghij").await;
        }
        assert_eq!(desk.read(TOPIC, 0).await.records.len(), 200);
        assert_eq!(desk.metric("view_cache_bytes").await, 0);
        let mut parked = Vec::new();
        for (first, key) in (0..).zip(["a", "b", "c", "d", "e"]) {
            let filter = [("view.keys", key)];
            desk.client.create_view(key, TOPIC, &filter).await.unwrap();
            // Readers that are not in step.
            let from = 80 - 20 * first;
            let offsets = (from + first..200).step_by(10).collect();
            assert_eq!(summary(&desk.read(key, from).await), (offsets, 200));
        }
        for key in ["a", "b", "c", "d", "e"] {
            parked.push(desk.park(at(key, 0, 200), 1).await);
        }
        desk.write(0, "abcdefghij").await;
        for (offset, fetch) in (200..).zip(parked) {
            assert_eq!(summary(&fetch.await), (vec![offset], 210));
        }
        let stored = desk.metric("produce_bytes_total").await;
        assert_eq!(desk.metric("view_decoded_bytes_total").await, stored);
        assert!(desk.metric("view_scanned_bytes_total").await > 3 * stored);
    });
}

#[test]
fn a_scan_and_its_memory_are_bounded_and_the_memory_comes_back() {
    with_view(&[], async |desk| {
        // 22 MB, once they are decompressed.
        for _ in 0..200 {
            desk.write(0, &"b".repeat(1_000)).await;
        }
        desk.write(0, "a").await;
        let began = now();
        let (offsets, next) = summary(&desk.park(at(VIEW, 0, 0), 1).await.await);
        assert!(began.elapsed() < WAIT);
        assert!(
            offsets.is_empty() && (100_000..160_000).contains(&next),
            "{next}"
        );
        let rest = desk.read(VIEW, next).await;
        assert_eq!(summary(&rest), (vec![200_000], 200_001));
        let bytes = desk.metric("view_cache_bytes").await;
        assert!((CACHE_BYTES / 2..=CACHE_BYTES).contains(&bytes), "{bytes}");
        sleep(Duration::from_secs(70)).await;
        assert_eq!(desk.metric("view_cache_bytes").await, 0);
    });
}

#[test]
fn a_parked_fetch_follows_a_new_filter_and_the_deletion_of_its_view() {
    with_view(&[], async |desk| {
        let set_keys = async |keys: &str| {
            let changed = desk.client.configure_topic(VIEW, ("view.keys", keys));
            changed.await.unwrap();
        };
        // It waits for a second record, with one of a key that is then revoked.
        desk.write(0, "ab").await;
        let parked = desk.park(at(VIEW, 0, 0), 300).await;
        set_keys("c").await;
        desk.write(0, "aaaa").await;
        sleep(MOMENT).await;
        set_keys("b,c").await;
        desk.write(0, "bab").await;
        let written = now();
        assert_eq!(summary(&parked.await), (vec![1, 6, 8], 9));
        assert!(written.elapsed() < MOMENT);

        desk.write(0, "d").await;
        let parked = desk.park(at(VIEW, 0, 9), 1).await;
        set_keys("d").await;
        let changed = now();
        assert_eq!(summary(&parked.await), (vec![9], 10));
        assert!(changed.elapsed() < MOMENT);

        let parked = desk.park(at(VIEW, 0, 10), 1).await;
        let id = desk.client.log_of(&TopicPartition::new(VIEW, 0)).unwrap();
        let recorder = &desk.rig.recorder;
        assert!(desk.client.delete_topic(VIEW, id.topic, 1, recorder).await);
        let deleted = now();
        assert_eq!(parked.await.error, ErrorCode::UnknownTopicId);
        assert!(deleted.elapsed() < MOMENT);
    });
}

#[test]
fn deleted_records_reset_only_a_consumer_that_has_missed_one() {
    with_view(&[], async |desk| {
        let delete_before = async |offset| {
            let partition = TopicPartition::new(TOPIC, 0);
            let recorder = &desk.rig.recorder;
            let deleted = desk
                .client
                .delete_records(&partition, Offset(offset), recorder);
            deleted.await.unwrap();
        };
        let parked = desk.park(at(VIEW, 0, 0), 1).await;
        desk.write(0, "bcd").await;
        delete_before(3).await;
        assert_eq!(summary(&parked.await), (vec![], 3));

        desk.write(0, "abab").await;
        assert_eq!(summary(&desk.read(VIEW, 0).await), (vec![3, 5], 7));
        delete_before(5).await;
        assert_eq!(desk.read(VIEW, 3).await.error, ErrorCode::OffsetOutOfRange);
        assert_eq!(summary(&desk.read(VIEW, 4).await), (vec![5], 7));
    });
}

#[test]
fn what_compaction_has_removed_leaves_the_view() {
    with_view(COMPACTED, async |desk| {
        desk.write(0, "aab").await;
        assert_eq!(summary(&desk.read(VIEW, 0).await), (vec![0, 1], 3));
        let began = now();
        while desk.read(TOPIC, 0).await.records.contains_key(&Offset(0)) {
            assert!(began.elapsed() < 20 * WAIT, "nothing is compacted");
            desk.write(0, "b").await;
            sleep(10 * MOMENT).await;
        }
        assert_eq!(summary(&desk.read(VIEW, 0).await).0, [1]);
    });
}

#[test]
fn a_batch_that_cannot_be_decoded_is_an_error_after_the_records_before_it() {
    with_view(&[], async |desk| {
        desk.write(0, "ab").await;
        let mut malformed = batch(Codec::Gzip, "bb");
        malformed[BATCH_BYTES_MIN..].fill(0xff);
        set_max_timestamp(&mut malformed, wall_ms());
        let to = TopicPartition::new(TOPIC, 0);
        desk.client.produce_batch(&to, &malformed).await.unwrap();
        desk.write(0, "a").await;
        assert_eq!(summary(&desk.read(VIEW, 0).await), (vec![0], 2));
        for offset in [2, 3] {
            let shown = desk.read(VIEW, offset).await;
            assert_eq!(shown.error, ErrorCode::CorruptMessage);
            assert_eq!(shown.next, Offset(offset));
        }
        assert_eq!(summary(&desk.read(VIEW, 4).await), (vec![4], 5));
        assert_eq!(desk.metric("view_undecodable_total").await, 3);
    });
}

#[test]
fn a_record_that_is_larger_than_any_batch_is_decoded_once_and_returned() {
    with_view(&[], async |desk| {
        let mut builder = BatchBuilder::new(Codec::Lz4);
        for (key, bytes) in [(b"b", 1), (b"a", 3 << 19), (b"b", 1)] {
            builder.push(&NewRecord {
                timestamp: wall_ms(),
                key: Some(key),
                value: Some(&vec![7; bytes]),
                headers: &[],
            });
        }
        let large = builder.build();
        let to = TopicPartition::new(TOPIC, 0);
        desk.client.produce_batch(&to, &large).await.unwrap();
        for _ in 0..2 {
            assert_eq!(summary(&desk.read(VIEW, 0).await), (vec![1], 3));
        }
        let decoded = desk.metric("view_decoded_bytes_total").await;
        assert_eq!(decoded, large.len() as u64);
    });
}

#[test]
fn one_fetch_follows_a_base_and_the_quiet_partitions_of_its_view() {
    with_view(&[], async |desk| {
        let reader = connect(&desk.rig).await;
        reader.refresh(&[VIEW]).await.unwrap();
        let mut positions = [
            at(VIEW, 0, 0),
            at(VIEW, 1, 0),
            at(VIEW, 2, 0),
            at(TOPIC, 0, 0),
        ];
        let terms = desk.terms(WAIT);
        let desk = Rc::new(desk);
        // The partition that is written, and the offsets that each position then gets.
        let steps: [(i32, [&[i64]; 4]); 4] = [
            (0, [&[2], &[], &[], &[0, 1, 2]]),
            (2, [&[], &[], &[2], &[]]),
            (1, [&[], &[2], &[], &[]]),
            (2, [&[], &[], &[5], &[]]),
        ];
        for (index, expected) in steps {
            let shared = Rc::clone(&desk);
            let written = spawn(async move {
                sleep(MOMENT).await;
                if index > 0 {
                    shared.write(index, "bb").await;
                    sleep(MOMENT).await;
                }
                shared
                    .write(index, if index > 0 { "a" } else { "bba" })
                    .await;
                now()
            });
            let shown = reader.fetch_at(&positions, terms).await.unwrap();
            assert!(written.await.elapsed() < MOMENT);
            for ((position, shown), expected) in positions.iter_mut().zip(&shown).zip(expected) {
                assert_eq!(summary(shown).0, expected, "{index}");
                position.1 = shown.next;
            }
        }
    });
}
