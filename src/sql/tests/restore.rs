//! Crashes and the order in which tasks run do not change a result.

use std::collections::BTreeMap;

use super::Dice;
use super::cluster::{Cluster, PARTITIONS, Stored};

const AGGREGATES: &str =
    "count(*) AS n, sum(v) AS s, min(k) AS m, avg(v) AS a, count(DISTINCT v) AS d";
const BOUND: &str =
    "x.k = y.k AND y.ts BETWEEN x.ts - INTERVAL 1 SECOND AND x.ts + INTERVAL 2 SECOND";

fn queries() -> Vec<String> {
    let tumble = |topic| format!("TUMBLE({topic}, ts, INTERVAL 2 SECOND)");
    let a = tumble("a");
    let b = tumble("b");
    let grouped = |from: &str| {
        format!("SELECT k, window_start, window_end, {AGGREGATES} FROM {from} GROUP BY ALL")
    };
    let first = "QUALIFY row_number() OVER (PARTITION BY k, v ORDER BY ts";
    vec![
        grouped(&a),
        grouped("HOP(a, ts, INTERVAL 1 SECOND, INTERVAL 3 SECOND)"),
        grouped("SESSION(a, ts, INTERVAL '600 ms')"),
        format!("SELECT x.ts, y.ts FROM a x JOIN a y ON {BOUND}"),
        format!("SELECT x.ts, y.* FROM a x LEFT JOIN b y ON {BOUND} AND x.v < y.v"),
        format!("SELECT x.ts, y.ts FROM {a} x LEFT JOIN {b} y USING (k, window_end)"),
        grouped(&format!(
            "TUMBLE((SELECT x.ts, x.k, y.v FROM a x LEFT JOIN b y ON {BOUND}), ts, \
             INTERVAL 1 SECOND)"
        )),
        format!(
            "SELECT window_start, max(n) FROM ({}) GROUP BY 1",
            grouped(&a)
        ),
        "SELECT x.ts, y.v FROM a x ASOF LEFT JOIN sorted y ON x.k = y.k AND x.ts > y.ts".into(),
        format!(
            "SELECT window_end, sum(y.v) FROM {a} x ASOF JOIN sorted y ON x.k = y.k \
             AND x.ts >= y.ts GROUP BY 1"
        ),
        format!("SELECT * FROM a {first}) = 1 WITH (expiry = '3 seconds')"),
        format!(
            "SELECT window_end, first(v ORDER BY k), last(ts ORDER BY v), \
             median(v) FROM {a} GROUP BY 1"
        ),
        format!(
            "SELECT ts FROM {a} QUALIFY row_number() OVER (PARTITION BY \
             window_end ORDER BY v DESC) <= 2"
        ),
        "SELECT ts, sum(v) OVER (PARTITION BY k ORDER BY ts RANGE INTERVAL \
         9 SECOND PRECEDING) FROM a"
            .into(),
        grouped(&tumble("(SELECT * FROM a UNION ALL SELECT * FROM b)")),
        "SELECT ts, lag(v) OVER (ORDER BY ts), sum(v) OVER (PARTITION BY k \
         ORDER BY ts) FROM (SELECT k, v, ts::TIMESTAMP AS ts FROM a)"
            .into(),
        "SELECT x.ts, y.ts FROM a x ASOF JOIN sorted y ON x.k = y.k AND \
         x.ts + INTERVAL 2 SECOND >= y.ts"
            .into(),
        format!("SELECT * FROM a {first} DESC) = 1"),
        "SELECT ts, lag(v) OVER (ORDER BY ts) FROM (SELECT ts::TIMESTAMP AS ts, v FROM a \
         UNION ALL SELECT ts::TIMESTAMP, v FROM b)"
            .into(),
        format!(
            "SELECT k, v FROM (SELECT x.k, y.v, x.ts FROM a x JOIN b y ON {BOUND}) \
             QUALIFY row_number() OVER (PARTITION BY k ORDER BY ts DESC) = 1"
        ),
        "SELECT DISTINCT k, v FROM a".into(),
        format!("SELECT k, {AGGREGATES} FROM a GROUP BY k HAVING count(*) % 3 > 0"),
    ]
}

/// Fills the topics. Some records are late, and the last ones close all windows.
fn filled(sql: &str, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(&format!(
        "INSERT INTO out {sql} WITH (lateness = '1 second', ahead_max = '1 day')"
    ));
    let mut dice = Dice::new(seed);
    for (topic, disorder) in [("a", 20), ("b", 20), ("sorted", 1)] {
        for index in 0..150 {
            let k = dice.below(3);
            let v = dice.below(5);
            // Several records have each time, also in different partitions.
            let ts = (index + dice.below(disorder)) / 3 * 450;
            let value = format!(r#"{{"k":"k{k}","v":{v},"ts":{ts}}}"#);
            cluster.produce(topic, u32::from(dice.below(2) == 1), "", Some(&value));
        }
        for partition in 0..PARTITIONS {
            cluster.produce(
                topic,
                partition,
                "",
                Some(&format!(r#"{{"k":"end{partition}","ts":1000000}}"#)),
            );
        }
    }
    cluster
}

fn result(cluster: &mut Cluster) -> (Vec<Stored>, Vec<String>) {
    cluster.settle();
    let mut rows = cluster.sink.clone();
    if cluster.plan.is_updating() {
        let last: BTreeMap<_, _> = rows.into_iter().collect();
        rows = last.into_iter().filter(|row| row.1.is_some()).collect();
    }
    rows.sort();
    cluster.side.sort();
    (rows, cluster.side.clone())
}

#[test]
fn a_task_that_is_rebuilt_at_any_commit_gives_the_same_rows() {
    let mut late = 0;
    for sql in queries() {
        for seed in 0..6 {
            let wanted = result(&mut filled(&sql, seed));
            assert!(!wanted.0.is_empty(), "{sql}");
            late += wanted.1.len();
            let mut cluster = filled(&sql, seed);
            let mut dice = Dice::new(seed + 100);
            for _ in 0..600 {
                let task = dice.below(cluster.tasks());
                cluster.read(task, dice.below(8));
                if dice.below(4) > 0 {
                    cluster.commit(task);
                }
                // Every third seed rebuilds after each step.
                if seed % 3 == 0 || dice.below(5) == 0 {
                    cluster.crash(task);
                }
            }
            assert!(result(&mut cluster) == wanted, "seed {seed}: {sql}");
        }
    }
    assert!(late > 0, "the data has late records");
}

#[test]
fn a_task_may_be_rebuilt_while_one_watermark_releases_its_rows() {
    for sql in queries() {
        let wanted = result(&mut filled(&sql, 7));
        let mut cluster = filled(&sql, 7);
        // Each source sends one watermark, behind all its rows.
        for task in 0..cluster.tasks() {
            let is_source = cluster.plan.stages()[task / PARTITIONS as usize]
                .topic()
                .is_some();
            for _ in 0..if is_source { 1 } else { 400 } {
                cluster.read(task, if is_source { usize::MAX } else { 1 });
                cluster.commit(task);
                cluster.crash(task);
            }
        }
        assert!(result(&mut cluster) == wanted, "{sql}");
    }
}

#[test]
fn state_and_changelog_shrink_when_time_passes_and_a_quiet_query_writes_nothing() {
    for sql in &queries()[..15] {
        let mut cluster = filled(sql, 1);
        for _ in 0..100 {
            for task in 0..cluster.tasks() {
                cluster.read(task, 10);
                cluster.commit(task);
            }
        }
        assert_eq!(cluster.settle(), 0, "{sql}");
        // What is left belongs to the last records, or is the newest version of a key.
        let entries: u64 = cluster
            .statuses()
            .iter()
            .map(|status| status.state_entries)
            .sum();
        assert!(entries <= 8, "{entries} entries: {sql}");
        assert_eq!(
            cluster.logged() as u64,
            entries + cluster.tasks() as u64,
            "{sql}"
        );
    }
}
