//! `streambus tier recover`.

use streambus_client::consumer::Isolation;
use streambus_client::producer::ProducerConfig;

use super::*;

const RECOVER: &str = "tier recover --from old";

/// The start and the end of each partition of the first topic.
fn bounds(report: &Value) -> Value {
    let partitions = report["topics"][0]["partitions"].as_array().unwrap();
    partitions
        .iter()
        .map(|one| json!([one["start"], one["end"]]))
        .collect()
}

/// Trims `t`, and waits for a manifest that says so.
fn trim(node: &TierNode<'_>, start: u32) {
    node.good(&format!("topic trim t --before {start} --yes"));
    node.upload("t", 100..110);
    eventually("the store has the start", || {
        bounds(&node.json(&format!("{RECOVER} --dry-run")))[0][0] == start
    });
}

#[test]
fn a_topic_comes_back_from_the_store_alone() {
    let site = Site::new(PROGRAM);
    let old = TierNode::filled(&site, "");
    // This start lies inside a batch.
    trim(&old, 7);
    old.good("topic alter t -p 2 -c retention.ms=123456789");
    old.upload("t", 110..120);
    let records = old.read("t --format=json");
    old.broker.kill();
    let before = files(&site.path("old"));

    let new = TierNode::start(&site, 1, &store("new"));
    let listed = new.json(&format!("{RECOVER} --dry-run"));
    assert_eq!(bounds(&listed), json!([[7, 120], [0, 0]]));
    assert!(new.client().list_topics().unwrap().is_empty());
    let report = new.json(RECOVER);
    assert_eq!(
        (bounds(&report), &report["warnings"]),
        (bounds(&listed), &json!([]))
    );
    await_remote(&mut new.client(), "t");
    assert_eq!(new.read("t --format=json"), records);
    assert!(new.good("topic describe t").out.contains("123456789"));
    new.upload("t", 120..130);
    let again = new.json(RECOVER);
    assert_eq!(
        (bounds(&again), &again["topics"][0]["state"]),
        (bounds(&listed), &json!("recovered earlier"))
    );
    assert_eq!(new.read("t"), lines(7..130));

    new.good("topic create taken");
    fs::write(site.path("key"), "1a".repeat(32)).unwrap();
    for (flags, words) in [
        ("--topic t --as taken", "another name with --as"),
        ("--as u", "exactly one --topic"),
        ("--topic u", "no uploaded records of u"),
        ("--topic t --as u --set cleanup.policy=compact", "compacted"),
        ("--key-file key", "is not encrypted"),
    ] {
        new.refuses(&format!("{RECOVER} {flags}"), words);
    }
    new.refuses("tier recover --from absent", "has no tiered storage");
    let brief = new.good(&format!("{RECOVER} --dry-run --set retention.bytes=1"));
    assert!(
        brief.errors.contains("--set retention.bytes=-1"),
        "{brief:?}"
    );
    assert_eq!(files(&site.path("old")), before);
}

#[test]
fn a_topic_keeps_its_denies_under_another_name() {
    let site = Site::new(PROGRAM);
    let settings = "security.authorize=true security.super_users=User:ANONYMOUS";
    let node = TierNode::filled(&site, settings);
    node.good("acl create --user eve --operation read --topic t --deny");
    node.good(&format!("{RECOVER} --topic t --as copy"));
    let listed = node.good("acl list --topic copy").out;
    assert!(listed.contains("eve"), "{listed}");
}

/// Registers the first schema of a cluster, which gets the id 1.
fn register(node: &TierNode<'_>, schema: &str) {
    let http = Http::to("http", &node.broker);
    let body = json!({ "schema": schema });
    eventually("the registry serves", || {
        let line = "POST /registry/subjects/s/versions";
        http.outside_the_api().call(line, &body).1["id"] == 1
    });
}

#[test]
fn records_are_refused_if_their_schema_id_may_mean_something_else() {
    let site = Site::new(PROGRAM);
    let old = TierNode::filled(&site, "");
    register(&old, "\"long\"");
    old.good(&format!("topic create framed -p 1 {TIERED}"));
    let written = old.run("topic produce framed", "\0\0\0\0\u{1}\u{2}\n");
    assert_eq!(written.code, Some(0), "{written:?}");
    await_status(&mut old.client(), "framed", is_uploaded);
    old.good("backup create --to b --topics framed");
    let recover = |name: &str| format!("{RECOVER} --topic framed --as {name}");
    old.good(&recover("home"));

    let other = TierNode::start(&site, 1, "");
    register(&other, "\"boolean\"");
    other.refuses(RECOVER, "records of topic framed name schema 1");
    other.refuses("topic describe t", "does not exist");
    other.refuses(
        &format!("{} --set schema.context=.", recover("a")),
        "--no-schemas",
    );
    other.good(&format!("{RECOVER} --topic t"));
    other.good(&format!("{} --set schema.context=.east", recover("a")));
    other.good(&format!("{} --no-schemas", recover("b")));

    let heir = TierNode::start(&site, 2, "");
    heir.good("backup restore --from b --topic _schemas");
    heir.good(RECOVER);
}

#[test]
fn a_bad_file_is_named_and_the_same_command_continues() {
    let site = Site::new(PROGRAM);
    let old = TierNode::filled(&site, "tiering.object_bytes=4096");
    // Each batch becomes an object, and 64 of them fill a page.
    let mut writer = old.client();
    let mut producer = writer.producer(ProducerConfig::default());
    for _ in 0..70 {
        producer.send(&first("t"), None, &[b'x'; 5_000]).unwrap();
        producer.flush().unwrap();
    }
    await_remote(&mut old.client(), "t");
    let records = old.read("t --format=json");
    old.broker.kill();

    let new = TierNode::start(&site, 1, "");
    let data = stored(&site, "data");
    let page = data
        .iter()
        .find(|(_, bytes)| bytes.starts_with(b"SBP1"))
        .unwrap();
    let manifest = &stored(&site, "manifests").pop().unwrap();
    for (path, bytes) in [manifest, page, data.last().unwrap()] {
        let name = path.file_name().unwrap().to_str().unwrap();
        let mut flipped = bytes.clone();
        // In an object, this is the leader epoch, which the batch's own checksum omits.
        flipped[15] ^= 1;
        for damaged in [&flipped, &bytes[..bytes.len() / 2]] {
            fs::write(path, damaged).unwrap();
            new.refuses(RECOVER, &format!("{name}: it is damaged"));
        }
        if *path != manifest.0 {
            fs::remove_file(path).unwrap();
            new.refuses(RECOVER, name);
        }
        fs::write(path, bytes).unwrap();
    }
    assert_eq!(new.run("topic produce t", "early").code, Some(1));
    // What is copied is not read again.
    fs::remove_file(&data[0].0).unwrap();
    new.good(RECOVER);
    assert_eq!(new.read("t --format=json"), records);
}

#[test]
fn a_recovery_follows_a_source_that_has_moved_on() {
    let site = Site::new(PROGRAM);
    let old = TierNode::filled(&site, "");
    let new = TierNode::start(&site, 1, "");
    fs::remove_file(stored(&site, "data").pop().unwrap().0).unwrap();
    new.refuses(RECOVER, "not tiered here");
    trim(&old, 100);
    old.good("topic alter t -p 2");
    old.upload("t", 110..120);
    assert_eq!(bounds(&new.json(RECOVER)), json!([[100, 120], [0, 0]]));
    assert_eq!(new.read("t"), lines(100..120));
}

#[test]
fn the_newer_of_two_topics_with_one_name_counts() {
    let site = Site::new(PROGRAM);
    let old = TierNode::filled(&site, "");
    let earlier = stored(&site, "manifests");
    old.good("topic delete t --yes");
    old.good(&format!("topic create t -p 1 {TIERED}"));
    old.upload("t", 0..3);
    old.broker.kill();
    for (path, bytes) in earlier {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    let new = TierNode::start(&site, 1, "");
    assert!(new.good(RECOVER).errors.contains("more than once"));
    assert_eq!(new.read("t"), lines(0..3));
}

#[test]
fn a_transaction_whose_marker_was_not_uploaded_is_aborted_and_named() {
    let site = Site::new(PROGRAM);
    let old = TierNode::filled(&site, "");
    let mut clients = [("x", old.client()), ("y", old.client())];
    let [mut committed, _open] = clients.each_mut().map(|(id, client)| {
        let mut producer = client
            .transactional_producer(id, 10 * PATIENCE, ProducerConfig::default())
            .unwrap();
        producer.begin().unwrap();
        producer.send(&first("t"), None, b"pending").unwrap();
        producer.flush().unwrap();
        producer
    });
    // The second transaction holds this marker back.
    committed.commit().unwrap();
    await_status(&mut old.client(), "t", |it| {
        it.tiered_end.is_some_and(|end| end.0 == 101)
    });
    let new = TierNode::start(&site, 1, &store("new"));
    let report = new.json(RECOVER);
    let found = &report["topics"][0]["partitions"][0];
    assert_eq!(
        [
            &found["end"],
            &found["open_from"],
            &found["aborted"][0]["first_offset"]
        ],
        [101, 100, 100]
    );
    assert!(
        report["warnings"]
            .to_string()
            .contains("aborted 1 open transaction"),
        "{report}"
    );
    new.upload("t", 100..101);
    assert_eq!(new.read("t --isolation committed"), lines(0..101));
}

#[test]
fn recovered_records_outlast_their_retention_in_both_tiers() {
    let site = Site::new(PROGRAM);
    TierNode::filled(&site, "").broker.kill();
    let eager = format!("{} topics.retention_check_interval_ms=100", store("new"));
    let new = TierNode::start(&site, 1, &eager);
    let is_empty = |topic| {
        let range = new
            .client()
            .log_range(&first(topic), Isolation::ReadUncommitted);
        range.is_ok_and(|range| range.is_empty())
    };
    for topic in ["kept", "ended"] {
        new.good(&format!(
            "{RECOVER} --topic t --as {topic} --set retention.ms=1"
        ));
        await_remote(&mut new.client(), topic);
    }
    new.good("topic alter ended --unset restore.retention.hold");
    eventually("retention applies without the hold", || is_empty("ended"));
    assert_eq!(new.read("kept"), lines(0..100));
}
