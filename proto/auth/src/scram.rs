//! SCRAM (RFC 5802) as Kafka speaks it: no channel binding, and passwords as their UTF-8 bytes.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

/// The rounds of a password's hash that Kafka accepts.
pub const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
/// The most rounds that a client computes for a server.
const CLIENT_ITERATIONS_MAX: u32 = 1_000_000;
/// The longest message. Names have up to 1,000 bytes, and escapes triple them.
const MESSAGE_BYTES_MAX: usize = 8 << 10;

/// Why an exchange failed. It never holds a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ScramError {
    /// A message does not follow the grammar.
    #[error("a malformed SCRAM message")]
    Malformed,
    /// The client wants to act as somebody else.
    #[error("the authorization id is not the user")]
    OtherUser,
    /// A message belongs to another exchange.
    #[error("a wrong nonce")]
    Nonce,
    /// The other end does not know the password.
    #[error("a wrong password")]
    Proof,
    /// The server asks for too few rounds, which would expose the password, or for too many.
    #[error("the server asks for an unsafe number of iterations")]
    Iterations,
}

/// The hash function of a mechanism, with Kafka's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl Hash {
    /// Both.
    pub const ALL: [Hash; 2] = [Hash::Sha256, Hash::Sha512];

    /// The function with Kafka's number.
    pub fn from_code(code: i8) -> Option<Hash> {
        Hash::ALL.into_iter().find(|hash| hash.code() == code)
    }

    /// Kafka's number.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// The size of its output.
    pub fn bytes(self) -> usize {
        self.algorithms().1.digest_algorithm().output_len()
    }

    fn algorithms(self) -> (pbkdf2::Algorithm, hmac::Algorithm) {
        match self {
            Hash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
            Hash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
        }
    }

    /// The HMAC of a message.
    pub fn sign(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        let key = hmac::Key::new(self.algorithms().1, key);
        hmac::sign(&key, message).as_ref().to_vec()
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = self.algorithms().1.digest_algorithm();
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    /// The salted password. This takes milliseconds.
    pub fn salted(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; self.bytes()];
        pbkdf2::derive(self.algorithms().0, iterations, salt, password, &mut salted);
        salted
    }
}

/// What a server keeps of a password.
#[derive(Clone)]
pub struct Credential {
    /// The mechanism.
    pub hash: Hash,
    /// The rounds of the password's hash.
    pub iterations: u32,
    /// Its salt.
    pub salt: Vec<u8>,
    /// Verifies the client.
    pub stored_key: Vec<u8>,
    /// Proves the server to the client.
    pub server_key: Vec<u8>,
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credential({:?}, {})", self.hash, self.iterations)
    }
}

fn are_equal(one: &[u8], other: &[u8]) -> bool {
    verify_slices_are_equal(one, other).is_ok()
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter()
        .zip(other)
        .map(|(one, other)| one ^ other)
        .collect()
}

impl Credential {
    /// The credential of a salted password.
    pub fn of_salted(hash: Hash, salted: &[u8], salt: Vec<u8>, iterations: u32) -> Credential {
        Credential {
            hash,
            iterations,
            salt,
            stored_key: hash.digest(&hash.sign(salted, b"Client Key")),
            server_key: hash.sign(salted, b"Server Key"),
        }
    }

    /// The credential of another password with the same salt. This takes milliseconds.
    #[must_use]
    pub fn with_password(&self, password: &[u8]) -> Credential {
        let salted = self.hash.salted(password, &self.salt, self.iterations);
        Credential::of_salted(self.hash, &salted, self.salt.clone(), self.iterations)
    }

    /// Whether it is that of this password. This takes milliseconds, whatever the answer.
    pub fn is_of(&self, password: &[u8]) -> bool {
        are_equal(&self.with_password(password).stored_key, &self.stored_key)
    }
}

fn text(message: &[u8]) -> Result<&str, ScramError> {
    let text = str::from_utf8(message).ok();
    let text = text.filter(|text| text.len() <= MESSAGE_BYTES_MAX && !text.contains('\0'));
    text.ok_or(ScramError::Malformed)
}

/// The values of the first attributes, which must have these names.
fn attributes<'a, const COUNT: usize>(
    text: &'a str,
    names: [&str; COUNT],
) -> Result<[&'a str; COUNT], ScramError> {
    let mut parts = text.split(',');
    let values = names.map(|name| parts.next()?.strip_prefix(name).filter(|it| !it.is_empty()));
    if values.contains(&None) {
        return Err(ScramError::Malformed);
    }
    Ok(values.map(Option::unwrap_or_default))
}

fn decoded(text: &str) -> Result<Vec<u8>, ScramError> {
    BASE64.decode(text).map_err(|_| ScramError::Malformed)
}

/// A name without its escapes. kafka-python does not escape, so any other `=` stays.
pub fn unescaped(name: &str) -> String {
    name.replace("=2C", ",").replace("=3D", "=")
}

/// The client's first message.
#[derive(Debug, Clone)]
pub struct ClientFirst {
    /// Who the client claims to be.
    pub user: String,
    /// The part before the user's name.
    header: String,
    /// The part from the user's name on.
    bare: String,
    nonce: String,
}

impl ClientFirst {
    /// Reads the message. Unknown extensions are ignored.
    ///
    /// # Errors
    /// [`ScramError::Malformed`] or [`ScramError::OtherUser`].
    pub fn parse(message: &[u8]) -> Result<ClientFirst, ScramError> {
        let text = text(message)?;
        let mut parts = text.splitn(3, ',');
        let (Some("n" | "y"), Some(acting), Some(bare)) =
            (parts.next(), parts.next(), parts.next())
        else {
            return Err(ScramError::Malformed);
        };
        let [user, nonce] = attributes(bare, ["n=", "r="])?;
        let user = unescaped(user);
        if !acting.is_empty() && unescaped(attributes(acting, ["a="])?[0]) != user {
            return Err(ScramError::OtherUser);
        }
        Ok(ClientFirst {
            user,
            header: text[..text.len() - bare.len()].to_owned(),
            bare: bare.to_owned(),
            nonce: nonce.to_owned(),
        })
    }

    /// Whether the user's name is the id of a delegation token.
    pub fn names_a_token(&self) -> bool {
        self.bare
            .split(',')
            .any(|it| it.eq_ignore_ascii_case("tokenauth=true"))
    }

    /// The server's first message, and what checks the answer. `nonce` must be random.
    pub fn challenge(self, credential: Credential, nonce: &str) -> (Challenge, Vec<u8>) {
        let nonce = format!("{}{nonce}", self.nonce);
        let salt = BASE64.encode(&credential.salt);
        let sent = format!("r={nonce},s={salt},i={}", credential.iterations);
        let message = sent.clone().into_bytes();
        let challenge = Challenge {
            first: self,
            credential,
            nonce,
            sent,
        };
        (challenge, message)
    }
}

/// A server that waits for the client's proof.
#[derive(Debug)]
pub struct Challenge {
    first: ClientFirst,
    credential: Credential,
    nonce: String,
    sent: String,
}

impl Challenge {
    /// Who the client claims to be.
    pub fn user(&self) -> &str {
        &self.first.user
    }

    /// Checks the client's last message. Returns the server's.
    ///
    /// # Errors
    /// Why the login fails.
    pub fn verify(&self, message: &[u8]) -> Result<Vec<u8>, ScramError> {
        let (signed, proof) = text(message)?
            .rsplit_once(",p=")
            .ok_or(ScramError::Malformed)?;
        let [binding, nonce] = attributes(signed, ["c=", "r="])?;
        if decoded(binding)? != self.first.header.as_bytes() {
            return Err(ScramError::Malformed);
        }
        // librdkafka before 2.6.1 repeats its own nonce in front.
        if nonce != self.nonce && nonce.strip_prefix(&self.first.nonce) != Some(&self.nonce) {
            return Err(ScramError::Nonce);
        }
        let credential = &self.credential;
        let hash = self.credential.hash;
        let proof = decoded(proof)?;
        let all = format!("{},{},{signed}", self.first.bare, self.sent);
        let client_key = xor(&proof, &hash.sign(&credential.stored_key, all.as_bytes()));
        let is_right = are_equal(&hash.digest(&client_key), &credential.stored_key);
        if !is_right || proof.len() != hash.bytes() {
            return Err(ScramError::Proof);
        }
        let signature = hash.sign(&credential.server_key, all.as_bytes());
        Ok(format!("v={}", BASE64.encode(signature)).into_bytes())
    }
}

/// A client that has sent its first message.
#[derive(Debug)]
pub struct ScramClient {
    hash: Hash,
    bare: String,
    nonce: String,
}

/// The last message that a server which knows the password sends.
#[derive(Debug)]
pub struct ServerProof(Vec<u8>);

impl ScramClient {
    /// Begins an exchange. `nonce` must be random. Returns the first message too.
    pub fn begin(hash: Hash, user: &str, nonce: String) -> (ScramClient, Vec<u8>) {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let bare = format!("n={user},r={nonce}");
        let message = format!("n,,{bare}").into_bytes();
        (ScramClient { hash, bare, nonce }, message)
    }

    /// The answer to the server's first message. `salted` returns the salted password for a salt
    /// and a number of iterations.
    ///
    /// # Errors
    /// Why the server is not to be trusted.
    pub fn prove(
        &self,
        message: &[u8],
        salted: impl FnOnce(&[u8], u32) -> Vec<u8>,
    ) -> Result<(ServerProof, Vec<u8>), ScramError> {
        let text = text(message)?;
        let hash = self.hash;
        let [nonce, salt, iterations] = attributes(text, ["r=", "s=", "i="])?;
        if !nonce.starts_with(&self.nonce) {
            return Err(ScramError::Nonce);
        }
        let iterations: u32 = iterations.parse().map_err(|_| ScramError::Malformed)?;
        if !(*ITERATIONS.start()..=CLIENT_ITERATIONS_MAX).contains(&iterations) {
            return Err(ScramError::Iterations);
        }
        let salted = salted(&decoded(salt)?, iterations);
        let client_key = hash.sign(&salted, b"Client Key");
        let signed = format!("c=biws,r={nonce}");
        let all = format!("{},{text},{signed}", self.bare);
        let proof = xor(
            &client_key,
            &hash.sign(&hash.digest(&client_key), all.as_bytes()),
        );
        let expected = hash.sign(&hash.sign(&salted, b"Server Key"), all.as_bytes());
        let message = format!("{signed},p={}", BASE64.encode(proof));
        Ok((ServerProof(expected), message.into_bytes()))
    }
}

impl ServerProof {
    /// Checks the server's last message.
    ///
    /// # Errors
    /// Why the server is not to be trusted.
    pub fn verify(&self, message: &[u8]) -> Result<(), ScramError> {
        let [signature] = attributes(text(message)?, ["v="])?;
        let is_right = are_equal(&decoded(signature)?, &self.0);
        is_right.then_some(()).ok_or(ScramError::Proof)
    }
}

#[cfg(test)]
mod tests;
