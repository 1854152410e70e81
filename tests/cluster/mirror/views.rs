//! A link copies the definitions of views and the offsets in them, and no records.

use streambus_client::blocking::{ConfigChange, ConfigOperation};
use streambus_client::member::GroupMetadata;
use streambus_proto::error_code::ErrorCode;

use super::*;
use crate::bank;

const SECURED: &str = "security.authorize=true security.super_users=ANONYMOUS";

fn create_view(side: &Side, name: &str, keys: &str) {
    side.good(&format!(
        "topic create {name} -s view.of=ticks -s view.keys={keys}"
    ));
}

fn with_ticks(settings: &'static str) -> Side {
    let side = Side::with(settings);
    side.good("topic create ticks -p 1");
    side.write("ticks -K:", "A:1 B:2 C:3 A:4");
    side
}

fn await_keys(side: &Side, view: &str, keys: Option<&str>) {
    eventually(&format!("{view} has the keys {keys:?}"), || {
        setting(side, view, "view.keys").as_deref() == keys
    });
}

#[test]
fn a_view_follows_with_its_keys_its_owner_its_acls_and_its_offsets() {
    let source = with_ticks(SECURED);
    let mirror = Side::with(SECURED);
    source.good("acl create --user=desk --operation=read --topic=ticks");
    source.good("topic create mine -s view.of=ticks -s view.keys=A,B -s view.owner=desk");
    // Its owner may not read the base, so it serves nothing on either side.
    source.good("topic create closed -s view.of=ticks -s view.keys=A -s view.owner=gone");
    source.good("acl create --user=ann --operation=read --topic=mine");
    source.commit("g", "mine", 3);
    source.commit("g", "closed", 2);
    mirror.link("dr", &source, "--acls");
    mirror.await_records("mine", &source);
    assert_eq!(mirror.good("topic consume mine").out, "1\n2\n4\n");
    assert_eq!(mirror.json("topic describe mine")["view_of"], "ticks");
    assert_eq!(setting(&mirror, "mine", "view.owner").unwrap(), "User:desk");
    mirror.refuses("topic consume closed", "its owner may not read");
    eventually("the offsets follow", || {
        ["mine", "closed"].map(|view| mirror.committed("g", view)) == [Some(3), Some(2)]
    });
    mirror.good("mirror verify dr");

    mirror.refuses("topic alter mine --remove view.keys=A", "follows link dr");
    source.good("topic alter mine --add view.keys=C --remove view.keys=A");
    await_keys(&mirror, "mine", Some("B,C"));
    assert_eq!(mirror.good("topic consume mine").out, "2\n3\n");
    // A promotion must not leave a view in place that the source has just revoked.
    source.good("topic delete closed");
    let promoted = mirror.good("mirror promote dr");
    assert!(!promoted.errors.contains("no copy"), "{promoted:?}");
    assert_eq!(setting(&mirror, "closed", "view.keys"), None);
    assert!(mirror.good("acl list").out.contains("ann"));
    mirror.write("ticks -K:", "A:5 B:6");
    assert_eq!(mirror.good("topic consume mine").out, "2\n3\n6\n");
}

#[test]
fn the_broker_refuses_to_change_a_copy_until_its_base_switches() {
    let source = with_ticks("");
    let mirror = Side::new();
    create_view(&source, "copied", "A,B");
    mirror.link("dr", &source, "");
    mirror.await_records("copied", &source);
    for view in ["own", "adopted"] {
        create_view(&mirror, view, "A,B");
    }
    create_view(&source, "adopted", "A,B");
    let revoke = |view: &str, validate_only| {
        let change = ConfigChange {
            name: "view.keys".to_owned(),
            operation: ConfigOperation::Subtract("A".to_owned()),
        };
        let view = ConfigResource::Topic(view.to_owned());
        let altered = mirror
            .client()
            .alter_configs(&view, &[change], validate_only);
        altered.map_err(|error| error.code())
    };
    let refused = Err(Some(ErrorCode::PolicyViolation));
    eventually("the link adopts the equal view", || {
        revoke("adopted", true) == refused
    });
    assert_eq!(revoke("copied", false), refused);
    assert_eq!(setting(&mirror, "copied", "view.keys").unwrap(), "A,B");
    assert_eq!(revoke("own", false), Ok(()));
    mirror.good("mirror promote dr");
    assert_eq!(revoke("copied", false), Ok(()));
}

fn create_ann(side: &Side) {
    let ran = side.run("user create ann", "a long password\n");
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

#[test]
fn a_copy_stops_when_either_cluster_deletes_its_owner() {
    const DELETED: &str = "its owner User:ann was deleted";
    let source = with_ticks("");
    let mirror = Side::new();
    create_ann(&source);
    source.good("topic create mine -s view.of=ticks -s view.keys=A -s view.owner=ann");
    mirror.link("dr", &source, "");
    mirror.await_records("mine", &source);
    let is_stopped = || setting(&mirror, "mine", "view.owner.deleted").is_some();
    source.good("user delete ann --yes");
    eventually("the copy stops", is_stopped);
    mirror.refuses("topic consume mine", DELETED);
    create_ann(&source);
    eventually("the copy serves again", || !is_stopped());

    create_ann(&mirror);
    mirror.good("user delete ann --yes");
    source.good("topic alter mine --add view.keys=B");
    await_keys(&mirror, "mine", Some("A,B"));
    mirror.refuses("topic consume mine", DELETED);
}

#[test]
fn a_link_changes_no_view_of_this_cluster_and_opens_no_base() {
    let source = with_ticks("");
    let mirror = Side::with(
        "security.authorize=true security.super_users=ANONYMOUS security.allow_everyone_if_no_acl_found=true",
    );
    source.good("topic create other -p 1");
    source.good("topic create of-other -s view.of=other -s view.keys=A");
    mirror.good("topic create other -p 1");
    mirror.good("acl create --user=ann --operation=read --topic=ticks");
    mirror.link("dr", &source, "");
    mirror.await_records("ticks", &source);
    create_view(&mirror, "taken", "A");
    create_view(&mirror, "own", "A");
    create_view(&source, "taken", "A,B");
    create_view(&source, "bare", "B");
    mirror.await_note("view bare is left out: no ACL covers it here");
    mirror.await_note("view of-other is left out: its base is not mirrored");
    mirror.await_note("view taken is left out: this cluster has a topic of that name");
    mirror.refuses("mirror verify dr", "its filter or its owner differs");
    mirror.good("acl create --user=bob --operation=read --topic=bare");
    await_keys(&mirror, "bare", Some("B"));
    source.good("topic delete bare");
    await_keys(&mirror, "bare", None);
    for view in ["taken", "own"] {
        assert_eq!(setting(&mirror, view, "view.keys").unwrap(), "A");
    }
}

#[test]
fn a_failback_takes_over_the_views_and_moves_their_readers_back() {
    let old = with_ticks("");
    let new = Side::new();
    for view in ["changed", "revoked"] {
        create_view(&old, view, "A,B");
    }
    new.link("dr", &old, "");
    new.await_records("revoked", &old);
    new.good("mirror failover dr");
    create_view(&old, "late", "C");
    old.write("ticks -K:", "A:lost A:lost");
    old.commit("g", "changed", 6);
    old.commit("g", "late", 6);
    new.good("topic alter changed --remove view.keys=A");
    new.good("topic delete revoked");
    create_view(&new, "added", "C");
    new.write("ticks -K:", "B:new");

    old.good(&old.failback(&new));
    let offsets = ["changed", "late"].map(|view| old.committed("g", view));
    assert_eq!(offsets, [Some(4); 2]);
    await_keys(&old, "changed", Some("B"));
    await_keys(&old, "added", Some("C"));
    old.good("mirror promote back");
    assert_eq!(old.good("topic consume changed").out, "2\nnew\n");
    assert_eq!(setting(&old, "revoked", "view.keys"), None);
    assert_eq!(setting(&old, "late", "view.keys").unwrap(), "C");
}

#[test]
fn the_views_of_a_lost_base_stay_until_their_names_are_used_again() {
    let source = with_ticks("");
    let mirror = Side::new();
    for view in ["kept", "reused"] {
        create_view(&source, view, "A,B");
    }
    mirror.link("dr", &source, "");
    mirror.await_records("reused", &source);
    source.good("topic delete ticks");
    source.good("topic create ticks -p 1");
    create_view(&source, "reused", "C");
    await_keys(&mirror, "reused", None);
    mirror.await_note("view kept stays as it was");
    assert_eq!(mirror.good("topic consume kept").out, "1\n2\n4\n");
}

#[test]
fn a_promotion_waits_for_a_view_that_does_not_follow() {
    let source = with_ticks("security.authorize=true security.allow_everyone_if_no_acl_found=true");
    let mirror = Side::new();
    create_view(&source, "mine", "A,B");
    mirror.link("dr", &source, "");
    mirror.await_records("mine", &source);
    source.good("acl create --user=ANONYMOUS --operation=describe --topic=mine");
    mirror.refuses(
        "mirror promote dr --timeout 3",
        "the time is over: view mine does not follow",
    );
}

/// Commits an offset in the view `inputs`, together with a record in each of two topics.
fn consume_exactly_once(side: &Side, offset: i64) {
    let mut client = side.client();
    let mut producer = client
        .transactional_producer("once", Duration::from_mins(5), ProducerConfig::default())
        .unwrap();
    producer.begin().unwrap();
    for topic in ["credits", "debits"] {
        let partition = TopicPartition::new(topic, 0);
        let value = format!("once {offset}");
        producer.send(&partition, None, value.as_bytes()).unwrap();
    }
    let position = [(TopicPartition::new("inputs", 0), Offset(offset))].into();
    let group = GroupMetadata::without_member("once");
    producer.send_offsets(group, position).unwrap();
    producer.commit().unwrap();
}

#[test]
fn a_transactional_reader_of_a_view_fails_over_with_its_output() {
    let mut source = with_ticks("");
    let mirror = Side::new();
    create_view(&source, "inputs", "A");
    source.good("topic create credits -p 1");
    source.good("topic create debits -p 1");
    consume_exactly_once(&source, 1);
    mirror.link("dr", &source, "--bandwidth 200kB");
    eventually("the cut is whole", || {
        mirror.committed("once", "inputs") == Some(1)
    });
    source.write_bulk("debits", 400);
    consume_exactly_once(&source, 4);
    let credits = || bank::committed(&mut mirror.client(), &TopicPartition::new("credits", 0));
    eventually("one topic has the second transaction", || {
        credits().len() == 2
    });
    source.kill();
    // As if the link had copied the offset before it knew of the transactions.
    mirror.commit("once", "inputs", 4);
    let folder = mirror.path("tail");
    mirror.good(&format!(
        "mirror failover dr --save-to {}",
        folder.display()
    ));
    assert_eq!(credits(), ["once 1"]);
    assert_eq!(mirror.committed("once", "inputs"), Some(1));
}
