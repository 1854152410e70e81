//! Where a mirror's log begins, when either side deletes records.

use super::switches::committed;
use super::*;

#[test]
fn a_first_copy_skips_what_has_expired_unless_tombstones_or_markers_may_be_lost() {
    let source = Side::new();
    let mut mirror = Side::new();
    let topics = ["plain", "keys", "open"];
    for (topic, policy) in topics
        .into_iter()
        .zip(["delete", "compact,delete", "delete"])
    {
        source.good(&format!(
            "topic create {topic} -p 1 -c cleanup.policy={policy}"
        ));
    }
    let mut client = source.client();
    let mut producer = client
        .transactional_producer("x", Duration::from_mins(10), ProducerConfig::default())
        .unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("open", 0), None, b"x")
        .unwrap();
    producer.flush().unwrap();
    for topic in topics {
        source.write_bulk(topic, 100);
    }
    producer.commit().unwrap();
    source.write("plain", "expired kept");
    mirror.link("dr", &source, "--bandwidth 100kB");
    eventually("all have begun", || {
        topics.iter().all(|topic| mirror.end(topic) > Some(0))
    });
    mirror.kill();
    for (topic, start) in topics.into_iter().zip([101, 100, 101]) {
        source.delete_before(topic, start);
    }
    mirror.start();
    assert!(
        mirror
            .await_stop("keys")
            .contains("tombstones may be among them")
    );
    assert!(
        mirror
            .await_stop("open")
            .contains("markers may be among them")
    );
    let words = "to 100, which the source had deleted";
    mirror.await_note(words);
    let promoted = mirror.good("mirror promote dr --topics plain");
    assert_eq!(promoted.errors.matches(words).count(), 1, "{promoted:?}");
    assert_eq!(committed(&mirror, "plain"), "kept");
}

#[test]
fn trimmed_records_of_a_compacted_topic_stay_deleted() {
    let source = Side::new();
    let mirror = Side::new();
    source.good("topic create t -p 1");
    source.write("t -K:", "a:1 b:2 c:3");
    source.delete_before("t", 2);
    source.good("topic alter t -c cleanup.policy=compact");
    mirror.link("dr", &source, "");
    mirror.await_records("t", &source);
    let deleted = mirror
        .client()
        .delete_records(&TopicPartition::new("t", 0), Offset(3));
    assert!(deleted.is_err());
    mirror.good("mirror promote dr");
    for side in [&source, &mirror] {
        assert!(
            side.client()
                .trim_mirror(&TopicPartition::new("t", 0), Offset(3))
                .is_err()
        );
        assert_eq!(committed(side, "t"), "3");
    }
}

#[test]
fn a_promotion_counts_what_the_mirror_has_removed_and_names_who_has_not_read_it() {
    let source = Side::new();
    let mirror = Side::new();
    source.good("topic create t -p 1");
    source.write("t", "a b c d");
    source.commit("slow", "t", 1);
    source.commit("quick", "t", 3);
    mirror.link("dr", &source, "");
    mirror.await_records("t", &source);
    mirror.delete_before("t", 3);
    let CommandOutput { out, errors, .. } = mirror.good("mirror promote dr");
    assert_eq!(
        out.split_whitespace().skip(6).collect::<Vec<_>>(),
        ["t", "0", "4", "4", "3"]
    );
    for words in [
        "offsets 0 to 2 of t-0 are missing",
        "\"slow\" has not read 2",
    ] {
        assert!(
            errors.contains(words) && !errors.contains("quick"),
            "{errors}"
        );
    }
}

#[test]
fn a_log_start_without_an_expected_end_trims_nothing() {
    let source = Side::new();
    let mirror = Side::new();
    source.good("topic create t -p 1");
    source.write("t", "a b c");
    mirror.link("dr", &source, "");
    mirror.await_records("t", &source);
    let position = mirror
        .client()
        .mirror_append(
            &TopicPartition::new("t", 0),
            Offset(-1),
            Some(Offset(2)),
            &[],
        )
        .unwrap();
    assert_eq!(
        (position.log_start, position.log_end),
        (Offset(0), Offset(3))
    );
    assert_eq!(records(mirror.broker(), "t"), records(source.broker(), "t"));
}
