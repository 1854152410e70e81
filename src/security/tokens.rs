//! Checks the tokens of OAUTHBEARER: JSON Web Tokens that a known key has signed.

use std::fmt;
use std::sync::Arc;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Validation, decode, decode_header};
use serde_json::Value;
use streambus_settings::security::{SecurityConfig, USER_BYTES_MAX};

use crate::error::SecurityError;
use crate::signing_keys::{SigningKey, SigningKeys};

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

    fn signed_claims(&self, token: &str) -> Result<Value, &'static str> {
        let header = decode_header(token).map_err(|_| "a token that is malformed or unsigned")?;
        let keys = self.keys.get();
        let is_named =
            |key: &&SigningKey| key.id == header.kid || (header.kid.is_none() && keys.len() == 1);
        let Some(key) = keys.iter().find(is_named) else {
            self.keys.miss_one();
            return Err("a token of an unknown key");
        };
        // The key decides the algorithm. The token only chooses within the key's family.
        let named = serde_json::to_value(header.alg).unwrap_or_default();
        if key
            .algorithm
            .as_ref()
            .is_some_and(|allowed| named != **allowed)
        {
            return Err("a token of another algorithm than its key");
        }
        let mut validation = Validation::new_for_family(key.key.family());
        validation.set_issuer(&[&self.issuer]);
        validation.set_audience(&self.audience);
        validation.set_required_spec_claims(&["iss", "aud"]);
        // The caller has the clock.
        validation.validate_exp = false;
        let decoded = decode::<Value>(token, &key.key, &validation);
        decoded
            .map(|token| token.claims)
            .map_err(|error| match error.kind() {
                ErrorKind::InvalidIssuer => "a token of another issuer than security.oauth_issuer",
                ErrorKind::InvalidAudience => {
                    "a token for another audience than security.oauth_audience"
                }
                ErrorKind::MissingRequiredClaim(_) => "a token without iss or aud",
                _ => "a token with a wrong signature, or a malformed one",
            })
    }
}
