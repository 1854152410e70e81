//! A share group behaves the same, however many brokers lead its partitions.

use std::collections::BTreeSet;

use streambus_planted::plant;
use streambus_proto::messages::AlterClientQuotasRequest;
use streambus_proto::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use streambus_shards::sim::Kill;

use super::*;
use crate::rig::{PARTITIONS, clustered};

/// Runs a scenario with each partition on a core of its own, and then on a node of its own.
fn on_many_brokers(body: impl AsyncFnOnce(Rc<Rig>) + Copy + 'static) {
    on_cores(8, body);
    clustered(0, 3, move |rig| from_the_start(rig, body));
}

fn on_cores(cores: usize, body: impl AsyncFnOnce(Rc<Rig>) + Copy + 'static) {
    let nodes = move |world: &World| {
        let node = Node::new(world, small_config, 0);
        node.configure(move |config| config.node.cores = cores);
        vec![node]
    };
    run_rig(0, nodes, 1, Vec::new(), move |rig| {
        from_the_start(rig, body)
    });
}

impl Rig {
    /// One member's sessions, by partition. They acquire whole batches, and wait for half a second.
    async fn sessions(&self) -> Vec<Worker> {
        let mut all = Vec::new();
        for partition in 0..PARTITIONS {
            let mut member = self.worker("one").await.member;
            (member.fetch.share_acquire_mode, member.fetch.max_wait_ms) = (0, 500);
            all.push(Worker { member, partition });
        }
        all
    }

    async fn librdkafka_worker(&self) -> Worker {
        let mut one = self.worker("one").await;
        let config = ClientConfig {
            is_librdkafka: true,
            ..ClientConfig::default()
        };
        one.member.client = Client::new(vec![self.node.bootstrap(CORE_PORT)], config);
        one.member.fetch.share_acquire_mode = 0;
        one.member.fetch.max_wait_ms = 4_000;
        one
    }

    async fn fill(&self, batches: usize) {
        for partition in (0..PARTITIONS).flat_map(|partition| vec![partition; batches]) {
            self.put(partition, 0..10).await;
        }
    }
}

/// Asks all brokers at once for ten records, works for `each` on every response, and accepts it.
/// Returns the partitions that had records.
async fn poll_all(sessions: &mut Vec<Worker>, each: Duration) -> Vec<i32> {
    let fetch = |mut one: Worker| spawn(async move { (one.take(10).await, one) });
    let mut responses = Vec::new();
    for fetched in sessions.drain(..).map(fetch).collect::<Vec<_>>() {
        responses.push(fetched.await);
    }
    let mut served = Vec::new();
    for (records, mut one) in responses {
        if let Some((first, _)) = records.first() {
            sleep(each).await;
            assert_eq!(
                one.says(*first..first + 10, ACCEPT).await,
                DONE,
                "a lock has ended"
            );
            one.member.heartbeat(0).await.unwrap();
            served.push(one.partition);
        }
        sessions.push(one);
    }
    served
}

#[test]
fn a_slow_member_gets_one_poll_at_a_time_and_each_broker_has_its_turn() {
    on_many_brokers(async |rig| {
        rig.fill(9).await;
        let mut sessions = rig.sessions().await;
        for _ in 0..2 {
            let mut served = BTreeSet::new();
            for _ in 0..PARTITIONS {
                let partitions = poll_all(&mut sessions, 12 * SECOND).await;
                assert_eq!(partitions.len(), 1);
                served.extend(partitions);
            }
            assert_eq!(served.len(), 3);
        }
    });
}

#[test]
fn a_fast_member_gets_a_poll_from_each_broker_only_of_few() {
    on_many_brokers(async |rig| {
        rig.fill(9).await;
        let mut sessions = rig.sessions().await;
        let mut served = Vec::new();
        for one in &mut sessions {
            one.member.fetch.max_wait_ms = 50;
        }
        for _ in 0..4 {
            served.push(poll_all(&mut sessions, Duration::ZERO).await.len());
        }
        let has_many = rig.others.is_empty();
        assert_eq!(served, if has_many { [1; 4] } else { [1, 2, 3, 3] });
    });
}

#[test]
fn the_loan_of_a_dead_node_holds_up_no_other() {
    for dead in 0..3 {
        clustered(0, 3, move |rig| {
            from_the_start(rig, async move |rig| {
                rig.fill(1).await;
                let mut sessions = rig.sessions().await;
                let mut first = sessions.remove(dead);
                let mut other = sessions.remove(0);
                assert_eq!(first.take(10).await.len(), 10);
                sleep(10 * SECOND).await;
                assert_eq!(other.take(10).await, []);
                rig.nth(first.node()).kill(Kill::Power);
                sleep(4 * SECOND).await;
                assert_ne!(other.take(10).await, []);
            })
        });
    }
}

impl Worker {
    /// The node that leads its partition.
    fn node(&self) -> usize {
        let leader = self
            .member
            .client
            .leader(&TopicPartition::new(TOPIC, self.partition));
        usize::try_from(leader.unwrap().0 / 1_000).unwrap()
    }
}

/// Asks one broker after the other until it has a record. Returns the number of empty responses.
async fn go_round(one: &mut Worker) -> i32 {
    let mut empty = 0;
    while one.take(9).await.is_empty() {
        (one.partition, empty) = ((one.partition + 1) % PARTITIONS, empty + 1);
    }
    empty
}

async fn put_later(rig: Rc<Rig>, partition: i32) -> streambus_shards::Instant {
    sleep(3 * SECOND).await;
    rig.put(partition, [1]).await;
    now()
}

#[test]
fn a_member_passes_many_brokers_at_once_and_still_comes_to_rest() {
    on_cores(12, async |rig| {
        let mut one = rig.librdkafka_worker().await;
        let mut rounds = Vec::new();
        for job in 0..18 {
            one.member.heartbeat(0).await.unwrap();
            one.member.client.refresh(&[TOPIC]).await.unwrap();
            let written = spawn(put_later(Rc::clone(&rig), job * 2 % PARTITIONS));
            rounds.push(go_round(&mut one).await / PARTITIONS);
            assert!(written.await.elapsed() < SECOND / 10);
            let offset = i64::from(job / PARTITIONS);
            assert_eq!(one.says(offset..offset + 1, ACCEPT).await, DONE);
        }
        assert!(
            (1..=12).contains(rounds.iter().max().unwrap()),
            "{rounds:?}"
        );
    });
}

#[test]
fn a_job_at_any_broker_ends_the_wait_of_a_member_that_asks_them_in_turn() {
    on_many_brokers(async |rig| {
        let mut one = rig.librdkafka_worker().await;
        for (busy, offset) in [(2, 0), (2, 1), (1, 0)] {
            let written = spawn(put_later(Rc::clone(&rig), busy));
            one.partition = 0;
            let empty = go_round(&mut one).await;
            assert!(written.await.elapsed() < SECOND / 10);
            assert_eq!(
                (empty, one.says(offset..offset + 1, ACCEPT).await),
                (busy, DONE)
            );
        }
    });
}

#[test]
fn a_new_group_skips_nothing_that_is_written_after_it_has_joined() {
    on_many_brokers(async |rig| {
        rig.tune(GROUP, "share.auto.offset.reset=latest").await;
        rig.fill(1).await;
        let mut one = rig.worker("one").await;
        rig.fill(1).await;
        assert_eq!(one.member.positions().await.unwrap(), [(10, 10); 3]);
        for partition in 0..PARTITIONS {
            one.partition = partition;
            assert_eq!(one.take(99).await, counted(10..20, 1));
        }
    });
}

async fn begins_without_a_leader(rig: Rc<Rig>) {
    rig.fill(1).await;
    let away = rig.nth(rig.worker("founder").await.node());
    rig.tune(GROUP, "share.auto.offset.reset=latest").await;
    away.kill(Kill::Power);
    sleep(15 * SECOND).await;
    let began = now();
    let mut one = Worker {
        partition: 1,
        ..rig.worker("one").await
    };
    assert!(began.elapsed() < SECOND);
    rig.put(1, [1]).await;
    assert_eq!(one.take(99).await, [(10, 1)]);
    away.start();
    away.ready().await.unwrap();
    sleep(SECOND).await;
    rig.put(0, [1]).await;
    sleep(11 * SECOND).await;
    assert_eq!(
        one.member.positions().await.unwrap()[0],
        (10, 1),
        "a new record is skipped"
    );
    assert_eq!(rig.worker("two").await.take(99).await, [(10, 1)]);
}

#[test]
fn a_partition_without_a_leader_delays_no_start_and_loses_no_later_record() {
    clustered(0, 1, |rig| from_the_start(rig, begins_without_a_leader));
}

#[test]
#[should_panic(expected = "a new record is skipped")]
fn a_start_that_is_not_deferred_is_found() {
    plant(Some("share-defers-no-start"));
    clustered(0, 1, |rig| from_the_start(rig, begins_without_a_leader));
}

#[test]
fn a_byte_quota_holds_records_back_and_no_acknowledgement() {
    on_many_brokers(async |rig| {
        rig.fill(20).await;
        let entry = EntryData {
            entity: vec![EntityData {
                entity_type: "client-id".into(),
                entity_name: None,
            }]
            .into(),
            ops: vec![OpData {
                key: "consumer_byte_rate".into(),
                value: 10.0,
                remove: false,
            }]
            .into(),
        };
        let request = AlterClientQuotasRequest {
            entries: vec![entry].into(),
            validate_only: false,
        };
        rig.client.call(None, &request).await.unwrap();
        let mut sessions = rig.sessions().await;
        let began = now();
        for one in &mut sessions {
            one.take(0).await;
        }
        let mut served = Vec::new();
        for _ in 0..3 {
            served.extend(poll_all(&mut sessions, Duration::ZERO).await);
        }
        assert_eq!(
            served.len(),
            1,
            "one batch uses up the quota of all brokers"
        );
        let mut one = sessions.remove(0);
        (
            one.member.fetch.max_wait_ms,
            one.member.fetch.share_acquire_mode,
        ) = (2_000, 1);
        while began.elapsed() < 200 * SECOND {
            if let Some((first, _)) = one.take(10).await.first() {
                let lent = now();
                assert_eq!(one.says(*first..first + 10, ACCEPT).await, DONE);
                assert!(lent.elapsed() < SECOND);
            }
        }
        let bytes = rig.sum_of("streambus_fetch_bytes_total");
        assert!((1_900..2_500).contains(&bytes), "{bytes}");
    });
}

/// Releases one record now and another one 30 s later, each with a delay of 40 s.
async fn release_two(rig: &Rig) {
    rig.tune(GROUP, "share.redelivery.delay.ms=40000").await;
    rig.put(0, 0..2).await;
    let mut one = rig.worker("one").await;
    for (offset, pause) in [(0, 30), (1, 0)] {
        assert_eq!(one.take(1).await, [(offset, 1)]);
        assert_eq!(one.says(offset..offset + 1, RELEASE).await, DONE);
        sleep(pause * SECOND).await;
    }
}

#[test]
fn a_delay_that_is_over_stays_over_in_an_idle_partition() {
    clustered(0, 3, |rig| {
        from_the_start(rig, async |rig| {
            release_two(&rig).await;
            sleep(100 * SECOND).await;
            assert_eq!(rig.worker("two").await.take(9).await, counted(0..2, 2));
        })
    });
}

#[test]
fn a_delay_keeps_its_end_over_a_restart() {
    queue(async |rig| {
        release_two(&rig).await;
        let released = now();
        sleep(15 * SECOND).await;
        rig.node.kill(Kill::Power);
        rig.restart().await.unwrap();
        let mut two = rig.worker("two").await;
        assert_eq!(two.take(9).await, [(0, 2)]);
        sleep((released + 39 * SECOND).since(now())).await;
        assert_eq!(two.take(9).await, []);
        sleep(SECOND).await;
        assert_eq!(two.take(9).await, [(1, 2)]);
    });
}

#[test]
fn without_advice_each_broker_lends_its_part_of_a_poll() {
    on_many_brokers(async |rig| {
        rig.fill(1).await;
        let sessions = rig.sessions().await;
        sessions[0].member.heartbeat(-1).await.unwrap();
        for mut one in sessions {
            assert!((1..=3).contains(&one.take(10).await.len()));
        }
    });
}

#[test]
fn fetches_that_carry_acknowledgements_starve_no_partition() {
    queue(async |rig| {
        rig.fill(1).await;
        let mut member = rig.worker("one").await.member;
        member.client = rig.connect(NODE_PORT);
        for partition in 0..PARTITIONS {
            member.exchange(partition, &[], 0).await.unwrap();
        }
        let mut held = None;
        let mut served = [0; 3];
        for _ in 0..12 {
            let said = Vec::from_iter(held.map(|place| (place, ACCEPT)));
            let reply = member.exchange(held.unwrap_or((0, 0)).0, &said, 1).await;
            let place = reply.unwrap().acquired[0].place;
            served[usize::try_from(place.0).unwrap()] += 1;
            held = Some(place);
        }
        assert_eq!(served, [4; 3]);
    });
}
