//! How a service reaches the node in its own process. The broker implements these traits and the
//! client uses them, so neither depends on the other.

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::principal::Principal;

/// The host that stands for any core of this node, whatever the port. No real host has this name.
pub const THIS_NODE: &str = "(this node)";

/// On whose behalf a service sends requests. The node believes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// The user.
    pub principal: Principal,
    /// Where the user's own request came from, or loopback. The limit of connections per address
    /// applies to it.
    pub address: IpAddr,
    /// The port that it came from, for the audit log. 0 for work that outlasts a connection.
    pub port: u16,
}

impl Caller {
    /// A service that acts for nobody else.
    pub fn service(name: &str, tenant: Option<&str>) -> Caller {
        Caller {
            principal: Principal::service(name).within(tenant),
            address: Ipv4Addr::LOCALHOST.into(),
            port: 0,
        }
    }

    /// The same caller on any of its connections.
    #[must_use]
    pub fn without_port(&self) -> Caller {
        Caller {
            port: 0,
            ..self.clone()
        }
    }
}

/// The service that runs links. It changes topics and rights on the word of another cluster, so the
/// audit log gets its changes.
pub const MIRROR_SERVICE: &str = "mirror";

/// Why the tenant of an HTTP request may store no more. It is among the request's extensions.
#[derive(Debug, Clone)]
pub struct StorageFull(pub String);

/// The way into a node for its services.
pub trait Entry: Debug + Send + Sync {
    /// Opens a connection to the broker with this advertised address. `None` if that broker is not
    /// of this node. Never waits: it fails while the node does not serve, or is far behind.
    fn open(&self, caller: &Caller, host: &str, port: u16) -> Option<io::Result<Box<dyn Channel>>>;

    /// Whether the cluster has a link to another one. Until then, the mirror needs no connection.
    fn has_mirror_links(&self) -> bool {
        false
    }
}

/// A connection to a core. It carries the same frames as a socket, and holds a bounded number of
/// bytes. Dropping it closes the connection.
pub trait Channel: Debug + Send {
    /// Takes some of the bytes, at least one, once there is room.
    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>>;

    /// Fills some of `space`. Returns 0 after the core has closed the connection.
    fn poll_read(&mut self, cx: &mut Context<'_>, space: &mut [u8]) -> Poll<io::Result<usize>>;
}

/// An answer that another thread works on. It is `None` if that thread can't answer now.
pub type Answering = Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send>>;

/// Answers `AskService`, with which the services of other nodes ask those of this one.
pub trait Reporter: Send + Sync {
    /// Begins to answer. A core calls this, so it never waits.
    fn answer(&self, question: &[u8]) -> Answering;
}

/// How long a new connection waits for a debt of others, before the broker closes it. Otherwise a
/// client that connects for each request would never pause. No answer announces this wait, and
/// Kafka's clients wait for 30 s.
pub const FIRST_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(20);

/// The name of our client library in `ApiVersions`. Only it is offered our own APIs.
pub const OWN_SOFTWARE: &str = "streambus-client";

/// What a service shows in `CheckLogin` to find out who its caller is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProofType {
    /// A user's password.
    Password = 1,
    /// A token, as for OAUTHBEARER.
    Token = 2,
    /// A certificate in DER that the service has verified.
    Certificate = 3,
    /// The salt that an earlier check of a password returned. It asks whether that password still
    /// holds, and costs no hash.
    Salt = 4,
    /// A ticket of Kerberos with a signature, for one use.
    KerberosPass = 5,
}

impl ProofType {
    /// The type with this number.
    pub fn from_code(code: i8) -> Option<ProofType> {
        let all = [
            Self::Password,
            Self::Token,
            Self::Certificate,
            Self::Salt,
            Self::KerberosPass,
        ];
        all.into_iter().find(|one| *one as i8 == code)
    }
}
