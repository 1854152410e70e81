//! The SASL session of a connection: which requests it may send now, and until when.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use streambus_auth::SaslMechanism;
use streambus_proto::api::ApiKey;
use streambus_proto::principal::Principal;
use streambus_security::ListenerSecurity;
use streambus_security::login::{Exchange, Source};
use streambus_shards::{Instant, now};

/// The state of the login on a listener with SASL.
#[derive(Debug)]
pub struct SaslSession {
    pub listener: Arc<ListenerSecurity>,
    /// The exchange in progress.
    pub exchange: RefCell<Option<(SaslMechanism, Exchange)>>,
    /// The last login that succeeded.
    pub login: RefCell<Option<Login>>,
    /// Whether the messages of the exchange come without a request around them, as after version 0
    /// of the handshake.
    pub is_bare: Cell<bool>,
    /// Why the connection must close after its pending responses.
    pub ended: Cell<Option<&'static str>>,
}

/// A login that has succeeded.
#[derive(Debug, Clone)]
pub struct Login {
    /// The stored name of its user.
    pub(crate) user: String,
    pub(crate) principal: Principal,
    pub mechanism: SaslMechanism,
    pub(crate) source: Source,
    /// The id of its delegation token.
    pub(crate) token: Option<String>,
    /// When the client must have logged in again.
    pub(crate) expires: Option<Instant>,
}

impl SaslSession {
    pub(crate) fn new(listener: Arc<ListenerSecurity>) -> SaslSession {
        SaslSession {
            listener,
            exchange: RefCell::default(),
            login: RefCell::default(),
            is_bare: Cell::new(false),
            ended: Cell::new(None),
        }
    }

    /// Begins a bare exchange if a stranger's frame is a token of GSSAPI. Some clients send that
    /// without a handshake. No API key begins with its tag.
    pub(crate) fn detect_ticket(&self, frame: &[u8]) {
        if frame.first() == Some(&0x60)
            && self.listener.takes_tickets()
            && self.exchange.borrow().is_none()
        {
            let mechanism = SaslMechanism::Gssapi;
            self.exchange
                .replace(Some((mechanism, Exchange::new(mechanism))));
            self.is_bare.set(true);
        }
    }

    /// What has proved the last login.
    pub(crate) fn source(&self) -> Option<Source> {
        self.login.borrow().as_ref().map(|login| login.source)
    }

    /// Checks that a request may come now. `is_open` says whether its API may come before a login.
    ///
    /// # Errors
    /// Why the connection closes.
    pub(crate) fn admits(&self, api: ApiKey, is_open: bool) -> Result<(), &'static str> {
        if let Some(reason) = self.ended.get() {
            return Err(reason);
        }
        if self.exchange.borrow().is_some() && api != ApiKey::SaslAuthenticate {
            return Err("another request came in the middle of a login");
        }
        match &*self.login.borrow() {
            _ if is_open => Ok(()),
            None => Err(
                "a request came before the login; set security.protocol and sasl.mechanism in the client",
            ),
            Some(login) if login.expires.is_some_and(|expires| now() >= expires) => {
                Err("the session has expired, and the client did not log in again")
            }
            Some(_) => Ok(()),
        }
    }
}
