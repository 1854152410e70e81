//! A result does not depend on which task runs first after a pause.

use super::cluster::Cluster;

const PRICED: &str = "SELECT q.ts FROM t ASOF JOIN q ON t.ts >= q.ts";

fn put(cluster: &mut Cluster, topic: &str, partition: u32, ts: i64) {
    cluster.produce(topic, partition, "", Some(&format!(r#"{{"ts":{ts}}}"#)));
}

/// Lets time pass while all tasks run, except one.
fn run_without(cluster: &mut Cluster, absent: usize, millis: i64) {
    for _ in 0..4 {
        for task in (0..cluster.tasks()).filter(|task| *task != absent) {
            cluster.read(task, usize::MAX);
            cluster.commit(task);
        }
        cluster.now_ms += millis / 4;
    }
}

#[test]
fn a_row_waits_for_the_stored_records_of_a_table_that_was_idle() {
    let behind_a_stage = "SELECT q.ts FROM t ASOF JOIN (SELECT q.ts FROM q ASOF LEFT JOIN r \
        ON q.ts >= r.ts) q ON t.ts >= q.ts";
    for (sql, version, away_ms, restarts) in [
        (PRICED, 2, 600_000, false),
        (PRICED, 2, 600_000, true),
        (behind_a_stage, 2, 600_000, false),
        (PRICED, 1, 8_000, true),
    ] {
        let mut cluster = Cluster::with(sql, version, 1 << 20);
        put(&mut cluster, "q", 0, 1_000);
        cluster.wait(60_000);
        for task in (0..cluster.tasks()).filter(|_| restarts) {
            cluster.crash(task);
        }
        put(&mut cluster, "q", 0, 50_000);
        put(&mut cluster, "q", 1, 59_000);
        put(&mut cluster, "t", 0, 50_001);
        run_without(&mut cluster, 2, away_ms);
        assert_eq!(cluster.wait(60_000), [r#"{"ts":50000}"#], "{sql} {version}");
    }
}

#[test]
fn a_window_waits_for_the_stored_records_of_a_partition_that_was_idle() {
    let mut cluster = Cluster::new(
        "SELECT count(*) AS n FROM TUMBLE(t, ts, INTERVAL 10 SECOND) GROUP BY window_end",
    );
    cluster.wait(60_000);
    for (partition, ts) in [(1, 1_000), (0, 2_000), (0, 30_000)] {
        put(&mut cluster, "t", partition, ts);
    }
    run_without(&mut cluster, 1, 600_000);
    assert_eq!(cluster.wait(60_000), [r#"{"n":2}"#]);
}

#[test]
fn a_table_drops_old_versions_while_no_row_comes_and_says_what_that_costs() {
    let mut cluster = Cluster::with(&format!("{PRICED} WITH (lateness = 0)"), 2, 20_000);
    cluster.wait(60_000);
    for ts in 0..1_000 {
        put(&mut cluster, "q", 0, ts);
        cluster.settle();
    }
    put(&mut cluster, "t", 0, 5);
    put(&mut cluster, "t", 0, 980);
    assert_eq!(cluster.wait(0), [r#"{"ts":980}"#]);
    assert!(cluster.side[0].contains("late"));
    put(&mut cluster, "q", 0, 979);
    cluster.settle();
    assert!(cluster.explain().contains("1 version after later rows"));
}

#[test]
fn a_backfill_refuses_the_record_that_was_ahead_when_it_was_written() {
    let plan = crate::compile(PRICED).unwrap();
    let mut local = crate::Local::new(&plan, &[], false, 1 << 20).unwrap();
    let mut out = crate::Output::default();
    let record = crate::Record {
        timestamp_ms: 1,
        value: Some(br#"{"ts":32400000}"#),
        ..Default::default()
    };
    local.process("t", 0, &record, 1 << 40, &mut out).unwrap();
    assert!(super::texts(&out, crate::Destination::Side)[0].contains("raise ahead_max"));
}
