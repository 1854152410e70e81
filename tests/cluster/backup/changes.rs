//! What happens to a topic between two backups.

use super::*;

#[test]
fn a_recreated_topic_starts_anew_and_lost_offsets_are_named() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start(&site, 0);
    for topic in ["again", "overtaken"] {
        old.good(&format!("topic create {topic} -p 1"));
        old.write(topic, "a b");
    }
    let before = old.back_up();
    old.good("topic delete again --yes");
    old.good("topic create again -p 2");
    old.write("again", "x y z");
    old.write("overtaken", "c d");
    old.write("overtaken", "e");
    old.client
        .delete_records(&first("overtaken"), Offset(4))
        .unwrap();
    let warnings = old.back_up()["warnings"].to_string();
    assert!(
        warnings.contains("offsets 2 to 3 of overtaken-0"),
        "{warnings}"
    );

    let mut new = Node::start(&site, 1);
    let restored = new.good("backup restore --from b");
    let id = before["id"].as_str().unwrap();
    assert!(
        restored
            .errors
            .contains(&format!("{id} has records of again")),
        "{restored:?}"
    );
    assert_eq!(new.read("again"), "0:x 1:y 2:z");
    assert_eq!(new.read("overtaken"), "4:e");
    new.good(&format!(
        "backup restore --from b --id {id} --topic again --as first"
    ));
    assert_eq!(new.read("first"), "0:a 1:b");
    let errors = new.good("backup create --to b").errors;
    assert!(errors.contains("of another cluster"), "{errors}");
}

#[test]
fn a_log_that_went_back_is_copied_again() {
    // The node returns to an older copy of its disk, and then gets other records.
    let site = Site::new(PROGRAM);
    let mut node = Node::start(&site, 0);
    node.good("topic create t -p 1");
    node.write("t", "a");
    node.broker.stop();
    let mut copy = Command::new("cp");
    assert!(
        copy.args(["-a", "data-0", "data-1"])
            .current_dir(site.path(""))
            .status()
            .unwrap()
            .success()
    );
    let mut node = Node::start(&site, 0);
    node.write("t", "lost");
    node.back_up();
    node.broker.kill();
    let mut node = Node::start(&site, 1);
    node.write("t", "b");
    node.write("t", "c");
    let warnings = node.back_up()["warnings"].to_string();
    assert!(warnings.contains("t-0 has lost records"), "{warnings}");
    node.good("backup restore --from b --topic t --as copy");
    assert_eq!(node.read("copy"), "0:a 1:b 2:c");
}

#[test]
fn a_compacted_topic_keeps_its_gaps_and_a_deleted_key_stays_deleted() {
    let site = Site::new(PROGRAM);
    let often = "topics.retention_check_interval_ms=100";
    let mut node = Node::start_with(&site, 0, often);
    node.good("topic create t -p 1 --set cleanup.policy=compact --set delete.retention.ms=1 --set max.compaction.lag.ms=1 --set segment.ms=1 --set min.cleanable.dirty.ratio=0");
    node.write("t", "deleted");
    node.write("t", "kept");
    node.back_up();
    let mut producer = node.client.producer(ProducerConfig::default());
    let timestamp = std::time::UNIX_EPOCH
        .elapsed()
        .unwrap()
        .as_millis()
        .try_into()
        .unwrap();
    let tombstone = NewRecord {
        timestamp,
        key: Some(b"deleted"),
        ..NewRecord::default()
    };
    producer.append(&first("t"), &tombstone).unwrap();
    producer.flush().unwrap();
    drop(producer);
    eventually("compaction removes the key and its tombstone", || {
        node.write("t", "hot");
        let read = node.read("t");
        read.starts_with("1:kept") && !read.contains("2:-")
    });
    let warnings = node.back_up()["warnings"].to_string();
    assert!(warnings.contains("t-0 was copied again"), "{warnings}");
    node.good("backup restore --from b --topic t --as copy --set min.compaction.lag.ms=3600000 --set max.compaction.lag.ms=3600000");
    let read = node.read("copy");
    assert!(
        read.starts_with("1:kept ") && !read.contains(" 2:"),
        "{read}"
    );
    let newest = format!(" {}:hot", node.bounds("t")[1] - 1);
    assert!(read.ends_with(&newest), "{read}");
}
