use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::{Command, Layout, Limits, NodeFile, apply, snapshot};
use streambus_proto::ids::TopicId;
use streambus_shards::sim::{self, Kill, RandomStream, Simulation, World, mutated};
use streambus_shards::{run_alone, sleep};

use super::*;
use crate::log::MetadataLog;

const LIMITS: Limits = Limits {
    topics_max: 1_000,
    partitions_max: 1_000,
    partitions_per_topic_max: 100,
    message_bytes_max: 1 << 20,
};
const DIR: &str = "/data/metadata";

fn identity() -> Identity {
    Identity {
        cluster_id: "test-cluster".to_owned(),
        node: NodeId(0),
    }
}

/// The image of a node with four lanes, as the old log describes it.
fn registered() -> Image {
    let file = OldFile {
        path: PathBuf::new(),
        index: MetadataIndex(0),
        identity: identity(),
        lanes: 4,
        bytes: Buf::empty(),
    };
    file.initial_image()
}

fn header(magic: [u8; 8], index: MetadataIndex) -> Vec<u8> {
    let Identity { cluster_id, node } = identity();
    let length = u32::try_from(cluster_id.len()).unwrap();
    let mut bytes = [magic.as_slice(), &[1, 0, 0, 0], &[0; 4]].concat();
    bytes.extend(index.0.to_le_bytes());
    bytes.extend(node.0.to_le_bytes());
    bytes.extend(4_u16.to_le_bytes());
    bytes.extend(length.to_le_bytes());
    bytes.extend(cluster_id.as_bytes());
    bytes.resize(HEADER_BYTES, 0);
    seal_header(&mut bytes);
    bytes
}

fn seal_header(bytes: &mut [u8]) {
    let crc = crc32_of(&[&bytes[..12], &bytes[16..HEADER_BYTES]]);
    bytes[12..16].copy_from_slice(&crc.to_le_bytes());
}

/// A frame with one change in each group.
fn frame(file: MetadataIndex, first: u64, changes: &[Change]) -> Vec<u8> {
    let mut groups = Vec::new();
    for change in changes {
        groups.extend(1_u32.to_le_bytes());
        change.encode(&mut groups);
    }
    let length = u32::try_from(groups.len()).unwrap().to_le_bytes();
    let covered = [&length, first.to_le_bytes().as_slice(), &groups].concat();
    let crc = crc32_of(&[&file.0.to_le_bytes(), &covered]).to_le_bytes();
    let mut bytes = [&crc, covered.as_slice()].concat();
    bytes.resize(bytes.len().next_multiple_of(FRAME_ALIGN), 0);
    bytes
}

fn image_of(topics: u16) -> (Image, Vec<Change>) {
    let file = NodeFile {
        node: NodeId(0),
        settings: Arc::default(),
        limits: LIMITS,
    };
    let mut image = registered();
    let mut changes = Vec::new();
    for number in 0..topics {
        let mut id = [7; 16];
        id[..2].copy_from_slice(&number.to_le_bytes());
        let command = Command::CreateTopic {
            name: format!("topic-{number}"),
            id: TopicId(id),
            layout: Layout::Auto {
                partitions: 3,
                replication_factor: 1,
            },
            configs: Vec::new(),
        };
        let delta = apply(&image, &command, &file).expect("a good topic");
        image.absorb(&delta);
        changes.extend(delta.changes);
    }
    (image, changes)
}

/// The names and contents of the files of a log with 40 topics: a snapshot with the first 20, and
/// two logs. The first log begins before the snapshot.
fn files() -> Vec<(&'static str, Vec<u8>)> {
    let (_, changes) = image_of(40);
    let (half, _) = image_of(20);
    let at = half.index();
    let mut snapshot_file = header(SNAPSHOT_MAGIC, at);
    let pieces: Vec<Vec<u8>> = snapshot::pieces(&half).collect();
    for (number, piece) in (0..).zip(&pieces) {
        let mut rest = piece.as_slice();
        let mut all = Vec::new();
        while !rest.is_empty() {
            match Change::take(&mut rest).expect("a change") {
                // The header contains the number of lanes.
                Change::NodeRegistered { .. } => {}
                change => all.push(change),
            }
        }
        snapshot_file.extend(frame(at, number, &all));
    }
    snapshot_file.extend(frame(at, pieces.len() as u64, &[]));
    let log = |from: u64, to: u64| {
        let file = MetadataIndex(from + 1);
        let mut bytes = header(LOG_MAGIC, file);
        for first in from..to {
            let change = &changes[usize::try_from(first).unwrap()];
            bytes.extend(frame(file, first + 1, std::slice::from_ref(change)));
        }
        bytes.resize(16 << 10, 0);
        bytes
    };
    vec![
        ("00000000000000000020.snapshot", snapshot_file),
        ("00000000000000000011.log", log(10, 30)),
        ("00000000000000000031.log", log(30, 40)),
        ("reserve", vec![0; 4_096]),
    ]
}

async fn write(dir: &Path, files: &[(&'static str, Vec<u8>)]) {
    disk::make_dir_all(dir).await.expect("space");
    for (name, bytes) in files {
        let written = disk::replace_file(&dir.join(name), bytes.clone()).await;
        written.expect("space");
    }
}

/// The header that builds before the journal wrote.
#[test]
fn the_header_is_as_it_was_released() {
    // Proves that the writer of these tests writes the same bytes as those builds.
    let bytes = header(LOG_MAGIC, MetadataIndex(7));
    let golden =
        b"SBUSMLOG\x01\0\0\0\x2b\xb2\x28\x23\x07\0\0\0\0\0\0\0\0\0\x04\0\x0c\0\0\0test-cluster";
    assert_eq!(&bytes[..golden.len()], golden);
}

/// Reads a directory with these files.
fn read(files: Vec<(&'static str, Vec<u8>)>) -> Result<Image, String> {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_owned();
    let read = run_alone(async move {
        write(&dir, &files).await;
        let old = OldLog::find(&dir).expect("listed").expect("it is there");
        old.read().await
    });
    let read = read.expect("an executor");
    read.map(|(_, image)| image)
        .map_err(|error| error.to_string())
}

#[test]
fn an_old_log_is_read_to_its_torn_end_and_damage_is_refused() {
    // Proves that each kind of damage is reported, and that an incomplete last frame is ignored.
    let whole = read(files()).expect("it is sound");
    assert_eq!(format!("{whole:?}"), format!("{:?}", image_of(40).0));
    let changed = |file: usize, change: &dyn Fn(&mut Vec<u8>)| {
        let mut files = files();
        change(&mut files[file].1);
        read(files)
    };
    let last_byte = |bytes: &[u8]| bytes.iter().rposition(|byte| *byte != 0).unwrap();
    let torn = changed(2, &|bytes| {
        let last = last_byte(bytes);
        bytes[last] = 0;
    });
    assert_eq!(torn.expect("it was never acknowledged").topic_count(), 39);
    for (file, at, flip, said) in [
        (2, HEADER_BYTES + 20, 1, "at byte 512: a frame is damaged"),
        (
            0,
            HEADER_BYTES + 20,
            1,
            "at byte 512: a frame of the snapshot",
        ),
        (1, 0, 1, "it does not begin as a metadata file"),
        (
            1,
            8,
            2,
            "its format version is 3; start the version that wrote it",
        ),
        (1, 17, 1, "the header's checksum is wrong"),
    ] {
        let refused = changed(file, &|bytes| bytes[at] ^= flip).expect_err(said);
        assert!(refused.contains(said), "{refused}");
    }
    for missing in [0, 1] {
        let mut files = files();
        files.remove(missing);
        let refused = read(files).expect_err("a gap");
        assert!(refused.contains("deltas are missing"), "{refused}");
    }
}

#[test]
fn no_bytes_are_too_much_for_the_decoder() {
    // Proves that reading mutated files, with correct or wrong checksums, never panics.
    let [(_, snapshot), (_, log), ..] = &files()[..] else {
        panic!("there are more")
    };
    let try_it = |bytes: &[u8]| {
        for (magic, index) in [(SNAPSHOT_MAGIC, 20), (LOG_MAGIC, 11)] {
            let bytes = Buf::from(bytes.to_vec());
            let file = OldFile::parse(PathBuf::new(), magic, MetadataIndex(index), bytes);
            if let Ok(file) = file {
                let _ = file.restore_snapshot(&mut file.initial_image());
                let mut image = image_of(10).0;
                let _ = file.replay(&mut image);
            }
        }
    };
    let end = log.iter().rposition(|byte| *byte != 0).unwrap();
    let samples = [snapshot.clone(), log[..end + 64].to_vec()];
    mutated(&samples, |bytes| {
        try_it(bytes);
        if bytes.len() >= HEADER_BYTES {
            seal_header(bytes);
            try_it(bytes);
        }
    });
}

/// Converts an old log while the process is killed several times. Returns whether it was once
/// killed while both logs existed.
async fn convert(world: World) -> bool {
    let host = world.add_host(IpAddr::from([10, 0, 0, 1]));
    let disk = world.disk(host);
    world.boot(host);
    let made = world.spawn_on(host, async { write(Path::new(DIR), &files()).await });
    made.await;
    let open = async || {
        let opened = MetadataLog::open(Path::new(DIR), &identity(), 64 << 10).await;
        let image = opened.expect("it opens").image;
        assert_eq!(format!("{image:?}"), format!("{:?}", image_of(40).0));
    };
    let names = || -> Vec<String> {
        let files = disk.files().into_iter();
        let name = |path: PathBuf| path.file_name().unwrap().to_string_lossy().into_owned();
        files.map(|(path, _)| name(path)).collect()
    };
    let is_old = |name: &String| name.starts_with("0000") || name == "reserve";
    let mut between = false;
    for _ in 0..4 {
        let _opening = world.spawn_on(host, open());
        sleep(Duration::from_micros(
            world.below(RandomStream::Faults, 4_000),
        ))
        .await;
        let power = world.below(RandomStream::Faults, 2) == 0;
        world.kill(host, if power { Kill::Power } else { Kill::Process });
        let names = names();
        between |= names.iter().any(is_old) && names.iter().any(|name| name == "SNAPSHOT");
        world.boot(host);
    }
    world.spawn_on(host, open()).await;
    assert!(!names().iter().any(is_old), "{:?}", names());
    between
}

#[test]
fn a_conversion_may_be_cut_short_at_any_moment() {
    // Proves that a directory opens with all its topics after a start that was killed or lost power
    // at any moment, and that no file of the old log remains.
    let cut_between = Rc::new(Cell::new(0));
    for seed in 0..200 {
        let seen = Rc::clone(&cut_between);
        let report = sim::run(Simulation::new(seed), |world| async move {
            seen.set(seen.get() + u32::from(convert(world).await));
        });
        assert_eq!(report.result, Ok(()), "seed {seed}: {:#?}", report.notes);
    }
    assert!(cut_between.get() > 10, "{cut_between:?}");
}
