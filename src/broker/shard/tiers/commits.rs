//! Asks the controller to change heads. The requests that wait together on a core are sent as one
//! entry of the metadata log.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::Command;
use streambus_metadata::commands::ChangeTierHeads;
use streambus_metadata::tables::tier_heads::{HeadChange, HeadRequest};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_shards::sync::Line;
use streambus_shards::{Instant, now, sleep, timeout};

use super::keeper::TierKeeper;
use super::log::TieredLog;
use crate::Shard;

/// The most requests in one command. Each core applies the resulting delta without yielding.
const REQUESTS_MAX: usize = 128;
/// The most requests in the queue. A caller that gives up leaves its request there. A request
/// beyond this bound is dropped, and its caller asks again later.
const WAITING_MAX: usize = 65_536;
/// The pause after a request that has had no effect.
pub(super) const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The changes of heads that the leaders of one core want, in the order in which they asked.
pub(super) struct HeadQueue {
    /// Used only to send commands to the controller.
    shard: Weak<Shard>,
    waiting: RefCell<VecDeque<HeadRequest>>,
    /// The number of requests that have left the queue.
    sent: Cell<usize>,
    /// Lets one caller at a time send commands.
    line: Rc<Line>,
}

impl HeadQueue {
    pub(super) fn new(shard: &Weak<Shard>) -> HeadQueue {
        HeadQueue {
            shard: Weak::clone(shard),
            waiting: RefCell::default(),
            sent: Cell::default(),
            line: Rc::default(),
        }
    }

    /// Sends a command once. Returns whether it is known to be carried out.
    pub(super) async fn submit(&self, command: Command) -> bool {
        match self.shard.upgrade() {
            Some(shard) => shard.messenger.submit(command).await.is_ok(),
            None => false,
        }
    }

    /// Queues a change of a head, and waits until it has been sent once. The caller learns the
    /// outcome from the head in the metadata.
    ///
    /// The first caller in line sends for the others too:
    ///
    /// 1. A queues a request, and sends it.
    /// 2. B and C queue theirs while A waits for the controller.
    /// 3. B gets its turn, and sends both requests in one command.
    /// 4. C gets its turn, finds that its request was sent, and returns.
    pub(super) async fn change(
        &self,
        log: &TieredLog,
        leader_epoch: LeaderEpoch,
        change: HeadChange,
    ) {
        let waiting = &self.waiting;
        let sent = &self.sent;
        if waiting.borrow().len() < WAITING_MAX {
            let key = log.key();
            let era = log.folder.topic.era;
            waiting.borrow_mut().push_back(HeadRequest {
                key,
                era,
                leader_epoch,
                change,
            });
        }
        let number = sent.get() + waiting.borrow().len();
        let place = self.line.join();
        place.first().await;
        while sent.get() < number {
            let count = waiting.borrow().len().min(REQUESTS_MAX);
            let command = ChangeTierHeads(waiting.borrow_mut().drain(..count).collect());
            sent.update(|sent| sent + count);
            self.submit(command.into()).await;
        }
    }
}

impl TierKeeper {
    /// Advances the log start in a partition's head to `start`, and waits until the metadata show
    /// it. Does nothing if the partition is not tiered. The caller, as the leader of `epoch`, has
    /// checked that the records before `start` are committed and durable.
    pub(crate) async fn trim(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
        start: Offset,
        deadline: Instant,
    ) -> Result<(), ErrorCode> {
        let lagging = || {
            let log = self.partitions.get(key)?.tier.clone();
            log.filter(|log| log.head().start < start)
        };
        while let Some(log) = lagging() {
            self.partitions
                .led_in_epoch(key, epoch.0)
                .map_err(|_| ErrorCode::NotLeaderOrFollower)?;
            let asking = async {
                self.heads
                    .change(&log, epoch, HeadChange::Trim(start))
                    .await;
                if lagging().is_some() {
                    sleep(ASK_AGAIN_AFTER).await;
                }
            };
            timeout(deadline.since(now()), Box::pin(asking))
                .await
                .map_err(|_| ErrorCode::RequestTimedOut)?;
        }
        Ok(())
    }
}
