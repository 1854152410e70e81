//! Our own readers, on records that only the store has.

use super::*;
use crate::cli::RunningCommand;

#[test]
fn sql_and_the_rest_api_read_uploaded_records() {
    let site = Site::new(PROGRAM);
    let node = TierNode::filled(&site, "");
    assert_eq!(
        node.json("sql `SELECT count(*) AS n, sum(number) AS total FROM t`"),
        json!({"n": 100, "total": 4_950})
    );
    node.good("topic alter t --set retention.ms=-1");
    let created = node.good("query create q `--sql=INSERT INTO copied SELECT number FROM t`");
    let kept = "retention.ms=-1, remote.storage.enable=true, local.retention.bytes=1";
    assert!(created.errors.contains(kept), "{created:?}");
    eventually("the query has copied all", || {
        node.run("topic consume copied --isolation committed", "")
            .out
            .lines()
            .count()
            == 100
    });
    Http::to("http", &node.broker).until("/topics/t/records", "/items/99/offset", &json!(99));
}

#[test]
#[ignore = "slow"]
fn no_reader_takes_a_missing_object_for_the_end() {
    let site = Site::new(PROGRAM);
    let node = TierNode::filled(&site, "");
    node.good("group config set jobs share.auto.offset.reset=earliest");
    let (path, bytes) = stored(&site, "data").remove(0);
    fs::remove_file(&path).unwrap();
    let flags = [
        &[][..],
        &["--group=g"],
        &["--share-group=jobs"],
        &["--from=-2h"],
        &["--from=-2h", "--group=h"],
    ];
    let readers = flags.map(|flags| {
        RunningCommand::start(
            node.broker.core,
            &[&["topic", "consume", "t"], flags].concat(),
        )
    });
    let http = Http::to("http", &node.broker);
    let refusal = http.bare(503, "GET /topics/t/records").to_string();
    assert!(refusal.contains("tiered storage: cannot read"), "{refusal}");
    let page = http.get("/topics/t/records?partial=true");
    assert_eq!(page["missing"][0]["parts"], json!(["t-0"]), "{page}");
    node.refuses("sql `SELECT count(*) FROM t`", "can't be read to its end");
    for ran in readers.map(RunningCommand::end_by_itself) {
        assert!(
            ran.code == Some(1) && ran.errors.contains("tiered storage: cannot read"),
            "{ran:?}"
        );
    }
    // Without other readers, the page's own fetches decide when a download begins again.
    http.bare(503, "GET /topics/t/records");
    fs::write(path, bytes).unwrap();
    assert_eq!(node.read("t --group=g"), lines(0..100));
    assert_eq!(node.read("t --share-group=jobs"), lines(0..100));
}

#[test]
fn a_page_names_all_partitions_that_their_store_holds_up() {
    let site = Site::new(PROGRAM);
    let node = TierNode::start(&site, 0, &store("old"));
    node.good("topic create t -p 12 -c remote.storage.enable=true -c local.retention.bytes=0");
    let mut own = node.client();
    let all = (0..12).map(|it| TopicPartition::new("t", it));
    let all: Vec<_> = all.collect();
    own.wait_for_topic("t").unwrap();
    for partition in &all {
        own.produce_batch(partition, &batch(0), Acks::All).unwrap();
    }
    eventually("only the store has the records", || {
        let statuses = own.describe_tiers(&all).whole().unwrap();
        statuses.values().all(|it| it.local_start > it.log_start)
    });
    for (path, _) in stored(&site, "data") {
        fs::remove_file(path).unwrap();
    }
    let http = Http::to("http", &node.broker);
    http.until(
        "/topics/t/records?partial=true",
        "/missing/11/parts",
        &json!(["t-11"]),
    );
}

#[test]
fn a_partition_that_waits_for_the_store_is_not_idle() {
    let site = Site::new(PROGRAM);
    let node = TierNode::start(&site, 0, &store("old"));
    node.good(&format!("topic create t -p 2 {TIERED}"));
    for minute in [0, 9] {
        for partition in [0, 1] {
            let record = json!({ "ts": format!("2020-01-01T00:0{minute}:00Z") });
            node.run(
                &format!("topic produce t -p {partition}"),
                &record.to_string(),
            );
        }
        await_status(&mut node.client(), "t", is_uploaded);
    }
    await_remote(&mut node.client(), "t");
    let (path, bytes) = stored(&site, "data").remove(0);
    fs::remove_file(&path).unwrap();
    let sql = "SELECT count(*) AS n FROM TUMBLE(t, ts, INTERVAL '1 minute') GROUP BY window_start \
        LIMIT 1 WITH (idle_timeout = '1 second')";
    let tail = RunningCommand::start(
        node.broker.core,
        &["sql", sql, "-f", "--from=start", "--format=json"],
    );
    // This takes many times the idle timeout.
    node.refuses("topic consume t", "offset 0 cannot be read");
    fs::write(path, bytes).unwrap();
    let ran = tail.end_by_itself();
    assert_eq!(ran.out.trim(), r#"{"n":2}"#, "{ran:?}");
}

#[test]
fn the_latest_of_a_key_comes_from_the_store_and_is_not_absent_without_it() {
    let site = Site::new(PROGRAM);
    let node = TierNode::start(&site, 0, &store("old"));
    node.good(&format!("topic create t -p 1 -c key.index=true {TIERED}"));
    for input in ["a=1\nb=2\n", "b=3\nc=4\n"] {
        assert_eq!(node.run("topic produce t -K =", input).code, Some(0));
        await_status(&mut node.client(), "t", is_uploaded);
    }
    await_remote(&mut node.client(), "t");
    let files = stored(&site, "data");
    for (path, _) in &files {
        fs::remove_file(path).unwrap();
    }
    let http = Http::to("http", &node.broker);
    http.bare(503, "GET /topics/t/latest?keys=a");
    for (path, bytes) in files {
        fs::write(path, bytes).unwrap();
    }
    http.until("/topics/t/latest?keys=a", "/items/0/value", &json!("1"));
    assert_eq!(node.good("topic consume t --latest").out, "1\n3\n4\n");
    assert_eq!(node.good("topic consume t --latest --keys b,z").out, "3\n");
}
