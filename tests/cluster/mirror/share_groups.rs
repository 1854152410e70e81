//! A share group's records are done out of order. That survives a backup, a mirror and a failback.

use streambus_client::share::Acknowledgement::{Accept, Release, Renew};
use streambus_client::share::ShareConfig;

use super::*;

/// Takes this many records of `t` as group `g`, releases `a`, and accepts the others. Returns each
/// value with its delivery count.
fn work(side: &Side, count: usize) -> String {
    let mut client = side.client();
    let mut seen = Vec::new();
    let mut held = None;
    let config = ShareConfig {
        records_max: 1,
        is_strict: true,
        ..ShareConfig::default()
    };
    let mut member = client.share_consumer("g", &["t"], config);
    eventually("the records come", || {
        let polled = member.poll(&mut |one| {
            let value = String::from_utf8_lossy(one.record.value.unwrap());
            seen.push(format!("{value}{}", one.delivery_count));
            if value == "a" {
                held = Some((one.partition.clone(), one.record.offset));
            }
            Some(if value == "a" { Renew } else { Accept })
        });
        polled.unwrap();
        seen.len() == count
    });
    let (partition, offset) = held.unwrap();
    member.acknowledge(&partition, offset, Release).unwrap();
    member.leave().unwrap();
    seen.join(" ")
}

fn prepared() -> Side {
    let side = Side::new();
    side.good("topic create t -p 1");
    side.good("topic create dlq.t -s errors.deadletterqueue.group.enable=true");
    side.good(
        "group config set g share.delivery.count.limit=10 errors.deadletterqueue.topic.name=dlq.t",
    );
    side.good("group seek g --share --topic t --to start");
    side.write("t", "a b c d");
    assert_eq!(work(&side, 2), "a1 b1");
    side
}

fn await_lag(side: &Side, lag: u64) {
    eventually("the group has its lag", || {
        side.run("group describe g", "")
            .out
            .contains(&format!("lag {lag} "))
    });
}

#[test]
fn a_restore_has_the_progress_and_the_settings_of_its_time() {
    let old = prepared();
    let folder = old.path("backups").display().to_string();
    old.good(&format!("backup create --to {folder}"));
    let then = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    assert_eq!(work(&old, 2), "a2 c1");
    old.good(&format!("backup create --to {folder}"));
    for (flag, expected) in [
        (String::new(), "a3 d1"),
        (format!(" --until {then}"), "a2 c1"),
    ] {
        let new = Side::new();
        new.good(&format!("backup restore --from {folder}{flag}"));
        assert_eq!(
            new.json("group config get g"),
            old.json("group config get g")
        );
        assert_eq!(work(&new, 2), expected);
    }
    old.good("topic delete dlq.t --yes");
    old.good(&format!("backup create --to {folder}"));
    let new = Side::new();
    new.refuses(
        &format!("backup restore --from {folder}"),
        "topic.name of group \"g\"",
    );
    assert_eq!(
        new.json("group config get g share.delivery.count.limit")[0]["value"],
        "10"
    );
}

#[test]
fn a_failover_repeats_nothing_and_a_failback_skips_nothing() {
    let old = prepared();
    let new = Side::new();
    new.good("topic create dlq.t -s errors.deadletterqueue.group.enable=true");
    new.link("dr", &old, "--topics t");
    await_lag(&new, 3);
    new.await_note("the link lacks its dead-letter topic");
    let value = |name| new.json(&format!("group config get g {name}"))[0]["value"].clone();
    assert_eq!(value("share.delivery.count.limit"), "10");
    assert_ne!(value("errors.deadletterqueue.topic.name"), "dlq.t");
    new.good("mirror failover dr");
    assert_eq!(work(&new, 2), "a2 c1");
    // Now only the failback can take back what the group does at the old side.
    new.good("group delete g --yes");
    old.write("t", "lost");
    assert_eq!(work(&old, 4), "a2 c1 d1 lost1");
    new.write("t", "e");
    let said = old.good(&old.failback(&new));
    assert!((said.out + &said.errors).contains("group \"g\" has read beyond the cut"));
    old.good("mirror promote back");
    assert_eq!(work(&old, 2), "a3 e1");
}
