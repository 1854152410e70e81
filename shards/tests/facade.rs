//! The facade in the real world: timers, and two cores that talk.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use streambus_shards::{
    CoreContext, CoreId, Listener, NodePlan, Traffic, look_for_work, now, run_alone, run_node,
    sleep, spawn, timeout, yield_now,
};

#[expect(dead_code, unreachable_pub, reason = "other tests use the rest of it")]
#[path = "../src/seccomp.rs"]
mod seccomp;

#[test]
fn these_tests_pass_where_io_uring_is_forbidden() {
    seccomp::pass_without_io_uring(&["timeout_", "a_busy_core_", "cores_flood_", "a_request_"]);
}

/// Counts the cores that still send requests. A core must serve until there are none.
#[derive(Clone)]
struct Callers(Arc<AtomicUsize>);

impl Callers {
    fn new(cores: usize) -> Callers {
        Callers(Arc::new(AtomicUsize::new(cores)))
    }

    /// Counts this core as done, and waits for the others.
    async fn finish(&self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
        let began = now();
        while self.0.load(Ordering::SeqCst) > 0 {
            assert!(began.elapsed() < Duration::from_mins(2), "a core is stuck");
            sleep(Duration::from_millis(1)).await;
        }
    }
}

#[test]
fn timeout_ends_waiting_and_not_before() {
    // Proves both outcomes of a timeout.
    run_alone(async {
        let start = now();
        assert!(
            timeout(Duration::from_millis(20), std::future::pending::<()>())
                .await
                .is_err()
        );
        assert!(start.elapsed() >= Duration::from_millis(20));
        assert_eq!(timeout(Duration::from_mins(1), async { 7 }).await, Ok(7));
        sleep(Duration::from_millis(1)).await;
    })
    .unwrap();
}

#[test]
fn a_busy_core_sees_a_ready_socket_when_it_looks() {
    // Proves that a look wakes the task of a socket, although the core is never idle.
    run_alone(async {
        let listener = Listener::bind(([127, 0, 0, 1], 0).into(), false).unwrap();
        let address = listener.local_addr().unwrap();
        let accepted = Rc::new(Cell::new(false));
        let shared = Rc::clone(&accepted);
        let _accepting = spawn(async move { shared.set(listener.accept().await.is_ok()) });
        yield_now().await;
        assert!(!accepted.get());
        let _client = std::net::TcpStream::connect(address).unwrap();
        // Without a yield, so that nothing else can look.
        let began = now();
        while !look_for_work() {
            assert!(began.elapsed() < Duration::from_secs(20), "it sees nothing");
        }
        yield_now().await;
        assert!(accepted.get());
    })
    .unwrap();
}

#[test]
fn cores_flood_each_other_without_deadlock() {
    // Proves the mesh: every request of every core is answered once, with far more under way than
    // the rings hold, in both directions at once; also with more cores than CPUs.
    for cores in [1, 2, 3, 8] {
        let plan = NodePlan {
            cores,
            pin: true,
            spin: Duration::from_micros(50),
        };
        let body = move |context: CoreContext<u64, u64>, callers: Callers| async move {
            let CoreContext { core, mesh, .. } = context;
            let server = mesh.clone();
            let serving = spawn(async move {
                server
                    .serve(|from, request| {
                        Box::pin(async move {
                            yield_now().await;
                            request * 2 + u64::from(from.0)
                        })
                    })
                    .await;
            });
            let sum = Rc::new(RefCell::new(0_u64));
            let mut tasks = Vec::new();
            for other in (0..cores).filter(|other| *other != usize::from(core.0)) {
                for request in 0..2_000_u64 {
                    let mesh = mesh.clone();
                    let sum = Rc::clone(&sum);
                    let to = CoreId(u16::try_from(other).unwrap());
                    tasks.push(spawn(async move {
                        let reply = mesh.call(to, Traffic::Work, request).await.unwrap();
                        assert_eq!(reply, request * 2 + u64::from(core.0));
                        *sum.borrow_mut() += 1;
                    }));
                }
            }
            for task in tasks {
                task.await;
            }
            callers.finish().await;
            drop(serving);
            sum.take()
        };
        let callers = Callers::new(cores);
        let sums = run_node(&plan, move |context| body(context, callers.clone())).unwrap();
        let expected = 2_000 * u64::try_from(cores - 1).unwrap();
        assert_eq!(sums, vec![expected; cores]);
    }
}

#[test]
fn a_request_ends_though_its_task_answers_within_the_spawn() {
    // Proves that a request is finished if its task answers in its first turn, which the real
    // executor runs inside `spawn`. The next request reuses the ticket, and waits.
    let plan = NodePlan {
        cores: 2,
        pin: false,
        spin: Duration::ZERO,
    };
    let body = |context: CoreContext<u64, u64>, callers: Callers| async move {
        let CoreContext { core, mesh, .. } = context;
        let server = mesh.clone();
        let serving = spawn(async move {
            server
                .serve(|_, waits| {
                    Box::pin(async move {
                        yield_now().await;
                        if waits > 0 {
                            sleep(Duration::from_millis(waits)).await;
                        }
                        waits
                    })
                })
                .await;
        });
        let other = CoreId(1 - core.0);
        for waits in [0, 1, 0, 0, 1, 1] {
            // With a limit: a core that fails does not answer.
            let answer = timeout(
                Duration::from_secs(10),
                mesh.call(other, Traffic::Work, waits),
            )
            .await;
            assert_eq!(answer, Ok(Ok(waits)));
        }
        callers.finish().await;
        drop(serving);
    };
    let callers = Callers::new(plan.cores);
    run_node(&plan, move |context| body(context, callers.clone())).unwrap();
}
