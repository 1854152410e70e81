//! The server's end. It never contacts a KDC.

use std::fmt;

use crate::handles::{Context, Credential, Usage};
use crate::memory_file::MemoryFile;
use crate::{GssError, Keytab, NO_LAYER, PASS_TEXT};

/// Checks tickets, and refuses a message that it has seen before.
#[derive(Debug)]
pub struct Acceptor {
    /// 16 bytes for each login. The library uses a place again after the allowed clock skew.
    replay_cache: MemoryFile,
}

/// A login whose ticket is valid. It holds only bytes, so a core may keep it and drop it.
pub struct Acceptance {
    /// The client, as `name/instance@REALM`.
    pub principal: String,
    /// The server's first message. Empty if the client wants no proof.
    pub proof: Vec<u8>,
    /// The server's last message.
    pub offer: Vec<u8>,
    context: Vec<u8>,
}

/// Shows no key.
impl fmt::Debug for Acceptance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.principal.fmt(f)
    }
}

impl Acceptor {
    /// One that has seen no message.
    ///
    /// # Errors
    /// If the system refuses a file in memory.
    pub fn new() -> Result<Acceptor, GssError> {
        MemoryFile::new(&[]).map(|replay_cache| Acceptor { replay_cache })
    }

    /// Checks a client's first message against all keys of the keytab.
    ///
    /// # Errors
    /// Why the login fails.
    pub fn accept(&self, keytab: &Keytab, token: &[u8]) -> Result<Acceptance, GssError> {
        let keys = MemoryFile::new(&keytab.to_bytes())?;
        let places = [
            (c"keytab", keys.name("FILE")),
            (c"rcache", self.replay_cache.name("file2")),
        ];
        // With the name of a service, the library would ask DNS about this host at each login.
        let own = Credential::new(Usage::Accept, None, &places)?;
        let mut context = Context::new();
        let (principal, proof) = context.accept(&own, token)?;
        Ok(Acceptance {
            principal,
            proof,
            offer: context.sign(&NO_LAYER)?,
            context: context.export()?,
        })
    }

    /// Checks a pass, and returns its principal.
    ///
    /// # Errors
    /// Why the login fails.
    pub fn accept_pass(&self, keytab: &Keytab, pass: &[u8]) -> Result<String, GssError> {
        let malformed = || GssError::other("a malformed pass");
        let (length, rest) = pass.split_first().ok_or_else(malformed)?;
        let (signature, ticket) = rest
            .split_at_checked(usize::from(*length))
            .ok_or_else(malformed)?;
        let acceptance = self.accept(keytab, ticket)?;
        let signed = Context::import(&acceptance.context)?.verify(signature)?;
        (signed == PASS_TEXT)
            .then_some(acceptance.principal)
            .ok_or_else(malformed)
    }
}

impl Acceptance {
    /// Checks the client's answer to the offer. Like Kafka, this ignores its authorization id.
    ///
    /// # Errors
    /// Why the login fails.
    pub fn finish(&self, token: &[u8]) -> Result<(), GssError> {
        match Context::import(&self.context)?.verify(token)?[..] {
            [layer, _, _, _, ..] if layer == NO_LAYER[0] => Ok(()),
            _ => Err(GssError::other(
                "the client wants a security layer of SASL in place of TLS",
            )),
        }
    }
}
