//! What the whole cluster spends and holds for one owner of quotas.

use std::collections::BTreeMap;
use std::time::Duration;

use rustc_hash::FxHashMap;

use super::bucket::QuotaBucket;
use super::{Count, Counts, EXCHANGE_EVERY, QuotaGrant, Rate, Spending, WHOLE_PPM};

/// A demand ends after this time without a report, so that its share goes to other cores.
const DEMAND_LASTS: Duration = Duration::from_millis(600);
/// What a core holds is forgotten after this time without a report. Cores repeat it each second.
const HOLDINGS_LAST: Duration = Duration::from_secs(5);
/// Measured rates are averages over about this many seconds.
const AVERAGE_SECONDS: f64 = 2.0;

/// A core of the cluster: its node and its number.
pub type Reporter = (u16, u16);

/// What one core holds for a tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Holdings {
    /// The counts. That of producers is ignored.
    pub counts: Counts,
    /// A key for each producer. One producer has the same key on all cores.
    pub producers: Vec<u64>,
}

#[derive(Debug, Default)]
struct CoreEntry {
    demands_ppm: [u32; Rate::ALL.len()],
    holdings: Holdings,
    heard_at: Duration,
}

#[derive(Debug, Default)]
struct Meter {
    bucket: Option<QuotaBucket>,
    total: u64,
    /// The average for a second, at the time `averaged_at`.
    average: f64,
    averaged_at: Duration,
}

/// The rates and counts of one owner. It lives on the owner's home, only in memory: a new home
/// learns all that matters from the next reports.
#[derive(Debug, Default)]
pub struct Ledger {
    cores: BTreeMap<Reporter, CoreEntry>,
    meters: [Meter; Rate::ALL.len()],
    /// How many cores have each producer.
    producers: FxHashMap<u64, u32>,
}

impl Ledger {
    /// Books what a core has spent. Returns its new share, if the rate has a quota.
    pub fn spend(
        &mut self,
        core: Reporter,
        rate: Rate,
        spending: Spending,
        now: Duration,
    ) -> Option<QuotaGrant> {
        let demand_ppm = spending.demand_ppm.clamp(1, WHOLE_PPM);
        self.heard(core, now).demands_ppm[rate as usize] = demand_ppm;
        let meter = &mut self.meters[rate as usize];
        meter.total = meter.total.saturating_add(spending.spent);
        meter.average = meter.average(now) + spending.spent as f64 / AVERAGE_SECONDS;
        meter.averaged_at = now;
        let Some(limit) = spending.limit.map(|limit| limit.max(1) as f64) else {
            meter.bucket = None;
            return None;
        };
        let full = || QuotaBucket::full(limit, rate.burst_seconds(), now);
        let bucket = meter.bucket.get_or_insert_with(full);
        bucket.take_late(spending.spent as f64, EXCHANGE_EVERY, now);
        bucket.set(limit, bucket.balance(now), now);
        let balance = bucket.balance(now);
        let active = self.cores.values();
        let active = active.filter(|entry| now.saturating_sub(entry.heard_at) <= DEMAND_LASTS);
        let demands = active.map(|entry| u64::from(entry.demands_ppm[rate as usize]));
        let share_ppm = u64::from(demand_ppm) * u64::from(WHOLE_PPM) / demands.sum::<u64>();
        Some(QuotaGrant {
            share_ppm: share_ppm as u32,
            balance_milli: (balance * 1_000.0) as i64,
        })
    }

    /// Replaces what a core holds.
    pub fn hold(&mut self, core: Reporter, mut holdings: Holdings, now: Duration) {
        holdings.producers.sort_unstable();
        holdings.producers.dedup();
        for key in &holdings.producers {
            *self.producers.entry(*key).or_default() += 1;
        }
        let before = std::mem::replace(&mut self.heard(core, now).holdings, holdings);
        release(&mut self.producers, &before);
    }

    /// What all cores hold together.
    pub fn totals(&self) -> Counts {
        let mut totals = Counts::default();
        for entry in self.cores.values() {
            for (total, count) in totals.iter_mut().zip(entry.holdings.counts) {
                *total = total.saturating_add(count);
            }
        }
        totals[Count::Producers as usize] = self.producers.len() as u64;
        totals
    }

    /// What the cluster holds besides what this core has reported.
    pub fn others(&self, core: Reporter) -> Counts {
        let mut others = self.totals();
        if let Some(entry) = self.cores.get(&core) {
            let mut own = entry.holdings.counts;
            own[Count::Producers as usize] = entry.holdings.producers.len() as u64;
            for (total, own) in others.iter_mut().zip(own) {
                *total = total.saturating_sub(own);
            }
        }
        others
    }

    /// Whether several cores have this producer.
    pub fn is_shared(&self, producer: u64) -> bool {
        let cores = self.producers.get(&producer);
        cores.is_some_and(|cores| *cores > 1)
    }

    /// What was spent in a second, on average over the last few.
    pub fn per_second(&self, rate: Rate, now: Duration) -> u64 {
        self.meters[rate as usize].average(now).round() as u64
    }

    /// What was spent since the ledger began.
    pub fn total(&self, rate: Rate) -> u64 {
        self.meters[rate as usize].total
    }

    /// Forgets the cores that have become silent. Returns whether the ledger is still needed.
    pub fn expire(&mut self, now: Duration) -> bool {
        self.cores.retain(|_, entry| {
            let stays = now.saturating_sub(entry.heard_at) <= HOLDINGS_LAST;
            if !stays {
                release(&mut self.producers, &entry.holdings);
            }
            stays
        });
        let mut buckets = self.meters.iter().filter_map(|meter| meter.bucket);
        !self.cores.is_empty() || buckets.any(|bucket| bucket.balance(now) < 0.0)
    }

    fn heard(&mut self, core: Reporter, now: Duration) -> &mut CoreEntry {
        let entry = self.cores.entry(core).or_default();
        entry.heard_at = now;
        entry
    }
}

impl Meter {
    fn average(&self, now: Duration) -> f64 {
        let age = now.saturating_sub(self.averaged_at).as_secs_f64();
        self.average * (-age / AVERAGE_SECONDS).exp()
    }
}

fn release(producers: &mut FxHashMap<u64, u32>, holdings: &Holdings) {
    for key in &holdings.producers {
        let cores = producers.get_mut(key).expect("it was counted when it came");
        *cores -= 1;
        if *cores == 0 {
            producers.remove(key);
        }
    }
}
