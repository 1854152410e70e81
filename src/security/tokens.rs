//! Checks the tokens of OAUTHBEARER: JSON Web Tokens that a known key has signed.

use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;
use streambus_settings::security::{SecurityConfig, USER_BYTES_MAX};

use crate::error::SecurityError;
use crate::signing_keys::{SigningKey, SigningKeys};

const MALFORMED: &str = "a token that is malformed or unsigned";

pub(crate) struct Tokens {
    pub(crate) keys: SigningKeys,
    issuer: String,
    audience: Vec<String>,
    user_claim: String,
    skew_ms: i64,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tokens of {}", self.issuer)
    }
}

impl Tokens {
    pub(crate) fn load(config: &SecurityConfig) -> Result<Option<Arc<Tokens>>, SecurityError> {
        Ok(SigningKeys::load(config)?.map(|keys| {
            Arc::new(Tokens {
                keys,
                issuer: config.oauth_issuer.clone().unwrap_or_default(),
                audience: config.oauth_audience.0.clone(),
                user_claim: config.oauth_user_claim.clone(),
                skew_ms: config.oauth_clock_skew_ms.cast_signed(),
            })
        }))
    }

    /// The user of a token, and when it expires. An error holds nothing of the token.
    pub(crate) fn verify(&self, token: &str, now_ms: i64) -> Result<(String, i64), &'static str> {
        let claims = self.signed_claims(token)?;
        self.check_parties(&claims)?;
        #[expect(clippy::cast_possible_truncation, reason = "it saturates")]
        let time_ms = |name: &str| claims[name].as_f64().map(|seconds| (seconds * 1e3) as i64);
        let expires_ms = time_ms("exp").ok_or("a token without exp")?;
        let issued_ms = time_ms("iat").unwrap_or(i64::MIN);
        if expires_ms.saturating_add(self.skew_ms) <= now_ms {
            return Err("an expired token");
        }
        let begins_ms = match &claims["nbf"] {
            Value::Null => issued_ms,
            _ => time_ms("nbf").unwrap_or(i64::MAX).max(issued_ms),
        };
        if begins_ms.saturating_sub(self.skew_ms) > now_ms {
            return Err("a token that is not valid yet");
        }
        let user = claims[&self.user_claim].as_str();
        let user = user.filter(|user| (1..=USER_BYTES_MAX).contains(&user.len()));
        let user = user.ok_or("a token without the claim of security.oauth_user_claim")?;
        Ok((user.to_owned(), expires_ms))
    }

    fn check_parties(&self, claims: &Value) -> Result<(), &'static str> {
        if claims["iss"].is_null() || claims["aud"].is_null() {
            return Err("a token without iss or aud");
        }
        if !has_text(&claims["iss"], &self.issuer) {
            return Err("a token of another issuer than security.oauth_issuer");
        }
        let mut audiences = self.audience.iter();
        if !audiences.any(|audience| has_text(&claims["aud"], audience)) {
            return Err("a token for another audience than security.oauth_audience");
        }
        Ok(())
    }

    /// The library does not split the token, because it refuses a header with ES512.
    fn signed_claims(&self, token: &str) -> Result<Value, &'static str> {
        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let header = decode_part(header).ok_or(MALFORMED)?;
        let algorithm = header["alg"].as_str().filter(|_| !signature.is_empty());
        let algorithm = algorithm.ok_or(MALFORMED)?;
        if !header["crit"].is_null() {
            return Err("a token with a critical extension in its header");
        }
        let keys = self.keys.get();
        let id = header["kid"].as_str();
        // Several keys may have one id (RFC 7517, section 4.5).
        let is_named =
            |key: &&SigningKey| key.id.as_deref() == id || (id.is_none() && keys.len() == 1);
        let named = || keys.iter().filter(is_named);
        let allowed = || named().filter(|key| key.allows(algorithm));
        if allowed().any(|key| key.has_signed(algorithm, signed.as_bytes(), signature)) {
            return decode_part(claims).ok_or(MALFORMED);
        }
        // The issuer may have added a key, also under a known id.
        self.keys.miss_one();
        Err(if named().next().is_none() {
            "a token of an unknown key"
        } else if allowed().next().is_none() {
            "a token of another algorithm than its key"
        } else {
            "a token with a wrong signature"
        })
    }
}

/// The JSON object in a part of a token.
fn decode_part(part: &str) -> Option<Value> {
    let json = URL_SAFE_NO_PAD.decode(part).ok()?;
    serde_json::from_slice(&json).ok().filter(Value::is_object)
}

/// Whether a claim is this text, or an array with it.
fn has_text(claim: &Value, text: &str) -> bool {
    match claim {
        Value::Array(items) => items.iter().any(|item| item == text),
        one => one == text,
    }
}
