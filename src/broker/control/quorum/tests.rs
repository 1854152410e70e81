//! Tests one of three voters in a simulation. The tests play the others.

mod golden;

use std::path::Path;

use streambus_broker_peers::testing::{catches, view};
use streambus_broker_peers::testing::{network, on_a_host};
use streambus_metadata::{Command, ConfigScope, Identity, NodeId, Registration};
use streambus_shards::spawn;

use super::*;
use crate::log::MetadataLog;

const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const RESTART_WAIT: Duration = Duration::from_secs(5);

/// Starts the voter from its disk.
pub(super) async fn start() -> Quorum {
    let dir = Path::new("/metadata");
    let bytes = 64 << 10;
    let voters = (0..3).map(|node| Member {
        raft_id: u64::from(node) + 1,
        node: NodeId(node),
        address: format!("10.0.0.1:700{node}"),
    });
    let own = OwnNode {
        cluster_id: "test".to_owned(),
        node: NodeId(0),
        raft_id: 1,
        address: "10.0.0.1:7000".to_owned(),
    };
    let identity = Identity {
        cluster_id: own.cluster_id.clone(),
        node: own.node,
    };
    if !MetadataLog::is_in(dir).unwrap() {
        MetadataLog::found(dir, &identity, 1, voters.collect(), bytes)
            .await
            .unwrap();
    }
    let opened = MetadataLog::open(dir, &identity, bytes).await.unwrap();
    let rules = ClusterRules {
        heartbeat_every: TICK,
        session_timeout: 20 * TICK,
        election_timeout: ELECTION_TIMEOUT,
        restart_wait: RESTART_WAIT,
        voters_max: 3,
    };
    let handle = QuorumHandle::new(own, view().file().clone(), rules, network(), opened.image);
    Quorum::new(handle, opened.log.into_journal(), &Registry::new())
}

async fn receive(quorum: &mut Quorum, message: Message) {
    quorum
        .raft
        .step(Message {
            to: 1,
            term: 5,
            ..message
        })
        .unwrap();
    quorum.handle_ready().await.unwrap();
}

/// Another voter leads, and commits the next entry.
async fn commit(quorum: &mut Quorum, changes: &[Change]) {
    let last = quorum.raft.raft.raft_log.last_index();
    let mut data = Vec::new();
    for change in changes {
        change.encode(&mut data);
    }
    let entry = Entry {
        term: 5,
        index: last + 1,
        data: data.into(),
        ..Entry::default()
    };
    let append = Message {
        msg_type: MessageType::MsgAppend,
        from: 2,
        index: last,
        log_term: quorum.raft.raft.raft_log.last_term(),
        commit: last + 1,
        entries: vec![entry].into(),
        ..Message::default()
    };
    receive(quorum, append).await;
}

/// The changes that make a voter an observer.
fn without_vote(quorum: &Quorum, node: usize) -> Vec<Change> {
    let mut voters = quorum.image.borrow().voters().to_vec();
    let observers = vec![voters.remove(node)];
    vec![
        Change::VotersSet { voters },
        Change::ObserversSet { observers },
    ]
}

#[test]
fn a_change_of_the_voters_waits_for_the_one_before() {
    // The first change leaves the members, and their order, as they are.
    on_a_host(async {
        let mut quorum = start().await;
        let mut image = quorum.image.borrow().clone();
        image.absorb(&Delta {
            after: image.index(),
            index: image.index().next(),
            changes: without_vote(&quorum, 2),
        });
        quorum.controller_state = Some(ControllerState::new(5, image, TICK));
        let second = Command::SetVote {
            node: NodeId(1),
            votes: false,
        };
        assert!(quorum.decide(&second, view().file()).is_err());
    });
}

#[test]
fn only_a_voter_stands_for_election() {
    for (observer, role) in [(0, StateRole::Follower), (2, StateRole::PreCandidate)] {
        on_a_host(async move {
            let mut quorum = start().await;
            let changes = without_vote(&quorum, observer);
            commit(&mut quorum, &changes).await;
            quorum.raft.raft.become_follower(5, raft::INVALID_ID);
            quorum.campaign_at = Some(now());
            quorum.campaign_if_controller_died();
            assert_eq!(quorum.raft.raft.state, role);
        });
    }
}

async fn two_candidates() {
    for from in [2, 3] {
        let mut quorum = start().await;
        let asked = Message {
            msg_type: MessageType::MsgRequestVote,
            from,
            ..Message::default()
        };
        receive(&mut quorum, asked).await;
        assert_eq!(quorum.raft.raft.vote, 2);
    }
}

#[test]
fn a_voter_that_restarts_votes_once_in_a_term() {
    catches("forget-the-vote", || on_a_host(two_candidates()));
}

#[test]
fn a_command_waits_for_a_controller_as_long_as_is_set() {
    // Proves that the timeout changes while the node runs.
    on_a_host(async {
        let mut quorum = start().await;
        let configs = [("cluster.command.timeout.ms".into(), "30000".into())].into();
        let scope = ConfigScope::Cluster;
        commit(&mut quorum, &[Change::BrokerConfigsSet { scope, configs }]).await;
        let handle = Rc::clone(&quorum.handle);
        let _running = spawn(quorum.run(crate::MetadataScrub::default(), Arc::new(Health::new(1))));
        let began = now();
        let refusal = handle.submit(Command::BalanceLeaders).await.unwrap_err();
        assert!(refusal.message.contains("no controller"), "{refusal}");
        assert_eq!(began.elapsed().as_secs(), 30);
    });
}

#[test]
fn a_voter_stores_an_entry_that_is_larger_than_its_log_files() {
    on_a_host(async {
        let configs = [("a".into(), "b".repeat(100_000))].into();
        let group = "g".to_owned();
        commit(
            &mut start().await,
            &[Change::GroupConfigsSet { group, configs }],
        )
        .await;
        let restarted = start().await;
        assert!(restarted.image.borrow().group_configs("g").is_some());
    });
}

#[test]
fn old_entries_stay_in_memory_only_for_a_member_that_is_out_of_service() {
    on_a_host(async {
        let mut quorum = start().await;
        let in_memory = |quorum: &Quorum| {
            let store = quorum.raft.store();
            (1..20)
                .filter(|index| store.entry(*index).is_some())
                .count()
        };
        let fenced = |is_fenced| Change::NodeFenced {
            node: NodeId(2),
            is_fenced,
        };
        let registered = [0, 1, 2].map(|node| Change::NodeRegistered {
            node: NodeId(node),
            registration: Registration {
                cores: 1,
                lanes: 1,
                ..Registration::default()
            },
        });
        commit(&mut quorum, &registered).await;
        commit(&mut quorum, &[fenced(true)]).await;
        // Each takes more than half of what may stay.
        for number in 0..3 {
            let configs = [("a".into(), "b".repeat(2_500))].into();
            let group = number.to_string();
            commit(&mut quorum, &[Change::GroupConfigsSet { group, configs }]).await;
        }
        assert_eq!(in_memory(&quorum), 5);
        commit(&mut quorum, &[fenced(false)]).await;
        assert_eq!(in_memory(&quorum), 2);
        drop(quorum);
        let mut restarted = start().await;
        restarted.handle_ready().await.unwrap();
        assert_eq!(in_memory(&restarted), 6);
    });
}

#[test]
fn a_voter_waits_for_the_controller_as_long_as_is_set() {
    on_a_host(async {
        let mut quorum = start().await;
        let began = now();
        while quorum.raft.raft.state == StateRole::Follower {
            sleep(TICK).await;
            quorum.tick();
        }
        let waited = began.elapsed();
        assert!(
            (ELECTION_TIMEOUT..ELECTION_TIMEOUT * 21 / 10).contains(&waited),
            "{waited:?}"
        );
    });
}

#[test]
fn a_node_ends_if_a_core_absorbs_no_metadata() {
    on_a_host(async {
        let quorum = start().await;
        let answer = || (Rc::new(Slot::new()), Err(outcome_unknown()));
        for _ in 0..publisher::PUBLISHED_MAX {
            assert_eq!(quorum.handle.check_cores(), Ok(()));
            let (slot, decision) = answer();
            quorum.handle.publish_answer(slot, decision);
        }
        assert!(
            Box::pin(quorum.run(crate::MetadataScrub::default(), Arc::new(Health::new(1))))
                .await
                .is_some_and(|reason| reason.contains("a core is stuck"))
        );
    });
}

#[test]
fn a_controller_waits_for_the_longer_leases_of_the_one_before() {
    on_a_host(async {
        let absorb = |state: &mut ControllerState, changes| {
            let after = state.image.index();
            let index = after.next();
            state.absorb_proposed(&Delta {
                after,
                index,
                changes,
            });
        };
        let record = |state: &mut ControllerState| {
            let command = state
                .lease_length_command()
                .expect("the length is another one");
            let delta = streambus_metadata::apply(&state.image, &command, view().file()).unwrap();
            absorb(state, delta.changes);
            assert_eq!(state.lease_length_command(), None);
        };
        let short = Duration::from_secs(1);
        let long = Duration::from_secs(10);
        let mut first = ControllerState::new(1, Image::of_version(5), long);
        let registration = streambus_metadata::Registration {
            lanes: 1,
            ..Default::default()
        };
        let node = NodeId(1);
        let registered = Change::NodeRegistered { node, registration };
        absorb(&mut first, vec![registered]);
        record(&mut first);
        let mut next = ControllerState::new(2, first.image, short);
        let began = now();
        while next
            .update_sessions(NodeId(0), Vec::new(), false)
            .is_empty()
        {
            assert_eq!(next.lease_length_command(), None);
            sleep(TICK).await;
        }
        assert_eq!(began.elapsed().as_secs(), long.as_secs());
        record(&mut next);
        assert_eq!(next.image.longest_lease(), short);
    });
}

#[test]
fn a_fence_goes_before_other_walks_and_a_balance_waits_for_news() {
    let mut image = Image::default();
    let absorb = |image: &mut Image, changes| {
        let after = image.index();
        let index = image.index().next();
        image.absorb(&Delta {
            after,
            index,
            changes,
        });
    };
    let serving = NodeId(0);
    let fenced = NodeId(1);
    for node in [serving, fenced] {
        let registration = streambus_metadata::Registration {
            cores: 1,
            lanes: 1,
            ..Default::default()
        };
        absorb(
            &mut image,
            vec![Change::NodeRegistered { node, registration }],
        );
        let is_fenced = node == fenced;
        absorb(&mut image, vec![Change::NodeFenced { node, is_fenced }]);
    }
    let create = Command::CreateTopic {
        name: "t".to_owned(),
        id: streambus_proto::ids::TopicId([1; 16]),
        layout: streambus_metadata::Layout::Auto {
            partitions: 3,
            replication_factor: 1,
        },
        configs: Vec::new(),
    };
    let mut file = view().file().clone();
    let limits = &mut file.limits;
    (limits.topics_max, limits.partitions_max) = (9, 9);
    limits.partitions_per_topic_max = 9;
    let created = streambus_metadata::apply(&image, &create, &file).unwrap();
    image.absorb(&created);
    let fence = |node| Command::SetFenced {
        node,
        broker_epoch: 0,
        is_fenced: true,
    };
    let mut walks = walks::PartitionWalks::default();
    for command in [
        Command::BalanceLeaders,
        fence(fenced),
        fence(serving),
        fence(serving),
    ] {
        walks.add(command, &image);
    }
    for (command, range, fencing) in [
        (fence(serving), 0..2, Some(serving)),
        (fence(serving), 2..4, Some(serving)),
        (Command::BalanceLeaders, 0..2, None),
        (Command::BalanceLeaders, 2..4, None),
        (fence(fenced), 0..2, None),
    ] {
        assert_eq!(walks.fencing(), fencing);
        assert_eq!(walks.next_step(&image, 2), Some((command, range.clone())));
        walks.advance(&image, range.end);
    }
    walks.add(Command::BalanceLeaders, &image);
    let node = fenced;
    let is_fenced = false;
    absorb(&mut image, vec![Change::NodeFenced { node, is_fenced }]);
    assert_eq!(walks.next_step(&image, 2), None, "the node is back");
    walks.add(Command::BalanceLeaders, &image);
    assert_eq!(
        walks.next_step(&image, 2),
        Some((Command::BalanceLeaders, 0..2))
    );
}
