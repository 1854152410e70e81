//! One connection: reads requests and sends responses in the same order.
//!
//! Each connection has two tasks. The reader takes frames from the socket, starts their requests
//! and puts the pending responses into a queue. The writer awaits the responses in order and sends
//! those that are ready with one call. This lets many produce requests of one client share a sync.
//! If a client does not read its responses, the queue fills up and the client is not read either.

pub(super) mod accept;
mod entrance;
pub(super) mod in_process;
mod pipe;
mod progress_deadline;
mod sending;
mod socket;
mod tunnel;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::{poll_fn, ready};
use std::mem::size_of_val;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use streambus_broker_shard::LongWork;
use streambus_proto::frame::{FrameError, LENGTH_BYTES, frame_length};
use streambus_settings::memory::ORDINARY_REQUEST_BYTES;
use streambus_shards::sync::{Notify, either};
use streambus_shards::{Buf, BufMut, now, spawn, timeout};
use streambus_telemetry::RefusalReason;

use crate::answer::{Answer, ResponseFuture};
use crate::broker::Broker;
use crate::close_reason::CloseReason;
use crate::conn::Conn;
use crate::dispatch::{check_announced, dispatch};
use crate::in_flight::{Charge, Claimant};
use crate::response::Slices;
use progress_deadline::{ProgressDeadline, READ_STEP_BYTES, WRITE_STEP_BYTES};
use sending::{Answers, STALL_PARTS, SendError, send};
use socket::Socket;

/// The buffer of an idle connection, which is all that it holds.
const IDLE_BYTES: usize = 4 << 10;
/// The buffer for requests of ordinary size, taken from a pool.
const READ_BYTES: usize = ORDINARY_REQUEST_BYTES;
/// Requests that do not fit the pooled sizes get a buffer of this many times the bytes received so
/// far, repeatedly. So the length that a request claims never decides how much is allocated.
const GROWTH: usize = 4;
/// If the request needs less than this many times the bytes received so far, allocate all of it.
/// The copy is then small compared with the request.
const LAST_GROWTH: usize = 2 * GROWTH;
/// Bytes that are copied to a larger buffer before other tasks run.
const COPIED_PER_STEP: usize = 256 << 10;
const POOLED_BYTES: [usize; 3] = [READ_BYTES, 256 << 10, 1 << 20];
/// How long a connection that sent much keeps its buffer after it becomes idle.
const KEEP_MEMORY: Duration = Duration::from_secs(1);
/// The most responses that are sent with one call.
const COALESCED_MAX: usize = 64;
/// No further response is added to a call that has this many bytes.
const COALESCED_BYTES_MAX: usize = 1 << 20;

enum ResponseBody {
    Now(Slices),
    Later(ResponseFuture),
    Fetched(ResponseFuture),
}

/// A response in the queue, and the memory that it holds until it is sent.
struct QueuedResponse {
    answer: ResponseBody,
    charge: Charge,
}

/// The state shared by reader and writer.
struct ConnectionState {
    queue: RefCell<VecDeque<QueuedResponse>>,
    /// Bytes of unanswered requests and of responses that are being sent.
    in_flight: Cell<usize>,
    /// Notified when a response is queued, or when the reader has ended.
    queued: Notify,
    /// Notified when a response was sent.
    sent: Notify,
    reader_ended: Cell<bool>,
    writer_ended: Cell<bool>,
    /// Whether the last request waits for other members of its group.
    member_waits: Cell<bool>,
    /// Why a request without a response closes the connection. Such requests run on their own.
    refused: RefCell<Option<CloseReason>>,
}

impl ConnectionState {
    /// Counts bytes for this connection and for its core.
    fn charge(&self, broker: &Broker, bytes: usize) -> Charge {
        self.in_flight.set(self.in_flight.get() + bytes);
        broker.in_flight.charge(bytes)
    }

    /// Counts bytes that were added to a charge.
    fn count(&self, bytes: usize) {
        self.in_flight.set(self.in_flight.get() + bytes);
    }

    /// Frees what [`ConnectionState::charge`] counted.
    fn give_back(&self, charge: Charge) {
        self.in_flight.set(self.in_flight.get() - charge.bytes());
        drop(charge);
    }

    /// Waits until a request that waits for other members is answered. A request behind it would
    /// hold its room on the core for minutes, or even the one turn above the limit. As in Kafka,
    /// the socket is not read meanwhile.
    async fn member_answered(&self) -> Result<(), ConnectionEnd> {
        while self.member_waits.get() && self.in_flight.get() > 0 {
            if self.writer_ended.get() {
                return Err(ConnectionEnd::Closed);
            }
            self.sent.notified().await;
        }
        self.member_waits.set(false);
        Ok(())
    }
}

/// Why a connection ended, for the log.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionEnd {
    #[error("the client closed it")]
    Closed,
    #[error("the node stops")]
    Draining,
    #[error("no request for {0:?}")]
    Idle(Duration),
    #[error(
        "a request was not complete, and less than {READ_STEP_BYTES} bytes of it came within {0:?}"
    )]
    SlowRequest(Duration),
    #[error("no login within security.login_timeout_ms, {0:?}")]
    SlowLogin(Duration),
    #[error("TLS failed: {0}")]
    Handshake(String),
    #[error("{0}")]
    Frame(#[from] streambus_proto::frame::FrameError),
    #[error("{0}")]
    Refused(#[from] CloseReason),
    #[error("{0}")]
    Socket(#[from] std::io::Error),
}

/// Serves a connection until it ends. `begun` has the bytes that were read from it already.
async fn serve(
    broker: Rc<Broker>,
    stream: Socket,
    conn: Rc<Conn>,
    begun: Option<BufMut>,
) -> ConnectionEnd {
    // A service of another node may connect to each core for one call. That counts once.
    let is_repeat = conn.service_number.is_some() && broker.shard.core().0 != 0;
    let is_client = !conn.is_in_process && !conn.principal.is_service() && !is_repeat;
    let _counted = match conn.principal.tenant().filter(|_| is_client) {
        Some(tenant) => {
            let Ok(counted) = Box::pin(broker.admit_connection(tenant)).await else {
                stream.shutdown();
                return CloseReason::OverQuota.into();
            };
            Some(counted)
        }
        None => None,
    };
    let _watching = entrance::watch_user(&broker, &conn, &stream);
    let shared = Rc::new(ConnectionState {
        queue: RefCell::new(VecDeque::new()),
        in_flight: Cell::new(0),
        queued: Notify::new(),
        sent: Notify::new(),
        reader_ended: Cell::new(false),
        writer_ended: Cell::new(false),
        member_waits: Cell::new(false),
        refused: RefCell::new(None),
    });
    let writer = spawn(write(
        Rc::clone(&broker),
        Rc::clone(&conn),
        stream.clone(),
        Rc::clone(&shared),
    ));
    let mut reader = RequestReader {
        stream: stream.clone(),
        buf: begun,
        grown: None,
        progress_deadline: None,
        sends_much: false,
        last_frame_bytes: 0,
    };
    let ended = read(&broker, &mut reader, &conn, &shared).await;
    shared.reader_ended.set(true);
    shared.queued.notify_one();
    match ended {
        // The client broke the protocol or the node stops: send the pending responses, then close.
        ConnectionEnd::Draining | ConnectionEnd::Frame(_) | ConnectionEnd::Refused(_) => {
            writer.await;
        }
        // The client has gone: drop the pending responses. A fetch might wait for minutes.
        ConnectionEnd::Closed
        | ConnectionEnd::Idle(_)
        | ConnectionEnd::SlowRequest(_)
        | ConnectionEnd::SlowLogin(_)
        | ConnectionEnd::Handshake(_)
        | ConnectionEnd::Socket(_) => drop(writer),
    }
    stream.shutdown();
    broker.share_sessions.disconnected(conn.key());
    let refused = shared.refused.take();
    refused.map_or(ended, ConnectionEnd::from)
}

async fn read(
    broker: &Rc<Broker>,
    reader: &mut RequestReader,
    conn: &Rc<Conn>,
    shared: &Rc<ConnectionState>,
) -> ConnectionEnd {
    loop {
        if let Some(reason) = conn
            .session
            .as_ref()
            .and_then(|session| session.ended.get())
        {
            return CloseReason::LoggedOut(reason).into();
        }
        if let Err(ended) = has_room(broker, shared).await {
            return ended;
        }
        let frame = match reader.next(broker, conn, shared).await {
            Ok(frame) => frame,
            Err(ended) => return ended,
        };
        // Charge the request before it starts: a batch may have to wait for a full lane, and its
        // request stays in memory. A large one keeps the charge of its buffer, and so its turn.
        let grown = reader.grown.take();
        let mut charge = grown.unwrap_or_else(|| broker.in_flight.charge(frame.len()));
        let frame_bytes = charge.bytes();
        assert!(frame_bytes >= frame.len(), "a buffer holds its frame");
        shared.count(frame_bytes);
        let begun = {
            let mut dispatching = pin!(dispatch(broker, conn, frame, &mut charge));
            poll_fn(|cx| conn.quotas.timed(|| dispatching.as_mut().poll(cx))).await
        };
        shared.count(charge.bytes() - frame_bytes);
        let member_waits = matches!(begun, Ok(Answer::AfterMembers(_)));
        shared.member_waits.set(member_waits);
        let (answer, answer_bytes) = match begun {
            Ok(Answer::Nothing) => {
                shared.give_back(charge);
                continue;
            }
            Ok(Answer::Quiet(rest)) => {
                // This runs in its own task, because it must finish even if the connection ends.
                // Its bytes count until then.
                let shared = Rc::clone(shared);
                let stream = reader.stream.clone();
                let counted = async move {
                    if let Err(refused) = rest.await {
                        shared.refused.replace(Some(refused));
                        // Closing the socket also ends the reader.
                        stream.shutdown();
                    }
                    shared.give_back(charge);
                    shared.sent.notify_one();
                };
                spawn(counted).detach();
                continue;
            }
            Ok(Answer::Now(slices)) => {
                let bytes = bytes_of(&slices);
                (ResponseBody::Now(slices), bytes)
            }
            Ok(Answer::Later(later) | Answer::AfterMembers(later)) => {
                let bytes = size_of_val(&*later);
                (ResponseBody::Later(timed(conn, later)), bytes)
            }
            Ok(Answer::Fetched(later)) => {
                let bytes = size_of_val(&*later);
                (ResponseBody::Fetched(timed(conn, later)), bytes)
            }
            Err(refused) => {
                shared.give_back(charge);
                return refused.into();
            }
        };
        charge.merge(shared.charge(broker, answer_bytes));
        shared
            .queue
            .borrow_mut()
            .push_back(QueuedResponse { answer, charge });
        shared.queued.notify_one();
    }
}

/// Makes the rest of a request pay for its time, if that has a quota.
fn timed(conn: &Rc<Conn>, mut later: ResponseFuture) -> ResponseFuture {
    if !conn.quotas.is_timed() {
        return later;
    }
    let conn = Rc::clone(conn);
    Box::pin(poll_fn(move |cx| {
        conn.quotas.timed(|| later.as_mut().poll(cx))
    }))
}

/// Waits until the next request may be read. The connection must have few enough requests in
/// progress, and so must the core, unless this connection has none.
async fn has_room(broker: &Broker, shared: &ConnectionState) -> Result<(), ConnectionEnd> {
    let limits = broker.limits_config();
    loop {
        let sent = shared.sent.notified();
        let freed = broker.in_flight.freed();
        if shared.writer_ended.get() {
            return Err(ConnectionEnd::Closed);
        }
        let own_room = shared.queue.borrow().len() < limits.in_flight_requests_per_connection_max
            && shared.in_flight.get() < limits.in_flight_bytes_per_connection_max;
        if own_room && (shared.in_flight.get() == 0 || !broker.in_flight.is_full()) {
            return Ok(());
        }
        if own_room {
            either(sent, freed).await;
        } else {
            sent.await;
        }
    }
}

/// Adds the setting and the remedy to the error of a frame that is too long.
fn refusal(error: FrameError) -> ConnectionEnd {
    match error {
        FrameError::TooLong { length, limit } => CloseReason::TooLong { length, limit }.into(),
        other => other.into(),
    }
}

/// The size of the next buffer for a request of `wanted` bytes, of which `came` have arrived. A
/// client whose `last` request was as large skips the smaller pooled sizes, and so their copies.
fn next_buffer_bytes(came: usize, wanted: usize, last: usize) -> usize {
    let proved = wanted.min(last).min(POOLED_BYTES[2]);
    let mut pooled = POOLED_BYTES.into_iter();
    let pooled = pooled.find(|bytes| *bytes > came && *bytes >= proved);
    pooled.unwrap_or_else(|| grown_bytes(came, wanted))
}

/// The same beyond the pooled sizes.
fn grown_bytes(came: usize, wanted: usize) -> usize {
    if wanted < came * LAST_GROWTH {
        wanted
    } else {
        came * GROWTH
    }
}

/// Splits the received bytes into frames.
struct RequestReader {
    stream: Socket,
    /// The bytes of the next frames. `None` if there are none.
    buf: Option<BufMut>,
    /// The charge for `buf`, if it is larger than [`READ_BYTES`]. It then holds only one frame.
    grown: Option<Charge>,
    /// The deadline for the next part of the frame. It starts with the frame's first byte.
    progress_deadline: Option<ProgressDeadline>,
    /// Whether the client sends more at once than fits the buffer of an idle connection.
    sends_much: bool,
    /// The size of the last complete frame. The client has proved that it sends that much.
    last_frame_bytes: usize,
}

impl RequestReader {
    /// Reads the next frame. Returns it without its length.
    async fn next(
        &mut self,
        broker: &Rc<Broker>,
        conn: &Conn,
        shared: &ConnectionState,
    ) -> Result<Buf, ConnectionEnd> {
        let limits = broker.limits_config();
        let idle = Duration::from_millis(limits.idle_timeout_ms);
        let slow = Duration::from_millis(limits.request_read_timeout_ms);
        let mut work = LongWork::default();
        loop {
            let filled = self.buf.as_ref().map_or_default(BufMut::as_slice);
            if filled.is_empty() {
                self.progress_deadline = None;
                let came = self.first(broker, idle).await?;
                // A client that waits for a response is not idle. If it does not read its
                // responses, the deadline for writing closes the connection.
                if came.is_none() && shared.in_flight.get() == 0 {
                    return Err(ConnectionEnd::Idle(idle));
                }
                continue;
            }
            // Not earlier, so that a member that disconnects while it waits is noticed.
            shared.member_answered().await?;
            // Likewise. A request that has begun to arrive is read to its end, or it would be slow.
            if self.progress_deadline.is_none()
                && let Some(until) = conn.quotas.paused_until()
            {
                Box::pin(broker.sit_out(conn, until)).await;
            }
            let length = frame_length(filled, limits.request_bytes_max).map_err(refusal)?;
            if let Some(length) = length.filter(|length| filled.len() >= LENGTH_BYTES + length) {
                return Ok(self.cut(length));
            }
            if let (Some(length), Some(begun)) = (length, filled.get(LENGTH_BYTES..)) {
                check_announced(broker, begun, length)?;
            }
            let wanted = LENGTH_BYTES + length.unwrap_or_default();
            let came = filled.len();
            let began = now();
            self.make_room(broker, conn, wanted).await;
            let roomy = now();
            let progress_deadline = self
                .progress_deadline
                .get_or_insert_with(|| ProgressDeadline::new(slow, READ_STEP_BYTES, came, began));
            // Waiting for room on the core does not count against the client.
            progress_deadline.excuse(roomy.since(began));
            let left = progress_deadline.left(came, roomy);
            if left.is_zero() {
                return Err(ConnectionEnd::SlowRequest(slow));
            }
            timeout(left, self.fill(broker))
                .await
                .map_err(|_| ConnectionEnd::SlowRequest(slow))??;
            // If the client is fast, the next bytes are already there and reading never waits.
            if wanted > COPIED_PER_STEP {
                work.yield_now().await;
            }
        }
    }

    /// Takes a complete frame from the buffer.
    fn cut(&mut self, length: usize) -> Buf {
        let buf = self.buf.as_mut().expect("the frame is in it");
        let frame = buf.split_to(LENGTH_BYTES + length);
        self.progress_deadline = None;
        self.last_frame_bytes = frame.len();
        if buf.is_empty() {
            self.buf = None;
        }
        frame.slice(LENGTH_BYTES..frame.len())
    }

    /// Makes sure that the buffer has room for more bytes of a request that claims to have `wanted`
    /// bytes.
    async fn make_room(&mut self, broker: &Rc<Broker>, conn: &Conn, wanted: usize) {
        let Some(buf) = self.buf.as_mut().filter(|buf| buf.remaining() == 0) else {
            return;
        };
        // Use a separate buffer. The start of the old one belongs to other frames.
        let came = buf.len();
        let bytes = next_buffer_bytes(came, wanted, self.last_frame_bytes);
        assert!(bytes > came, "room for {bytes} where {came} have come");
        if bytes > READ_BYTES {
            let mut charge = self
                .grown
                .take()
                .unwrap_or_else(|| broker.in_flight.charge(0));
            let more = bytes.saturating_sub(charge.bytes());
            let claimant = Claimant::of(wanted, conn.principal.is_service());
            broker.in_flight.grow(&mut charge, more, claimant).await;
            self.grown = Some(charge);
        }
        let mut larger = BufMut::with_capacity(bytes);
        if wanted > READ_BYTES / 2 {
            // The start of the next frame would only have to be copied out of it again.
            larger = larger.split_spare(wanted.min(bytes));
        }
        let mut work = LongWork::default();
        for part in buf.as_slice().chunks(COPIED_PER_STEP) {
            larger.extend_from_slice(part);
            if came > COPIED_PER_STEP {
                work.yield_now().await;
            }
        }
        *buf = larger;
    }

    /// Waits for the first byte of a request. Returns `None` after `limit`.
    async fn first(
        &mut self,
        broker: &Broker,
        limit: Duration,
    ) -> Result<Option<()>, ConnectionEnd> {
        // The start of a large frame is copied, so it should be short.
        if self.sends_much && self.last_frame_bytes <= READ_BYTES {
            self.buf = Some(BufMut::with_capacity(READ_BYTES));
            if let Ok(done) = timeout(KEEP_MEMORY, self.fill(broker)).await {
                return done.map(Some);
            }
            self.sends_much = false;
        }
        self.buf = Some(BufMut::with_capacity(IDLE_BYTES));
        match timeout(limit, self.fill(broker)).await {
            Ok(done) => {
                done?;
                self.sends_much = self.buf.as_ref().is_some_and(|buf| buf.remaining() == 0);
                Ok(Some(()))
            }
            Err(_) => Ok(None),
        }
    }

    /// Reads available bytes into `buf`. If this is cancelled, `buf` is lost.
    async fn fill(&mut self, broker: &Broker) -> Result<(), ConnectionEnd> {
        let buf = self.buf.take().expect("room was made");
        if broker.draining.get() && buf.is_empty() {
            return Err(ConnectionEnd::Draining);
        }
        let mut read = pin!(self.stream.read(buf));
        let mut drained = pin!(broker.drained.notified());
        let (count, buf) = poll_fn(|cx| {
            if let Poll::Ready(done) = read.as_mut().poll(cx) {
                return Poll::Ready(Ok(done));
            }
            drained
                .as_mut()
                .poll(cx)
                .map(|()| Err(ConnectionEnd::Draining))
        })
        .await?;
        self.buf = Some(buf);
        match count? {
            0 => Err(ConnectionEnd::Closed),
            _ => Ok(()),
        }
    }
}

/// Sends responses in order until the reader has ended and the queue is empty.
async fn write(broker: Rc<Broker>, conn: Rc<Conn>, stream: Socket, shared: Rc<ConnectionState>) {
    let limit = Duration::from_millis(broker.limits_config().write_timeout_ms);
    loop {
        let next = shared.queue.borrow_mut().pop_front();
        let Some(QueuedResponse { answer, mut charge }) = next else {
            if shared.reader_ended.get() {
                break;
            }
            shared.queued.notified().await;
            continue;
        };
        let is_fetch = matches!(answer, ResponseBody::Fetched(_));
        let mut slices = match settle(answer).await {
            Ok(slices) => slices,
            // The node has logged this once, for all clients.
            Err(CloseReason::CutOff) => break,
            Err(refused) => {
                tracing::warn!(client = %conn, error = %refused, "an answer could not be given");
                break;
            }
        };
        if !shared.queue.borrow().is_empty() {
            gather(&shared, &mut slices, &mut charge).await;
        }
        let bytes = bytes_of(&slices);
        let mut answers = Answers::new(&broker, &shared, bytes);
        let outcome = send(&stream, slices, is_fetch, limit, &mut answers).await;
        drop(answers);
        shared.give_back(charge);
        shared.sent.notify_one();
        if let Err(SendError::Slow { sent }) = outcome {
            let figures = &broker.shard.metrics().connections;
            figures.refused(RefusalReason::SlowReader);
            tracing::warn!(
                client = %conn,
                taken_bytes = sent,
                answer_bytes = bytes,
                "a client that did not take its answers was cut: it took less than {WRITE_STEP_BYTES} bytes within limits.write_timeout_ms={}",
                limit.as_millis()
            );
        }
        if let Err(SendError::Stalled) = outcome {
            let figures = &broker.shard.metrics().connections;
            figures.refused(RefusalReason::SlowReader);
            tracing::warn!(
                client = %conn,
                answer_bytes = bytes,
                "a client that read nothing for {} ms was closed, because responses hold twice limits.fetch_bytes_per_core_max; lower its fetch.max.bytes, or add memory",
                (limit / STALL_PARTS).as_millis()
            );
        }
        if outcome.is_err() {
            break;
        }
    }
    shared.writer_ended.set(true);
    shared.sent.notify_one();
    // If the client reads nothing, closing the socket also ends a reader that waits for it.
    stream.shutdown();
}

fn bytes_of(slices: &Slices) -> usize {
    slices.iter().map(|slice| slice.len()).sum()
}

async fn settle(queued: ResponseBody) -> Result<Slices, CloseReason> {
    match queued {
        ResponseBody::Now(slices) => Ok(slices),
        ResponseBody::Later(later) | ResponseBody::Fetched(later) => later.await,
    }
}

/// Adds the following responses that are ready now. One that has failed stays in the queue, so that
/// those before it are sent before the connection closes.
async fn gather(shared: &ConnectionState, slices: &mut Slices, charge: &mut Charge) {
    let mut bytes = bytes_of(slices);
    for _ in 1..COALESCED_MAX {
        if bytes >= COALESCED_BYTES_MAX {
            return;
        }
        let next = shared.queue.borrow_mut().pop_front();
        let Some(QueuedResponse {
            answer,
            charge: more_charge,
        }) = next
        else {
            return;
        };
        let requeued = match answer {
            ResponseBody::Fetched(_) => ResponseBody::Fetched,
            ResponseBody::Now(_) | ResponseBody::Later(_) => ResponseBody::Later,
        };
        let more = match answer {
            ResponseBody::Now(more) => Ok(more),
            ResponseBody::Later(mut later) | ResponseBody::Fetched(mut later) => {
                match poll_fn(|cx| Poll::Ready(later.as_mut().poll(cx))).await {
                    Poll::Ready(Ok(more)) => Ok(more),
                    Poll::Ready(Err(refused)) => {
                        Err(Box::pin(ready(Err(refused))) as ResponseFuture)
                    }
                    Poll::Pending => Err(later),
                }
            }
        };
        let more = match more {
            Ok(more) => more,
            Err(later) => {
                shared.queue.borrow_mut().push_front(QueuedResponse {
                    answer: requeued(later),
                    charge: more_charge,
                });
                return;
            }
        };
        bytes += bytes_of(&more);
        slices.extend(more);
        charge.merge(more_charge);
    }
}

#[cfg(test)]
mod tests;
