//! Guards hold on the paths that Kafka does not have. The folder `guards` has most checks as rows.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde_json::{Value, json};
use streambus_auth::rustls::StreamOwned;
use streambus_auth::tls;
use streambus_client::producer::ProducerConfig;
use streambus_harness::bed::{Bed, RECOVERY_TIME_MAX};
use streambus_harness::http::escaped;
use streambus_harness::process::eventually;
use streambus_harness::site::PASSWORD;

use super::player::play;
use super::row::{files, source};
use crate::PROGRAM;
use crate::security::logins::issuer_for;
use crate::sql_process::{add_topics, await_row, store, write};

#[test]
#[ignore = "slow; the stage `promises` of CI runs it"]
fn each_guard_refuses_and_logs() {
    let bed = Bed::start(PROGRAM, "audit.output=topic");
    for login in ["etl", "ops", "ann", "shop/till"] {
        bed.add_user(login);
    }
    play(&bed, &files(&source("tests/cluster/bed/guards"), "txt"));
}

#[test]
fn logins_end_and_secrets_and_names_stay_in_their_place() {
    let settings = "security.oauth_jwks_file=@keys.json security.oauth_issuer=i security.oauth_audience=a \
        security.reload_interval_ms=100 tracing.endpoint=https://localhost:1/v1/traces?key=hush \
        admin.tls_client_auth=optional admin.tls_ca_file=@ca.pem security.tls_principal_rules=RULE:CN=(.*)/$1/";
    let bed = Bed::stopped(PROGRAM, settings);
    let token = issuer_for(bed.site(), "admin");
    bed.start_all();
    let admin = bed.admin();
    let site = bed.site();
    add_topics(&admin.http(), &["t"]);

    let by_token = bed
        .stranger(0)
        .header(&format!("Authorization: Bearer {}", token(600)));
    by_token.bare(401, "GET /whoami");
    let certified = |name: &str| {
        site.good(&format!("security certificate {name} --dir ."));
        let [certificate, key] =
            ["pem", "key"].map(|end| site.path(&format!("client-{name}.{end}")));
        bed.stranger(0).certified(&certificate, &key)
    };

    // This owner is in no table, and its query runs until the end.
    admin.good("acl create --user app --operation all --topic * --group * --transactional-id * --subject *");
    admin.good("acl create --user ops --operation all --cluster --topic *");
    let operator = bed.add_user("ops").http();
    operator.bare(403, "GET /audit-events");
    operator.until("/slow-requests", "/silent_nodes", &json!([]));
    store(&certified("app"), "copy", "SELECT k FROM t");

    let shown = admin
        .http()
        .outside_the_api()
        .get("/debug/settings")
        .to_string();
    assert!(shown.contains("https://localhost:1/") && !shown.contains("hush"));
    assert_private(&site.data(1));
    events_have_the_callers_port(&bed);
    names_stay_text(&bed);
    javas_settings_are_a_profile(&bed);
    write(&admin.http(), "t", [json!({"k": 1})]);
    await_row(&admin.http(), "SELECT k FROM copy", &json!({"k": 1}));

    let begun = admin.http().send("POST /session", &Value::Null).unwrap();
    let cookie = begun.headers()["set-cookie"].to_str().unwrap();
    let console = bed.stranger(0).header(&format!("Cookie: {cookie}"));
    assert_eq!(console.get("/whoami")["user"], "admin");
    fs::write(site.path("admin.password"), "another").unwrap();
    let renewed = bed.stranger(0).login("admin", "another");
    eventually("the new password holds", || {
        renewed.call("GET /whoami", &Value::Null).0 == 200
    });
    console.bare(401, "GET /whoami");
    admin.http().bare(401, "GET /whoami");
}

fn assert_private(path: &Path) {
    // The node may just have deleted it.
    let mode = fs::metadata(path).map_or(0, |found| found.mode());
    assert_eq!(mode & 0o077, 0, "{}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_private(&entry.unwrap().path());
    }
}

fn events_have_the_callers_port(bed: &Bed) {
    let site = bed.site();
    let [ca, certificate, key] =
        ["ca.pem", "client-app.pem", "client-app.key"].map(|name| site.path(name));
    let config = tls::client_from_files(Some(&ca), Some((&certificate, &key))).unwrap();
    for (path, body, field, value) in [
        (
            "api/v1/topics",
            json!({"name": "u"}),
            "action",
            "create_topic",
        ),
        ("api/v1/topics", json!({"name": "v"}), "resource", "v"),
        (
            "api/v1/groups/g/seek",
            json!({"to": "end", "topics": ["t"]}),
            "action",
            "reset_offsets",
        ),
        (
            "api/v1/queries/copy/resume",
            json!({}),
            "action",
            "alter_service",
        ),
        (
            "registry/subjects/s/versions",
            json!({"schema": "\"int\""}),
            "action",
            "register_schema",
        ),
        ("api/v1/tenants", json!({"id": "x"}), "api", "HTTP"),
    ] {
        let socket = TcpStream::connect(site.addresses(1).admin).unwrap();
        let port = socket.local_addr().unwrap().port();
        let body = body.to_string();
        let mut stream = StreamOwned::new(
            tls::connection_to(config.clone(), "localhost").unwrap(),
            socket,
        );
        let head = format!(
            "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}",
            body.len()
        );
        write!(stream, "POST /{path} HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
        stream.read_exact(&mut [0]).unwrap();
        eventually(path, || {
            bed.audit_events("")
                .iter()
                .any(|it| it["port"] == port && it[field] == value)
        });
    }
}

fn names_stay_text(bed: &Bed) {
    let admin = bed.admin();
    let name = "a\x1b[2J\nb";
    let seek = format!("POST /groups/{}/seek", escaped(name));
    admin
        .http()
        .expect(200, &seek, &json!({"to": "start", "topics": ["t"]}));
    drop(
        admin
            .client()
            .transactional_producer(name, RECOVERY_TIME_MAX, ProducerConfig::default())
            .unwrap(),
    );
    for noun in ["group", "transaction"] {
        for verb in ["list", &format!("describe `{name}`")] {
            let out = admin.good(&format!("{noun} {verb}")).out;
            assert!(
                out.contains(r"a\u{1b}[2J\nb") && !out.contains('\x1b'),
                "{out:?}"
            );
        }
    }
}

fn javas_settings_are_a_profile(bed: &Bed) {
    let site = bed.site();
    let bootstrap = bed.admin().bootstrap();
    let pem = fs::read_to_string(site.path("ca.pem"))
        .unwrap()
        .replace('\n', " \\\n ");
    fs::write(site.path("trust.jks"), b"\xfe\xed\xfe\xed").unwrap();
    for (trust, expected) in [
        ("truststore.location=ca.pem", "TOPIC"),
        (&format!("truststore.certificates={pem}"), "TOPIC"),
        (&format!("ca.pem={pem}"), "TOPIC"),
        ("truststore.location=trust.jks", "keytool"),
    ] {
        let text = format!(
            "\u{feff}bootstrap.servers=SASL_SSL://{bootstrap}, \r\nsecurity.protocol=SASL_SSL\r\nsasl.mechanism=SCRAM-SHA-512\r\n\
             sasl.jaas.config=ScramLoginModule required \\\r\n username=\"admin\" password=\"{PASSWORD}\";\r\nssl.{trust}"
        );
        fs::write(site.path("client.properties"), text).unwrap();
        let ran = site.run("topic list --profile client.properties");
        assert!(format!("{ran:?}").contains(expected), "{ran:?}");
    }
}
