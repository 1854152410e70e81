//! The client's one driver: it runs the cores over a [`Transport`].
//!
//! An [`AsyncClient`] keeps a connection to each broker that it needed. It starts no task: all work
//! happens inside its calls, and their futures are `Send`. The client asks for the leaders when it
//! needs them, and again when a broker says that one has moved.
//!
//! A call of the client itself may be dropped at any point; its request may still take effect.
//! After dropping a call of a producer or a consumer, drop that producer or consumer too.
//!
//! Each crate that polls an `async fn` compiles it again, once for each type of request. So what
//! all calls share returns a [`Pending`], and is compiled once.

#[macro_use]
mod attempts;
mod acls;
mod admin;
mod any_broker;
mod config_sets;
mod configs;
mod consume;
mod credentials;
mod cuts;
mod disks;
pub(crate) mod epochs;
mod features;
pub(crate) mod fencing;
pub(crate) mod fetch;
mod group_consumer;
mod groups;
mod health;
#[cfg(feature = "tokio-transports")]
mod in_process;
mod keys;
mod latest;
pub(crate) mod leaders;
pub(crate) mod link;
mod listings;
mod mirrors;
mod node_disks;
pub(crate) mod offsets;
mod positions;
mod produce;
pub(crate) mod producer;
mod quorum;
mod quotas;
mod ranges;
mod replicas;
mod secured;
mod services;
mod share_consumer;
mod share_groups;
mod share_member;
#[cfg(feature = "tokio-transports")]
pub(crate) mod tcp;
mod tenants;
mod tiers;
mod transactional;
mod transactions;
pub(crate) mod transport;
mod users;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use streambus_proto::api::ApiKey;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};

pub use crate::produce::Acks;
pub use admin::{ClusterDescription, CreatedTopic, NewTopic, Outcome};
pub use config_sets::{ConfigOwner, ConfigSet};
pub use configs::{ConfigChange, ConfigEntry, ConfigOperation, ConfigResource};
pub use consume::{AsyncConsumer, FetchBounds};
pub use credentials::StoredCredential;
pub use cuts::{Cut, CutEnd, CutTopic};
pub use disks::{LogDir, ReplicaOnDisk};
pub use epochs::{EpochEnds, EpochQuery};
pub use features::Feature;
pub use fetch::{FetchOutcome, FetchPosition, FetchedBatches, fetch_request};
pub use group_consumer::{AsyncGroupConsumer, RebalanceListener};
pub use groups::{CommittedOffset, GroupDescription, GroupMember, ListedGroup};
pub use health::HealthProblem;
pub use keys::KeyRecord;
pub use latest::{LatestQuery, LatestRecords};
pub use node_disks::{NodeDisk, ReplicaWeight};
pub use offsets::{ListedOffset, LogRanges, OffsetSpec, Offsets};
pub use positions::{GroupPosition, GroupPositions};
pub use produce::ProduceReceipt;
pub use producer::AsyncProducer;
pub use quorum::QuorumDescription;
pub use quotas::{QuotaEntity, QuotaUse, QuotaValues, TenantUse};
pub use ranges::RangeCursor;
pub use replicas::{Election, MovingPartition};
pub use secured::{Secured, open};
pub use services::{RightDecision, RightQuery};
pub use share_consumer::AsyncShareConsumer;
pub use share_groups::{SharePosition, SharePositions, ShareTopic, ShareTopics};
pub use tenants::{TenantChange, TenantDescription};
pub use tiers::{TierState, TierStatus, TierStatuses};
pub use transactional::AsyncTransactionalProducer;
pub use transactions::{
    ListedTransaction, OpenTransaction, TransactionDescription, TransactionFilter,
};
pub use transport::{Pending, Readiness, Stream, Transport, TransportError};
pub use users::UserDescription;
#[cfg(feature = "tokio-transports")]
pub use {in_process::InProcess, tcp::Tcp};

use crate::category::NOT_AN_ADDRESS;
use crate::connection::{Answer, ConnectionConfig};
use crate::engine::{Network, Pool};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::request::{EncodedRequest, Reply, Request};
use crate::retry::PAUSE_MIN as RETRY_PAUSE;
use crate::router::{ClusterView, Router, cluster_view};
use link::{Link, LinkConfig};
use transport::Clock;

/// A request for any broker goes to the next one if the first is frozen.
const BROKERS_ASKED_MAX: usize = 3;

/// How a client connects, and for how long it tries.
#[derive(Debug, Clone)]
pub struct ClientConfig {
    /// The name that brokers know the client by in logs, metrics and quotas.
    pub client_id: String,
    /// How long connecting to one address may take.
    pub connect_timeout: Duration,
    /// How long a call goes on trying while a broker is away or a leader moves.
    pub patience: Duration,
    /// The bounds of each connection.
    pub connection: ConnectionConfig,
    /// Whether a wait for a broker polls the TCP connections instead of sleeping. That saves the
    /// wake-up of the thread, and keeps a CPU busy. With tokio, it is the runtime's thread that
    /// polls, so use a runtime of one thread.
    pub poll: bool,
}

impl Default for ClientConfig {
    fn default() -> Self {
        ClientConfig {
            client_id: "streambus-client".to_owned(),
            connect_timeout: Duration::from_secs(10),
            patience: Duration::from_secs(30),
            connection: ConnectionConfig::default(),
            poll: false,
        }
    }
}

impl ClientConfig {
    pub(crate) fn of_link(&self) -> LinkConfig {
        LinkConfig {
            client_id: self.client_id.clone(),
            connect_timeout: self.connect_timeout,
            connection: self.connection,
            poll: self.poll,
        }
    }
}

/// A connection to a cluster.
#[derive(Debug)]
pub struct AsyncClient {
    pub(crate) config: ClientConfig,
    pool: Pool,
    pub(crate) router: Router,
    links: BTreeMap<BrokerId, Link>,
    /// A connection to a bootstrap address: which broker it is, the protocol does not say.
    first: Option<Link>,
    clock: Clock,
    transport: Arc<dyn Transport>,
}

impl AsyncClient {
    /// Connects to a cluster by the addresses of any of its brokers: `host:port`, several
    /// separated by commas.
    ///
    /// # Errors
    /// [`ClientError::Transport`] if none of them answers.
    pub async fn connect(
        bootstrap: &str,
        config: ClientConfig,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, ClientError> {
        let mut client = AsyncClient {
            pool: Pool::new(addresses(bootstrap)?),
            config,
            router: Router::default(),
            links: BTreeMap::new(),
            first: None,
            clock: Clock::start(&*transport),
            transport,
        };
        client.refresh(Some(&[])).await?;
        Ok(client)
    }

    /// Another client of the same cluster and user, with these settings.
    ///
    /// # Errors
    /// As [`AsyncClient::connect`].
    pub async fn sibling(
        &mut self,
        change: impl FnOnce(&mut ClientConfig),
    ) -> Result<Self, ClientError> {
        let mut client = AsyncClient {
            router: Router::default(),
            clock: Clock::start(&*self.transport),
            ..self.twin()
        };
        change(&mut client.config);
        client.refresh(Some(&[])).await?;
        Ok(client)
    }

    /// A client that knows what this one knows, and has no connection yet.
    pub(crate) fn twin(&self) -> AsyncClient {
        AsyncClient {
            config: self.config.clone(),
            pool: Pool::new(self.pool.addresses()),
            router: self.router.clone(),
            links: BTreeMap::new(),
            first: None,
            clock: self.clock,
            transport: Arc::clone(&self.transport),
        }
    }

    /// The network for a producer or a consumer. It may use the idle connections.
    pub(crate) fn network(&mut self) -> Network {
        for (_, link) in self.links.extract_if(.., |_, link| link.is_idle()) {
            self.pool.put(link);
        }
        if let Some(first) = self.first.take_if(|link| link.is_idle()) {
            self.pool.put_home(first);
        }
        Network {
            transport: Arc::clone(&self.transport),
            clock: self.clock,
            config: Arc::new(self.config.clone()),
            pool: self.pool.clone(),
        }
    }

    /// What was last heard of the cluster.
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// Milliseconds since the client began.
    pub fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// Asks what the cluster looks like: `None` for all topics. Topics that do not exist, or may
    /// not be seen, are absent from the answer.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers.
    pub async fn metadata(&mut self, topics: Option<&[&str]>) -> Result<ClusterView, ClientError> {
        self.refresh(topics).await
    }

    /// Sends a request of any kind to a broker (`None`: to any) and waits for its answer: for
    /// what has no call of its own here.
    ///
    /// # Errors
    /// [`ClientError`]; nothing is tried twice.
    pub async fn call<R: Request>(
        &mut self,
        broker: Option<BrokerId>,
        request: &R,
    ) -> Result<Reply<R>, ClientError> {
        self.call_up_to(broker, i16::MAX, request).await
    }

    /// As [`AsyncClient::call`], for a request that does no harm if it arrives twice. It is sent
    /// again while the broker does not answer.
    ///
    /// # Errors
    /// [`ClientError`]. The codes in the answer are the caller's to check.
    pub async fn call_repeatable<R: Request>(
        &mut self,
        broker: Option<BrokerId>,
        request: &R,
    ) -> Result<Reply<R>, ClientError> {
        patiently!(self, |client| client.call(broker, request).await)
    }

    /// As [`AsyncClient::call`], in no later version than `last`.
    pub(crate) async fn call_up_to<R: Request>(
        &mut self,
        broker: Option<BrokerId>,
        last: i16,
        request: &R,
    ) -> Result<Reply<R>, ClientError> {
        self.call_waiting(broker, last, request, 0).await
    }

    /// As [`AsyncClient::call_up_to`], for a request that asks the broker to wait.
    async fn call_waiting<R: Request>(
        &mut self,
        broker: Option<BrokerId>,
        last: i16,
        request: &R,
        wait_ms: u64,
    ) -> Result<Reply<R>, ClientError> {
        for _ in 0..BROKERS_ASKED_MAX {
            let version = self.prepare_call(broker, R::KEY, last).await?;
            let begun = self.prepared_link(broker).begin_request(request, version);
            if let Some(answer) = self.exchange(broker, R::KEY, begun, wait_ms).await? {
                return Ok(Reply::new(answer));
            }
        }
        Err(TransportError::TimedOut.into())
    }

    /// Connects and logs in if necessary. Returns the version for the request.
    fn prepare_call(
        &mut self,
        broker: Option<BrokerId>,
        key: ApiKey,
        last: i16,
    ) -> Pending<'_, Result<i16, ClientError>> {
        Box::pin(async move { on_link!(self, broker, |link| link.prepare(key, last).await) })
    }

    fn prepared_link(&mut self, broker: Option<BrokerId>) -> &mut Link {
        let link = match broker {
            Some(id) => self.links.get_mut(&id),
            None => self.first.as_mut(),
        };
        link.expect("the call was just prepared")
    }

    /// Writes a request that its link has begun, and waits for the answer. `None`: ask again.
    fn exchange(
        &mut self,
        broker: Option<BrokerId>,
        key: ApiKey,
        begun: Result<(i32, EncodedRequest), ClientError>,
        wait_ms: u64,
    ) -> Pending<'_, Result<Option<Answer>, ClientError>> {
        Box::pin(async move {
            let id = on_link!(self, broker, |link| {
                let (id, outgoing) = begun?;
                link.write(outgoing, &[]).await.map(|()| id)
            })?;
            let answer = match broker {
                Some(broker) if fencing::may_be_abandoned(key) => {
                    self.answer_unless_fenced(broker, id, wait_ms).await
                }
                None if any_broker::is_for_any(key) => return self.answer_of_any(id).await,
                _ => on_link!(self, broker, |link| link.answer(id).await),
            };
            answer.map(Some)
        })
    }

    /// The versions of `R` are known to both sides: the highest of them.
    ///
    /// # Errors
    /// [`ClientError::Unsupported`] if there is none.
    pub async fn version_of<R: Request>(
        &mut self,
        broker: Option<BrokerId>,
    ) -> Result<i16, ClientError> {
        on_link!(self, broker, |link| link.version(R::KEY))
    }

    /// Sets for how long calls try again. Returns the patience before.
    pub fn set_patience(&mut self, patience: Duration) -> Duration {
        std::mem::replace(&mut self.config.patience, patience)
    }

    /// Sets how long connecting to one address may take. Returns the timeout before.
    pub fn set_connect_timeout(&mut self, timeout: Duration) -> Duration {
        std::mem::replace(&mut self.config.connect_timeout, timeout)
    }

    /// Sets how long the answers to further requests may take, also on open connections. Returns
    /// the timeout before.
    pub fn set_request_timeout(&mut self, timeout: Duration) -> Duration {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        for link in self.links.values_mut().chain(&mut self.first) {
            link.set_request_timeout(timeout_ms);
        }
        let own = &mut self.config.connection.request_timeout_ms;
        Duration::from_millis(std::mem::replace(own, timeout_ms))
    }

    /// Lets the time pass, also where no runtime drives the client.
    pub async fn sleep(&self, time: Duration) {
        self.transport.sleep(time).await;
    }

    /// A broker has said that it does not read this client's connection for a while.
    fn throttled(&mut self, broker: BrokerId, throttle_time_ms: i32) {
        if let Some(link) = self.links.get_mut(&broker) {
            link.throttled(throttle_time_ms);
        }
    }

    /// Forgets a connection that failed. What it led to is asked for again.
    fn drop_link(&mut self, broker: Option<BrokerId>) {
        match broker {
            Some(id) => drop(self.links.remove(&id)),
            None => self.first = None,
        }
        self.router.suspect();
    }

    async fn link(&mut self, broker: Option<BrokerId>) -> Result<&mut Link, ClientError> {
        let Some(id) = broker else {
            self.first = self
                .first
                .take()
                .or_else(|| self.pool.take_home(&self.config));
            if self.first.is_none() {
                self.first = Some(self.link_to_any().await?);
            }
            return Ok(self.first.as_mut().expect("connected above"));
        };
        if !self.links.contains_key(&id) {
            let link = self
                .open_link(id, self.config.connection.request_timeout_ms)
                .await?;
            self.links.insert(id, link);
        }
        Ok(self.links.get_mut(&id).expect("connected above"))
    }

    /// Opens a new connection to a broker, whose answers may take this long.
    fn open_link(
        &mut self,
        id: BrokerId,
        request_timeout_ms: u64,
    ) -> Pending<'_, Result<Link, ClientError>> {
        Box::pin(async move {
            let Some(broker) = self.router.broker(id) else {
                self.router.suspect();
                return Err(ClientError::GaveUp(format!(
                    "broker {id} is down, or not in the cluster"
                )));
            };
            if let Some(mut idle) = self.pool.take(&broker.address(), &self.config) {
                idle.set_request_timeout(request_timeout_ms);
                return Ok(idle);
            }
            let mut config = self.config.of_link();
            config.connection.request_timeout_ms = request_timeout_ms;
            let begun = Link::begin(
                &*self.transport,
                &broker.host,
                broker.port,
                &config,
                self.clock,
            )
            .await;
            let opening = async {
                let (mut link, asked) = begun?;
                self.await_unless_fenced(id, &mut link, asked, 0).await?;
                link.finish(&*self.transport, asked).await
            };
            opening.await.inspect_err(|_| self.router.suspect())
        })
    }

    /// Asks for metadata and remembers it.
    pub(crate) fn refresh<'a>(
        &'a mut self,
        topics: Option<&'a [&'a str]>,
    ) -> Pending<'a, Result<ClusterView, ClientError>> {
        Box::pin(async move { Ok(self.refresh_with_reply(topics).await?.0) })
    }

    async fn refresh_with_reply(
        &mut self,
        topics: Option<&[&str]>,
    ) -> Result<(ClusterView, Reply<MetadataRequest<'static>>), ClientError> {
        let request = metadata_request(topics);
        // A question for the brokers alone, as at a connect, must not delay the first for a topic.
        if topics.is_none_or(|names| !names.is_empty()) {
            self.router.asked(self.clock.now_ms());
        }
        // A broken connection is common after a pause, and another broker may do: twice.
        let reply = match self.call(None, &request).await {
            Err(error) if error.ends_connection() => self.call(None, &request).await?,
            other => other?,
        };
        let (view, missing) = cluster_view(&reply.read()?);
        for name in &missing {
            self.router.forget(name);
        }
        self.pool.learn(&view.brokers);
        self.router.learn(view.clone(), self.clock.now_ms());
        Ok((view, reply))
    }

    /// Makes sure that the leaders of these partitions are known, asking if they are not, or if
    /// something seems to have moved.
    async fn find_leaders(&mut self, partitions: &[TopicPartition]) -> Result<(), ClientError> {
        let mut topics: Vec<&str> = Vec::new();
        let mut unknown = false;
        let mut is_new = false;
        for partition in partitions {
            unknown |= self.router.leader(partition).is_none();
            is_new |= self.router.topic(&partition.topic).is_none();
            if topics.last() != Some(&&*partition.topic) {
                topics.push(&partition.topic);
            }
        }
        topics.sort_unstable();
        topics.dedup();
        if unknown {
            self.router.suspect();
        }
        // A call with one attempt cannot wait for the pause between two refreshes.
        let cannot_wait = is_new && self.config.patience.is_zero();
        if !topics.is_empty() && (cannot_wait || self.router.refresh_due(self.clock.now_ms())) {
            self.refresh(Some(&topics)).await?;
        }
        Ok(())
    }
}

pub(crate) fn metadata_request(topics: Option<&[&str]>) -> MetadataRequest<'static> {
    let wanted = topics.map(|names| {
        let named = |name: &&str| MetadataRequestTopic {
            name: Some((*name).to_owned().into()),
            ..Default::default()
        };
        names.iter().map(named).collect()
    });
    MetadataRequest {
        topics: wanted,
        allow_auto_topic_creation: false,
        ..Default::default()
    }
}

fn addresses(bootstrap: &str) -> Result<Vec<(String, u16)>, ClientError> {
    let parse = |address: &str| {
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        (!host.is_empty()).then_some((host.to_owned(), port.parse().ok()?))
    };
    let wrong = |address: &str| ClientError::GaveUp(format!("{address} {NOT_AN_ADDRESS}"));
    bootstrap
        .split(',')
        .map(str::trim)
        .filter(|address| !address.is_empty())
        .map(|address| parse(address).ok_or_else(|| wrong(address)))
        .collect()
}

#[cfg(test)]
mod tests;
