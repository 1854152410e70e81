//! The quotas that apply to one connection, and its pause.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::Image;
use streambus_metadata::tables::ClientQuota;
use streambus_metadata::tables::client_quotas::{ClientEntity, EntityName};
use streambus_proto::principal::Principal;
use streambus_proto::tenant::{self, Quotas, TenantStatus};
use streambus_rules::quota::{NameMatch, PRECEDENCE, Rate};
use streambus_shards::{Instant, now};

use streambus_broker_shard::Shard;
use streambus_broker_shard::quotas::CoreQuotas;
use streambus_broker_shard::quotas::messages::QuotaOwner;
use streambus_broker_shard::quotas::{Account, Held, TENANT_RATES};

/// The rate of each of Kafka's client quotas, and its units in one of Kafka's.
const CLIENT_RATES: [(Rate, f64); 4] = [
    (Rate::BytesIn, 1.0),
    (Rate::BytesOut, 1.0),
    (Rate::RequestTime, 10_000_000.0),
    (Rate::Mutations, MILLI_PARTITIONS as f64),
];
/// What one partition costs of [`Rate::Mutations`].
pub(crate) const MILLI_PARTITIONS: u32 = 1_000;

/// What a request pays to quotas. Each row of the table of APIs has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pays {
    /// Nothing: it is part of a login, or of a service's bookkeeping.
    Free,
    /// One request, and its time. It carries no records.
    Request,
    /// One request, and its bytes and records. A tenant that is full is refused.
    Writes,
    /// One request, and the records of its response.
    Reads,
}

impl Pays {
    /// The rates that it spends. The first one stands for its kind.
    pub(super) fn rates(self) -> &'static [Rate] {
        match self {
            Pays::Free => &[],
            Pays::Request => &[Rate::Requests, Rate::RequestTime],
            Pays::Writes => &[Rate::BytesIn, Rate::Records, Rate::Requests],
            Pays::Reads => &[Rate::BytesOut, Rate::Requests],
        }
    }
}

/// A connection's way to its accounts. Without a tenant and a client quota it is empty.
#[derive(Debug, Default)]
pub(crate) struct ConnQuotas {
    /// The generation of the core's quotas that `metering` follows. Zero if it must be looked up.
    generation: Cell<u64>,
    metering: RefCell<Option<Box<Metering>>>,
}

/// What a connection with quotas needs.
#[derive(Debug, Default)]
pub(crate) struct Metering {
    /// Who pays for each rate: the tenant, the client, or both.
    payers: Vec<(Rate, Rc<Account>)>,
    /// The tenant's account and quotas.
    pub(super) tenant: Option<(Rc<Account>, Quotas)>,
    /// No request is read until then.
    paused_until: Option<Instant>,
    /// No fetch that was read already begins until then.
    pub(super) fetches_paused_until: Option<Instant>,
    /// Whether the connection has spent of each rate.
    pub(super) has_spent: [bool; Rate::ALL.len()],
    /// Its place among the tenant's producers, from its first produce request on.
    pub(super) producer: Option<Held>,
    /// When and why it got no such place.
    pub(super) refused: Option<(Instant, String)>,
}

impl ConnQuotas {
    /// Makes the next request look its quotas up again.
    pub(super) fn forget(&self) {
        self.generation.set(0);
    }

    /// Whether the quotas must be looked up.
    pub(super) fn is_outdated(&self, quotas: &CoreQuotas) -> bool {
        self.generation.get() != quotas.generation()
    }

    /// Finds the accounts that the connection spends from, and gives them their limits.
    pub(super) fn look_up(&self, shard: &Shard, principal: &Principal, client_id: &str) {
        self.generation.set(shard.quotas.generation());
        if principal.is_service() {
            return;
        }
        let mut payers = Vec::new();
        let mut pay = |rate, owner, limit| {
            let account = shard.quotas.account(owner);
            account.set_limit(rate, limit);
            payers.push((rate, account));
        };
        let tenant = shard.image(|image| {
            for (key, (rate, _)) in CLIENT_RATES.into_iter().enumerate() {
                if let Some((owner, limit)) = client_quota(image, principal, client_id, key) {
                    pay(rate, owner, Some(limit));
                }
            }
            let id = principal.tenant()?;
            let active = image
                .tenant(id)
                .filter(|it| it.status == TenantStatus::Active);
            let owner = QuotaOwner::of_tenant(id);
            let quotas = active?.quotas;
            for (rate, quota) in TENANT_RATES {
                pay(rate, owner.clone(), quotas.limit(quota));
            }
            Some((shard.quotas.account(owner), quotas))
        });
        let mut metering = self.metering.borrow_mut();
        if payers.is_empty() {
            *metering = None;
        } else {
            let metering = metering.get_or_insert_default();
            (metering.payers, metering.tenant) = (payers, tenant);
        }
    }

    /// Works with the connection's accounts, if it has any. They must not be kept across an
    /// `.await`.
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut Metering) -> T) -> Option<T> {
        self.metering.borrow_mut().as_deref_mut().map(work)
    }

    /// The end of the connection's pause, if it has one.
    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.with(|it| it.paused_until.filter(|until| *until > now()))?
    }

    /// Whether the time of its requests has a quota.
    pub(super) fn is_timed(&self) -> bool {
        self.with(|it| it.limit(Rate::RequestTime).is_some()) == Some(true)
    }

    /// Runs one step of a request, and pays for its time. The response may be written by then, so
    /// the pause comes with the next request, whose response can report it.
    pub(super) fn timed<T>(&self, step: impl FnOnce() -> T) -> T {
        let began = self.is_timed().then(now);
        let done = step();
        if let Some(began) = began {
            let nanos = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
            self.with(|it| it.pay(Rate::RequestTime, nanos, now()));
        }
        done
    }
}

impl Metering {
    /// The accounts that pay for a rate.
    pub(super) fn payers(&self, rate: Rate) -> impl Iterator<Item = &Rc<Account>> {
        let of_rate = self.payers.iter().filter(move |(own, _)| *own == rate);
        of_rate.map(|(_, account)| account)
    }

    /// The lowest quota of a rate.
    pub(super) fn limit(&self, rate: Rate) -> Option<u64> {
        self.payers(rate).filter_map(|it| it.limit(rate)).min()
    }

    /// Pays without a pause. Returns the pause that is due.
    pub(super) fn pay(&self, rate: Rate, amount: u64, now: Instant) -> Duration {
        let pauses = self.payers(rate).map(|it| it.spend(rate, amount, now));
        pauses.max().unwrap_or_default()
    }

    /// Pays, and pauses the connection for a debt. Returns the end of that pause.
    pub(super) fn spend(&mut self, rate: Rate, amount: u64) -> Instant {
        let now = now();
        self.pause(now, self.pay(rate, amount, now))
    }

    /// Pays for one request of this size, and pauses for the time of earlier ones.
    pub(super) fn spend_request(&mut self, pays: Pays, bytes: usize) {
        if pays == Pays::Writes {
            self.spend(Rate::BytesIn, bytes as u64);
        }
        self.spend(Rate::Requests, 1);
        self.spend(Rate::RequestTime, 0);
    }

    /// Pauses the connection for at least this long. Returns the end of that time.
    pub(super) fn pause(&mut self, now: Instant, pause: Duration) -> Instant {
        let from = self.paused_until.map_or(now, |it| it.max(now));
        let until = now + pause;
        if until > from {
            self.paused_until = Some(until);
            if let Some((account, _)) = &self.tenant {
                account.paused(until.since(from));
            }
        }
        until
    }

    /// The time until the debts of these rates are paid.
    pub(super) fn delay(&self, rates: &[Rate], now: Instant) -> Duration {
        let of_rates = self.payers.iter().filter(|(rate, _)| rates.contains(rate));
        let delays = of_rates.map(|(rate, account)| account.delay(*rate, now));
        delays.max().unwrap_or_default()
    }

    /// Ends the pause early.
    pub(super) fn resume(&mut self) {
        (self.paused_until, self.fetches_paused_until) = (None, None);
    }
}

/// The client quota with this place in [`CLIENT_RATES`] that applies: who spends, and the limit.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a quota is above zero, and the cast saturates"
)]
fn client_quota(
    image: &Image,
    principal: &Principal,
    client_id: &str,
    key: usize,
) -> Option<(QuotaOwner, u64)> {
    let table = Some(image.table::<ClientQuota>()).filter(|table| !table.is_empty())?;
    let user = match principal.tenant() {
        Some(id) => tenant::joined(id, principal.name()),
        None => principal.name().to_owned(),
    };
    let named = |how, name: &str| match how {
        NameMatch::Exact => EntityName::Exact(name.to_owned()),
        NameMatch::Default => EntityName::Default,
        NameMatch::Absent => EntityName::Absent,
    };
    PRECEDENCE.into_iter().find_map(|how| {
        let entity = ClientEntity {
            user: named(how.user, &user),
            client_id: named(how.client_id, client_id),
        };
        let limit = table.get(&entity)?.value(key)? * CLIENT_RATES[key].1;
        // Tenants never share a quota, or one could slow the other by its client id.
        let owner = QuotaOwner {
            tenant: principal.tenant().unwrap_or_default().to_owned(),
            user: how.user.spender(principal.name()).map(str::to_owned),
            client_id: how.client_id.spender(client_id).map(str::to_owned),
        };
        Some((owner, limit as u64))
    })
}

#[cfg(test)]
mod tests {
    use streambus_metadata::{Change, Delta, FIFTH_VERSION};

    use super::*;

    #[test]
    fn the_most_specific_client_quota_applies() {
        // Each entity is added in turn, from the least specific on, and takes over. The last two
        // columns say whether the user and the client id have the quota for themselves.
        let exact = |name: &str| EntityName::Exact(name.to_owned());
        let absent = || EntityName::Absent;
        let default = || EntityName::Default;
        let mut image = Image::of_version(FIFTH_VERSION);
        let absorb = |image: &mut Image, change| {
            image.absorb(&Delta {
                after: image.index(),
                index: image.index().next(),
                changes: vec![change],
            });
        };
        let alice = Principal::user("alice").within(Some("a"));
        assert_eq!(client_quota(&image, &alice, "app", 0), None);
        for (limit, (user, client_id, by_user, by_client)) in (1_u32..).zip([
            (absent(), default(), false, true),
            (absent(), exact("app"), false, true),
            (default(), absent(), true, false),
            (default(), default(), true, true),
            (default(), exact("app"), true, true),
            (exact("a/alice"), absent(), true, false),
            (exact("a/alice"), default(), true, true),
            (exact("a/alice"), exact("app"), true, true),
        ]) {
            let values = [Some(f64::from(limit).to_bits()), None, None, None];
            let put = Change::put(ClientEntity { user, client_id }, ClientQuota { values });
            absorb(&mut image, put);
            let owner = QuotaOwner {
                tenant: "a".to_owned(),
                user: by_user.then(|| "alice".to_owned()),
                client_id: by_client.then(|| "app".to_owned()),
            };
            let expected = Some((owner, u64::from(limit)));
            assert_eq!(client_quota(&image, &alice, "app", 0), expected);
            assert_eq!(client_quota(&image, &alice, "app", 1), None);
        }
        let of_default_tenant = client_quota(&image, &Principal::user("alice"), "app", 0);
        assert_eq!(of_default_tenant.map(|(_, limit)| limit), Some(5));
    }
}
