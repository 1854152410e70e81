//! `topic replay` and `perf capture`.

mod ranges;
mod targets;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use streambus_client::blocking::ConfigResource;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::http::Http;
use streambus_harness::site::Site;
use streambus_proto::records::{Header, NewRecord};

use crate::PROGRAM;
use crate::cli::{CommandOutput, RunningCommand, client, good, run};
use crate::process::{Broker, eventually, signal};

fn an_hour_ago() -> i64 {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    i64::try_from(now.as_millis()).unwrap() - 3_600_000
}

struct Market {
    broker: Broker,
    _site: Site,
    open_ms: i64,
}

impl Market {
    fn new() -> Market {
        Market::on(Site::without_services(), "")
    }

    fn with_services() -> Market {
        Market::on(Site::new(PROGRAM), "")
    }

    fn http(&self) -> Http {
        Http::to("http", &self.broker)
    }

    fn on(site: Site, settings: &str) -> Market {
        Market {
            broker: site.start(0, settings),
            _site: site,
            open_ms: an_hour_ago(),
        }
    }

    fn address(&self) -> SocketAddr {
        self.broker.core
    }

    #[track_caller]
    fn good(&self, line: &str) -> CommandOutput {
        good(self.address(), &line.split(' ').collect::<Vec<_>>(), b"")
    }

    #[track_caller]
    fn refuses(&self, line: &str, words: &str) {
        let ran = run(self.address(), &line.split(' ').collect::<Vec<_>>(), b"");
        assert!(
            ran.code == Some(1) && ran.errors.contains(words),
            "{line}: {ran:?}"
        );
    }

    fn begin(&self, line: &str) -> RunningCommand {
        RunningCommand::start(self.address(), &line.split(' ').collect::<Vec<_>>())
    }

    /// Writes a record for each partition, time after the open, and value. `-` is a tombstone.
    fn write(&self, topic: &str, records: &[(i32, i64, &str)]) {
        let mut client = client(self.address());
        let mut producer = client.producer(ProducerConfig::default());
        for (partition, ms, value) in records {
            let reversed = (1_000 - ms).max(0).to_string();
            let record = NewRecord {
                timestamp: self.open_ms + ms,
                key: Some(&value.as_bytes()[..1]),
                value: (*value != "-").then_some(value.as_bytes()),
                headers: &[Header {
                    key: b"ns",
                    value: Some(reversed.as_bytes()),
                }],
            };
            let partition = TopicPartition::new(topic, *partition);
            producer.append(&partition, &record).unwrap();
        }
        producer.flush().unwrap();
    }

    /// The records by partition and offset, without the topic's name.
    fn records(&self, topic: &str) -> Vec<Value> {
        let lines = self.good(&format!("topic consume {topic} -f json")).out;
        let mut all: Vec<Value> = lines.lines().map(|it| it.parse().unwrap()).collect();
        all.sort_by_key(|it| (it["partition"].as_i64(), it["offset"].as_i64()));
        for record in &mut all {
            record["topic"] = Value::Null;
        }
        all
    }

    fn await_record(&self, topic: &str) {
        eventually("the replay has begun", || {
            !run(
                self.address(),
                &["topic", "consume", topic, "-f", "%o"],
                b"",
            )
            .out
            .is_empty()
        });
    }

    /// One record, and after a pause more than a replay reads ahead.
    fn with_a_pause_and_a_bulk() -> Market {
        let market = Market::new();
        market.good("topic create t -p 1");
        let value = "v".repeat(900_000);
        let records: Vec<_> = (0..60).map(|it| (0, 8_000 * it.min(1), &*value)).collect();
        market.write("t", &records);
        market
    }

    /// Two topics, with a tie, a time that goes back, and an empty partition.
    fn with_trades_and_quotes() -> Market {
        let market = Market::new();
        market.good("topic create trades -p 3");
        market.good("topic create quotes -p 1");
        let trades = [(2, 0, "a"), (0, 300, "c"), (0, 100, "d"), (2, 600, "-")];
        market.write("trades", &trades);
        market.write("quotes", &[(0, 300, "b"), (0, 400, "e")]);
        market
    }
}

#[test]
fn a_replay_keeps_records_partitions_and_gaps() {
    let market = Market::with_trades_and_quotes();
    let began = Instant::now();
    let ran = market.good("topic replay trades quotes --prefix slow. --speed 0.5 --format json");
    assert!(began.elapsed() >= Duration::from_millis(1_200));
    let report: Value = ran.out.parse().unwrap();
    assert_eq!(report["records"], 6);
    assert!(report["sent_late_ms"]["p99"].is_f64(), "{report}");
    let copies = market.records("slow.trades");
    let start_ms = copies[2]["timestamp"].as_i64().unwrap();
    assert!(start_ms > market.open_ms + 3_000_000);
    let mut expected = market.records("trades");
    for record in &mut expected {
        let ms = record["timestamp"].as_i64().unwrap() - market.open_ms;
        record["timestamp"] = json!(start_ms + 2 * ms);
    }
    assert_eq!(copies, expected);

    let other = Market::new();
    let target = other.address();
    market.good(&format!(
        "topic replay trades --target {target} --timestamps keep --speed max"
    ));
    assert_eq!(other.records("trades"), market.records("trades"));
}

#[test]
fn one_partition_shows_the_merged_order_of_committed_records() {
    let market = Market::with_trades_and_quotes();
    let mut client = client(market.address());
    let quotes = TopicPartition::new("quotes", 0);
    let timeout = Duration::from_mins(5);
    let mut writer = client
        .transactional_producer("x", timeout, ProducerConfig::default())
        .unwrap();
    for is_open in [false, true] {
        writer.begin().unwrap();
        writer.send(&quotes, Some(b"x"), b"undone").unwrap();
        writer.flush().unwrap();
        if !is_open {
            writer.abort().unwrap();
        }
    }
    let from = format!("--from timestamp:{}", market.open_ms + 1);
    let until = format!("--until timestamp:{}", market.open_ms + 400);
    for (topic, flags, keys) in [
        ("all", "--speed max".to_owned(), "abcde-"),
        ("cut", "--speed 0.001 --gap-max 1ms".to_owned(), "abcde-"),
        ("part", format!("{from} {until}"), "bcd"),
        (
            "own",
            "--time-header ns --time-unit ns".to_owned(),
            "becda-",
        ),
    ] {
        let ran = market.good(&format!(
            "topic replay trades quotes --into {topic} {flags}"
        ));
        let note = "an open transaction holds back quotes-0 from offset 4";
        assert_eq!(ran.errors.contains(note), topic != "part", "{ran:?}");
        assert_eq!(
            market.good(&format!("topic consume {topic} -f %k")).out,
            keys
        );
    }
    market.refuses(
        "topic replay quotes --into held --until 1000",
        "try again when it has ended",
    );
}

#[test]
fn a_replay_that_cannot_work_writes_nothing() {
    let market = Market::with_trades_and_quotes();
    market.write("quotes", &[(0, 3_000_400, &"f".repeat(2_000))]);
    market.good("topic create few.trades -p 2");
    market.good("topic create small.quotes --set max.message.bytes=1000");
    market.good("topic trim trades -p 0 --before 1 --yes");
    let topics = market.good("topic list").out;
    for (flags, words) in [
        ("", "needs a target"),
        (" --into quotes", "the target quotes is a source too"),
        (" --prefix few.", "few.trades has fewer partitions"),
        (
            " --prefix small.",
            "raise max.message.bytes of small.quotes",
        ),
        (" --prefix a. --time-header x", "has no header x"),
        (" --prefix a. --from 0", "0 to 0 of trades-0 are deleted"),
        (" --prefix a. --from end", "there is no committed record"),
    ] {
        market.refuses(&format!("topic replay quotes trades{flags}"), words);
    }
    let said = market
        .good("topic replay quotes --prefix a. --dry-run")
        .errors;
    assert!(said.contains("pauses for 50m before offset 2"), "{said}");
    assert_eq!(market.good("topic list").out, topics);
}

#[test]
fn a_frozen_target_loses_no_record_and_shows_in_the_report() {
    let source = Market::new();
    let target = Market::new();
    source.good("topic create t -p 2");
    let values: Vec<_> = (0..400).map(|number| number.to_string()).collect();
    let records = (0..).zip(&values);
    let records = records.map(|(number, value)| (number % 2, i64::from(number) * 10, &**value));
    source.write("t", &records.collect::<Vec<_>>());
    let line = format!(
        "topic replay t --timestamps keep --target {}",
        target.address()
    );
    let replay = source.begin(&format!("{line} --format json"));
    target.await_record("t");
    signal(target.broker.id(), "STOP");
    // The freeze is the fault under test, so it lasts for a fixed time.
    std::thread::sleep(Duration::from_secs(1));
    signal(target.broker.id(), "CONT");
    let report: Value = replay.end_by_itself().out.parse().unwrap();
    assert_eq!(target.records("t"), source.records("t"));
    let late_ms = report["stored_late_ms"]["max"].as_f64().unwrap();
    assert!(late_ms > 900.0, "{report}");

    let replay = source.begin(&format!("{line} --prefix cut. --speed 0.01"));
    target.await_record("cut.t");
    replay.interrupt();
    let ran = replay.end_by_itself();
    let stored = target.records("cut.t").len();
    let words = format!("after {stored} of 400 records: it was interrupted");
    assert!(
        ran.code == Some(1) && ran.errors.contains(&words),
        "{ran:?}"
    );
}

#[test]
fn a_replay_ends_at_ctrl_c_or_its_timeout_while_the_source_is_frozen() {
    let source = Market::with_a_pause_and_a_bulk();
    let target = Market::new();
    let line = format!("topic replay t --target {}", target.address());
    let patient = source.begin(&format!("{line} --into a --timeout 1h"));
    let hasty = source.begin(&format!("{line} --into b --timeout 5"));
    target.await_record("a");
    target.await_record("b");
    signal(source.broker.id(), "STOP");
    let timed_out = hasty.end_by_itself();
    patient.interrupt();
    let interrupted = patient.end_by_itself();
    signal(source.broker.id(), "CONT");
    for (ran, words) in [
        (timed_out, "has not arrived for 5 s"),
        (interrupted, "of 60 records: it was interrupted"),
    ] {
        assert!(ran.code == Some(1) && ran.errors.contains(words), "{ran:?}");
    }
}

#[test]
fn a_target_that_is_created_again_fails_the_replay() {
    let market = Market::new();
    market.good("topic create t -p 1");
    market.write("t", &[(0, 0, "a"), (0, 5_000, "b")]);
    let replay = market.begin("topic replay t --into copy");
    market.await_record("copy");
    signal(replay.id(), "STOP");
    market.good("topic delete copy --yes");
    market.good("topic create copy -p 1");
    signal(replay.id(), "CONT");
    let ran = replay.end_by_itself();
    assert_eq!(ran.code, Some(1), "{ran:?}");
}

#[test]
fn a_replay_that_retention_overtakes_names_the_offsets() {
    let market = Market::with_a_pause_and_a_bulk();
    let replay = market.begin("topic replay t --prefix a.");
    market.await_record("a.t");
    signal(replay.id(), "STOP");
    market.good("topic trim t --before 59 --yes");
    signal(replay.id(), "CONT");
    let ran = replay.end_by_itself();
    let words = "to 58 of t-0 are deleted";
    assert!(ran.code == Some(1) && ran.errors.contains(words), "{ran:?}");
}

#[test]
fn a_capture_has_no_payloads_and_runs_on_a_broker() {
    let market = Market::new();
    market.good("topic create secret -p 3");
    let records = [
        (2, 0, "lamp"),
        (0, 30, "-"),
        (2, 70, "lost and found again"),
    ];
    market.write("secret", &records);
    let shape = market.good("perf capture secret").out;
    let lines: Vec<_> = shape.lines().filter(|it| !it.starts_with('#')).collect();
    let expected = "streambus-shape 1, partitions 3, 0 2 0 1 4 6, 30000000 0 1 1 -1 5, \
        40000000 2 0 1 20 5, end 3 none 100";
    assert_eq!(lines.join(", "), expected);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, shape).unwrap();
    let path = file.path().display();
    let line = format!("perf run --shape {path} --duration 1s --no-probe --format json");
    let report: Value = market.good(&line).out.parse().unwrap();
    assert!(report["runs"][0]["verified_records"].as_u64() >= Some(3));
}
