//! Comparisons use the exact value.

use super::answer;
use super::cluster::Cluster;

const QUOTES: [&str; 3] = [
    r#"{"n":9,"px":1.07698,"ts":"2024-03-01T10:30:00.000001100Z","s":"b"}"#,
    r#"{"n":10,"px":1.07657,"ts":"2024-03-01T10:30:00.000001900Z","s":"a"}"#,
    r#"{"n":11,"px":1.07658,"ts":"2024-03-01T11:30:00.0000015+01:00","s":"a"}"#,
];

#[test]
fn rows_are_chosen_by_their_exact_values() {
    let first = |by: &str| format!("n FROM t QUALIFY row_number() OVER (ORDER BY {by}) = 1");
    let near = |on: &str| format!("u.n FROM t JOIN u ON {on} WHERE t.n = 11");
    for (select, n) in [
        (&*first("px DESC"), 9),
        (&first("px"), 10),
        (&first("ts DESC"), 10),
        (&first("s, px DESC"), 11),
        (&first("nullif(n, 11) DESC"), 10),
        (&near("u.ts > t.ts AND u.ts < t.ts + INTERVAL 1 SECOND"), 10),
        (&near("u.ts < t.ts AND u.ts > t.ts - INTERVAL 1 SECOND"), 9),
        ("u.n FROM t ASOF JOIN u ON t.ts > u.ts WHERE t.n = 11", 9),
        ("u.n FROM t ASOF JOIN u ON t.ts >= u.ts WHERE t.n = 9", 9),
        (
            "count(*) AS n FROM t WHERE ts BETWEEN '2024-03-01 10:00:00' AND '2024-03-01 11:00'",
            3,
        ),
        (
            "count(*) AS n FROM t WHERE ts > '2024-2-9' AND '2024/03/01' < ts",
            3,
        ),
        ("count(try(ts > '09:30')) AS n FROM t", 0),
        ("epoch_us(min(ts) - '2024-03-01 10:30') AS n FROM t", 1),
        ("max([n, px])[1] AS n FROM t", 11),
        ("n FROM t ORDER BY ts DESC LIMIT 1", 10),
    ] {
        assert_eq!(
            answer(&format!("SELECT {select}"), &QUOTES),
            format!(r#"{{"n":{n}}}"#),
            "{select}"
        );
    }
}

#[test]
fn names_paths_and_digits_are_exact() {
    let record = r#"{"b":null,"B":31,"l":[{"p":1},{},{"p":null},{"p":2}],"o":{"a.b":5},
        "long":1234.123456789012345678,"printed":0.10000000000000001}"#;
    for (expr, wanted) in [
        (r#"["b", "B"]"#, "[null,31]"),
        ("_value -> '$.l[*].p'", "[1,null,2]"),
        ("l ->> '$[*].p'", r#"["1",null,"2"]"#),
        ("l -> '$[#-1].p'", "2"),
        (r#"o -> '$."a.b"'"#, "5"),
        ("long + 1", "1235.123456789012345678"),
        ("printed", "0.1"),
        ("23.82e0::DECIMAL(38, 18)", "23.820000000000000000"),
        ("[9] < [10] AND [1] = [1.0]", "true"),
        (
            "epoch_ns(make_timestamp_ns(7) + INTERVAL 1 SECOND)",
            "1000000007",
        ),
        (
            "'2024-03-01 10:00:00.00000012'::TIMESTAMP_NS",
            r#""2024-03-01T10:00:00.000000120Z""#,
        ),
    ] {
        assert_eq!(
            answer(&format!("SELECT {expr} AS x FROM t"), &[record]),
            format!(r#"{{"x":{wanted}}}"#),
            "{expr}"
        );
    }
    assert!(answer("SELECT l -> '$..p' FROM t", &[record]).contains("is not supported"));
}

#[test]
fn a_stream_does_not_take_a_price_for_a_time() {
    let mut cluster = Cluster::new("SELECT n FROM t QUALIFY row_number() OVER (ORDER BY px) = 1");
    cluster.produce("t", 0, "", Some(QUOTES[0]));
    assert!(cluster.wait(60_000).is_empty());
    assert!(cluster.side[0].contains("ORDER BY -x DESC"));
}

#[test]
fn a_binary_key_joins_with_its_format_and_is_rejected_without() {
    let sql = "SELECT c.name FROM o ASOF JOIN c ON o.id = c._key AND o.ts >= c.ts";
    for (options, key, rows) in [
        ("", "\0\0\0\x07", 0),
        ("WITH (c.key_format = 'int32')", "\0\0\0\x07", 1),
        ("WITH (key_format = 'int64')", "\0\0\0\0\0\0\0\x07", 1),
    ] {
        let mut cluster = Cluster::new(&format!("{sql} {options}"));
        cluster.produce("c", 0, key, Some(r#"{"name":"x","ts":1}"#));
        cluster.produce("o", 0, "", Some(r#"{"id":7,"ts":2}"#));
        assert_eq!(cluster.wait(60_000).len(), rows);
        assert_eq!(cluster.side.concat().contains("key_format"), rows == 0);
    }
}
