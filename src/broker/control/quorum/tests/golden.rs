//! The bytes of the frames that control threads send each other.

use std::sync::Arc;
use std::time::Duration;

use streambus_broker_peers::HELLO;
use streambus_metadata::codec::Bytes;
use streambus_metadata::derived::assert_golden;
use streambus_metadata::{
    Change, Command, Delta, Identity, Image, Limits, MetadataIndex, NodeFile, NodeId, Refusal,
};
use streambus_proto::error_code::ErrorCode;
use streambus_storage::journal::EntryId;

use crate::hello::MemberHello;
use crate::joining::{JOIN, JoinSnapshot, encode_answer};
use crate::quorum::forwarding::{ForwardedCommands, encode_submit, put_decided};
use crate::quorum::heartbeats::{Grant, Heartbeat, QuorumState};
use crate::quorum::serving::{DECIDED, GRANT, HEARTBEAT, MESSAGE, SUBMIT};
use crate::repair_check::{self, SPARE};

/// A frame's name, its body, and its golden body.
type Case = (&'static str, Vec<u8>, &'static [u8]);

fn of_sessions() -> [Case; 3] {
    let hello = MemberHello {
        cluster_id: "c".to_owned(),
        raft_id: 1,
        address: "a:2".to_owned(),
    };
    let heartbeat = Heartbeat {
        node: NodeId(1),
        broker_epoch: 2,
        dropped_before: MetadataIndex(3),
        sent: Duration::from_micros(4),
        commit_time: Duration::from_micros(5),
    };
    let grant = Grant {
        broker_epoch: 1,
        index: MetadataIndex(2),
        until: Duration::from_micros(3),
    };
    let quorum = QuorumState {
        controller: NodeId(4),
        term: 5,
        log_ends: vec![(NodeId(6), MetadataIndex(7))],
    };
    let mut granted = grant.encode();
    quorum.encode(&mut granted);
    [
        (
            "hello",
            hello.encode(),
            b"\x01\0\0\0c\x01\0\0\0\0\0\0\0\x03\0\0\0a:2",
        ),
        (
            "heartbeat",
            heartbeat.encode(),
            b"\x01\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0",
        ),
        (
            "grant",
            granted,
            b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\
            \x04\0\x05\0\0\0\0\0\0\0\x01\0\0\0\x06\0\x07\0\0\0\0\0\0\0",
        ),
    ]
}

fn refusal() -> Refusal {
    Refusal::new(ErrorCode::NotController, "no")
}

fn of_commands() -> [Case; 3] {
    let file = NodeFile {
        node: NodeId(3),
        settings: Arc::default(),
        limits: Limits {
            topics_max: 4,
            partitions_max: 5,
            partitions_per_topic_max: 6,
            message_bytes_max: 7,
        },
    };
    let delta = Arc::new(Delta {
        after: MetadataIndex(2),
        index: MetadataIndex(3),
        changes: vec![Change::NodeRemoved { node: NodeId(4) }],
    });
    let decided = |decision| {
        let mut body = 1_u64.to_le_bytes().to_vec();
        put_decided(&mut body, MetadataIndex(2), &decision);
        body
    };
    [
        (
            "submit",
            encode_submit(1, "a:2", &Command::Barrier, &file),
            b"\x01\0\0\0\0\0\0\0\x03\0\0\0a:2\x15\x03\0\0\0\0\0\
            \x04\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x06\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0",
        ),
        (
            "decided",
            decided(Ok(delta)),
            b"\x01\0\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x08\0\0\0\x11\0\x02\0\0\0\x04\0",
        ),
        (
            "refused",
            decided(Err(refusal())),
            b"\x01\0\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0\x29\0\x02\0\0\0no",
        ),
    ]
}

fn of_starts() -> [Case; 3] {
    let joined = JoinSnapshot {
        node: NodeId(1),
        at: EntryId { term: 2, index: 3 },
        state: vec![4],
    };
    let own = Identity {
        cluster_id: "c".to_owned(),
        node: NodeId(2),
    };
    [
        (
            "joined",
            encode_answer(&Ok(joined)),
            b"\0\x01\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x01\0\0\0\x04",
        ),
        (
            "not joined",
            encode_answer(&Err(refusal())),
            b"\x01\x29\0\x02\0\0\0no",
        ),
        (
            "repair check",
            repair_check::encode_question(&own, MetadataIndex(1), 3),
            b"\x01\0\0\0c\x01\0\0\0\0\0\0\0\x02\0\x03\0",
        ),
    ]
}

#[test]
fn frames_keep_their_bytes_and_no_bytes_are_too_much_for_their_decoders() {
    let kinds = [
        HELLO, MESSAGE, HEARTBEAT, SUBMIT, DECIDED, GRANT, SPARE, JOIN,
    ];
    assert_eq!(kinds, [0, 1, 2, 3, 4, 5, 251, 254]);
    let mut samples = Vec::new();
    for (name, body, golden) in [of_sessions(), of_commands(), of_starts()].concat() {
        assert_golden(name, &body, golden);
        samples.push(body);
    }
    let forwarded = ForwardedCommands::new();
    let image = Image::default();
    streambus_shards::sim::mutated(&samples, |body| {
        let mut bytes = Bytes(body);
        let _ = (Grant::take(&mut bytes), QuorumState::take(&mut bytes));
        let _ = Heartbeat::take(&mut Bytes(body));
        let _ = forwarded.take_answer(&mut Bytes(body));
        let _ = repair_check::evaluate_question(body, "c", &image);
    });
}
