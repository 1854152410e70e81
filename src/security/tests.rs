//! Settings and files, through [`NodeSecurity`].

mod issuing;
mod java;
mod logins;
mod node_secret;
mod shapes;

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use rustls::Connection;
use streambus_auth::{Mechanism, tls};
use streambus_settings::{Section, table};
use tempfile::TempDir;

use super::*;
use crate::advice::Severity;
use crate::authority::{Authority, NODE_SUBJECTS, PemPair};

/// A folder with an authority, a node's certificate and the admin's password.
struct Folder {
    dir: TempDir,
    authority: Authority,
}

impl Folder {
    fn new() -> Folder {
        let own = Authority::create().unwrap();
        let folder = Folder {
            dir: tempfile::tempdir().unwrap(),
            authority: Authority::open(&own).unwrap(),
        };
        folder.save("ca", &own);
        folder.save("node", &folder.node(100));
        folder.write("password", "first\r\n");
        folder
    }

    fn node(&self, days: u32) -> PemPair {
        self.authority
            .node("n", &["localhost".to_owned()], days)
            .unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn save(&self, name: &str, pair: &PemPair) {
        self.write(&format!("{name}.pem"), &pair.certificate);
        self.write(&format!("{name}.key"), &pair.key);
    }

    /// Settings from words such as `admin.tls_cert_file=@node.pem`, where `@` is this folder.
    fn config(&self, settings: &str) -> Config {
        let mut config = Config::default();
        let settings = settings.replace('@', &format!("{}/", self.dir.path().display()));
        for (path, value) in settings
            .split_whitespace()
            .map(|one| one.split_once('=').unwrap())
        {
            match path.split_once('.').unwrap() {
                ("main", key) => config.listeners.get_mut("main").unwrap().set(key, value),
                (section, key) => config.set(table::in_file(section, key).unwrap(), value),
            }
        }
        config
    }

    fn load(&self, settings: &str) -> Result<NodeSecurity, String> {
        NodeSecurity::load(&self.config(settings)).map_err(|error| error.to_string())
    }

    fn client(&self, ciphers: &Ciphers, own: Option<&PemPair>) -> Connection {
        let roots = tls::authorities(&fs::read(self.dir.path().join("ca.pem")).unwrap()).unwrap();
        let identity = own.map(|own| {
            let chain = tls::certificates(own.certificate.as_bytes()).unwrap();
            ciphers
                .identity(chain, tls::private_key(own.key.as_bytes()).unwrap())
                .unwrap()
        });
        tls::connection_to(ciphers.client(roots, identity).into(), "localhost")
            .unwrap()
            .into()
    }
}

const TLS: &str = "main.tls_cert_file=@node.pem main.tls_key_file=@node.key";
const OPEN_ADMIN: &str = "admin.address=0.0.0.0:1 admin.anonymous=change";
const ADMIN: &str = "security.admin_user=admin security.admin_password_file=@password";
const NODES: &str =
    "cluster.tls_cert_file=@node.pem cluster.tls_key_file=@node.key cluster.tls_ca_file=@ca.pem";

/// Returns the server's end.
fn shake(client: Connection, server: Connection) -> Result<Connection, rustls::Error> {
    let mut ends = [client, server];
    for turn in 0..6 {
        let mut bytes = Vec::new();
        while ends[turn % 2].write_tls(&mut bytes).unwrap() > 0 {}
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            ends[1 - turn % 2].read_tls(&mut rest).unwrap();
            ends[1 - turn % 2].process_new_packets()?;
        }
    }
    let [_, server] = ends;
    assert!(!server.is_handshaking());
    Ok(server)
}

fn accept(security: &NodeSecurity) -> Connection {
    security.listeners["main"]
        .tls
        .as_ref()
        .unwrap()
        .accept()
        .unwrap()
}

#[test]
fn wrong_settings_and_files_are_named_with_the_remedy() {
    let folder = Folder::new();
    folder.write("locked.key", "-----BEGIN ENCRYPTED PRIVATE KEY-----\n");
    let key = "main.tls_cert_file=@node.pem main.tls_key_file";
    let oauth = "main.sasl=OAUTHBEARER security.oauth_jwks_url";
    let claims = "security.oauth_issuer=i security.oauth_audience=a";
    let mutual = "main.tls_client_auth=optional main.tls_ca_file=@ca.pem";
    for (settings, part) in [
        (
            "main.tls_cert_file=@node.pem".to_owned(),
            "needs listeners.main.tls_key_file",
        ),
        (
            format!("{key}=@ca.key"),
            "not that of the first certificate",
        ),
        (format!("{key}=@locked.key"), "passphrase"),
        (format!("{key}=@missing"), "missing can't be read"),
        (
            format!("{key}=@node.pem"),
            "no complete `BEGIN PRIVATE KEY`",
        ),
        (
            format!("{TLS} main.tls_client_auth=required"),
            "needs listeners.main.tls_ca_file",
        ),
        (
            format!("{TLS} main.tls_ca_file=@ca.pem"),
            "needs listeners.main.tls_client_auth",
        ),
        (
            format!("{TLS} {mutual} {NODES}"),
            "any client could act as a node",
        ),
        (
            format!("{NODES} cluster.tls_node_subjects=CN=x"),
            "own subject",
        ),
        (
            "cluster.tls_ca_file=@ca.pem".to_owned(),
            "needs cluster.tls_cert_file",
        ),
        (
            "security.admin_user=a".to_owned(),
            "needs security.admin_password_file",
        ),
        (
            "security.tls_cipher_suites=RC4".to_owned(),
            "TLS_AES_128_GCM_SHA256",
        ),
        (
            "security.tls_principal_rules=RULE:x".to_owned(),
            "is no rule",
        ),
        (
            "main.sasl=OAUTHBEARER".to_owned(),
            "needs security.oauth_jwks_url",
        ),
        (
            format!("{oauth}=https://localhost"),
            "needs security.oauth_issuer",
        ),
        (
            format!("{oauth}=https://localhost security.oauth_issuer=i"),
            "oauth_audience",
        ),
        (
            format!("{oauth}=http://issuer.invalid/ {claims}"),
            "must begin with https://",
        ),
        ("audit.file=a".to_owned(), "audit.output"),
    ] {
        let error = folder.load(&settings).unwrap_err();
        assert!(error.contains(part), "{settings}: {error}");
    }
}

#[test]
fn unsafe_combinations_are_named() {
    let folder = Folder::new();
    let public = "main.host=0.0.0.0";
    let guarded = "security.authorize=true security.super_users=User:a";
    for (settings, expected) in [
        (String::new(), &[][..]),
        (public.to_owned(), &["is open"]),
        (format!("{public} {guarded}"), &[]),
        (format!("main.sasl=PLAIN {guarded}"), &["clear text"]),
        (
            format!("{public} main.sasl=SCRAM-SHA-256"),
            &["no TLS", "every user may"],
        ),
        (
            "security.authorize=true".to_owned(),
            &["no user is a super user"],
        ),
        (format!("{guarded};User:ANONYMOUS"), &["ANONYMOUS"]),
        ("cluster.address=10.0.0.1:9".to_owned(), &["act as a node"]),
        (format!("admin.address=0.0.0.0:1 {guarded}"), &[]),
        (OPEN_ADMIN.to_owned(), &["admin.anonymous opens"]),
        (format!("{OPEN_ADMIN} {guarded}"), &[]),
        (
            format!("registry.address=0.0.0.0:1 main.sasl=SCRAM-SHA-256 {guarded}"),
            &["registry at 0.0.0.0:1 takes passwords"],
        ),
        (
            format!(
                "registry.address=0.0.0.0:1 main.sasl=SCRAM-SHA-256 admin.tls_cert_file=c {guarded}"
            ),
            &[],
        ),
        (
            format!("admin.address=0.0.0.0:1 main.sasl=SCRAM-SHA-256 {guarded}"),
            &["takes passwords"],
        ),
    ] {
        let risks = advice::risks(&folder.config(&settings));
        let mut found = risks.iter().zip(expected);
        let are_named = found.all(|(risk, part)| risk.found.contains(part));
        assert!(
            are_named && risks.len() == expected.len(),
            "{settings}: {risks:?}"
        );
    }
}

#[test]
fn a_remedy_offers_only_settings_that_change_something() {
    let folder = Folder::new();
    let acls = "security.authorize=true";
    let public = "cluster.address=10.0.0.1:9";
    let words = |settings: &str| {
        let risks = advice::risks(&folder.config(settings)).into_iter();
        let lines = risks.map(|risk| format!("{}; {}", risk.found, risk.remedy));
        lines.collect::<Vec<_>>().join("\n")
    };
    let anonymous = "security.super_users=User:ANONYMOUS";
    for (settings, offered) in [
        (format!("{public} {acls}"), "cluster.trust_network"),
        (
            "main.host=:: main.sasl=PLAIN".to_owned(),
            "security.allow_clear_text_sasl",
        ),
        (
            format!("admin.address=0.0.0.0:1 {ADMIN}"),
            "security.allow_clear_text_http",
        ),
        (format!("{OPEN_ADMIN} {anonymous}"), "security.authorize"),
        (format!("main.host=:: {anonymous}"), "security.authorize"),
    ] {
        assert!(words(&settings).contains(offered), "{settings}");
        let after = words(&format!("{settings} {offered}=true"));
        assert!(!after.is_empty() && !after.contains(offered), "{after}");
    }
    assert!(!words("main.sasl=PLAIN").contains("allow_clear_text_sasl"));
    assert!(!words(public).contains("trust_network"));
    let proxied = format!("{acls} cluster.address=localhost:9 cluster.listen_address=0.0.0.0:8");
    assert!(words(&proxied).contains("cluster.listen_address 0.0.0.0:8"));
}

#[test]
fn unsafe_settings_are_refused_unless_allowed() {
    let folder = Folder::new();
    let severities = |settings: &str| {
        let risks = advice::risks(&folder.config(settings));
        let all = risks.iter().map(|risk| risk.severity);
        all.filter(|it| *it != Severity::Warning)
            .collect::<Vec<_>>()
    };
    let set_mode = |name: &str, mode| {
        let permissions = fs::Permissions::from_mode(mode);
        fs::set_permissions(folder.dir.path().join(name), permissions).unwrap();
    };
    set_mode("", 0o700);
    let public = "cluster.address=10.0.0.1:9";
    let proxied = "cluster.address=localhost:9 cluster.listen_address=0.0.0.0:9";
    let acls = "security.authorize=true";
    let logins = "main.sasl=SCRAM-SHA-256";
    let for_nodes = [
        "cluster.trust_network=true",
        "cluster.secret_file=s",
        "cluster.tls_cert_file=c",
    ];
    let for_sasl = ["security.allow_clear_text_sasl=true", "main.host=::1", TLS];
    let for_http = [
        "security.allow_clear_text_http=true",
        "admin.tls_cert_file=c",
    ];
    for (settings, remedies) in [
        (format!("{public} {acls}"), &for_nodes[..]),
        (format!("{public} {logins}"), &for_nodes),
        (
            format!("{public} main.tls_client_auth=required"),
            &for_nodes,
        ),
        (format!("{proxied} {acls}"), &for_nodes),
        (format!("cluster.address=a.example:9 {acls}"), &for_nodes),
        ("main.host=:: main.sasl=PLAIN".to_owned(), &for_sasl),
        ("main.host=:: main.sasl=OAUTHBEARER".to_owned(), &for_sasl),
        (format!("admin.address=0.0.0.0:1 {ADMIN}"), &for_http),
        (format!("registry.address=[::]:1 {logins}"), &for_http),
    ] {
        assert_eq!(severities(&settings), [Severity::Refused], "{settings}");
        for remedy in remedies {
            assert_eq!(severities(&format!("{settings} {remedy}")), [], "{remedy}");
        }
    }
    assert_eq!(severities(public), []);
    assert_eq!(severities(&format!("cluster.address=[::1]:9 {acls}")), []);
    let halfway = format!("{public} {acls} {NODES} cluster.tls_required=false");
    assert_eq!(severities(&halfway), [Severity::RefusedInNewNode]);

    // Nobody else gets into a private directory for temporary files.
    let mode_of = |path: &std::path::Path| fs::metadata(path).unwrap().permissions().mode();
    let mut above = folder.dir.path().ancestors().skip(1);
    let is_reachable = above.all(|path| mode_of(path) & 1 == 1);
    let allowed = "security.allow_readable_secrets=true";
    for (directory, file, more, is_refused) in [
        (0o755, 0o644, "", is_reachable),
        (0o755, 0o644, allowed, false),
        (0o755, 0o640, "", false),
        (0o750, 0o644, "", false),
    ] {
        set_mode("", directory);
        set_mode("password", file);
        let expected = Vec::from_iter(is_refused.then_some(Severity::Refused));
        for setting in [
            ADMIN,
            "cluster.secret_file=@password",
            "tiering.key_file=@password",
            "tracing.headers_file=@password",
        ] {
            assert_eq!(severities(&format!("{setting} {more}")), expected);
        }
    }
}

#[test]
fn the_protection_follows_from_the_settings() {
    use Protection as P;
    let folder = Folder::new();
    let acls = "security.authorize=true";
    let public = "main.sasl=SCRAM-SHA-256 cluster.address=10.0.0.1:9";
    let secret = format!("{public} cluster.secret_file=s");
    let limits = P::LIMITS_ANONYMOUS;
    for (settings, facts) in [
        (String::new(), &[][..]),
        (acls.to_owned(), &[P::ACLS, limits, P::DENIES_BY_DEFAULT]),
        (
            format!("{acls} security.super_users=User:ANONYMOUS"),
            &[P::ACLS, P::DENIES_BY_DEFAULT],
        ),
        (
            format!("{acls} security.allow_everyone_if_no_acl_found=true"),
            &[P::ACLS, limits],
        ),
        (public.to_owned(), &[limits, P::NEEDS_PROOF, P::UNSAFE]),
        (format!("{public} cluster.trust_network=true"), &[limits]),
        (format!("main.sasl=PLAIN {OPEN_ADMIN}"), &[P::UNSAFE]),
        (
            format!("{secret} cluster.tls_required=false"),
            &[limits, P::NEEDS_PROOF, P::SECRET],
        ),
        (
            secret,
            &[limits, P::NEEDS_PROOF, P::SECRET, P::DEMANDS_PROOF],
        ),
    ] {
        let config = folder.config(&settings);
        let expected = P(facts.iter().map(|fact| fact.0).sum());
        let found = advice::protection(&config, &advice::risks(&config));
        assert_eq!(found, expected, "{settings}");
    }
}

#[test]
fn versions_and_suites_are_those_of_the_settings() {
    let folder = Folder::new();
    let old = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
    for (settings, client, expected) in [
        (String::new(), "TLSv1.3", Some("TLS13_AES_128_GCM_SHA256")),
        (
            String::new(),
            "TLSv1.2",
            Some("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
        ),
        ("security.tls_versions=TLSv1.3".to_owned(), "TLSv1.2", None),
        (
            format!("security.tls_cipher_suites={old}"),
            "TLSv1.2",
            Some(old),
        ),
        (format!("security.tls_cipher_suites={old}"), "TLSv1.3", None),
    ] {
        let security = folder.load(&format!("{TLS} {settings}")).unwrap();
        let ciphers = Ciphers::named(&[client.to_owned()], &[]).unwrap();
        let server = shake(folder.client(&ciphers, None), accept(&security)).ok();
        let suite = server.and_then(|it| it.negotiated_cipher_suite()?.suite().as_str());
        assert_eq!(suite, expected, "{settings} {client}");
    }
}

#[test]
fn a_client_of_the_same_authority_is_no_node() {
    let folder = Folder::new();
    let mut config = folder.config(NODES);
    config.cluster.tls_node_subjects = Some(NODE_SUBJECTS.to_owned());
    let security = NodeSecurity::load(&config).unwrap();
    let nodes = security.node_certificates().unwrap();
    let disguised = folder.authority.client("n,OU=StreamBus nodes", 1).unwrap();
    for (own, is_node) in [(folder.node(1), true), (disguised, false)] {
        let client = folder.client(&Ciphers::default(), Some(&own));
        let server = shake(client, nodes.accept().unwrap()).unwrap();
        let shown = &server.peer_certificates().unwrap()[0];
        assert_eq!(nodes.check_node(Some(shown)).is_ok(), is_node);
    }
    for stranger in [None, Some(Folder::new().node(1))] {
        let client = folder.client(&Ciphers::default(), stranger.as_ref());
        assert!(shake(client, nodes.accept().unwrap()).is_err());
    }
}

#[test]
fn files_are_read_again_and_a_bad_one_keeps_the_old() {
    // The files are behind a link that is replaced, as in Kubernetes.
    let folder = Folder::new();
    let swap = |version: &str, pair: &PemPair| {
        let dir = folder.dir.path();
        fs::create_dir(dir.join(version)).unwrap();
        folder.save(&format!("{version}/node"), pair);
        symlink(version, dir.join("next")).unwrap();
        fs::rename(dir.join("next"), dir.join("data")).unwrap();
    };
    swap("1", &folder.node(100));
    let security = folder
        .load(&format!("{ADMIN} {}", TLS.replace('@', "@data/")))
        .unwrap();
    let mut upkeep = Upkeep {
        registry: Registry::new(),
        warns_within: Duration::from_hours(24 * 30),
        warned: BTreeMap::new(),
    };
    let first = security.expiries();
    let certificate = folder.node(3).certificate;
    let key = folder.node(3).key;
    swap("2", &PemPair { certificate, key });
    folder.write("password", "");
    assert_eq!([security.reload(), security.reload()], [2, 0]);
    upkeep.report(&security);
    assert!(security.expiries() == first && upkeep.warned.is_empty());
    assert!(shake(folder.client(&Ciphers::default(), None), accept(&security)).is_ok());
    assert!(logins::plain(&security, "\0admin\0first").is_ok());

    swap("expired", &folder.node(0));
    assert_eq!((security.reload(), security.expiries()), (1, first.clone()));

    swap("3", &folder.node(3));
    folder.write("password", "second");
    assert_eq!(security.reload(), 0);
    upkeep.report(&security);
    let (setting, end) = security.expiries().remove(0);
    assert!(end < first[0].1 && upkeep.warned.contains_key(&setting));
    let series = format!("{{setting=\"listeners.main.tls_cert_file\"}} {end}");
    assert!(upkeep.registry.render().contains(&series));
    assert!(logins::plain(&security, "\0admin\0first").is_err());
    assert!(logins::plain(&security, "\0admin\0second").is_ok());
}

/// A certificate for localhost that is its own authority, as `openssl req -x509` makes it.
fn self_signed(valid_in: Duration) -> PemPair {
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_before = (SystemTime::now() + valid_in).into();
    let key = rcgen::KeyPair::generate().unwrap();
    PemPair {
        certificate: params.self_signed(&key).unwrap().pem(),
        key: key.serialize_pem(),
    }
}

#[test]
fn a_new_certificate_waits_for_its_start() {
    let folder = Folder::new();
    folder.save("node", &folder.node(100));
    let security = folder.load(TLS).unwrap();
    let first = security.expiries();
    folder.save("node", &self_signed(Duration::from_hours(1)));
    assert_eq!((security.reload(), security.expiries()), (1, first.clone()));
    folder.save("node", &self_signed(Duration::from_secs(2)));
    let began = Instant::now();
    while security.expiries() == first {
        assert!(began.elapsed() < Duration::from_mins(1));
        security.reload();
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_client_trusts_a_self_signed_certificate_only_if_it_has_that_one() {
    let folder = Folder::new();
    for (valid_in, trusted, is_accepted) in [
        (0, "node.pem", true),
        (0, "other.pem", false),
        (1, "node.pem", false),
    ] {
        folder.save("node", &self_signed(Duration::from_hours(valid_in)));
        folder.save("other", &self_signed(Duration::ZERO));
        let security = folder.load(TLS).unwrap();
        let config = tls::client_from_files(Some(&folder.dir.path().join(trusted)), None).unwrap();
        for (host, is_named) in [("localhost", true), ("other.example", false)] {
            let client = tls::connection_to(Arc::clone(&config), host).unwrap();
            let shaken = shake(client.into(), accept(&security));
            assert_eq!(
                shaken.is_ok(),
                is_accepted && is_named,
                "{valid_in} {trusted} {host}"
            );
        }
    }
}

#[test]
fn wrong_settings_of_kerberos_are_named() {
    let folder = Folder::new();
    folder.write(
        "http.keytab",
        "\x05\x02\0\0\0\x0e\0\x02\0\x01R\0\x04HTTP\0\x01h",
    );
    let keytab = "security.kerberos_keytab_file";
    for (settings, expected) in [
        (String::new(), "GSSAPI needs security.kerberos_keytab_file"),
        (format!("{keytab}=@none"), "can't be read"),
        (format!("{keytab}=@password"), "is no keytab"),
        (
            format!("{keytab}=@http.keytab"),
            r#"no key of "kafka/HOST", only of {"HTTP/h@R"}"#,
        ),
        (
            format!("{keytab}=@http.keytab security.kerberos_service_name=bus"),
            "bus/HOST",
        ),
        (
            "security.kerberos_principal_rules=RULE:a/b/".to_owned(),
            "is no rule",
        ),
    ] {
        let error = folder
            .load(&format!("main.sasl=GSSAPI {settings}"))
            .unwrap_err();
        assert!(error.contains(expected), "{settings}: {error}");
    }
}

#[test]
fn a_listener_reads_stores_with_their_passwords() {
    let folder = Folder::new();
    fs::write(
        folder.dir.path().join("p12"),
        include_bytes!("../../shards/pkcs12/sample.p12"),
    )
    .unwrap();
    let mut settings = "main.tls_cert_file=@p12 main.tls_key_file=@p12 main.tls_ca_file=@p12 main.tls_client_auth=required".to_owned();
    for password in ["main.tls_key_password_file", "main.tls_ca_password_file"] {
        let error = folder.load(&settings).unwrap_err();
        assert!(error.ends_with(password), "{error}");
        let alone = format!(" {password}=@password");
        assert!(folder.load(&alone).unwrap_err().contains("needs"));
        settings.push_str(&alone);
    }
    let node = folder.load(&settings).unwrap();
    folder.write("password", "second");
    assert_eq!((node.reload(), node.expiries().len()), (1, 2));
}
