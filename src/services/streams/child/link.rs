//! Many conversations over the one socket between a node and its SQL process.
//!
//! A frame is a kind, the conversation's number and a count. Data follows its frame. A writer may
//! be one window ahead of its reader, so a slow reader holds up no other conversation.

use std::collections::{HashMap, VecDeque};
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use serde::Serialize;
use serde::de::DeserializeOwned;
use streambus_runtime::lock;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, ReadBuf};
use tokio::sync::Notify;

const OPEN: u8 = 0;
const DATA: u8 = 1;
/// The reader has taken this many bytes.
const CREDIT: u8 = 2;
const CLOSE: u8 = 3;

const WINDOW_BYTES: usize = 256 << 10;
/// A task has about five.
const CONVERSATIONS_MAX: usize = 1 << 16;
/// With this much unsent, the other side does not read, and no conversation begins.
const UNSENT_BYTES_MAX: usize = 256 << 20;
/// The largest is the statuses of a query's 512 tasks.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// One end of the socket. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Link {
    state: Arc<Mutex<LinkState>>,
    has_unsent: Arc<Notify>,
}

/// The node numbers its conversations evenly, and the child oddly.
#[derive(Clone, Copy)]
pub(super) enum LinkSide {
    Node = 0,
    Child = 1,
}

#[derive(Debug, Default)]
struct LinkState {
    unsent: Vec<u8>,
    flows: HashMap<u64, Flow>,
    next_number: u64,
    is_closed: bool,
}

/// The state of a conversation.
#[derive(Debug, Default)]
struct Flow {
    arrived: VecDeque<Vec<u8>>,
    /// In the first of those.
    position: usize,
    /// Bytes that no credit covers yet: those written, those arrived, and those read.
    written: usize,
    received: usize,
    taken: usize,
    is_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// A stream of bytes in each direction. Any thread may use it. Dropping it closes it.
#[derive(Debug)]
pub(super) struct Conversation {
    link: Link,
    number: u64,
}

impl Link {
    pub(super) fn new(side: LinkSide) -> Link {
        let state = LinkState {
            next_number: side as u64,
            ..LinkState::default()
        };
        Link {
            state: Arc::new(Mutex::new(state)),
            has_unsent: Arc::default(),
        }
    }

    /// `None` if the link is closed or full.
    pub(super) fn open(&self) -> Option<Conversation> {
        let mut state = lock(&self.state);
        let number = state.next_number;
        let conversation = self.add(&mut state, number)?;
        state.next_number += 2;
        self.queue(&mut state, OPEN, number, 0);
        Some(conversation)
    }

    fn add(&self, state: &mut LinkState, number: u64) -> Option<Conversation> {
        let is_full =
            state.flows.len() >= CONVERSATIONS_MAX || state.unsent.len() >= UNSENT_BYTES_MAX;
        if state.is_closed || is_full {
            return None;
        }
        state.flows.insert(number, Flow::default());
        let link = self.clone();
        Some(Conversation { link, number })
    }

    /// Grows with each conversation that this side begins. `None` while any is open.
    pub(super) fn unused_at(&self) -> Option<u64> {
        let state = lock(&self.state);
        state.flows.is_empty().then_some(state.next_number)
    }

    /// Returns whether it is closed now.
    pub(super) fn close_if_unused(&self) -> bool {
        let mut state = lock(&self.state);
        state.is_closed |= state.flows.is_empty();
        state.is_closed
    }

    /// Ends all conversations. What has arrived can still be read.
    pub(super) fn close(&self) {
        let mut state = lock(&self.state);
        (state.is_closed, state.unsent) = (true, Vec::new());
        state.flows.values_mut().for_each(Flow::close);
    }

    /// Moves bytes until the socket ends. `accept` gets the conversations of the other side.
    pub(super) async fn drive(
        &self,
        socket: impl AsyncRead + AsyncWrite,
        accept: impl FnMut(Conversation),
    ) {
        let (reader, writer) = tokio::io::split(socket);
        tokio::select! {
            _ = self.receive(BufReader::with_capacity(64 << 10, reader), accept) => {}
            _ = self.send(writer) => {}
        }
        self.close();
    }

    fn queue(&self, state: &mut LinkState, kind: u8, number: u64, count: usize) {
        if state.unsent.is_empty() {
            self.has_unsent.notify_one();
        }
        state.unsent.push(kind);
        state.unsent.extend_from_slice(&number.to_be_bytes());
        state
            .unsent
            .extend_from_slice(&(count as u64).to_be_bytes());
    }

    async fn send(&self, mut socket: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut bytes = Vec::new();
        loop {
            self.has_unsent.notified().await;
            std::mem::swap(&mut bytes, &mut lock(&self.state).unsent);
            socket.write_all(&bytes).await?;
            bytes.clear();
            bytes.shrink_to(4 * WINDOW_BYTES);
        }
    }

    async fn receive(
        &self,
        mut socket: impl AsyncRead + Unpin,
        mut accept: impl FnMut(Conversation),
    ) -> io::Result<()> {
        loop {
            let kind = socket.read_u8().await?;
            let number = socket.read_u64().await?;
            let count = at_most(socket.read_u64().await?, WINDOW_BYTES)?;
            let mut data = vec![0; if kind == DATA { count } else { 0 }];
            socket.read_exact(&mut data).await?;
            if let Some(conversation) = self.apply(kind, number, count, data)? {
                accept(conversation);
            }
        }
    }

    fn apply(
        &self,
        kind: u8,
        number: u64,
        count: usize,
        data: Vec<u8>,
    ) -> io::Result<Option<Conversation>> {
        let mut state = lock(&self.state);
        let is_theirs = number % 2 != state.next_number % 2;
        match (kind, state.flows.get_mut(&number)) {
            (OPEN, None) if is_theirs => match self.add(&mut state, number) {
                None => self.queue(&mut state, CLOSE, number, 0),
                added => return Ok(added),
            },
            (DATA, Some(flow)) if count > 0 && flow.received + count <= WINDOW_BYTES => {
                flow.received += count;
                flow.arrived.push_back(data);
                wake(&mut flow.reader);
            }
            (CREDIT, Some(flow)) if count <= flow.written => {
                flow.written -= count;
                wake(&mut flow.writer);
            }
            (CLOSE, Some(flow)) => flow.close(),
            // This side has closed it.
            (DATA | CREDIT | CLOSE, None) => {}
            _ => return Err(ErrorKind::InvalidData.into()),
        }
        Ok(None)
    }
}

impl Flow {
    fn close(&mut self) {
        self.is_closed = true;
        wake(&mut self.reader);
        wake(&mut self.writer);
    }
}

fn wake(waiting: &mut Option<Waker>) {
    if let Some(waker) = waiting.take() {
        waker.wake();
    }
}

fn at_most(count: u64, most: usize) -> io::Result<usize> {
    let count = usize::try_from(count).ok().filter(|count| *count <= most);
    count.ok_or_else(|| ErrorKind::FileTooLarge.into())
}

impl Conversation {
    fn flow<'a>(&self, state: &'a mut LinkState) -> &'a mut Flow {
        let flow = state.flows.get_mut(&self.number);
        flow.expect("only the drop removes it")
    }

    /// Whether the other side has said more, or has closed it.
    pub(super) fn is_readable(&self) -> bool {
        let mut state = lock(&self.link.state);
        let flow = self.flow(&mut state);
        flow.is_closed || !flow.arrived.is_empty()
    }

    /// Sends JSON behind its length. Of one that is too large, it sends nothing.
    pub(super) async fn say(&mut self, message: &(impl Serialize + Sync)) -> io::Result<()> {
        let text = serde_json::to_vec(message)?;
        at_most(text.len() as u64, MESSAGE_BYTES_MAX)?;
        self.write_u64(text.len() as u64).await?;
        self.write_all(&text).await
    }

    /// Dropping the future may lose a part of the message.
    pub(super) async fn hear<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut text = vec![0; at_most(self.read_u64().await?, MESSAGE_BYTES_MAX)?];
        self.read_exact(&mut text).await?;
        Ok(serde_json::from_slice(&text)?)
    }
}

impl AsyncRead for Conversation {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        space: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = lock(&self.link.state);
        let flow = self.flow(&mut state);
        if flow.arrived.is_empty() && !flow.is_closed {
            flow.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        while let Some(first) = flow.arrived.front().filter(|_| space.remaining() > 0) {
            let count = space.remaining().min(first.len() - flow.position);
            space.put_slice(&first[flow.position..][..count]);
            flow.position += count;
            flow.taken += count;
            if flow.position == first.len() {
                flow.arrived.pop_front();
                flow.position = 0;
            }
        }
        if flow.taken >= WINDOW_BYTES / 2 && !flow.is_closed {
            let count = std::mem::take(&mut flow.taken);
            flow.received -= count;
            self.link.queue(&mut state, CREDIT, self.number, count);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Conversation {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut state = lock(&self.link.state);
        let flow = self.flow(&mut state);
        if flow.is_closed {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        if flow.written == WINDOW_BYTES {
            flow.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let count = bytes.len().min(WINDOW_BYTES - flow.written);
        if count > 0 {
            flow.written += count;
            self.link.queue(&mut state, DATA, self.number, count);
            state.unsent.extend_from_slice(&bytes[..count]);
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// One direction cannot close alone.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Err(ErrorKind::Unsupported.into()))
    }
}

impl Drop for Conversation {
    fn drop(&mut self) {
        let mut state = lock(&self.link.state);
        let flow = state.flows.remove(&self.number);
        if flow.is_some_and(|flow| !flow.is_closed) {
            self.link.queue(&mut state, CLOSE, self.number, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[tokio::test]
    async fn a_full_conversation_holds_up_no_other_and_loses_nothing() {
        let (one, two) = tokio::io::duplex(1_000);
        let node = Link::new(LinkSide::Node);
        let child = Link::new(LinkSide::Child);
        let mut slow = node.open().unwrap();
        let mut quick = node.open().unwrap();
        let (accept, mut accepted) = unbounded_channel();
        let driving = tokio::spawn(async move { node.drive(one, drop).await });
        tokio::spawn(async move { child.drive(two, |new| accept.send(new).unwrap()).await });
        let bytes: Vec<u8> = (0..=250).cycle().take(5 * WINDOW_BYTES).collect();
        assert_eq!(slow.write(&bytes).await.unwrap(), WINDOW_BYTES);
        let rest = bytes[WINDOW_BYTES..].to_vec();
        let writing = tokio::spawn(async move { slow.write_all(&rest).await.unwrap() });
        quick.say(&7).await.unwrap();
        let mut of_slow = accepted.recv().await.unwrap();
        let mut of_quick = accepted.recv().await.unwrap();
        assert_eq!(of_quick.hear::<u8>().await.unwrap(), 7);
        assert!(!writing.is_finished());
        let mut read = Vec::new();
        of_slow.read_to_end(&mut read).await.unwrap();
        assert!(read == bytes);
        driving.abort();
        assert!(of_quick.hear::<u8>().await.is_err());
    }

    #[test]
    fn no_frames_make_a_conversation_hold_more_than_its_window() {
        let link = Link::new(LinkSide::Node);
        let mut open = Vec::new();
        let mut refused = 0;
        let mut seed = 1_u64;
        for _ in 0..20_000 {
            seed = seed.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            let [kind, number, count, chance, ..] = seed.to_be_bytes();
            let count = usize::from(count) << 10;
            match link.apply(kind % 5, (number % 4).into(), count, vec![0; count]) {
                Ok(new) => open.extend(new),
                Err(_) => refused += 1,
            }
            for flow in lock(&link.state).flows.values() {
                assert!(flow.arrived.iter().map(Vec::len).sum::<usize>() <= WINDOW_BYTES);
            }
            open.truncate(chance.into());
        }
        assert!((5_000..19_000).contains(&refused), "{refused}");
    }
}
