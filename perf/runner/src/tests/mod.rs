//! Whole commands against a server in this process. No test asserts a speed of the machine: where
//! time matters, the server sleeps.

mod fairness;
mod lasting;
mod shapes;
mod store;
mod workload_files;

use std::sync::Arc;
use std::time::Duration;

use argh::FromArgs;
use serde_json::Value;

use crate::PerfCommand;
use crate::agent::{Agent, RemoteCrew};
use crate::connect::Endpoint;
use crate::error::PerfError;
use crate::load::{Job, Lines, Order, Window};
use crate::report::figure;
use crate::scenarios::SCENARIOS;
use crate::sink::Sink;
use crate::workload::Workload;
use store::{Fault, FaultyStore};

/// One record at a time, until there are 200. However slow the machine is, all faults happen.
const FEW: &str = "request-latency --warm-up 0 --duration 1m --record-size 100 --bytes-max 20000";

struct Server {
    store: Arc<FaultyStore>,
    sink: Sink,
}

impl Server {
    fn new(fault: Fault) -> Self {
        let store = Arc::new(FaultyStore::new(fault));
        let sink = Sink::start(store.clone()).unwrap();
        Server { store, sink }
    }

    fn run(&self, words: &str) -> Result<Outcome, PerfError> {
        perf(&format!("run {words} -b {}", self.sink.address))
    }
}

#[derive(Debug)]
struct Outcome {
    problems: Vec<String>,
    json: Value,
    html: String,
}

impl Outcome {
    /// The only run, which must count.
    fn good(&self) -> &Value {
        assert_eq!(self.problems, [""; 0]);
        &self.json["runs"][0]
    }

    fn figure(&self, name: &str) -> f64 {
        let figures = &self.good()["figures"];
        figures[name]
            .as_f64()
            .unwrap_or_else(|| panic!("no {name} in {figures}"))
    }
}

fn perf(words: &str) -> Result<Outcome, PerfError> {
    let home = tempfile::tempdir().unwrap();
    let path = |name| home.path().join(name).display().to_string();
    let line = format!("{words} --json {} --html {}", path("json"), path("html"));
    let words: Vec<_> = line.split(' ').collect();
    let command = PerfCommand::from_args(&["perf"], &words);
    let delivery = command
        .map_err(|exit| PerfError::Usage(exit.output))?
        .outcome()?;
    let read = |name| std::fs::read_to_string(path(name)).unwrap();
    Ok(Outcome {
        problems: delivery.problems,
        json: serde_json::from_str(&read("json")).unwrap(),
        html: read("html"),
    })
}

#[test]
fn a_lost_doubled_reordered_or_changed_record_voids_the_run() {
    let table = [
        (Fault::Lose, "lost or reordered: found number 3"),
        (Fault::LoseTail, "200 were acknowledged, and the log has 2"),
        (Fault::Double, "doubled or reordered: found number 2"),
        (Fault::Reorder, "reordered: found number 3"),
        (Fault::FlipBit, "offset 2"),
        (Fault::Rewrite, "offset 2: the record is not as it was sent"),
    ];
    // Without readers the records are verified after the run, otherwise during it.
    for ((fault, words), readers) in table.into_iter().flat_map(|row| [(row, 0), (row, 2)]) {
        let outcome = Server::new(fault)
            .run(&format!("{FEW} --readers {readers}"))
            .unwrap();
        let run = &outcome.json["runs"][0];
        assert!(
            run["void"].as_str().unwrap().contains(words),
            "{fault:?}: {run}"
        );
        assert_eq!(run["figures"], serde_json::json!({}));
        assert!(outcome.problems[0].contains("is void") && outcome.html.contains("is void"));
    }
}

#[test]
fn a_retry_stores_each_record_once() {
    for fault in [Fault::NotLeader, Fault::Disconnect] {
        let server = Server::new(fault);
        let outcome = server
            .run(&format!("{FEW} --in-flight 5 --partitions 2"))
            .unwrap();
        assert_eq!(outcome.good()["verified_records"], 200, "{fault:?}");
        assert_eq!(server.store.values().len(), 200);
        assert!(outcome.figure("retries") >= 1.0);
    }
    let doubled = Server::new(Fault::Disconnect).run(&format!("{FEW} --no-idempotence"));
    assert!(doubled.unwrap().problems[0].contains("doubled"));
}

#[test]
fn every_shape_of_records_is_verified() {
    let shapes = [
        "--record-size 1..300 --keys 50",
        "--record-size 16 --producers 3 --readers 2 --consumers 3",
        "--random-keys --record-size 20..300 --producers 2 --batch-size 1KiB",
        "--random-keys --rate 10k --linger 5ms --burst-every 200ms --readers 1",
        "--compression gzip",
        "--compression snappy --batch-size 4KiB",
        "--compression lz4 --rate 100k --linger 2ms",
        "--compression zstd --acks 1 --keys 1k",
    ];
    for shape in shapes {
        let server = Server::new(Fault::None);
        let words = format!("high-throughput --warm-up 0 --duration 1m --bytes-max 100KiB {shape}");
        let outcome = server.run(&words).unwrap();
        let stored = server.store.values().len();
        assert!(stored >= 100, "{shape}");
        assert_eq!(outcome.good()["verified_records"], stored, "{shape}");
    }
}

#[test]
fn the_lines_of_a_file_arrive_unchanged() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let words = FEW.replace(
        "--record-size 100",
        &format!("--lines {}", file.path().display()),
    );
    let server = Server::new(Fault::None);
    assert!(matches!(server.run(&words), Err(PerfError::Usage(_))));
    let long = "x".repeat(300);
    std::fs::write(&file, format!("{{\"a\": 1}}\r\n\n{long}\nlast")).unwrap();
    server.run(&words).unwrap().good();
    let values = server.store.values();
    let expected = ["{\"a\": 1}", &long, "last", "{\"a\": 1}"].map(str::as_bytes);
    assert_eq!(values[..4], expected);
}

#[test]
fn an_open_loop_counts_a_stall_in_every_record_that_it_delays() {
    // Of 1,000 records, 600 are due during the stall. A closed loop sees it in one request.
    let server = Server::new(Fault::Stall(Duration::from_millis(600)));
    let words = "request-latency --warm-up 0 --duration 1s --rate 1000 --readers 1";
    let open = server.run(words).unwrap();
    assert_eq!(open.good()["latencies"]["produce"]["count"], 1_000);
    for name in ["produce", "end_to_end"] {
        assert!(open.figure(&format!("{name}_p50_ms")) > 90.0);
        assert!(open.figure(&format!("{name}_p99_ms")) > 580.0);
    }
    let closed = server.run(FEW).unwrap();
    assert!(closed.figure("produce_max_ms") >= 600.0);
    assert!(closed.figure("produce_p50_ms") < 90.0);
}

#[test]
fn records_that_an_overload_keeps_unsent_count_in_the_latency() {
    let server = Server::new(Fault::Slow(Duration::from_millis(20)));
    let words = "request-latency --warm-up 0 --duration 200ms --rate 10k";
    let outcome = server.run(words).unwrap();
    assert!(outcome.figure("unsent_records") > 1_900.0);
    assert!(outcome.figure("produce_p50_ms") > 1_000.0);
    assert!(outcome.html.contains("the rate was not reached"));
}

#[test]
fn a_backlog_is_read_once_or_again_and_again() {
    let server = Server::new(Fault::None);
    let words = "storage-read-cold --fill 256KiB --displace 64KiB --partitions 2 --batch-records 2";
    let once = server.run(words).unwrap();
    assert_eq!(once.good()["verified_records"], 256);
    let read = once.figure("consume_records_per_second") * once.figure("drain_seconds");
    assert!((read - 256.0).abs() < 0.5, "{read}");
    let again = server
        .run("storage-read-hot --fill 4KiB --batch-records 1 --duration 1s")
        .unwrap();
    assert_eq!(again.good()["verified_records"], 4);
    assert!(again.figure("consume_records_per_second") > 8.0);
}

#[test]
fn a_full_disk_ends_the_run_and_loses_nothing() {
    let server = Server::new(Fault::Full);
    let outcome = server
        .run("exhaust-disk --bytes-max 1GiB --batch-records 1")
        .unwrap();
    assert_eq!(outcome.good()["verified_records"], 2);
    assert!(outcome.figure("recovery_ms") > 0.0);
    assert!(outcome.html.contains("KAFKA_STORAGE_ERROR"));
}

#[test]
#[ignore = "slow, and other work disturbs its times"]
fn a_comparison_finds_a_planted_slowdown_and_a_baseline_a_regression() {
    let slow = |ms| Server::new(Fault::Slow(Duration::from_millis(ms)));
    let usual = slow(5);
    let slower = slow(100);
    let compare = |first: &Server, more: &str| {
        let first = first.sink.address;
        let second = usual.sink.address;
        let load = FEW.replace("20000", "300");
        perf(&format!(
            "compare {first} {second} --pairs 7 --scenario {load}{more}"
        ))
        .unwrap()
    };
    let equal = compare(&usual, "");
    assert_eq!(equal.json["runs"].as_array().unwrap().len(), 14);
    let baseline = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&baseline, equal.json.to_string()).unwrap();
    let planted = compare(
        &slower,
        &format!(" --baseline {}", baseline.path().display()),
    );
    let ratio = |name: &str| planted.json["ratio"][name].as_f64().unwrap();
    assert!(
        1.0 < ratio("min") && ratio("min") <= ratio("median") && ratio("median") <= ratio("max")
    );
    assert_eq!(
        planted.json["comparisons"][0]["figures"][0]["verdict"],
        "worse"
    );
    assert!(
        planted.problems[0].contains("has regressed"),
        "{:?}",
        planted.problems
    );
}

#[test]
#[ignore = "slow, and other work disturbs its times"]
fn a_broker_compared_with_itself_shows_no_difference() {
    // The server's sleep dwarfs the machine's noise. `statistics` tests noisy samples.
    let server = Server::new(Fault::Slow(Duration::from_millis(100)));
    let address = server.sink.address;
    let load = FEW.replace("20000", "100");
    let outcome = perf(&format!(
        "compare {address} {address} --pairs 5 --scenario {load}"
    ))
    .unwrap();
    let comparison = &outcome.json["comparisons"][0];
    assert_eq!(comparison["pairs"], 5);
    let verdict = &comparison["figures"][0]["verdict"];
    assert!(
        verdict == "no_difference" || verdict == "too_few_pairs",
        "{comparison}"
    );
}

#[test]
fn the_search_reports_a_rate_that_held() {
    // The server takes 200 records a second at most.
    let server = Server::new(Fault::Slow(Duration::from_millis(5)));
    let words = "request-latency --warm-up 0 --duration 300ms --find-max --p99";
    let impossible = server.run(&format!("{words} 1ms")).unwrap_err();
    assert!(impossible.to_string().contains("no rate"), "{impossible}");
    let outcome = server.run(&format!("{words} 5s")).unwrap();
    let rate = outcome.figure("max_records_per_second");
    let trials = outcome.good()["search"].as_array().unwrap();
    let held = trials.iter().filter(|trial| trial["holds"] == true);
    let best = held
        .filter_map(|trial| trial["records_per_second"].as_u64())
        .max();
    assert_eq!(best, Some(rate as u64));
    assert!(rate < 250.0, "{rate}");
}

fn start_agent(token: Option<&str>, lines: Option<Arc<Lines>>) -> String {
    serve(Agent {
        token: token.map(str::to_owned),
        lines,
        endpoint: None,
    })
}

fn serve(agent: Agent) -> String {
    let listener = agent.listen("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || agent.serve(&listener));
    address
}

#[test]
fn agents_share_a_load_and_their_results_merge() {
    let agents = [start_agent(None, None), start_agent(None, None)].join(" --agent ");
    let server = Server::new(Fault::None);
    let words = format!("end-to-end --warm-up 0 --duration 500ms --rate 400 --agent {agents}");
    let outcome = server.run(&words).unwrap();
    assert_eq!(
        outcome.good()["verified_records"],
        server.store.values().len()
    );
    assert_eq!(outcome.good()["latencies"]["produce"]["count"], 200);
    assert_eq!(
        outcome.good()["latencies"]["end_to_end"]["count"],
        server.store.values().len()
    );
    let lost = Server::new(Fault::Lose).run(&words).unwrap();
    assert!(lost.problems[0].contains("lost"), "{:?}", lost.problems);
}

#[test]
fn an_agent_needs_its_token_and_its_own_copy_of_a_file() {
    const TOKEN: &str = "0123456789abcdef";
    let file = tempfile::NamedTempFile::new().unwrap();
    let server = Server::new(Fault::None);
    let name = file.path().display();
    let words = format!("{FEW} --agent {}", start_agent(Some(TOKEN), None));
    let with_token = format!("{words} --token-file {name}");
    let refusal = |words: &str| server.run(words).unwrap_err().to_string();
    assert!(refusal(&words).contains("the token is wrong or missing"));
    for (token, why) in [
        ("short", "16 to"),
        ("0123456789abcdeF", "wrong"),
        ("0123456789abcdef0", "wrong"),
    ] {
        std::fs::write(&file, token).unwrap();
        assert!(refusal(&with_token).contains(why), "{token}");
    }
    assert!(server.store.values().is_empty());
    std::fs::write(&file, format!("{TOKEN}\n")).unwrap();
    server.run(&with_token).unwrap().good();
    let lines = format!("request-latency --warm-up 0 --bytes-max 160 --lines {name} --agent");
    assert!(
        refusal(&format!("{lines} {}", start_agent(None, None))).contains("lacks the run's file")
    );
    let agent = start_agent(None, Some(Lines::open(file.path()).unwrap()));
    assert_eq!(
        server.run(&format!("{lines} {agent}")).unwrap().good()["verified_records"],
        10
    );
}

#[test]
fn an_agent_with_a_cluster_of_its_own_ignores_the_address_in_a_job() {
    let named = Server::new(Fault::None);
    let own = Server::new(Fault::None);
    let mut client = Endpoint::plain(own.sink.address.to_string())
        .client()
        .unwrap();
    client.create_topic("t", 16, 1).unwrap();
    let endpoint = Some(Endpoint::plain(own.sink.address.to_string()));
    let agent = serve(Agent {
        token: None,
        lines: None,
        endpoint,
    });
    let job = Job {
        bootstrap: named.sink.address.to_string(),
        topic: "t".to_owned(),
        workload: Workload::base(),
        window: Window::OPEN,
        share: (0, 1),
        first_writer: 0,
        keys_each: 0,
        backlog: Vec::new(),
        starts: Vec::new(),
        bytes_max: 1,
        expects_refusal: false,
    };
    let mut crew = RemoteCrew::prepare(&agent, "", &job).unwrap();
    crew.obey(Order::Start(Duration::ZERO)).unwrap();
    crew.finish().unwrap();
    assert!(named.store.values().is_empty() && !own.store.values().is_empty());
}

#[test]
fn an_agent_without_a_token_refuses_to_listen_beyond_loopback() {
    let command = PerfCommand::from_args(&["perf"], &["agent", "--listen", "0.0.0.0:0"]);
    let refusal = command.unwrap().outcome().unwrap_err();
    assert!(
        refusal.to_string().contains("add --token-file"),
        "{refusal}"
    );
}

#[test]
fn wrong_arguments_are_refused_before_any_load() {
    let server = Server::new(Fault::None);
    let table = [
        ("high-throughpt", "did you mean high-throughput?"),
        ("steady --partitions 0", "--partitions 0 is refused"),
        ("steady --record-size 9..3", "--record-size 9 is refused"),
        ("steady --record-size 1GiB", "it must be from 1 to"),
        (
            "steady --compression brotli",
            "--compression brotli is refused",
        ),
        ("steady --acks 0", "nothing can be verified"),
        ("steady --duration 0", "at least 100ms"),
        ("steady --producers 0", "nothing would be measured"),
        ("steady --p99 5ms", "go together"),
        ("sustained --retention 1MiB", "each partition needs 1MiB"),
        ("sustained --transaction-records 5", "turn it off with 0"),
        ("sustained --burst-every 2s", "it needs --rate"),
        ("steady --burst-every 1ms", "it must be from 100"),
        ("failover --bytes-min 1GB", "no fault or background"),
        ("transactions --random-keys", "refused with transactions"),
        (
            "steady --bytes-min 2GB --bytes-max 1GB",
            "above --bytes-max",
        ),
        ("steady --client java=/", "all jars of a Kafka"),
        ("steady --client go", "expected java"),
        ("burst --client java", "a load with bursts"),
        (
            "steady --client java --agent a:1",
            "either --client or --agent",
        ),
        ("steady --start discard", "either --bootstrap or --start"),
        (
            "steady --baseline /dev/null",
            "--baseline /dev/null is refused",
        ),
        ("steady --sweep rate", "as in rate=10k"),
        ("steady --sweep color=1", "it takes rate"),
        ("steady --sweep rate=1,,2", "expected a number"),
        ("steady --sweep rate=1,1", "twice"),
        ("steady --sweep replicas=1M", "too large"),
        ("steady --sweep partitions=1,0", "--partitions 0 is refused"),
        ("steady --sweep rate=1 --rate 2", "leave out --rate"),
        ("compaction --keys 0", "needs keys"),
        ("failover", "needs --fault"),
        ("paused-follower --fault true", "that this command starts"),
        ("rolling-restart --beside bulk", "run alone"),
        ("exhaust-disk", "needs --bytes-max"),
    ];
    for (words, expected) in table {
        match server.run(words) {
            Err(PerfError::Usage(why)) if why.contains(expected) => {}
            other => panic!("{words}: {other:?}"),
        }
    }
    assert!(server.store.values().is_empty());
}

#[test]
fn a_suite_skips_what_cannot_run_and_shows_shares_of_the_probe() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().display();
    let limits = home.path().join("limits");
    let probe = perf(&format!("probe --duration 100ms --dir {dir}")).unwrap();
    assert_eq!(probe.json["limits"].as_object().unwrap().len(), 14);
    assert_eq!(std::fs::read_dir(&home).unwrap().count(), 0);
    std::fs::write(&limits, probe.json.to_string()).unwrap();
    let scenarios = "--scenario steady --scenario request-latency --scenario connection-overhead";
    let words = format!(
        "suite --start discard --duration 1s {scenarios} --limits {}",
        limits.display()
    );
    let suite = perf(&words).unwrap();
    assert!(
        suite.json["skipped"][0]
            .as_str()
            .unwrap()
            .starts_with("steady: ")
    );
    assert_eq!(suite.good()["verified_records"], Value::Null);
    let limit = probe.json["limits"]["synced_write_mb_per_second"]
        .as_f64()
        .unwrap();
    let share = suite.good()["shares"]["produce_mb_per_second"]["value"]
        .as_f64()
        .unwrap();
    assert!((share * limit / suite.figure("produce_mb_per_second") - 1.0).abs() < 1e-6);
    let limit = &probe.json["limits"]["sustained_write_mb_per_second"];
    let share = &suite.good()["shares"]["produce_mb_per_second"]["sustained"];
    let rate = share.as_f64().unwrap() * limit.as_f64().unwrap();
    assert!((rate / suite.figure("produce_mb_per_second") - 1.0).abs() < 1e-6);
    assert!(suite.json["runs"][1]["figures"]["connections_per_second"].as_f64() > Some(0.0));
}

#[test]
fn text_of_users_stays_text_in_the_page_and_on_the_terminal() {
    let evil = "<script>\"&\u{1b}[2J";
    let scenario = SCENARIOS[0];
    let plan = crate::run::Plan {
        scenario,
        workload: scenario.workload(),
        background: None,
        window: Window::OPEN,
        bytes_max: None,
        lines: None,
        fault: None,
        sweep: Some(evil.to_owned()),
        preparation: crate::run::RunPreparation::default(),
    };
    let mut run = crate::report::RunResult::empty(evil, &plan);
    run.notes.push(evil.to_owned());
    run.workload.records.compression = evil.to_owned();
    run.set("produce_mb_per_second", 1.0);
    run.set("produce_p99_ms", 1.0);
    let mut report = crate::report::Report::new();
    report.runs = vec![run.clone(), run];
    report.runs[1].void = Some(evil.to_owned());
    report.skipped.push(evil.to_owned());
    assert!(
        !report.html().contains("<script") && report.html().contains("&lt;script&gt;&quot;&amp;")
    );
    assert!(!report.text().contains('\u{1b}'));
}

#[test]
fn each_scenario_is_valid_and_in_the_manual() {
    let manual = include_str!("../../../../ops/manual/perf.md");
    for scenario in SCENARIOS {
        scenario.workload().check().unwrap();
        assert!(figure::names().any(|name| name == scenario.headline));
        let row = format!("| `{}` | {} |", scenario.name, scenario.about);
        assert!(manual.contains(&row), "{row}");
    }
}
