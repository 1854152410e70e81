//! Reads the runs of several partitions of a file together. Neighbours share their pages and their
//! requests, and each partition gets a span of the cache.

use std::cell::OnceCell;
use std::ops::Range;
use std::rc::Rc;

use streambus_shards::disk::{DiskActivity, DiskWork};
use streambus_shards::sync::Notify;
use streambus_shards::{Buf, Queue, now, spawn_in};

use super::{AHEAD_SHARE, BlockCache, BlockLoad, memory};
use crate::error::StorageError;
use crate::table::reader::Table;
use crate::table::runs::LocatedRun;

/// The bytes of the file that are in memory at a time, besides the spans.
const STEP_BYTES: u64 = 2 << 20;

/// The span of the cache that has some bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SpanEnd {
    pub(crate) position: u64,
    /// Whether it was read together with other partitions.
    pub(crate) is_shared: bool,
}

impl BlockCache {
    /// The end of the span that contains the whole `range`.
    pub(crate) fn span_end(&self, table: &Table, range: &Range<u64>) -> Option<SpanEnd> {
        let spans = self.spans.borrow();
        let span = spans.by_place.get(&spans.covering(table.id(), range)?)?;
        Some(SpanEnd {
            position: span.load.blocks.end,
            is_shared: span.is_shared,
        })
    }

    /// Begins to read the caller's `own` runs, and those of `others` as far as the cache has room
    /// to read ahead. All are in one file, and each list has consecutive runs of one partition.
    pub(crate) fn load_together(
        self: &Rc<Self>,
        table: &Rc<Table>,
        own: Vec<LocatedRun>,
        others: Vec<Vec<LocatedRun>>,
        work: DiskWork,
    ) {
        let mut loads = Vec::new();
        let mut all_runs = Vec::new();
        // The own span comes last, so that the others can't evict it.
        let lists = others.into_iter().map(|runs| (runs, true));
        for (mut runs, is_ahead) in lists.chain([(own, false)]) {
            let is_cached = |run: &&LocatedRun| self.span_end(table, &run.bytes()).is_some();
            let cached = runs.iter().take_while(is_cached).count();
            runs.drain(..cached);
            let Some((first, last)) = runs.first().zip(runs.last()) else {
                continue;
            };
            let blocks = first.position..last.bytes().end;
            let ahead_bytes = self.spans.borrow().ahead_bytes + memory(&blocks);
            let has_room = !is_ahead || ahead_bytes <= self.bytes_max() / AHEAD_SHARE;
            if !has_room || memory(&blocks) > self.bytes_max() {
                continue;
            }
            let key = (table.id(), blocks.start);
            let load = Rc::new(BlockLoad {
                blocks,
                pieces: OnceCell::new(),
                ended: Notify::new(),
            });
            let mut spans = self.spans.borrow_mut();
            spans.insert(key, &load, is_ahead).is_shared = true;
            all_runs.extend(runs.into_iter().map(|run| (loads.len(), run)));
            loads.push(load);
        }
        let bytes: usize = loads.iter().map(|load| memory(&load.blocks)).sum();
        let wait = self.device.charge(work, bytes as u64, now());
        let this = Rc::clone(self);
        let table = Rc::clone(table);
        let loading = async move {
            let reading = this.read_together(&table, &loads, all_runs);
            let read = this.in_turn(wait, reading).await;
            let read = read.inspect_err(|error| tracing::debug!(%error, "a shared read failed"));
            let mut filled = read.into_iter().flatten();
            for load in &loads {
                let bytes = filled.next().flatten();
                this.end_load(&table, load, bytes.map(|bytes| vec![Buf::from(bytes)]));
            }
        };
        spawn_in(Queue::ColdRead, loading).detach();
    }

    /// Returns the bytes of each load, or `None` if one of its runs is damaged. They are copied, so
    /// that one span does not keep the memory of all.
    async fn read_together(
        &self,
        table: &Table,
        loads: &[Rc<BlockLoad>],
        mut runs: Vec<(usize, LocatedRun)>,
    ) -> Result<Vec<Option<Vec<u8>>>, StorageError> {
        let _reading = self.device.during(DiskActivity::Read);
        let empty = |load: &Rc<BlockLoad>| Some(Vec::with_capacity(memory(&load.blocks)));
        let mut filled: Vec<Option<Vec<u8>>> = loads.iter().map(empty).collect();
        // The runs of one partition keep their order.
        runs.sort_unstable_by_key(|(_, located)| located.run.in_file.start);
        let step_of = |located: &LocatedRun| located.run.in_file.start / STEP_BYTES;
        for step in runs.chunk_by(|(_, one), (_, next)| step_of(one) == step_of(next)) {
            let located: Vec<LocatedRun> = step.iter().map(|(_, run)| run.clone()).collect();
            let read = table.read_runs(&located, self.depth().window_bytes).await?;
            for ((load, _), batches) in step.iter().zip(read) {
                let span = filled.get_mut(*load).expect("runs name their loads");
                *span = span.take().zip(batches).map(|(mut bytes, batches)| {
                    for batch in &batches {
                        bytes.extend_from_slice(batch);
                    }
                    bytes
                });
            }
        }
        let bytes: usize = filled.iter().flatten().map(Vec::len).sum();
        self.spans.borrow_mut().counts.read_bytes += bytes as u64;
        Ok(filled)
    }
}
