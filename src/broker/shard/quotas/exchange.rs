//! Reports accounts to their homes: regularly, and at once when a limited count is claimed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::{NodeId, NodeView};
use streambus_rules::quota::{Count, EXCHANGE_EVERY};
use streambus_shards::{CoreId, now, sleep, spawn, timeout};

use super::CoreQuotas;
use super::account::{Account, Held};
use super::messages::{AccountReport, ClusterUse, ExchangeQuotas, QuotaGrants, QuotaOwner};
use crate::Messenger;
use crate::remote::RemoteCore;
use crate::{LongWork, Shard};

/// How long a core waits for a home's answer. After that, it decides with what it knows.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The most reports in one message. The home books them in one step of about 200 µs.
const REPORTS_MAX: usize = 128;

impl CoreQuotas {
    /// This node and core.
    pub(super) fn own_place(&self) -> RemoteCore {
        (self.image.with(NodeView::node), self.core.0)
    }

    /// The core that keeps an owner's ledger, by rendezvous hashing: the node in service with the
    /// highest hash of owner and node wins. So when a node joins or leaves, only the owners of that
    /// node move.
    pub(super) fn home_of(&self, owner: &QuotaOwner) -> RemoteCore {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(owner.tenant.as_bytes());
        for name in owner.user.iter().chain(&owner.client_id) {
            hasher.update(name.as_bytes());
        }
        let name = u64::from(hasher.finalize()) << 32;
        let score = |node: NodeId| mix_bits(name | u64::from(node.0));
        let own_node = self.image.with(NodeView::node);
        let own = (own_node, self.cores as u64);
        let (node, cores) = self.image.with(|image| {
            let serving = image.nodes().filter(|(node, _)| image.serves(*node));
            let others = serving.filter(|(node, _)| *node != own_node);
            let others = others.map(|(node, it)| (node, u64::from(it.cores.max(1))));
            let nodes = others.chain(image.serves(own_node).then_some(own));
            nodes.max_by_key(|(node, _)| score(*node)).unwrap_or(own)
        });
        (node, u16::try_from(mix_bits(name) % cores).unwrap_or(0))
    }

    /// The accounts that have something to report, by their homes. Marks those as reporting, and
    /// removes unused accounts.
    async fn due_accounts(&self) -> BTreeMap<RemoteCore, Vec<Rc<Account>>> {
        let mut due: BTreeMap<RemoteCore, Vec<Rc<Account>>> = BTreeMap::new();
        let mut work = LongWork::default();
        for account in self.all_accounts() {
            if account.is_due(now()) {
                if !account.is_reporting.get() {
                    account.is_reporting.set(true);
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

/// Sends one message to a home, on this node or another. `None` if there is no answer in time.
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
    let (home_node, home_core) = home;
    let asking = async {
        if home_node != node {
            return messenger.ask_core(home, exchange).await;
        }
        let answer = messenger.ask(CoreId(home_core), Box::new(exchange)).await;
        answer.ok().map(|grants| *grants)
    };
    timeout(ANSWER_WITHIN, asking).await.ok().flatten()
}

/// Reports accounts to their common home, and applies its answer. Returns whether another core
/// already counts `new_producer`.
async fn exchange(
    messenger: &Messenger,
    quotas: &CoreQuotas,
    home: RemoteCore,
    accounts: &[Rc<Account>],
    new_producer: Option<u64>,
) -> bool {
    for account in accounts {
        messenger
            .image
            .with(|image| account.update_tenant_limits(image));
    }
    let reports = accounts
        .iter()
        .map(|it| it.take_report(new_producer))
        .collect();
    let answer = ask_home(messenger, quotas, home, reports, None).await;
    let grants = answer.map_or_default(|answer| answer.grants);
    let cores = messenger.image.with(|image| {
        let serving = image.nodes().filter(|(node, _)| image.serves(*node));
        serving.map(|(_, it)| usize::from(it.cores)).sum::<usize>()
    });
    for (nth, account) in accounts.iter().enumerate() {
        let grant = grants.get(nth).and_then(Option::as_ref);
        account.apply_grant(grant, cores.max(messenger.cores()));
    }
    grants.iter().flatten().any(|grant| grant.knows_producer)
}

/// Exchanges one account with its home now, so that the account knows the use of the whole cluster.
pub async fn inform(messenger: &Messenger, quotas: &CoreQuotas, account: &Rc<Account>) {
    let home = quotas.home_of(account.owner());
    exchange(messenger, quotas, home, std::slice::from_ref(account), None).await;
}

/// Takes one unit of a count, if the cluster stays within `limit`. `key` identifies the producer if
/// the count is [`Count::Producers`].
///
/// A core counts the unit before it asks the home. So while the home answers, two cores cannot both
/// get the last unit:
///
/// 1. The limit is 10, and 9 are in use. Cores A and B each count one more, and report.
/// 2. The home books A first. A learns that 9 others are in use, and succeeds.
/// 3. B learns that 10 others are in use, and is refused.
///
/// # Errors
/// The tenant's use, if that has reached `limit`.
pub async fn claim(
    messenger: &Messenger,
    quotas: &CoreQuotas,
    account: &Rc<Account>,
    count: Count,
    key: u64,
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
    // Give the unit back at once. Until the next report, the home might refuse others for it.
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

/// Regularly reports this core's accounts to their homes, for as long as the core runs. While there
/// are no accounts, no timer runs.
pub async fn keep_exchanging(shard: Rc<Shard>) {
    loop {
        let began = shard.quotas.began.notified();
        if shard.quotas.accounts.borrow().is_empty() {
            began.await;
        }
        sleep(EXCHANGE_EVERY).await;
        for (home, accounts) in shard.quotas.due_accounts().await {
            for chunk in accounts.chunks(REPORTS_MAX) {
                // In a task, so that a slow home does not delay the others.
                let shard = Rc::clone(&shard);
                let chunk = chunk.to_vec();
                let reporting = async move {
                    exchange(&shard.messenger, &shard.quotas, home, &chunk, None).await;
                    for account in chunk {
                        account.is_reporting.set(false);
                    }
                };
                spawn(reporting).detach();
            }
        }
    }
}

/// Spreads the bits of a number. All nodes must agree on this, in every release.
fn mix_bits(mut number: u64) -> u64 {
    for factor in [0xbf58_476d_1ce4_e5b9, 0x94d0_49bb_1331_11eb] {
        number = (number ^ (number >> 31)).wrapping_mul(factor);
    }
    number ^ (number >> 31)
}
