use std::hint::black_box;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;

use super::*;

#[global_allocator]
static ALLOCATOR: SamplingAllocator = SamplingAllocator;

fn calls(stack: &Stack, function: &str) -> bool {
    let mut frames = stack.iter().flat_map(|address| frames_at(*address));
    frames.any(|frame| frame.function.ends_with(function))
}

#[inline(never)]
fn allocates_in_a_loop(rounds: &AtomicU64) {
    for size in 1..10_000 {
        black_box(vec![1_u8; size]);
    }
    rounds.fetch_add(1, Relaxed);
}

#[inline(never)]
fn keeps_busy(stop: &AtomicBool, rounds: &AtomicU64) {
    while !stop.load(Relaxed) {
        allocates_in_a_loop(rounds);
    }
}

#[test]
fn a_cpu_profile_has_the_callers_of_a_thread_that_is_inside_the_allocators() {
    sample_heap();
    let stop = AtomicBool::new(false);
    let rounds = AtomicU64::new(0);
    let (profile, second) = thread::scope(|scope| {
        let busy = thread::Builder::new().name("busy".to_owned());
        busy.spawn_scoped(scope, || keeps_busy(&stop, &rounds))
            .unwrap();
        let mut second = None;
        let profile = profile_cpu(1_000, |so_far| {
            second.get_or_insert_with(|| profile_cpu(99, |_| false));
            rounds.load(Relaxed) < 200 || so_far.as_millis() < 300
        });
        stop.store(true, Relaxed);
        (profile.unwrap(), second)
    });
    assert!(matches!(second, Some(Err(ProfileError::Busy))));
    let busy = || profile.samples.iter().filter(|one| one.thread == "busy");
    let whole = busy().filter(|one| calls(&one.stack, "::keeps_busy"));
    let all: u64 = busy().map(|one| one.count).sum();
    let whole: u64 = whole.map(|one| one.count).sum();
    assert!(whole > 0 && 2 * whole > all, "{whole} of {all}");
}

#[inline(never)]
fn holds_memory(blocks: &mut Vec<Vec<u8>>) {
    while blocks.len() < blocks.capacity() {
        blocks.push(Vec::with_capacity(16 << 10));
    }
}

#[test]
fn a_heap_profile_estimates_what_a_function_holds_until_it_is_freed() {
    sample_heap();
    let held_mib = || {
        let samples = heap_samples().into_iter();
        let samples = samples.filter(|one| calls(&one.stack, "::holds_memory"));
        samples.map(|one| one.bytes).sum::<u64>() >> 20
    };
    let mut blocks = Vec::with_capacity(16_384);
    holds_memory(&mut blocks);
    // About 500 samples of 256 MiB: the bounds are seven standard deviations away.
    let held = held_mib();
    assert!((176..=336).contains(&held), "{held}");
    drop(blocks);
    assert_eq!(held_mib(), 0);
}

#[test]
fn an_inlined_function_gets_the_module_of_its_file() {
    let own = |file| env!("CARGO_MANIFEST_DIR").replace("shards/profile", file);
    for (name, file, expected) in [
        (
            "{async_fn#0}",
            &*own("src/broker/kafka/api/fetch.rs"),
            "broker::kafka::api::fetch::{async_fn#0}",
        ),
        (
            "append",
            &own("storage/src/lane/mod.rs"),
            "storage::lane::append",
        ),
        (
            "decode",
            &own("target/release/build/a-1f/out/messages.rs"),
            "messages::decode",
        ),
        (
            "push<a::B>",
            "/rustc/5980/library/alloc/src/vec/mod.rs",
            "alloc::vec::push",
        ),
        (
            "poll",
            "/registry/src/all/futures-util-0.3.34/src/lib.rs",
            "futures_util::poll",
        ),
        ("a::whole", "/a/src/b.rs", "a::whole"),
        (
            "<a::B as c::D>::whole",
            "/a/src/b.rs",
            "<a::B as c::D>::whole",
        ),
        ("malloc", "/glibc/src/malloc.c", "malloc"),
    ] {
        assert_eq!(names::with_path(name, file), expected);
    }
}

#[test]
fn a_function_with_code_of_its_own_has_its_whole_path() {
    let frames = frames_at(holds_memory as *const () as u64);
    assert_eq!(
        frames.last().unwrap().function,
        "streambus_profile::tests::holds_memory"
    );
}
