//! Logins, ACLs and audit events of the schema registry.

use serde_json::{Value, json};
use streambus_proto::messages::DescribeAclsRequest;

use super::*;
use crate::registry::{exchange, schema};

/// Sends a request as a user. Returns the answer, or its error code.
fn ask(broker: &Broker, user: &str, line: &str, body: &Value) -> Value {
    // The users with their password, in base64.
    let login = match user {
        "admin" => "Authorization: Basic YWRtaW46aHVzaC1odXNo\r\n",
        "alice" => "Authorization: Basic YWxpY2U6aHVzaC1odXNo\r\n",
        _ => "",
    };
    let (status, mut answer) = exchange(
        broker.admin,
        &line.replacen(" /", " /registry/", 1),
        login,
        body,
    )
    .unwrap();
    if status == 200 {
        answer
    } else {
        answer["error_code"].take()
    }
}

#[test]
#[allow(
    clippy::too_many_lines,
    reason = "one user's rights, from their grant to the log"
)]
fn subjects_have_acls_and_audit_events() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} audit.output=file"));
    let mut admin = site.admin(&broker, &["alice"]);
    let profile = |user: &str| {
        let bootstrap = broker.node;
        let admin = broker.admin;
        let text = format!(
            "bootstrap='{bootstrap}'\nregistry='{admin}/registry'\nuser='{user}'\npassword='{PASSWORD}'"
        );
        fs::write(site.path(&format!("{user}.toml")), text).unwrap();
        format!("--profile {user}.toml")
    };
    site.good(&format!(
        "acl create --user alice --producer --subject mine- --prefix {}",
        profile("admin")
    ));
    let none = Value::Null;
    assert_eq!(
        ask(
            &broker,
            "admin",
            "POST /subjects/secret/versions",
            &schema("s")
        )["id"],
        1
    );
    assert_eq!(
        ask(
            &broker,
            "alice",
            "POST /subjects/mine-a/versions",
            &schema("a")
        )["id"],
        2
    );
    ask(
        &broker,
        "admin",
        "PUT /config/mine-alias",
        &json!({"alias": "secret"}),
    );
    let prying = json!({"schema": "\"R\"", "references": [{"name": "R", "subject": "secret", "version": 1}]});
    assert_eq!(ask(&broker, "", "GET /schemas/ids/2", &none), 40101);
    for (line, body) in [
        ("GET /schemas/ids/1", &none),
        ("GET /subjects/secret/versions/1", &none),
        ("GET /subjects/absent/versions", &none),
        ("GET /subjects/mine-alias/versions/1", &none),
        ("POST /subjects/mine-b/versions", &prying),
        ("POST /subjects/secret/versions", &schema("b")),
        ("POST /schemas/ids/1/validate", &json!({"message": {}})),
        ("DELETE /subjects/mine-a", &none),
        ("PUT /config/mine-a", &json!({"compatibility": "NONE"})),
        ("PUT /mode", &json!({"mode": "READONLY"})),
    ] {
        assert_eq!(ask(&broker, "alice", line, body), 40301, "{line}");
    }
    // One subject that she may read is enough for an id, and lists show only her own.
    assert_eq!(
        ask(
            &broker,
            "admin",
            "POST /subjects/hidden/versions",
            &schema("a")
        )["id"],
        2
    );
    for line in ["GET /schemas/ids/2/subjects", "GET /subjects"] {
        assert_eq!(
            ask(&broker, "alice", line, &none),
            json!(["mine-a"]),
            "{line}"
        );
    }
    let listed = site.good(&format!("schema list {}", profile("alice"))).out;
    assert!(
        listed.contains("mine-a") && listed.lines().count() == 2,
        "{listed}"
    );

    // Kafka's tools ask for any type, and must not get one that they do not know.
    let any = DescribeAclsRequest {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
    };
    let reply = admin.call(None, &any).unwrap();
    assert_eq!(
        reply
            .read()
            .map(|it| (it.error_code, it.resources.len()))
            .unwrap(),
        (0, 0)
    );
    site.good(&format!(
        "acl explain --user alice --consumer --subject mine-a {}",
        profile("admin")
    ));
    let deleted = site.good(&format!("acl delete --user alice {}", profile("admin")));
    assert!(deleted.errors.contains("deleted 2 ACLs"), "{deleted:?}");
    assert_eq!(ask(&broker, "alice", "GET /schemas/ids/2", &none), 40301);

    for wanted in [
        json!({"event": "denial", "operation": "read", "resource_type": "subject", "resource": "secret"}),
        json!({"event": "denial", "operation": "alter-configs", "resource_type": "cluster"}),
        json!({"event": "change", "action": "register_schema", "resource": "mine-a", "result": "success",
               "details": {"id": 2, "version": 1}, "address": "127.0.0.1"}),
    ] {
        eventually(&wanted.to_string(), || {
            let log = fs::read_to_string(site.path("data-0/audit/audit.log")).unwrap_or_default();
            log.lines()
                .filter_map(|line| line.parse::<Value>().ok())
                .any(|event| {
                    let mut members = wanted.as_object().unwrap().iter();
                    event["principal"] == "User:alice"
                        && members.all(|(name, value)| event[name] == *value)
                })
        });
    }
}

#[test]
fn each_node_of_a_secured_cluster_changes_the_registry() {
    // Proves that the service reaches the leader of its topic without a login at a listener.
    let site = Site::with_certificates(PROGRAM);
    let nodes = site.cluster(&format!("node.cores=1 {SECURED} {NODE_TLS}"));
    for (id, node) in (1..).zip(&nodes) {
        let attempt = |_| {
            ask(
                node,
                "admin",
                "POST /subjects/a/versions",
                &schema(&format!("f{id}")),
            )
        };
        let answer = (0..4).map(attempt).find(|answer| *answer != 50002);
        assert_eq!(answer.unwrap()["id"], id);
    }
}
