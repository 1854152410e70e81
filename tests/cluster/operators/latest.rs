//! The latest records of keys in the REST API and on the command line.

use std::time::Duration;

use serde_json::{Value, json};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::http::column;

use super::Faces;

/// Writes each `KEY=VALUE` to `t`. A key alone is a tombstone. `+` adds the header `side: buy`.
fn write(faces: &Faces, words: &str) {
    let records = words.split(' ').map(|word| {
        let (key, value) = word
            .split_once('=')
            .map_or((word, None), |it| (it.0, Some(it.1)));
        let side = if word.ends_with('+') { "buy" } else { "sell" };
        json!({ "key": key, "value": value, "headers": [{ "name": "side", "value": side }] })
    });
    let body = json!({ "records": records.collect::<Vec<_>>() });
    faces.http.expect(200, "POST /topics/t/records", &body);
}

fn values(faces: &Faces, path: &str) -> Value {
    column(&faces.http.get(path), "value")
}

#[test]
fn a_topic_with_its_history_needs_the_key_index() {
    let faces = Faces::of_one("");
    let http = &faces.http;
    faces.good("topic create t -p 1");
    write(&faces, "a=1 b=2 a=3 c=4 b x,y=5");
    let refused = http.bare(409, "GET /topics/t/latest").to_string();
    assert!(refused.contains("key.index=true"), "{refused}");
    let ran = faces.run("topic consume t --latest");
    assert!(
        ran.code == Some(1) && ran.errors.contains("key.index=true"),
        "{ran:?}"
    );

    faces.good("topic alter t --set key.index=true");
    assert_eq!(values(&faces, "/topics/t/latest"), json!(["3", "4", "5"]));
    assert_eq!(
        values(&faces, "/topics/t/latest?keys=c,b,z,c"),
        json!(["4"])
    );
    let binary = "/topics/t/latest?keys=eCx5,YQ&key_encoding=base64";
    assert_eq!(values(&faces, binary), json!(["3", "5"]));
    for slip in ["", "a,,c", "a,%20c", "a%0D", "YQ,&key_encoding=base64"] {
        let refused = http.bare(400, &format!("GET /topics/t/latest?keys={slip}"));
        assert!(refused.to_string().contains("only commas"), "{refused}");
    }
    assert_eq!(http.get("/topics/t/keys/a")["value"], "3");
    http.bare(404, "GET /topics/t/latest?partition=1");
    http.bare(404, "GET /topics/nowhere/latest");
    let printed = faces.good("topic consume t --latest -f %o:%k=%v,%h{side};");
    assert_eq!(printed, "2:a=3,sell;3:c=4,sell;5:x,y=5,sell;");
    assert_eq!(
        faces.good("topic consume t --latest --keys x%2Cy,b --keys a"),
        "3\n5\n"
    );
    assert_eq!(faces.good("topic consume t").lines().count(), 6);

    // Retention takes a key with its last record.
    faces.good("topic trim t --before 3 --yes");
    assert_eq!(values(&faces, "/topics/t/latest"), json!(["4", "5"]));
    faces.good("topic alter t --set key.index=false");
    http.bare(409, "GET /topics/t/latest");
}

#[test]
fn the_later_records_follow_the_latest_ones_also_behind_an_open_transaction() {
    let faces = Faces::of_one("");
    faces.good("topic create t -p 1 --set cleanup.policy=compact");
    write(&faces, "a=1 b=2");
    let mut client = crate::cli::client(faces.nodes[0].core);
    let mut producer = client
        .transactional_producer("x", Duration::from_mins(2), ProducerConfig::default())
        .unwrap();
    producer.begin().unwrap();
    let partition = TopicPartition::new("t", 0);
    producer.send(&partition, Some(b"b"), b"aborted").unwrap();
    producer.flush().unwrap();
    write(&faces, "a=3 c=4");

    let latest = faces.http.get("/topics/t/latest");
    assert_eq!(column(&latest, "value"), json!(["1", "2"]));
    let position = json!([{ "partition": 0, "offset": 2, "leader_epoch": 0 }]);
    assert_eq!(latest["positions"], position);
    let printed = faces.good("topic consume t --latest --save-offsets next.csv");
    assert_eq!(printed, "1\n2\n");
    let words = ["topic", "consume", "t", "--latest", "--keys=a", "--count=3"];
    let mut follower = crate::cli::RunningCommand::start(faces.nodes[0].core, &words);
    assert_eq!(follower.next_line(), "1");

    producer.abort().unwrap();
    faces.http.until("/topics/t/keys/a", "/value", &json!("3"));
    let cursor = latest["cursor"].as_str().unwrap();
    let later = format!("/topics/t/records?cursor={cursor}");
    assert_eq!(values(&faces, &later), json!(["3", "4"]));
    assert_eq!(
        faces.good("topic consume t --from from-file:next.csv"),
        "3\n4\n"
    );
    assert_eq!(values(&faces, "/topics/t/latest"), json!(["3", "2", "4"]));
    write(&faces, "a=5");
    assert_eq!([follower.next_line(), follower.next_line()], ["3", "5"]);
    assert_eq!(follower.end_by_itself().code, Some(0));

    for (flags, words) in [
        ("--keys a", "they need --latest"),
        ("--latest --group g", "its own offsets"),
        ("--latest --from 1", "the whole topic"),
        ("--latest --isolation uncommitted", "only committed"),
        ("--latest --follow --save-offsets f", "read past"),
        ("--latest --keys %zz", "two hex digits"),
        (
            &format!("--latest --keys {}", "a,".repeat(20_000)),
            "repeat the flag",
        ),
    ] {
        let ran = faces.run(&format!("topic consume t {flags}"));
        assert!(ran.errors.len() < 1_000, "{ran:?}");
        assert!(
            ran.code != Some(0) && ran.errors.contains(words),
            "{flags}: {ran:?}"
        );
    }
}

#[test]
fn no_offsets_are_saved_behind_records_that_were_not_printed() {
    let faces = Faces::of_one("");
    faces.good("topic create t -p 1 --set cleanup.policy=compact");
    write(&faces, "a=1");
    let home = tempfile::tempdir().unwrap();
    let words = ["topic", "consume", "t", "--latest", "--save-offsets=next"];
    let mut command = crate::cli::command(faces.nodes[0].core, &words);
    let closed = std::io::pipe().unwrap().1;
    let ran = command.current_dir(&home).stdout(closed).output().unwrap();
    let errors = String::from_utf8(ran.stderr).unwrap();
    assert_eq!(ran.status.code(), Some(1), "{errors}");
    assert!(errors.contains("next is not written"), "{errors}");
    assert!(!home.path().join("next").exists());
}

#[test]
fn the_latest_of_a_view_is_what_its_consumer_has() {
    let faces = Faces::of_one("");
    faces.good("topic create t -p 2 --set key.index=true");
    write(&faces, "a=1+ a=2 ab=3+ ab b=4 c=5+ c=6+");
    let header = "--set view.header=side --set view.header.values=buy";
    for (view, filter, expected) in [
        ("keys", "--set view.keys=a,ab,b,z", json!(["2", "4"])),
        ("prefix", "--set view.key.prefixes=a", json!(["2"])),
        ("header", header, json!(["1+", "3+", "6+"])),
    ] {
        faces.good(&format!("topic create {view} --set view.of=t {filter}"));
        let path = format!("/topics/{view}/latest");
        assert_eq!(values(&faces, &path), expected, "{view}");
        let named = format!("{path}?keys=a,ab,b,c");
        assert_eq!(values(&faces, &named), expected, "{view}");
    }
    assert_eq!(faces.http.get("/topics/header/keys/a")["value"], "1+");
    faces.http.bare(404, "GET /topics/header/keys/b");
    faces.http.bare(404, "GET /topics/keys/keys/c");

    let many: Vec<String> = (0..7_000).map(|number| number.to_string()).collect();
    let long = format!("view.keys={}", many.join(","));
    for command in ["create many --set view.of=t --set", "alter keys --add"] {
        let refusal = faces.run(&format!("topic {command} {long}")).errors;
        assert!(refusal.contains("the limit is 32767"), "{refusal}");
    }

    // A consumer does not go back for an added key, but this call finds it.
    faces.good("topic alter keys --add view.keys=c --remove view.keys=a");
    assert_eq!(values(&faces, "/topics/keys/latest"), json!(["4", "6+"]));
    let cursor = faces.http.get("/topics/keys/latest")["cursor"].clone();
    write(&faces, "a=7 c=8");
    let later = format!("/topics/keys/records?cursor={}", cursor.as_str().unwrap());
    assert_eq!(values(&faces, &later), json!(["8"]));
}

#[test]
fn an_answer_beyond_its_limit_is_refused_whole() {
    let faces = Faces::of_one("limits.request_memory_bytes_max=6291456");
    faces.good("topic create t -p 1 --set key.index=true");
    for key in ["a", "b", "c"] {
        write(&faces, &format!("{key}={}", "v".repeat(800_000)));
    }
    let refused = faces.http.bare(413, "GET /topics/t/latest").to_string();
    assert!(refused.contains("ask for fewer keys"), "{refused}");
    // Two records are too large for a search without a turn.
    let fewer = faces.http.get("/topics/t/latest?keys=a,c");
    assert_eq!(column(&fewer, "key"), json!(["a", "c"]));
}
