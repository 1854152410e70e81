//! Requests to cores of other nodes, with answers. One connection to each core serves all of them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_broker_peers::{
    ALIVE_EVERY, CoreConnection, Frame, FrameReader, Frames, Network, PeerStream,
};
use streambus_broker_shard::CoreImage;
use streambus_broker_shard::Shard;
use streambus_broker_shard::remote::{OtherNodes, PartitionResults, RemoteCore, Request};
use streambus_broker_shard::remote_asks::AnyRemoteAsk;
use streambus_shards::sync::{Notify, Slot, either};
use streambus_shards::{Buf, sleep, spawn, timeout};

use super::connect;
use super::wire::{put_derived_ask, put_request, take_answer, take_derived_answer};

/// How long to wait after a connection has ended.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Serves a connection that another node has opened, until it ends.
pub type ServeConnection = fn(Rc<Shard>, PeerStream) -> Pin<Box<dyn Future<Output = ()>>>;

/// The requests of one core to all others.
pub struct Asks {
    serve: ServeConnection,
    shard: Rc<Shard>,
    network: Rc<Network>,
    lines: RefCell<BTreeMap<RemoteCore, Rc<Line>>>,
}

/// The requests to one core.
#[derive(Default)]
struct Line {
    waiting: RefCell<Frames>,
    came: Notify,
    /// Those that were not answered yet, by their numbers.
    open: RefCell<FxHashMap<u64, Rc<Slot<Option<RemoteReply>>>>>,
    last: Cell<u64>,
}

/// What another core answers.
enum RemoteReply {
    Partitions(PartitionResults),
    Derived(Buf),
}

/// Resolves to `None` if there is no answer.
type ReplyFuture = Pin<Box<dyn Future<Output = Option<RemoteReply>>>>;

fn take_reply(frame: &Frame) -> Option<(u64, RemoteReply)> {
    if let Some((number, answer)) = take_derived_answer(frame) {
        return Some((number, RemoteReply::Derived(answer)));
    }
    take_answer(frame).map(|(number, results)| (number, RemoteReply::Partitions(results)))
}

impl Asks {
    /// It opens a connection with the first request to a core.
    pub fn new(shard: Rc<Shard>, network: Rc<Network>, serve: ServeConnection) -> Rc<Asks> {
        Rc::new(Asks {
            serve,
            shard,
            network,
            lines: RefCell::default(),
        })
    }

    fn line(&self, core: RemoteCore) -> Rc<Line> {
        let mut lines = self.lines.borrow_mut();
        let line = lines.entry(core).or_insert_with(|| {
            let line = Rc::new(Line::default());
            spawn(keep_asking(
                Rc::clone(&self.shard),
                Rc::clone(&self.network),
                core,
                Rc::downgrade(&line),
            ))
            .detach();
            line
        });
        Rc::clone(line)
    }

    /// Sends the frame that `put` adds with the number of its request.
    fn send<F: FnOnce(&mut Frames, u64)>(&self, core: RemoteCore, put: F) -> ReplyFuture {
        let line = self.line(core);
        let number = line.last.get() + 1;
        line.last.set(number);
        let slot = Rc::new(Slot::new());
        let earlier = line.open.borrow_mut().insert(number, Rc::clone(&slot));
        assert!(
            earlier.is_none(),
            "two requests would get the answer {number}"
        );
        put(&mut line.waiting.borrow_mut(), number);
        line.came.notify_one();
        // After this time the caller asks again, or has its client ask again.
        let within = self.network.timeouts().request;
        Box::pin(async move {
            let reply = timeout(within, slot.take()).await;
            line.open.borrow_mut().remove(&number);
            reply.ok().flatten()
        })
    }
}

impl OtherNodes for Asks {
    fn serve(&self, connection: CoreConnection) {
        let shard = Rc::clone(&self.shard);
        let serve = self.serve;
        self.network
            .adopt(connection, move |stream| serve(shard, stream));
    }

    fn ask(
        &self,
        core: RemoteCore,
        request: Request,
    ) -> Pin<Box<dyn Future<Output = PartitionResults>>> {
        let reply = self.send(core, |frames, number| put_request(frames, number, &request));
        Box::pin(async move {
            match reply.await {
                Some(RemoteReply::Partitions(results)) => results,
                _ => PartitionResults::new(),
            }
        })
    }

    fn ask_derived(
        &self,
        core: RemoteCore,
        ask: &AnyRemoteAsk,
    ) -> Pin<Box<dyn Future<Output = Option<Buf>>>> {
        let reply = self.send(core, |frames, number| put_derived_ask(frames, number, ask));
        Box::pin(async move {
            match reply.await? {
                RemoteReply::Derived(answer) => Some(answer),
                RemoteReply::Partitions(_) => None,
            }
        })
    }
}

async fn keep_asking(shard: Rc<Shard>, network: Rc<Network>, core: RemoteCore, line: Weak<Line>) {
    while let Some(line) = line.upgrade() {
        while line.waiting.borrow().bytes() == 0 {
            line.came.notified().await;
        }
        // The callers learn that there is no answer, and ask again.
        let _ = ask_until_it_ends(&shard.image, &network, core, &line).await;
        line.waiting.take();
        for slot in line.open.take().into_values() {
            slot.fill(None);
        }
        sleep(RETRY_AFTER).await;
    }
}

async fn ask_until_it_ends(
    image: &CoreImage,
    network: &Rc<Network>,
    core: RemoteCore,
    line: &Line,
) -> io::Result<()> {
    let stream = connect(image, network, core).await?;
    let receiving = async {
        let mut reader = FrameReader::new(stream.clone());
        while let Ok(frame) = reader.next_of_living().await {
            let Some((number, reply)) = take_reply(&frame) else {
                tracing::warn!(
                    node = core.0.0,
                    kind = frame.kind,
                    "a node answered with a malformed frame"
                );
                return;
            };
            // If it is gone, the answer was late.
            if let Some(slot) = line.open.borrow_mut().remove(&number) {
                slot.fill(Some(reply));
            }
        }
    };
    let sending = async {
        loop {
            let came = line.came.notified();
            let mut frames = line.waiting.take();
            if frames.bytes() == 0 {
                if timeout(ALIVE_EVERY, came).await.is_ok() {
                    continue;
                }
                frames.push_alive();
            }
            if frames.send(&stream).await.is_err() {
                return;
            }
        }
    };
    either(receiving, sending).await;
    stream.shutdown();
    Ok(())
}

#[cfg(test)]
mod tests {
    use streambus_metadata::{Change, Member, NodeId};
    use streambus_proto::error_code::ErrorCode;
    use streambus_proto::ids::TopicId;
    use streambus_settings::cluster::ClusterConfig;
    use streambus_shards::{Listener, now};

    use super::*;
    use crate::{RemoteRequest, greet};
    use streambus_broker_peers::show_life;
    use streambus_broker_peers::testing::network;
    use streambus_broker_shard::remote_asks::CountPartitions;
    use streambus_broker_shard::testing::{absorb, on_a_core};

    fn answer_all(shard: Rc<Shard>, stream: PeerStream) -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(async move {
            let mut reader = FrameReader::new(stream.clone());
            greet(&shard.image, &stream, &mut reader).await.unwrap();
            while let Ok(frame) = reader.next_of_living().await {
                let frames = RefCell::default();
                let request = RemoteRequest::take(&frame).unwrap();
                request.answer(&shard, &frames).await;
                frames.into_inner().send(&stream).await.unwrap();
            }
        })
    }

    /// Adds a member, and listens in its place.
    fn other_node(shard: &Rc<Shard>) -> (NodeId, Listener) {
        let node = NodeId(1);
        let voters = vec![Member {
            raft_id: 1,
            node,
            address: "10.0.0.1:7".to_owned(),
        }];
        absorb(shard, Change::VotersSet { voters });
        let listener = Listener::bind(([10, 0, 0, 1], 7).into(), false).unwrap();
        (node, listener)
    }

    #[test]
    fn a_derived_ask_is_sent_only_once_its_version_is_finalized() {
        on_a_core(|shard| async move {
            let (node, listener) = other_node(&shard);
            let own = Rc::clone(&shard);
            let control = network();
            let other = Asks::new(own, network(), answer_all);
            control.pass_to_cores(move |connection| {
                other.serve(connection);
                std::future::ready(())
            });
            let _serving = spawn(control.accept(listener, async |_| {}));
            let nodes: Rc<dyn OtherNodes> = Asks::new(Rc::clone(&shard), network(), answer_all);
            shard.messenger.nodes.connect(&nodes);
            let ask = || {
                shard
                    .messenger
                    .ask_core((node, 0), CountPartitions(TopicId([99; 16])))
            };
            // The ask of the tests has version 2.
            absorb(&shard, Change::VersionFinalized { version: 1 });
            assert_eq!(ask().await, None);
            absorb(&shard, Change::VersionFinalized { version: 2 });
            let answer = ask().await.unwrap();
            assert_eq!(answer.0, Err(ErrorCode::UnknownTopicId));
        });
    }

    async fn stuck(shard: Rc<Shard>) {
        let (node, listener) = other_node(&shard);
        let control = network();
        let core = network();
        control.pass_to_cores(move |connection| {
            core.adopt(connection, async |stream| show_life(&stream).await);
            std::future::ready(())
        });
        let _stuck = spawn(control.accept(listener, async |_| {}));
        let asks = Asks::new(shard, network(), answer_all);
        for (request_timeout_ms, seconds) in [(8_000, 8), (1_000, 1)] {
            asks.network.configure(&ClusterConfig {
                request_timeout_ms,
                ..ClusterConfig::default()
            });
            let began = now();
            assert_eq!(
                asks.ask((node, 0), Request::HighWatermarks(Vec::new()))
                    .await,
                []
            );
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
    }

    #[test]
    fn requests_to_a_stuck_node_end_at_the_set_times() {
        on_a_core(stuck);
    }
}
