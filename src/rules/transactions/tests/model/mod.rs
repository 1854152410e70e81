//! Producers, a coordinator and partitions communicate over a network that loses, repeats and
//! delays messages. Each may crash at any moment. Each transaction must still have the same outcome
//! everywhere.
//!
//! The coordinator and the partitions have logs whose last records are not committed yet; a crash
//! loses those, or not. A client's requests to the coordinator come in order where the protocol
//! needs it: with transactions v1 nothing else tells a late request from one of the next
//! transaction, and nothing ever tells an old `InitProducerId` from a new one.

mod client;
mod coordinator;
mod partition;

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_proto::ids::ProducerId;

use super::super::{
    MarkerResult, TopicPartition, TransactionAnswer, TransactionRequest, TransactionVersion,
};
use crate::groups::dice::Dice;
use crate::partition::producers::{ProducerBatch, TransactionEnd};
use client::{Client, Reply};
use coordinator::Coordinator;
use partition::Leader;

const PARTITIONS: usize = 3;
const CLIENTS: usize = 3;

/// The receiver of the coordinator's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asker {
    Client {
        client: usize,
        call: u64,
    },
    Leader {
        partition: usize,
        producer: ProducerId,
        question: u64,
    },
}

#[derive(Debug, Clone)]
enum Message {
    Ask {
        asker: Asker,
        id: usize,
        request: TransactionRequest,
    },
    Answer {
        asker: Asker,
        answer: TransactionAnswer,
    },
    Produce {
        client: usize,
        call: u64,
        id: usize,
        partition: usize,
        batch: ModelBatch,
    },
    Produced {
        client: usize,
        call: u64,
        reply: Reply,
    },
    Marker {
        id: usize,
        partition: usize,
        leader_epoch: i32,
        end: TransactionEnd,
        epoch_is_new: bool,
    },
    MarkerWritten {
        id: usize,
        end: TransactionEnd,
        partition: usize,
        result: MarkerResult,
    },
}

/// A batch, with the number of its transaction, which only the test knows.
#[derive(Debug, Clone, Copy, PartialEq)]
struct ModelBatch {
    transaction: usize,
    version: TransactionVersion,
    producer: ProducerBatch,
}

/// What the test knows of a transaction.
#[derive(Debug, Clone, Default)]
struct Truth {
    /// The outcome that was returned to the transaction's client.
    reported: Option<bool>,
    /// Partition and first sequence of each batch that was acknowledged.
    acknowledged: Vec<(usize, i32)>,
}

struct World {
    dice: Dice,
    now: Duration,
    network: Vec<Message>,
    coordinator: Coordinator,
    leaders: Vec<Leader>,
    clients: Vec<Client>,
    truths: Vec<Truth>,
    /// Transactions of which a reader of committed records saw something.
    seen: Vec<usize>,
}

fn topic_partition(partition: usize) -> TopicPartition {
    TopicPartition {
        topic: "t".into(),
        index: i32::try_from(partition).unwrap(),
    }
}

fn index_of(partition: &TopicPartition) -> usize {
    usize::try_from(partition.index).unwrap()
}

impl World {
    fn new(seed: u64) -> World {
        let mut dice = Dice::new(seed);
        let clients = (0..CLIENTS)
            .map(|id| Client::new(id, draw_version(&mut dice)))
            .collect();
        World {
            dice,
            now: Duration::from_secs(1),
            network: Vec::new(),
            coordinator: Coordinator::new(),
            leaders: (0..PARTITIONS).map(Leader::new).collect(),
            clients,
            truths: Vec::new(),
            seen: Vec::new(),
        }
    }

    /// One thing happens.
    fn step(&mut self) {
        self.now += Duration::from_millis(u64::from(self.dice.below(30)));
        match self.dice.below(100) {
            0..50 => self.deliver_any(),
            50..75 => {
                let client = usize::try_from(self.dice.draw() % self.clients.len() as u64).unwrap();
                self.act(client);
            }
            75..85 => self
                .coordinator
                .commit(&mut self.dice, &self.leaders, &mut self.network),
            85..95 => {
                let leader = self.draw_leader();
                self.leaders[leader].commit(&mut self.network);
                self.leaders[leader].read_committed(&mut self.seen);
            }
            _ => self.fail(),
        }
        self.coordinator.elapse(self.now);
        for leader in &mut self.leaders {
            leader.give_up(self.now, &mut self.network);
        }
    }

    fn act(&mut self, client: usize) {
        let one = &mut self.clients[client];
        one.act(
            client,
            self.now,
            &mut self.dice,
            &mut self.truths,
            &mut self.network,
        );
    }

    fn draw_leader(&mut self) -> usize {
        usize::try_from(self.dice.below(u32::try_from(PARTITIONS).unwrap())).unwrap()
    }

    fn fail(&mut self) {
        match self.dice.below(40) {
            0..4 => self.coordinator.crash(&mut self.dice),
            4..10 => {
                let leader = self.draw_leader();
                self.leaders[leader].crash(&mut self.dice);
            }
            // Another instance begins; the old one does not know.
            10 => {
                let id = usize::try_from(self.dice.below(u32::try_from(CLIENTS).unwrap())).unwrap();
                let version = draw_version(&mut self.dice);
                self.clients.push(Client::new(id, version));
            }
            11 => self.now += Duration::from_secs(61),
            _ => {}
        }
    }

    fn deliver_any(&mut self) {
        if self.network.is_empty() {
            return;
        }
        let chosen = self.dice.draw() % self.network.len() as u64;
        let message = self.network.swap_remove(usize::try_from(chosen).unwrap());
        match self.dice.below(20) {
            0 => return,
            1 => self.network.push(message.clone()),
            _ => {}
        }
        self.deliver(message);
    }

    fn deliver(&mut self, message: Message) {
        let network = &mut self.network;
        match message {
            Message::Ask { asker, id, request } => {
                self.coordinator.ask(asker, id, request, self.now);
            }
            Message::Answer {
                asker: Asker::Client { client, call },
                answer,
            } => {
                if self.clients[client].answered(call, answer, &mut self.truths) {
                    // Drop other copies of this request: they were answered, or are on a connection
                    // that the client has left.
                    network.retain(|message| {
                        !matches!(message, Message::Ask { asker: Asker::Client { client: other, call: same }, .. }
                            if *other == client && *same == call)
                    });
                }
            }
            Message::Answer {
                asker:
                    Asker::Leader {
                        partition,
                        producer,
                        question,
                    },
                answer,
            } => self.leaders[partition].verified(producer, question, answer, self.now, network),
            Message::Produce {
                client,
                call,
                id,
                partition,
                batch,
            } => self.leaders[partition].produce(client, call, id, batch, self.now, network),
            Message::Produced {
                client,
                call,
                reply,
            } => self.clients[client].produced(call, reply, &mut self.truths),
            Message::Marker {
                id,
                partition,
                leader_epoch,
                end,
                epoch_is_new,
            } => self.leaders[partition].end(id, leader_epoch, &end, epoch_is_new, network),
            Message::MarkerWritten {
                id,
                end,
                partition,
                result,
            } => self
                .coordinator
                .marker_written(id, &end, partition, result, self.now),
        }
    }

    /// Nothing goes wrong any more. Everybody finishes what is begun.
    fn settle(&mut self) {
        for client in &mut self.clients {
            client.is_last = true;
        }
        for _ in 0..5_000 {
            for message in std::mem::take(&mut self.network) {
                self.deliver(message);
            }
            for client in 0..self.clients.len() {
                self.act(client);
            }
            self.coordinator
                .commit_all(&self.leaders, &mut self.network);
            for leader in &mut self.leaders {
                leader.commit(&mut self.network);
                leader.give_up(self.now, &mut self.network);
            }
            self.now += Duration::from_millis(50);
            self.coordinator.elapse(self.now);
            let is_quiet = self.network.is_empty()
                && self.clients.iter().all(Client::is_done)
                && self.coordinator.is_idle();
            if is_quiet {
                return;
            }
        }
        let clients: Vec<String> = self.clients.iter().map(|one| format!("{one:?}")).collect();
        panic!(
            "does not settle: {}\n{:?}",
            clients.join("\n"),
            self.network
        );
    }

    /// Compares the logs with the answers that clients received.
    fn judge(&mut self) {
        let mut outcomes: BTreeMap<usize, bool> = BTreeMap::new();
        for leader in &mut self.leaders {
            leader.assert_all_stable();
            leader.read_committed(&mut self.seen);
            for (transaction, committed) in leader.ends() {
                let known = *outcomes.entry(transaction).or_insert(committed);
                assert_eq!(
                    known, committed,
                    "transaction {transaction} ended both ways"
                );
            }
        }
        for (transaction, truth) in self.truths.iter().enumerate() {
            if let (Some(reported), Some(committed)) = (truth.reported, outcomes.get(&transaction))
            {
                assert_eq!(
                    reported, *committed,
                    "transaction {transaction} ended otherwise than answered"
                );
            }
            for (partition, sequence) in &truth.acknowledged {
                let found = self.leaders[*partition].has(transaction, *sequence);
                assert!(
                    found,
                    "transaction {transaction} lost {sequence} in {partition}"
                );
            }
        }
        for transaction in &self.seen {
            assert_eq!(
                outcomes.get(transaction),
                Some(&true),
                "{transaction} was not committed"
            );
        }
        self.coordinator.assert_log_gives_the_same();
    }
}

fn draw_version(dice: &mut Dice) -> TransactionVersion {
    if dice.one_in(2) {
        TransactionVersion::V1
    } else {
        TransactionVersion::V2
    }
}

#[test]
fn each_transaction_ends_everywhere_alike() {
    // Proves over random histories that each transaction has one outcome in all partitions, the one
    // that was returned to its client. No aborted record is ever shown as committed, and no late
    // message ends the next transaction. Everything becomes stable in the end, and the log always
    // gives the coordinator's state.
    let seeds =
        std::env::var("STREAMBUS_TRANSACTION_SEEDS").map_or(300, |text| text.parse().unwrap());
    let first = std::env::var("STREAMBUS_TRANSACTION_SEED").map_or(0, |text| text.parse().unwrap());
    for seed in first..first + seeds {
        let run = std::panic::AssertUnwindSafe(|| {
            let mut world = World::new(seed);
            for _ in 0..3_000 {
                world.step();
            }
            world.settle();
            world.judge();
        });
        if let Err(failed) = std::panic::catch_unwind(run) {
            eprintln!(
                "seed {seed}: STREAMBUS_TRANSACTION_SEED={seed} STREAMBUS_TRANSACTION_SEEDS=1 repeats it"
            );
            std::panic::resume_unwind(failed);
        }
    }
}
