//! The client over blocking sockets: for the command line, the load generator and tests.
//!
//! It is the [driver](crate::driver) over a transport that blocks. So every call does its work
//! before it returns, and there are no threads and no runtime. The driver documents the calls.

#![allow(clippy::missing_errors_doc, reason = "the driver's method has it")]

/// Declares methods that call the driver's method of the same name: those that `wait`, and those
/// that only `look` at the state or `change` it.
macro_rules! blocking {
    ($driver:ident: $($kind:ident fn $name:ident($($arg:ident: $type:ty),*) $(-> $out:ty)?;)*) => {$(
        blocking!($kind concat!("See [`", stringify!($driver), "::", stringify!($name), "`]."),
            $name($($arg: $type),*) $($out)?);
    )*};
    (wait $doc:expr, $name:ident($($arg:ident: $type:ty),*) $($out:ty)?) => {
        #[doc = $doc]
        pub fn $name(&mut self, $($arg: $type),*) $(-> $out)? {
            finish(self.driver.$name($($arg),*))
        }
    };
    (change $doc:expr, $name:ident($($arg:ident: $type:ty),*) $($out:ty)?) => {
        #[doc = $doc]
        pub fn $name(&mut self, $($arg: $type),*) $(-> $out)? {
            self.driver.$name($($arg),*)
        }
    };
    (look $doc:expr, $name:ident($($arg:ident: $type:ty),*) $($out:ty)?) => {
        #[doc = $doc]
        pub fn $name(&self, $($arg: $type),*) $(-> $out)? {
            self.driver.$name($($arg),*)
        }
    };
}

mod consumers;
mod in_process;
mod producers;
mod shares;
mod transport;

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use streambus_auth::scram::Hash;
use streambus_proto::acl::{Acl, AclFilter};
use streambus_proto::ids::{BrokerId, Offset, ProducerEpoch, ProducerId, TopicId};
use streambus_proto::records::{BatchView, Record};

pub use crate::driver::{
    Acks, ClientConfig, ClusterDescription, ConfigChange, ConfigEntry, ConfigOperation,
    ConfigResource, Election, Feature, FetchBounds, GroupDescription, GroupMember, ListedGroup,
    ListedOffset, ListedTransaction, LogDir, MovingPartition, NewTopic, NodeDisk, OffsetSpec,
    OpenTransaction, Outcome, ProduceReceipt, QuorumDescription, RebalanceListener, ReplicaOnDisk,
    ReplicaWeight, TransactionDescription, TransactionFilter, TransportError, UserDescription,
};
pub use crate::driver::{
    CommittedOffset, ConfigOwner, ConfigSet, CreatedTopic, Cut, CutEnd, CutTopic, EpochEnds,
    EpochQuery, FetchOutcome, FetchPosition, FetchedBatches, GroupPosition, GroupPositions,
    HealthProblem, KeyRecord, LatestQuery, LatestRecords, LogRanges, Offsets, QuotaEntity,
    QuotaUse, QuotaValues, RangeCursor, RightDecision, RightQuery, SharePosition, SharePositions,
    ShareTopic, ShareTopics, StoredCredential, TenantChange, TenantDescription, TenantUse,
    TierState, TierStatus, TierStatuses,
};
pub use consumers::{BlockingConsumer, GroupConsumer};
pub use producers::{BlockingProducer, TransactionalProducer};
pub use shares::ShareConsumer;

use crate::consumer::Isolation;
use crate::driver::{AsyncClient, Secured, Stream};
use crate::error::{ClientError, Refusal};
use crate::gathered::Gathered;
use crate::mirror::{MirrorChange, MirrorPosition, MirrorQuery, MirroredTopic, Mirrors};
use crate::partition::TopicPartition;
use crate::request::{Reply, Request};
use crate::router::{ClusterView, Router, Topic};
use crate::security::Security;
use transport::BlockingTcp;

/// A connection to a cluster.
#[derive(Debug)]
pub struct Client {
    driver: AsyncClient,
}

// The compiler cannot see through the driver's transport. This one is a plain socket.
impl UnwindSafe for Client {}
impl RefUnwindSafe for Client {}

impl Client {
    /// Connects to a cluster by the addresses of any of its brokers: `host:port`, several
    /// separated by commas.
    ///
    /// # Errors
    /// [`ClientError::Transport`] if none of them answers.
    pub fn connect(bootstrap: &str, config: ClientConfig) -> Result<Self, ClientError> {
        let driver = finish(AsyncClient::connect(
            bootstrap,
            config,
            Arc::new(BlockingTcp),
        ))?;
        Ok(Client { driver })
    }

    /// As [`Client::connect`], with TLS, a login, or both.
    ///
    /// # Errors
    /// Also [`ClientError::Refused`] if the login fails.
    pub fn connect_securely(
        bootstrap: &str,
        config: ClientConfig,
        security: Security,
    ) -> Result<Self, ClientError> {
        let transport = Arc::new(Secured::new(Arc::new(BlockingTcp), security));
        let driver = finish(AsyncClient::connect(bootstrap, config, transport))?;
        Ok(Client { driver })
    }

    /// See [`AsyncClient::call`].
    pub fn call<R: Request>(
        &mut self,
        broker: Option<BrokerId>,
        request: &R,
    ) -> Result<Reply<R>, ClientError> {
        finish(self.driver.call(broker, request))
    }

    /// The client within, for code that serves both kinds. Run its calls with [`finish`].
    pub fn as_async(&mut self) -> &mut AsyncClient {
        &mut self.driver
    }

    /// Runs calls that try again for only half a second: for what may also stay unknown.
    pub fn impatiently<T>(&mut self, calls: impl FnOnce(&mut Client) -> T) -> T {
        self.with_patience(Duration::from_millis(500), calls)
    }

    /// Runs calls with another patience. With zero, each has one attempt.
    pub fn with_patience<T>(
        &mut self,
        patience: Duration,
        calls: impl FnOnce(&mut Client) -> T,
    ) -> T {
        let usual = self.driver.set_patience(patience);
        let done = calls(self);
        self.driver.set_patience(usual);
        done
    }

    /// Runs calls that give up on a connection, and on each answer, after this time.
    pub fn with_timeout<T>(
        &mut self,
        timeout: Duration,
        calls: impl FnOnce(&mut Client) -> T,
    ) -> T {
        let connect = self.set_connect_timeout(timeout);
        let request = self.set_request_timeout(timeout);
        let done = calls(self);
        self.set_connect_timeout(connect);
        self.set_request_timeout(request);
        done
    }

    /// Repeats several calls as one, by the [policy](crate::retry) and with the client's patience.
    pub fn retrying<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let retry = self.driver.retry();
        loop {
            let pause = match attempt(self) {
                Ok(done) => return Ok(done),
                Err(error) => retry.pause_after(&error).ok_or(error)?,
            };
            finish(self.driver.pause_for_retry(pause));
        }
    }

    /// See [`AsyncClient::call_repeatable`].
    pub fn call_repeatable<R: Request>(
        &mut self,
        broker: Option<BrokerId>,
        request: &R,
    ) -> Result<Reply<R>, ClientError> {
        finish(self.driver.call_repeatable(broker, request))
    }

    /// See [`AsyncClient::version_of`].
    pub fn version_of<R: Request>(&mut self, broker: Option<BrokerId>) -> Result<i16, ClientError> {
        finish(self.driver.version_of::<R>(broker))
    }

    /// See [`AsyncClient::sibling`].
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub fn sibling(&mut self, change: impl FnOnce(&mut ClientConfig)) -> Result<Self, ClientError> {
        finish(self.driver.sibling(change)).map(|driver| Client { driver })
    }

    blocking! { AsyncClient:
        wait fn create_topic(
            name: &str, partitions: i32, replication_factor: i16
        ) -> Result<Topic, ClientError>;
        wait fn create_topics(
            topics: &[NewTopic], validate_only: bool
        ) -> Result<Vec<Outcome>, ClientError>;
        wait fn wait_for_topic(name: &str) -> Result<Topic, ClientError>;
        wait fn delete_topics(names: &[&str]) -> Result<Vec<Outcome>, ClientError>;
        wait fn list_topics() -> Result<Vec<Topic>, ClientError>;
        wait fn create_partitions(
            topic: &str, count: i32, assignments: &[Vec<BrokerId>], validate_only: bool
        ) -> Result<(), ClientError>;
        wait fn describe_cluster() -> Result<ClusterDescription, ClientError>;
        wait fn delete_records(
            partition: &TopicPartition, before: Offset
        ) -> Result<Offset, ClientError>;
        wait fn describe_configs(
            resource: &ConfigResource, with_documentation: bool
        ) -> Result<Vec<ConfigEntry>, ClientError>;
        wait fn describe_configs_anywhere(
            resource: &ConfigResource
        ) -> Result<Vec<ConfigEntry>, ClientError>;
        wait fn wanted_replicas(topics: &[&str]) -> Result<BTreeMap<String, usize>, ClientError>;
        wait fn describe_configs_of(
            owner: ConfigOwner, name: &str, with_documentation: bool
        ) -> Result<Vec<ConfigEntry>, ClientError>;
        wait fn alter_configs(
            resource: &ConfigResource, changes: &[ConfigChange], validate_only: bool
        ) -> Result<(), ClientError>;
        wait fn describe_log_dirs(
            broker: BrokerId, topic: &str, partitions: &[i32]
        ) -> Result<Vec<LogDir>, ClientError>;
        wait fn feature(broker: BrokerId, name: &str) -> Result<Option<Feature>, ClientError>;
        wait fn add_voter(broker: BrokerId) -> Result<(), ClientError>;
        wait fn remove_voter(broker: BrokerId) -> Result<(), ClientError>;
        wait fn describe_group(group: &str) -> Result<GroupDescription, ClientError>;
        wait fn delete_group(group: &str) -> Result<(), ClientError>;
        wait fn committed_offsets(
            group: &str
        ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError>;
        wait fn set_committed_offsets(
            group: &str, offsets: &BTreeMap<TopicPartition, Offset>
        ) -> Result<(), ClientError>;
        look fn router() -> &Router;
        look fn now_ms() -> u64;
        wait fn metadata(topics: Option<&[&str]>) -> Result<ClusterView, ClientError>;
        wait fn list_offsets(
            wanted: &[(TopicPartition, OffsetSpec)], isolation: Isolation
        ) -> Result<BTreeMap<TopicPartition, ListedOffset>, ClientError>;
        wait fn produce_batch(
            partition: &TopicPartition, batch: &[u8], acks: Acks
        ) -> Result<Option<ProduceReceipt>, ClientError>;
        wait fn init_producer_id() -> Result<(ProducerId, ProducerEpoch), ClientError>;
        wait fn describe_quorum() -> Result<QuorumDescription, ClientError>;
        wait fn move_partitions(
            moves: Vec<(TopicPartition, Option<Vec<BrokerId>>)>
        ) -> Result<Vec<Outcome>, ClientError>;
        wait fn moving_partitions() -> Result<Vec<MovingPartition>, ClientError>;
        wait fn elect_leaders(
            partitions: Vec<TopicPartition>, election: Election
        ) -> Result<Vec<Outcome>, ClientError>;
        wait fn unregister_broker(broker: BrokerId) -> Result<(), ClientError>;
        wait fn abandon_broker(broker: BrokerId) -> Result<(), ClientError>;
        wait fn count_last_copies(broker: BrokerId) -> Result<usize, ClientError>;
        wait fn describe_transaction(id: &str) -> Result<TransactionDescription, ClientError>;
        wait fn open_transactions(
            partitions: &[TopicPartition]
        ) -> Result<Vec<OpenTransaction>, ClientError>;
        wait fn create_acls(acls: &[Acl]) -> Result<(), ClientError>;
        wait fn describe_acls(filter: &AclFilter) -> Result<Vec<Acl>, ClientError>;
        wait fn delete_acls(filters: &[AclFilter]) -> Result<Vec<Acl>, ClientError>;
        wait fn describe_users() -> Result<Vec<UserDescription>, ClientError>;
        wait fn set_password(
            user: &str, password: &str, hashes: &[Hash], iterations: u32
        ) -> Result<(), ClientError>;
        wait fn delete_credentials(user: &str, hashes: &[Hash]) -> Result<(), ClientError>;
        wait fn client_quotas() -> Result<BTreeMap<QuotaEntity, QuotaValues>, ClientError>;
        wait fn alter_client_quotas(
            entity: &QuotaEntity, changes: &[(&str, Option<f64>)], validate_only: bool
        ) -> Result<(), ClientError>;
        wait fn tenant_use(tenant: &str) -> Result<TenantUse, ClientError>;
        wait fn describe_mirrors(query: &MirrorQuery) -> Result<Mirrors, ClientError>;
        wait fn put_mirror_link(
            name: &str, options: &BTreeMap<String, String>, secret: Option<&[u8]>,
            expected_revision: Option<i64>
        ) -> Result<(), ClientError>;
        wait fn delete_mirror_link(name: &str) -> Result<(), ClientError>;
        wait fn alter_mirror(
            topic: &str, change: &MirrorChange, validate_only: bool
        ) -> Result<(), ClientError>;
        wait fn take_cut(topics: &[&str]) -> Result<Cut, ClientError>;
        wait fn raise_floors(topic: TopicId, floors: &[Option<Offset>]) -> Result<(), ClientError>;
        wait fn plan_rewind(topic: TopicId, offsets: &[Option<Offset>]) -> Result<(), ClientError>;
        wait fn settle_mirror(topic: &str) -> Result<MirroredTopic, ClientError>;
        wait fn mirror_append(
            partition: &TopicPartition, expected_end: Offset, log_start: Option<Offset>,
            batches: &[u8]
        ) -> Result<MirrorPosition, ClientError>;
        wait fn trim_mirror(partition: &TopicPartition, before: Offset) -> Result<(), ClientError>;
        wait fn mirror_position(partition: &TopicPartition) -> Result<MirrorPosition, ClientError>;
        wait fn abort_in_partition(open: &OpenTransaction) -> Result<(), ClientError>;
        wait fn gather_groups() -> Result<Gathered<Vec<ListedGroup>>, ClientError>;
        wait fn group_positions(
            group: &str, require_stable: bool
        ) -> Result<GroupPositions, ClientError>;
        wait fn fit_epochs(positions: &mut GroupPositions) -> Result<(), ClientError>;
        wait fn set_group_positions(
            group: &str, positions: &GroupPositions
        ) -> Result<(), ClientError>;
        wait fn seek_group(group: &str, offsets: &Offsets) -> Result<(), ClientError>;
        wait fn set_group_commits(
            group: &str, commits: &[(TopicPartition, CommittedOffset)]
        ) -> Result<(), ClientError>;
        wait fn gather_transactions(
            filter: &TransactionFilter
        ) -> Result<Gathered<Vec<ListedTransaction>>, ClientError>;
        wait fn gather_offsets(
            wanted: &[(TopicPartition, OffsetSpec)], isolation: Isolation
        ) -> Gathered<BTreeMap<TopicPartition, ListedOffset>>;
        wait fn end_offset(
            partition: &TopicPartition, isolation: Isolation
        ) -> Result<Offset, ClientError>;
        wait fn end_offsets(
            partitions: &[TopicPartition], isolation: Isolation
        ) -> Gathered<Offsets>;
        wait fn describe_tiers(partitions: &[TopicPartition]) -> Gathered<TierStatuses>;
        wait fn start_offsets(partitions: &[TopicPartition]) -> Gathered<Offsets>;
        wait fn log_range(
            partition: &TopicPartition, isolation: Isolation
        ) -> Result<Range<Offset>, ClientError>;
        wait fn log_ranges(
            partitions: &[TopicPartition], isolation: Isolation
        ) -> Gathered<LogRanges>;
        wait fn log_ranges_at(
            broker: Option<BrokerId>, partitions: &[TopicPartition], isolation: Isolation
        ) -> Result<Gathered<LogRanges>, ClientError>;
        wait fn epoch_ends_at(
            broker: Option<BrokerId>, queries: &[EpochQuery]
        ) -> Result<Gathered<EpochEnds>, ClientError>;
        wait fn fetch_from(
            broker: Option<BrokerId>, positions: &[FetchPosition], isolation: Isolation,
            bounds: FetchBounds
        ) -> Result<Vec<FetchOutcome>, ClientError>;
        wait fn fetch(
            position: &FetchPosition, isolation: Isolation, bounds: FetchBounds
        ) -> Result<Option<FetchedBatches>, ClientError>;
        wait fn read_next(cursor: &mut RangeCursor) -> Result<Option<FetchedBatches>, ClientError>;
        wait fn read_range(
            cursor: RangeCursor, hand_on: impl FnMut(&BatchView<'_>, &Record<'_>)
        ) -> Result<Offset, ClientError>;
        wait fn read_to_end(
            partition: &TopicPartition, isolation: Isolation,
            hand_on: impl FnMut(&BatchView<'_>, &Record<'_>)
        ) -> Result<Offset, ClientError>;
        wait fn lookup_key(
            topic: &str, partitions: &[i32], key: &[u8]
        ) -> Result<Option<KeyRecord>, ClientError>;
        wait fn latest(query: &LatestQuery) -> Result<LatestRecords, ClientError>;
        wait fn gather_sizes(
            partitions: &[TopicPartition]
        ) -> Gathered<BTreeMap<TopicPartition, i64>>;
        wait fn gather_configs(
            owner: ConfigOwner, names: &[&str], keys: Option<&[&str]>
        ) -> Result<Gathered<BTreeMap<String, ConfigSet>>, ClientError>;
        wait fn inherited_configs(topic: &str) -> Result<BTreeMap<String, String>, ClientError>;
        wait fn configured(owner: ConfigOwner) -> Result<Vec<String>, ClientError>;
        wait fn alter_configs_of(
            owner: ConfigOwner, name: &str, changes: &[ConfigChange], validate_only: bool
        ) -> Result<(), ClientError>;
        wait fn add_topic(
            topic: &NewTopic, validate_only: bool
        ) -> Result<CreatedTopic, ClientError>;
        wait fn ensure_topic(topic: &NewTopic) -> Result<bool, ClientError>;
        wait fn describe_topics(
            names: &[&str]
        ) -> Result<BTreeMap<String, Result<Topic, Refusal>>, ClientError>;
        wait fn update_feature(
            name: &str, version: i16, validate_only: bool
        ) -> Result<(), ClientError>;
        wait fn cluster_version() -> Result<Option<i16>, ClientError>;
        wait fn mirror_bytes_max() -> Result<usize, ClientError>;
        wait fn describe_health(broker: BrokerId) -> Result<Vec<HealthProblem>, ClientError>;
        wait fn node_disks(broker: BrokerId, with_replicas: bool) -> Result<Vec<NodeDisk>, ClientError>;
        wait fn move_to_disk(broker: BrokerId, path: &str, partitions: Vec<TopicPartition>) -> Result<Vec<Outcome>, ClientError>;
        wait fn describe_disks(broker: BrokerId) -> Result<Vec<LogDir>, ClientError>;
        wait fn catch_up() -> Result<(), ClientError>;
        wait fn check_right(query: RightQuery<'_>) -> Result<RightDecision, ClientError>;
        wait fn append_at(
            partition: &TopicPartition, topic_id: TopicId, end: Offset, batch: &[u8]
        ) -> Result<(), ClientError>;
        wait fn export_credentials(
        ) -> Result<BTreeMap<String, Vec<StoredCredential>>, ClientError>;
        wait fn import_credentials(
            user: &str, credentials: &[StoredCredential]
        ) -> Result<(), ClientError>;
        wait fn describe_tenants(id: Option<&str>) -> Result<Vec<TenantDescription>, ClientError>;
        wait fn alter_tenant(
            id: &str, is_new: bool, change: &TenantChange, validate_only: bool
        ) -> Result<(), ClientError>;
        wait fn delete_tenant(
            id: &str, force: bool, validate_only: bool
        ) -> Result<(), ClientError>;
        change fn set_patience(patience: Duration) -> Duration;
        change fn set_connect_timeout(timeout: Duration) -> Duration;
        change fn set_request_timeout(timeout: Duration) -> Duration;
    }
}

/// See [`driver::open`](crate::driver::open). The stream's futures are ready when first polled.
pub fn open(
    host: &str,
    port: u16,
    timeout: Duration,
    security: &Security,
) -> Result<Box<dyn Stream>, ClientError> {
    let transport = Secured::new(Arc::new(BlockingTcp), security.clone());
    finish(crate::driver::open(&transport, host, port, timeout))
}

/// Runs calls of [`Client::as_async`] to their end. They block, so one poll is enough.
///
/// # Panics
/// If the future waits for anything else.
pub fn finish<T>(call: impl Future<Output = T>) -> T {
    match pin!(call).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(done) => done,
        Poll::Pending => {
            unreachable!("the driver waits only in its transport, and this one blocks")
        }
    }
}

#[cfg(test)]
mod tests;
