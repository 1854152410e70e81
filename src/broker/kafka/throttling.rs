//! How quotas hold a connection back: its admission, and the pauses between its requests.

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::api::ApiKey;
use streambus_proto::tenant::Quota;
use streambus_rules::quota::{Count, EXCHANGE_EVERY, Rate};
use streambus_shards::{Instant, now, sleep, timeout};

use super::broker::Broker;
use super::conn::Conn;
use super::quotas::Metering;
use crate::shard::quotas::messages::QuotaOwner;
use crate::shard::quotas::{Account, Held};

/// How long a new connection waits for a debt of others. Otherwise a client that connects for each
/// request would never pause. No answer announces this wait, so it must be below its timeouts.
const FIRST_WAIT_MAX: Duration = Duration::from_secs(5);
/// A claim is tried again after this time, in which the home learns what other cores have closed.
const SECOND_TRY_AFTER: Duration = Duration::from_millis(300);

/// The rates that a connection begins to spend with its first request of an API.
fn rates_of(api: ApiKey) -> &'static [Rate] {
    match api {
        ApiKey::Produce => &[Rate::BytesIn, Rate::Records, Rate::Requests],
        ApiKey::Fetch => &[Rate::BytesOut, Rate::Requests],
        _ => &[Rate::Requests],
    }
}

impl Broker {
    fn follow_quotas(&self, conn: &Conn) {
        if conn.quotas.is_outdated(&self.shard) {
            let client_id = conn.client_id();
            conn.quotas
                .look_up(&self.shard, &conn.principal, &client_id);
        }
    }

    /// Pays for a request. Returns `true` instead if [`Broker::pay_first`] must do that.
    pub(super) fn pay_request(&self, conn: &Conn, api: ApiKey) -> bool {
        self.follow_quotas(conn);
        let is_first = conn.quotas.with(|metering| {
            let is_first = !metering.has_spent[rates_of(api)[0] as usize];
            if !is_first {
                metering.spend_request();
            }
            is_first
        });
        is_first == Some(true)
    }

    /// Pays for a connection's first request of its kind, after the debts of other connections.
    pub(super) async fn pay_first(&self, conn: &Conn, api: ApiKey) {
        let rates = rates_of(api);
        for rate in rates {
            let payers = conn.quotas.with(|metering| {
                metering.has_spent[*rate as usize] = true;
                let quotas = metering.tenant.as_ref().map(|(_, quotas)| quotas);
                let has_space_limit = quotas.and_then(|it| it.limit(Quota::StoredBytes)).is_some();
                let has_limit = |it: &&Rc<Account>| has_space_limit || it.limit(*rate).is_some();
                let limited = metering.payers(*rate).filter(has_limit);
                limited.cloned().collect::<Vec<_>>()
            });
            for account in payers.unwrap_or_default() {
                if !account.is_informed() {
                    self.shard.inform(&account).await;
                }
            }
        }
        self.wait_for_debts(conn, rates, now() + FIRST_WAIT_MAX)
            .await;
        conn.quotas.with(Metering::spend_request);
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
        let account = self.shard.quotas().account(QuotaOwner::of_tenant(id));
        let claimed = self.claim(&account, (Count::Connections, 0), limit).await;
        claimed.map_err(|used| account.refuse(Quota::Connections, limit.unwrap_or(0), used))
    }

    /// As `Shard::claim`, with a second try. So a client may close one and open another at once.
    pub(super) async fn claim(
        &self,
        account: &Rc<Account>,
        what: (Count, u64),
        limit: Option<u64>,
    ) -> Result<Held, u64> {
        if let Ok(held) = self.shard.claim(account, what, limit).await {
            return Ok(held);
        }
        sleep(SECOND_TRY_AFTER).await;
        self.shard.claim(account, what, limit).await
    }
}
