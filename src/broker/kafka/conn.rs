//! What the broker knows about a connection: its client and its listener.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::hash::BuildHasher;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use rustc_hash::{FxBuildHasher, FxHashMap};
use streambus_broker_shard::asks::ConnectionKey;
use streambus_proto::principal::Principal;
use streambus_proto::tenant::ALL_TENANTS_CLIENT;
use streambus_rules::client_metrics::PushPace;
use streambus_shards::Instant;
use streambus_telemetry::audit::AuditQueue;

use super::access::Access;
use super::fetch_reads::FetchReads;
use super::listener::View;
use super::quiet_partitions::QuietPartitions;
use super::quotas::ConnQuotas;
use super::session::SaslSession;
use super::tenancy::TenantScope;

/// The most bytes of a client's id that are kept. The protocol allows 32 KiB, and they are kept as
/// long as the connection is open.
const NAME_BYTES_MAX: usize = 255;

/// One connection, as the handlers of its requests see it.
#[derive(Debug)]
pub struct Conn {
    /// The brokers as this listener shows them.
    pub view: View,
    /// The client's address.
    pub(crate) peer: SocketAddr,
    /// On whose behalf its requests run.
    pub principal: Principal,
    /// The principal's tenant, unless that is the default one.
    pub tenant: Option<Rc<TenantScope>>,
    /// Whether its user is an operator who acts within that tenant, and does not belong to it.
    pub(crate) is_visitor: bool,
    /// What the principal may do. `None` allows everything.
    pub(crate) access: Option<Box<dyn Access>>,
    /// Whether its operations are decided or logged. If not, they cost nothing.
    pub(crate) is_watched: bool,
    /// Whether a service of this node has opened it.
    pub is_in_process: bool,
    /// Set if a service of any node has opened it. It tells apart connections of the same caller.
    pub(crate) service_number: Option<u64>,
    /// Its way to the audit log.
    pub audit: Option<Box<ConnAudit>>,
    /// Its login, if the listener has SASL.
    pub session: Option<Rc<SaslSession>>,
    /// What its requests pay to.
    pub(crate) quotas: ConnQuotas,
    /// What its next fetch without a session may skip.
    pub(crate) quiet: RefCell<Option<QuietPartitions>>,
    /// What its last fetch has left for the next.
    pub(crate) reads: RefCell<Option<Box<FetchReads>>>,
    /// When it has pushed its metrics.
    pub(crate) pushes: Cell<PushPace>,
    client_id: RefCell<Rc<str>>,
    software: RefCell<Option<Software>>,
}

/// A connection's way to the audit log.
#[derive(Debug)]
pub struct ConnAudit {
    pub(crate) queue: Arc<AuditQueue>,
    /// While the queue is full, the first admin must be able to repair, and a link to revoke.
    pub(crate) is_never_refused: bool,
    /// The decisions that were logged lately, by their hash: the resource's name, and when.
    pub(crate) logged: RefCell<FxHashMap<u64, (Box<str>, Instant)>>,
}

impl ConnAudit {
    /// Whether something that must be logged may begin.
    pub(crate) fn admits(&self) -> bool {
        self.is_never_refused || self.queue.admits()
    }
}

/// The client library's name and version, which `ApiVersions` sends from version 3 on (KIP-511).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Software {
    pub(crate) name: Rc<str>,
    pub(crate) version: Rc<str>,
    is_librdkafka: bool,
}

impl Conn {
    /// A new connection without requests.
    pub(crate) fn new(view: View, peer: SocketAddr, principal: Principal) -> Conn {
        Conn {
            view,
            peer,
            principal,
            tenant: None,
            is_visitor: false,
            access: None,
            is_watched: false,
            is_in_process: false,
            service_number: None,
            audit: None,
            session: None,
            quotas: ConnQuotas::default(),
            quiet: RefCell::new(None),
            reads: RefCell::new(None),
            pushes: Cell::default(),
            client_id: RefCell::new("".into()),
            software: RefCell::new(None),
        }
    }

    /// Limits what its principal may do.
    pub(crate) fn restrict(&mut self, access: Box<dyn Access>) {
        (self.access, self.is_watched) = (Some(access), true);
    }

    /// Takes over what the client has said before its login.
    pub(crate) fn continue_from(&mut self, stranger: &Conn) {
        self.session.clone_from(&stranger.session);
        self.client_id.clone_from(&stranger.client_id);
        self.software.clone_from(&stranger.software);
    }

    /// Identifies it on other cores. If two keys are equal by chance, the connections share their
    /// turns.
    pub fn key(&self) -> ConnectionKey {
        ConnectionKey(
            self.service_number
                .unwrap_or_else(|| FxBuildHasher.hash_one(self.peer)),
        )
    }

    /// Stores the client id of a request. Clients send the same one with each request.
    pub(crate) fn set_client_id(&self, client_id: Option<&str>) {
        let client_id = kept(client_id.unwrap_or_default());
        if **self.client_id.borrow() != *client_id {
            self.client_id.replace(client_id.into());
            self.quotas.forget();
        }
    }

    /// The client's id.
    pub(crate) fn client_id(&self) -> Rc<str> {
        Rc::clone(&self.client_id.borrow())
    }

    /// Whether the client's id asks for the topics of all tenants. Only operators get them.
    pub(crate) fn asks_for_all_tenants(&self) -> bool {
        self.client_id.borrow().starts_with(ALL_TENANTS_CLIENT)
    }

    /// The name of the client library; empty if the client did not send it.
    pub(crate) fn software(&self) -> Rc<str> {
        let software = self.software.borrow();
        { software.as_ref() }.map_or_else(|| "".into(), |software| Rc::clone(&software.name))
    }

    /// The client library with its version, if the client sent them.
    pub(crate) fn library(&self) -> Option<Software> {
        self.software.borrow().clone()
    }

    /// Whether the client says that it is librdkafka, or a wrapper of it.
    pub(crate) fn is_librdkafka(&self) -> bool {
        self.software
            .borrow()
            .as_ref()
            .is_some_and(|it| it.is_librdkafka)
    }

    /// Stores the name and version of the client library.
    pub fn set_software(&self, name: &str, version: &str) {
        self.software.replace(Some(Software {
            name: kept(name).into(),
            version: kept(version).into(),
            // Wrappers send their own names.
            is_librdkafka: name.starts_with("confluent-kafka")
                || [name, version]
                    .iter()
                    .any(|it| kept(it).contains("rdkafka")),
        }));
    }
}

/// Identifies the client in log lines.
impl fmt::Display for Conn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.peer)?;
        let client_id = self.client_id.borrow();
        if !client_id.is_empty() {
            write!(f, " ({})", client_id.escape_default())?;
        }
        if let Some(Software { name, version, .. }) = &*self.software.borrow() {
            write!(f, " {name} {version}")?;
        }
        Ok(())
    }
}

/// The part of a name that is kept.
fn kept(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use crate::testing::conn;

    #[test]
    fn a_client_is_known_by_what_it_said_last() {
        // Proves what is kept of each name, that a log line contains no raw text from a client, and
        // that names are bounded.
        let conn = conn();
        assert_eq!(conn.to_string(), "127.0.0.1:40000");
        conn.set_client_id(Some("a\nb"));
        conn.set_software("librdkafka", "2.12.1");
        assert_eq!(
            conn.to_string(),
            "127.0.0.1:40000 (a\\nb) librdkafka 2.12.1"
        );
        conn.set_client_id(Some(&"ü".repeat(200)));
        assert_eq!(conn.client_id.borrow().len(), 254);
        conn.set_client_id(None);
        assert_eq!(&**conn.client_id.borrow(), "");
    }
}
