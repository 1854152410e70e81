//! Tests a voter against scripted others, which are wrong or of another history.

use raft::eraftpb::{ConfState, Entry, Snapshot};
use streambus_broker_peers::testing::on_a_host;
use streambus_metadata::{Change, Image, MetadataIndex, NodeId, Registration, snapshot};
use streambus_shards::sleep;

use super::super::tests::{RESTART_WAIT, start};
use super::super::{Quorum, message};
use super::*;

const TERM: u64 = 5;

fn entry(term: u64, index: u64, change: &Change) -> Entry {
    let mut data = Vec::new();
    change.encode(&mut data);
    Entry {
        term,
        index,
        data: data.into(),
        ..Entry::default()
    }
}

fn registered(incarnation: u64) -> Change {
    let registration = Registration {
        lanes: 1,
        broker_epoch: 2,
        incarnation,
        ..Registration::default()
    };
    let node = NodeId(1);
    Change::NodeRegistered { node, registration }
}

fn fenced(node: u16) -> Change {
    Change::NodeFenced {
        node: NodeId(node),
        is_fenced: true,
    }
}

/// A message of voter 2, about the entry with this term and index.
fn message_of(msg_type: MessageType, (log_term, index): (u64, u64)) -> Message {
    Message {
        msg_type,
        from: 2,
        to: 1,
        term: TERM,
        log_term,
        index,
        ..Message::default()
    }
}

fn append(after: (u64, u64), entries: Vec<Entry>) -> Message {
    Message {
        entries: entries.into(),
        commit: 9,
        ..message_of(MessageType::MsgAppend, after)
    }
}

/// A snapshot at entry 9, in which node 1 has this start.
fn snapshot_of(quorum: &Quorum, incarnation: u64) -> Message {
    let mut image: Image = quorum.image.borrow().clone();
    let changed = entry(TERM, 9, &registered(incarnation));
    image.restore(MetadataIndex(9), &changed.data).unwrap();
    let data: Vec<u8> = snapshot::pieces(&image).flatten().collect();
    let mut snapshot = Snapshot {
        data: data.into(),
        ..Snapshot::default()
    };
    let at = snapshot.mut_metadata();
    (at.term, at.index) = (TERM, 9);
    at.set_conf_state(ConfState::from((vec![1, 2, 3], vec![])));
    let mut message = message_of(MessageType::MsgSnapshot, (0, 0));
    message.set_snapshot(snapshot);
    message
}

/// Returns the answers, once all is stored.
async fn deliver(quorum: &mut Quorum, message: Message) -> Result<Vec<Message>, String> {
    quorum.step(Some(message))?;
    let answers = quorum.raft.raft.msgs.clone();
    while quorum.raft.has_ready() {
        quorum.handle_ready().await?;
    }
    Ok(answers)
}

/// A voter that has committed three entries, and has started again.
async fn restarted() -> Quorum {
    let changes = [
        Change::VersionFinalized { version: 2 },
        registered(7),
        fenced(1),
    ];
    let entries = (1..)
        .zip(&changes)
        .map(|(index, one)| entry(TERM, index, one));
    let first = append((0, 0), entries.collect());
    deliver(&mut start().await, first).await.unwrap();
    start().await
}

fn last_index(quorum: &Quorum) -> u64 {
    quorum.raft.raft.raft_log.last_index()
}

/// The message with the fingerprints of the voter's log, of which one may be changed.
fn with_fingerprints(quorum: &Quorum, kind: MessageType, differs: bool) -> Message {
    let mut own = message_of(MessageType::MsgRequestVote, (TERM, 3));
    history::add_fingerprints(&quorum.raft.raft, &mut own);
    let mut context = own.context.to_vec();
    context[5] ^= u8::from(differs);
    Message {
        context: context.into(),
        term: TERM + 1,
        ..message_of(kind, (TERM, 3))
    }
}

#[test]
fn fingerprints_keep_their_bytes() {
    on_a_host(async {
        let sent = with_fingerprints(&restarted().await, MessageType::MsgAppend, false);
        let golden = b"\x01\x9f\x86\xae\xb2\x90\xfd\xee\xae\x2d\x4d\xab\xa4";
        streambus_metadata::derived::assert_golden("fingerprints", &sent.context, golden);
    });
}

#[test]
fn a_node_of_another_history_stops_and_stores_nothing() {
    let table: [fn(&Quorum) -> Message; 6] = [
        |_| append((TERM - 1, 3), Vec::new()),
        |_| append((TERM, 1), vec![entry(TERM, 2, &registered(8))]),
        |_| Message {
            term: TERM + 1,
            ..append((TERM, 2), vec![entry(TERM + 1, 3, &fenced(1))])
        },
        |_| {
            append(
                (TERM, 3),
                vec![entry(TERM, 4, &fenced(1)), entry(TERM, 5, &fenced(2))],
            )
        },
        |quorum| with_fingerprints(quorum, MessageType::MsgAppend, true),
        |quorum| snapshot_of(quorum, 8),
    ];
    for (row, message) in table.into_iter().enumerate() {
        on_a_host(async move {
            let mut quorum = restarted().await;
            let message = message(&quorum);
            let said = deliver(&mut quorum, message).await.unwrap_err();
            assert!(said.contains("different histories"), "{row}: {said}");
            assert!(!quorum.raft.has_ready(), "{row}");
            assert_eq!(last_index(&start().await), 3, "{row}");
        });
    }
}

#[test]
fn a_node_confirms_only_entries_that_it_has_compared() {
    // Each row: a message of the same history, and the confirmed index.
    type Row = (fn(&Quorum) -> Message, u64);
    let table: [Row; 4] = [
        (
            |_| append((TERM, 1), vec![entry(TERM, 2, &registered(7))]),
            2,
        ),
        (|_| append((TERM, 3), vec![entry(TERM, 4, &fenced(1))]), 4),
        (
            |quorum| with_fingerprints(quorum, MessageType::MsgAppend, false),
            3,
        ),
        (|quorum| snapshot_of(quorum, 7), 9),
    ];
    for (message, confirmed) in table {
        on_a_host(async move {
            let mut quorum = restarted().await;
            let message = message(&quorum);
            let answers = deliver(&mut quorum, message).await.unwrap();
            assert_eq!((answers[0].reject, answers[0].index), (false, confirmed));
        });
    }
}

#[test]
fn a_candidate_that_lacks_a_committed_entry_gets_no_vote() {
    on_a_host(async {
        let mut quorum = restarted().await;
        let kind = MessageType::MsgRequestPreVote;
        let shorter = Message {
            term: TERM + 2,
            ..message_of(kind, (TERM + 1, 2))
        };
        for (request, votes) in [
            (shorter, 0),
            (with_fingerprints(&quorum, kind, true), 0),
            (with_fingerprints(&quorum, kind, false), 1),
        ] {
            let answers = deliver(&mut quorum, request).await.unwrap();
            assert_eq!(answers.iter().filter(|one| !one.reject).count(), votes);
        }
    });
}

/// Stands for election, and gets the pre-votes of these voters.
async fn stand(quorum: &mut Quorum, granting: &[u64]) -> StateRole {
    quorum.raft.campaign().unwrap();
    for from in granting.iter().copied() {
        let granted = Message {
            from,
            term: TERM + 1,
            ..message_of(MessageType::MsgRequestPreVoteResponse, (0, 0))
        };
        deliver(quorum, granted).await.unwrap();
    }
    quorum.raft.raft.state
}

#[test]
fn a_voter_that_has_started_needs_all_others_for_a_while() {
    for (waited, granting, role) in [
        (Duration::ZERO, &[2, 2][..], StateRole::PreCandidate),
        (Duration::ZERO, &[2, 3], StateRole::Candidate),
        (RESTART_WAIT, &[2], StateRole::Candidate),
    ] {
        on_a_host(async move {
            let mut quorum = restarted().await;
            sleep(waited).await;
            assert_eq!(stand(&mut quorum, granting).await, role, "{granting:?}");
        });
    }
}

#[test]
fn a_voter_that_has_lost_entries_says_so_and_helps_no_shorter_log() {
    on_a_host(async {
        let mut quorum = restarted().await;
        let heartbeat = || Message {
            commit: 6,
            ..message_of(MessageType::MsgHeartbeat, (0, 0))
        };
        let answers = deliver(&mut quorum, heartbeat()).await.unwrap();
        assert!(answers.iter().any(|one| one.reject && one.reject_hint == 3));
        assert_eq!(stand(&mut quorum, &[2, 3]).await, StateRole::PreCandidate);
        for (index, votes) in [(5, 0), (6, 1)] {
            let request = Message {
                term: TERM + 1,
                ..message_of(MessageType::MsgRequestPreVote, (TERM, index))
            };
            assert_eq!(deliver(&mut quorum, request).await.unwrap().len(), votes);
        }
        // A controller of an earlier release does not send them again.
        sleep(RESENT_WITHIN).await;
        let said = deliver(&mut quorum, heartbeat()).await.unwrap_err();
        assert!(said.contains("older copy"), "{said}");
    });
}

/// Makes the voter the controller.
async fn win(quorum: &mut Quorum) {
    stand(quorum, &[2, 3]).await;
    let vote = Message {
        term: TERM + 1,
        ..message_of(MessageType::MsgRequestVoteResponse, (0, 0))
    };
    deliver(quorum, vote).await.unwrap();
    assert_eq!(quorum.raft.raft.state, StateRole::Leader);
}

#[test]
fn no_bytes_of_another_node_cause_a_panic_or_damage_the_log() {
    let (sender, samples) = std::sync::mpsc::channel();
    on_a_host(async move {
        let quorum = restarted().await;
        let voters = quorum.image.borrow().voters().to_vec();
        let changes = [fenced(1), Change::VotersSet { voters }];
        let entries = (4..)
            .zip(&changes)
            .map(|(index, one)| entry(TERM, index, one));
        let mut all = vec![
            append((TERM, 3), entries.collect()),
            snapshot_of(&quorum, 7),
        ];
        for kind in [
            MessageType::MsgAppend,
            MessageType::MsgAppendResponse,
            MessageType::MsgHeartbeat,
            MessageType::MsgHeartbeatResponse,
            MessageType::MsgRequestVote,
            MessageType::MsgTimeoutNow,
        ] {
            all.push(with_fingerprints(&quorum, kind, false));
        }
        let encoded = all.iter().map(|one| message::encode(one).unwrap());
        sender.send(encoded.collect::<Vec<_>>()).unwrap();
    });
    streambus_shards::sim::mutated(&samples.recv().unwrap(), |bytes| {
        let Some(message) = message::decode(bytes) else {
            return;
        };
        on_a_host(async move {
            let mut quorum = restarted().await;
            let answers = [
                MessageType::MsgAppendResponse,
                MessageType::MsgHeartbeatResponse,
            ];
            if answers.contains(&message.msg_type) {
                win(&mut quorum).await;
            }
            // It may stop the node, with a reason.
            let _ = deliver(&mut quorum, message).await;
            drop(quorum);
            assert!(last_index(&start().await) >= 3);
        });
    });
}
