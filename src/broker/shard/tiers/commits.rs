//! Changes heads. The requests of a core that wait together share one entry of the metadata log.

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

/// Each core absorbs a delta in one step.
const REQUESTS_MAX: usize = 128;
/// Callers that have given up leave their requests. Beyond this many, a caller asks again later.
const WAITING_MAX: usize = 65_536;
/// The pause after a request that has had no effect.
pub(super) const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// See the module.
pub(super) struct HeadQueue {
    /// Only its way to the controller is used.
    shard: Weak<Shard>,
    waiting: RefCell<VecDeque<HeadRequest>>,
    /// The number of requests that have left the queue.
    sent: Cell<usize>,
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

    /// Sends a change of a head once.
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
    /// Moves the log start of a partition in its head, if it is tiered. The leader of `epoch` has
    /// found that `start` is committed and durable.
    pub(crate) async fn trim(
        &self,
        (key, epoch): (PartitionKey, LeaderEpoch),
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
