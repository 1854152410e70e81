//! Quotas meter the paths that Kafka does not have. A busy machine only makes these slower.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use streambus_client::partition::TopicPartition;
use streambus_harness::bed::{Bed, User};
use streambus_harness::process::eventually;
use streambus_harness::wire::Wire;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::ApiVersionsRequest;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use crate::PROGRAM;

/// The bytes of one step, and the quota for a second.
const STEP_BYTES: usize = 300_000;

#[test]
#[ignore = "slow"]
fn keys_appends_schemas_and_connections_have_quotas() {
    let bed = Bed::start(PROGRAM, "");
    let quotas = format!(
        "--bytes-per-second={STEP_BYTES} --stored-bytes={}",
        9 * STEP_BYTES / 2
    );
    std::thread::scope(|scope| {
        for (id, check) in [
            ("a", look_up as fn(&User<'_>)),
            ("b", append),
            ("c", register),
        ] {
            let tenant = bed.add_tenant(id, &quotas);
            scope.spawn(move || check(&tenant));
        }
    });
    call_from_new_ports(&bed.add_tenant("d", "--connections=8"));
    connect(&bed);
}

/// Each call connects to the two other nodes, and these connections count.
fn call_from_new_ports(tenant: &User<'_>) {
    for _ in 0..8 {
        assert_eq!(tenant.http().bare(200, "GET /groups")["total"], 0);
    }
}

/// The last of five steps waits for four, less half a second that was saved up.
#[track_caller]
fn assert_throttled(step: impl FnMut(i64)) {
    let began = Instant::now();
    (0..5).for_each(step);
    assert!(
        began.elapsed() > Duration::from_secs(3),
        "{:?}",
        began.elapsed()
    );
}

/// Compression gains little on it.
fn noise() -> String {
    (0..STEP_BYTES / 32)
        .map(|_| streambus_auth::random_text())
        .collect()
}

fn look_up(tenant: &User<'_>) {
    let http = tenant.http();
    http.expect(
        201,
        "POST /topics",
        &json!({"name": "t", "settings": {"cleanup.policy": "compact"}}),
    );
    http.expect(
        200,
        "POST /topics/t/records",
        &json!({"records": [{"key": "k", "value": noise()}]}),
    );
    assert_throttled(|_| drop(http.get("/topics/t/keys/k")));
    assert_throttled(|_| drop(http.get("/topics/t/latest?keys=k")));
}

fn append(tenant: &User<'_>) {
    tenant.good("topic create t");
    let mut client = tenant.client();
    let mut builder = BatchBuilder::new(Codec::None);
    let timestamp = std::time::UNIX_EPOCH
        .elapsed()
        .unwrap()
        .as_millis()
        .try_into()
        .unwrap();
    builder.push(&NewRecord {
        timestamp,
        value: Some(noise().as_bytes()),
        ..NewRecord::default()
    });
    let id = client.wait_for_topic("t").unwrap().id;
    let batch = builder.build();
    let mut append = |end| client.append_at(&TopicPartition::new("t", 0), id, Offset(end), &batch);
    let is_full = |code| code == Some(ErrorCode::PolicyViolation);
    assert_throttled(|end| {
        assert!(
            append(end)
                .err()
                .is_none_or(|it| end > 2 && is_full(it.code()))
        );
    });
    eventually("the tenant is full", || {
        append(5).is_err_and(|it| is_full(it.code()))
    });
}

fn register(tenant: &User<'_>) {
    let http = tenant.http().outside_the_api();
    let register = |number: i64| {
        let schema = json!({"type": "record", "name": "r", "doc": noise(), "fields": []});
        http.text(
            &format!("POST /registry/subjects/s{number}/versions"),
            &json!({"schema": schema.to_string()}),
        )
    };
    assert_throttled(|number| assert_eq!(register(number).0, 200));
    assert!((5..15).any(|number| register(number).1.contains("the quota stored_bytes")));
    assert_throttled(|_| drop(http.get("/registry/schemas/ids/1")));
    assert_eq!(
        http.text("DELETE /registry/subjects/s0", &Value::Null).0,
        200
    );
}

fn connect(bed: &Bed) {
    let set = |holder: &str, rate: u32| {
        let quotas = json!({"quotas": {"connection_creation_rate": rate}});
        bed.admin()
            .http()
            .expect(200, &format!("PATCH /client-quotas?{holder}"), &quotas);
    };
    let open = || Wire::connect(bed.site().addresses(0).node);
    let greet = |wire: Wire| {
        let mut wire = wire.secured(&bed.site().path("ca.pem"));
        wire.send(&ApiVersionsRequest::default(), 0).is_ok() && wire.receive().is_some()
    };
    let served_at_once = || {
        [(); 30]
            .map(|()| open())
            .map(greet)
            .iter()
            .filter(|it| **it)
            .count()
    };
    set("default_ip=true", 2);
    assert_throttled(|_| assert!(greet(open()) && greet(open())));
    assert!((1..15).contains(&served_at_once()));
    let metrics = bed.metrics(0);
    assert!(
        metrics
            .lines()
            .any(|line| line.contains("creation_rate") && !line.ends_with(" 0"))
    );
    set("ip=127.0.0.1", 10_000);
    eventually("its own quota counts", || served_at_once() == 30);
}
