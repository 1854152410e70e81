//! The keys that sign tokens: a JSON Web Key Set from a file or from an address. Only the settings
//! say where it is, never a token.

use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;
use streambus_auth::files;
use streambus_auth::tls;
use streambus_settings::security::SecurityConfig;
use streambus_settings::urls::without_secrets;
use streambus_telemetry::Registry;
use ureq::Agent;
use ureq::http::Uri;

use crate::error::SecurityError;
use crate::watched::{Content, NamedFile, Watched};

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Hundreds of keys.
const SET_BYTES_MAX: u64 = 1 << 20;
/// The least time between two fetches, so that tokens with invented keys cannot flood the issuer.
const FETCH_PAUSE: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 10 });
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The algorithm that `jsonwebtoken` lacks.
const ES512: &str = "ES512";

/// One key of the set.
pub(crate) struct SigningKey {
    pub(crate) id: Option<String>,
    /// The algorithm that the set allows for it, if it names one.
    algorithm: Option<String>,
    key: DecodingKey,
}

impl SigningKey {
    /// The key decides the algorithm. A token only chooses within the key's family.
    pub(crate) fn allows(&self, algorithm: &str) -> bool {
        let family = match algorithm {
            ES512 => Some(AlgorithmFamily::Ec),
            other => other.parse().ok().map(Algorithm::family),
        };
        family == Some(self.key.family())
            && self.algorithm.as_ref().is_none_or(|own| own == algorithm)
    }

    /// Whether a signature in base64 is this key's, for an algorithm that it allows.
    pub(crate) fn has_signed(&self, algorithm: &str, message: &[u8], signature: &str) -> bool {
        if algorithm == ES512 {
            let point = self.key.try_get_as_bytes().unwrap_or_default();
            let key = UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point);
            let signature = URL_SAFE_NO_PAD.decode(signature);
            return signature.is_ok_and(|signature| key.verify(message, &signature).is_ok());
        }
        algorithm.parse().is_ok_and(|algorithm| {
            jsonwebtoken::crypto::verify(signature, message, &self.key, algorithm).unwrap_or(false)
        })
    }
}

/// The public keys for signatures in a set. Others are left out: with a symmetric one, whoever can
/// read the set could sign.
fn parse(bytes: &[u8]) -> Result<Vec<SigningKey>, String> {
    let set: Value =
        serde_json::from_slice(bytes).map_err(|error| format!("is not JSON: {error}"))?;
    let key = |entry: &Value| {
        // The library may not know the key's algorithm.
        let mut fields = entry.as_object()?.clone();
        fields.remove("alg");
        let mut jwk: Jwk = serde_json::from_value(fields.into()).ok()?;
        if let AlgorithmParameters::RSA(rsa) = &mut jwk.algorithm {
            (rsa.n, rsa.e) = (shortest(&rsa.n)?, shortest(&rsa.e)?);
        }
        let is_secret = matches!(jwk.algorithm, AlgorithmParameters::OctetKey(_));
        if is_secret || jwk.common.public_key_use == Some(PublicKeyUse::Encryption) {
            return None;
        }
        Some(SigningKey {
            key: DecodingKey::from_jwk(&jwk).ok()?,
            algorithm: entry["alg"].as_str().map(str::to_owned),
            id: jwk.common.key_id,
        })
    };
    let keys: Vec<_> = set["keys"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(key)
        .collect();
    if keys.is_empty() {
        return Err("has no public RSA, EC or OKP key for signatures under \"keys\"".to_owned());
    }
    Ok(keys)
}

/// A number as RFC 7518 wants it. Java puts a zero in front, and some providers use plain base64.
fn shortest(number: &str) -> Option<String> {
    let text = number
        .trim_end_matches('=')
        .replace('+', "-")
        .replace('/', "_");
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    let first = bytes.iter().position(|byte| *byte != 0)?;
    Some(URL_SAFE_NO_PAD.encode(&bytes[first..]))
}

pub(crate) enum SigningKeys {
    File(Watched<Vec<SigningKey>>),
    Address(Arc<RemoteKeys>),
}

pub(crate) struct RemoteKeys {
    address: Uri,
    agent: Agent,
    every: Duration,
    keys: ArcSwap<Vec<SigningKey>>,
    /// Whether a key was missing since the last fetch.
    is_stale: AtomicBool,
}

impl SigningKeys {
    pub(crate) fn load(config: &SecurityConfig) -> Result<Option<SigningKeys>, SecurityError> {
        if let Some(path) = &config.oauth_jwks_file {
            let file = NamedFile {
                setting: "security.oauth_jwks_file".to_owned(),
                path: path.into(),
            };
            let keys = Watched::load(vec![file], |contents: &[Content<'_>]| {
                contents[0].parse(parse)
            })?;
            return Ok(Some(SigningKeys::File(keys)));
        }
        let Some(address) = &config.oauth_jwks_url else {
            return Ok(None);
        };
        Ok(Some(SigningKeys::Address(Arc::new(RemoteKeys {
            address: safe_address(address).map_err(SecurityError::Refused)?,
            agent: agent(config.oauth_ca_file.as_deref())?,
            every: Duration::from_millis(config.oauth_refresh_ms),
            keys: ArcSwap::default(),
            is_stale: AtomicBool::new(false),
        }))))
    }

    pub(crate) fn get(&self) -> Arc<Vec<SigningKey>> {
        match self {
            SigningKeys::File(file) => file.get(),
            SigningKeys::Address(remote) => remote.keys.load_full(),
        }
    }

    /// Has the keys fetched soon, because none of them has signed a token.
    pub(crate) fn miss_one(&self) {
        if let SigningKeys::Address(remote) = self {
            remote.is_stale.store(true, Ordering::Relaxed);
        }
    }

    /// See [`Watched::reload`].
    pub(crate) fn reload(&self) -> bool {
        match self {
            SigningKeys::File(file) => file.reload(),
            SigningKeys::Address(_) => true,
        }
    }

    /// Fetches the keys now, and from then on in a thread. A node starts while the issuer is down:
    /// it refuses tokens until then, and serves everybody else.
    pub(crate) fn keep_fetching(&self, registry: &Registry) -> Result<(), SecurityError> {
        let SigningKeys::Address(remote) = self else {
            return Ok(());
        };
        remote.refresh(registry);
        let remote = Arc::downgrade(remote);
        let registry = registry.clone();
        let builder = thread::Builder::new().name("signing-keys".to_owned());
        let started = builder.spawn(move || keep_refreshing(&remote, &registry));
        started
            .map(drop)
            .map_err(|error| SecurityError::Thread("signing keys", error))
    }
}

fn keep_refreshing(remote: &Weak<RemoteKeys>, registry: &Registry) {
    let mut last = Instant::now();
    while let Some(remote) = remote.upgrade() {
        let is_stale = remote.is_stale.load(Ordering::Relaxed) && last.elapsed() >= FETCH_PAUSE;
        if is_stale || last.elapsed() >= remote.every {
            remote.refresh(registry);
            last = Instant::now();
        }
        thread::sleep(LOOK_EVERY);
    }
}

impl RemoteKeys {
    fn refresh(&self, registry: &Registry) {
        self.is_stale.store(false, Ordering::Relaxed);
        let answer = self.agent.get(&self.address).call();
        let bytes = answer.and_then(|mut it| {
            it.body_mut()
                .with_config()
                .limit(SET_BYTES_MAX)
                .read_to_vec()
        });
        let bytes = bytes.map_err(|error| error.to_string());
        match bytes.and_then(|bytes| parse(&bytes).map_err(|reason| format!("the answer {reason}")))
        {
            Ok(keys) => self.keys.store(Arc::new(keys)),
            Err(error) => {
                self.is_stale.store(true, Ordering::Relaxed);
                registry.count_reload_failures(1);
                tracing::warn!(
                    error,
                    known_keys = self.keys.load().len(),
                    "the keys at security.oauth_jwks_url can't be fetched; the known ones stay in use"
                );
            }
        }
    }
}

/// Without TLS, anybody on the way could put in a key of their own.
fn safe_address(text: &str) -> Result<Uri, String> {
    let is_local = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost" || address.is_ok_and(|address| address.is_loopback())
    };
    let is_safe = |address: &Uri| match (address.scheme_str(), address.host()) {
        (Some("https"), Some(_)) => true,
        (Some("http"), Some(host)) => is_local(host),
        _ => false,
    };
    text.parse().ok().filter(is_safe).ok_or_else(|| { let text = without_secrets(text);
        format!(
            "security.oauth_jwks_url = {text:?} is refused: it must begin with https://, or with http:// for this machine; security.oauth_jwks_file takes a file"
        )
    })
}

fn agent(ca_file: Option<&str>) -> Result<Agent, SecurityError> {
    let own = ca_file.map(|path| {
        let all = files::read(Path::new(path)).map_err(|error| error.to_string())?;
        tls::certificates(&all).map_err(|reason| format!("{path} {reason}"))
    });
    let own = own
        .transpose()
        .map_err(|reason| SecurityError::of("security.oauth_ca_file", reason))?;
    let roots = own.unwrap_or_else(tls::system_certificates);
    Ok(crate::http::agent(&roots, FETCH_TIMEOUT))
}
