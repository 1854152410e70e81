use std::collections::BTreeMap;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::records::{BatchBuilder, Codec, DecompressLimits, NewRecord};

use super::*;
use crate::verify::check_batches;

const DELETE_RETENTION_MS: i64 = 100;

/// An offset, a key, and a value unless it is a tombstone.
type Entry = (i64, u8, Option<Vec<u8>>);

fn entries(batches: &[u8]) -> Vec<Entry> {
    let mut all = Vec::new();
    let mut scratch = Vec::new();
    for batch in Batches::new(batches) {
        for record in batch
            .unwrap()
            .records(&mut scratch, DecompressLimits::default())
            .unwrap()
        {
            let record = record.unwrap();
            all.push((
                record.offset.0,
                record.key.unwrap()[0],
                record.value.map(<[u8]>::to_vec),
            ));
        }
    }
    all
}

/// A partition, and the backups of it.
#[derive(Default)]
struct Model {
    is_compacted: bool,
    batches: Vec<Vec<u8>>,
    /// Every record that was not truncated. Its index is its offset.
    history: Vec<Entry>,
    log_start: i64,
    /// Compaction has come this far, and no truncation goes below it.
    cleaned_end: i64,
    epoch: i32,
    now_ms: i64,
    written: u32,
    files: BTreeMap<String, Vec<u8>>,
    /// The last backup, and its time.
    last: Option<(SavedPartition, i64)>,
}

impl Model {
    fn bounds(&self) -> Bounds {
        Bounds {
            log_start: self.log_start,
            high_watermark: i64::try_from(self.history.len()).unwrap(),
        }
    }

    /// Appends a batch. An upper-case key stands for the tombstone of its lower case.
    fn append(&mut self, keys: &str) {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_place(
            Offset(self.bounds().high_watermark),
            LeaderEpoch(self.epoch),
        );
        for key in keys.bytes() {
            self.written += 1;
            builder.push(&NewRecord {
                key: Some(&[key.to_ascii_lowercase()]),
                value: key
                    .is_ascii_lowercase()
                    .then_some(&self.written.to_be_bytes()[..]),
                timestamp: self.now_ms,
                ..NewRecord::default()
            });
        }
        let batch = builder.build();
        self.history.extend(entries(&batch));
        self.batches.push(batch);
    }

    /// A new leader lacks the last `count` batches.
    fn truncate(&mut self, count: usize) {
        self.epoch += 1;
        for _ in 0..count {
            let base = self
                .batches
                .last()
                .map(|last| BatchView::whole(last).unwrap().base_offset().0);
            if let Some(base) = base.filter(|base| *base >= self.cleaned_end.max(self.log_start)) {
                self.batches.pop();
                self.history.truncate(usize::try_from(base).unwrap());
            }
        }
    }

    /// Compacts as Kafka does: a tombstone gets a horizon, and goes in a pass after it.
    fn clean(&mut self) {
        let newest: BTreeMap<u8, i64> = self.history.iter().map(|one| (one.1, one.0)).collect();
        let count = self.batches.len();
        let mut scratch = Vec::new();
        self.cleaned_end = self.bounds().high_watermark;
        for (place, bytes) in std::mem::take(&mut self.batches).iter().enumerate() {
            let batch = BatchView::whole(bytes).unwrap();
            let has_tombstone = entries(bytes).iter().any(|one| one.2.is_none());
            let is_due =
                batch.attributes().has_delete_horizon() && batch.base_timestamp() <= self.now_ms;
            let horizon = (has_tombstone && !batch.attributes().has_delete_horizon())
                .then_some(self.now_ms + DELETE_RETENTION_MS);
            let mut builder = BatchBuilder::remaining_of(&batch, horizon).unwrap();
            for record in batch
                .records(&mut scratch, DecompressLimits::default())
                .unwrap()
            {
                let record = record.unwrap();
                if newest[&record.key.unwrap()[0]] == record.offset.0
                    && !(is_due && record.value.is_none())
                {
                    builder.push_again(&record);
                }
            }
            if !builder.is_empty() || place + 1 == count {
                builder.stretch_to(batch.last_offset_delta());
                self.batches.push(builder.build());
            }
        }
    }

    fn fetch(&self, offset: i64, count: usize, is_after_retry: bool) -> Fetched {
        let is_wanted = |bytes: &&Vec<u8>| {
            offset >= self.log_start && BatchView::whole(bytes).unwrap().next_offset().0 > offset
        };
        Fetched {
            bounds: self.bounds(),
            records: self
                .batches
                .iter()
                .filter(is_wanted)
                .take(count)
                .flatten()
                .copied()
                .collect(),
            is_after_retry,
            now_ms: self.now_ms,
        }
    }

    /// Makes a backup, and checks it. `meanwhile` runs before each fetch. Returns the incidents and
    /// the count of new bytes.
    fn back_up(
        &mut self,
        mut meanwhile: impl FnMut(&mut Model),
    ) -> Result<(Vec<Incident>, usize), String> {
        let previous = self.last.clone();
        let rules = CopyRules {
            is_compacted: self.is_compacted,
            tombstones_stay_until_ms: previous
                .as_ref()
                .map_or(0, |one| one.1 + DELETE_RETENTION_MS),
            chunk_bytes: 200,
        };
        let mut copier = Copier::new(previous.as_ref().map(|one| &one.0), self.bounds(), rules);
        let mut committed = self.bounds().high_watermark;
        while let Some(offset) = copier.position() {
            let epoch = self.epoch;
            meanwhile(self);
            committed = committed.min(self.bounds().high_watermark);
            copier.take(&self.fetch(offset, 2, epoch != self.epoch))?;
        }
        let (saved, incidents) = copier.finish();
        let files = copier.take_files();
        let new_bytes = files.iter().map(|one| one.1.len()).sum();
        self.files.extend(files);
        assert!(saved.log_end >= committed);
        self.check(&saved);
        self.last = Some((saved, self.now_ms));
        Ok((incidents, new_bytes))
    }

    /// A consumer of the backup must come to the same state as one that has seen every record.
    fn check(&self, saved: &SavedPartition) {
        let mut restored = Vec::new();
        for chunk in &saved.chunks {
            check_batches(chunk, &self.files[&chunk.sha256]).unwrap();
            restored.extend(entries(&self.files[&chunk.sha256]));
        }
        restored.retain(|one| one.0 >= saved.log_start);
        assert!(saved.log_start <= self.log_start);
        let [start, end] =
            [saved.log_start, saved.log_end].map(|offset| usize::try_from(offset).unwrap());
        let state = |all: &[Entry]| {
            let mut state: BTreeMap<_, _> = all.iter().map(|one| (one.1, one.clone())).collect();
            state.retain(|_, one| one.2.is_some());
            state
        };
        if self.is_compacted {
            assert_eq!(state(&restored), state(&self.history[start..end]));
        } else {
            assert_eq!(restored, self.history[start..end]);
        }
    }

    fn change(&mut self, dice: &mut fastrand::Rng) {
        match dice.usize(..12) {
            0 => self.truncate(dice.usize(..4)),
            1 | 2 if self.is_compacted => self.clean(),
            1 => self.log_start = dice.i64(self.log_start..=self.bounds().high_watermark),
            _ => {
                let keys =
                    (0..=dice.usize(..3)).map(|_| char::from(b"abcdefghABC"[dice.usize(..11)]));
                self.append(&keys.collect::<String>());
            }
        }
    }
}

fn model(is_compacted: bool, batches: &[&str]) -> Model {
    let mut model = Model {
        is_compacted,
        ..Model::default()
    };
    for keys in batches {
        model.append(keys);
    }
    assert_eq!(incidents(&mut model), []);
    model
}

fn incidents(model: &mut Model) -> Vec<Incident> {
    model.back_up(|_| {}).unwrap().0
}

#[test]
fn only_new_batches_are_written() {
    let mut model = model(false, &["ab", "c", "d"]);
    assert_eq!(model.back_up(|_| {}), Ok((vec![], 0)));
    model.append("e");
    let size = model.batches[3].len();
    assert_eq!(model.back_up(|_| {}), Ok((vec![], size)));
}

#[test]
fn a_truncation_is_noticed_also_if_the_log_has_grown_again() {
    for regrown in [&[][..], &["x"], &["xyz", "x"]] {
        let mut model = model(false, &["ab", "c"]);
        model.truncate(1);
        for keys in regrown {
            model.append(keys);
        }
        assert_eq!(incidents(&mut model), [Incident::Truncated], "{regrown:?}");
    }
}

#[test]
fn records_that_no_backup_has_are_named() {
    let mut model = model(false, &["ab", "cd"]);
    model.log_start = 3;
    assert_eq!(model.back_up(|_| {}), Ok((vec![], 0)));
    model.append("efg");
    model.log_start = 6;
    assert_eq!(
        incidents(&mut model),
        [Incident::Overtaken { from: 4, until: 6 }]
    );
}

#[test]
fn a_key_stays_deleted_after_its_tombstone_is_gone() {
    for (pause_ms, expected) in [(1, &[][..]), (DELETE_RETENTION_MS, &[Incident::Compacted])] {
        let mut model = model(true, &["a", "b"]);
        for keys in ["c", "A", "c"] {
            model.append(keys);
        }
        model.clean();
        model.now_ms += pause_ms;
        model.clean();
        assert_eq!(incidents(&mut model), expected);
    }
}

#[test]
fn a_log_that_keeps_changing_ends_the_backup() {
    let mut model = model(false, &["a"]);
    for _ in 0..9 {
        model.append("a");
    }
    let ended = model.back_up(|model| model.truncate(1));
    assert!(ended.unwrap_err().contains("keeps changing"));
}

#[test]
fn every_backup_of_a_random_history_restores_its_state() {
    let mut incremental = 0;
    for seed in 0..400 {
        let run = std::panic::catch_unwind(|| {
            let mut dice = fastrand::Rng::with_seed(seed);
            let mut continued = 0;
            let mut model = model(seed % 2 == 0, &[]);
            for _ in 0..10 {
                for _ in 0..dice.usize(..12) {
                    model.change(&mut dice);
                    model.now_ms += dice.i64(0..=40);
                }
                let made = model.back_up(|model| {
                    if dice.usize(..3) == 0 {
                        model.change(&mut dice);
                    }
                });
                let size = model.last.as_ref().unwrap().0.bytes();
                continued += u32::from(made.is_ok_and(|(_, new_bytes)| (new_bytes as u64) < size));
            }
            continued
        });
        incremental += run.unwrap_or_else(|_| panic!("seed {seed}"));
    }
    assert!(incremental > 1_500, "{incremental}");
}
