//! The records of `__consumer_offsets` as JSON.

use serde_json::{Value, json};
use streambus_proto::coordinators::GroupRecord;
use streambus_proto::records::Record;

/// The key and the value of a commit, or of a group's generation or epoch. `None` for other kinds.
pub(super) fn decode(record: &Record<'_>) -> Option<(Value, Option<Value>)> {
    Some(
        match GroupRecord::decode(record.key?, record.value).ok()?? {
            GroupRecord::OffsetCommit(key, value) => (
                json!({ "group": key.group, "topic": key.topic, "partition": key.partition }),
                value.map(|it| {
                    json!({
                        "offset": it.offset,
                        "leader_epoch": it.leader_epoch,
                        "metadata": it.metadata,
                        "commit_timestamp": it.commit_timestamp,
                    })
                }),
            ),
            GroupRecord::GroupMetadata(key, value) => (
                json!({ "group": key.group }),
                value.map(|it| {
                    let members: Vec<_> = it.members.iter().map(|one| one.member_id).collect();
                    json!({
                        "generation": it.generation,
                        "protocol_type": it.protocol_type,
                        "protocol": it.protocol,
                        "leader": it.leader,
                        "members": members,
                    })
                }),
            ),
            GroupRecord::ConsumerGroupMetadata(key, value) => (
                json!({ "group": key.group_id }),
                value.map(|it| json!({ "epoch": it.epoch })),
            ),
            _ => return None,
        },
    )
}
