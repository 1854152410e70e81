//! Retention does not undo a restore.

use super::*;

const HOLD: &str = "restore.retention.hold";
const EAGER: &str = "topics.retention_check_interval_ms=100";

impl Node<'_> {
    /// Returns once retention has looked at every topic.
    fn await_retention(&mut self) {
        self.good("topic create witness -p 1");
        // The pass that deletes the first record may have begun before this call.
        for end in 1..=2 {
            self.write_at("witness", &[(1_000, "ancient")]);
            eventually("retention runs", || self.bounds("witness") == [end, end]);
        }
        self.good("topic delete witness --yes");
    }

    fn hold_of(&mut self, topic: &str) -> Option<String> {
        self.setting(&ConfigResource::Topic(topic.to_owned()), HOLD)
    }
}

/// A node that has restored the topic `t`, whose records are far older than its retention.
fn restored(site: &Site) -> Node<'_> {
    let mut old = Node::start_with(site, 0, "topics.retention_check_interval_ms=86400000");
    old.good("topic create t -p 1");
    old.write_at("t", &[(1_000, "a")]);
    old.write_at("t", &[(2_000, "b")]);
    old.back_up();
    let new = Node::start_with(site, 1, EAGER);
    assert_eq!(new.json("backup restore --from b")["warnings"], json!([]));
    new
}

#[test]
fn restored_records_age_from_the_restore_until_the_hold_is_ended() {
    let site = Site::new(PROGRAM);
    let mut new = restored(&site);
    new.await_retention();
    assert_eq!(new.read("t"), "0:a 1:b");
    new.broker.kill();
    let mut new = Node::start_with(&site, 1, EAGER);
    new.await_retention();
    assert_eq!(new.read("t"), "0:a 1:b");

    // A hold would let a tenant keep records beyond its quota.
    for line in ["topic alter t", "topic create u"] {
        let said = new.refused(&format!("{line} --set {HOLD}=0,99999999999999"));
        assert!(said.contains("only a restore sets it"), "{said}");
    }
    let end = format!("topic alter t --unset {HOLD}");
    assert!(new.good("topic describe t").out.contains(&end));
    new.good(&end);
    eventually("retention applies", || new.bounds("t") == [2, 2]);
    assert!(!new.good("topic describe t").out.contains(HOLD));
}

#[test]
fn the_limit_on_the_size_holds_for_restored_records() {
    let site = Site::new(PROGRAM);
    let mut new = restored(&site);
    assert!(new.hold_of("t").is_some());
    new.good("topic alter t --set retention.bytes=0");
    eventually("the size counts", || new.bounds("t") == [2, 2]);
}

#[test]
fn a_mirror_and_a_second_restore_keep_what_a_restored_topic_keeps() {
    let site = Site::new(PROGRAM);
    let source = restored(&site);
    source.good("backup create --to again");
    let mut third = Node::start_with(&site, 2, EAGER);
    third.good("backup restore --from again --topic t --as copy");
    let link = format!(
        "mirror create dr --topics t --source {}",
        source.broker.node
    );
    third.good(&link);
    third.client.wait_for_topic("t").unwrap();
    eventually("the mirror is whole", || third.bounds("t")[1] == 2);
    third.await_retention();
    assert_eq!(["t", "copy"].map(|it| third.read(it)), ["0:a 1:b"; 2]);

    source.good(&format!("topic alter t --unset {HOLD}"));
    eventually("the mirror follows", || third.hold_of("t").is_none());
}
