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
use crate::peers::{ALIVE_EVERY, FrameReader, Frames};
use crate::shard::Shard;
use crate::shard::elsewhere::{Codes, CoreElsewhere, OtherNodes, Request};

/// How long an answer may take. The caller then asks again, or has its client ask again.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How long to wait after a connection has ended.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// The requests of one core to all others.
pub(super) struct Asks {
    shard: Rc<Shard>,
    lines: RefCell<BTreeMap<CoreElsewhere, Rc<Line>>>,
}

/// The requests to one core.
#[derive(Default)]
struct Line {
    waiting: RefCell<Frames>,
    came: Notify,
    /// Those that were not answered yet, by their numbers.
    open: RefCell<FxHashMap<u64, Rc<Slot<Codes>>>>,
    last: Cell<u64>,
}

impl Asks {
    pub(super) fn new(shard: Rc<Shard>) -> Rc<Asks> {
        Rc::new(Asks {
            shard,
            lines: RefCell::default(),
        })
    }

    fn line(&self, core: CoreElsewhere) -> Rc<Line> {
        let mut lines = self.lines.borrow_mut();
        let line = lines.entry(core).or_insert_with(|| {
            let line = Rc::new(Line::default());
            spawn(keep_asking(
                Rc::clone(&self.shard),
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
    fn ask(&self, core: CoreElsewhere, request: Request) -> Pin<Box<dyn Future<Output = Codes>>> {
        let line = self.line(core);
        let number = line.last.get() + 1;
        line.last.set(number);
        let slot = Rc::new(Slot::new());
        line.open.borrow_mut().insert(number, Rc::clone(&slot));
        put_request(&mut line.waiting.borrow_mut(), number, &request);
        line.came.notify_one();
        Box::pin(async move {
            let answer = timeout(ANSWER_WITHIN, slot.take()).await;
            line.open.borrow_mut().remove(&number);
            answer.unwrap_or_default()
        })
    }
}

async fn keep_asking(shard: Rc<Shard>, core: CoreElsewhere, line: Weak<Line>) {
    while let Some(line) = line.upgrade() {
        while line.waiting.borrow().bytes() == 0 {
            line.came.notified().await;
        }
        // The callers learn that there is no answer, and ask again.
        let _ = ask_until_it_ends(&shard, core, &line).await;
        line.waiting.take();
        for slot in line.open.take().into_values() {
            slot.fill(Codes::new());
        }
        sleep(RETRY_AFTER).await;
    }
}

async fn ask_until_it_ends(shard: &Shard, core: CoreElsewhere, line: &Line) -> io::Result<()> {
    let stream = connect(shard, core).await?;
    let receiving = async {
        let mut reader = FrameReader::new(stream.clone());
        while let Ok(frame) = reader.next_of_living().await {
            let Some((number, codes)) = take_answer(&frame) else {
                tracing::warn!(
                    node = core.0.0,
                    kind = frame.kind,
                    "a node answered with a malformed frame"
                );
                return;
            };
            // If it is gone, the answer was late.
            if let Some(slot) = line.open.borrow_mut().remove(&number) {
                slot.fill(codes);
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
