//! A real file system loses what was not synced, while log files become tables, and while a topic
//! acknowledges from its crash buffer.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use streambus_client::blocking::{Acks, Client};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_harness::http::Http;
use streambus_harness::process::eventually;
use streambus_harness::site::Site;
use tempfile::TempDir;

use crate::PROGRAM;
use crate::full_disk::{batch, connect, read_all};
use crate::process::Broker;
use crate::volume::{Volume, or_skip};

const SETTINGS: [(&str, &str); 4] = [
    ("STREAMBUS_NODE__CORES", "1"),
    ("STREAMBUS_STORAGE__WAL_FILE_BYTES", "4194304"),
    ("STREAMBUS_STORAGE__MEMTABLE_BYTES", "4194304"),
    ("STREAMBUS_STORAGE__WRITE_ONCE_COMMIT_BYTES_MIN", "65536"),
];

/// Produces from `acknowledged` on, and counts it up, until the broker is gone. The number of
/// batches has a bound, so that a late failure does not find a full disk.
fn produce_until_the_end(mut client: Client, to: &TopicPartition, acknowledged: &AtomicU64) {
    for _ in 0..200 {
        let next = batch(acknowledged.load(SeqCst));
        if let Err(error) = client.produce_batch(to, &next, Acks::All) {
            return println!("the producer ends: {error}");
        }
        acknowledged.fetch_add(1, SeqCst);
    }
}

#[test]
fn adopted_files_survive_power_failures_of_ext4_and_xfs() {
    for make in [Volume::ext4, Volume::xfs] {
        let volume = make(512 << 20).and_then(|made| made.lose_power(|| ()).map(|()| made));
        let Some(volume) = or_skip("adopted_files_survive_power_failures", volume) else {
            return;
        };
        let to = TopicPartition::new("bulk", 0);
        let acknowledged = AtomicU64::new(0);
        let mut broker = Broker::start(&volume.path(), &SETTINGS);
        connect(&broker).create_topic("bulk", 1, 1).unwrap();
        eventually("the lane has a manifest of version 5", || {
            std::fs::read(volume.path().join("lane-0/MANIFEST")).unwrap()[4] == 5
        });
        // A file takes 15 batches, so the failures meet different steps of an adoption.
        for batches in [45, 30, 31, 32, 38] {
            let mut client = connect(&broker);
            let goal = acknowledged.load(SeqCst) + batches;
            client.wait_for_topic("bulk").unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| produce_until_the_end(client, &to, &acknowledged));
                eventually("batches are taken", || acknowledged.load(SeqCst) >= goal);
                volume.lose_power(|| drop(broker)).unwrap();
            });
            broker = Broker::start(&volume.path(), &SETTINGS);
            let mut client = connect(&broker);
            let end = client
                .end_offset(&to, Isolation::ReadUncommitted)
                .unwrap()
                .0
                .unsigned_abs();
            assert!(end >= acknowledged.swap(end, SeqCst));
            read_all(&mut client, &to, end);
        }
        broker.stop();
        let files = std::fs::read_dir(volume.path().join("lane-0")).unwrap();
        let adopted = files.map(|file| file.unwrap().path()).filter(|path| {
            path.extension().is_some_and(|it| it == "tbl")
                && std::fs::read(path).unwrap().starts_with(b"SBWF")
        });
        assert!(adopted.count() >= 3);
    }
}

/// A folder for the crash buffers of one test.
fn tmpfs() -> TempDir {
    tempfile::tempdir_in("/dev/shm").unwrap()
}

fn with_buffers_in(tmpfs: &Path) -> [(&str, &str); 2] {
    let folder = (
        "STREAMBUS_STORAGE__CRASH_BUFFER_DIR",
        tmpfs.to_str().unwrap(),
    );
    [SETTINGS[0], folder]
}

fn start_with_buffers_in(tmpfs: &Path, data: &Path) -> Broker {
    Broker::start(data, &with_buffers_in(tmpfs))
}

fn buffers_in(tmpfs: &Path) -> usize {
    fs::read_dir(tmpfs).unwrap().count()
}

/// Runs a command that must succeed, and returns its output.
fn say(broker: &Broker, line: &str) -> String {
    let mut command = Command::new(PROGRAM);
    command.args(line.split(' '));
    let output = command
        .args(["-b", &broker.core.to_string()])
        .output()
        .unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Creates the topic `ticks`, and returns its partition.
fn create_local_topic(broker: &Broker) -> TopicPartition {
    say(broker, "topic create ticks -p 1 --set write.caching=local");
    TopicPartition::new("ticks", 0)
}

/// Waits until the node has the marks of the topic and of its buffer, and makes them durable.
fn await_marks(data: &Path) {
    let folder = data.join("caching");
    eventually("the topic caches", || {
        fs::read_dir(&folder).is_ok_and(|marks| marks.count() == 2)
    });
    fs::File::open(folder).unwrap().sync_all().unwrap();
}

/// The end of the partition, and its leader epoch.
fn end_and_leader_epoch(client: &mut Client, to: &TopicPartition) -> (u64, i32) {
    client.wait_for_topic(&to.topic).unwrap();
    let end = client.end_offset(to, Isolation::ReadUncommitted).unwrap();
    let topic = client.router().topic(&to.topic).unwrap();
    (end.0.unsigned_abs(), topic.partitions[&0].leader_epoch.0)
}

#[test]
fn a_crash_buffer_has_what_the_disk_lacks_and_its_loss_begins_a_leader_epoch() {
    let volume = Volume::ext4(1 << 30).and_then(|made| made.lose_power(|| ()).map(|()| made));
    let Some(volume) = or_skip("a_crash_buffer_has_what_the_disk_lacks", volume) else {
        return;
    };
    let data = volume.path();
    let tmpfs = tmpfs();
    let mut broker = start_with_buffers_in(tmpfs.path(), &data);
    let to = create_local_topic(&broker);
    let acknowledged = AtomicU64::new(0);
    // The disk drops each commit from its failure on. That leaves a batch only in the buffer.
    for loses_the_buffer in [false, false, false, true] {
        await_marks(&data);
        let mut client = connect(&broker);
        client.wait_for_topic("ticks").unwrap();
        let goal = acknowledged.load(SeqCst) + 10;
        std::thread::scope(|scope| {
            scope.spawn(|| produce_until_the_end(client, &to, &acknowledged));
            eventually("batches are taken", || acknowledged.load(SeqCst) >= goal);
            volume.lose_power(|| drop(broker)).unwrap();
        });
        if loses_the_buffer {
            for file in fs::read_dir(tmpfs.path()).unwrap() {
                fs::remove_file(file.unwrap().path()).unwrap();
            }
        }
        broker = start_with_buffers_in(tmpfs.path(), &data);
        let mut client = connect(&broker);
        let (end, leader_epoch) = end_and_leader_epoch(&mut client, &to);
        assert_eq!(leader_epoch, i32::from(loses_the_buffer));
        assert!(end >= acknowledged.swap(end, SeqCst) || loses_the_buffer);
        read_all(&mut client, &to, end);
    }
    broker.stop();
    assert_eq!(buffers_in(tmpfs.path()), 0);
}

#[test]
fn a_crash_buffer_survives_kills_and_goes_with_its_data_directory() {
    let data = tempfile::tempdir().unwrap();
    let tmpfs = tmpfs();
    let mut broker = start_with_buffers_in(tmpfs.path(), data.path());
    assert_eq!(buffers_in(tmpfs.path()), 0);
    let to = create_local_topic(&broker);
    let acknowledged = AtomicU64::new(0);
    for _ in 0..3 {
        await_marks(data.path());
        assert_eq!(buffers_in(tmpfs.path()), 1);
        let mut client = connect(&broker);
        client.wait_for_topic("ticks").unwrap();
        let goal = acknowledged.load(SeqCst) + 10;
        std::thread::scope(|scope| {
            scope.spawn(|| produce_until_the_end(client, &to, &acknowledged));
            eventually("batches are taken", || acknowledged.load(SeqCst) >= goal);
            broker.kill();
        });
        broker = start_with_buffers_in(tmpfs.path(), data.path());
        let mut client = connect(&broker);
        let (end, leader_epoch) = end_and_leader_epoch(&mut client, &to);
        assert!(leader_epoch == 0 && end >= acknowledged.swap(end, SeqCst));
        read_all(&mut client, &to, end);
    }
    await_marks(data.path());
    broker.kill();
    // Another node leaves the buffer alone while its data directory exists.
    let other = tempfile::tempdir().unwrap();
    start_with_buffers_in(tmpfs.path(), other.path()).stop();
    assert_eq!(buffers_in(tmpfs.path()), 1);
    drop(data);
    let logs = tempfile::tempdir().unwrap();
    let log = logs.path().join("log");
    Broker::start_logged(other.path(), &with_buffers_in(tmpfs.path()), &log).stop();
    assert_eq!(buffers_in(tmpfs.path()), 0);
    assert!(
        fs::read_to_string(log)
            .unwrap()
            .contains("deleted a crash buffer")
    );
}

#[test]
fn a_node_without_a_crash_buffer_syncs_and_says_so() {
    let site = Site::new(PROGRAM);
    let tmpfs = tmpfs();
    let folder = tmpfs.path().join("later");
    let settings = format!("node.cores=1 storage.crash_buffer_dir={}", folder.display());
    let broker = site.start(0, &settings);
    let to = create_local_topic(&broker);
    let described = || say(&broker, "topic describe ticks");
    eventually("the node says it", || {
        described().contains("on 1 of 1 replicas")
    });
    assert!(described().contains("storage.crash_buffer_dir"));
    let topic = Http::to("http", &broker).get("/topics/ticks");
    assert!(described().contains(topic["write_caching_note"].as_str().unwrap()));
    let mut client = connect(&broker);
    client.produce_batch(&to, &batch(0), Acks::All).unwrap();
    fs::create_dir(&folder).unwrap();
    eventually("the node has a buffer", || {
        !described().contains("no effect")
    });
    say(&broker, "topic alter ticks --set write.caching=false");
    eventually("the buffer is freed", || buffers_in(&folder) == 0);
}
