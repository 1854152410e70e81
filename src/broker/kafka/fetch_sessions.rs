//! Incremental fetch sessions (KIP-227). A consumer names its partitions once; later requests and
//! responses carry only changes.
//!
//! A session lives on the core of its connection. Its id is unknown on other cores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rustc_hash::{FxHashMap, FxHashSet};
use streambus_metadata::topic_name::NAME_BYTES_MAX;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::principal::Principal;
use streambus_rules::partition::refusals::TopicRef;
use streambus_shards::Instant;

use super::quiet_partitions::QuietPartitions;
use super::read_position::{FetchedName, ReadPosition};

/// The epoch of a request that wants no session, or that ends one.
pub(crate) const FINAL_EPOCH: i32 = -1;
/// The epoch of a request that wants a new session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// A session unused for this long makes room for a new one (Kafka's
/// `min.incremental.fetch.session.eviction.ms`).
const EVICTABLE_AFTER: Duration = Duration::from_mins(2);

/// What the last response said about a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LastResponse {
    /// The high watermark.
    pub high_watermark: i64,
    /// The log start.
    pub log_start: i64,
    /// Whether it reported an error. Errors are repeated in each response until they are gone.
    pub failed: bool,
}

#[derive(Debug)]
struct SessionPartition {
    wanted: ReadPosition,
    last_sent: Option<LastResponse>,
}

#[derive(Debug)]
struct Session {
    /// Whose it is. `None` until its first response is planned.
    owner: Option<Principal>,
    by_id: bool,
    next_epoch: i32,
    last_used: Instant,
    /// Partitions in the order in which they are served. A partition that returned data moves to
    /// the end, so that the size limit of a response starves none.
    order: BTreeMap<u64, SessionPartition>,
    places: FxHashMap<(TopicRef, i32), u64>,
    next_place: u64,
    /// The places of the partitions that a fetch reads. `quiet` watches the others.
    active: BTreeSet<u64>,
    /// A fetch takes this, and gives it back. If it does not, the next one reads all partitions.
    quiet: Option<QuietPartitions>,
}

impl Session {
    fn new(by_id: bool, now: Instant) -> Session {
        Session {
            owner: None,
            by_id,
            next_epoch: 1,
            last_used: now,
            order: BTreeMap::new(),
            places: FxHashMap::default(),
            next_place: 0,
            active: BTreeSet::new(),
            quiet: None,
        }
    }

    fn follow(&mut self, wanted: ReadPosition) {
        let key = wanted.name();
        let place = self.places.get(&key).copied().unwrap_or(self.next_place);
        self.active.insert(place);
        if let Some(followed) = self.order.get_mut(&place) {
            followed.wanted = wanted;
            return;
        }
        self.places.insert(key, self.next_place);
        self.order.insert(
            self.next_place,
            SessionPartition {
                wanted,
                last_sent: None,
            },
        );
        self.next_place += 1;
    }

    fn forget(&mut self, topic: &TopicRef, index: i32) {
        if let Some(place) = self.places.remove(&(topic.clone(), index)) {
            self.order.remove(&place);
            self.active.remove(&place);
        }
    }

    /// How many partitions the request adds to the session. Partitions that the session already
    /// follows do not count.
    fn added_by(&self, request: &SessionRequest) -> usize {
        let follows = |topic: &TopicRef, index| self.places.contains_key(&(topic.clone(), index));
        let wanted = request.wanted.iter();
        let added = wanted.filter(|wanted| !follows(&wanted.topic, wanted.index));
        // A request may name the same partition many times; count it once.
        let forgotten: FxHashSet<&(TopicRef, i32)> = request.forgotten.iter().collect();
        let left = forgotten
            .iter()
            .filter(|(topic, index)| follows(topic, *index));
        added.count().saturating_sub(left.count())
    }

    /// Replaces `wanted` with the partitions that a fetch reads.
    fn list_active(&self, wanted: &mut Vec<ReadPosition>) {
        wanted.clear();
        if self.active.len() == self.order.len() {
            wanted.extend(self.order.values().map(|it| it.wanted.clone()));
        } else {
            wanted.extend(self.active.iter().map(|it| self.order[it].wanted.clone()));
        }
    }
}

/// The session fields and partitions of a fetch request.
#[derive(Debug)]
pub(crate) struct SessionRequest {
    /// The session's id, or 0 for none.
    pub session_id: i32,
    /// [`FINAL_EPOCH`], [`INITIAL_EPOCH`], or the session's next epoch.
    pub epoch: i32,
    /// Whether topics are named by id.
    pub by_id: bool,
    /// Partitions that are new or changed. Without a session, all partitions.
    pub wanted: Vec<ReadPosition>,
    /// Partitions no longer followed.
    pub forgotten: Vec<(TopicRef, i32)>,
}

impl SessionRequest {
    /// Whether all topic names have a valid length. Longer names are not kept in a session.
    fn has_short_names(&self) -> bool {
        self.wanted.iter().all(|wanted| match &wanted.topic {
            TopicRef::Name(name) => name.len() <= NAME_BYTES_MAX,
            TopicRef::Id(_) => true,
        })
    }
}

/// Which partitions to read, and how to respond.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The session id for the response; 0 for no session.
    pub session_id: i32,
    /// Whether unchanged partitions are left out of the answer.
    pub incremental: bool,
    /// The partitions to read, in order.
    pub wanted: Vec<ReadPosition>,
}

/// The fetch sessions of one core.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    sessions: FxHashMap<i32, Box<Session>>,
    sessions_max: usize,
    partitions_max: usize,
    partitions: usize,
    next_id: i32,
}

impl FetchSessions {
    /// A core's sessions: at most `sessions_max`, with at most `partitions_max` partitions in
    /// total. Ids start at `first_id` (above 0), so that logs can tell the sessions of different
    /// cores apart.
    pub(crate) fn new(sessions_max: usize, partitions_max: usize, first_id: i32) -> FetchSessions {
        assert!(first_id > 0, "0 means no session");
        FetchSessions {
            sessions: FxHashMap::default(),
            sessions_max,
            partitions_max,
            partitions: 0,
            next_id: first_id,
        }
    }

    /// The number of sessions.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// As [`FetchSessions::plan`], where the sessions of other principals do not exist. Their ids
    /// are easy to guess, and a response names the topics of its session.
    ///
    /// # Errors
    /// As for [`FetchSessions::plan`].
    pub(crate) fn plan_for(
        &mut self,
        owner: &Principal,
        mut request: SessionRequest,
        now: Instant,
    ) -> Result<Plan, ErrorCode> {
        let named = self.sessions.get(&request.session_id);
        if named.is_some_and(|session| session.owner.as_ref() != Some(owner)) {
            request.session_id = 0;
        }
        let plan = self.plan(request, now)?;
        if !plan.incremental
            && let Some(session) = self.sessions.get_mut(&plan.session_id)
        {
            session.owner = Some(owner.clone());
        }
        Ok(plan)
    }

    /// Applies a request to its session and returns what to read.
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND`, `INVALID_FETCH_SESSION_EPOCH` or
    /// `FETCH_SESSION_TOPIC_ID_ERROR`. The client starts again with a full fetch.
    fn plan(&mut self, request: SessionRequest, now: Instant) -> Result<Plan, ErrorCode> {
        match request.epoch {
            FINAL_EPOCH => {
                self.end(request.session_id);
                Ok(Plan {
                    session_id: 0,
                    incremental: false,
                    wanted: request.wanted,
                })
            }
            INITIAL_EPOCH => {
                self.end(request.session_id);
                Ok(self.begin(request, now))
            }
            _ => self.resume(request, now),
        }
    }

    /// Whether an incremental response must mention this partition. Records what the response says
    /// about it.
    pub(crate) fn changed(
        &mut self,
        plan: &Plan,
        wanted: &ReadPosition,
        now: LastResponse,
        has_records: bool,
    ) -> bool {
        if plan.session_id == 0 {
            return true;
        }
        let Some(session) = self.sessions.get_mut(&plan.session_id) else {
            return true;
        };
        let Some(place) = session.places.get_mut(&wanted.name()) else {
            return true;
        };
        let followed = session
            .order
            .get_mut(place)
            .expect("each place has a partition");
        let before = followed.last_sent.replace(now);
        if has_records && let Some(followed) = session.order.remove(place) {
            session.active.remove(place);
            *place = session.next_place;
            session.next_place += 1;
            session.active.insert(*place);
            session.order.insert(*place, followed);
        }
        !plan.incremental || has_records || now.failed || before != Some(now)
    }

    /// Exchanges the quiet partitions of a plan's session.
    pub(crate) fn swap_quiet(
        &mut self,
        plan: &Plan,
        quiet: Option<QuietPartitions>,
    ) -> Option<QuietPartitions> {
        std::mem::replace(&mut self.sessions.get_mut(&plan.session_id)?.quiet, quiet)
    }

    /// Leaves a partition out of later plans, until it is woken or a request names it.
    pub(crate) fn skip(&mut self, plan: &Plan, wanted: &ReadPosition) {
        if let Some(session) = self.sessions.get_mut(&plan.session_id)
            && let Some(place) = session.places.get(&wanted.name())
        {
            session.active.remove(place);
        }
    }

    /// Adds skipped partitions to this plan, and to later ones.
    pub(crate) fn wake(&mut self, plan: &mut Plan, names: impl Iterator<Item = FetchedName>) {
        if let Some(session) = self.sessions.get_mut(&plan.session_id) {
            let places = names.filter_map(|name| session.places.get(&name));
            session.active.extend(places);
            session.list_active(&mut plan.wanted);
        } else {
            // The session has ended. Partitions that stay woken would end each wait at once.
            names.for_each(drop);
        }
    }

    /// Adds all skipped partitions to this plan, and to later ones.
    pub(crate) fn wake_all(&mut self, plan: &mut Plan) {
        if let Some(session) = self.sessions.get_mut(&plan.session_id)
            && plan.wanted.len() < session.order.len()
        {
            session.active = session.order.keys().copied().collect();
            session.list_active(&mut plan.wanted);
        }
    }

    fn begin(&mut self, request: SessionRequest, now: Instant) -> Plan {
        let sessionless = |wanted| Plan {
            session_id: 0,
            incremental: false,
            wanted,
        };
        // A request without partitions still gets a session. A new consumer starts this way and
        // adds partitions with its next request.
        if !request.has_short_names() || !self.make_room(request.wanted.len(), now) {
            return sessionless(request.wanted);
        }
        let mut session = Session::new(request.by_id, now);
        for wanted in &request.wanted {
            session.follow(wanted.clone());
        }
        let id = self.free_id();
        self.partitions += session.order.len();
        self.sessions.insert(id, Box::new(session));
        Plan {
            session_id: id,
            incremental: false,
            wanted: request.wanted,
        }
    }

    fn resume(&mut self, mut request: SessionRequest, now: Instant) -> Result<Plan, ErrorCode> {
        let id = request.session_id;
        let room = self.partitions_max.saturating_sub(self.partitions);
        let session = self
            .sessions
            .get_mut(&id)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.next_epoch != request.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != request.by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let crowded = request.wanted.len() > room && session.added_by(&request) > room;
        if crowded || !request.has_short_names() {
            // No room for more partitions. The client starts again and is served without a session.
            self.end(id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        let before = session.order.len();
        for wanted in request.wanted.drain(..) {
            session.follow(wanted);
        }
        for (topic, index) in &request.forgotten {
            session.forget(topic, *index);
        }
        session.last_used = now;
        session.next_epoch = if request.epoch == i32::MAX {
            1
        } else {
            request.epoch + 1
        };
        let mut wanted = request.wanted;
        session.list_active(&mut wanted);
        self.partitions = self.partitions + session.order.len() - before;
        Ok(Plan {
            session_id: id,
            incremental: true,
            wanted,
        })
    }

    fn end(&mut self, id: i32) {
        if let Some(session) = self.sessions.remove(&id) {
            self.partitions -= session.order.len();
        }
    }

    /// Makes room for a session with `partitions` partitions, if necessary by ending one that was
    /// not used for long.
    fn make_room(&mut self, partitions: usize, now: Instant) -> bool {
        let fits = |sessions: &FetchSessions| {
            sessions.sessions.len() < sessions.sessions_max
                && sessions.partitions + partitions <= sessions.partitions_max
        };
        if fits(self) {
            return true;
        }
        let oldest = self
            .sessions
            .iter()
            .min_by_key(|(id, session)| (session.last_used, **id));
        match oldest.map(|(id, session)| (*id, session.last_used)) {
            Some((id, last_used)) if now.since(last_used) >= EVICTABLE_AFTER => {
                self.end(id);
                fits(self)
            }
            _ => false,
        }
    }

    fn free_id(&mut self) -> i32 {
        loop {
            let id = self.next_id;
            self.next_id = if id == i32::MAX { 1 } else { id + 1 };
            if !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use streambus_shards::now;
    use streambus_shards::sim::{Simulation, run};

    use super::*;

    thread_local! {
        static START: Instant = now();
    }

    /// The instant `ms` milliseconds after the start of the test.
    fn at(ms: u64) -> Instant {
        START.with(|start| *start + Duration::from_millis(ms))
    }

    fn wanted(index: i32, fetch_offset: i64) -> ReadPosition {
        ReadPosition {
            topic: TopicRef::Name("t".into()),
            index,
            fetch_offset,
            bytes_max: 1_000,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
        }
    }

    fn request(session_id: i32, epoch: i32, wanted: Vec<ReadPosition>) -> SessionRequest {
        SessionRequest {
            session_id,
            epoch,
            by_id: false,
            wanted,
            forgotten: Vec::new(),
        }
    }

    fn last_sent(high_watermark: i64) -> LastResponse {
        LastResponse {
            high_watermark,
            log_start: 0,
            failed: false,
        }
    }

    fn indexes(plan: &Plan) -> Vec<i32> {
        plan.wanted.iter().map(|wanted| wanted.index).collect()
    }

    #[test]
    fn a_partition_that_is_forgotten_twice_makes_room_once() {
        // Proves that repeats do not get a request past the bound on partitions.
        let mut sessions = FetchSessions::new(10, 3, 1);
        let first = request(0, INITIAL_EPOCH, vec![wanted(0, 0)]);
        assert_eq!(sessions.plan(first, at(0)).expect("new").session_id, 1);
        let mut next = request(1, 1, (1..=4).map(|index| wanted(index, 0)).collect());
        next.forgotten = vec![(TopicRef::Name("t".into()), 0); 4];
        let refused = sessions.plan(next, at(1));
        assert_eq!(refused, Err(ErrorCode::FetchSessionIdNotFound));
        assert_eq!((sessions.len(), sessions.partitions), (0, 0));
    }

    #[test]
    fn a_session_keeps_no_name_that_no_topic_can_have() {
        // Proves it for a new session, which is not begun, and for one under way, which ends.
        let named = |bytes: usize| ReadPosition {
            topic: TopicRef::Name("x".repeat(bytes).into()),
            ..wanted(0, 0)
        };
        let mut sessions = FetchSessions::new(10, 100, 1);
        let plan = |sessions: &mut FetchSessions, id, epoch, bytes| {
            let plan = sessions.plan(request(id, epoch, vec![named(bytes)]), at(0));
            plan.map(|plan| plan.session_id)
        };
        let long = NAME_BYTES_MAX + 1;
        assert_eq!(plan(&mut sessions, 0, INITIAL_EPOCH, long), Ok(0));
        assert_eq!(plan(&mut sessions, 0, INITIAL_EPOCH, NAME_BYTES_MAX), Ok(1));
        let refused = Err(ErrorCode::FetchSessionIdNotFound);
        assert_eq!(plan(&mut sessions, 1, 1, long), refused);
        assert_eq!(sessions.len(), 0);
    }

    #[test]
    fn incremental_requests_add_change_and_forget() {
        // Proves the life of a session as KIP-227 has it.
        let mut sessions = FetchSessions::new(10, 100, 1);
        let full = sessions
            .plan(
                request(0, INITIAL_EPOCH, vec![wanted(0, 5), wanted(1, 5)]),
                at(0),
            )
            .expect("new session");
        assert_eq!((full.session_id, full.incremental), (1, false));
        let mut next = request(1, 1, vec![wanted(1, 9), wanted(2, 0)]);
        next.forgotten.push((TopicRef::Name("t".into()), 0));
        let plan = sessions.plan(next, at(1)).expect("incremental");
        assert!(plan.incremental);
        assert_eq!(plan.wanted, vec![wanted(1, 9), wanted(2, 0)]);
        assert_eq!(
            sessions.plan(request(1, 1, vec![]), at(2)),
            Err(ErrorCode::InvalidFetchSessionEpoch)
        );
        assert_eq!(
            sessions.plan(request(7, 1, vec![]), at(2)),
            Err(ErrorCode::FetchSessionIdNotFound)
        );
        let ended = sessions
            .plan(request(1, FINAL_EPOCH, vec![wanted(0, 0)]), at(3))
            .expect("final");
        assert_eq!(
            (ended.session_id, sessions.len(), sessions.partitions),
            (0, 0, 0)
        );
    }

    #[test]
    fn unchanged_partitions_are_left_out_and_served_ones_go_last() {
        // Proves that a partition is mentioned when it has records, news or an error, and fairness.
        let mut sessions = FetchSessions::new(10, 100, 1);
        let partitions = vec![wanted(0, 0), wanted(1, 0)];
        let full = sessions
            .plan(request(0, INITIAL_EPOCH, partitions), at(0))
            .expect("new session");
        assert!(
            sessions.changed(&full, &wanted(0, 0), last_sent(0), false),
            "a full answer has all"
        );
        assert!(sessions.changed(&full, &wanted(1, 0), last_sent(0), false));
        let plan = sessions
            .plan(request(1, 1, vec![]), at(0))
            .expect("incremental");
        assert!(!sessions.changed(&plan, &wanted(1, 0), last_sent(0), false));
        assert!(sessions.changed(&plan, &wanted(0, 0), last_sent(4), true));
        let plan = sessions
            .plan(request(1, 2, vec![]), at(0))
            .expect("incremental");
        assert_eq!(indexes(&plan), [1, 0], "who got records is served last");
        let failed = LastResponse {
            failed: true,
            ..last_sent(4)
        };
        assert!(sessions.changed(&plan, &wanted(0, 0), failed, false));
        assert!(
            sessions.changed(&plan, &wanted(0, 0), failed, false),
            "an error is repeated"
        );
    }

    #[test]
    fn full_cache_serves_without_a_session_until_one_is_old() {
        // Proves the bounds on sessions and on partitions together.
        let mut sessions = FetchSessions::new(1, 3, 1);
        let first = sessions
            .plan(request(0, INITIAL_EPOCH, vec![wanted(0, 0)]), at(0))
            .expect("ok");
        assert_eq!(first.session_id, 1);
        let second = sessions
            .plan(request(0, INITIAL_EPOCH, vec![wanted(0, 0)]), at(9))
            .expect("ok");
        assert_eq!(second.session_id, 0, "no room, so no session");
        let many = (0..3).map(|index| wanted(index + 1, 0)).collect();
        assert_eq!(
            sessions.plan(request(1, 1, many), at(10)),
            Err(ErrorCode::FetchSessionIdNotFound),
            "more partitions than fit end the session"
        );
        sessions
            .plan(request(0, INITIAL_EPOCH, vec![wanted(0, 0)]), at(20))
            .expect("ok");
        let late = 20 + u64::try_from(EVICTABLE_AFTER.as_millis()).unwrap();
        let third = sessions
            .plan(request(0, INITIAL_EPOCH, vec![wanted(0, 0)]), at(late))
            .expect("ok");
        assert_ne!(third.session_id, 0, "the old one made room");
        assert_eq!(sessions.len(), 1);
    }

    #[test]
    fn a_jump_of_the_wall_clock_ages_no_session() {
        let report = run(Simulation::new(0), |world| async move {
            let host = world.add_host([10, 0, 0, 1].into());
            world.boot(host);
            let mut sessions = FetchSessions::new(1, 3, 1);
            let mut ids = Vec::new();
            for skew_ms in [0, 3_600_000] {
                world.skew_wall_clock(host, skew_ms);
                let now = world.spawn_on(host, async { now() }).await;
                let plan = sessions.plan(request(0, INITIAL_EPOCH, vec![wanted(0, 0)]), now);
                ids.push(plan.unwrap().session_id);
            }
            ids
        });
        assert_eq!(report.result.unwrap(), [1, 0]);
    }

    #[test]
    fn offsets_move_in_a_full_core_and_forgotten_partitions_make_room() {
        // Proves that a session on a full core continues while its requests only move fetch offsets
        // or add no more partitions than they forget. One partition too many ends the session.
        let mut sessions = FetchSessions::new(1, 3, 1);
        let three = || (0..3).map(|index| wanted(index, 0)).collect();
        let begun = sessions.plan(request(0, INITIAL_EPOCH, three()), at(0));
        assert_eq!(begun.expect("new session").session_id, 1);
        let moved: Vec<ReadPosition> = (0..3).map(|index| wanted(index, 7)).collect();
        let plan = sessions.plan(request(1, 1, moved.clone()), at(1));
        assert_eq!(plan.expect("nothing is added").wanted, moved);
        let mut swapped = request(1, 2, vec![wanted(1, 8), wanted(3, 0)]);
        swapped.forgotten.push((TopicRef::Name("t".into()), 0));
        let plan = sessions.plan(swapped, at(2)).expect("one for another");
        assert_eq!((indexes(&plan), sessions.partitions), (vec![1, 2, 3], 3));
        let mut unknown = request(1, 3, vec![wanted(4, 0)]);
        unknown.forgotten.push((TopicRef::Name("t".into()), 9));
        assert_eq!(
            sessions.plan(unknown, at(3)),
            Err(ErrorCode::FetchSessionIdNotFound),
            "what was not followed leaves no room"
        );
        assert_eq!((sessions.len(), sessions.partitions), (0, 0));
    }

    #[test]
    fn names_and_ids_do_not_mix() {
        // Proves KIP-516's rule for sessions.
        let mut sessions = FetchSessions::new(1, 3, 1);
        sessions
            .plan(request(0, INITIAL_EPOCH, vec![wanted(0, 0)]), at(0))
            .expect("ok");
        let by_id = SessionRequest {
            by_id: true,
            ..request(1, 1, vec![])
        };
        assert_eq!(
            sessions.plan(by_id, at(0)),
            Err(ErrorCode::FetchSessionTopicIdError)
        );
    }
}
