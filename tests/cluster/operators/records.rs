//! Records in the REST API and on the command line.

use std::time::Duration;

use serde_json::json;
use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::http::{column, escaped};

use super::Faces;

#[test]
fn keys_with_a_schema_escaped_text_and_commits_are_found() {
    let faces = Faces::of_one("");
    let http = &faces.http;
    http.expect(
        201,
        "POST /topics",
        &json!({ "name": "t", "settings": { "cleanup.policy": "compact" } }),
    );
    let schema = json!({ "schema": r#"{"type":"record","name":"K","fields":[{"name":"id","type":"long"}]}"# });
    let id = &http
        .outside_the_api()
        .expect(200, "POST /registry/subjects/t-key/versions", &schema)["id"];
    for (key, value) in [(r#"{"id":7}"#, r"M\u00fcller"), (r#"{"id":8}"#, "other")] {
        let record = json!({ "key": key, "key_schema_id": id, "value": value });
        http.expect(
            200,
            "POST /topics/t/records",
            &json!({ "records": [record] }),
        );
    }
    let key = escaped(r#"{ "id": 7 }"#);
    assert_eq!(
        http.get(&format!("/topics/t/keys/{key}?key_schema_id={id}"))["value"],
        r"M\u00fcller"
    );
    http.bare(400, &format!("GET /topics/t/keys/7?key_schema_id={id}"));
    for query in [
        &format!("decode=true&key={key}"),
        "ignore_case=true&value_contains=m%C3%9Cller",
    ] {
        let page = http.get(&format!("/topics/t/records?{query}"));
        assert_eq!(column(&page, "value"), json!([r"M\u00fcller"]), "{query}");
    }
    http.expect(
        200,
        "POST /groups/g/seek",
        &json!({ "to": "start", "topics": ["t"] }),
    );
    let commits = http.get("/topics/__consumer_offsets/records?decode=true&key_contains=partition");
    assert_eq!(
        commits["items"][0]["key_decoded"]["json"],
        r#"{"group":"g","partition":0,"topic":"t"}"#
    );
}

#[test]
fn a_decimal_key_and_a_header_are_found_however_they_are_typed() {
    let faces = Faces::of_one("");
    faces.good("topic create t -p 1");
    let schema = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
    let registered = faces.http.outside_the_api().expect(
        200,
        "POST /registry/subjects/t-key/versions",
        &json!({ "schema": schema }),
    );
    let headers = json!([{ "name": "H", "value": "Web" }]);
    let record = json!({ "key": "12.50", "key_schema_id": registered["id"], "value": "v", "headers": headers });
    faces.http.expect(
        200,
        "POST /topics/t/records",
        &json!({ "records": [record] }),
    );
    for (query, is_found) in [
        ("key=%2212.50%22", true),
        ("key=12.5", true),
        ("key=12.51", false),
        ("header=H%3Dweb", false),
        ("header=H%3Dweb&ignore_case=true", true),
    ] {
        let page = faces
            .http
            .get(&format!("/topics/t/records?decode=true&{query}"));
        assert_eq!(page["items"][0].is_object(), is_found, "{query}");
    }
}

#[test]
fn records_behind_an_open_transaction_are_counted() {
    let faces = Faces::of_one("");
    faces.good("topic create t -p 1");
    faces.write("t", 0, "a");
    let mut client =
        Client::connect(&faces.nodes[0].core.to_string(), ClientConfig::default()).unwrap();
    let mut producer = client
        .transactional_producer("x", Duration::from_mins(2), ProducerConfig::default())
        .unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("t", 0), None, b"open")
        .unwrap();
    producer.flush().unwrap();
    faces.write("t", 0, "b c");
    for (query, values, held) in [
        ("", json!(["a"]), json!(3)),
        ("from=-1", json!([]), json!(3)),
        ("from=-1&uncommitted=true", json!(["c"]), json!(null)),
    ] {
        let page = faces.http.get(&format!("/topics/t/records?{query}"));
        assert_eq!(
            [&column(&page, "value"), &page["offsets_held_back"]],
            [&values, &held]
        );
        assert!(page["next_cursor"].is_null(), "{page}");
    }
    let ran = faces.run("topic consume t --isolation committed");
    assert!(
        ran.out == "a\n" && ran.errors.contains("from offset 1 to 4"),
        "{ran:?}"
    );
    let counted = faces.run("topic consume t --isolation committed -n 1");
    assert!(counted.errors.contains("from offset 1 to 4"), "{counted:?}");
    let selected = faces
        .http
        .get(&format!("/sql?sql={}", escaped("SELECT _offset FROM t")));
    assert_eq!(
        selected["warnings"],
        json!(["an open transaction holds back up to 3 records of t"])
    );
    assert_eq!(selected["complete"], false);
    producer.abort().unwrap();
    crate::process::eventually("the marker is written", || {
        faces.good("topic consume t --isolation read_committed") == "a\nb\nc\n"
    });
}

#[test]
fn a_look_up_says_what_an_open_transaction_holds_back() {
    let faces = Faces::of_one("");
    let http = &faces.http;
    let topic =
        json!({ "name": "t", "partitions": 1, "settings": { "cleanup.policy": "compact" } });
    http.expect(201, "POST /topics", &topic);
    let write = |value: &str| {
        http.expect(
            200,
            "POST /topics/t/records",
            &json!({ "records": [{ "key": "k", "value": value }] }),
        )
    };
    write("old");
    let mut client = crate::cli::client(faces.nodes[0].core);
    let mut producer = client
        .transactional_producer("x", Duration::from_mins(2), ProducerConfig::default())
        .unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("t", 0), Some(b"other"), b"open")
        .unwrap();
    producer.flush().unwrap();
    write("new");
    let found = http.get("/topics/t/keys/k");
    assert_eq!(
        json!([found["value"], found["offsets_held_back"]]),
        json!(["old", 2])
    );
    let absent = http.bare(404, "GET /topics/t/keys/other").to_string();
    assert!(
        absent.contains("; an open transaction holds back up to 2"),
        "{absent}"
    );
    producer.abort().unwrap();
    http.until("/topics/t/keys/k", "/value", &json!("new"));
    assert_eq!(http.get("/topics/t/keys/k").get("offsets_held_back"), None);
}

#[test]
fn the_rest_of_a_topic_is_read_while_a_partition_is_offline() {
    let mut faces = Faces::of_three("");
    faces.good("topic create t -p 3 -r 1");
    for partition in 0..3 {
        faces.write("t", partition, "old new");
    }
    faces.http.expect(
        200,
        "POST /groups/g/seek",
        &json!({ "to": "start", "topics": ["t"] }),
    );
    faces.nodes.pop().unwrap().stop();
    faces.http.until("/topics/t", "/leaderless", &json!(1));
    let path = "/topics/t/records?partial=true&from=-1";
    let page = faces.http.get(path);
    assert_eq!(column(&page, "value"), json!(["new", "new"]));
    let gap = page["missing"][0]["parts"][0].as_str().unwrap();
    for (line, rest) in [
        ("group describe g", "lag at least 4"),
        ("group list", ">=4"),
        ("topic consume t -o -1", "new\nnew\n"),
    ] {
        let ran = faces.run(line);
        assert!(
            ran.code == Some(1) && ran.out.contains(rest) && ran.errors.contains(gap),
            "{ran:?}"
        );
    }
    let _back = faces.site.member(2, "node.cores=1");
    let next = format!("{path}&cursor={}", page["cursor"].as_str().unwrap());
    faces.http.until(&next, "/items/0/value", &json!("new"));
    assert_eq!(column(&faces.http.get(&next), "value"), json!(["new"]));
    assert_eq!(faces.http.get(&next)["missing"][0]["parts"], json!([gap]));
}

#[test]
fn calls_that_meet_a_frozen_node_end_before_their_timeout() {
    let faces = Faces::of_three("");
    faces.good("topic create t -p 3 -r 1");
    faces.http.expect(
        200,
        "POST /groups/g/seek",
        &json!({ "to": "start", "topics": ["t"] }),
    );
    let paths = [
        "/topics/t/records?partial=true",
        "/groups?sort=lag&partial=true",
        "/topics?load=true",
    ];
    // This client has a connection to the node already.
    let mut client = crate::cli::client(faces.nodes[0].core);
    let all = [0, 1, 2].map(|index| TopicPartition::new("t", index));
    client.start_offsets(&all).whole().unwrap();
    crate::process::signal(faces.nodes[2].id(), "STOP");
    let began = std::time::Instant::now();
    std::thread::scope(|scope| {
        for path in paths {
            let http = &faces.http;
            scope.spawn(move || assert!(http.get(path)["missing"].is_array(), "{path}"));
        }
        let (found, gaps) = client.impatiently(|it| it.start_offsets(&all)).partial();
        assert_eq!((found.len(), gaps.len()), (2, 1));
    });
    let timeout_ms = ClientConfig::default().connection.request_timeout_ms;
    assert!(began.elapsed() < Duration::from_millis(timeout_ms));
}

#[test]
fn a_write_that_waits_too_long_for_its_rate_gets_429() {
    let faces = Faces::of_one("");
    faces.good("topic create t -p 1");
    faces.good("quota set --user ANONYMOUS --producer-byte-rate 1024");
    let body = json!({ "records": [{ "value": "v".repeat(200_000) }] });
    let (sender, received) = std::sync::mpsc::channel();
    let mut answers = Vec::new();
    std::thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| sender.send(faces.http.text("POST /topics/t/records", &body)));
        }
        while answers.iter().all(|(status, _)| *status == 200) {
            answers.push(received.recv_timeout(Duration::from_mins(1)).unwrap());
        }
        // Connections that have written pause until their debt is paid.
        faces.good("quota set --user ANONYMOUS --producer-byte-rate 1GiB");
    });
    answers.extend(received.try_iter());
    let count = |status| answers.iter().filter(|answer| answer.0 == status).count();
    assert!(
        count(429) > 0 && count(200) + count(429) == 6,
        "{answers:?}"
    );
    assert_eq!(faces.http.get("/topics/t")["records"], count(200));
}
