//! The quotas of tenants and clients on one core. [`streambus_rules::quota`] explains the method.
//!
//! An **owner** is a tenant, or the clients that share a client quota. Each core has an **account**
//! for each owner that uses it. One core of the cluster is the owner's **home**: it sums up all
//! accounts in a **ledger**, and divides the limits between the cores.
//!
//! A quota limits a **rate**, such as bytes per second, or a **count**, such as connections. A
//! regular **census** finds the counts that are not tracked as they change, such as stored bytes.
//!
//! | To find out | Look in |
//! |---|---|
//! | what this core spends and holds for one owner | `account` |
//! | how an account is reported to its home, and how a count is claimed | `exchange` |
//! | what this core knows as a home | `home` |
//! | the messages between accounts and homes | `messages` |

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

/// With this many accounts on a core, all new client ids of a user share one account. The bound is
/// needed because a client chooses its id freely.
const ACCOUNTS_MAX: usize = 100_000;

/// The counts of each tenant on one core, by tenant id.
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

    /// A number that grows with each change of a tenant or a client quota. Never zero.
    pub fn generation(&self) -> u64 {
        self.changes.get() + 1
    }

    /// Reacts to a change of the metadata.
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

    /// Finds or creates the account of an owner. An account is removed once nothing refers to it,
    /// and it has nothing more to report.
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

    /// Waits until the cluster has a tenant, or this core has an account or a ledger.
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

    /// The bytes that each tenant stores on this core. A replica counts its size divided by the
    /// replication factor, so the sum over all cores does not jump when a leader changes.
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

    /// Replaces the counts in the tenants' accounts with those of a new census. The next exchange
    /// reports them.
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
