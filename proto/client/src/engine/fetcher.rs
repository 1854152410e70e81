//! Fetches the partitions of a [`Consumer`]: one connection to each broker, with one fetch.
//!
//! A partition that a session's answer leaves out is quiet. It stays asked in the [`Consumer`], and
//! no step looks at it until an answer has it, its owner moves it, or its route may have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset};
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::fetch_response::PartitionData;

use super::inquiry::{Finding, Inquiry};
use super::queries::{Lookout, REFRESH_EVERY_MS, TopicNews};
use super::session::FetchSession;
use super::{Line, Network, Turn};
use crate::consumer::{Bookmark, ConsumeError, Consumer, Start};
use crate::driver::fetch::{AskedPartitions, FetchReply, answered, asked_for, readable_until};
use crate::driver::{FetchBounds, FetchPosition, TransportError};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::request::Reply;
use crate::router::{Broker, Router};

/// How long a closer replica is used before the leader is asked again.
const NEARBY_MS: u64 = 10 * REFRESH_EVERY_MS;
/// A consumer that is not in the background may end after a few fetches, and its sessions would
/// take the places of others. So it asks for one only after this many answers of a broker in which
/// at least `QUIET_PARTITIONS_MIN` partitions had no records.
const QUIET_ANSWERS_MIN: u32 = 8;
const QUIET_PARTITIONS_MIN: usize = 4;

/// Where a consumer is in its partitions. Its owner may move them between two steps.
#[derive(Debug)]
pub(crate) struct ReadPositions {
    pub(crate) core: Consumer,
    /// The answers under way do not count for these.
    moved: BTreeSet<TopicPartition>,
}

impl ReadPositions {
    pub(crate) fn new(core: Consumer) -> ReadPositions {
        let moved = BTreeSet::new();
        ReadPositions { core, moved }
    }

    /// The consumer, for a change to this partition.
    pub(crate) fn change(&mut self, partition: &TopicPartition) -> &mut Consumer {
        self.moved.insert(partition.clone());
        self.core.release(partition);
        &mut self.core
    }

    /// Adds a partition, or moves within it.
    pub(crate) fn place(&mut self, partition: &TopicPartition, at: Result<Bookmark, Start>) {
        match at {
            Ok(bookmark) => self
                .change(partition)
                .assign_at(partition.clone(), bookmark),
            Err(start) => self.change(partition).assign(partition.clone(), start),
        }
    }
}

/// What a step has found besides records.
#[derive(Debug)]
pub(crate) enum FetchNews {
    /// An error that no retry mends, and its partition.
    Failure(ClientError, Option<TopicPartition>),
    /// A position was found, cut or lost. It had this offset.
    Moved(TopicPartition, Option<Offset>),
    Topics(TopicNews),
}

/// One partition of an answer. Without `data`, it has no news.
pub(crate) struct FetchedPart<'a> {
    pub(crate) broker: BrokerId,
    pub(crate) partition: &'a TopicPartition,
    pub(crate) reply: &'a FetchReply,
    pub(crate) data: Option<&'a PartitionData<'a>>,
    /// How far it can be read.
    pub(crate) end: Option<Offset>,
}

/// Takes the records of a part, and moves the position behind those that it has taken.
pub(crate) type RecordSink<'s> =
    dyn FnMut(&mut Consumer, FetchedPart<'_>) -> Result<(), ConsumeError> + 's;

#[derive(Debug)]
struct SourceLine {
    line: Line,
    session: FetchSession,
    /// How many more answers with quiet partitions come before it uses `session`.
    answers_until_session: u32,
    /// The router's revision from which the quiet partitions have their routes. `None` if a closer
    /// replica has expired since.
    routed_in: Option<u64>,
    /// The partitions of the fetch under way that are not quiet, and when its wait ends.
    fetch: Option<(AskedPartitions, u64)>,
    /// The last partition that has got records. Those in front fill an answer, so it goes last.
    served: Option<TopicPartition>,
}

impl SourceLine {
    fn uses_session(&self) -> bool {
        self.answers_until_session == 0
    }

    fn is_free(&mut self, turn: &mut Turn) -> bool {
        self.fetch.is_none() && self.line.is_ready(turn)
    }
}

/// The connections of a consumer.
#[derive(Debug)]
pub(crate) struct Fetcher {
    network: Network,
    lookout: Lookout,
    sources: BTreeMap<BrokerId, SourceLine>,
    /// Each has its own line, because a fetch may wait on the leader's.
    inquiries: BTreeMap<BrokerId, (Line, Inquiry)>,
    /// Closer replicas, and until when they are used.
    nearby: BTreeMap<TopicPartition, (BrokerId, u64)>,
    /// None of them expires before this time.
    nearby_until_ms: u64,
    /// Why the last request to a broker has failed. `None` stands for the look at the cluster.
    failures: BTreeMap<Option<BrokerId>, String>,
    /// The topics that the last look has lacked, wholly or in part.
    missing: BTreeSet<Arc<str>>,
    /// The part of an answer that is taken first, so that none is always left for later.
    first_part: usize,
    /// The owner takes these after each step.
    pub(crate) news: Vec<FetchNews>,
    /// Kafka's `client.rack`, or empty.
    rack: String,
    /// The first value of [`SourceLine::answers_until_session`].
    answers_until_session: u32,
    /// The pause of a partition that is missing, or whose error goes to the owner.
    failure_pause_ms: u64,
}

impl Fetcher {
    pub(crate) fn new(network: &Network) -> Fetcher {
        Fetcher {
            network: network.clone(),
            lookout: Lookout::new(network),
            sources: BTreeMap::new(),
            inquiries: BTreeMap::new(),
            nearby: BTreeMap::new(),
            nearby_until_ms: u64::MAX,
            failures: BTreeMap::new(),
            missing: BTreeSet::new(),
            first_part: 0,
            news: Vec::new(),
            rack: String::new(),
            answers_until_session: QUIET_ANSWERS_MIN,
            failure_pause_ms: 0,
        }
    }

    /// For an owner that takes steps all the time. It keeps sessions, and notices new partitions.
    pub(crate) fn in_background(mut self, rack: Option<&str>, failure_pause_ms: u64) -> Fetcher {
        rack.unwrap_or_default().clone_into(&mut self.rack);
        self.answers_until_session = 0;
        (self.failure_pause_ms, self.lookout.every_ms) = (failure_pause_ms, REFRESH_EVERY_MS);
        self
    }

    pub(crate) fn lines(&mut self) -> impl Iterator<Item = &mut Line> {
        let sources = self.sources.values_mut().map(|source| &mut source.line);
        let inquiries = self.inquiries.values_mut().map(|(line, _)| line);
        sources.chain(inquiries).chain(&mut self.lookout.any.lines)
    }

    /// The brokers that have a fetch, and when its wait ends.
    pub(crate) fn fetches(&self) -> impl Iterator<Item = (BrokerId, u64)> {
        let sources = self.sources.iter();
        sources.filter_map(|(broker, source)| Some((*broker, source.fetch.as_ref()?.1)))
    }

    /// Whether a fetch waits for a connection or for a position.
    pub(crate) fn is_preparing(&self) -> bool {
        let mut sources = self.sources.values();
        !self.inquiries.is_empty() || sources.any(|it| it.fetch.is_none() && it.line.is_working())
    }

    pub(crate) fn is_looking(&self) -> bool {
        self.lookout.any.is_asking()
    }

    pub(crate) fn source_count(&self) -> usize {
        self.sources.len()
    }

    /// Gives up the fetch of a broker, because the next one would wait behind it.
    pub(crate) fn abandon(&mut self, broker: BrokerId, positions: &mut ReadPositions) {
        self.forget_moved(positions);
        if let Some(source) = self.sources.get_mut(&broker)
            && let Some((asked, _)) = source.fetch.take()
        {
            for partition in asked.keys() {
                positions.core.release(partition);
            }
            source.line.reset();
            source.session.reset();
            // The next connection may reach another core, which cannot end this session.
            source.answers_until_session = self.answers_until_session;
        }
    }

    /// Gives the quiet partitions back to the consumer if their session has ended, or if they may
    /// have another route. Returns whether there were any.
    fn wake_outdated(&mut self, core: &mut Consumer, router: &Router) -> bool {
        let revision = Some(router.revision());
        let mut has_woken = false;
        for source in self.sources.values_mut().filter(|it| it.fetch.is_none()) {
            let routed_in = std::mem::replace(&mut source.routed_in, revision);
            if routed_in != revision || !source.session.is_open() {
                for partition in source.session.wake_all().keys() {
                    core.release(partition);
                    has_woken = true;
                }
            }
        }
        has_woken
    }

    pub(crate) fn forget_moved(&mut self, positions: &mut ReadPositions) {
        let moved = std::mem::take(&mut positions.moved);
        if moved.is_empty() {
            return;
        }
        for source in self.sources.values_mut() {
            for partition in &moved {
                source.session.wake(partition);
                if let Some((asked, _)) = &mut source.fetch {
                    asked.remove(partition);
                }
            }
        }
        for (_, inquiry) in self.inquiries.values_mut() {
            inquiry.forget(|partition| moved.contains(partition));
        }
    }

    /// Why the first partition that is not read is not.
    pub(crate) fn trouble(
        &self,
        core: &Consumer,
        router: &Router,
        turn: &mut Turn,
    ) -> Option<String> {
        let sources = self.sources.iter().map(|(broker, it)| (broker, &it.line));
        let lines = sources.chain(self.inquiries.iter().map(|(broker, it)| (broker, &it.0)));
        let silent: Vec<_> = lines
            .filter(|(_, line)| line.is_silent(turn))
            .map(|it| *it.0)
            .collect();
        let is_sound = silent.is_empty() && self.failures.is_empty();
        let why = |partition: &TopicPartition| {
            let Some(broker) = source(&self.nearby, router, partition) else {
                return Some(format!("no leader of {partition} is known"));
            };
            let failure = self.failures.get(&Some(broker)).map(String::as_str);
            let why = failure.or(silent.contains(&broker).then_some("it does not answer"))?;
            Some(format!("broker {broker} of {partition}: {why}"))
        };
        if is_sound {
            return core.idle_partitions().find_map(why);
        }
        core.partitions()
            .find_map(why)
            .or_else(|| self.failures.get(&None).cloned())
    }

    fn note_failure(&mut self, broker: Option<BrokerId>, error: ClientError) {
        self.failures.insert(broker, error.to_string());
        // A broker that is away is looked for again.
        if !matches!(error, ClientError::Transport(_) | ClientError::GaveUp(_)) {
            self.news.push(FetchNews::Failure(error, None));
        }
    }

    fn note(
        &mut self,
        core: &mut Consumer,
        partition: &TopicPartition,
        outcome: Result<(), ClientError>,
    ) {
        if let Err(error) = outcome {
            if self.failure_pause_ms > 0 {
                core.lost(partition, self.network.now_ms() + self.failure_pause_ms);
            }
            self.news
                .push(FetchNews::Failure(error, Some(partition.clone())));
        }
    }

    fn apply(
        &mut self,
        finding: Finding,
        partition: TopicPartition,
        (core, router): (&mut Consumer, &mut Router),
    ) {
        let before = core.position(&partition);
        let outcome = finding.apply(&partition, (core, router), self.network.now_ms());
        self.note(core, &partition, outcome);
        if core.position(&partition) != before {
            self.news.push(FetchNews::Moved(partition, before));
        }
    }

    /// Finds the leaders, and the positions under them. A look at the cluster also asks for
    /// `topics`.
    pub(crate) fn locate(
        &mut self,
        (positions, router): (&mut ReadPositions, &mut Router),
        topics: &[String],
        turn: &mut Turn,
    ) {
        self.forget_moved(positions);
        let core = &mut positions.core;
        self.leave_silent(router, turn);
        self.wake_outdated(core, router);
        let is_missing = |it: &TopicPartition| {
            self.missing.contains(&it.topic) && router.partition(it).is_none()
        };
        if core
            .idle_partitions()
            .any(|it| router.leader(it).is_none() && !is_missing(it))
        {
            router.suspect();
        }
        let names = || {
            let own = core.partitions().map(|it| Arc::clone(&it.topic));
            let named = topics.iter().map(|name| Arc::from(name.as_str()));
            Vec::from_iter(own.chain(named).inserted::<BTreeSet<_>>())
        };
        self.lookout.keep_pace(core.config().retry_pause_ms);
        match self.lookout.refresh(router, turn, names) {
            Some(Ok(news)) => self.learn(news, core, router),
            Some(Err(error)) if error.ends_connection() => {
                drop(self.failures.insert(None, error.to_string()));
            }
            Some(Err(error)) => self.note_failure(None, error),
            None => {}
        }
        self.inquire(core, router, turn);
    }

    fn expire_nearby(&mut self, now_ms: u64) {
        if now_ms < self.nearby_until_ms {
            return;
        }
        self.nearby.retain(|_, (_, until_ms)| *until_ms > now_ms);
        let times = self.nearby.values().map(|(_, until_ms)| *until_ms);
        self.nearby_until_ms = times.fold(u64::MAX, u64::min);
        for source in self.sources.values_mut() {
            source.routed_in = None;
        }
    }

    /// Stops waiting for silent brokers whose partitions are fetched elsewhere now.
    fn leave_silent(&mut self, router: &mut Router, turn: &mut Turn) {
        self.expire_nearby(turn.now_ms);
        for (broker, source) in &mut self.sources {
            if source.line.is_silent(turn) {
                self.lookout.doubt(router, turn);
                self.nearby.retain(|_, (replica, _)| replica != broker);
                let is_here = |partition| router.leader(partition) == Some(*broker);
                let is_needless = source.fetch.as_ref().is_some_and(|(asked, _)| {
                    let mut all = asked.keys().chain(source.session.quiet()).peekable();
                    all.peek().is_none() || !all.all(is_here)
                });
                if router.broker(*broker).is_none() || is_needless {
                    source.line.fail(TransportError::TimedOut.into());
                    turn.again();
                }
            }
        }
        for (broker, (line, inquiry)) in &mut self.inquiries {
            if line.is_silent(turn) {
                self.lookout.doubt(router, turn);
                let asked = inquiry.partitions();
                if asked.is_empty() || asked.iter().any(|it| router.leader(it) != Some(*broker)) {
                    line.fail(TransportError::TimedOut.into());
                }
            }
        }
    }

    fn learn(&mut self, news: TopicNews, core: &mut Consumer, router: &Router) {
        self.wake_outdated(core, router);
        self.failures
            .retain(|broker, _| broker.is_some_and(|it| router.broker(it).is_some()));
        let absent = core
            .partitions()
            .filter(|it| router.partition(it).is_none())
            .map(|it| &it.topic);
        let empty = news
            .found
            .iter()
            .filter(|it| router.topic(it).is_some_and(|it| it.partitions.is_empty()));
        self.missing = news
            .refusals
            .keys()
            .chain(absent)
            .chain(empty)
            .cloned()
            .collect();
        if !self.missing.is_empty() {
            self.lookout.refresh_ms = self.network.now_ms() + self.failure_pause_ms;
        }
        self.sources.retain(|id, source| {
            let address = router.broker(*id).map(Broker::address);
            address.map(|it| source.line.aim(it)).is_some() || source.fetch.is_some()
        });
        self.news.push(FetchNews::Topics(news));
    }

    fn inquire(&mut self, core: &mut Consumer, router: &mut Router, turn: &mut Turn) {
        let take =
            |(broker, (line, _)): (&BrokerId, &mut (Line, Inquiry))| Some((*broker, line.take()?));
        while let Some((broker, answer)) = self.inquiries.iter_mut().find_map(take) {
            let (_, inquiry) = self.inquiries.remove(&broker).expect("it has just ended");
            let (findings, failure) = inquiry.findings(answer);
            match failure {
                Some(error) => self.note_failure(Some(broker), error),
                None => drop(self.failures.remove(&Some(broker))),
            }
            for (partition, finding) in findings {
                self.apply(finding, partition, (core, router));
            }
            turn.again();
        }
        let is_free = |leader: &BrokerId| !self.inquiries.contains_key(leader);
        for (leader, inquiry) in Inquiry::due((core, router), is_free, turn.now_ms) {
            let line = Line::new(&self.network, router.broker(leader).map(Broker::address));
            self.inquiries.insert(leader, (line, inquiry));
        }
        for (line, inquiry) in self.inquiries.values_mut() {
            if !line.is_asking() && line.is_ready(turn) {
                inquiry.send(line, core.config().isolation, turn);
            }
        }
        turn.is_due(core.next_time_ms(turn.now_ms));
    }

    /// Sends a fetch to each broker that has none, if `bounds` has some for it.
    pub(crate) fn fetch(
        &mut self,
        (core, router): (&mut Consumer, &Router),
        bounds: impl Fn(BrokerId) -> Option<FetchBounds>,
        turn: &mut Turn,
    ) -> Vec<BrokerId> {
        let now_ms = turn.now_ms;
        let config = *core.config();
        if self.wake_outdated(core, router) {
            // Their positions may need a check.
            turn.again();
        }
        let may_fetch = |broker, turn: &mut Turn| {
            // A fetch that began now would keep the other partitions of its leader waiting.
            let inquiry = self.inquiries.get(&broker);
            bounds(broker).is_some() && inquiry.is_none_or(|(line, _)| line.is_silent(turn))
        };
        let route = |partition: &TopicPartition| {
            let broker =
                source(&self.nearby, router, partition).filter(|it| may_fetch(*it, turn))?;
            let source = self.sources.entry(broker).or_insert_with(|| {
                let mut line = Line::new(&self.network, router.broker(broker).map(Broker::address));
                line.retry_pause_ms = line.retry_pause_ms.min(config.retry_pause_ms).max(1);
                SourceLine {
                    line,
                    session: FetchSession::default(),
                    answers_until_session: self.answers_until_session,
                    routed_in: Some(router.revision()),
                    fetch: None,
                    served: None,
                }
            });
            source.is_free(turn).then_some(broker)
        };
        let mut due = core.take_checked(router, route, now_ms);
        for (broker, source) in &mut self.sources {
            if source.session.quiet().len() > 0 && may_fetch(*broker, turn) && source.is_free(turn)
            {
                due.entry(*broker).or_default();
            }
        }
        let mut brokers = Vec::new();
        for (broker, positions) in due {
            let source = self.sources.get_mut(&broker).expect("it was found ready");
            let bounds = bounds(broker).expect("it was routed");
            let mut positions: Vec<_> = positions.into_iter().map(FetchPosition::of).collect();
            let first =
                positions.partition_point(|it| Some(&it.partition) <= source.served.as_ref());
            positions.rotate_left(first);
            source.fetch = Some((asked_for(&positions), now_ms + bounds.wait_ms()));
            let request = if source.uses_session() {
                let reader = (config.isolation, self.rack.as_str());
                source.session.request(positions, reader, bounds)
            } else {
                crate::driver::fetch_request(&positions, config.isolation, bounds)
            };
            let version = source.line.version(ApiKey::Fetch, i16::MAX);
            source.line.send_with(
                &request,
                version,
                (Vec::new(), Some(bounds.wait_ms())),
                turn,
            );
            brokers.push(broker);
        }
        brokers
    }

    /// Hands the answers that have come to `sink`. Returns the brokers whose fetches have ended.
    pub(crate) fn take_answers(
        &mut self,
        (positions, router): (&mut ReadPositions, &mut Router),
        sink: &mut RecordSink<'_>,
    ) -> Vec<BrokerId> {
        self.forget_moved(positions);
        let take = |(broker, source): (&BrokerId, &mut SourceLine)| {
            Some((
                *broker,
                source.line.take()?,
                source.fetch.take().unwrap_or_default().0,
            ))
        };
        let core = &mut positions.core;
        let mut brokers = Vec::new();
        for (broker, answer, mut asked) in
            self.sources.iter_mut().filter_map(take).collect::<Vec<_>>()
        {
            let reply = answer.map(|it| Arc::new(Reply::new(it)));
            let taken =
                reply.and_then(|it| self.take((broker, &it), &mut asked, (core, router), sink));
            if let Err(error) = taken {
                if let Some(source) = self.sources.get_mut(&broker) {
                    source.session.reset();
                    asked.append(&mut source.session.wake_all());
                }
                self.nearby.retain(|_, (replica, _)| *replica != broker);
                self.note_failure(Some(broker), error);
                router.suspect();
            }
            // What an answer without a session leaves out was not answered.
            for partition in asked.keys() {
                core.lost(partition, self.network.now_ms());
            }
            brokers.push(broker);
        }
        brokers
    }

    fn take(
        &mut self,
        (broker, reply): (BrokerId, &FetchReply),
        asked: &mut AskedPartitions,
        (core, router): (&mut Consumer, &mut Router),
        sink: &mut RecordSink<'_>,
    ) -> Result<(), ClientError> {
        let answer = reply.read()?;
        let source = self.sources.get_mut(&broker).expect("it has answered");
        source.line.throttled(answer.throttle_time_ms);
        if source
            .session
            .answered(ErrorCode::from_i16(answer.error_code), answer.session_id)
        {
            ClientError::check("fetch", answer.error_code, None)?;
        }
        self.failures.remove(&Some(broker));
        source.session.wake_answered(&answer, asked);
        let mut parts = answered(&answer, asked);
        let isolation = core.config().isolation;
        let uses_session = source.uses_session();
        if uses_session {
            let sound = parts.iter().filter(|(_, data)| data.error_code == 0);
            let ends = sound.map(|(it, data)| (it.clone(), readable_until(data, isolation)));
            let count = answer
                .responses
                .iter()
                .map(|topic| topic.partitions.len())
                .sum();
            source.session.note_ends(ends.collect(), count);
        } else if parts.iter().filter(|it| !has_records(&it.1)).count() >= QUIET_PARTITIONS_MIN {
            source.answers_until_session -= 1;
        }
        let served = parts.iter().rfind(|(_, data)| has_records(data));
        source.served = served.map(|(it, _)| it.clone()).or(source.served.take());
        self.first_part = (self.first_part + 1) % parts.len().max(1);
        parts.rotate_left(self.first_part);
        for (partition, data) in &parts {
            core.release(partition);
            if data.error_code == 0 && data.preferred_read_replica < 0 {
                let end = Some(readable_until(data, isolation));
                let data = Some(data);
                let taken = sink(
                    core,
                    FetchedPart {
                        broker,
                        partition,
                        reply,
                        data,
                        end,
                    },
                );
                self.note(core, partition, taken.map_err(Into::into));
            } else {
                self.redirect(partition, data, (core, router));
            }
        }
        if uses_session {
            self.take_left_out((broker, reply), asked, core, sink)?;
        }
        Ok(())
    }

    /// A session leaves out what has not changed. `sink` hears of that once for each partition.
    fn take_left_out(
        &mut self,
        (broker, reply): (BrokerId, &FetchReply),
        asked: &mut AskedPartitions,
        core: &mut Consumer,
        sink: &mut RecordSink<'_>,
    ) -> Result<(), ConsumeError> {
        let source = self.sources.get_mut(&broker).expect("it has answered");
        while let Some((partition, _)) = asked.pop_first() {
            source.session.note_quiet(&partition);
            let partition = &partition;
            let data = None;
            let end = source.session.end(partition);
            if let Some(end) = end {
                // A seek has made the consumer forget it.
                core.pass(partition, std::iter::empty(), end);
            }
            let part = FetchedPart {
                broker,
                partition,
                reply,
                data,
                end,
            };
            sink(core, part)?;
        }
        Ok(())
    }

    /// Takes a refusal, or the name of a closer replica.
    fn redirect(
        &mut self,
        partition: &TopicPartition,
        data: &PartitionData<'_>,
        (core, router): (&mut Consumer, &mut Router),
    ) {
        let replica = BrokerId(data.preferred_read_replica);
        let hint = &data.current_leader;
        let was_nearby = self.nearby.remove(partition).is_some();
        if data.error_code == 0 && router.broker(replica).is_some() {
            let until_ms = self.network.now_ms() + NEARBY_MS;
            self.nearby.insert(partition.clone(), (replica, until_ms));
            self.nearby_until_ms = self.nearby_until_ms.min(until_ms);
        } else if data.error_code == 0 || was_nearby {
            // A follower may be behind. Only the leader's word moves a position.
            self.apply(Finding::Unanswered, partition.clone(), (core, router));
        } else if hint.leader_id < 0
            || !router.heed(
                partition,
                BrokerId(hint.leader_id),
                LeaderEpoch(hint.leader_epoch),
            )
        {
            let finding = Finding::Refused(ErrorCode::from_i16(data.error_code));
            self.apply(finding, partition.clone(), (core, router));
        }
    }
}

fn has_records(data: &PartitionData<'_>) -> bool {
    data.records.bytes().is_some_and(|it| !it.is_empty())
}

/// The broker that a partition is fetched from.
fn source(
    nearby: &BTreeMap<TopicPartition, (BrokerId, u64)>,
    router: &Router,
    partition: &TopicPartition,
) -> Option<BrokerId> {
    let replica = nearby.get(partition).map(|(replica, _)| *replica);
    replica
        .filter(|it| router.broker(*it).is_some())
        .or_else(|| router.leader(partition))
}
