//! What all connections of one core share.

use std::cell::{Cell, OnceCell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_control::{QuorumState, Submit};
use streambus_broker_coordinators::groups::GroupCoordinator;
use streambus_broker_coordinators::producer_ids::ProducerIds;
use streambus_broker_coordinators::transactions::TransactionCoordinator;
use streambus_broker_peers::Network;
use streambus_broker_shard::Shard;
use streambus_metadata::tables::views::ViewOwner;
use streambus_metadata::{Command, Decision, NodeView, Topic};
use streambus_proto::client_metrics::ClientMetricsSink;
use streambus_proto::in_process::{MIRROR_SERVICE, Reporter};
use streambus_proto::principal::Principal;
use streambus_proto::queries::QueryService;
use streambus_settings::Config;
use streambus_settings::limits::LimitsConfig;
use streambus_shards::{give_memory_back, rng_u64, sleep, spawn, wall_ms};
use streambus_telemetry::{Health, Registry};

use super::access::{Access, Operation, ResourceName};
use super::conn::{Conn, ConnAudit};
use super::fetch_sessions::FetchSessions;
use super::guard::Guard;
use super::host::Host;
use super::in_flight::InFlight;
use super::limits::ConnectionLimits;
use super::listener::View;
use super::response_memory::ResponseMemory;
use super::row::ApiTable;
use super::share_sessions::ShareSessions;
use super::subscriptions::SubscriptionCache;
use super::tenancy::{TenantAccess, TenantScope};

/// From this number of connections on, their memory is worth returning: about 10 MB per thousand.
const CROWD: usize = 1_000;
/// How long after most connections of a crowd have closed their memory is returned to the kernel.
const CROWD_LEAVES: Duration = Duration::from_secs(8);

/// The memory of request entries is returned to the kernel when its use has dropped by this much.
/// Less is kept, because returning memory and getting it back takes time.
const ENTRIES_EBB_BYTES: usize = 16 << 20;
/// How often this is checked while requests with many entries arrive.
const ENTRIES_EVERY: Duration = Duration::from_secs(8);

/// The Kafka side of one core.
pub struct Broker {
    pub(super) shard: Rc<Shard>,
    /// The groups that this core coordinates.
    pub groups: Rc<GroupCoordinator>,
    /// The transactions that this core coordinates.
    pub transactions: Rc<TransactionCoordinator>,
    pub(super) config: Arc<Config>,
    pub(super) connections: Arc<ConnectionLimits>,
    pub(super) guard: Guard,
    pub(super) apis: &'static ApiTable,
    /// The way to other nodes, once the node is part of a cluster.
    pub(super) network: OnceCell<Rc<Network>>,
    /// What answers the services of other nodes.
    pub reporter: OnceCell<Arc<dyn Reporter>>,
    /// What the health of this node is judged by.
    pub health: OnceCell<(Arc<Health>, Registry)>,
    /// The service of SQL queries, if the node has one.
    pub queries: OnceCell<Arc<dyn QueryService>>,
    /// What keeps the metrics of clients, if the node asks for them.
    pub client_metrics: OnceCell<Arc<dyn ClientMetricsSink>>,
    pub(super) subscriptions: SubscriptionCache,
    pub(super) sessions: RefCell<FetchSessions>,
    pub(super) share_sessions: ShareSessions,
    producer_ids: Rc<ProducerIds>,
    /// The number of partitions that waiting fetches of this core watch, at least one per fetch.
    pub(super) parked: Cell<usize>,
    /// The number of quiet partitions that are watched between fetches.
    pub(super) watched: Rc<Cell<usize>>,
    /// Requests of this core that are read but not answered.
    pub(super) in_flight: Rc<InFlight>,
    /// What the unsent responses of this core hold.
    pub(super) responses: ResponseMemory,
    /// Set when the node stops. Connections then finish their requests and close.
    pub(super) draining: Cell<bool>,
    pub(super) drained: streambus_shards::sync::Notify,
    pub(super) open: Cell<usize>,
    /// The highest number of open connections since memory was last returned.
    open_peak: Cell<usize>,
    /// Whether a task is watching the memory of request entries.
    gives_back: Cell<bool>,
    /// Notified when a connection has closed.
    pub(super) closed: streambus_shards::sync::Notify,
}

impl Broker {
    /// The Kafka side of a shard.
    pub fn new(
        shard: Rc<Shard>,
        config: Arc<Config>,
        connections: Arc<ConnectionLimits>,
        guard: Guard,
        apis: &'static ApiTable,
    ) -> Rc<Broker> {
        let limits = &config.limits;
        // The ids of each core's sessions start at another number. So another core does not mistake
        // a session for its own.
        let first_id = 1 + i32::from(shard.core().0) * 8_000_000;
        let sessions = FetchSessions::new(
            limits.fetch_sessions_max,
            limits.fetch_session_partitions_max,
            first_id,
        );
        let producer_ids = Rc::<ProducerIds>::default();
        let share_sessions = ShareSessions::new(Rc::clone(&shard));
        Rc::new(Broker {
            responses: ResponseMemory::new(limits, &shard.fetcher),
            groups: GroupCoordinator::start(&shard),
            transactions: TransactionCoordinator::start(&shard, Rc::clone(&producer_ids)),
            shard,
            connections,
            guard,
            apis,
            network: OnceCell::new(),
            reporter: OnceCell::new(),
            health: OnceCell::new(),
            queries: OnceCell::new(),
            client_metrics: OnceCell::new(),
            subscriptions: SubscriptionCache::default(),
            sessions: RefCell::new(sessions),
            share_sessions,
            producer_ids,
            parked: Cell::new(0),
            watched: Rc::default(),
            in_flight: InFlight::new(limits.in_flight_bytes_per_core_max),
            draining: Cell::new(false),
            drained: streambus_shards::sync::Notify::new(),
            open: Cell::new(0),
            open_peak: Cell::new(0),
            gives_back: Cell::new(false),
            closed: streambus_shards::sync::Notify::new(),
            config,
        })
    }

    /// Lets services reach other nodes through this core. Only the first call counts.
    pub fn reach_nodes_by(&self, network: Rc<Network>) {
        self.network.get_or_init(|| network);
    }

    /// A new connection of a principal, with its rights.
    pub(super) fn conn(&self, view: View, peer: SocketAddr, principal: Principal) -> Conn {
        let mut conn = Conn::new(view, peer, principal);
        let authorizes = self.config.security.authorize;
        let access = authorizes.then(|| {
            self.guard
                .access(&self.shard.rights, &self.config, &conn.principal, peer)
        });
        if let Some(access) = access.flatten() {
            conn.restrict(access);
        }
        self.confine(&mut conn);
        // The other services log what they do as the changes of their callers.
        let is_service = conn.principal.is_service();
        let is_logged = !is_service || conn.principal.name() == MIRROR_SERVICE;
        if let Some(queue) = self.guard.audit.clone().filter(|_| is_logged) {
            conn.audit = Some(Box::new(ConnAudit {
                queue,
                is_never_refused: is_service || self.is_first_admin(&conn.principal),
                logged: RefCell::default(),
            }));
            conn.is_watched |= self.config.audit.grants && !is_service;
        }
        conn
    }

    /// A tenant may have a user of the same name.
    pub(super) fn is_first_admin(&self, user: &Principal) -> bool {
        user.tenant().is_none() && self.guard.security.admin_user() == Some(user.name())
    }

    /// The connection as which an operator's request runs within a tenant, also a suspended one.
    /// This gives no new power: an operator can make any user an admin of the tenant.
    ///
    /// # Errors
    /// Why the connection closes. The request must not run in the default tenant instead.
    pub(super) fn visit(&self, conn: &Conn, id: &str) -> Result<Rc<Conn>, String> {
        let is_allowed = self.shard.image(|image| {
            let principal = &conn.principal;
            let alter = Operation::Alter;
            let cluster = ResourceName::Cluster;
            let access = conn.access.as_ref();
            // Rights that stem from the lack of an ACL reach no tenant.
            let is_granted = access.is_none_or(|access| {
                access.allows(image, principal, alter, cluster) && !access.is_open(cluster)
            });
            let is_operator = conn.tenant.is_none() && is_granted;
            is_operator && image.lasting_tenant(id).is_ok()
        });
        if !is_allowed {
            return Err(
                "the client's id names a tenant that does not exist, or its user is no operator"
                    .to_owned(),
            );
        }
        let principal = conn.principal.clone().within(Some(id));
        let mut visitor = self.conn(conn.view.clone(), conn.peer, principal);
        let tenant = visitor.tenant.clone().expect("its principal has a tenant");
        visitor.restrict(Box::new(TenantAccess {
            tenant,
            rights: Rc::clone(&self.shard.rights),
            address: conn.peer.ip().into(),
            has_acls: false,
        }));
        visitor.is_visitor = true;
        visitor.set_client_id(Some(&conn.client_id()));
        visitor.set_software(&conn.software(), "");
        Ok(Rc::new(visitor))
    }

    /// Confines a connection to the tenant of its principal, if that has one.
    fn confine(&self, conn: &mut Conn) {
        let tenant = self.shard.image(|image| {
            // Whoever hands in the whole name of a tenant's login gets that tenant too.
            let is_plain = conn.principal.tenant().is_none() && !conn.principal.is_service();
            if let Some((id, name)) = image.split_user(conn.principal.name()).filter(|_| is_plain) {
                conn.principal = Principal::user(name).within(Some(id));
            }
            Some(Rc::new(TenantScope::of(image, conn.principal.tenant()?)))
        });
        let Some(tenant) = tenant else {
            return;
        };
        conn.restrict(Box::new(TenantAccess {
            tenant: Rc::clone(&tenant),
            rights: Rc::clone(&self.shard.rights),
            address: conn.peer.ip().into(),
            has_acls: self.config.security.authorize && !conn.principal.is_service(),
        }));
        conn.tenant = Some(tenant);
    }

    pub(super) fn limits_config(&self) -> &LimitsConfig {
        &self.config.limits
    }

    /// Counts a new connection.
    pub(super) fn opened(&self) {
        self.open.set(self.open.get() + 1);
        self.open_peak
            .set(self.open_peak.get().max(self.open.get()));
    }

    /// Counts a closed connection. After most of a crowd has closed, returns their memory to the
    /// kernel.
    pub(super) fn closed(&self) {
        self.open.set(self.open.get() - 1);
        let open = self.open.get();
        let peak = self.open_peak.get();
        if peak >= CROWD && open <= peak / 4 {
            self.open_peak.set(open);
            // Within this time, the last connections and their requests to other cores end.
            spawn(async {
                sleep(CROWD_LEAVES).await;
                give_memory_back();
            })
            .detach();
        }
        self.closed.notify_one();
    }

    /// Called for a request with many entries. Once most such requests are answered, returns their
    /// memory to the kernel, even if some clients still read slowly.
    pub(super) fn uses_memory(self: &Rc<Self>) {
        if self.in_flight.entry_bytes() < ENTRIES_EBB_BYTES || self.gives_back.replace(true) {
            return;
        }
        let broker = Rc::clone(self);
        spawn(async move {
            loop {
                sleep(ENTRIES_EVERY).await;
                if broker.in_flight.has_ebbed(ENTRIES_EBB_BYTES) {
                    give_memory_back();
                }
                if broker.in_flight.entry_bytes() < ENTRIES_EBB_BYTES {
                    break;
                }
            }
            broker.gives_back.set(false);
        })
        .detach();
    }

    /// Tells every connection to finish its requests and close.
    pub fn drain(&self) {
        self.draining.set(true);
        self.drained.notify_all();
        self.in_flight.end_waits();
    }

    /// Waits until [`Broker::drain`] has been called.
    pub(super) async fn drain_began(&self) {
        if !self.draining.get() {
            self.drained.notified().await;
        }
    }

    /// Waits until no connection of this core is open.
    pub async fn all_closed(&self) {
        while self.open.get() > 0 {
            self.closed.notified().await;
        }
    }

    /// The number of open connections of this core.
    pub fn open_connections(&self) -> usize {
        self.open.get()
    }
}

impl Submit for Broker {
    async fn submit(&self, command: Command) -> Decision {
        self.shard.messenger.submit(command).await
    }
}

impl Host for Broker {
    fn image<T>(&self, look: impl FnOnce(&NodeView) -> T) -> T {
        self.shard.image(look)
    }

    fn random(&self) -> u64 {
        rng_u64()
    }

    fn hides_metadata(&self) -> bool {
        self.shard.lease.hides_metadata()
    }

    fn is_cut_off(&self) -> bool {
        self.shard.lease.is_cut_off()
    }

    fn quorum(&self) -> Option<Arc<QuorumState>> {
        self.shard.lease.quorum()
    }

    fn owner_may_read(&self, owner: &ViewOwner, base: &Topic) -> bool {
        if !self.config.security.authorize {
            return true;
        }
        let Ok(address) = owner.address.parse() else {
            return false;
        };
        let peer = SocketAddr::new(address, 0);
        let user = Principal::user(&owner.user).within(base.tenant());
        let rights = &self.shard.rights;
        self.shard.image(|image| {
            let access: Option<Box<dyn Access>> = match base.tenant() {
                None => self.guard.access(rights, &self.config, &user, peer),
                Some(id) => Some(Box::new(TenantAccess {
                    tenant: Rc::new(TenantScope::of(image, id)),
                    rights: Rc::clone(rights),
                    address: peer.ip().into(),
                    has_acls: true,
                })),
            };
            let base = ResourceName::Topic(base.own_name());
            access.is_none_or(|access| access.allows(image, &user, Operation::Read, base))
        })
    }

    fn count_denial(&self) {
        self.shard.metrics().security.denials.increment(1);
    }

    fn now_ms(&self) -> i64 {
        wall_ms()
    }

    fn config(&self) -> &Config {
        &self.config
    }

    fn producer_ids(&self) -> &ProducerIds {
        &self.producer_ids
    }
}
