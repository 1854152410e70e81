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

/// A tenant's refusals are logged once in this time. Its clients try again and again.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// The rates of a tenant. Bytes count for each direction, so that readers can keep up with writers.
pub const TENANT_RATES: [(Rate, Quota); 4] = [
    (Rate::BytesIn, Quota::BytesPerSecond),
    (Rate::BytesOut, Quota::BytesPerSecond),
    (Rate::Records, Quota::RecordsPerSecond),
    (Rate::Requests, Quota::RequestsPerSecond),
];

/// The connections of a core share the account of their owner.
#[derive(Debug)]
pub struct Account {
    owner: QuotaOwner,
    budgets: RefCell<[Budget; Rate::ALL.len()]>,
    stock: RefCell<Stock>,
    /// Pauses and refusals since the last report.
    throttled: Cell<Duration>,
    refusals: Cell<u64>,
    logged_at: Cell<Option<Instant>>,
    excepted_at: Cell<Option<Instant>>,
    /// Whether an exchange has ended since the account began.
    is_informed: Cell<bool>,
    /// Whether a periodic report waits for its answer. So a slow home gets no further ones.
    pub(super) is_reporting: Cell<bool>,
}

/// The counts of a tenant.
#[derive(Debug, Default)]
struct Stock {
    /// What the last census found here, and what was added since.
    counted: Counts,
    /// What each [`Held`] stands for, except producers.
    held: Counts,
    /// The connections of each producer.
    producers: BTreeMap<u64, u32>,
    /// What other cores hold, as the home last said.
    others: Counts,
    /// Whether the home must hear about these.
    is_due: bool,
}

impl Stock {
    fn own(&self, count: Count) -> u64 {
        match count {
            Count::Producers => self.producers.len() as u64,
            _ => self.counted[count as usize] + self.held[count as usize],
        }
    }
}

/// One of a count, until it is dropped.
#[derive(Debug)]
pub struct Held {
    account: Rc<Account>,
    count: Count,
    /// The key of a producer.
    key: u64,
}

impl Held {
    /// Leaves it to the census, which will find what this stood for.
    pub fn keep(self) {
        self.account.add_counted(self.count, 1);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut stock = self.account.stock.borrow_mut();
        stock.is_due = true;
        if self.count != Count::Producers {
            stock.held[self.count as usize] -= 1;
        } else if let Some(others @ 2..) = stock.producers.remove(&self.key) {
            stock.producers.insert(self.key, others - 1);
        }
    }
}

impl Account {
    pub(super) fn new(owner: QuotaOwner) -> Account {
        Account {
            owner,
            budgets: RefCell::default(),
            stock: RefCell::default(),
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

    /// Whether the quota's home has answered yet.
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

    /// Takes the limits of a tenant from the image. Its connections here may be idle, and a report
    /// with an old limit would change the rate of the whole cluster.
    pub(super) fn follow_tenant(&self, image: &Image) {
        if let Some(tenant) = self.owner.as_tenant().and_then(|id| image.tenant(id)) {
            for (rate, quota) in TENANT_RATES {
                self.set_limit(rate, tenant.quotas.limit(quota));
            }
        }
    }

    /// Pays for a request. Returns how long its connection must pause.
    pub fn spend(&self, rate: Rate, amount: u64, now: Instant) -> Duration {
        self.budgets.borrow_mut()[rate as usize].spend(amount, now.since_start())
    }

    /// The time until the debt of a rate is paid.
    pub fn delay(&self, rate: Rate, now: Instant) -> Duration {
        self.budgets.borrow()[rate as usize].delay(now.since_start())
    }

    /// Whether a new connection may pass a long debt. All new ones together get as many requests
    /// as one open connection, so that open ones cannot shut them out.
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

    /// Counts a pause of a connection.
    pub fn paused(&self, pause: Duration) {
        self.throttled.set(self.throttled.get() + pause);
    }

    /// What the whole cluster holds, as far as this core knows.
    pub fn used(&self, count: Count) -> u64 {
        let stock = self.stock.borrow();
        stock
            .own(count)
            .saturating_add(stock.others[count as usize])
    }

    pub(super) fn others(&self, count: Count) -> u64 {
        self.stock.borrow().others[count as usize]
    }

    /// Adds to a count until the next census.
    pub fn add_counted(&self, count: Count, amount: u64) {
        let mut stock = self.stock.borrow_mut();
        stock.counted[count as usize] += amount;
        stock.is_due = true;
    }

    /// Replaces one count of the last census.
    pub fn recount(&self, count: Count, amount: u64) {
        self.stock.borrow_mut().counted[count as usize] = amount;
    }

    pub(super) fn set_counted(&self, counts: Counts) {
        let mut stock = self.stock.borrow_mut();
        (stock.counted, stock.is_due) = (counts, true);
    }

    /// Takes one of a count. Also returns how many this core had before, or `None` if the producer
    /// `key` is here already.
    pub(super) fn hold(self: &Rc<Self>, count: Count, key: u64) -> (Held, Option<u64>) {
        let mut stock = self.stock.borrow_mut();
        let mut before = Some(stock.own(count));
        if count == Count::Producers {
            let connections = stock.producers.entry(key).or_default();
            before = before.filter(|_| *connections == 0);
            *connections += 1;
        } else {
            stock.held[count as usize] += 1;
        }
        stock.is_due = true;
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
        self.stock.borrow().producers.contains_key(&key)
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
        self.stock.borrow_mut().is_due = true;
        let logged_at = self.logged_at.get();
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            self.logged_at.set(Some(now()));
            tracing::warn!("a client was refused: {message}");
        }
        message
    }

    /// Whether the home must hear from this core.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        let is_active = |budget: &Budget| budget.is_active(now.since_start());
        self.stock.borrow().is_due || self.budgets.borrow().iter().any(is_active)
    }

    /// Whether the last census found nothing.
    pub(super) fn is_empty(&self) -> bool {
        self.stock.borrow().counted == Counts::default()
    }

    pub(super) fn report(&self, new_producer: Option<u64>) -> AccountReport {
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
        let mut stock = self.stock.borrow_mut();
        stock.is_due = false;
        AccountReport {
            owner: self.owner.clone(),
            rates: rates.collect(),
            counts: std::array::from_fn(|at| stock.counted[at] + stock.held[at]),
            producers: stock.producers.keys().copied().collect(),
            new_producer,
            throttled_ms: u64::try_from(self.throttled.take().as_millis()).unwrap_or(u64::MAX),
            refusals: self.refusals.take(),
        }
    }

    /// Follows the answer to a report. Without one, the cluster's `cores` share the rates.
    pub(super) fn follow(&self, grant: Option<&AccountGrant>, cores: usize) {
        let now = now().since_start();
        let mut budgets = self.budgets.borrow_mut();
        self.is_informed.set(true);
        let Some(grant) = grant else {
            for budget in &mut *budgets {
                budget.cut_off(cores, now);
            }
            return;
        };
        self.stock.borrow_mut().others = grant.others;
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
