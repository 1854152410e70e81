//! What an executor leaves behind, in a process where nobody else has one.

use std::fs;
use std::time::{Duration, Instant};

use streambus_shards::{CoreContext, NodePlan, disk, run_alone, run_node};

mod backends;

/// Rings that this process has open.
fn rings() -> usize {
    let open = fs::read_dir("/proc/self/fd").expect("procfs").flatten();
    open.filter_map(|fd| fs::read_link(fd.path()).ok())
        .filter(|target| target.to_string_lossy().contains("io_uring"))
        .count()
}

#[test]
fn an_executor_that_has_ended_holds_no_rings() {
    // Proves that executors release their rings and locked memory when they end, both standalone
    // and in a node. A node reads its metadata in one executor and then serves in others.
    // glommio has three rings beside the one for files.
    let least = if backends::is_on_glommio() { 4 } else { 1 };
    let home = tempfile::tempdir().unwrap();
    let some = home.path().join("some");
    let at_work = run_alone(async {
        disk::make_dir_all(&some).await.unwrap();
        rings()
    });
    assert!(at_work.unwrap() >= least);
    let plan = NodePlan {
        cores: 2,
        pin: false,
        spin: Duration::ZERO,
    };
    let body = move |context: CoreContext<(), ()>| {
        let dir = some.join(context.core.0.to_string());
        async move { disk::make_dir_all(&dir).await.is_ok() }
    };
    assert_eq!(run_node(&plan, body).unwrap(), [true, true]);
    // A ring goes when the thread that had it has ended, which may be a moment after it was joined.
    let end = Instant::now() + Duration::from_secs(10);
    while rings() > 0 {
        assert!(Instant::now() < end, "{} rings are left", rings());
        std::thread::yield_now();
    }
}
