//! A share session's part in bounding what its member holds. `rules::shares::loans` has the rules.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_rules::shares::Holder;
use streambus_rules::shares::loans::{CONFIRM_EVERY, WorkPace};
use streambus_shards::sync::Notify;
use streambus_shards::{now, spawn, timeout};
use streambus_storage::PartitionKey;

use streambus_broker_shard::Shard;
use streambus_broker_shard::remote_asks::{AboutMember, SessionAdvice, SessionEvent};

/// Up to here, a fast member needs no claims. If its jobs turn slow, it holds this many polls.
const FEW_BROKERS: i64 = 3;

/// The stored id of a group, and the id of a member.
pub(super) type MemberKey = (Arc<str>, Box<str>);

/// See the module.
pub(super) struct SessionLoans {
    shard: Rc<Shard>,
    member: MemberKey,
    holder: Holder,
    claims: Cell<u64>,
    /// Whether the coordinator has granted the last claim, and no task confirms it yet.
    is_granted: Cell<bool>,
    /// Ends the task that confirms the last loan.
    open: Cell<Option<Rc<Notify>>>,
    pace: RefCell<WorkPace>,
}

impl SessionLoans {
    pub(super) fn new(shard: Rc<Shard>, member: MemberKey, holder: Holder) -> SessionLoans {
        SessionLoans {
            shard,
            member,
            holder,
            claims: Cell::new(0),
            is_granted: Cell::new(false),
            open: Cell::new(None),
            pace: RefCell::default(),
        }
    }

    /// Whether a poll from each broker may be too much for the member.
    pub(super) fn must_claim(&self, poll: i64, brokers: i64, lock: Duration) -> bool {
        let is_easy =
            brokers <= FEW_BROKERS && self.pace.borrow().easily_finishes(poll * brokers, lock);
        brokers > 1 && !is_easy
    }

    /// The member has finished this many records, or asks for more, or is gone. Its loan ends.
    pub(super) fn reacted(&self, finished: i64) {
        self.pace
            .borrow_mut()
            .finished(finished, now().since_start());
        if let Some(ended) = self.open.take() {
            ended.notify_one();
        }
    }

    /// How many of the `waiting` records may be lent. 0 if that has not changed within `wait`.
    /// `None` if the coordinator does not answer, or does not know the member.
    pub(super) async fn claim(&self, waiting: i64, poll: i64, wait: Duration) -> Option<i64> {
        self.claims.update(|count| count + 1);
        let loan = (self.holder.0, self.claims.get());
        let event = SessionEvent::Claim {
            loan,
            waiting,
            poll,
        };
        let about = AboutMember::new(&self.member.0, &self.member.1, event, wait);
        match about.ask(&self.shard).await {
            SessionAdvice::Lend(records) => {
                self.is_granted.set(true);
                Some(records.clamp(1, poll))
            }
            SessionAdvice::NotYet => Some(0),
            SessionAdvice::None | SessionAdvice::Elsewhere => None,
        }
    }

    /// The member gets this many records, the first of them from `key`.
    pub(super) fn lent(&self, mut records: i64, key: PartitionKey, lock: Duration) {
        self.pace.borrow_mut().lent(records, now().since_start());
        if !self.is_granted.take() {
            return;
        }
        let shard = Rc::clone(&self.shard);
        let (group, member) = self.member.clone();
        let loan = (self.holder.0, self.claims.get());
        let ended = Rc::new(Notify::new());
        let leader = shard.image.leader(key);
        let lock_end = now() + lock;
        self.open.set(Some(Rc::clone(&ended)));
        let confirming = async move {
            loop {
                // A client does not come back to a broker that has lost the partition.
                let goes_on = records > 0
                    && timeout(CONFIRM_EVERY, ended.notified()).await.is_err()
                    && now() < lock_end
                    && shard.image.leader(key) == leader;
                records *= i64::from(goes_on);
                let event = SessionEvent::Confirm { loan, records };
                AboutMember::new(&group, &member, event, Duration::ZERO)
                    .ask(&shard)
                    .await;
                if !goes_on {
                    return;
                }
            }
        };
        spawn(confirming).detach();
    }
}
