//! How quotas hold a connection back: its admission, and the pauses between its requests.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_shard::quotas;
use streambus_broker_shard::quotas::messages::QuotaOwner;
use streambus_broker_shard::quotas::{Account, Held};
use streambus_metadata::tables::AddressQuota;
use streambus_proto::in_process::FIRST_WAIT_MAX;
use streambus_proto::tenant::Quota;
use streambus_rules::quota::{Count, EXCHANGE_EVERY, Rate};
use streambus_shards::{Instant, now, sleep, timeout};

use super::broker::Broker;
use super::close_reason::CloseReason;
use super::conn::Conn;
use super::quotas::{Metering, Pays};

/// How long a new connection also waits for debts that arise meanwhile. Open connections may keep
/// one up forever.
const FIRST_WAIT_USUAL: Duration = Duration::from_secs(5);
/// How long a connection waits for the quota of its address, as in Kafka.
const ADDRESS_WAIT_MAX: Duration = Duration::from_secs(1);
/// A claim is tried again after this time, in which the home learns what other cores have closed.
const SECOND_TRY_AFTER: Duration = Duration::from_millis(300);

impl Broker {
    fn follow_quotas(&self, conn: &Conn) {
        if conn.quotas.is_outdated(&self.shard.quotas) {
            let client_id = conn.client_id();
            conn.quotas
                .look_up(&self.shard, &conn.principal, &client_id);
        }
    }

    /// Pays for a request. Returns `true` instead if [`Broker::pay_first`] must do that.
    pub(super) fn pay_request(&self, conn: &Conn, pays: Pays, bytes: usize) -> bool {
        let Some(kind) = pays.rates().first() else {
            return false;
        };
        self.follow_quotas(conn);
        let is_first = conn.quotas.with(|metering| {
            let is_first = !metering.has_spent[*kind as usize];
            if !is_first {
                metering.spend_request(pays, bytes);
            }
            is_first
        });
        is_first == Some(true)
    }

    /// The time until the debts of these rates are paid, also those of other cores.
    pub(super) async fn debt_of(&self, conn: &Conn, rates: &[Rate]) -> Duration {
        self.follow_quotas(conn);
        for rate in rates {
            let payers = conn.quotas.with(|metering| {
                let quotas = metering.tenant.as_ref().map(|(_, quotas)| quotas);
                let has_space_limit = quotas.and_then(|it| it.limit(Quota::StoredBytes)).is_some();
                let has_limit = |it: &&Rc<Account>| has_space_limit || it.limit(*rate).is_some();
                let limited = metering.payers(*rate).filter(has_limit);
                limited.cloned().collect::<Vec<_>>()
            });
            for account in payers.unwrap_or_default() {
                if !account.is_informed() {
                    quotas::inform(&self.shard.messenger, &self.shard.quotas, &account).await;
                }
            }
        }
        conn.quotas
            .with(|it| it.delay(rates, now()))
            .unwrap_or_default()
    }

    /// Pays for a connection's first request of its kind, after the debts of other connections.
    ///
    /// # Errors
    /// If these outlast the client's patience.
    pub(super) async fn pay_first(
        &self,
        conn: &Conn,
        pays: Pays,
        bytes: usize,
    ) -> Result<(), CloseReason> {
        let rates = pays.rates();
        let debt = self.debt_of(conn, rates).await;
        let wait = conn.quotas.with(|metering| {
            for rate in rates {
                metering.has_spent[*rate as usize] = true;
            }
            if debt > FIRST_WAIT_MAX {
                let is_excepted = rates
                    .iter()
                    .flat_map(|rate| metering.payers(*rate))
                    .next()
                    .is_some_and(|it| it.take_exception());
                return is_excepted.then_some((FIRST_WAIT_USUAL, bytes));
            }
            if pays == Pays::Writes && metering.delay(&[Rate::Records], now()).is_zero() {
                // Paying now takes a place in line: the next newcomer waits for these bytes too.
                metering.pay(Rate::BytesIn, bytes as u64, now());
                return Some((debt, 0));
            }
            Some((debt.max(FIRST_WAIT_USUAL), bytes))
        });
        let (time, unpaid_bytes) = wait.flatten().unwrap_or((FIRST_WAIT_MAX, bytes));
        if !self.wait_for_debts(conn, rates, now() + time).await && wait == Some(None) {
            return Err(CloseReason::RateUsedUp(debt.as_secs()));
        }
        conn.quotas.with(|it| it.spend_request(pays, unpaid_bytes));
        Ok(())
    }

    /// Delays a new connection for the quota of its address. Returns whether it is served.
    pub(super) async fn admit_address(&self, address: IpAddr) -> bool {
        let Some(quota) = self
            .shard
            .image(|image| AddressQuota::of(image, address.to_canonical()))
        else {
            return true;
        };
        let account = self.shard.quotas.account(QuotaOwner::of_address(address));
        account.set_limit(Rate::Requests, Some(quota.connections_per_second.into()));
        if !account.is_informed() {
            quotas::inform(&self.shard.messenger, &self.shard.quotas, &account).await;
        }
        let mut debt = account.delay(Rate::Requests, now());
        let is_served = debt <= ADDRESS_WAIT_MAX;
        if is_served {
            account.spend(Rate::Requests, 1, now());
            // The client's next connection may reach another core before the usual report. If it
            // passed there without a wait, a later one would be closed for the sum of the debts.
            quotas::inform(&self.shard.messenger, &self.shard.quotas, &account).await;
            let own_debt = Duration::from_secs(1) / quota.connections_per_second.max(1);
            let whole_debt = account.delay(Rate::Requests, now());
            debt = whole_debt.saturating_sub(own_debt);
        }
        // A client that was closed at once would only come back sooner.
        sleep(debt.min(ADDRESS_WAIT_MAX)).await;
        is_served
    }

    /// Waits until a pause ends: at `until`, or once its debts are paid or its quota is gone.
    pub(super) async fn sit_out(&self, conn: &Conn, until: Instant) {
        if self.wait_for_debts(conn, &Rate::ALL, until).await {
            conn.quotas.with(Metering::resume);
        }
    }

    /// Returns whether the debts were paid before `until`.
    async fn wait_for_debts(&self, conn: &Conn, rates: &[Rate], until: Instant) -> bool {
        while now() < until && !self.draining.get() {
            self.follow_quotas(conn);
            let delay = conn.quotas.with(|it| it.delay(rates, now()));
            let Some(delay) = delay.filter(|delay| !delay.is_zero()) else {
                return true;
            };
            // Each exchange may change the debt.
            let step = delay.min(until.since(now())).min(EXCHANGE_EVERY);
            let _ = timeout(step, self.drain_began()).await;
        }
        false
    }

    /// Counts a connection of a tenant, until the result is dropped.
    ///
    /// # Errors
    /// Why the tenant may not have another.
    pub(super) async fn admit_connection(&self, id: &str) -> Result<Held, String> {
        let quotas = self.shard.image(|image| Some(image.tenant(id)?.quotas));
        let limit = quotas.and_then(|it| it.limit(Quota::Connections));
        let account = self.shard.quotas.account(QuotaOwner::of_tenant(id));
        let claimed = self.claim(&account, Count::Connections, 0, limit).await;
        claimed.map_err(|used| account.refuse(Quota::Connections, limit.unwrap_or(0), used))
    }

    /// As `quotas::claim`, with a second try. So a client may close one and open another at once.
    pub(super) async fn claim(
        &self,
        account: &Rc<Account>,
        count: Count,
        key: u64,
        limit: Option<u64>,
    ) -> Result<Held, u64> {
        if let Ok(held) = quotas::claim(
            &self.shard.messenger,
            &self.shard.quotas,
            account,
            count,
            key,
            limit,
        )
        .await
        {
            return Ok(held);
        }
        sleep(SECOND_TRY_AFTER).await;
        quotas::claim(
            &self.shard.messenger,
            &self.shard.quotas,
            account,
            count,
            key,
            limit,
        )
        .await
    }
}
