//! Sharing out 50,000 partitions of 1,000 topics among 1,000 members of a consumer group.
//!
//! The first lines show the longest single step: the core's other groups wait that long.

use std::hint::black_box;
use std::time::{Duration, Instant};

use criterion::{BatchSize, Criterion, criterion_group, criterion_main};
use streambus_rules::groups::assign::{Assignor, Computation, GroupSpec, NOBODY, Progress, Work};

const MEMBERS: u32 = 1_000;
const TOPICS: u32 = 1_000;
const PARTITIONS: u32 = 50;

/// A group of `members` members. Every `other`-th one does not subscribe to the last topic. The
/// members named in `owners` keep the partitions that it gives them.
fn group(members: u32, other: u32, owners: &[u32]) -> GroupSpec {
    let mut spec = GroupSpec::new((0..TOPICS).map(|_| PARTITIONS));
    let all = spec.add_subscription((0..TOPICS).collect());
    let fewer = (other > 0).then(|| spec.add_subscription((0..TOPICS - 1).collect()));
    for member in 0..members {
        let fewer = fewer.filter(|_| member % other == 0);
        spec.add_member(fewer.unwrap_or(all), None);
    }
    for (topic, owners) in owners.chunks(PARTITIONS as usize).enumerate() {
        for (partition, owner) in (0..).zip(owners) {
            if *owner < members {
                spec.set_owner(topic, [partition].into_iter(), *owner as usize);
            }
        }
    }
    spec
}

/// Returns the assignment and the longest step.
fn assign(assignor: Assignor, spec: GroupSpec) -> (Vec<u32>, Duration) {
    let mut computation = Computation::new(assignor, spec);
    let mut longest = Duration::ZERO;
    loop {
        let start = Instant::now();
        let progress = computation.step(&mut Work::for_a_step());
        longest = longest.max(start.elapsed());
        if progress == Progress::Finished {
            return (computation.into_owners(), longest);
        }
    }
}

fn bench(criterion: &mut Criterion) {
    let (settled, _) = assign(Assignor::Uniform, group(MEMBERS, 0, &[]));
    let half: Vec<u32> = settled.iter().map(|owner| owner % (MEMBERS / 2)).collect();
    let cases = [
        ("uniform/new", Assignor::Uniform, MEMBERS, 0, &[][..]),
        ("uniform/unchanged", Assignor::Uniform, MEMBERS, 0, &settled),
        (
            "uniform/one leaves",
            Assignor::Uniform,
            MEMBERS - 1,
            0,
            &settled,
        ),
        (
            "uniform/one joins",
            Assignor::Uniform,
            MEMBERS + 1,
            0,
            &settled,
        ),
        (
            "uniform/twice the members",
            Assignor::Uniform,
            MEMBERS,
            0,
            &half,
        ),
        (
            "uniform/two subscriptions, new",
            Assignor::Uniform,
            MEMBERS,
            2,
            &[],
        ),
        ("range/new", Assignor::Range, MEMBERS, 0, &[]),
        (
            "range/two subscriptions, new",
            Assignor::Range,
            MEMBERS,
            2,
            &[],
        ),
    ];
    let mut bench = criterion.benchmark_group("assign");
    for (name, assignor, members, other, owners) in cases {
        let spec = group(members, other, owners);
        // An interrupted step does not measure the work, so the best of several runs counts.
        let longest = (0..20)
            .map(|_| assign(assignor, spec.clone()).1)
            .min()
            .expect("20 runs");
        println!("{name}: a step takes at most {longest:?}");
        bench.bench_function(name, |bencher| {
            bencher.iter_batched(
                || spec.clone(),
                |spec| {
                    let (owners, _) = assign(assignor, spec);
                    assert!(!black_box(owners).contains(&NOBODY));
                },
                BatchSize::LargeInput,
            );
        });
    }
    bench.finish();
}

criterion_group! {
    name = benches;
    config = Criterion::default().measurement_time(Duration::from_secs(2)).sample_size(20);
    targets = bench
}
criterion_main!(benches);
