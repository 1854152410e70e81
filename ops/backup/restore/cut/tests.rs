use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::records::{Codec, NewRecord};

use super::*;

/// The offset and the timestamp of each record.
fn records(batches: &[u8]) -> Vec<(i64, i64)> {
    let mut all = Vec::new();
    let mut scratch = Vec::new();
    for batch in Batches::new(batches) {
        let batch = batch.unwrap();
        batch.verify().unwrap();
        let records = batch
            .records(&mut scratch, DecompressLimits::default())
            .unwrap();
        all.extend(
            records
                .map(Result::unwrap)
                .map(|one| (one.offset.0, one.timestamp)),
        );
    }
    all
}

/// Batches with gaps between them, and timestamps that mostly rise.
fn random_log(dice: &mut fastrand::Rng) -> Vec<u8> {
    let mut log = Vec::new();
    let mut offset = 0;
    for _ in 0..=dice.usize(..5) {
        let mut builder = BatchBuilder::new(Codec::ALL[dice.usize(..5)]);
        offset += dice.i64(0..=2);
        builder.set_place(Offset(offset), LeaderEpoch(1));
        for _ in 0..=dice.usize(..5) {
            let timestamp = 10 * offset + dice.i64(0..=25);
            builder.push(&NewRecord {
                timestamp,
                ..NewRecord::default()
            });
            offset += 1;
        }
        log.extend(builder.build());
    }
    log
}

#[test]
fn a_cut_keeps_exactly_the_records_before_the_first_late_one() {
    for seed in 0..300 {
        let mut dice = fastrand::Rng::with_seed(seed);
        let log = random_log(&mut dice);
        let log_start = dice.i64(0..=3);
        let until_ms = dice.i64(0..=200);
        let visible = |batches: &[u8]| {
            records(batches)
                .into_iter()
                .filter(|one| one.0 >= log_start)
        };
        let expected: Vec<_> = visible(&log).take_while(|one| one.1 <= until_ms).collect();
        let mut search = EndSearch::default();
        let backup_ms = i64::MAX;
        search
            .read(
                &log,
                log_start,
                TimeLimit {
                    until_ms,
                    backup_ms,
                },
            )
            .unwrap();
        let end = search.end.unwrap_or(i64::MAX);
        let kept = between(&log, 0, end).unwrap();
        assert_eq!(visible(&kept).collect::<Vec<_>>(), expected, "seed {seed}");
        // A restore that stops after any batch continues with the rest.
        let mut batches = Batches::new(&kept);
        while let Some(batch) = batches.next() {
            let from = batch.unwrap().next_offset().0;
            assert_eq!(
                between(&log, from, end).unwrap(),
                batches.rest(),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_timestamp_after_the_backup_ends_no_log_that_goes_on_in_time() {
    let limit = TimeLimit {
        until_ms: 5,
        backup_ms: 9,
    };
    // The timestamps, the end, the wrong one that stays, and the early records that are left out.
    for (timestamps, expected) in [
        (&[1, 99, 2, 7][..], (Some(3), Some(1), 0)),
        (&[1, 99, 99, 2], (None, Some(1), 0)),
        (&[1, 99, 7, 2], (Some(1), None, 1)),
        (&[1, 7, 2, 3], (Some(1), None, 2)),
        (&[1, 99], (Some(1), None, 0)),
    ] {
        let mut builder = BatchBuilder::new(Codec::None);
        for &timestamp in timestamps {
            builder.push(&NewRecord {
                timestamp,
                ..NewRecord::default()
            });
        }
        let log = builder.build();
        let mut search = EndSearch::default();
        search.read(&log, 0, limit).unwrap();
        let early = early_records(&log, search.end.unwrap_or(i64::MAX), limit.until_ms).unwrap();
        assert_eq!(
            (search.end, search.future, early),
            expected,
            "{timestamps:?}"
        );
    }
}
