//! Decides which partitions a fetch reads: all but the quiet ones, whose watches have seen nothing.
//!
//! A response with records leaves those out. Sessions allow that (KIP-227). librdkafka has no
//! sessions, but it accepts such a response too. A response without records says that there is
//! nothing to read, so it comes from a read of all partitions.

use std::cell::RefCell;
use std::future::pending;
use std::iter::{from_fn, once};

use streambus_broker_shard::asks::{AwaitItem, ReadFrom, ReadOutcome};
use streambus_metadata::MetadataIndex;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_rules::partition::Isolation;
use streambus_shards::Instant;
use streambus_storage::PartitionKey;

use super::{FetchOptions, PARKED_PARTITIONS_EACH};
use crate::call::Call;
use crate::conn::Conn;
use crate::fetch_reads::FetchReads;
use crate::fetch_sessions::{FetchSessions, Plan};
use crate::quiet_partitions::QuietPartitions;
use crate::read_position::ReadPosition;
use crate::request_memory::Steps;

/// The most partitions of a request without a session that are filtered. That is one step.
const NAMED_MAX: usize = 16_384;

/// The partitions that a fetch reads, and the quiet ones that it skips.
pub(super) struct FetchScope {
    /// Its partitions are those to read.
    pub(super) plan: Plan,
    /// All partitions of a request without a session, while `plan` lacks some.
    named: Vec<ReadPosition>,
    /// `None` if `plan` has all partitions.
    quiet: Option<QuietPartitions>,
    /// The metadata before the last read.
    index: MetadataIndex,
    may_skip: bool,
}

impl FetchScope {
    pub(super) fn new(
        plan: Plan,
        conn: &Conn,
        sessions: &RefCell<FetchSessions>,
        index: MetadataIndex,
        now: Instant,
    ) -> FetchScope {
        let has_session = plan.session_id != 0;
        let may_skip = has_session || (conn.is_librdkafka() && plan.wanted.len() <= NAMED_MAX);
        let quiet = if has_session {
            sessions.borrow_mut().swap_quiet(&plan, None)
        } else {
            conn.quiet.take()
        };
        let mut scope = FetchScope {
            plan,
            named: Vec::new(),
            quiet: quiet.filter(|quiet| may_skip && quiet.is_trusted(now)),
            index,
            may_skip,
        };
        if scope.quiet.is_none() {
            scope.widen(sessions);
        } else if has_session {
            scope.skip_watched(sessions);
        } else {
            scope.named = std::mem::take(&mut scope.plan.wanted);
            scope.select_named();
        }
        scope
    }

    /// Whether some partitions may be left out.
    pub(super) fn is_narrow(&self) -> bool {
        self.quiet.is_some()
    }

    /// Makes the next read cover all partitions, also the quiet ones.
    pub(super) fn widen(&mut self, sessions: &RefCell<FetchSessions>) {
        self.quiet = None;
        if self.plan.session_id != 0 {
            sessions.borrow_mut().wake_all(&mut self.plan);
        } else if !self.named.is_empty() {
            self.plan.wanted = std::mem::take(&mut self.named);
        }
    }

    /// Adds the partitions that may have changed. Call this before each read.
    pub(super) fn refresh(&mut self, sessions: &RefCell<FetchSessions>, index: MetadataIndex) {
        self.index = index;
        let Some(quiet) = &self.quiet else {
            return;
        };
        if !quiet.holds_for(index) {
            return self.widen(sessions);
        }
        let Some(first) = quiet.take_woken() else {
            return;
        };
        let woken = once(first).chain(from_fn(|| quiet.take_woken()));
        if self.plan.session_id == 0 {
            woken.for_each(drop);
            self.select_named();
        } else {
            sessions.borrow_mut().wake(&mut self.plan, woken);
        }
    }

    /// Leaves out the partitions of a session that the request has moved to where they are watched.
    fn skip_watched(&mut self, sessions: &RefCell<FetchSessions>) {
        let mut wanted = std::mem::take(&mut self.plan.wanted);
        let is_watched = |one: &mut ReadPosition| self.is_watched_at(one) == Some(true);
        for one in wanted.extract_if(.., is_watched) {
            sessions.borrow_mut().skip(&self.plan, &one);
        }
        self.plan.wanted = wanted;
    }

    fn select_named(&mut self) {
        if let Some(quiet) = &self.quiet {
            quiet.select_others(&self.named, &mut self.plan.wanted);
        }
    }

    /// Whether a partition's watch is for this position. `None` if it has none.
    fn is_watched_at(&self, one: &ReadPosition) -> Option<bool> {
        Some(self.quiet.as_ref()?.position(one)? == one.at())
    }

    /// Waits until a quiet partition may have changed.
    pub(super) async fn woken(&self) {
        match &self.quiet {
            Some(quiet) => quiet.woken().await,
            None => pending().await,
        }
    }

    /// Lets the next fetch skip the partitions that this one has read to their end.
    ///
    /// Example: a fetch at offset 7 returns the last records, 7 to 9. The partition is then watched
    /// at 10, and skipped if the next request names 10. At any other offset it is read.
    pub(super) async fn finish(
        &mut self,
        call: &Call,
        options: &FetchOptions,
        FetchReads { keys, outcomes, .. }: &FetchReads,
    ) {
        let fetches = call.fetches();
        // A client that never waits would end the watches with each empty response.
        let waits = !options.max_wait.is_zero() && options.bytes_min > 0;
        if !self.may_skip || !waits || (!self.is_narrow() && outcomes.len() < 2) {
            return;
        }
        let most = call.config().limits.parked_fetches_max * PARKED_PARTITIONS_EACH;
        let mut steps = Steps::default();
        for ((one, key), outcome) in self.plan.wanted.iter().zip(keys).zip(outcomes) {
            steps.next().await;
            let Some(at_end) = position_at_end(one, outcome) else {
                continue;
            };
            match (key, self.is_watched_at(&at_end)) {
                (_, Some(true)) => {}
                (Ok(key), None) if fetches.watched_partitions() < most => {
                    let wait = next_record(*key, options.replica(fetches, *key), outcome);
                    let no_quiet = || fetches.no_quiet_partitions(self.index);
                    fetches.watch(self.quiet.get_or_insert_with(no_quiet), &at_end, wait);
                }
                _ => continue,
            }
            if at_end.fetch_offset == one.fetch_offset {
                fetches.sessions().borrow_mut().skip(&self.plan, one);
            }
        }
        let quiet = self.quiet.take();
        if let Some(quiet) = &quiet {
            fetches.watch_elsewhere(quiet).await;
        }
        if self.plan.session_id == 0 {
            call.conn.quiet.replace(quiet);
        } else {
            fetches
                .sessions()
                .borrow_mut()
                .swap_quiet(&self.plan, quiet);
        }
    }
}

/// The reader's position after this read, if that is the end of the partition.
fn position_at_end(wanted: &ReadPosition, outcome: &ReadOutcome) -> Option<ReadPosition> {
    // Each hidden record would end the watch of a view, so a view with records keeps its own wait.
    let advances = !outcome.records.is_empty() && outcome.view.is_none();
    let fetch_offset = if advances {
        outcome.next_offset
    } else {
        wanted.fetch_offset
    };
    let is_at_end = outcome.error == ErrorCode::None
        && outcome.closer.is_none()
        && outcome.high_watermark == fetch_offset
        && outcome.last_stable_offset == fetch_offset;
    is_at_end.then(|| ReadPosition {
        fetch_offset,
        ..wanted.clone()
    })
}

/// The wait for any committed record after those that a read has seen.
fn next_record(key: PartitionKey, replica: ReadFrom, seen: &ReadOutcome) -> AwaitItem {
    AwaitItem {
        key,
        seen: Offset(seen.high_watermark),
        isolation: Isolation::ReadUncommitted,
        bytes_max: 1,
        replica,
        download: None,
        view: None,
    }
}
