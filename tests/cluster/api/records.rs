//! Records over HTTP.

use streambus_harness::http::EventStream;

use super::*;

/// All records that a query finds, and the number of pages.
fn read_all(http: &Http, query: &str) -> (Vec<Value>, usize) {
    let mut all = Vec::new();
    let mut cursor = String::new();
    for pages in 1..1_000 {
        let page = http.get(&format!("/topics/t/records?cursor={cursor}&{query}"));
        all.extend(page["items"].as_array().unwrap().iter().cloned());
        match page["next_cursor"].as_str() {
            Some(next) => next.clone_into(&mut cursor),
            None => return (all, pages),
        }
    }
    panic!("the pages of {query} do not end");
}

/// The numbers in the keys of these records, sorted.
fn numbers(records: &[Value]) -> Vec<u64> {
    let keys = records.iter().map(|record| record["key"].as_str().unwrap());
    let mut numbers: Vec<u64> = keys.map(|key| key[1..].parse().unwrap()).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn pages_have_each_matching_record_once() {
    let site = Site::new(PROGRAM);
    let (_broker, http) = start(&site, 0, "");
    http.expect(
        201,
        "POST /topics",
        &json!({"name": "t", "partitions": 3, "settings": {"retention.ms": -1}}),
    );
    let record = |at: u64| {
        json!({
            "key": format!("k{at}"), "value": format!("<{at}>{}", "x".repeat(40_000)), "timestamp_ms": 1_000 + at,
            "headers": [{"name": "rest", "value": (at % 50).to_string()}],
        })
    };
    let records = json!({"records": (0..150).map(record).collect::<Value>()});
    http.expect(200, "POST /topics/t/records?dry_run=true", &records);
    let places = http.expect(200, "POST /topics/t/records", &records);
    for (query, expected) in [
        ("limit=37", (0..150).collect()),
        ("limit=1000", (0..150).collect()),
        ("key=k14", vec![14]),
        (
            "key_contains=14&limit=5",
            [14, 114].into_iter().chain(140..150).collect(),
        ),
        ("value_contains=%3C7%3E", vec![7]),
        ("header=rest=3&limit=1", vec![3, 53, 103]),
        ("from=timestamp:1020&before_ms=1023", vec![20, 21, 22]),
        ("from=end", vec![]),
    ] {
        assert_eq!(numbers(&read_all(&http, query).0), expected, "{query}");
    }
    assert_eq!(read_all(&http, "from=-2&partition=0,2").0.len(), 4);
    let (found, pages) = read_all(&http, "key=k149&scan_bytes=1");
    assert!(pages > 1, "the bound ends a page");
    let place = json!({"partition": found[0]["partition"], "offset": found[0]["offset"]});
    assert_eq!(place, places["records"][149]);
    let cursor = http.get("/topics/t/records?from=end")["cursor"].clone();
    http.bare(
        409,
        &format!(
            "GET /topics/t/records?cursor={}000",
            cursor.as_str().unwrap()
        ),
    );
    for query in [
        "cursor=0-x",
        "from=current",
        "from=soon",
        "partition=a",
        "key=!&filter_encoding=base64",
    ] {
        http.bare(400, &format!("GET /topics/t/records?{query}"));
    }
    // One bad record keeps the others from being written.
    for (status, wrong) in [
        (400, json!({"value": "!", "value_encoding": "base64"})),
        (400, json!({"key": "k"})),
        (
            400,
            json!({"value": "v", "partition": 2, "timestamp_ms": i64::MAX}),
        ),
        (413, json!({"value": "x".repeat(2 << 20), "partition": 2})),
    ] {
        let records = json!({"records": [{"value": "v", "partition": 0}, wrong]});
        http.expect(status, "POST /topics/t/records", &records);
    }
    assert_eq!(http.get("/topics/t")["records"], 150);
}

#[test]
fn a_key_has_its_latest_committed_value() {
    let site = Site::new(PROGRAM);
    let (broker, http) = start(&site, 0, "");
    let new = json!({"name": "t", "partitions": 4, "settings": {"cleanup.policy": "compact"}});
    http.expect(201, "POST /topics", &new);
    let binary = json!({
        "key": "/wA=", "key_encoding": "base64", "value": "gIE=", "value_encoding": "base64",
        "headers": [{"name": "h", "value": "/w==", "encoding": "base64"}],
    });
    let records = json!({"records": [
        {"key": "a/b", "value": "old"}, {"key": "a/b", "value": "new"}, binary,
        {"key": "gone", "value": "v"}, {"key": "gone", "value": null},
        // As if producers chose partitions in different ways.
        {"key": "twice", "value": "later", "partition": 1, "timestamp_ms": 2},
        {"key": "twice", "value": "earlier", "partition": 2, "timestamp_ms": 1},
        {"key": "x", "value": "committed", "partition": 0},
    ]});
    http.expect(200, "POST /topics/t/records", &records);
    let keyless = json!({"records": [{"key": "never", "value": "v", "partition": 0}, {"value": "v", "partition": 1}]});
    http.expect(400, "POST /topics/t/records", &keyless);
    let check = |http: &Http| {
        for (key, value) in [
            ("a%2Fb", "new"),
            ("twice", "later"),
            ("twice?partition=2", "earlier"),
            ("x", "committed"),
        ] {
            assert_eq!(
                http.get(&format!("/topics/t/keys/{key}"))["value"],
                value,
                "{key}"
            );
        }
        let found = http.get("/topics/t/keys/_wA?key_encoding=base64");
        for (field, value) in binary.as_object().unwrap() {
            assert_eq!(found[field], *value, "{field}");
        }
        http.bare(404, "GET /topics/t/keys/gone");
        http.bare(404, "GET /topics/t/keys/never");
    };
    let mut client = client(broker.core);
    let timeout = Duration::from_mins(10);
    let config = ProducerConfig::default();
    let mut producer = client.transactional_producer("x", timeout, config).unwrap();
    producer.begin().unwrap();
    // A look-up that went back one record at a time would take minutes for these.
    for _ in 0..30_000 {
        producer
            .send(&TopicPartition::new("t", 0), Some(b"x"), b"aborted")
            .unwrap();
    }
    producer.flush().unwrap();
    check(&http);
    producer.abort().unwrap();
    http.until("/transactions/x", "/state", &json!("CompleteAbort"));
    check(&http);
    assert_eq!(read_all(&http, "key=x").0.len(), 1);
    assert_eq!(
        http.get("/topics/t/records?key=x&uncommitted=true")["items"][1]["value"],
        "aborted"
    );
    broker.stop();

    let (_broker, http) = start(&site, 0, "");
    check(&http);
    http.expect(201, "POST /topics", &json!({"name": "plain"}));
    assert!(
        http.bare(409, "GET /topics/plain/keys/k")
            .to_string()
            .contains("cleanup.policy")
    );
}

/// A live tail.
pub(crate) struct Events(EventStream);

impl Events {
    /// Returns once the tail has its first position.
    pub(crate) fn open(http: &Http) -> Events {
        let mut events = Events(http.events("/topics/t/tail?key_contains=k"));
        assert_eq!(events.next()["items"], json!([]));
        events
    }

    fn next(&mut self) -> Value {
        self.0.next().expect("the stream goes on")
    }

    /// The code of the error that ends the stream. No record may come before it.
    pub(crate) fn failure(&mut self) -> String {
        loop {
            let event = self.next();
            if let Some(code) = event["error"]["code"].as_str() {
                return code.to_owned();
            }
            assert_eq!(event["items"], json!([]));
        }
    }

    /// The numbers of the next `count` records, and the cursor after them.
    fn take(&mut self, count: usize) -> (Vec<u64>, String) {
        let mut records = Vec::new();
        loop {
            let event = self.next();
            records.extend(event["items"].as_array().unwrap().iter().cloned());
            if records.len() >= count {
                return (
                    numbers(&records),
                    event["cursor"].as_str().unwrap().to_owned(),
                );
            }
        }
    }
}

#[test]
fn a_tail_resumes_after_a_restart_without_a_gap() {
    let site = Site::new(PROGRAM);
    let (broker, http) = start(&site, 0, "");
    http.expect(201, "POST /topics", &json!({"name": "t", "partitions": 3}));
    let produce = |http: &Http, keys: &str| {
        let records: Value = keys
            .split(' ')
            .map(|key| json!({"key": key, "value": "a\nb"}))
            .collect();
        http.expect(
            200,
            "POST /topics/t/records",
            &json!({ "records": records }),
        );
    };
    produce(&http, "k0");
    let mut events = Events::open(&http);
    produce(&http, "k1 other k2");
    let (seen, cursor) = events.take(2);
    assert_eq!(seen, [1, 2]);
    broker.stop();

    let (_broker, http) = start(&site, 0, "");
    produce(&http, "k3 k4");
    let mut events = Events::open(&http.header(&format!("Last-Event-ID: {cursor}")));
    assert_eq!(events.take(2).0, [3, 4]);
    let others: Vec<Events> = (1..16).map(|_| Events::open(&http)).collect();
    http.bare(429, "GET /topics/t/tail");
    drop(others);
    eventually("closed tails make room", || {
        http.call("GET /topics/t/tail?duration_ms=0", &Value::Null)
            .0
            == 200
    });
    http.expect(200, "PATCH /topics/t", &json!({"partitions": 4}));
    http.expect(
        200,
        "POST /topics/t/records",
        &json!({"records": [{"key": "k5", "value": "v", "partition": 3}]}),
    );
    assert_eq!(events.take(1).0, [5]);

    // The offsets of a new topic with the same name mean something else.
    http.bare(200, "DELETE /topics/t");
    http.expect(201, "POST /topics", &json!({"name": "t", "partitions": 4}));
    produce(&http, &["k9"; 20].join(" "));
    assert_ne!(events.failure(), "");
    http.bare(409, &format!("GET /topics/t/tail?cursor={cursor}"));
}
