//! What a caller without a login gets from the admin port, and where commands send a login.

use std::net::TcpListener;

use serde_json::{Value, json};

use super::*;
use crate::api::Http;

/// The routes that show no more than the state of the cluster, by how their paths begin.
const STATUS: [&str; 9] = [
    "/whoami",
    "/session",
    "/cluster",
    "/nodes",
    "/disks",
    "/reassignments",
    "/topics",
    "/groups",
    "/transactions",
];
/// The routes below those that show more.
const PRIVATE: [&str; 6] = [
    "/records",
    "/tail",
    "/keys/",
    "/latest",
    "/settings",
    "/upgrade",
];

#[test]
fn a_public_admin_port_opens_no_more_than_the_listeners_do() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let local = Http::to("http", &broker);
    local.expect(
        201,
        "POST /topics",
        &json!({"name": "t", "settings": {"cleanup.policy": "compact"}}),
    );
    local.expect(201, "POST /tenants", &json!({"id": "shop"}));
    local.expect(200, "PUT /users/ann", &json!({ "password": PASSWORD }));
    let routes = api::routes(&local);
    broker.stop();

    let public = "admin.address=0.0.0.0:0 profiling.enabled=true";
    let outside_the_api = [
        "GET /debug/logs",
        "GET /debug/settings",
        "GET /debug/slow",
        "GET /debug/stats",
        "GET /debug/pprof/heap?format=svg",
        "GET /registry/subjects",
    ];
    for (settings, is_open) in [
        ("", false),
        (
            "listeners.node.host=0.0.0.0 listeners.node.tenant=shop",
            false,
        ),
        ("listeners.node.host=0.0.0.0", true),
        ("admin.anonymous=read", true),
    ] {
        let broker = site.start(0, &format!("{public} {settings}"));
        let stranger = Http::to("http", &broker);
        for line in routes.iter().filter(|line| line.starts_with("GET")) {
            let path = line.trim_start_matches("GET ");
            let is_status = path == "/hanging-transactions"
                || STATUS.iter().any(|it| path.starts_with(it))
                    && !PRIVATE.iter().any(|it| path.contains(it));
            // A stream that is let through would not end.
            if !is_open || !["/tail", "/sql"].iter().any(|it| path.contains(it)) {
                let (status, text) = stranger.text(line, &Value::Null);
                assert_eq!(
                    status != 403,
                    is_open || is_status,
                    "{settings}: {line}: {text}"
                );
            }
        }
        for line in outside_the_api {
            let status = |http: &Http| http.outside_the_api().text(line, &Value::Null).0;
            assert_eq!(
                status(&stranger),
                if is_open { 200 } else { 403 },
                "{settings}: {line}"
            );
            assert_eq!(
                status(&stranger.login("ann", PASSWORD)),
                200,
                "{settings}: {line}"
            );
        }
        for line in ["GET /health", "GET /health/live", "GET /metrics"] {
            assert_eq!(stranger.outside_the_api().text(line, &Value::Null).0, 200);
        }
        assert_eq!(stranger.get("/whoami")["admin"], is_open);
        assert_eq!(stranger.get("/topics/t")["settings"].is_object(), is_open);
        broker.stop();
    }
}

/// Creates a topic, a group, a tenant and users.
fn create_names(admin: &Http) {
    admin.expect(201, "POST /topics", &json!({"name": "payroll"}));
    admin.expect(
        200,
        "POST /topics/payroll/records",
        &json!({"records": [{"value": "v"}]}),
    );
    admin.expect(
        200,
        "POST /groups/auditors/seek",
        &json!({"to": "start", "topics": ["payroll"]}),
    );
    admin.expect(
        201,
        "POST /tenants",
        &json!({"id": "shop", "admins": ["boss"], "quotas": {"topics": 3}}),
    );
    for user in ["ann", "watcher", "shop%2Fboss"] {
        admin.expect(
            200,
            &format!("PUT /users/{user}"),
            &json!({ "password": PASSWORD }),
        );
    }
}

/// Whether a scrape has those names. The gauge must agree.
fn sees_names(http: &Http) -> bool {
    let (status, text) = http.outside_the_api().text("GET /metrics", &Value::Null);
    assert!(
        status == 200 && text.contains("\nstreambus_ready 1"),
        "{text}"
    );
    let has_names = ["payroll", "auditors", "shop", "topic=", "group=", "tenant="]
        .iter()
        .any(|name| text.contains(name));
    let gauge = format!("\nstreambus_scrape_names_hidden {}\n", u8::from(!has_names));
    assert!(text.contains(&gauge), "{text}");
    has_names
}

#[test]
fn with_acls_only_a_login_or_the_token_gets_series_with_names() {
    let site = Site::with_certificates(PROGRAM);
    let write_token = |token: &str| {
        // A copy of the password's file has its mode.
        fs::copy(site.path("admin.password"), site.path("token")).unwrap();
        fs::write(site.path("token"), token).unwrap();
    };
    let settings = format!("{SECURED} metrics.token_file=@token");
    write_token("short");
    let refused = CommandOutput::from(site.node_command(None, 0, &settings).output().unwrap());
    assert!(
        refused.errors.contains("has no usable token"),
        "{}",
        refused.errors
    );

    write_token("\u{feff}first-token-of-the-test\r\n");
    let broker = site.start(0, &settings);
    let stranger = Http::to("http", &broker);
    let admin = stranger.login("admin", PASSWORD);
    create_names(&admin);
    let describe = |user| json!({"acls": [{"principal": user, "operation": "describe", "resource_type": "cluster"}]});
    admin.expect(200, "POST /acls", &describe("User:watcher"));
    // A tenant has series once it is in use.
    stranger.login("shop/boss", PASSWORD).get("/topics");
    eventually("all kinds of names have series", || {
        let (_, text) = admin.outside_the_api().text("GET /metrics", &Value::Null);
        ["topic=\"payroll", "group=\"auditors", "tenant=\"shop"]
            .iter()
            .all(|label| text.contains(label))
    });
    let bearer = |token: &str| stranger.header(&format!("Authorization: Bearer {token}"));
    assert!(!sees_names(&stranger));
    assert!(!sees_names(&stranger.login("ann", PASSWORD)));
    assert!(!sees_names(&stranger.login("shop/boss", PASSWORD)));
    assert!(!sees_names(&stranger.login("admin", "wrong")));
    assert!(sees_names(&stranger.login("watcher", PASSWORD)));
    assert!(sees_names(&bearer("first-token-of-the-test")));
    assert!(!sees_names(&bearer("first-token-of-the-tesT")));
    eventually("the log names the scrape's setting", || {
        site.logs()
            .contains("needs exactly the token in metrics.token_file")
    });
    assert!(!site.logs().contains("malformed"));
    bearer("first-token-of-the-test").bare(401, "GET /topics");
    write_token("second-token-of-the-test");
    assert!(!sees_names(&bearer("first-token-of-the-test")));
    assert!(sees_names(&bearer("second-token-of-the-test")));

    let top = format!("top --once --interval=100ms --admin={}", broker.admin);
    let without_login = site.good(&top);
    assert!(!without_login.out.contains("payroll") && without_login.errors.contains("--profile"));
    write_profile(&site, &broker.node.to_string());
    let with_login = site.good(&format!("{top} --profile=./scram.profile"));
    assert!(
        with_login.out.contains("payroll") && with_login.errors.is_empty(),
        "{}",
        with_login.errors
    );

    admin.expect(200, "POST /acls", &describe("User:ANONYMOUS"));
    assert!(!sees_names(&stranger));
    broker.stop();
    let broker = site.start(0, &format!("{settings} admin.anonymous=read"));
    eventually("a stranger with the right gets names", || {
        let (_, text) = Http::to("http", &broker)
            .outside_the_api()
            .text("GET /metrics", &Value::Null);
        text.contains("payroll")
    });
}

/// A profile of the first admin, with SCRAM and without TLS.
fn write_profile(site: &Site, bootstrap: &str) {
    let text = format!(
        "bootstrap = \"{bootstrap}\"\nuser = \"admin\"\npassword_file = \"admin.password\"\n"
    );
    fs::write(site.path("scram.profile"), text).unwrap();
}

#[test]
fn no_password_goes_in_clear_text_to_a_guessed_address() {
    let site = Site::with_certificates(PROGRAM);
    // Linux leads 0.0.0.0 to this machine, but it is no loopback address.
    let guessed = TcpListener::bind("127.0.0.1:0").unwrap();
    guessed.set_nonblocking(true).unwrap();
    let port = guessed.local_addr().unwrap().port();
    write_profile(&site, &format!("0.0.0.0:{}", port - 552));
    let refused = site.run("schema list --profile=./scram.profile");
    assert!(
        refused.errors.contains("clear text") && refused.errors.contains("--registry"),
        "{}",
        refused.errors
    );
    assert!(guessed.accept().is_err());

    let broker = site.start(0, SECURED);
    let named = format!("http://0.0.0.0:{}/registry", broker.admin.port());
    site.good(&format!(
        "schema list --profile=./scram.profile --registry={named}"
    ));
}

#[test]
fn a_session_ends_with_the_token_that_began_it() {
    let site = Site::with_certificates(PROGRAM);
    let token = logins::issuer_for(&site, "ann");
    let settings =
        "security.oauth_jwks_file=@keys.json security.oauth_issuer=i security.oauth_audience=a";
    let broker = site.start(0, &format!("{SECURED} {settings}"));
    let stranger = Http::to("http", &broker);
    let log_in = |seconds| {
        let bearer = stranger.header(&format!("Authorization: Bearer {}", token(seconds)));
        let answer = bearer.send("POST /session", &Value::Null).unwrap();
        let cookie = answer.headers()["set-cookie"].to_str().unwrap();
        stranger.header(&format!("Cookie: {}", cookie.split_once(';').unwrap().0))
    };
    let lasting = log_in(600);
    let brief = log_in(8);
    assert_eq!(brief.get("/whoami")["user"], "ann");
    eventually("the session ends although it is in use", || {
        brief.call("GET /whoami", &Value::Null).0 == 401
    });
    assert_eq!(brief.get("/session")["needs_login"], true);
    assert_eq!(lasting.get("/whoami")["user"], "ann");
}
