//! An object store for simulated nodes. It is slow, refuses, loses answers, lets writes land late,
//! and returns short or wrong bytes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_shards::{now, rng_u64, sleep};
use streambus_tiers::{CLAIMS, CLUSTERS, ListedFile, Listing, ObjectStore, StoreCall};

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
    /// The rate that all requests share, or 0. A removed file counts as a kilobyte.
    pub bytes_per_second: u64,
    /// Writes fail for objects that end after this offset.
    pub end_max: Option<Offset>,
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
    /// How many reads those were.
    pub reads: usize,
    /// How many files were written.
    pub writes: usize,
    /// The keys that the nodes have, the newest first.
    pub keys: Vec<u64>,
    /// The key of each encrypted file.
    pub keys_of: BTreeMap<String, u64>,
    late: Vec<(String, Vec<u8>)>,
    progress: u64,
    /// When the link has sent all that is queued.
    idle_at: Duration,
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
        let is_asked = |name: &&String| {
            name.contains(part) && !name.starts_with(CLUSTERS) && !name.starts_with(CLAIMS)
        };
        self.state()
            .files
            .keys()
            .filter(is_asked)
            .cloned()
            .collect()
    }

    /// Moves bytes in small parts, in turn with all other requests.
    async fn carry(&self, mut bytes: u64) {
        let rate = self.state().faults.bytes_per_second;
        while rate > 0 && bytes > 0 {
            let part = bytes.min(16 << 10);
            let present = now().since_start();
            let end =
                self.state().idle_at.max(present) + Duration::from_micros(part * 1_000_000 / rate);
            self.state().idle_at = end;
            sleep(end.saturating_sub(present)).await;
            self.state().progress += 1;
            bytes -= part;
        }
    }

    /// `serve` gets the faults, and whether the request fails.
    fn call<T: 'static>(
        &self,
        (name, is_write): (&str, bool),
        serve: impl FnOnce(&mut StoreState, StoreFaults, bool) -> io::Result<T> + 'static,
    ) -> StoreCall<T> {
        let store = self.clone();
        let faults = Some(self.state().faults);
        let faults = faults
            .filter(|it| name.contains(it.part) && (is_write || !it.only_writes))
            .unwrap_or_default();
        let is_progress = name != CLAIMS;
        let half = move || sleep(faults.delay / 2 + Duration::from_micros(rng_u64() % 5_000));
        Box::pin(async move {
            half().await;
            let fails = happens(faults.failing_percent);
            let answer = serve(&mut store.state(), faults, fails);
            half().await;
            if fails {
                Err(io::Error::other("503 Slow Down"))
            } else {
                store.state().progress += u64::from(is_progress);
                answer
            }
        })
    }
}

impl ObjectStore for SimStore {
    fn put(&self, name: String, bytes: Vec<u8>) -> StoreCall<()> {
        let store = self.clone();
        let length = bytes.len() as u64;
        let call = self.call((&name.clone(), true), |state, faults, fails| {
            let end = ListedFile::parse(&name).and_then(|file| file.end);
            if faults.end_max.is_some() && end > faults.end_max {
                return Err(io::Error::other("507 Insufficient Storage"));
            }
            state.writes += 1;
            state
                .keys_of
                .extend(state.keys.first().map(|key| (name.clone(), *key)));
            if fails && happens(70) {
                state.late.push((name, bytes));
            } else {
                state.files.insert(name, bytes);
            }
            Ok(())
        });
        Box::pin(async move {
            store.carry(length).await;
            call.await
        })
    }

    fn get(&self, name: String, range: Range<u64>) -> StoreCall<Vec<u8>> {
        let store = self.clone();
        let call = self.call((&name.clone(), false), move |state, faults, _| {
            let file = state.files.get(&name).ok_or(ErrorKind::NotFound)?;
            if state
                .keys_of
                .get(&name)
                .is_some_and(|key| !state.keys.contains(key))
            {
                return Err(ErrorKind::PermissionDenied.into());
            }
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
            state.reads += usize::from(name.contains("/data/"));
            Ok(bytes)
        });
        Box::pin(async move {
            let bytes = call.await?;
            store.carry(bytes.len() as u64).await;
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
        let store = self.clone();
        let count = names.len() as u64;
        let call = self.call((&names.concat(), false), move |state, _, fails| {
            for name in names.iter().filter(|_| !fails || happens(50)) {
                state.files.remove(name);
                state.keys_of.remove(name);
            }
            Ok(())
        });
        Box::pin(async move {
            store.carry(count << 10).await;
            call.await
        })
    }

    fn remove_folder(&self, folder: String) -> StoreCall<()> {
        self.call((&folder, false), |_, _, _| Ok(()))
    }

    fn progress(&self) -> u64 {
        self.state().progress
    }

    fn newest_key(&self) -> Option<u64> {
        self.state().keys.first().copied()
    }

    fn key_of(&self, name: String) -> StoreCall<Option<u64>> {
        self.call((&name.clone(), false), move |state, _, _| {
            Ok(state.keys_of.get(&name).copied())
        })
    }
}
