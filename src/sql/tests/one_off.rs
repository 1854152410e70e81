//! What only a one-off query can do, where DuckDB is no oracle.

use super::answer;
use crate::{Destination, Local, Output, compile, compile_once};

#[test]
fn describe_lists_nested_fields_with_all_their_types() {
    let values = [r#"{"a":1,"o":{"l":[]},"n":null}"#, r#"{"a":"x"}"#];
    let row = |name: &str, kind: &str, count: u32| {
        format!(r#"{{"column_name":"{name}","column_type":{kind},"not_null":{count}}}"#)
    };
    let rows = [
        row("a", "\"BIGINT or VARCHAR\"", 2),
        row("o", "\"STRUCT\"", 1),
        row("o.l", "\"LIST\"", 1),
        row("n", "null", 0),
    ];
    assert_eq!(answer("DESCRIBE t", &values), rows.join(" "));
    assert_eq!(
        answer(
            "desc SELECT max(_timestamp) AS m FROM t ORDER BY 1",
            &values
        ),
        row("m", "\"TIMESTAMP\"", 1)
    );
}

#[test]
fn now_is_when_the_statement_began() {
    let plan = compile_once("SELECT [now(), current_date] AS x", 86_400_001).unwrap();
    let mut local = Local::new(&plan, &[], true, 0).unwrap();
    let mut out = Output::default();
    local.finish(&mut out).unwrap();
    assert_eq!(
        super::texts(&out, Destination::Sink),
        [r#"{"x":["1970-01-02T00:00:00.001Z","1970-01-02"]}"#]
    );
}

#[test]
fn a_live_tail_refuses_what_needs_an_end() {
    for sql in [
        "DESCRIBE t",
        "SELECT 1 FROM t JOIN u USING (k)",
        "SELECT lead(v) OVER (ORDER BY ts) FROM t",
    ] {
        assert!(
            Local::new(&compile(sql).unwrap(), &[], false, 0).is_err(),
            "{sql}"
        );
    }
}

#[test]
fn texts_are_joined_in_the_order_of_their_records_and_never_cut() {
    let values = [r#"{"k":"b"}"#, "{}", r#"{"k":"a"}"#, r#"{"k":"b"}"#];
    assert_eq!(
        answer("SELECT string_agg(k) AS x FROM t", &values),
        r#"{"x":"b,a,b"}"#
    );
    assert!(
        answer(
            "SELECT length(string_agg(repeat(k, 3000000))) FROM t",
            &values
        )
        .contains("would exceed")
    );
}
