use super::*;

const LIMIT: u64 = 1_000_000;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn budget(limit: u64) -> Budget {
    let mut budget = Budget::default();
    budget.set_limit(Rate::BytesIn, Some(limit), ms(0));
    budget
}

#[test]
fn a_debt_is_paid_by_a_pause() {
    // Each row: the time, what is spent, and the pause.
    let mut budget = budget(1_000);
    for (at_ms, amount, pause_ms) in [
        (0, 500, 0),
        (0, 250, 250),
        (250, 2_000, 2_000),
        (1_250, 0, 1_000),
        // A long rest saves up half a second, and no more.
        (60_000, 600, 100),
        (60_100, u64::MAX, 60_000),
        // A debt of more than ten minutes is forgiven.
        (660_100, 0, 0),
    ] {
        let pause = budget.spend(amount, ms(at_ms));
        assert_eq!((pause.as_micros() + 500) / 1_000, pause_ms, "at {at_ms}");
    }
}

#[test]
fn a_new_limit_applies_to_an_old_debt() {
    let mut budget = budget(1_000);
    assert_eq!(budget.spend(10_500, ms(0)), ms(10_000));
    budget.set_limit(Rate::BytesIn, Some(10_000), ms(0));
    assert_eq!(budget.delay(ms(0)), ms(1_000));
    budget.set_limit(Rate::BytesIn, None, ms(0));
    assert_eq!(budget.spend(1 << 40, ms(0)), ms(0));
    budget.set_limit(Rate::BytesIn, Some(0), ms(0));
    assert_eq!(budget.report(ms(0)).spent, 0, "it was free");
    assert_eq!(budget.limit(), Some(1));
}

#[test]
fn shares_follow_demand() {
    // Each row: the time, the core, its demand in percent, and its share in percent.
    let mut ledger = Ledger::default();
    for (at_ms, core, demand, share) in [
        (0, 0, 100, 100),
        (0, 1, 100, 50),
        (200, 0, 100, 50),
        (200, 1, 25, 20),
        (400, 0, 100, 80),
        (1_000, 0, 100, 100),
    ] {
        let spending = Spending {
            limit: Some(LIMIT),
            spent: 0,
            demand_ppm: demand * 10_000,
        };
        let grant = ledger.spend((0, core), Rate::BytesIn, spending, ms(at_ms));
        assert_eq!(grant.unwrap().share_ppm, share * 10_000, "at {at_ms}");
    }
}

/// A connection that sends a batch whenever it may, but at most one in `every_ms`.
#[derive(Clone, Copy)]
struct Sender {
    core: usize,
    batch: u64,
    every_ms: u64,
    /// When it begins and ends.
    during_ms: (u64, u64),
}

fn greedy(core: usize, batch: u64) -> Sender {
    Sender {
        core,
        batch,
        every_ms: 1,
        during_ms: (0, u64::MAX),
    }
}

/// What each sender gets through in a second, on twelve cores, from second 10 to second 70. The
/// home answers until `home_ends_ms`.
fn rates(senders: &[Sender], home_ends_ms: u64) -> Vec<u64> {
    let mut ledger = Ledger::default();
    let mut budgets = vec![budget(LIMIT); 12];
    let mut next = vec![ms(0); senders.len()];
    let mut sent = vec![0; senders.len()];
    for at_ms in 0..70_000 {
        let now = ms(at_ms);
        for (nth, one) in senders.iter().enumerate() {
            if next[nth] <= now && (one.during_ms.0..one.during_ms.1).contains(&at_ms) {
                let pause = budgets[one.core].spend(one.batch, now);
                next[nth] = now + pause.max(ms(one.every_ms));
                sent[nth] += if at_ms >= 10_000 { one.batch } else { 0 };
            }
        }
        for (core, budget) in (0..).zip(&mut budgets) {
            if (at_ms + 17 * u64::from(core)) % 200 != 0 || !budget.is_active(now) {
                continue;
            }
            let grant = ledger.spend((0, core), Rate::BytesIn, budget.report(now), now);
            match grant.filter(|_| at_ms < home_ends_ms) {
                Some(grant) => budget.granted(grant, now),
                None => budget.cut_off(12, now),
            }
        }
    }
    sent.iter().map(|sent| sent / 60).collect()
}

#[test]
fn the_rate_holds_wherever_the_load_is() {
    let on_each = |batch| (0..12).map(|core| greedy(core, batch)).collect::<Vec<_>>();
    let wandering = (0..12).map(|core| Sender {
        during_ms: (core as u64 * 6_000, (core as u64 + 1) * 6_000),
        ..greedy(core, 16_000)
    });
    for (name, senders) in [
        ("one core", vec![greedy(3, 16_000)]),
        ("batches above the quota", vec![greedy(3, 2 * LIMIT)]),
        ("many connections", vec![greedy(3, 16_000); 100]),
        ("all cores", on_each(16_000)),
        ("all cores, large batches", on_each(200_000)),
        ("from core to core", wandering.collect()),
    ] {
        let total: u64 = rates(&senders, u64::MAX).iter().sum();
        assert!(total.abs_diff(LIMIT) < LIMIT / 20, "{name}: {total}");
    }
}

#[test]
fn a_modest_core_gets_what_it_needs_beside_a_greedy_one() {
    let modest = Sender {
        every_ms: 10,
        ..greedy(1, 1_000)
    };
    let rates = rates(&[greedy(0, 16_000), modest], u64::MAX);
    assert!(rates[1] > 80_000, "{rates:?}");
    assert!(
        (rates[0] + rates[1]).abs_diff(LIMIT) < LIMIT / 20,
        "{rates:?}"
    );
}

#[test]
fn without_the_home_cores_keep_their_shares() {
    let senders = [greedy(0, 16_000), greedy(1, 16_000), greedy(2, 16_000)];
    let total: u64 = rates(&senders, 5_000).iter().sum();
    assert!(total.abs_diff(LIMIT) < LIMIT / 10, "{total}");
}

#[test]
fn counts_add_up_and_a_producer_counts_once() {
    let holdings = |connections, producers: &[u64]| Holdings {
        counts: [0, connections, 99, 0, 0],
        producers: producers.to_vec(),
    };
    let mut ledger = Ledger::default();
    ledger.hold((0, 0), holdings(2, &[7, 8, 8]), ms(0));
    ledger.hold((1, 0), holdings(3, &[8, 9]), ms(4_000));
    assert_eq!(ledger.totals(), [0, 5, 3, 0, 0]);
    assert_eq!(ledger.others((1, 0)), [0, 2, 1, 0, 0]);
    assert!(ledger.is_shared(8) && !ledger.is_shared(9));
    ledger.hold((1, 0), holdings(1, &[8]), ms(4_000));
    assert_eq!(ledger.totals(), [0, 3, 2, 0, 0]);
    assert!(ledger.expire(ms(6_000)));
    assert_eq!(ledger.totals(), [0, 1, 1, 0, 0], "one core is silent");
    assert!(!ledger.expire(ms(10_000)));
    assert_eq!(ledger.totals(), [0; 5]);
}

#[test]
fn a_ledger_measures_rates_and_outlives_its_debt() {
    let mut ledger = Ledger::default();
    let spending = Spending {
        limit: Some(100),
        spent: 200,
        demand_ppm: WHOLE_PPM,
    };
    for step in 0..100 {
        ledger.spend((0, 0), Rate::Records, spending, ms(200 * step));
    }
    assert!(ledger.per_second(Rate::Records, ms(19_900)).abs_diff(1_000) < 20);
    assert_eq!(ledger.total(Rate::Records), 20_000);
    assert_eq!(ledger.per_second(Rate::Records, ms(60_000)), 0);
    assert!(ledger.expire(ms(190_000)));
    assert!(!ledger.expire(ms(210_000)));
}
