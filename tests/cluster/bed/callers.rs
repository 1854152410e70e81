//! Callers of the HTTP port do not starve each other, or the probes.

use std::io::Write;
use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use streambus_harness::bed::Bed;
use streambus_harness::http::{Http, column};
use streambus_harness::process::eventually;

use crate::PROGRAM;

/// Far above a call on a busy machine, and far below each wait that this test causes.
const PROMPTLY: Duration = Duration::from_secs(8);

#[test]
#[ignore = "slow"]
fn no_caller_of_the_http_port_holds_up_another() {
    let bed = Bed::start(PROGRAM, "security.failed_login_delay_ms=5000");
    bed.tenant().good("topic create t -p 3 -r 3");
    beside_silent_connections(&bed);
    beside_throttled_writers(&bed);
    a_tenant_tails_beside_the_tails_of_another(&bed);
    beside_wrong_passwords(&bed);
}

fn record(value: &str) -> Value {
    json!({"records": [{"value": value}]})
}

#[track_caller]
fn promptly(http: &Http, line: &str, body: &Value) {
    let began = Instant::now();
    let (status, text) = http.text(line, body);
    assert_eq!(status, 200, "{line}: {text}");
    assert!(began.elapsed() < PROMPTLY, "{line}: {:?}", began.elapsed());
}

fn the_others_are_served(bed: &Bed) {
    let probe = bed.stranger(0).outside_the_api();
    let shop = bed.tenant().http();
    for line in ["GET /health/live", "GET /health/ready", "GET /metrics"] {
        promptly(&probe, line, &Value::Null);
    }
    promptly(&bed.admin().http(), "GET /cluster/health", &Value::Null);
    promptly(&shop, "POST /topics/t/records", &record("v"));
    promptly(&shop, "GET /topics/t/records", &Value::Null);
    promptly(
        &shop.outside_the_api(),
        "GET /registry/subjects",
        &Value::Null,
    );
}

/// More than the port takes. Every second one stops within its handshake.
fn beside_silent_connections(bed: &Bed) {
    let connect = |number: usize| {
        let mut stream = TcpStream::connect(bed.site().addresses(0).admin).unwrap();
        stream.write_all(&[0x16][..number % 2]).unwrap();
        stream
    };
    let _silent: Vec<TcpStream> = (0..530).map(connect).collect();
    the_others_are_served(bed);
}

fn beside_throttled_writers(bed: &Bed) {
    let slow = bed.add_tenant("slow", "--bytes-per-second=1024");
    slow.good("topic create t -p 3 -r 3");
    let slow = slow.http();
    let body = record(&"v".repeat(60_000));
    let written = AtomicUsize::new(0);
    thread::scope(|scope| {
        let write = || match slow.text("POST /topics/t/records", &body) {
            (200, _) => drop(written.fetch_add(1, Ordering::Relaxed)),
            (status, text) => assert_eq!(status, 429, "{text}"),
        };
        let writers: Vec<_> = (0..80).map(|_| scope.spawn(write)).collect();
        // One record spends it for a minute.
        eventually("the quota is spent", || written.load(Ordering::Relaxed) > 0);
        the_others_are_served(bed);
        // More writers are paused than the tenant has threads.
        promptly(&slow, "GET /topics", &Value::Null);
        assert!(!writers.iter().all(thread::ScopedJoinHandle::is_finished));
        bed.admin().good("tenant update slow --bytes-per-second=-1");
    });
    let page = slow.get("/topics/t/records?key=none");
    assert_eq!(page["scanned_records"], written.into_inner());
}

fn a_tenant_tails_beside_the_tails_of_another(bed: &Bed) {
    let slow = bed.user("slow/boss").http();
    let mut theirs: Vec<_> = (0..16).map(|_| slow.events("/topics/t/tail")).collect();
    let refusal = slow.send("GET /topics/t/tail", &Value::Null).unwrap();
    assert!(refusal.status() == 429 && refusal.headers().contains_key("retry-after"));
    let shop = bed.tenant().http();
    let events = shop.events("/topics/t/tail?duration_ms=60000");
    let mut values = events.map(|event| column(&event, "value"));
    // Each node leads one of the partitions.
    for partition in 0..3 {
        let value = format!("lamp {partition}");
        let body = json!({"records": [{"value": value, "partition": partition}]});
        shop.expect(200, "POST /topics/t/records", &body);
        assert_eq!(values.find(|some| *some != json!([])), Some(json!([value])));
    }
    let password = json!({"password": "another-one"});
    bed.admin()
        .http()
        .expect(200, "PUT /users/slow%2Fboss", &password);
    let last = theirs.remove(0).last().unwrap();
    assert_eq!(last["error"]["code"], "unauthenticated");
}

fn beside_wrong_passwords(bed: &Bed) {
    let new = bed.add_user("shop/new");
    let outdated = bed.user("slow/boss").http();
    let failures = || bed.site().logs().matches("a login failed").count();
    let before = failures();
    thread::scope(|scope| {
        for _ in 0..40 {
            scope.spawn(|| assert_ne!(outdated.text("GET /topics", &Value::Null).0, 200));
        }
        eventually("logins fail", || failures() > before);
        the_others_are_served(bed);
        promptly(&new.http(), "GET /whoami", &Value::Null);
        // This spares the test the delays of the remaining logins.
        bed.kill(0);
    });
}
