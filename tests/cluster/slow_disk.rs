//! A disk that has become slow: only who waits for it waits.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Acks, Client, ClientConfig};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_harness::benchmark;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use crate::process::{Broker, eventually};
use crate::volume::{Volume, or_skip};

const BYTES_PER_SECOND: u64 = 1 << 20;
const BATCHES: usize = 12;
const VALUE_BYTES: usize = 256 << 10;
/// Answers that need no disk come within this.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// A control group that slows the writes of a process to one device. Dropped, it lets them go.
struct Throttle {
    group: PathBuf,
    numbers: String,
}

impl Throttle {
    fn on(process: u32, numbers: String) -> Result<Throttle, String> {
        let group = PathBuf::from(format!("/sys/fs/cgroup/blkio/streambus-test-{process}"));
        fs::create_dir(&group).map_err(|error| format!("{}: {error}", group.display()))?;
        let throttle = Throttle { group, numbers };
        throttle.set("blkio.throttle.write_bps_device", BYTES_PER_SECOND)?;
        let procs = throttle.group.join("cgroup.procs");
        fs::write(&procs, process.to_string())
            .map_err(|error| format!("{}: {error}", procs.display()))?;
        Ok(throttle)
    }

    fn set(&self, file: &str, limit: u64) -> Result<(), String> {
        let path = self.group.join(file);
        fs::write(&path, format!("{} {limit}", self.numbers))
            .map_err(|error| format!("{}: {error}", path.display()))
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        // 0 means no limit. The group itself can only go once its process has.
        let _ = self.set("blkio.throttle.write_bps_device", 0);
        let _ = fs::remove_dir(&self.group);
    }
}

fn health(admin: SocketAddr) -> String {
    let mut stream = TcpStream::connect(admin).unwrap();
    stream
        .write_all(b"GET /health HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n")
        .unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

fn batch() -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(&NewRecord {
        value: Some(&vec![7; VALUE_BYTES]),
        ..NewRecord::default()
    });
    builder.build()
}

/// Produces the batches one after the other; returns how long it took.
fn produce(bootstrap: &str) -> Duration {
    let mut client = Client::connect(bootstrap, ClientConfig::default()).unwrap();
    client.wait_for_topic("slow").unwrap();
    let begun = Instant::now();
    for _ in 0..BATCHES {
        let to = TopicPartition::new("slow", 0);
        client.produce_batch(&to, &batch(), Acks::All).unwrap();
    }
    begun.elapsed()
}

#[test]
fn slow_disk_delays_its_producers_and_nobody_else() {
    // Proves that at 1 MiB/s batches are acknowledged late and none fails, while metadata and
    // health answer at once, no core counts as stalled, and all is fast again afterwards.
    let name = "slow_disk_delays_its_producers_and_nobody_else";
    let Some(volume) = or_skip(name, Volume::ext4(384 << 20)) else {
        return;
    };
    let broker = Broker::start(&volume.path(), &[]);
    let bootstrap = broker.core.to_string();
    let mut client = Client::connect(&bootstrap, ClientConfig::default()).unwrap();
    client.create_topic("slow", 1, 1).unwrap();
    produce(&bootstrap);
    let throttle = match Throttle::on(broker.id(), volume.device_numbers()) {
        Ok(throttle) => throttle,
        Err(reason) => {
            return streambus_harness::skips::skip(&format!(
                "{name}: no blkio control group here: {reason}"
            ));
        }
    };
    let producer = {
        let bootstrap = bootstrap.clone();
        thread::spawn(move || produce(&bootstrap))
    };
    let mut answers = 0;
    while !producer.is_finished() {
        let begun = Instant::now();
        client.metadata(None).unwrap();
        let text = health(broker.admin);
        benchmark::assert_below(begun.elapsed(), ANSWER_MAX);
        assert!(text.starts_with("HTTP/1.1 200"), "{text}");
        answers += 1;
    }
    let during = producer.join().unwrap();
    let at_least = Duration::from_secs((BATCHES * VALUE_BYTES) as u64 / BYTES_PER_SECOND / 2);
    assert!(during > at_least, "the disk was not slow: {during:?}");
    assert!(answers > 10, "{answers} answers in {during:?}");
    drop(throttle);
    benchmark::assert_below(produce(&bootstrap), during / 2);
    broker.kill();
}

/// Starts a broker that must wait for a file with this name, until `release` is called.
fn start_after(data: &Path, file: &str, release: impl FnOnce()) -> Broker {
    let logs = tempfile::tempdir().unwrap();
    let log = logs.path().join("log");
    thread::scope(|scope| {
        let starting = scope.spawn(|| Broker::start_logged(data, &[], &log));
        eventually("the broker says that it waits", || {
            assert!(
                !starting.is_finished(),
                "the broker did not wait for {file}"
            );
            let said = fs::read_to_string(&log).unwrap_or_default();
            said.contains("a write of an earlier process") && said.contains(file)
        });
        release();
        starting.join().unwrap()
    })
}

#[test]
fn a_start_waits_for_writers_of_lanes_and_metadata_but_not_of_other_files() {
    let data = tempfile::tempdir().unwrap();
    Broker::start(data.path(), &[]).kill();
    let _log = fs::File::create(data.path().join("broker.log")).unwrap();
    for folder in ["metadata", "lane-0"] {
        let entries = fs::read_dir(data.path().join(folder)).unwrap();
        let mut paths = entries.map(|entry| entry.unwrap().path());
        let path = paths.find(|path| path.is_file()).unwrap();
        let writer = fs::File::options().write(true).open(&path).unwrap();
        start_after(data.path(), path.to_str().unwrap(), || drop(writer)).kill();
    }
}

#[test]
fn a_commit_that_outlives_its_process_overwrites_nothing() {
    let name = "a_commit_that_outlives_its_process_overwrites_nothing";
    let Some(volume) = or_skip(name, Volume::ext4(384 << 20)) else {
        return;
    };
    let to = TopicPartition::new("slow", 0);
    let connect = |broker: &Broker| {
        let mut client =
            Client::connect(&broker.core.to_string(), ClientConfig::default()).unwrap();
        client.wait_for_topic("slow").unwrap();
        client
    };
    let mut killed = Broker::start(&volume.path(), &[]);
    let mut client = Client::connect(&killed.core.to_string(), ClientConfig::default()).unwrap();
    client.create_topic("slow", 1, 1).unwrap();
    client.wait_for_topic("slow").unwrap();
    client.produce_batch(&to, &batch(), Acks::All).unwrap();
    // Otherwise the killed process writes this file at its end, and the next one waits for that.
    let lock = fs::File::open(volume.path().join("lock")).unwrap();
    lock.sync_all().unwrap();
    // A log that is still being filled with zeros would keep a thread, and so the process.
    let mut last = (String::new(), Instant::now());
    let counters = format!("/sys/dev/block/{}/stat", volume.device_numbers());
    eventually("the disk is idle", || {
        let counted = fs::read_to_string(&counters).unwrap();
        if counted != last.0 {
            last = (counted, Instant::now());
        }
        last.1.elapsed() > Duration::from_secs(1)
    });
    let throttle = match Throttle::on(killed.id(), volume.device_numbers()) {
        Ok(throttle) => throttle,
        Err(reason) => {
            return streambus_harness::skips::skip(&format!("no blkio control group: {reason}"));
        }
    };
    throttle
        .set("blkio.throttle.write_bps_device", 1_000)
        .unwrap();
    client
        .as_async()
        .set_request_timeout(Duration::from_secs(2));
    let held = client.with_patience(Duration::ZERO, |client| {
        client.produce_batch(&to, &batch(), Acks::All)
    });
    assert!(held.is_err(), "the disk did not hold the commit");
    crate::process::signal(killed.id(), "KILL");
    let threads = format!("/proc/{}/task", killed.id());
    let deadline = Instant::now() + Duration::from_secs(10);
    while fs::read_dir(&threads).unwrap().count() > 1 {
        if Instant::now() > deadline {
            return streambus_harness::skips::skip(
                "here a thread waits for the write, and keeps the lock",
            );
        }
        thread::sleep(Duration::from_millis(10));
    }
    killed.ended();

    let next = start_after(&volume.path(), "wal-", || drop(throttle));
    produce(&next.core.to_string());
    let end = |broker: &Broker| {
        connect(broker)
            .end_offset(&to, Isolation::ReadUncommitted)
            .unwrap()
    };
    let acknowledged = end(&next);
    next.kill();
    assert_eq!(end(&Broker::start(&volume.path(), &[])), acknowledged);
}
