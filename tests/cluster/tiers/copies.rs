//! Backups and mirrors of tiered topics.

use super::*;
use crate::full_disk::read_all;
use crate::volume::{Volume, or_skip};

#[test]
fn a_restore_is_tiered_where_there_is_a_store() {
    let site = Site::new(PROGRAM);
    let old = TierNode::filled(
        &site,
        "topics.retention_ms=-1 topics.local_retention_bytes=1",
    );
    // The first is more than the default retention of the other clusters.
    old.good("topic alter t -c local.retention.ms=9000000000 --unset local.retention.bytes");
    old.good("backup create --to b");
    drop(old);
    let tiered = TierNode::start(&site, 1, &store("new"));
    assert_eq!(
        tiered.json("backup restore --from b")["warnings"],
        json!([])
    );
    await_remote(&mut tiered.client(), "t");
    assert_eq!(tiered.read("t"), lines(0..100));
    let plain = TierNode::start(&site, 2, "");
    assert!(
        plain
            .good("backup restore --from b")
            .errors
            .contains("not tiered here")
    );
    assert_eq!(plain.read("t"), lines(0..100));
}

#[test]
#[ignore = "slow"]
fn a_recovery_and_a_restore_may_be_larger_than_the_disk() {
    // 200 MiB.
    const BATCHES: u64 = 800;
    let Some(volume) = or_skip("tiers", Volume::tmpfs(192 << 20)) else {
        return;
    };
    let site = Site::new(PROGRAM);
    let old = TierNode::start(
        &site,
        0,
        &format!("{} tiering.upload_age_ms=1000", store("old")),
    );
    old.good(&format!("topic create t -p 1 {TIERED}"));
    let mut writer = old.client();
    writer.wait_for_topic("t").unwrap();
    for number in 0..BATCHES {
        writer
            .produce_batch(&first("t"), &batch(number), Acks::All)
            .unwrap();
    }
    await_remote(&mut writer, "t");
    old.good("backup create --to b");
    drop(old);
    // Slow uploads let the disk fill.
    let small = "node.cores=1 storage.wal_file_bytes=4194304 storage.memtable_bytes=4194304 tiering.upload_bytes_per_second=20000000";
    let new = TierNode::start(
        &site,
        1,
        &format!(
            "{} {small} data.dir={}/data",
            store("new"),
            volume.path().display()
        ),
    );
    new.good("tier recover --from old");
    new.good("backup restore --from b --topic t --as restored");
    for topic in ["t", "restored"] {
        read_all(&mut new.client(), &first(topic), BATCHES);
    }
}

#[test]
fn a_link_copies_both_tiers_and_leaves_the_tiering_of_its_mirror_alone() {
    let site = Site::new(PROGRAM);
    let source = TierNode::filled(&site, "");
    let mirror = TierNode::start(&site, 1, &store("new"));
    mirror.good(&format!("mirror create dr --source {}", source.broker.node));
    let copied = await_status(&mut mirror.client(), "t", |it| it.high_watermark.0 == 100);
    assert_eq!(copied.state, TierState::Off);
    mirror.good(&format!(
        "topic alter t {TIERED} -c local.retention.ms=86400000"
    ));
    source.good("topic alter t -c retention.ms=3600000");
    let words =
        "the mirror is tiered, which the link never changes, so it keeps retention.ms=604800000";
    eventually(words, || {
        mirror.good("mirror describe dr").out.contains(words)
    });
    mirror.good("topic alter t -c local.retention.ms=-2");
    eventually("the retention follows", || {
        mirror.good("topic describe t").out.contains("3600000")
    });
    source.upload("t", 100..110);
    mirror.good("mirror promote dr");
    await_remote(&mut mirror.client(), "t");
    assert_eq!(mirror.read("t"), lines(0..110));
}
