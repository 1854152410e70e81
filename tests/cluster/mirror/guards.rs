//! A mirror never allows more than its source.

use streambus_client::blocking::Acks;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use super::*;

const WITH_ACLS: &str = "security.authorize=true security.super_users=User:ANONYMOUS";

#[test]
fn validation_inherited_settings_deletions_and_the_largest_records_follow() {
    let source = Side::with(
        "storage.wal_file_bytes=64MiB topics.message_timestamp_type=LogAppendTime topics.message_max_bytes=30000000",
    );
    let mut mirror = Side::with("storage.wal_file_bytes=64MiB limits.request_bytes_max=2MiB");
    source.good("topic create strict -p 1 -c value.schema.validation=payload");
    for (topic, sizes) in [("large", &[20_000_000][..]), ("many", &[900_000; 5])] {
        let mut client = source.client();
        client.create_topic(topic, 1, 1).unwrap();
        for size in sizes {
            let mut batch = BatchBuilder::new(Codec::None);
            batch.push(&NewRecord {
                value: Some(&vec![b'x'; *size]),
                ..NewRecord::default()
            });
            client
                .produce_batch(&TopicPartition::new(topic, 0), &batch.build(), Acks::All)
                .unwrap();
        }
    }
    mirror.link("dr", &source, "--deletions");
    assert!(
        mirror
            .await_stop("large")
            .contains("limits.request_bytes_max")
    );
    eventually("a fetch is split into requests", || {
        mirror.end("many") == Some(5)
    });
    mirror.kill();
    mirror.settings = "storage.wal_file_bytes=64MiB";
    mirror.start();
    mirror.good("mirror resume dr");
    source.delete_before("many", 4);
    source.good("topic alter many -c key.schema.validation=id");
    mirror.good("mirror promote dr");
    assert_eq!(mirror.end("large"), Some(1));
    assert_eq!(records(mirror.broker(), "many").unwrap().len(), 1);
    assert_eq!(
        ["message.timestamp.type", "key.schema.validation"]
            .map(|name| setting(&mirror, "many", name).unwrap()),
        ["LogAppendTime", "id"]
    );
    assert!(mirror.is_writable("large") && !mirror.is_writable("strict"));
}

#[test]
fn acls_reach_what_the_link_covers_and_nothing_of_the_mirror_itself() {
    let source = Side::with(WITH_ACLS);
    let mirror = Side::with(WITH_ACLS);
    source.good("topic create orders -p 1");
    mirror.good("topic create own -p 1");
    source.commit("billing", "orders", 0);
    mirror.commit("payroll", "own", 0);
    source.good("acl create --user=u --operation=read --topic=* --group=*");
    source.good("acl create --user=u --operation=all --topic=log-secret --prefix --deny");
    // Release 0.2 has copied this one.
    for side in [&source, &mirror] {
        side.good("acl create --user=old --operation=read --topic=*");
    }
    mirror.good("topic create _mirrors -p 1 -c cleanup.policy=compact");
    mirror.write(
        "_mirrors -K =",
        &format!(
            "dr/acls={}",
            json!([json!([[2, 3, 3, 3], "*", "User:old", "*"]).to_string()])
        ),
    );
    mirror.link("dr", &source, "--acls --topics orders,log-.*");
    let notes = mirror.json("mirror promote dr")["notes"].to_string();
    for words in ["is narrowed", "cannot be narrowed", "was copied earlier"] {
        assert!(notes.contains(words), "{notes}");
    }
    for (resource, is_allowed) in [
        ("topic=orders", true),
        ("topic=log-new", true),
        ("topic=log-secret-new", false),
        ("topic=own", false),
        ("topic=later", false),
        ("group=billing", true),
        ("group=payroll", false),
    ] {
        let ran = mirror.run(
            &format!("acl explain --user=u --operation=read --{resource}"),
            "",
        );
        assert_eq!(ran.code == Some(0), is_allowed, "{ran:?}");
    }
}

#[test]
fn a_tenant_follows_with_its_users_and_never_joins_another_of_its_id() {
    let source = Side::with(WITH_ACLS);
    let mirror = Side::with(WITH_ACLS);
    let operator = |side: &Side| {
        side.client()
            .sibling(|config| config.client_id = "__all_tenants".to_owned())
            .unwrap()
    };
    let users = || {
        operator(&mirror)
            .export_credentials()
            .unwrap()
            .into_keys()
            .collect::<Vec<_>>()
    };
    let hashes = &streambus_auth::scram::Hash::ALL;
    for id in ["a", "b"] {
        source.good(&format!("tenant create {id} --topics=5"));
        operator(&source)
            .create_topic(&format!("{id}/t"), 1, 1)
            .unwrap();
        operator(&source)
            .set_password(&format!("{id}/u"), "a password", hashes, 4_096)
            .unwrap();
    }
    mirror.good("tenant create b");
    mirror.link("dr", &source, "--tenants .*");
    mirror.await_note("tenant b is left out");
    assert_eq!(users(), ["a/u"]);
    mirror.refuses(
        "mirror promote dr --timeout 1s",
        "topic b/t is not mirrored",
    );
    mirror.good("mirror update dr --tenants a");
    operator(&source).delete_credentials("a/u", hashes).unwrap();
    source.good("tenant suspend a");
    assert_eq!(
        mirror.json("mirror promote dr")["partitions"][0]["topic"],
        "a/t"
    );
    assert_eq!(
        mirror.client().describe_tenants(Some("a")).unwrap(),
        source.client().describe_tenants(Some("a")).unwrap()
    );
    assert!(users().is_empty());
}

#[test]
fn a_tenant_above_its_quotas_follows_whole_and_keeps_them() {
    let source = Side::new();
    let mirror = Side::new();
    let named = |side: &Side, id: &str| {
        side.client()
            .sibling(|config| id.clone_into(&mut config.client_id))
            .unwrap()
    };
    source.good("tenant create a");
    let mut operator = named(&source, "__all_tenants");
    let offsets = BTreeMap::from([(TopicPartition::new("t", 0), Offset(1))]);
    for (topic, group) in [("a/t", "g"), ("a/u", "h")] {
        operator.create_topic(topic, 1, 1).unwrap();
        let mut producer = operator.producer(ProducerConfig::default());
        producer
            .send(&TopicPartition::new(topic, 0), None, b"x")
            .unwrap();
        producer.flush().unwrap();
        named(&source, "__all_tenants@a")
            .set_committed_offsets(group, &offsets)
            .unwrap();
    }
    source.good("tenant update a --topics=1 --partitions=1 --groups=1 --stored-bytes=1 --retention-ms=3600000");
    mirror.link("dr", &source, "--tenants a");
    let report = mirror.json("mirror promote dr");
    assert_eq!(report["notes"], json!([]));
    assert_eq!([0, 1].map(|at| &report["partitions"][at]["offset"]), [1; 2]);
    for group in ["g", "h"] {
        assert_eq!(
            named(&mirror, "__all_tenants@a")
                .committed_offsets(group)
                .unwrap(),
            offsets
        );
        let positions = named(&mirror, "__all_tenants@a")
            .group_positions(group, false)
            .unwrap();
        assert!(positions.values().all(|one| one.leader_epoch.is_some()));
    }
    let [theirs, ours] =
        [&source, &mirror].map(|side| side.client().describe_tenants(Some("a")).unwrap());
    assert_eq!(theirs, ours);
}

#[test]
fn all_acls_follow_unchanged_and_can_be_narrowed_again() {
    let source = Side::with(WITH_ACLS);
    let mirror = Side::with(WITH_ACLS);
    source.good("topic create app-input -p 1");
    mirror.good("topic create app-own -p 1");
    source.good("acl create --user=app --operation=all --topic=app- --prefix");
    source.good("acl create --user=app --operation=create --cluster");
    mirror.link("dr", &source, "--all-acls --exclude .*-repartition");
    mirror.await_note("own topics, such as app-own");
    assert_eq!(mirror.json("acl list"), source.json("acl list"));
    mirror.refuses(
        "mirror update dr --acls false --all-acls true",
        "choose one",
    );
    mirror.good("mirror update dr --all-acls false");
    mirror.await_note("cannot be narrowed");
    let listed = mirror.good("acl list").out;
    assert!(
        listed.contains("app-input") && listed.lines().count() == 2,
        "{listed}"
    );
}

#[test]
fn a_source_that_starts_empty_takes_no_acl_away() {
    const SAME_ID: &str =
        "security.authorize=true security.super_users=User:ANONYMOUS node.cluster_id=east";
    for (settings, topics, words) in [
        (WITH_ACLS, "t", "another cluster answers"),
        (WITH_ACLS, "none", "another cluster answers"),
        (SAME_ID, "t", "may have started empty"),
    ] {
        let mut source = Side::with(settings);
        let mirror = Side::with(WITH_ACLS);
        source.good("topic create t -p 1");
        source.good("acl create --user=reader --operation=read --group=*");
        mirror.link("dr", &source, &format!("--acls --topics {topics}"));
        let acls = source.json("acl list");
        eventually("the ACL follows", || mirror.json("acl list") == acls);
        source.kill();
        std::fs::remove_dir_all(source.site.data(0)).unwrap();
        source.start();
        source.good("acl create --user=other --operation=read --group=*");
        mirror.await_note(words);
        mirror.good("mirror failover dr");
        assert_eq!(mirror.json("acl list"), acls);
    }
}
