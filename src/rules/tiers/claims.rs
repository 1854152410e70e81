//! Keeps a cluster that was started from copied disks out of the original's store.
//!
//! Both have the same cluster id, so each start of a node writes a **claim** into the store, and
//! then lists all claims. Of two starts, at least the later one sees the other. A claim of a start
//! that this cluster has not registered is **foreign**, and nothing is deleted beside one.
//!
//! A restart leaves a foreign claim too. The node removes it at once if it has a proof:
//!
//! * It holds the lock that the earlier start held, so that process has ended.
//! * It has seen that start registered while it held the store, so the start was of this cluster.
//!
//! Otherwise, nothing tells a cluster that is gone from one that is silent. So each node that sees
//! a foreign claim **answers** by raising the beat of its own. A cluster that waits and gets
//! answers becomes read-only until an operator ends that. Only a silent claim ends by time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use streambus_planted as planted;

/// How often a node lists the claims while none is foreign.
const IDLE_POLL: Duration = Duration::from_secs(5);
/// How often it answers foreign claims. One round counts as at most this much silence, so that a
/// store that is slow or away for both clusters ends no claim.
const ANSWER_EVERY: Duration = Duration::from_secs(2);
/// After a restart of all nodes, the others remove their earlier claims within moments.
const FIRST_POLL: Duration = Duration::from_millis(250);
/// Uploads wait for this much silence: four idle polls of the other cluster. They replace no file.
const UPLOAD_AFTER: Duration = Duration::from_secs(20);
/// The last write of a process can land after its end, so one raised beat proves nothing.
const ANSWERS_OF_A_LIVE_NODE: u32 = 2;
/// The claim of a start that is forgotten ends by time.
const MEMBERS_MAX: usize = 4_096;

/// One start of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StartId {
    /// The node.
    pub node: u16,
    /// The random number of the start.
    pub incarnation: u64,
}

/// What a node may do in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimState {
    /// Another cluster may hold the store.
    Waiting,
    /// The node uploads.
    Holding,
    /// The node's cluster leaves the store to another one.
    ReadOnly,
}

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    /// Whose it is.
    pub start: StartId,
    /// The identity of the lock on the node's data directory, or 0 if that is unknown.
    pub lock: u128,
    /// Each later claim of the start has a higher one.
    pub beat: u64,
    /// See the type.
    pub state: ClaimState,
}

/// The claims in the store, and what the metadata say of them.
#[derive(Debug, Clone, Default)]
pub struct ListedClaims {
    /// A start may have several.
    pub claims: Vec<Claim>,
    /// The latest start of each node of this cluster, and whether it is in service.
    pub registered: BTreeMap<StartId, bool>,
}

impl ListedClaims {
    fn newest(&self) -> BTreeMap<StartId, Claim> {
        let mut newest = BTreeMap::new();
        for claim in &self.claims {
            let known = newest.entry(claim.start).or_insert(*claim);
            if claim.beat > known.beat {
                *known = *claim;
            }
        }
        newest
    }

    /// Whether this start may write files.
    pub fn may_upload(&self, own: StartId) -> bool {
        let newest = self.newest();
        let claim = newest.get(&own);
        claim.is_some_and(|it| it.state == ClaimState::Holding)
    }

    /// Whether it may delete files, right after this listing.
    pub fn may_delete(&self, own: StartId) -> bool {
        let is_registered = |claim: &Claim| self.registered.contains_key(&claim.start);
        self.may_upload(own) && self.claims.iter().all(is_registered)
    }
}

/// What a node has seen of a foreign claim.
#[derive(Debug)]
struct ForeignClaim {
    claim: Claim,
    answers: u32,
    silence: Duration,
}

impl ForeignClaim {
    fn is_silent(&self) -> bool {
        self.silence >= UPLOAD_AFTER
    }

    fn is_alive(&self) -> bool {
        self.answers >= ANSWERS_OF_A_LIVE_NODE && !self.is_silent()
    }

    fn blocks_uploads(&self, own: ClaimState) -> bool {
        let outranks = match self.claim.state {
            ClaimState::Holding => true,
            ClaimState::Waiting => own != ClaimState::Holding,
            ClaimState::ReadOnly => false,
        };
        outranks && !self.is_silent()
    }
}

/// What a node does after a listing.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ClaimStep {
    /// The claims to remove.
    pub ended: Vec<Claim>,
    /// Whether to make the cluster read-only, because another one runs and may hold the store.
    pub gives_way: bool,
    /// The time until the next round.
    pub pause: Duration,
}

/// The claim of one start. Each round writes [`ClaimWatch::own`] if it has changed, lists the
/// claims, and calls [`ClaimWatch::observe`].
#[derive(Debug)]
pub struct ClaimWatch {
    own: Claim,
    /// The silence after which a foreign claim ends.
    takeover: Duration,
    /// The starts that are known to be of this cluster.
    members: BTreeSet<StartId>,
    foreign: BTreeMap<StartId, ForeignClaim>,
    observed_at: Duration,
}

impl ClaimWatch {
    /// For a start that has no claim yet.
    pub fn new(start: StartId, lock: u128, takeover: Duration) -> ClaimWatch {
        ClaimWatch {
            own: Claim {
                start,
                lock,
                beat: 0,
                state: ClaimState::Waiting,
            },
            takeover: takeover.max(UPLOAD_AFTER),
            members: BTreeSet::new(),
            foreign: BTreeMap::new(),
            observed_at: Duration::ZERO,
        }
    }

    /// The claim that the store should have.
    pub fn own(&self) -> Claim {
        self.own
    }

    /// The nodes of other clusters that are proven to run.
    pub fn rivals(&self) -> impl Iterator<Item = StartId> {
        let alive = self.foreign.values().filter(|it| it.is_alive());
        alive.map(|it| it.claim.start)
    }

    /// Whether a claim seems foreign for the first time. The metadata must then catch up before
    /// [`ClaimWatch::observe`], because its node may just have registered.
    pub fn has_newcomer(&self, listed: &ListedClaims) -> bool {
        let is_new = |claim: &Claim| !self.foreign.contains_key(&claim.start);
        let mut claims = listed.claims.iter();
        claims.any(|claim| self.is_foreign(claim, listed) && is_new(claim))
    }

    /// Shows that this node runs, in a round that can't judge the claims.
    pub fn answer(&mut self, listed: &ListedClaims) -> ClaimStep {
        let ended = self.earlier_own(listed).collect();
        self.own.beat += 1;
        ClaimStep {
            ended,
            gives_way: false,
            pause: ANSWER_EVERY,
        }
    }

    /// Judges a listing.
    ///
    /// # Panics
    /// If it lacks the own claim: only a node whose claim others can see may trust a listing.
    pub fn observe(
        &mut self,
        listed: &ListedClaims,
        is_read_only: bool,
        now: Duration,
    ) -> ClaimStep {
        assert!(
            listed.claims.contains(&self.own),
            "{:?} is not written",
            self.own
        );
        self.count_answers(listed, now);
        let before = self.own.state;
        self.own.state = if is_read_only {
            ClaimState::ReadOnly
        } else if self.foreign.values().any(|it| it.blocks_uploads(before)) {
            ClaimState::Waiting
        } else {
            ClaimState::Holding
        };
        if self.own.state == ClaimState::Holding {
            self.members.extend(listed.registered.keys());
            while self.members.len() > MEMBERS_MAX {
                self.members.pop_first();
            }
        }
        let others = listed.claims.iter().filter(|it| self.has_ended(it, listed));
        let ended = self.earlier_own(listed).chain(others.copied()).collect();
        let has_changed = self.own.state != before;
        if has_changed || !self.foreign.is_empty() {
            self.own.beat += 1;
        }
        let is_fresh = |it: &ForeignClaim| it.answers == 0 && it.silence < ANSWER_EVERY;
        let pause = if has_changed {
            Duration::ZERO
        } else if self.foreign.is_empty() {
            IDLE_POLL
        } else if self.foreign.values().any(is_fresh) {
            FIRST_POLL
        } else {
            ANSWER_EVERY
        };
        ClaimStep {
            ended,
            gives_way: self.must_give_way(listed),
            pause,
        }
    }

    fn count_answers(&mut self, listed: &ListedClaims, now: Duration) {
        let round = now.saturating_sub(self.observed_at).min(ANSWER_EVERY);
        self.observed_at = now;
        let mut before = std::mem::take(&mut self.foreign);
        for (start, claim) in listed.newest() {
            if !self.is_foreign(&claim, listed) {
                continue;
            }
            let seen = match before.remove(&start) {
                Some(known) if claim.beat <= known.claim.beat => ForeignClaim {
                    silence: known.silence + round,
                    ..known
                },
                known => ForeignClaim {
                    claim,
                    answers: known.map_or(0, |it| it.answers.saturating_add(1)),
                    silence: Duration::ZERO,
                },
            };
            self.foreign.insert(start, seen);
        }
    }

    fn earlier_own<'a>(&self, listed: &'a ListedClaims) -> impl Iterator<Item = Claim> + use<'a> {
        let own = self.own;
        let claims = listed.claims.iter().copied();
        claims.filter(move |claim| claim.start == own.start && claim.beat < own.beat)
    }

    fn is_current(&self, claim: &Claim, listed: &ListedClaims) -> bool {
        claim.start == self.own.start || listed.registered.contains_key(&claim.start)
    }

    /// Whether a claim is neither current, nor proven to be an earlier one of this cluster.
    fn is_foreign(&self, claim: &Claim, listed: &ListedClaims) -> bool {
        let has_its_lock = claim.lock != 0 && claim.lock == self.own.lock;
        !self.is_current(claim, listed) && !has_its_lock && !self.members.contains(&claim.start)
    }

    fn has_ended(&self, claim: &Claim, listed: &ListedClaims) -> bool {
        match self.foreign.get(&claim.start) {
            Some(foreign) => {
                self.own.state == ClaimState::Holding && foreign.silence >= self.takeover
            }
            None => !self.is_current(claim, listed),
        }
    }

    /// A node that restarts in a cluster which holds the store only waits.
    fn must_give_way(&self, listed: &ListedClaims) -> bool {
        if planted::on("tier-clone-outwaits-the-original") {
            return false;
        }
        let is_rival = |it: &ForeignClaim| it.is_alive() && it.claim.state != ClaimState::ReadOnly;
        let holds = |claim: &Claim| {
            claim.state == ClaimState::Holding && listed.registered.get(&claim.start) == Some(&true)
        };
        self.own.state == ClaimState::Waiting
            && self.foreign.values().any(is_rival)
            && !listed.newest().values().any(holds)
    }
}

#[cfg(test)]
mod tests;
