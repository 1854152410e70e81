//! The unit of an Avro time is never guessed: not in a difference, and not in the key of a join.

use streambus_schemas::SchemaId;

use super::texts;
use super::typed::{avro, logical};
use crate::{Destination, Local, Output, Record, compile};

/// The rows and side records of a query. `b - a` is 2 and 4 seconds, and so is `ms - zero`.
fn answer(sql: &str) -> String {
    let [micros, millis, date] = ["timestamp-micros", "timestamp-millis", "date"].map(logical);
    let map = format!(r#"{{"type":"map","values":{date}}}"#);
    let schema = avro(&[
        ("a", &micros),
        ("b", &micros),
        ("zero", &millis),
        ("ms", &millis),
        ("o", &map),
        ("n", "\"int\""),
    ]);
    let plan = compile(sql).unwrap();
    let mut local = Local::new(&plan, &[], true, 1 << 20).unwrap();
    let mut out = Output::default();
    local.add_schema("t", SchemaId::Number(1), Ok(schema.clone()));
    for n in [2, 4] {
        let json =
            format!(r#"{{"a":0,"b":{n}000000,"zero":0,"ms":{n}000,"o":{{"day":{n}}},"n":{n}}}"#);
        let bytes = schema.encode_framed(1, &[], &json).unwrap();
        let record = Record {
            offset: n,
            value: Some(&bytes),
            ..Record::default()
        };
        local.process("t", 0, &record, 0, &mut out).unwrap();
        local.settle(&mut out).unwrap();
    }
    local.finish(&mut out).unwrap();
    [Destination::Sink, Destination::Side]
        .map(|to| texts(&out, to).concat())
        .concat()
}

#[test]
fn a_difference_keeps_its_unit_through_all_stages() {
    for (inner, seconds) in [
        ("max(b - a) AS d FROM t", 4),
        ("avg(b - a) AS d FROM t", 3),
        ("avg(b - zero) AS d FROM t", 3),
        ("sum(b - a) AS d FROM t", 6),
        ("sum(DISTINCT b - a) AS d FROM t", 6),
        ("min(DISTINCT b - a) AS d FROM t", 2),
        ("round(median(b - a)) AS d FROM t", 3),
        ("stddev_pop(b - a) AS d FROM t", 1),
        ("stddev_pop(if(n = 2, b - a, ms - zero)) AS d FROM t", 1),
        ("sum(if(n = 2, b - a, ms - zero)) AS d FROM t", 6),
        ("max(if(n = 2, b - a, ms - zero)) AS d FROM t", 4),
        ("first(-abs(a - b) ORDER BY n) AS d FROM t", -2),
        ("least(b - a, 1000000) AS d FROM t", 1),
        ("b - a AS d FROM t GROUP BY 1", 4),
        ("lag(b - a) OVER (ORDER BY b) AS d FROM t", 2),
        ("b - a AS d FROM t UNION ALL SELECT NULL FROM t", 4),
    ] {
        let sql = format!("SELECT epoch(max(d)) AS s FROM (SELECT {inner})");
        assert_eq!(answer(&sql), format!(r#"{{"s":{seconds}.0}}"#), "{sql}");
    }
}

#[test]
fn a_difference_is_its_number_and_a_duration() {
    let of = |expr| {
        answer(&format!(
            "SELECT {expr} AS x FROM (SELECT *, b - a AS d, ms - zero AS e FROM t) WHERE n = 2"
        ))
    };
    for (expr, wanted) in [
        (
            "[d, d // 1000, d / 4, d * 0.5, d % 7, trunc(d), d::VARCHAR]",
            r#"[2000000,2000,500000.0,1000000.0,2,2000000,"2000000"]"#,
        ),
        (
            "d = e AND d > 1999999 AND d IN (INTERVAL (n) SECOND) AND d / 1000 = e",
            "true",
        ),
        (
            "[epoch(ms + d), epoch(b - e), epoch(ms::TIMESTAMP - d), d / e]",
            "[4.0,0.0,0.0,1.0]",
        ),
        (
            "[a + d // 2, a + d, epoch_ms(d + INTERVAL 1 SECOND)]",
            "[1000000,2000000,3000]",
        ),
        ("[day(d), second(-d), epoch(e / 2)]", "[0,-2,1.0]"),
        ("[b - zero, try(b - zero > 5)]", r#"["00:00:02",null]"#),
        ("INTERVAL (d) MICROSECOND", r#""00:00:02""#),
        ("DATE '2024-03-01' + (o.day + 1 - o.day)", r#""2024-03-02""#),
    ] {
        assert_eq!(of(expr), format!(r#"{{"x":{wanted}}}"#), "{expr}");
    }
    for guess in [
        "epoch(d / 2)",
        "epoch_ms(d // 1000)",
        "hour(d * 2)",
        "d * 2 + INTERVAL 1 SECOND",
    ] {
        assert!(
            of(guess).contains("cast both times to TIMESTAMP"),
            "{guess}"
        );
    }
}

#[test]
fn a_join_rejects_keys_whose_units_differ() {
    for (on, wanted) in [
        ("t.o.day = u.n", "BIGINT"),
        ("t.n::VARCHAR = u.o.day", "BIGINT"),
        ("t.o = {'day': u.n}", "BIGINT"),
        ("greatest(t.a, t.b) = u.n * 1000000", "BIGINT"),
        ("t.b - t.a = u.ms - u.zero", "epoch_us"),
        ("t.b - t.a = INTERVAL (u.n) SECOND", "epoch_us"),
        ("t.b - t.a = u.n * 1000000", r#"{"c":2}"#),
        ("t.o.day::BIGINT = u.n", r#"{"c":2}"#),
        (
            "t.o.day = u.o.day AND t.n = u.n AND t.b = u.ms",
            r#"{"c":2}"#,
        ),
    ] {
        let found = answer(&format!(
            "SELECT count(*) AS c FROM t ASOF JOIN t u ON {on} AND t.ms >= u.ms"
        ));
        assert!(found.contains(wanted), "{on}: {found}");
    }
}

#[test]
fn a_group_names_the_cast_if_its_units_differ() {
    for select in [
        "count(*) AS c FROM (SELECT @ FROM t GROUP BY 1)",
        "count(*) AS c FROM (SELECT DISTINCT [@] FROM t)",
        "count(DISTINCT @) AS c FROM t",
    ] {
        for (key, wanted) in [
            ("if(n = 2, b - a, ms - zero)", "epoch_us"),
            ("epoch_us(if(n = 2, b - a, ms - zero))", r#"{"c":2}"#),
            ("if(n = 2, b - a, 2000000)", r#"{"c":1}"#),
        ] {
            let found = answer(&format!("SELECT {}", select.replace('@', key)));
            assert!(found.contains(wanted), "{select}, {key}: {found}");
        }
    }
}
