//! Certificates and keys as people have them.

use streambus_auth::tls::{client_from_files, try_handshake};

use super::*;

const NAMED: &str = "subjectAltName=DNS:localhost";

impl Folder {
    /// Each end has a pair, and trusts a file. The error is the same in both versions of TLS.
    #[track_caller]
    fn meet(
        &self,
        (server, of_clients): (&str, &str),
        (client, of_servers): (&str, &str),
        expected: &str,
    ) {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let settings = format!(
                "{} main.tls_client_auth=required main.tls_ca_file=@{of_clients}.pem security.tls_versions={version}",
                TLS.replace("node", server)
            );
            let node = self.load(&settings).unwrap();
            let file = |name: &str, end: &str| self.dir.path().join(name).with_extension(end);
            let own = client_from_files(
                Some(&file(of_servers, "pem")),
                Some((&file(client, "pem"), &file(client, "key"))),
            );
            let met = try_handshake(
                own.unwrap(),
                node.servers().next().unwrap().config(),
                "localhost",
            );
            let said = met.map_or_else(|error| error.to_string(), |()| "met".to_owned());
            assert!(
                said.contains(expected),
                "{server} and {client} in {version}: {said}"
            );
        }
    }
}

#[test]
fn a_certificate_is_verified_or_pinned_or_its_refusal_has_the_remedy() {
    let folder = Folder::new();
    for name in ["own", "twin"] {
        folder.sign_itself(name, 30);
    }
    let leaf = "basicConstraints=CA:FALSE";
    folder.sign_version_1("bare", "localhost", "ca");
    folder.sign("plain", "localhost", "ca", "");
    folder.sign("cn", "localhost", "ca", leaf);
    folder.sign("far", "elsewhere", "ca", leaf);
    folder.sign("masked", "localhost", "ca", "subjectAltName=DNS:elsewhere");
    folder.sign("forged", "admin", "cn", NAMED);
    folder.sign(
        "narrow",
        "narrow",
        "ca",
        "basicConstraints=CA:TRUE nameConstraints=permitted;DNS:example.com",
    );
    folder.sign("beyond", "localhost", "narrow", leaf);
    // A certificate, the file that the other end trusts, and what it gets as a server and a client.
    for (name, trusted, as_server, as_client) in [
        ("own", "own", "met", "met"),
        ("twin", "own", ">> ca.pem", ">> ca.pem"),
        ("bare", "bare", "met", "met"),
        ("bare", "ca", "-extfile", "-extfile"),
        ("plain", "plain", "met", "met"),
        ("plain", "ca", "met", "met"),
        ("cn", "ca", "met", "met"),
        ("cn", "cn", "met", "met"),
        ("far", "ca", "no subjectAltName", "met"),
        ("far", "far", "no subjectAltName", "met"),
        ("masked", "ca", "not valid for name", "met"),
        ("forged", "cn", "UnknownIssuer", "UnknownIssuer"),
        ("beyond", "narrow", "no subjectAltName", "met"),
    ] {
        folder.meet((name, "ca"), ("node", trusted), as_server);
        folder.meet(("node", trusted), (name, "ca"), as_client);
    }
    folder.sign_itself("own", -1);
    folder.meet(("node", "own"), ("own", "ca"), "Expired");
}

#[test]
fn a_pinned_certificate_is_worthless_without_its_key() {
    let folder = Folder::new();
    folder.sign_version_1("bare", "localhost", "ca");
    for version in ["TLSv1.2", "TLSv1.3"] {
        let ciphers = Ciphers::named(&[version.to_owned()], &[]).unwrap();
        let key = tls::private_key(folder.text("node.key").as_bytes()).unwrap();
        let key = ciphers
            .provider()
            .key_provider
            .load_private_key(key)
            .unwrap();
        let chain = tls::certificates(folder.text("bare.pem").as_bytes()).unwrap();
        let tried = ciphers.try_serving(rustls::sign::CertifiedKey::new(chain, key).into());
        assert_eq!(tried, Err(rustls::CertificateError::BadSignature.into()));
    }
}

#[test]
fn a_chain_works_in_any_order_and_however_it_was_joined() {
    let folder = Folder::new();
    folder.sign("middle", "middle", "ca", "basicConstraints=CA:TRUE");
    folder.sign("leaf", "leaf", "middle", NAMED);
    let parts = ["ca.pem", "middle.pem", "leaf.pem", "leaf.key"]
        .map(|name| folder.text(name).trim().to_owned());
    for (joint, line_end) in [
        ("\n", "\n"),
        ("", "\n"),
        ("\r\n\u{feff}", "\r\n"),
        (" ", " "),
        ("\n-------\n", "\n  "),
    ] {
        for file in ["leaf.pem", "leaf.key"] {
            folder.write(file, &parts.join(joint).replace('\n', line_end));
        }
        folder.meet(("leaf", "ca"), ("leaf", "ca"), "met");
    }
}

#[test]
fn a_new_pair_is_tried_before_it_is_taken() {
    let folder = Folder::new();
    folder.save("stranger", &Authority::create().unwrap());
    folder.sign("node", "n", "ca", NAMED);
    let settings = format!("{NODES} cluster.address=localhost:1 cluster.tls_node_subjects=CN=n");
    let node = folder.load(&settings).unwrap();
    let listener = folder.load(TLS).unwrap();
    let only = |usage| format!("{NAMED} extendedKeyUsage={usage}");
    // The last columns: the failures of a node and of a listener, and what a start says.
    for (name, issuer, extensions, failures, at_start) in [
        ("n", "ca", &*only("serverAuth"), [1, 0], "lacks clientAuth"),
        ("n", "ca", &only("clientAuth"), [1, 1], "lacks serverAuth"),
        (
            "n",
            "ca",
            "subjectAltName=DNS:elsewhere",
            [1, 0],
            "not valid for name",
        ),
        ("m", "ca", NAMED, [1, 0], "does not match"),
        ("n", "stranger", NAMED, [1, 0], ""),
        ("n", "ca", NAMED, [0, 0], ""),
    ] {
        folder.sign("node", name, issuer, extensions);
        assert_eq!(
            [node.reload(), listener.reload()],
            failures,
            "{name} {issuer} {extensions}"
        );
        let said = folder.load(&settings).err().unwrap_or_default();
        assert!(said.contains(at_start), "{said}");
    }
}

#[test]
fn a_pinned_client_cannot_pose_as_a_node() {
    let folder = Folder::new();
    for name in ["node", "client"] {
        folder.sign(name, name, "ca", NAMED);
    }
    folder.write(
        "ca.pem",
        &(folder.text("node.pem") + &folder.text("client.pem")),
    );
    let settings = format!(
        "{NODES} {TLS} cluster.address=localhost:1 main.tls_client_auth=required main.tls_ca_file=@ca.pem"
    );
    let said = folder.load(&settings).err().unwrap();
    assert!(said.contains("could act as a node"), "{said}");
    folder
        .load(&format!("{settings} cluster.tls_node_subjects=CN=node"))
        .unwrap();
}
