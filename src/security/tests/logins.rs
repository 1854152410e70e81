//! Exchanges of each mechanism.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Mutex;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use streambus_auth::scram::{Credential, Hash, ScramClient};

use super::*;
use crate::login::{Exchange, Step, Users};

const NOW_MS: i64 = 1_000_000_000;

/// Alice has a password for SHA-512, with a salt like those of Java.
struct Alice;

impl Users for Alice {
    fn credential(&self, user: &str, hash: Hash) -> Option<Credential> {
        self.example(hash)
            .filter(|_| user == "alice" && hash == Hash::Sha512)
    }

    fn example(&self, _: Hash) -> Option<Credential> {
        let salt = b"0123456789abcdefghijklmnop".to_vec();
        let salted = Hash::Sha512.salted(b"pw", &salt, 4_100);
        Some(Credential::of_salted(Hash::Sha512, &salted, salt, 4_100))
    }

    fn decoy_key(&self) -> &[u8] {
        b"key"
    }
}

fn step(exchange: Exchange, message: &[u8], node: &NodeSecurity) -> Step {
    match exchange.step(message, node, &Alice, NOW_MS) {
        Step::Slow(work) => work(),
        step => step,
    }
}

/// The user, or the reason for the log.
fn outcome(step: Step) -> Result<String, String> {
    let Step::Done(done) = step else {
        panic!("the exchange goes on")
    };
    done.map(|it| it.user).map_err(|it| it.reason)
}

pub(super) fn plain(node: &NodeSecurity, message: &str) -> Result<String, String> {
    outcome(step(
        Exchange::new(Mechanism::Plain),
        message.as_bytes(),
        node,
    ))
}

/// The salt, the iterations and the outcome.
fn scram(
    node: &NodeSecurity,
    hash: Hash,
    user: &str,
    password: &str,
) -> (Vec<u8>, u32, Result<String, String>) {
    let (client, first) = ScramClient::begin(hash, user, "nonce".to_owned());
    let Step::Reply(next, sent) = step(Exchange::new(Mechanism::Scram(hash)), &first, node) else {
        panic!("{user} is refused early");
    };
    let mut seen = (Vec::new(), 0);
    let proved = client.prove(&sent, |salt, rounds| {
        seen = (salt.to_vec(), rounds);
        hash.salted(password.as_bytes(), salt, rounds)
    });
    (
        seen.0,
        seen.1,
        outcome(step(next, &proved.unwrap().1, node)),
    )
}

#[test]
fn plain_checks_the_stored_hash_and_acts_as_nobody_else() {
    let node = Folder::new().load(ADMIN).unwrap();
    for (message, expected) in [
        ("\0alice\0pw", Some("alice")),
        ("alice\0alice\0pw", Some("alice")),
        ("\0admin\0first", Some("admin")),
        ("admin\0alice\0pw", None),
        ("\0alice\0pW", None),
        ("\0alice\0pw\0", None),
        ("\0bob\0", None),
        ("alice", None),
    ] {
        assert_eq!(
            plain(&node, message).ok().as_deref(),
            expected,
            "{message:?}"
        );
    }
}

#[test]
fn a_decoy_is_stable_and_looks_like_a_user() {
    let node = Folder::new().load(ADMIN).unwrap();
    let mut salts = BTreeSet::new();
    for (hash, user, password, succeeds) in [
        (Hash::Sha512, "alice", "pw", true),
        (Hash::Sha256, "alice", "pw", false),
        (Hash::Sha512, "bob", "pw", false),
        (Hash::Sha512, "carol", "", false),
        (Hash::Sha512, "admin", "first", true),
        (Hash::Sha256, "admin", "first", true),
    ] {
        let (salt, iterations, outcome) = scram(&node, hash, user, password);
        assert_eq!(
            (salt.len(), iterations, outcome.is_ok()),
            (26, 4_100, succeeds),
            "{user}"
        );
        assert!(salt.iter().all(u8::is_ascii_alphanumeric));
        let again = scram(&node, hash, user, "wrong");
        assert!(
            again.0 == salt && again.2.is_err() && salts.insert(salt),
            "{user}"
        );
    }
}

struct Issuer {
    key: EncodingKey,
    id: &'static str,
}

impl Issuer {
    fn new(id: &'static str) -> Issuer {
        let key = EncodingKey::from_ec_der(
            &rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
                .unwrap()
                .serialize_der(),
        );
        Issuer { key, id }
    }

    fn set(&self) -> String {
        let mut jwk = Jwk::from_encoding_key(&self.key, Algorithm::ES256).unwrap();
        jwk.common.key_id = Some(self.id.to_owned());
        json!({"keys": [{"kty": "oct", "kid": "shared", "k": "c2VjcmV0"}, jwk]}).to_string()
    }

    fn token(&self, changes: &Value) -> String {
        let mut claims =
            json!({"iss": "i", "aud": ["x", "a"], "name": "eve", "iat": 999_000, "exp": 1_000_100});
        let all = claims.as_object_mut().unwrap();
        all.extend(changes.as_object().unwrap().clone());
        all.retain(|_, value| !value.is_null());
        signed(Algorithm::ES256, self.id, &claims, &self.key)
    }
}

fn signed(algorithm: Algorithm, id: &str, claims: &Value, key: &EncodingKey) -> String {
    let mut header = Header::new(algorithm);
    header.kid = Some(id.to_owned());
    jsonwebtoken::encode(&header, claims, key).unwrap()
}

fn bearer(node: &NodeSecurity, acting: &str, token: &str) -> Result<String, String> {
    let message = format!("n,{acting},\x01auth=Bearer {token}\x01trace=1\x01\x01");
    match step(
        Exchange::new(Mechanism::OAuthBearer),
        message.as_bytes(),
        node,
    ) {
        Step::Reply(next, _) => outcome(step(next, b"\x01", node)),
        done => outcome(done),
    }
}

const OAUTH: &str = "main.sasl=OAUTHBEARER security.oauth_issuer=i security.oauth_audience=a,b security.oauth_user_claim=name";

#[test]
fn only_a_signed_token_for_this_cluster_is_accepted() {
    let folder = Folder::new();
    let issuer = Issuer::new("k");
    folder.write("keys", &issuer.set());
    let node = folder
        .load(&format!("{OAUTH} security.oauth_jwks_file=@keys"))
        .unwrap();
    for (changes, expected) in [
        (json!({}), "eve"),
        (
            json!({"aud": "b", "exp": 999_980.5, "nbf": 1_000_020}),
            "eve",
        ),
        (json!({"exp": 999_960}), "expired"),
        (json!({"exp": null}), "without exp"),
        (json!({"iat": null}), "eve"),
        (json!({"iat": 1_000_040}), "not valid yet"),
        (json!({"nbf": 1_000_040}), "not valid yet"),
        (json!({"aud": "x"}), "another audience"),
        (json!({"aud": null}), "without iss or aud"),
        (json!({"iss": "j"}), "another issuer"),
        (json!({"iss": null}), "without iss or aud"),
        (json!({"name": 7, "sub": "eve"}), "oauth_user_claim"),
    ] {
        let found = bearer(&node, "", &issuer.token(&changes)).unwrap_or_else(|reason| reason);
        assert!(found.contains(expected), "{changes}: {found}");
    }
    let good = issuer.token(&json!({}));
    let payload = good.split('.').nth(1).unwrap();
    let claims = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).unwrap()).unwrap();
    let hashed = |id, key: &[u8]| {
        signed(
            Algorithm::HS256,
            id,
            &claims,
            &EncodingKey::from_secret(key).unwrap(),
        )
    };
    for forged in [
        format!(
            "{}.{payload}.",
            URL_SAFE_NO_PAD.encode(r#"{"alg":"none","kid":"k"}"#)
        ),
        hashed("k", issuer.set().as_bytes()),
        hashed("shared", b"secret"),
        Issuer::new("k").token(&json!({})),
    ] {
        assert!(bearer(&node, "", &forged).is_err(), "{forged}");
    }
    assert!(bearer(&node, "a=eve", &good).is_ok() && bearer(&node, "a=admin", &good).is_err());
}

#[test]
fn keys_are_fetched_and_fetched_again_for_an_unknown_one() {
    let folder = Folder::new();
    let old = Issuer::new("old");
    let new = Issuer::new("new");
    let https = folder.load(TLS).unwrap().listeners["main"]
        .tls
        .as_ref()
        .unwrap()
        .config();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let set = Arc::new(Mutex::new(old.set()));
    let port = listener.local_addr().unwrap().port();
    let served = Arc::clone(&set);
    thread::spawn(move || {
        for socket in listener.incoming() {
            let connection = rustls::ServerConnection::new(Arc::clone(&https)).unwrap();
            let mut stream = BufReader::new(rustls::StreamOwned::new(connection, socket.unwrap()));
            let _ = (&mut stream)
                .lines()
                .map_while(Result::ok)
                .find(String::is_empty);
            let set = served.lock().unwrap().clone();
            let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length";
            let _ = write!(stream.get_mut(), "{head}: {}\r\n\r\n{set}", set.len());
        }
    });
    let start = |more: &str| {
        let settings = format!("{OAUTH} security.oauth_jwks_url=https://localhost:{port}/ {more}");
        NodeSecurity::start(&folder.config(&settings), &Registry::new()).unwrap()
    };
    let accepts =
        |node: &NodeSecurity, issuer: &Issuer| bearer(node, "", &issuer.token(&json!({}))).is_ok();
    let until = |condition: &dyn Fn() -> bool| {
        let began = Instant::now();
        while !condition() {
            assert!(began.elapsed() < Duration::from_mins(1));
            thread::sleep(Duration::from_millis(20));
        }
    };
    assert!(
        !accepts(&start(""), &old),
        "the system does not trust this server"
    );
    let hourly = start("security.oauth_ca_file=@ca.pem");
    let often = start("security.oauth_ca_file=@ca.pem security.oauth_refresh_ms=1000");
    until(&|| accepts(&hourly, &old) && accepts(&often, &old));
    *set.lock().unwrap() = new.set();
    until(&|| accepts(&hourly, &new));
    until(&|| !accepts(&often, &old));
}

#[test]
fn a_modulus_may_begin_with_a_zero() {
    let folder = Folder::new();
    let key = tls::private_key(issuing::traditional_rsa_key().as_bytes()).unwrap();
    let issuer = EncodingKey::from_rsa_der(key.secret_der());
    let mut jwk = json!(Jwk::from_encoding_key(&issuer, Algorithm::RS256).unwrap());
    let modulus = URL_SAFE_NO_PAD.decode(jwk["n"].as_str().unwrap()).unwrap();
    jwk["n"] = URL_SAFE_NO_PAD.encode([&[0], &modulus[..]].concat()).into();
    jwk["kid"] = "k".into();
    folder.write("keys", &json!({"keys": [jwk]}).to_string());
    let node = folder
        .load(&format!("{OAUTH} security.oauth_jwks_file=@keys"))
        .unwrap();
    let claims = json!({"iss": "i", "aud": "a", "name": "eve", "exp": 1_000_100});
    let token = signed(Algorithm::RS256, "k", &claims, &issuer);
    assert_eq!(bearer(&node, "", &token).unwrap(), "eve");
}

fn node_with_keys(folder: &Folder, keys: &[Value]) -> NodeSecurity {
    folder.write("keys", &json!({ "keys": keys }).to_string());
    let settings = format!("{OAUTH} security.oauth_jwks_file=@keys");
    folder.load(&settings).unwrap()
}

#[test]
fn each_key_with_the_same_id_verifies_its_tokens() {
    let issuers = [Issuer::new("k"), Issuer::new("k")];
    let rsa = tls::private_key(issuing::traditional_rsa_key().as_bytes()).unwrap();
    let rsa = EncodingKey::from_rsa_der(rsa.secret_der());
    let signers = [
        (&rsa, Algorithm::RS256),
        (&rsa, Algorithm::PS256),
        (&issuers[0].key, Algorithm::ES256),
        (&issuers[1].key, Algorithm::ES256),
    ];
    let keys = signers.map(|(key, algorithm)| {
        let mut jwk = json!(Jwk::from_encoding_key(key, algorithm).unwrap());
        jwk["kid"] = "k".into();
        jwk
    });
    let node = node_with_keys(&Folder::new(), &keys);
    let claims = json!({"iss": "i", "aud": "a", "name": "eve", "exp": 1_000_100});
    let outcome = |key, algorithm| bearer(&node, "", &signed(algorithm, "k", &claims, key));
    for (key, algorithm) in signers {
        assert_eq!(outcome(key, algorithm).unwrap(), "eve", "{algorithm:?}");
    }
    let unlisted = outcome(&rsa, Algorithm::RS512).unwrap_err();
    assert!(unlisted.contains("another algorithm"), "{unlisted}");
    let foreign = bearer(&node, "", &Issuer::new("k").token(&json!({}))).unwrap_err();
    assert!(foreign.contains("wrong signature"), "{foreign}");
}

#[test]
fn a_token_may_be_signed_with_es512() {
    use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
    let new_key = || EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap();
    let key = new_key();
    let (x, y) = key.public_key().as_ref()[1..].split_at(66);
    let [x, y] = [x, y].map(|number| URL_SAFE_NO_PAD.encode(number));
    let jwk = json!({"kty": "EC", "crv": "P-521", "alg": "ES512", "x": x, "y": y});
    let node = node_with_keys(&Folder::new(), &[jwk]);
    let token = |key: &EcdsaKeyPair, header: Value| {
        let claims = json!({"iss": "i", "aud": "a", "name": "eve", "exp": 1_000_100});
        let parts = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let message = parts.join(".");
        let signature = key.sign(&aws_lc_rs::rand::SystemRandom::new(), message.as_bytes());
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature.unwrap()))
    };
    for (signer, header, expected) in [
        (&key, json!({"alg": "ES512"}), "eve"),
        (&new_key(), json!({"alg": "ES512"}), "wrong signature"),
        (&key, json!({"alg": "ES256"}), "another algorithm"),
        (&key, json!({"alg": "none"}), "another algorithm"),
        (&key, json!({"alg": "ES512", "kid": "x"}), "unknown key"),
        (&key, json!({"alg": "ES512", "crit": ["b64"]}), "critical"),
        (&key, json!(["ES512"]), "malformed"),
    ] {
        let found = bearer(&node, "", &token(signer, header)).unwrap_or_else(|reason| reason);
        assert!(found.contains(expected), "{expected}: {found}");
    }
    // Each shorter token, and each token with one other letter, is refused without a panic.
    let good = token(&key, json!({"alg": "ES512"}));
    let tokens = node.tokens.as_ref().unwrap();
    for at in 0..good.len() {
        let other = if good[at..].starts_with('.') {
            "A"
        } else {
            "."
        };
        let changed = [&good[..at], other, &good[at + 1..]].concat();
        assert!(tokens.verify(&good[..at], 0).is_err() && tokens.verify(&changed, 0).is_err());
    }
}
