//! The life of a replica, from its assignment to its deletion.
//!
//! ```text
//!                       assign
//!   Leader ◄─────────────────────────────► Follower ◄──────────────────────┐
//!    │  ▲                                   │  ▲  │                        │
//!    │  │ end_truncation                    │  │  │ records must go, but   │ abandon_recopy,
//!    │  │           ┌── begin_truncation ───┘  │  │ there is no proof that │ assign
//!    │  │           ▼                          │  ▼ they are elsewhere     │
//!    │  └──── Truncating ── end_truncation ────┘ Recopying ────────────────┘
//!    │          ▲   ▲                             │
//!    └──────────┘   └─────── finish_recopy ───────┘
//!  begin_truncation
//!
//!   any of these ── leave ──► Former ── rejoin ──► Leader or Follower, with an outdated log
//!                               └────── deleted, with proof (`custody`)
//! ```
//!
//! `Follower` and `Recopying` go through the same [`FetchStep`]s on each connection. `assign` also
//! ends a recopy, because a recopy belongs to one leader epoch.
//!
//! Leader epochs show whether two logs have the same history. They do not show three defects, which
//! this type tracks. A replica with a defect copies records again before it joins the ISR:
//!
//! * A repair has left a **hole**.
//! * The log is **outdated**: it may be of an earlier assignment.
//! * The log ends before tombstones or markers that its leader has removed. For example:
//!   1. Offset 5 has `k=1`, and offset 90 has the tombstone of `k`.
//!   2. A new replica copies offsets 0 to 50 from leader A, which has not compacted them yet.
//!   3. B becomes the leader. It has removed both records.
//!   4. If the new replica went on at offset 50, it would keep `k=1` forever.
//!
//! A complete replica is in the ISR or eligible. It keeps a hole or an outdated log, because it is
//! the only one, or has won an unclean election.

use std::ops::Range;

use streambus_planted as planted;
use streambus_proto::ids::Offset;

use super::custody::Proof;

/// The hole of a log that may have lost only its end. The log still vouches for its records.
pub const HOLE_AT_THE_END: Offset = Offset(i64::MAX);

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaState {
    /// It leads, or is the only replica.
    Leader,
    /// It appends the leader's batches to its log.
    Follower(FetchStep),
    /// It appends them to a second log. That log then replaces what the truncation removes.
    Recopying(FetchStep, Truncation),
    /// Its log is being truncated. It serves nobody.
    Truncating(Truncation),
    /// It has left its lane, and its log is still there.
    Former {
        /// Whether it left during a truncation. What is in memory is then wrong until a restart.
        was_truncating: bool,
    },
}

/// How far a follower is on its present connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchStep {
    /// It must ask whether its log continues the leader's.
    MustCompare,
    /// It has asked.
    Comparing,
    /// It appends what the leader sends.
    Fetching,
    /// Something has failed. It ignores the leader until a pause is over.
    BackingOff,
}

/// The role that the metadata give a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AssignedRole {
    /// Also the only replica.
    Leader,
    /// Also the copy of a move to another lane.
    Follower,
}

/// What to remove from a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Truncation {
    /// The records from this offset on.
    To(Offset),
    /// All records and producers. The log begins anew at this offset.
    Fully(Offset),
}

/// A replica's log at the time of an event.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaLog {
    /// The local log start.
    pub start: Offset,
    /// The end of what the replica knows to be committed.
    pub high_watermark: Offset,
    /// The log end.
    pub end: Offset,
    /// Whether the topic's `cleanup.policy` has `compact`.
    pub is_compacted: bool,
    /// Whether the replica is in the ISR or eligible.
    pub is_complete: bool,
    /// Whether the store has records of the partition before the local log start.
    pub has_freed: bool,
}

/// What the metadata say about the other replicas.
#[derive(Debug, Clone, Copy)]
pub struct OtherCopies {
    /// Decides whether this replica may drop records before it has copied them again.
    pub proof: Proof,
    /// No replica has removed a tombstone or marker from this offset on. `None` if unknown.
    pub tombstones_kept_from: Option<Offset>,
}

/// Where the batches of one request of the leader begin.
#[derive(Debug, Clone, Copy)]
pub struct SentBatches {
    /// The offset at which the leader has read them.
    pub from: Offset,
    /// `from`, or the base offset of the first batch if that is lower.
    pub base: Offset,
    /// The leader's log start.
    pub leader_start: Offset,
}

/// The leader lacks records of the follower.
#[derive(Debug, Clone, Copy)]
pub struct Divergence {
    /// What makes the logs agree.
    pub truncation: Truncation,
    /// The leader has the follower's records before this offset, unless it has deleted them.
    pub lacks_from: Offset,
    /// The follower gives up no record before this offset, because they are committed.
    pub kept_until: Offset,
    /// Records before this offset may have replaced older ones of their keys.
    pub compacted_until: Offset,
}

/// What a follower does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchAction {
    /// Append the batches.
    Append,
    /// The same for the first ones after a comparison. The leader needs a report too.
    AppendFirst,
    /// Truncate the log, and compare it again.
    Truncate(Truncation, TruncationCause),
    /// The state is now [`ReplicaState::Recopying`]. Compare the second log.
    Recopy(Truncation, TruncationCause),
    /// Keep committed records that the leader lacks, and back off.
    KeepCommitted,
    /// Compare again after a pause.
    BackOff,
    /// These batches were on their way when the follower asked again.
    Ignore,
}

/// Why a follower removes records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TruncationCause {
    /// The leader has other records at these offsets, or none.
    Diverged,
    /// The same, and these records may have replaced others that the leader still has.
    DivergedAfterCompaction,
    /// Retention or a deletion has removed all of them from the leader.
    DeletedByLeader,
    /// A repair has replaced several batches of one log with one.
    EndsWithinBatch,
    /// See the module.
    Hole,
    /// See the module.
    Outdated,
    /// See the module.
    MissedTombstones,
}

/// Who has filled a log that has not been in the ISR since it was empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopySource {
    /// The log has been in the ISR, was found at a start, or has lost records.
    None,
    /// The present leader alone. It removes no tombstone while a replica is out of sync.
    PresentLeader,
    EarlierLeader,
}

/// See the module.
#[derive(Debug, Clone)]
pub struct ReplicaLife {
    state: ReplicaState,
    /// Whether the log is known to have lost nothing while its node was down. With other replicas,
    /// it does not lead before: see [`super::log_check`].
    is_proven: bool,
    /// The offset from which a repair may have dropped records.
    hole: Option<Offset>,
    is_outdated: bool,
    source: CopySource,
}

impl ReplicaLife {
    /// A replica that is new to its core. Call [`ReplicaLife::assign`] next.
    pub fn new(is_proven: bool) -> ReplicaLife {
        ReplicaLife {
            state: ReplicaState::Leader,
            is_proven,
            hole: None,
            is_outdated: false,
            source: CopySource::None,
        }
    }

    /// The present state.
    #[inline]
    pub fn state(&self) -> ReplicaState {
        self.state
    }

    /// `None` unless the replica follows a leader.
    #[inline]
    pub fn step(&self) -> Option<FetchStep> {
        match self.state {
            ReplicaState::Follower(step) | ReplicaState::Recopying(step, _) => Some(step),
            ReplicaState::Leader | ReplicaState::Truncating(_) | ReplicaState::Former { .. } => {
                None
            }
        }
    }

    /// Whether a truncation has begun and not ended.
    #[inline]
    pub fn is_truncating(&self) -> bool {
        matches!(
            self.state,
            ReplicaState::Truncating(_)
                | ReplicaState::Former {
                    was_truncating: true
                }
        )
    }

    /// Whether the log is known to have lost nothing while its node was down.
    #[inline]
    pub fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// The log has lost nothing. That holds for as long as the replica stays in its lane.
    pub fn prove(&mut self) {
        self.is_proven = true;
    }

    /// A leader epoch begins. A truncation goes on, and gets the role at its end.
    pub fn assign(&mut self, role: AssignedRole) {
        self.state = match (self.state, role) {
            (ReplicaState::Former { .. }, _) => panic!("a former replica gets the role {role:?}"),
            (ReplicaState::Truncating(_), _) => self.state,
            (_, AssignedRole::Leader) => ReplicaState::Leader,
            (_, AssignedRole::Follower) => ReplicaState::Follower(FetchStep::MustCompare),
        };
    }

    /// Another node leads, or may have led meanwhile.
    pub fn note_other_leader(&mut self) {
        if self.source == CopySource::PresentLeader {
            self.source = CopySource::EarlierLeader;
        }
    }

    /// The replica is in the ISR.
    pub fn note_in_sync(&mut self) {
        self.source = CopySource::None;
    }

    /// A repair may have dropped records from this offset on.
    pub fn note_hole(&mut self, start: Offset) {
        self.hole = Some(start);
        self.source = CopySource::None;
    }

    /// The log may be of an earlier assignment. It may also have missed a failback.
    pub fn note_outdated(&mut self) {
        self.is_outdated = true;
    }

    /// The replica leaves its lane.
    pub fn leave(&mut self) {
        let is_former = matches!(self.state, ReplicaState::Former { .. });
        assert!(!is_former, "a replica leaves twice");
        let was_truncating = self.is_truncating();
        self.state = ReplicaState::Former { was_truncating };
    }

    /// A former replica is assigned to its lane again. Call [`ReplicaLife::assign`] next.
    pub fn rejoin(&mut self, is_proven: bool) {
        let was_truncating = false;
        assert_eq!(self.state, ReplicaState::Former { was_truncating });
        *self = ReplicaLife {
            hole: self.hole,
            is_outdated: true,
            ..ReplicaLife::new(is_proven)
        };
    }

    /// Moves a follower to another step. Does nothing in other states.
    pub fn go_to(&mut self, next: FetchStep) {
        if let ReplicaState::Follower(step) | ReplicaState::Recopying(step, _) = &mut self.state {
            assert!(next != FetchStep::Fetching, "only batches begin a fetch");
            *step = next;
        }
    }

    /// Whether the log has a defect that a copy of it would inherit.
    pub fn has_defect(&mut self, log: &ReplicaLog) -> bool {
        self.forget_settled_defects(log);
        self.is_outdated || self.hole.is_some()
    }

    /// Whether the log has a hole, also one at its end.
    pub fn has_hole(&mut self, log: &ReplicaLog) -> bool {
        self.forget_settled_defects(log);
        self.hole.is_some()
    }

    /// Whether the log must begin anew before it may join the ISR.
    pub fn is_outdated(&mut self, log: &ReplicaLog) -> bool {
        self.forget_settled_defects(log);
        self.is_outdated
    }

    /// Whether the log lacks no record before its end.
    pub fn is_whole(&mut self, log: &ReplicaLog) -> bool {
        self.forget_settled_defects(log);
        !self.is_outdated && self.intact_end(log.end) == log.end
    }

    /// The end of the records before the first hole.
    pub fn intact_end(&self, log_end: Offset) -> Offset {
        self.hole.map_or(log_end, |hole| hole.min(log_end))
    }

    /// Forgets the defects that are gone, and those that stay for good.
    pub fn forget_settled_defects(&mut self, log: &ReplicaLog) {
        log.assert_order();
        if log.is_complete {
            self.hole = None;
            self.is_outdated = false;
        }
        self.forget_removed_hole(log.start..log.end);
        // Only a compacted log needs records after its end to make sense of its own.
        self.hole
            .take_if(|hole| *hole == HOLE_AT_THE_END && !log.is_compacted);
    }

    fn forget_removed_hole(&mut self, offsets: Range<Offset>) {
        self.hole = match self.hole {
            Some(_) if offsets.is_empty() => None,
            Some(hole) if hole >= offsets.end => Some(HOLE_AT_THE_END),
            hole => hole,
        };
    }

    /// The leader has sent batches to a follower that fetches.
    #[inline]
    pub fn on_next_batches(&self, log_end: Offset, sent: SentBatches) -> FetchAction {
        assert_eq!(self.state, ReplicaState::Follower(FetchStep::Fetching));
        if sent.base == log_end {
            FetchAction::Append
        } else {
            FetchAction::BackOff
        }
    }

    /// The leader answers a comparison with batches, so it has the same history.
    ///
    /// `has_every_record` says whether the batches have each record from `sent.from` up to the
    /// leader's high watermark.
    pub fn on_first_batches(
        &mut self,
        log: &ReplicaLog,
        others: OtherCopies,
        sent: SentBatches,
        has_every_record: impl FnOnce() -> bool,
    ) -> FetchAction {
        assert_eq!(self.state, ReplicaState::Follower(FetchStep::Comparing));
        assert!(sent.base <= sent.from, "{sent:?}");
        self.forget_settled_defects(log);
        let anew = Truncation::Fully(sent.leader_start);
        if self.is_outdated {
            return self.copy_again(log, others, anew, TruncationCause::Outdated);
        }
        if sent.base != log.end {
            return if sent.base.max(log.end) <= sent.leader_start {
                let cause = TruncationCause::DeletedByLeader;
                FetchAction::Truncate(Truncation::Fully(sent.base), cause)
            } else if sent.from == log.end {
                FetchAction::Truncate(Truncation::To(sent.base), TruncationCause::EndsWithinBatch)
            } else {
                FetchAction::Ignore
            };
        }
        let mut intact_end = self.intact_end(log.end);
        if planted::on("keep-the-holes") {
            intact_end = log.end;
        }
        if intact_end < log.end {
            // The leader may have removed the tombstones of the records before the hole.
            let truncation = if log.is_compacted {
                anew
            } else {
                Truncation::To(intact_end)
            };
            return self.copy_again(log, others, truncation, TruncationCause::Hole);
        }
        if self.may_miss_tombstones(log, others) && !(sent.from == log.end && has_every_record()) {
            return self.copy_again(log, others, anew, TruncationCause::MissedTombstones);
        }
        if log.start == log.end && !log.is_complete {
            self.source = CopySource::PresentLeader;
        }
        self.state = ReplicaState::Follower(FetchStep::Fetching);
        FetchAction::AppendFirst
    }

    /// Whether the leader may have removed a tombstone or marker that a record of this log needs.
    fn may_miss_tombstones(&self, log: &ReplicaLog, others: OtherCopies) -> bool {
        if planted::on("trust-each-leader-with-tombstones") {
            return log.is_compacted && self.hole.is_some();
        }
        if planted::on("continue-an-earlier-log") {
            return log.is_compacted && self.hole.is_some();
        }
        let is_in_sync = log.is_complete && self.is_proven;
        if log.start == log.end || is_in_sync || self.source == CopySource::PresentLeader {
            return false;
        }
        match others.tombstones_kept_from {
            Some(kept_from) => log.end < kept_from,
            // Tombstones go only while all replicas are in sync. So a log that was in the ISR has
            // them, unless its disk has lost its end.
            None => {
                log.is_compacted
                    && (self.source == CopySource::EarlierLeader || self.hole.is_some())
            }
        }
    }

    /// The leader answers a comparison with the records that it lacks.
    pub fn on_divergence(
        &mut self,
        log: &ReplicaLog,
        others: OtherCopies,
        divergence: Divergence,
    ) -> FetchAction {
        assert!(matches!(self.state, ReplicaState::Follower(_)), "{self:?}");
        log.assert_order();
        let Divergence {
            truncation,
            lacks_from,
            kept_until,
            compacted_until,
        } = divergence;
        assert!(
            kept_until <= log.high_watermark,
            "{divergence:?} of {log:?}"
        );
        if !Proof::Leader(lacks_from).lets_go(Offset(0)..kept_until) {
            return FetchAction::KeepCommitted;
        }
        match truncation {
            Truncation::Fully(_) => {
                FetchAction::Truncate(truncation, TruncationCause::DeletedByLeader)
            }
            Truncation::To(_) if log.is_compacted && lacks_from < compacted_until => {
                let cause = TruncationCause::DivergedAfterCompaction;
                self.copy_again(log, others, Truncation::Fully(Offset(0)), cause)
            }
            // A leader that has copied a compacted log may know none of the follower's epochs. It
            // then vouches for no record, although they may be committed.
            Truncation::To(_) if log.is_compacted && lacks_from <= log.start => {
                let anew = Truncation::Fully(Offset(0));
                self.copy_again(log, others, anew, TruncationCause::Diverged)
            }
            Truncation::To(offset) => {
                assert!(offset < log.end, "{divergence:?} of {log:?}");
                FetchAction::Truncate(truncation, TruncationCause::Diverged)
            }
        }
    }

    /// Decides how to replace records that may be committed.
    fn copy_again(
        &mut self,
        log: &ReplicaLog,
        others: OtherCopies,
        truncation: Truncation,
        cause: TruncationCause,
    ) -> FetchAction {
        let removed = match truncation {
            Truncation::To(offset) => offset.max(log.start)..log.end,
            Truncation::Fully(_) => log.start..log.end,
        };
        if planted::on("empty-a-log-before-its-copy") {
            return FetchAction::Truncate(truncation, cause);
        }
        if others.proof.lets_go(removed.clone()) {
            return FetchAction::Truncate(truncation, cause);
        }
        // The store continues such a log, and the leader may have freed the earlier records too.
        let truncation = if log.has_freed {
            Truncation::To(removed.start)
        } else {
            truncation
        };
        self.state = ReplicaState::Recopying(FetchStep::MustCompare, truncation);
        FetchAction::Recopy(truncation, cause)
    }

    /// The leader has sent batches to a replica that recopies. `copy_end` is the end of the second
    /// log, if that has a batch.
    pub fn on_recopied_batches(
        &mut self,
        copy_end: Option<Offset>,
        sent: SentBatches,
    ) -> FetchAction {
        let ReplicaState::Recopying(step, planned) = self.state else {
            panic!("{self:?} does not recopy");
        };
        let truncation = match (copy_end, planned) {
            (Some(end), _) => (sent.base == end).then_some(planned),
            (None, Truncation::To(offset)) if sent.from <= offset => {
                Some(Truncation::To(sent.base))
            }
            // The leader has no record before these, so the replica needs none.
            (None, _) => (sent.from <= sent.leader_start).then_some(Truncation::Fully(sent.base)),
        };
        match (step, truncation) {
            (FetchStep::Comparing | FetchStep::Fetching, Some(truncation)) => {
                self.state = ReplicaState::Recopying(FetchStep::Fetching, truncation);
                FetchAction::Append
            }
            (FetchStep::Fetching, None) => FetchAction::BackOff,
            _ => FetchAction::Ignore,
        }
    }

    /// The leader has deleted the records that a recopy would fetch next. The second log begins
    /// again at the leader's log start.
    pub fn restart_recopy(&mut self, leader_start: Offset) {
        let is_recopying = matches!(self.state, ReplicaState::Recopying(..));
        assert!(is_recopying, "{self:?}");
        let truncation = Truncation::Fully(leader_start);
        self.state = ReplicaState::Recopying(FetchStep::MustCompare, truncation);
    }

    /// Gives up the second log, if there is one. The first is as it was.
    pub fn abandon_recopy(&mut self) {
        if let ReplicaState::Recopying(..) = self.state {
            self.state = ReplicaState::Follower(FetchStep::MustCompare);
        }
    }

    /// The second log has each committed record. Returns what it replaces.
    pub fn finish_recopy(&mut self, log_start: Offset) -> Truncation {
        let ReplicaState::Recopying(FetchStep::Fetching, truncation) = self.state else {
            panic!("{self:?} has no whole second log");
        };
        self.begin_truncation(truncation);
        if truncation.offset() <= log_start {
            self.is_outdated = false;
        }
        self.source = CopySource::PresentLeader;
        truncation
    }

    /// Takes the replica out of service.
    pub fn begin_truncation(&mut self, truncation: Truncation) {
        self.repeat_truncation(truncation);
        if let Truncation::Fully(_) = truncation {
            self.is_outdated = false;
        }
    }

    /// The same for the end of a recopy that a restart has interrupted. The second log may be
    /// outdated by now, so the replica stays outdated if it is.
    pub fn repeat_truncation(&mut self, truncation: Truncation) {
        let serves = self.state == ReplicaState::Leader || self.step().is_some();
        assert!(serves, "{self:?} is cut twice, or after it has left");
        self.state = ReplicaState::Truncating(truncation);
    }

    /// The truncation is durable, and the log has these offsets.
    pub fn note_truncated(&mut self, offsets: Range<Offset>) {
        let is_done = match self.state {
            ReplicaState::Truncating(Truncation::To(offset)) => offsets.end <= offset,
            ReplicaState::Truncating(Truncation::Fully(_)) => false,
            _ => panic!("{self:?} was in use while it was cut"),
        };
        // The log start may have passed the offset meanwhile.
        assert!(is_done || offsets.is_empty(), "{self:?} has {offsets:?}");
        self.forget_removed_hole(offsets);
    }

    /// Puts the replica back into service.
    pub fn end_truncation(&mut self, role: AssignedRole) {
        let is_truncating = matches!(self.state, ReplicaState::Truncating(_));
        assert!(is_truncating, "{self:?} was in use while it was cut");
        self.state = ReplicaState::Leader;
        self.assign(role);
    }
}

impl ReplicaLog {
    fn assert_order(&self) {
        assert!(
            self.start <= self.high_watermark && self.high_watermark <= self.end,
            "{self:?}"
        );
    }
}

impl Truncation {
    /// Where the log ends afterwards, unless a batch spans that offset.
    pub fn offset(self) -> Offset {
        let (Truncation::To(offset) | Truncation::Fully(offset)) = self;
        offset
    }
}

impl TruncationCause {
    /// The cause in words, for the log.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Diverged => "the leader does not have these records",
            Self::DivergedAfterCompaction => {
                "the leader does not have records that may have replaced others"
            }
            Self::DeletedByLeader => "the leader has deleted all records of the replica",
            Self::EndsWithinBatch => "the replica ends within a batch of the leader",
            Self::Hole => "a repair has left a hole",
            Self::Outdated => "the log may be of an earlier assignment",
            Self::MissedTombstones => {
                "the leader may have removed tombstones or markers that the replica lacks"
            }
        }
    }
}

#[cfg(test)]
mod tests;
