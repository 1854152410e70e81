//! A connection that a synchronous step can use. It opens when it is needed, and after a failure.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use streambus_proto::api::ApiKey;

use super::{Network, RETRY_MS, Turn, lock};
use crate::connection::Answer;
use crate::driver::fencing::SILENCE_MS;
use crate::driver::link::{Address, Link};
use crate::driver::{Pending, TransportError};
use crate::error::ClientError;
use crate::request::{EncodedRequest, Request};
use crate::versions::Versions;

type LinkWork = Pending<'static, Result<LinkState, ClientError>>;

#[derive(Default)]
enum LinkState {
    #[default]
    Closed,
    /// The next exchange connects.
    Needed,
    /// A frozen broker accepts connections. So its first answer is awaited like any other.
    Greeting(Box<Link>, i32),
    Open(Box<Link>),
    /// A future has the link. The mutex only makes it `Sync`.
    Busy(Mutex<LinkWork>),
}

/// Each request ends, in order, with an answer or with the failure of all that are left.
pub(crate) struct Line {
    network: Network,
    address: Option<Address>,
    state: LinkState,
    /// How long the answers to further requests may take.
    pub(super) timeout_ms: u64,
    /// The pause before it connects again.
    pub(super) retry_pause_ms: u64,
    /// Requests that the next exchange writes, with their batches.
    frames: Vec<(EncodedRequest, Vec<Arc<Vec<u8>>>)>,
    /// The correlation id of each request, and when its broker counts as silent.
    awaited: VecDeque<(i32, u64)>,
    answers: VecDeque<Answer>,
    failure: Option<ClientError>,
    /// When it last began to connect or sent. After a failure, when it may connect again.
    used_ms: u64,
}

impl std::fmt::Debug for Line {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Line({:?})", self.address)
    }
}

impl Line {
    pub(super) fn new(network: &Network, address: Option<Address>) -> Line {
        Line {
            network: network.clone(),
            address,
            state: LinkState::Closed,
            timeout_ms: network.config.connection.request_timeout_ms,
            retry_pause_ms: RETRY_MS,
            frames: Vec::new(),
            awaited: VecDeque::new(),
            answers: VecDeque::new(),
            failure: None,
            used_ms: 0,
        }
    }

    pub(super) fn address(&self) -> Option<&Address> {
        self.address.as_ref()
    }

    /// Follows a broker to another address. What is under way to the old one fails.
    pub(super) fn aim(&mut self, address: Address) {
        if self.address.as_ref() != Some(&address) {
            if self.is_waiting() {
                self.fail(TransportError::TimedOut.into());
            }
            (self.state, self.address, self.used_ms) = (LinkState::Closed, Some(address), 0);
        }
    }

    /// Whether a request can be sent now. If not, it connects or logs in.
    pub(super) fn is_ready(&mut self, turn: &mut Turn) -> bool {
        let is_rested = !self.is_waiting() && turn.now_ms > self.used_ms + SILENCE_MS;
        if let (LinkState::Open(link), true) = (&mut self.state, is_rested) {
            self.used_ms = turn.now_ms;
            // Brokers close idle connections.
            if link.is_closed() {
                self.state = LinkState::Closed;
            }
        }
        if let (LinkState::Closed, Some(address), None) =
            (&self.state, &self.address, &self.failure)
            && turn.is_due(self.used_ms)
        {
            let idle = self.network.pool.take(address, &self.network.config);
            self.state = idle.map_or(LinkState::Needed, |link| LinkState::Open(Box::new(link)));
            self.used_ms = turn.now_ms;
        }
        let has_room = self.awaited.len() < self.network.config.connection.in_flight_max;
        match std::mem::take(&mut self.state) {
            LinkState::Open(mut link)
                if has_room && self.frames.is_empty() && link.is_login_due() =>
            {
                self.used_ms = turn.now_ms;
                self.begin(async move { link.renew_login().await.map(|()| LinkState::Open(link)) });
            }
            other => self.state = other,
        }
        has_room && matches!(self.state, LinkState::Open(_))
    }

    fn begin(
        &mut self,
        work: impl Future<Output = Result<LinkState, ClientError>> + Send + 'static,
    ) {
        self.state = LinkState::Busy(Mutex::new(Box::pin(work)));
    }

    fn link(&mut self) -> &mut Link {
        match &mut self.state {
            LinkState::Open(link) => link,
            _ => unreachable!("the caller has found the line ready"),
        }
    }

    /// What the broker of a line that is ready serves.
    pub(super) fn versions(&mut self) -> &Versions {
        self.link().versions()
    }

    /// The version for a request on a line that is ready.
    pub(super) fn version(&mut self, key: ApiKey, last: i16) -> Result<i16, ClientError> {
        self.link().version_up_to(key, last)
    }

    /// Whether the broker of a line that is ready serves an API in version `first`, or later.
    pub(super) fn serves(&mut self, key: ApiKey, first: i16) -> bool {
        self.versions()
            .choose(key as i16, (first, i16::MAX))
            .is_ok()
    }

    /// Queues a request on a line that is ready, in no later version than `last`.
    pub(super) fn send<R: Request>(&mut self, request: &R, last: i16, turn: &mut Turn) {
        let version = self.version(R::KEY, last);
        self.send_with(request, version, (Vec::new(), Some(0)), turn);
    }

    /// As [`Line::send`], with the bytes of its splices. The broker may hold its answer for
    /// `wait_ms`. With `None`, it sends no answer.
    pub(super) fn send_with<R: Request>(
        &mut self,
        request: &R,
        version: Result<i16, ClientError>,
        (batches, wait_ms): (Vec<Arc<Vec<u8>>>, Option<u64>),
        turn: &mut Turn,
    ) {
        let timeout_ms = self.timeout_ms;
        let link = self.link();
        link.set_request_timeout(timeout_ms.saturating_add(wait_ms.unwrap_or(0)));
        let silent_ms = wait_ms.map(|wait_ms| turn.now_ms + wait_ms + link.silence_ms());
        let begun = version.and_then(|version| match wait_ms {
            Some(_) => link.begin_request(request, version),
            None => link.begin_unanswered(request, version),
        });
        match begun {
            Ok((id, frame)) => {
                self.used_ms = turn.now_ms;
                self.frames.push((frame, batches));
                self.awaited.extend(silent_ms.map(|at_ms| (id, at_ms)));
            }
            Err(error) => {
                self.fail(error);
                turn.again();
            }
        }
    }

    /// The next answer, or why none will come for any request so far.
    pub(super) fn take(&mut self) -> Option<Result<Answer, ClientError>> {
        let answer = self.answers.pop_front().map(Ok);
        answer.or_else(|| self.failure.take().map(Err))
    }

    /// An answer has said that a quota pauses the connection.
    pub(super) fn throttled(&mut self, throttle_time_ms: i32) {
        if let LinkState::Open(link) = &mut self.state {
            link.throttled(throttle_time_ms);
        }
    }

    /// Closes the connection. [`Line::take`] then has the error.
    pub(super) fn fail(&mut self, error: ClientError) {
        if let Some((host, port)) = &self.address {
            tracing::debug!(host, port, %error, "a connection has ended");
        }
        self.frames.clear();
        self.awaited.clear();
        (self.state, self.failure) = (LinkState::Closed, Some(error));
        self.used_ms = self.network.now_ms() + self.retry_pause_ms;
    }

    /// Forgets all requests. An idle connection goes to the pool.
    pub(super) fn reset(&mut self) {
        if let LinkState::Open(link) = std::mem::take(&mut self.state)
            && self.frames.is_empty()
        {
            self.network.pool.put(*link);
        }
        self.frames.clear();
        self.awaited.clear();
        self.answers.clear();
        self.failure = None;
    }

    /// Whether a request has not ended, or its end was not taken.
    pub(super) fn is_asking(&self) -> bool {
        !self.awaited.is_empty() || !self.answers.is_empty() || self.failure.is_some()
    }

    /// Whether it connects, logs in or writes.
    pub(crate) fn is_working(&self) -> bool {
        !self.frames.is_empty() || !matches!(self.state, LinkState::Closed | LinkState::Open(_))
    }

    fn is_waiting(&self) -> bool {
        self.is_working() || !self.awaited.is_empty()
    }

    /// Whether it waits for something that began less than `age_ms` ago.
    pub(crate) fn is_fresh(&self, age_ms: u64, turn: &mut Turn) -> bool {
        self.is_waiting() && !turn.is_due(self.used_ms + age_ms)
    }

    /// Whether its broker should have answered by now.
    pub(super) fn is_silent(&self, turn: &mut Turn) -> bool {
        let oldest = self.awaited.front().map(|(_, silent_ms)| *silent_ms);
        self.is_waiting() && turn.is_due(oldest.unwrap_or(self.used_ms + SILENCE_MS))
    }

    /// Reads the answers that have come. It never waits.
    pub(crate) fn collect(&mut self) {
        if let Err(error) = self.try_collect() {
            self.fail(error);
        }
    }

    fn try_collect(&mut self) -> Result<(), ClientError> {
        while let (LinkState::Open(link), Some((id, _))) = (&mut self.state, self.awaited.front())
            && let Some(answer) = link.take_arrived(*id)?
        {
            self.awaited.pop_front();
            self.answers.push_back(answer);
        }
        if let LinkState::Greeting(link, id) = &mut self.state
            && link.arrival(*id)?.is_some()
            && let LinkState::Greeting(link, id) = std::mem::take(&mut self.state)
        {
            let transport = Arc::clone(&self.network.transport);
            self.begin(async move {
                let link = link.finish(&*transport, id).await?;
                Ok(LinkState::Open(Box::new(link)))
            });
        }
        Ok(())
    }

    pub(super) fn is_busy(&self) -> bool {
        matches!(self.state, LinkState::Busy(_))
    }

    /// Its link, if an answer is awaited there.
    pub(super) fn listener(&mut self) -> Option<&mut Link> {
        match &mut self.state {
            LinkState::Open(link) if !self.awaited.is_empty() => Some(link),
            LinkState::Greeting(link, _) => Some(link),
            _ => None,
        }
    }

    /// Connects or writes. Returns whether the next step will find news.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, stall_max: Duration) -> bool {
        let mut is_news = true;
        match (std::mem::take(&mut self.state), &self.address) {
            (LinkState::Needed, Some((host, port))) => {
                let network = self.network.clone();
                let host = host.clone();
                let port = *port;
                self.begin(async move {
                    let mut config = network.config.of_link();
                    config.connect_timeout = stall_max;
                    let begun =
                        Link::begin(&*network.transport, &host, port, &config, network.clock);
                    let (link, id) = begun.await?;
                    Ok(LinkState::Greeting(Box::new(link), id))
                });
            }
            (LinkState::Open(mut link), _) if !self.frames.is_empty() => {
                let frames = std::mem::take(&mut self.frames);
                is_news = self.awaited.is_empty();
                self.begin(async move {
                    link.set_write_timeout(stall_max);
                    for (frame, batches) in frames {
                        let spliced: Vec<&[u8]> = batches.iter().map(|it| &it[..]).collect();
                        link.write(frame, &spliced).await?;
                    }
                    Ok(LinkState::Open(link))
                });
            }
            (other, _) => self.state = other,
        }
        let LinkState::Busy(work) = &self.state else {
            return false;
        };
        let polled = lock(work).as_mut().poll(cx);
        match polled {
            Poll::Pending => return false,
            Poll::Ready(Ok(state)) => self.state = state,
            Poll::Ready(Err(error)) => self.fail(error),
        }
        is_news || self.failure.is_some()
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.reset();
    }
}
