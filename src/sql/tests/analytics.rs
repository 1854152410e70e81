//! Ordered aggregates, `OVER`, lists, unions and zones, where the generated queries do not reach.

use super::answer;
use super::cluster::Cluster;

#[test]
fn one_off_queries_return_these_rows() {
    let values = [
        r#"{"ts":1,"v":5,"after":{"a":1,"b":2},"l":[{"t":1},{"t":1500}]}"#,
        r#"{"ts":1,"v":3,"after":null}"#,
    ];
    for (select, wanted) in [
        (
            "[first(v ORDER BY ts), last(v ORDER BY ts), arg_max(v, ts)] AS x FROM t",
            r#"{"x":[5,3,5]}"#,
        ),
        ("var_pop(v + 1e12) AS x FROM t", r#"{"x":1.0}"#),
        ("after.* EXCLUDE (b), v FROM t", r#"{"a":1,"v":5} {"v":3}"#),
        (
            "count(*) AS n FROM TUMBLE((SELECT unnest(l) AS i FROM t), i.t, \
             INTERVAL 1 SECOND) GROUP BY window_end",
            r#"{"n":1} {"n":1}"#,
        ),
        (
            "max(v) AS x FROM t UNION ALL SELECT count(*) FROM u ORDER BY 1",
            r#"{"x":2} {"x":5}"#,
        ),
        (
            "v, sum(v) OVER () AS s FROM t QUALIFY rank() OVER (ORDER BY v DESC) = 2",
            r#"{"v":3,"s":8}"#,
        ),
        (
            "date_trunc('day', ts AT TIME ZONE 'Asia/Tokyo') AT TIME ZONE \
             'Asia/Tokyo' AS x FROM t LIMIT 1",
            r#"{"x":"1969-12-31T15:00:00.000Z"}"#,
        ),
        (
            "'2024-07-01T12:00:00Z' AT TIME ZONE 'America/New_York' AS x",
            r#"{"x":"2024-07-01T08:00:00.000"}"#,
        ),
    ] {
        assert_eq!(
            answer(&format!("SELECT {select}"), &values),
            wanted,
            "{select}"
        );
    }
    for (select, wanted) in [
        (
            "'2024-07-01 12:00' AT TIME ZONE 'Asia/Tokyo'",
            "TIMESTAMPTZ",
        ),
        ("unnest(v) FROM t", "takes a list"),
        (
            "unnest(split(repeat(',', 300000), ',')) FROM t LIMIT 1",
            "more than 64 MiB",
        ),
    ] {
        assert!(
            answer(&format!("SELECT {select}"), &values[..1]).contains(wanted),
            "{select}"
        );
    }
}

#[test]
fn a_top_and_a_frame_keep_only_the_rows_that_they_need() {
    for select in [
        "ts FROM TUMBLE(t, ts, INTERVAL 1 HOUR) QUALIFY rank() OVER \
         (PARTITION BY window_end ORDER BY -ts) <= 9",
        "avg(ts) OVER (ORDER BY ts::TIMESTAMP ROWS 9 PRECEDING) FROM t",
    ] {
        let mut cluster = Cluster::new(&format!("SELECT {select} WITH (lateness = 0)"));
        for ts in 0..500 {
            cluster.produce("t", ts % 2, "", Some(&format!(r#"{{"ts":{ts}}}"#)));
        }
        cluster.settle();
        let entries: u64 = cluster.statuses().iter().map(|it| it.state_entries).sum();
        assert!((9..16).contains(&entries), "{entries}: {select}");
    }
}
