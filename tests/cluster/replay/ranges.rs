//! Each reader of a range of time gets exactly its records, or fails.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use streambus_harness::http::column;

use super::*;
use crate::cli::command;

const MINUTE_MS: i64 = 60_000;
const DAY_MINUTES: i64 = 24 * 60;

/// The capital letters of an output, in the order of the alphabet.
fn sorted(output: &str) -> String {
    let mut capitals: Vec<_> = output.chars().filter(char::is_ascii_uppercase).collect();
    capitals.sort_unstable();
    capitals.into_iter().collect()
}

impl Market {
    /// The flags for the minutes after the open.
    fn minutes(&self, from: i64, until: i64) -> String {
        let [from, until] = [from, until].map(|minute| self.open_ms + minute * MINUTE_MS);
        format!("--from timestamp:{from} --until timestamp:{until}")
    }

    fn sql(&self, text: &str, flags: &str) -> CommandOutput {
        let mut words = vec!["sql", text, "--format", "json"];
        words.extend(flags.split(' '));
        run(self.address(), &words, b"")
    }

    /// The capital letters are two days old. All but `A` follow 1,200 records of today.
    fn with_a_day_loaded_late() -> Market {
        let market = Market::new();
        market.good("topic create t -p 2");
        let old_ms = -2 * DAY_MINUTES * MINUTE_MS;
        let mut ticks = vec![(0, old_ms, r#"{"v":"A"}"#)];
        for (partition, value) in [
            (0, r#"{"v":"B"}"#),
            (0, r#"{"v":"C"}"#),
            (1, r#"{"v":"D"}"#),
        ] {
            ticks.extend([(partition, 0, r#"{"v":"x"}"#)].repeat(1_200));
            ticks.push((partition, old_ms + 1, value));
        }
        market.write("t", &ticks);
        market
    }

    /// The capital letters are in the first five minutes. `s` is stamped ahead, and `D` is late.
    fn with_stray_ticks() -> Market {
        let market = Market::with_services();
        market.good("topic create t -p 1");
        let ticks = [
            (-2, "a"),
            (6, "s"),
            (-1, "b"),
            (0, "A"),
            (-1, "c"),
            (1, "B"),
            (100, "t"),
            (4, "C"),
            (5, "d"),
            (9, "e"),
            (3, "D"),
            (10, "f"),
        ];
        market.write("t", &ticks.map(|(at, value)| (0, at * MINUTE_MS, value)));
        market
    }
}

#[test]
fn stray_timestamps_neither_end_a_range_nor_enter_it() {
    let market = Market::with_stray_ticks();
    let range = market.minutes(0, 5);
    let read = |line: &str| market.good(&format!("topic consume {line} -f %v")).out;
    assert_eq!(read(&format!("t {range}")), "ABCD");
    market.good(&format!("topic replay t {range} --into copy --speed max"));
    assert_eq!(read("copy"), "ABCD");
    let shape = market.good(&format!("perf capture t {range}")).out;
    assert!(shape.ends_with("end 4 none 100\n"), "{shape}");
    let open = format!("timestamp:{}", market.open_ms);
    assert_eq!(read(&format!("t --from {open} -n 3")), "sAB");

    // A group skips no record between two that it prints.
    assert_eq!(read(&format!("t {range} -g g")), "sbAcBtCdeD");
    assert_eq!(read("t -g g"), "f");

    // The cursor alone remembers the time.
    let http = market.http();
    let until_ms = market.open_ms + 5 * MINUTE_MS;
    let path = format!("/topics/t/records?before_ms={until_ms}");
    let first = http.get(&format!("{path}&from={open}&limit=1"));
    let cursor = first["cursor"].as_str().unwrap();
    let rest = http.get(&format!("{path}&cursor={cursor}"));
    assert_eq!(column(&first, "value"), json!(["A"]));
    assert_eq!(column(&rest, "value"), json!(["B", "C", "D"]));
}

#[test]
fn a_record_that_came_a_day_late_is_in_its_range() {
    let market = Market::with_a_day_loaded_late();
    let range = market.minutes(-2 * DAY_MINUTES, -DAY_MINUTES);
    let read = |line: &str| sorted(&market.good(&format!("topic consume {line} -f %v")).out);
    assert_eq!(read(&format!("t {range}")), "ABCD");
    market.good("topic create v --set view.of=t --set view.key.prefixes={");
    assert_eq!(read(&format!("v {range}")), "ABCD");
    market.good(&format!("topic replay t {range} --into copy --speed max"));
    assert_eq!(read("copy"), "ABCD");
    let captured = market.good(&format!("perf capture t {range}")).errors;
    assert!(captured.contains("captured 4 records"), "{captured}");
    assert_eq!(sorted(&market.sql("SELECT v FROM t", &range).out), "ABCD");
    let counted = market.sql("SELECT count(*) AS n FROM t", &range);
    assert_eq!(counted.out, "{\"n\":4}\n", "{counted:?}");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("day.parquet");
    let export = format!("sql --format parquet -o {} {range}", file.display());
    let exported = market.good(&format!("{export} SELECT\tv\tFROM\tt")).errors;
    assert!(exported.contains("4 rows from 4 records"), "{exported}");
    // A group would also consume the newer records, so it needs a margin until it has passed them.
    let in_group = format!("t {range} -g g");
    market.refuses(&format!("topic consume {in_group}"), "at offset 2402");
    assert_eq!(read(&format!("{in_group} --margin 2d")), "ABCD");
    assert_eq!(read(&in_group), "");

    // Only the user's choice reads less.
    assert_eq!(read(&format!("t {range} --margin 1h")), "A");
    assert_eq!(read(&format!("t {range} --margin 2d")), "ABCD");
    // The search adds no record from before an offset.
    let until = format!("timestamp:{}", market.open_ms - DAY_MINUTES * MINUTE_MS);
    assert_eq!(read(&format!("t -p 0 --from 1202 --until {until}")), "C");
}

#[test]
fn records_are_printed_before_the_search_meets_an_open_transaction() {
    let market = Market::new();
    market.good("topic create t -p 1");
    let ticks = [(0, 0, r#"{"v":"A"}"#), (0, 110 * MINUTE_MS, r#"{"v":"x"}"#)];
    market.write("t", &ticks);
    let mut client = client(market.address());
    let mut writer = client
        .transactional_producer("x", Duration::from_mins(5), ProducerConfig::default())
        .unwrap();
    writer.begin().unwrap();
    let partition = TopicPartition::new("t", 0);
    writer.send(&partition, None, br#"{"v":"B"}"#).unwrap();
    writer.flush().unwrap();
    let consume = |range: &str| {
        let line = format!("topic consume t {range}");
        run(market.address(), &line.split(' ').collect::<Vec<_>>(), b"")
    };
    let readers: [&dyn Fn(&str) -> CommandOutput; 2] =
        [&consume, &|range| market.sql("SELECT v FROM t", range)];
    // The open record is of minute 60.
    let range = market.minutes(0, 100);
    for read in readers {
        let ran = read(&market.minutes(0, 5));
        assert!(ran.code == Some(0) && sorted(&ran.out) == "A", "{ran:?}");
        let ran = read(&range);
        assert!(ran.code == Some(1) && sorted(&ran.out) == "A", "{ran:?}");
        assert!(ran.errors.contains("an open transaction"), "{ran:?}");
    }
    writer.commit().unwrap();
    for read in readers {
        eventually("the commit shows", || sorted(&read(&range).out) == "AB");
    }
}

#[test]
fn each_reader_refuses_the_same_flags_in_the_same_words() {
    let market = Market::new();
    for verb in [
        "topic consume t",
        "topic replay t --into copy",
        "perf capture t",
        "sql SELECT\t1",
    ] {
        market.refuses(
            &format!("{verb} --from 2026-12-18T10:30+0200 --until 2026-12-17"),
            "it ends at 2026-12-17, before its start at 2026-12-18T10:30+0200; swap the two",
        );
        let line = format!("{verb} --from -1h --until -2h");
        market.refuses(&line, "it ends at -2h, before its start at -1h");
        market.refuses(&format!("{verb} --margin 2h"), "does not end at a time");
    }
}

#[test]
fn a_range_whose_start_is_deleted_fails_unless_that_is_allowed() {
    let market = Market::with_services();
    let words = "its deleted offsets up to 1 may";
    let http = market.http();
    market.good("topic create t -p 1");
    let ticks = [(0, "a"), (1, "b"), (2, "c"), (3, "d")];
    market.write("t", &ticks.map(|(at, value)| (0, at * MINUTE_MS, value)));
    market.good("topic consume t -g old -n 3");
    let page = http.get("/topics/t/records?limit=1");
    market.good("topic trim t --before 2 --yes");
    let range = market.minutes(0, 5);
    let open = market.open_ms;
    for line in [
        format!("topic consume t {range}"),
        format!("topic consume t {range} -g new"),
        format!("topic consume t --from timestamp:{open} -n 1"),
        format!("topic replay t {range} --into copy --speed max"),
        format!("perf capture t {range}"),
    ] {
        market.refuses(&line, words);
        market.refuses(&line, "--allow-deleted");
        let said = market.good(&format!("{line} --allow-deleted")).errors;
        assert!(said.contains(words), "{line}: {said}");
    }
    let read = |line: &str| market.good(&format!("topic consume {line} -f %v")).out;
    assert_eq!(read("copy"), "cd");
    assert_eq!(read(&format!("t {range} -g old")), "d");
    for verb in ["topic consume", "perf capture"] {
        market.refuses(&format!("{verb} t --from 1"), "1 to 1 of t-0 are deleted");
    }
    let seek = format!("group seek old --to timestamp:{open}");
    assert!(market.good(&seek).errors.contains(words));

    let cursor = format!("cursor={}", page["cursor"].as_str().unwrap());
    for start in [&format!("from=timestamp:{open}"), "from=0", &cursor] {
        let path = format!("/topics/t/records?{start}");
        let refusal = http.bare(409, &format!("GET {path}")).to_string();
        assert!(refusal.contains("allow_deleted=true"), "{refusal}");
        http.bare(409, &format!("GET /topics/t/tail?{start}"));
        let rest = http.get(&format!("{path}&allow_deleted=true"));
        assert_eq!(column(&rest, "value"), json!(["c", "d"]));
        let partial = http.get(&format!("{path}&partial=true"));
        assert_eq!(partial["missing"][0]["parts"], json!(["t-0"]));
    }
}

#[test]
fn a_stray_timestamp_hides_no_deletion() {
    let market = Market::with_services();
    let words = "its deleted offsets up to 9 may";
    market.good("topic create t -p 1");
    let mut ticks: Vec<_> = (0..20).map(|at| (0, at * MINUTE_MS, "x")).collect();
    ticks[10].1 = 0;
    market.write("t", &ticks);
    market.good("topic trim t --before 10 --yes");
    let range = market.minutes(5, 15);
    for verb in ["topic consume", "topic replay --into copy", "perf capture"] {
        market.refuses(&format!("{verb} t {range}"), words);
    }
    let from_ms = market.open_ms + 5 * MINUTE_MS;
    let line = format!("GET /topics/t/records?from=timestamp:{from_ms}");
    market.http().bare(409, &line);
    // Steady times lead up to this range.
    let later = format!("topic consume t -f %v {}", market.minutes(15, 18));
    assert_eq!(market.good(&later).out, "xxx");
}

#[test]
fn a_range_from_the_start_fails_if_all_of_it_is_deleted() {
    let market = Market::new();
    market.good("topic create t -p 2");
    let ticks = [(0, "a"), (1, "b"), (2, "c"), (3, "d")];
    market.write("t", &ticks.map(|(at, value)| (0, at * MINUTE_MS, value)));
    market.good("topic consume t -g old");
    market.good("topic trim t -p 0 --before 2 --yes");
    let time = format!("timestamp:{}", market.open_ms + MINUTE_MS);
    for until in ["2", &time] {
        let line = format!("topic consume t --until {until}");
        market.refuses(&line, "--allow-deleted");
        market.good(&format!("{line} --allow-deleted"));
        market.good(&format!("{line} -g old"));
    }
    assert_eq!(market.good("topic consume t --until 3").out, "c\n");
    assert_eq!(market.good("topic consume t --until 0").out, "");
}

#[test]
fn a_recording_of_a_time_has_no_gap_from_compaction() {
    let often = "topics.retention_check_interval_ms=100";
    let market = Market::on(Site::without_services(), often);
    market.good("topic create t -p 1 --set cleanup.policy=compact --set max.compaction.lag.ms=1 --set min.cleanable.dirty.ratio=0");
    let ticks = [(0, "a"), (1, "b"), (2, "c1"), (3, "d"), (4, "c2"), (5, "e")];
    market.write("t", &ticks.map(|(at, value)| (0, at * MINUTE_MS, value)));
    eventually("compaction leaves a gap", || market.records("t").len() == 5);
    let replay = "topic replay --into copy --speed max";
    // The gap is inside, at the start and at the end.
    for range in [(0, 6), (2, 6), (0, 3)].map(|(from, until)| market.minutes(from, until)) {
        for verb in [replay, "perf capture"] {
            let line = format!("{verb} t {range}");
            market.refuses(&line, "compaction has removed records of t-0 from offset 2");
            market.good(&format!("{line} --allow-deleted"));
        }
        market.good(&format!("topic consume t {range}"));
    }
    for range in [
        market.minutes(0, 1),
        market.minutes(4, 6),
        "--from 0".into(),
    ] {
        market.good(&format!("{replay} t {range}"));
    }
}

#[test]
fn a_consumer_that_a_deletion_overtakes_fails() {
    let market = Market::with_a_pause_and_a_bulk();
    let mut consume = command(market.address(), &["topic", "consume", "t"]);
    let consume = consume.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut consume = consume.spawn().unwrap();
    // The full pipe holds the command after its first fetches.
    let mut lines = BufReader::new(consume.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();
    market.good("topic trim t --before 59 --yes");
    assert!(lines.count() < 58);
    let ran = CommandOutput::from(consume.wait_with_output().unwrap());
    let words = "deleted before their turn";
    assert!(ran.code == Some(1) && ran.errors.contains(words), "{ran:?}");
}

#[test]
fn consume_prints_committed_records_and_names_an_open_transaction() {
    let market = Market::new();
    market.good("topic create t -p 1");
    let mut client = client(market.address());
    let partition = TopicPartition::new("t", 0);
    let timeout = Duration::from_mins(5);
    let mut writer = client
        .transactional_producer("x", timeout, ProducerConfig::default())
        .unwrap();
    writer.begin().unwrap();
    writer.send(&partition, None, b"aborted").unwrap();
    writer.flush().unwrap();
    writer.abort().unwrap();
    eventually("the marker is written", || {
        market.good("topic consume t").errors.is_empty()
    });
    market.write("t", &[(0, 0, "real")]);
    let mut follow = command(market.address(), &["topic", "consume", "t", "-n", "2"]);
    let follow = follow.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut follow = follow.spawn().unwrap();
    let mut followed = BufReader::new(follow.stdout.take().unwrap()).lines();
    assert_eq!(followed.next().unwrap().unwrap(), "real");

    writer.begin().unwrap();
    writer.send(&partition, None, b"open").unwrap();
    writer.flush().unwrap();
    let words = "an open transaction holds back t-0 from offset 3 to 4";
    let ran = market.good("topic consume t");
    assert!(ran.out == "real\n" && ran.errors.contains(words), "{ran:?}");
    for until in ["4".to_owned(), format!("timestamp:{}", i64::MAX / 2)] {
        market.refuses(&format!("topic consume t --until {until}"), words);
    }
    assert_eq!(market.good("topic consume t --until 3").out, "real\n");
    let all = market.good("topic consume t --isolation uncommitted").out;
    assert_eq!(all, "aborted\nreal\nopen\n");
    let mut said = BufReader::new(follow.stderr.take().unwrap()).lines();
    assert!(said.any(|line| line.unwrap().contains(words)));
    writer.commit().unwrap();
    assert_eq!(followed.next().unwrap().unwrap(), "open");
    assert!(follow.wait().unwrap().success());
}
