//! SQL queries against nodes: the commands, the routes, restarts and workers.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

use serde_json::{Value, json};
use streambus_client::blocking::Client;
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::partition::TopicPartition;
use streambus_harness::metrics::{counter, scrape};
use streambus_harness::site::Site;

use crate::api::{Http, column};
use crate::cli::{RunningCommand, client, command, good, run};
use crate::process::{Broker, eventually};

mod names;
mod refusals;
mod totals;

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");
const DOUBLED: &str = "INSERT INTO out SELECT k, v * 2 AS d FROM t WHERE v > 1";
const COUNTED: &str = "INSERT INTO out SELECT k, count(*) AS n \
    FROM TUMBLE(t, ts, INTERVAL '10 seconds') GROUP BY k, window_start WITH (lateness = '0 seconds')";

/// A node with the topic `t` of one partition.
fn prepared(site: &Site, settings: &str) -> Broker {
    let broker = site.start(0, settings);
    words(&broker, "topic create t --partitions=1");
    broker
}

fn words(broker: &Broker, line: &str) -> String {
    good(broker.core, &line.split(' ').collect::<Vec<_>>(), b"").out
}

/// The error of a command that must fail.
fn refused(broker: &Broker, arguments: &[&str]) -> String {
    let ran = run(broker.core, arguments, b"");
    assert_eq!(ran.code, Some(1), "{arguments:?}: {ran:?}");
    ran.errors
}

fn produce(broker: &Broker, rows: impl IntoIterator<Item = Value>) {
    let lines: Vec<String> = rows.into_iter().map(|row| row.to_string()).collect();
    good(
        broker.core,
        &["topic", "produce", "t"],
        lines.join("\n").as_bytes(),
    );
}

fn create(broker: &Broker, sql: &str, flags: &[&str]) {
    let arguments = [&["query", "create", "q", "--sql", sql], flags].concat();
    assert_eq!(good(broker.core, &arguments, b"").out, "created query q\n");
}

fn described(broker: &Broker) -> Value {
    serde_json::from_str(&words(broker, "query describe q --format=json")).unwrap()
}

fn await_why(broker: &Broker, words: &str) {
    eventually(&format!("describe says {words:?}"), || {
        described(broker)["why"].to_string().contains(words)
    });
}

/// The committed values of a topic, sorted.
pub(crate) fn committed(client: &mut Client, topic: &str) -> Vec<Value> {
    let partitions = client.wait_for_topic(topic).unwrap().partitions;
    let mut consumer = client.consumer(ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        ..ConsumerConfig::default()
    });
    for index in partitions.into_keys() {
        consumer.assign(TopicPartition::new(topic, index), Start::Earliest);
    }
    let mut rows: Vec<Value> = Vec::new();
    while !consumer.at_end() {
        let polled = consumer.poll(&mut |_, _, record| {
            rows.extend(
                record
                    .value
                    .map(|it| serde_json::from_slice::<Value>(it).unwrap()),
            );
        });
        polled.unwrap();
    }
    rows.sort_by_key(Value::to_string);
    rows
}

/// Waits for as many rows as are expected, and compares them.
#[track_caller]
fn await_rows(broker: &Broker, topic: &str, expected: &Value) {
    let mut client = client(broker.core);
    let mut rows = Vec::new();
    eventually(&format!("{topic} has {expected}"), || {
        rows = committed(&mut client, topic);
        rows.len() >= expected.as_array().unwrap().len()
    });
    assert_eq!(Value::from(rows), *expected);
}

fn await_rejected(broker: &Broker) -> Vec<Value> {
    let mut client = client(broker.core);
    let mut rows = Vec::new();
    eventually("the side topic has a record", || {
        rows = committed(&mut client, "_query.q.rejected");
        !rows.is_empty()
    });
    rows
}

fn topics(broker: &Broker) -> Vec<String> {
    let all = client(broker.core).list_topics().unwrap();
    all.iter().map(|topic| topic.name.to_string()).collect()
}

#[test]
fn a_replaced_query_keeps_its_position_and_its_open_windows() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    let rows = |times: [i64; 2]| times.map(|ts| json!({"k": "a", "ts": ts}));
    produce(&broker, rows([1_000, 11_000]));
    create(&broker, COUNTED, &[]);
    await_rows(&broker, "out", &json!([{"k": "a", "n": 1}]));
    let longer = COUNTED.replace("10 sec", "20 sec");
    let scaled = COUNTED.replace("(*)", "(*) * 100");
    assert!(
        refused(&broker, &["query", "replace", "q", "--sql", &longer]).contains("other windows")
    );
    good(
        broker.core,
        &["query", "replace", "q", "--sql", &scaled, "--dry-run"],
        b"",
    );
    assert_eq!(described(&broker)["sql"], COUNTED);
    good(
        broker.core,
        &["query", "replace", "q", "--sql", &scaled],
        b"",
    );
    eventually("the new text runs", || {
        described(&broker)["state"] == "running"
    });
    produce(&broker, rows([12_000, 21_000]));
    await_rows(
        &broker,
        "out",
        &json!([{"k": "a", "n": 1}, {"k": "a", "n": 200}]),
    );
}

#[test]
fn sql_reads_a_topic_to_its_end_and_stores_nothing() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    let input = b"{\"k\":\"a\",\"v\":1}\nno json\n{\"k\":\"b\",\"v\":2}\n";
    good(broker.core, &["topic", "produce", "t"], input);
    let select = "SELECT k, v * 2 AS d FROM t WHERE v > 1";
    let ran = run(broker.core, &["sql", "--format", "json", select], b"");
    assert_eq!(ran.code, Some(1), "{ran:?}");
    assert_eq!(ran.out, "{\"k\":\"b\",\"d\":4}\n");
    assert!(
        ran.errors
            .contains("1 record gave no row (undecodable); the first is offset 1 of t-0"),
        "{ran:?}"
    );
    let script = format!("\u{feff}{select};\r\nSELECT count(v) AS n FROM t;\r\n-- the end\r\n");
    let ran = good(broker.core, &["sql", "--allow-partial"], script.as_bytes());
    assert_eq!(ran.out, "k     d\nb     4\nn\n2\n");
    assert!(refused(&broker, &["sql", "SELECT k FROM nowhere"]).contains("nowhere does not exist"));
    assert!(refused(&broker, &["sql", "SELECT k,\n  nope(k) FROM t"]).contains("line 2, column 3"));
    assert!(refused(&broker, &["sql", "SELECT k FROM t WHERE vv > 1"]).contains("no field \"vv\""));
    assert!(refused(&broker, &["sql", DOUBLED]).contains("query create"));
    assert_eq!(words(&broker, "query list --format=json"), "[]\n");
    assert_eq!(topics(&broker), ["t"]);
    assert!(!scrape(broker.admin).contains("streambus_query_tasks"));
}

#[test]
fn sql_follows_the_tail_up_to_its_limit() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    produce(&broker, [json!({"v": 1})]);
    let mut tail = command(
        broker.core,
        &[
            "sql",
            "--follow",
            "--format=json",
            "SELECT v FROM t LIMIT 2",
        ],
    );
    let mut tail = tail
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut errors = BufReader::new(tail.stderr.take().unwrap()).lines();
    assert!(errors.next().unwrap().unwrap().starts_with("following t"));
    produce(&broker, (2..5).map(|v| json!({ "v": v })));
    assert_eq!(
        tail.wait_with_output().unwrap().stdout,
        b"{\"v\":2}\n{\"v\":3}\n"
    );
    let all = [
        "sql",
        "-f",
        "--from=start",
        "--format=json",
        "SELECT v FROM t LIMIT 1",
    ];
    assert_eq!(
        RunningCommand::start(broker.core, &all).end_by_itself().out,
        "{\"v\":1}\n"
    );
}

#[test]
fn a_query_is_created_paused_resumed_and_deleted() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    for (name, sql, why) in [
        ("q", "SELECT k FROM t", "INSERT INTO"),
        ("q", "INSERT INTO t SELECT k FROM t", "its own output"),
        (
            "q",
            "INSERT INTO out SELECT k FROM nowhere",
            "does not exist",
        ),
        ("a.b", DOUBLED, "is refused"),
    ] {
        let errors = refused(&broker, &["query", "create", name, "--sql", sql]);
        assert!(errors.contains(why), "{errors}");
    }
    good(
        broker.core,
        &["query", "create", "q", "--sql", DOUBLED, "--dry-run"],
        b"",
    );
    assert_eq!(topics(&broker), ["t"]);
    produce(&broker, [json!({"k": "old", "v": 9})]);
    create(&broker, DOUBLED, &["--from=end"]);
    assert!(refused(&broker, &["query", "create", "q", "--sql", DOUBLED]).contains("exists"));
    await_why(&broker, "no records");
    produce(
        &broker,
        [json!({"k": "a", "v": 1}), json!({"k": "b", "v": 2})],
    );
    good(broker.core, &["topic", "produce", "t"], b"no json\n");
    await_rows(&broker, "out", &json!([{"k": "b", "d": 4}]));
    await_why(&broker, "rejected 1 record");
    eventually("the figures are described", || {
        let query = described(&broker);
        let figures = ["state", "read", "written", "lag"].map(|name| &query[name]);
        json!(figures) == json!(["running", 3, 1, 0])
    });
    let rejected = await_rejected(&broker);
    assert_eq!(
        json!([rejected[0]["reason"], rejected[0]["offset"]]),
        json!(["undecodable", 3])
    );
    let written = "streambus_query_records_total{kind=\"written\"}";
    eventually("the row is counted", || {
        counter(&scrape(broker.admin), written) == 1
    });
    assert!(words(&broker, "query list").contains("running"));

    words(&broker, "query pause q");
    await_why(&broker, "User:ANONYMOUS paused it");
    let group = client(broker.core)
        .gather_groups()
        .unwrap()
        .whole()
        .unwrap()
        .remove(0)
        .id;
    // The position in the changelog counts, also if the group has lost its offsets.
    eventually("the worker leaves", || {
        client(broker.core).delete_group(&group).is_ok()
    });
    produce(&broker, [json!({"k": "c", "v": 3})]);
    assert!(words(&broker, "query describe q").contains("state     paused"));
    assert_eq!(committed(&mut client(broker.core), "out").len(), 1);
    words(&broker, "query resume q");
    await_rows(
        &broker,
        "out",
        &json!([{"k": "b", "d": 4}, {"k": "c", "d": 6}]),
    );

    words(&broker, "query delete q");
    assert!(
        topics(&broker)
            .iter()
            .all(|name| !name.starts_with("_query."))
    );
    assert!(refused(&broker, &["query", "describe", "q"]).contains("does not exist"));
    assert_eq!(committed(&mut client(broker.core), "out").len(), 2);
}

fn event(key: &str, second: i64) -> Value {
    json!({"k": key, "ts": second * 1_000})
}

#[test]
fn open_windows_survive_a_crash_of_the_node() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    create(&broker, COUNTED, &["--partitions=2"]);
    produce(&broker, [event("a", 1), event("a", 11), event("b", 12)]);
    await_rows(&broker, "out", &json!([{"k": "a", "n": 1}]));
    eventually("the open window is described", || {
        let query = described(&broker);
        query["state_bytes"].as_u64() > Some(0) && query["why"].to_string().contains("window")
    });
    broker.kill();
    let broker = site.start(0, "");
    produce(&broker, [event("late", 2), event("a", 13), event("c", 21)]);
    let rows = json!([{"k": "a", "n": 1}, {"k": "a", "n": 2}, {"k": "b", "n": 1}]);
    await_rows(&broker, "out", &rows);
    let rejected = await_rejected(&broker);
    assert_eq!(
        json!([rejected.len(), rejected[0]["reason"]]),
        json!([1, "late"])
    );
}

#[test]
fn a_query_pauses_at_its_limit_of_state_and_says_so() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "queries.state_bytes_max=8KiB");
    create(&broker, COUNTED, &["--state-limit=2KiB"]);
    let keys = || (0..500).map(|key| format!("{key:03}"));
    produce(&broker, keys().map(|key| event(&key, 1)));
    await_why(&broker, "--state-limit");
    assert_eq!(described(&broker)["state"], "paused");
    words(&broker, "query resume q --state-limit=1MiB");
    await_why(&broker, "queries.state_bytes_max");
    broker.stop();
    let broker = site.start(0, "");
    assert_eq!(described(&broker)["state"], "paused");
    words(&broker, "query resume q");
    produce(&broker, [event("next", 11)]);
    await_rows(
        &broker,
        "out",
        &keys().map(|key| json!({"k": key, "n": 1})).collect(),
    );
}

/// A worker process, which ends with the test.
pub(crate) struct WorkerProcess(pub(crate) Child);

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_worker_of_its_own_takes_over_when_another_is_killed() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "queries.threads=0");
    let worker = |name| {
        let mut worker = command(
            broker.core,
            &["query", "worker", "--threads=1", "--name", name],
        );
        WorkerProcess(worker.stderr(Stdio::null()).spawn().unwrap())
    };
    let await_worker = |name: &str| {
        eventually("the worker runs all tasks", || {
            let tasks = described(&broker)["tasks"].take();
            let runs = |task: &Value| task["worker"] == name && task["state"] == "running";
            tasks.as_array().unwrap().iter().all(runs)
        });
    };
    create(&broker, COUNTED, &[]);
    produce(&broker, [event("a", 1), event("a", 11)]);
    await_why(&broker, "no worker runs 2 tasks");
    let first = worker("first");
    await_worker("first");
    await_rows(&broker, "out", &json!([{"k": "a", "n": 1}]));
    let mut second = worker("second");
    drop(first);
    produce(&broker, [event("a", 12), event("a", 21)]);
    await_worker("second");
    await_rows(
        &broker,
        "out",
        &json!([{"k": "a", "n": 1}, {"k": "a", "n": 2}]),
    );
    let counts = |state: &str, count: u8| {
        scrape(broker.admin).contains(&format!("query_tasks{{state=\"{state}\"}} {count}"))
    };
    produce(&broker, vec![json!({"ts": "never"}); 100]);
    eventually("the node counts the rejecting task", || {
        counts("failing", 1)
    });
    assert!(counts("running", 0));
    produce(&broker, vec![event("a", 22); 100]);
    eventually("the task has recovered", || counts("failing", 0));
    streambus_shards::ask_to_stop(second.0.id());
    assert_eq!(second.0.wait().unwrap().code(), Some(0));
}

#[test]
fn a_query_reads_and_writes_with_schemas_of_the_registry() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    let registry = format!("--registry={}/registry", broker.admin);
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"k","type":["null","string"]},{"name":"d","type":"int"}]}"#;
    let protobuf = "syntax = \"proto3\"; message M { string k = 1; int64 v = 2; }";
    good(
        broker.core,
        &["schema", "create", "out-value", &registry],
        avro.as_bytes(),
    );
    let arguments = ["schema", "create", "t-value", "--type=protobuf", &registry];
    good(broker.core, &arguments, protobuf.as_bytes());
    let rows = b"{\"k\":\"a\",\"v\":2}\n{\"k\":\"too large for an int\",\"v\":4000000000}\n";
    good(
        broker.core,
        &["topic", "produce", "t", "--encode", &registry],
        rows,
    );
    create(&broker, DOUBLED, &[]);
    await_why(&broker, "rejected 1 record");
    let rejected = await_rejected(&broker);
    assert_eq!(rejected[0]["reason"], "unwritable");
    let select = "SELECT k, d FROM out LIMIT 1";
    let select = ["sql", "-f", "--from=start", "--format=json", select];
    assert_eq!(
        good(broker.core, &select, b"").out,
        "{\"k\":\"a\",\"d\":4}\n"
    );
    let stored = run(broker.core, &["topic", "consume", "out"], b"").out;
    assert!(stored.starts_with('\0'), "{stored:?}");
}

#[test]
fn a_query_says_what_became_of_its_source() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    let row = |v| json!({"k": "a", "v": v});
    create(&broker, DOUBLED, &[]);
    produce(&broker, [row(2)]);
    await_rows(&broker, "out", &json!([{"k": "a", "d": 4}]));
    client(broker.core)
        .create_partitions("t", 2, &[], false)
        .unwrap();
    let line = row(3).to_string();
    good(
        broker.core,
        &["topic", "produce", "t", "--partition=1"],
        line.as_bytes(),
    );
    await_rows(
        &broker,
        "out",
        &json!([{"k": "a", "d": 4}, {"k": "a", "d": 6}]),
    );
    words(&broker, "topic delete out");
    await_why(&broker, "the sink out does not exist");
    produce(&broker, [row(4)]);
    words(&broker, "topic create out");
    await_rows(&broker, "out", &json!([{"k": "a", "d": 8}]));
    words(&broker, "topic delete t");
    await_why(&broker, "topic t does not exist");
    words(&broker, "topic create t");
    await_why(&broker, "deleted and created again");
    let query = described(&broker);
    assert_eq!(query["state"], "paused");
    assert!(!query["why"].to_string().contains("resume"), "{query}");
}

#[test]
fn a_topic_of_the_cluster_is_no_sink() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    for sink in ["__consumer_offsets", "__streambus_queries"] {
        let sql = format!("INSERT INTO {sink} SELECT k FROM t");
        let errors = refused(&broker, &["query", "create", "q", "--sql", &sql]);
        assert!(errors.contains("belongs to the cluster"), "{errors}");
    }
}

#[test]
fn routes_manage_queries_and_send_rows() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    let http = Http::to("http", &broker);
    produce(&broker, (1..4).map(|v| json!({"k": "a", "v": v})));
    let new = json!({"name": "q", "sql": DOUBLED});
    http.expect(200, "POST /queries?dry_run=true", &new);
    http.bare(404, "GET /queries/q");
    http.expect(201, "POST /queries", &new);
    http.expect(409, "POST /queries", &new);
    http.expect(400, "POST /queries", &json!({"name": "r", "sql": "INSERT"}));
    await_rows(
        &broker,
        "out",
        &json!([{"k": "a", "d": 4}, {"k": "a", "d": 6}]),
    );
    http.bare(200, "POST /queries/q/pause");
    http.bare(200, "POST /queries/q/resume?dry_run=true");
    assert_eq!(column(&http.get("/queries"), "state"), json!(["paused"]));
    http.bare(400, "POST /queries/q/resume?state_bytes_max=1");
    http.bare(200, "POST /queries/q/resume?state_bytes_max=4096");
    assert_eq!(http.get("/queries/q")["state_bytes_max"], 4_096);
    http.bare(200, "DELETE /queries/q");
    http.bare(404, "DELETE /queries/q");

    let all = http.get("/sql?sql=SELECT+v+FROM+t");
    assert_eq!(
        json!([all["rows"], all["complete"]]),
        json!([[{"v": 1}, {"v": 2}, {"v": 3}], true])
    );
    let some = http.get("/sql?sql=SELECT+v+FROM+t&limit=1");
    assert_eq!(
        json!([some["rows"], some["complete"]]),
        json!([[{"v": 1}], false])
    );
    http.bare(400, "GET /sql?sql=SELECT+FROM");
    http.bare(404, "GET /sql/stream?sql=SELECT+v+FROM+nowhere");
    let mut events = http.events("/sql/stream?sql=SELECT+v+FROM+t+LIMIT+1");
    assert_eq!(events.next().unwrap()["rows"], json!([]));
    produce(&broker, [json!({"v": 4})]);
    let events: Vec<Value> = events.collect();
    let rows: Vec<_> = events
        .iter()
        .flat_map(|event| event["rows"].as_array().unwrap())
        .collect();
    assert_eq!(
        json!([rows, events.last().unwrap()["complete"]]),
        json!([[{"v": 4}], true])
    );
}

#[test]
fn running_readers_find_a_schema_that_was_missing() {
    const SCHEMA: &[u8] = br#"{"type":"record","name":"R","fields":[{"name":"v","type":"int"}]}"#;
    let site = Site::new(PROGRAM);
    let home = tempfile::tempdir().unwrap();
    let broker = prepared(&site, "");
    let registry = format!("--registry={}/registry", broker.admin);
    // Schema 1, with v = 2.
    let produce_avro = || good(broker.core, &["topic", "produce", "t"], b"\0\0\0\0\x01\x04");
    produce_avro();
    produce(&broker, [json!({"v": 1})]);
    create(&broker, "INSERT INTO out SELECT v FROM t", &[]);
    let tails: [&[&str]; 2] = [
        &[
            "sql",
            "-f",
            "--from=start",
            "--format=json",
            "SELECT v FROM t",
        ],
        &["topic", "consume", "t", "--follow", "--decode", &registry],
    ];
    let _running = tails.map(|tail| {
        let out = std::fs::File::create(home.path().join(tail[0])).unwrap();
        WorkerProcess(command(broker.core, tail).stdout(out).spawn().unwrap())
    });
    let both_print = |row: &str| {
        let printed = |name| std::fs::read_to_string(home.path().join(name)).unwrap();
        tails.iter().all(|tail| printed(tail[0]).contains(row))
    };
    await_rows(&broker, "out", &json!([{"v": 1}]));
    eventually("both pass the unknown id", || both_print(r#"{"v":1}"#));

    good(
        broker.core,
        &["schema", "create", "t-value", &registry],
        SCHEMA,
    );
    produce_avro();
    await_rows(&broker, "out", &json!([{"v": 1}, {"v": 2}]));
    eventually("both decode", || {
        produce_avro();
        both_print(r#"{"v":2}"#)
    });
}
