//! Both ends of a Kerberos login (SASL `GSSAPI`, RFC 4752), by MIT's library.
//!
//! The library is loaded at its first use, so only a machine that uses Kerberos needs it. It reads
//! files and takes locks: never call this crate on a core.
//!
//! 1. The [`Initiator`] sends a ticket. The [`Acceptor`] checks it with its [`Keytab`].
//! 2. If the client asked for that, the acceptor proves itself, and gets an empty message.
//! 3. The acceptor offers no security layer, and the initiator agrees. Both sign this.
//!
//! HTTP has no such exchange, so a **pass** is a whole login in one message: the length of a
//! signature in one byte, the signature of a fixed text, and the ticket. A ticket that somebody has
//! overheard in SASL makes no pass, because the signature needs the key of its session.

mod acceptor;
mod error;
mod handles;
mod initiator;
mod keytab;
mod library;
mod memory_file;

pub use acceptor::{Acceptance, Acceptor};
pub use error::{Cause, GssError};
pub use handles::default_realm;
pub use initiator::{Initiation, Initiator, TicketSource};
pub use keytab::{Keytab, KeytabError};

/// The offer and the choice of no security layer. Kafka leaves encryption to TLS.
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];
/// What a pass signs. It is no answer to an offer, so a pass does not serve for SASL either.
const PASS_TEXT: &[u8] = b"streambus pass";
