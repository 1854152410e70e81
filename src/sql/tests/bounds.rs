//! No row and no call takes more than its bounds, and none loses a row for that.

use super::{once, texts};
use crate::{Destination, Local, Output, Record, compile};

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_row_that_is_too_large_fails_and_the_next_one_passes() {
    let big = |at| format!("repeat('{at}', n)");
    let length = |at| format!("strlen({}) AS c{at}", big(0));
    let tried = |at| format!("try_cast(strlen({}) AS INT) AS c{at}", big(0));
    let greatest = |at| format!("max({}) AS c{at}", big(at));
    let all = list(3, big);
    let row = "the row would exceed";
    for (sql, words) in [
        (format!("SELECT {all} FROM t"), row),
        (format!("SELECT n FROM t ORDER BY {all}"), row),
        (format!("SELECT count(*) FROM t GROUP BY {all}"), row),
        (format!("SELECT DISTINCT {all} FROM t"), row),
        (format!("SELECT {} FROM t", list(3, greatest)), row),
        (format!("SELECT {} FROM t", list(9, length)), "builds more"),
        (format!("SELECT {} FROM t", list(9, tried)), "builds more"),
    ] {
        let out = once(&sql, &[r#"{"n":8000000}"#, r#"{"n":1}"#]);
        let side = texts(&out, Destination::Side);
        assert!(
            side.len() == 1 && side[0].contains(words),
            "{sql}: {side:?}"
        );
        assert_eq!(texts(&out, Destination::Sink).len(), 1, "{sql}");
    }
}

#[test]
fn windows_and_columns_do_not_multiply_a_large_record_without_end() {
    let record = format!(r#"{{"ts":5000000,"s":"{}"}}"#, "x".repeat(1 << 20));
    let lengths = list(600, |at| format!("strlen(s) AS c{at}"));
    let hop = "SELECT * FROM HOP(t, ts, INTERVAL 1 SECOND, INTERVAL 1000 SECOND)";
    for (sql, words) in [
        (&*format!("SELECT {lengths} FROM t"), "reads more"),
        (hop, "builds more"),
    ] {
        let out = once(sql, &[&record]);
        assert!(texts(&out, Destination::Side)[0].contains(words), "{words}");
        assert!(out.bytes() < 65 << 20);
    }
}

#[test]
fn a_short_text_makes_no_huge_plan() {
    let copies = list(900, |_| "s".to_owned());
    let long = "x".repeat(50_000);
    for (sql, words) in [
        (
            &*format!("SELECT concat({copies}) FROM (SELECT '{long}' AS s FROM t)"),
            "too large",
        ),
        ("SELECT k LIKE repeat('_', 8000000) FROM t", "shorten it"),
    ] {
        let error = compile(sql).map(drop).unwrap_err();
        assert!(error.message.contains(words), "{error}");
    }
}

#[test]
fn many_rows_of_one_record_or_watermark_come_in_steps() {
    const COUNT: usize = 400;
    let near = "b.ts BETWEEN a.ts - INTERVAL 1 HOUR AND a.ts + INTERVAL 1 HOUR";
    for rest in [
        &*format!("a JOIN b ON a.k = b.k AND {near}"),
        &*format!("a LEFT JOIN b ON a.k = b.k AND {near}"),
        &*format!("a LEFT JOIN b ON a.k = b.k AND {near} AND a.v < b.v"),
        "a ASOF JOIN b ON a.k = b.k AND a.ts >= b.ts",
        "TUMBLE(a, ts, INTERVAL 1 HOUR) a GROUP BY v, window_end",
        "SESSION(a, ts, INTERVAL 1 HOUR) a GROUP BY v, window_end",
        "a GROUP BY v",
        "a QUALIFY row_number() OVER (PARTITION BY v ORDER BY ts) = 1",
        "a ORDER BY v",
    ] {
        let sql = format!("SELECT a.v, repeat('x', 10000) AS pad FROM {rest}");
        let plan = compile(&sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
        let mut local = Local::new(&plan, &[], true, 1 << 24).unwrap();
        let mut out = Output::default();
        let mut rows = Vec::new();
        let mut settle = |local: &mut Local, out: &mut Output| loop {
            assert!(out.bytes() < 1 << 20, "{sql}");
            rows.extend(texts(out, Destination::Sink));
            out.clear();
            if !local.is_busy() {
                break;
            }
            local.resume(out).unwrap();
        };
        for (topic, v) in (0..COUNT).map(|v| ("a", v)).chain([("b", 0)]) {
            let value = format!(r#"{{"k":1,"v":{v},"ts":{v}}}"#);
            let record = Record {
                value: Some(value.as_bytes()),
                ..Record::default()
            };
            local.process(topic, 0, &record, 0, &mut out).unwrap();
            settle(&mut local, &mut out);
        }
        local.finish(&mut out).unwrap();
        settle(&mut local, &mut out);
        let distinct: std::collections::BTreeSet<_> = rows.iter().collect();
        assert_eq!((rows.len(), distinct.len()), (COUNT, COUNT), "{sql}");
    }
}
