//! Requests to cores of other nodes, with answers. One connection to each core serves all of them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_shards::sync::{Notify, Slot, either};
use streambus_shards::{sleep, spawn, timeout};

use super::follower::connect;
use super::wire::{put_request, take_answer};
use crate::peers::{ALIVE_EVERY, FrameReader, Frames, Network};
use crate::shard::Shard;
use crate::shard::remote::{OtherNodes, PartitionResults, RemoteCore, Request};

/// How long to wait after a connection has ended.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// The requests of one core to all others.
pub(super) struct Asks {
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
    open: RefCell<FxHashMap<u64, Rc<Slot<PartitionResults>>>>,
    last: Cell<u64>,
}

impl Asks {
    pub(super) fn new(shard: Rc<Shard>, network: Rc<Network>) -> Rc<Asks> {
        Rc::new(Asks {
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
}

impl OtherNodes for Asks {
    fn ask(
        &self,
        core: RemoteCore,
        request: Request,
    ) -> Pin<Box<dyn Future<Output = PartitionResults>>> {
        let line = self.line(core);
        let number = line.last.get() + 1;
        line.last.set(number);
        let slot = Rc::new(Slot::new());
        line.open.borrow_mut().insert(number, Rc::clone(&slot));
        put_request(&mut line.waiting.borrow_mut(), number, &request);
        line.came.notify_one();
        // After this time the caller asks again, or has its client ask again.
        let within = self.network.timeouts().request;
        Box::pin(async move {
            let answer = timeout(within, slot.take()).await;
            line.open.borrow_mut().remove(&number);
            answer.unwrap_or_default()
        })
    }
}

async fn keep_asking(shard: Rc<Shard>, network: Rc<Network>, core: RemoteCore, line: Weak<Line>) {
    while let Some(line) = line.upgrade() {
        while line.waiting.borrow().bytes() == 0 {
            line.came.notified().await;
        }
        // The callers learn that there is no answer, and ask again.
        let _ = ask_until_it_ends(&shard, &network, core, &line).await;
        line.waiting.take();
        for slot in line.open.take().into_values() {
            slot.fill(PartitionResults::new());
        }
        sleep(RETRY_AFTER).await;
    }
}

async fn ask_until_it_ends(
    shard: &Shard,
    network: &Rc<Network>,
    core: RemoteCore,
    line: &Line,
) -> io::Result<()> {
    let stream = connect(shard, network, core).await?;
    let receiving = async {
        let mut reader = FrameReader::new(stream.clone());
        while let Ok(frame) = reader.next_of_living().await {
            let Some((number, results)) = take_answer(&frame) else {
                tracing::warn!(
                    node = core.0.0,
                    kind = frame.kind,
                    "a node answered with a malformed frame"
                );
                return;
            };
            // If it is gone, the answer was late.
            if let Some(slot) = line.open.borrow_mut().remove(&number) {
                slot.fill(results);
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
    use streambus_metadata::{CLUSTER_ENDPOINT, Change, Endpoint, NodeId, Registration};
    use streambus_settings::cluster::ClusterConfig;
    use streambus_shards::{Listener, now};

    use super::*;
    use crate::peers::show_life;
    use crate::peers::tests::network;
    use crate::shard::tests::{absorb, on_a_core};

    async fn stuck(shard: Rc<Shard>) {
        let listener = Listener::bind(([10, 0, 0, 1], 7).into(), false).unwrap();
        let _stuck = spawn(network().accept(listener, async |stream| show_life(&stream).await));
        let endpoint = Endpoint {
            name: CLUSTER_ENDPOINT.to_owned(),
            host: "10.0.0.1".to_owned(),
            port: 1,
            core_ports: vec![7],
        };
        let registration = Registration {
            lanes: 1,
            listeners: vec![endpoint],
            ..Registration::default()
        };
        let node = NodeId(1);
        absorb(&shard, Change::NodeRegistered { node, registration });
        let asks = Asks::new(shard, network());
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
