//! The quotas of tenants and clients on one core. [`streambus_rules::quota`] explains the method.
//!
//! | To find out | Look in |
//! |---|---|
//! | what this core spends and holds for one owner | `account` |
//! | how that gets to the owner's home, and how a count is claimed | `exchange` |
//! | what this core knows as a home | `home` |
//! | the messages between them | `messages` |

mod account;
mod exchange;
mod home;
pub mod messages;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_metadata::Delta;
use streambus_metadata::tables::{ClientQuota, Tenant};
use streambus_rules::quota::{Count, Counts};
use streambus_shards::CoreId;
use streambus_shards::sync::Notify;
use streambus_telemetry::CoreMetrics;

use super::LongWork;
use super::hosted::Partitions;
use super::image::CoreImage;
use super::parts::BaseParts;
pub use account::{Account, Held, TENANT_RATES};
pub use exchange::{claim, cluster_use, inform, keep_exchanging};
use home::Ledgers;
pub use home::figures_of;
use messages::QuotaOwner;

/// From this many accounts on a core, new client ids share one. A client chooses its id freely.
const ACCOUNTS_MAX: usize = 100_000;

/// What each tenant has on one core.
pub type TenantCensus = BTreeMap<String, Counts>;

/// The accounts and ledgers of one core. Both are empty while no tenant or client quota is in use.
pub struct CoreQuotas {
    /// Counts the changes of tenants and client quotas, so that connections notice them.
    changes: Cell<u64>,
    accounts: RefCell<BTreeMap<QuotaOwner, Rc<Account>>>,
    ledgers: Ledgers,
    /// Notified when there is a first account, ledger or tenant.
    began: Notify,
    core: CoreId,
    cores: usize,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    metrics: Rc<CoreMetrics>,
}

impl CoreQuotas {
    pub(super) fn new(base: &BaseParts) -> CoreQuotas {
        CoreQuotas {
            changes: Cell::default(),
            accounts: RefCell::default(),
            ledgers: Ledgers::default(),
            began: Notify::default(),
            core: base.core,
            cores: base.cores,
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            metrics: Rc::clone(&base.metrics),
        }
    }

    /// Differs after each change of a quota. Never zero.
    pub fn generation(&self) -> u64 {
        self.changes.get() + 1
    }

    pub(super) fn absorb(&self, delta: &Delta) {
        for deleted in delta.edits::<Tenant>().filter(|it| it.record.is_none()) {
            self.ledgers.forget(&deleted.key);
        }
        let has_tenants = delta.edits::<Tenant>().next().is_some();
        if has_tenants || delta.edits::<ClientQuota>().next().is_some() {
            self.changes.set(self.changes.get() + 1);
            self.began.notify_all();
        }
    }

    /// The account of an owner. It ends once nobody refers to it and the home knows all about it.
    pub fn account(&self, mut owner: QuotaOwner) -> Rc<Account> {
        let mut accounts = self.accounts.borrow_mut();
        if accounts.is_empty() {
            self.began.notify_all();
        }
        if accounts.len() >= ACCOUNTS_MAX && !accounts.contains_key(&owner) {
            owner.client_id = owner.client_id.map(|_| String::new());
        }
        let new = |owner: &QuotaOwner| Rc::new(Account::new(owner.clone()));
        Rc::clone(accounts.entry(owner).or_insert_with_key(new))
    }

    fn all_accounts(&self) -> Vec<Rc<Account>> {
        self.accounts.borrow().values().cloned().collect()
    }

    /// Waits until there is something to count, or to forget.
    pub async fn in_use(&self) {
        loop {
            let began = self.began.notified();
            let has_tenants = self.image.with(|image| !image.table::<Tenant>().is_empty());
            let has_accounts = !self.accounts.borrow().is_empty();
            if has_tenants || has_accounts || !self.ledgers.is_empty() {
                return;
            }
            began.await;
        }
    }

    /// What each tenant stores on this core. Each replica counts for its part of one, so the sum of
    /// all cores does not jump when a leader changes.
    pub async fn stored_by_tenants(&self) -> TenantCensus {
        let mut census = TenantCensus::new();
        let mut work = LongWork::default();
        if self.image.with(|image| image.table::<Tenant>().is_empty()) {
            return census;
        }
        for key in self.partitions.keys() {
            self.image.with(|image| {
                let topic = image.topic_by_id(key.topic)?;
                let tenant = topic.tenant()?;
                let replicas = topic.partition(key.index)?.replicas.len().max(1);
                let bytes = self.partitions.get(key)?.stored_bytes(key);
                let counts = census.entry(tenant.to_owned()).or_default();
                counts[Count::StoredBytes as usize] += bytes / replicas as u64;
                Some(())
            });
            work.yield_if_needed().await;
        }
        census
    }

    /// Replaces what tenants are known to have on this core. The next exchange reports it.
    pub async fn take_census(&self, mut census: TenantCensus) {
        let mut work = LongWork::default();
        for account in self.all_accounts() {
            if let Some(tenant) = account.owner().as_tenant() {
                account.set_counted(census.remove(tenant).unwrap_or_default());
            }
            work.yield_if_needed().await;
        }
        for (tenant, counts) in census {
            let account = self.account(QuotaOwner::of_tenant(&tenant));
            account.set_counted(counts);
            work.yield_if_needed().await;
        }
    }
}
