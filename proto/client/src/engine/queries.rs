//! Questions that any broker answers: where the leaders are, and where a coordinator is.

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{FindCoordinatorRequest, MetadataRequest};

use super::{Line, Network, RETRY_MS, Turn};
use crate::driver::fencing::SILENCE_MS;
use crate::driver::link::Address;
use crate::driver::{TransportError, metadata_request};
use crate::error::{ClientError, Refusal, refusal};
use crate::request::{Reply, Request};
use crate::router::{CoordinatorOf, Router, cluster_view};

/// The brokers that have one question at once.
const ASKED_MAX: usize = 4;
/// The shortest time between two looks at the cluster.
const PAUSE_MIN_MS: u64 = 10;
/// How often topics are asked for, so that new partitions are noticed.
pub(crate) const REFRESH_EVERY_MS: u64 = 30_000;
/// The last version of `FindCoordinator` that asks for a single coordinator, in the same fields as
/// the first version.
pub(crate) const FIND_ONE_LAST: i16 = 3;

/// Asks one broker, and one more after each second of silence. The first answer counts.
#[derive(Debug)]
pub(super) struct AnyBroker {
    network: Network,
    pub(super) lines: Vec<Line>,
    tried: Vec<Address>,
    /// When the next broker is asked.
    next_ms: u64,
}

impl AnyBroker {
    pub(super) fn new(network: &Network) -> AnyBroker {
        AnyBroker {
            network: network.clone(),
            lines: Vec::new(),
            tried: Vec::new(),
            next_ms: 0,
        }
    }

    pub(super) fn is_asking(&self) -> bool {
        !self.lines.is_empty()
    }

    pub(super) fn reset(&mut self) {
        self.lines.clear();
        self.tried.clear();
        self.next_ms = 0;
    }

    /// Call it in each step, until it has the answer or each address has failed.
    pub(super) fn ask<R: Request>(
        &mut self,
        last: i16,
        turn: &mut Turn,
        request: impl Fn() -> R,
    ) -> Option<Result<Reply<R>, ClientError>> {
        let ended = self.advance(turn).map(|ended| ended.map(Reply::new));
        if ended.is_some() {
            self.reset();
        }
        for line in &mut self.lines {
            if !line.is_asking() && line.is_ready(turn) {
                line.send(&request(), last, turn);
            }
        }
        ended
    }

    fn advance(
        &mut self,
        turn: &mut Turn,
    ) -> Option<Result<crate::connection::Answer, ClientError>> {
        let mut failure = ClientError::from(TransportError::TimedOut);
        let take = |(place, line): (usize, &mut Line)| Some((place, line.take()?));
        while let Some((place, ended)) = self.lines.iter_mut().enumerate().find_map(take) {
            // The next question goes to these last.
            let late = if ended.is_ok() {
                0..place
            } else {
                place..place + 1
            };
            for address in self
                .lines
                .drain(late)
                .filter_map(|it| it.address().cloned())
            {
                self.network.pool.note_silent(address);
            }
            match ended {
                Err(error) if error.ends_connection() => (failure, self.next_ms) = (error, 0),
                ended => return Some(ended),
            }
        }
        if !turn.is_due(self.next_ms) {
            return None;
        }
        self.next_ms = turn.now_ms + SILENCE_MS;
        let mut addresses = self.network.pool.addresses().into_iter();
        if let Some(address) = addresses.find(|it| !self.tried.contains(it)) {
            if self.lines.len() == ASKED_MAX {
                // The first keeps its whole timeout, because the cluster may only be slow.
                self.lines.remove(1);
            }
            self.tried.push(address.clone());
            self.lines.push(Line::new(&self.network, Some(address)));
            return None;
        }
        self.tried = self
            .lines
            .iter()
            .filter_map(Line::address)
            .cloned()
            .collect();
        self.lines.is_empty().then_some(Err(failure))
    }
}

/// What a look at the cluster has found, besides what the router has learned.
#[derive(Debug)]
pub(crate) struct TopicNews {
    /// When the look began.
    pub(crate) began_ms: u64,
    /// The topics that it has found.
    pub(crate) found: Vec<Arc<str>>,
    /// Those of them that are new to the router, or have replaced a topic of their name.
    pub(crate) new: Vec<Arc<str>>,
    /// Why it names no partitions of some topics.
    pub(crate) refusals: BTreeMap<Arc<str>, Refusal>,
}

/// Keeps a router's topics fresh.
#[derive(Debug)]
pub(super) struct Lookout {
    pub(super) any: AnyBroker,
    began_ms: u64,
    /// When it looks again, although nothing is wrong.
    pub(super) refresh_ms: u64,
    /// How long after a look that is. The router has a longer time of its own.
    pub(super) every_ms: u64,
    /// How much sooner than others it may look again.
    haste_ms: u64,
    doubted_ms: u64,
}

impl Lookout {
    pub(super) fn new(network: &Network) -> Lookout {
        Lookout {
            any: AnyBroker::new(network),
            began_ms: 0,
            refresh_ms: u64::MAX,
            every_ms: u64::MAX,
            haste_ms: 0,
            doubted_ms: 0,
        }
    }

    /// Lets it look as often as its owner retries.
    pub(super) fn keep_pace(&mut self, retry_pause_ms: u64) {
        self.haste_ms = RETRY_MS.saturating_sub(retry_pause_ms.max(PAUSE_MIN_MS));
    }

    /// A leader is silent, so the cluster may have replaced it.
    pub(super) fn doubt(&mut self, router: &mut Router, turn: &mut Turn) {
        if turn.is_due(self.doubted_ms) {
            self.doubted_ms = turn.now_ms + SILENCE_MS / 2;
            router.suspect();
        }
    }

    /// Looks at these topics, if the router is old or in doubt.
    pub(super) fn refresh(
        &mut self,
        router: &mut Router,
        turn: &mut Turn,
        topics: impl FnOnce() -> Vec<Arc<str>>,
    ) -> Option<Result<TopicNews, ClientError>> {
        if turn.is_due(self.refresh_ms) {
            router.suspect();
        }
        turn.is_due(router.refresh_at_ms().saturating_sub(self.haste_ms));
        if !self.any.is_asking() && !router.refresh_due(turn.now_ms + self.haste_ms) {
            return None;
        }
        let topics = topics();
        if topics.is_empty() {
            self.any.reset();
            return None;
        }
        self.look(
            router,
            turn,
            Some(&topics.iter().map(|it| &**it).collect::<Vec<_>>()),
        )
    }

    /// Looks at these topics, or at all. Call it in each step, until it has the result.
    pub(super) fn look(
        &mut self,
        router: &mut Router,
        turn: &mut Turn,
        topics: Option<&[&str]>,
    ) -> Option<Result<TopicNews, ClientError>> {
        if !self.any.is_asking() {
            self.began_ms = turn.now_ms;
        }
        let reply = self.any.ask(i16::MAX, turn, || metadata_request(topics))?;
        router.asked(turn.now_ms);
        turn.again();
        Some(reply.and_then(|reply| self.learn(&reply, router, turn.now_ms)))
    }

    fn learn(
        &mut self,
        reply: &Reply<MetadataRequest<'_>>,
        router: &mut Router,
        now_ms: u64,
    ) -> Result<TopicNews, ClientError> {
        let answer = reply.read()?;
        let mut refusals = BTreeMap::new();
        for topic in &answer.topics {
            let refused = refusal(topic.error_code, None);
            let refused = refused.filter(|it| it.code != ErrorCode::LeaderNotAvailable);
            refusals.extend(topic.name.as_deref().map(Arc::from).zip(refused));
        }
        let (view, missing) = cluster_view(&answer);
        for name in &missing {
            router.forget(name);
        }
        let topics = view.topics.iter();
        let new = topics
            .clone()
            .filter(|it| router.topic(&it.name).map(|known| known.id) != Some(it.id));
        let news = TopicNews {
            began_ms: self.began_ms,
            found: topics.map(|it| Arc::clone(&it.name)).collect(),
            new: new.map(|it| Arc::clone(&it.name)).collect(),
            refusals,
        };
        self.any.network.pool.learn(&view.brokers);
        router.learn(view, now_ms);
        self.refresh_ms = now_ms.saturating_add(self.every_ms);
        Ok(news)
    }
}

/// Lines to the coordinator of a group or of a transactional id. They follow it when it moves.
#[derive(Debug)]
pub(super) struct CoordinatorLines<const COUNT: usize> {
    of: CoordinatorOf,
    pub(super) id: String,
    finder: AnyBroker,
    /// Nothing is sent until the coordinator is found anew.
    pub(super) is_lost: bool,
    ask_ms: u64,
    /// How often it was looked for during the present silence.
    doubts: u64,
    pub(super) lines: [Line; COUNT],
}

impl<const COUNT: usize> CoordinatorLines<COUNT> {
    pub(super) fn new(network: &Network, of: CoordinatorOf, id: &str) -> Self {
        CoordinatorLines {
            of,
            id: id.to_owned(),
            finder: AnyBroker::new(network),
            is_lost: true,
            ask_ms: 0,
            doubts: 0,
            lines: std::array::from_fn(|_| Line::new(network, None)),
        }
    }

    pub(super) fn all(&mut self) -> impl Iterator<Item = &mut Line> {
        self.lines.iter_mut().chain(&mut self.finder.lines)
    }

    pub(super) fn pause_until(&mut self, at_ms: u64, turn: &mut Turn) {
        self.ask_ms = at_ms;
        turn.is_due(at_ms);
    }

    /// The line at this place, if a request can be sent on it now.
    pub(super) fn ready(&mut self, place: usize, turn: &mut Turn) -> Option<&mut Line> {
        let line = &mut self.lines[place];
        (!self.is_lost && line.is_ready(turn)).then_some(line)
    }

    /// Looks for the coordinator, if it is lost or silent.
    pub(super) fn step(&mut self, turn: &mut Turn) -> Result<(), ClientError> {
        let is_silent = self.lines.iter().any(|line| line.is_silent(turn));
        if !is_silent {
            self.doubts = 0;
        }
        // A rebalance may take minutes, and all its members wait.
        let pause_ms = if self.is_lost {
            0
        } else {
            SILENCE_MS * (1 + self.doubts / 4)
        };
        let is_due = (self.is_lost || is_silent) && turn.is_due(self.ask_ms + pause_ms);
        if !is_due && !self.finder.is_asking() {
            return Ok(());
        }
        let request = || FindCoordinatorRequest {
            key: self.id.as_str().into(),
            key_type: self.of as i8,
            ..Default::default()
        };
        let Some(reply) = self.finder.ask(FIND_ONE_LAST, turn, request) else {
            return Ok(());
        };
        (self.ask_ms, self.doubts) = (turn.now_ms, self.doubts + 1);
        let reply = reply?;
        let answer = reply.read()?;
        let what = format!("coordinator of {}", self.id);
        ClientError::check(what, answer.error_code, answer.error_message.as_deref())?;
        let port = u16::try_from(answer.port).unwrap_or_default();
        for line in &mut self.lines {
            line.aim((answer.host.to_string(), port));
        }
        self.is_lost = false;
        Ok(())
    }
}
