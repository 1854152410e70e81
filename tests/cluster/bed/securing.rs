//! An open cluster becomes the bed by the manual's steps, and keeps its services.

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, PKCS_ED25519};
use serde_json::{Value, json};
use streambus_harness::bed::RECOVERY_TIME_MAX;
use streambus_harness::http::Http;
use streambus_harness::ports::free_range;
use streambus_harness::process::{Broker, eventually, within};
use streambus_harness::site::{NODE_TLS, PASSWORD, SECURED, Site, together};

use crate::PROGRAM;
use crate::sql_process::{await_row, store};

const QUICK: &str = "node.cores=1 node.pin=false node.spin_us=0 cluster.session_timeout_ms=5000 \
    groups.offsets_topic_num_partitions=3 transactions.state_log_num_partitions=3";

fn await_health(http: &Http) {
    within(RECOVERY_TIME_MAX, || {
        let health = http.call("GET /cluster/health", &Value::Null).1;
        let is_well =
            health["healthy"] == true && http.call("GET /nodes", &Value::Null).1["total"] == 3;
        is_well.then_some(()).ok_or_else(|| health.to_string())
    });
}

fn schema_status(http: &Http) -> u16 {
    http.outside_the_api()
        .text("GET /registry/subjects/s/versions/1", &Value::Null)
        .0
}

#[test]
#[ignore = "slow"]
fn the_registry_rest_and_queries_outlast_each_step() {
    let site = Site::with_certificates(PROGRAM);
    let ports = [(); 3].map(|()| free_range(2));
    let open = |node: usize| {
        format!(
            "{QUICK} listeners.main.port={} listeners.main.core_port_first={}",
            ports[node],
            ports[node] + 1
        )
    };
    let mut nodes = Vec::from(together(|node| site.member(node, &open(node))));
    let stranger = |node| Http::at("http", site.addresses(node).admin.port());
    let admin = |node| stranger(node).login("admin", PASSWORD);
    await_health(&stranger(0));
    stranger(0).expect(201, "POST /topics", &json!({"name": "t", "partitions": 3}));
    stranger(0).outside_the_api().expect(
        200,
        "POST /registry/subjects/s/versions",
        &json!({"schema": "\"int\""}),
    );
    store(&stranger(0), "copy", "SELECT k FROM t");
    let mut restart = |node, settings: &str| {
        nodes.remove(node).stop();
        nodes.insert(
            node,
            site.member(node, &format!("{SECURED} {NODE_TLS} {settings}")),
        );
        await_health(&admin(node));
    };
    for node in 0..3 {
        restart(
            node,
            &format!(
                "{} cluster.tls_required=false security.super_users=User:ANONYMOUS",
                open(node)
            ),
        );
        assert_eq!([0, 1, 2].map(|one| schema_status(&stranger(one))), [200; 3]);
        stranger(node).bare(401, "GET /topics");
    }
    admin(0).expect(200, "PUT /queries/copy/owner", &json!({"owner": "admin"}));
    let records = [0, 1, 2].map(|partition| json!({"partition": partition, "value": r#"{"k":1}"#}));
    for node in 0..3 {
        restart(node, QUICK);
        assert_eq!(schema_status(&stranger(node)), 401);
        for http in (0..3).map(admin) {
            await_health(&http);
            // A write that meets the return of a leader may get 503, and is not safe to repeat.
            eventually("the preferred replicas lead", || {
                let page = http.get("/topics/t/partitions");
                let mut partitions = page["items"].as_array().unwrap().iter();
                partitions.all(|it| it["leader"] == it["replicas"][0]["broker"])
            });
            assert_eq!(schema_status(&http), 200);
            http.expect(
                200,
                "POST /topics/t/records",
                &json!({ "records": records }),
            );
        }
    }
    await_row(
        &admin(0),
        "SELECT count(*) AS n FROM copy",
        &json!({"n": 27}),
    );
}

#[test]
fn a_link_trusts_a_self_signed_source_as_its_profile_does() {
    let site = Site::new(PROGRAM);
    // As `openssl req -x509` makes it: an authority that names its host only in its subject.
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, "127.0.0.1");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let certificate = params.self_signed(&key).unwrap();
    std::fs::write(site.path("own.pem"), certificate.pem()).unwrap();
    std::fs::write(site.path("own.key"), key.serialize_pem()).unwrap();
    let tls = "listeners.node.tls_cert_file=@own.pem listeners.node.tls_key_file=@own.key";
    let [source, target]: [Broker; 2] =
        [(0, tls), (1, "")].map(|(node, own)| site.start(node, &format!("{QUICK} {own}")));
    std::fs::write(
        site.path("east.profile"),
        format!("bootstrap = '{}'\nca_file = 'own.pem'", source.node),
    )
    .unwrap();
    site.good("topic create east --profile east.profile");
    site.good(&format!(
        "mirror create dr --source-profile east.profile -b {}",
        target.node
    ));
    let http = Http::to("http", &target);
    eventually("the topic is mirrored", || {
        http.call("GET /topics/east", &Value::Null).0 == 200
    });
}
