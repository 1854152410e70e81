//! Two cores of a simulated host, whose rings and tickets are few.

use std::cell::Cell;
use std::future::pending;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use super::*;
use crate::sim::{Simulation, run};
use crate::{CoreContext, now, sleep, timeout};

/// What the other core is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Question {
    /// To wait for something that never comes.
    Wait,
    /// How many of those waits it has.
    Waiting,
}

/// Counts one as long as it lives.
struct CountGuard(Rc<Cell<usize>>);

impl CountGuard {
    fn new(count: &Rc<Cell<usize>>) -> CountGuard {
        count.set(count.get() + 1);
        CountGuard(Rc::clone(count))
    }
}

impl Drop for CountGuard {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

type TestMesh = Mesh<Question, usize>;

/// Runs a body on each of two cores that answer questions.
fn on_two_cores<F: Future<Output = ()> + 'static>(body: fn(TestMesh, CoreId) -> F) {
    for seed in 0..10 {
        let report = run(Simulation::new(seed), move |world| async move {
            let host = world.add_host(IpAddr::from([10, 0, 0, 1]));
            let core = move |context: CoreContext<Question, usize>| async move {
                let mesh = context.mesh;
                let server = mesh.clone();
                let waiting = Rc::new(Cell::new(0));
                spawn(async move {
                    let answer = move |_, question| {
                        let waiting = Rc::clone(&waiting);
                        Box::pin(async move {
                            if question == Question::Wait {
                                let _counted = CountGuard::new(&waiting);
                                return pending().await;
                            }
                            waiting.get()
                        })
                    };
                    server.serve(answer).await;
                })
                .detach();
                body(mesh, CoreId(1 - context.core.0)).await;
                // The other core may still ask.
                sleep(Duration::from_secs(1)).await;
            };
            world.start(host, 2, core).ended().await
        });
        assert_eq!(report.result, Ok(Some(vec![(), ()])), "seed {seed}");
    }
}

async fn waiting(mesh: &TestMesh, other: CoreId) -> usize {
    let asked = mesh.call(other, Traffic::Work, Question::Waiting);
    let answered = timeout(Duration::from_millis(100), asked).await;
    answered.expect("the other core is asked at once").unwrap()
}

/// Waits until the other core has `count` waiting requests. That core drops a cancelled request
/// only when its task next runs.
async fn until_waiting(mesh: &TestMesh, other: CoreId, count: usize) {
    let began = now();
    while waiting(mesh, other).await != count {
        assert!(began.elapsed() < Duration::from_secs(1), "{count} waits");
        sleep(Duration::from_millis(1)).await;
    }
}

#[test]
fn a_dropped_request_leaves_nothing_at_the_other_core() {
    // Proves that whoever drops a request, answered or not, sent or not, has the other core drop
    // what it does for it.
    on_two_cores(|mesh, other| async move {
        for round in 0..3 {
            let mut waits = Vec::new();
            for _ in 0..50 {
                waits.push(mesh.request(other, Traffic::Wait, Question::Wait).await);
            }
            if round > 0 {
                until_waiting(&mesh, other, 50).await;
            }
            waits.truncate(20);
            until_waiting(&mesh, other, 20).await;
            drop(waits);
            until_waiting(&mesh, other, 0).await;
        }
    });
}

#[test]
fn waits_hold_up_nothing_else() {
    // Proves that with more waits than there are tickets for, in both directions, work and control
    // traffic are served as ever, and that the rest of the waits get their turn.
    on_two_cores(|mesh, other| async move {
        let waits: Vec<_> = (0..100)
            .map(|_| {
                let mesh = mesh.clone();
                spawn(async move { mesh.call(other, Traffic::Wait, Question::Wait).await })
            })
            .collect();
        sleep(Duration::from_millis(10)).await;
        assert_eq!(waiting(&mesh, other).await, 64);
        let began = now();
        for _ in 0..200 {
            let asked = mesh.call(other, Traffic::Control, Question::Waiting);
            asked.await.unwrap();
        }
        assert!(
            began.elapsed() < Duration::from_secs(1),
            "{:?}",
            began.elapsed()
        );
        assert!(mesh.full() > 0);
        drop(waits);
        sleep(Duration::from_millis(10)).await;
        assert_eq!(waiting(&mesh, other).await, 0);
    });
}
