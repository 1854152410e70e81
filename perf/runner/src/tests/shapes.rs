//! Runs with captured traffic.

use tempfile::NamedTempFile;

use super::store::Fault;
use super::{Server, perf};

/// Ten cycles a second. Partition 1 is empty, and two records have no room for a stamp.
const FEW: &str = "0 2 0 4 100 0\n0 0 0 -1 0 30\n25000000 2 1 4 -1 0\n55000000 0 7 1 16 1\n";

fn file(partitions: usize, lines: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    let records = lines.lines().count();
    let text = format!("streambus-shape 1\npartitions {partitions}\n{lines}end {records} none 100");
    std::fs::write(&file, text).unwrap();
    file
}

#[test]
fn a_shape_repeats_at_its_pace_and_each_record_is_verified() {
    let file = file(3, FEW);
    let shape = format!("--shape {} --duration 300ms", file.path().display());
    for (flags, records) in [
        ("", 12),
        (" --rate 80 --producers 5 --compression lz4", 24),
        (" --batch-records 1 --readers 0 --linger 2ms", 12),
    ] {
        let outcome = Server::new(Fault::None).run(&(shape.clone() + flags));
        let run = outcome.as_ref().unwrap().good();
        // A busy machine may give up records at the end, which the report then counts.
        let unsent = run["figures"]["unsent_records"].as_f64().unwrap_or(0.0) as u64;
        assert_eq!(run["verified_records"], records - unsent, "{flags}");
        assert!(run["workload"]["records"]["shape"].is_u64(), "{run}");
    }
}

#[test]
fn a_lost_or_changed_record_of_a_shape_voids_the_run() {
    // The stamp is in the value, or in a header.
    for line in ["0 0 0 4 100 9\n", "0 0 0 -1 10 0\n"] {
        let file = file(1, line);
        let words = format!(
            "--shape {} --rate 0 --warm-up 0 --duration 1m --bytes-max 1000 --batch-records 1",
            file.path().display()
        );
        for fault in [Fault::Lose, Fault::Double, Fault::Rewrite] {
            let problems = Server::new(fault).run(&words).unwrap().problems.concat();
            assert!(problems.contains("is void"), "{line} {fault:?}");
        }
    }
}

#[test]
fn a_shape_is_refused_beside_flags_that_it_would_ignore() {
    let file = file(3, FEW);
    for (flags, words) in [
        ("--partitions 3", "use either --shape or --partitions"),
        ("--sweep record-size=1,2", "or --record-size"),
        ("--topic-config cleanup.policy=compact", "with compaction"),
        ("compaction", "--shape is refused with compaction"),
    ] {
        let why = perf(&format!("run --shape {} {flags}", file.path().display())).unwrap_err();
        assert!(why.to_string().contains(words), "{why}");
    }
}

#[test]
fn a_late_sender_gets_no_verdict() {
    // No machine makes this burst in a millisecond, and the requests in flight never limit it.
    let file = file(
        1,
        &("0 0 0 -1 16 0\n".repeat(50_000) + "9000000000 0 0 -1 16 0\n"),
    );
    let servers = [Fault::None; 2].map(Server::new);
    let [first, second] = servers.each_ref().map(|it| it.sink.address);
    let outcome = perf(&format!(
        "compare {first} {second} --shape {} --pairs 1 --duration 100ms \
         --scenario few-partitions --in-flight 1000 --no-idempotence --no-probe",
        file.path().display()
    ));
    let json = outcome.unwrap().json;
    let verdict = &json["comparisons"][0]["figures"][0]["verdict"];
    assert_eq!(verdict, "sender_late", "{json}");
}

/// 100 ms of small records, and then a burst of large ones.
fn with_a_last_burst() -> NamedTempFile {
    let quiet = "5000000 0 0 -1 16 0\n".repeat(20);
    file(1, &(quiet + &"0 0 0 -1 999 0\n".repeat(30)))
}

#[test]
fn each_trial_of_a_search_sends_the_whole_shape() {
    // The server takes 200 records a second at most, which is below half of the shape's rate.
    let file = with_a_last_burst();
    let pause = std::time::Duration::from_millis(5);
    let words = format!(
        "request-latency --shape {} --batch-records 1 --duration 120ms --find-max --p99 5s",
        file.path().display()
    );
    let outcome = Server::new(Fault::Slow(pause)).run(&words).unwrap();
    let verified = outcome.good()["verified_records"].as_u64().unwrap();
    assert!(verified > 0 && verified.is_multiple_of(50), "{verified}");
    let limited = Server::new(Fault::None).run(&format!("{words} --bytes-max 2000"));
    let why = limited.unwrap_err().to_string();
    assert!(why.contains("before the end of the shape"), "{why}");
}

#[test]
fn each_rate_of_a_sweep_sends_the_whole_shape() {
    let file = with_a_last_burst();
    let shape = format!("--shape {} --duration 120ms", file.path().display());
    let swept = Server::new(Fault::None).run(&format!("{shape} --sweep rate=100"));
    assert_eq!(swept.unwrap().good()["verified_records"], 50);
    let cut = Server::new(Fault::None).run(&format!("{shape} --rate 100"));
    let notes = cut.unwrap().good()["notes"].to_string();
    assert!(notes.contains("leaves out the end of the shape"), "{notes}");
}
