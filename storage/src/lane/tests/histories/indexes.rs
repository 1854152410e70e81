//! Histories in which the indexes of most tables are merged. Between two lives, index files are
//! deleted, damaged, or come back after the lane has deleted them.

use streambus_shards::disk;

use super::*;
use crate::lane::flush::write_synced;

/// The number of seeds in a normal test run.
const INDEX_SEEDS: u64 = 40;
/// Only a slow writer leaves the keeper time for indexes.
const CALM: &[u64] = &[0, 1, 2, 3, 4, 5];

/// Planted bugs, each with the seed that found it last. That one is tried first.
const PLANTED: [(&str, u64); 2] = [("forget-the-members", 2), ("trust-a-stale-index", 2)];

/// The same settings, with small files that nearly all become tables.
pub(super) fn indexing(config: LaneConfig) -> LaneConfig {
    LaneConfig {
        memtable_bytes: 32 << 10,
        merge_fan_in: 2,
        ..crate::samples::adopting(config)
    }
}

/// Each index file that a start has seen, by name.
#[derive(Default)]
pub(super) struct IndexFaults(RefCell<BTreeMap<String, Vec<u8>>>);

impl IndexFaults {
    pub(super) async fn strike(&self, world: &World) {
        let dir = Path::new(DIR);
        for name in disk::list(dir).unwrap_or_default() {
            if name.starts_with("index-") {
                let bytes = disk::read_file(&dir.join(&name)).await.unwrap();
                self.0.borrow_mut().insert(name, bytes);
            }
        }
        let seen = self.0.borrow().clone();
        for (name, mut bytes) in seen {
            let path = dir.join(name);
            match world.below(RandomStream::Faults, 6) {
                0 if disk::exists(&path) => disk::remove_file(&path).await.unwrap(),
                1 | 2 if !bytes.is_empty() => {
                    // Most of each block is padding.
                    let block =
                        world.below(RandomStream::Faults, bytes.len().div_ceil(4_096) as u64);
                    let at = (block as usize * 4_096 + 9).min(bytes.len() - 1);
                    bytes[at] ^= 1;
                    write_synced(&path, bytes).await.unwrap();
                }
                3 => drop(write_synced(&path, bytes).await.unwrap()),
                _ => {}
            }
        }
    }
}

fn run(seed: u64, met: &Rc<RefCell<HistoryCounts>>) -> Result<(), String> {
    let met = Rc::clone(met);
    let report = sim::run(Simulation::new(seed), move |world| {
        lives(world, met, CALM, Some(Rc::default()))
    });
    report.result.map_err(|failure| failure.to_string())
}

#[test]
fn random_histories_with_merged_indexes_match_the_reference() {
    let met = Rc::default();
    let seeds = seeds(INDEX_SEEDS);
    let count = seeds.end - seeds.start;
    for seed in seeds {
        assert_eq!(run(seed, &met), Ok(()), "seed {seed}");
    }
    let met = *met.borrow();
    println!("{met:?}");
    let has_met = met.index_merges > 4 * count && met.index_splits > 2 * count;
    assert!(has_met || count < INDEX_SEEDS, "{met:?}");
}

#[test]
fn planted_bugs_of_merged_indexes_are_caught() {
    // Proves that these histories find a manifest that forgets what was cut or cleaned within an
    // index, and a start that uses the index of members that have changed.
    for (bug, last) in PLANTED {
        streambus_planted::plant(Some(bug));
        let mut seeds = [last].into_iter().chain(0..200);
        let caught = seeds.find(|seed| run(*seed, &Rc::default()).is_err());
        streambus_planted::plant(None);
        println!("{bug}: {caught:?}");
        assert!(caught.is_some(), "{bug} is not seen");
    }
}
