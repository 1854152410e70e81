//! Members of a classic group join, leave and die as fast as they can.

use std::net::SocketAddr;
use std::sync::Mutex;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::join_group_request::JoinGroupRequestProtocol;
use streambus_proto::messages::{
    JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest, SyncGroupRequest,
};

use crate::cli::client;
use crate::offsets::{commit, prepare, results};
use crate::process::Broker;
use crate::wire::Wire;

/// How often each of the members commits, and is refused an old generation.
const ROUNDS: usize = 10;

/// The generation of each accepted commit, in order. A commit's offset is its place in this list.
type Commits = Mutex<Vec<i32>>;

/// Joins as a new member. Returns its id and generation.
fn join(wire: &mut Wire) -> (String, i32) {
    let protocol = JoinGroupRequestProtocol {
        name: "range".into(),
        ..Default::default()
    };
    let join = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 100,
        protocol_type: "storm".into(),
        protocols: vec![protocol].into(),
        ..Default::default()
    };
    let (id, generation_id) = wire.ask(&join, 3, |answer| {
        (answer.member_id.into_owned(), answer.generation_id)
    });
    let sync = SyncGroupRequest {
        group_id: "g".into(),
        member_id: id.clone().into(),
        generation_id,
        ..Default::default()
    };
    // The next rebalance may have begun already.
    wire.ask(&sync, 2, |_| ());
    (id, generation_id)
}

fn come_and_go(address: SocketAddr, commits: &Commits) {
    let mut rounds = 0;
    for life in 0..100 * ROUNDS {
        let mut wire = Wire::connect(address);
        let (id, generation) = join(&mut wire);
        let mut commit_in = |generation, offset: usize| {
            let commit = OffsetCommitRequest {
                member_id: id.as_str().into(),
                generation_id_or_member_epoch: generation,
                ..commit("g", 1, offset.try_into().unwrap(), "")
            };
            results(&mut wire, &commit)[0]
        };
        let stale = commit_in(generation - 1, 0);
        assert_ne!(stale, ErrorCode::None);
        let mut commits = commits.lock().unwrap();
        if commit_in(generation, commits.len() + 1) == ErrorCode::None {
            assert_eq!(stale, ErrorCode::IllegalGeneration);
            commits.push(generation);
            rounds += 1;
        }
        drop(commits);
        if rounds == ROUNDS {
            return;
        }
        if life % 2 == 0 {
            let leave = LeaveGroupRequest {
                group_id: "g".into(),
                member_id: id.into(),
                ..Default::default()
            };
            wire.ask(&leave, 2, |_| ());
        }
    }
    panic!("only {rounds} commits were accepted");
}

#[test]
fn no_old_generation_commits_in_a_storm_of_rebalances() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(
        home.path(),
        &[("STREAMBUS_GROUPS__INITIAL_REBALANCE_DELAY_MS", "0")],
    );
    prepare(&broker, 1, &["g"]);
    let address = broker.core;
    let commits = Commits::default();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| come_and_go(address, &commits));
        }
    });
    let commits = commits.into_inner().unwrap();
    assert!(commits.is_sorted(), "{commits:?}");
    let committed = client(address).committed_offsets("g").unwrap();
    let last = committed.values().next().unwrap();
    assert_eq!(usize::try_from(last.0), Ok(commits.len()));
}
