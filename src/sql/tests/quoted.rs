//! Numbers in quotes sort by their value, and ids keep their order and their spelling.

use super::answer;
use super::cluster::Cluster;

const QUOTES: [&str; 3] = [
    r#"{"n":1,"px":"99.5","ask":"100","ts":1}"#,
    r#"{"n":2,"px":"101.25","ask":"101.250","ts":2}"#,
    r#"{"n":3,"px":"20","ask":"100.5","ts":3}"#,
];

#[test]
fn quoted_prices_are_ordered_as_numbers_unless_cast_to_text() {
    for (select, by_value, by_text) in [
        ("n FROM t ORDER BY @ DESC LIMIT 1", "2", "1"),
        ("max(@) AS n FROM t", r#""101.25""#, r#""99.5""#),
        (
            "min(DISTINCT @) FILTER (WHERE ts > 0) AS n FROM t",
            r#""20""#,
            r#""101.25""#,
        ),
        ("quantile_disc(@, 0.5) AS n FROM t", r#""99.5""#, r#""20""#),
        ("arg_max(n, @) FILTER (WHERE ts > 0) AS n FROM t", "2", "1"),
        ("last(n ORDER BY @) AS n FROM t", "2", "1"),
        ("max([@, n])[2] AS n FROM t", "2", "1"),
        ("count(*) AS n FROM t WHERE @ < ask", "2", "1"),
        ("count(*) AS n FROM t WHERE [@] < [ask]", "2", "1"),
        (
            "count(*) AS n FROM t WHERE @ BETWEEN '9.5' AND '100.0'",
            "2",
            "0",
        ),
        (
            "greatest(@, ask) AS n FROM t WHERE ts = 1",
            r#""100""#,
            r#""99.5""#,
        ),
        (
            "n FROM t QUALIFY row_number() OVER (ORDER BY @ DESC) = 1",
            "2",
            "1",
        ),
        (
            "n FROM TUMBLE(t, ts, INTERVAL 1 DAY) QUALIFY rank() OVER (PARTITION BY window_end ORDER BY @) <= 1",
            "3",
            "2",
        ),
        (
            "max(@) OVER (ORDER BY ts) AS n FROM t ORDER BY ts DESC LIMIT 1",
            r#""101.25""#,
            r#""99.5""#,
        ),
        (
            "arg_max(n, p) AS n FROM (SELECT n, @ AS p FROM t GROUP BY ALL)",
            "2",
            "1",
        ),
        (
            "n FROM (SELECT n, first(@ ORDER BY ts) AS p FROM t GROUP BY n) ORDER BY p LIMIT 1",
            "3",
            "2",
        ),
    ] {
        for (price, wanted) in [("px", by_value), ("px::VARCHAR", by_text)] {
            let sql = format!("SELECT {}", select.replace('@', price));
            assert_eq!(
                answer(&sql, &QUOTES),
                format!(r#"{{"n":{wanted}}}"#),
                "{sql}"
            );
        }
    }
    assert!(answer("SELECT n FROM t WHERE px < '100'", &QUOTES[2..]).contains("VARCHAR"));
    assert_eq!(
        answer(
            "SELECT list_contains([px], 99.50) AS n FROM t",
            &QUOTES[..1]
        ),
        r#"{"n":true}"#
    );
}

#[test]
fn numbers_sort_by_value_and_ids_of_one_width_as_text() {
    for sorted in [
        r#""" "-10" -9.5 "-9" "0" "1E-8" ".5" "+1.5" 2 "9.75" "10" 10.5 "1.1e+2" "n/a""#,
        r#""007" "010" "0ff" "100" "1e5" "1ff" "900" "9ab" "abc""#,
        r#""0.500s" "9s" "10.250s""#,
    ] {
        let rows: Vec<_> = sorted
            .split(' ')
            .map(|it| format!(r#"{{"x":{it}}}"#))
            .collect();
        let reversed: Vec<_> = rows.iter().rev().map(String::as_str).collect();
        assert_eq!(
            answer("SELECT x FROM t ORDER BY x", &reversed),
            rows.join(" ")
        );
    }
}

#[test]
fn a_query_of_the_first_version_orders_them_as_text() {
    let mut cluster = Cluster::with("SELECT max(px) AS n FROM t WHERE px > ask", 1, 1 << 20);
    for quote in [QUOTES[0], r#"{"px":"200","ask":"1"}"#] {
        cluster.produce("t", 0, "", Some(quote));
    }
    assert_eq!(cluster.wait(0), [r#"{"n":"99.5"}"#]);
}

#[test]
fn a_quoted_key_joins_or_names_the_cast_also_after_a_crash() {
    for (one, two, cast, rows, refusals) in [
        (r#""101.250""#, "101.25", "", 0, 1),
        ("99.5", r#""99.5""#, "", 0, 1),
        (r#""007""#, "7", "", 0, 1),
        (r#"[1,"1.5"]"#, "[1,1.5]", "", 0, 1),
        (r#"[1,"1.5"]"#, r#"[1,"1.5"]"#, "", 1, 0),
        (r#""101.250""#, "101.25", "::DECIMAL", 1, 0),
        (r#""42""#, "42", "", 1, 0),
        (r#""007""#, r#""007""#, "", 1, 0),
        (r#""007""#, r#""7""#, "", 0, 0),
        (r#""1.10""#, r#""1.1""#, "", 0, 0),
    ] {
        let sql = format!("SELECT 1 FROM a ASOF JOIN b ON a.k = b.k{cast} AND a.ts >= b.ts");
        for (version, refusals) in [(2, refusals), (1, 0)] {
            let mut cluster = Cluster::with(&sql, version, 1 << 20);
            for (topic, key) in [("b", one), ("a", two)] {
                cluster.produce(topic, 0, "", Some(&format!(r#"{{"k":{key},"ts":1}}"#)));
                cluster.settle();
                (0..cluster.tasks()).for_each(|task| cluster.crash(task));
            }
            let found = (cluster.wait(60_000).len(), cluster.side.len());
            assert_eq!(found, (rows, refusals), "{one} {two} {version}");
            assert!(cluster.side.iter().all(|why| why.contains("DECIMAL")));
        }
    }
}

#[test]
fn the_order_of_any_texts_and_numbers_has_no_cycle() {
    use crate::values::{Value, cast::parse_number, collation::Collation::Numeric};
    let parts = [
        "0",
        "1",
        "9",
        "10",
        ".",
        "-",
        "+",
        "e",
        "s",
        "é",
        "inf",
        "nan",
        "2024-03-01",
    ];
    for seed in 0..8 {
        let mut dice = super::Dice::new(seed);
        let mut all = vec![
            Value::Null,
            Value::Bool(true),
            Value::Interval(1),
            Value::Timestamp(1),
        ];
        for _ in 0..150 {
            let text: String = (0..dice.below(5))
                .map(|_| parts[dice.below(parts.len())])
                .collect();
            all.extend(parse_number(&text));
            all.push(text.into());
        }
        all.sort_by(|one, two| Numeric.order(one, two));
        for (place, one) in all.iter().enumerate() {
            for two in &all[place..] {
                assert!(
                    Numeric.order(two, one).is_ge(),
                    "seed {seed}: {one:?} {two:?}"
                );
            }
        }
    }
}
