//! The leader's end of a connection.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use streambus_broker_peers::{ALIVE_EVERY, Frame, FrameReader, Frames, PeerStream};
use streambus_broker_remote::{RemoteRequest, greet};
use streambus_broker_shard::replicas::{
    Comparison, FollowingNode, NextRequest, Outbox, ReplicateAck, ReplicateRequest,
};
use streambus_broker_shard::{Shard, replicas};
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::sync::{Notify, either};
use streambus_shards::{spawn, timeout, yield_if_needed};

use super::wire::{put_replicate, put_stored, take_ack, take_read};

/// The batches of one partition before it is another one's turn. So one that is far behind does not
/// delay the others.
const PARTITION_BYTES_MAX: usize = 256 << 10;
/// The bytes that are gathered for one call to the kernel.
const SEND_BYTES: usize = 256 << 10;

/// The most requests of one core that are open at a time.
const REQUESTS_MAX: usize = 10_000;
/// Nothing more is read from a core while this many bytes wait to be sent to it, or it has
/// [`REQUESTS_MAX`] comparisons open.
const BACKLOG_BYTES_MAX: usize = 16 << 20;

/// Sends partitions to a core of another node, until the connection ends.
pub(super) async fn serve(shard: Rc<Shard>, stream: PeerStream) {
    let mut reader = FrameReader::new(stream.clone());
    let Some(hello) = greet(&shard.image, &stream, &mut reader).await else {
        return;
    };
    let follower = Rc::new(FollowerLink {
        shard,
        node: hello.follower(),
        outbox: Rc::default(),
        asked: RefCell::default(),
        behind: Outbox::default(),
        throttled: Outbox::default(),
        frames: RefCell::default(),
        were_taken: Notify::new(),
    });
    let receiving = async {
        while let Ok(frame) = reader.next_of_living().await {
            if let Some((key, from)) = take_read(&frame) {
                follower.send_stored(key, from).await;
            } else if !follower.take(&frame) {
                return;
            }
            while follower.has_backlog() {
                follower.were_taken.notified().await;
            }
            yield_if_needed().await;
        }
    };
    let sending = async {
        // An error means that the follower is gone.
        let _ = follower.send(&stream).await;
    };
    let catching_up = either(
        follower.keep_catching_up(&follower.behind),
        follower.keep_catching_up(&follower.throttled),
    );
    either(receiving, either(sending, Box::pin(catching_up))).await;
    stream.shutdown();
}

/// A core of another node that is connected.
struct FollowerLink {
    shard: Rc<Shard>,
    node: FollowingNode,
    outbox: Rc<Outbox>,
    /// The partitions that it wants to copy.
    asked: RefCell<Vec<Comparison>>,
    /// The partitions whose next batches wait for the disk.
    behind: Outbox,
    /// Those that wait for the throttle.
    throttled: Outbox,
    /// What is sent next.
    frames: RefCell<Frames>,
    were_taken: Notify,
}

impl FollowerLink {
    /// Handles a frame. Returns `false` if the connection must be closed.
    fn take(self: &Rc<Self>, frame: &Frame) -> bool {
        let node = self.node.node.0;
        if let Some(request) = RemoteRequest::take(frame) {
            return self.begin_answer(request);
        }
        match take_ack(frame).filter(ReplicateAck::is_ordered) {
            Some(ReplicateAck::Compare(question)) => {
                self.asked.borrow_mut().push(question);
                self.outbox.wake();
            }
            Some(ReplicateAck::Durable(key, leader_epoch, (start, end))) => {
                self.shard.replicas.leader.note_follower_progress(
                    &self.outbox,
                    key,
                    leader_epoch,
                    start,
                    end,
                );
            }
            None => {
                let kind = frame.kind;
                tracing::warn!(
                    node,
                    kind,
                    "a node sent a malformed frame; closing its connection"
                );
                return false;
            }
        }
        true
    }

    /// Answers a request in a task of its own. Returns `false` if too many are open.
    fn begin_answer(self: &Rc<Self>, request: RemoteRequest) -> bool {
        if Rc::strong_count(self) > REQUESTS_MAX {
            tracing::warn!(
                node = self.node.node.0,
                "a node has {REQUESTS_MAX} open requests; closing its connection"
            );
            return false;
        }
        let own = Rc::clone(self);
        spawn(async move {
            request.answer(&own.shard, &own.frames).await;
            own.outbox.wake();
        })
        .detach();
        true
    }

    /// Sends batches to a node whose own are damaged.
    async fn send_stored(&self, key: PartitionKey, from: Offset) {
        let batches = self
            .shard
            .fetcher
            .stored_batches(key, from, PARTITION_BYTES_MAX)
            .await;
        put_stored(&mut self.frames.borrow_mut(), &batches.unwrap_or_default());
        self.outbox.wake();
        self.room().await;
    }

    /// Whether the other node asks faster than it reads the answers.
    fn has_backlog(&self) -> bool {
        self.asked.borrow().len() >= REQUESTS_MAX || self.waiting_bytes() >= BACKLOG_BYTES_MAX
    }

    /// Waits until few bytes wait to be sent.
    async fn room(&self) {
        while self.waiting_bytes() >= SEND_BYTES {
            self.were_taken.notified().await;
        }
    }

    /// Sends what is new for the other node, for as long as it takes it.
    async fn send(&self, stream: &PeerStream) -> io::Result<()> {
        let FollowerLink { shard, outbox, .. } = self;
        loop {
            let came = outbox.came();
            for request in outbox.take_replaced() {
                self.queue(&request);
            }
            for question in self.asked.take() {
                if let Some(request) = shard.replicas.leader.compare(outbox, self.node, &question) {
                    self.queue(&request);
                }
                yield_if_needed().await;
            }
            let keys = outbox.take();
            if keys.is_empty() && self.waiting_bytes() == 0 {
                if timeout(ALIVE_EVERY, came).await.is_ok() {
                    continue;
                }
                self.frames.borrow_mut().push_alive();
            }
            for key in keys {
                match shard
                    .replicas
                    .leader
                    .next_request(outbox, key, PARTITION_BYTES_MAX)
                {
                    Some(NextRequest::Now(request)) => {
                        self.queue(&request);
                    }
                    Some(NextRequest::CatchUp) => self.behind.push(key),
                    Some(NextRequest::Throttled) => self.throttled.push(key),
                    None => {}
                }
                if self.waiting_bytes() >= SEND_BYTES {
                    self.flush(stream).await?;
                }
                yield_if_needed().await;
            }
            self.flush(stream).await?;
        }
    }

    fn queue(&self, request: &ReplicateRequest) {
        put_replicate(&mut self.frames.borrow_mut(), request);
    }

    fn waiting_bytes(&self) -> usize {
        self.frames.borrow().bytes()
    }

    async fn flush(&self, stream: &PeerStream) -> io::Result<()> {
        let frames = self.frames.take();
        self.were_taken.notify_all();
        self.shard
            .metrics()
            .cluster
            .sends
            .increment(u64::from(frames.bytes() > 0));
        frames.send(stream).await
    }

    /// Reads for the partitions that are behind, one after the other. The others do not wait for
    /// it.
    async fn keep_catching_up(&self, queue: &Outbox) {
        loop {
            for key in queue.next().await {
                let request = replicas::catch_up(
                    &self.shard.messenger,
                    &self.shard.replicas.leader,
                    &self.outbox,
                    key,
                    PARTITION_BYTES_MAX,
                );
                if let Some(request) = request.await {
                    self.queue(&request);
                    self.outbox.wake();
                }
                self.room().await;
                yield_if_needed().await;
            }
        }
    }
}
