//! A query has its creator's rights, and nobody gains any through the catalogue or a worker.

use serde_json::{Value, json};
use streambus_proto::queries::{CATALOGUE_TOPIC, REPORTS_TOPIC};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use super::*;
use crate::api::{Http, column};
use crate::queries::{WorkerProcess, committed};

fn grant(admin: &mut Client, user: &str, rights: &[&str]) {
    let acls = rights
        .iter()
        .map(|right| acl(&format!("allow {user} {right}")));
    admin.create_acls(&acls.collect::<Vec<_>>()).unwrap();
}

const OWN: [&str; 3] = [
    "all topic _query.+",
    "all group _query.+",
    "all transactional_id _query.+",
];

fn copy(name: &str, source: &str, external: bool) -> Value {
    let sql = format!("INSERT INTO out SELECT v FROM {source}");
    json!({"name": name, "sql": sql, "external": external})
}

/// A node with alice, bob, and the topics `t`, `secret` and `out`.
fn prepared(site: &Site) -> (Broker, Client, [Http; 3]) {
    let broker = site.start(
        0,
        &format!("{SECURED} audit.output=file audit.file=@audit.log"),
    );
    let mut admin = site.admin(&broker, &["alice", "bob"]);
    for topic in ["t", "secret", "out"] {
        admin.create_topic(topic, 1, 1).unwrap();
    }
    produce(&mut admin, "t", br#"{"v":1}"#).unwrap();
    let login = |user| Http::to("http", &broker).login(user, PASSWORD);
    let logins = ["admin", "alice", "bob"].map(login);
    (broker, admin, logins)
}

#[test]
fn a_query_has_only_its_creators_rights() {
    let site = Site::with_certificates(PROGRAM);
    let (_broker, mut admin, [root, alice, bob]) = prepared(&site);
    let lacks =
        |query: &Value| alice.expect(403, "POST /queries", query)["error"]["message"].to_string();
    assert!(lacks(&copy("q", "t", false)).contains("--prefix --topic _query.q."));
    grant(&mut admin, "alice", &OWN);
    grant(&mut admin, "bob", &OWN);
    grant(&mut admin, "alice", &["read topic t"]);
    assert!(lacks(&copy("q", "secret", false)).contains("topic secret"));
    assert!(lacks(&copy("q", "t", false)).contains("topic out"));
    grant(&mut admin, "alice", &["write topic out"]);
    alice.expect(201, "POST /queries", &copy("q", "t", false));
    eventually("the row arrives", || {
        committed(&mut admin, "out").len() == 1
    });

    for line in [
        "GET /queries/q",
        "POST /queries/q/pause",
        "DELETE /queries/q",
    ] {
        bob.bare(403, line);
    }
    assert_eq!(bob.get("/queries")["total"], 0);
    assert_eq!(
        column(&root.get("/queries"), "owner"),
        json!(["User:alice"])
    );
    let await_failure = || {
        eventually("the query fails", || {
            let query = root.get("/queries/q");
            query["state"] == "failing" && query["why"].to_string().contains("AUTHORIZATION")
        });
    };
    admin
        .create_acls(&[acl("deny alice read topic t")])
        .unwrap();
    await_failure();
    // An admin who resumes it lends it no rights.
    root.bare(200, "POST /queries/q/pause");
    produce(&mut admin, "t", br#"{"v":2}"#).unwrap();
    root.bare(200, "POST /queries/q/resume");
    await_failure();
    assert_eq!(committed(&mut admin, "out").len(), 1);
    alice.bare(200, "DELETE /queries/q");
    eventually("the audit log has the changes", || {
        let log = fs::read_to_string(site.path("audit.log")).unwrap();
        let verbs = ["create", "pause", "resume", "delete"];
        verbs
            .iter()
            .all(|verb| log.contains(&format!("{verb} query q")))
    });
}

#[test]
fn a_user_who_may_not_read_the_schema_of_a_sink_writes_no_json_there() {
    let site = Site::with_certificates(PROGRAM);
    let (_broker, mut admin, [root, alice, _]) = prepared(&site);
    grant(&mut admin, "alice", &OWN);
    grant(&mut admin, "alice", &["read topic t", "write topic out"]);
    let mut query = copy("q", "t", true);
    alice.expect(200, "POST /queries?dry_run=true", &query);
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"v","type":"int"}]}"#;
    eventually("the schema is registered", || {
        let line = "POST /registry/subjects/out-value/versions";
        root.outside_the_api()
            .call(line, &json!({"schema": schema}))
            .0
            == 200
    });
    let refusal = alice.expect(403, "POST /queries", &query).to_string();
    assert!(
        refusal.contains("may not read subject out-value"),
        "{refusal}"
    );
    query["plain"] = true.into();
    alice.expect(201, "POST /queries", &query);
}

#[test]
fn no_acl_reaches_the_catalogue_and_a_worker_gets_only_its_own_queries() {
    let site = Site::with_certificates(PROGRAM);
    let (broker, mut admin, [_, alice, bob]) = prepared(&site);
    for user in ["alice", "bob"] {
        grant(&mut admin, user, &OWN);
        grant(&mut admin, user, &["all topic *"]);
    }
    alice.expect(201, "POST /queries", &copy("of-alice", "t", true));
    bob.expect(201, "POST /queries", &copy("of-bob", "secret", true));
    let record = json!({"records": [{"key": "/x", "value": "{}"}]});
    for topic in [CATALOGUE_TOPIC, REPORTS_TOPIC] {
        bob.expect(403, &format!("POST /topics/{topic}/records"), &record);
        bob.bare(403, &format!("GET /topics/{topic}/records"));
        bob.bare(403, &format!("DELETE /topics/{topic}"));
        let sql = format!("INSERT INTO {topic} SELECT v FROM t");
        bob.expect(403, "POST /queries", &json!({"name": "x", "sql": sql}));
    }
    // A topic's id is no secret.
    let mut batch = BatchBuilder::new(Codec::None);
    let catalogue = admin.wait_for_topic(CATALOGUE_TOPIC);
    batch.push(&NewRecord::default());
    let request = streambus_proto::messages::AppendAtRequest {
        topic_id: catalogue.unwrap().id,
        batch: batch.build().into(),
        ..Default::default()
    };
    let code = wire_of(&broker, "bob").ask(&request, 0, |it| it.error_code);
    assert_eq!(
        code,
        streambus_proto::error_code::ErrorCode::TopicAuthorizationFailed.code()
    );

    site.good(&format!(
        "profile create bob --bootstrap={} --ca-file=ca.pem --user=bob --password-file=admin.password",
        broker.core
    ));
    let mut worker = site.command("query worker --threads=1 --profile=bob");
    let _worker = WorkerProcess(worker.stderr(std::process::Stdio::null()).spawn().unwrap());
    eventually("bob's query runs", || {
        bob.get("/queries/of-bob")["state"] == "running"
    });
    assert_eq!(
        alice.get("/queries/of-alice")["tasks"][0]["state"],
        "stopped"
    );
    assert_eq!(committed(&mut admin, "out").len(), 0);
}

#[test]
fn a_tenants_query_sees_only_the_tenant_and_ends_with_it() {
    let site = Site::with_certificates(PROGRAM);
    let (broker, mut admin, [root, ..]) = prepared(&site);
    let avro =
        |field| json!({"type": "record", "name": "R", "fields": [{"name": field, "type": "int"}]});
    let register = |http: &Http, field| {
        let body = json!({"schema": avro(field).to_string()});
        eventually("the schema is registered", || {
            let line = "POST /registry/subjects/t-value/versions";
            http.outside_the_api().call(line, &body).1["id"] == 1
        });
    };
    let new_tenant = |id: &str| {
        root.expect(201, "POST /tenants", &json!({"id": id, "admins": ["boss"]}));
        let line = format!("PUT /users/{id}%2Fboss");
        let user = format!("{id}/boss");
        root.expect(200, &line, &json!({ "password": PASSWORD }));
        let http = Http::to("http", &broker).login(&user, PASSWORD);
        (site.client(&broker, &user), http)
    };
    // The same names, and the same id of a schema, mean something else for each.
    register(&root, "other");
    root.expect(201, "POST /queries", &copy("q", "t", false));
    let (mut a, of_a) = new_tenant("a");
    let (_, of_b) = new_tenant("b");
    register(&of_a, "v");
    a.create_topic("t", 1, 1).unwrap();
    produce(&mut a, "t", &[0, 0, 0, 0, 1, 14]).unwrap();
    of_a.expect(404, "POST /queries", &copy("q", "secret", false));
    of_a.expect(201, "POST /queries", &copy("q", "t", false));
    for (client, v) in [(&mut a, 7), (&mut admin, 1)] {
        eventually("the row arrives", || !committed(client, "out").is_empty());
        assert_eq!(committed(client, "out"), [json!({ "v": v })]);
    }
    eventually("it is described", || of_a.get("/queries/q")["written"] == 1);
    assert_eq!(
        of_a.get("/sql?sql=SELECT+v+FROM+t")["rows"],
        json!([{"v": 7}])
    );
    assert_eq!(
        column(&root.get("/queries"), "owner"),
        json!(["User:admin"])
    );
    assert_eq!(of_b.get("/queries")["total"], 0);
    of_b.bare(404, "DELETE /queries/q");

    root.bare(200, "DELETE /tenants/a?force=true");
    eventually("the tenant is gone", || {
        root.call("GET /tenants/a", &Value::Null).0 == 404
    });
    let (_, later) = new_tenant("a");
    assert_eq!(later.get("/queries")["total"], 0);
    assert_eq!(root.get("/queries")["total"], 1);
}
