//! A real file system loses what was not synced, while log files become tables.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use streambus_client::blocking::{Acks, Client};
use streambus_client::partition::TopicPartition;
use streambus_harness::process::eventually;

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
                .end_offset(&to, streambus_client::consumer::Isolation::ReadUncommitted)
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
