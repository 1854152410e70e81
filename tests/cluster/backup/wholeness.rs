//! A restore brings everything, or names what it does not bring.

use std::sync::atomic::{AtomicBool, Ordering};

use streambus_proto::recovery::{Carriage, StateKind};

use super::*;

const EAGER: &str =
    "--set cleanup.policy=compact --set max.compaction.lag.ms=1 --set min.cleanable.dirty.ratio=0";

/// A time after all that came before the call, and before all that follows it.
fn moment() -> u128 {
    let now = || std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let moment = now();
    eventually("the clock advances", || now() > moment);
    moment
}

#[test]
fn the_manual_says_of_each_kind_of_state_whether_it_is_carried() {
    let cell = |carriage| match carriage {
        Carriage::Carried => "yes".to_owned(),
        Carriage::OnRequest(flag) => format!("with `{flag}`"),
        Carriage::Left(why) => format!("no: {why}"),
    };
    for kind in StateKind::ALL {
        let row = format!(
            "| {} | {} | {} |",
            kind.name(),
            cell(kind.in_backup()),
            cell(kind.in_mirror())
        );
        assert!(
            include_str!("../../../ops/manual/disaster-recovery.md").contains(&row),
            "{row}"
        );
    }
}

#[test]
fn inherited_settings_and_the_largest_records_come_along() {
    let site = Site::new(PROGRAM);
    let files = "storage.wal_file_bytes=64MiB";
    let mut old = Node::start_with(
        &site,
        0,
        &format!(
            "{files} topics.retention_ms=-1 topics.message_max_bytes=30000000 topics.unclean_leader_election_enable=true"
        ),
    );
    old.good("topic create t -p 1");
    old.good("topic create large -p 1");
    old.write_at("t", &[(1_000, "ancient")]);
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(&NewRecord {
        value: Some(&vec![b'x'; 20_000_000]),
        ..NewRecord::default()
    });
    let batch = batch.build();
    // The client finds a topic also if it has just asked for another one.
    old.client.wait_for_topic("t").unwrap();
    old.client
        .produce_batch(&first("large"), &batch, Acks::All)
        .unwrap();
    old.set_for_cluster("log.cleaner.delete.retention.ms", "5000");
    old.set_for_cluster("max.decompressed.message.bytes", "1");
    old.back_up();

    let mut new = Node::start_with(&site, 1, &format!("{files} limits.request_bytes_max=2MiB"));
    new.set_for_cluster("log.cleaner.delete.retention.ms", "9000");
    let planned = new.json("backup restore --from b --dry-run").to_string();
    for words in ["delete.retention.ms differs", "restart the producers"] {
        assert!(planned.contains(words), "{words}: {planned}");
    }
    let errors = new.refused("backup restore --from b");
    assert!(errors.contains("large-0 has a batch of 2000"), "{errors}");
    let names = [
        "retention.ms",
        "delete.retention.ms",
        "unclean.leader.election.enable",
        "max.decompressed.message.bytes",
    ];
    assert_eq!(
        names.map(|name| new
            .setting(&ConfigResource::Topic("t".to_owned()), name)
            .unwrap()),
        ["-1", "5000", "false", "1"]
    );
    assert_eq!(new.read("t"), "0:ancient");
    let half = new.json("backup create --to half")["omissions"].to_string();
    let planned = new.good("backup restore --from half --topic large --as copy --dry-run");
    for said in [half, planned.errors] {
        assert!(said.contains("topic large is incomplete"), "{said}");
    }
    new.broker.kill();
    let mut new = Node::start_with(&site, 1, files);
    new.good("backup restore --from b");
    assert_eq!(new.read("large").len(), 20_000_002);
}

#[test]
fn a_restore_to_a_time_has_the_keys_the_records_and_the_offsets_of_that_time() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start_with(&site, 0, "topics.retention_check_interval_ms=100");
    for topic in ["keys", "thin"] {
        old.good(&format!("topic create {topic} -p 1 {EAGER}"));
        old.write(topic, "a b");
    }
    old.good("topic create input -p 1");
    old.write("input", "x y z");
    old.commit("job", "input", 1);
    old.back_up();
    old.write("keys", "c");
    old.write("thin", "c");
    let until = moment();
    old.write("keys", "a b");
    old.write("thin", "c");
    for group in ["job", "new"] {
        old.commit(group, "input", 3);
    }
    old.client
        .delete_records(&first("input"), Offset(3))
        .unwrap();
    eventually("both are compacted", || {
        old.read("keys").starts_with("2:c") && !old.read("thin").contains("2:c")
    });
    old.back_up();

    let mut new = Node::start(&site, 1);
    let warnings =
        new.json(&format!("backup restore --from b --until {until}"))["warnings"].to_string();
    assert_eq!(
        ["keys", "thin", "input"].map(|topic| new.read(topic)),
        ["0:a 1:b 2:c", "0:a 1:b", "0:x 1:y 2:z"]
    );
    assert_eq!(
        ["job", "new"].map(|group| new.committed(group)),
        [["input-0:1"], ["input-0:0"]]
    );
    assert!(
        warnings.contains("thin-0 may differ") && !warnings.contains("keys-0"),
        "{warnings}"
    );
}

#[test]
fn mistakes_between_two_backups_are_undone_or_named() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start_with(
        &site,
        0,
        "security.authorize=true security.super_users=User:ANONYMOUS",
    );
    let gone = ["g1", "g2", "g3", "g4", "g5", "g6"];
    for topic in gone.iter().chain(&["t"]) {
        old.client.create_topic(topic, 1, 1).unwrap();
    }
    old.good("acl create --user=u --operation=read --topic=t");
    old.write("t", "a b c");
    for group in ["reset", "deleted"] {
        old.commit(group, "t", 1);
    }
    old.back_up();
    let said = old.refused("backup create --to c --topics t|typo");
    assert!(said.contains("--allow-partial"), "{said}");
    assert_eq!(
        old.json("backup create --to b --topics t|typo|x(a|b|c)|y.* --allow-partial")["omissions"],
        json!(["topic typo is not in the backup: it does not exist, or this user may not see it"])
    );
    let until = moment();
    old.commit("reset", "t", 3);
    old.client.delete_group("deleted").unwrap();
    old.client.delete_topics(&gone).unwrap();
    old.back_up();

    let mut new = Node::start(&site, 1);
    let refused = new.refused("backup restore --from b --dry-run");
    assert!(refused.contains("security.authorize is off"), "{refused}");
    let planned = new
        .good("backup restore --from b --dry-run --skip acls")
        .errors;
    for words in gone {
        assert!(planned.contains(words), "{words}: {planned}");
    }
    new.good(&format!(
        "backup restore --from b --skip acls --until {until}"
    ));
    assert_eq!(
        ["reset", "deleted"].map(|group| new.committed(group)),
        [["t-0:1"]; 2]
    );
}

#[test]
fn a_restore_goes_on_when_its_own_events_create_the_audit_topic() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start_with(&site, 0, "audit.output=topic");
    // These names come before `_audit`, so the new cluster has events and time to create that.
    for number in 0..40 {
        old.client
            .create_topic(&format!("T{number}"), 1, 1)
            .unwrap();
    }
    old.client.wait_for_topic("_audit").unwrap();
    old.write("T0", "a");
    old.back_up();
    let mut new = Node::start_with(&site, 1, "audit.output=topic");
    new.good("backup restore --from b");
    assert_eq!(new.read("T0"), "0:a");
}

#[test]
fn a_partial_backup_names_what_it_lacks_and_is_restored_only_by_its_id() {
    let site = Site::new(PROGRAM);
    let mut nodes = site.cluster("");
    let broker = nodes.remove(0);
    let mut old = Node {
        client: client(broker.core),
        broker,
        site: &site,
    };
    let topic = old.client.create_topic("t", 3, 1).unwrap();
    let write = |node: &mut Node| {
        let mut producer = node.client.producer(ProducerConfig::default());
        for index in topic.partitions.keys() {
            producer
                .send(&TopicPartition::new("t", *index), None, b"x")
                .unwrap();
        }
        producer.flush().unwrap();
    };
    write(&mut old);
    let whole = old.back_up();
    write(&mut old);
    nodes.pop().unwrap().kill();
    let refused = old
        .command("backup create --to b")
        .stderr(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let partial = old.json("backup create --to b --allow-partial");
    let refused = CommandOutput::from(refused.wait_with_output().unwrap());
    assert!(
        refused.code == Some(1) && refused.errors.contains("--allow-partial"),
        "{refused:?}"
    );
    assert!(
        partial["partial"] == true && partial["records"] == 5,
        "{partial}"
    );

    let new = Node::start(&site, 3);
    assert_eq!(
        new.json("backup prune --from b --keep-last 1")["removed"],
        json!([])
    );
    assert_eq!(
        new.json("backup restore --from b --dry-run")["id"],
        whole["id"]
    );
    let restored = new.good(&format!(
        "backup restore --from b --topic t --id {}",
        partial["id"].as_str().unwrap()
    ));
    assert!(
        restored
            .errors
            .contains("had no leader: its records from offset 1 on"),
        "{restored:?}"
    );
}

#[test]
fn busy_queries_continue_after_a_restore_and_double_no_row() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start(&site, 0);
    old.good("topic create input -p 1");
    for (name, sql) in [
        ("copy", "INSERT INTO copied SELECT n FROM input"),
        (
            "count",
            "INSERT INTO counted SELECT n * 0 AS k, count(*) AS c FROM copied GROUP BY n * 0",
        ),
    ] {
        assert!(
            old.command(&format!("query create {name} --sql"))
                .arg(sql)
                .output()
                .unwrap()
                .status
                .success()
        );
    }
    let is_over = std::sync::Arc::new(AtomicBool::new(false));
    let mut writer = client(old.broker.core);
    let shared = std::sync::Arc::clone(&is_over);
    let writing = std::thread::spawn(move || {
        let mut producer = writer.producer(ProducerConfig::default());
        for n in (0..1_000_000).take_while(|_| !shared.load(Ordering::Relaxed)) {
            producer
                .send(
                    &first("input"),
                    None,
                    json!({"n": n}).to_string().as_bytes(),
                )
                .unwrap();
            producer.flush().unwrap();
            std::thread::sleep(Duration::from_millis(5));
        }
    });
    eventually("both run", || old.bounds("counted")[1] > 4);
    let until = moment();
    let backup = old.back_up();
    is_over.store(true, Ordering::Relaxed);
    writing.join().unwrap();
    assert!(
        backup["queries"] == 2 && backup["omissions"] == json!([]),
        "{backup}"
    );

    let mut new = Node::start(&site, 1);
    assert_eq!(new.json("backup restore --from b")["queries"], 2);
    assert_eq!(new.json("backup restore --from b")["queries"], 0);
    let values = |read: String| {
        read.split(' ')
            .map(|one| one.split_once(':').unwrap().1.to_owned())
            .collect::<Vec<_>>()
    };
    for node in [&mut new, &mut old] {
        node.write("input", r#"{"n":-1}"#);
        eventually("it goes on", || node.read("copied").ends_with("-1}"));
        let input = values(node.read("input"));
        assert_eq!(values(node.read("copied")), input);
        eventually("each row counts once", || {
            node.read("counted")
                .ends_with(&format!(r#""c":{}}}"#, input.len()))
        });
    }

    old.back_up();
    check_that_a_cut_pauses_them(&Node::start(&site, 2), until);
}

fn check_that_a_cut_pauses_them(earlier: &Node, until: u128) {
    assert!(
        earlier
            .good(&format!("backup restore --from b --until {until}"))
            .errors
            .contains("query copy cannot continue")
    );
    earlier.good("query resume copy");
    eventually("it pauses again", || {
        earlier
            .good("query describe copy")
            .out
            .contains("does not fit its topics")
    });
}
