//! A sequence number orders the rows of a stream.

use super::cluster::Cluster;

fn feed(cluster: &mut Cluster, rows: &[(&str, u32)]) {
    for (k, seq) in rows {
        cluster.produce(
            "t",
            seq % 2,
            "",
            Some(&format!(r#"{{"k":"{k}","seq":{seq}}}"#)),
        );
    }
    cluster.settle();
}

#[test]
fn gaps_are_found_among_rows_out_of_order_also_after_a_crash() {
    let gap = "seq - lag(seq) OVER (PARTITION BY k ORDER BY seq) > 1";
    for more in ["", "AND count(*) OVER (PARTITION BY k, 1 ORDER BY seq) > 1"] {
        let mut cluster = Cluster::new(&format!(
            "INSERT INTO o SELECT seq FROM t QUALIFY {gap} {more}"
        ));
        feed(
            &mut cluster,
            &[("b", 900_000), ("a", 1), ("a", 3), ("a", 5)],
        );
        cluster.now_ms += 4_000;
        feed(&mut cluster, &[("a", 2)]);
        cluster.now_ms += 2_000;
        feed(&mut cluster, &[("a", 6), ("a", 9)]);
        assert_eq!(cluster.wait(0), [r#"{"seq":5}"#]);
        assert_eq!(cluster.wait(10_000), [r#"{"seq":9}"#]);
        assert!(cluster.side.is_empty(), "{:?}", cluster.side);
        for task in 0..cluster.tasks() {
            cluster.crash(task);
        }
        feed(&mut cluster, &[("a", 4)]);
        assert!(cluster.side[0].contains("is 4, and 9 has come out"));
    }
}

#[test]
fn the_lowest_number_of_each_key_is_its_earliest_row() {
    let mut cluster = Cluster::new(
        "SELECT seq FROM t QUALIFY row_number() OVER (PARTITION BY k ORDER BY seq) = 1",
    );
    feed(&mut cluster, &[("b", 900_000), ("a", 4)]);
    cluster.now_ms += 1_000;
    feed(&mut cluster, &[("a", 2)]);
    assert_eq!(cluster.wait(10_000), [r#"{"seq":2}"#, r#"{"seq":900000}"#]);
}
