//! What the console needs of a node: its files, figures of all nodes, and decoded records.

use super::cluster::three;
use super::*;

#[test]
fn the_console_is_served_unless_it_is_off_and_can_be_read_only() {
    let site = Site::new(PROGRAM);
    let new = json!({"name": "t"});
    for (node, mode, page, change) in [
        (0, "on", 200, 201),
        (1, "read_only", 200, 403),
        (2, "off", 404, 201),
    ] {
        let (_broker, http) = start(&site, node, &format!("admin.console={mode}"));
        let root = http.outside_the_api();
        for path in ["/", "/ui/topics/a%2Fb", "/console/main.js"] {
            let answer = root.send(&format!("GET {path}"), &Value::Null).unwrap();
            let status = answer.status().as_u16();
            let policy = answer.headers().get("content-security-policy");
            let has_policy = format!("{policy:?}").contains("default-src 'none'");
            assert_eq!((status, has_policy), (page, page == 200), "{mode} {path}");
        }
        http.outside_the_api().bare(404, "GET /console/api.d.ts");
        http.outside_the_api()
            .bare(404, "GET /console/%2E%2E/lib.rs");
        let browser = http.header("User-Agent: Mozilla/5.0");
        assert_eq!(browser.get("/whoami")["may_change"], change == 201);
        browser.expect(change, "POST /topics", &new);
        http.expect(201, "POST /topics", &json!({"name": "by-a-program"}));
    }
}

#[test]
fn one_node_shows_the_load_of_all_and_names_those_that_are_silent() {
    let site = Site::new(PROGRAM);
    let mut nodes = three(&site);
    let http = nodes[0].1.clone();
    for name in ["busy", "quiet"] {
        let new = json!({"name": name, "partitions": 3, "replication_factor": 3});
        http.expect(201, "POST /topics", &new);
    }
    let records: Value = (0..3)
        .map(|at| json!({"value": "v", "partition": at}))
        .collect();
    let write = || http.call("POST /topics/busy/records", &json!({ "records": records }));
    let is_positive = |value: &Value| value.as_f64().is_some_and(|it| it > 0.0);
    eventually("each core that leads has a rate", || {
        write();
        let load = http.get("/cluster/load");
        let cores = load["cores"].as_array().unwrap();
        let points = load["points"].as_array();
        let last = points.unwrap().last().unwrap_or(&Value::Null);
        let has_rate = |core: &Value| is_positive(&core["requests"]);
        cores.iter().filter(|core| has_rate(core)).count() == 3
            && is_positive(&last["records_in"])
            && is_positive(&last["produce_p99_ms"])
    });
    let seek = json!({"to": "start", "topics": ["busy"]});
    eventually("the group exists", || {
        http.call("POST /groups/g/seek", &seek).0 == 200
    });
    eventually("the busy topic has the highest rate and lag", || {
        write();
        ["rate", "lag"].iter().all(|sort| {
            let first = &http.get(&format!("/topics?sort={sort}&order=desc"))["items"][0];
            first["name"] == "busy" && is_positive(&first["bytes_in"]) && is_positive(&first["lag"])
        })
    });
    eventually("the lag has a history", || {
        let history = http.get("/groups/g/lag-history");
        let mut points = history["points"].as_array().unwrap().iter();
        points.any(|point| is_positive(&point["lag"]))
    });
    let partitions = http.get("/nodes/1/cores/0/partitions");
    let topics = column(&partitions, "topic");
    assert!(
        topics.as_array().unwrap().contains(&json!("quiet")),
        "{partitions}"
    );
    http.bare(404, "GET /nodes/7/cores/0/partitions");
    drop(nodes.pop());
    eventually("node 2 is silent", || {
        http.call("GET /cluster/load", &Value::Null).1["silent_nodes"] == json!([2])
    });
}

#[test]
fn records_are_encoded_decoded_searched_and_cut() {
    let site = Site::new(PROGRAM);
    let (_broker, http) = start(&site, 0, "");
    let new = json!({"name": "t", "partitions": 1, "settings": {"retention.ms": 60_000}});
    http.expect(201, "POST /topics", &new);
    let schema = json!({"type": "record", "name": "R", "fields": [{"name": "n", "type": "long"}]});
    let schema = json!({"schema": schema.to_string()});
    let register = "POST /registry/subjects/t-value/versions";
    let id = http.outside_the_api().expect(200, register, &schema)["id"].clone();
    let large = r#"{"n":9007199254740993}"#;
    let records = json!([
        {"value": large, "value_schema_id": id},
        {"value": "ééé"},
        {"value": "AAAAAGNh", "value_encoding": "base64"},
    ]);
    http.expect(
        200,
        "POST /topics/t/records",
        &json!({ "records": records }),
    );
    let misfit = json!({"records": [{"value": "{}", "value_schema_id": id}]});
    http.expect(400, "POST /topics/t/records", &misfit);

    let page = http.get("/topics/t/records?decode=true");
    let decoded = column(&page, "value_decoded");
    let expected = json!({"schema_id": id, "format": "AVRO", "json": large, "error": null});
    assert_eq!([&decoded[0], &decoded[1]], [&expected, &Value::Null]);
    assert_eq!(decoded[2]["error"], "the registry has no schema 99");
    for (decode, offsets) in [(true, json!([0])), (false, json!([]))] {
        let path = format!("/topics/t/records?decode={decode}&value_contains=740993");
        assert_eq!(column(&http.get(&path), "offset"), offsets);
    }
    let page = http.get("/topics/t/records?from=1&limit=1&cut_bytes=3&progress=true");
    let one = &page["items"][0];
    let found = json!([
        one["value"],
        one["value_bytes"],
        one["cut"],
        page["offsets_left"]
    ]);
    assert_eq!(found, json!(["é", 6, true, 1]));

    let settings = http.get("/topics/t/settings");
    let mut settings = settings["items"].as_array().unwrap().iter();
    let retention = settings.find(|one| one["name"] == "retention.ms").unwrap();
    assert_eq!(
        [&retention["value"], &retention["default"]],
        ["60000", "604800000"]
    );
}
