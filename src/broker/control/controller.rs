//! The queue of commands, and the controller of a standalone node.
//!
//! In each round, the controller decides all waiting commands, writes the deltas with one sync, and
//! sends them to every core. Only then does it respond. So when a client learns that a topic
//! exists, every core knows the topic. Commands that arrive meanwhile wait for the next round.
//!
//! In a cluster, [`crate::quorum`] takes the commands from the same kind of queue.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_shards::sync::{Notified, Notify, Slot};
use streambus_shards::{Instant, now, spawn_begun, yield_if_needed};
use streambus_storage::StorageError;

use streambus_metadata::{Command, Decision, Delta, Image, NodeFile, Refusal, apply};

use streambus_shards::sleep;
use streambus_shards::sync::either;
use streambus_telemetry::Health;

use super::MetadataScrub;
use super::log::{LogError, MetadataLog, Room};

/// The most commands that can wait. Each belongs to a waiting client, and all of them wait for one
/// disk. Further commands are refused.
const WAITING_MAX: usize = 4_096;

fn queue_full() -> Refusal {
    let message = format!("{WAITING_MAX} changes of the metadata are already waiting; try again");
    Refusal::new(ErrorCode::RequestTimedOut, message)
}

/// Sends commands to the controller.
pub trait Submit {
    /// Submits a command. Returns its refusal, or its delta once every core has absorbed that.
    fn submit(&self, command: Command) -> impl Future<Output = Decision>;
}

/// Sends deltas to the cores.
pub trait Publish {
    /// Sends deltas to every core, in order. Returns once all cores have absorbed them.
    fn publish(&self, deltas: &[Arc<Delta>]) -> impl Future<Output = ()>;
}

/// A queued command, with the slot in which its sender waits for the answer.
pub(super) struct Submission {
    pub(super) command: Command,
    /// The settings of the node that received the command.
    pub(super) file: NodeFile,
    pub(super) answer: Rc<Slot<Decision>>,
    queued_at: Instant,
}

/// The queue in which commands wait until they are decided or forwarded.
#[derive(Default)]
pub struct Controller {
    waiting: RefCell<VecDeque<Submission>>,
    work_arrived: Notify,
    /// Set when the controller has stopped: the refusal of every command from then on.
    stopped: RefCell<Option<Refusal>>,
    is_closed: Cell<bool>,
}

impl Controller {
    /// Queues a command and waits for the decision. `file` has the settings of the receiving node.
    ///
    /// # Errors
    /// The refusal to send to the client.
    pub async fn submit(&self, command: Command, file: NodeFile) -> Decision {
        let answer = self.enqueue(command, file)?;
        let began = now();
        let decision = answer.take().await;
        streambus_telemetry::traces::work("metadata.command", began.elapsed(), |span| {
            let refusal = decision.as_ref().err();
            span.error = refusal.map(|refusal| refusal.code.name().into());
        });
        decision
    }

    fn enqueue(&self, command: Command, file: NodeFile) -> Result<Rc<Slot<Decision>>, Refusal> {
        if let Some(refusal) = &*self.stopped.borrow() {
            return Err(refusal.clone());
        }
        let mut waiting = self.waiting.borrow_mut();
        if waiting.len() >= WAITING_MAX {
            return Err(queue_full());
        }
        let answer = Rc::new(Slot::new());
        waiting.push_back(Submission {
            command,
            file,
            answer: Rc::clone(&answer),
            queued_at: now(),
        });
        self.work_arrived.notify_one();
        Ok(answer)
    }

    /// Resolves when a command is queued, or [`Controller::wake`] is called.
    pub(super) fn work_arrived(&self) -> Notified<'_> {
        self.work_arrived.notified()
    }

    /// Wakes the task that decides commands.
    pub(super) fn wake(&self) {
        self.work_arrived.notify_one();
    }

    /// Takes the first command off the queue.
    pub(super) fn take_next(&self) -> Option<Submission> {
        self.waiting.borrow_mut().pop_front()
    }

    /// Puts a command that could not be decided yet back at the front of the queue.
    pub(super) fn put_back(&self, next: Submission) {
        self.waiting.borrow_mut().push_front(next);
    }

    /// Refuses commands that have waited for `limit`.
    pub(super) fn expire(&self, limit: Duration, why: impl Fn() -> String) {
        let mut waiting = self.waiting.borrow_mut();
        // Commands that were put back break the order by age, so the whole queue is checked.
        waiting.retain(|one| {
            let is_over = one.queued_at.elapsed() >= limit;
            if is_over {
                let refusal = Refusal::new(ErrorCode::NotController, why());
                one.answer.fill(Err(refusal));
            }
            !is_over
        });
    }

    /// Forwards all commands in order to the controller of a cluster. Never returns.
    pub async fn forward_commands(&self, to: impl Submit + 'static) {
        // Each command in flight holds a clone, so the reference count bounds their number.
        let to = Rc::new(to);
        loop {
            let work_arrived = self.work_arrived.notified();
            while let Some(next) = self.take_next() {
                if Rc::strong_count(&to) > WAITING_MAX {
                    next.answer.fill(Err(queue_full()));
                    continue;
                }
                let to = Rc::clone(&to);
                spawn_begun(async move { next.answer.fill(to.submit(next.command).await) })
                    .detach();
            }
            work_arrived.await;
        }
    }

    /// Lets the task that decides commands complete its write, close the log, and end.
    pub fn close(&self) {
        self.is_closed.set(true);
        self.wake();
    }

    /// Whether the task that decides commands must end.
    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    /// Decides commands until [`Controller::close`]. `image` is the content of the log.
    ///
    /// # Errors
    /// When the log fails. The node must stop, because the state on disk is unknown. All commands
    /// are refused from then on.
    pub async fn run(
        &self,
        mut image: Image,
        mut log: MetadataLog,
        mut scrub: MetadataScrub,
        health: &Health,
        publisher: &impl Publish,
    ) -> Result<(), LogError> {
        while !self.is_closed() {
            let work_arrived = self.work_arrived.notified();
            let done = match scrub.time_until_due() {
                Some(Duration::ZERO) => log.scrub(&mut scrub, &image).await,
                _ if !self.waiting.borrow().is_empty() => {
                    health.note_metadata_write();
                    let done = self.run_round(&mut image, &mut log, publisher).await;
                    health.note_metadata_write();
                    done
                }
                left => {
                    either(
                        work_arrived,
                        sleep(left.unwrap_or(Duration::from_hours(24))),
                    )
                    .await;
                    continue;
                }
            };
            if let Err(failure) = done {
                self.stop(&failure);
                return Err(failure);
            }
        }
        log.close().await;
        Ok(())
    }

    /// Decides as many commands as fit into one write of the log, commits them, and answers them.
    pub(super) async fn run_round(
        &self,
        image: &mut Image,
        log: &mut MetadataLog,
        publisher: &impl Publish,
    ) -> Result<(), LogError> {
        let decided = self.decide(image, log).await;
        if decided.is_empty() {
            // Not even the first command fits into the log file.
            return self.make_room(image, log).await;
        }
        let deltas: Vec<Arc<Delta>> = decided
            .iter()
            .filter_map(|(_, decision)| decision.clone().ok())
            .collect();
        if !deltas.is_empty() {
            log.commit().await?;
            log.release();
            publisher.publish(&deltas).await;
        }
        // Refusals wait for the commit too. "The topic exists" may refer to a topic of the same
        // round.
        for (answer, decision) in decided {
            answer.fill(decision);
        }
        Ok(())
    }

    /// Decides the waiting commands and adds their deltas to the next write, until the log file is
    /// full. Commands that arrive meanwhile wait for the next round.
    async fn decide(
        &self,
        image: &mut Image,
        log: &mut MetadataLog,
    ) -> Vec<(Rc<Slot<Decision>>, Decision)> {
        let mut decided = Vec::new();
        let waiting = self.waiting.borrow().len();
        while decided.len() < waiting
            && let Some(next) = self.take_next()
        {
            let mut decision = apply(image, &next.command, &next.file);
            if let Ok(delta) = &decision {
                match log.stage(delta) {
                    Room::Fits => image.absorb(delta),
                    Room::Full => {
                        self.put_back(next);
                        break;
                    }
                    Room::Never => decision = Err(too_large()),
                }
            }
            decided.push((next.answer, decision.map(Arc::new)));
            yield_if_needed().await;
        }
        decided
    }

    /// Starts a new log file. If the disk is full, refuses the first command, which did not fit
    /// into the old file.
    async fn make_room(&self, image: &Image, log: &mut MetadataLog) -> Result<(), LogError> {
        let full = match log.roll(image).await {
            Ok(()) => return Ok(()),
            Err(LogError::Journal(full @ StorageError::NoSpace { .. })) => full,
            Err(failure) => return Err(failure),
        };
        let refusal = Refusal::new(
            ErrorCode::KafkaStorageError,
            format!(
                "there is no disk space for the metadata log: {full}; free some space and try again"
            ),
        );
        let next = self.waiting.borrow_mut().pop_front();
        if let Some(next) = next {
            next.answer.fill(Err(refusal));
        }
        Ok(())
    }

    /// Refuses all waiting and future commands, because the log has failed.
    fn stop(&self, failure: &LogError) {
        let message = format!("the metadata log failed, so the node stops: {failure}");
        let refusal = Refusal::new(ErrorCode::KafkaStorageError, message);
        *self.stopped.borrow_mut() = Some(refusal.clone());
        for waiting in self.waiting.take() {
            waiting.answer.fill(Err(refusal.clone()));
        }
    }
}

/// The refusal of a command whose node stopped before the answer came.
pub fn node_stopped() -> Refusal {
    let message = "the node stops, and the change may or may not be made; look, and try again";
    Refusal::new(ErrorCode::RequestTimedOut, message)
}

pub(super) fn too_large() -> Refusal {
    Refusal::new(
        ErrorCode::PolicyViolation,
        "the change is too large for the metadata log",
    )
}
