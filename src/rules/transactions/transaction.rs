//! The state of one transactional id: its producer, and its current transaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use streambus_planted as planted;
use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::records::Decision;

/// The highest epoch that a producer gets. The marker that ends the last transaction in this epoch
/// carries the next one, the largest possible.
pub(super) const EPOCH_MAX: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

/// A producer id and an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerIdAndEpoch {
    /// The id.
    pub id: ProducerId,
    /// The epoch.
    pub epoch: ProducerEpoch,
}

/// A partition as `__transaction_state` names it, by the name of its topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition's index.
    pub index: i32,
}

/// The state of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TransactionState {
    /// The producer has an id, and no transaction has begun.
    Empty,
    /// The transaction is open and has partitions.
    Ongoing,
    /// The decision to commit is made, and the markers are being written.
    PrepareCommit,
    /// The decision to abort is made, and the markers are being written.
    PrepareAbort,
    /// The transaction is committed, and all markers are written.
    CompleteCommit,
    /// The transaction is aborted, and all markers are written.
    CompleteAbort,
}

impl TransactionState {
    const ALL: [TransactionState; 6] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
    ];

    /// The name that clients see.
    pub fn name(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::PrepareCommit => "PrepareCommit",
            TransactionState::PrepareAbort => "PrepareAbort",
            TransactionState::CompleteCommit => "CompleteCommit",
            TransactionState::CompleteAbort => "CompleteAbort",
        }
    }

    /// Finds a state by the name that clients see.
    pub fn from_name(name: &str) -> Option<TransactionState> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// The number of the state in records.
    pub(super) fn number(self) -> i8 {
        match self {
            TransactionState::Empty => 0,
            TransactionState::Ongoing => 1,
            TransactionState::PrepareCommit => 2,
            TransactionState::PrepareAbort => 3,
            TransactionState::CompleteCommit => 4,
            TransactionState::CompleteAbort => 5,
        }
    }

    pub(super) fn from_number(number: i8) -> Option<TransactionState> {
        Self::ALL.into_iter().find(|state| state.number() == number)
    }

    /// Whether the transaction was or will be committed. `None` if that is not decided.
    pub(super) fn commits(self) -> Option<bool> {
        match self {
            TransactionState::PrepareCommit | TransactionState::CompleteCommit => Some(true),
            TransactionState::PrepareAbort | TransactionState::CompleteAbort => Some(false),
            TransactionState::Empty | TransactionState::Ongoing => None,
        }
    }

    /// Whether markers are being written.
    pub(super) fn is_prepared(self) -> bool {
        matches!(
            self,
            TransactionState::PrepareCommit | TransactionState::PrepareAbort
        )
    }
}

/// What happens to the producer's epoch when a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionVersion {
    /// The producer keeps its epoch. librdkafka supports only this version.
    V1,
    /// The producer gets a new epoch, so that late requests cannot affect its next transaction
    /// (KIP-890 part 2).
    V2,
}

/// The sender of a request, according to its producer id and epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// The current producer.
    Current,
    /// The producer in its previous epoch. It does not know the new one, because a response was
    /// lost or its transaction was aborted after the timeout.
    Previous,
    /// A producer that a newer instance has replaced.
    Fenced,
    /// A producer id that does not belong to this transactional id.
    Stranger,
}

/// Everything that the record of a transactional id in `__transaction_state` contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Transaction {
    /// The producer. While markers are being written, the epoch is that of the markers.
    pub(super) producer: ProducerIdAndEpoch,
    /// The producer id that may still be used with its previous epoch. Differs from the current id
    /// if that epoch was the last one.
    pub(super) previous_id: Option<ProducerId>,
    /// The new producer id after the markers are written, if the producer has used all its epochs.
    pub(super) next_id: Option<ProducerId>,
    pub(super) timeout_ms: i32,
    pub(super) state: TransactionState,
    /// The partitions that take part. They are kept until all markers are written.
    pub(super) partitions: BTreeSet<TopicPartition>,
    /// When the transaction began, in milliseconds since 1970.
    pub(super) started_ms: Option<i64>,
    /// When the state last changed, in milliseconds since 1970.
    pub(super) updated_ms: i64,
    pub(super) version: TransactionVersion,
    /// The offset and epoch of the record with the decision. Set only while markers are being
    /// written.
    pub(super) decision: Option<Decision>,
    /// The partitions of the next transaction, which begins once the markers are written.
    pub(super) next_partitions: BTreeSet<TopicPartition>,
}

impl Transaction {
    /// Creates the state of a new transactional id.
    pub(super) fn new(id: ProducerId, timeout_ms: i32, now_ms: i64) -> Transaction {
        Transaction {
            producer: ProducerIdAndEpoch {
                id,
                epoch: ProducerEpoch(0),
            },
            previous_id: None,
            next_id: None,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            started_ms: None,
            updated_ms: now_ms,
            version: TransactionVersion::V1,
            decision: None,
            next_partitions: BTreeSet::new(),
        }
    }

    /// The producer as its client knows it, or will know it after the next response.
    pub(super) fn current(&self) -> ProducerIdAndEpoch {
        match self.next_id {
            Some(id) => ProducerIdAndEpoch {
                id,
                epoch: ProducerEpoch(0),
            },
            None => self.producer,
        }
    }

    /// The producer before its last change, if it may still send requests with that epoch.
    fn previous(&self) -> Option<ProducerIdAndEpoch> {
        let id = self.previous_id?;
        let epoch = if self.current().id == id {
            ProducerEpoch(self.producer.epoch.0 - 1)
        } else {
            EPOCH_MAX
        };
        Some(ProducerIdAndEpoch { id, epoch })
    }

    pub(super) fn standing(&self, producer: ProducerIdAndEpoch) -> Standing {
        let current = self.current();
        if producer == current {
            Standing::Current
        } else if Some(producer) == self.previous() {
            Standing::Previous
        } else if producer.id == current.id || Some(producer.id) == self.previous_id {
            Standing::Fenced
        } else {
            Standing::Stranger
        }
    }

    /// Whether no transaction is in progress, so that the id may expire.
    pub(super) fn is_idle(&self) -> bool {
        self.state != TransactionState::Ongoing && !self.state.is_prepared()
    }

    /// Whether the next epoch requires a new producer id.
    pub(super) fn needs_new_id(&self) -> bool {
        self.producer.epoch >= EPOCH_MAX
    }

    /// Adds partitions. The first ones begin the transaction.
    pub(super) fn add(
        &mut self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        version: TransactionVersion,
        now_ms: i64,
    ) {
        assert!(!self.state.is_prepared(), "it has to be completed first");
        if self.state != TransactionState::Ongoing {
            self.state = TransactionState::Ongoing;
            self.started_ms = Some(now_ms);
            // The producer has used its current epoch, so requests with the previous one are
            // outdated.
            self.previous_id = None;
        }
        self.partitions.extend(partitions);
        self.version = version;
        self.updated_ms = now_ms;
    }

    /// Gives the producer its next epoch, or the first epoch of `new_id`. `keeps_contact` says
    /// whether it may still send requests with the old one.
    pub(super) fn renew(&mut self, new_id: Option<ProducerId>, keeps_contact: bool) {
        assert_eq!(new_id.is_some(), self.needs_new_id(), "{self:?}");
        if planted::on("fence-nobody") {
            return;
        }
        self.previous_id = keeps_contact.then_some(self.producer.id);
        self.producer = match new_id {
            Some(id) => ProducerIdAndEpoch {
                id,
                epoch: ProducerEpoch(0),
            },
            None => self.next_epoch(),
        };
    }

    fn next_epoch(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch {
            epoch: ProducerEpoch(self.producer.epoch.0 + 1),
            ..self.producer
        }
    }

    /// Decides how the transaction ends. With transactions v2, the markers carry a new epoch;
    /// `new_id` is the next producer id after the last epoch.
    pub(super) fn prepare(
        &mut self,
        commits: bool,
        version: TransactionVersion,
        new_id: Option<ProducerId>,
        now_ms: i64,
    ) {
        assert_eq!(self.state, TransactionState::Ongoing, "{self:?}");
        self.state = if commits {
            TransactionState::PrepareCommit
        } else {
            TransactionState::PrepareAbort
        };
        if version == TransactionVersion::V2 {
            assert_eq!(new_id.is_some(), self.needs_new_id(), "{self:?}");
            self.previous_id = Some(self.producer.id);
            self.next_id = new_id;
            self.producer = self.next_epoch();
        }
        self.version = version;
        self.updated_ms = now_ms;
    }

    /// Called when all markers are written. Begins the next transaction, if it has partitions.
    pub(super) fn complete(&mut self, now_ms: i64) {
        self.state = match self.state {
            TransactionState::PrepareCommit => TransactionState::CompleteCommit,
            TransactionState::PrepareAbort => TransactionState::CompleteAbort,
            other => panic!("nothing was decided: {other:?}"),
        };
        self.producer = self.current();
        self.next_id = None;
        self.partitions.clear();
        self.decision = None;
        self.updated_ms = now_ms;
        let next = std::mem::take(&mut self.next_partitions);
        if !next.is_empty() {
            self.add(next, self.version, now_ms);
        }
    }
}
