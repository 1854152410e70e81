//! The latest push of each client, within a limit of memory that tenants share evenly.
//!
//! A push is decoded only when somebody looks at it, so frequent pushes cost little.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use streambus_operations::results::{ClientFigures, ClientReport, NodeClients};
use streambus_proto::client_metrics::{ClientSearch, MetricsPush, PushingTenant};
use streambus_proto::ids::TopicId;

use super::otlp::{MetricsData, VALUES_MAX};

/// The memory for all pushes: 25,000 clients with the usual metrics, or 4,000 with all of Java's.
const BYTES_MAX: usize = 64 << 20;
/// What a client takes beside its payload, with the longest names.
const ENTRY_BYTES: usize = 1_536;
/// A client is forgotten after three intervals without a push, but not sooner than this.
const KEPT_AT_LEAST: Duration = Duration::from_mins(1);
/// The longest interval. Until then, the client of a dropped push may be missing.
const DROP_COUNTS_FOR: Duration = Duration::from_mins(5);
/// The most clients of an answer, without and with their metrics.
const LISTED_MAX: usize = 1_000;
const DESCRIBED_MAX: usize = 3;

struct KeptPush {
    push: MetricsPush,
    at: Instant,
    /// `None` inside if the payload is malformed.
    figures: OnceCell<Option<ClientFigures>>,
}

/// The clients of one tenant, by user and instance id.
#[derive(Default)]
struct TenantPushes {
    clients: BTreeMap<(String, TopicId), KeptPush>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct PushStore {
    tenants: BTreeMap<PushingTenant, TenantPushes>,
    bytes: usize,
    dropped_at: Option<Instant>,
}

impl PushStore {
    /// Replaces a client's push. Without room, the tenant with the most bytes loses a client.
    /// Returns whether the push is kept.
    pub(super) fn put(&mut self, push: MetricsPush, now: Instant) -> bool {
        let key = (push.caller.principal.name().to_owned(), push.instance_id);
        let tenant = push.tenant.clone();
        let figures = OnceCell::new();
        let new = KeptPush {
            push,
            at: now,
            figures,
        };
        let own = self.tenants.entry(tenant.clone()).or_default();
        let freed = own.clients.remove(&key).map_or(0, |it| it.bytes());
        (own.bytes, self.bytes) = (own.bytes - freed, self.bytes - freed);
        let own_bytes = own.bytes + new.bytes();
        while self.bytes + new.bytes() > BYTES_MAX {
            self.dropped_at = Some(now);
            let larger = self.tenants.values_mut().filter(|it| it.bytes > own_bytes);
            let Some(largest) = larger.max_by_key(|it| it.bytes) else {
                return false;
            };
            let (_, evicted) = largest.clients.pop_last().expect("it has bytes");
            largest.bytes -= evicted.bytes();
            self.bytes -= evicted.bytes();
        }
        self.bytes += new.bytes();
        let own = self.tenants.entry(tenant).or_default();
        own.bytes = own_bytes;
        own.clients.insert(key, new);
        true
    }

    /// Records that a push has found no room in the queue.
    pub(super) fn note_drop(&mut self, now: Instant) {
        self.dropped_at = Some(now);
    }

    /// Forgets silent clients. Counts the open ones by their slow part, and last those without one.
    pub(super) fn sweep(&mut self, now: Instant) -> [u32; 4] {
        let mut counts = [0; 4];
        for tenant in self.tenants.values_mut() {
            tenant.clients.retain(|_, it| it.is_current(now));
            tenant.bytes = tenant.clients.values().map(KeptPush::bytes).sum();
            for kept in tenant.clients.values().filter(|it| !it.push.is_last) {
                counts[kept
                    .figures()
                    .slowest()
                    .map_or(3, |(part, _)| part as usize)] += 1;
            }
        }
        self.tenants.retain(|_, it| !it.clients.is_empty());
        self.bytes = self.tenants.values().map(|it| it.bytes).sum();
        counts
    }

    pub(super) fn search(&self, search: &ClientSearch, now: Instant) -> NodeClients {
        let is_asked =
            |tenant: &PushingTenant| search.tenant.as_ref().is_none_or(|it| it == tenant);
        let tenants = self.tenants.iter().filter(|(tenant, _)| is_asked(tenant));
        let mut found: Vec<&KeptPush> = tenants.flat_map(|(_, it)| it.clients.values()).collect();
        found.retain(|it| {
            it.is_current(now)
                && it.push.client_id.contains(&search.text)
                && search
                    .instance_id
                    .is_none_or(|id| id == it.push.instance_id)
        });
        let delay_ms = |kept: &KeptPush| kept.figures().delay_ms();
        found.sort_by(|one, other| {
            let by_delay = delay_ms(other).total_cmp(&delay_ms(one));
            by_delay.then_with(|| one.push.client_id.cmp(&other.push.client_id))
        });
        let with_metrics = search.instance_id.is_some();
        let limit = if with_metrics {
            DESCRIBED_MAX
        } else {
            LISTED_MAX
        };
        let shown = found.iter().take(search.limit.min(limit));
        NodeClients {
            items: shown.map(|it| it.report(with_metrics, now)).collect(),
            total: found.len(),
            has_dropped: self.dropped_at.is_some_and(|at| now - at < DROP_COUNTS_FOR),
        }
    }
}

impl KeptPush {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.push.payload.len()
    }

    fn is_current(&self, now: Instant) -> bool {
        let intervals = if self.push.is_last { 0 } else { 3 };
        now - self.at < KEPT_AT_LEAST.max(self.push.interval * intervals)
    }

    fn figures(&self) -> ClientFigures {
        let read = || Some(MetricsData::read(&self.push.payload).ok()?.figures());
        self.figures.get_or_init(read).unwrap_or_default()
    }

    fn report(&self, with_metrics: bool, now: Instant) -> ClientReport {
        let push = &self.push;
        let figures = self.figures();
        let mut metrics = Vec::new();
        let is_malformed = self.figures.get().is_some_and(Option::is_none);
        let mut problem = is_malformed.then(|| "its push is not valid OTLP".to_owned());
        if with_metrics && let Ok(data) = MetricsData::read(&push.payload) {
            let mut all = data.metrics();
            metrics = all.by_ref().take(VALUES_MAX).collect();
            let cut = || format!("only its first {VALUES_MAX} values are shown");
            problem = all.next().map(|_| cut());
        }
        if let Some(bytes) = push.refused_bytes {
            problem = Some(format!(
                "its push has {bytes} bytes, more than clients.push_bytes_max; raise that, or subscribe to fewer metrics"
            ));
        }
        ClientReport {
            instance_id: push.instance_id.to_string(),
            client_id: push.client_id.clone(),
            tenant: push.tenant.as_ref().map(|(id, _)| id.clone()),
            user: push.caller.principal.name().to_owned(),
            software: push.software.clone(),
            address: SocketAddr::new(push.caller.address, push.caller.port).to_string(),
            node: 0,
            age_ms: (now - self.at).as_millis().try_into().unwrap_or(u32::MAX),
            is_closed: push.is_last,
            slow_in: figures.slowest().map(|(part, _)| part),
            figures,
            metrics,
            problem,
        }
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::in_process::Caller;
    use streambus_proto::principal::Principal;

    use super::*;
    use crate::clients::otlp::tests::payload;

    fn push(tenant: &str, user: &str, id: u8, payload: Vec<u8>) -> MetricsPush {
        MetricsPush {
            tenant: Some((tenant.to_owned(), 1)),
            caller: Caller {
                principal: Principal::user(user),
                address: [127, 0, 0, 1].into(),
                port: 1,
            },
            instance_id: TopicId([id; 16]),
            client_id: format!("{user}-{id}"),
            software: String::new(),
            interval: Duration::from_secs(30),
            is_last: false,
            payload,
            refused_bytes: None,
        }
    }

    fn search(store: &PushStore, tenant: Option<&str>, now: Instant) -> NodeClients {
        let search = ClientSearch {
            tenant: tenant.map(|id| Some((id.to_owned(), 1))),
            limit: 2,
            ..ClientSearch::default()
        };
        store.search(&search, now)
    }

    #[test]
    fn the_latest_push_of_each_user_counts_until_the_client_is_silent() {
        let mut store = PushStore::default();
        let began = Instant::now();
        let queued = |ms| payload("producer.record.queue.time.avg", &[ms]);
        let later = began + Duration::from_secs(89);
        store.put(push("a", "ann", 1, queued(900.0)), began);
        store.put(push("a", "ann", 1, queued(20.0)), began);
        store.put(push("a", "bob", 1, queued(50.0)), began);
        store.put(push("b", "eve", 1, vec![0xff]), later);
        let all = search(&store, None, later);
        let ids: Vec<_> = all.items.iter().map(|it| &*it.client_id).collect();
        assert_eq!((ids, all.total), (vec!["bob-1", "ann-1"], 3));
        assert!(search(&store, Some("b"), later).items[0].problem.is_some());
        assert_eq!(store.sweep(later), [2, 0, 0, 1]);
        assert_eq!(store.sweep(later + Duration::from_secs(1)), [0, 0, 0, 1]);
        assert_eq!(store.bytes, ENTRY_BYTES + 1);
    }

    #[test]
    fn a_tenant_that_fills_the_memory_leaves_the_others_their_share() {
        let mut store = PushStore::default();
        let now = Instant::now();
        let large = || vec![0; (1 << 20) - ENTRY_BYTES];
        let kept = (0..100).filter(|id| store.put(push("a", "u", *id, large()), now));
        assert_eq!(kept.count(), 64);
        let kept = (0..100).filter(|id| store.put(push("b", "u", *id, large()), now));
        assert_eq!(kept.count(), 32);
        let first = search(&store, Some("a"), now);
        assert_eq!(
            (first.total, first.has_dropped, store.bytes),
            (32, true, BYTES_MAX)
        );
    }
}
