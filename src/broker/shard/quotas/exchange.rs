//! Reports to the homes of accounts: regularly, and at once for a count that has a limit.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::NodeId;
use streambus_rules::quota::{Count, EXCHANGE_EVERY};
use streambus_shards::{CoreId, now, sleep, spawn, timeout};

use super::CoreQuotas;
use super::account::{Account, Held};
use super::messages::{AccountReport, ClusterUse, ExchangeQuotas, QuotaGrants, QuotaOwner};
use crate::Messenger;
use crate::remote::RemoteCore;
use crate::{LongWork, Shard};

/// After this time without the home's answer, a core goes by what it knows.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The most reports in one message. The home books them in one step of about 200 µs.
const REPORTS_MAX: usize = 128;

impl CoreQuotas {
    pub(super) fn own_place(&self) -> RemoteCore {
        (
            self.image.with(streambus_metadata::NodeView::node),
            self.core.0,
        )
    }

    /// The core that keeps an owner's ledger. Each node in service draws a number for the owner,
    /// and the highest wins. So a node that comes or goes moves only its own part of the owners.
    pub(super) fn home_of(&self, owner: &QuotaOwner) -> RemoteCore {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(owner.tenant.as_bytes());
        for name in owner.user.iter().chain(&owner.client_id) {
            hasher.update(name.as_bytes());
        }
        let name = u64::from(hasher.finalize()) << 32;
        let draw = |node: NodeId| mixed(name | u64::from(node.0));
        let own = (self.own_place().0, self.cores as u64);
        let (node, cores) = self.image.with(|image| {
            let serving = image.nodes().filter(|(node, _)| image.serves(*node));
            let others = serving.filter(|(node, _)| *node != own.0);
            let others = others.map(|(node, it)| (node, u64::from(it.cores.max(1))));
            let nodes = others.chain(image.serves(own.0).then_some(own));
            nodes.max_by_key(|(node, _)| draw(*node)).unwrap_or(own)
        });
        (node, u16::try_from(mixed(name) % cores).unwrap_or(0))
    }

    /// The accounts that have something to report, by their homes. Removes those that have ended.
    async fn due_accounts(&self) -> BTreeMap<RemoteCore, Vec<Rc<Account>>> {
        let mut due: BTreeMap<RemoteCore, Vec<Rc<Account>>> = BTreeMap::new();
        let mut work = LongWork::default();
        for account in self.all_accounts() {
            if account.is_due(now()) {
                if !account.is_reporting.replace(true) {
                    let home = self.home_of(account.owner());
                    due.entry(home).or_default().push(account);
                }
            } else if Rc::strong_count(&account) == 2 && account.is_empty() {
                // Only the map and this loop refer to it.
                self.accounts.borrow_mut().remove(account.owner());
            }
            work.yield_if_needed().await;
        }
        due
    }
}

async fn ask_home(
    messenger: &Messenger,
    quotas: &CoreQuotas,
    home: RemoteCore,
    reports: Vec<AccountReport>,
    describe: Option<String>,
) -> Option<QuotaGrants> {
    let (node, core) = quotas.own_place();
    let exchange = ExchangeQuotas {
        from: (node.0, core),
        reports,
        describe,
    };
    let asking = async {
        if home.0 != node {
            return messenger.ask_core(home, exchange).await;
        }
        let answer = messenger.ask(CoreId(home.1), Box::new(exchange)).await;
        answer.ok().map(|grants| *grants)
    };
    timeout(ANSWER_WITHIN, asking).await.ok().flatten()
}

/// Reports accounts of one home, and follows its answer. Returns whether another core has the
/// new producer.
async fn exchange(
    messenger: &Messenger,
    quotas: &CoreQuotas,
    home: RemoteCore,
    accounts: &[Rc<Account>],
    new_producer: Option<u64>,
) -> bool {
    for account in accounts {
        messenger.image.with(|image| account.follow_tenant(image));
    }
    let reports = accounts.iter().map(|it| it.report(new_producer)).collect();
    let answer = ask_home(messenger, quotas, home, reports, None).await;
    let grants = answer.map_or_default(|answer| answer.grants);
    let cores = messenger.image.with(|image| {
        let serving = image.nodes().filter(|(node, _)| image.serves(*node));
        serving.map(|(_, it)| usize::from(it.cores)).sum::<usize>()
    });
    for (nth, account) in accounts.iter().enumerate() {
        let grant = grants.get(nth).and_then(Option::as_ref);
        account.follow(grant, cores.max(messenger.cores()));
    }
    grants.iter().flatten().any(|grant| grant.knows_producer)
}

/// Learns now what the cluster has spent and holds for an account.
pub async fn inform(messenger: &Messenger, quotas: &CoreQuotas, account: &Rc<Account>) {
    let home = quotas.home_of(account.owner());
    exchange(messenger, quotas, home, std::slice::from_ref(account), None).await;
}

/// Takes one of a count. `key` identifies a producer. The core counts it before it asks the
/// home, so of two cores that claim the last one, the later sees the earlier.
///
/// # Errors
/// The tenant's use, if that has reached `limit`.
pub async fn claim(
    messenger: &Messenger,
    quotas: &CoreQuotas,
    account: &Rc<Account>,
    (count, key): (Count, u64),
    limit: Option<u64>,
) -> Result<Held, u64> {
    let (held, before) = account.hold(count, key);
    let (Some(limit), Some(before)) = (limit, before) else {
        return Ok(held);
    };
    let home = quotas.home_of(account.owner());
    let accounts = std::slice::from_ref(account);
    let new_producer = (count == Count::Producers).then_some(key);
    let is_known = exchange(messenger, quotas, home, accounts, new_producer).await;
    let used = account.others(count).saturating_add(before);
    if is_known || used < limit {
        return Ok(held);
    }
    // Otherwise the home would count it until the next report, and might refuse others for it.
    drop(held);
    exchange(messenger, quotas, home, accounts, None).await;
    Err(used)
}

/// What a tenant uses in the whole cluster. `None` if its home does not answer.
pub async fn cluster_use(
    messenger: &Messenger,
    quotas: &CoreQuotas,
    tenant: &str,
) -> Option<ClusterUse> {
    let home = quotas.home_of(&QuotaOwner::of_tenant(tenant));
    let answer = ask_home(messenger, quotas, home, Vec::new(), Some(tenant.to_owned()));
    answer.await?.described
}

/// Reports the accounts of this core, as long as it runs. Without accounts it has no timer.
pub async fn keep_exchanging(shard: Rc<Shard>) {
    loop {
        let began = shard.quotas.began.notified();
        if shard.quotas.accounts.borrow().is_empty() {
            began.await;
        }
        sleep(EXCHANGE_EVERY).await;
        for (home, accounts) in shard.quotas.due_accounts().await {
            for some in accounts.chunks(REPORTS_MAX) {
                // In a task, so that a slow home does not delay the others.
                let shard = Rc::clone(&shard);
                let some = some.to_vec();
                let reporting = async move {
                    exchange(&shard.messenger, &shard.quotas, home, &some, None).await;
                    for account in some {
                        account.is_reporting.set(false);
                    }
                };
                spawn(reporting).detach();
            }
        }
    }
}

/// Spreads the bits of a number. All nodes must agree on this, in every release.
fn mixed(mut number: u64) -> u64 {
    for factor in [0xbf58_476d_1ce4_e5b9, 0x94d0_49bb_1331_11eb] {
        number = (number ^ (number >> 31)).wrapping_mul(factor);
    }
    number ^ (number >> 31)
}
