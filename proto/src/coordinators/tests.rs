//! The bytes here were written by the classes of Kafka 4.3.1.

use std::borrow::Cow;

use super::*;
use crate::ids::TopicId;

const ID: TopicId = TopicId([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);

fn bytes(hex: &str) -> Vec<u8> {
    data_encoding::HEXLOWER_PERMISSIVE
        .decode(hex.as_bytes())
        .unwrap()
}

/// Checks that a record is encoded as Kafka encodes it, in each version, and that the newest
/// version decodes to the original. The hex values are those of the last versions, in order.
macro_rules! as_kafka {
    ($topic:ident::$record:ident, $key:expr, $key_hex:literal, $value:expr, $($value_hex:literal),+) => {
        let key = $key;
        let value = $value;
        let values = [$(bytes($value_hex)),+];
        let mut written = KeyedRecords::default();
        for value_bytes in &values {
            written.put(&key, &value, i16::from_be_bytes([value_bytes[0], value_bytes[1]])).unwrap();
        }
        let key_bytes = bytes($key_hex);
        let expected: Vec<_> = values.iter().map(|value| (&key_bytes[..], Some(&value[..]))).collect();
        assert_eq!(written.iter().collect::<Vec<_>>(), expected, "{}", stringify!($record));
        let read = $topic::decode(&key_bytes, values.last().map(|value| &value[..]));
        assert_eq!(read, Ok(Some($topic::$record(key.clone(), Some(value)))));
        for value in &values {
            assert!($topic::decode(&key_bytes, Some(value)).is_ok(), "{value:?}");
        }
        assert_eq!($topic::decode(&key_bytes, None), Ok(Some($topic::$record(key, None))));
    };
}

#[test]
fn offsets_and_classic_groups_are_written_as_kafka_does() {
    // Proves type, version and layout of the records that classic groups and offsets leave behind.
    as_kafka!(
        GroupRecord::LegacyOffsetCommit,
        LegacyOffsetCommitKey {
            group: "g".into(),
            topic: "t".into(),
            partition: 7
        },
        "000000016700017400000007",
        LegacyOffsetCommitValue {
            offset: 5,
            metadata: "m".into(),
            commit_timestamp: 9
        },
        "0000000000000000000500016d0000000000000009"
    );
    as_kafka!(
        GroupRecord::OffsetCommit,
        OffsetCommitKey {
            group: "g".into(),
            topic: "t".into(),
            partition: 7
        },
        "000100016700017400000007",
        OffsetCommitValue {
            offset: 5,
            leader_epoch: 3,
            metadata: "m".into(),
            commit_timestamp: 9,
            expire_timestamp: -1,
            topic_id: ID,
        },
        "0000000000000000000500016d0000000000000009",
        "0001000000000000000500016d0000000000000009ffffffffffffffff",
        "0002000000000000000500016d0000000000000009",
        "000300000000000000050000000300016d0000000000000009",
        "0004000000000000000500000003026d00000000000000090100100102030405060708090a0b0c0d0e0f10"
    );
    as_kafka!(
        GroupRecord::GroupMetadata,
        GroupMetadataKey { group: "g".into() },
        "0002000167",
        GroupMetadataValue {
            protocol_type: "consumer".into(),
            generation: 2,
            protocol: Some("range".into()),
            leader: Some("l".into()),
            current_state_timestamp: 9,
            members: vec![group_metadata_value::MemberMetadata {
                member_id: "l".into(),
                group_instance_id: Some("i".into()),
                client_id: "c".into(),
                client_host: "/h".into(),
                rebalance_timeout: 4,
                session_timeout: 6,
                subscription: Cow::Borrowed(&[1, 2]),
                assignment: Cow::Borrowed(&[3]),
                silent_ms: 0,
            }]
            .into(),
        },
        "00000008636f6e73756d657200000002000572616e676500016c0000000100016c00016300022f68000000060000000201020000000103",
        "00010008636f6e73756d657200000002000572616e676500016c0000000100016c00016300022f6800000004000000060000000201020000000103",
        "00020008636f6e73756d657200000002000572616e676500016c00000000000000090000000100016c00016300022f6800000004000000060000000201020000000103",
        "00030008636f6e73756d657200000002000572616e676500016c00000000000000090000000100016c00016900016300022f6800000004000000060000000201020000000103",
        "000409636f6e73756d6572000000020672616e6765026c000000000000000902026c02690263032f68000000040000000603010202030000"
    );
}

#[test]
fn consumer_groups_are_written_as_kafka_does() {
    // Proves type, version and layout of the records of a KIP-848 group as a whole.
    as_kafka!(
        GroupRecord::ConsumerGroupMetadata,
        ConsumerGroupMetadataKey {
            group_id: "g".into()
        },
        "0003000167",
        ConsumerGroupMetadataValue {
            epoch: 2,
            metadata_hash: 77
        },
        "000000000002010008000000000000004d"
    );
    as_kafka!(
        GroupRecord::ConsumerGroupPartitionMetadata,
        ConsumerGroupPartitionMetadataKey {
            group_id: "g".into()
        },
        "0004000167",
        ConsumerGroupPartitionMetadataValue {
            topics: vec![consumer_group_partition_metadata_value::TopicMetadata {
                topic_id: ID,
                topic_name: "t".into(),
                num_partitions: 3,
                partition_metadata: vec![
                    consumer_group_partition_metadata_value::PartitionMetadata {
                        partition: 1,
                        racks: vec!["r".into()].into(),
                    }
                ]
                .into(),
            }]
            .into(),
        },
        "0000020102030405060708090a0b0c0d0e0f100274000000030200000001020272000000"
    );
}

#[test]
fn members_of_consumer_groups_are_written_as_kafka_does() {
    // Proves the record of a member that upgraded from the classic protocol, with every field set.
    as_kafka!(
        GroupRecord::ConsumerGroupMemberMetadata,
        ConsumerGroupMemberMetadataKey {
            group_id: "g".into(),
            member_id: "m".into()
        },
        "000500016700016d",
        ConsumerGroupMemberMetadataValue {
            instance_id: Some("i".into()),
            rack_id: Some("r".into()),
            client_id: "c".into(),
            client_host: "/h".into(),
            subscribed_topic_names: vec!["t".into()].into(),
            subscribed_topic_regex: Some("t.*".into()),
            rebalance_timeout_ms: 4,
            server_assignor: Some("range".into()),
            classic_member_metadata: Some(
                consumer_group_member_metadata_value::ClassicMemberMetadata {
                    session_timeout_ms: 6,
                    supported_protocols: vec![
                        consumer_group_member_metadata_value::ClassicProtocol {
                            name: "range".into(),
                            metadata: Cow::Borrowed(&[1]),
                        }
                    ]
                    .into(),
                }
            ),
        },
        "0000026902720263032f6802027404742e2a000000040672616e67650100100100000006020672616e676502010000"
    );
}

#[test]
fn assignments_of_consumer_groups_are_written_as_kafka_does() {
    // Proves the records of what members shall have and of what they have.
    as_kafka!(
        GroupRecord::ConsumerGroupTargetAssignmentMetadata,
        ConsumerGroupTargetAssignmentMetadataKey {
            group_id: "g".into()
        },
        "0006000167",
        ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch: 2,
            assignment_timestamp: 9
        },
        "0000000000020100080000000000000009"
    );
    as_kafka!(
        GroupRecord::ConsumerGroupTargetAssignmentMember,
        ConsumerGroupTargetAssignmentMemberKey {
            group_id: "g".into(),
            member_id: "m".into()
        },
        "000700016700016d",
        ConsumerGroupTargetAssignmentMemberValue {
            topic_partitions: vec![
                consumer_group_target_assignment_member_value::TopicPartition {
                    topic_id: ID,
                    partitions: vec![1, 2].into(),
                }
            ]
            .into(),
        },
        "0000020102030405060708090a0b0c0d0e0f100300000001000000020000"
    );
    as_kafka!(
        GroupRecord::ConsumerGroupCurrentMemberAssignment,
        ConsumerGroupCurrentMemberAssignmentKey {
            group_id: "g".into(),
            member_id: "m".into()
        },
        "000800016700016d",
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: 2,
            previous_member_epoch: 1,
            state: 1,
            assigned_partitions: vec![
                consumer_group_current_member_assignment_value::TopicPartitions {
                    topic_id: ID,
                    partitions: vec![1, 2].into(),
                    assignment_epochs: Some(vec![1, 2].into()),
                }
            ]
            .into(),
            partitions_pending_revocation: vec![
                consumer_group_current_member_assignment_value::TopicPartitions {
                    topic_id: ID,
                    partitions: vec![3].into(),
                    assignment_epochs: None,
                }
            ]
            .into(),
        },
        "0000000000020000000101020102030405060708090a0b0c0d0e0f10030000000100000002010009030000000100000002020102030405060708090a0b0c0d0e0f1002000000030000"
    );
}

#[test]
fn regular_expressions_are_written_as_kafka_does() {
    // Proves the record of the topics that a group's expression matched.
    as_kafka!(
        GroupRecord::ConsumerGroupRegularExpression,
        ConsumerGroupRegularExpressionKey {
            group_id: "g".into(),
            regular_expression: "t.*".into()
        },
        "00100001670003742e2a",
        ConsumerGroupRegularExpressionValue {
            topics: vec!["t".into()].into(),
            version: 8,
            timestamp: 9,
        },
        "00000202740000000000000008000000000000000900"
    );
}

#[test]
fn transactions_are_written_as_kafka_does() {
    // Proves both versions of the only record of `__transaction_state`.
    let old = TransactionLogValue {
        producer_id: 1,
        producer_epoch: 2,
        transaction_timeout_ms: 3,
        transaction_status: 4,
        transaction_partitions: Some(
            vec![transaction_log_value::PartitionsSchema {
                topic: "t".into(),
                partition_ids: vec![1, 2].into(),
            }]
            .into(),
        ),
        transaction_last_update_timestamp_ms: 9,
        transaction_start_timestamp_ms: 8,
        ..Default::default()
    };
    let new = TransactionLogValue {
        previous_producer_id: 5,
        next_producer_id: 6,
        next_producer_epoch: 7,
        client_transaction_version: 2,
        ..old.clone()
    };
    let key = TransactionLogKey {
        transactional_id: "x".into(),
    };
    as_kafka!(
        TransactionRecord::TransactionLog,
        key.clone(),
        "0000000178",
        old,
        "00000000000000000001000200000003040000000100017400000002000000010000000200000000000000090000000000000008"
    );
    as_kafka!(
        TransactionRecord::TransactionLog,
        key,
        "0000000178",
        new,
        "000100000000000000010002000000030402027403000000010000000200000000000000000900000000000000080400080000000000000005010800000000000000060202000203020007"
    );
}

#[test]
fn records_of_newer_software_are_distinguished_from_damage() {
    // Proves that an unknown type is not an error, so that the record can be kept. A newer value
    // version and bytes after the last field are errors.
    assert_eq!(GroupRecord::decode(&[0, 17, 0, 1, b'g'], None), Ok(None));
    let key = bytes("0002000167");
    let newer = GroupRecord::decode(&key, Some(&[0, 5]));
    assert_eq!(newer, Err(DecodeError::UnknownVersion(5)));
    let longer = [&key[..], &[0]].concat();
    assert_eq!(
        GroupRecord::decode(&longer, None),
        Err(DecodeError::Trailing(1))
    );
    assert!(GroupRecord::decode(&[], None).is_err());
}

#[test]
fn the_mark_of_a_silent_member_has_golden_bytes() {
    // The tag is ours. Kafka skips it.
    as_kafka!(
        GroupRecord::GroupMetadata,
        GroupMetadataKey { group: "g".into() },
        "0002000167",
        GroupMetadataValue {
            members: vec![group_metadata_value::MemberMetadata {
                silent_ms: 5,
                ..Default::default()
            }]
            .into(),
            protocol: None,
            leader: None,
            ..Default::default()
        },
        "000401000000000000ffffffffffffffff0201000101ffffffff00000000010101904e040000000500"
    );
}

#[test]
fn a_run_keeps_deletions_apart_from_empty_values() {
    // Proves that records come back in order, each with its own key, and which of them delete.
    let key = |group: &'static str| GroupMetadataKey {
        group: group.into(),
    };
    let mut run = KeyedRecords::default();
    run.delete(&key("a")).unwrap();
    run.put(&key("b"), &GroupMetadataValue::default(), 3)
        .unwrap();
    run.delete(&key("c")).unwrap();
    let read: Vec<_> = run
        .iter()
        .map(|(key, value)| GroupRecord::decode(key, value).unwrap().unwrap())
        .collect();
    assert_eq!(
        read,
        [
            GroupRecord::GroupMetadata(key("a"), None),
            GroupRecord::GroupMetadata(key("b"), Some(GroupMetadataValue::default())),
            GroupRecord::GroupMetadata(key("c"), None),
        ]
    );
    assert_eq!(run.len(), 3);
}
