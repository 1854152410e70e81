//! Rows with equal times follow one rule, whichever arrives first.

use super::cluster::Cluster;

const LOOK_UP: &str = "INSERT INTO o SELECT q.venue FROM trades t ASOF LEFT JOIN quotes q \
    ON t.sym = q._key AND t._timestamp >= q._timestamp WITH (lateness = 0)";

/// The row of one trade, after the tasks of the quotes have run in this order. All have one time.
fn met(quotes: &[(u32, Option<&str>)], order: [usize; 2]) -> Vec<String> {
    let mut cluster = Cluster::new(LOOK_UP);
    for (partition, value) in quotes {
        cluster.produce("quotes", *partition, "A", *value);
    }
    for partition in order {
        cluster.read(2 + partition, usize::MAX);
        cluster.commit(2 + partition);
        for task in [4, 5] {
            cluster.read(task, usize::MAX);
            cluster.commit(task);
            cluster.crash(task);
        }
    }
    cluster.produce("trades", 0, "", Some(r#"{"sym":"A"}"#));
    [cluster.wait(11_000), cluster.wait(11_000)].concat()
}

#[test]
fn of_versions_with_one_time_the_last_by_partition_and_offset_counts() {
    let [x, y, z] = [r#"{"venue":"x"}"#, r#"{"venue":"y"}"#, r#"{"venue":"z"}"#].map(Some);
    let none = r#"{"venue":null}"#;
    for (quotes, wanted) in [
        (&[(0, z), (0, x), (1, y)][..], y),
        (&[(0, y), (1, z), (1, x)], x),
        (&[(0, None), (1, x)], x),
        (&[(0, x), (1, None)], Some(none)),
        (&[(1, x), (1, None)], Some(none)),
    ] {
        for order in [[0, 1], [1, 0]] {
            assert_eq!(
                met(quotes, order),
                Vec::from_iter(wanted),
                "{quotes:?} {order:?}"
            );
        }
    }
}

#[test]
fn a_tombstone_hides_an_older_version_that_a_slower_partition_sends() {
    let mut cluster = Cluster::new(LOOK_UP);
    let step = |cluster: &mut Cluster, now_ms, tasks: &[usize]| {
        cluster.now_ms = now_ms;
        for task in tasks {
            cluster.read(*task, usize::MAX);
            cluster.commit(*task);
        }
    };
    cluster.produce("quotes", 0, "A", Some(r#"{"venue":"x"}"#));
    // This task has read its record at time 1, and commits last.
    cluster.now_ms = 1;
    cluster.read(2, usize::MAX);
    cluster.produce("quotes", 1, "A", None);
    step(&mut cluster, 2, &[3]);
    for partition in [0, 1] {
        cluster.produce("trades", partition, "", Some("{}"));
    }
    step(&mut cluster, 9, &[0, 1, 4, 5, 2, 4, 5]);
    cluster.produce("trades", 0, "", Some(r#"{"sym":"A"}"#));
    let rows = [cluster.wait(11_000), cluster.wait(11_000)].concat();
    assert_eq!(rows, [r#"{"venue":null}"#; 3]);
}

#[test]
fn a_sorted_result_has_one_order() {
    let plan = crate::compile("SELECT _partition AS p FROM t ORDER BY v LIMIT 1").unwrap();
    for order in [[0, 1], [1, 0]] {
        let mut local = crate::Local::new(&plan, &[("t", 2)], true, 1 << 20).unwrap();
        let mut out = crate::Output::default();
        for partition in order {
            let record = crate::Record {
                value: Some(br#"{"v":1}"#),
                ..crate::Record::default()
            };
            local.process("t", partition, &record, 0, &mut out).unwrap();
            local.settle(&mut out).unwrap();
        }
        local.finish(&mut out).unwrap();
        local.settle(&mut out).unwrap();
        assert_eq!(super::texts(&out, crate::Destination::Sink), [r#"{"p":0}"#]);
    }
}
