//! The keeper: the task for the background work of a lane. It does one step at a time.
//!
//! Flushes come first, because appends may wait for them. Then it frees unneeded memory and deletes
//! unneeded tables. Then it does one step of a merge or a cleaning: 256 KiB, or one larger batch,
//! or the end of a table. So a flush waits for one step at most. Only on a full disk, a flush may
//! wait for a whole rewrite that frees space.

use std::rc::Rc;
use std::time::Duration;

use streambus_shards::disk::{DiskActivity, DiskWork};
use streambus_shards::{Instant, now, sleep, yield_if_needed};

use super::Lane;
use super::clean::CleanRun;
use super::flush::flushable;
use super::gather::GatherJob;
use super::indexes::{IndexMerge, IndexSplit};
use super::merge::MergeJob;
use crate::error::StorageError;

/// While work waits for its turn at the disk, the keeper looks for a flush this often.
const FLUSH_LOOK: Duration = Duration::from_millis(2);

/// Work that is done in steps. There is only one at a time.
pub(super) enum Work {
    Merge(Box<MergeJob>),
    Clean(Box<CleanRun>),
    Gather(Box<GatherJob>),
    Index(Box<IndexMerge>),
    Split(Box<IndexSplit>),
}

impl Work {
    fn name(&self) -> &'static str {
        match self {
            Work::Merge(_) | Work::Gather(_) | Work::Index(_) | Work::Split(_) => "merge",
            Work::Clean(_) => "clean",
        }
    }

    /// Whether its purpose is to free disk space.
    fn gives_back(&self) -> bool {
        match self {
            Work::Merge(merging) => merging.gives_back(),
            Work::Split(_) => true,
            Work::Clean(_) | Work::Gather(_) | Work::Index(_) => false,
        }
    }
}

/// The state of the keeper.
#[derive(Default)]
struct Keeper {
    work: Option<Work>,
    /// When that work began, and the bytes that such work had written until then.
    began: Option<(Instant, u64)>,
    /// Whether a flush waits for the space that the current rewrite will free.
    flush_waits: bool,
    /// Whether the last work was a cleaning, so that a merge is next.
    cleaned_last: bool,
    /// Whether it was a rewrite for a sweep.
    swept_last: bool,
    /// When the work may take its next step.
    turn: Option<Instant>,
}

/// Runs the keeper until the lane is closed or stops.
pub(super) async fn keep(lane: Rc<Lane>) {
    let mut keeper = Keeper::default();
    // What the start has read is no work of the keeper.
    lane.table_files.scanned_bytes.set(0);
    loop {
        if lane.is_ending() {
            lane.abandon(keeper.work.take()).await;
            return;
        }
        let step = match lane.keep_step(&mut keeper).await {
            Ok(true) => {
                yield_if_needed().await;
                Ok(())
            }
            Ok(false) => {
                lane.keeper_wake.notified().await;
                Ok(())
            }
            Err(error) if error.is_no_space() => lane.make_space(&mut keeper, &error).await,
            Err(error) => Err(error),
        };
        if let Err(error) = step {
            return lane.fail(&error);
        }
    }
}

impl Lane {
    /// Does the next step. Returns whether there was one.
    async fn keep_step(&self, keeper: &mut Keeper) -> Result<bool, StorageError> {
        let memtable = flushable(&self.state.borrow());
        if let Some(memtable) = memtable.filter(|_| !keeper.flush_waits) {
            let began = now();
            let before = self.state.borrow().stats.flushed_bytes;
            match self.flush_memtable(&memtable).await {
                Err(error) if error.is_no_space() => self.make_room(keeper, &error).await?,
                Err(error) => return Err(error),
                Ok(()) => {
                    let written = self.state.borrow().stats.flushed_bytes - before;
                    self.worked("flush", began, written);
                }
            }
            return Ok(true);
        }
        self.drop_unneeded().await;
        if self.collect_dead().await? {
            keeper.flush_waits = false;
            return Ok(true);
        }
        self.remove_spare_files().await?;
        self.tend_indexes().await;
        self.take_formats().await?;
        if self.renew_catalog().await? || self.mend().await? {
            return Ok(true);
        }
        if let Some(turn) = keeper.turn.filter(|turn| *turn > now()) {
            sleep(turn.since(now()).min(FLUSH_LOOK)).await;
            return Ok(true);
        }
        if keeper.work.is_none() {
            if std::mem::take(&mut keeper.flush_waits) {
                return Ok(true);
            }
            // A sweep may take hours, so its rewrites take turns with the other work.
            let is_sweeping = self.state.borrow().sweeps.is_under_way();
            if std::mem::take(&mut keeper.swept_last) || !is_sweeping {
                keeper.work = self.begin_work(keeper.cleaned_last).await;
            }
            if is_sweeping && keeper.work.is_none() {
                let Some(rewrite) = Box::pin(self.sweep_step()).await else {
                    return Ok(true);
                };
                keeper.work = Some(rewrite);
                keeper.swept_last = true;
            }
            keeper.began = Some((now(), self.rewritten_bytes()));
            match &keeper.work {
                Some(Work::Clean(_)) => keeper.cleaned_last = true,
                Some(merge) if !merge.gives_back() => keeper.cleaned_last = false,
                _ => {}
            }
        }
        let name = keeper.work.as_ref().map(Work::name);
        let has_stepped = self.work_step(&mut keeper.work).await?;
        keeper.turn = self.pay_for_step(keeper.flush_waits);
        let ended = keeper.began.take_if(|_| keeper.work.is_none());
        if let Some((name, (began, before))) = name.zip(ended) {
            self.worked(name, began, self.rewritten_bytes() - before);
        }
        Ok(has_stepped)
    }

    /// Charges what the last step has read, and as much for its writes. Returns the next turn.
    fn pay_for_step(&self, flush_waits: bool) -> Option<Instant> {
        let bytes = self.table_files.scanned_bytes.take();
        let state = self.state.borrow();
        let is_urgent =
            flush_waits || state.rewrites_are_behind() || state.tables.merges_are_behind();
        let work = if is_urgent {
            DiskWork::Urgent
        } else {
            DiskWork::Merge
        };
        (bytes > 0).then(|| now() + state.config.device.charge(work, 2 * bytes, now()))
    }

    fn rewritten_bytes(&self) -> u64 {
        let stats = &self.state.borrow().stats;
        stats.merged_bytes + stats.rewritten_bytes + stats.cleaned_bytes
    }

    fn worked(&self, name: &'static str, began: Instant, written_bytes: u64) {
        if let Some(observer) = self.observer() {
            observer.worked(name, began.elapsed(), written_bytes);
        }
    }

    /// Chooses the next work. Rewrites that free space come first. Cleanings and merges take turns,
    /// because there may always be another partition to clean.
    async fn begin_work(&self, cleaned_last: bool) -> Option<Work> {
        let rewrite = self.begin_rewrite().await;
        let indexing = || Some(Work::Index(Box::new(self.begin_index_merge()?)));
        let merge = || Some(Work::Merge(Box::new(self.begin_merge()?)));
        let gathering = || Some(Work::Gather(Box::new(self.begin_gathering()?)));
        let sorting = || self.begin_sorting();
        let merging = || {
            let due = indexing().or_else(merge);
            due.or_else(sorting).or_else(gathering)
        };
        let cleaning = || Some(Work::Clean(Box::new(self.begin_cleaning()?)));
        if cleaned_last {
            rewrite.or_else(merging).or_else(cleaning)
        } else {
            rewrite.or_else(cleaning).or_else(merging)
        }
    }

    async fn work_step(&self, work: &mut Option<Work>) -> Result<bool, StorageError> {
        let _merging = work.as_ref().map(|_| self.during(DiskActivity::Merge));
        let stepped = match work {
            None => return Ok(false),
            Some(Work::Merge(merging)) => self.merge_step(merging).await,
            Some(Work::Clean(cleaning)) => self.clean_step(cleaning).await,
            Some(Work::Gather(gathering)) => self.gather_step(gathering).await,
            Some(Work::Index(indexing)) => Box::pin(self.index_step(indexing)).await,
            Some(Work::Split(split)) => Ok(Box::pin(self.split_step(split)).await),
        };
        let error = match stepped {
            Ok(true) => return Ok(true),
            Ok(false) => {
                *work = None;
                return Ok(true);
            }
            Err(error) => error,
        };
        let unreadable = match work {
            None | Some(Work::Split(_)) => None,
            Some(Work::Index(indexing)) => indexing.unreadable(&error),
            Some(Work::Merge(merging)) => merging.unreadable(&error),
            Some(Work::Clean(cleaning)) => cleaning.unreadable(&error),
            Some(Work::Gather(gathering)) => gathering.unreadable(&error),
        };
        let Some(id) = unreadable else {
            return Err(error);
        };
        if error.is_out_of_descriptors() {
            // All file descriptors are in use. The table is not damaged.
            tracing::warn!(dir = %self.dir.display(), %error, "can't open a table now; trying again later");
            self.abandon(work.take()).await;
            let retry = self.state.borrow().config.no_space_retry;
            sleep(retry).await;
            return Ok(true);
        }
        // The readable parts of the table stay available. No other table is affected.
        tracing::error!(dir = %self.dir.display(), %error, "a table can't be read completely, so it is not merged or cleaned");
        self.note_error(&error);
        self.set_unreadable(id, &error);
        self.abandon(work.take()).await;
        Ok(true)
    }

    async fn abandon(&self, work: Option<Work>) {
        match work {
            None | Some(Work::Split(_)) => {}
            Some(Work::Index(indexing)) => self.abandon_index_merge(*indexing).await,
            Some(Work::Merge(merging)) => self.abandon_merge(*merging).await,
            Some(Work::Clean(cleaning)) => self.abandon_cleaning(*cleaning).await,
            Some(Work::Gather(gathering)) => self.abandon_gathering(*gathering).await,
        }
    }

    /// Handles a full disk during background work: abandons the work, deletes unneeded tables, or
    /// waits.
    async fn make_space(
        &self,
        keeper: &mut Keeper,
        error: &StorageError,
    ) -> Result<(), StorageError> {
        keeper.flush_waits = false;
        let work = keeper.work.take();
        // An abandoned rewrite would begin again at once, so wait after one.
        let given_up = work.as_ref().is_some_and(|work| !work.gives_back());
        self.abandon(work).await;
        if !self.collected().await? && !given_up {
            self.wait_for_space(error).await;
        }
        Ok(())
    }

    /// Handles a full disk during a flush: abandons unfinished work, deletes unneeded tables,
    /// begins a rewrite that frees space, or waits. A running rewrite continues, because it frees
    /// space.
    async fn make_room(
        &self,
        keeper: &mut Keeper,
        error: &StorageError,
    ) -> Result<(), StorageError> {
        let given_up = keeper.work.take_if(|work| !work.gives_back());
        let was_work = given_up.is_some();
        self.abandon(given_up).await;
        if self.collected().await? || was_work {
            return Ok(());
        }
        if keeper.work.is_none() {
            keeper.work = self.begin_rewrite().await;
        }
        keeper.flush_waits = keeper.work.is_some();
        if !keeper.flush_waits {
            self.wait_for_space(error).await;
        }
        Ok(())
    }

    /// Deletes unneeded tables, if there is enough space for a new manifest. Returns whether any
    /// were deleted.
    async fn collected(&self) -> Result<bool, StorageError> {
        match self.collect_dead().await {
            Err(error) if error.is_no_space() => Ok(false),
            collected => collected,
        }
    }
}
