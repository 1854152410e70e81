//! Rates and lags.

use serde_json::json;
use streambus_client::consumer::{ConsumerConfig, Start};
use streambus_harness::http::column;
use streambus_harness::metrics::scrape;

use super::Faces;
use crate::process::eventually;

#[test]
fn a_topic_without_series_of_its_own_has_rates() {
    let faces = Faces::of_one("metrics.topics_max=1");
    faces.good("topic create quiet -p 1");
    faces.good("topic create busy -p 1");
    eventually("the busy topic comes first", || {
        faces.write("busy", 0, "x");
        let items = &faces.http.get("/topics?sort=rate&order=desc")["items"];
        assert_eq!(items[1]["bytes_in"], 0.0);
        items[0]["name"] == "busy"
    });
}

#[test]
fn deleted_records_are_no_lag_and_groups_sort_by_theirs() {
    let faces = Faces::of_three("metrics.lag_partitions_max=1");
    let http = &faces.http;
    faces.good("topic create t -p 3 -r 1");
    for partition in 0..3 {
        faces.write("t", partition, "a b c d e");
    }
    for (group, to) in [("a", "4"), ("b", "start"), ("c", "end")] {
        http.expect(
            200,
            &format!("POST /groups/{group}/seek"),
            &json!({ "to": to, "topics": ["t"] }),
        );
    }
    for partition in 0..3 {
        http.bare(
            200,
            &format!("DELETE /topics/t/partitions/{partition}/records?before=3"),
        );
    }
    let sorted = http.get("/groups?sort=lag&order=desc&limit=2");
    assert_eq!(
        [column(&sorted, "id"), column(&sorted, "lag")],
        [json!(["b", "a"]), json!([6, 3])]
    );
    crate::groups::assert_row(&faces.good("group list"), &["b", "Empty", "classic", "6"]);
    // The coordinator measures this one, and leads only one of the partitions.
    http.until("/topics/t?load=true", "/lag", &json!(6.0));
    let top = faces.site.good(&format!(
        "top --once --interval 100ms --admin {}",
        faces.nodes[0].admin
    ));
    assert!(top.out.contains("of 1 of 3 nodes"), "{top:?}");
}

fn await_partial_plot(faces: &Faces) {
    eventually("the cluster's plot is marked", || {
        faces
            .http
            .get("/cluster/load")
            .to_string()
            .contains(r#""lag_is_partial":true"#)
    });
}

#[test]
#[ignore = "slow"]
fn lag_does_not_fall_when_a_partition_goes_offline() {
    let mut faces = Faces::of_three("");
    faces.good("topic create t -p 3 -r 1");
    for partition in 0..3 {
        faces.write("t", partition, "a b");
    }
    faces.http.expect(
        200,
        "POST /groups/g/seek",
        &json!({ "to": "start", "topics": ["t"] }),
    );
    let shows = |admin, series: &str, value: u32| {
        scrape(admin).contains(&format!("group_{series}{{group=\"g\"}} {value}\n"))
    };
    let mut found = None;
    eventually("the coordinator shows the lag", || {
        found = faces
            .nodes
            .iter()
            .position(|node| shows(node.admin, "lag_sum", 6));
        found.is_some()
    });
    let admin = faces.nodes[found.unwrap()].admin;
    faces
        .nodes
        .remove(if found == Some(2) { 1 } else { 2 })
        .stop();
    eventually("the partition is counted", || {
        let is_counted = shows(admin, "unmeasured_partitions", 1);
        assert!(!shows(admin, "lag_sum", 4), "the lag has fallen");
        is_counted
    });
    assert!(shows(admin, "lag_sum", 6));
    let top = faces
        .site
        .run(&format!("top --once --interval 100ms --admin {admin}"));
    assert!(top.out.contains("lags may be too low"), "{top:?}");
    await_partial_plot(&faces);
    for (path, why) in [
        ("/groups/g/lag-history", "a leader has not answered"),
        ("/topics/t?load=true", "the lag may be too low"),
    ] {
        let answer = faces.http.get(path);
        assert!(answer["missing"].to_string().contains(why), "{answer}");
    }
}

#[test]
fn lags_say_when_groups_are_past_the_limit() {
    let faces = Faces::of_one("metrics.groups_max=1");
    faces.good("topic create t -p 1");
    let add = |group| {
        faces.http.expect(
            200,
            &format!("POST /groups/{group}/seek"),
            &json!({ "to": "start", "topics": ["t"] }),
        )
    };
    let says_so = |path: &str| {
        faces.http.get(path)["missing"]
            .to_string()
            .contains("metrics.groups_max")
    };
    add("a");
    faces.http.until("/topics/t?load=true", "/lag", &json!(0.0));
    assert!(!says_so("/topics?load=true"));
    add("b");
    await_partial_plot(&faces);
    assert!(says_so("/topics?load=true"));
    assert_ne!(
        says_so("/groups/a/lag-history"),
        says_so("/groups/b/lag-history")
    );
}

#[test]
fn records_without_a_commit_stand_beside_the_lag() {
    let faces = Faces::of_one("");
    faces.good("topic create t -p 2");
    faces.write("t", 0, "a");
    faces.good("topic consume t -g g");
    faces.write("t", 1, "b c d");
    let mut client = crate::cli::client(faces.nodes[0].core);
    let mut member = client.group_consumer("g", &["t"], Start::Earliest, ConsumerConfig::default());
    let line = format!("top --format json --admin {}", faces.nodes[0].admin);
    crate::process::eventually("top shows them", || {
        member.poll(&mut |_, _, _| {}).unwrap();
        faces
            .site
            .good(&line)
            .out
            .contains(r#""lag_max":0,"uncommitted":3"#)
    });
}

#[test]
fn validation_is_counted_by_its_result() {
    let faces = Faces::of_one("");
    let http = &faces.http;
    http.expect(
        201,
        "POST /topics",
        &json!({ "name": "t", "settings": { "value.schema.validation": "payload" } }),
    );
    let id = &http.outside_the_api().expect(
        200,
        "POST /registry/subjects/t-value/versions",
        &json!({ "schema": "\"long\"" }),
    )["id"];
    for (status, id) in [(200, id), (200, id), (400, &json!(null))] {
        http.expect(
            status,
            "POST /topics/t/records",
            &json!({ "records": [{ "value": "7", "value_schema_id": id }] }),
        );
    }
    let text = scrape(faces.nodes[0].admin);
    for (result, count) in [("valid", 2), ("invalid", 1)] {
        let line = format!("validation_batches_total{{core=\"0\",result=\"{result}\"}} {count}\n");
        assert!(text.contains(&line), "{line}");
    }
}

#[test]
fn a_profile_of_allocations_has_memory_that_was_freed() {
    let faces = Faces::of_one("profiling.enabled=true");
    faces.good("topic create t -p 1");
    let http = faces.http.outside_the_api();
    let taking = std::thread::spawn(move || {
        http.text("GET /debug/pprof/allocs?seconds=2&format=svg", &json!(null))
    });
    while !taking.is_finished() {
        faces.http.expect(
            200,
            "POST /topics/t/records?dry_run=true",
            &json!({ "records": [{ "value": "v".repeat(900_000) }] }),
        );
    }
    let (status, graph) = taking.join().unwrap();
    assert!(
        status == 200 && graph.contains("records::produce"),
        "{graph:.500}"
    );
}
