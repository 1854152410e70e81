//! What a request pays to the quotas of its connection, and the quotas themselves.

use std::ops::Bound;
use std::time::Duration;

use serde_json::{Value, json};
use streambus_broker_shard::asks::AppendItem;
use streambus_broker_shard::quotas;
use streambus_broker_shard::quotas::figures_of;
use streambus_broker_shard::quotas::messages::ClusterUse;
use streambus_metadata::commands::AlterClientQuota;
use streambus_metadata::tables::client_quotas::{CLIENT_QUOTA_KEYS, ClientEntity, EntityName};
use streambus_metadata::tables::tenants::unknown_tenant;
use streambus_metadata::tables::{AddressQuota, ClientQuota, ViewDefinition};
use streambus_metadata::{Change, Command, Refusal};
use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{ProduceRequest, Response};
use streambus_proto::principal::Principal;
use streambus_proto::records::BatchView;
use streambus_proto::tenant::Quota;
use streambus_rules::quota::{Count, EXCHANGE_EVERY, Rate};
use streambus_shards::{now, timeout};
use streambus_telemetry::QuotaFigure;

use super::Call;
use crate::broker::Broker;
use crate::conn::Conn;
use crate::host::Host;
use crate::quotas::MILLI_PARTITIONS;
use crate::session::SaslSession;
use crate::share_sessions::ShareSession;

/// A fetch gets at most this fraction of a second's quota, so that pauses stay short.
const FETCHES_A_SECOND: u64 = 4;
/// A share session passes a debt of this fraction of its wait, up to a bound. So the longest wait
/// ends first, and consumers that always keep up a small debt do not starve a queue.
const PASSED_DEBT_FRACTION: u32 = 4;
const PASSED_DEBT_MAX: Duration = Duration::from_secs(10);
/// How long a connection that is no admitted producer is refused without asking the home again.
const REFUSAL_LASTS: Duration = Duration::from_secs(1);

/// A tenant has reached its quota of stored bytes. The text is for its client.
pub struct TenantFull(pub String);

impl<H: Host> Call<H> {
    /// Tells the client how long its connection pauses.
    pub fn throttled<'a, R: Response<'a>>(&self, mut response: R) -> R {
        if let Some(until) = self.conn.quotas.paused_until() {
            let ms = until.since(now()).as_micros().div_ceil(1_000);
            response.set_throttle(i32::try_from(ms).unwrap_or(i32::MAX));
        }
        response
    }

    /// Pays for the partitions that a command creates or deletes (KIP-599).
    ///
    /// # Errors
    /// If there is a debt, and the client knows the code for that. Older clients only pause.
    pub(super) fn pay_mutations(&self, command: &Command) -> Result<(), Refusal> {
        let quotas = &self.conn.quotas;
        if quotas
            .with(|it| it.limit(Rate::Mutations))
            .flatten()
            .is_none()
        {
            return Ok(());
        }
        let partitions = self.broker.image(|image| {
            let changed = |change: &Change| match change {
                Change::TopicCreated { partitions, .. }
                | Change::PartitionsAdded { partitions, .. } => Some(partitions.len()),
                Change::TopicDeleted { id } => Some(image.topic_by_id(*id)?.partitions.len()),
                // A view costs as much as one partition.
                _ => change.edit::<ViewDefinition>().map(|_| 1),
            };
            let delta = image.dry_run(command).ok()?;
            delta.changes.iter().find_map(changed)
        });
        let Some(partitions) = partitions else {
            return Ok(());
        };
        let cost = partitions as u64 * u64::from(MILLI_PARTITIONS);
        let is_strict = match self.memory.api() {
            ApiKey::CreateTopics => self.version >= 6,
            ApiKey::DeleteTopics => self.version >= 5,
            ApiKey::CreatePartitions => self.version >= 3,
            _ => false,
        };
        let paid = quotas.with(|metering| {
            let now = now();
            let delay = metering.delay(&[Rate::Mutations], now);
            if !is_strict {
                metering.spend(Rate::Mutations, cost);
            } else if delay.is_zero() {
                metering.pay(Rate::Mutations, cost, now);
            } else {
                metering.pause(now, delay);
                let message = format!(
                    "the quota controller_mutation_rate is used up; try again in {} ms",
                    delay.as_millis()
                );
                return Err(Refusal::new(ErrorCode::ThrottlingQuotaExceeded, message));
            }
            Ok(())
        });
        paid.unwrap_or(Ok(()))
    }

    /// The client quotas of the first entity after `after`. The API's gate has checked the right.
    pub fn next_client_quota(
        &self,
        after: Option<&ClientEntity>,
    ) -> Option<(ClientEntity, ClientQuota)> {
        self.broker.image(|image| {
            let after = after.map_or(Bound::Unbounded, Bound::Excluded);
            let mut behind = image
                .table::<ClientQuota>()
                .range((after, Bound::Unbounded));
            let (entity, quota) = behind.next()?;
            Some((entity.clone(), quota.clone()))
        })
    }

    /// As [`Call::next_client_quota`], for addresses.
    pub fn next_address_quota(
        &self,
        after: Bound<Option<String>>,
    ) -> Option<(Option<String>, AddressQuota)> {
        self.broker.image(|image| {
            let (address, quota) = image
                .table::<AddressQuota>()
                .range((after, Bound::Unbounded))
                .next()?;
            Some((address.clone(), *quota))
        })
    }
}

impl Call {
    /// What a tenant uses, and of each quota. The API's gate has checked the right.
    ///
    /// # Errors
    /// If there is no such tenant, or its home does not answer.
    pub async fn tenant_use(&self, id: &str) -> Result<(ClusterUse, Vec<QuotaFigure>), Refusal> {
        let shard = &self.broker.shard;
        if shard.image(|image| image.tenant(id).is_none()) {
            // Another node may just have created it.
            let _ = self.catch_up().await;
            shard.image(|image| image.tenant(id).map(drop).ok_or_else(|| unknown_tenant(id)))?;
        }
        let used = quotas::cluster_use(&shard.messenger, &shard.quotas, id)
            .await
            .ok_or_else(|| {
                let message = "the node that counts for this tenant did not answer; try again";
                Refusal::new(ErrorCode::RequestTimedOut, message)
            })?;
        let figures = shard.image(|image| figures_of(image, id, &used));
        Ok((used, figures.ok_or_else(|| unknown_tenant(id))?))
    }
}

/// Admits the requests of one connection by its quotas, and pays for them.
#[derive(Clone, Copy)]
pub struct Payments<'c> {
    broker: &'c Broker,
    conn: &'c Conn,
}

impl Call {
    /// The quotas of the connection.
    pub fn payments(&self) -> Payments<'_> {
        Payments {
            broker: &self.broker,
            conn: &self.conn,
        }
    }
}

impl Payments<'_> {
    /// Ends a session at its first login, if its tenant may have no further connection.
    /// Only the answer to a login can say that. The connection is counted once it is served.
    ///
    /// # Errors
    /// The message for the client.
    pub(super) async fn check_connection_quota(
        self,
        session: &SaslSession,
        user: &Principal,
    ) -> Result<(), String> {
        let Some(tenant) = user.tenant().filter(|_| session.login.borrow().is_none()) else {
            return Ok(());
        };
        let admitted = Box::pin(self.broker.admit_connection(tenant)).await;
        if admitted.is_err() {
            session
                .ended
                .set(Some("its tenant has too many connections"));
        }
        admitted.map(drop)
    }

    /// Pays for an HTTP call that sends no request of its own. Returns how long it must wait for
    /// earlier debts. The connection does not pause, because further calls share it.
    ///
    /// # Errors
    /// That time, if it is above `wait_max`. Nothing is paid then.
    pub async fn pay_call(
        self,
        costs: [(Rate, u64); 3],
        wait_max: Duration,
    ) -> Result<Duration, Duration> {
        let costs = costs.into_iter().filter(|(_, amount)| *amount > 0);
        let rates: Vec<Rate> = costs.clone().map(|(rate, _)| rate).collect();
        let debt = self.broker.debt_of(self.conn, &rates).await;
        if debt > wait_max {
            return Err(debt);
        }
        self.conn.quotas.with(|metering| {
            for (rate, amount) in costs {
                metering.pay(rate, amount, now());
            }
            metering
                .tenant
                .iter()
                .for_each(|(account, _)| account.paused(debt));
        });
        Ok(debt)
    }

    /// Why the tenant may store no more. It does not count as a refusal.
    pub fn storage_refusal(self) -> Option<String> {
        let (account, quotas) = self.conn.quotas.with(|it| it.tenant.clone())??;
        let limit = quotas.limit(Quota::StoredBytes)?;
        let used = account.used(Count::StoredBytes);
        let id = self.conn.principal.tenant()?;
        let remedy = "delete records, topics or subjects";
        (used >= limit).then(|| Quota::StoredBytes.refusal(id, limit, used, remedy))
    }

    /// Admits a request that stores records. Returns whether [`Payments::admit_producer`] is due.
    ///
    /// # Errors
    /// Why the tenant may store no more.
    pub fn admit_records(self) -> Result<bool, TenantFull> {
        let paid = self.conn.quotas.with(|metering| {
            let Some((account, quotas)) = &metering.tenant else {
                return Ok(false);
            };
            let used = account.used(Count::StoredBytes);
            match quotas.limit(Quota::StoredBytes) {
                Some(limit) if used >= limit => {
                    Err(TenantFull(account.refuse(Quota::StoredBytes, limit, used)))
                }
                _ => Ok(metering.producer.is_none() && !self.conn.is_in_process),
            }
        });
        paid.unwrap_or(Ok(false))
    }

    /// Counts the connection among its tenant's producers.
    ///
    /// # Errors
    /// Why the tenant may not have another.
    pub(crate) async fn admit_producer(self, request: &ProduceRequest<'_>) -> Result<(), String> {
        let quotas = &self.conn.quotas;
        let known = quotas.with(|it| Some((it.tenant.clone()?, it.refused.clone())));
        let Some(((account, limits), refused)) = known.flatten() else {
            return Ok(());
        };
        if let Some((_, message)) = refused.filter(|(at, _)| at.elapsed() < REFUSAL_LASTS) {
            return Err(message);
        }
        // A producer has one connection to each broker that it writes to. Without a producer id,
        // the second connection of a host and client id on one core is a second producer.
        let key = producer_id(request).unwrap_or_else(|| {
            let name = format!("{} {}", self.conn.peer.ip(), self.conn.client_id());
            let first = (1 << 63) | (u64::from(crc32fast::hash(name.as_bytes())) << 24);
            let mut keys = first..first + (1 << 24);
            keys.find(|key| !account.has_producer(*key))
                .unwrap_or(first)
        });
        let limit = limits.limit(Quota::Producers);
        let claimed = self.broker.claim(&account, Count::Producers, key, limit);
        match claimed.await {
            Ok(held) => {
                quotas.with(|it| it.producer = Some(held));
                Ok(())
            }
            Err(used) => {
                let message = account.refuse(Quota::Producers, limit.unwrap_or(0), used);
                quotas.with(|it| it.refused = Some((now(), message.clone())));
                Err(message)
            }
        }
    }

    /// Pays for the records of batches, and counts them as stored until the next census.
    pub fn pay_batches(self, items: &[AppendItem]) {
        self.conn.quotas.with(|metering| {
            let mut records = 0;
            let mut bytes = 0;
            for item in items {
                if let Ok((batch, _)) = BatchView::split_first(&item.records) {
                    records += u64::try_from(batch.record_count()).unwrap_or(0);
                    bytes += item.records.len() as u64;
                }
            }
            metering.spend(Rate::Records, records);
            if let Some((account, _)) = &metering.tenant {
                account.add_counted(Count::StoredBytes, bytes);
            }
        });
    }

    /// The most bytes that a fetch may get.
    pub(crate) fn fetch_bytes_max(self) -> usize {
        let limit = self.conn.quotas.with(|it| it.limit(Rate::BytesOut));
        let bytes = limit.flatten().map(|it| it.div_ceil(FETCHES_A_SECOND));
        bytes.map_or(usize::MAX, |it| usize::try_from(it).unwrap_or(usize::MAX))
    }

    /// Waits for the pause that earlier fetches have caused. A client may send many at once.
    pub async fn earlier_fetches_paid(self) {
        let until = self.conn.quotas.with(|it| it.fetches_paused_until.take());
        if let Some(until) = until.flatten().filter(|until| *until > now()) {
            Box::pin(self.broker.sit_out(self.conn, until)).await;
        }
    }

    /// Pays for the records of a fetch.
    pub fn pay_fetch(self, bytes: usize) {
        if bytes > 0 {
            self.conn.quotas.with(|metering| {
                let until = metering.spend(Rate::BytesOut, bytes as u64);
                metering.fetches_paused_until = Some(until);
            });
        }
    }

    /// When a share session should look again, if the byte quota has no room for its records.
    pub(crate) fn share_quota_pause(self, session: &ShareSession) -> Option<Duration> {
        let debt = self
            .conn
            .quotas
            .with(|it| it.delay(&[Rate::BytesOut], now()));
        let debt = debt.filter(|debt| !debt.is_zero())?;
        let since = session.held_back_since.get().unwrap_or_else(now);
        session.held_back_since.set(Some(since));
        let left =
            debt.checked_sub((since.elapsed() / PASSED_DEBT_FRACTION).min(PASSED_DEBT_MAX))?;
        Some(left.clamp(Duration::from_millis(1), EXCHANGE_EVERY))
    }

    /// Pays for records that are lent. The connection does not pause, because it must carry their
    /// acknowledgements before the locks end.
    pub(crate) async fn pay_shares(self, session: &ShareSession, bytes: usize) {
        let held_back = session.held_back_since.take();
        let debt = self.conn.quotas.with(|metering| {
            if let Some((since, (account, _))) = held_back.zip(metering.tenant.as_ref()) {
                account.paused(since.elapsed());
            }
            metering.pay(Rate::BytesOut, bytes as u64, now())
        });
        if debt > Some(Duration::ZERO) {
            Box::pin(self.report_bytes_out()).await;
        }
    }

    /// Learns the debts of other cores. A core that spends nothing hears nothing of them, so each
    /// would lend a whole batch.
    pub(crate) async fn learn_share_quota(self, session: &ShareSession) {
        if session
            .quota_learnt
            .replace(Some(now()))
            .is_none_or(|at| at.elapsed() >= EXCHANGE_EVERY)
        {
            Box::pin(self.report_bytes_out()).await;
        }
    }

    /// Exchanges with the homes of the connection's byte quotas now.
    async fn report_bytes_out(self) {
        let payers = self
            .conn
            .quotas
            .with(|it| it.payers(Rate::BytesOut).cloned().collect::<Vec<_>>());
        for account in payers.unwrap_or_default() {
            // The periodic report finds out whether the home is away.
            let _ = timeout(
                EXCHANGE_EVERY,
                quotas::inform(
                    &self.broker.shard.messenger,
                    &self.broker.shard.quotas,
                    &account,
                ),
            )
            .await;
        }
    }

    /// How long the connection still pauses.
    pub(crate) fn pause_left(self) -> Duration {
        let until = self.conn.quotas.paused_until();
        until.map_or(Duration::ZERO, |until| until.since(now()))
    }
}

/// A change of client quotas, for the audit log. A quota that is removed is null.
pub(super) fn audited(command: &AlterClientQuota) -> Value {
    let mut details = json!({"entity": {}, "quotas": {}});
    let entity = &command.entity;
    for (kind, name) in [("user", &entity.user), ("client-id", &entity.client_id)] {
        match name {
            EntityName::Absent => {}
            EntityName::Default => details["entity"][kind] = Value::Null,
            EntityName::Exact(name) => details["entity"][kind] = name.as_str().into(),
        }
    }
    for (at, key) in CLIENT_QUOTA_KEYS.into_iter().enumerate() {
        let value = command.set.value(at);
        if value.is_some() || command.removed[at] {
            details["quotas"][key] = value.into();
        }
    }
    details
}

/// The producer id in the first batch of a request.
fn producer_id(request: &ProduceRequest<'_>) -> Option<u64> {
    let partition = request
        .topic_data
        .iter()
        .next()?
        .partition_data
        .iter()
        .next()?;
    let (batch, _) = BatchView::split_first(partition.records.bytes()?).ok()?;
    u64::try_from(batch.producer_id()?.0).ok()
}
