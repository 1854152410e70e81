//! A query gives a whole and exact result, or it refuses, fails or pauses.

use std::process::Stdio;

use serde_json::json;
use streambus_harness::site::Site;

use super::{
    DOUBLED, PROGRAM, WorkerProcess, await_rows, await_why, committed, create, described, prepared,
    produce, refused, words,
};
use crate::api::Http;
use crate::cli::{client, command, good};
use crate::process::signal;

#[test]
fn a_misspelt_name_is_refused_and_a_rare_one_is_declared() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    produce(&broker, [json!({"id": 0, "coupon": "early"})]);
    produce(
        &broker,
        (1..300).map(|id| json!({"id": id, "card": "4111"})),
    );
    let leaky = "INSERT INTO out SELECT * EXCLUDE (card_numbr) FROM t";
    let errors = refused(&broker, &["query", "create", "q", "--sql", leaky]);
    assert!(errors.contains("choose from card, coupon, id"), "{errors}");
    let sql = |text| good(broker.core, &["sql", "--format=json", text], b"").out;
    assert_eq!(sql("SELECT count(coupon) AS n FROM t"), "{\"n\":1}\n");
    let rare = "SELECT count(iban) AS n FROM t WITH (optional_fields = 'iban')";
    assert_eq!(sql(rare), "{\"n\":0}\n");
    create(
        &broker,
        "INSERT INTO out SELECT * EXCLUDE (card) FROM t",
        &[],
    );
    assert!(refused(&broker, &["query", "replace", "q", "--sql", leaky]).contains("card_numbr"));

    let http = Http::to("http", &broker);
    http.bare(400, "GET /sql?sql=SELECT+sum(idd)+FROM+t");
    let failing = http.get("/sql?sql=SELECT+sum(coupon::INT)+FROM+t");
    assert_eq!(failing["complete"], false, "{failing}");
}

#[test]
fn a_misspelt_name_pauses_a_query_at_its_first_records() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    create(
        &broker,
        "INSERT INTO out SELECT k, sum(qyt) AS n FROM t GROUP BY k",
        &[],
    );
    produce(&broker, [json!({"k": "a", "qty": 1})]);
    await_why(&broker, "choose from k, qty");
    assert_eq!(words(&broker, "topic consume out"), "");
}

#[test]
fn a_query_that_is_older_than_its_records_pauses_before_it_leaks() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    let masked = |name| format!("INSERT INTO out SELECT * EXCLUDE ({name}) FROM t");
    create(&broker, &masked("card_numbr"), &[]);
    produce(&broker, [json!({"id": 1, "card_number": "4111"})]);
    await_why(&broker, "it would publish what it should hide");
    assert_eq!(described(&broker)["state"], "paused");
    assert_eq!(words(&broker, "topic consume out"), "");
    good(
        broker.core,
        &["query", "replace", "q", "--sql", &masked("card_number")],
        b"",
    );
    words(&broker, "query resume q");
    await_rows(&broker, "out", &json!([{"id": 1}]));
}

#[test]
fn a_sum_pauses_if_its_input_is_deleted_unread() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    produce(&broker, [json!({"k": "a", "v": 1})]);
    create(
        &broker,
        "INSERT INTO out SELECT k, sum(v) AS n FROM t GROUP BY k",
        &[],
    );
    await_rows(&broker, "out", &json!([{"k": "a", "n": 1}]));
    words(&broker, "query pause q");
    produce(&broker, [10, 100].map(|v| json!({"k": "a", "v": v})));
    words(&broker, "topic trim t --before 2 --yes");
    words(&broker, "query resume q");
    await_why(&broker, "so its state lacks them");
    assert!(!words(&broker, "topic consume out").contains("101"));
    words(&broker, "query resume q");
    await_rows(
        &broker,
        "out",
        &json!([{"k": "a", "n": 101}, {"k": "a", "n": 1}]),
    );
}

#[test]
fn a_new_sink_keeps_as_long_as_its_source_and_takes_no_row_twice() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    words(&broker, "topic alter t --set retention.ms=2592000000");
    produce(&broker, [json!({"k": "a", "v": 2})]);
    create(&broker, DOUBLED, &[]);
    assert!(words(&broker, "topic describe out --format=json").contains("2592000000"));
    let row = json!({"k": "a", "d": 4});
    await_rows(&broker, "out", &json!([row]));
    words(&broker, "query delete q");
    let errors = refused(&broker, &["query", "create", "q", "--sql", DOUBLED]);
    assert!(errors.contains("would come again"), "{errors}");
    create(&broker, DOUBLED, &["--append"]);
    await_rows(&broker, "out", &json!([row, row]));
}

#[test]
fn no_row_follows_a_pause_also_if_its_worker_was_frozen() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "queries.threads=0");
    let mut worker = command(broker.core, &["query", "worker", "--threads=1"]);
    let mut worker = WorkerProcess(worker.stderr(Stdio::null()).spawn().unwrap());
    let record = |v| json!({"k": "a", "v": v});
    create(&broker, DOUBLED, &[]);
    produce(&broker, [record(2)]);
    await_rows(&broker, "out", &json!([{"k": "a", "d": 4}]));

    words(&broker, "query pause q");
    produce(&broker, [record(3)]);
    let mut client = client(broker.core);
    let group = client
        .gather_groups()
        .unwrap()
        .whole()
        .unwrap()
        .remove(0)
        .id;
    assert_eq!(client.describe_group(&group).unwrap().members, []);
    assert_eq!(committed(&mut client, "out").len(), 1);
    words(&broker, "query resume q");
    await_rows(
        &broker,
        "out",
        &json!([{"k": "a", "d": 4}, {"k": "a", "d": 6}]),
    );

    signal(worker.0.id(), "STOP");
    words(&broker, "query pause q");
    produce(&broker, [record(4)]);
    signal(worker.0.id(), "CONT");
    // A worker that stops commits all that its tasks still may.
    signal(worker.0.id(), "TERM");
    assert_eq!(worker.0.wait().unwrap().code(), Some(0));
    assert_eq!(committed(&mut client, "out").len(), 2);
}
