//! The command line and the REST API as faces of the same operations.

use std::time::Duration;

use serde_json::{Value, json};
use streambus_client::mirror::MirrorChange;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::bed::{Bed, User};

use crate::PROGRAM;
use crate::process::eventually;

/// Enough for each node to coordinate some.
const GROUPS: usize = 12;

#[test]
#[ignore = "slow"]
fn both_faces_agree_and_say_what_they_lack() {
    let settings = "groups.offsets_topic_replication_factor=1 limits.partitions_max=500";
    let bed = Bed::start(PROGRAM, settings);
    bed.admin().good("topic create single -p 3 -r 1");
    bed.admin().feed("topic produce single", "a\nb\nc");
    bed.tenant()
        .good("topic create own -p 1 -r 3 -s min.insync.replicas=2");
    each_face_has_its_own_words(&bed);
    a_refused_part_changes_no_other(&bed);
    a_tenant_learns_only_its_own_limits(&bed);
    client_quotas_are_the_same(&bed);
    unfreezing_makes_a_topic_writable(&bed);
    restart_safety_needs_sight_of_all(&bed);
    a_hidden_transaction_does_not_hang(&bed);
    an_absent_node_leaves_named_gaps(&bed);
    let carl = bed.add_user("carl");
    bed.admin()
        .good("acl create --user carl --cluster --group g0 --operation all");
    await_everywhere(&bed, &carl, "group describe g0");
    hidden_groups_are_named(&carl);
    hidden_topics_are_not_taken_for_absent(&carl);
}

/// Runs a command that must fail with these words. Returns its output.
#[track_caller]
fn refused(user: &User<'_>, line: &str, words: &str) -> String {
    let ran = user.run(line);
    assert!(
        ran.code == Some(1) && ran.errors.contains(words),
        "{line}: {:?} {}",
        ran.code,
        ran.errors
    );
    ran.out
}

/// Waits until each node lets the user do a command.
fn await_everywhere(bed: &Bed, user: &User<'_>, line: &str) {
    for node in bed.nodes() {
        eventually(line, || user.on(node).run(line).code == Some(0));
    }
}

fn each_face_has_its_own_words(bed: &Bed) {
    let admin = bed.admin();
    let http = bed.admin().http();
    let check = |(command, flags), (status, route, body): (u16, &str, Value), fields: &str| {
        refused(&admin, command, flags);
        let message = http.expect(status, route, &body)["error"]["message"].to_string();
        assert!(
            message.contains(fields) && !message.contains("`streambus") && !message.contains("--"),
            "{message}"
        );
    };
    check(
        (
            "topic alter single -r 4",
            "--replication-factor 4 is refused",
        ),
        (
            409,
            "PATCH /topics/single",
            json!({"replication_factor": 4}),
        ),
        "replication_factor 4 is refused",
    );
    check(
        ("cluster decommission 1", " --replication-factor`"),
        (409, "PUT /nodes/1/decommission", Value::Null),
        "PATCH /api/v1/topics/",
    );
    check(
        ("group describe no", "group list` shows"),
        (404, "GET /groups/no", Value::Null),
        "GET /api/v1/groups lists",
    );
    let moves = json!({"moves": [{"topic": "single", "partition": 0, "to": [0, 0]}]});
    check(
        ("partition move single 0 --to 0,0", "--to 0,0 is refused"),
        (400, "POST /reassignments", moves),
        "`to` 0,0 is refused",
    );
}

fn a_refused_part_changes_no_other(bed: &Bed) {
    refused(
        &bed.admin(),
        "topic alter single -p 2 -s retention.ms=1",
        "INVALID_PARTITIONS",
    );
    assert_eq!(
        bed.admin().http().get("/topics/single")["settings"]["retention.ms"],
        Value::Null
    );
}

/// Two of the nodes get the refusals from another one.
fn a_tenant_learns_only_its_own_limits(bed: &Bed) {
    let unlimited = bed.add_tenant("lab", "--partitions=-1");
    for node in bed.nodes() {
        let create = |user: &User<'_>, topic| {
            user.on(node)
                .http()
                .expect(409, "POST /topics", &topic)
                .to_string()
        };
        let own = create(
            &bed.tenant(),
            json!({"name": "t", "settings": {"retention.ms": "900d"}}),
        );
        assert!(own.contains("the quota retention_ms"), "{own}");
        let shared = create(&unlimited, json!({"name": "t", "partitions": 499}));
        assert!(
            shared.contains("no room") && !shared.contains("500"),
            "{shared}"
        );
    }
}

fn client_quotas_are_the_same(bed: &Bed) {
    let admin = bed.admin();
    let http = bed.admin().http();
    let route = "/client-quotas?user=shop/till&default_client_id=true";
    let patch = |status, more: &str, quotas: Value| {
        http.expect(
            status,
            &format!("PATCH {route}{more}"),
            &json!({ "quotas": quotas }),
        );
    };
    patch(200, "&dry_run=true", json!({"request_percentage": 5}));
    patch(
        200,
        "",
        json!({"producer_byte_rate": 1e6, "consumer_byte_rate": 2e6}),
    );
    patch(200, "", json!({"consumer_byte_rate": null}));
    for wrong in [
        json!({}),
        json!({"rate": 1}),
        json!({"producer_byte_rate": 0}),
    ] {
        patch(400, "", wrong);
    }
    patch(400, "&default_user=true", json!({"request_percentage": 5}));
    http.bare(400, "DELETE /client-quotas");
    http.bare(200, &format!("DELETE {route}&dry_run=true"));
    let entity = json!({"user": "shop/till", "client-id": null});
    let expected = json!([{"entity": entity, "quotas": {"producer_byte_rate": 1e6}}]);
    assert_eq!(http.get("/client-quotas")["items"], expected);
    eventually("the command lists them", || {
        admin.json("quota list") == expected
    });
    admin.good("quota set --client-id a --request-percentage 50");
    http.until("/client-quotas", "/total", &json!(2));
    let first = http.get("/client-quotas?limit=1");
    let cursor = first["next_cursor"].as_str().unwrap();
    assert_eq!(
        http.get(&format!("/client-quotas?cursor={cursor}"))["items"],
        expected
    );
    bed.tenant().http().bare(403, "GET /client-quotas");
    http.bare(200, &format!("DELETE {route}"));
    http.bare(404, &format!("DELETE {route}"));
}

fn unfreezing_makes_a_topic_writable(bed: &Bed) {
    let admin = bed.admin();
    let http = bed.admin().http();
    admin.good("topic create frozen -p 1");
    let freeze = MirrorChange::Freeze("a promotion".to_owned());
    admin
        .client()
        .alter_mirror("frozen", &freeze, false)
        .unwrap();
    let all = json!({"topics": ".*"});
    bed.tenant().http().expect(403, "POST /unfreeze", &all);
    http.expect(400, "POST /unfreeze", &json!({"topics": "("}));
    for (query, topics) in [
        ("?dry_run=true", json!(["frozen"])),
        ("", json!(["frozen"])),
        ("", json!([])),
    ] {
        assert_eq!(
            http.expect(200, &format!("POST /unfreeze{query}"), &all)["topics"],
            topics
        );
    }
    let record = json!({"records": [{"value": "v"}]});
    eventually("it takes a record", || {
        http.call("POST /topics/frozen/records", &record).0 == 200
    });
}

fn restart_safety_needs_sight_of_all(bed: &Bed) {
    const ASK: &str = "node restart-safety 1";
    const BLIND: &str = "may not describe every topic";
    let admin = bed.admin();
    let olga = bed.add_user("olga");
    bed.await_health();
    let verdict = admin.json(ASK);
    assert_eq!(verdict, admin.http().get("/nodes/1/restart-safety"));
    assert_eq!(verdict["warnings"][0]["code"], "single_replica");
    refused(&admin, "node restart-safety 9", "there is no node 9");
    refused(&bed.tenant(), ASK, "CLUSTER_AUTHORIZATION_FAILED");
    admin.good("acl create --user olga --cluster --operation describe,describe-configs");
    await_everywhere(bed, &olga, "node list");
    refused(&olga, ASK, BLIND);
    assert!(
        olga.run("cluster health")
            .errors
            .contains("leaves out topics")
    );
    assert_eq!(admin.run("cluster health").errors, "");
    admin.good("acl create --user olga --topic * --operation describe,describe-configs");
    await_everywhere(bed, &olga, "topic describe single");
    // The topics of tenants are still hidden.
    refused(&olga, ASK, BLIND);
    admin.good("acl create --user olga --cluster --operation alter");
    await_everywhere(bed, &olga, ASK);
    admin.good("acl create --user olga --deny --topic sin --prefix --operation describe");
    eventually("a denial hides a topic", || {
        olga.run(ASK).errors.contains(BLIND)
    });
}

fn a_hidden_transaction_does_not_hang(bed: &Bed) {
    let admin = bed.admin();
    let hank = bed.add_user("hank");
    admin.good("acl create --user hank --cluster --topic frozen --operation all");
    await_everywhere(bed, &hank, "topic describe frozen");
    let mut client = admin.client();
    let mut producer = client
        .transactional_producer("live", Duration::from_mins(5), ProducerConfig::default())
        .unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("frozen", 0), None, b"v")
        .unwrap();
    producer.flush().unwrap();
    assert_eq!(
        hank.http().get("/hanging-transactions?older_than_ms=0")["total"],
        0
    );
    let id = &admin.json("transaction describe live")["producer_id"];
    let abort = format!("transaction abort frozen -p 0 --producer {id}");
    refused(&hank, &abort, "may not describe every transactional");
    producer.commit().unwrap();
}

fn an_absent_node_leaves_named_gaps(bed: &Bed) {
    let admin = bed.admin().on(0);
    let http = bed.admin().on(0).http();
    let seek = json!({"to": "start", "topics": ["single"]});
    for group in 0..GROUPS {
        http.expect(200, &format!("POST /groups/g{group}/seek"), &seek);
    }
    let whole = http.get("/groups");
    assert_eq!(
        (&whole["total"], whole.get("missing")),
        (&json!(GROUPS), None)
    );
    bed.stop(2);
    http.until("/topics/single", "/leaderless", &json!(1));
    http.until("/nodes/2", "/state", &json!("down"));
    let lost = &http.get("/cluster/health")["details"]["leaderless"]["single"][0];
    let names_it = |answer: &Value| {
        let gaps = answer["missing"].as_array().unwrap();
        assert!(
            gaps.iter()
                .any(|gap| gap["parts"] == json!([format!("single-{lost}")])),
            "{answer}"
        );
    };
    let some = http.get("/groups?partial=true");
    assert!(
        some["missing"].to_string().contains("__consumer_offsets-"),
        "{some}"
    );
    let group = some["items"][0]["id"].as_str().unwrap();
    for path in [
        "/topics",
        "/topics/single",
        "/topics/single/partitions",
        &format!("/groups/{group}"),
        &format!("/groups/{group}/offsets"),
    ] {
        names_it(&http.get(path));
    }
    names_it(&admin.json("topic describe single"));
    assert!(
        admin
            .good("topic describe single")
            .out
            .contains("size unknown")
    );
    // Each of these waits ten seconds for the node.
    std::thread::scope(|scope| {
        scope.spawn(|| http.bare(503, "GET /groups"));
        scope.spawn(|| {
            assert!(refused(&admin, "group list", "__consumer_offsets-").contains(group));
        });
        let line = format!("group describe {group} --format=json");
        let described: Value = refused(&admin, &line, "is not whole").parse().unwrap();
        names_it(&described);
        assert_eq!(described["lag"], 2);
    });
    let verdict = refused(&admin, "node restart-safety 1", "");
    assert!(
        verdict.contains("not safe") && verdict.contains("shop/own (0)"),
        "{verdict}"
    );
    refused(&admin, "node restart-safety 2 --caught-up", "");
    bed.start_node(2);
    await_everywhere(bed, &admin, "node restart-safety 2 --caught-up");
    assert_eq!(http.get("/groups")["total"], GROUPS);
}

/// The user may list all groups, and describe one.
fn hidden_groups_are_named(user: &User<'_>) {
    let http = user.http();
    assert_eq!(http.get("/groups")["items"][0]["id"], "g0");
    for path in ["/groups", "/groups?topic=single&partial=true"] {
        let page = http.get(path);
        let named = page["missing"][0]["parts"].as_array().map(Vec::len);
        assert_eq!(named, Some(GROUPS - 1), "{page}");
    }
    http.bare(403, "GET /groups?topic=single");
}

fn hidden_topics_are_not_taken_for_absent(user: &User<'_>) {
    for line in ["partition list", "transaction find-hanging"] {
        assert!(
            user.good(line).errors.contains("leaves out topics"),
            "{line}"
        );
    }
    refused(user, "cluster decommission 2", "may still hold partitions");
}
