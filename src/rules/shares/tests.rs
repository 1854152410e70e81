use super::AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
use super::*;
use crate::groups::dice::Dice;

const A: Holder = Holder(1);
const B: Holder = Holder(2);
const SETTINGS: DeliverySettings = DeliverySettings {
    lock_duration: Duration::from_secs(30),
    deliveries_max: 5,
    locks_max: 100,
    may_renew: true,
    delay: Duration::ZERO,
    delay_max: Duration::from_secs(5),
    has_dead_letters: true,
};

/// A log with batches of ten records, and a clock.
struct TestQueue {
    partition: SharePartition,
    log_end: i64,
    now: Duration,
}

impl TestQueue {
    fn new(settings: DeliverySettings, log_end: i64) -> TestQueue {
        let now = Duration::ZERO;
        TestQueue {
            partition: SharePartition::new(&ShareProgress::at(0), settings, now),
            log_end,
            now,
        }
    }

    /// Each acquired offset with its delivery count.
    fn fetch(&mut self, holder: Holder, records: i64, is_strict: bool) -> Vec<(i64, i16)> {
        let mut allowance = Allowance {
            records,
            is_strict,
            is_begun: false,
        };
        let mut acquired = Vec::new();
        let mut from = 0;
        while let Some(next) = self.partition.next_offset(from, allowance.is_begun)
            && next < self.log_end
            && allowance.records > 0
        {
            let batch = next..(next / 10 * 10 + 10).min(self.log_end);
            let (offsets, count) = self
                .partition
                .acquire(batch, holder, &mut allowance, self.now);
            from = offsets.end;
            acquired.extend(offsets.map(|offset| (offset, count)));
        }
        acquired
    }

    fn says(&mut self, holder: Holder, offsets: Range<i64>, kind: AcknowledgeType) -> bool {
        self.partition
            .acknowledge(holder, &[(offsets, kind)], self.now)
            .is_ok()
    }

    fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.partition.elapsed(self.now);
    }

    fn restart(&mut self) {
        let stored = ShareProgress::decode(&self.partition.progress().encode()).unwrap();
        self.partition = SharePartition::new(&stored, self.partition.settings, self.now);
    }
}

#[test]
fn each_acknowledgement_has_its_effect() {
    // What another member gets after 20 s and after 40 s, and whether a letter is due.
    for (kind, early, late, is_dead) in [
        (Accept, 0, 0, false),
        (Gap, 0, 0, false),
        (Release, 1, 0, false),
        (Reject, 0, 0, true),
        (Renew, 0, 1, false),
    ] {
        let mut queue = TestQueue::new(SETTINGS, 1);
        assert_eq!(queue.fetch(A, 9, true), [(0, 1)]);
        queue.pass(20);
        assert!(
            !queue.says(B, 0..1, kind) && !queue.says(A, 0..2, kind) && queue.says(A, 0..1, kind)
        );
        for expected in [early, late] {
            queue.pass(20);
            assert_eq!(queue.fetch(B, 9, true), vec![(0, 2); expected], "{kind:?}");
        }
        assert_eq!(queue.partition.has_dead_records(), is_dead);
    }
}

#[test]
fn acknowledgements_apply_together_or_not_at_all() {
    let mut queue = TestQueue::new(
        DeliverySettings {
            may_renew: false,
            ..SETTINGS
        },
        10,
    );
    queue.fetch(A, 5, true);
    for second in [(4..6, Accept), (4..5, Renew)] {
        assert!(
            queue
                .partition
                .acknowledge(A, &[(0..4, Accept), second], queue.now)
                .is_err()
        );
        assert_eq!(queue.partition.progress().start(), 0);
    }
    assert!(queue.says(A, 0..3, Accept));
    assert_eq!(
        queue.partition.progress().start(),
        3,
        "the start does not trail"
    );
}

#[test]
fn the_modes_and_the_locks_limit_a_response() {
    let mut queue = TestQueue::new(SETTINGS, 1_000);
    for (records, is_strict, expected) in [
        (3, true, 3),
        (12, false, 17),
        (500, true, 80),
        (500, false, 0),
    ] {
        assert_eq!(queue.fetch(A, records, is_strict).len(), expected);
    }
}

#[test]
fn one_held_record_stops_no_others() {
    let mut queue = TestQueue::new(SETTINGS, 50_001);
    queue.fetch(A, 1, true);
    for first in (1..50_001).step_by(50) {
        assert_eq!(queue.fetch(B, 50, true).len(), 50);
        assert!(queue.says(B, first..first + 50, Accept));
    }
    assert_eq!(queue.partition.ranges(), 1);
    queue.restart();
    assert_eq!(
        queue.fetch(B, 50, true),
        [(0, 1)],
        "a hole is delivered after a restart"
    );
}

#[test]
fn a_record_that_crashes_its_consumers_dies_alone() {
    for deliveries_max in 2..=10 {
        let mut queue = TestQueue::new(
            DeliverySettings {
                deliveries_max,
                ..SETTINGS
            },
            100,
        );
        for _ in 0..200 {
            let got = queue.fetch(A, 500, false);
            if got.iter().all(|(offset, _)| *offset != 37) {
                assert!(
                    got.iter()
                        .all(|(offset, _)| queue.says(A, *offset..offset + 1, Accept))
                );
            }
            queue.partition.release_all(A, queue.now);
        }
        let dead = UnfinishedRange {
            offsets: 37..38,
            deliveries: deliveries_max,
            fate: Fate::Exhausted,
        };
        assert_eq!(queue.partition.progress().unfinished, [dead]);
    }
}

#[test]
fn the_delay_doubles_up_to_its_limit() {
    let mut queue = TestQueue::new(
        DeliverySettings {
            delay: Duration::from_secs(1),
            ..SETTINGS
        },
        1,
    );
    queue.fetch(A, 1, true);
    for (count, seconds) in (2..).zip([1, 2, 4, 5]) {
        assert!(queue.says(A, 0..1, Release));
        queue.pass(seconds - 1);
        assert_eq!(queue.fetch(A, 1, true), []);
        queue.pass(1);
        assert_eq!(queue.fetch(A, 1, true), [(0, count)]);
    }
}

#[test]
fn a_lower_delay_frees_records_that_wait() {
    let mut queue = TestQueue::new(
        DeliverySettings {
            delay: Duration::from_hours(1),
            ..SETTINGS
        },
        1,
    );
    queue.fetch(A, 1, true);
    assert!(queue.says(A, 0..1, Release) && queue.fetch(A, 1, true).is_empty());
    queue.partition.configure(SETTINGS, || queue.now);
    assert_eq!(queue.fetch(A, 1, true), [(0, 2)]);
}

#[test]
fn unfinished_records_are_bounded() {
    let mut queue = TestQueue::new(SETTINGS, i64::MAX);
    while let [(offset, _)] = queue.fetch(A, 1, true)[..] {
        assert!(queue.says(
            A,
            offset..offset + 1,
            if offset % 2 == 0 { Accept } else { Reject }
        ));
    }
    assert_eq!(queue.partition.end(), 2 * UNFINISHED_MAX);
    assert!(queue.partition.progress().encode().len() < 50_000);
    queue.restart();
    queue.partition.archive(0..4);
    assert_eq!(queue.fetch(A, 9, false).len(), 2);
}

#[test]
fn any_bytes_of_progress_are_refused_or_usable() {
    let mut queue = TestQueue::new(SETTINGS, 30);
    queue.fetch(A, 30, true);
    assert!(
        queue.says(A, 3..5, Reject)
            && queue.says(A, 9..20, Release)
            && queue.says(A, 25..26, Accept)
    );
    streambus_shards::sim::mutated(&[queue.partition.progress().encode()], |bytes| {
        if let Some(progress) = ShareProgress::decode(bytes) {
            let mut queue = TestQueue::new(SETTINGS, 30);
            queue.partition = SharePartition::new(&progress, SETTINGS, queue.now);
            queue.fetch(A, 30, false);
            queue.pass(60);
            queue.restart();
        }
    });
}

/// One record, kept the plain way.
#[derive(Clone, Copy, Default)]
struct ModelRecord {
    lock: Option<(Holder, Duration)>,
    failures: i16,
    is_done: bool,
}

impl ModelRecord {
    fn fail_if(&mut self, ends: impl Fn(Holder, Duration) -> bool) {
        if self
            .lock
            .take_if(|(holder, until)| ends(*holder, *until))
            .is_some()
        {
            self.failures += 1;
            self.is_done |= self.failures == SETTINGS.deliveries_max;
        }
    }
}

fn random_step(dice: &mut Dice, queue: &mut TestQueue, model: &mut [ModelRecord], seed: u64) {
    let at = |offset: i64| usize::try_from(offset).unwrap();
    let holder = Holder(dice.below(3).into());
    let lock = Some((holder, queue.now + SETTINGS.lock_duration));
    let start = i64::from(dice.below(56));
    let offsets = start..start + 1 + i64::from(dice.below(4));
    let named = at(start)..at(offsets.end);
    match dice.below(30) {
        0 => {
            queue.restart();
            for record in model {
                record.lock = None;
            }
        }
        1 => {
            queue.partition.release_all(holder, queue.now);
            for record in model {
                record.fail_if(|by, _| by == holder);
            }
        }
        2 | 3 => {
            queue.pass(dice.below(20).into());
            for record in model {
                record.fail_if(|_, until| until <= queue.now);
            }
        }
        4 if start <= queue.partition.end() => {
            queue.partition.skip(offsets);
            for record in &mut model[named] {
                record.is_done |= record.lock.is_none();
            }
        }
        5..12 => {
            let first = model
                .iter()
                .position(|record| !record.is_done && record.lock.is_none());
            let got = queue.fetch(holder, 1 + i64::from(dice.below(15)), dice.one_in(2));
            assert_eq!(
                got.first().map(|(offset, _)| at(*offset)),
                first,
                "seed {seed}"
            );
            for (offset, count) in got {
                let record = &mut model[at(offset)];
                assert_eq!(
                    (record.lock, record.is_done, record.failures + 1),
                    (None, false, count),
                    "seed {seed}"
                );
                record.lock = lock;
            }
        }
        _ => {
            let kind = [Accept, Release, Reject, Renew][dice.below(4) as usize];
            let holds = model[named.clone()]
                .iter()
                .all(|record| record.lock.is_some_and(|(by, _)| by == holder));
            assert_eq!(queue.says(holder, offsets, kind), holds, "seed {seed}");
            for record in model[named].iter_mut().filter(|_| holds) {
                match kind {
                    Release => record.fail_if(|_, _| true),
                    Renew => record.lock = lock,
                    _ => (record.lock, record.is_done) = (None, true),
                }
            }
        }
    }
}

#[test]
fn ranges_behave_as_single_records_do() {
    for seed in 0..200 {
        let mut dice = Dice::new(seed);
        let mut model = [ModelRecord::default(); 60];
        let mut queue = TestQueue::new(
            DeliverySettings {
                has_dead_letters: false,
                ..SETTINGS
            },
            60,
        );
        let mut stored = queue.partition.progress();
        for _ in 0..400 {
            random_step(&mut dice, &mut queue, &mut model, seed);
            if queue.partition.take_changes().must_store {
                stored = queue.partition.progress();
            }
            assert_eq!(
                stored,
                queue.partition.progress(),
                "seed {seed}: a change is not stored"
            );
            let left = model.iter().filter(|record| !record.is_done).count();
            assert_eq!(
                stored.lag(0, 60),
                i64::try_from(left).unwrap(),
                "seed {seed}"
            );
        }
    }
}
