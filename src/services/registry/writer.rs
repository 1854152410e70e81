//! Turns a change into committed records.
//!
//! A node makes one change at a time. Between nodes, the partition's leader decides: it appends a
//! batch only at the offset on which the change was decided.

use std::sync::Arc;
use std::time::Duration;

use streambus_client::driver::InProcess;
use streambus_client::error::ClientError;
use streambus_client::reaction::{Reaction, reaction};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::error::{Code, RegistryError, Result};
use crate::record::StoredRecord;
use crate::replica::{RETRY_PAUSE, Replica, late};
use crate::request::{Action, Request};
use crate::rules::{self, Plan};
use crate::topic::{Chunk, Position, TOPIC, TopicClient, code_of};

/// The pause while the log ends in another node's batch that is not committed yet.
const COMMIT_PAUSE: Duration = Duration::from_millis(1);
/// The node nearest to the leader wins every race. So after writing for a turn, a node pauses for
/// long enough that another one can read, decide and append.
const TURN: Duration = Duration::from_millis(250);
const TURN_PAUSE: Duration = Duration::from_millis(25);

/// Decides a change on the node's state. Returns the plan and the position that it holds for.
pub(crate) async fn decide(
    replica: &Arc<Replica>,
    request: &Arc<Request>,
) -> Result<(Plan, Position)> {
    let (replica, request) = (Arc::clone(replica), Arc::clone(request));
    let deciding = spawn_blocking(move || {
        let Action::Change(change) = &request.action else {
            unreachable!("only changes are decided");
        };
        let snapshot = replica.snapshot.blocking_read();
        let plan = rules::decide(&snapshot.state, change, &request.subject, &request.options)?;
        Ok((plan, snapshot.position))
    });
    deciding.await.map_err(|_| stopping())?
}

pub(crate) fn stopping() -> RegistryError {
    Code::Timeout.because("The node stops; ask another one")
}

/// The error for a failure that another attempt would meet too.
fn lasting(error: &ClientError) -> Option<RegistryError> {
    match (error, code_of(error)) {
        (ClientError::Unsupported(_), _) => Some(Code::Store.because(format!(
            "The node that leads {TOPIC} runs a release without the schema registry; upgrade it"
        ))),
        (_, Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)) => {
            Some(Code::TooLarge.because(format!("The change is too large for {error}")))
        }
        (_, Some(code)) if reaction(code) == Reaction::GiveUp => {
            Some(Code::Store.because(format!("The registry cannot write to {error}")))
        }
        _ => None,
    }
}

/// The changes of one node.
pub(crate) struct Writer {
    replica: Arc<Replica>,
    client: TopicClient,
    /// The topic that was found fit for schemas.
    checked: TopicId,
    turn_began: Instant,
    last_write: Instant,
}

impl Writer {
    pub(crate) fn new(replica: Arc<Replica>, transport: InProcess) -> Writer {
        Writer {
            replica,
            client: TopicClient::new(transport),
            checked: TopicId::ZERO,
            turn_began: Instant::now(),
            last_write: Instant::now(),
        }
    }

    /// Makes a change, and returns its answer. `decided` is a first decision, which may be out of
    /// date. The future must not be dropped.
    pub(crate) async fn write(
        &mut self,
        request: &Arc<Request>,
        mut decided: (Plan, Position),
        deadline: Instant,
    ) -> Result<String> {
        self.let_others_write().await;
        let mut last = None;
        while Instant::now() < deadline {
            if decided.1 != self.replica.position().await {
                decided = decide(&self.replica, request).await?;
            }
            let (plan, end) = &mut decided;
            if plan.records.is_empty() {
                return Ok(std::mem::take(&mut plan.answer));
            }
            if end.topic == TopicId::ZERO || end.topic != self.checked {
                last = self.prepare(end.topic).await?;
                self.replica.catch_up(deadline).await?;
                continue;
            }
            if self.commit(*end, &plan.records, deadline).await? {
                self.last_write = Instant::now();
                return Ok(std::mem::take(&mut plan.answer));
            }
            self.replica.metrics.conflicts.increment(1);
        }
        Err(late(last.as_ref(), ", and nothing was changed"))
    }

    async fn let_others_write(&mut self) {
        if self.last_write.elapsed() >= TURN_PAUSE {
            self.turn_began = Instant::now();
        } else if self.turn_began.elapsed() >= TURN {
            sleep(TURN_PAUSE).await;
            self.turn_began = Instant::now();
        }
    }

    /// Creates the topic, or checks the one that exists. Returns a failure that may pass.
    async fn prepare(&mut self, topic: TopicId) -> Result<Option<ClientError>> {
        let defect = match topic {
            TopicId::ZERO => self.client.create().await.map(|()| None),
            _ => self.client.defect().await,
        };
        match defect {
            Ok(Some(defect)) => Err(Code::Store.because(format!("Nothing is written: {defect}"))),
            Ok(None) => {
                self.checked = topic;
                Ok(None)
            }
            Err(error) => {
                lasting(&error).map_or(Ok(()), Err)?;
                sleep(RETRY_PAUSE).await;
                Ok(Some(error))
            }
        }
    }

    /// Tries until some batch is committed at `end`. Returns whether it has these records.
    ///
    /// An append that is sent twice does no harm, because only one can get the offset.
    async fn commit(
        &mut self,
        end: Position,
        records: &[StoredRecord],
        deadline: Instant,
    ) -> Result<bool> {
        let mut doubt = None;
        while Instant::now() < deadline {
            match self.client.append(end, records).await {
                Ok(()) => {
                    let offsets = (end.offset.0..).map(Offset);
                    let records: Vec<_> = offsets.zip(records.iter().cloned()).collect();
                    let next = records.last().map_or(end.offset, |(last, _)| last.next());
                    let is_last = false;
                    self.replica
                        .absorb(
                            end,
                            &Chunk {
                                records,
                                next,
                                is_last,
                            },
                        )
                        .await;
                    return Ok(true);
                }
                Err(error) if code_of(&error) == Some(ErrorCode::OffsetOutOfRange) => {}
                Err(error) => {
                    let is_final = lasting(&error).filter(|_| doubt.is_none());
                    is_final.map_or(Ok(()), Err)?;
                    doubt = Some(error);
                    sleep(RETRY_PAUSE).await;
                }
            }
            if self.replica.catch_up(deadline).await.is_err() {
                break;
            }
            let now = self.replica.position().await;
            if now == end {
                sleep(COMMIT_PAUSE).await;
            } else if doubt.is_none() || now.topic != end.topic {
                return Ok(false);
            } else if let Ok(chunk) = self.client.fetch(end, 0).await {
                // If another node has written the same records, the change is made too.
                let found = chunk.records.iter().map(|(_, record)| record);
                return Ok(found.take(records.len()).eq(records));
            }
        }
        Err(match &doubt {
            Some(error) => late(Some(error), ", so the change may or may not take effect"),
            None => late(None, ", and nothing was changed"),
        })
    }
}
