//! A connection to another node for messages without an answer. It is opened when there is
//! something to send, and again after it has failed.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::{Rc, Weak};
use std::time::Duration;

use streambus_shards::sync::{Notify, either};
use streambus_shards::{Buf, sleep, spawn};

use super::Network;
use super::frames::{ALIVE_EVERY, FrameReader, Frames};

/// The kind of the first frame on each connection.
pub const HELLO: u8 = 0;
/// How long to wait after a failure.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The most frames and bytes that wait for the connection. Further frames are dropped, as all are
/// while the node cannot be reached.
const FRAMES_MAX: usize = 4_096;
const BYTES_MAX: usize = 64 << 20;

/// The frames for one node.
pub(super) struct Link {
    network: Rc<Network>,
    waiting: RefCell<VecDeque<(u8, Buf)>>,
    waiting_bytes: Cell<usize>,
    came: Notify,
    is_down: Cell<bool>,
    /// Whether the last attempt to connect was refused.
    has_ended: Cell<bool>,
}

impl Link {
    /// Sends frames to this address until the last reference is dropped.
    pub(super) fn open(network: &Rc<Network>, to: &str, hello: Buf) -> Rc<Link> {
        let link = Rc::new(Link {
            network: Rc::clone(network),
            waiting: RefCell::default(),
            waiting_bytes: Cell::new(0),
            came: Notify::new(),
            is_down: Cell::new(false),
            has_ended: Cell::new(false),
        });
        spawn(keep_sending(Rc::downgrade(&link), to.to_owned(), hello)).detach();
        link
    }

    pub(super) fn is_down(&self) -> bool {
        self.is_down.get()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.get()
    }

    pub(super) fn send(&self, kind: u8, body: Buf) {
        let mut waiting = self.waiting.borrow_mut();
        let bytes = self.waiting_bytes.get() + body.len();
        // A single large frame is always accepted.
        if waiting.len() >= FRAMES_MAX || (bytes > BYTES_MAX && !waiting.is_empty()) {
            return;
        }
        self.waiting_bytes.set(bytes);
        waiting.push_back((kind, body));
        self.came.notify_one();
    }

    fn next(&self) -> Option<(u8, Buf)> {
        let next = self.waiting.borrow_mut().pop_front()?;
        self.waiting_bytes
            .set(self.waiting_bytes.get() - next.1.len());
        Some(next)
    }

    /// Waits for something to send. After a while without it, returns a sign of life.
    async fn next_frames(&self) -> Frames {
        let mut frames = Frames::default();
        let came = self.came.notified();
        let mut next = self.next();
        if next.is_none() {
            self.is_down.set(false);
            either(came, sleep(ALIVE_EVERY)).await;
            next = self.next();
        }
        match next {
            Some((kind, body)) => frames.push(kind, &[], &[body]),
            None => frames.push_alive(),
        }
        frames
    }

    fn forget_all(&self) {
        self.waiting.borrow_mut().clear();
        self.waiting_bytes.set(0);
    }
}

async fn keep_sending(link: Weak<Link>, to: String, hello: Buf) {
    loop {
        let Some(open) = link.upgrade() else {
            return;
        };
        while open.waiting.borrow().is_empty() {
            open.came.notified().await;
        }
        let ended = connect_and_send(&open, &to, &hello).await;
        if !open.is_down.replace(true) {
            tracing::debug!(%to, error = %ended, "lost the connection to a node");
        }
        // Old messages would only confuse the other node.
        open.forget_all();
        drop(open);
        sleep(RETRY_AFTER).await;
    }
}

/// Sends until the connection fails.
async fn connect_and_send(link: &Link, to: &str, hello: &Buf) -> io::Error {
    let connected = link.network.connect(to).await;
    let is_refused = |failed: &io::Error| failed.kind() == io::ErrorKind::ConnectionRefused;
    link.has_ended
        .set(connected.as_ref().is_err_and(is_refused));
    let stream = match connected {
        Ok(stream) => stream,
        Err(failed) => return failed,
    };
    let failed = Cell::new(None);
    let sending = async {
        let mut next = Frames::default();
        next.push(HELLO, &[], std::slice::from_ref(hello));
        loop {
            if let Err(error) = next.send(&stream).await {
                return failed.set(Some(error));
            }
            next = link.next_frames().await;
        }
    };
    let listening = async {
        // The other end sends nothing but signs of life.
        if let Err(error) = FrameReader::new(stream.clone()).next_of_living().await {
            failed.set(Some(error));
        }
    };
    either(sending, listening).await;
    stream.shutdown();
    failed
        .take()
        .unwrap_or_else(|| io::ErrorKind::InvalidData.into())
}
