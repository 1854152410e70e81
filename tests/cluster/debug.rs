//! Traces, slow requests, profiles, and the bundle. `tests/tracing/run` adds real collectors.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;
use std::sync::mpsc::Receiver;

use serde_json::Value;
use streambus_harness::http::Http;
use streambus_harness::site::{Site, together};
use streambus_harness::topics::fill;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};

use crate::cli::{CommandOutput, client, good};
use crate::process::{Broker, eventually};
use crate::wire::{PATIENCE, Wire};

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");
const ALL_TO_STDOUT: &str = "tracing.exporter=stdout tracing.sampler=always";
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4700";
const CALLER: &str = "00f067aa0ba90200";

/// The status and the body of a route.
fn get(broker: &Broker, path: &str, header: &str) -> (u16, String) {
    let http = Http::to("http", broker).outside_the_api().header(header);
    http.text(&format!("GET {path}"), &Value::Null)
}

fn json(broker: &Broker, path: &str) -> Value {
    let (status, body) = get(broker, path, "Accept: */*");
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

/// Skips spans until one fits.
fn next_span(lines: &Receiver<String>, fits: impl Fn(&Value) -> bool) -> Value {
    let deadline = std::time::Instant::now() + PATIENCE;
    loop {
        let left = deadline.checked_duration_since(std::time::Instant::now());
        let line = lines.recv_timeout(left.expect("no span fits")).unwrap();
        if let Some(span) = serde_json::from_str(&line).ok().filter(&fits) {
            return span;
        }
    }
}

/// The names of a span's stages, which must add up to it.
fn stages(span: &Value) -> String {
    let stages = span["stages"].as_array().unwrap().iter();
    let took = |of: &Value| of["duration_ms"].as_f64().unwrap();
    let sum: f64 = stages.clone().map(took).sum();
    assert!((sum - took(span)).abs() < 0.01, "{span}");
    let names: Vec<&str> = stages.map(|one| one["name"].as_str().unwrap()).collect();
    names.join(" ")
}

/// Produces one record to partition 0 of `t`, with a `traceparent` that has these flags.
fn produce_in_trace(bootstrap: SocketAddr, flags: &str) -> String {
    let header = format!("traceparent=00-{TRACE}-{CALLER}-{flags}");
    good(
        bootstrap,
        &[
            "topic",
            "produce",
            "t",
            "-p0",
            "--no-idempotence",
            "-H",
            &header,
        ],
        b"v",
    );
    header
}

#[test]
fn a_sampled_produce_shows_its_stages_in_the_trace_of_its_record() {
    let site = Site::new(PROGRAM);
    let only_parents = "tracing.exporter=stdout tracing.ratio=0 tracing.slow_request_ms=0";
    let mut broker = site.start(0, only_parents);
    let lines = broker.output_lines();
    good(broker.core, &["topic", "create", "t"], b"");
    let headers = ["00", "01"].map(|flags| produce_in_trace(broker.core, flags));
    let parent = format!("traceparent: 00-{TRACE}-{CALLER}-01");
    assert_eq!(get(&broker, "/debug/stats", &parent).0, 200);

    let [produce, http] = [(); 2].map(|()| next_span(&lines, |_| true));
    assert_eq!(produce["name"], "Produce");
    assert_eq!(stages(&produce), "parse queue sync respond");
    assert_eq!(produce["attributes"]["messaging.destination.name"], "t");
    assert_eq!(http["name"], "GET /debug/stats");
    for span in [&produce, &http] {
        assert!(span["trace_id"] == TRACE && span["parent_span_id"] == CALLER);
    }
    let read = Http::to("http", &broker).get("/topics/t/records");
    let stored = read["items"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|record| record["headers"].as_array().unwrap());
    let stored =
        stored.map(|header| format!("{}={}", header["name"], header["value"]).replace('"', ""));
    assert_eq!(stored.collect::<Vec<_>>(), headers);
}

#[test]
fn a_cluster_traces_hops_replication_fetches_storage_and_raft() {
    let site = Site::new(PROGRAM);
    let nodes = together(|node| {
        let small = "storage.memtable_bytes=1MiB storage.wal_file_bytes=4MiB";
        let mut broker = site.member(node, &format!("{small} {ALL_TO_STDOUT}"));
        (broker.output_lines(), broker)
    });
    // A connection to a node as one broker ends on any of its cores.
    let bootstrap = nodes[0].1.node;
    client(bootstrap).create_topic("t", 6, 3).unwrap();
    let records = format!("{}\n", "v".repeat(50_000)).repeat(24);
    let mut missing = BTreeSet::from([
        "Produce parse hop queue sync replication respond",
        "Fetch parse wait read respond",
        "CreateTopics ",
        "metadata.command ",
        "raft.append ",
        "storage.commit ",
        "storage.flush ",
    ]);
    good(bootstrap, &["topic", "produce", "t"], b"first\n");
    good(bootstrap, &["topic", "consume", "t"], b"");
    eventually("each kind of span is seen", || {
        good(bootstrap, &["topic", "produce", "t"], records.as_bytes());
        let lines = nodes.iter().flat_map(|(lines, _)| lines.try_iter());
        for span in lines.filter_map(|line| serde_json::from_str::<Value>(&line).ok()) {
            let has_stages = span["stages"][0].is_object();
            let stages = if has_stages {
                stages(&span)
            } else {
                String::new()
            };
            missing.remove(&*format!("{} {stages}", span["name"].as_str().unwrap()));
        }
        println!("{missing:?}");
        missing.is_empty()
    });
}

#[test]
fn slow_requests_are_kept_though_the_collector_is_dead() {
    let site = Site::new(PROGRAM);
    // It takes connections and never answers.
    let dead = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = dead.local_addr().unwrap();
    let rest = "tracing.slow_request_ms=1";
    let tracing = format!("tracing.exporter=otlp-http tracing.endpoint={address} {rest}");
    let broker = site.start(0, &format!("{tracing} tracing.sampler=never"));
    let mut round = 0;
    let mut slow = None;
    eventually("a produce request takes a millisecond", || {
        round += 1;
        fill(broker.core, &format!("t{round}"), 1, 4);
        let listed = json(&broker, "/debug/slow?limit=1000");
        let mut items = listed["items"].as_array().unwrap().iter();
        slow = items.find(|one| one["stages"][0].is_object()).cloned();
        slow.is_some()
    });
    let slow = slow.unwrap();
    assert_eq!(stages(&slow), "parse queue sync respond");
    assert!(slow["slow"] == true && slow["duration_ms"].as_f64() >= Some(1.0));
    eventually("a slow request is logged with its ids", || {
        let log = site.logs();
        let mut lines = log
            .lines()
            .filter_map(|line| serde_json::from_str(line).ok());
        lines.any(|line: Value| line["trace_id"].is_string() && line["request_id"].is_string())
    });
    for (path, status, words) in [
        ("/debug/slow?limit=0", 400, "from 1 to 1000"),
        ("/debug/slow?limt=1", 400, "use limit"),
        ("/debug/pprof/heap", 404, "profiling.enabled=true"),
    ] {
        let (found, body) = get(&broker, path, "Accept: */*");
        assert!(found == status && body.contains(words), "{path}: {body}");
    }
    broker.stop();
}

#[test]
fn a_fetch_that_waits_for_records_is_not_slow() {
    let site = Site::new(PROGRAM);
    let mut broker = site.start(0, &format!("node.cores=1 {ALL_TO_STDOUT}"));
    let lines = broker.output_lines();
    good(broker.core, &["topic", "create", "t"], b"");
    let topic = FetchTopic {
        topic: "t".into(),
        partitions: vec![FetchPartition {
            partition_max_bytes: 1_024,
            ..Default::default()
        }]
        .into(),
        ..Default::default()
    };
    let request = FetchRequest {
        max_wait_ms: 600,
        min_bytes: 1,
        topics: vec![topic].into(),
        ..Default::default()
    };
    assert_eq!(
        Wire::connect(broker.node).ask(&request, 11, |answer| answer.error_code),
        0
    );
    let fetch = next_span(&lines, |span| span["name"] == "Fetch");
    let took = |of: &Value| of["duration_ms"].as_f64().unwrap();
    assert!(took(&fetch) > 500.0, "{fetch}");
    let own_ms = took(&fetch) - took(&fetch["stages"][1]);
    assert_eq!(fetch["slow"], own_ms >= 250.0, "{fetch}");
}

#[test]
fn profiles_name_the_functions_of_the_broker() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "profiling.enabled=true");
    let mut round = 0;
    eventually("a core is sampled in a handler", || {
        round += 1;
        let path = "/debug/pprof/profile?seconds=1&hertz=250&format=svg";
        let (status, graph) = std::thread::scope(|scope| {
            scope.spawn(|| fill(broker.core, &format!("t{round}"), 1, 16));
            get(&broker, path, "Accept: */*")
        });
        assert_eq!(status, 200, "{graph}");
        graph.contains("streambus_broker_kafka::")
    });
    client(broker.core).create_topic("wide", 10_000, 1).unwrap();
    let (status, heap) = get(&broker, "/debug/pprof/heap?format=svg", "Accept: */*");
    assert!(status == 200 && heap.contains("streambus"), "{heap}");
    assert!(!heap.contains("streambus_profile::heap"), "{heap}");

    eventually("both cores show the memory of their memtables", || {
        let cores = json(&broker, "/debug/stats")["cores"].clone();
        let bytes = |core: usize, name: &str| cores[core]["memory_bytes"][name].as_u64();
        let kinds = ["memtables", "memtables_kept"].into_iter();
        let all = kinds.flat_map(|name| [bytes(0, name), bytes(1, name)]);
        all.sum::<Option<u64>>() >= Some(16 << 20) && cores[1]["tasks"].as_u64() > Some(0)
    });
}

#[test]
fn a_dump_shows_what_the_tasks_of_each_thread_wait_for() {
    let site = Site::new(PROGRAM);
    let nodes = together(|node| {
        site.member(
            node,
            &format!("node.cores=1 profiling.enabled={}", node == 0),
        )
    });
    for route in ["/debug/tasks", "/debug/steps"] {
        assert_eq!(get(&nodes[1], route, "Accept: */*").0, 404);
    }
    let mut idle: Vec<_> = (0..30).map(|_| client(nodes[0].core)).collect();
    let (status, dump) = get(&nodes[0], "/debug/tasks", "Accept: */*");
    let threads = dump
        .lines()
        .filter(|line| line.starts_with("# ") && line.ends_with(" tasks"));
    assert_eq!((status, threads.count()), (200, 2), "{dump}");
    let are_connections = |part: &str| {
        let count = part
            .split_once(" tasks in")
            .and_then(|(count, _)| count.parse().ok());
        count >= Some(idle.len()) && part.contains("kafka::connection")
    };
    assert!(
        dump.split("\n\n").any(are_connections) && dump.contains("quorum"),
        "{dump}"
    );
    idle[0].create_topic("t", 1, 1).unwrap();
}

#[test]
fn a_bundle_has_what_an_admin_may_see_and_no_secret() {
    let site = Site::new(PROGRAM);
    let file = |name: &str, text: &str| {
        fs::write(site.path(name), text).unwrap();
        site.path(name).display().to_string()
    };
    let password = file("password", "hush-hush");
    file("admin", "user = \"admin\"\npassword_file = \"password\"\n");
    let admin = format!("security.admin_user=admin security.admin_password_file={password}");
    let secured = "listeners.core.sasl=PLAIN listeners.node.sasl=PLAIN security.authorize=true";
    let broker = site.start(0, &format!("{admin} {secured} profiling.enabled=true"));
    let run = |program: &str, line: &str| {
        let mut command = Command::new(program);
        command.args(line.split(' ')).current_dir(site.path(""));
        let output = command.env("XDG_CONFIG_HOME", site.path("")).output();
        CommandOutput::from(output.unwrap())
    };
    let line = format!(
        "debug bundle --admin={} --seconds=1 --output=b.tar.gz",
        broker.admin
    );
    let stranger = run(PROGRAM, &line);
    assert!(
        stranger.code == Some(1) && stranger.errors.contains("--profile"),
        "{stranger:?}"
    );
    assert!(!site.path("b.tar.gz").exists());

    let line = format!("{line} --profile=./admin");
    assert_eq!(run(PROGRAM, &line).code, Some(0));
    let again = run(PROGRAM, &line);
    assert!(
        again.code == Some(1) && again.errors.contains("exists"),
        "{again:?}"
    );
    let names = run("tar", "-tzf b.tar.gz").out;
    for name in ["settings.json", "metrics.txt", "topics.json", "cpu.pprof"] {
        assert!(
            names.contains(&format!("streambus-bundle/{name}\n")),
            "{names}"
        );
    }
    assert!(!names.contains("missing.txt"), "{names}");
    let all = Command::new("tar")
        .arg("-xzOf")
        .arg(site.path("b.tar.gz"))
        .output();
    let all = String::from_utf8_lossy(&all.unwrap().stdout).into_owned();
    assert!(all.contains("security.admin_password_file") && !all.contains("hush-hush"));
}

#[test]
fn a_bundle_goes_to_standard_output_without_other_text() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "node.cores=1");
    let line = format!("debug bundle --admin {} --output -", broker.admin);
    let mut command = Command::new(PROGRAM);
    command.args(line.split(' ')).current_dir(site.path(""));
    command.env("XDG_CONFIG_HOME", site.path(""));
    let packed = command.output().unwrap();
    assert!(packed.status.success(), "{packed:?}");
    assert!(!site.path("-").exists());

    let archive = site.path("b.tar.gz");
    fs::write(&archive, packed.stdout).unwrap();
    let listed = Command::new("tar").arg("-tzf").arg(archive).output();
    let listed = CommandOutput::from(listed.unwrap());
    assert_eq!((listed.code, &*listed.errors), (Some(0), ""));
    assert!(listed.out.contains("/settings.json\n"), "{listed:?}");
}

#[test]
fn a_platforms_variables_neither_stop_a_node_nor_lose_their_tls() {
    let site = Site::new(PROGRAM);
    let collector = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = collector.local_addr().unwrap().to_string();
    let start = |endpoint: &str, (name, value): (&str, &str)| {
        let mut command = site.node_command(None, 0, "node.cores=1 tracing.sampler=always");
        let variables = [("ENDPOINT", endpoint), ("PROTOCOL", "grpc"), (name, value)];
        command.envs(variables.map(|(name, value)| (format!("OTEL_EXPORTER_OTLP_{name}"), value)));
        site.launch(0, command)
    };
    start(&format!("grpc://{at}?key=hush"), ("TIMEOUT", "soon")).stop();
    start(&format!("https://{at}"), ("CERTIFICATE", "/not/mounted")).stop();
    let logs = site.logs();
    assert!(
        logs.contains("_ENDPOINT is ignored")
            && logs.contains("_CERTIFICATE is ignored")
            && !logs.contains("hush")
    );
    let node = start(&at, ("INSECURE", "false"));
    let mut first = [0];
    client(node.node).list_topics().unwrap();
    collector.set_nonblocking(true).unwrap();
    eventually("the node calls", || {
        collector
            .accept()
            .and_then(|(mut it, _)| it.read_exact(&mut first))
            .is_ok()
    });
    assert_eq!(first, [0x16], "a handshake of TLS begins so");
}
