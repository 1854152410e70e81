//! Free memory goes back to the kernel. The test measures its process, so it has one of its own.
#![allow(clippy::unwrap_used, reason = "a test fails by panic")]

use std::hint::black_box;
use std::time::{Duration, Instant};

use streambus_shards::{
    CoreContext, NodePlan, give_memory_back, keep_large_allocations, run_node, sleep,
};

fn resident_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let (_, rest) = status.split_once("RssAnon:").unwrap();
    let kib: u64 = rest.split_whitespace().next().unwrap().parse().unwrap();
    kib >> 10
}

#[test]
fn the_free_end_of_a_cores_heap_stays_until_it_is_given_back() {
    keep_large_allocations();
    let plan = NodePlan {
        cores: 1,
        pin: false,
        spin: Duration::ZERO,
    };
    run_node(&plan, |_: CoreContext<(), ()>| async {
        let before = resident_mib();
        // glibc 2.34 maps each block above 32 MiB.
        drop(black_box([1_u8, 2].map(|byte| vec![byte; 20 << 20])));
        assert!(resident_mib() >= before + 32);
        give_memory_back();
        let deadline = Instant::now() + Duration::from_secs(30);
        while resident_mib() > before + 8 {
            let kept = resident_mib().saturating_sub(before);
            assert!(Instant::now() < deadline, "{kept} MiB stay");
            sleep(Duration::from_millis(10)).await;
        }
    })
    .unwrap();
}
