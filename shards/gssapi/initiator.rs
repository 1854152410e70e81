//! The client's end.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::handles::{Context, Credential, Name, Usage, destroy_cache};
use crate::library::{PRINCIPAL, SERVICE};
use crate::memory_file::MemoryFile;
use crate::{Cause, GssError, Keytab, NO_LAYER, PASS_TEXT};

/// Where a client's tickets come from.
#[derive(Debug)]
pub enum TicketSource<'a> {
    /// From the KDC, for the first principal of this keytab. Expired tickets are replaced.
    Keytab(Keytab),
    /// From a cache that `kinit` fills.
    Cache {
        /// Its name, if not that of the environment.
        name: Option<&'a str>,
        /// Whose tickets it must have.
        principal: Option<&'a str>,
    },
}

/// Begins logins. It keeps the tickets of a keytab in a cache of its own, in memory.
#[derive(Debug)]
pub struct Initiator {
    cache: String,
    has_tickets: AtomicBool,
}

/// A login that waits for the server's messages.
pub struct Initiation {
    context: Context,
    own: Credential,
    target: Name,
    /// The credential refers to it.
    _keys: Option<MemoryFile>,
}

impl Default for Initiator {
    fn default() -> Initiator {
        static CACHES: AtomicU64 = AtomicU64::new(0);
        Initiator {
            cache: format!(
                "MEMORY:streambus-{}",
                CACHES.fetch_add(1, Ordering::Relaxed)
            ),
            has_tickets: AtomicBool::new(false),
        }
    }
}

impl Initiator {
    /// Begins a login at `service@host`, and returns its first message. This may wait for a KDC.
    ///
    /// # Errors
    /// Why there is no ticket.
    pub fn begin(
        &self,
        source: &TicketSource<'_>,
        target: &str,
    ) -> Result<(Initiation, Vec<u8>), GssError> {
        self.with_ticket(source, target, true)
    }

    /// A whole login at `service@host`, for one use. The server does not prove itself.
    ///
    /// # Errors
    /// Why there is no ticket.
    pub fn pass(&self, source: &TicketSource<'_>, target: &str) -> Result<Vec<u8>, GssError> {
        let (mut login, ticket) = self.with_ticket(source, target, false)?;
        let signature = login.context.sign(PASS_TEXT)?;
        let length = u8::try_from(signature.len());
        let length = length.map_err(|_| GssError::other("the cipher's signature is too long"))?;
        Ok([&[length][..], &signature, &ticket].concat())
    }

    fn with_ticket(
        &self,
        source: &TicketSource<'_>,
        target: &str,
        is_mutual: bool,
    ) -> Result<(Initiation, Vec<u8>), GssError> {
        // With the keytab, the library would renew valid tickets and hide each failure, until the
        // KDC locks the principal. So it gets the keytab only when the tickets are of no use.
        if let TicketSource::Keytab(keytab) = source
            && self.has_tickets.load(Ordering::Relaxed)
        {
            let cached = TicketSource::Cache {
                name: Some(&self.cache),
                principal: Some(keytab.first_principal()),
            };
            match self.attempt(&cached, target, is_mutual) {
                Err(error) if !matches!(error.cause, Cause::NoKdc | Cause::UnknownService) => {
                    self.forget();
                }
                other => return other,
            }
        }
        self.attempt(source, target, is_mutual)
    }

    /// Drops the tickets of a keytab. Returns whether there may have been any.
    pub fn forget(&self) -> bool {
        self.has_tickets.swap(false, Ordering::Relaxed) && destroy_cache(&self.cache).is_ok()
    }

    fn attempt(
        &self,
        source: &TicketSource<'_>,
        target: &str,
        is_mutual: bool,
    ) -> Result<(Initiation, Vec<u8>), GssError> {
        let (principal, cache, keys) = match source {
            TicketSource::Cache { name, principal } => (*principal, *name, None),
            TicketSource::Keytab(keytab) => {
                self.has_tickets.store(true, Ordering::Relaxed);
                let keys = MemoryFile::new(&keytab.to_bytes())?;
                (
                    Some(keytab.first_principal()),
                    Some(&*self.cache),
                    Some(keys),
                )
            }
        };
        let mut places = Vec::from_iter(cache.map(|name| (c"ccache", name.to_owned())));
        places.extend(
            keys.as_ref()
                .map(|keys| (c"client_keytab", keys.name("FILE"))),
        );
        let name = principal.map(|it| Name::new(it, PRINCIPAL)).transpose()?;
        let mut login = Initiation {
            context: Context::new(),
            own: Credential::new(Usage::Initiate, name.as_ref(), &places)?,
            target: Name::new(target, SERVICE)?,
            _keys: keys,
        };
        let token = login
            .context
            .initiate(&login.own, &login.target, is_mutual, None)?;
        Ok((login, token))
    }
}

impl Drop for Initiator {
    fn drop(&mut self) {
        self.forget();
    }
}

impl Initiation {
    /// Checks the server's first message, and returns the answer.
    ///
    /// # Errors
    /// If the server does not have the key of the service.
    pub fn verify(&mut self, proof: &[u8]) -> Result<Vec<u8>, GssError> {
        self.context
            .initiate(&self.own, &self.target, true, Some(proof))
    }

    /// Checks the server's last message, and returns the answer.
    ///
    /// # Errors
    /// If the message is not the server's, or demands a security layer.
    pub fn finish(mut self, offer: &[u8]) -> Result<Vec<u8>, GssError> {
        match self.context.verify(offer)?[..] {
            [layers, _, _, _] if layers & NO_LAYER[0] != 0 => self.context.sign(&NO_LAYER),
            _ => Err(GssError::other(
                "the server demands a security layer of SASL",
            )),
        }
    }
}
