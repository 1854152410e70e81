//! What a partition's rules cost per produced batch: checking it, and recording its append.

use std::hint::black_box;
use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_rules::partition::producers::{ProducerBatch, Producers};
use streambus_rules::partition::{Admission, BatchFacts, Partition, Verification};

const RECORDS: i32 = 10;
const BYTES_MAX: usize = 1 << 20;

const PLAIN: BatchFacts = BatchFacts {
    size_bytes: 1_000,
    record_count: RECORDS,
    producer: None,
};

fn append(partition: &mut Partition, batch: &BatchFacts) {
    let mut admission = partition.admit(black_box(batch), BYTES_MAX);
    if let Admission::VerifyFirst(asked) = admission {
        let verified = Verification {
            asked,
            epoch_is_new: true,
        };
        admission = partition.admit_verified(batch, BYTES_MAX, verified);
    }
    match admission {
        Admission::Append { base_offset } => {
            partition.appended(batch, base_offset, 1);
        }
        refused => panic!("{refused:?}"),
    }
}

/// Producers that take turns.
fn admit_in_turn(criterion: &mut Criterion, name: &str, producers: i64, transactional: bool) {
    criterion.bench_function(&format!("admission/{name}_of_{producers}"), |bencher| {
        let mut partition = partition();
        let mut turn = 0;
        let mut sequence = 0_i32;
        bencher.iter(|| {
            let producer = ProducerBatch {
                producer_id: ProducerId(turn),
                producer_epoch: ProducerEpoch(0),
                base_sequence: Some(sequence),
                record_count: RECORDS,
                max_timestamp_ms: 1,
                transactional,
            };
            let batch = BatchFacts {
                producer: Some(producer),
                ..PLAIN
            };
            append(&mut partition, &batch);
            turn += 1;
            if turn == producers {
                turn = 0;
                sequence = sequence.wrapping_add(RECORDS) & i32::MAX;
            }
        });
    });
}

fn partition() -> Partition {
    Partition::new(LeaderEpoch(0), Offset(0), Offset(0), Producers::default())
}

fn admission(criterion: &mut Criterion) {
    criterion.bench_function("admission/plain", |bencher| {
        let mut partition = partition();
        bencher.iter(|| append(&mut partition, &PLAIN));
    });
    for producers in [1, 100, 2_000] {
        admit_in_turn(criterion, "idempotent", producers, false);
    }
    admit_in_turn(criterion, "transactional", 100, true);
}

fn configured() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(2))
}

criterion_group! {
    name = rules;
    config = configured();
    targets = admission
}
criterion_main!(rules);
