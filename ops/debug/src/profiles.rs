//! Profiles of the CPU and of the heap in one form, with the names of their functions.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use streambus_profile::{
    Frame, HEAP_SAMPLE_BYTES, HeapSample, ProfileError, Stack, frames_at, heap_samples,
    profile_allocations, profile_cpu,
};

/// What a value counts, and its unit.
pub(crate) type Measure = (&'static str, &'static str);

/// A stack with its cost.
pub(crate) struct Sample {
    pub(crate) thread: Option<String>,
    pub(crate) stack: Stack,
    /// A count, and the time or the bytes.
    pub(crate) values: [u64; 2],
}

pub(crate) struct Profile {
    pub(crate) measures: [Measure; 2],
    /// How much of the second measure lies between two samples.
    pub(crate) period: u64,
    pub(crate) duration: Duration,
    /// What the reader should know.
    pub(crate) comment: Option<String>,
    pub(crate) samples: Vec<Sample>,
    /// The frames at each address of the samples.
    pub(crate) frames: BTreeMap<u64, Vec<Frame>>,
}

fn frames_of(samples: &[Sample]) -> BTreeMap<u64, Vec<Frame>> {
    let mut frames = BTreeMap::new();
    for address in samples.iter().flat_map(|sample| &sample.stack) {
        frames
            .entry(*address)
            .or_insert_with(|| frames_at(*address));
    }
    frames
}

pub(crate) fn of_cpu(
    hertz: u32,
    goes_on: impl FnMut(Duration) -> bool,
) -> Result<Profile, ProfileError> {
    let began = Instant::now();
    let taken = profile_cpu(hertz, goes_on)?;
    let period = u64::try_from(taken.period.as_nanos()).unwrap_or(u64::MAX);
    let samples = taken.samples.into_iter().map(|sample| Sample {
        thread: Some(sample.thread),
        stack: sample.stack,
        values: [sample.count, sample.count * period],
    });
    let (samples, missed): (Vec<Sample>, _) = (samples.collect(), taken.missed);
    Ok(Profile {
        measures: [("samples", "count"), ("cpu", "nanoseconds")],
        period,
        duration: began.elapsed(),
        comment: (missed > 0).then(|| format!("{missed} samples are missing; lower hertz")),
        frames: frames_of(&samples),
        samples,
    })
}

/// Whether a function is part of the way from `Vec` or `Box` into the sampling allocator.
fn is_allocator(frame: &Frame) -> bool {
    let parts = ["profile::heap::", "__rust_alloc", "__rust_realloc"];
    parts.iter().any(|part| frame.function.contains(part))
}

pub(crate) fn of_heap() -> Profile {
    of_memory(heap_samples())
}

pub(crate) fn of_allocations(
    goes_on: impl FnMut(Duration) -> bool,
) -> Result<Profile, ProfileError> {
    let began = Instant::now();
    let samples = profile_allocations(goes_on)?;
    Ok(Profile {
        measures: [("alloc_objects", "count"), ("alloc_space", "bytes")],
        duration: began.elapsed(),
        ..of_memory(samples)
    })
}

fn of_memory(samples: Vec<HeapSample>) -> Profile {
    let samples = samples.into_iter().map(|sample| Sample {
        thread: None,
        stack: sample.stack,
        values: [sample.objects, sample.bytes],
    });
    let mut samples: Vec<Sample> = samples.collect();
    let mut frames = frames_of(&samples);
    for sample in &mut samples {
        // A frame that the allocator is only inlined into is its caller.
        let is_own = |address: &u64| frames[address].last().is_some_and(is_allocator);
        let own = sample.stack.iter().rposition(is_own);
        sample.stack.drain(..own.map_or(0, |last| last + 1));
    }
    for inlined in frames.values_mut() {
        let own = inlined[..inlined.len() - 1].iter().rposition(is_allocator);
        inlined.drain(..own.map_or(0, |last| last + 1));
    }
    Profile {
        measures: [("inuse_objects", "count"), ("inuse_space", "bytes")],
        period: HEAP_SAMPLE_BYTES.into(),
        duration: Duration::ZERO,
        comment: None,
        samples,
        frames,
    }
}
