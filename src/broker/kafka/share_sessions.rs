//! Share sessions (KIP-932): the partitions that a member reads from this broker.
//!
//! A session holds the member's locks. It ends with the connection that opened it, and releases
//! them then.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_shard::asks::{ConnectionKey, ShareItem, ShareTerms};
use streambus_broker_shard::{Shard, asks, gauge};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::principal::Principal;
use streambus_rules::shares::{Allowance, Holder};
use streambus_shards::{Instant, now, rng_u64, spawn};
use streambus_storage::PartitionKey;

use super::share_loans::{MemberKey, SessionLoans};

/// The epochs that open and close a session.
pub(super) const OPEN: i32 = 0;
pub(super) const CLOSE: i32 = -1;
/// The most partitions of a session, and of all sessions of a core: about 40 MB.
const PARTITIONS_MAX: usize = 10_000;
const CORE_PARTITIONS_MAX: usize = 1_000_000;
/// At the limit, a new session replaces those that were unused for this long.
const IDLE_MAX: Duration = Duration::from_mins(10);

/// A partition as a client has named it. Each request resolves it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NamedPartition {
    pub(super) topic: TopicId,
    pub(super) index: i32,
}

impl NamedPartition {
    /// Only to release what a session holds, which needs no right.
    fn unchecked(self) -> PartitionKey {
        PartitionKey {
            topic: self.topic,
            index: self.index,
        }
    }
}

/// A partition of a session.
#[derive(Debug, Clone, Copy)]
pub(super) struct SharedPartition {
    /// False once the client has forgotten it. The member may still hold records of it.
    pub(super) is_wanted: bool,
    /// Whether no fetch has asked for it yet.
    pub(super) is_new: bool,
    /// What the last response said of it.
    pub(super) last_error: ErrorCode,
}

/// One member's session.
pub(crate) struct ShareSession {
    pub(super) key: MemberKey,
    owner: Principal,
    holder: Holder,
    connection: Cell<ConnectionKey>,
    /// The session epoch of the next request, or [`CLOSE`].
    epoch: Cell<i32>,
    used: Cell<Instant>,
    /// Only [`ShareSessions::update`] adds and removes some.
    pub(super) partitions: RefCell<BTreeMap<NamedPartition, SharedPartition>>,
    /// The first partition of the last response with records. A fetch begins behind it.
    pub(super) served_last: Cell<Option<NamedPartition>>,
    /// How many empty fetches may end at once, without a word with the coordinator.
    pub(super) passes: Cell<u64>,
    /// The duration of locks, and the index of the image that it comes from.
    lock_ms: Cell<(i32, u64)>,
    pub(super) loans: SessionLoans,
    /// When it last asked what the cluster has spent of its byte quota.
    pub(super) quota_learnt: Cell<Option<Instant>>,
    /// Since when a quota keeps records from the member.
    pub(super) held_back_since: Cell<Option<Instant>>,
}

impl ShareSession {
    pub(super) fn is_closed(&self) -> bool {
        self.epoch.get() == CLOSE
    }

    /// The item that gives the records of a partition back, if the session is closed and has it.
    pub(super) fn release(&self, named: NamedPartition) -> Option<ShareItem> {
        let is_due = self.is_closed() && self.partitions.borrow().contains_key(&named);
        is_due.then(|| ShareItem::plain(named.unchecked(), false))
    }

    /// The terms of a request that wants no records.
    pub(super) fn terms(&self) -> ShareTerms {
        ShareTerms {
            group: Arc::clone(&self.key.0),
            holder: self.holder,
            allowance: Allowance {
                records: 0,
                is_strict: false,
                is_begun: false,
            },
            bytes_max: 0,
            is_final: self.is_closed(),
            pause: Duration::ZERO,
        }
    }
}

/// The share sessions of one core.
pub(crate) struct ShareSessions {
    shard: Rc<Shard>,
    by_member: RefCell<BTreeMap<MemberKey, Rc<ShareSession>>>,
    /// The partitions of all sessions.
    partitions: Cell<usize>,
}

impl ShareSessions {
    pub(super) fn new(shard: Rc<Shard>) -> ShareSessions {
        ShareSessions {
            shard,
            by_member: RefCell::default(),
            partitions: Cell::new(0),
        }
    }

    /// Opens, continues or closes a session. A member that opens its session again keeps its locks.
    /// After a close, the caller releases them.
    pub(super) fn enter(
        &self,
        key: MemberKey,
        epoch: i32,
        owner: &Principal,
        connection: ConnectionKey,
    ) -> Result<Rc<ShareSession>, ErrorCode> {
        let known = self.by_member.borrow().get(&key).cloned();
        let session = match known {
            Some(session) if session.owner == *owner => session,
            None if epoch == OPEN => self.open(key, owner)?,
            _ => return Err(ErrorCode::ShareSessionNotFound),
        };
        match epoch {
            CLOSE => self.remove(&session),
            OPEN => {
                session.connection.set(connection);
                session.epoch.set(1);
                for partition in session.partitions.borrow_mut().values_mut() {
                    partition.is_wanted = false;
                }
            }
            _ if epoch == session.epoch.get() => {
                session.epoch.set(epoch.checked_add(1).unwrap_or(1));
            }
            _ => return Err(ErrorCode::InvalidShareSessionEpoch),
        }
        session.used.set(now());
        Ok(session)
    }

    fn open(&self, key: MemberKey, owner: &Principal) -> Result<Rc<ShareSession>, ErrorCode> {
        let most = self
            .shard
            .image(|image| image.settings().groups.share_max_share_sessions)
            .unsigned_abs() as usize;
        // A tenant gets half of what the others have left.
        let is_full = || {
            let all = self.by_member.borrow();
            let of_tenant = |id| {
                all.values()
                    .filter(|it| it.owner.tenant() == Some(id))
                    .count()
            };
            all.len() + owner.tenant().map_or(0, of_tenant) >= most
        };
        if is_full() {
            let now = now();
            self.end_where(|session| now.since(session.used.get()) >= IDLE_MAX);
            if is_full() {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
        }
        let holder = Holder(rng_u64());
        let session = Rc::new(ShareSession {
            key: key.clone(),
            owner: owner.clone(),
            holder,
            loans: SessionLoans::new(Rc::clone(&self.shard), key.clone(), holder),
            held_back_since: Cell::new(None),
            connection: Cell::default(),
            epoch: Cell::new(OPEN),
            used: Cell::new(now()),
            partitions: RefCell::default(),
            served_last: Cell::new(None),
            passes: Cell::new(0),
            quota_learnt: Cell::new(None),
            lock_ms: Cell::new((0, u64::MAX)),
        });
        self.by_member.borrow_mut().insert(key, Rc::clone(&session));
        self.show_count();
        Ok(session)
    }

    /// Adds and forgets partitions of an open session. Above a limit, the session ends.
    pub(super) fn update(
        &self,
        session: &ShareSession,
        added: impl Iterator<Item = NamedPartition>,
        forgotten: &[NamedPartition],
    ) -> Result<(), ErrorCode> {
        let mut partitions = session.partitions.borrow_mut();
        let before = partitions.len();
        for key in added.take(PARTITIONS_MAX + 1) {
            if partitions.get(&key).is_none_or(|known| !known.is_wanted) {
                partitions.insert(
                    key,
                    SharedPartition {
                        is_wanted: true,
                        is_new: true,
                        last_error: ErrorCode::None,
                    },
                );
            }
        }
        for key in forgotten {
            partitions
                .entry(*key)
                .and_modify(|known| known.is_wanted = false);
        }
        if partitions.len() > PARTITIONS_MAX {
            partitions.retain(|_, known| known.is_wanted);
        }
        let after = partitions.len();
        drop(partitions);
        self.partitions.update(|all| all + after - before);
        // Small sessions always fit, so that a few large ones do not stop all others.
        if after > PARTITIONS_MAX
            || (after > before.max(64) && self.partitions.get() > CORE_PARTITIONS_MAX)
        {
            self.end_where(|other| other.key == session.key);
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        Ok(())
    }

    /// How long the locks of a session last.
    pub(super) fn lock_ms(&self, session: &ShareSession) -> i32 {
        self.shard.image(|image| {
            if session.lock_ms.get().1 != image.index().0 {
                session.lock_ms.set((
                    image
                        .group_settings(&session.key.0)
                        .share_record_lock_duration_ms,
                    image.index().0,
                ));
            }
        });
        session.lock_ms.get().0
    }

    /// Ends the sessions of a connection that has closed.
    pub(super) fn disconnected(&self, connection: ConnectionKey) {
        self.end_where(|session| session.connection.get() == connection);
    }

    fn end_where(&self, ends: impl Fn(&ShareSession) -> bool) {
        let ended: Vec<_> = self
            .by_member
            .borrow()
            .values()
            .filter(|it| ends(it))
            .cloned()
            .collect();
        for session in ended {
            self.remove(&session);
            let items = session
                .partitions
                .borrow()
                .keys()
                .map(|key| ShareItem::plain(key.unchecked(), false))
                .collect();
            let shard = Rc::clone(&self.shard);
            spawn(async move {
                drop(asks::exchange_shares(&shard.messenger, &session.terms(), items).await);
            })
            .detach();
        }
    }

    fn remove(&self, session: &ShareSession) {
        session.epoch.set(CLOSE);
        session.loans.reacted(0);
        self.partitions
            .update(|all| all - session.partitions.borrow().len());
        self.by_member.borrow_mut().remove(&session.key);
        self.show_count();
    }

    fn show_count(&self) {
        let count = self.by_member.borrow().len() as u64;
        self.shard
            .metrics()
            .coordinators
            .shares
            .sessions
            .set(gauge(count));
    }
}
