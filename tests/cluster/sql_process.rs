//! The child process that runs a node's SQL: its limits, its crashes and its end.

use std::fs;

use serde_json::{Value, json};
use streambus_harness::http::{Http, column, escaped};
use streambus_harness::metrics::{counter, scrape};
use streambus_harness::process::{Broker, eventually, signal, within};
use streambus_harness::site::Site;

use crate::PROGRAM;

/// The SQL process has a low priority, so a busy machine slows it most.
pub(crate) const LONG: std::time::Duration = std::time::Duration::from_mins(3);

fn proc(process: u32, file: &str) -> String {
    fs::read_to_string(format!("/proc/{process}/{file}")).unwrap_or_default()
}

/// A field of `stat`, by its number in proc(5).
fn stat(process: u32, field: usize) -> Option<String> {
    let line = proc(process, "stat");
    Some(
        line.rsplit_once(") ")?
            .1
            .split(' ')
            .nth(field - 3)?
            .to_owned(),
    )
}

fn runs(process: u32) -> bool {
    stat(process, 3).is_some_and(|state| state != "Z")
}

fn child_of(node: &Broker) -> Option<u32> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let mut all = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    all.find(|one| stat(*one, 4) == Some(node.id().to_string()) && runs(*one))
}

/// The number behind a name.
fn figure(process: u32, file: &str, name: &str) -> u64 {
    let text = proc(process, file);
    let mut words = text.split_once(name).unwrap().1.split_whitespace();
    words.next().unwrap().parse().unwrap()
}

pub(crate) fn write(http: &Http, topic: &str, rows: impl IntoIterator<Item = Value>) {
    let records: Value = rows
        .into_iter()
        .map(|row| json!({ "value": row.to_string() }))
        .collect();
    http.expect(
        200,
        &format!("POST /topics/{topic}/records"),
        &json!({ "records": records }),
    );
}

pub(crate) fn add_topics(http: &Http, names: &[&str]) {
    for name in names {
        http.expect(201, "POST /topics", &json!({"name": name, "partitions": 1}));
    }
}

/// Its sink has its name.
pub(crate) fn store(http: &Http, name: &str, select: &str) {
    let sql = format!("INSERT INTO {name} {select}");
    http.expect(201, "POST /queries", &json!({"name": name, "sql": sql}));
}

/// It has the longest timeout, because a busy machine can keep the SQL process waiting.
fn select(sql: &str) -> String {
    select_within(sql, 25_000)
}

fn select_within(sql: &str, timeout_ms: u64) -> String {
    format!("GET /sql?timeout_ms={timeout_ms}&sql={}", escaped(sql))
}

pub(crate) fn await_answer(http: &Http, line: &str, fits: impl Fn(&Value) -> bool) {
    within(LONG, || {
        let (_, answer) = http.call(line, &Value::Null);
        fits(&answer)
            .then_some(())
            .ok_or_else(|| format!("{line}: {answer}"))
    });
}

pub(crate) fn await_row(http: &Http, sql: &str, row: &Value) {
    await_answer(http, &select(sql), |answer| answer["rows"] == json!([row]));
}

pub(crate) fn await_why(http: &Http, query: &str, words: &str) {
    let line = format!("GET /queries/{}", escaped(query));
    await_answer(http, &line, |it| it["why"].to_string().contains(words));
}

#[test]
fn it_starts_at_first_use_within_limits_and_ends_with_the_node() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, "node.cores=1");
    let http = Http::to("http", &node);
    assert_eq!(http.get("/queries")["items"], json!([]));
    assert_eq!(child_of(&node), None);
    http.expect(400, "POST /queries", &json!({"name": "q", "sql": "INSERT"}));
    let first = child_of(&node).expect("it plans");
    let niceness = |process| stat(process, 19).unwrap().parse::<i32>().unwrap();
    assert_eq!(niceness(first), (niceness(node.id()) + 10).min(19));
    assert!(figure(first, "limits", "Max data size") < 3 << 30);
    assert!(!proc(first, "environ").contains("STREAMBUS_"));
    for open in fs::read_dir(format!("/proc/{first}/fd")).unwrap() {
        let target = fs::read_link(open.unwrap().path()).unwrap();
        assert!(!target.starts_with(site.data(0)), "{}", target.display());
    }

    let before_kib = figure(node.id(), "status", "VmHWM:");
    let wide = vec!["repeat('x', 8000000)"; 20].join(", ");
    await_answer(&http, &select(&format!("SELECT {wide}")), |answer| {
        let rejections = answer["rejections"].to_string();
        rejections.contains("the row would exceed")
    });
    let large = select("SELECT repeat('x', 8000000) AS x");
    await_answer(&http, &large, |answer| {
        answer["rows"][0]["x"].as_str().map(str::len) == Some(8_000_000)
    });
    assert!(figure(node.id(), "status", "VmHWM:").saturating_sub(before_kib) < 7 << 10);

    add_topics(&http, &["t"]);
    store(&http, "sums", "SELECT sum(v) AS s FROM t");
    write(&http, "t", [json!({"v": 1})]);
    await_row(&http, "SELECT max(s) AS s FROM sums", &json!({"s": 1}));
    assert_eq!(child_of(&node), Some(first));
    signal(first, "KILL");
    write(&http, "t", [json!({"v": 10})]);
    await_row(&http, "SELECT max(s) AS s FROM sums", &json!({"s": 11}));
    let second = child_of(&node).unwrap();
    node.kill();
    eventually("it ends with a crash of the node", || !runs(second));

    let node = site.start(0, "node.cores=1");
    eventually("a stored query starts it", || child_of(&node).is_some());
    let third = child_of(&node).unwrap();
    node.stop();
    eventually("it ends with a stop of the node", || !runs(third));
}

#[test]
fn one_that_hangs_is_replaced_and_nobody_is_blamed() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, "node.cores=1");
    let http = Http::to("http", &node);
    add_topics(&http, &["t"]);
    store(&http, "copy", "SELECT v FROM t");
    let mut tail = http.events("/sql/stream?sql=SELECT+v+FROM+t");
    assert!(tail.next().is_some());
    let first = child_of(&node).unwrap();
    signal(first, "STOP");
    write(&http, "t", [json!({"v": 1})]);
    within(LONG, || {
        (!runs(first))
            .then_some(())
            .ok_or_else(|| "it stays".to_owned())
    });
    let last = tail.last().unwrap().to_string();
    assert!(
        last.contains("did not answer for 20 s; try again"),
        "{last}"
    );
    http.bare(200, &select("SELECT 1"));
    await_row(&http, "SELECT v FROM copy", &json!({"v": 1}));
}

#[test]
fn an_answer_that_is_not_complete_says_why() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, "node.cores=1");
    let http = Http::to("http", &node);
    add_topics(&http, &["t"]);
    write(&http, "t", (0..1_000).map(|v| json!({ "v": v })));
    let all = select("SELECT v FROM t");
    let slow = "SELECT md5(repeat('x', 1000000 + v)) FROM t";
    for (line, words) in [
        (format!("{all}&limit=1000"), "[]"),
        (format!("{all}&limit=999"), "more rows than `limit`"),
        (select("SELECT repeat('x', 1000000) FROM t"), "after 8 MiB"),
        (select_within(slow, 0), "time ran out"),
    ] {
        let answer = http.bare(200, &line);
        let why = answer["why"].to_string();
        assert!(why.contains(words), "{line}: {why}");
        assert_eq!(answer["complete"], why == "[]");
    }
}

#[test]
fn the_streams_of_a_suspended_tenant_end_with_that_reason() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, "node.cores=1");
    let operator = Http::to("http", &node);
    operator.expect(201, "POST /tenants", &json!({"id": "shop"}));
    operator.expect(
        200,
        "PUT /users/shop%2Fann",
        &json!({"password": "hush-hush"}),
    );
    let ann = operator.login("shop/ann", "hush-hush");
    add_topics(&ann, &["t"]);
    let streams =
        ["/topics/t/tail", "/sql/stream?sql=SELECT+k+FROM+t"].map(|path| ann.events(path));
    operator.expect(200, "PUT /tenants/shop", &json!({"status": "suspended"}));
    for events in streams {
        let last = events.last().unwrap();
        assert_eq!(last["error"]["code"], "forbidden", "{last}");
    }
}

/// The lanes may take all memory, so the child gets its least.
const LITTLE_MEMORY: &str = "node.cores=1 storage.memtables_kept_bytes=1099511627776";

#[test]
fn a_query_that_keeps_ending_it_is_paused_and_the_others_go_on() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, LITTLE_MEMORY);
    let http = Http::to("http", &node);
    add_topics(&http, &["t"]);
    // JSON takes six bytes for this character.
    let greedy = "SELECT length(list_value(repeat(s, 8000000))::VARCHAR) AS n FROM t";
    store(&http, "calm", "SELECT v FROM t");
    store(&http, "greedy", greedy);
    write(&http, "t", [json!({"s": "\u{1}", "v": 1})]);
    await_why(&http, "greedy", "of memory because of this query");
    write(&http, "t", [json!({"v": 10})]);
    await_row(&http, "SELECT sum(v) AS v FROM calm", &json!({"v": 11}));
    assert_eq!(
        counter(&scrape(node.admin), "streambus_query_pauses_total"),
        1
    );

    let (mut status, mut failed) = http.call(&select(greedy), &Value::Null);
    // If `calm` was at work in that moment, only the next process can tell the two apart.
    if status == 503 && failed.to_string().contains("of memory; try again") {
        (status, failed) = http.call(&select(greedy), &Value::Null);
    }
    assert!(
        status == 409
            && failed
                .to_string()
                .contains("of memory because of this query"),
        "{failed}"
    );
    assert!(
        http.bare(503, &select(greedy))
            .to_string()
            .contains("try again in")
    );
    write(&http, "t", [json!({"v": 100})]);
    await_answer(&http, "GET /queries/calm", |it| it["written"] == 3);
    assert_eq!(column(&http.get("/queries"), "state")[1], "paused");
}

#[test]
#[ignore = "slow"]
fn a_query_whose_row_does_not_end_is_paused() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, "node.cores=1");
    let http = Http::to("http", &node);
    add_topics(&http, &["t"]);
    // Each of two million matches searches to the end of the text.
    let slow = "SELECT regexp_replace(repeat(s, 1000000), '.*[^a-z]|[a-z]', '', 'g') AS x FROM t";
    store(&http, "slow", slow);
    store(&http, "calm", "SELECT s FROM t");
    write(&http, "t", [json!({"s": "ab"})]);
    await_why(&http, "slow", "on one row or plan because of this query");
    await_row(&http, "SELECT s FROM calm", &json!({"s": "ab"}));
}

#[test]
#[ignore = "slow"]
fn joins_write_more_than_its_memory() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, LITTLE_MEMORY);
    let http = Http::to("http", &node);
    add_topics(&http, &["t", "u"]);
    let near = "u.ts BETWEEN t.ts - INTERVAL 1 HOUR AND t.ts + INTERVAL 1 HOUR";
    let columns = "SELECT t.ts AS _key, repeat('x', 500000) AS _value FROM t";
    write(&http, "t", (1..=300).map(|ts| json!({"k": 1, "ts": ts})));
    let sql = format!("INSERT INTO pairs {columns} JOIN u ON t.k = u.k AND {near}");
    let new = json!({"name": "pairs", "sql": sql, "state_bytes_max": 1 << 20});
    http.expect(201, "POST /queries", &new);
    await_answer(&http, "GET /queries/pairs", |it| it["read"] == 300);
    let child = child_of(&node);
    let limit = figure(child.unwrap(), "limits", "Max data size");
    let free = limit - (figure(child.unwrap(), "status", "VmData:") << 10);
    assert!(
        free > 48 << 20,
        "only {free} bytes of 64 MiB are left for work"
    );
    // One record gives 150 MB, which must be in one transaction.
    write(&http, "u", [json!({"k": 1, "ts": 0})]);
    await_why(&http, "pairs", "one record of a join");
    http.bare(200, "POST /queries/pairs/resume?state_bytes_max=67108864");
    // One watermark gives as much, in many transactions.
    store(
        &http,
        "looked",
        &format!("{columns} ASOF JOIN u ON t.k = u.k AND t.ts >= u.ts"),
    );
    for sink in ["pairs", "looked"] {
        await_answer(&http, &format!("GET /queries/{sink}"), |it| {
            it["written"] == 300
        });
        let sql = format!("SELECT count(*) AS n, count(DISTINCT _key) AS d FROM {sink}");
        let ran = site.good(&format!("sql -b {} --format=json `{sql}`", node.core));
        assert_eq!(ran.out, "{\"n\":300,\"d\":300}\n");
    }
    assert_eq!(child_of(&node), child, "{}", site.logs());
}
