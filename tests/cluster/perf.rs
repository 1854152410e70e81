//! `streambus perf` against real brokers. `perf/runner` tests what needs none. No test asserts a
//! speed.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use streambus_harness::benchmark;
use streambus_harness::metrics::{counter, scrape};
use streambus_harness::skips::skip;

use crate::cli::{CommandOutput, client};
use crate::process::{Broker, eventually, signal};

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");
/// Ends a closed loop by its bytes, so that a slow machine measures some records too.
const BY_BYTES: &str = "--warm-up 0 --duration 1m --bytes-max 30MB";

/// Runs a command in `home`, which must succeed. Returns its report.
fn perf(home: &Path, words: &str) -> Value {
    let mut command = Command::new(PROGRAM);
    command.current_dir(home).arg("perf").args(words.split(' '));
    let ran = CommandOutput::from(command.arg("--format=json").output().unwrap());
    assert_eq!(ran.code, Some(0), "{words}: {}", ran.errors);
    serde_json::from_str(&ran.out).unwrap()
}

fn positive(value: &Value) -> bool {
    value.as_f64().is_some_and(|number| number > 0.0)
}

#[test]
fn a_run_reports_latencies_costs_and_stages_and_leaves_nothing_behind() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(&home.path().join("data"), &[]);
    let bootstrap = broker.core;
    let admin = broker.admin;
    let words = format!(
        "run end-to-end --bootstrap {bootstrap} --admin {admin} --duration 1s --rate 200 \
         --warm-up 0 --warm-up-max 200ms --watch-disk --json report.json --html report.html"
    );
    let report = perf(home.path(), &words);
    let run = &report["runs"][0];
    assert_eq!(report["version"], 1);
    assert!(positive(&run["verified_records"]), "{run}");
    for name in ["produce_p9999_ms", "end_to_end_p50_ms", "broker_memory_mib"] {
        assert!(positive(&run["figures"][name]), "{name}: {run}");
    }
    assert!(positive(&run["shares"]["produce_p50_ms"]["value"]), "{run}");
    assert!(run["figures"]["own_stalls_percent"].is_number(), "{run}");
    let read = |name| std::fs::read_to_string(home.path().join(name)).unwrap();
    assert_eq!(report, read("report.json").parse::<Value>().unwrap());
    assert!(read("report.html").contains("Stages of a produce request"));
    for words in ["syncs each record", "not warm after", "the machine was"] {
        assert!(read("report.html").contains(words), "{words}");
    }
    let topics = client(broker.core).list_topics().unwrap();
    assert!(topics.iter().all(|topic| topic.is_internal), "{topics:?}");
    assert_eq!(std::fs::read_dir(&home).unwrap().count(), 3);
}

#[test]
fn a_comparison_of_two_listeners_has_a_ratio() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let core = broker.core;
    let node = broker.node;
    let words =
        format!("compare {core} {node} --scenario high-throughput --pairs 2 --no-probe {BY_BYTES}");
    let report = perf(home.path(), &words);
    let ratio = ["min", "median", "max"].map(|name| report["ratio"][name].as_f64().unwrap());
    assert!(ratio[0] > 0.0 && ratio.is_sorted(), "{ratio:?}");
    assert_eq!(report["comparisons"][0]["pairs"], 2);
    // One listener lists each core as a broker, and the other the node.
    let in_flight = |run: usize| &report["runs"][run]["conditions"]["requests_in_flight"];
    assert!(positive(in_flight(0)), "{report}");
    assert_eq!(in_flight(0), in_flight(1));
}

#[test]
#[ignore = "slow"]
fn groups_transactions_backlogs_and_backgrounds_are_verified() {
    let home = tempfile::tempdir().unwrap();
    let limit = [("STREAMBUS_LIMITS__CONNECTIONS_MAX", "100")];
    let broker = Broker::start(home.path(), &limit);
    let light = "--rate 200 --warm-up 0 --duration 500ms --partitions 4";
    let table = [
        format!("consumer-groups {light} --readers 2 --consumers 2"),
        format!("transactions {light} --producers 2 --transaction-records 5 --readers 1 --groups"),
        format!("transactions {light} --producers 1 --transaction-records 5"),
        format!("compaction {light} --keys 10 --compression zstd"),
        format!("beside-cold-readers {light} --fill 1MB --displace 1MB"),
        format!("exhaust-connections {light} --connections 200"),
        "backlog-drain --fill 4MB --rate 200".to_owned(),
        "large-messages --record-size 2MB --warm-up 0 --duration 1m --bytes-max 8MB".to_owned(),
    ];
    for words in table {
        let line = format!("run {words} --no-probe --bootstrap {}", broker.core);
        let run = &perf(home.path(), &line)["runs"][0];
        assert!(positive(&run["verified_records"]), "{words}: {run}");
        let held = run["figures"]["connections_held"].as_f64();
        assert!(held.is_none_or(|count| count < 100.0), "{run}");
    }
}

#[test]
fn tiered_scenarios_read_from_the_store_and_are_skipped_without_one() {
    let home = tempfile::tempdir().unwrap();
    let store = tempfile::tempdir().unwrap();
    let words = "suite --scenario tiered-replay --scenario beside-tiers --scenario tiered-history \
                 --fill 4MB --bytes-max 30MB --rate 200 --warm-up 0 --duration 8s --no-probe \
                 --start streambus,node.cores=1";
    let skipped = perf(home.path(), words)["skipped"].to_string();
    assert_eq!(
        skipped.matches("it needs tiered storage").count(),
        3,
        "{skipped}"
    );
    let tiering = format!(
        "tiering.url=file://{},tiering.upload_age_ms=100",
        store.path().display()
    );
    let report = perf(home.path(), &format!("{words},{tiering}"));
    let replay = &report["runs"][0];
    let beside = &report["runs"][1];
    assert!(positive(&replay["verified_records"]), "{replay}");
    assert!(positive(&replay["figures"]["offload_seconds"]), "{replay}");
    for name in [
        "produce_p99_to_untiered",
        "upload_mb_per_second",
        "replay_mb_per_second",
    ] {
        assert!(positive(&beside["figures"][name]), "{name}: {beside}");
    }
    assert!(report["skipped"][0].to_string().contains("a smaller disk"));
}

#[test]
fn a_sustained_rate_counts_the_last_sync_while_retention_deletes() {
    let home = tempfile::tempdir().unwrap();
    for scenario in ["sustained", "random-keys"] {
        let words = format!(
            "run {scenario} --no-probe --duration 500ms --bytes-min 60MB --retention 4MiB --partitions 4 \
             --start streambus,node.cores=1,storage.memtable_bytes=1048576,topics.retention_check_interval_ms=100"
        );
        let run = &perf(home.path(), &words)["runs"][0];
        let figure = |name: &str| run["figures"][name].as_f64().unwrap();
        let megabytes = figure("produce_mb_per_second") * run["seconds"].as_f64().unwrap();
        assert!(
            megabytes > 45.0 && figure("last_sync_seconds") > 0.0,
            "{run}"
        );
        assert!(
            positive(&run["figures"]["sustained_mb_per_second"]),
            "{run}"
        );
        assert!((3_000..4_200).contains(&run["verified_records"].as_u64().unwrap()));
    }
}

#[test]
#[ignore = "slow, and other work disturbs its times"]
fn a_pause_of_the_runners_threads_is_the_machines_and_one_of_the_broker_is_not() {
    if !Path::new("/proc/self/schedstat").exists() {
        return skip("the kernel keeps no statistics of its scheduler");
    }
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let is_recognized = |is_machine: bool, seconds: u64| {
        let produced = || counter(&scrape(broker.admin), "streambus_produce_records_total");
        let before = produced();
        let words = "run request-latency --rate 100 --warm-up 0 --duration 1h";
        let mut run = spawn(&format!(
            "{words} --bytes-max 500KB --no-probe --format json -b {}",
            broker.core
        ));
        eventually("the run has begun", || produced() > before + 10);
        let stopped = if is_machine { run.0.id() } else { broker.id() };
        signal(stopped, "STOP");
        std::thread::sleep(Duration::from_secs(seconds));
        signal(stopped, "CONT");
        let report: Value = serde_json::from_reader(run.0.stdout.take().unwrap()).unwrap();
        let ms = |stall: &Value, name: &str| stall[name].as_f64().unwrap();
        let mut stalls = report["runs"][0]["stalls"].as_array().unwrap().iter();
        let fits = |one: &Value| {
            let length = ms(one, "ms");
            let paused = ms(one, "paused_ms");
            let is_explained = if is_machine {
                paused > 900.0
            } else {
                length - paused > 900.0
            };
            length > 900.0 && is_explained
        };
        println!("{report}");
        stalls.any(fits)
    };
    // A host that throttles this machine adds true pauses, which can cover most of a stall. The
    // rest grows with the stall, unless the runner blames the wrong side.
    for is_machine in [true, false] {
        let mut lengths = [1, 2, 4, 8, 8].into_iter();
        assert!(lengths.any(|seconds| is_recognized(is_machine, seconds)));
    }
}

#[test]
fn a_broker_that_is_not_warm_gets_no_verdict() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(&home.path().join("data"), &[]);
    let words = format!(
        "compare {0} {0} --scenario end-to-end --pairs 1 --duration 200ms --rate 100 --no-probe \
         --warm-up-max 100ms --settle-max 0",
        broker.core
    );
    let headline = &perf(home.path(), &words)["comparisons"][0]["figures"][0];
    assert_eq!(headline["verdict"], "not_warm", "{headline}");
}

#[test]
fn a_run_says_which_side_polls() {
    let home = tempfile::tempdir().unwrap();
    for (arguments, expected) in [
        ("streambus --poll", [true, true]),
        ("streambus,node.cores=1", [false, false]),
    ] {
        let words = format!(
            "run end-to-end --start {arguments} --warm-up 0 --duration 300ms --rate 100 \
             --partitions 1 --no-probe"
        );
        let run = &perf(home.path(), &words)["runs"][0];
        assert!(positive(&run["verified_records"]), "{run}");
        let polls = ["client_polls", "broker_polls"].map(|side| &run["conditions"][side]);
        assert_eq!(polls, expected, "{run}");
    }
}

#[test]
fn a_noisy_neighbour_is_measured_as_another_tenant() {
    let home = tempfile::tempdir().unwrap();
    let words = "run noisy-neighbour --start streambus,node.cores=1,node.spin_us=0 --warm-up 0 \
                 --duration 500ms --rate 100 --partitions 2 --no-probe";
    let run = &perf(home.path(), words)["runs"][0];
    assert!(positive(&run["verified_records"]), "{run}");
    assert!(positive(&run["figures"]["produce_p99_to_quiet"]), "{run}");
    assert!(positive(&run["figures"]["background_to_quota"]), "{run}");
}

#[test]
fn a_failover_of_started_nodes_loses_nothing() {
    let home = tempfile::tempdir().unwrap();
    let words = "run failover --start streambus,node.cores=1,node.spin_us=0 --duration 3s \
                 --rate 100 --no-probe";
    let run = &perf(home.path(), words)["runs"][0];
    assert!(positive(&run["figures"]["retries"]), "{run}");
    assert!(positive(&run["verified_records"]), "{run}");
    assert_eq!(std::fs::read_dir(&home).unwrap().count(), 0);
}

#[test]
#[ignore = "slow"]
fn a_frozen_leader_and_a_rolling_restart_lose_nothing() {
    let home = tempfile::tempdir().unwrap();
    for scenario in ["frozen-leader --duration 1s", "rolling-restart"] {
        let words = format!(
            "run {scenario} --start streambus,node.cores=1,node.spin_us=0 --rate 100 --no-probe \
             --topic-config commit.quorum=majority"
        );
        let run = &perf(home.path(), &words)["runs"][0];
        assert!(positive(&run["figures"]["retries"]), "{run}");
        assert!(positive(&run["verified_records"]), "{run}");
    }
}

#[test]
#[ignore = "slow, and other work disturbs its times"]
fn a_sick_follower_delays_only_topics_that_wait_for_all() {
    let home = tempfile::tempdir().unwrap();
    let figure = |scenario: &str, quorum: &str, name: &str| {
        let words = format!(
            "run {scenario} --start streambus,node.cores=1,node.spin_us=0 --rate 100 --no-probe \
             --warm-up 0 --duration 900ms --topic-config commit.quorum={quorum}"
        );
        let run = &perf(home.path(), &words)["runs"][0];
        assert!(positive(&run["figures"]["produce_p99_to_quiet"]), "{run}");
        run["figures"][name].as_f64().unwrap()
    };
    assert!(figure("paused-follower", "all", "produce_max_ms") >= 150.0);
    assert!(figure("slow-follower", "all", "produce_p50_ms") >= 50.0);
    let ms = figure("slow-follower", "majority", "produce_p50_ms");
    benchmark::assert_below(Duration::from_secs_f64(ms / 1e3), Duration::from_millis(50));
}

#[test]
#[ignore = "slow"]
fn a_report_claims_no_sync_for_a_topic_that_caches() {
    let home = tempfile::tempdir().unwrap();
    for (flags, syncs) in [
        ("--replicas 3", false),
        ("--replicas 1", true),
        ("--replicas 3 --topic-config min.insync.replicas=1", true),
        ("--replicas 3 --transaction-records 5", true),
    ] {
        let words = format!(
            "run end-to-end --start streambus,node.cores=1,node.spin_us=0 --nodes 3 --warm-up 0 \
             --duration 500ms --rate 100 --no-probe --topic-config write.caching=true {flags}"
        );
        let run = &perf(home.path(), &words)["runs"][0];
        assert_eq!(run["conditions"]["syncs"], syncs, "{flags}");
    }
}

#[test]
fn a_report_claims_no_sync_for_local_caching_only_if_the_node_has_a_buffer() {
    let home = tempfile::tempdir().unwrap();
    let tmpfs = tempfile::tempdir_in("/dev/shm").unwrap();
    let folder = format!("dir={}", tmpfs.path().display());
    for (setting, syncs) in [(&*folder, false), ("bytes=0", true)] {
        let words = format!(
            "run request-latency --start streambus,node.cores=1,storage.crash_buffer_{setting} \
             --warm-up 0 --duration 500ms --no-probe --topic-config write.caching=local"
        );
        let run = &perf(home.path(), &words)["runs"][0];
        assert_eq!(run["conditions"]["syncs"], syncs, "{setting}");
        assert_eq!(std::fs::read_dir(tmpfs.path()).unwrap().count(), 0);
    }
}

/// A process that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn spawn(words: &str) -> Running {
    let mut command = Command::new(PROGRAM);
    command.arg("perf").args(words.split(' '));
    Running(command.stdout(Stdio::piped()).spawn().unwrap())
}

#[test]
fn an_agent_of_the_last_release_works() {
    let variable = "STREAMBUS_RELEASED_BINARY";
    let Some(released) = std::env::var_os(variable) else {
        return skip(&format!("{variable} is not set"));
    };
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let mut command = Command::new(released);
    command.args(["perf", "agent", "--listen", "127.0.0.1:0"]);
    let mut agent = Running(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(agent.0.stdout.take().unwrap()).lines();
    let said = lines.next().unwrap().unwrap();
    let bootstrap = broker.core;
    let address = said.rsplit(' ').next().unwrap();
    let words = format!("run end-to-end --rate 100 --no-probe -b {bootstrap} --agent {address}");
    let report = perf(home.path(), &format!("{words} --duration 500ms"));
    assert!(positive(&report["runs"][0]["verified_records"]), "{report}");
    assert!(!report.to_string().contains("upgrade it"), "{report}");
}

#[test]
fn an_agent_sends_the_load_and_an_interrupted_run_deletes_its_topic() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let mut agent = spawn("agent --listen 127.0.0.1:0");
    let mut said = String::new();
    let mut output = BufReader::new(agent.0.stdout.take().unwrap());
    output.read_line(&mut said).unwrap();
    let address = said.trim().rsplit(' ').next().unwrap();
    let bootstrap = broker.core;
    let words = format!("run end-to-end --rate 100 --no-probe -b {bootstrap} --agent {address}");
    let report = perf(home.path(), &format!("{words} --duration 500ms"));
    assert!(positive(&report["runs"][0]["verified_records"]), "{report}");

    let mut client = client(broker.core);
    let mut has_topic = || {
        let topics = client.list_topics().unwrap();
        topics.iter().any(|topic| !topic.is_internal)
    };
    eventually("the first topic is deleted", || !has_topic());
    let mut run = spawn(&format!("{words} --duration 1h"));
    eventually("the run creates its topic", &mut has_topic);
    streambus_shards::ask_to_stop(run.0.id());
    assert_eq!(run.0.wait().unwrap().code(), Some(1));
    eventually("the second topic is deleted", || !has_topic());
}

#[test]
fn share_groups_accept_each_record_once_and_are_deleted() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    for flags in [
        "--fill 2MB",
        "--fill 200KB --consumers 1 --readers 2 --record-limit 70",
    ] {
        let words = format!(
            "run share-groups --bootstrap {} --warm-up 0 --no-probe {flags}",
            broker.core
        );
        let run = &perf(home.path(), &words)["runs"][0];
        assert!(
            positive(&run["verified_records"]) && positive(&run["figures"]["drain_seconds"]),
            "{run}"
        );
    }
    assert_eq!(
        client(broker.core)
            .gather_groups()
            .unwrap()
            .whole()
            .unwrap(),
        []
    );
}
