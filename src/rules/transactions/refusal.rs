//! Why a request of a transactional producer is refused, and the error code that its client handles
//! correctly.
//!
//! Clients react differently to an error code: one retries, while another ends the application. The
//! table comes from the sources of the clients: Java's `TransactionManager` and `Sender` (2.5 to
//! 4.3), librdkafka's `rdkafka_txnmgr.c` (2.12) and franz-go's `txn.go` (1.20). "Abort" means that
//! the application must abort its transaction and can then continue; "fatal" means that it must
//! create a new producer. `v1` and `v2` are transaction versions.
//!
//! | Code | Asked | Java | librdkafka | franz-go |
//! |---|---|---|---|---|
//! | `PRODUCER_FENCED`, `INVALID_PRODUCER_EPOCH` | coordinator | fatal | fatal | fatal |
//! | `INVALID_PRODUCER_EPOCH` | Produce | abort | fatal | abort with v1, fatal with v2 |
//! | `UNKNOWN_PRODUCER_ID` | coordinator | abort, then a new epoch with v1 | abort, then a new epoch | abort, then a new epoch |
//! | `INVALID_PRODUCER_ID_MAPPING` | coordinator | abort up to 3.x, fatal from 4.0 | abort, then a new epoch | abort with v1, fatal with v2 |
//! | `INVALID_TXN_STATE` | coordinator | fatal | fatal | fatal |
//! | `INVALID_TXN_STATE` | Produce | abort | abort | the batch fails |
//! | `TRANSACTION_ABORTABLE` | any that knows it | abort | (does not know it) abort | abort |
//! | `CONCURRENT_TRANSACTIONS` | coordinator | retry | retry | retry |
//! | `CONCURRENT_TRANSACTIONS` | Produce 12+ | retry | (does not ask so) | retry |
//! | `NOT_ENOUGH_REPLICAS` | Produce | retry | retry | retry |
//! | `COORDINATOR_LOAD_IN_PROGRESS` | coordinator | retry | retry | retry |
//! | `ILLEGAL_GENERATION` | `TxnOffsetCommit` | abort | abort | abort |
//! | `INVALID_TRANSACTION_TIMEOUT`, `POLICY_VIOLATION` | `InitProducerId` | fatal | fatal, retry | fatal |
//!
//! Two consequences differ from Kafka. A timeout costs the producer only that transaction, whereas
//! Kafka ends the producer with `PRODUCER_FENCED`. With v1 the producer gets `UNKNOWN_PRODUCER_ID`
//! and asks for a new epoch. With v2 it gets `TRANSACTION_ABORTABLE`, and its abort gives it a new
//! epoch. Also, `AddPartitionsToTxn` never answers `TRANSACTION_ABORTABLE` with v1, because Java
//! would abort and continue in the old epoch, forever.

use streambus_proto::error_code::ErrorCode;

use super::TransactionVersion;

/// Why a request is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// A newer instance of the producer has replaced this one.
    Fenced,
    /// The transactional id is unknown, or belongs to another producer id.
    UnknownProducer,
    /// The transaction took too long and was aborted. The producer may continue with a new epoch.
    TimedOut,
    /// The partition does not take part in the producer's transaction.
    NotInTransaction,
    /// There is no transaction to end, or it has already ended the other way.
    WrongState,
    /// The markers of the previous transaction are still not written after the longest time that a
    /// request waits.
    StillCompleting,
    /// No new producer id is available.
    NoProducerId,
    /// The transaction timeout is zero, negative, or above `transaction.max.timeout.ms`.
    InvalidTimeout,
    /// The transactional id is empty or too long.
    InvalidId,
    /// The core has no memory for more ids or partitions, or the transaction has too many.
    TooMany,
}

/// The refused request, with its version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are the names of the APIs")]
pub enum Asker {
    InitProducerId(i16),
    AddPartitionsToTxn(i16),
    AddOffsetsToTxn(i16),
    EndTxn(i16),
    Produce(i16),
    TxnOffsetCommit(i16),
}

impl Asker {
    /// How the producer's epochs work, as far as the request tells.
    pub fn version(self) -> TransactionVersion {
        match self {
            Asker::Produce(12..) | Asker::TxnOffsetCommit(5..) | Asker::EndTxn(5..) => {
                TransactionVersion::V2
            }
            _ => TransactionVersion::V1,
        }
    }
}

impl Refusal {
    /// The error code for the client.
    pub fn code(self, asker: Asker) -> ErrorCode {
        use Asker::{
            AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, InitProducerId, Produce, TxnOffsetCommit,
        };
        match self {
            Refusal::Fenced => match asker {
                InitProducerId(4..)
                | AddPartitionsToTxn(2..)
                | AddOffsetsToTxn(2..)
                | EndTxn(2..) => ErrorCode::ProducerFenced,
                _ => ErrorCode::InvalidProducerEpoch,
            },
            Refusal::UnknownProducer => ErrorCode::InvalidProducerIdMapping,
            Refusal::TimedOut => match asker {
                EndTxn(5..) | Produce(11..) | TxnOffsetCommit(4..) => {
                    ErrorCode::TransactionAbortable
                }
                Produce(_) => ErrorCode::InvalidTxnState,
                TxnOffsetCommit(_) => ErrorCode::IllegalGeneration,
                _ => ErrorCode::UnknownProducerId,
            },
            Refusal::NotInTransaction => match asker {
                Produce(11..) | TxnOffsetCommit(4..) | AddPartitionsToTxn(_) => {
                    ErrorCode::TransactionAbortable
                }
                _ => ErrorCode::InvalidTxnState,
            },
            Refusal::WrongState => ErrorCode::InvalidTxnState,
            Refusal::StillCompleting => match asker {
                Produce(..12) => ErrorCode::NotEnoughReplicas,
                TxnOffsetCommit(..5) => ErrorCode::CoordinatorLoadInProgress,
                _ => ErrorCode::ConcurrentTransactions,
            },
            Refusal::NoProducerId => ErrorCode::CoordinatorLoadInProgress,
            Refusal::InvalidTimeout => ErrorCode::InvalidTransactionTimeout,
            Refusal::InvalidId => ErrorCode::InvalidRequest,
            Refusal::TooMany => match asker {
                Produce(11..) | TxnOffsetCommit(4..) => ErrorCode::TransactionAbortable,
                Produce(_) => ErrorCode::InvalidTxnState,
                _ => ErrorCode::PolicyViolation,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_have_the_code_that_clients_act_on_well() {
        // Proves the rows of the table that depend on who asks, at the versions where they change.
        use Asker::{AddPartitionsToTxn, EndTxn, InitProducerId, Produce, TxnOffsetCommit};
        use ErrorCode::{
            ConcurrentTransactions, CoordinatorLoadInProgress, IllegalGeneration,
            InvalidProducerEpoch, InvalidTxnState, NotEnoughReplicas, ProducerFenced,
            TransactionAbortable, UnknownProducerId,
        };
        let table = [
            (Refusal::Fenced, InitProducerId(3), InvalidProducerEpoch),
            (Refusal::Fenced, InitProducerId(4), ProducerFenced),
            (Refusal::Fenced, EndTxn(1), InvalidProducerEpoch),
            (Refusal::Fenced, EndTxn(2), ProducerFenced),
            (Refusal::Fenced, Produce(12), InvalidProducerEpoch),
            (Refusal::TimedOut, AddPartitionsToTxn(5), UnknownProducerId),
            (Refusal::TimedOut, EndTxn(4), UnknownProducerId),
            (Refusal::TimedOut, EndTxn(5), TransactionAbortable),
            (Refusal::TimedOut, Produce(10), InvalidTxnState),
            (Refusal::TimedOut, Produce(11), TransactionAbortable),
            (Refusal::TimedOut, TxnOffsetCommit(3), IllegalGeneration),
            (
                Refusal::NotInTransaction,
                TxnOffsetCommit(3),
                InvalidTxnState,
            ),
            (Refusal::StillCompleting, Produce(11), NotEnoughReplicas),
            (
                Refusal::StillCompleting,
                Produce(12),
                ConcurrentTransactions,
            ),
            (
                Refusal::StillCompleting,
                TxnOffsetCommit(4),
                CoordinatorLoadInProgress,
            ),
            (Refusal::StillCompleting, EndTxn(1), ConcurrentTransactions),
        ];
        for (refusal, asker, code) in table {
            assert_eq!(refusal.code(asker), code, "{refusal:?} to {asker:?}");
        }
    }
}
