//! Watermarks, lateness, idleness and expiry, and how `explain` names them.

use super::cluster::Cluster;
use crate::{Destination, Halt, Local, Output, Record, compile};

const COUNT: &str = "INSERT INTO out SELECT count(*) AS n \
    FROM TUMBLE(t, ts, INTERVAL 10 SECOND) GROUP BY window_end";
const NONE: [&str; 0] = [];

fn at(cluster: &mut Cluster, partition: u32, times: &[i64]) {
    for ts in times {
        cluster.produce(
            "t",
            partition,
            "k",
            Some(&format!(r#"{{"k":"k","ts":{ts}}}"#)),
        );
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

#[test]
fn a_window_closes_when_every_partition_has_passed_its_end_and_the_lateness() {
    let mut cluster = Cluster::new(COUNT);
    at(&mut cluster, 0, &[1000, 15_000]);
    at(&mut cluster, 1, &[14_999, 9999]);
    assert_eq!(cluster.wait(0), NONE);
    assert_has(
        &cluster.explain(),
        "due when the watermark reaches 1970-01-01T00:00:10.000Z",
    );
    assert_has(
        &cluster.explain(),
        "Partition 1 of topic t holds time back: its watermark is 1970-01-01T00:00:09.999Z",
    );
    at(&mut cluster, 1, &[15_000, 9998]);
    assert_eq!(cluster.wait(0), [r#"{"n":2}"#]);
    assert_has(
        &cluster.side[0],
        r#"{"reason":"late","detail":"it missed a window that ended at 1970-01-01T00:00:10.000Z"#,
    );
    assert_has(&cluster.side[0], r#""topic":"t","partition":1,"offset":3"#);
    assert_has(&cluster.explain(), "1 late");
    assert_has(
        &cluster.explain(),
        "Offset 2 in partition 1 of topic t has the time",
    );
}

#[test]
fn an_idle_partition_stops_holding_time_back_and_its_old_rows_are_late() {
    let mut cluster = Cluster::new(COUNT);
    at(&mut cluster, 0, &[1000, 20_000]);
    assert_eq!(cluster.wait(9999), NONE);
    assert_has(
        &cluster.explain(),
        "Partition 1 of topic t holds time back: it has had no record",
    );
    assert_eq!(cluster.wait(1), [r#"{"n":1}"#]);
    assert_eq!(cluster.wait(3_600_000), NONE);
    assert_has(
        &cluster.explain(),
        "All input is idle, so time stands still",
    );
    at(&mut cluster, 1, &[2000]);
    assert_eq!(cluster.wait(0), NONE);
    assert_has(&cluster.side[0], r#""reason":"late""#);
    assert_has(&cluster.side[0], "sums up one or more records");
}

#[test]
fn the_first_partition_to_wake_after_a_pause_does_not_make_the_others_late() {
    for crashes in [false, true] {
        let mut cluster = Cluster::new(COUNT);
        assert_eq!(cluster.wait(60_000), NONE);
        at(&mut cluster, 0, &[1000, 20_000]);
        assert_eq!(cluster.wait(1000), NONE);
        assert_has(&cluster.explain(), "has 10 seconds to follow");
        if crashes {
            cluster.crash(2);
            cluster.crash(3);
            at(&mut cluster, 0, &[21_000]);
            assert_eq!(cluster.wait(1000), NONE);
        }
        at(&mut cluster, 1, &[2000, 20_000]);
        assert_eq!(cluster.wait(0), [r#"{"n":2}"#]);
        assert_eq!(cluster.side, NONE);
    }
}

#[test]
fn a_partition_that_stays_idle_after_a_pause_holds_time_back_for_one_timeout() {
    let mut cluster = Cluster::new(COUNT);
    cluster.wait(60_000);
    at(&mut cluster, 0, &[1000, 20_000]);
    assert_eq!(cluster.wait(9000), NONE);
    at(&mut cluster, 0, &[21_000]);
    assert_eq!(cluster.wait(1000), [r#"{"n":1}"#]);
    at(&mut cluster, 0, &[40_000]);
    assert_eq!(cluster.wait(0), [r#"{"n":2}"#]);
}

#[test]
fn the_first_side_of_a_join_to_wake_does_not_make_the_other_late() {
    let mut cluster = Cluster::new(
        "INSERT INTO out SELECT u.ts FROM t LEFT JOIN u ON t.k = u.k AND u.ts BETWEEN \
         t.ts AND t.ts + INTERVAL 1 SECOND",
    );
    cluster.wait(60_000);
    at(&mut cluster, 0, &[1000, 60_000]);
    assert_eq!(cluster.wait(1000), NONE);
    cluster.produce("u", 0, "", Some(r#"{"k":"k","ts":2000}"#));
    assert_eq!(cluster.wait(0), [r#"{"ts":2000}"#]);
}

#[test]
fn a_partition_with_unread_records_is_never_idle() {
    let mut cluster = Cluster::new(COUNT);
    at(&mut cluster, 0, &[1000, 20_000]);
    at(&mut cluster, 1, &[2000]);
    for _ in 0..3 {
        cluster.now_ms += 60_000;
        for task in 0..cluster.tasks() {
            cluster.read(task, if task == 1 { 0 } else { 100 });
            cluster.commit(task);
        }
    }
    assert_eq!(cluster.wait(10_000), [r#"{"n":2}"#]);
}

#[test]
fn close_after_lets_the_clock_close_windows_through_all_stages() {
    let counts =
        "SELECT k, window_end, count(*) AS n FROM TUMBLE(t, ts, INTERVAL 1 MINUTE) GROUP BY ALL";
    let sql = format!(
        "INSERT INTO out SELECT max(n) AS n FROM ({counts}) GROUP BY window_end WITH \
         (close_after = '20s')"
    );
    let mut cluster = Cluster::new(&sql);
    at(&mut cluster, 0, &[1000, 30_000]);
    assert_eq!(cluster.wait(29_000), NONE);
    assert_eq!(cluster.wait(1000), [r#"{"n":2}"#]);
    assert_eq!(cluster.side, NONE);
}

#[test]
fn a_time_far_ahead_of_the_clock_does_not_make_other_records_late() {
    let mut cluster = Cluster::new(COUNT);
    at(&mut cluster, 0, &[1000, 32_400_000, 2000, 20_000]);
    assert_eq!(cluster.wait(10_000), [r#"{"n":2}"#]);
    assert_eq!(cluster.side.len(), 1);
    assert_has(&cluster.side[0], "more than 5 minutes ahead of the clock");
    assert_has(
        &cluster.explain(),
        "Offset 1 in partition 0 of topic t has the time 1970-01-01T09:",
    );
}

#[test]
fn a_look_up_sees_the_table_as_of_the_row_and_does_not_wait_for_an_idle_table() {
    let sql = "INSERT INTO out SELECT o.id, c.name FROM o ASOF LEFT JOIN c ON o.id = c._key \
        AND o.ts >= c._timestamp";
    let mut cluster = Cluster::new(sql);
    for value in [Some(r#"{"name":"old"}"#), Some(r#"{"name":"new"}"#), None] {
        cluster.produce("c", 0, "7", value);
        cluster.wait(1000);
    }
    let order = |cluster: &mut Cluster, ts: i64| {
        cluster.produce("o", 0, "", Some(&format!(r#"{{"id":7,"ts":{ts}}}"#)));
    };
    order(&mut cluster, 999);
    assert_eq!(cluster.wait(0), NONE);
    assert_has(&cluster.explain(), "of topic c holds time back");
    assert_eq!(cluster.wait(10_000), [r#"{"id":7,"name":"old"}"#]);
    for (ts, wanted) in [
        (1000, r#"{"id":7,"name":"new"}"#),
        (2000, r#"{"id":7,"name":null}"#),
    ] {
        order(&mut cluster, ts);
        assert_eq!(cluster.wait(0), [wanted]);
    }
}

#[test]
fn an_inner_join_waits_for_a_side_that_has_had_no_record() {
    let mut cluster = Cluster::new(
        "INSERT INTO out SELECT t.ts FROM t JOIN u ON t.k = u.k AND u.ts BETWEEN \
         t.ts AND t.ts + INTERVAL 1 SECOND",
    );
    at(&mut cluster, 0, &[1000, 60_000]);
    cluster.wait(60_000);
    cluster.produce("u", 0, "", Some(r#"{"k":"k","ts":2000}"#));
    assert_eq!(cluster.wait(0), [r#"{"ts":1000}"#]);
}

#[test]
fn keys_expire_in_event_time() {
    let options = "WITH (expiry = '10 seconds', event_time = ts)";
    let mut first = Cluster::new(&format!(
        "INSERT INTO out SELECT DISTINCT ON (k) ts FROM t {options}"
    ));
    let mut count = Cluster::new(&format!(
        "INSERT INTO out SELECT count(*) AS n FROM t GROUP BY k {options}"
    ));
    for (ts, is_new, n) in [
        (0, true, 1),
        (9999, false, 2),
        (10_000, true, 3),
        (20_000, true, 1),
    ] {
        at(&mut first, 0, &[ts]);
        at(&mut count, 0, &[ts]);
        assert_eq!(first.wait(0).len(), usize::from(is_new), "{ts}");
        assert_eq!(count.wait(0), [format!(r#"{{"n":{n}}}"#)], "{ts}");
    }
}

#[test]
fn a_group_that_leaves_the_result_gets_one_tombstone() {
    let mut cluster =
        Cluster::new("INSERT INTO out SELECT k FROM t GROUP BY k HAVING count(*) = 2");
    for _ in 0..4 {
        at(&mut cluster, 0, &[0]);
        cluster.settle();
    }
    let key = Some(b"k".to_vec());
    assert_eq!(
        cluster.sink,
        [(key.clone(), Some(br#"{"k":"k"}"#.to_vec())), (key, None)]
    );
}

#[test]
fn explain_names_missing_input_wrong_fields_and_filters() {
    let mut cluster = Cluster::new("INSERT INTO out SELECT k FROM t WHERE tz > 1");
    assert_has(&cluster.explain(), "No record has come from topic t");
    at(&mut cluster, 0, &[5]);
    cluster.produce("t", 1, "", Some("text"));
    cluster.settle();
    for part in [
        "the field \"tz\"",
        "dropped every row of topic t",
        "1 undecodable",
    ] {
        assert_has(&cluster.explain(), part);
    }
    cluster = Cluster::new("INSERT INTO out SELECT ts * 2 AS d FROM t WHERE d > 1");
    at(&mut cluster, 0, &[5]);
    cluster.settle();
    assert_eq!(cluster.explain(), "");
}

#[test]
fn state_stops_at_its_limit() {
    let plan = compile("SELECT DISTINCT _offset FROM t").unwrap();
    let mut local = Local::new(&plan, &[], false, 10_000).unwrap();
    let mut out = Output::default();
    let mut results = (0..1000).map(|offset| {
        local.process(
            "t",
            0,
            &Record {
                offset,
                value: Some(b"{}"),
                ..Record::default()
            },
            0,
            &mut out,
        )
    });
    let Some(Err(Halt::StateFull { bytes, .. })) = results.find(Result::is_err) else {
        panic!("the state has no limit");
    };
    assert!((10_000..10_300).contains(&bytes), "{bytes}");
    assert!(out.iter().all(|one| one.to == Destination::Sink));
    assert_has(&plan.explain(&local.statuses()).concat(), "is at its limit");
}
