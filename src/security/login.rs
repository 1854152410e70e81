//! The server's side of a SASL exchange, as a state machine. It hands slow work to its caller.
//!
//! A user who does not exist gets a decoy: a credential like the real ones that no password fits.
//! So the exchange has the same steps, and the same work, as with a wrong password.

use std::sync::Arc;

use sasl::common::Identity;
use sasl::server::{Mechanism as _, Response, Validator, ValidatorError};
use streambus_auth::scram::{self, Challenge, ClientFirst, Credential, Hash, ScramError};
use streambus_auth::{Mechanism, SaslMechanism, random_text};
use streambus_settings::security::USER_BYTES_MAX;

use crate::NodeSecurity;
use crate::admin::AdminPassword;
use crate::kerberos::KerberosLogin;
use crate::tokens::Tokens;

/// What a client learns of a token that is refused (RFC 7628).
const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;
/// The size of our own salts.
const SALT_BYTES: usize = 32;

/// The users in the metadata.
pub trait Users {
    /// A user's credential for a mechanism.
    fn credential(&self, user: &str, hash: Hash) -> Option<Credential>;

    /// Any credential, for this mechanism if possible. Decoys look like it.
    fn example(&self, hash: Hash) -> Option<Credential>;

    /// A key that is the same on all nodes, and that a stranger does not know.
    fn decoy_key(&self) -> &[u8];

    /// The fingerprint of the secret of the delegation token with this id.
    fn token_fingerprint(&self, _: &str) -> Option<[u8; 32]> {
        None
    }

    /// Whether the first admin is among them. A tenant may have a user of the same name.
    fn has_admin(&self) -> bool {
        true
    }
}

/// An exchange that waits for the client's next message.
#[derive(Debug)]
pub struct Exchange(pub(crate) Stage);

#[derive(Debug)]
pub(crate) enum Stage {
    First(Mechanism),
    /// The first message of GSSAPI comes next.
    Ticket,
    /// A pass of Kerberos comes next.
    Pass,
    Kerberos(Box<KerberosLogin>),
    Proof(Box<Challenge>, Source),
    /// A token was refused. The client answers once more before it gets the error.
    Refused(Failure),
}

/// Where the credential of a login came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The metadata, for this mechanism.
    Stored(Hash),
    /// The file of the first admin.
    AdminFile,
    /// A token that expires at this time, in milliseconds since 1970.
    Token(i64),
    /// A ticket of Kerberos. As in Kafka, the session outlives it.
    Kerberos,
    /// A delegation token. The exchange gives its id as the user, and the caller finds its owner.
    Delegation,
    /// Nowhere. No login succeeds with it.
    Decoy,
}

/// A login that has succeeded.
#[derive(Debug)]
pub struct Success {
    /// The user's name.
    pub user: String,
    /// What proved it.
    pub source: Source,
    /// For the audit log: the name of the credential, if that is not the user's.
    pub origin: Option<String>,
    /// The server's last message.
    pub reply: Vec<u8>,
}

/// A login that has failed. It is for the log: the client learns nothing of it.
#[derive(Debug)]
pub struct Failure {
    /// Who the client claimed to be.
    pub user: Option<String>,
    /// Why it failed.
    pub reason: String,
}

/// What follows a message.
pub enum Step {
    /// Send these bytes, and wait for the next message.
    Reply(Exchange, Vec<u8>),
    /// Call this where it may take milliseconds.
    Slow(Box<dyn FnOnce() -> Step + Send>),
    /// The exchange is over.
    Done(Result<Success, Failure>),
}

pub(crate) fn failure(user: Option<&str>, reason: &(impl ToString + ?Sized)) -> Failure {
    Failure {
        user: user.map(|user| user[..user.floor_char_boundary(USER_BYTES_MAX)].to_owned()),
        reason: reason.to_string(),
    }
}

fn wrong_password(user: &str, source: Source) -> Failure {
    match source {
        Source::Decoy => failure(Some(user), "an unknown user, or none with this mechanism"),
        _ => failure(Some(user), &ScramError::Proof),
    }
}

impl Exchange {
    /// An exchange before its first message.
    pub fn new(mechanism: impl Into<SaslMechanism>) -> Exchange {
        Exchange(match mechanism.into() {
            SaslMechanism::BuiltIn(mechanism) => Stage::First(mechanism),
            SaslMechanism::Gssapi => Stage::Ticket,
        })
    }

    /// An exchange whose only message is a pass of Kerberos.
    pub fn of_pass() -> Exchange {
        Exchange(Stage::Pass)
    }

    /// Takes the client's next message.
    pub fn step(
        self,
        message: &[u8],
        node: &NodeSecurity,
        users: &impl Users,
        now_ms: i64,
    ) -> Step {
        match self.0 {
            Stage::First(Mechanism::Plain) => plain(message, node, users),
            Stage::First(Mechanism::Scram(hash)) => scram_first(hash, message, node, users),
            Stage::First(Mechanism::OAuthBearer) => bearer(message, node.tokens.clone(), now_ms),
            Stage::Ticket | Stage::Pass => match node.kerberos.clone() {
                Some(kerberos) if matches!(self.0, Stage::Pass) => kerberos.check_pass(message),
                Some(kerberos) => kerberos.begin(message),
                None => Step::Done(Err(failure(None, "no listener offers GSSAPI"))),
            },
            Stage::Kerberos(login) => login.step(message),
            Stage::Refused(failure) => Step::Done(Err(failure)),
            Stage::Proof(challenge, source) => {
                let user = challenge.user().to_owned();
                Step::Done(match challenge.verify(message) {
                    Ok(reply) if source != Source::Decoy => Ok(Success {
                        user,
                        source,
                        origin: None,
                        reply,
                    }),
                    Ok(_) | Err(ScramError::Proof) => Err(wrong_password(&user, source)),
                    Err(error) => Err(failure(Some(&user), &error)),
                })
            }
        }
    }
}

/// The credential of a user who does not exist: the same each time, and shaped like the real ones.
fn decoy(user: &str, hash: Hash, users: &impl Users) -> Credential {
    const LETTERS: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let example = users.example(hash);
    let name = [&hash.code().to_le_bytes(), user.as_bytes()].concat();
    let mut salt = Hash::Sha512.sign(users.decoy_key(), &name);
    salt.truncate(
        example
            .as_ref()
            .map_or(SALT_BYTES, |it| it.salt.len().max(16)),
    );
    // Java's tools make salts of letters.
    if example
        .as_ref()
        .is_some_and(|it| it.salt.iter().all(|byte| LETTERS.contains(byte)))
    {
        for byte in &mut salt {
            *byte = LETTERS[usize::from(*byte) % LETTERS.len()];
        }
    }
    Credential {
        hash,
        iterations: example.map_or(*scram::ITERATIONS.start(), |it| it.iterations),
        salt,
        stored_key: vec![0; hash.bytes()],
        server_key: vec![0; hash.bytes()],
    }
}

/// The credential to check a user against. The first admin has the salt of a decoy; its keys come
/// from the password that is returned too.
fn look_up(
    user: &str,
    hashes: &[Hash],
    node: &NodeSecurity,
    users: &impl Users,
) -> (Credential, Source, Option<Arc<AdminPassword>>) {
    // For everybody, so that a real user takes no less time.
    let decoy = decoy(user, hashes[0], users);
    let admin = node.admin.as_ref().filter(|_| users.has_admin());
    if let Some(admin) = admin.filter(|admin| admin.name == user) {
        return (decoy, Source::AdminFile, Some(admin.password.get()));
    }
    match hashes.iter().find_map(|hash| users.credential(user, *hash)) {
        Some(stored) => {
            let source = Source::Stored(stored.hash);
            (stored, source, None)
        }
        None => (decoy, Source::Decoy, None),
    }
}

fn scram_first(hash: Hash, message: &[u8], node: &NodeSecurity, users: &impl Users) -> Step {
    let first = match ClientFirst::parse(message) {
        Ok(first) => first,
        Err(error) => return Step::Done(Err(failure(None, &error))),
    };
    if first.names_a_token() {
        return crate::delegation::challenge(hash, first, node.delegation_key(), users);
    }
    let (credential, source, admin) = look_up(&first.user, &[hash], node, users);
    let challenge = move |credential| {
        let (challenge, reply) = first.challenge(credential, &random_text());
        Step::Reply(Exchange(Stage::Proof(Box::new(challenge), source)), reply)
    };
    let Some(admin) = admin else {
        return challenge(credential);
    };
    match admin.known(&credential) {
        Some(known) => challenge(known),
        None => Step::Slow(Box::new(move || challenge(admin.credential(&credential)))),
    }
}

/// Checks the password of PLAIN.
struct Against(Credential);

impl Validator<sasl::secret::Plain> for Against {
    fn validate(&self, _: &Identity, password: &sasl::secret::Plain) -> Result<(), ValidatorError> {
        let is_right = self.0.is_of(password.0.as_bytes());
        is_right
            .then_some(())
            .ok_or(ValidatorError::AuthenticationFailed)
    }
}

fn plain(message: &[u8], node: &NodeSecurity, users: &impl Users) -> Step {
    // The library ignores the authorization id, and what follows the password.
    let parts = str::from_utf8(message).map(|text| text.splitn(4, '\0').collect::<Vec<_>>());
    let user = match parts.as_deref() {
        Ok([acting, user, _]) if acting.is_empty() || acting == user => (*user).to_owned(),
        Ok([_, user, _]) => return Step::Done(Err(failure(Some(user), &ScramError::OtherUser))),
        _ => return Step::Done(Err(failure(None, "a malformed PLAIN message"))),
    };
    let (credential, source, admin) = look_up(&user, &Hash::ALL, node, users);
    let message = message.to_vec();
    Step::Slow(Box::new(move || {
        let credential = admin.map_or_else(|| credential.clone(), |it| it.credential(&credential));
        let answer = sasl::server::mechanisms::Plain::new(Against(credential)).respond(&message);
        Step::Done(match answer {
            Ok(Response::Success(_, reply)) if source != Source::Decoy => Ok(Success {
                user,
                source,
                origin: None,
                reply,
            }),
            _ => Err(wrong_password(&user, source)),
        })
    }))
}

/// The authorization id and the token in `n,,^Aauth=Bearer TOKEN^A^A`. Extensions are ignored.
fn bearer_parts(message: &[u8]) -> Option<(Option<String>, String)> {
    let mut parts = str::from_utf8(message)
        .ok()?
        .strip_suffix("\x01\x01")?
        .split('\x01');
    let acting = match parts.next()?.split(',').collect::<Vec<_>>()[..] {
        ["n" | "y", "", ""] => None,
        ["n" | "y", acting, ""] => Some(scram::unescaped(acting.strip_prefix("a=")?)),
        _ => return None,
    };
    let (scheme, token) = parts
        .find_map(|part| part.strip_prefix("auth="))?
        .split_once(' ')?;
    let is_bearer = scheme.eq_ignore_ascii_case("Bearer");
    is_bearer.then(|| (acting, token.trim().to_owned()))
}

fn bearer(message: &[u8], tokens: Option<Arc<Tokens>>, now_ms: i64) -> Step {
    let (Some((acting, token)), Some(tokens)) = (bearer_parts(message), tokens) else {
        return Step::Done(Err(failure(None, "a malformed OAUTHBEARER message")));
    };
    Step::Slow(Box::new(move || match tokens.verify(&token, now_ms) {
        Ok((user, _)) if acting.is_some_and(|acting| acting != user) => {
            Step::Done(Err(failure(Some(&user), &ScramError::OtherUser)))
        }
        Ok((user, expires_ms)) => Step::Done(Ok(Success {
            user,
            source: Source::Token(expires_ms),
            origin: None,
            reply: Vec::new(),
        })),
        Err(reason) => {
            let refused = Exchange(Stage::Refused(failure(None, reason)));
            Step::Reply(refused, INVALID_TOKEN.to_vec())
        }
    }))
}
