//! Lets a core serve its other clients while one task works for a long time.
//!
//! A yield runs only tasks that are ready. As long as any is, glommio looks at its sockets and its
//! disk only every 5 ms. So long work looks at them itself. It also pauses now and then, for timers
//! and other cores. A pause alone is not enough: it may be over before the core is idle.

use std::time::Duration;

use streambus_shards::{Instant, look_for_work, now, sleep, yield_if_needed, yield_now};

/// The time between two pauses. Shorter work has none.
const PAUSE_EVERY: Duration = Duration::from_micros(750);
/// Long enough that the timer is not due before the core looks for events.
const PAUSE: Duration = Duration::from_micros(20);
/// Work that is shorter than this is not interrupted within a step.
const SHORT: Duration = Duration::from_micros(250);
/// The turns of tasks that a short request takes from its socket to its response.
const TURNS_OF_A_REQUEST: usize = 3;

/// Lets requests that have arrived run to their end. With one turn after each step of long work,
/// they would wait for several steps.
async fn serve_others() {
    if look_for_work() {
        for _ in 0..TURNS_OF_A_REQUEST {
            yield_now().await;
        }
    }
}

/// glibc merges and sorts freed blocks at the next large allocation. Without one in each step, a
/// single step would do that for the whole work, which takes up to 30 ms.
fn sort_freed_blocks() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(64 << 10)));
}

/// Work of many steps. Call one of its methods between them.
#[derive(Debug, Default)]
pub struct LongWork {
    /// The end of the first step, or of the last pause.
    since: Option<Instant>,
    /// The first call of [`LongWork::serve_arrivals`].
    began: Option<Instant>,
}

impl LongWork {
    /// Lets every other ready task run once.
    pub async fn yield_now(&mut self) {
        sort_freed_blocks();
        serve_others().await;
        yield_now().await;
        self.pause_if_due().await;
    }

    /// For steps that are too short for a yield after each.
    pub(crate) async fn yield_if_needed(&mut self) {
        yield_if_needed().await;
        self.pause_if_due().await;
    }

    /// For the middle of a step that may take long. Yields only if something has arrived.
    pub async fn serve_arrivals(&mut self) {
        if self.began.get_or_insert_with(now).elapsed() >= SHORT {
            serve_others().await;
        }
    }

    async fn pause_if_due(&mut self) {
        if self.since.get_or_insert_with(now).elapsed() >= PAUSE_EVERY {
            self.pause().await;
        }
    }

    /// For a step that was long by itself.
    pub async fn pause(&mut self) {
        sort_freed_blocks();
        serve_others().await;
        // Boxed, so that the futures of short work stay small.
        Box::pin(sleep(PAUSE)).await;
        self.since = Some(now());
    }
}
