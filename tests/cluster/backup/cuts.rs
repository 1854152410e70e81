//! Where the partitions of a backup and of a restore end.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Instant;

use super::*;
use crate::bank;

fn last_number(node: &mut Node, topic: &str) -> u32 {
    node.read(topic)
        .rsplit(':')
        .next()
        .unwrap()
        .parse()
        .unwrap()
}

#[test]
fn a_position_in_a_compacted_topic_is_never_ahead_of_its_rows() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start_with(&site, 0, "topics.retention_check_interval_ms=100");
    old.good("topic create rows -p 1");
    old.good("topic create positions -p 1 --set cleanup.policy=compact --set max.compaction.lag.ms=1 --set min.cleanable.dirty.ratio=0");
    // The connector goes on while this one is copied.
    streambus_harness::topics::fill(old.broker.node, "archive", 1, 8);
    old.good("topic alter archive --set cleanup.policy=compact --set min.compaction.lag.ms=1h");
    let mut writer = client(old.broker.core);
    let mut rows = 0_u32;
    let mut connector = writer.producer(ProducerConfig::default());
    let mut copy_a_row = || {
        rows += 1;
        for topic in ["rows", "positions"] {
            connector
                .send(&first(topic), Some(b"k"), rows.to_string().as_bytes())
                .unwrap();
            connector.flush().unwrap();
        }
    };
    eventually("compaction leaves a gap", || {
        copy_a_row();
        !old.read("positions").starts_with("0:")
    });
    old.good("topic alter positions --unset max.compaction.lag.ms --set min.compaction.lag.ms=1h");
    let mut backup = old
        .command("backup create --to b --parallel 1")
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    while backup.try_wait().unwrap().is_none() {
        copy_a_row();
    }
    assert!(backup.wait().unwrap().success());
    let mut new = Node::start(&site, 1);
    assert_eq!(
        new.json("backup restore --from b --topic rows --topic positions")["warnings"],
        json!([])
    );
    let [position, row] = ["positions", "rows"].map(|topic| last_number(&mut new, topic));
    assert!(position <= row, "position {position}, row {row}");
}

fn now_ms() -> u128 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_millis()
}

/// Restores into a node that has had an earlier restore.
fn restore_anew(node: &mut Node, flags: &str) -> String {
    node.client.delete_topics(&bank::TOPICS).unwrap();
    node.good(&format!("backup restore {flags}")).errors
}

#[test]
fn backups_of_a_busy_cluster_tear_no_transaction_and_their_groups_fit() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start_with(&site, 0, "node.cores=2");
    let mut new = Node::start(&site, 1);
    bank::open(&mut old.client);
    let kinds = ["", " --topics credits|debits|orders"];
    let (times, _) = bank::while_busy(old.broker.core, || {
        let back_up = |(number, kind): (usize, &&str)| {
            let at_ms = now_ms();
            let made = old.json(&format!("backup create --to b{number}{kind}"));
            assert!(
                !made["omissions"].to_string().contains("transaction"),
                "{made}"
            );
            at_ms
        };
        let all = kinds.iter().cycle().take(6).enumerate();
        all.map(back_up).collect::<Vec<_>>()
    });
    for number in 0..times.len() {
        restore_anew(&mut new, &format!("--from b{number}"));
        assert!(bank::audit(&mut new.client) > 0);
    }
    for at_ms in &times[1..4] {
        restore_anew(&mut new, &format!("--from b4 --until {at_ms}"));
        assert!(!bank::audit_accounts(&mut new.client).is_empty());
    }
}

#[test]
fn a_partition_that_ends_early_takes_its_transactions_out_of_all_others() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start(&site, 0);
    let mut new = Node::start(&site, 1);
    bank::open(&mut old.client);
    bank::transfer(&mut old.client, "ann", 0..2, |_| true);
    eventually("the second commit has its marker", || {
        bank::committed(&mut old.client, &TopicPartition::new("debits", 0)).len() == 2
    });
    let ahead_ms = i64::try_from(now_ms()).unwrap() + 50_000;
    old.write_at("debits", &[(ahead_ms, "from a clock that is ahead")]);
    bank::transfer(&mut old.client, "ann", 2..5, |_| true);
    old.write("credits", "plain");
    old.back_up();
    let said = new
        .good(&format!("backup restore --from b --until {}", ahead_ms - 1))
        .errors;
    assert!(said.contains("commits of 1 producer are aborted"), "{said}");
    assert_eq!(bank::audit_accounts(&mut new.client)["ann"], 2);
    assert!(new.read("credits").ends_with(":plain"));
}

/// Makes a change between the survey of a backup and its cut. Returns what the backup says then.
fn back_up_around(site: &Site, mut command: Command, change: impl FnOnce()) -> String {
    std::fs::create_dir_all(site.path("b/leases")).unwrap();
    File::create(site.path("b/leases/other.prune")).unwrap();
    let mut backup = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut errors = BufReader::new(backup.stderr.take().unwrap()).lines();
    assert!(errors.any(|line| line.unwrap().contains("waiting for the prune")));
    change();
    std::fs::remove_file(site.path("b/leases/other.prune")).unwrap();
    let said = errors.map(Result::unwrap).collect();
    assert!(backup.wait().unwrap().success(), "{said}");
    said
}

#[test]
fn a_backup_waits_for_no_leader_of_a_deleted_topic() {
    const WAIT_FOR_A_LEADER: Duration = Duration::from_secs(15);
    let site = Site::new(PROGRAM);
    let mut node = Node::start(&site, 0);
    node.good("topic create kept -p 1");
    node.good("topic create brief -p 1");
    node.write("kept", "a");
    let mut deleted = Instant::now();
    let said = back_up_around(&site, node.command("backup create --to b"), || {
        node.client.delete_topics(&["brief"]).unwrap();
        deleted = Instant::now();
    });
    let took = deleted.elapsed();
    assert!(took < WAIT_FOR_A_LEADER, "{took:?}");
    assert!(said.contains("topic brief was deleted during"), "{said}");
    node.good("backup restore --from b --topic kept --as again");
    assert_eq!(node.read("again"), "0:a");
}

#[test]
fn groups_topics_and_partitions_are_those_of_the_cut() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start(&site, 0);
    old.good("topic create input -p 1");
    old.write("input", "a b");
    old.commit("job", "input", 1);
    back_up_around(&site, old.command("backup create --to b"), || {
        old.good("topic create output -p 1");
        old.good("topic alter input --partitions 2");
        old.write("output", "B");
        old.commit("job", "input", 2);
    });

    let mut new = Node::start(&site, 1);
    assert_eq!(
        new.json("backup restore --from b")["topics"][0]["log_ends"],
        json!([2, 0])
    );
    assert_eq!(new.committed("job"), ["input-0:2"]);
    assert_eq!(new.read("output"), "0:B");
}

#[test]
fn a_timestamp_out_of_order_is_passed_or_named() {
    const NOON: i64 = 1_700_000_000_000;
    let site = Site::new(PROGRAM);
    let mut node = Node::start(&site, 0);
    node.good(&format!(
        "topic create t -p 1 --set retention.ms=-1 --set message.timestamp.after.max.ms={}",
        i64::MAX
    ));
    node.write_at("t", &[(NOON, "a"), (9 * NOON, "future")]);
    node.back_up();
    node.write_at("t", &[(NOON, "b"), (NOON + 1, "late"), (NOON, "c")]);
    node.back_up();
    for flag in [" --dry-run", ""] {
        let said = node
            .good(&format!(
                "backup restore --from b --topic t --as copy --until {NOON}{flag}"
            ))
            .errors;
        for words in [
            "offset 1 of t-0 has a timestamp in the future",
            "leaves out at least 1 record",
        ] {
            assert!(said.contains(words), "{said}");
        }
    }
    assert_eq!(node.read("copy"), "0:a 1:future 2:b");
}

#[test]
fn a_stray_timestamp_does_not_end_a_restore_unasked() {
    const NOON: i64 = 1_700_000_000_000;
    let site = Site::new(PROGRAM);
    let mut node = Node::start(&site, 0);
    node.good("topic create t -p 1 --set retention.ms=-1");
    node.write_at(
        "t",
        &[(NOON, "a"), (NOON + 360_000, "stray"), (NOON + 1, "b")],
    );
    node.back_up();
    let until = NOON + 300_000;
    let restore = format!("backup restore --from b --topic t --as copy --until {until}");
    assert!(node.refused(&restore).contains("--allow-disorder"));
    assert!(!node.good("topic list").out.contains("copy"));
    node.good(&format!("{restore} --allow-disorder"));
    assert_eq!(node.read("copy"), "0:a");
}
