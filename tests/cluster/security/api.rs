//! The REST API of secured nodes.

use serde_json::{Value, json};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::ProofType;
use streambus_proto::messages::CheckLoginRequest;

use super::*;
use crate::api::{Http, column, records::Events};

fn login(http: &Http, user: &str) -> Http {
    http.login(user, PASSWORD)
}

fn allow(operation: &str, topic: &str) -> Value {
    json!({"principal": "User:alice", "operation": operation, "resource_type": "topic", "resource_name": topic})
}

/// Each route of the document, with names that exist and the parameters that it requires.
pub(super) fn routes(http: &Http) -> Vec<String> {
    let document = http.get("/openapi.json");
    let mut all = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let parts = path
            .strip_prefix("/api/v1")
            .unwrap()
            .split('/')
            .map(|part| match part {
                "{node}" | "{core}" | "{partition}" => "0",
                _ if part.starts_with('{') => "t",
                _ => part,
            });
        let path = parts.collect::<Vec<_>>().join("/");
        let query = match &*path {
            "/acls/explain" => "?principal=a&operation=read&resource_type=cluster",
            "/topics/t/partitions/0/records" => "?before=0",
            "/sql" | "/sql/stream" => "?sql=SELECT+k+FROM+t",
            _ => "",
        };
        let methods = methods.as_object().unwrap().keys();
        all.extend(methods.map(|method| format!("{} {path}{query}", method.to_uppercase())));
    }
    all
}

/// A valid body for a route.
pub(super) fn body(line: &str) -> Value {
    match line {
        "POST /topics" => json!({"name": "new"}),
        "PATCH /topics/t" => json!({"partitions": 9}),
        "POST /topics/t/records" => json!({"records": [{"key": "k", "value": "v"}]}),
        "POST /groups/t/seek" => json!({"to": "start", "topics": ["t"]}),
        "POST /reassignments" => json!({"moves": []}),
        "POST /elections" => json!({"partitions": []}),
        "POST /hanging-transactions/abort" => {
            json!({"topic": "t", "partition": 0, "producer_id": 1})
        }
        "POST /tenants" | "PUT /tenants/t" => json!({"id": "t"}),
        "PUT /mirrors/t" => json!({"source": "127.0.0.1:1"}),
        "PUT /users/t" => json!({"password": "p"}),
        "PUT /queries/t/sql" => json!({"sql": "INSERT INTO out SELECT k FROM t"}),
        "POST /queries" => json!({"name": "t", "sql": "INSERT INTO out SELECT k FROM t"}),
        "PUT /queries/t/owner" => json!({"owner": "alice"}),
        "POST /acls" => json!({"acls": [allow("all", "t")]}),
        "PATCH /client-quotas" => json!({"quotas": {"producer_byte_rate": 1}}),
        "POST /unfreeze" => json!({"topics": "t"}),
        "POST /nodes/0/disks/drain" | "POST /nodes/0/disks/uncordon" => json!({"directory": "d"}),
        "PUT /log-level" => json!({"level": "info"}),
        _ if line.ends_with("/settings") && line.starts_with("PATCH") => {
            json!({"settings": {"min.insync.replicas": 1}})
        }
        _ => Value::Null,
    }
}

#[test]
fn no_route_serves_a_stranger_or_a_user_without_rights() {
    // The routes come from the document, so a new one is tested too.
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let stranger = Http::to("http", &broker);
    let admin = login(&stranger, "admin");
    let alice = login(&stranger, "alice");
    admin.expect(200, "PUT /users/alice", &json!({ "password": PASSWORD }));
    admin.expect(
        201,
        "POST /topics",
        &json!({"name": "t", "settings": {"cleanup.policy": "compact"}}),
    );
    admin.expect(200, "POST /groups/t/seek", &body("POST /groups/t/seek"));
    let all = routes(&stranger);
    assert!(all.len() > 50, "{all:?}");
    // Everybody may log in and out.
    for line in all.iter().filter(|line| !line.ends_with(" /session")) {
        let body = body(line);
        stranger.expect(401, line, &body);
        match &**line {
            "GET /whoami" => assert_eq!(alice.get("/whoami")["admin"], false),
            "GET /queries" => assert_eq!(alice.get("/queries")["total"], 0),
            "GET /topics" | "GET /groups" | "GET /transactions" | "GET /hanging-transactions" => {
                assert_eq!(alice.bare(200, line)["total"], 0, "{line}");
            }
            _ => drop(alice.expect(403, line, &body)),
        }
        if !line.starts_with("GET") {
            let joint = if line.contains('?') { '&' } else { '?' };
            alice.expect(403, &format!("{line}{joint}dry_run=true"), &body);
        }
    }
    // Over a socket, nobody can have a password checked.
    let request = CheckLoginRequest {
        proof_type: ProofType::Password as i8,
        user: "admin".into(),
        proof: PASSWORD.as_bytes().into(),
    };
    let code = wire_of(&broker, "admin").ask(&request, 0, |it| it.error_code);
    assert_eq!(code, ErrorCode::ClusterAuthorizationFailed.code());
}

#[test]
fn acls_and_the_audit_log_apply_to_calls_on_every_node() {
    let site = Site::with_certificates(PROGRAM);
    let settings = format!(
        "node.cores=1 cluster.session_timeout_ms=10000 audit.output=file {SECURED} {NODE_TLS}"
    );
    let nodes = site.cluster(&settings);
    let http = Http::to("http", &nodes[0]);
    let admin = login(&http, "admin");
    let alice = login(&http, "alice");
    eventually("all nodes run", || {
        admin.call("GET /cluster/health", &Value::Null).1["healthy"] == true
    });
    admin.expect(200, "PUT /users/alice", &json!({ "password": PASSWORD }));
    for name in ["t", "secret"] {
        let new = json!({"name": name, "partitions": 3, "replication_factor": 1, "settings": {"cleanup.policy": "compact"}});
        admin.expect(201, "POST /topics", &new);
    }
    admin.expect(200, "POST /acls", &json!({"acls": [allow("write", "t")]}));
    assert_eq!(column(&alice.get("/topics"), "name"), json!(["t"]));
    let records: Value = (0..3)
        .map(|at| json!({"key": format!("k{at}"), "value": "v", "partition": at}))
        .collect();
    let records = json!({ "records": records });
    eventually("all nodes know the ACL", || {
        alice.call("POST /topics/t/records", &records).0 == 200
    });
    alice.bare(403, "GET /topics/t/keys/k1");
    let explain =
        "/acls/explain?principal=alice&operation=read&resource_type=topic&resource_name=t";
    assert_eq!(admin.get(explain)["reason"], "no_acl");
    admin.expect(200, "POST /acls", &json!({"acls": [allow("read", "t")]}));
    assert_eq!(admin.get(explain)["acl"]["operation"], "read");
    eventually("all nodes let her read", || {
        alice.call("GET /topics/t/keys/k1", &Value::Null).0 == 200
    });
    assert_eq!(
        admin.get(&explain.replace("alice", "User:admin"))["reason"],
        "super_user"
    );
    admin.bare(400, "DELETE /acls");
    for (dry_run, left) in [(true, 2), (false, 1)] {
        admin.bare(
            200,
            &format!("DELETE /acls?operation=read&dry_run={dry_run}"),
        );
        assert_eq!(admin.get("/acls?principal=User:alice")["total"], left);
    }
    alice.bare(403, "GET /topics/t/records");
    admin.expect(200, "PUT /log-level", &json!({"level": "info"}));

    // A remembered login ends with its password.
    admin.expect(
        200,
        "PUT /users/alice",
        &json!({"password": "new", "mechanisms": ["SCRAM-SHA-512"]}),
    );
    alice.bare(401, "GET /whoami");
    let alice = http.login("alice", "new");
    assert_eq!(alice.get("/whoami")["user"], "alice");
    admin.bare(200, "DELETE /users/alice");
    alice.bare(401, "GET /whoami");
    check_the_audit_log(&site);
}

fn check_the_audit_log(site: &Site) {
    for expected in [
        "login User:admin HTTP Basic success",
        "change User:admin create_topic secret success",
        "denial User:alice read t",
        "change User:admin alter_service kafka-cluster success",
        "login User:alice HTTP Basic failure",
    ] {
        eventually(expected, || {
            let log = fs::read_to_string(site.path("data-0/audit/audit.log")).unwrap_or_default();
            let mut lines = log
                .split_inclusive('\n')
                .filter(|line| line.ends_with('\n'));
            lines.any(|line| super::audit::summary(line) == expected)
        });
    }
    assert!(!site.logs().contains(PASSWORD));
}

#[test]
fn a_token_or_a_certificate_names_the_caller() {
    let site = Site::with_certificates(PROGRAM);
    let token = super::logins::issuer(&site);
    let settings = "admin.tls_cert_file=@node-localhost.pem admin.tls_key_file=@node-localhost.key \
        admin.tls_client_auth=optional admin.tls_ca_file=@ca.pem \
        security.oauth_jwks_file=@keys.json security.oauth_issuer=i security.oauth_audience=a";
    let broker = site.start(0, settings);
    site.good("security certificate c --dir .");
    let file = |name: &str| site.path(name);
    let http = Http::to("https", &broker).trusting(&file("ca.pem"));
    http.bare(401, "GET /whoami");
    let bearer = |seconds| http.header(&format!("Authorization: Bearer {}", token(seconds)));
    assert_eq!(bearer(600).get("/whoami")["user"], "admin");
    bearer(-600).bare(401, "GET /whoami");
    let certified = http.certified(&file("client-c.pem"), &file("client-c.key"));
    assert_eq!(certified.get("/whoami")["user"], "CN=c");
    // A wrong password is no reason to fall back to the certificate.
    certified.login("c", "wrong").bare(401, "GET /whoami");
}

#[test]
fn a_reader_changes_nothing_and_loses_the_tail_with_the_login() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let http = Http::to("http", &broker);
    let admin = login(&http, "admin");
    let alice = login(&http, "alice");
    admin.expect(200, "PUT /users/alice", &json!({ "password": PASSWORD }));
    for name in ["t", "seen"] {
        admin.expect(201, "POST /topics", &json!({ "name": name }));
    }
    admin.expect(
        200,
        "POST /acls",
        &json!({"acls": [allow("read", "t"), allow("describe", "seen")]}),
    );
    alice.expect(403, "PATCH /topics/t", &json!({"replication_factor": 1}));
    assert_eq!(alice.get("/hanging-transactions")["total"], 0);
    let mut events = Events::open(&alice);
    admin.bare(200, "DELETE /users/alice");
    admin.expect(
        200,
        "POST /topics/t/records",
        &body("POST /topics/t/records"),
    );
    assert_eq!(events.failure(), "unauthenticated");
}

#[test]
fn a_session_acts_as_its_user_until_a_logout_or_a_new_password() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("audit.output=file {SECURED}"));
    let stranger = Http::to("http", &broker);
    let admin = login(&stranger, "admin");
    admin.expect(200, "PUT /users/alice", &json!({ "password": PASSWORD }));
    assert_eq!(stranger.get("/session")["needs_login"], true);
    stranger.bare(401, "POST /session");
    stranger.login("alice", "wrong").bare(401, "POST /session");
    let log_in = || {
        let answer = login(&stranger, "alice")
            .send("POST /session", &Value::Null)
            .unwrap();
        assert_eq!(answer.status(), 200);
        let cookie = answer.headers()["set-cookie"].to_str().unwrap();
        let (cookie, rest) = cookie.split_once(';').unwrap();
        assert!(
            rest.starts_with(" Path=/; HttpOnly; SameSite=Strict"),
            "{rest}"
        );
        stranger.header(&format!("Cookie: {cookie}"))
    };
    let first = log_in();
    let second = log_in();
    assert_eq!(first.get("/session")["needs_login"], false);
    assert_eq!(first.get("/whoami")["user"], "alice");
    first.expect(403, "POST /topics", &json!({"name": "t"}));
    first.bare(401, "POST /session");
    let other_site = first.header("Origin: http://127.0.0.1:1");
    other_site.bare(403, "DELETE /session");
    first.bare(200, "DELETE /session");
    first.bare(401, "GET /whoami");
    assert_eq!(second.get("/whoami")["has_session"], true);
    admin.expect(200, "PUT /users/alice", &json!({"password": "new"}));
    second.bare(401, "GET /whoami");
    assert_eq!(second.get("/session")["has_session"], false);
    eventually("the audit log has her denial", || {
        let events = admin.get("/audit-events?event=denial&search=alice&limit=1");
        column(&events, "principal") == json!(["User:alice"])
    });
}

#[test]
fn decoding_needs_a_right_on_the_subject_and_admins_see_what_has_happened() {
    let site = Site::with_certificates(PROGRAM);
    let settings = format!("audit.output=topic tracing.slow_request_ms=1 {SECURED}");
    let broker = site.start(0, &settings);
    let stranger = Http::to("http", &broker);
    let admin = login(&stranger, "admin");
    let alice = login(&stranger, "alice");
    admin.expect(200, "PUT /users/alice", &json!({ "password": PASSWORD }));
    admin.expect(201, "POST /topics", &json!({"name": "t"}));
    admin.expect(200, "POST /acls", &json!({"acls": [allow("read", "t")]}));
    let register = "POST /registry/subjects/t-value/versions";
    let id = admin
        .outside_the_api()
        .expect(200, register, &json!({"schema": "\"long\""}))["id"]
        .clone();
    let records = json!({"records": [{"value": "7", "value_schema_id": id}]});
    admin.expect(200, "POST /topics/t/records", &records);
    let decoded =
        || alice.get("/topics/t/records?decode=true")["items"][0]["value_decoded"].clone();
    assert_eq!(
        decoded()["error"],
        "schema 1 needs Read on one of its subjects"
    );
    let mut right = allow("read", "t-value");
    right["resource_type"] = json!("subject");
    admin.expect(200, "POST /acls", &json!({ "acls": [right] }));
    assert_eq!(decoded()["json"], "7");
    eventually("the audit topic has the change", || {
        let line = "GET /audit-events?search=create_topic&event=change";
        let (status, events) = admin.call(line, &Value::Null);
        status == 200
            && column(&events, "resource")
                .as_array()
                .unwrap()
                .contains(&json!("t"))
    });
    eventually("a request is slow", || {
        admin.expect(200, "PUT /users/bob", &json!({ "password": PASSWORD }));
        let many = json!({"records": vec![json!({"value": "x".repeat(900)}); 1_000]});
        admin.expect(200, "POST /topics/t/records", &many);
        column(&admin.get("/slow-requests?limit=1"), "node") == json!([0])
    });
}
