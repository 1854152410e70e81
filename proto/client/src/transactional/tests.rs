use streambus_proto::messages::TxnOffsetCommitResponse;
use streambus_proto::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use super::*;

/// What happens to a producer. Each test is a table of these, with the request that is next.
#[derive(Debug, Clone, Copy)]
enum Event {
    Begin,
    Write(i32),
    Offsets,
    BatchFailed,
    Commit,
    Abort,
    /// The coordinator did what it was asked.
    Done,
    /// It also gave this epoch.
    Epoch(i16),
    Refused(ErrorCode),
    Lost,
}

use Event::{Abort, BatchFailed, Begin, Commit, Done, Epoch, Lost, Offsets, Refused, Write};
use TransactionVersion::{V1, V2};

const WRONG_STATE: TransactionError = TransactionError::WrongState("");

fn happen(core: &mut Transactions, event: Event) -> Result<(), TransactionError> {
    let partition = |index| TopicPartition::new("t", index);
    let answer = |code, identity| CoordinatorAnswer { code, identity };
    match event {
        Begin => core.begin(),
        Write(index) => core.write_to(&partition(index)),
        Offsets => core.commit_offsets(
            GroupMetadata::without_member("g"),
            [(partition(0), Offset(5))].into(),
        ),
        BatchFailed => {
            core.batch_failed(ErrorCode::InvalidRecord);
            Ok(())
        }
        Commit => core.end(true),
        Abort => core.end(false),
        Done => core.answered(answer(ErrorCode::None, None)),
        Epoch(epoch) => core.answered(answer(ErrorCode::None, identity(7, epoch))),
        Refused(error) => core.answered(answer(error, None)),
        Lost => {
            core.lost();
            Ok(())
        }
    }
}

/// A short name of the next request, with the epoch that it carries. Empty if there is none.
fn next(core: &Transactions) -> String {
    match core.next_request() {
        None => String::new(),
        Some(TransactionRequest::Init(it)) => format!("init {}", it.producer_epoch),
        Some(TransactionRequest::AddPartitions(it)) => {
            let topics = it.v3_and_below_topics.iter();
            let partitions = topics.flat_map(|topic| topic.partitions.iter().collect::<Vec<_>>());
            format!("partitions {:?}", partitions.collect::<Vec<_>>())
        }
        Some(TransactionRequest::AddGroup(it)) => format!("group {}", it.group_id),
        Some(TransactionRequest::CommitOffsets(it)) => format!("offsets {}", it.producer_epoch),
        Some(TransactionRequest::End(it)) => {
            let end = if it.committed { "commit" } else { "abort" };
            format!("{end} {}", it.producer_epoch)
        }
    }
}

/// Follows a table of events, each with the request that is next.
fn follow(version: TransactionVersion, table: &[(Event, &str)]) -> Transactions {
    let mut core = Transactions::new("copier", 1_000, version);
    assert_eq!(next(&core), "init -1");
    for (row, (event, expected)) in table.iter().enumerate() {
        assert_eq!(happen(&mut core, *event), Ok(()), "row {row}: {event:?}");
        assert_eq!(next(&core), *expected, "row {row}: {event:?}");
    }
    core
}

#[test]
fn transactions_of_the_first_version_keep_their_epoch() {
    // Proves that partitions and groups are added once in each transaction, before they are used.
    follow(
        V1,
        &[
            (Epoch(3), ""),
            (Begin, ""),
            (Write(0), "partitions [0]"),
            (Write(1), "partitions [0, 1]"),
            (Done, ""),
            (Write(1), ""),
            (Offsets, "group g"),
            (Done, "offsets 3"),
            (Done, ""),
            (Offsets, "offsets 3"),
            (Done, ""),
            (Commit, "commit 3"),
            (Done, ""),
            (Begin, ""),
            (Write(1), "partitions [1]"),
            (Done, ""),
            (Abort, "abort 3"),
            (Done, ""),
            (Begin, ""),
            // The coordinator knows of no transaction.
            (Commit, ""),
            (Begin, ""),
        ],
    );
}

#[test]
fn transactions_of_the_second_version_have_an_epoch_each() {
    // Proves that nothing is added, and that a lost answer costs no additional request.
    follow(
        V2,
        &[
            (Epoch(3), ""),
            (Begin, ""),
            (Write(0), ""),
            (Offsets, "offsets 3"),
            (Lost, "offsets 3"),
            (Done, ""),
            (Commit, "commit 3"),
            (Epoch(4), ""),
            (Begin, ""),
            (Write(0), ""),
            (BatchFailed, ""),
            (Abort, "abort 4"),
            (Epoch(5), ""),
            (Begin, ""),
            (Offsets, "offsets 5"),
            // Offsets that are not committed yet are not forgotten.
            (Commit, "offsets 5"),
            (Done, "commit 5"),
        ],
    );
}

#[test]
fn a_late_request_cannot_reach_the_next_transaction() {
    // Proves that with V1 a producer asks for a new epoch after a request got no answer, or a batch
    // failed. It first aborts what the old epoch may have begun.
    follow(
        V1,
        &[
            (Epoch(3), ""),
            (Begin, ""),
            (Write(0), "partitions [0]"),
            (Lost, "partitions [0]"),
            (Done, ""),
            (Commit, "commit 3"),
            (Done, ""),
            (Begin, "abort 3"),
            (Refused(ErrorCode::InvalidTxnState), "init 3"),
            (Epoch(4), ""),
            (Write(0), "partitions [0]"),
            (Done, ""),
            (BatchFailed, ""),
            (Abort, "abort 4"),
            (Done, "init 4"),
            (Lost, "init 4"),
            (Epoch(5), ""),
            (Begin, ""),
            (Write(0), "partitions [0]"),
            (Lost, "partitions [0]"),
            (Abort, "abort 5"),
            (Done, "init 5"),
            (Epoch(6), ""),
        ],
    );
}

#[test]
fn refusals_are_distinguished() {
    // Proves which error the caller gets for each kind of code, and what it can do then.
    use ErrorCode as E;
    let fenced = TransactionError::Fenced;
    let retriable = TransactionError::Retriable;
    let abortable = TransactionError::Abortable;
    let fatal = TransactionError::Fatal;
    let table = [
        (Offsets, E::ProducerFenced, fenced, ""),
        (Offsets, E::InvalidProducerEpoch, fenced, ""),
        (
            Offsets,
            E::NotCoordinator,
            retriable(E::NotCoordinator),
            "offsets 0",
        ),
        (
            Offsets,
            E::IllegalGeneration,
            abortable(E::IllegalGeneration),
            "abort 0",
        ),
        (
            Commit,
            E::ConcurrentTransactions,
            retriable(E::ConcurrentTransactions),
            "commit 0",
        ),
        (
            Commit,
            E::TransactionAbortable,
            abortable(E::TransactionAbortable),
            "abort 0",
        ),
        (Commit, E::InvalidTxnState, fatal(E::InvalidTxnState), ""),
    ];
    for (event, code, expected, after) in table {
        let mut core = follow(V2, &[(Epoch(0), ""), (Begin, ""), (Write(0), "")]);
        happen(&mut core, event).unwrap();
        assert_eq!(happen(&mut core, Refused(code)), Err(expected), "{code}");
        if !matches!(expected, TransactionError::Retriable(_)) {
            // Every other call says the same.
            for call in [Write(0), Offsets, Commit] {
                assert_eq!(happen(&mut core, call), Err(expected), "{code}: {call:?}");
            }
            let can_abort = matches!(expected, TransactionError::Abortable(_));
            assert_eq!(happen(&mut core, Abort).is_ok(), can_abort, "{code}");
        }
        assert_eq!(next(&core), after, "{code}");
    }
    let mut core = Transactions::new("copier", 0, V2);
    let refused = happen(&mut core, Refused(E::InvalidTransactionTimeout));
    assert_eq!(refused, Err(fatal(E::InvalidTransactionTimeout)));
    assert_eq!(happen(&mut core, Begin), refused);
}

#[test]
fn an_unanswered_commit_is_in_doubt() {
    // Proves that it can be repeated but not aborted, and that an answer ends the doubt.
    for (answer, is_in_doubt) in [
        (Epoch(1), false),
        (Refused(ErrorCode::TransactionAbortable), false),
        (Refused(ErrorCode::ProducerFenced), true),
    ] {
        let begun = [(Epoch(0), ""), (Begin, ""), (Write(0), "")];
        let mut core = follow(V2, &begun);
        happen(&mut core, Lost).unwrap();
        assert!(!core.is_in_doubt(), "only a commit leaves doubt");
        happen(&mut core, Commit).unwrap();
        happen(&mut core, Lost).unwrap();
        assert!(core.is_in_doubt());
        assert!(happen(&mut core, Abort).is_err());
        happen(&mut core, Commit).unwrap();
        assert_eq!(next(&core), "commit 0");
        let _ = happen(&mut core, answer);
        assert_eq!(core.is_in_doubt(), is_in_doubt, "{answer:?}");
    }
}

#[test]
fn calls_outside_of_a_transaction_are_refused() {
    // Proves that they change nothing.
    let is_wrong = |outcome: Result<(), TransactionError>| {
        let error = outcome.unwrap_err();
        std::mem::discriminant(&error) == std::mem::discriminant(&WRONG_STATE)
    };
    let mut core = follow(V2, &[(Epoch(0), "")]);
    for call in [Write(0), Offsets, Commit, Abort] {
        assert!(is_wrong(happen(&mut core, call)), "{call:?}");
        assert_eq!(next(&core), "");
    }
    happen(&mut core, Begin).unwrap();
    assert!(is_wrong(happen(&mut core, Begin)));
}

#[test]
fn one_partition_refuses_for_all() {
    // Proves that the cause is found behind partitions that are well, or were not tried.
    let codes = [
        ErrorCode::None,
        ErrorCode::OperationNotAttempted,
        ErrorCode::IllegalGeneration,
    ];
    let partitions = codes.map(|code| TxnOffsetCommitResponsePartition {
        error_code: code.code(),
        ..Default::default()
    });
    let answer_to = |partitions: &[TxnOffsetCommitResponsePartition]| {
        let topic = TxnOffsetCommitResponseTopic {
            partitions: partitions.to_vec().into(),
            ..Default::default()
        };
        let response = TxnOffsetCommitResponse {
            topics: vec![topic].into(),
            ..Default::default()
        };
        TxnOffsetCommitRequest::read_answer(&response).code
    };
    assert_eq!(answer_to(&partitions), ErrorCode::IllegalGeneration);
    assert_eq!(answer_to(&partitions[..1]), ErrorCode::None);
}
