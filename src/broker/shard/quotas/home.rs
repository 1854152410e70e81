//! A core's work as the home of quota owners: it keeps a ledger of each owner's use in the whole
//! cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::NodeView;
use streambus_proto::tenant::Quota;
use streambus_rules::quota::{Count, Holdings, Ledger, Rate, Reporter, Spending};
use streambus_shards::now;
use streambus_telemetry::{QuotaFigure, TenantFigures};

use super::CoreQuotas;
use super::messages::{
    AccountGrant, AccountReport, ClusterUse, ExchangeQuotas, QuotaGrants, QuotaOwner, RateGrant,
};
use crate::asks::Ask;
use crate::remote_asks::RemoteAsk;
use crate::{LongWork, Shard};

/// The most ledgers of one core, about 2 KB each. A further client gets no ledger, so each core
/// limits it separately. Tenants always get one.
const LEDGERS_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct Ledgers(RefCell<BTreeMap<QuotaOwner, OwnerLedger>>);

#[derive(Default)]
struct OwnerLedger {
    ledger: Ledger,
    throttled_ms: u64,
    refusals: u64,
}

impl OwnerLedger {
    fn cluster_use(&self, now: Duration) -> ClusterUse {
        ClusterUse {
            per_second: Rate::ALL.map(|rate| self.ledger.per_second(rate, now)),
            counts: self.ledger.totals(),
            throttled_ms: self.throttled_ms,
            refusals: self.refusals,
        }
    }
}

impl Ledgers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// Drops the ledger of a deleted tenant, so that a new tenant with the same id begins at zero.
    pub(super) fn forget(&self, tenant: &str) {
        self.0.borrow_mut().remove(&QuotaOwner::of_tenant(tenant));
    }

    /// Adds one core's report to its owner's ledger, and returns that core's share. `None` if there
    /// is no room for a new ledger.
    fn book_report(
        &self,
        from: Reporter,
        report: AccountReport,
        now: Duration,
    ) -> Option<AccountGrant> {
        let mut all = self.0.borrow_mut();
        let is_client = report.owner.as_tenant().is_none();
        if all.len() >= LEDGERS_MAX && is_client && !all.contains_key(&report.owner) {
            return None;
        }
        let entry = all.entry(report.owner).or_default();
        entry.throttled_ms = entry.throttled_ms.saturating_add(report.throttled_ms);
        entry.refusals = entry.refusals.saturating_add(report.refusals);
        let ledger = &mut entry.ledger;
        let holdings = Holdings {
            counts: report.counts,
            producers: report.producers,
        };
        ledger.hold(from, holdings, now);
        let rates = report.rates.iter().filter_map(|one| {
            let spending = Spending {
                limit: one.limit,
                spent: one.spent,
                demand_ppm: one.demand_ppm,
            };
            let rate = *Rate::ALL.get(usize::from(one.rate))?;
            let grant = ledger.spend(from, rate, spending, now)?;
            Some(RateGrant {
                rate: one.rate,
                share_ppm: grant.share_ppm,
                balance_milli: grant.balance_milli,
            })
        });
        Some(AccountGrant {
            rates: rates.collect(),
            others: ledger.others(from),
            knows_producer: report.new_producer.is_some_and(|key| ledger.is_shared(key)),
        })
    }
}

impl CoreQuotas {
    /// Answers the reports of one core. This never waits, so reports are booked in their order.
    fn book_reports(&self, exchange: ExchangeQuotas) -> QuotaGrants {
        let ledgers = &self.ledgers;
        let now = now().since_start();
        if ledgers.is_empty() {
            self.began.notify_all();
        }
        let reports = exchange.reports.into_iter();
        let grants = reports.map(|report| ledgers.book_report(exchange.from, report, now));
        let grants = grants.collect();
        let described = exchange.describe.map(|tenant| {
            let all = ledgers.0.borrow();
            let found = all.get(&QuotaOwner::of_tenant(&tenant));
            found.map_or_default(|it| it.cluster_use(now))
        });
        QuotaGrants { grants, described }
    }

    /// Removes the ledgers that no core reports to any more. Shows at most `tenants_max` tenants in
    /// the metrics.
    pub async fn expire_ledgers(&self, tenants_max: usize) {
        let ledgers = &self.ledgers.0;
        let owners: Vec<QuotaOwner> = ledgers.borrow().keys().cloned().collect();
        let mut shown = Vec::new();
        let mut work = LongWork::default();
        for owner in owners {
            shown.extend(self.expire_ledger(&owner, tenants_max > 0));
            work.yield_if_needed().await;
        }
        self.metrics.tenants.show(shown, tenants_max);
    }

    /// Removes one ledger if it has expired. Otherwise returns its metrics, if `is_shown` is set
    /// and the owner is a tenant.
    fn expire_ledger(&self, owner: &QuotaOwner, is_shown: bool) -> Option<TenantFigures> {
        let mut all = self.ledgers.0.borrow_mut();
        let now = now().since_start();
        if !all.get_mut(owner)?.ledger.expire(now) {
            all.remove(owner);
            return None;
        }
        // After an owner's home has moved, the old ledger lasts a few seconds, and must not show.
        let is_home = || self.home_of(owner) == self.own_place();
        let id = owner.as_tenant().filter(|_| is_shown && is_home())?;
        let entry = all.get(owner)?;
        Some(TenantFigures {
            id: id.to_owned(),
            quotas: self
                .image
                .with(|image| figures_of(image, id, &entry.cluster_use(now)))?,
            bytes_in: entry.ledger.total(Rate::BytesIn),
            bytes_out: entry.ledger.total(Rate::BytesOut),
            throttled_ms: entry.throttled_ms,
            refusals: entry.refusals,
        })
    }
}

/// The limit and the use of each quota of a tenant. `None` if there is no such tenant.
pub fn figures_of(image: &NodeView, id: &str, used: &ClusterUse) -> Option<Vec<QuotaFigure>> {
    let quotas = image.tenant(id)?.quotas;
    let rate = |rate: Rate| used.per_second[rate as usize];
    let count = |count: Count| used.counts[count as usize];
    let (topics, partitions) = image.topics_and_partitions_of(id);
    let figure = |quota: Quota| QuotaFigure {
        name: quota.name(),
        limit: quotas.limit(quota),
        used: match quota {
            Quota::BytesPerSecond => rate(Rate::BytesIn).max(rate(Rate::BytesOut)),
            Quota::RecordsPerSecond => rate(Rate::Records),
            Quota::RequestsPerSecond => rate(Rate::Requests),
            Quota::StoredBytes => count(Count::StoredBytes),
            Quota::Connections => count(Count::Connections),
            Quota::Topics => topics,
            Quota::Partitions => partitions,
            Quota::Producers => count(Count::Producers),
            Quota::Consumers => count(Count::Consumers),
            Quota::Groups => count(Count::Groups),
            Quota::RetentionMs => image.longest_retention_ms(id),
        },
    };
    Some(Quota::ALL.map(figure).to_vec())
}

impl Ask for Box<ExchangeQuotas> {
    type Answer = Box<QuotaGrants>;

    async fn run(self, shard: Rc<Shard>) -> Box<QuotaGrants> {
        Box::new(shard.quotas.book_reports(*self))
    }
}

impl RemoteAsk for ExchangeQuotas {
    type Answer = QuotaGrants;

    async fn answer(self, shard: Rc<Shard>) -> QuotaGrants {
        shard.quotas.book_reports(self)
    }
}
