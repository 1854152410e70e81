//! A store for the cores of a node. Requests, checksums and ciphers run on threads of their own.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use streambus_runtime::{Executor, Service, ThreadRefused};
use streambus_telemetry::Registry;
use streambus_tiers::{Listing, ObjectStore, StoreCall};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::{FileStore, KeyRing};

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
        let (service, mut executors) = (Service::new("tiering", metrics), Vec::new());
        for _ in 0..2 * cores.div_ceil(CORES_PER_THREAD).max(1) {
            let executor = service.executor("tiering", WORKERS_MAX)?;
            // On Linux this changes one thread, and the workers that it starts.
            executor
                .handle()
                .spawn(async { rustix::process::nice(NICENESS) });
            executors.push(executor);
        }
        let (current, store) = watch::channel(Arc::new(store));
        if let Some(path) = key_file {
            executors[0].handle().spawn(follow_keys(current, path));
        }
        Ok(StoreThreads {
            store,
            executors,
            turn: AtomicUsize::new(0),
        })
    }

    fn run<T: Send + 'static, F: Future<Output = io::Result<T>> + Send>(
        &self,
        is_write: bool,
        call: impl FnOnce(Arc<FileStore>) -> F + Send + 'static,
    ) -> StoreCall<T> {
        let turn = self.turn.fetch_add(2, Ordering::Relaxed) % self.executors.len()
            + usize::from(is_write);
        let current = self.store.clone();
        let task = self.executors[turn].handle().spawn(async move {
            let store = Arc::clone(&current.borrow());
            call(store).await
        });
        let guard = AbortOnDrop(task.abort_handle());
        Box::pin(async move {
            let _guard = guard;
            task.await?
        })
    }
}

async fn follow_keys(current: watch::Sender<Arc<FileStore>>, path: String) {
    loop {
        tokio::time::sleep(KEYS_READ_EVERY).await;
        match KeyRing::read(&path) {
            Ok(keys) => current.send_modify(|store| {
                if store.keys().map(KeyRing::newest) != Some(keys.newest()) {
                    tracing::info!(key = %keys.newest(), "tiered storage encrypts with another key");
                }
                *store = Arc::new(store.with_keys(keys));
            }),
            Err(error) => tracing::warn!(%error, "tiered storage keeps its last keys"),
        }
    }
}

impl ObjectStore for StoreThreads {
    fn put(&self, name: String, bytes: Vec<u8>) -> StoreCall<()> {
        self.run(true, |store| async move { store.put(&name, bytes).await })
    }

    fn get(&self, name: String, range: Range<u64>) -> StoreCall<Vec<u8>> {
        self.run(false, |store| async move { store.get(&name, range).await })
    }

    fn list(&self, folder: String, next: Option<String>) -> StoreCall<Listing> {
        self.run(false, |store| async move {
            let page = store.list(&folder, next).await?;
            let names = page.files.into_iter().map(|(name, _)| name).collect();
            Ok(Listing {
                names,
                next: page.next,
            })
        })
    }

    fn remove(&self, names: Vec<String>) -> StoreCall<()> {
        self.run(false, |store| async move { store.remove(names).await })
    }

    fn remove_folder(&self, folder: String) -> StoreCall<()> {
        self.run(
            false,
            |store| async move { store.remove_folder(folder).await },
        )
    }
}
