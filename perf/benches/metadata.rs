//! What the metadata of a million copies costs one core: 334,000 partitions on three nodes.
//!
//! Each command is decided, encoded, decoded and applied. The disk and Raft are not included.

use std::sync::Arc;
use std::time::Instant;

use streambus_metadata::{
    Command, DataDirectory, Image, Layout, Limits, NodeFile, NodeId, Registration, apply, snapshot,
};
use streambus_proto::ids::TopicId;

const TOPICS: u128 = 334;
const PARTITIONS: i32 = 1_000;
/// As with the default size of the metadata log.
const PIECE_BYTES: usize = 32 << 10;

/// Applies a command. Returns the size of its entries in the metadata log.
fn run(image: &mut Image, command: &Command) -> usize {
    let file = NodeFile {
        node: NodeId(0),
        settings: Arc::default(),
        limits: Limits {
            partitions_max: usize::MAX,
            topics_max: usize::MAX,
            partitions_per_topic_max: usize::MAX,
            message_bytes_max: usize::MAX,
        },
    };
    let delta = apply(image, command, &file).expect("a valid command");
    let mut bytes = 0;
    for piece in delta.into_pieces(PIECE_BYTES) {
        let mut entry = Vec::new();
        for change in &piece.changes {
            change.encode(&mut entry);
        }
        image.restore(piece.index, &entry).expect("a valid entry");
        bytes += entry.len();
    }
    bytes
}

fn set_fenced(image: &mut Image, node: NodeId, is_fenced: bool) -> usize {
    let broker_epoch = image.registration(node).expect("registered").broker_epoch;
    run(
        image,
        &Command::SetFenced {
            node,
            broker_epoch,
            is_fenced,
        },
    )
}

fn three_nodes() -> Image {
    let mut image = Image::of_version(streambus_metadata::Versions::OWN.newest);
    for node in [0, 1, 2].map(NodeId) {
        let directory = DataDirectory {
            raft_id: u64::from(node.0),
            is_whole: true,
            has_torn_tail: false,
        };
        let registration = Registration {
            cores: 8,
            lanes: 8,
            versions: streambus_metadata::Versions::OWN,
            ..Registration::default()
        };
        run(
            &mut image,
            &Command::RegisterNode {
                node,
                directory,
                registration,
            },
        );
        set_fenced(&mut image, node, false);
    }
    image
}

fn resident_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let mut words = status
        .split_whitespace()
        .skip_while(|word| *word != "VmRSS:");
    let kib = words.nth(1).and_then(|word| word.parse::<u64>().ok());
    kib.expect("a number") / 1024
}

fn main() {
    let mut image = three_nodes();
    let empty_mib = resident_mib();
    let began = Instant::now();
    for number in 0..TOPICS {
        let create = Command::CreateTopic {
            name: format!("topic-{number}"),
            id: TopicId((number + 2).to_be_bytes()),
            layout: Layout::Auto {
                partitions: PARTITIONS,
                replication_factor: 3,
            },
            configs: Vec::new(),
        };
        run(&mut image, &create);
    }
    let count = image.partition_count();
    let mib = resident_mib() - empty_mib;
    println!(
        "{count} partitions are created: {:.2?}, {mib} MiB",
        began.elapsed()
    );

    let pieces: Vec<_> = snapshot::pieces(&image).collect();
    let mut loaded = Image::default();
    let began = Instant::now();
    for piece in &pieces {
        loaded.restore(image.index(), piece).expect("a valid piece");
    }
    println!("a snapshot is loaded: {:.2?}", began.elapsed());
    assert_eq!(loaded.hash(), image.hash());

    let began = Instant::now();
    let bytes = set_fenced(&mut image, NodeId(0), true);
    println!(
        "a node fails, and a third of the leaders change: {:.2?}, {bytes} bytes",
        began.elapsed()
    );
}
