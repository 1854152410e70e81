//! The secrets of delegation tokens. They follow from a token's id and a key that all nodes share,
//! so the metadata holds none.

use std::sync::Arc;

use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use streambus_auth::scram::{ClientFirst, Credential, Hash, ITERATIONS};
use streambus_auth::{files, random_text};
use streambus_settings::security::SecurityConfig;

use crate::error::SecurityError;
use crate::login::{Exchange, Source, Stage, Step, Users, failure};
use crate::watched::{Content, NamedFile, Watched};

/// Each holder of a token can test guesses of the key at leisure.
const KEY_BYTES_MIN: usize = 16;

/// The key. It has no `Debug`.
pub struct DelegationKey(Vec<u8>);

impl DelegationKey {
    pub(crate) fn load(config: &SecurityConfig) -> Result<Option<Watched<Self>>, SecurityError> {
        let Some(path) = &config.delegation_token_key_file else {
            return Ok(None);
        };
        let file = NamedFile {
            setting: "security.delegation_token_key_file".to_owned(),
            path: path.into(),
        };
        Watched::load(vec![file], |contents: &[Content<'_>]| {
            contents[0].parse(Self::parse)
        })
        .map(Some)
    }

    fn parse(bytes: &[u8]) -> Result<DelegationKey, String> {
        let key = files::secret(bytes).map_err(|reason| reason.to_string())?;
        if key.len() < KEY_BYTES_MIN {
            return Err(format!(
                "has fewer than {KEY_BYTES_MIN} bytes; write a key with `openssl rand -hex 32`"
            ));
        }
        Ok(DelegationKey(key.into()))
    }

    /// The secret of a token.
    pub fn hmac(&self, id: &str) -> Vec<u8> {
        Hash::Sha512.sign(&self.0, id.as_bytes())
    }
}

/// What identifies a secret without revealing it.
pub fn fingerprint(hmac: &[u8]) -> [u8; 32] {
    let digest = digest::digest(&digest::SHA256, hmac);
    digest.as_ref().try_into().expect("that is its size")
}

/// Answers the first message of SCRAM. Ids cannot be guessed, so an unknown one needs no decoy.
pub(crate) fn challenge(
    hash: Hash,
    first: ClientFirst,
    key: Option<Arc<DelegationKey>>,
    users: &impl Users,
) -> Step {
    let hmac = key.map(|key| key.hmac(&first.user));
    let reason = match (hmac, users.token_fingerprint(&first.user)) {
        (None, _) => "a delegation token, but security.delegation_token_key_file is not set",
        (_, None) => "an unknown delegation token; create another",
        (Some(hmac), Some(stored)) if fingerprint(&hmac) != stored => {
            "a delegation token of another key; give all nodes the same security.delegation_token_key_file, and create another"
        }
        (Some(hmac), Some(_)) => {
            return Step::Slow(Box::new(move || {
                let salt = first.user.clone().into_bytes();
                let rounds = *ITERATIONS.start();
                let salted = hash.salted(STANDARD.encode(hmac).as_bytes(), &salt, rounds);
                let credential = Credential::of_salted(hash, &salted, salt, rounds);
                let (challenge, reply) = first.challenge(credential, &random_text());
                Step::Reply(
                    Exchange(Stage::Proof(Box::new(challenge), Source::Delegation)),
                    reply,
                )
            }));
        }
    };
    Step::Done(Err(failure(Some(&first.user), reason)))
}
