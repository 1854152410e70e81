//! What clients see when a node of a cluster ends: how long they wait, and what they keep.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::member::{Assignor, GroupProtocol, MemberConfig, Subscription};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use streambus_proto::messages::describe_quorum_request::{PartitionData, TopicData};
use streambus_proto::messages::{
    AlterPartitionReassignmentsRequest, DescribeQuorumRequest, ElectLeadersRequest,
    UnregisterBrokerRequest,
};
use streambus_shards::sim::Kill;
use streambus_shards::{now, sleep, spawn};
use streambus_tests::client::{Client, GroupMember, Reader, group_name};
use streambus_tests::cluster::Node;
use streambus_tests::history::Recorder;

use crate::answers::produce_at;
use crate::cluster::draw;
use crate::rig::{PARTITIONS, Rig, TOPIC, clustered, with_observers};

/// The default of `cluster.session_timeout_ms`.
const SESSION: Duration = Duration::from_secs(1);

/// The members of the metadata log, by their first brokers.
#[derive(Debug, PartialEq, Eq)]
struct Quorum {
    controller: i32,
    term: i32,
    voters: Vec<i32>,
    observers: Vec<i32>,
    /// The voters and observers that have the controller's whole log.
    caught_up: usize,
}

async fn describe_quorum(client: &Client) -> Option<Quorum> {
    let topic = TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![PartitionData { partition_index: 0 }].into(),
    };
    let request = DescribeQuorumRequest {
        topics: vec![topic].into(),
    };
    let reply = client.call(None, &request).await.ok()?;
    let topic = reply.read().ok()?.topics.iter().next()?;
    let log = topic.partitions.iter().next()?;
    let members = log.current_voters.iter().chain(log.observers.iter());
    Some(Quorum {
        controller: log.leader_id,
        term: log.leader_epoch,
        voters: log
            .current_voters
            .iter()
            .map(|one| one.replica_id)
            .collect(),
        observers: log.observers.iter().map(|one| one.replica_id).collect(),
        caught_up: members
            .filter(|one| one.last_caught_up_timestamp >= 0)
            .count(),
    })
}

impl Rig {
    /// Waits until a node describes such a quorum.
    async fn quorum(&self, is_wanted: fn(&Quorum) -> bool) -> Quorum {
        let client = Rc::clone(&self.client);
        let asking = async move {
            let end = now() + Duration::from_secs(30);
            loop {
                match describe_quorum(&client).await {
                    Some(quorum) if is_wanted(&quorum) => return quorum,
                    other => assert!(now() < end, "{other:?}"),
                }
                sleep(Duration::from_millis(100)).await;
            }
        };
        self.on_client(asking).await
    }

    /// Starts the nodes that are down, and waits until their replicas are in sync and lead again.
    async fn recover(&self) {
        self.all_serve().await;
        sleep(Duration::from_secs(20)).await;
    }

    /// How long it takes until each partition has acknowledged a record.
    async fn time_to_write(&self) -> Duration {
        let began = now();
        assert_eq!(self.produce(3, 30_000).await, 3);
        began.elapsed()
    }
}

async fn ended_processes(rig: Rc<Rig>) {
    for (nth, node) in (0..).zip(rig.nodes()) {
        let controller = rig.quorum(|quorum| quorum.controller >= 0).await.controller;
        rig.time_to_write().await;
        node.kill(Kill::Process);
        let took = rig.time_to_write().await;
        // A new controller does not know since when the others have not heard from the old one.
        let limit = SESSION * if controller == nth * 1_000 { 2 } else { 1 } / 2;
        assert!(
            took < limit,
            "{took:?} without node {nth}, under controller {controller}"
        );
        rig.recover().await;
    }
    rig.verify().await;
}

#[test]
fn a_killed_node_is_replaced_before_its_session_ends() {
    // Proves that a refused connection counts as a failure at once.
    for seed in 0..4 {
        clustered(seed, 3, ended_processes);
    }
}

async fn stops(rig: Rc<Rig>) {
    for nth in 0..3 {
        let stopping = Rc::clone(&rig);
        let has_stopped = Rc::new(Cell::new(false));
        let flag = Rc::clone(&has_stopped);
        let stop = spawn(async move {
            assert!(stopping.nodes().nth(nth).unwrap().stop().await);
            flag.set(true);
        });
        loop {
            let is_last = has_stopped.get();
            let took = rig.time_to_write().await;
            assert!(took < SESSION / 4, "{took:?} while node {nth} stops");
            if is_last {
                break;
            }
        }
        stop.await;
        rig.recover().await;
    }
    rig.verify().await;
}

#[test]
fn a_node_hands_its_partitions_over_before_it_stops() {
    for seed in 0..4 {
        clustered(seed, 3, stops);
    }
}

/// Lets a member run for a while. Returns how often its partitions changed.
async fn take_part(rig: &Rig, mut member: GroupMember, seconds: u64) -> (GroupMember, usize) {
    let running = async move {
        let end = now() + Duration::from_secs(seconds);
        let mut changes = 0;
        while now() < end {
            changes += usize::from(member.next_change().await.unwrap().is_some());
            sleep(Duration::from_millis(50)).await;
        }
        (member, changes)
    };
    rig.on_client(running).await
}

async fn member_stays(rig: Rc<Rig>, protocol: GroupProtocol) {
    let config = MemberConfig {
        protocol,
        session_timeout_ms: 10_000,
        ..MemberConfig::new(group_name(0), Subscription::Topics([TOPIC.into()].into()))
    };
    let client = Rc::clone(&rig.client);
    let mut member = GroupMember::new(client, (0, 0), config, 1, Recorder::new());
    (member, _) = take_part(&rig, member, 10).await;
    assert_eq!(member.partitions().count(), 3);
    let before = member.metadata();
    // One of them is the coordinator. Each pause is longer than the member's session.
    for node in rig.nodes() {
        let mut changes;
        node.kill(Kill::Power);
        (member, changes) = take_part(&rig, member, 50).await;
        assert_eq!((changes, member.metadata()), (0, before.clone()));
        node.start();
        (member, changes) = take_part(&rig, member, 20).await;
        assert_eq!((changes, member.metadata()), (0, before.clone()));
    }
}

#[test]
#[ignore = "slow"]
fn a_member_keeps_its_generation_when_its_coordinator_moves() {
    for protocol in [
        GroupProtocol::Consumer,
        GroupProtocol::Classic(Assignor::Range),
    ] {
        for seed in 0..2 {
            clustered(seed, 3, move |rig| member_stays(rig, protocol));
        }
    }
}

async fn shrink(rig: Rc<Rig>) {
    rig.all_serve().await;
    let all = rig.quorum(|quorum| quorum.caught_up == 5).await;
    assert_eq!(all.voters, [0, 1_000, 2_000]);
    assert_eq!(all.observers.len(), 2);
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.move_to(&[2, 3, 4]).await;
    let nodes: Vec<&Node> = rig.nodes().collect();
    for gone in [0, 1] {
        nodes[gone].kill(Kill::Power);
        let client = Rc::clone(&rig.client);
        let removed = rig.world.spawn_on(rig.host, async move {
            remove(&client, BrokerId([0, 1_000][gone])).await;
        });
        // One of the nodes that stay fails during the removal.
        sleep(Duration::from_millis(draw(2_000))).await;
        nodes[2 + gone].kill(Kill::Power);
        sleep(Duration::from_millis(draw(2_000))).await;
        nodes[2 + gone].start();
        removed.await;
        assert_eq!(rig.produce(60, 30_000).await, 60);
        rig.quorum(|quorum| quorum.voters.len() == 3 && !quorum.voters.contains(&0))
            .await;
        sleep(Duration::from_secs(10)).await;
    }
    let left = rig.quorum(|quorum| quorum.observers.is_empty()).await;
    assert_eq!(left.voters.iter().sum::<i32>(), 9_000, "{left:?}");
    // The two that were observers are enough.
    nodes[2].kill(Kill::Power);
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.verify().await;
    rig.same_metadata();
}

/// Asks until the node of a broker is no longer a member.
async fn remove(client: &Client, broker: BrokerId) {
    let request = UnregisterBrokerRequest {
        broker_id: broker.0,
    };
    let end = now() + Duration::from_mins(1);
    loop {
        // The next lines check whether it had its effect.
        drop(client.call(None, &request).await);
        let quorum = describe_quorum(client).await;
        let is_gone = |quorum: &Quorum| {
            !quorum.voters.contains(&broker.0) && !quorum.observers.contains(&broker.0)
        };
        if quorum.as_ref().is_some_and(is_gone) {
            return;
        }
        assert!(now() < end, "{quorum:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn five_nodes_shrink_to_three_while_others_fail() {
    // Proves that observers take the places of voters that are removed.
    for seed in 0..6 {
        with_observers(seed, shrink);
    }
}

async fn jumping_clocks(rig: Rc<Rig>) {
    let before = rig.quorum(|quorum| quorum.caught_up == 3).await;
    for skew_ms in [3_600_000, -3_600_000, 0] {
        for node in rig.nodes() {
            rig.world.skew_wall_clock(node.host(), skew_ms);
            sleep(SESSION * 3).await;
            assert!(rig.time_to_write().await < SESSION / 4);
        }
    }
    assert_eq!(rig.quorum(|quorum| quorum.caught_up == 3).await, before);
    rig.verify().await;
}

#[test]
fn clocks_that_jump_cause_no_election() {
    clustered(0, 3, jumping_clocks);
}

/// Moves a partition away from its leader, which the other nodes can't reach.
async fn move_from(client: Rc<Client>, partition: TopicPartition, [old, new, other]: [i32; 3]) {
    let wanted = ReassignablePartition {
        partition_index: partition.index,
        replicas: Some(vec![new, other].into()),
    };
    let topic = ReassignableTopic {
        name: TOPIC.into(),
        partitions: vec![wanted].into(),
    };
    let request = AlterPartitionReassignmentsRequest {
        topics: vec![topic].into(),
        timeout_ms: 1_000,
        ..Default::default()
    };
    let [old, new] = [old, new].map(BrokerId);
    client.call(Some(new), &request).await.unwrap();
    // The old leader can't hand over, so the operator elects the new one.
    let election = ElectLeadersRequest {
        topic_partitions: None,
        timeout_ms: 1_000,
        ..Default::default()
    };
    client.call(Some(new), &election).await.unwrap();
    sleep(SESSION / 10).await;
    let is_acknowledged = async || produce_at(&client, new, &partition).await.0 == 0;
    let reader = Reader::new(Rc::clone(&client), 0, 0, Recorder::new());
    let old_tells_the_end = async || reader.look_up(old, &partition, -1).await.is_ok();
    let early = is_acknowledged().await;
    assert!(old_tells_the_end().await, "its lease is still valid");
    assert!(!early, "the old leader hides a committed record");
    sleep(2 * SESSION).await;
    assert!(is_acknowledged().await && !old_tells_the_end().await);
}

async fn unaware_leader(rig: Rc<Rig>) {
    rig.time_to_write().await;
    let controller = rig.quorum(|quorum| quorum.controller >= 0).await.controller;
    let mut led = (0..PARTITIONS).map(|index| {
        let partition = TopicPartition::new(TOPIC, index);
        (rig.client.leader(&partition).unwrap().0, partition)
    });
    let (old, partition) = led.find(|(leader, _)| *leader != controller).unwrap();
    let hosts: Vec<_> = rig.nodes().map(Node::host).collect();
    let host = |broker: i32| hosts[usize::try_from(broker / 1_000).unwrap()];
    let other = 3_000 - old - controller;
    for broker in [controller, other] {
        rig.world.network().partition(host(old), host(broker));
    }
    let moving = move_from(Rc::clone(&rig.client), partition, [old, controller, other]);
    rig.on_client(moving).await;
}

#[test]
fn nothing_is_committed_without_an_old_leader_that_has_its_lease() {
    for seed in 0..4 {
        clustered(seed, 3, unaware_leader);
    }
}

#[test]
#[should_panic(expected = "hides a committed record")]
fn a_leader_that_is_dropped_too_early_is_found() {
    streambus_planted::plant(Some("drop-an-unaware-leader"));
    clustered(0, 3, unaware_leader);
}
