//! What `GET /audit-events` shows: each event once, and who did what to what.

use serde_json::{Value, json};
use streambus_harness::bed::Bed;

use super::*;
use crate::api::{Http, column};

/// The resources of the events on all pages, sorted.
fn page_through(http: &Http, query: &str) -> Vec<String> {
    let mut resources = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = http.get(&format!("/audit-events?{query}&cursor={cursor}"));
        assert_eq!(page["silent_nodes"], json!([]));
        let items = page["items"].as_array().unwrap().iter();
        resources.extend(items.map(|it| it["resource"].as_str().unwrap().to_owned()));
        let Some(next) = page["next_cursor"].as_str() else {
            resources.sort();
            return resources;
        };
        next.clone_into(&mut cursor);
    }
}

#[test]
fn pages_have_each_of_many_events_of_one_millisecond() {
    for settings in ["audit.output=file", "audit.output=topic"] {
        let bed = Bed::start(PROGRAM, settings);
        let ann = bed.add_user("ann");
        let mut expected = Vec::new();
        for node in 0..3 {
            let names: Vec<String> = (0..130).map(|at| format!("many-{node}-{at:03}")).collect();
            let asked: Vec<&str> = names.iter().map(String::as_str).collect();
            // One request is denied for each of its topics.
            let _ = ann.on(node).client().metadata(Some(&asked));
            expected.extend(names);
        }
        let http = bed.admin().http();
        eventually("all denials are written", || {
            let (_, all) = http.call("GET /audit-events?search=many-&limit=1000", &Value::Null);
            all["items"]
                .as_array()
                .is_some_and(|items| items.len() >= expected.len())
        });
        for limit in [50, 130, 389, 390] {
            let found = page_through(&http, &format!("search=many-&limit={limit}"));
            assert_eq!(found, expected, "{settings} {limit}");
        }
        assert!(http.get("/audit-events?search=many-&limit=390")["next_cursor"].is_null());
        http.bare(400, "GET /audit-events?cursor=guess");
    }
}

#[test]
fn an_event_says_what_became_of_a_user_and_why_a_call_was_refused() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} audit.output=file"));
    let stranger = Http::to("http", &broker);
    let admin = stranger.login("admin", PASSWORD);
    let password = json!({ "password": PASSWORD });
    admin.expect(200, "PUT /users/ann", &password);
    // This sets one mechanism, and then removes the other.
    admin.expect(
        200,
        "PUT /users/ann",
        &json!({"password": PASSWORD, "mechanisms": ["SCRAM-SHA-256"]}),
    );
    let ann = stranger.login("ann", PASSWORD);
    ann.outside_the_api().bare(403, "GET /debug/logs");
    ann.bare(403, "GET /users");
    stranger.bare(401, "GET /topics");
    admin.bare(200, "DELETE /users/ann");
    let changes = "/audit-events?event=change";
    admin.until(changes, "/items/0/action", &json!("delete_user"));
    let actions = json!(["delete_user", "alter_user", "alter_user", "create_user"]);
    assert_eq!(column(&admin.get(changes), "action"), actions);
    for (path, user, words) in [
        ("/debug/logs", "ann", "only for admins"),
        ("/api/v1/users", "ann", "lacks a right"),
        ("/api/v1/topics", "ANONYMOUS", "needs a login"),
    ] {
        let event = &admin.get(&format!("/audit-events?search={path}"))["items"][0];
        assert_eq!(event["user"], user, "{event}");
        assert!(event["reason"].as_str().unwrap().contains(words), "{event}");
    }
}
