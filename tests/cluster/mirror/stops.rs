//! A mirror that cannot equal its source stops, and says why.

use std::process::Command;

use super::*;

#[test]
fn retention_that_overtakes_and_a_new_topic_of_the_same_name_stop_their_topics() {
    let source = Side::new();
    let mirror = Side::new();
    let topics = ["overtaken", "recreated", "sound"];
    for topic in topics {
        source.good(&format!("topic create {topic} -p 1"));
        source.write(topic, "a b");
    }
    mirror.link("dr", &source, "");
    for topic in &topics {
        mirror.await_records(topic, &source);
    }
    mirror.good("mirror pause dr");
    source.good("topic delete recreated --yes");
    source.good("topic create recreated -p 1");
    for topic in &topics {
        source.write(topic, "c d e");
    }
    source
        .client()
        .delete_records(&TopicPartition::new("overtaken", 0), Offset(5))
        .unwrap();
    mirror.good("mirror resume dr");
    assert!(
        mirror
            .await_stop("overtaken")
            .contains("partition 0: offsets 2 to 4 are missing")
    );
    assert!(
        mirror
            .await_stop("recreated")
            .contains("deleted and created again")
    );
    mirror.await_records("sound", &source);
    assert_eq!(
        (mirror.end("overtaken"), mirror.end("recreated")),
        (Some(2), Some(2))
    );
    eventually("the metric counts them", || {
        mirror.metric("stopped_topics") > 1.0
    });
    mirror.refuses("mirror promote dr", "topic overtaken has stopped");
    mirror.refuses("mirror verify dr", "2 of 3 topics differ");

    // Deleting a mirror copies it anew. The log of an empty one begins where its source's does.
    mirror.good("topic delete overtaken recreated --yes");
    mirror.await_records("recreated", &source);
    eventually("the empty log moves to the source's end", || {
        mirror.end("overtaken") == Some(5)
    });
    source.write("overtaken", "f");
    mirror.await_records("overtaken", &source);
    mirror.good("mirror verify dr");
}

#[test]
fn a_source_that_goes_back_to_an_older_disk_stops_the_mirror() {
    let mut source = Side::new();
    let mirror = Side::new();
    for topic in ["shorter", "longer"] {
        source.good(&format!("topic create {topic} -p 1"));
        source.write(topic, "a b");
    }
    source.node.take().unwrap().stop();
    let data = source.site.data(0);
    let older = source.path("older");
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&data, &older])
            .status()
            .unwrap()
            .success()
    );
    source.start();
    mirror.link("dr", &source, "");
    for topic in ["shorter", "longer"] {
        source.write(topic, "c d");
        mirror.await_records(topic, &source);
    }
    mirror.good("mirror pause dr");
    // The last fetch should end before the source does, so that no failure warns the mirror.
    std::thread::sleep(std::time::Duration::from_secs(2));
    source.kill();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&older, &data).unwrap();
    source.start();
    // Other records get the same offsets, perhaps under the same leader epoch.
    source.write("longer", "x y");
    source.write("longer", "z");
    mirror.await_source_end("longer", 5);
    mirror.refuses(
        "mirror verify dr --topics longer",
        "the batches at offset 2 differ",
    );
    mirror.good("mirror resume dr");
    for topic in ["shorter", "longer"] {
        let reason = mirror.await_stop(topic);
        assert!(reason.contains("the source was truncated"), "{reason}");
        assert_eq!(mirror.end(topic), Some(4));
    }
}

#[test]
fn a_link_that_fails_before_it_has_a_topic_reports_no_lag() {
    let mut source = Side::new();
    let mirror = Side::new();
    mirror.link("dr", &source, "--topics none-yet");
    source.kill();
    let mut link = Value::Null;
    eventually("the source is down", || {
        link = mirror.json("mirror describe dr");
        link["state"] == "source_down"
    });
    assert!(
        link["lag_records"].is_null() && link["lag_seconds"].is_null(),
        "{link}"
    );
}
