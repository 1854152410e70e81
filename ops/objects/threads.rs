//! A store for the cores of a node. Requests, checksums and ciphers run on threads of their own.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use streambus_runtime::{Executor, Service, ThreadRefused};
use streambus_telemetry::Registry;
use streambus_tiers::{CLAIMS, Listing, ObjectStore, StoreCall};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::{FileStore, KeyId, KeyRing};

/// This many cores share a thread for writes, and one for the rest. Signing an object takes tens of
/// milliseconds, and no download should wait for that.
const CORES_PER_THREAD: usize = 4;
/// The calls of one thread that wait for a folder at a time.
const WORKERS_MAX: usize = 64;
/// A core gets nine tenths of a CPU that it shares with such a thread.
const NICENESS: i32 = 10;
const KEYS_READ_EVERY: Duration = Duration::from_secs(5);

/// See the module. The cores bound their requests.
pub struct StoreThreads {
    store: watch::Receiver<Arc<FileStore>>,
    executors: Vec<Executor>,
    turn: AtomicUsize,
    progress: Arc<AtomicU64>,
    /// The cores read it without the lock of `store`.
    newest_key: Option<Arc<AtomicU64>>,
}

/// Ends a request that nobody waits for.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl StoreThreads {
    /// Starts the threads for a node with this many cores. The store follows its `key_file`.
    ///
    /// # Errors
    /// If the system refuses a thread.
    pub fn start(
        store: FileStore,
        key_file: Option<String>,
        cores: usize,
        metrics: &Registry,
    ) -> Result<StoreThreads, ThreadRefused> {
        let service = Service::new("tiering", metrics);
        let mut executors = Vec::new();
        for _ in 0..2 * cores.div_ceil(CORES_PER_THREAD).max(1) {
            let executor = service.executor("tiering", WORKERS_MAX)?;
            // On Linux this changes one thread, and the workers that it starts.
            executor
                .handle()
                .spawn(async { rustix::process::nice(NICENESS) });
            executors.push(executor);
        }
        let progress = Arc::clone(&store.progress);
        let newest_key = store.keys().map(|it| Arc::new(it.newest().number().into()));
        let (current, store) = watch::channel(Arc::new(store));
        if let Some((path, newest)) = key_file.zip(newest_key.clone()) {
            executors[0]
                .handle()
                .spawn(follow_keys(current, newest, path));
        }
        Ok(StoreThreads {
            store,
            executors,
            turn: AtomicUsize::new(0),
            progress,
            newest_key,
        })
    }

    fn run<T: Send + 'static, F: Future<Output = io::Result<T>> + Send>(
        &self,
        kind: CallKind,
        call: impl FnOnce(Arc<FileStore>) -> F + Send + 'static,
    ) -> StoreCall<T> {
        let turn = self.turn.fetch_add(2, Ordering::Relaxed) % self.executors.len()
            + usize::from(kind == CallKind::Write);
        let current = self.store.clone();
        let task = self.executors[turn].handle().spawn(async move {
            let store = Arc::clone(&current.borrow());
            let progress = Arc::clone(&store.progress);
            let answer = call(store).await;
            let is_progress = answer.is_ok() && kind != CallKind::Poll;
            progress.fetch_add(is_progress.into(), Ordering::Relaxed);
            answer
        });
        let guard = AbortOnDrop(task.abort_handle());
        Box::pin(async move {
            let _guard = guard;
            task.await?
        })
    }
}

/// Decides on which thread a call runs, and whether it counts as progress.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CallKind {
    Write,
    /// An idle node repeats it, so it must not keep a request that hangs from failing.
    Poll,
    Other,
}

async fn follow_keys(current: watch::Sender<Arc<FileStore>>, newest: Arc<AtomicU64>, path: String) {
    loop {
        tokio::time::sleep(KEYS_READ_EVERY).await;
        match KeyRing::read(&path) {
            Ok(keys) => current.send_modify(|store| {
                if store.keys().map(KeyRing::newest) != Some(keys.newest()) {
                    tracing::info!(key = %keys.newest(), "tiered storage encrypts with another key");
                }
                newest.store(keys.newest().number(), Ordering::Relaxed);
                *store = Arc::new(store.with_keys(keys));
            }),
            Err(error) => tracing::warn!(%error, "tiered storage keeps its last keys"),
        }
    }
}

impl ObjectStore for StoreThreads {
    fn put(&self, name: String, bytes: Vec<u8>) -> StoreCall<()> {
        self.run(CallKind::Write, |store| async move {
            store.put(&name, bytes).await
        })
    }

    fn get(&self, name: String, range: Range<u64>) -> StoreCall<Vec<u8>> {
        self.run(CallKind::Other, |store| async move {
            store.get(&name, range).await
        })
    }

    fn list(&self, folder: String, next: Option<String>) -> StoreCall<Listing> {
        let kind = if folder == CLAIMS {
            CallKind::Poll
        } else {
            CallKind::Other
        };
        self.run(kind, |store| async move {
            let page = store.list(&folder, next).await?;
            let names = page.files.into_iter().map(|(name, _)| name).collect();
            Ok(Listing {
                names,
                next: page.next,
            })
        })
    }

    fn remove(&self, names: Vec<String>) -> StoreCall<()> {
        self.run(
            CallKind::Other,
            |store| async move { store.remove(names).await },
        )
    }

    fn remove_folder(&self, folder: String) -> StoreCall<()> {
        self.run(CallKind::Other, |store| async move {
            store.remove_folder(folder).await
        })
    }

    fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }

    fn newest_key(&self) -> Option<u64> {
        Some(self.newest_key.as_ref()?.load(Ordering::Relaxed))
    }

    fn key_of(&self, name: String) -> StoreCall<Option<u64>> {
        self.run(CallKind::Other, |store| async move {
            Ok(store.key_of(&name).await?.map(KeyId::number))
        })
    }
}
