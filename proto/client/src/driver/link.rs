//! One connection to one broker: a transport, who is waiting on it, and what the broker serves.

mod any;
#[cfg(unix)]
mod kerberos;
mod login;

use std::collections::VecDeque;
use std::time::Duration;

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::api_versions_request::ApiVersionsRequest;

use super::fencing::SILENCE_MS;
use super::transport::{Clock, Stream, Transport, TransportError};
use crate::connection::{Answer, Connection, ConnectionConfig};
use crate::error::ClientError;
use crate::request::{EncodedRequest, Reply, Request, encode};
use crate::security::Login;
use crate::versions::Versions;
pub(crate) use any::await_any;

/// A host and a port.
pub(crate) type Address = (String, u16);

/// What a link needs to know.
#[derive(Debug, Clone)]
pub(crate) struct LinkConfig {
    pub(crate) client_id: String,
    pub(crate) connect_timeout: Duration,
    pub(crate) connection: ConnectionConfig,
    pub(crate) poll: bool,
}

#[derive(Debug)]
pub(crate) struct Link {
    stream: Box<dyn Stream>,
    address: Address,
    /// What [`Link::listen`] has met, for the next look at the answers.
    failure: Option<TransportError>,
    /// When [`Link::wait_no_longer`] last got bytes.
    heard_ms: u64,
    /// The end of a pause for a quota.
    paused_until_ms: u64,
    /// Set while a frame is written. If that is cancelled, no other frame can follow.
    is_writing: bool,
    /// Whether waits for it poll instead of sleeping.
    polls: bool,
    connection: Connection,
    versions: Versions,
    client_id: String,
    clock: Clock,
    /// Answers that came while another was waited for, in the order they came.
    early: VecDeque<Answer>,
    early_max: usize,
    /// The login, and when it must be repeated, if the broker limits its session.
    renewal: Option<(Login, u64)>,
}

/// The version of `ApiVersions` asked first: known to brokers since 2.4, and the first that says
/// who asks.
const API_VERSIONS_FIRST: i16 = 3;

impl Link {
    /// Connects and learns what the broker serves.
    pub(crate) async fn open(
        transport: &dyn Transport,
        host: &str,
        port: u16,
        config: &LinkConfig,
        clock: Clock,
    ) -> Result<Self, ClientError> {
        let (link, asked) = Link::begin(transport, host, port, config, clock).await?;
        link.finish(transport, asked).await
    }

    /// The first half of [`Link::open`]. It also returns the id of the answer that comes next.
    pub(crate) async fn begin(
        transport: &dyn Transport,
        host: &str,
        port: u16,
        config: &LinkConfig,
        clock: Clock,
    ) -> Result<(Self, i32), ClientError> {
        let mut link = Link {
            stream: transport
                .connect(host, port, config.connect_timeout)
                .await?,
            address: (host.to_owned(), port),
            failure: None,
            heard_ms: 0,
            paused_until_ms: 0,
            is_writing: false,
            polls: config.poll,
            connection: Connection::new(config.connection),
            versions: Versions::default(),
            client_id: config.client_id.clone(),
            clock,
            early: VecDeque::new(),
            early_max: config.connection.in_flight_max,
            renewal: None,
        };
        link.stream.set_polling(config.poll);
        let asked = link.ask_versions(API_VERSIONS_FIRST).await?;
        Ok((link, asked))
    }

    /// The second half.
    pub(crate) async fn finish(
        mut self,
        transport: &dyn Transport,
        asked: i32,
    ) -> Result<Self, ClientError> {
        self.versions = self.read_versions(asked).await?;
        if let Some(login) = transport.login() {
            self.log_in(login.clone()).await?;
        }
        Ok(self)
    }

    /// The stream, for a caller that speaks the protocol itself from here on.
    pub(crate) fn into_stream(self) -> Box<dyn Stream> {
        self.stream
    }

    async fn ask_versions(&mut self, version: i16) -> Result<i32, ClientError> {
        let request = ApiVersionsRequest {
            client_software_name: streambus_proto::in_process::OWN_SOFTWARE.into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..ApiVersionsRequest::default()
        };
        self.send_in(&request, version, &[]).await
    }

    async fn read_versions(&mut self, asked: i32) -> Result<Versions, ClientError> {
        let mut reply = self.wait::<ApiVersionsRequest>(asked).await?;
        // A refusal of the version is in the form of version 0, and so starts with the code.
        let refused = reply.read_as(0).is_ok_and(|answer| {
            ErrorCode::from_i16(answer.error_code) == ErrorCode::UnsupportedVersion
        });
        if refused {
            let asked = self.ask_versions(0).await?;
            reply = self.wait(asked).await?;
        }
        let answer = reply.read()?;
        ClientError::check("api versions", answer.error_code, None)?;
        Ok(Versions::of(&answer))
    }

    /// See [`Connection::set_request_timeout`].
    pub(crate) fn set_request_timeout(&mut self, timeout_ms: u64) {
        self.connection.set_request_timeout(timeout_ms);
    }

    /// See [`Connection::throttled`].
    pub(crate) fn throttled(&mut self, throttle_time_ms: i32) {
        let now_ms = self.clock.now_ms();
        self.connection.throttled(throttle_time_ms, now_ms);
        self.paused_until_ms = now_ms + u64::try_from(throttle_time_ms).unwrap_or(0);
    }

    /// How long a request that is sent now may stay unanswered before its broker is doubted.
    pub(crate) fn silence_ms(&self) -> u64 {
        SILENCE_MS + self.paused_until_ms.saturating_sub(self.clock.now_ms())
    }

    pub(crate) fn set_write_timeout(&mut self, timeout: Duration) {
        self.stream.set_write_timeout(timeout);
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    /// Whether nobody waits for an answer on it.
    pub(crate) fn is_idle(&self) -> bool {
        self.connection.in_flight() == 0 && self.early.is_empty() && !self.is_writing
    }

    /// Whether the broker has closed an idle link, or has sent what nobody asked for.
    pub(crate) fn is_closed(&mut self) -> bool {
        !matches!(self.stream.read_arrived(self.connection.space()), Ok(None))
    }

    /// Waits for more bytes, at most `wait`. Dropping the future loses nothing.
    pub(crate) async fn listen(&mut self, wait: Duration) {
        let left_ms = |due_ms: u64| due_ms.saturating_sub(self.clock.now_ms());
        let left = self.connection.deadline_ms().map(left_ms);
        let wait = left.map_or(wait, |left| wait.min(Duration::from_millis(left)));
        match self.stream.read(self.connection.space(), wait).await {
            Ok(count) => self.connection.arrived(count),
            Err(TransportError::TimedOut) => {}
            Err(error) => self.failure = Some(error),
        }
    }

    /// Fails if [`Link::listen`] has found the connection broken.
    pub(crate) fn check(&mut self) -> Result<(), TransportError> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// The version in which `key` is spoken here.
    pub(crate) fn version(&self, key: ApiKey) -> Result<i16, ClientError> {
        self.version_up_to(key, i16::MAX)
    }

    pub(crate) fn version_up_to(&self, key: ApiKey, last: i16) -> Result<i16, ClientError> {
        let ours = key.info();
        let ours = (ours.first, ours.last.min(last));
        Ok(self.versions.choose(key as i16, ours)?)
    }

    pub(crate) fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Sends and returns at once, with the id to wait for. `spliced` are the bytes of the
    /// request's `Records::Splice`, in order.
    pub(crate) async fn send<R: Request>(
        &mut self,
        request: &R,
        spliced: &[&[u8]],
    ) -> Result<i32, ClientError> {
        let version = self.prepare(R::KEY, i16::MAX).await?;
        self.send_in(request, version, spliced).await
    }

    /// Logs in again if that is due. Returns the version for the next request.
    pub(crate) async fn prepare(&mut self, key: ApiKey, last: i16) -> Result<i16, ClientError> {
        let version = self.version_up_to(key, last)?;
        self.renew_login().await?;
        Ok(version)
    }

    /// Sends what will not be answered.
    pub(crate) async fn send_unanswered<R: Request>(
        &mut self,
        request: &R,
        spliced: &[&[u8]],
    ) -> Result<(), ClientError> {
        let version = self.prepare(R::KEY, i16::MAX).await?;
        let (_, outgoing) = self.begin_unanswered(request, version)?;
        self.write(outgoing, spliced).await
    }

    /// As [`Link::begin_request`], for what will not be answered.
    pub(crate) fn begin_unanswered<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<(i32, EncodedRequest), ClientError> {
        let id = self.connection.begin_unanswered();
        Ok((id, encode(request, version, id, &self.client_id)?))
    }

    async fn send_in<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        spliced: &[&[u8]],
    ) -> Result<i32, ClientError> {
        let (id, outgoing) = self.begin_request(request, version)?;
        self.write(outgoing, spliced).await?;
        Ok(id)
    }

    /// Returns the id to wait for, and the frame that must be written next.
    pub(crate) fn begin_request<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<(i32, EncodedRequest), ClientError> {
        let id = self
            .connection
            .begin(R::KEY as i16, version, self.clock.now_ms())?;
        Ok((id, encode(request, version, id, &self.client_id)?))
    }

    pub(crate) async fn write(
        &mut self,
        outgoing: EncodedRequest,
        spliced: &[&[u8]],
    ) -> Result<(), ClientError> {
        assert_eq!(
            outgoing.splices.len(),
            spliced.len(),
            "every splice has its bytes"
        );
        let mut rest = outgoing.bytes.as_slice();
        let mut position = 0;
        let mut parts = Vec::with_capacity(2 * spliced.len() + 1);
        for (splice, bytes) in outgoing.splices.iter().zip(spliced) {
            assert_eq!(splice.len, bytes.len(), "the length was announced");
            let (before, after) = rest.split_at(splice.position - position);
            parts.extend([before, bytes]);
            (position, rest) = (splice.position, after);
        }
        parts.push(rest);
        if std::mem::replace(&mut self.is_writing, true) {
            return Err(TransportError::Closed.into());
        }
        self.stream.write(&parts).await?;
        self.is_writing = false;
        Ok(())
    }

    /// Waits for the answer with this id.
    pub(crate) async fn wait<R: Request>(
        &mut self,
        correlation_id: i32,
    ) -> Result<Reply<R>, ClientError> {
        self.answer(correlation_id).await.map(Reply::new)
    }

    /// As [`Link::wait`], for a request of any type.
    pub(crate) async fn answer(&mut self, correlation_id: i32) -> Result<Answer, ClientError> {
        if let Some(place) = self
            .early
            .iter()
            .position(|answer| answer.request.correlation_id == correlation_id)
            && let Some(answer) = self.early.remove(place)
        {
            return Ok(answer);
        }
        loop {
            let answer = self.receive(u64::MAX).await?;
            if answer.request.correlation_id == correlation_id {
                return Ok(answer);
            }
            self.keep(answer);
        }
    }

    /// Keeps an answer for whoever waits for it. As many are wanted as were under way at once; what
    /// is older was left behind by somebody who went away, such as a call that was dropped.
    fn keep(&mut self, answer: Answer) {
        if self.early.len() >= self.early_max {
            self.early.pop_front();
        }
        self.early.push_back(answer);
    }

    /// Takes the answer with this id if it has come.
    pub(crate) fn wait_no_longer<R: Request>(
        &mut self,
        correlation_id: i32,
    ) -> Result<Option<Reply<R>>, ClientError> {
        Ok(self.take_arrived(correlation_id)?.map(Reply::new))
    }

    /// As [`Link::wait_no_longer`], for a request of any type.
    pub(crate) fn take_arrived(
        &mut self,
        correlation_id: i32,
    ) -> Result<Option<Answer>, ClientError> {
        Ok(self
            .arrival(correlation_id)?
            .and_then(|place| self.early.remove(place)))
    }

    /// Reads what has come. Returns the place of the answer with this id among the early ones.
    pub(crate) fn arrival(&mut self, correlation_id: i32) -> Result<Option<usize>, ClientError> {
        loop {
            while let Some(answer) = self.connection.take_answer()? {
                self.keep(answer);
            }
            let is_it = |answer: &Answer| answer.request.correlation_id == correlation_id;
            if let Some(place) = self.early.iter().position(is_it) {
                return Ok(Some(place));
            }
            self.check()?;
            let Some(count) = self.stream.read_arrived(self.connection.space())? else {
                let late = self
                    .connection
                    .deadline_ms()
                    .is_some_and(|d| d <= self.clock.now_ms());
                return if late {
                    Err(TransportError::TimedOut.into())
                } else {
                    Ok(None)
                };
            };
            self.heard_ms = self.clock.now_ms();
            self.connection.arrived(count);
        }
    }

    /// Whether the answer to the last request comes within this time. [`Link::wait`] then has it.
    pub(crate) async fn is_answered_within(
        &mut self,
        correlation_id: i32,
        wait_ms: u64,
    ) -> Result<bool, ClientError> {
        let end_ms = self.clock.now_ms().saturating_add(wait_ms);
        let wanted = |answer: &Answer| answer.request.correlation_id == correlation_id;
        if self.early.iter().any(wanted) {
            return Ok(true);
        }
        loop {
            match self.receive(end_ms).await {
                Ok(answer) if answer.request.correlation_id == correlation_id => {
                    self.early.push_back(answer);
                    return Ok(true);
                }
                Ok(other) => self.keep(other),
                Err(ClientError::Transport(TransportError::TimedOut))
                    if self.connection.deadline_ms() > Some(end_ms) =>
                {
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits for the next answer, whatever it answers, at most until `end_ms`.
    async fn receive(&mut self, end_ms: u64) -> Result<Answer, ClientError> {
        loop {
            if let Some(answer) = self.connection.take_answer()? {
                return Ok(answer);
            }
            let deadline_ms = self.connection.deadline_ms().unwrap_or(0).min(end_ms);
            let left = deadline_ms.saturating_sub(self.clock.now_ms());
            self.check()?;
            let space = self.connection.space();
            let count = match left {
                // An answer that came while the caller was busy is not late.
                0 => (self.stream.read_arrived(space)?).ok_or(TransportError::TimedOut)?,
                _ => self.stream.read(space, Duration::from_millis(left)).await?,
            };
            self.connection.arrived(count);
        }
    }
}
