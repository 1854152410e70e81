//! An object store for simulated nodes. It is slow, refuses, loses answers, lets writes land late,
//! and returns short or wrong bytes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use streambus_shards::{rng_u64, sleep};
use streambus_tiers::{CLUSTERS, Listing, ObjectStore, StoreCall};

/// Few, so that listings have several parts.
const LISTED_MAX: usize = 20;

/// What goes wrong with the requests whose names contain `part`.
#[derive(Debug, Clone, Copy, Default)]
pub struct StoreFaults {
    /// Empty for all.
    pub part: &'static str,
    /// Whether only writes suffer.
    pub only_writes: bool,
    /// The added time of a request.
    pub delay: Duration,
    /// The requests that fail. A write among them lands at once, or with [`SimStore::land`].
    pub failing_percent: u64,
    /// The reads with short or wrong bytes.
    pub wrong_percent: u64,
}

/// What a [`SimStore`] has.
#[derive(Default)]
pub struct StoreState {
    /// By name.
    pub files: BTreeMap<String, Vec<u8>>,
    /// From now on.
    pub faults: StoreFaults,
    /// The bytes that were read of objects and pages.
    pub read_bytes: usize,
    late: Vec<(String, Vec<u8>)>,
}

/// See the module. Clones are the same store.
#[derive(Clone, Default)]
pub struct SimStore(Arc<Mutex<StoreState>>);

fn happens(percent: u64) -> bool {
    rng_u64() % 100 < percent
}

impl SimStore {
    /// Its files and faults.
    pub fn state(&self) -> MutexGuard<'_, StoreState> {
        self.0.lock().expect("nobody panics with it")
    }

    /// Lets the writes land that have failed.
    pub fn land(&self) {
        let state = &mut *self.state();
        state.files.extend(state.late.drain(..));
    }

    /// The files of topics whose names contain `part`.
    pub fn names(&self, part: &str) -> Vec<String> {
        let is_asked = |name: &&String| name.contains(part) && !name.starts_with(CLUSTERS);
        self.state()
            .files
            .keys()
            .filter(is_asked)
            .cloned()
            .collect()
    }

    /// `serve` gets the faults, and whether the request fails.
    fn call<T: 'static>(
        &self,
        (name, is_write): (&str, bool),
        serve: impl FnOnce(&mut StoreState, StoreFaults, bool) -> io::Result<T> + 'static,
    ) -> StoreCall<T> {
        let (store, faults) = (self.clone(), Some(self.state().faults));
        let faults = faults
            .filter(|it| name.contains(it.part) && (is_write || !it.only_writes))
            .unwrap_or_default();
        let half = move || sleep(faults.delay / 2 + Duration::from_micros(rng_u64() % 5_000));
        Box::pin(async move {
            half().await;
            let fails = happens(faults.failing_percent);
            let answer = serve(&mut store.state(), faults, fails);
            half().await;
            if fails {
                Err(io::Error::other("503 Slow Down"))
            } else {
                answer
            }
        })
    }
}

impl ObjectStore for SimStore {
    fn put(&self, name: String, bytes: Vec<u8>) -> StoreCall<()> {
        self.call((&name.clone(), true), |state, _, fails| {
            if fails && happens(70) {
                state.late.push((name, bytes));
            } else {
                state.files.insert(name, bytes);
            }
            Ok(())
        })
    }

    fn get(&self, name: String, range: Range<u64>) -> StoreCall<Vec<u8>> {
        self.call((&name.clone(), false), move |state, faults, _| {
            let file = state.files.get(&name).ok_or(ErrorKind::NotFound)?;
            let within = |position: u64| file.len().min(position.try_into().unwrap_or(usize::MAX));
            let mut bytes = file[within(range.start)..within(range.end)].to_vec();
            if !bytes.is_empty() && happens(faults.wrong_percent) {
                let at = within(rng_u64() % bytes.len() as u64);
                if happens(50) {
                    bytes.truncate(at);
                } else {
                    bytes[at] ^= 1;
                }
            }
            state.read_bytes += bytes.len() * usize::from(name.contains("/data/"));
            Ok(bytes)
        })
    }

    fn list(&self, folder: String, next: Option<String>) -> StoreCall<Listing> {
        let below = format!("{folder}/");
        self.call((&folder, false), move |state, _, _| {
            let later = state.files.range(next.unwrap_or_else(|| below.clone())..);
            let mut inside = later
                .map(|(name, _)| name.clone())
                .take_while(|name| name.starts_with(&below));
            Ok(Listing {
                names: inside.by_ref().take(LISTED_MAX).collect(),
                next: inside.next(),
            })
        })
    }

    fn remove(&self, names: Vec<String>) -> StoreCall<()> {
        self.call((&names.concat(), false), move |state, _, fails| {
            for name in names.iter().filter(|_| !fails || happens(50)) {
                state.files.remove(name);
            }
            Ok(())
        })
    }

    fn remove_folder(&self, folder: String) -> StoreCall<()> {
        self.call((&folder, false), |_, _, _| Ok(()))
    }
}
