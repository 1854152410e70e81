//! Lets a core serve its other clients while one task works for a long time.
//!
//! A yield runs only the tasks that are ready. As long as any task is ready, glommio polls its
//! sockets and its disk only every 5 ms. So long work polls them itself. It also sleeps now and
//! then, so that timers and messages of other cores are handled. Sleeping alone is not enough,
//! because the sleep may end before the core becomes idle and polls.

use std::time::Duration;

use streambus_shards::{Instant, look_for_work, now, sleep, yield_if_needed, yield_now};

/// The time between two pauses. Shorter work has none.
const PAUSE_EVERY: Duration = Duration::from_micros(750);
/// Long enough that the timer does not fire before the core polls for events.
const PAUSE: Duration = Duration::from_micros(20);
/// Work that is shorter than this is not interrupted within a step.
const UNINTERRUPTED_MAX: Duration = Duration::from_micros(250);
/// How many rounds of the scheduler a short request needs from its socket to its response.
const YIELDS_PER_REQUEST: usize = 3;

/// Polls for new requests, and lets them run to their end. With only one yield after each step of
/// long work, a request would wait for several steps.
async fn serve_others() {
    if look_for_work() {
        for _ in 0..YIELDS_PER_REQUEST {
            yield_now().await;
        }
    }
}

/// Makes glibc merge and sort its freed blocks now, which it does at each large allocation. If no
/// step did so, one later allocation would pay for the whole work, which takes up to 30 ms.
fn sort_freed_blocks() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(64 << 10)));
}

/// Tracks work of many steps. Call one of the methods between two steps.
#[derive(Debug, Default)]
pub struct LongWork {
    /// The end of the first step, or of the last pause.
    running_since: Option<Instant>,
    /// The time of the first call of [`LongWork::serve_arrivals`].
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

    /// Yields only if the task's time slice is used up. Use this between very short steps.
    pub(crate) async fn yield_if_needed(&mut self) {
        yield_if_needed().await;
        self.pause_if_due().await;
    }

    /// Yields only if requests have arrived. Use this within a step that may take long.
    pub async fn serve_arrivals(&mut self) {
        if self.began.get_or_insert_with(now).elapsed() >= UNINTERRUPTED_MAX {
            serve_others().await;
        }
    }

    async fn pause_if_due(&mut self) {
        if self.running_since.get_or_insert_with(now).elapsed() >= PAUSE_EVERY {
            self.pause().await;
        }
    }

    /// Serves other requests, and sleeps briefly. Use this after a single step that took long.
    pub async fn pause(&mut self) {
        sort_freed_blocks();
        serve_others().await;
        // Boxed, so that the futures of short work stay small.
        Box::pin(sleep(PAUSE)).await;
        self.running_since = Some(now());
    }
}
