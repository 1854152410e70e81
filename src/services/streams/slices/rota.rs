//! Whose slice comes next: fair queuing between tenants, and between the futures of each.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// One row or plan can take this long. Its tenant then rests as long, because a transaction of
/// another needs several turns with pauses between them.
const LONG_SLICE: Duration = Duration::from_millis(250);
const REST_MAX: Duration = Duration::from_secs(2);

/// Nothing may wake between [`Rota::next`] and [`Rota::charge`].
#[derive(Default)]
pub(super) struct Rota {
    tenants: FairQueue<Arc<str>>,
    futures: BTreeMap<Arc<str>, FairQueue<u64>>,
    resting: BTreeMap<Arc<str>, Instant>,
}

#[derive(Default)]
struct FairQueue<K> {
    used: BTreeMap<K, Duration>,
    ready: BTreeSet<(Duration, K)>,
    /// What the last one had used before its turn. Sleeping saves up no time below it.
    floor: Duration,
}

impl<K: Ord + Clone> FairQueue<K> {
    fn wake(&mut self, key: &K) {
        let used = self.used.entry(key.clone()).or_default();
        *used = self.floor.max(*used);
        self.ready.insert((*used, key.clone()));
    }

    fn pop(&mut self) -> Option<K> {
        let (used, key) = self.ready.pop_first()?;
        self.floor = used;
        Some(key)
    }

    fn charge(&mut self, key: &K, took: Duration, has_ended: bool) {
        if has_ended {
            self.used.remove(key);
            // Otherwise a stream of newcomers would always be first.
            let next = self.ready.first().map_or(Duration::MAX, |next| next.0);
            self.floor = next.min(self.floor + took);
        } else if let Some(used) = self.used.get_mut(key) {
            *used += took;
        }
    }
}

impl Rota {
    pub(super) fn wake(&mut self, tenant: &Arc<str>, future: u64) {
        self.futures
            .entry(Arc::clone(tenant))
            .or_default()
            .wake(&future);
        self.offer(tenant);
    }

    fn offer(&mut self, tenant: &Arc<str>) {
        let is_ready = self
            .futures
            .get(tenant)
            .is_some_and(|own| !own.ready.is_empty());
        if is_ready && !self.resting.contains_key(tenant) {
            self.tenants.wake(tenant);
        }
    }

    pub(super) fn next(&mut self, now: Instant) -> Option<u64> {
        let rested: Vec<_> = self.resting.extract_if(.., |_, end| *end <= now).collect();
        for (tenant, _) in rested {
            self.offer(&tenant);
        }
        self.futures.get_mut(&self.tenants.pop()?)?.pop()
    }

    pub(super) fn rest_ends(&self) -> Option<Instant> {
        self.resting.values().min().copied()
    }

    pub(super) fn charge(
        &mut self,
        tenant: &Arc<str>,
        future: u64,
        time: Range<Instant>,
        has_ended: bool,
    ) {
        let took = time.end - time.start;
        if took >= LONG_SLICE && self.futures.len() > 1 {
            self.resting
                .insert(Arc::clone(tenant), time.end + took.min(REST_MAX));
        }
        let own = self.futures.get_mut(tenant).expect("it has had the turn");
        own.charge(&future, took, has_ended);
        let has_left = own.used.is_empty();
        if has_left {
            self.futures.remove(tenant);
        }
        self.tenants.charge(tenant, took, has_left);
        self.offer(tenant);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenants_get_equal_time_whatever_their_futures_and_slices() {
        let mut rota = Rota::default();
        let now = Instant::now();
        let tenants = ["many", "slow", "late"].map(Arc::<str>::from);
        let of = |future| usize::try_from(future / 100).unwrap();
        let slice_ms = [5, 50, 1];
        let run = |rota: &mut Rota| {
            let mut used = [0_u64; 3];
            for _ in 0..5_000 {
                let future = rota.next(now).unwrap();
                let tenant = &tenants[of(future)];
                let ms = slice_ms[of(future)];
                rota.charge(tenant, future, now..now + Duration::from_millis(ms), false);
                rota.wake(tenant, future);
                used[of(future)] += ms;
            }
            used
        };
        for future in 0..=100 {
            rota.wake(&tenants[of(future)], future);
        }
        let [many, slow, _] = run(&mut rota);
        assert!(many.abs_diff(slow) <= 50, "{many} {slow}");
        rota.wake(&tenants[2], 200);
        let used = run(&mut rota);
        assert!(
            used.iter().all(|one| one.abs_diff(used[2]) <= 100),
            "{used:?}"
        );
    }

    #[test]
    fn a_tenant_rests_after_a_long_slice_unless_it_is_alone() {
        let mut rota = Rota::default();
        let began = Instant::now();
        let [a, b] = ["a", "b"].map(Arc::from);
        let at = |s| began + Duration::from_secs(s);
        rota.wake(&a, 1);
        rota.wake(&b, 2);
        assert_eq!(rota.next(at(0)), Some(1));
        rota.charge(&a, 1, at(0)..at(1), false);
        rota.wake(&a, 1);
        assert_eq!(rota.next(at(1)), Some(2));
        rota.charge(&b, 2, at(1)..at(1), true);
        assert_eq!((rota.next(at(1)), rota.rest_ends()), (None, Some(at(2))));
        assert_eq!(rota.next(at(2)), Some(1));
        rota.charge(&a, 1, at(2)..at(3), true);
        assert!(rota.resting.is_empty() && rota.futures.is_empty() && rota.tenants.used.is_empty());
    }
}
