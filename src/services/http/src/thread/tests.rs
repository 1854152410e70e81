use std::{
    io::{Read, Write},
    net::TcpStream,
};

use serde_json::{Value, json};
use streambus_proto::ids::TopicId;

use super::*;
use streambus_telemetry::{CoreMetrics, GroupLags, LowSpace, State, Troubles};

fn started(health: &Arc<Health>) -> OpsThread {
    let config = OpsConfig {
        admin_address: Some(([127, 0, 0, 1], 0).into()),
    };
    let handles = Handles {
        name_access: None,
        tls: None,
        registry: Registry::new(),
        health: health.clone(),
        log_lines_dropped: Some(DropCount::default()),
        routes: Router::new().route("/mounted", axum::routing::post(async || "hello")),
    };
    start(&config, handles).unwrap()
}

/// Status and body of one request.
fn ask(ops: &OpsThread, method: &str, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(ops.admin_address().unwrap()).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    let request = format!("{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (
        head.split(' ').nth(1).unwrap().parse().unwrap(),
        body.to_owned(),
    )
}

#[test]
fn readiness_follows_the_state() {
    // Proves: ready only while serving, live in every state, and the report says why not.
    let health = Arc::new(Health::new(2));
    let ops = started(&health);
    let status = |path: &str| ask(&ops, "GET", path).0;
    for (state, live, ready) in [
        (State::Starting, 200, 503),
        (State::AwaitingSeeds, 200, 503),
        (State::Recovering, 200, 503),
        (State::AwaitingController, 200, 503),
        (State::Ready, 200, 200),
        (State::Draining, 200, 503),
    ] {
        health.set(state);
        assert_eq!(
            (status("/health/live"), status("/health/ready")),
            (live, ready),
            "{state:?}"
        );
        assert_eq!(status("/health"), 200);
    }
    let report: Value = serde_json::from_str(&ask(&ops, "GET", "/health").1).unwrap();
    let wanted = json!({
        "state": "draining", "live": true, "ready": false,
        "reason": "stopping: finishing requests that have begun",
        "cores": 2, "cores_stalled": [], "degraded": false, "damage": null, "low_space": null,
        "failed_disks": [],
        "clock_jump_ms": null,
        "other_cluster": null, "version": env!("CARGO_PKG_VERSION"),
        "components": {
            "storage": {"status": "healthy", "reason": null},
            "network": {"status": "unhealthy", "reason": "the node stops, and accepts no connection"},
            "cluster": {"status": "healthy", "reason": null},
            "services": {"status": "healthy", "reason": null},
            "replication": {"status": "healthy", "reason": null},
        },
    });
    assert_eq!(report, wanted);
    ops.stop();
}

#[test]
fn a_node_that_takes_no_produce_says_why() {
    // Proves: a node that is low on space is degraded, but still live and ready. The report names
    // the directory, both numbers, the setting and when the condition ends.
    let health = Arc::new(Health::new(2));
    let ops = started(&health);
    health.set(State::Ready);
    let low_space = Some(LowSpace {
        directory: "/data".to_owned(),
        free_bytes: 7,
        min_free_bytes: 80,
        resume_bytes: 90,
    });
    let troubles = Troubles {
        low_space,
        ..Troubles::default()
    };
    health.set_troubles(1, troubles);
    let (status, body) = ask(&ops, "GET", "/health/ready");
    let report: Value = serde_json::from_str(&body).unwrap();
    assert_eq!((status, &report["degraded"]), (200, &json!(true)));
    let wanted =
        json!({"directory": "/data", "free_bytes": 7, "min_free_bytes": 80, "resume_bytes": 90});
    assert_eq!(report["low_space"], wanted);
    let reason = report["reason"].as_str().unwrap();
    for part in ["/data", "7 bytes", "storage.min_free_bytes=80", "at 90"] {
        assert!(reason.contains(part), "{part} is not in {reason}");
    }
}

#[test]
fn every_family_has_a_series_from_the_start() {
    // Proves: every family in the table is exported, so an alert on a rare one has a zero to
    // compare with. Series of APIs and of codes other than "other" appear when first counted.
    // Series of a topic or a group appear with that topic or group.
    let registry = Registry::new();
    let core = CoreMetrics::new(&registry, 0, 1);
    core.topics.begin(TopicId([1; 16]), "orders");
    let mut lags = GroupLags::default();
    lags.begin("billing");
    lags.add(&"orders".into(), 0, 1);
    core.groups.show(lags);
    let tenant = streambus_telemetry::TenantFigures {
        quotas: vec![streambus_telemetry::QuotaFigure {
            name: "topics",
            limit: Some(1),
            used: 1,
        }],
        ..Default::default()
    };
    core.tenants.show(vec![tenant], 1);
    streambus_telemetry::BreakerMetrics::new(&registry, 0);
    streambus_telemetry::audit::audit_queue(&registry, 1, false);
    core.responded(streambus_proto::api::ApiKey::Metadata, 1);
    streambus_telemetry::MetadataMetrics::new(&registry);
    streambus_telemetry::QuorumMetrics::new(&registry);
    registry.node_started(streambus_telemetry::NodeLimits {
        memory_bytes: 1,
        connections_max: 1,
        lag_partitions_max: 1,
    });
    registry.count_reload_failures(0);
    streambus_telemetry::SchemaMetrics::new(&registry);
    streambus_telemetry::MirrorMetrics::new(&registry, "dr");
    streambus_telemetry::ServiceMetrics::new(&registry, "mirror");
    streambus_telemetry::QueryMetrics::new(&registry);
    streambus_telemetry::PushMetrics::new(&registry);
    registry.set_certificate_expiry("admin.tls_cert_file", 1);
    let config = OpsConfig {
        admin_address: Some(([127, 0, 0, 1], 0).into()),
    };
    let handles = Handles {
        name_access: None,
        tls: None,
        registry,
        health: Arc::new(Health::new(1)),
        log_lines_dropped: Some(DropCount::default()),
        routes: Router::new(),
    };
    let ops = start(&config, handles).unwrap();
    let (_, body) = ask(&ops, "GET", "/metrics");
    for name in streambus_telemetry::metric_names() {
        let is_series = |line: &str| {
            let rest = line.strip_prefix(name);
            rest.is_some_and(|rest| rest.starts_with(['{', ' ']) || rest.starts_with("_count{"))
        };
        assert!(body.lines().any(is_series), "{name}\n{body}");
    }
}

#[test]
fn metrics_are_served_as_text() {
    // Proves: what is registered is scraped, with the figures that only the ops thread knows.
    let ops = started(&Arc::new(Health::new(1)));
    let (status, body) = ask(&ops, "GET", "/metrics");
    assert_eq!(status, 200);
    for line in ["streambus_ready 0", "streambus_log_lines_dropped_total 0"] {
        assert!(
            body.lines().any(|known| known == line),
            "{line} is missing in\n{body}"
        );
    }
    assert!(body.contains("streambus_build_info{version="));
}

#[test]
fn wrong_requests_get_json_errors() {
    // Proves: an unknown path and a wrong method get different errors, in words, as JSON.
    let ops = started(&Arc::new(Health::new(1)));
    let (status, body) = ask(&ops, "GET", "/helth");
    let body: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(
        (status, body["error"]["code"].as_str()),
        (404, Some("not_found"))
    );
    let (status, body) = ask(&ops, "POST", "/metrics");
    let body: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(
        (status, body["error"]["code"].as_str()),
        (405, Some("method_not_allowed"))
    );
    assert_eq!(body["error"]["message"], "/metrics takes GET, not POST");
}

#[tokio::test]
async fn a_port_that_a_dying_process_still_holds_is_awaited() {
    let holder = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = holder.local_addr().unwrap();
    std::thread::spawn(move || {
        std::thread::sleep(Duration::from_millis(200));
        drop(holder);
    });
    assert_eq!(bind(address).unwrap().0, address);
}

#[test]
fn a_busy_port_is_one_line_with_a_remedy() {
    // Proves: a second node on the same admin port gets an error that says what to do, and nothing
    // is left running.
    let ops = started(&Arc::new(Health::new(1)));
    let config = OpsConfig {
        admin_address: ops.admin_address(),
    };
    let handles = Handles {
        name_access: None,
        tls: None,
        registry: Registry::new(),
        health: Arc::new(Health::new(1)),
        log_lines_dropped: None,
        routes: Router::new(),
    };
    let error = start(&config, handles)
        .err()
        .expect("the port is taken")
        .to_string();
    let wanted = format!(
        "cannot listen on the admin address {}: address already in use; stop what listens there, \
         or set admin.address to another port (0 chooses a free one)",
        ops.admin_address().unwrap()
    );
    assert_eq!(error, wanted);
}

#[test]
fn a_stop_does_not_wait_for_idle_connections() {
    // Proves: a client that connects and says nothing holds nobody up; the port is free after.
    let ops = started(&Arc::new(Health::new(1)));
    let address = ops.admin_address().unwrap();
    let _silent = TcpStream::connect(address).unwrap();
    ask(&ops, "GET", "/health");
    let start = Instant::now();
    ops.stop();
    assert!(start.elapsed() < STOP_TIMEOUT * 2, "{:?}", start.elapsed());
    assert!(TcpStream::connect(address).is_err());
}

#[test]
fn without_an_address_nothing_listens() {
    // Proves: admin.enabled = false leaves a thread that still stops.
    let handles = Handles {
        name_access: None,
        tls: None,
        registry: Registry::new(),
        health: Arc::new(Health::new(1)),
        log_lines_dropped: None,
        routes: Router::new(),
    };
    let ops = super::start(
        &OpsConfig {
            admin_address: None,
        },
        handles,
    )
    .unwrap();
    assert_eq!(ops.admin_address(), None);
    ops.stop();
}

#[test]
fn mounted_routes_are_served_with_the_errors_of_the_server() {
    let ops = started(&Arc::new(Health::new(1)));
    assert_eq!(ask(&ops, "POST", "/mounted"), (200, "hello".to_owned()));
    for (method, path, status, words) in [
        ("GET", "/mounted", 405, "does not take GET"),
        ("POST", "/health", 405, "takes GET, not POST"),
        ("GET", "/mounted/not", 404, "no such address"),
    ] {
        let (found, body) = ask(&ops, method, path);
        let body: Value = serde_json::from_str(&body).unwrap();
        let message = body["error"]["message"].as_str().unwrap();
        assert!(found == status && message.contains(words), "{found} {body}");
    }
}

#[test]
fn a_panic_fails_one_call_and_its_text_stays_in_the_log() {
    let metrics = Registry::new();
    let address = ([127, 0, 0, 1], 0).into();
    let check = async |uri: axum::http::Uri| assert_eq!(uri.query(), None, "secret");
    let routes = Router::new().route("/", axum::routing::get(check));
    let ops = serve_apart(&metrics, "test", address, routes, None, 8).unwrap();
    // More often than there are places for calls.
    for _ in 0..10 {
        let (status, body) = ask(&ops, "GET", "/?fail");
        assert!(status == 500 && body.contains("a bug") && !body.contains("secret"));
    }
    assert_eq!(ask(&ops, "GET", "/").0, 200);
    assert!(
        metrics
            .render()
            .contains("panics_total{service=\"http\"} 10")
    );
}

#[test]
fn a_probe_gets_through_a_port_that_is_full_of_calls_and_of_silent_clients() {
    let (stopper, stop) = stop_pair();
    let (begins, begun) = std::sync::mpsc::channel();
    let slow = async move || {
        begins.send(()).unwrap();
        stop.wait().await;
    };
    let routes = Router::new()
        .route("/slow", axum::routing::get(slow))
        .route("/health/live", axum::routing::get(async || ()));
    let address = ([127, 0, 0, 1], 0).into();
    let ops = serve_apart(&Registry::new(), "test", address, routes, None, 32).unwrap();
    let send = |text: &str| {
        let mut stream = TcpStream::connect(ops.admin_address().unwrap()).unwrap();
        stream.write_all(text.as_bytes()).unwrap();
        stream
    };
    let calls = ["GET /slow HTTP/1.1\r\nHost: x\r\n\r\n"; 28].map(send);
    assert_eq!(begun.iter().take(28).count(), 28);
    let _silent = ([""; 6].map(send), ["GET /slow HT"; 6].map(send));
    assert_eq!(ask(&ops, "GET", "/health/live").0, 200);
    assert_eq!(ask(&ops, "GET", "/slow").0, 429);
    drop(stopper);
    for mut call in calls {
        let mut status = [0; 12];
        call.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200", "no call is closed to make room");
    }
}
