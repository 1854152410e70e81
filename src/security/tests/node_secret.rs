//! The secret that nodes share.

use super::*;

const SECRET: &str = "0123456789abcdef";

fn secret_of(folder: &Folder, text: &str) -> NodeSecret {
    folder.write("secret", text);
    let config = folder.config("cluster.secret_file=@secret");
    NodeSecret::load(&config).unwrap().unwrap()
}

#[test]
fn only_nodes_with_the_same_secret_finish_a_handshake() {
    let folder = Folder::new();
    let key = |text: &str| Arc::clone(&secret_of(&folder, text).keys()[0]);
    let own = key(SECRET);
    let same = key(&format!("{SECRET}\r\n"));
    let other = key("0123456789abcdeF");
    assert!(own.has_id(&same.id) && !own.has_id(&other.id));
    for (caller, callee, succeeds) in [
        (&own, &same, true),
        (&own, &other, false),
        (&other, &own, false),
    ] {
        let ended = shake(caller.connect().unwrap(), callee.accept().unwrap());
        assert_eq!(ended.is_ok(), succeeds);
    }
    // These callers trust the callee, so only the callee can refuse them.
    let seen = shake(own.connect().unwrap(), own.accept().unwrap()).unwrap();
    let trusted = tls::Authorities::of(seen.peer_certificates().unwrap().to_vec());
    let ciphers = Ciphers::default();
    let pair = folder.node(1);
    let chain = tls::certificates(pair.certificate.as_bytes()).unwrap();
    let foreign = ciphers.identity(chain, tls::private_key(pair.key.as_bytes()).unwrap());
    for (identity, expected) in [
        (None, rustls::Error::NoCertificatesPresented),
        (
            Some(foreign.unwrap()),
            rustls::CertificateError::UnknownIssuer.into(),
        ),
    ] {
        let config = ciphers.client(trusted.clone(), identity);
        let caller = tls::connection_to(config.into(), "node.streambus.invalid").unwrap();
        let ended = shake(caller.into(), own.accept().unwrap());
        assert_eq!(ended.err(), Some(expected));
    }
}

#[test]
fn golden_id_of_a_secret() {
    // The last half of PBKDF2-HMAC-SHA512 begins with it. Other releases must derive the same.
    let id = secret_of(&Folder::new(), SECRET).keys()[0].id;
    assert_eq!(
        u128::from_be_bytes(id),
        0xc746_800e_c196_b92e_7210_096a_a2ae_ed08
    );
}

#[test]
fn a_replaced_secret_counts_for_ten_minutes() {
    let folder = Folder::new();
    let secret = secret_of(&folder, SECRET);
    let ids = || secret.keys().map(|key| key.id);
    let [old, _] = ids();
    let began = Instant::now();
    folder.write("secret", "short");
    assert!(!secret.reload(began));
    assert_eq!(ids(), [old, old]);
    folder.write("secret", "another long secret");
    assert!(secret.reload(began));
    let [new, _] = ids();
    assert_ne!(new, old);
    for (minutes, expected) in [(9, [new, old]), (10, [new, new])] {
        assert!(secret.reload(began + Duration::from_mins(minutes)));
        assert_eq!(ids(), expected, "after {minutes} minutes");
    }
}

#[test]
fn only_the_password_of_the_admin_may_be_a_short_secret() {
    let folder = Folder::new();
    let short = "cluster.secret_file=@password";
    let error = folder.load(short).unwrap_err();
    assert!(error.contains("fewer than 16 bytes"), "{error}");
    folder.load(&format!("{short} {ADMIN}")).unwrap();
}
