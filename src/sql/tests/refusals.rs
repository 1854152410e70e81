//! What is refused, where, and with which remedy.

use crate::{PLAN_VERSION, compile, compile_here};

/// Each text with a part of its message. `^` marks the position.
const REFUSALS: &[(&str, &str)] = &[
    (
        "SELECT 1 FROM t JOIN u ^FOR SYSTEM_TIME AS OF ts",
        "ASOF JOIN",
    ),
    (
        "SELECT k FROM t ^WINDOW TUMBLING (SIZE 1 HOUR)",
        "FROM TUMBLE",
    ),
    ("SELECT k FROM t GROUP BY ^ROLLUP (k)", "one query for each"),
    ("SELECT ^first(v) FROM t", "ORDER BY time"),
    ("SELECT quantile(v, ^2) FROM t", "from 0 to 1"),
    ("SELECT ts AT TIME ZONE ^'Mars' FROM t", "no time zone"),
    (
        "SELECT k FROM t UNION ALL ^SELECT k, v FROM u",
        "same number",
    ),
    ("SELECT unnest(a), unnest(^b) FROM t", "UNNEST(t.list)"),
    (
        "^SELECT lag(v) OVER (ORDER BY ts) AS p FROM t WHERE p > 1",
        "QUALIFY",
    ),
    (
        "SELECT sum(^v) OVER (ROWS 1 FOLLOWING) FROM t",
        "cannot reach ahead",
    ),
    ("^show topics", "topic list"),
    ("^PRINT t", "LIMIT 10"),
    (
        "SELECT ^* EXCLUDE (cardno) FROM (SELECT card FROM t)",
        "spelling",
    ),
    ("INSERT INTO o SELECT ^corr(a, b) FROM t", "one-off"),
    ("INSERT INTO o SELECT ^string_agg(a) FROM t", "one-off"),
    (
        "INSERT INTO o ^SELECT lead(v) OVER (ORDER BY ts) FROM t",
        "use lag",
    ),
    ("^EXPLAIN SELECT 1", "--explain"),
    ("^CREATE STREAM s WITH (kafka_topic = 't')", "query create"),
    ("SELECT k FROM t ^EMIT CHANGES", "--follow"),
    ("SELECT k FROM t ^ORDER BY ALL", "name the columns"),
    ("SELECT 1 FROM t a JOIN u b ^WITHIN 1 HOUR", "BETWEEN"),
    ("^DELETE FROM t", "a query is SELECT"),
    ("SELECT k FROM t WHERE^", "found the end"),
    ("SELECT k FROM my^-topic", "double quotes"),
    ("SELECT ^'k FROM t", "Unterminated"),
    ("SELECT k FROM t; ^SELECT 1", "one statement"),
    ("SELECT k,\r\n  ^lenght(k) FROM t", "did you mean length?"),
    ("SELECT ^lower(k, 1) FROM t", "takes 1 argument, not 2"),
    ("INSERT INTO o SELECT ^now() FROM t", "use _timestamp"),
    ("SELECT ^k::BLOB FROM t", "choose from BOOLEAN"),
    ("SELECT ts + INTERVAL ^1 MONTH FROM t", "no fixed length"),
    ("SELECT regexp_matches(k, ^'(') FROM t", "unclosed group"),
    ("SELECT k LIKE ^v FROM t", "constant"),
    ("SELECT date_trunc('eon', ^ts) FROM t", "not a unit"),
    ("SELECT ^v FROM (SELECT k FROM t)", "choose from k"),
    (
        "SELECT ^v, count(*) FROM t GROUP BY k",
        "add it to GROUP BY",
    ),
    ("SELECT k FROM t WHERE ^sum(v) > 1", "HAVING"),
    ("SELECT ^ntile(v) OVER (ORDER BY ts) FROM t", "Flink"),
    (
        "INSERT INTO o ^SELECT k FROM t QUALIFY row_number() OVER (ORDER BY v DESC) <= 3",
        "top-N",
    ),
    (
        "SELECT k FROM t WHERE v > (^SELECT max(v) FROM t)",
        "write a JOIN",
    ),
    ("SELECT k FROM t UNION ^SELECT k FROM u", "UNION ALL"),
    (
        "INSERT INTO o SELECT t.k FROM t JOIN ^u ON t.k = u.k",
        "keep every row forever",
    ),
    (
        "INSERT INTO o SELECT t.k FROM t JOIN ^u ON u.v BETWEEN t.v AND t.v + 5",
        "INTERVAL",
    ),
    (
        "SELECT t.k FROM t FULL JOIN ^u ON t.k = u.k",
        "only JOIN and LEFT JOIN",
    ),
    ("SELECT t.k FROM t, ^u", "write JOIN"),
    (
        "SELECT t.k FROM t ASOF JOIN ^u ON t.k = u.k AND t.ts <= u.ts",
        "ASOF JOIN takes",
    ),
    (
        "SELECT ^k FROM t ASOF JOIN u ON t.k = u.k AND t.ts >= u.ts",
        "alias before it",
    ),
    (
        "INSERT INTO o ^SELECT max(n) FROM (SELECT count(*) AS n FROM t GROUP BY k)",
        "change over time",
    ),
    (
        "^SELECT count(*) FROM TUMBLE(t, ts, INTERVAL 1 HOUR)",
        "add window_start",
    ),
    ("SELECT k FROM TUMBLE(t, ts, ^60)", "INTERVAL '1 minute'"),
    (
        "SELECT k FROM ^HOP(t, ts, INTERVAL 2 HOUR, INTERVAL 1 HOUR)",
        "the slide and then the size",
    ),
    (
        "^SELECT k FROM SESSION(t, ts, INTERVAL 1 HOUR)",
        "needs GROUP BY",
    ),
    (
        "SELECT k FROM ^TABLE(TUMBLE(TABLE t, DESCRIPTOR(ts), INTERVAL 1 HOUR))",
        "without TABLE",
    ),
    (
        "SELECT * FROM TUMBLE((SELECT DISTINCT v FROM t), ^v, INTERVAL 1 HOUR)",
        "no event time",
    ),
    ("INSERT INTO out SELECT k FROM t ORDER BY ^k", "one-off"),
    ("INSERT INTO ^t SELECT k FROM t", "its own output"),
    (
        "SELECT k FROM t WITH (^latenes = '1s')",
        "choose from lateness",
    ),
    ("SELECT k FROM t WITH (lateness = ^5)", "'5 seconds'"),
    (
        "SELECT k FROM t ^WITH (expiry = '1 day')",
        "applies only to",
    ),
];

#[test]
fn a_refusal_has_its_position_and_a_remedy() {
    let mut wrong = Vec::new();
    for (marked, remedy) in REFUSALS {
        let text = marked.replace('^', "");
        let error = compile(&text).expect_err(marked);
        let column = marked.lines().find_map(|line| line.find('^')).unwrap();
        if !error.message.contains(remedy)
            || !error
                .pointer(&text)
                .ends_with(&format!("\n{}^", " ".repeat(column)))
        {
            wrong.push(format!("{marked}: {error}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(compile_here("SELECT 1", PLAN_VERSION).is_ok());
    assert!(compile_here("SELECT 1", PLAN_VERSION + 1).is_err());
}

#[test]
fn no_depth_overflows_the_stack_of_a_thread() {
    let wrappers = [
        ("(", ")"),
        ("abs(", ")"),
        ("CAST(", " AS INT)"),
        ("NOT ", ""),
        ("- ", ""),
        ("", " + v"),
        ("", " OR v"),
        ("", "::INT"),
        ("", ".a"),
        ("", "[1]"),
        ("v[", "]"),
        ("[", "]"),
        ("", " IS NULL"),
        ("CASE WHEN ", " THEN 1 END"),
        ("(", " BETWEEN 1 AND 2)"),
        ("{'a': ", "}"),
        ("INTERVAL ", ""),
        ("(SELECT ", ")"),
        ("* FROM (SELECT ", " FROM t)"),
        ("", " UNION SELECT v"),
        ("position(", " IN v)"),
        ("CAST(", ""),
        ("", " FROM t JOIN t"),
    ];
    for (before, after) in wrappers {
        for depth in [10, 14, 28, 30, 49, 98, 600, 1900, 20_000] {
            let sql = format!(
                "SELECT {}v{} FROM t",
                before.repeat(depth),
                after.repeat(depth)
            );
            if compile(&sql).is_ok() {
                assert!(depth < 100, "{before}{after} at depth {depth}");
                super::once(&sql, &[r#"{"v":1}"#]);
            }
        }
    }
}

#[test]
fn a_short_text_cannot_make_a_huge_plan() {
    let doubled = |body: &str| {
        let steps = (1..15).map(|step| {
            format!(
                ", q{step} AS ({})",
                body.replace('#', &format!("q{}", step - 1))
            )
        });
        format!(
            "WITH q0 AS (SELECT v FROM t){} SELECT v FROM q14",
            steps.collect::<String>()
        )
    };
    let error = compile(&doubled("SELECT v + v + v + v AS v FROM #")).unwrap_err();
    assert!(error.message.contains("too large"), "{error}");
    let error = compile(&doubled("SELECT a.v FROM # a ASOF JOIN # b ON a.v >= b.v")).unwrap_err();
    assert!(error.message.contains("16 stages"), "{error}");
}
