//! The coordinator with its driver: records, their commits, and what may leave only after them.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset};

use super::super::super::{
    BatchNumber, MarkerResult, Moment, Ticket, TransactionOutcome, TransactionRequest,
    TransactionSettings, Transactions,
};
use super::super::{Numbers, kept};
use super::partition::Leader;
use super::{Asker, Dice, Message, index_of, topic_partition};
use crate::partition::producers::TransactionEnd;

struct Record {
    epoch: LeaderEpoch,
    key: Vec<u8>,
    value: Option<Vec<u8>>,
}

pub(super) struct Coordinator {
    transactions: Transactions,
    epoch: LeaderEpoch,
    log: Vec<Record>,
    /// Records before this one survive a crash.
    committed: usize,
    /// Where each batch since the last crash ends.
    batch_ends: Vec<usize>,
    askers: BTreeMap<Ticket, Asker>,
    last_ticket: Ticket,
    /// What waits for a batch to be committed.
    held: Vec<TransactionOutcome>,
    ids: Numbers,
}

fn name(id: usize) -> String {
    format!("id {id}")
}

fn number(name: &str) -> usize {
    name.strip_prefix("id ").unwrap().parse().unwrap()
}

impl Coordinator {
    pub(super) fn new() -> Coordinator {
        Coordinator {
            transactions: Transactions::new(TransactionSettings::default(), LeaderEpoch(0)),
            epoch: LeaderEpoch(0),
            log: Vec::new(),
            committed: 0,
            batch_ends: Vec::new(),
            askers: BTreeMap::new(),
            last_ticket: Ticket(0),
            held: Vec::new(),
            ids: Numbers::default(),
        }
    }

    fn event(
        &mut self,
        now: Duration,
        act: impl FnOnce(&mut Transactions, &Moment<'_>) -> TransactionOutcome,
    ) {
        let moment = Moment {
            now,
            now_ms: i64::try_from(now.as_millis()).unwrap(),
            expiry_ms: i64::try_from(now.as_millis()).unwrap(),
            producer_ids: &self.ids,
        };
        let outcome = act(&mut self.transactions, &moment);
        for (key, value) in outcome.records.iter() {
            self.log.push(Record {
                epoch: self.epoch,
                key: key.to_vec(),
                value: value.map(<[u8]>::to_vec),
            });
        }
        if !outcome.records.is_empty() {
            self.batch_ends.push(self.log.len());
        }
        self.held.push(outcome);
    }

    pub(super) fn ask(
        &mut self,
        asker: Asker,
        id: usize,
        request: TransactionRequest,
        now: Duration,
    ) {
        self.last_ticket.0 += 1;
        let ticket = self.last_ticket;
        self.askers.insert(ticket, asker);
        self.event(now, |all, moment| {
            all.ask(ticket, &name(id), request, moment)
        });
    }

    pub(super) fn marker_written(
        &mut self,
        id: usize,
        end: &TransactionEnd,
        partition: usize,
        result: MarkerResult,
        now: Duration,
    ) {
        let results = [(topic_partition(partition), result)];
        self.event(now, |all, moment| {
            all.markers_written(&name(id), end, &results, moment)
        });
    }

    pub(super) fn elapse(&mut self, now: Duration) {
        while self.transactions.next_deadline() <= now {
            self.event(now, Transactions::elapsed);
        }
    }

    /// Some records are committed, and what waited for them leaves.
    pub(super) fn commit(
        &mut self,
        dice: &mut Dice,
        leaders: &[Leader],
        network: &mut Vec<Message>,
    ) {
        let more = u64::try_from(self.log.len() - self.committed).unwrap();
        self.committed += usize::try_from(dice.draw() % (more + 1)).unwrap();
        self.release(leaders, network);
    }

    pub(super) fn commit_all(&mut self, leaders: &[Leader], network: &mut Vec<Message>) {
        self.committed = self.log.len();
        self.release(leaders, network);
    }

    fn release(&mut self, leaders: &[Leader], network: &mut Vec<Message>) {
        let batches = self
            .batch_ends
            .iter()
            .take_while(|end| **end <= self.committed);
        let committed = BatchNumber(u64::try_from(batches.count()).unwrap());
        for outcome in std::mem::take(&mut self.held) {
            if outcome.after > committed {
                self.held.push(outcome);
                continue;
            }
            for (ticket, answer) in outcome.answers {
                let asker = self.askers.remove(&ticket).expect("answered once");
                network.push(Message::Answer { asker, answer });
            }
            if let Some(task) = outcome.markers {
                for partition in task.partitions.iter().map(index_of) {
                    network.push(Message::Marker {
                        id: number(&task.transactional_id),
                        partition,
                        leader_epoch: leaders[partition].epoch(),
                        end: task.end,
                        epoch_is_new: task.epoch_is_new,
                    });
                }
            }
        }
    }

    /// Another core leads the partition. It has what is committed, and perhaps more.
    pub(super) fn crash(&mut self, dice: &mut Dice) {
        let more = u64::try_from(self.log.len() - self.committed).unwrap();
        let kept = self.committed + usize::try_from(dice.draw() % (more + 1)).unwrap();
        self.log.truncate(kept);
        self.epoch.0 += 1;
        self.transactions = self.reloaded();
        self.batch_ends.clear();
        self.askers.clear();
        self.held.clear();
        // It serves once all that it has loaded is committed.
        self.committed = kept;
    }

    fn reloaded(&self) -> Transactions {
        let mut reloaded = Transactions::new(TransactionSettings::default(), self.epoch);
        for (offset, record) in (0..).zip(&self.log) {
            let value = record.value.as_deref();
            let replayed = reloaded.replay(Offset(offset), record.epoch, &record.key, value);
            replayed.unwrap();
        }
        reloaded
    }

    pub(super) fn is_idle(&self) -> bool {
        let mut all = self.transactions.by_id.values();
        self.held.is_empty() && all.all(|entry| entry.transaction.is_idle())
    }

    pub(super) fn assert_log_gives_the_same(&self) {
        assert_eq!(kept(&self.reloaded()), kept(&self.transactions));
    }
}
