//! The thread that keeps the latest push of each client (KIP-714), and answers `DescribeClients`.

mod otlp;
mod store;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use streambus_proto::client_metrics::{ClientMetricsSink, ClientSearch, MetricsPush};
use streambus_proto::in_process::Answering;
use streambus_runtime::{Service, ServiceThread, StopSignal, ThreadRefused};
use streambus_settings::Config;
use streambus_telemetry::{PushMetrics, Registry};
use tokio::sync::oneshot;

use store::PushStore;

/// The thread pauses after each round. A core that sends meanwhile need not wake it.
const PAUSE: Duration = Duration::from_millis(100);
/// What may wait for one round: 40,000 pushes or 160 MiB a second.
const QUEUED_MAX: usize = 4_096;
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// The most searches of one round. Each may take milliseconds.
const SEARCHES_MAX: usize = 32;
/// How often the thread forgets silent clients, and counts the others for `/metrics`.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

enum Letter {
    Push(Box<MetricsPush>),
    Search(Box<ClientSearch>, oneshot::Sender<Vec<u8>>),
}

/// What the cores and the thread share.
struct QueueState {
    bytes: AtomicUsize,
    has_dropped: AtomicBool,
    metrics: PushMetrics,
}

struct PushQueue {
    letters: SyncSender<Letter>,
    state: Arc<QueueState>,
    _thread: ServiceThread,
}

impl ClientMetricsSink for PushQueue {
    fn take(&self, push: MetricsPush) {
        let state = &self.state;
        let bytes = push.payload.len();
        let has_room = state.bytes.fetch_add(bytes, Relaxed) + bytes <= QUEUED_BYTES_MAX;
        if !has_room || self.letters.try_send(Letter::Push(push.into())).is_err() {
            state.bytes.fetch_sub(bytes, Relaxed);
            state.has_dropped.store(true, Relaxed);
            state.metrics.dropped.increment(1);
        }
    }

    fn describe(&self, search: ClientSearch) -> Answering {
        let (reply, answer) = oneshot::channel();
        // A full queue drops the sender, which is the answer "none".
        let _ = self.letters.try_send(Letter::Search(search.into(), reply));
        Box::pin(async move { answer.await.ok() })
    }
}

/// Starts the thread if `clients.metrics` is on. It ends when the result is dropped.
///
/// # Errors
/// If the system refuses the thread.
pub fn keep_client_metrics(
    config: &Config,
    registry: &Registry,
) -> Result<Option<Arc<dyn ClientMetricsSink>>, ThreadRefused> {
    if !config.clients.metrics {
        return Ok(None);
    }
    let (letters, received) = sync_channel(QUEUED_MAX);
    let state = Arc::new(QueueState {
        bytes: AtomicUsize::new(0),
        has_dropped: AtomicBool::new(false),
        metrics: PushMetrics::new(registry),
    });
    let shared = Arc::clone(&state);
    let thread = Service::new("clients", registry).supervise("client-metrics", move |stop| {
        keep(&received, &shared, stop);
        Ok(())
    })?;
    Ok(Some(Arc::new(PushQueue {
        letters,
        state,
        _thread: thread,
    })))
}

fn keep(letters: &Receiver<Letter>, state: &QueueState, stop: &StopSignal) {
    let mut store = PushStore::default();
    let mut swept = Instant::now();
    loop {
        let first = letters.recv_timeout(SWEEP_EVERY.saturating_sub(swept.elapsed()));
        if matches!(first, Err(RecvTimeoutError::Disconnected)) {
            return;
        }
        let now = Instant::now();
        let mut searches = Vec::new();
        if state.has_dropped.swap(false, Relaxed) {
            store.note_drop(now);
        }
        for letter in first.into_iter().chain(letters.try_iter().take(QUEUED_MAX)) {
            match letter {
                Letter::Push(push) => {
                    state.bytes.fetch_sub(push.payload.len(), Relaxed);
                    let is_too_large = push.refused_bytes.is_some();
                    let outcome = match (store.put(*push, now), is_too_large) {
                        (_, true) => &state.metrics.too_large,
                        (true, false) => &state.metrics.kept,
                        (false, false) => &state.metrics.dropped,
                    };
                    outcome.increment(1);
                }
                Letter::Search(search, reply) => searches.push((search, reply)),
            }
        }
        for (search, reply) in searches.into_iter().take(SEARCHES_MAX) {
            // The asker may have given up.
            let _ = reply.send(serde_json::to_vec(&store.search(&search, now)).unwrap_or_default());
        }
        if swept.elapsed() >= SWEEP_EVERY {
            swept = now;
            for (gauge, count) in state.metrics.clients.iter().zip(store.sweep(now)) {
                gauge.set(count);
            }
        }
        if !stop.sleep(PAUSE) {
            return;
        }
    }
}
