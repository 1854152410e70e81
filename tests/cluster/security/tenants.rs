//! Tenants: their lives, their logins, and the names that are their own.

mod backup;
mod mirrors;
mod names;
mod services;
pub(super) mod walk;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use streambus_proto::acl::AclFilter;
use streambus_proto::ids::Offset;
use streambus_proto::messages::MetadataRequest;

use super::*;
use crate::api::{Http, column};
use crate::cli::client;
use crate::wire::PATIENCE;

/// An open node. The listener `core` is bound to the tenant `a`, and `node` is the operator's.
const BOUND: &str = "listeners.core.tenant=a";

fn login(broker: &Broker, user: &str) -> Http {
    Http::to("http", broker).login(user, PASSWORD)
}

/// Creates a tenant with the admin `boss`. Returns the admin's client.
pub(super) fn tenant(site: &Site, broker: &Broker, id: &str) -> Client {
    let operator = login(broker, "admin");
    let new = json!({"id": id, "admins": ["boss"]});
    operator.expect(201, "POST /tenants", &new);
    let password = json!({ "password": PASSWORD });
    operator.expect(200, &format!("PUT /users/{id}%2Fboss"), &password);
    site.client(broker, &format!("{id}/boss"))
}

fn commit(client: &mut Client, group: &str, topic: &str, offset: i64) {
    let offsets = BTreeMap::from([(TopicPartition::new(topic, 0), Offset(offset))]);
    client.set_committed_offsets(group, &offsets).unwrap();
}

fn groups(client: &mut Client) -> Vec<String> {
    let mut all = None;
    eventually("the groups are loaded", || {
        all = client
            .gather_groups()
            .ok()
            .and_then(|groups| groups.whole().ok());
        all.is_some()
    });
    let mut ids: Vec<_> = all.into_iter().flatten().map(|it| it.id).collect();
    ids.sort();
    ids
}

/// Whether the broker answers a request on this connection.
pub(super) fn is_served(wire: &mut Wire) -> bool {
    wire.send(&MetadataRequest::default(), 9).is_ok() && wire.receive().is_some()
}

#[test]
fn two_tenants_both_have_orders() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, BOUND);
    assert!(!is_served(&mut Wire::connect(broker.core)), "no tenant yet");
    let http = Http::to("http", &broker);
    let new =
        json!({"id": "a", "name": "A", "quotas": {"bytes_per_second": 1_000_000, "topics": 2}});
    let created = http.expect(201, "POST /tenants", &new);
    assert_eq!(created["quotas"]["groups"], -1);
    let mut a = client(broker.core);
    let mut default = client(broker.node);
    for (client, value, offset) in [(&mut a, b"a", 1), (&mut default, b"d", 0)] {
        client.create_topic("orders", 1, 1).unwrap();
        produce(client, "orders", value).unwrap();
        commit(client, "g", "orders", offset);
    }
    drop((a, default));
    broker.stop();

    let broker = site.start(0, BOUND);
    let mut a = client(broker.core);
    let mut default = client(broker.node);
    assert_eq!(topics(&mut a), ["orders"]);
    assert_eq!(topics(&mut default), ["__consumer_offsets", "orders"]);
    for (client, value, offset) in [(&mut a, b"a", 1), (&mut default, b"d", 0)] {
        assert_eq!(consume(client, "orders"), [value]);
        assert_eq!(groups(client), ["g"]);
        let committed = client.committed_offsets("g").unwrap();
        assert_eq!(
            committed.into_values().collect::<Vec<_>>(),
            [Offset(offset)]
        );
    }
    let all = site.good(&format!("topic list --all-tenants -b {}", broker.node));
    assert!(all.out.contains("a/orders"), "{all:?}");
    // Only an operator gets what that flag asks for.
    let own = site.good(&format!("topic list --all-tenants -b {}", broker.core));
    assert_eq!(own.out.lines().count(), 2, "{own:?}");
    assert!(!own.out.contains('/'), "{own:?}");
}

#[test]
fn a_suspended_tenant_keeps_its_data_and_a_deleted_one_leaves_none() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, BOUND);
    let http = Http::to("http", &broker);
    let cli = |line: &str| site.run(&format!("tenant {line} -b {}", broker.node));
    let created = cli("create a --name A --stored-bytes 1GiB --retention-ms 30d --metadata k=v");
    assert_eq!(created.code, Some(0), "{created:?}");
    assert_eq!(cli("update a --topics 5 --stored-bytes -1").code, Some(0));
    let shown: Value = cli("get a --format json").out.parse().unwrap();
    assert_eq!(shown, http.get("/tenants/a"));
    assert_eq!(shown["metadata"], json!({"k": "v"}));
    let limits = ["topics", "stored_bytes", "retention_ms"].map(|it| &shown["quotas"][it]);
    assert_eq!(limits, [5, -1, 2_592_000_000_i64]);
    for (status, line, body) in [
        (409, "POST /tenants", json!({"id": "a"})),
        (400, "POST /tenants", json!({"id": "a/b"})),
        (400, "POST /tenants", json!({"name": "B"})),
        (200, "POST /tenants?dry_run=true", json!({"id": "b"})),
        (404, "PUT /tenants/b", json!({})),
        (400, "PUT /tenants/a", json!({"quotas": {"topics": -2}})),
        (400, "PUT /tenants/a", json!({"quotas": {"topic": 2}})),
        (404, "DELETE /tenants/b", Value::Null),
    ] {
        http.expect(status, line, &body);
    }
    let mut wire = Wire::connect(broker.core);
    assert!(is_served(&mut wire));
    let refused = http.bare(409, "DELETE /tenants/a").to_string();
    assert!(refused.contains("1 connection"), "{refused}");
    let mut a = client(broker.core);
    a.create_topic("t", 1, 1).unwrap();
    produce(&mut a, "t", b"kept").unwrap();
    commit(&mut a, "g", "t", 1);
    a.set_password("u", PASSWORD, &Hash::ALL, 4_096).unwrap();

    assert_eq!(cli("suspend a").code, Some(0));
    assert_eq!(wire.receive(), None, "an idle connection is closed");
    assert!(!is_served(&mut Wire::connect(broker.core)));
    login(&broker, "a/u").bare(403, "GET /topics");
    assert!(cli("delete a").errors.contains("1 topic"));
    assert_eq!(cli("activate a").code, Some(0));
    assert_eq!(consume(&mut client(broker.core), "t"), [b"kept"]);

    let mut wire = Wire::connect(broker.core);
    assert!(is_served(&mut wire));
    http.bare(200, "DELETE /tenants/a?force=true");
    assert!(!is_served(&mut wire));
    assert_eq!(column(&http.get("/tenants"), "id"), json!([]));
    // The next tenant with this id inherits nothing.
    http.expect(201, "POST /tenants", &json!({"id": "a"}));
    let mut a = client(broker.core);
    assert!(topics(&mut a).is_empty() && groups(&mut a).is_empty());
    assert_eq!(a.describe_users().unwrap().len(), 0);
    drop(a);
    eventually("an unused tenant is deleted", || {
        cli("delete a").code == Some(0)
    });
}

#[test]
fn an_admin_manages_the_users_and_acls_of_the_tenant_alone() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} audit.output=file"));
    let mut operator = site.admin(&broker, &["alice"]);
    let [mut a, mut b] = ["a", "b"].map(|id| tenant(&site, &broker, id));
    for client in [&mut operator, &mut a, &mut b] {
        client.create_topic("t", 1, 1).unwrap();
    }
    // `admin` is also the name of the cluster's super user.
    for user in ["alice", "admin"] {
        a.set_password(user, PASSWORD, &Hash::ALL, 4_096).unwrap();
        b.set_password(user, PASSWORD, &Hash::ALL, 4_096).unwrap();
    }
    let everybody = [acl("allow * all topic *")];
    a.create_acls(&everybody).unwrap();
    let sees = |user| topics(&mut site.client(&broker, user)).len();
    let users = ["a/alice", "alice", "b/alice", "b/admin"];
    assert_eq!(users.map(sees), [1, 0, 0, 0]);
    operator.create_acls(&everybody).unwrap();
    assert_eq!(b.delete_acls(&[AclFilter::default()]).unwrap(), []);
    assert_eq!(a.delete_acls(&[AclFilter::default()]).unwrap(), everybody);
    assert_eq!(users.map(sees), [0, 1, 0, 0]);
    let names = |client: &mut Client| {
        let users = client.describe_users().unwrap().into_iter();
        users.map(|user| user.name).collect::<Vec<_>>()
    };
    assert_eq!(names(&mut a), ["admin", "alice", "boss"]);
    assert_eq!(names(&mut operator), ["admin", "alice"]);
    // A right on the cluster is one on the tenant.
    let mut alice = site.client(&broker, "a/alice");
    assert!(alice.describe_users().is_err());
    a.create_acls(&[acl("allow alice all cluster kafka-cluster")])
        .unwrap();
    assert_eq!(names(&mut alice).len(), 3);
    assert!(alice.describe_quorum().is_err());

    eventually("the audit log names the tenants", || {
        let log = fs::read_to_string(site.path("data-0/audit/audit.log")).unwrap_or_default();
        let events = log.lines().filter_map(|line| line.parse::<Value>().ok());
        let said = |it: Value| format!("{} {} {}", it["action"], it["resource"], it["tenant"]);
        let said: Vec<_> = events.map(said).collect();
        [r#""create_tenant" "b" null"#, r#""create_topic" "t" "a""#]
            .iter()
            .all(|wanted| said.iter().any(|one| one == wanted))
    });
}

#[test]
fn a_bound_listener_takes_only_the_logins_of_its_tenant() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} listeners.node.tenant=a"));
    let [mut a, _] = ["a", "b"].map(|id| tenant(&site, &broker, id));
    site.admin(&broker, &["alice"]);
    let enters = |user| Wire::connect(broker.node).log_in(user, PASSWORD).0 == 0;
    let users = ["boss", "a/boss", "b/boss", "alice", "admin"];
    assert_eq!(users.map(enters), [true, true, false, false, false]);
    // A later login of a connection cannot choose another tenant.
    let mut wire = wire_of(&broker, "boss");
    assert_eq!(wire.log_in("a/boss", PASSWORD).0, 0);
    assert_ne!(wire.log_in("b/boss", PASSWORD).0, 0);
    let mut wire = wire_of(&broker, "boss");
    a.delete_credentials("boss", &Hash::ALL).ok();
    assert_eq!(wire.receive(), None, "its user is gone");
}

#[test]
fn the_token_of_a_deleted_tenant_logs_nobody_in() {
    let site = Site::with_certificates(PROGRAM);
    let token = super::logins::issuer_for(&site, "a/app");
    let oauth = "listeners.node.sasl=OAUTHBEARER security.oauth_jwks_file=@keys.json \
        security.oauth_issuer=i security.oauth_audience=a admin.anonymous=change";
    let broker = site.start(0, oauth);
    let operator = Http::to("http", &broker);
    let app = || operator.header(&format!("Authorization: Bearer {}", token(600)));
    operator.expect(201, "POST /tenants", &json!({"id": "a"}));
    let who = app().get("/whoami");
    assert_eq!([&who["tenant"], &who["user"]], ["a", "app"]);
    operator.bare(200, "DELETE /tenants/a");
    app().bare(401, "GET /whoami");
}

#[test]
fn operators_see_and_move_the_partitions_of_tenants_on_all_nodes() {
    let site = Site::with_certificates(PROGRAM);
    let settings = "node.cores=1 cluster.session_timeout_ms=10000 listeners.node.tenant=a";
    let nodes = site.cluster(settings);
    let http = Http::to("http", &nodes[0]);
    let health = || http.call("GET /cluster/health", &Value::Null).1;
    eventually("all nodes run", || health()["healthy"] == true);
    http.expect(201, "POST /tenants", &json!({"id": "a"}));
    let password = json!({ "password": PASSWORD });
    http.expect(200, "PUT /users/a%2Fu", &password);
    let mut far = Wire::connect(nodes[2].node);
    eventually("another node serves the tenant", || {
        far = Wire::connect(nodes[2].node);
        is_served(&mut far)
    });
    let refused = http.bare(409, "DELETE /tenants/a").to_string();
    assert!(refused.contains("connection"), "{refused}");

    // The call keeps its tenant on its way to the other nodes, although the cluster has no logins.
    let user = login(&nodes[0], "a/u");
    let new = json!({"name": "t", "partitions": 3, "replication_factor": 1});
    http.expect(201, "POST /topics", &new);
    user.expect(201, "POST /topics", &new);
    let records = (0..3).map(|at| json!({"value": "v", "partition": at}));
    let records = json!({"records": records.collect::<Value>()});
    user.expect(200, "POST /topics/t/records", &records);
    let count = |http: &Http| http.call("GET /topics/t", &Value::Null).1["records"].take();
    eventually("the records are the tenant's", || {
        count(&user) == 3 && count(&http) == 0
    });

    assert_eq!(user.get("/topics/t/partitions")["total"], 3);
    assert_eq!(health()["partitions"], 6);
    let safety = http.get("/nodes/2/restart-safety").to_string();
    assert!(safety.contains("a/t"), "{safety}");
    site.good(&format!("cluster decommission 2 -b {}", nodes[0].core));
    eventually("the node is empty", || {
        http.get("/nodes/2")["replicas"] == 0
    });
    eventually("the records have moved", || count(&user) == 3);
}
