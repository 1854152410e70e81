//! A transactional producer that does what Java's and librdkafka's do: it repeats what is not
//! answered, aborts what fails, and asks for a new epoch where it has to.

use std::time::Duration;

use streambus_proto::ids::{ProducerEpoch, ProducerId};

use super::super::super::{
    ProducerIdAndEpoch, Refusal, TransactionAnswer, TransactionRequest, TransactionVersion,
};
use super::{Asker, Dice, Message, ModelBatch, PARTITIONS, ProducerBatch, Truth, topic_partition};

/// A request without an answer is sent again after this time.
const AGAIN_AFTER: Duration = Duration::from_millis(700);

/// What a partition says of a batch.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Reply {
    Written,
    /// Send it again.
    Retry,
    Refused(Refusal),
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Phase {
    /// It has no producer id yet.
    Starting,
    /// It has one, and needs the next epoch.
    Renewing,
    Ready,
    /// With v1 it says first where it is going to write.
    Adding,
    Writing,
    Ending {
        commits: bool,
    },
    Done,
}

#[derive(Debug)]
struct SentBatch {
    call: u64,
    partition: usize,
    batch: ModelBatch,
    at: Duration,
    is_written: bool,
}

#[derive(Debug)]
pub(super) struct Client {
    id: usize,
    version: TransactionVersion,
    phase: Phase,
    producer: ProducerIdAndEpoch,
    /// The next sequence in each partition.
    sequences: [i32; PARTITIONS],
    last_call: u64,
    /// What the coordinator was asked, and when.
    asked: Option<(u64, TransactionRequest, Duration)>,
    /// The batches of the open transaction.
    sent: Vec<SentBatch>,
    transaction: usize,
    /// Batches that the transaction still gets.
    to_write: u32,
    /// Whether the next epoch has to be asked for, with v1.
    must_renew: bool,
    /// Whether it begins no other transaction.
    pub(super) is_last: bool,
}

pub(super) fn incarnation(batch: &ProducerBatch) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: batch.producer_id,
        epoch: batch.producer_epoch,
    }
}

impl Client {
    pub(super) fn new(id: usize, version: TransactionVersion) -> Client {
        Client {
            id,
            version,
            phase: Phase::Starting,
            producer: ProducerIdAndEpoch {
                id: ProducerId(-1),
                epoch: ProducerEpoch(-1),
            },
            sequences: [0; PARTITIONS],
            last_call: 0,
            asked: None,
            sent: Vec::new(),
            transaction: 0,
            to_write: 0,
            must_renew: false,
            is_last: false,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.phase == Phase::Done
    }

    /// Goes on with what it is at.
    pub(super) fn act(
        &mut self,
        own: usize,
        now: Duration,
        dice: &mut Dice,
        truths: &mut Vec<Truth>,
        network: &mut Vec<Message>,
    ) {
        match self.phase {
            Phase::Done => return,
            Phase::Ready if self.is_last => self.phase = Phase::Done,
            Phase::Ready => self.begin(dice, truths),
            Phase::Writing => self.write(own, now, dice, network),
            _ => {}
        }
        if let Some(request) = self.request() {
            self.ask(own, request, now, network);
        }
    }

    /// What the coordinator is to be asked now.
    fn request(&self) -> Option<TransactionRequest> {
        let init = |producer| TransactionRequest::InitProducerId {
            timeout_ms: 60_000,
            producer,
        };
        match self.phase {
            Phase::Starting => Some(init(None)),
            Phase::Renewing => Some(init(Some(self.producer))),
            Phase::Adding => Some(TransactionRequest::AddPartitions {
                producer: self.producer,
                partitions: (0..PARTITIONS).map(topic_partition).collect(),
                version: self.version,
            }),
            Phase::Ending { commits } => Some(TransactionRequest::End {
                producer: self.producer,
                commits,
                version: self.version,
            }),
            Phase::Ready | Phase::Writing | Phase::Done => None,
        }
    }

    fn ask(
        &mut self,
        own: usize,
        request: TransactionRequest,
        now: Duration,
        network: &mut Vec<Message>,
    ) {
        match &mut self.asked {
            Some((_, _, at)) if now < *at + AGAIN_AFTER => return,
            Some((_, _, at)) => *at = now,
            None => {
                self.last_call += 1;
                self.asked = Some((self.last_call, request, now));
            }
        }
        let (call, request, _) = self.asked.as_ref().unwrap();
        network.push(Message::Ask {
            asker: Asker::Client {
                client: own,
                call: *call,
            },
            id: self.id,
            request: request.clone(),
        });
    }

    fn begin(&mut self, dice: &mut Dice, truths: &mut Vec<Truth>) {
        self.transaction = truths.len();
        truths.push(Truth::default());
        self.to_write = 1 + dice.below(6);
        self.sent.clear();
        self.phase = match self.version {
            TransactionVersion::V1 => Phase::Adding,
            TransactionVersion::V2 => Phase::Writing,
        };
    }

    fn write(&mut self, own: usize, now: Duration, dice: &mut Dice, network: &mut Vec<Message>) {
        let produce = |sent: &SentBatch, id| Message::Produce {
            client: own,
            call: sent.call,
            id,
            partition: sent.partition,
            batch: sent.batch,
        };
        for sent in &mut self.sent {
            if !sent.is_written && now >= sent.at + AGAIN_AFTER {
                sent.at = now;
                network.push(produce(sent, self.id));
            }
        }
        if self.to_write > 0 {
            self.to_write -= 1;
            let partition = usize::try_from(dice.draw() % PARTITIONS as u64).unwrap();
            let record_count = 1 + i32::try_from(dice.below(3)).unwrap();
            let base_sequence = self.sequences[partition];
            self.sequences[partition] += record_count;
            self.last_call += 1;
            let sent = SentBatch {
                call: self.last_call,
                partition,
                batch: ModelBatch {
                    transaction: self.transaction,
                    version: self.version,
                    producer: ProducerBatch {
                        producer_id: self.producer.id,
                        producer_epoch: self.producer.epoch,
                        base_sequence: Some(base_sequence),
                        record_count,
                        max_timestamp_ms: 0,
                        transactional: true,
                    },
                },
                at: now,
                is_written: false,
            };
            network.push(produce(&sent, self.id));
            self.sent.push(sent);
            return;
        }
        if self.sent.iter().all(|sent| sent.is_written) {
            let commits = !dice.one_in(4);
            self.phase = Phase::Ending { commits };
        } else if dice.one_in(60) {
            self.abort();
        }
    }

    fn abort(&mut self) {
        self.phase = Phase::Ending { commits: false };
        // What is on its way may still arrive, or not: the next sequence is not known.
        self.must_renew = true;
    }

    /// Takes over an answer of the coordinator. Returns whether it was waited for.
    pub(super) fn answered(
        &mut self,
        call: u64,
        answer: TransactionAnswer,
        truths: &mut [Truth],
    ) -> bool {
        if self.asked.as_ref().is_none_or(|(asked, ..)| *asked != call) {
            return false;
        }
        self.asked = None;
        match answer {
            TransactionAnswer::Producer(producer) => self.is_given(producer, truths),
            TransactionAnswer::Added => self.phase = Phase::Writing,
            TransactionAnswer::Refused(Refusal::StillCompleting | Refusal::NoProducerId) => {}
            TransactionAnswer::Refused(Refusal::Fenced) => self.phase = Phase::Done,
            TransactionAnswer::Refused(Refusal::TimedOut) => match self.phase {
                Phase::Ending { .. } => {
                    truths[self.transaction].reported = Some(false);
                    self.abort();
                }
                Phase::Adding => self.phase = Phase::Renewing,
                other => panic!("timed out while {other:?}"),
            },
            other => panic!("{other:?} for {self:?}"),
        }
        true
    }

    fn is_given(&mut self, producer: ProducerIdAndEpoch, truths: &mut [Truth]) {
        if let Phase::Ending { commits } = self.phase {
            let reported = &mut truths[self.transaction].reported;
            assert!(
                reported.is_none_or(|reported| reported == commits),
                "two different answers"
            );
            *reported = Some(commits);
            if self.version == TransactionVersion::V1 {
                // The answer does not say who the producer is.
                let must_renew = std::mem::take(&mut self.must_renew);
                self.phase = if must_renew {
                    Phase::Renewing
                } else {
                    Phase::Ready
                };
                return;
            }
        }
        self.must_renew = false;
        self.producer = producer;
        self.sequences = [0; PARTITIONS];
        self.phase = Phase::Ready;
    }

    /// Takes over what a partition says of a batch.
    pub(super) fn produced(&mut self, call: u64, reply: Reply, truths: &mut [Truth]) {
        let Some(sent) = self.sent.iter_mut().find(|sent| sent.call == call) else {
            return;
        };
        if sent.is_written || self.phase != Phase::Writing {
            return;
        }
        match reply {
            Reply::Written => {
                sent.is_written = true;
                let sequence = sent.batch.producer.base_sequence.unwrap();
                truths[self.transaction]
                    .acknowledged
                    .push((sent.partition, sequence));
            }
            Reply::Retry => {}
            Reply::Refused(_) => self.abort(),
        }
    }
}
