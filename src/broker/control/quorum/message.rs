//! The wire format of Raft's messages. The format is not protobuf, because that decoder recurses
//! into unknown fields without a limit, and these bytes come from the network.

use raft::eraftpb::{ConfState, Entry, Message, MessageType, Snapshot};
use streambus_metadata::codec::{Bytes, put_bytes, put_many, put_option};

/// The types of messages between nodes, with their numbers on the wire.
///
/// No node sends 7 (`MsgTransferLeader`), 9 (`MsgReadIndex`), 10 (`MsgReadIndexResp`) or 13
/// (`MsgPropose`). They are refused, because a proposal would add an entry that no controller has
/// decided. Their numbers are never used again.
const TYPES: [(u8, MessageType); 10] = [
    (0, MessageType::MsgAppend),
    (1, MessageType::MsgAppendResponse),
    (2, MessageType::MsgRequestVote),
    (3, MessageType::MsgRequestVoteResponse),
    (4, MessageType::MsgSnapshot),
    (5, MessageType::MsgHeartbeat),
    (6, MessageType::MsgHeartbeatResponse),
    (8, MessageType::MsgTimeoutNow),
    (11, MessageType::MsgRequestPreVote),
    (12, MessageType::MsgRequestPreVoteResponse),
];

/// The bytes of a message. `None` for a message that a node sends only to itself.
pub(super) fn encode(message: &Message) -> Option<Vec<u8>> {
    let (number, _) = TYPES.iter().find(|(_, kind)| *kind == message.msg_type)?;
    let mut out = vec![*number];
    for number in [
        message.to,
        message.from,
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.commit_term,
        message.request_snapshot,
        message.reject_hint,
    ] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    out.push(u8::from(message.reject));
    put_bytes(&mut out, &message.context);
    put_many(&mut out, message.entries.iter(), |out, entry| {
        out.extend_from_slice(&entry.term.to_le_bytes());
        out.extend_from_slice(&entry.index.to_le_bytes());
        put_bytes(out, &entry.data);
    });
    let snapshot = message.snapshot.as_ref();
    let snapshot = snapshot.filter(|snapshot| !snapshot.is_empty());
    put_option(&mut out, snapshot, |out, snapshot| {
        let at = snapshot.get_metadata();
        out.extend_from_slice(&at.term.to_le_bytes());
        out.extend_from_slice(&at.index.to_le_bytes());
        let members = at.get_conf_state();
        for numbers in [&members.voters, &members.learners] {
            put_many(out, numbers.iter(), |out, number| {
                out.extend_from_slice(&number.to_le_bytes());
            });
        }
        put_bytes(out, &snapshot.data);
    });
    Some(out)
}

/// Decodes a message. `None` if the bytes are malformed.
pub(super) fn decode(bytes: &[u8]) -> Option<Message> {
    let mut bytes = Bytes(bytes);
    let first = bytes.u8()?;
    let mut message = Message {
        msg_type: TYPES.iter().find(|(number, _)| *number == first)?.1,
        ..Message::default()
    };
    for number in [
        &mut message.to,
        &mut message.from,
        &mut message.term,
        &mut message.log_term,
        &mut message.index,
        &mut message.commit,
        &mut message.commit_term,
        &mut message.request_snapshot,
        &mut message.reject_hint,
    ] {
        *number = bytes.u64()?;
    }
    message.reject = bytes.bool()?;
    message.context = bytes.bytes()?.to_vec().into();
    message.set_entries(bytes.many(take_entry)?.into());
    if let Some(snapshot) = bytes.option(take_snapshot)? {
        message.set_snapshot(snapshot);
    }
    bytes.end()?;
    Some(message)
}

fn take_entry(bytes: &mut Bytes<'_>) -> Option<Entry> {
    Some(Entry {
        term: bytes.u64()?,
        index: bytes.u64()?,
        data: bytes.bytes()?.to_vec().into(),
        ..Entry::default()
    })
}

fn take_snapshot(bytes: &mut Bytes<'_>) -> Option<Snapshot> {
    let mut snapshot = Snapshot::default();
    let at = snapshot.mut_metadata();
    at.term = bytes.u64()?;
    at.index = bytes.u64()?;
    let voters = bytes.many(Bytes::u64)?;
    let observers = bytes.many(Bytes::u64)?;
    at.set_conf_state(ConfState::from((voters, observers)));
    snapshot.data = bytes.bytes()?.to_vec().into();
    Some(snapshot)
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::{assert_golden_lines, golden_line};

    use super::*;

    /// One message with everything in it for each type.
    fn samples() -> Vec<Message> {
        let full = |(number, kind): (u8, MessageType)| {
            let entry = Entry {
                term: 10,
                index: 11,
                data: vec![12, 13].into(),
                ..Entry::default()
            };
            let mut message = Message {
                msg_type: kind,
                to: 1,
                from: u64::MAX,
                term: number.into(),
                log_term: 3,
                index: 4,
                commit: 5,
                commit_term: 6,
                request_snapshot: 7,
                reject_hint: 8,
                reject: true,
                context: vec![9].into(),
                entries: vec![entry.clone(), entry].into(),
                ..Message::default()
            };
            let mut snapshot = Snapshot {
                data: vec![14].into(),
                ..Snapshot::default()
            };
            snapshot.mut_metadata().index = 15;
            snapshot.mut_metadata().term = 16;
            let voters = ConfState::from((vec![1, 2], vec![3]));
            snapshot.mut_metadata().set_conf_state(voters);
            message.set_snapshot(snapshot);
            message
        };
        TYPES.map(full).into()
    }

    #[test]
    fn messages_arrive_as_they_were_sent() {
        // Proves the round trip, and that messages for the node itself are not sent.
        for message in samples() {
            let bytes = encode(&message).expect("it is for another node");
            assert_eq!(decode(&bytes), Some(message));
        }
        let local = Message {
            msg_type: MessageType::MsgCheckQuorum,
            ..Message::default()
        };
        assert_eq!(encode(&local), None);
    }

    #[test]
    fn types_that_no_node_sends_are_refused() {
        let mut bytes = encode(&samples()[0]).expect("it is for another node");
        let refused = (0..=13).filter(|number| {
            bytes[0] = *number;
            decode(&bytes).is_none()
        });
        assert_eq!(refused.collect::<Vec<u8>>(), [7, 9, 10, 13]);
    }

    #[test]
    fn golden_raft_messages() {
        let line = |message: &Message| golden_line(&message.msg_type, &encode(message).unwrap());
        let golden = include_str!("../../golden/raft.txt");
        assert_golden_lines(samples().iter().map(line), golden);
    }

    #[test]
    fn no_bytes_are_too_much_for_the_decoder() {
        // Proves that damaged messages are refused and never cause a panic.
        let encoded: Vec<Vec<u8>> = samples().iter().filter_map(encode).collect();
        streambus_shards::sim::mutated(&encoded, |bytes| {
            let _ = decode(bytes);
        });
    }
}
