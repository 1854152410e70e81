//! An ordinary client: it finds the leaders, keeps a connection to each broker it needs, retries
//! what failed, and gives up after a time. It drives the protocol crate's cores over the facade, so
//! it runs in both worlds.
//!
//! A history records all that its [`Producer`](producer::ProducerTask) and
//! [`Reader`](reader::Reader) do.

mod accounts;
mod admin;
mod chain;
mod configs;
mod group_member;
mod group_reader;
mod latest;
mod link;
mod offsets;
mod producer;
mod reader;
mod replicas;
mod share_member;
mod transactional;
mod views;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use streambus_client::connection::{ConnectionConfig, ConnectionError};
use streambus_client::member::GroupError;
use streambus_client::partition::TopicPartition;
use streambus_client::request::{Reply, Request};
use streambus_client::router::{ClusterView, CoordinatorOf, Router, cluster_view};
use streambus_client::versions::UnsupportedApi;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, ProducerEpoch, ProducerId};
use streambus_proto::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use streambus_proto::messages::{FindCoordinatorRequest, InitProducerIdRequest};
use streambus_proto::wire::{DecodeError, EncodeError};
use streambus_shards::{now, timeout};

pub use accounts::Accountant;
pub use chain::ChainWriter;
pub use group_member::{Change, GroupMember};
pub use group_reader::GroupReader;
pub use link::PendingCall;
pub use offsets::group_name;
pub use producer::{ProducerPlan, ProducerTask};
pub use reader::Reader;
pub use share_member::{Acquired, PlainRecord, ShareMember, ShareReply};
pub use transactional::{ToWrite, Transactional};
pub use views::FetchTerms;

use crate::history::Log;
use link::Link;

/// How a client connects and how long it waits.
#[derive(Debug, Clone, Copy)]
pub struct ClientConfig {
    /// For a connection to be made.
    pub connect_timeout: Duration,
    /// For an answer.
    pub request_timeout: Duration,
    /// Between two tries of a call.
    pub retry_pause: Duration,
    /// How many replicas a new topic has.
    pub replication_factor: i16,
    /// How many of them must be in sync.
    pub in_sync_min: usize,
    /// Whether it says that it wraps librdkafka, whose fetches a broker treats differently.
    pub is_librdkafka: bool,
}

impl Default for ClientConfig {
    fn default() -> ClientConfig {
        ClientConfig {
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(5),
            retry_pause: Duration::from_millis(100),
            replication_factor: 1,
            in_sync_min: 1,
            is_librdkafka: false,
        }
    }
}

/// Why a call did not work.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// No connection, or it broke: whether the request took effect is not known.
    #[error("connection: {0}")]
    Lost(String),
    /// The broker breaks the protocol.
    #[error("protocol: {0}")]
    Protocol(#[from] ConnectionError),
    /// The answer can't be read.
    #[error("answer: {0}")]
    Decode(#[from] DecodeError),
    /// The request can't be said in the broker's version.
    #[error("request: {0}")]
    Encode(#[from] EncodeError),
    /// The broker does not serve it.
    #[error(transparent)]
    Unsupported(#[from] UnsupportedApi),
    /// The broker said no.
    #[error("refused: {0:?}")]
    Refused(ErrorCode),
    /// The coordinator of a group said no.
    #[error(transparent)]
    Group(#[from] GroupError),
}

impl CallError {
    fn check(code: i16) -> Result<(), CallError> {
        match ErrorCode::from_i16(code) {
            ErrorCode::None => Ok(()),
            code => Err(CallError::Refused(code)),
        }
    }
}

/// One client of a cluster. Shared by the tasks that work for it.
pub struct Client {
    config: ClientConfig,
    bootstrap: Vec<SocketAddr>,
    router: RefCell<Router>,
    links: RefCell<BTreeMap<Option<BrokerId>, Rc<Link>>>,
    coordinators: RefCell<BTreeMap<(CoordinatorOf, String), BrokerId>>,
    /// Which bootstrap address is tried next.
    turn: RefCell<usize>,
}

/// Milliseconds of the monotonic clock, for the cores.
pub(crate) fn clock_ms() -> u64 {
    now().as_nanos() / 1_000_000
}

impl Client {
    /// A client that knows these addresses, and has not connected yet.
    pub fn new(bootstrap: Vec<SocketAddr>, config: ClientConfig) -> Rc<Client> {
        assert!(!bootstrap.is_empty(), "a client needs an address");
        Rc::new(Client {
            config,
            bootstrap,
            router: RefCell::default(),
            links: RefCell::default(),
            coordinators: RefCell::default(),
            turn: RefCell::default(),
        })
    }

    /// Its settings.
    pub fn config(&self) -> &ClientConfig {
        &self.config
    }

    /// The log that a partition is, by what was last heard.
    pub fn log_of(&self, partition: &TopicPartition) -> Option<Log> {
        let router = self.router.borrow();
        let topic = router.topic(&partition.topic)?;
        Some(Log {
            topic: topic.id,
            partition: partition.index,
        })
    }

    /// Who leads a partition, if it is known.
    pub fn leader(&self, partition: &TopicPartition) -> Option<BrokerId> {
        self.router.borrow().leader(partition)
    }

    /// Sends a request to a broker (`None`: to any) and waits for the response. If the connection
    /// fails, the client drops it and treats its cluster metadata as stale.
    ///
    /// # Errors
    /// [`CallError`]; nothing is tried twice.
    pub async fn call<R: Request>(
        &self,
        broker: Option<BrokerId>,
        request: &R,
    ) -> Result<Reply<R>, CallError> {
        self.call_up_to(broker, request, i16::MAX).await
    }

    /// As [`Client::call`], by a client that knows no version above this one.
    async fn call_up_to<R: Request>(
        &self,
        broker: Option<BrokerId>,
        request: &R,
        version_max: i16,
    ) -> Result<Reply<R>, CallError> {
        let link = self.link(broker).await?;
        let answered = match link.send_up_to(request, version_max, &[]) {
            Ok(awaited) => awaited.answer().await.map(Reply::new),
            Err(error) => Err(error),
        };
        if answered.is_err() {
            self.forget(broker, &link);
        }
        answered
    }

    /// As [`Client::call_up_to`], to the coordinator of a group or a transactional id. A node that
    /// is alone is asked at any of its cores, which passes the request on.
    async fn call_coordinator<R: Request>(
        &self,
        subject: (CoordinatorOf, String),
        request: &R,
        version_max: i16,
    ) -> Result<Reply<R>, CallError> {
        let mut broker = self.coordinators.borrow().get(&subject).copied();
        if broker.is_none() && self.bootstrap.len() > 1 {
            broker = Some(Box::pin(self.look_up_coordinator(subject)).await?);
        }
        self.call_up_to(broker, request, version_max).await
    }

    async fn call_group<R: Request>(&self, group: u32, request: &R) -> Result<Reply<R>, CallError> {
        let subject = (CoordinatorOf::Group, group_name(group));
        self.call_coordinator(subject, request, i16::MAX).await
    }

    /// Finds the coordinator of a group anew, and asks it.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn ask_group<R: Request>(
        &self,
        group: &str,
        request: &R,
    ) -> Result<Reply<R>, CallError> {
        let subject = (CoordinatorOf::Group, group.to_owned());
        let broker = self.look_up_coordinator(subject).await?;
        self.call(Some(broker), request).await
    }

    async fn look_up_coordinator(
        &self,
        subject: (CoordinatorOf, String),
    ) -> Result<BrokerId, CallError> {
        let find = FindCoordinatorRequest {
            key_type: subject.0 as i8,
            coordinator_keys: vec![subject.1.clone().into()].into(),
            ..Default::default()
        };
        let reply = self.call(None, &find).await?;
        let found = reply
            .read()?
            .coordinators
            .iter()
            .next()
            .map(|one| (one.error_code, BrokerId(one.node_id)));
        let (code, broker) =
            found.ok_or(CallError::Lost("no coordinator in the answer".to_owned()))?;
        CallError::check(code)?;
        if self.address(Some(broker)).is_none() {
            self.refresh(&[]).await?;
        }
        self.coordinators.borrow_mut().insert(subject, broker);
        Ok(broker)
    }

    /// After an error of a coordinator: it may have moved.
    fn forget_coordinators(&self) {
        self.coordinators.take();
    }

    /// The connection to a broker; made if there is none.
    async fn link(&self, broker: Option<BrokerId>) -> Result<Rc<Link>, CallError> {
        let open = self.links.borrow().get(&broker).cloned();
        if let Some(link) = open.filter(|link| !link.is_dead()) {
            return Ok(link);
        }
        let Some(address) = self.address(broker) else {
            self.router.borrow_mut().suspect();
            return Err(CallError::Lost(format!("no address of {broker:?}")));
        };
        let connection = ConnectionConfig {
            request_timeout_ms: u64::try_from(self.config.request_timeout.as_millis())
                .unwrap_or(u64::MAX),
            ..ConnectionConfig::default()
        };
        let opened = timeout(
            self.config.connect_timeout,
            Link::open(address, connection, &self.config),
        );
        let link = match opened.await {
            Ok(Ok(link)) => Rc::new(link),
            Ok(Err(error)) => {
                self.router.borrow_mut().suspect();
                return Err(error);
            }
            Err(_) => {
                self.router.borrow_mut().suspect();
                return Err(CallError::Lost(format!(
                    "no connection to {address} in time"
                )));
            }
        };
        // Another task may have been faster: one connection carries all, or order would be lost.
        let mut links = self.links.borrow_mut();
        let kept = links.entry(broker).or_insert_with(|| Rc::clone(&link));
        if kept.is_dead() {
            *kept = link;
        }
        Ok(Rc::clone(kept))
    }

    fn address(&self, broker: Option<BrokerId>) -> Option<SocketAddr> {
        let router = self.router.borrow();
        let Some(id) = broker else {
            let mut turn = self.turn.borrow_mut();
            *turn = turn.wrapping_add(1);
            return self.bootstrap.get(*turn % self.bootstrap.len()).copied();
        };
        let broker = router.broker(id)?;
        let ip: IpAddr = broker.host.parse().ok()?;
        Some(SocketAddr::new(ip, broker.port))
    }

    /// Forgets a connection that failed, unless another has taken its place.
    fn forget(&self, broker: Option<BrokerId>, failed: &Rc<Link>) {
        failed.close();
        let mut links = self.links.borrow_mut();
        let same = links
            .get(&broker)
            .is_some_and(|link| Rc::ptr_eq(link, failed));
        let removed = if same { links.remove(&broker) } else { None };
        drop(links);
        drop(removed);
        self.router.borrow_mut().suspect();
    }

    /// Asks what the cluster looks like: these topics.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn refresh(&self, topics: &[&str]) -> Result<(), CallError> {
        self.look_up_topics(Some(topics)).await.map(drop)
    }

    /// As [`Client::refresh`], of all topics if none are named. Returns the answer.
    async fn look_up_topics(&self, topics: Option<&[&str]>) -> Result<ClusterView, CallError> {
        let named = |name: &&str| MetadataRequestTopic {
            name: Some((*name).to_owned().into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: topics.map(|topics| topics.iter().map(named).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        self.router.borrow_mut().asked(clock_ms());
        let reply = self.call(None, &request).await?;
        let (view, missing) = cluster_view(&reply.read()?);
        let mut router = self.router.borrow_mut();
        for name in &missing {
            router.forget(name);
        }
        router.learn(view.clone(), clock_ms());
        Ok(view)
    }

    /// Refreshes the metadata if a leader of these partitions is unknown or seems to have moved,
    /// but not more often than the router allows.
    pub async fn find_leaders(&self, partitions: &[TopicPartition]) {
        let due = {
            let mut router = self.router.borrow_mut();
            if partitions.iter().any(|name| router.leader(name).is_none()) {
                router.suspect();
            }
            router.refresh_due(clock_ms())
        };
        if due && !partitions.is_empty() {
            let mut topics: Vec<&str> = partitions.iter().map(|name| &*name.topic).collect();
            topics.sort_unstable();
            topics.dedup();
            // A cluster that is away is asked again later.
            let _ = self.refresh(&topics).await;
        }
    }

    /// Takes in a refusal that says a partition has moved.
    fn suspect(&self) {
        self.router.borrow_mut().suspect();
    }

    /// A new identity for an idempotent producer.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn init_producer_id(&self) -> Result<(ProducerId, ProducerEpoch), CallError> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            ..Default::default()
        };
        let reply = self.call(None, &request).await?;
        let answer = reply.read()?;
        CallError::check(answer.error_code)?;
        let epoch = ProducerEpoch(answer.producer_epoch);
        Ok((ProducerId(answer.producer_id), epoch))
    }
}
