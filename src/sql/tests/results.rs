//! The shape of results: columns, order, keys, headers and timestamps.

use super::{once, texts};
use crate::{Destination, Local, Output, Record, Task, TaskConfig, compile, split_statements};

#[test]
fn one_off_queries_return_these_rows() {
    let values = [
        r#"{"k":"a","v":2,"ts":0}"#,
        "\u{feff}{\"k\": \"b\",\r\n \"ts\": 9000}\r\n",
        r#"{"k":"a","v":2.0,"ts":1}"#,
    ];
    let cases = [
        ("SELECT 1 + 1", r#"{"1 + 1":2}"#),
        (
            "SELECT k, v * 2 AS d FROM t WHERE v > 1",
            r#"{"k":"a","d":4} {"k":"a","d":4.0}"#,
        ),
        ("SELECT * FROM t LIMIT 1 OFFSET 1", r#"{"k":"b","ts":9000}"#),
        (
            "SELECT * EXCLUDE (ts) REPLACE ('*' AS k) FROM t LIMIT 1",
            r#"{"v":2,"k":"*"}"#,
        ),
        (
            "SELECT *, 0 AS K, k FROM t LIMIT 1",
            r#"{"v":2,"ts":0,"K":0,"k":"a"}"#,
        ),
        (
            "SELECT k FROM (SELECT *, '*' AS k FROM t) LIMIT 1",
            r#"{"k":"*"}"#,
        ),
        (
            "SELECT ts + 1 AS next FROM t WHERE next = 2",
            r#"{"next":2}"#,
        ),
        ("SELECT 'x' AS k FROM t WHERE k = 'b'", r#"{"k":"x"}"#),
        (
            "SELECT ts FROM t ORDER BY v DESC, 1 DESC",
            r#"{"ts":1} {"ts":0} {"ts":9000}"#,
        ),
        (
            "SELECT k FROM t ORDER BY v NULLS FIRST LIMIT 1",
            r#"{"k":"b"}"#,
        ),
        (
            "SELECT v, count(*) AS n FROM t GROUP BY v ORDER BY n",
            r#"{"v":null,"n":1} {"v":2,"n":2}"#,
        ),
        (
            "SELECT count(*) AS n, sum(v) AS s FROM t WHERE false",
            r#"{"n":0,"s":null}"#,
        ),
        (
            "SELECT count(*) AS n FROM TUMBLE(t, ts, INTERVAL 1 SECOND) GROUP BY window_start",
            r#"{"n":2} {"n":1}"#,
        ),
        (
            "SELECT * FROM t ASOF JOIN \"u-1\" u ON t.k = u.k AND t.ts > u.ts",
            r#"{"k":"a","v":2.0,"ts":1,"k_1":"a","v_1":2,"ts_1":0}"#,
        ),
    ];
    for (sql, wanted) in cases {
        let out = once(sql, &values);
        assert_eq!(texts(&out, Destination::Sink).join(" "), wanted, "{sql}");
        assert_eq!(texts(&out, Destination::Side), [""; 0], "{sql}");
    }
}

#[test]
fn a_limit_ends_a_live_tail_and_order_by_is_refused_there() {
    let plan = compile("SELECT _value FROM t LIMIT 1").unwrap();
    let mut local = Local::new(&plan, &[("t", 2)], false, 0).unwrap();
    let mut out = Output::default();
    assert!(!local.is_done());
    local
        .process(
            "t",
            1,
            &Record {
                value: Some(b"no JSON"),
                ..Record::default()
            },
            0,
            &mut out,
        )
        .unwrap();
    assert!(local.is_done());
    assert_eq!(texts(&out, Destination::Sink), [r#"{"_value":"no JSON"}"#]);
    assert!(
        Local::new(
            &compile("SELECT k FROM t ORDER BY k").unwrap(),
            &[],
            false,
            0
        )
        .is_err()
    );
}

#[test]
fn special_columns_read_and_set_the_parts_of_a_record() {
    let cases = [
        ("SELECT v FROM t", r#"key {"v":1} 5000 []"#),
        (
            "SELECT _key AS k, _headers.h, _timestamp AS t, _partition, _offset FROM t",
            r#"key {"k":"key","h":"x","t":"1970-01-01T00:00:05.000Z","_partition":1,"_offset":9} 5000 []"#,
        ),
        (
            "SELECT v AS _key, v AS _timestamp, _headers, v FROM t",
            r#"1 {"v":1} 1 [("h", Some([120]))]"#,
        ),
        ("(_key, _value) SELECT NULL, _key FROM t", "- key 5000 []"),
    ];
    for (select, wanted) in cases {
        let plan = compile(&format!("INSERT INTO out {select}")).unwrap();
        let config = TaskConfig {
            stage: 0,
            partition: 1,
            partitions: 2,
            shuffle_partitions: 1,
            state_bytes_max: 0,
        };
        let mut task = Task::new(&plan, config);
        let mut out = Output::default();
        let record = Record {
            offset: 9,
            timestamp_ms: 5000,
            key: Some(b"key"),
            value: Some(br#"{"v":1}"#),
            headers: &[(b"h", Some(b"x"))],
        };
        task.process(&record, 0, &mut out).unwrap();
        let one = out.iter().next().unwrap();
        let [key, value] =
            [one.key, one.value].map(|bytes| str::from_utf8(bytes.unwrap_or(b"-")).unwrap());
        assert_eq!(
            format!(
                "{key} {value} {} {:?}",
                one.timestamp_ms.unwrap(),
                one.headers
            ),
            wanted
        );
    }
}

#[test]
fn statements_end_at_a_semicolon_outside_quotes_and_comments() {
    let text = "SELECT ';é'; ; -- ;\n; SELECT \"a;\" /* ; */ ;\nSELECT ';";
    assert_eq!(
        split_statements(text),
        (vec!["SELECT ';é'", "SELECT \"a;\" /* ; */"], "\nSELECT ';")
    );
}
