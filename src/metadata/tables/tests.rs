//! A kind of record and a command that only tests have, and what holds for all of them.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;

use super::GroupConfigs;
use crate::codec::Bytes;
use crate::derived::{AsPlain, Golden};
use crate::record::FIRST_TABLE_TYPE;
use crate::{
    Alteration, Change, Command, Decide, Delta, Edit, Image, Layout, Limits, MetadataIndex,
    NodeFile, NodeId, Record, RecordError, Refusal, Registration, Versions, apply, snapshot,
};

const ID: TopicId = TopicId([1; 16]);

/// A text about a partition.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Note {
    text: String,
}

impl Record for Note {
    type Key = (TopicId, i32);

    fn of_topic(id: TopicId) -> Option<RangeInclusive<(TopicId, i32)>> {
        Some((id, 0)..=(id, i32::MAX))
    }
}

impl Golden for Edit<Note> {
    const BYTES: &'static [u8] = b"\xff\xff4\x00\x00\x00longer than eight bytes\x01\x01\x01\x01\
        \x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x02\x00\x00\x00\x01\x97\x00\x00\x00\
        \xd4\xff\xff\xff";

    fn sample() -> Self {
        Edit {
            key: (ID, 2),
            record: Some(note("longer than eight bytes")),
        }
    }
}

/// Puts a [`Note`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct WriteNote {
    #[rkyv(with = AsPlain)]
    partition: (TopicId, i32),
    text: String,
}

impl Decide for WriteNote {
    const MAY_REPEAT: bool = true;

    fn decide(&self, _: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        Ok(vec![Change::put(self.partition, note(&self.text))])
    }
}

impl Golden for WriteNote {
    const BYTES: &'static [u8] = b"\xff\xff\x1c\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\
        \x01\x01\x01\x01\x01\x01\x01\x02\x00\x00\x00short\xff\xff\xff";

    fn sample() -> WriteNote {
        WriteNote {
            partition: (ID, 2),
            text: "short".to_owned(),
        }
    }
}

pub(crate) fn note(text: &str) -> Note {
    let text = text.to_owned();
    Note { text }
}

fn absorb(image: &mut Image, changes: Vec<Change>) {
    image.absorb(&Delta {
        after: image.index(),
        index: image.index().next(),
        changes,
    });
}

/// An image with one node, which knows version 2.
fn image_of(version: u8) -> Image {
    let mut image = Image::default();
    let registration = Registration {
        lanes: 1,
        versions: Versions::OWN,
        ..Registration::default()
    };
    let node = NodeId(0);
    absorb(
        &mut image,
        vec![Change::NodeRegistered { node, registration }],
    );
    decide(&mut image, &Command::FinalizeVersion { version }).unwrap();
    image
}

fn decide(image: &mut Image, command: &Command) -> Result<Delta, Refusal> {
    let file = NodeFile {
        node: NodeId(0),
        settings: Arc::default(),
        limits: Limits {
            topics_max: 9,
            partitions_max: 9,
            partitions_per_topic_max: 9,
            message_bytes_max: 9,
        },
    };
    apply(image, command, &file).inspect(|delta| image.absorb(delta))
}

fn restored(image: &Image) -> Image {
    let mut again = Image::default();
    for piece in snapshot::pieces(image) {
        again.restore(image.index(), &piece).unwrap();
    }
    again
}

/// The types of the changes in these bytes.
fn types(bytes: &[u8]) -> BTreeSet<u16> {
    let mut bytes = Bytes(bytes);
    let next = || bytes.u16().filter(|_| bytes.bytes().is_some());
    std::iter::from_fn(next).collect()
}

fn encoded(changes: &[Change]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for change in changes {
        change.encode(&mut bytes);
    }
    bytes
}

#[test]
fn version_1_has_no_record_and_no_derived_command() {
    let mut image = image_of(1);
    let command = Command::from(WriteNote::sample());
    let put = Change::put((ID, 0), note("early"));
    let by_an_older_command = crate::versions::written(&image, vec![put.clone()]);
    for refusal in [
        decide(&mut image, &command).unwrap_err(),
        by_an_older_command.unwrap_err(),
    ] {
        assert_eq!(refusal.code, ErrorCode::UnsupportedVersion);
        let expected = "this needs cluster version 2: run streambus cluster upgrade finalize";
        assert!(refusal.message.starts_with(expected), "{refusal}");
    }
    let read = image.clone().restore(MetadataIndex(9), &encoded(&[put]));
    assert!(matches!(read, Err(RecordError::Misfit(_))), "{read:?}");
    decide(&mut image, &Command::FinalizeVersion { version: 2 }).unwrap();
    decide(&mut image, &command).unwrap();
    assert_eq!(image.table::<Note>()[&(ID, 2)], note("short"));
}

#[test]
fn the_validation_of_records_needs_version_2() {
    let setting = vec![("key.schema.validation".to_owned(), Some("id".to_owned()))];
    let create = |name: &str, id, configs| Command::CreateTopic {
        name: name.to_owned(),
        id,
        layout: Layout::Auto {
            partitions: 1,
            replication_factor: 1,
        },
        configs,
    };
    let mut image = image_of(1);
    decide(&mut image, &create("old", ID, Vec::new())).unwrap();
    let commands = [
        create("new", TopicId([2; 16]), setting.clone()),
        Command::AlterTopicConfig {
            topic: "old".to_owned(),
            alteration: Alteration::Replace(setting),
        },
    ];
    for command in &commands {
        assert_eq!(
            decide(&mut image, command).unwrap_err().code,
            ErrorCode::UnsupportedVersion
        );
    }
    decide(&mut image, &Command::FinalizeVersion { version: 2 }).unwrap();
    for command in &commands {
        decide(&mut image, command).unwrap();
    }
}

#[test]
fn settings_of_groups_have_the_form_of_the_cluster_version() {
    // Proves it for the log, the snapshot and the difference, and that they outlast the upgrade.
    let set = |group: &str, value: Option<&str>| {
        let name = "consumer.session.timeout.ms".to_owned();
        let setting = value.map(|value| (name, Some(value.to_owned())));
        Command::AlterGroupConfig {
            group: group.to_owned(),
            alteration: Alteration::Replace(Vec::from_iter(setting)),
        }
    };
    let mut image = image_of(1);
    for (version, expected, other) in [(1, 9, FIRST_TABLE_TYPE), (2, FIRST_TABLE_TYPE, 9)] {
        decide(&mut image, &Command::FinalizeVersion { version }).unwrap();
        let before = image.clone();
        let group = format!("group {version}");
        for (name, value) in [
            ("gone", Some("50000")),
            ("gone", None),
            (&*group, Some("50000")),
        ] {
            let changes = decide(&mut image, &set(name, value)).unwrap().changes;
            assert_eq!(types(&encoded(&changes)), [expected].into());
            assert_eq!(GroupConfigs::changed_by(&changes[0]), Some(name));
        }
        let missed = before.difference(&image).changes;
        assert_eq!(types(&encoded(&missed)), [expected].into());
        let in_snapshot = types(&snapshot::pieces(&image).flatten().collect::<Vec<u8>>());
        assert!(in_snapshot.contains(&expected) && !in_snapshot.contains(&other));
    }
    let again = restored(&image);
    let groups: Vec<&String> = again.groups_with_configs().map(|(id, _)| id).collect();
    assert_eq!(groups, ["group 1", "group 2"]);
}

#[test]
fn records_of_a_topic_end_with_it() {
    let mut image = image_of(2);
    let create = Command::CreateTopic {
        name: "t".to_owned(),
        id: ID,
        layout: Layout::Auto {
            partitions: 2,
            replication_factor: 1,
        },
        configs: Vec::new(),
    };
    decide(&mut image, &create).unwrap();
    let other = (TopicId([2; 16]), 0);
    let keys = [(ID, 0), (ID, 1), other];
    absorb(
        &mut image,
        keys.map(|key| Change::put(key, note(""))).into(),
    );
    decide(&mut image, &Command::DeleteTopic { id: ID }).unwrap();
    assert_eq!(image.table::<Note>().keys().collect::<Vec<_>>(), [&other]);
}

#[test]
fn a_large_table_comes_in_pieces_and_an_index_follows_its_difference() {
    // Proves that a node which catches up by a snapshot loses a removed record, in its table and in
    // an index, and that the hash shows each record.
    let mut image = image_of(2);
    let all = (0..100_000).map(|index| Change::put((ID, index), note("allowed")));
    absorb(&mut image, all.collect());
    let largest = snapshot::pieces(&image).map(|piece| piece.len()).max();
    assert!(largest < Some(65 << 10), "{largest:?}");
    let mut behind = image.clone();
    let mut hashes = BTreeSet::from([image.hash()]);
    let mut index = behind.table::<Note>().clone();
    for change in [
        Change::remove::<Note>((ID, 7)),
        Change::put((ID, 8), note("denied")),
        Change::put((ID, -1), note("new")),
    ] {
        absorb(&mut image, vec![change]);
        assert!(hashes.insert(image.hash()));
    }
    let missed = behind.difference(&restored(&image));
    assert_eq!(missed.changes.len(), 3);
    behind.absorb(&missed);
    for edit in missed.edits::<Note>() {
        crate::table::absorb(&mut index, edit);
    }
    assert_eq!(behind.hash(), image.hash());
    assert_eq!(index, *image.table::<Note>());
}
