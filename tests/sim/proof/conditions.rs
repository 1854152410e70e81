//! Conditional appends: a scenario for each rule, which fails with that rule's planted bug. The
//! swarm has the races.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::producer::BatchResult;
use streambus_client::versions::TransactionVersion;
use streambus_planted::plant;
use streambus_proto::conditions::{APPEND_CONDITIONS, Condition};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_shards::sim::Kill;
use streambus_shards::{sleep, wall_ms};
use streambus_tests::client::{Client, ToWrite, Transactional};
use streambus_tests::history::Value;

use crate::rig::{Rig, TOPIC, clustered_with};

/// Longer than a failover.
const SETTLED: Duration = Duration::from_secs(15);
const UNMET: Result<i64, ErrorCode> = Err(ErrorCode::OffsetOutOfRange);
const INVALID: Result<i64, ErrorCode> = Err(ErrorCode::InvalidRecord);
const UNCLEAN: &str = "unclean.leader.election.enable";

/// A record for each word: `at3`, `next3`, `takeover`, or another word for no condition.
fn coded(codec: Codec, records: &str, producer: Option<(i64, i32)>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    for word in records.split(' ') {
        let offset = |prefix| Some(Offset(word.strip_prefix(prefix)?.parse().unwrap()));
        let condition = offset("at").map(Condition::at);
        let condition = condition.or(offset("next").map(Condition::next));
        let condition = condition.or((word == "takeover").then(Condition::takeover));
        builder.push(&NewRecord {
            timestamp: wall_ms(),
            headers: condition.as_ref().map(Condition::header).as_slice(),
            ..NewRecord::default()
        });
    }
    if let Some((id, sequence)) = producer {
        builder.set_producer(ProducerId(id), ProducerEpoch(0), sequence);
    }
    builder.build()
}

fn batch(records: &str, producer: Option<(i64, i32)>) -> Vec<u8> {
    coded(Codec::None, records, producer)
}

impl Rig {
    /// Sends batches to partition 0 at once.
    async fn pipeline(&self, batches: Vec<Vec<u8>>) -> Vec<Result<i64, ErrorCode>> {
        let client = self.new_client();
        let sending = async move {
            let batches: Vec<&[u8]> = batches.iter().map(Vec::as_slice).collect();
            client
                .pipeline(&TopicPartition::new(TOPIC, 0), &batches)
                .await
        };
        let results = self.on_client(sending).await.into_iter();
        let plain = |result| match result {
            BatchResult::Stored(offset) => Ok(offset.unwrap().0),
            BatchResult::Refused(code) => Err(code),
            BatchResult::Lost => Err(ErrorCode::NetworkException),
        };
        results.map(plain).collect()
    }

    async fn offer(&self, records: &str, producer: Option<(i64, i32)>) -> Result<i64, ErrorCode> {
        self.pipeline(vec![batch(records, producer)]).await[0]
    }

    async fn accepts(&self, setting: (&'static str, &'static str)) -> bool {
        let client = self.new_client();
        let altering = async move { client.configure_topic(TOPIC, setting).await };
        let is_taken = self.on_client(altering).await.is_ok();
        sleep(Duration::from_millis(300)).await;
        is_taken
    }
}

/// Node 0 leads. The test's clients ask node 2.
fn conditional<F: Future<Output = ()> + 'static>(body: impl FnOnce(Rc<Rig>) -> F + 'static) {
    let configs = [
        (APPEND_CONDITIONS, "required"),
        ("min.insync.replicas", "2"),
    ];
    let configs = configs.map(|(name, value)| (name, value.to_owned()));
    clustered_with(0, 3, configs.into(), |rig| async move {
        rig.move_to(&[0, 1, 2]).await;
        let client: Rc<Client> = rig.new_client();
        let _ = rig
            .on_client(async move { client.elect(false).await })
            .await;
        sleep(Duration::from_secs(1)).await;
        body(rig).await;
    });
}

#[test]
fn the_setting_decides_which_records_are_checked() {
    conditional(async |rig| {
        assert_eq!(rig.offer("bare", None).await, INVALID);
        assert!(rig.accepts((APPEND_CONDITIONS, "optional")).await);
        assert_eq!(rig.offer("bare at1", None).await, Ok(0));
        assert_eq!(rig.offer("at0", None).await, UNMET);
        assert!(rig.accepts((APPEND_CONDITIONS, "off")).await);
        assert_eq!(rig.offer("at0 next9", Some((1, 0))).await, Ok(2));
        // It is stored, whatever the topic demands by now.
        assert!(rig.accepts((APPEND_CONDITIONS, "required")).await);
        assert_eq!(rig.offer("at0 next9", Some((1, 0))).await, Ok(2));
    });
}

async fn a_follower_copies_what_it_gets(rig: Rc<Rig>) {
    assert!(rig.accepts((APPEND_CONDITIONS, "off")).await);
    assert!(rig.nth(1).stop().await);
    assert_eq!(rig.offer("at7 bare", None).await, Ok(0));
    assert!(rig.accepts((APPEND_CONDITIONS, "required")).await);
    rig.nth(1).start();
    sleep(SETTLED).await;
    assert_eq!(rig.isrs().await[0].len(), 3);
}

async fn a_claim_outlives_its_leader(rig: Rc<Rig>) {
    assert_eq!(rig.offer("at0", Some((1, 0))).await, Ok(0));
    rig.nth(0).kill(Kill::Power);
    sleep(SETTLED).await;
    assert_eq!(rig.offer("next1", Some((2, 0))).await, UNMET);
    assert_eq!(rig.offer("next1", Some((1, 1))).await, Ok(1));
}

async fn a_retry_gets_its_offset(rig: Rc<Rig>) {
    assert_eq!(rig.offer("at0 next1", Some((1, 0))).await, Ok(0));
    assert_eq!(rig.offer("at2", Some((2, 0))).await, Ok(2));
    assert_eq!(rig.offer("at0 next1", Some((1, 0))).await, Ok(0));
    assert_eq!(rig.offer("next3", Some((1, 2))).await, UNMET);
}

async fn a_batch_passes_or_fails_whole(rig: Rc<Rig>) {
    // The long one is read in steps, and the short one must not overtake it.
    let long: Vec<_> = (0..6_000).map(|it| format!("next{}", it + 1)).collect();
    for codec in [Codec::None, Codec::Zstd] {
        let wrong = ["at0 at2", "at0 bare"].map(|it| coded(codec, it, None));
        assert_eq!(rig.pipeline(wrong.into()).await, [UNMET, INVALID]);
    }
    let batches = vec![
        coded(Codec::Zstd, "at0", Some((1, 0))),
        batch(&long.join(" "), Some((1, 1))),
        batch("next6001", Some((1, 6_001))),
    ];
    assert_eq!(rig.pipeline(batches).await, [Ok(0), Ok(1), Ok(6_001)]);
}

async fn a_passing_refusal_is_no_lost_race(rig: Rc<Rig>) {
    assert!(rig.accepts(("min.insync.replicas", "3")).await);
    assert!(rig.nth(1).stop().await);
    let batches = vec![batch("at0", Some((1, 0))), batch("next1", Some((1, 1)))];
    // After the second code, a client sends both again in order.
    let later = [ErrorCode::NotEnoughReplicas, ErrorCode::NotLeaderOrFollower];
    assert_eq!(rig.pipeline(batches.clone()).await, later.map(Err));
    rig.nth(1).start();
    sleep(SETTLED).await;
    assert_eq!(rig.pipeline(batches).await, [Ok(0), Ok(1)]);
}

/// Another leader may have the records that it misses.
async fn a_leader_in_doubt_refuses_nothing_for_good(rig: Rc<Rig>) {
    let client = rig.new_client();
    let send = async |batches: [Vec<u8>; 2]| {
        let client = Rc::clone(&client);
        let to = TopicPartition::new(TOPIC, 0);
        let sending = async move { client.pipeline(&to, &[&batches[0], &batches[1]]).await };
        rig.on_client(sending).await
    };
    let claims = send([batch("at0", Some((1, 0))), batch("at1", Some((2, 0)))]).await;
    assert!(matches!(claims[1], BatchResult::Stored(_)), "{claims:?}");
    (1..3).for_each(|other| rig.cut(0, other));
    // Its lease has ended, and it has not given up yet.
    sleep(Duration::from_millis(1_600)).await;
    let later = [batch("next5", Some((1, 1))), batch("next2", Some((2, 5)))];
    let again = BatchResult::Refused(ErrorCode::NotLeaderOrFollower);
    assert_eq!(send(later).await, [again; 2]);
}

async fn a_transaction_takes_no_offset(rig: Rc<Rig>) {
    assert!(rig.accepts((APPEND_CONDITIONS, "optional")).await);
    assert_eq!(rig.offer("at0", Some((9_000, 0))).await, Ok(0));
    for version in [TransactionVersion::V1, TransactionVersion::V2] {
        let client = rig.new_client();
        let writing = async move {
            let started = Transactional::start(client, "t", version, 10_000).await;
            let mut producer = started.unwrap();
            let to = TopicPartition::new(TOPIC, 0);
            let value = Value {
                producer: 1,
                sequence: 0,
            };
            producer.begin().await.unwrap();
            let written = producer
                .write(&[ToWrite {
                    to,
                    value,
                    bytes: 20,
                }])
                .await;
            let _ = producer.abort().await;
            written.ok()
        };
        assert_eq!(rig.on_client(writing).await, None, "{version:?}");
    }
    sleep(SETTLED).await;
    assert_eq!(rig.offer("next1", Some((9_000, 1))).await, Ok(1));
}

async fn next_needs_a_producer(rig: Rc<Rig>) {
    assert_eq!(rig.offer("at0", None).await, Ok(0));
    assert_eq!(rig.offer("next1", None).await, INVALID);
}

async fn a_takeover_fences_once(rig: Rc<Rig>) {
    assert_eq!(rig.offer("at0", Some((1, 0))).await, Ok(0));
    assert_eq!(rig.offer("takeover", None).await, INVALID);
    assert_eq!(rig.offer("takeover", Some((2, 0))).await, Ok(1));
    assert_eq!(rig.offer("next2", Some((1, 1))).await, UNMET);
    assert_eq!(rig.offer("takeover", Some((3, 0))).await, Ok(2));
    rig.nth(0).kill(Kill::Power);
    sleep(SETTLED).await;
    // A late retry gets its first offset, and leaves the later takeover in force.
    assert_eq!(rig.offer("takeover", Some((2, 0))).await, Ok(1));
    assert_eq!(rig.offer("next3", Some((3, 1))).await, Ok(3));
}

async fn no_setting_reuses_offsets(rig: Rc<Rig>) {
    for name in ["write.caching", UNCLEAN] {
        assert_eq!(rig.accepts((name, "true")).await.then_some(name), None);
    }
    let client = rig.new_client();
    let setting = async move {
        client.set((4, ""), (UNCLEAN, "true")).await.unwrap();
        client.unset((2, TOPIC), UNCLEAN).await.unwrap();
        let least = ("min.insync.replicas", "1");
        client.configure_topic(TOPIC, least).await.unwrap();
    };
    rig.on_client(setting).await;
    rig.move_to(&[0, 1]).await;
    assert!(rig.nth(1).stop().await);
    assert_eq!(rig.offer("at0", None).await, Ok(0));
    rig.nth(0).kill(Kill::Power);
    rig.nth(1).start();
    sleep(2 * SETTLED).await;
    assert!(rig.offer("at0", None).await.is_err());
}

/// Declares a test of each scenario, and one that it fails with its bug.
macro_rules! rules {
    ($($name:ident: $bug:literal in $run:expr;)+) => {$(
        mod $name {
            use super::*;

            #[test]
            fn holds() {
                $run;
            }

            #[test]
            #[should_panic(expected = "left == right")]
            fn its_bug_is_found() {
                plant(Some($bug));
                $run;
            }
        }
    )+};
}

rules! {
    followers: "followers-judge-writers" in conditional(a_follower_copies_what_it_gets);
    new_leaders: "a-new-leader-forgets-producers" in conditional(a_claim_outlives_its_leader);
    retries: "check-conditions-first" in conditional(a_retry_gets_its_offset);
    batches: "check-only-the-first-condition" in conditional(a_batch_passes_or_fails_whole);
    passing_refusals: "overtake-a-refused-batch" in conditional(a_passing_refusal_is_no_lost_race);
    doubts: "refuse-in-doubt" in conditional(a_leader_in_doubt_refuses_nothing_for_good);
    transactions: "conditions-in-transactions" in conditional(a_transaction_takes_no_offset);
    takeovers: "takeover-without-a-producer" in conditional(a_takeover_fences_once);
    producers: "next-without-a-producer" in conditional(next_needs_a_producer);
    settings: "conditions-with-reused-offsets" in conditional(no_setting_reuses_offsets);
}
