//! Tables of histories: a sound one passes, and each broken promise is reported under its rule.

mod commits;
mod compacted;
mod disk;
mod liveness;
mod log_model;
mod metadata;
mod order;
mod owners;
mod shares;
mod transactions;
mod watermarks;

use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_tests::checkers::{Breach, Rule};
use streambus_tests::history::{
    Acks, End, History, Log, Pass, Read, ReadValue, Send, Sighting, Topic, Value,
};

const LOG: Log = Log {
    topic: TopicId([7; 16]),
    partition: 0,
};
/// The reader of the last pass.
const PASS: u32 = 99;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn value(sequence: u32) -> Value {
    Value {
        producer: 1,
        sequence,
    }
}

/// A send that is stored at the offset of its number, one after the other.
fn stored(sequence: u32) -> Send {
    let at = u64::from(sequence) * 10;
    Send {
        value: value(sequence),
        log: LOG,
        acks: Acks::All,
        idempotent: true,
        invoked: ms(at),
        end: Some((ms(at + 5), End::Stored(Some(Offset(sequence.into()))))),
        sendings: 1,
        out_of_order: false,
    }
}

fn read(reader: u32, offset: i64, sequence: u32) -> Read {
    Read {
        reader,
        log: LOG,
        offset: Offset(offset),
        seen: ReadValue::Value(value(sequence)),
        leader_epoch: LeaderEpoch(0),
        at: ms(1_000 + offset.unsigned_abs()),
        repositioned: false,
    }
}

fn sighting(invoked: u64, log_start: i64, high_watermark: i64) -> Sighting {
    Sighting {
        log: LOG,
        invoked: ms(invoked),
        completed: ms(invoked + 5),
        log_start: Some(Offset(log_start)),
        high_watermark: Some(Offset(high_watermark)),
        last_stable: None,
        leader_epoch: Some(LeaderEpoch(3)),
    }
}

/// A removal of the records before an offset that was done.
fn cut(history: &mut History, invoked: u64, before: i64) {
    let cut = history.cut(LOG, Offset(before), ms(invoked));
    history.cut_done(cut, ms(invoked + 5), Offset(before));
}

/// Ten records sent, acknowledged and read, by one reader and by the last pass.
fn sound() -> History {
    let topic = Topic {
        delete_retention: None,
        name: "t".to_owned(),
        partitions: 1,
        retention: false,
        compacted: false,
        may_leave_tier: false,
        may_have_one_copy: false,
        delete_invoked: None,
    };
    let reads = |reader| (0..10).map(move |n| read(reader, n, u32::try_from(n).unwrap()));
    History {
        sends: (0..10).map(stored).collect(),
        reads: reads(5).chain(reads(PASS)).collect(),
        sightings: vec![sighting(20, 0, 2), sighting(60, 0, 6), sighting(200, 0, 10)],
        passes: vec![Pass {
            log: LOG,
            reader: PASS,
            log_start: Offset(0),
            high_watermark: Offset(10),
        }],
        topics: [(LOG.topic, topic)].into(),
        ..History::default()
    }
}

/// A change of the sound history, and the rules that it breaks.
type Case = (&'static str, fn(&mut History), &'static [Rule]);

fn run(check: impl Fn(&History) -> Vec<Breach>, cases: &[Case]) {
    run_on(sound, check, cases);
}

/// As [`run`], from another sound history.
fn run_on(sound: fn() -> History, check: impl Fn(&History) -> Vec<Breach>, cases: &[Case]) {
    let breaches = check(&sound());
    assert_eq!(breaches, [], "the sound history");
    for (name, change, expected) in cases {
        let mut history = sound();
        change(&mut history);
        let breaches = check(&history);
        let mut rules: Vec<Rule> = breaches.iter().map(|breach| breach.rule).collect();
        rules.sort_unstable();
        rules.dedup();
        assert_eq!(rules, *expected, "{name}: {breaches:?}");
    }
}

#[test]
fn copies_of_a_compacted_log_may_differ_only_by_what_compaction_removed() {
    use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
    use streambus_tests::checkers::replicas::{self, Replica, StoredBatch};

    let copy = |batches: &[(i64, i32, u32, bool)]| Replica {
        broker: BrokerId(0),
        offsets: Offset(0)..Offset(4),
        last_stable_offset: Offset(4),
        keys: [].into(),
        batches: batches
            .iter()
            .map(|&(end, epoch, crc, is_whole)| StoredBatch {
                end: Offset(end),
                leader_epoch: LeaderEpoch(epoch),
                crc,
                is_whole,
                is_aborted: false,
            })
            .collect(),
    };
    let log = streambus_tests::history::Log {
        topic: TopicId([1; 16]),
        partition: 0,
    };
    let whole = [(2, 1, 20, true), (4, 1, 40, true)];
    for (other, is_sound) in [
        (&whole[..], true),
        (&[(4, 1, 40, true)], true),
        (&[(2, 1, 21, false), (4, 1, 40, true)], true),
        (&[(2, 2, 21, false), (4, 1, 40, true)], false),
        (&[(4, 1, 41, true)], false),
    ] {
        let breach = replicas::check(log, &[copy(&whole), copy(other)], true);
        assert_eq!(breach.is_none(), is_sound, "{other:?}");
    }
    let mut aborted = copy(&whole);
    let mut undecided = copy(&whole);
    aborted.batches[1].is_aborted = true;
    undecided.last_stable_offset = Offset(2);
    for other in [aborted, undecided] {
        assert!(replicas::check(log, &[copy(&whole), other], true).is_some());
    }
}
