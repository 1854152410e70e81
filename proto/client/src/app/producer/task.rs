//! The task that runs a producer's engine.

use std::sync::Arc;

use super::ProducerHub;
use crate::driver::tcp::polling;
use crate::engine::sender::Sender;
use crate::engine::{Line, Turn, lock};
use crate::producer::{Delivery, DeliveryError};

pub(super) struct ProducerTask {
    pub(super) hub: Arc<ProducerHub>,
    pub(super) sender: Sender,
}

impl ProducerTask {
    pub(super) async fn run(mut self) {
        let hub = Arc::clone(&self.hub);
        loop {
            self.sender.lines().for_each(Line::collect);
            let mut turn = hub.network.turn();
            if !self.step(&mut turn) {
                return;
            }
            tokio::select! {
                biased;
                () = hub.network.exchange(self.sender.lines().collect(), turn) => {}
                // An idle producer waits only for a record from another thread.
                () = polling(hub.network.config.poll, hub.wake.notified()) => {}
            }
        }
    }

    /// Returns whether the producer goes on.
    fn step(&mut self, turn: &mut Turn) -> bool {
        let intake = &mut *lock(&self.hub.intake);
        intake.due_since_ms = None;
        intake.topics.keep_searching(&mut intake.router, turn);
        let state = (&mut intake.outbox, &mut intake.router);
        if let Some(news) = self
            .sender
            .step(state, (false, &|| intake.topics.names()), turn)
        {
            intake.topics.learn(news, &intake.router);
        }
        let failure = intake.outbox.identity_failure.take();
        if let Some(code) = failure.filter(|it| !it.may_pass()).and_then(|it| it.code()) {
            let refused = |end: Delivery| match end.result {
                Err(DeliveryError::Expired) => Delivery {
                    result: Err(DeliveryError::Refused(code)),
                    ..end
                },
                _ => end,
            };
            let ended = intake.outbox.core.give_up().into_iter().map(refused);
            intake.outbox.end(ended.collect());
        }
        // Only the abort of the transaction brings a new identity, so nothing else can be sent.
        if self.sender.transactional.is_some() && intake.outbox.core.identity().is_none() {
            let rest = intake.outbox.core.give_up();
            intake.outbox.end(rest);
        }
        intake.end_batches();
        self.hub.has_ended.notify_waiters();
        intake.waiting.wake(turn.now_ms);
        !(intake.is_closed && intake.outbox.core.is_idle())
    }
}

impl Drop for ProducerTask {
    fn drop(&mut self) {
        lock(&self.hub.intake).stop();
        self.hub.has_ended.notify_waiters();
    }
}
