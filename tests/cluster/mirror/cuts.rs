//! A failover goes back to the last cut that no transaction crosses.

use streambus_harness::site::together;

use super::*;
use crate::bank;

/// Lets the mirror compact as soon as it may.
const EAGER: &str = "topics.retention_check_interval_ms=100";

fn transfer(side: &Side, numbers: std::ops::Range<i64>) {
    bank::transfer(&mut side.client(), "ann", numbers, |_| true);
}

/// Waits until the last whole cut has this many transfers: the group then has that offset.
fn await_cut(broker: &Broker, transfers: i64) {
    eventually("the cut is whole", || {
        let offsets = client(broker.core).committed_offsets("ann");
        offsets.is_ok_and(|all| all.values().eq([&Offset(transfers)]))
    });
}

fn transfers_in(broker: &Broker, topic: &str) -> usize {
    let values = bank::committed(&mut client(broker.core), &TopicPartition::new(topic, 0));
    values.iter().filter(|it| it.starts_with("ann")).count()
}

/// Makes the transfers 3 to 5 behind a backlog in `debits`, so that only `credits` gets them.
fn tear(source: &Side, mirror: &Broker) {
    source.write_bulk("debits", 400);
    transfer(source, 3..6);
    eventually("one topic has the transfers", || {
        let last = bank::committed(&mut client(mirror.core), &TopicPartition::new("credits", 0));
        last.last().is_some_and(|it| it == "ann 5")
    });
}

fn saved_lines(report: &Value, topic: &str) -> Vec<Value> {
    let mut partitions = report["partitions"].as_array().unwrap().iter();
    let own = partitions.find(|it| it["topic"] == topic && it["partition"] == 0);
    let text = std::fs::read_to_string(own.unwrap()["file"].as_str().unwrap()).unwrap();
    let lines = text.lines().map(|line| line.parse::<Value>().unwrap());
    lines.filter(|line| line["partition"] == 0).collect()
}

#[test]
fn a_failover_takes_back_what_a_lagging_partition_would_tear_and_saves_it() {
    let mut source = Side::new();
    let mirror = Side::new();
    bank::open(&mut source.client());
    transfer(&source, 0..3);
    mirror.link("dr", &source, "--bandwidth 200kB");
    await_cut(mirror.broker(), 3);
    tear(&source, mirror.broker());
    source.write("credits -p 0", "plain");
    source.write("orders -p 0", "late");
    source.commit("reader", "credits", 13);
    eventually("the rest arrives", || {
        mirror.end("orders") == Some(20_001) && mirror.committed("reader", "credits") == Some(13)
    });
    eventually("the lag shows what a failover loses", || {
        mirror.json("mirror describe dr")["topics"][0]["lag_seconds"].as_i64() >= Some(3)
    });
    source.kill();

    let failover = format!(
        "mirror failover dr --save-to {}",
        mirror.path("t").display()
    );
    let planned = mirror.json(&format!("{failover} --dry-run"));
    std::fs::write(mirror.path("t"), "").unwrap();
    mirror.refuses(&failover, "topic credits has not switched");
    assert_eq!(transfers_in(mirror.broker(), "credits"), 6);
    std::fs::remove_file(mirror.path("t")).unwrap();
    let report = mirror.json(&failover);
    for report in [&planned, &report] {
        let first = &report["partitions"][0];
        assert_eq!([&first["offset"], &first["rewound"]], [7, 6], "{report}");
        assert_eq!(first["aborted"][0]["first_offset"], 6);
        assert_eq!(report["producers_at_risk"], json!([]), "{report}");
    }
    assert!(
        !report["groups_at_risk"].to_string().contains("ann"),
        "{report}"
    );
    assert_eq!(bank::audit(&mut mirror.client()), 3);
    assert_eq!(mirror.end("orders"), Some(20_001));
    assert_eq!(mirror.committed("reader", "credits"), Some(7));
    let lines = saved_lines(&report, "credits");
    let values: Vec<_> = lines.iter().map(|line| &line["value"]).collect();
    assert_eq!(values, ["ann 3", "ann 4", "ann 5", "plain"]);
    assert_eq!(lines[0]["transaction"], "committed");

    transfer(&mirror, 3..5);
    source.start();
    source.good(&source.failback(&mirror));
    source.await_records("credits", &mirror);
    source.good("mirror promote back");
    assert_eq!(bank::audit(&mut source.client()), 5);
}

#[test]
fn a_mirror_compacts_only_up_to_its_last_whole_cut() {
    let mut source = Side::new();
    let mirror = Side::with(EAGER);
    source.good("topic create credits -p 2 -c cleanup.policy=compact -c max.compaction.lag.ms=1");
    source.good("topic alter credits -c min.cleanable.dirty.ratio=0");
    source.good("topic create witness -p 1 -c cleanup.policy=compact -c max.compaction.lag.ms=1");
    bank::open(&mut source.client());
    mirror.link("dr", &source, "--bandwidth 200kB");
    transfer(&source, 0..3);
    await_cut(mirror.broker(), 3);
    eventually("it compacts up to the cut", || {
        transfers_in(mirror.broker(), "credits") == 1
    });
    tear(&source, mirror.broker());
    source.write("witness -K:", "k:1 k:2");
    eventually("a topic without transactions is compacted", || {
        mirror.end("witness") == Some(2) && records(mirror.broker(), "witness").unwrap().len() == 1
    });
    source.kill();
    Http::to("http", mirror.broker()).bare(200, "POST /mirrors/dr/failover");
    let credits = bank::committed(&mut mirror.client(), &TopicPartition::new("credits", 0));
    assert_eq!(credits, ["ann 2"]);
    assert_eq!(transfers_in(mirror.broker(), "debits"), 3);
    let saved = mirror.site.data(0).join("failover-tails").read_dir();
    assert!(saved.unwrap().count() > 0);
}

#[test]
fn a_failover_waits_for_no_replica_and_one_that_returns_drops_its_tail() {
    let mut source = Side::new();
    let site = Site::new(PROGRAM);
    let mut nodes = together(|node| Some(site.member(node, "node.cores=1")));
    let on = |node: &Option<Broker>, line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        run(node.as_ref().unwrap().core, &words, b"").code == Some(0)
    };
    eventually("all nodes run", || on(&nodes[0], "cluster health"));
    bank::open(&mut source.client());
    transfer(&source, 0..3);
    let create = format!("mirror create dr --source=127.0.0.1:{}", source.port);
    assert!(on(&nodes[0], &format!("{create} --bandwidth=300kB")));
    await_cut(nodes[0].as_ref().unwrap(), 3);
    tear(&source, nodes[0].as_ref().unwrap());
    source.kill();
    // It has stored a high watermark beyond the cut.
    nodes[2].take().unwrap().stop();
    let failover = format!("mirror failover dr --save-to {}", site.path("t").display());
    eventually("the failover succeeds", || on(&nodes[0], &failover));
    let client = &mut client(nodes[0].as_ref().unwrap().core);
    assert_eq!(bank::audit(client), 3);
    bank::transfer(client, "ann", 3..4, |_| true);

    nodes[2] = Some(site.member(2, "node.cores=1"));
    eventually("its replicas are in sync again", || {
        let topics = client.metadata(Some(&bank::TOPICS)).unwrap().topics;
        let mut partitions = topics.iter().flat_map(|it| it.partitions.values());
        partitions.all(|it| it.in_sync.len() == 3)
    });
    assert_eq!(bank::audit(client), 4);
}

#[test]
fn transactions_with_a_stopped_topic_are_named_and_rewind_no_other() {
    let mut source = Side::new();
    let mirror = Side::new();
    bank::open(&mut source.client());
    transfer(&source, 0..3);
    mirror.link("dr", &source, "");
    await_cut(mirror.broker(), 3);
    let stop = streambus_client::mirror::MirrorChange::Stop("it is stuck".to_owned());
    mirror
        .client()
        .alter_mirror("debits", &stop, false)
        .unwrap();
    transfer(&source, 3..6);
    await_cut(mirror.broker(), 6);
    source.kill();
    let report = mirror.json("mirror failover dr");
    assert_eq!(transfers_in(mirror.broker(), "credits"), 6);
    let committed = &report["producers_at_risk"][0]["committed"][0];
    assert_eq!(committed["topic"], "credits", "{report}");
    assert!(committed["count"].as_i64() >= Some(3), "{report}");
    assert_eq!(report["groups_at_risk"], json!(["ann"]));
}

#[test]
fn a_failover_goes_back_to_the_cut_after_its_link_was_deleted() {
    let source = Side::new();
    let mirror = Side::new();
    bank::open(&mut source.client());
    transfer(&source, 0..3);
    mirror.link("dr", &source, "--bandwidth 200kB");
    await_cut(mirror.broker(), 3);
    tear(&source, mirror.broker());
    mirror.good("mirror delete dr");
    let folder = mirror.path("t");
    let report = mirror.json(&format!(
        "mirror failover dr --save-to {}",
        folder.display()
    ));
    assert_eq!(bank::audit(&mut mirror.client()), 3, "{report}");
    assert_eq!(report["groups_at_risk"], json!([]), "{report}");
}

#[test]
fn a_cut_is_whole_only_with_the_input_of_its_transactions() {
    let mut source = Side::new();
    let mirror = Side::new();
    bank::open(&mut source.client());
    transfer(&source, 0..3);
    mirror.link("dr", &source, "--bandwidth 200kB");
    await_cut(mirror.broker(), 3);
    source.write_bulk("orders", 400);
    let last_order = source.end("orders").unwrap() - 1;
    transfer(&source, last_order..last_order + 1);
    eventually("the result arrives long before its input", || {
        let lag = &mirror.json("mirror describe dr")["topics"][0]["lag_seconds"];
        transfers_in(mirror.broker(), "credits") == 4 && lag.as_i64() >= Some(3)
    });
    source.kill();
    let folder = mirror.path("t");
    mirror.good(&format!(
        "mirror failover dr --save-to {}",
        folder.display()
    ));
    assert_eq!(bank::audit(&mut mirror.client()), 3);
    let described = mirror.good("mirror describe dr");
    assert!(!format!("{described:?}").contains("may be ahead"));
}

#[test]
fn transactions_with_a_topic_that_is_copied_anew_are_named() {
    let mut source = Side::new();
    let mirror = Side::new();
    bank::open(&mut source.client());
    source.write_bulk("debits", 400);
    transfer(&source, 0..3);
    mirror.link("dr", &source, "");
    await_cut(mirror.broker(), 3);
    mirror.good("mirror update dr --bandwidth 100kB");
    mirror.good("topic delete debits --yes");
    eventually("the copy begins anew", || {
        let topics = mirror.json("mirror describe dr")["topics"].take();
        topics[1]["name"] == "debits" && topics[1]["lag_records"].as_i64() > Some(0)
    });
    source.kill();
    let folder = mirror.path("t");
    let report = mirror.json(&format!(
        "mirror failover dr --save-to {}",
        folder.display()
    ));
    assert_eq!(transfers_in(mirror.broker(), "debits"), 0);
    let committed = &report["producers_at_risk"][0]["committed"][0];
    assert_eq!(committed["count"], 3, "{report}");
}

#[test]
fn a_plain_topic_without_a_leader_stops_no_cut() {
    let site = Site::new(PROGRAM);
    let mirror = Side::new();
    let mut nodes = Vec::from(together(|node| site.member(node, "node.cores=1")));
    let address = nodes[0].core;
    eventually("all nodes run", || {
        run(address, &["cluster", "health"], b"").code == Some(0)
    });
    site.good(&format!("topic create solo -p 3 -r 1 -b {address}"));
    let source = &mut client(address);
    bank::open(source);
    bank::transfer(source, "ann", 0..3, |_| true);
    mirror.good(&format!("mirror create dr --source={address}"));
    await_cut(mirror.broker(), 3);
    nodes.remove(2).stop();
    bank::transfer(source, "ann", 3..6, |_| true);
    await_cut(mirror.broker(), 6);
}

#[test]
fn a_backup_without_a_cut_is_written_and_marked_and_fails_unless_allowed() {
    let source = Side::new();
    let mirror = Side::new();
    bank::open(&mut source.client());
    transfer(&source, 0..1);
    mirror.link("dr", &source, "");
    await_cut(mirror.broker(), 1);
    let folder = mirror.path("b");
    let create = format!("backup create --to {}", folder.display());
    mirror.refuses(&create, "--allow-torn");
    let listed = mirror.site.good("backup list --from b --format=json").out;
    assert!(listed.contains("transactions of topic credits"), "{listed}");
    mirror.good(&format!("{create} --allow-torn"));
    mirror.good(&format!("{create} --topics orders"));
}
