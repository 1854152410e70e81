//! Makes the brokers of a share group's member act as one.
//!
//! A client that asks all brokers at once gets one poll from all together (`rules::shares::loans`).
//! A client that asks one at a time does not wait there while another has records. Nothing here is
//! stored, and no lock depends on it: without an answer, a broker acts alone.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_shard::Messenger;
use streambus_broker_shard::remote::RemoteCore;
use streambus_broker_shard::remote_asks::{
    AboutMember, BacklogMark, SessionAdvice, SessionEvent, WatchShares,
};
use streambus_metadata::MetadataIndex;
use streambus_rules::shares::Holder;
use streambus_rules::shares::loans::{LoanId, MemberLoans};
use streambus_shards::sync::Notify;
use streambus_shards::{Instant, Task, now, sleep, spawn, timeout};
use streambus_storage::PartitionKey;

use super::groups::GroupCoordinator;

/// A member's brokers are watched for this long after its last empty fetch.
const WATCHED_FOR: Duration = Duration::from_secs(2);
/// When to ask a broker again that has not answered.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The wait at each broker for a member that does not fetch its backlog, so that it does not spin.
const FUTILE_PAUSE: Duration = Duration::from_millis(20);
/// How often members are dropped that have left their groups.
const SWEEP_EVERY: Duration = Duration::from_secs(5);

/// The members of this core's share groups whose sessions have asked, by group and id.
#[derive(Default)]
pub(super) struct AdvisedMembers {
    all: RefCell<BTreeMap<(String, String), AdvisedMember>>,
    next_sweep: Cell<Duration>,
}

#[derive(Default)]
struct AdvisedMember {
    claims: Rc<MemberClaims>,
    backlogs: Rc<MemberBacklogs>,
    /// The group's epoch and the metadata that `leaders` comes from.
    basis: Option<(i32, MetadataIndex)>,
    leaders: BTreeMap<RemoteCore, Vec<PartitionKey>>,
    /// One for each of `leaders`, if there are several.
    watches: Vec<Task<()>>,
}

#[derive(Default)]
struct MemberClaims {
    loans: RefCell<MemberLoans>,
    changed: Notify,
}

/// Where records wait for a member.
#[derive(Default)]
struct MemberBacklogs {
    cores: RefCell<BTreeSet<RemoteCore>>,
    /// The member's partitions. A client that takes them in turn needs as many fetches for a round.
    round: usize,
    /// The fetches that were sent on since a backlog last changed.
    sent_on: Cell<usize>,
    /// The number and the time of the last empty fetch. Only that one waits here.
    last_idle: Cell<(u64, Duration)>,
    changed: Notify,
}

impl GroupCoordinator {
    /// Answers a session of a member.
    pub(super) async fn advise_session(&self, about: AboutMember) -> SessionAdvice {
        let deadline = now() + about.wait();
        let event = about.event;
        let Some((claims, backlogs)) = self.advised(about) else {
            return SessionAdvice::None;
        };
        match event {
            SessionEvent::Claim {
                loan,
                waiting,
                poll,
            } => {
                claims
                    .claim((Holder(loan.0), loan.1), (waiting, poll), deadline)
                    .await
            }
            SessionEvent::Confirm { loan, records } => {
                let id = (Holder(loan.0), loan.1);
                claims
                    .loans
                    .borrow_mut()
                    .confirm(id, records, now().since_start());
                claims.changed.notify_all();
                SessionAdvice::None
            }
            SessionEvent::Idle { node, core } => {
                let is_elsewhere = |other: &RemoteCore| {
                    other.0.0 != node || core.is_some_and(|core| other.1 != core)
                };
                backlogs.await_any(is_elsewhere, deadline).await
            }
        }
    }

    /// The state of a member that this core knows. After an empty fetch, its brokers are watched.
    fn advised(&self, about: AboutMember) -> Option<(Rc<MemberClaims>, Rc<MemberBacklogs>)> {
        let runtime = self.runtime_of(&about.group).ok()?;
        let found = runtime.look(|rules| {
            let (epoch, assigned) = rules.groups.share_assignment(&about.group, &about.member)?;
            let mut all = self.advised.all.borrow_mut();
            let member = all.entry((about.group.clone(), about.member)).or_default();
            let basis = (epoch, self.shard.image(|image| image.index()));
            if let SessionEvent::Idle { .. } = about.event
                && member.basis.replace(basis) != Some(basis)
            {
                member.watch(&self.shard.messenger, &about.group, assigned);
            }
            Some((Rc::clone(&member.claims), Rc::clone(&member.backlogs)))
        });
        found.ok()?
    }

    /// Drops the members that have left, or whose group has another coordinator.
    pub(super) fn sweep_advised(&self) {
        if now().since_start() < self.advised.next_sweep.get() {
            return;
        }
        self.advised
            .next_sweep
            .set(now().since_start() + SWEEP_EVERY);
        self.advised.all.borrow_mut().retain(|(group, member), _| {
            let is_member = self.runtime_of(group).and_then(|runtime| {
                runtime.look(|rules| rules.groups.share_assignment(group, member).is_some())
            });
            is_member == Ok(true)
        });
    }
}

impl AdvisedMember {
    fn watch(
        &mut self,
        messenger: &Messenger,
        group: &str,
        assigned: impl Iterator<Item = PartitionKey>,
    ) {
        let mut leaders = BTreeMap::<_, Vec<_>>::new();
        for key in assigned {
            if let Some(core) = messenger.image.leader(key) {
                leaders.entry(core).or_default().push(key);
            }
        }
        if leaders == self.leaders {
            return;
        }
        self.backlogs = Rc::new(MemberBacklogs {
            round: leaders.values().map(Vec::len).sum(),
            ..MemberBacklogs::default()
        });
        let watches = leaders
            .iter()
            .filter(|_| leaders.len() > 1)
            .map(|(core, keys)| {
                let backlogs = Rc::clone(&self.backlogs);
                spawn(backlogs.follow(messenger.clone(), group.to_owned(), *core, keys.clone()))
            });
        self.watches = watches.collect();
        self.leaders = leaders;
    }
}

impl MemberClaims {
    async fn claim(&self, id: LoanId, records: (i64, i64), deadline: Instant) -> SessionAdvice {
        loop {
            let changed = self.changed.notified();
            let now = now();
            let claimed = self
                .loans
                .borrow_mut()
                .claim(id, records, now.since_start());
            let left = match claimed {
                Ok(records) => {
                    self.changed.notify_all();
                    return SessionAdvice::Lend(records);
                }
                Err(_) if now >= deadline => return SessionAdvice::NotYet,
                Err(again) => again.saturating_sub(now.since_start()),
            };
            // The loop claims again either way.
            let _ = timeout(left.min(deadline.since(now)), changed).await;
        }
    }
}

impl MemberBacklogs {
    /// Keeps one core's entry current. A member that always finds records costs nothing.
    async fn follow(
        self: Rc<Self>,
        messenger: Messenger,
        group: String,
        core: RemoteCore,
        keys: Vec<PartitionKey>,
    ) {
        let mut seen = BacklogMark::default();
        loop {
            while now().since_start() > self.last_idle.get().1 + WATCHED_FOR {
                seen = BacklogMark::default();
                self.cores.borrow_mut().remove(&core);
                self.changed.notified().await;
            }
            let answer = WatchShares::new(&group, &keys, seen)
                .ask(&messenger, core)
                .await;
            let before = std::mem::replace(&mut seen, answer.unwrap_or_default());
            if seen.0.is_none() {
                self.cores.borrow_mut().remove(&core);
            } else if seen != before {
                self.cores.borrow_mut().insert(core);
                self.sent_on.set(0);
                self.changed.notify_all();
            }
            if answer.is_none() {
                sleep(RETRY_AFTER).await;
            }
        }
    }

    async fn await_any(
        &self,
        is_elsewhere: impl Fn(&RemoteCore) -> bool,
        deadline: Instant,
    ) -> SessionAdvice {
        let own = self.last_idle.get().0 + 1;
        self.last_idle.set((own, now().since_start()));
        self.changed.notify_all();
        while self.last_idle.get().0 == own {
            if self.cores.borrow().iter().any(&is_elsewhere) {
                self.sent_on.update(|count| count + 1);
                if self.sent_on.get() > 2 * self.round {
                    sleep(FUTILE_PAUSE).await;
                }
                return SessionAdvice::Elsewhere;
            }
            if timeout(deadline.since(now()), self.changed.notified())
                .await
                .is_err()
            {
                return SessionAdvice::NotYet;
            }
        }
        SessionAdvice::None
    }
}
