//! The metrics that clients push (KIP-714). `tests/clients` has them with stock clients.

use std::net::SocketAddr;

use serde_json::{Value, json};
use streambus_client::blocking::Client;
use streambus_harness::http::{Http, column};
use streambus_harness::metrics::{counter, scrape};
use streambus_harness::site::Site;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::{
    ApiVersionsRequest, GetTelemetrySubscriptionsRequest, PushTelemetryRequest,
};

use crate::PROGRAM;
use crate::process::eventually;
use crate::wire::Wire;

const ON: &str = "clients.metrics=true";
const QUEUE: &str = "org.apache.kafka.producer.record.queue.time.avg";

/// A client that has asked for its subscription.
pub(crate) struct Pusher {
    wire: Wire,
    push: PushTelemetryRequest<'static>,
    prefixes: Vec<String>,
    interval_ms: i32,
}

impl Pusher {
    /// Its instance id has this byte sixteen times. With 0, the broker chooses one.
    pub(crate) fn connect(address: SocketAddr, id: u8) -> Pusher {
        let mut wire = Wire::connect(address);
        let client_instance_id = TopicId([id; 16]);
        let request = GetTelemetrySubscriptionsRequest { client_instance_id };
        let (push, prefixes, interval_ms) = wire.ask(&request, 0, |it| {
            assert_eq!(it.error_code, 0);
            let push = PushTelemetryRequest {
                client_instance_id: it.client_instance_id,
                subscription_id: it.subscription_id,
                ..PushTelemetryRequest::default()
            };
            let prefixes = it.requested_metrics.iter().map(Into::into).collect();
            (push, prefixes, it.push_interval_ms)
        });
        Pusher {
            wire,
            push,
            prefixes,
            interval_ms,
        }
    }

    /// Pushes its time in the queue, as OTLP.
    pub(crate) fn push(&mut self, queue_ms: f64) -> i16 {
        let field = |tag: u8, body: &[u8]| {
            [&[tag << 3 | 2, u8::try_from(body.len()).unwrap()], body].concat()
        };
        let point = [&[4 << 3 | 1][..], &queue_ms.to_le_bytes()].concat();
        let metric = [field(1, QUEUE.as_bytes()), field(5, &field(1, &point))].concat();
        self.push.metrics = field(1, &field(2, &field(2, &metric))).into();
        self.send()
    }

    fn send(&mut self) -> i16 {
        self.wire.ask(&self.push, 0, |it| it.error_code)
    }
}

/// Sends an empty push for the instance whose bytes are all 1, once a subscription asks for it.
pub(crate) fn push_nothing(client: &mut Client) {
    let client_instance_id = TopicId([1; 16]);
    eventually("the node asks for metrics, and takes them", || {
        let asked = client.call(
            None,
            &GetTelemetrySubscriptionsRequest { client_instance_id },
        );
        let asked = asked.unwrap();
        let order = asked.read().unwrap();
        let push = PushTelemetryRequest {
            client_instance_id,
            subscription_id: order.subscription_id,
            ..PushTelemetryRequest::default()
        };
        !order.requested_metrics.is_empty()
            && client.call(None, &push).unwrap().read().unwrap().error_code == 0
    });
}

#[test]
fn the_apis_are_announced_only_on_request() {
    let site = Site::new(PROGRAM);
    for (node, settings, expected) in [(0, "", 0), (1, ON, 2)] {
        let broker = site.start(node, settings);
        let announced = Wire::connect(broker.core).ask(&ApiVersionsRequest::default(), 0, |it| {
            let keys = it.api_keys.iter();
            keys.filter(|it| matches!(it.api_key, 71 | 72)).count()
        });
        assert_eq!(announced, expected);
        for line in ["client list", "client subscribe all"] {
            let ran = site.run(&format!("{line} -b {}", broker.core));
            assert_eq!(ran.errors.contains(ON), expected == 0, "{ran:?}");
        }
    }
}

#[test]
fn subscriptions_choose_clients_and_metrics() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, ON);
    let address = broker.core;
    let command = |line: &str| site.run(&format!("client {line} -b {address}"));
    let mut early = Pusher::connect(address, 0);
    assert_ne!(early.push.client_instance_id, TopicId::ZERO);
    assert_eq!((early.prefixes.len(), early.interval_ms), (0, 30_000));

    let second = TopicId([2; 16]);
    assert_eq!(
        command("subscribe a --metrics a --interval 1h").code,
        Some(0)
    );
    let own =
        format!("subscribe b --metrics b --interval 2500ms --match client_instance_id={second}");
    assert_eq!(command(&own).code, Some(0));
    for (line, reason) in [
        ("subscribe c --interval 99ms", "at least 100"),
        ("subscribe c --match user=x", "LABEL=PATTERN"),
        ("subscribe c --match client_id=(", "unclosed group"),
        ("subscribe c --match client_id=a{1,2}", "has a comma"),
        ("subscribe c --metrics org.*", "plain prefix"),
        ("unsubscribe c", "no subscription"),
        ("describe x", "no instance id"),
    ] {
        let ran = command(line);
        assert!(
            ran.code == Some(1) && ran.errors.contains(reason),
            "{ran:?}"
        );
    }
    assert_eq!(early.push(1.0), ErrorCode::UnknownSubscriptionId as i16);

    // The id of a subscription holds on a new connection, also after a restart.
    let other = Pusher::connect(address, 1);
    let mut chosen = Pusher::connect(address, 2);
    assert_eq!(
        (other.prefixes.concat(), other.interval_ms),
        ("a".into(), 300_000)
    );
    assert_eq!(
        (chosen.prefixes.concat(), chosen.interval_ms),
        ("ab".into(), 2_500)
    );
    broker.kill();
    let _again = site.start(0, ON);
    chosen.wire = Wire::connect(address);
    assert_eq!(chosen.push(50.0), 0);
    let described = command(&format!("describe {second}")).out;
    assert!(
        described.contains(" queue ") && described.contains(QUEUE),
        "{described}"
    );

    assert!(command("subscriptions").out.contains(" 2500ms "));
    assert_eq!(command("unsubscribe b").code, Some(0));
    let left: Value = command("subscriptions --format json").out.parse().unwrap();
    let expected = json!([{"name": "a", "interval_ms": 3_600_000, "match": [], "metrics": ["a"]}]);
    assert_eq!(left, expected);
}

#[test]
fn bad_pushes_get_kafkas_errors() {
    const TOO_LARGE: &str = "its push has 1001 bytes, more than clients.push_bytes_max; raise that, or subscribe to fewer metrics";
    type Spoil = fn(&mut PushTelemetryRequest<'static>);
    let site = Site::new(PROGRAM);
    let broker = site.start(0, &format!("{ON} clients.push_bytes_max=1000"));
    site.good(&format!(
        "client subscribe a --interval 5m -b {}",
        broker.core
    ));
    let cases: [(Spoil, ErrorCode); 6] = [
        (
            |it| it.client_instance_id = TopicId::ZERO,
            ErrorCode::InvalidRequest,
        ),
        (
            |it| it.subscription_id ^= 1,
            ErrorCode::UnknownSubscriptionId,
        ),
        (
            |it| it.compression_type = 4,
            ErrorCode::UnsupportedCompressionType,
        ),
        (
            |it| it.metrics = vec![0; 1_001].into(),
            ErrorCode::TelemetryTooLarge,
        ),
        (|it| it.metrics = vec![0xff; 1_000].into(), ErrorCode::None),
        (|_| (), ErrorCode::None),
    ];
    for (id, (spoil, code)) in (1..).zip(cases) {
        let mut pusher = Pusher::connect(broker.core, id);
        spoil(&mut pusher.push);
        assert_eq!(pusher.send(), code as i16, "{code:?}");
    }
    let mut hasty = Pusher::connect(broker.core, 9);
    assert_eq!(hasty.push(1.0), 0);
    assert_eq!(hasty.push(1.0), ErrorCode::ThrottlingQuotaExceeded as i16);
    hasty.push.terminating = true;
    assert_eq!(hasty.push(20.0), 0);
    assert_eq!(hasty.push(1.0), ErrorCode::InvalidRequest as i16);

    let all = Http::to("http", &broker).get("/clients");
    assert_eq!(
        column(&all, "is_closed"),
        json!([true, false, false, false])
    );
    assert_eq!(
        column(&all, "problem"),
        json!([null, TOO_LARGE, "its push is not valid OTLP", null])
    );
    let too_large = r#"streambus_client_pushes_total{outcome="too_large"}"#;
    assert!(scrape(broker.admin).contains(&format!("{too_large} 1")));
    assert_eq!(
        counter(&scrape(broker.admin), "streambus_client_pushes_total"),
        5
    );
}

#[test]
fn the_slowest_clients_of_all_nodes_come_first_and_a_tenant_sees_its_own() {
    let site = Site::new(PROGRAM);
    let mut nodes = site.cluster(&format!("{ON} listeners.node.tenant=a"));
    let operator = nodes[0].core;
    let tenant = nodes[0].node;
    site.good(&format!("tenant create a -b {operator}"));
    site.good(&format!("client subscribe all -b {operator}"));
    assert_eq!(
        site.run(&format!("client unsubscribe all -b {tenant}"))
            .code,
        Some(1)
    );
    // The first client moves from node 2 to node 0. The tenant's has the same instance id.
    for (address, id, queue_ms) in [
        (nodes[2].core, 1, 900.0),
        (nodes[1].core, 2, 30.0),
        (nodes[1].node, 1, 20.0),
        (nodes[2].core, 3, 40.0),
        (nodes[0].core, 1, 2.0),
    ] {
        eventually("the node has the subscription", || {
            !Pusher::connect(address, id).prefixes.is_empty()
        });
        assert_eq!(Pusher::connect(address, id).push(queue_ms), 0);
    }
    let delays = |address| {
        let ran = site.run(&format!("client list --format json -b {address}"));
        let all: Value = ran.out.parse().unwrap_or_default();
        let items = all["items"].as_array().into_iter().flatten();
        let delays: Value = items.map(|it| it["figures"]["queue_ms"].clone()).collect();
        (delays, ran.code)
    };
    eventually("the later push counts", || {
        delays(operator) == (json!([40.0, 30.0, 20.0, 2.0]), Some(0))
    });
    assert_eq!(delays(tenant), (json!([20.0]), Some(0)));
    nodes.pop().unwrap().kill();
    eventually("the other nodes answer", || {
        delays(operator) == (json!([30.0, 20.0, 2.0]), Some(0))
    });
    let said = site.run(&format!("client list -b {operator}")).errors;
    assert!(said.contains("is out of service"), "{said}");
}
