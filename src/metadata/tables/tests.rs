//! A kind of record and a command that only tests have, and what holds for all of them.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;

use crate::codec::Bytes;
use crate::derived::{AsPlain, Golden};
use crate::record::FIRST_TABLE_TYPE;
use crate::{
    Change, Command, Decide, Delta, Edit, Image, Layout, Limits, MetadataIndex, NodeFile, NodeId,
    Record, RecordError, Refusal, Registration, Versions, apply, snapshot,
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

/// An image with one node.
fn image_of(version: u8) -> Image {
    let mut image = Image::of_version(version);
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
fn a_record_and_a_derived_command_wait_for_their_version() {
    let mut image = image_of(5);
    let command = Command::from(WriteNote::sample());
    let put = [Change::put((ID, 0), note("early"))];
    let by_an_older_command = crate::versions::check_formats(&image, &put);
    for refusal in [
        decide(&mut image, &command).unwrap_err(),
        by_an_older_command.unwrap_err(),
    ] {
        assert_eq!(refusal.code, ErrorCode::UnsupportedVersion);
        let expected = "this needs cluster version 6: run streambus cluster upgrade finalize";
        assert!(refusal.message.starts_with(expected), "{refusal}");
    }
    let read = image.clone().restore(MetadataIndex(9), &encoded(&put));
    assert!(matches!(read, Err(RecordError::Misfit(_))), "{read:?}");
    decide(&mut image, &Command::FinalizeVersion { version: 6 }).unwrap();
    decide(&mut image, &command).unwrap();
    assert_eq!(image.table::<Note>()[&(ID, 2)], note("short"));
}

#[test]
fn a_snapshot_before_the_migration_has_the_settings_of_groups_in_their_old_form() {
    let mut image = image_of(1);
    let setting = ("consumer.session.timeout.ms".to_owned(), "50000".to_owned());
    let group = "readers".to_owned();
    let configs = [setting].into();
    absorb(&mut image, vec![Change::GroupConfigsSet { group, configs }]);
    for (version, expected, other) in [(1, 9, FIRST_TABLE_TYPE), (5, FIRST_TABLE_TYPE, 9)] {
        absorb(&mut image, vec![Change::VersionFinalized { version }]);
        let in_snapshot = types(&snapshot::pieces(&image).flatten().collect::<Vec<u8>>());
        assert!(in_snapshot.contains(&expected) && !in_snapshot.contains(&other));
        assert_eq!(restored(&image).group_configs("readers").unwrap().len(), 1);
    }
}

#[test]
fn records_of_a_topic_end_with_it() {
    let mut image = image_of(6);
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
    let mut image = image_of(6);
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
