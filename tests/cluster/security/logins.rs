//! Who gets in, and what a stranger gets.

use std::time::{Duration, Instant, SystemTime};

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::json;
use streambus_client::security::BearerToken;
use streambus_harness::metrics::scrape;
use streambus_proto::messages::{ApiVersionsRequest, MetadataRequest};
use streambus_proto::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

use super::*;

/// Writes `keys.json`. Returns what makes a token for the admin that lasts this many seconds.
pub(super) fn issuer(site: &Site) -> impl Fn(i64) -> String + Clone + Send + Sync + use<> {
    issuer_for(site, "admin")
}

/// As [`issuer`], with tokens for this user.
pub(crate) fn issuer_for(
    site: &Site,
    user: &'static str,
) -> impl Fn(i64) -> String + Clone + Send + Sync + use<> {
    let key = streambus_auth::tls::private_key(&fs::read(site.path("ca.key")).unwrap()).unwrap();
    let key = EncodingKey::from_ec_der(key.secret_der());
    let keys = json!({"keys": [Jwk::from_encoding_key(&key, Algorithm::ES256).unwrap()]});
    fs::write(site.path("keys.json"), keys.to_string()).unwrap();
    move |seconds| {
        let now = SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap()
            .as_secs()
            .cast_signed();
        let claims = json!({"iss": "i", "aud": "a", "sub": user, "iat": now, "exp": now + seconds});
        jsonwebtoken::encode(&Header::new(Algorithm::ES256), &claims, &key).unwrap()
    }
}

/// The sum of a metric's series with this label.
fn total(broker: &Broker, name: &str, label: &str) -> u64 {
    let text = scrape(broker.admin);
    let series = text
        .lines()
        .filter(|line| line.starts_with(name) && line.contains(label));
    series
        .map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
        .sum()
}

#[test]
fn a_client_logs_in_over_tls_with_each_mechanism() {
    let site = Site::with_certificates(PROGRAM);
    let token = issuer(&site);
    let oauth = "listeners.core.sasl=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER \
        security.oauth_jwks_file=@keys.json security.oauth_issuer=i security.oauth_audience=a";
    let broker = site.start(
        0,
        &format!("{SECURED} {oauth} security.super_users=User:admin"),
    );
    let mut admin = site.admin(&broker, &["a=,ü"]);
    admin.create_topic("t", 1, 1).unwrap();
    admin.create_acls(&[acl("allow a=,ü all topic t")]).unwrap();
    let good = token.clone();
    let mut written = Vec::new();
    let extended = BearerToken::new(token(600)).with_extension("pool", "a");
    for (login, bytes) in [
        (Login::plain("a=,ü", PASSWORD), 1),
        (scram("a=,ü"), 16 << 10),
        (Login::scram(Hash::Sha512, "a=,ü", PASSWORD), 1_000_000),
        (Login::token(move || Ok(good(600))), 250 << 10),
        (
            Login::async_token(move || std::future::ready(Ok(extended.clone()))),
            2,
        ),
    ] {
        let mut client = connect(broker.core, site.tls().with_login(login)).unwrap();
        written.push((0..=250).cycle().take(bytes).collect::<Vec<u8>>());
        produce(&mut client, "t", written.last().unwrap()).unwrap();
        assert!(consume(&mut client, "t") == written, "{bytes}");
    }
    let away = Login::token(|| Err("the issuer is away".to_owned()));
    let error = connect(broker.core, site.tls().with_login(away)).unwrap_err();
    assert!(
        error.may_pass() && error.to_string().contains("the issuer is away"),
        "{error}"
    );
    let stranger = Site::with_certificates(PROGRAM)
        .tls()
        .with_login(scram("admin"));
    for (security, part) in [
        (
            site.tls().with_login(Login::token(move || Ok(token(-600)))),
            "SASL_AUTHENTICATION_FAILED",
        ),
        (site.tls(), "closed"),
        (Security::default().with_login(scram("admin")), "protocol"),
        (stranger, "UnknownIssuer"),
    ] {
        let error = connect(broker.core, security).unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
    assert_eq!(total(&broker, "streambus_logins_total", "failure"), 1);
    assert!(total(&broker, "streambus_logins_total", "success") >= 5);
    assert!(total(&broker, "streambus_tls_handshakes_total", "success") >= 7);
    eventually("failed handshakes count", || {
        total(&broker, "streambus_tls_handshakes_total", "failure") >= 2
    });
    assert!(total(&broker, "streambus_certificate_expiry", "listeners.core") > 1_800_000_000);
    assert!(!site.logs().contains(PASSWORD));
}

#[test]
fn a_certificate_names_its_user() {
    let site = Site::with_certificates(PROGRAM);
    let other = Site::with_certificates(PROGRAM);
    let of = |issuer: &Site, name: &str| {
        issuer.good(&format!("security certificate {name} --dir ."));
        let [certificate, key] =
            ["pem", "key"].map(|end| issuer.path(&format!("client-{name}.{end}")));
        Security::default()
            .with_tls(Some(&site.path("ca.pem")), Some((&certificate, &key)))
            .unwrap()
    };
    for (clients, serves_anonymous) in [("required", false), ("optional", true)] {
        let mutual = format!(
            "listeners.core.sasl= listeners.core.tls_client_auth={clients} listeners.core.tls_ca_file=@ca.pem \
             security.tls_principal_rules=RULE:CN=app-(.*)/$1/L"
        );
        let broker = site.start(0, &format!("{SECURED} {mutual}"));
        let mut admin = connect(broker.core, of(&site, "app-Admin")).unwrap();
        admin.create_topic(clients, 1, 1).unwrap();
        admin
            .create_acls(&[acl("allow bob describe topic required")])
            .unwrap();
        assert_eq!(
            topics(&mut connect(broker.core, of(&site, "app-BOB")).unwrap()),
            ["required"]
        );
        assert!(
            connect(broker.core, of(&site, "admin")).is_err(),
            "no rule matches"
        );
        assert!(connect(broker.core, of(&other, "app-Admin")).is_err());
        let anonymous =
            connect(broker.core, site.tls()).map(|mut client| topics(&mut client).len());
        assert_eq!(anonymous.ok(), serves_anonymous.then_some(0));
    }
}

#[test]
fn unknown_users_and_wrong_passwords_look_alike() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} security.failed_login_delay_ms=300"));
    site.admin(&broker, &["alice"]);
    for login in [Login::plain, |user: &str, password: &str| {
        Login::scram(Hash::Sha512, user, password)
    }] {
        let refusals = ["alice", "admin", "nobody"].map(|user| {
            let began = Instant::now();
            let error =
                connect(broker.core, site.tls().with_login(login(user, "wrong"))).unwrap_err();
            assert!(began.elapsed() >= Duration::from_millis(300));
            error.to_string().replace(user, "USER")
        });
        assert!(refusals[0].contains("invalid credentials"), "{refusals:?}");
        assert!(
            refusals.iter().all(|one| *one == refusals[0]),
            "{refusals:?}"
        );
    }
    let mut wire = Wire::connect(broker.node);
    assert_eq!(wire.log_in("alice", "wrong").0, 58);
    assert_eq!(wire.receive(), None);
}

#[test]
fn a_stranger_gets_little_time_and_memory() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} security.login_timeout_ms=3000"));
    let began = Instant::now();
    let mut silent = [broker.node, broker.core].map(Wire::connect);
    let handshake = |mechanism: &'static str| SaslHandshakeRequest {
        mechanism: mechanism.into(),
    };
    let mut wires = [(); 5].map(|()| Wire::connect(broker.node));
    wires[0].send(&MetadataRequest::default(), 9).unwrap();
    wires[1].raw(&((64 << 10) + 1_u32).to_be_bytes()).unwrap();
    let offered = wires[2].ask(&handshake("GSSAPI"), 1, |it| {
        (it.error_code, it.mechanisms.len())
    });
    assert_eq!(offered, (33, 2));
    assert_eq!(
        wires[3].ask(&SaslAuthenticateRequest::default(), 1, |it| it.error_code),
        34
    );
    for _ in 0..8 {
        wires[4].ask(&ApiVersionsRequest::default(), 0, |_| ());
    }
    for (wire, reason) in wires.iter_mut().zip([
        "came before the login",
        "64 KiB",
        "does not offer",
        "",
        "too many",
    ]) {
        assert_eq!(wire.receive(), None);
        eventually(reason, || site.logs().contains(reason));
    }
    assert!(silent[0].receive().is_none() && silent[1].receive().is_none());
    assert!((3..crate::wire::PATIENCE.as_secs()).contains(&began.elapsed().as_secs()));

    // Version 0 of the handshake is followed by bare messages. A request may come right behind.
    let mut wire = Wire::connect(broker.node);
    assert_eq!(wire.ask(&handshake("PLAIN"), 0, |it| it.error_code), 0);
    let message = format!("\0admin\0{PASSWORD}");
    let request =
        streambus_client::request::encode(&MetadataRequest::default(), 9, 1, "test").unwrap();
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    wire.raw(&[&length, message.as_bytes(), &request.bytes].concat())
        .unwrap();
    assert_eq!(wire.receive(), Some(Vec::new()));
    assert_eq!(
        wire.answer::<MetadataRequest<'_>, _>(9, |it| it.brokers.len()),
        1
    );
}

#[test]
fn a_session_ends_unless_it_is_renewed() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} security.reauthenticate_ms=2000"));
    let mut admin = site.admin(&broker, &["alice"]);
    let [mut renewed, mut expired, mut swapped] = [(); 3].map(|()| wire_of(&broker, "alice"));
    assert_eq!(swapped.log_in("admin", PASSWORD).0, 58);
    assert_eq!(swapped.receive(), None);
    std::thread::sleep(Duration::from_millis(2_100));
    expired.send(&MetadataRequest::default(), 9).unwrap();
    assert_eq!(expired.receive(), None);
    assert_eq!(renewed.log_in("alice", PASSWORD), (0, 2_000));
    assert_eq!(
        renewed.ask(&MetadataRequest::default(), 9, |it| it.brokers.len()),
        1
    );
    // This call is not tried again on a new connection.
    admin.call(None, &MetadataRequest::default()).unwrap();
}

#[test]
fn the_connections_of_a_deleted_user_close() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["alice", "bob"]);
    let [mut alice, mut bob] = ["alice", "bob"].map(|user| wire_of(&broker, user));
    admin
        .set_password("bob", "another", &Hash::ALL, 8_192)
        .unwrap();
    admin.delete_credentials("alice", &Hash::ALL).unwrap();
    assert!(alice.receive().is_none());
    assert_eq!(
        bob.ask(&MetadataRequest::default(), 9, |it| it.brokers.len()),
        1
    );
    let users = admin.describe_users().unwrap();
    let users: Vec<_> = users
        .iter()
        .map(|user| (&*user.name, user.credentials[1]))
        .collect();
    assert_eq!(
        users,
        [
            ("admin", (Hash::Sha512, 4_096)),
            ("bob", (Hash::Sha512, 8_192))
        ]
    );
    for (user, iterations, part) in [
        ("admin", 4_096, "admin_password_file"),
        ("c", 4_095, "4096 to"),
        ("", 4_096, "Username"),
    ] {
        let error = admin
            .set_password(user, "x", &Hash::ALL, iterations)
            .unwrap_err()
            .to_string();
        assert!(error.contains(part), "{error}");
    }
    assert!(admin.delete_credentials("alice", &Hash::ALL).is_err());
}

#[test]
fn the_admin_port_speaks_https() {
    let site = Site::with_certificates(PROGRAM);
    let https = "admin.tls_cert_file=@node-localhost.pem admin.tls_key_file=@node-localhost.key \
        admin.tls_client_auth=required admin.tls_ca_file=@ca.pem";
    let broker = site.start(0, https);
    site.good("security certificate c --dir .");
    site.good(
        "profile create own --ca-file ca.pem --cert-file client-c.pem --key-file client-c.key",
    );
    // A client that never begins its handshake holds up nobody.
    let _silent = Wire::connect(broker.admin);
    let health = |more: &str| site.run(&format!("health {more}{}", broker.admin));
    assert_eq!(health("--profile own --admin https://").out, "ready\n");
    assert_eq!(
        health("--profile admin.profile --admin https://").code,
        Some(2)
    );
    assert!(health("--admin ").errors.contains("https://"));
}
