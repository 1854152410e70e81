//! What one core may spend of one rate.

use std::time::Duration;

use super::bucket::QuotaBucket;
use super::{EXCHANGE_EVERY, PAUSE_MAX, QuotaGrant, Rate, Spending, WHOLE_PPM};

/// The smallest share, so that a core that was idle can begin.
const SHARE_MIN: f64 = 0.001;
/// A core that never had to wait asks for this many times what it has used.
const HEADROOM: f64 = 2.0;

/// One core's part of one rate. Every method takes constant time.
#[derive(Debug, Clone, Default)]
pub struct Budget {
    /// `None` if the rate is only measured.
    quota: Option<Box<Quota>>,
    /// What was spent since the last report.
    spent: u64,
}

#[derive(Debug, Clone)]
struct Quota {
    limit: u64,
    share: f64,
    /// The core's share of the rate and of the balance.
    own: QuotaBucket,
    /// The cluster's bucket, without what other cores have spent since the last grant.
    whole: QuotaBucket,
    /// Whether the last report had no answer.
    is_cut_off: bool,
    /// Whether a request had to wait since the last report.
    has_waited: bool,
    reported_at: Duration,
}

impl Budget {
    /// The quota for a second.
    pub fn limit(&self) -> Option<u64> {
        self.quota.as_ref().map(|quota| quota.limit)
    }

    /// Sets the quota for a second. A debt stays, and is paid at the new rate. Zero counts as one.
    pub fn set_limit(&mut self, rate: Rate, limit: Option<u64>, now: Duration) {
        let Some(limit) = limit.map(|limit| limit.max(1)) else {
            self.quota = None;
            return;
        };
        if let Some(quota) = &mut self.quota {
            if quota.limit != limit {
                quota.limit = limit;
                quota.divide(quota.share, quota.whole.balance(now), now);
            }
            return;
        }
        let full = QuotaBucket::full(limit as f64, rate.burst_seconds(), now);
        // What was spent without a quota is no debt.
        self.spent = 0;
        self.quota = Some(Box::new(Quota {
            limit,
            share: 1.0,
            own: full,
            whole: full,
            is_cut_off: false,
            has_waited: false,
            reported_at: now,
        }));
    }

    /// Pays for a request. Returns how long its connection must pause.
    pub fn spend(&mut self, amount: u64, now: Duration) -> Duration {
        self.spent = self.spent.saturating_add(amount);
        let Some(quota) = &mut self.quota else {
            return Duration::ZERO;
        };
        quota.own.take(amount as f64, now);
        quota.whole.take(amount as f64, now);
        let delay = quota.delay(now);
        quota.has_waited |= !delay.is_zero();
        delay
    }

    /// The time until the debt is paid.
    pub fn delay(&self, now: Duration) -> Duration {
        let quota = self.quota.as_ref();
        quota.map_or(Duration::ZERO, |quota| quota.delay(now))
    }

    /// Whether the home must hear from this core.
    pub fn is_active(&self, now: Duration) -> bool {
        self.spent > 0 || !self.delay(now).is_zero()
    }

    /// Takes what the home must learn. A report that gets lost is not repeated.
    pub fn report(&mut self, now: Duration) -> Spending {
        let spent = std::mem::take(&mut self.spent);
        let demand = self.quota.as_mut().map_or(0.0, |quota| {
            let since = std::mem::replace(&mut quota.reported_at, now);
            if std::mem::take(&mut quota.has_waited) || !quota.delay(now).is_zero() {
                return 1.0;
            }
            let period = now.saturating_sub(since).max(EXCHANGE_EVERY);
            HEADROOM * spent as f64 / (period.as_secs_f64() * quota.limit as f64)
        });
        Spending {
            limit: self.limit(),
            spent,
            demand_ppm: (demand.min(1.0) * f64::from(WHOLE_PPM)) as u32,
        }
    }

    /// Follows the home's answer to the last report.
    pub fn granted(&mut self, grant: QuotaGrant, now: Duration) {
        let Some(quota) = &mut self.quota else {
            return;
        };
        let share = f64::from(grant.share_ppm) / f64::from(WHOLE_PPM);
        quota.divide(share, grant.balance_milli as f64 / 1_000.0, now);
        quota.is_cut_off = false;
        // The home does not know yet what was spent while its answer was under way.
        quota.own.take(self.spent as f64, now);
        quota.whole.take(self.spent as f64, now);
    }

    /// The last report had no answer. The core keeps its share, or takes an equal one among the
    /// cluster's `cores` if that is larger. So all cores together get at most twice the quota.
    pub fn cut_off(&mut self, cores: usize, now: Duration) {
        let Some(quota) = &mut self.quota else {
            return;
        };
        quota.is_cut_off = true;
        quota.share = quota.share.max(1.0 / cores.max(1) as f64);
        let balance = quota.own.balance(now);
        quota
            .own
            .set(quota.share * quota.limit as f64, balance, now);
    }
}

impl Quota {
    fn divide(&mut self, share: f64, balance: f64, now: Duration) {
        let limit = self.limit as f64;
        self.share = share.clamp(SHARE_MIN, 1.0);
        self.whole.set(limit, balance, now);
        self.own.set(self.share * limit, self.share * balance, now);
    }

    fn delay(&self, now: Duration) -> Duration {
        let own = self.own.delay(now).min(PAUSE_MAX);
        if self.is_cut_off {
            return own;
        }
        // A client waits as long as the answer says. One large batch on a small share would take
        // long, but the next exchange spreads its debt over the whole quota.
        own.min(EXCHANGE_EVERY + self.whole.delay(now))
    }
}
