//! The REST API.

mod cluster;
mod console;
pub(crate) mod records;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
pub(crate) use streambus_harness::http::{Http, column};
use streambus_harness::site::Site;

use crate::cli::{CommandOutput, client};
use crate::process::{Broker, eventually};

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");

/// A node, and a caller of it.
fn start(site: &Site, node: usize, settings: &str) -> (Broker, Http) {
    let broker = site.start(node, settings);
    let http = Http::to("http", &broker);
    (broker, http)
}

#[test]
fn topics_are_created_listed_changed_and_deleted() {
    let site = Site::new(PROGRAM);
    let (_broker, http) = start(&site, 0, "");
    let new = json!({"name": "b", "partitions": 2, "settings": {"retention.ms": 60_000}});
    assert_eq!(
        http.expect(200, "POST /topics?dry_run=true", &new)["replication_factor"],
        1
    );
    http.bare(404, "GET /topics/b");
    http.expect(201, "POST /topics", &new);
    assert_eq!(
        http.expect(409, "POST /topics", &new)["error"]["code"],
        "already_exists"
    );
    for (name, partitions, bytes) in [("a", 3, 10), ("c", 1, 9_000)] {
        http.expect(
            201,
            "POST /topics",
            &json!({"name": name, "partitions": partitions}),
        );
        let records = json!({"records": [{"value": "x".repeat(bytes)}]});
        http.expect(200, &format!("POST /topics/{name}/records"), &records);
    }
    for (query, names) in [
        ("", json!(["a", "b", "c"])),
        ("sort=partitions", json!(["c", "b", "a"])),
        ("sort=size&order=desc", json!(["c", "a", "b"])),
    ] {
        let first = http.get(&format!("/topics?limit=2&{query}"));
        let cursor = first["next_cursor"].as_str().unwrap();
        let last = http.get(&format!("/topics?limit=2&cursor={cursor}&{query}"));
        let found = json!([
            column(&first, "name"),
            column(&last, "name"),
            last["total"],
            last["next_cursor"]
        ]);
        assert_eq!(
            found,
            json!([[names[0], names[1]], [names[2]], 3, null]),
            "{query}"
        );
    }
    assert_eq!(column(&http.get("/topics?search=C"), "name"), json!(["c"]));

    let patch =
        json!({"partitions": 4, "settings": {"retention.ms": null, "retention.bytes": "1GiB"}});
    http.expect(200, "PATCH /topics/b?dry_run=true", &patch);
    http.expect(
        400,
        "PATCH /topics/b",
        &json!({"partitions": 1, "settings": {"retention.ms": 5}}),
    );
    let shape = |topic: Value| json!([topic["partitions"], topic["settings"]]);
    assert_eq!(
        shape(http.get("/topics/b")),
        json!([2, {"retention.ms": "60000"}])
    );
    for _ in 0..2 {
        http.expect(200, "PATCH /topics/b", &patch);
        assert_eq!(
            shape(http.get("/topics/b")),
            json!([4, {"retention.bytes": "1073741824"}])
        );
    }
    deletes_and_refuses(&http);
}

/// Needs the topics `a`, `b` with four partitions, and `c` with one record.
fn deletes_and_refuses(http: &Http) {
    http.bare(400, "DELETE /topics/c/partitions/0/records?before=2");
    for (dry_run, start) in [(true, "0"), (false, "1")] {
        http.bare(
            200,
            &format!("DELETE /topics/c/partitions/0/records?before=1&dry_run={dry_run}"),
        );
        let partition = &http.get("/topics/c/partitions?int64=string")["items"][0];
        assert_eq!(
            json!([partition["start_offset"], partition["end_offset"]]),
            json!([start, "1"])
        );
    }
    for (status, line) in [
        (400, "DELETE /topics/a?dryrun=true"),
        (200, "DELETE /topics/a?dry_run=true"),
        (200, "DELETE /topics/a"),
        (404, "DELETE /topics/a"),
        (404, "GET /topics/b/partitions/4"),
        (400, "GET /topics/b/partitions/x"),
        (400, "GET /topics?limit=1001"),
        (400, "GET /topics?cursor=!"),
        (415, "POST /topics"),
        (405, "PUT /topics"),
        (404, "GET /nothing"),
    ] {
        http.bare(status, line);
    }
    for wrong in [
        json!({"name": "a b"}),
        json!({"name": "d", "partition": 1}),
        json!({"name": "d", "partitions": -1}),
    ] {
        http.expect(400, "POST /topics", &wrong);
    }
    http.expect(413, "POST /topics", &json!({"name": "x".repeat(600_000)}));
}

#[test]
fn groups_show_their_lag_and_seek() {
    let site = Site::new(PROGRAM);
    let (_broker, http) = start(&site, 0, "");
    http.expect(201, "POST /topics", &json!({"name": "t", "partitions": 2}));
    let records: Vec<Value> = (0..10)
        .map(|at| json!({"value": "v", "partition": at % 2}))
        .collect();
    http.expect(
        200,
        "POST /topics/t/records",
        &json!({ "records": records }),
    );
    let group = "/groups/a%2Fb%20%C3%BC";
    let to_start = json!({"to": "start", "topics": ["t"]});
    let seek = format!("POST {group}/seek");
    http.expect(200, &format!("{seek}?dry_run=true"), &to_start);
    http.bare(404, &format!("GET {group}"));
    for (body, lags) in [
        (to_start, [5, 5]),
        (json!({"to": "shift-by:2"}), [3, 3]),
        (
            json!({"to": "-1", "topics": ["t"], "partitions": [1]}),
            [3, 1],
        ),
        (
            json!({"offsets": [{"topic": "t", "partition": 0, "offset": "99"}]}),
            [0, 1],
        ),
    ] {
        http.expect(200, &seek, &body);
        assert_eq!(
            column(&http.get(&format!("{group}/offsets")), "lag"),
            json!(lags),
            "{body}"
        );
    }
    http.expect(400, &seek, &json!({"to": "from-file:offsets.csv"}));
    let listed = http.get("/groups?topic=t&state=empty");
    assert_eq!(
        json!([column(&listed, "id"), column(&listed, "lag")]),
        json!([["a/b ü"], [1]])
    );
    assert_eq!(http.get("/groups?topic=other")["total"], 0);
    for (status, query) in [(200, "?dry_run=true"), (200, ""), (404, "")] {
        http.bare(status, &format!("DELETE {group}{query}"));
    }
}

#[test]
fn an_open_transaction_is_listed_and_does_not_hang() {
    let site = Site::new(PROGRAM);
    let (broker, http) = start(&site, 0, "");
    let mut client = client(broker.core);
    client.create_topic("t", 1, 1).unwrap();
    let timeout = Duration::from_mins(10);
    let config = ProducerConfig::default();
    let mut producer = client.transactional_producer("x", timeout, config).unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("t", 0), None, b"v")
        .unwrap();
    producer.flush().unwrap();
    assert_eq!(
        column(&http.get("/transactions?state=ongoing"), "id"),
        json!(["x"])
    );
    let open = http.get("/transactions/x?int64=string");
    assert_eq!(open["partitions"], json!([{"topic": "t", "partition": 0}]));
    assert_eq!(
        http.get("/hanging-transactions?older_than_ms=0")["total"],
        0
    );
    let abort = json!({"topic": "t", "partition": 0, "producer_id": open["producer_id"]});
    let refused = http.expect(409, "POST /hanging-transactions/abort", &abort);
    assert!(refused.to_string().contains("does not hang"), "{refused}");
    http.bare(404, "GET /transactions/y");
}

#[test]
fn settings_change_and_a_log_level_expires() {
    let site = Site::new(PROGRAM);
    let (_broker, http) = start(&site, 0, "log.level=warn");
    for (owner, value, source) in [("cluster", "5000", "cluster"), ("nodes/0", "7000", "node")] {
        let patch = json!({"settings": {"topics.retention_ms": value}});
        http.expect(200, &format!("PATCH /{owner}/settings"), &patch);
        let all = http.get(&format!("/{owner}/settings?limit=1000"));
        let mut all = all["items"].as_array().unwrap().iter();
        let found = all.find(|one| one["name"] == "log.retention.ms").unwrap();
        assert_eq!(
            json!([found["value"], found["source"]]),
            json!([value, source])
        );
    }
    http.expect(
        400,
        "PATCH /cluster/settings",
        &json!({"settings": {"data.dir": "x"}}),
    );

    // Each change logs a line at the level info, before it takes effect.
    let log = || site.logs();
    let set = |level: &str, ms: u64| {
        http.expect(
            200,
            "PUT /log-level",
            &json!({"level": level, "duration_ms": ms}),
        )
    };
    http.expect(400, "PUT /log-level", &json!({"level": "loud"}));
    set("info", 600_001);
    assert_eq!(http.get("/log-level")["level"], "info");
    set("info", 1);
    http.until("/log-level", "/level", &json!("warn"));
    set("info", 600_002);
    set("info", 600_003);
    eventually("the level info is logged", || log().contains(":600003"));
    assert!(
        !log().contains(":600001") && !log().contains(":600002"),
        "{}",
        log()
    );
    assert_eq!(http.bare(200, "DELETE /log-level")["level"], "warn");
}

#[test]
fn an_open_node_refuses_other_sites_and_what_its_settings_forbid() {
    let site = Site::new(PROGRAM);
    let (broker, http) = start(&site, 0, "");
    let new = json!({"name": "t"});
    for headers in [
        &["Origin: http://other.example"][..],
        &["Origin: null"],
        &["Host: other.example"],
        &["Host: other.example", "Origin: http://other.example"],
    ] {
        let caller = headers
            .iter()
            .fold(http.clone(), |http, one| http.header(one));
        caller.expect(403, "POST /topics", &new);
        caller.bare(403, "GET /topics");
    }
    http.header(&format!("Origin: http://{}", broker.admin))
        .expect(201, "POST /topics", &new);
    broker.stop();

    let public = "admin.address=0.0.0.0:0";
    let (broker, http) = start(&site, 0, public);
    assert_eq!(http.get("/whoami")["may_change"], false);
    http.get("/topics/t");
    for line in [
        "DELETE /topics/t",
        "GET /topics/t/records",
        "GET /topics/t/tail",
        "GET /topics/t/keys/k",
        "GET /topics/t/latest",
    ] {
        assert!(
            http.bare(403, line).to_string().contains("admin.anonymous"),
            "{line}"
        );
    }
    broker.stop();

    let (_broker, http) = start(&site, 0, &format!("{public} admin.anonymous=change"));
    http.get("/topics/t/records");
    http.bare(200, "DELETE /topics/t");
}

#[test]
fn idle_connections_leave_room_for_a_probe() {
    let site = Site::new(PROGRAM);
    let (broker, _) = start(&site, 0, "");
    let probe = |_| {
        let mut stream = TcpStream::connect(broker.admin).unwrap();
        let mut head = [0; 12];
        // Less than the minute after which the server closes an idle connection.
        stream
            .set_read_timeout(Some(Duration::from_secs(45)))
            .unwrap();
        stream
            .write_all(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
            .unwrap();
        stream.read_exact(&mut head).unwrap();
        assert_eq!(&head, b"HTTP/1.1 200");
        stream
    };
    let _open: Vec<TcpStream> = (0..100).map(probe).collect();
}

#[test]
fn top_shows_cores_topics_and_groups() {
    let site = Site::new(PROGRAM);
    let (broker, http) = start(&site, 0, "");
    http.expect(201, "POST /topics", &json!({"name": "t", "partitions": 1}));
    http.expect(
        200,
        "POST /topics/t/records",
        &json!({"records": [{"value": "v"}]}),
    );
    http.expect(
        200,
        "POST /groups/g/seek",
        &json!({"to": "start", "topics": ["t"]}),
    );
    let top = |format: &str| {
        let mut top = Command::new(PROGRAM);
        top.args([
            "top",
            "--interval=300ms",
            format,
            "--admin",
            &broker.admin.to_string(),
        ]);
        CommandOutput::from(top.output().unwrap()).out
    };
    eventually("top has the topic and the lag", || {
        let shown: Value = serde_json::from_str(&top("--format=json")).unwrap();
        assert_eq!(shown["cores"][1]["core"], 1, "{shown}");
        let mut topics = shown["topics"].as_array().unwrap().iter();
        topics.any(|one| one["topic"] == "t") && shown["groups"][0]["lag"] == 1
    });
    let text = top("--format=text");
    assert!(
        text.starts_with("NODE ") && text.contains("\nt ") && text.contains("\ng "),
        "{text}"
    );
}
