//! An operation says what it would destroy, in the same words for commands and REST.

use std::process::Command;
use std::time::SystemTime;

use serde_json::{Value, json};
use streambus_harness::command::CommandOutput;
use streambus_harness::http::Http;
use streambus_harness::process::{Broker, eventually};
use streambus_harness::site::Site;
use streambus_harness::skips::{is_installed, skip};

use crate::PROGRAM;

mod rights;
mod table;

const DAY_MS: u128 = 86_400_000;

/// A node with the topic `t`: 800 records of three days, and then 200 new ones.
struct Scene {
    http: Http,
    broker: Broker,
    site: Site,
}

impl Scene {
    fn start(settings: &str) -> Scene {
        let site = Site::new(PROGRAM);
        let broker = site.start(0, settings);
        let http = Http::to("http", &broker);
        let scene = Scene { http, broker, site };
        scene.add_topic("t", &json!({}));
        scene
    }

    fn add_topic(&self, name: &str, settings: &Value) {
        let topic = json!({"name": name, "partitions": 1, "settings": settings});
        self.http.expect(201, "POST /topics", &topic);
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
        for (count, time) in [(800, now_ms - 3 * DAY_MS), (200, now_ms)] {
            let record = json!({"key": "k", "value": r#"{"n":1}"#, "timestamp_ms": time});
            let body = json!({"records": vec![record; count]});
            let route = format!("POST /topics/{name}/records");
            self.http.expect(200, &route, &body);
        }
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.site.run(&format!("{line} -b {}", self.broker.core))
    }

    #[track_caller]
    fn good(&self, line: &str) -> CommandOutput {
        self.site.good(&format!("{line} -b {}", self.broker.core))
    }

    /// The preview of a route, after a check that the command prints each of its sentences.
    #[track_caller]
    fn preview(&self, route: &str, body: &Value, command: &str) -> Value {
        let joint = if route.contains('?') { '&' } else { '?' };
        let route = format!("{route}{joint}dry_run=true");
        let preview = self.http.expect(200, &route, body)["preview"].take();
        let printed = self.good(&format!("{command} --dry-run")).errors;
        for field in ["losses", "notes", "dependents", "unknown"] {
            for one in preview[field].as_array().unwrap() {
                let sentence = one.get("message").unwrap_or(one).as_str().unwrap();
                assert!(printed.contains(sentence), "{sentence}: {printed}");
            }
        }
        assert_eq!(preview["unknown"], json!([]), "{route}");
        preview
    }

    /// The preview of `NAME=VALUE` for a topic, or of the reset of `NAME`.
    #[track_caller]
    fn setting(&self, topic: &str, change: &str) -> Value {
        let (body, is_set) = patch(change);
        let flag = if is_set { "--set" } else { "--unset" };
        let command = format!("topic alter {topic} {flag} {change}");
        let preview = self.preview(&format!("PATCH /topics/{topic}/settings"), &body, &command);
        let other = self.preview(&format!("PATCH /topics/{topic}"), &body, &command);
        assert_eq!(preview, other);
        preview
    }

    /// As [`Scene::setting`], for the cluster.
    #[track_caller]
    fn default_setting(&self, change: &str) -> Value {
        let (body, is_set) = patch(change);
        let verb = if is_set { "set" } else { "unset" };
        let command = format!("cluster config {verb} {change}");
        self.preview("PATCH /cluster/settings", &body, &command)
    }

    #[track_caller]
    fn deletion(&self, topic: &str) -> Value {
        let route = format!("DELETE /topics/{topic}");
        let command = format!("topic delete {topic}");
        self.preview(&route, &Value::Null, &command)
    }

    fn add_query(&self) {
        self.good("query create q --sql `INSERT INTO out SELECT n FROM t`");
        self.http.until("/queries/q", "/written", &json!(1_000));
        self.http.until("/queries/q", "/state", &json!("running"));
    }

    /// The state of the query in its description and in the list.
    fn states(&self) -> [Value; 2] {
        [
            self.http.get("/queries/q")["state"].take(),
            self.http.get("/queries")["items"][0]["state"].take(),
        ]
    }
}

fn patch(change: &str) -> (Value, bool) {
    let (name, value) = change.split_once('=').unzip();
    let body = json!({"settings": {name.unwrap_or(change): value}});
    (body, value.is_some())
}

#[track_caller]
fn assert_says(sentences: &Value, words: &str) {
    assert!(sentences.to_string().contains(words), "{sentences}");
}

#[test]
fn a_setting_counts_the_records_that_retention_then_deletes() {
    let scene = Scene::start("topics.retention_check_interval_ms=100");
    for (change, records, note) in [
        ("retention.ms=1d", 800, "retention.ms will be 1 day"),
        ("retention.ms=30", 1_000, "retention.ms will be 30 ms"),
        ("retention.ms=4d", 0, "no record goes now"),
        ("retention.ms=-1", 0, "will be unlimited"),
        ("retention.bytes=30", 1_000, "retention.bytes will be 30 B"),
        ("retention.bytes=1GiB", 0, "no record goes now"),
        ("cleanup.policy=compact", 1_000, "newest record of each key"),
        ("max.message.bytes=2048", 0, "will be 2.0 KiB"),
    ] {
        let preview = scene.setting("t", change);
        assert_eq!(preview["records"], records, "{change}: {preview}");
        assert_eq!(preview["losses"] == json!([]), records == 0, "{change}");
        assert_says(&preview["notes"], note);
    }
    let own = json!({"cleanup.policy": "compact", "retention.ms": "1d"});
    scene.add_topic("table", &own);
    assert_eq!(scene.setting("table", "retention.ms=1")["records"], 0);
    assert_eq!(scene.setting("table", "cleanup.policy")["records"], 800);

    assert_eq!(scene.http.get("/topics/t")["settings"], json!({}));
    // A script is not asked.
    let altered = scene.good("topic alter t --set retention.ms=1d");
    assert_eq!(altered.errors, "topic t altered\n");
    scene.http.until("/topics/t", "/records", &json!(200));
}

#[test]
fn a_default_counts_each_topic_that_inherits_it() {
    let scene = Scene::start("topics.retention_ms=1d topics.retention_check_interval_ms=1d");
    scene.good("cluster config set log.retention.ms=30d");
    scene.add_topic("u", &json!({}));
    scene.add_topic("own", &json!({"retention.ms": "9d"}));
    scene.add_topic("table", &json!({"cleanup.policy": "compact"}));
    let both = "up to 1600 records will be deleted from 2 topics: t (800), u (800)";
    for change in ["log.retention.ms=2d", "retention.ms=2d", "log.retention.ms"] {
        assert_eq!(scene.default_setting(change)["losses"], json!([both]));
    }
    for (change, records) in [
        ("log.retention.ms=4d", 0),
        ("log.retention.bytes=1", 3_000),
        ("log.cleanup.policy=compact", 3_000),
    ] {
        assert_eq!(
            scene.default_setting(change)["records"],
            records,
            "{change}"
        );
    }
    let reset = scene.setting("own", "retention.ms");
    assert_eq!(reset["losses"], json!([]));
    assert_says(&reset["notes"], "retention.ms will be 30 days");

    // The value of a node hides that of the cluster.
    let of_node = "cluster config set log.retention.ms=2d --node 0";
    let (body, _) = patch("log.retention.ms=2d");
    let preview = scene.preview("PATCH /nodes/0/settings", &body, of_node);
    assert_eq!(preview["losses"], json!([both]));
    scene.good("cluster config set log.retention.ms=20d --node 0");
    assert_eq!(scene.default_setting("log.retention.ms=2d")["records"], 0);

    scene.good("group seek g --topic t --to 5");
    let expiry = scene.default_setting("offsets.retention.minutes=30");
    assert_says(&expiry["losses"], "will be deleted after 30 minutes: g");
}

#[test]
fn a_topic_names_its_queries_links_and_groups() {
    let scene = Scene::start("");
    scene.add_query();
    scene.add_topic("other", &json!({}));
    scene.good("group seek slow --topic t --to 300");
    scene.good("group seek elsewhere --topic other --to 300");
    let deletion = scene.deletion("t");
    assert_eq!(deletion["records"], 1_000);
    let expected = json!([
        {"kind": "query", "name": "q",
         "message": "query q reads t, and stops for good, also if the topic is created again"},
        {"kind": "group", "name": "slow",
         "message": "group slow reads t, and loses up to 700 unread records"},
    ]);
    assert_eq!(deletion["dependents"], expected);
    assert_says(&scene.deletion("out")["dependents"], "query q writes out");
    assert_says(&scene.deletion("_query.q.rejected")["dependents"], "q owns");
    let route = "DELETE /topics/t/partitions/0/records?before=310";
    let trim = scene.preview(route, &Value::Null, "topic trim t --before 310");
    assert_eq!(trim["records"], 310);
    assert_says(&trim["dependents"], "loses up to 10 unread records");

    let mirror = Scene::start("");
    let source = scene.broker.core;
    mirror.good(&format!(
        "mirror create dr --source {source} --topics other"
    ));
    eventually("the link has copied the topic", || {
        mirror.http.call("GET /topics/other", &Value::Null).1["records"] == 1_000
    });
    eventually("the link has copied the group", || {
        let printed = mirror.good("topic delete other --dry-run").errors;
        printed.contains("loses up to 700 unread records")
    });
    assert_says(
        &mirror.deletion("other")["dependents"],
        "link dr mirrors other",
    );
    assert_eq!(mirror.deletion("t")["dependents"], json!([]));
    let link = mirror.preview("DELETE /mirrors/dr", &Value::Null, "mirror delete dr");
    assert_says(&link["notes"], "read-only until a failover: other");
    let route = "POST /mirrors/dr/failover";
    let failover = mirror.preview(route, &Value::Null, "mirror failover dr");
    assert_says(&failover["losses"], "stop following the source");
    mirror
        .http
        .until("/mirrors/dr", "/state", &json!("mirroring"));
}

/// A route, its command, and words of their preview.
const REMOVALS: &str = "
    DELETE /groups/g | group delete g | with 1 offset in t
    POST /groups/g/seek | group seek g --to end | 1 committed offset
    DELETE /queries/q | query delete q | query q will be deleted
    DELETE /users/ann | user delete ann | user ann will be deleted
    DELETE /acls?principal=User:ann | acl delete --user ann | 1 ACL will
    DELETE /tenants/shop | tenant delete shop | users will be deleted (1): till
    DELETE /topics/_schemas | topic delete _schemas | every schema of the registry
    DELETE /topics/__streambus_queries | topic delete __streambus_queries | all stored queries
";

#[test]
fn each_removal_says_what_goes_and_leaves_it() {
    let scene = Scene::start(
        "security.authorize=true security.super_users=User:ANONYMOUS admin.anonymous=change",
    );
    let http = &scene.http;
    let none = &Value::Null;
    scene.add_query();
    scene.good("group seek g --topic t --to 300");
    scene.good("tenant create shop");
    for user in ["ann", "shop%2Ftill"] {
        http.expect(
            200,
            &format!("PUT /users/{user}"),
            &json!({"password": "p"}),
        );
    }
    scene.good("acl create --user ann --operation read --topic t");
    let registry = format!("--registry {}/registry", scene.broker.admin);
    std::fs::write(scene.site.path("s.avsc"), "\"int\"").unwrap();
    scene.good(&format!("schema create s s.avsc {registry}"));
    let seek = json!({"to": "end"});
    for row in REMOVALS.trim().lines() {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [route, command, loss] = cells[..] else {
            panic!("{row}")
        };
        let body = if route.starts_with("POST") {
            &seek
        } else {
            none
        };
        let preview = scene.preview(route, body, command);
        assert_says(&preview["losses"], loss);
        assert_eq!(
            scene.preview(route, body, command)["losses"],
            preview["losses"]
        );
    }
    for _ in 0..2 {
        let subject = scene.good(&format!("schema delete s --permanent --dry-run {registry}"));
        assert!(
            subject.errors.contains("1 version of subject s"),
            "{subject:?}"
        );
    }
    let expiry = scene.setting("_schemas", "cleanup.policy=delete");
    assert_says(&expiry["losses"], "every schema of the registry");
    // The real call is refused too.
    http.bare(400, "DELETE /topics/__consumer_offsets?dry_run=true");
    http.bare(400, "DELETE /topics/__consumer_offsets");
    assert_eq!(http.bare(200, "DELETE /groups/g").get("preview"), None);
}

#[test]
fn a_query_without_its_source_or_sink_fails_and_is_not_resumed() {
    let scene = Scene::start("");
    scene.add_query();
    let refuses_to_resume = |why: &str| {
        let refused = scene.run("query resume q");
        assert_eq!(refused.code, Some(1), "{refused:?}");
        assert!(refused.errors.contains(why), "{refused:?}");
        assert_says(&scene.http.bare(409, "POST /queries/q/resume"), why);
    };
    scene.good("topic delete out");
    assert_eq!(scene.states(), ["failing", "failing"]);
    scene.good("query pause q");
    refuses_to_resume("its sink out was deleted");
    scene.good("topic create out");
    scene.good("query resume q");
    eventually("it runs", || scene.states() == ["running", "running"]);

    scene.good("topic delete t");
    assert_eq!(scene.states(), ["failing", "failing"]);
    refuses_to_resume("its source t was deleted");
    scene.good("query pause q");
    scene.good("topic create t");
    refuses_to_resume("deleted and created again");
    assert_eq!(scene.states(), ["paused", "paused"]);
    let why = scene.http.get("/queries/q")["why"].to_string();
    assert!(!why.contains("resume"), "{why}");
}

#[test]
fn a_terminal_is_asked_only_if_something_goes() {
    if !is_installed("script") {
        return skip("script, of util-linux, is not installed");
    }
    let scene = Scene::start("");
    for (flags, answer, is_asked, stored) in [
        ("retention.ms=5d", "n", false, "432000000"),
        ("retention.ms=2d", "n", true, "432000000"),
        ("retention.ms=2d", "y", true, "172800000"),
        ("retention.ms=30 --yes", "n", false, "30"),
    ] {
        let core = scene.broker.core;
        let line = format!("'{PROGRAM}' topic alter t --set {flags} -b {core}");
        // `script`, of util-linux, runs a command on a terminal.
        let mut script = Command::new("script");
        script.args(["-qec", &line, "/dev/null"]);
        let ran = CommandOutput::of(script, &format!("{answer}\n"));
        for words in ["up to 800 records will be deleted", "[y/N]"] {
            assert_eq!(ran.out.contains(words), is_asked, "{flags}: {ran:?}");
        }
        assert_eq!(ran.code == Some(1), is_asked && answer == "n", "{ran:?}");
        let own = &scene.http.get("/topics/t")["settings"];
        assert_eq!(own["retention.ms"], stored, "{flags}");
    }
}
