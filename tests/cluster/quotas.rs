//! Quotas as an operator and a tenant meet them. The simulator tests the rates.

use std::net::SocketAddr;

use serde_json::{Value, json};
use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::security::{Hash, Login, Security};
use streambus_harness::site::Site;
use streambus_proto::messages::MetadataRequest;

use crate::PROGRAM;
use crate::api::Http;
use crate::cli::{good, run};
use crate::process::{Broker, eventually};
use crate::wire::Wire;

/// A broker whose listener of cores belongs to the tenant `a`, which has these quotas.
fn with_tenant(site: &Site, quotas: &Value) -> (Broker, Http) {
    let broker = site.start(0, "listeners.core.tenant=a");
    let http = Http::to("http", &broker);
    let tenant = json!({"id": "a", "name": "A", "quotas": quotas});
    http.expect(201, "POST /tenants", &tenant);
    (broker, http)
}

fn done(broker: SocketAddr, line: &str) -> String {
    good(broker, &line.split(' ').collect::<Vec<_>>(), b"").out
}

#[track_caller]
fn assert_refused(broker: SocketAddr, line: &str, input: &[u8], words: &str) {
    let ran = run(broker, &line.split(' ').collect::<Vec<_>>(), input);
    assert!(ran.code != Some(0) && ran.errors.contains(words), "{ran:?}");
}

#[test]
fn topics_partitions_and_retention_are_refused_at_their_limits() {
    let site = Site::new(PROGRAM);
    let quotas = json!({"topics": 2, "partitions": 5, "retention_ms": 60_000});
    let (broker, http) = with_tenant(&site, &quotas);
    let refused = |line, words| assert_refused(broker.core, line, b"", words);
    done(broker.core, "topic create one -p 3");
    let partitions = "quota partitions of tenant a has a limit of 5, and 3 are in use";
    refused("topic create two -p 3", partitions);
    refused("topic alter one --partitions 6", partitions);
    let retention = "quota retention_ms of tenant a has a limit of 60000";
    refused("topic create two -p 1 -c retention.ms=60001", retention);
    refused("topic alter one --set retention.ms=-1", retention);
    done(
        broker.core,
        "topic create two -p 1 -c cleanup.policy=compact",
    );
    let topics = "quota topics of tenant a has a limit of 2, and 2 are in use";
    refused("topic create three -p 1", topics);
    let longest = || http.get("/tenants/a/stats")["quotas"]["retention_ms"]["used"].clone();
    assert_eq!(longest(), 60_000, "in place of the default");
    done(
        broker.node,
        "tenant update a --retention-ms=1000 --topics=1",
    );
    done(broker.core, "topic alter one --set max.message.bytes=2000");
    assert_eq!(longest(), 60_000, "a lowered quota removes nothing");
    done(broker.core, "topic delete two --yes");
    done(broker.node, "topic create of-the-default-tenant -p 9");
}

#[test]
fn the_sink_of_a_query_keeps_its_rows_within_the_quota() {
    let site = Site::new(PROGRAM);
    let (broker, _) = with_tenant(&site, &json!({"retention_ms": 2_592_000_000_u64}));
    done(
        broker.core,
        "topic create prices -p 1 -c cleanup.policy=compact",
    );
    let sql = "INSERT INTO log SELECT k AS _key, v FROM prices";
    good(broker.core, &["query", "create", "q", "--sql", sql], b"");
    assert!(done(broker.core, "topic describe log --format=json").contains("2592000000"));
    done(broker.core, "query pause q");
}

#[test]
fn a_tenant_has_stats_and_metrics() {
    let site = Site::new(PROGRAM);
    let (broker, http) = with_tenant(&site, &json!({"topics": 4, "stored_bytes": 1_000}));
    done(broker.core, "topic create t -p 1");
    good(broker.core, &["topic", "produce", "t"], &[b'x'; 2_000]);
    let stored = || http.get("/tenants/a/stats")["quotas"]["stored_bytes"].clone();
    eventually("it is full", || stored()["share"].as_f64() > Some(2.0));
    let full = "quota stored_bytes of tenant a has a limit of 1000";
    eventually("a write is refused", || {
        let ran = run(broker.core, &["topic", "produce", "t"], b"more");
        ran.code == Some(1) && ran.errors.contains(full)
    });
    assert!(done(broker.core, "topic consume t").starts_with("xxx"));
    let stats: Value =
        serde_json::from_str(&done(broker.node, "tenant stats a --format=json")).unwrap();
    assert_eq!(stats["quotas"].as_object().unwrap().len(), 11);
    let topics = json!({"limit": 4, "used": 1, "share": 0.25});
    assert_eq!(stats["quotas"]["topics"], topics);
    assert_eq!(http.get("/tenants/a/stats")["quotas"]["topics"], topics);
    assert_eq!(stats["quotas"]["groups"]["share"], Value::Null);
    assert!(done(broker.node, "tenant stats a").contains("25 %"));
    http.bare(404, "GET /tenants/b/stats");
    assert_refused(broker.core, "tenant stats a", b"", "AUTHORIZATION_FAILED");
    eventually("the metrics show it", || {
        let line = "streambus_tenant_quota_limit{tenant=\"a\",quota=\"topics\"} 4\n";
        streambus_harness::metrics::scrape(broker.admin).contains(line)
    });
}

#[test]
fn a_new_tenant_does_not_inherit_the_counters_of_its_id() {
    let site = Site::new(PROGRAM);
    let (broker, http) = with_tenant(&site, &json!({"connections": 1}));
    let served = || {
        let mut wire = Wire::connect(broker.core);
        wire.ask(&MetadataRequest::default(), 12, |_| ());
        wire
    };
    let stats = || http.get("/tenants/a/stats");
    let _first = served();
    assert_eq!(Wire::connect(broker.core).receive(), None);
    eventually("the refusal is counted", || stats()["refusals"] == 1);
    http.bare(200, "DELETE /tenants/a?force=true");
    http.expect(201, "POST /tenants", &json!({"id": "a"}));
    // An open connection keeps the ledger from expiring.
    let _second = served();
    eventually("it begins at zero", || stats()["refusals"] == 0);
}

#[test]
fn an_admin_is_named_as_within_its_tenant() {
    let site = Site::new(PROGRAM);
    let (broker, _) = with_tenant(&site, &json!({}));
    for line in [
        "tenant update a --admin=a/boss",
        "tenant update a --admin=User:boss",
        "tenant create b --admin=User:b/boss",
    ] {
        assert_refused(broker.node, line, b"", "write \"boss\"");
    }
    done(broker.node, "tenant update a --admin=boss --admin=host/app");
}

#[test]
fn client_quotas_are_set_listed_and_deleted_and_survive_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    for line in [
        "quota set --user alice --producer-byte-rate 1000 --request-percentage 0.5",
        "quota set --user alice --producer-byte-rate -1 --consumer-byte-rate 2000",
        "quota set --default-user --client-id app --controller-mutation-rate 3",
    ] {
        done(broker.core, line);
    }
    for (line, words) in [
        ("quota set --user alice", "--producer-byte-rate"),
        ("quota set --producer-byte-rate 1", "give --user"),
        ("quota set --user a --producer-byte-rate 0", "above 0"),
        ("quota set --user a --producer-byte-rate 1.5", "fractional"),
        ("quota delete --client-id app", "no such quotas"),
    ] {
        assert_refused(broker.core, line, b"", words);
    }
    broker.stop();
    let broker = Broker::start(home.path(), &[]);
    let listed =
        || serde_json::from_str::<Value>(&done(broker.core, "quota list --format=json")).unwrap();
    let of_app = json!({
        "entity": {"client-id": "app", "user": null},
        "quotas": {"controller_mutation_rate": 3.0},
    });
    let of_alice = json!({
        "entity": {"user": "alice"},
        "quotas": {"consumer_byte_rate": 2000.0, "request_percentage": 0.5},
    });
    assert_eq!(listed(), json!([of_app, of_alice]));
    done(broker.core, "quota delete --user alice");
    assert_eq!(listed(), json!([of_app]));
}

#[test]
fn the_time_of_requests_is_paid_by_pauses() {
    // The quota saves up half a microsecond, which no request can keep to.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    done(
        broker.core,
        "quota set --client-id test --request-percentage 0.0001",
    );
    let mut wire = Wire::connect(broker.core);
    let request = MetadataRequest::default();
    wire.ask(&request, 12, |_| ());
    assert!(wire.ask(&request, 12, |answer| answer.throttle_time_ms) > 0);
    done(broker.core, "quota delete --client-id test");
    assert_eq!(wire.ask(&request, 12, |answer| answer.throttle_time_ms), 0);
}

#[test]
fn a_login_above_the_quota_of_connections_gets_the_reason() {
    let home = tempfile::tempdir().unwrap();
    let sasl = ("STREAMBUS_LISTENERS__CORE__SASL", "SCRAM-SHA-256");
    let broker = Broker::start(home.path(), &[sasl]);
    done(broker.node, "tenant create a --connections=1");
    good(
        broker.node,
        &["user", "create", "a/alice"],
        b"a good password",
    );
    let connect = || {
        let login = Login::scram(Hash::Sha256, "a/alice", "a good password");
        let security = Security::default().with_login(login);
        Client::connect_securely(&broker.core.to_string(), ClientConfig::default(), security)
    };
    let first = connect().unwrap();
    let refusal = connect().unwrap_err().to_string();
    let words = "quota connections of tenant a has a limit of 1, and 1 are in use";
    assert!(refusal.contains(words), "{refusal}");
    drop(first);
    eventually("its place is free", || connect().is_ok());
}
