//! What one core spends and holds for one owner of quotas.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::Image;
use streambus_proto::tenant::Quota;
use streambus_rules::quota::{Budget, Count, Counts, PAUSE_MAX, QuotaGrant, Rate};
use streambus_shards::{Instant, now};

use super::messages::{AccountGrant, AccountReport, QuotaOwner, RateReport};

/// A tenant's refusals are logged at most once in this time, because its clients keep retrying.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// The quota that limits each rate of a tenant. The limit on bytes applies to each direction
/// separately, so that consumers can keep up with producers.
pub const TENANT_RATES: [(Rate, Quota); 4] = [
    (Rate::BytesIn, Quota::BytesPerSecond),
    (Rate::BytesOut, Quota::BytesPerSecond),
    (Rate::Records, Quota::RecordsPerSecond),
    (Rate::Requests, Quota::RequestsPerSecond),
];

/// What one owner uses on one core. All of the owner's connections on that core share the account.
#[derive(Debug)]
pub struct Account {
    owner: QuotaOwner,
    budgets: RefCell<[Budget; Rate::ALL.len()]>,
    usage: RefCell<AccountCounts>,
    /// Pauses and refusals since the last report.
    throttled: Cell<Duration>,
    refusals: Cell<u64>,
    logged_at: Cell<Option<Instant>>,
    /// When [`Account::take_exception`] last succeeded.
    excepted_at: Cell<Option<Instant>>,
    /// Whether an exchange with the home has ended, with or without an answer.
    is_informed: Cell<bool>,
    /// Whether a periodic report is in flight. A slow home gets no further report meanwhile.
    pub(super) is_reporting: Cell<bool>,
}

/// The counts of a tenant.
#[derive(Debug, Default)]
struct AccountCounts {
    /// What the last census found here, and what was added since.
    counted: Counts,
    /// The number of [`Held`] units of each count, except producers.
    held: Counts,
    /// The number of connections of each producer, by the producer's key.
    producers: BTreeMap<u64, u32>,
    /// What other cores hold, as the home last said.
    others: Counts,
    /// Whether the counts must be reported to the home.
    is_due: bool,
}

impl AccountCounts {
    fn own(&self, count: Count) -> u64 {
        match count {
            Count::Producers => self.producers.len() as u64,
            _ => self.counted[count as usize] + self.held[count as usize],
        }
    }
}

/// One unit of a count, such as one connection. Dropping it gives the unit back.
#[derive(Debug)]
pub struct Held {
    account: Rc<Account>,
    count: Count,
    /// The key of the producer, if the count is [`Count::Producers`].
    key: u64,
}

impl Held {
    /// Keeps the unit counted without this guard. The next census finds what the unit stands for,
    /// such as a new group.
    pub fn keep_until_census(self) {
        self.account.add_counted(self.count, 1);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut usage = self.account.usage.borrow_mut();
        usage.is_due = true;
        if self.count != Count::Producers {
            usage.held[self.count as usize] -= 1;
        } else if let Some(connections @ 2..) = usage.producers.remove(&self.key) {
            usage.producers.insert(self.key, connections - 1);
        }
    }
}

impl Account {
    pub(super) fn new(owner: QuotaOwner) -> Account {
        Account {
            owner,
            budgets: RefCell::default(),
            usage: RefCell::default(),
            throttled: Cell::default(),
            refusals: Cell::new(0),
            logged_at: Cell::new(None),
            excepted_at: Cell::new(None),
            is_informed: Cell::new(false),
            is_reporting: Cell::new(false),
        }
    }

    pub(super) fn owner(&self) -> &QuotaOwner {
        &self.owner
    }

    /// Whether the account has asked its home yet. It may have got no answer.
    pub fn is_informed(&self) -> bool {
        self.is_informed.get()
    }

    /// The limit of a rate for the whole cluster.
    pub fn limit(&self, rate: Rate) -> Option<u64> {
        self.budgets.borrow()[rate as usize].limit()
    }

    /// Changes the limit of a rate. `None` removes it.
    pub fn set_limit(&self, rate: Rate, limit: Option<u64>) {
        self.budgets.borrow_mut()[rate as usize].set_limit(rate, limit, now().since_start());
    }

    /// Updates a tenant's limits from the metadata. Call it before each report: idle connections do
    /// not update the limits, and a report with an old limit would change the rate of the whole
    /// cluster.
    pub(super) fn update_tenant_limits(&self, image: &Image) {
        if let Some(tenant) = self.owner.as_tenant().and_then(|id| image.tenant(id)) {
            for (rate, quota) in TENANT_RATES {
                self.set_limit(rate, tenant.quotas.limit(quota));
            }
        }
    }

    /// Charges `amount` to a rate. Returns how long the connection must be throttled.
    pub fn spend(&self, rate: Rate, amount: u64, now: Instant) -> Duration {
        self.budgets.borrow_mut()[rate as usize].spend(amount, now.since_start())
    }

    /// The time until the debt of a rate is paid.
    pub fn delay(&self, rate: Rate, now: Instant) -> Duration {
        self.budgets.borrow()[rate as usize].delay(now.since_start())
    }

    /// Whether a new connection may send a request although the owner is deep in debt. This
    /// succeeds once in [`PAUSE_MAX`]. So all new connections together get as many requests as one
    /// open connection, and open connections cannot shut them out.
    pub fn take_exception(&self) -> bool {
        let is_due = self
            .excepted_at
            .get()
            .is_none_or(|at| at.elapsed() >= PAUSE_MAX);
        if is_due {
            self.excepted_at.set(Some(now()));
        }
        is_due
    }

    /// Adds the time for which a connection was throttled to the next report.
    pub fn paused(&self, pause: Duration) {
        self.throttled.set(self.throttled.get() + pause);
    }

    /// What the whole cluster holds, as far as this core knows.
    pub fn used(&self, count: Count) -> u64 {
        let usage = self.usage.borrow();
        usage
            .own(count)
            .saturating_add(usage.others[count as usize])
    }

    /// What the other cores hold, as the home last said.
    pub(super) fn others(&self, count: Count) -> u64 {
        self.usage.borrow().others[count as usize]
    }

    /// Adds to a count until the next census.
    pub fn add_counted(&self, count: Count, amount: u64) {
        let mut usage = self.usage.borrow_mut();
        usage.counted[count as usize] += amount;
        usage.is_due = true;
    }

    /// Replaces one count of the last census.
    pub fn recount(&self, count: Count, amount: u64) {
        self.usage.borrow_mut().counted[count as usize] = amount;
    }

    pub(super) fn set_counted(&self, counts: Counts) {
        let mut usage = self.usage.borrow_mut();
        usage.counted = counts;
        usage.is_due = true;
    }

    /// Takes one unit of a count, without a check of the limit. Also returns how many units this
    /// core had before. That is `None` for a producer that this core already counts.
    pub(super) fn hold(self: &Rc<Self>, count: Count, key: u64) -> (Held, Option<u64>) {
        let mut usage = self.usage.borrow_mut();
        let mut before = Some(usage.own(count));
        if count == Count::Producers {
            let connections = usage.producers.entry(key).or_default();
            before = before.filter(|_| *connections == 0);
            *connections += 1;
        } else {
            usage.held[count as usize] += 1;
        }
        usage.is_due = true;
        let account = Rc::clone(self);
        let held = Held {
            account,
            count,
            key,
        };
        (held, before)
    }

    /// Whether a connection of this core has the producer.
    pub fn has_producer(&self, key: u64) -> bool {
        self.usage.borrow().producers.contains_key(&key)
    }

    /// Counts and logs a refusal. Returns the message for the client.
    pub fn refuse(&self, quota: Quota, limit: u64, used: u64) -> String {
        let remedy = match quota {
            Quota::StoredBytes => "delete records or topics",
            Quota::Groups => "delete groups",
            _ => "close some",
        };
        let message = quota.refusal(&self.owner.tenant, limit, used, remedy);
        self.refusals.set(self.refusals.get() + 1);
        self.usage.borrow_mut().is_due = true;
        let logged_at = self.logged_at.get();
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            self.logged_at.set(Some(now()));
            tracing::warn!("a client was refused: {message}");
        }
        message
    }

    /// Whether the account has something to report.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        let is_active = |budget: &Budget| budget.is_active(now.since_start());
        self.usage.borrow().is_due || self.budgets.borrow().iter().any(is_active)
    }

    /// Whether the last census found nothing.
    pub(super) fn is_empty(&self) -> bool {
        self.usage.borrow().counted == Counts::default()
    }

    /// Builds the next report, and resets what is counted between reports.
    pub(super) fn take_report(&self, new_producer: Option<u64>) -> AccountReport {
        let now = now().since_start();
        let mut budgets = self.budgets.borrow_mut();
        let rates = (0..).zip(budgets.iter_mut()).filter_map(|(rate, budget)| {
            let spending = budget.report(now);
            (spending.spent > 0 || spending.limit.is_some()).then_some(RateReport {
                rate,
                limit: spending.limit,
                spent: spending.spent,
                demand_ppm: spending.demand_ppm,
            })
        });
        let mut usage = self.usage.borrow_mut();
        usage.is_due = false;
        AccountReport {
            owner: self.owner.clone(),
            rates: rates.collect(),
            counts: std::array::from_fn(|at| usage.counted[at] + usage.held[at]),
            producers: usage.producers.keys().copied().collect(),
            new_producer,
            throttled_ms: u64::try_from(self.throttled.take().as_millis()).unwrap_or(u64::MAX),
            refusals: self.refusals.take(),
        }
    }

    /// Applies the home's answer to a report. Without an answer, this core keeps its share of each
    /// rate, or takes an equal share among the cluster's `cores` if that is larger.
    pub(super) fn apply_grant(&self, grant: Option<&AccountGrant>, cores: usize) {
        let now = now().since_start();
        let mut budgets = self.budgets.borrow_mut();
        self.is_informed.set(true);
        let Some(grant) = grant else {
            for budget in &mut *budgets {
                budget.cut_off(cores, now);
            }
            return;
        };
        self.usage.borrow_mut().others = grant.others;
        for of_rate in &grant.rates {
            let granted = QuotaGrant {
                share_ppm: of_rate.share_ppm,
                balance_milli: of_rate.balance_milli,
            };
            if let Some(budget) = budgets.get_mut(usize::from(of_rate.rate)) {
                budget.granted(granted, now);
            }
        }
    }
}
