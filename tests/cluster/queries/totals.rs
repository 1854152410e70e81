//! The totals of a query that does not run.

use serde_json::{Value, json};
use streambus_harness::site::Site;

use super::{COUNTED, PROGRAM, words};
use crate::api::Http;
use crate::process::eventually;
use crate::sql_process::await_answer;

/// Stores a query of two stages that reads 4 records of two partitions, writes 1 and rejects 1.
fn run_query(http: &Http) {
    http.expect(201, "POST /topics", &json!({"name": "t", "partitions": 2}));
    let record = |partition: i32, value: &str| json!({"partition": partition, "value": value});
    let records = [
        record(0, r#"{"k":"a","ts":1000}"#),
        record(0, r#"{"k":"a","ts":11000}"#),
        record(1, r#"{"k":"a","ts":11000}"#),
        record(1, "no json"),
    ];
    http.expect(200, "POST /topics/t/records", &json!({"records": records}));
    http.expect(201, "POST /queries", &json!({"name": "q", "sql": COUNTED}));
    await_totals(http, "q", &json!(["running", 4, 1, 1, false]));
}

fn await_totals(http: &Http, query: &str, wanted: &Value) {
    let line = format!("GET /queries/{query}");
    await_answer(http, &line, |answer| totals(answer) == *wanted);
}

fn totals(query: &Value) -> Value {
    let names = ["state", "read", "written", "rejected", "totals_are_partial"];
    json!(names.map(|name| &query[name]))
}

#[test]
fn a_paused_query_keeps_its_totals_or_says_that_they_are_unknown() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let http = Http::to("http", &broker);
    run_query(&http);
    http.bare(200, "POST /queries/q/pause");
    await_totals(&http, "q", &json!(["paused", 4, 1, 1, false]));
    http.until("/queries", "/items/0/rejected", &json!(1));
    let text = words(&broker, "query describe q");
    assert!(text.contains("read      4 from t"), "{text}");

    let topics = super::topics(&broker);
    let changelog = topics.iter().find(|name| name.ends_with(".changelog"));
    let deleted = crate::cli::client(broker.core).delete_topics(&[changelog.unwrap()]);
    assert!(deleted.unwrap().iter().all(|(_, outcome)| outcome.is_ok()));
    http.until("/queries/q", "/totals_are_partial", &json!(true));
    let text = words(&broker, "query describe q");
    assert!(text.contains("read      - from t"), "{text}");
}

#[test]
fn the_query_of_a_suspended_tenant_keeps_its_totals() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let operator = Http::to("http", &broker);
    operator.expect(201, "POST /tenants", &json!({"id": "shop"}));
    let password = json!({"password": "hush-hush"});
    operator.expect(200, "PUT /users/shop%2Fann", &password);
    run_query(&operator.login("shop/ann", "hush-hush"));
    operator.expect(200, "PUT /tenants/shop", &json!({"status": "suspended"}));
    // Without tasks, no report is left that could have the totals.
    let running = "streambus_query_tasks{state=\"running\"}";
    eventually("its tasks end", || {
        super::counter(&super::scrape(broker.admin), running) == 0
    });
    await_totals(&operator, "shop%2Fq", &json!(["paused", 4, 1, 1, false]));
}
