//! The HTTP routes, the schema registry and the metrics, as a tenant sees them.

use streambus_harness::metrics::scrape;
use streambus_harness::topics::create;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use super::super::api::{body, routes};
use super::*;
use crate::records::{PRODUCE, send};
use crate::registry::{exchange, schema};

/// Asks the registry as a user, again while its topic is not available.
fn registry(broker: &Broker, user: &str, line: &str, body: &Value) -> (u16, Value) {
    let http = login(broker, user).outside_the_api();
    let mut answer = (0, Value::Null);
    eventually(line, || {
        answer = http.call(&line.replacen(" /", " /registry/", 1), body);
        answer.0 < 500
    });
    answer
}

#[test]
fn no_route_shows_or_changes_anything_of_another_tenant() {
    // The routes come from the document, so a new one is tested too. All names in them are `t`.
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let [mut other, _] = ["t", "b"].map(|id| tenant(&site, &broker, id));
    let mut operator = site.client(&broker, "admin");
    walk::furnish(&mut other, "t");
    walk::furnish(&mut operator, "t");
    for user in ["t/boss", "admin"] {
        let limit = json!({"settings": {"share.delivery.count.limit": "7"}});
        let (status, answer) = login(&broker, user).call("PATCH /groups/t/settings", &limit);
        assert_eq!(status, 200, "{answer}");
    }
    let before = [&mut other, &mut operator].map(walk::state);
    let b = login(&broker, "b/boss");
    let own = [
        "/whoami",
        "/session",
        "/topics",
        "/groups",
        "/clients",
        "/transactions",
        "/users",
        "/acls",
        "/queries",
        "/sql",
    ];
    let all = routes(&Http::to("http", &broker));
    for line in &all {
        let (status, answer) = b.call(line, &body(line));
        let path = line.split_once(' ').unwrap().1;
        let is_own = own.iter().any(|start| path.starts_with(start));
        assert!(is_own || status == 403, "{line}: {status} {answer}");
        assert!(status < 500, "{line}: {answer}");
        let text = answer.to_string();
        let leaks = ["secret", "b/", "t/t", "\\u001f"];
        assert!(!leaks.iter().any(|it| text.contains(it)), "{line}: {text}");
        if line == "GET /groups/t/settings" {
            // Each id has settings, also without a group.
            let settings = answer["items"].as_array().unwrap();
            assert!(
                settings.iter().all(|it| it["source"] == "default"),
                "{text}"
            );
        } else if line.starts_with("GET") && path.split('/').nth(2) == Some("t") {
            let is_created = path.starts_with("/users");
            let is_empty = answer["total"] == 0 || answer["points"] == json!([]);
            assert!(status >= 400 || is_created || is_empty, "{line}: {text}");
        }
    }
    for line in ["GET /debug/stats", "GET /debug/settings"] {
        assert_eq!(
            b.outside_the_api().call(line, &Value::Null).0,
            403,
            "{line}"
        );
    }
    assert_eq!([&mut other, &mut operator].map(walk::state), before);
    // What needs no login names no topic. An operator's scrape names those of the default tenant.
    let (_, health) = exchange(broker.admin, "GET /health", "", &Value::Null).unwrap();
    let open = format!("{}{health}", scrape(broker.admin));
    assert!(!open.contains("secret"));
    let admin = login(&broker, "admin").outside_the_api();
    let (_, whole) = admin.text("GET /metrics", &Value::Null);
    assert!(whole.contains("topic=\"secret-topic\"") && !whole.contains("t/secret"));
}

#[test]
fn each_tenant_has_its_own_subjects_and_schema_ids() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let [mut a, _] = ["a", "b"].map(|id| tenant(&site, &broker, id));
    let register = |user, subject: &str, name| {
        let line = format!("POST /subjects/{subject}/versions");
        registry(&broker, user, &line, &schema(name))
    };
    let get = |user, path: &str| registry(&broker, user, &format!("GET {path}"), &Value::Null);
    assert_eq!(register("admin", "t-value", "d").1["id"], 1);
    assert_eq!(get("a/boss", "/schemas/ids/1").0, 404);
    assert_eq!(register("a/boss", "t-value", "a").1["id"], 1);
    assert_eq!(register("a/boss", "t-value", "a2").1["id"], 2);
    assert_eq!(register("b/boss", "other", "b").1["id"], 1);
    assert_eq!(get("a/boss", "/subjects").1, json!(["t-value"]));
    assert_eq!(get("b/boss", "/subjects").1, json!(["other"]));
    assert_eq!(
        get("b/boss", "/schemas/ids/1").1["schema"],
        schema("b")["schema"]
    );
    assert_eq!(get("admin", "/schemas/ids/2").0, 404);
    // The tenant's ACLs decide, and not the cluster's super users.
    a.set_password("admin", PASSWORD, &Hash::ALL, 4_096)
        .unwrap();
    assert_eq!(register("a/admin", "t-value", "a3").0, 403);
    a.create_acls(&[acl("allow admin write subject t-value")])
        .unwrap();
    assert_eq!(register("a/admin", "t-value", "a3").1["id"], 3);

    for (user, id, expected) in [("a/boss", 2, 0), ("b/boss", 1, 87), ("admin", 2, 87)] {
        let wire = &mut wire_of(&broker, user);
        create(wire, "t", &[("value.schema.validation", "id")]);
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(&NewRecord {
            value: Some(&[0, 0, 0, 0, id, 0]),
            ..NewRecord::default()
        });
        let batch = batch.build();
        let mut code = 0;
        eventually("the broker has a verdict", || {
            code = send(wire, "t", &batch, PRODUCE).code;
            code != 19
        });
        assert_eq!(code, expected, "{user}");
    }
}
