mod early;
mod holds;
mod limits;
mod model;

use std::cell::Cell;
use std::slice;

use streambus_proto::ids::ProducerEpoch;
use streambus_proto::records::ControlKind;

use super::transaction::EPOCH_MAX;
use super::*;
use crate::groups::Pattern;

const ID: &str = "payments";
const TIMEOUT_MS: i32 = 60_000;
const V1: TransactionVersion = TransactionVersion::V1;
const V2: TransactionVersion = TransactionVersion::V2;

/// Numbers producers from 1.
#[derive(Debug, Default)]
pub(super) struct Numbers(Cell<i64>);

impl ProducerIds for Numbers {
    fn next(&self) -> Option<ProducerId> {
        self.0.set(self.0.get() + 1);
        Some(ProducerId(self.0.get()))
    }
}

/// A record: the epoch of its batch, its key and its value.
type Record = (LeaderEpoch, Vec<u8>, Option<Vec<u8>>);

/// A coordinator whose records are committed at once. After each event, replaying its log gives the
/// same state.
struct Rig {
    coordinator: Transactions,
    log: Vec<Record>,
    ids: Numbers,
    now: Duration,
    last_ticket: Ticket,
    answers: BTreeMap<Ticket, TransactionAnswer>,
    /// The markers that were sent last.
    markers: Option<MarkerTask>,
}

impl Rig {
    fn new() -> Rig {
        Rig {
            coordinator: Transactions::new(TransactionSettings::default(), LeaderEpoch(0)),
            log: Vec::new(),
            ids: Numbers::default(),
            now: Duration::from_secs(5),
            last_ticket: Ticket(0),
            answers: BTreeMap::new(),
            markers: None,
        }
    }

    fn event(&mut self, act: impl FnOnce(&mut Transactions, &Moment<'_>) -> TransactionOutcome) {
        // The wall clock runs with the other one.
        let now_ms = 1_700_000_000_000 + i64::try_from(self.now.as_millis()).unwrap();
        let moment = Moment {
            now: self.now,
            now_ms,
            expiry_ms: now_ms,
            producer_ids: &self.ids,
        };
        let outcome = act(&mut self.coordinator, &moment);
        for (key, value) in outcome.records.iter() {
            let epoch = self.coordinator.epoch;
            let value = value.map(<[u8]>::to_vec);
            self.log.push((epoch, key.to_vec(), value));
        }
        for (ticket, answer) in outcome.answers {
            assert_eq!(self.answers.insert(ticket, answer), None, "answered twice");
        }
        self.markers = outcome.markers.or(self.markers.take());
        let reloaded = self.reloaded(self.coordinator.epoch);
        assert_eq!(reloaded.log_end(), self.coordinator.log_end());
        assert_eq!(kept(&reloaded), kept(&self.coordinator));
        for coordinator in [&self.coordinator, &reloaded] {
            let ids = coordinator.by_id.values();
            let open = ids.filter(|id| id.transaction.state == TransactionState::Ongoing);
            assert_eq!(coordinator.open(), open.count());
        }
    }

    /// A coordinator of this epoch, as the log gives it.
    fn reloaded(&self, epoch: LeaderEpoch) -> Transactions {
        let mut reloaded = Transactions::new(TransactionSettings::default(), epoch);
        for (offset, (epoch, key, value)) in (0..).zip(&self.log) {
            let read = reloaded.replay(Offset(offset), *epoch, key, value.as_deref());
            read.unwrap();
        }
        reloaded
    }

    /// Sends a request. Its answer comes at once, or is in `answers` later.
    fn send(&mut self, request: TransactionRequest) -> Ticket {
        self.last_ticket.0 += 1;
        let ticket = self.last_ticket;
        self.event(|all, moment| all.ask(ticket, ID, request, moment));
        ticket
    }

    /// Sends a request that is answered at once.
    fn ask(&mut self, request: TransactionRequest) -> TransactionAnswer {
        let ticket = self.send(request);
        self.answers.remove(&ticket).expect("it does not wait")
    }

    fn init(&mut self, producer: Option<ProducerIdAndEpoch>) -> TransactionAnswer {
        self.ask(init(producer))
    }

    /// Begins a transaction in one partition.
    fn begin(&mut self, producer: ProducerIdAndEpoch, version: TransactionVersion) {
        let answer = self.ask(add(producer, &[0], version));
        assert_eq!(answer, TransactionAnswer::Added);
    }

    /// Reports the markers that were sent last as written.
    fn write_markers(&mut self) {
        let task = self.markers.take().expect("markers were sent");
        self.report(&task, MarkerResult::Done);
    }

    fn report(&mut self, task: &MarkerTask, result: MarkerResult) {
        let results: Vec<_> = task
            .partitions
            .iter()
            .map(|one| (one.clone(), result))
            .collect();
        self.event(|all, moment| all.markers_written(ID, &task.end, &results, moment));
    }

    /// Lets time pass, and has done what is due then.
    fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while self.coordinator.next_deadline() <= until {
            self.now = self.now.max(self.coordinator.next_deadline());
            self.event(Transactions::elapsed);
        }
        self.now = until;
    }

    fn state(&self) -> TransactionState {
        self.coordinator.describe(ID).expect("it is known").state
    }
}

/// What the log keeps of each transactional id.
fn kept(transactions: &Transactions) -> Vec<(&str, Transaction)> {
    let all = transactions.by_id.iter().map(|(id, entry)| {
        let mut transaction = entry.transaction.clone();
        // No record says that the markers before such a transaction are written.
        if !transaction.next_partitions.is_empty() {
            transaction.complete(transaction.updated_ms);
        }
        (&**id, transaction)
    });
    all.collect()
}

fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

fn init(producer: Option<ProducerIdAndEpoch>) -> TransactionRequest {
    TransactionRequest::InitProducerId {
        timeout_ms: TIMEOUT_MS,
        producer,
    }
}

fn partitions(indexes: &[i32]) -> Vec<TopicPartition> {
    let partition = |index: &i32| TopicPartition {
        topic: "orders".into(),
        index: *index,
    };
    indexes.iter().map(partition).collect()
}

fn add(
    producer: ProducerIdAndEpoch,
    indexes: &[i32],
    version: TransactionVersion,
) -> TransactionRequest {
    TransactionRequest::AddPartitions {
        producer,
        partitions: partitions(indexes),
        version,
    }
}

fn end(
    producer: ProducerIdAndEpoch,
    commits: bool,
    version: TransactionVersion,
) -> TransactionRequest {
    TransactionRequest::End {
        producer,
        commits,
        version,
    }
}

fn is(id: i64, epoch: i16) -> TransactionAnswer {
    TransactionAnswer::Producer(producer(id, epoch))
}

fn refused(refusal: Refusal) -> TransactionAnswer {
    TransactionAnswer::Refused(refusal)
}

#[test]
fn a_transaction_ends_with_its_markers() {
    // Proves the way of a transaction with v2 and v1: the end is answered with the decision,
    // markers go to each partition with what the decision was, and the next transaction waits for
    // them.
    for (version, epoch_after) in [(V2, 1), (V1, 0)] {
        let mut rig = Rig::new();
        assert_eq!(rig.init(None), is(1, 0));
        rig.begin(producer(1, 0), version);
        assert_eq!(
            rig.ask(add(producer(1, 0), &[0, 2], version)),
            TransactionAnswer::Added
        );
        assert_eq!(rig.state(), TransactionState::Ongoing);
        let decided_at = rig.coordinator.log_end();
        assert_eq!(
            rig.ask(end(producer(1, 0), true, version)),
            is(1, epoch_after)
        );
        assert_eq!(rig.state(), TransactionState::PrepareCommit);
        let task = rig.markers.clone().unwrap();
        assert_eq!(task.partitions, partitions(&[0, 2]));
        assert_eq!(task.epoch_is_new, version == V2);
        assert_eq!(task.end.producer_epoch, ProducerEpoch(epoch_after));
        assert_eq!(task.end.marker.kind, ControlKind::Commit);
        assert_eq!(task.end.marker.decision.unwrap().offset, decided_at);
        let next = rig.send(add(producer(1, epoch_after), &[1], version));
        assert_eq!(rig.answers.get(&next), None, "it waits");
        rig.write_markers();
        assert_eq!(rig.answers.get(&next), Some(&TransactionAnswer::Added));
        assert_eq!(rig.state(), TransactionState::Ongoing);
        let parts = rig.coordinator.describe(ID).unwrap().partitions;
        assert_eq!(parts, partitions(&[1]));
    }
}

#[test]
fn an_end_is_answered_by_the_table() {
    // Proves the answer to `EndTxn` in each state, for a producer in the current epoch, the
    // previous one, and a much older one. Each case is (version, what was done, epoch, commits,
    // answer). The answer is `None` if the request waits.
    use TransactionState::{CompleteAbort, CompleteCommit, Empty, PrepareAbort, PrepareCommit};
    let wrong = || Some(refused(Refusal::WrongState));
    let fenced = || Some(refused(Refusal::Fenced));
    let timed_out = || Some(refused(Refusal::TimedOut));
    let table = [
        // Version 2, after an end in epoch 1: the producer has epoch 2 now.
        (V2, PrepareCommit, 1, true, None),
        (V2, PrepareCommit, 1, false, wrong()),
        (V2, PrepareCommit, 2, false, None),
        (V2, PrepareCommit, 0, true, fenced()),
        (V2, PrepareAbort, 1, false, None),
        (V2, PrepareAbort, 1, true, timed_out()),
        (V2, CompleteCommit, 1, true, Some(is(1, 2))),
        (V2, CompleteCommit, 1, false, wrong()),
        (V2, CompleteCommit, 2, true, wrong()),
        (V2, CompleteCommit, 2, false, Some(is(1, 3))),
        (V2, CompleteCommit, 0, true, fenced()),
        (V2, CompleteAbort, 1, false, Some(is(1, 2))),
        (V2, CompleteAbort, 1, true, timed_out()),
        (V2, CompleteAbort, 2, false, Some(is(1, 3))),
        (V2, Empty, 1, false, Some(is(1, 2))),
        (V2, Empty, 1, true, wrong()),
        (V2, Empty, 0, false, fenced()),
        // Version 1, after an end in epoch 1, which the producer keeps.
        (V1, PrepareCommit, 1, true, None),
        (V1, PrepareCommit, 1, false, wrong()),
        (V1, PrepareAbort, 1, false, None),
        (V1, CompleteCommit, 1, true, Some(is(1, 1))),
        (V1, CompleteCommit, 1, false, wrong()),
        (V1, CompleteAbort, 1, false, Some(is(1, 1))),
        (V1, CompleteAbort, 1, true, wrong()),
        (V1, CompleteAbort, 0, false, fenced()),
        (V1, Empty, 1, false, wrong()),
    ];
    for (version, state, epoch, commits, expected) in table {
        let mut rig = Rig::new();
        rig.init(None);
        rig.init(None);
        if let Some(committed) = state.commits() {
            rig.begin(producer(1, 1), version);
            rig.ask(end(producer(1, 1), committed, version));
            if !state.is_prepared() {
                rig.write_markers();
            }
        }
        assert_eq!(rig.state(), state);
        let ticket = rig.send(end(producer(1, epoch), commits, version));
        let answer = rig.answers.remove(&ticket);
        assert_eq!(
            answer, expected,
            "{version:?} {state:?}, epoch {epoch}, commits: {commits}"
        );
    }
    let mut rig = Rig::new();
    let unknown = refused(Refusal::UnknownProducer);
    assert_eq!(rig.ask(end(producer(1, 0), true, V2)), unknown);
    rig.init(None);
    assert_eq!(rig.ask(end(producer(7, 0), true, V2)), unknown);
}

#[test]
fn a_new_instance_fences_the_one_before() {
    // Proves that `InitProducerId` aborts what is open, is answered once that is done, and leaves
    // the old instance nothing to do, neither before nor after.
    let mut rig = Rig::new();
    let old = producer(1, 0);
    rig.init(None);
    rig.begin(old, V2);
    let new = rig.send(init(None));
    assert_eq!(rig.state(), TransactionState::PrepareAbort);
    let task = rig.markers.clone().unwrap();
    assert_eq!(task.end.marker.kind, ControlKind::Abort);
    assert_eq!(task.end.producer_epoch, ProducerEpoch(1));
    let fenced = refused(Refusal::Fenced);
    assert_eq!(rig.ask(end(old, false, V2)), fenced);
    rig.write_markers();
    assert_eq!(rig.answers.remove(&new), Some(is(1, 2)));
    assert_eq!(rig.ask(end(old, false, V2)), fenced);
    assert_eq!(rig.ask(add(old, &[0], V2)), fenced);
    assert_eq!(rig.init(Some(old)), fenced);
}

#[test]
fn a_producer_goes_on_with_the_next_epoch() {
    // Proves KIP-360: whoever names its producer id and epoch gets the next one, also if it asks
    // again because the answer was lost; not once it has begun a transaction in the new epoch, for
    // then the question is late.
    let mut rig = Rig::new();
    let first = producer(1, 0);
    rig.init(None);
    rig.begin(first, V1);
    let recovering = rig.send(init(Some(first)));
    rig.write_markers();
    assert_eq!(rig.answers.remove(&recovering), Some(is(1, 1)));
    assert_eq!(rig.init(Some(first)), is(1, 1));
    assert_eq!(rig.init(Some(producer(1, 1))), is(1, 2));
    assert_eq!(rig.init(Some(first)), refused(Refusal::Fenced));
    rig.begin(producer(1, 2), V1);
    assert_eq!(rig.init(Some(producer(1, 1))), refused(Refusal::Fenced));
    assert_eq!(rig.state(), TransactionState::Ongoing);
    assert_eq!(rig.init(Some(producer(9, 0))), refused(Refusal::Fenced));
}

#[test]
fn used_up_epochs_lead_to_a_new_producer_id() {
    // Proves that no epoch above the last one reaches a client: at an end, at an abort by timeout,
    // and at a start, each also when it is asked again.
    let at_the_last_epoch = || {
        let mut rig = Rig::new();
        rig.init(None);
        let entry = rig.coordinator.by_id.get_mut(ID).unwrap();
        entry.transaction.producer.epoch = ProducerEpoch(EPOCH_MAX.0 - 1);
        assert_eq!(
            rig.coordinator.describe(ID).unwrap().producer.epoch.0,
            32_765
        );
        // The log has to say so, too.
        assert_eq!(rig.init(None), is(1, EPOCH_MAX.0));
        rig
    };
    let last = producer(1, EPOCH_MAX.0);
    let mut rig = at_the_last_epoch();
    assert_eq!(rig.init(Some(last)), is(2, 0));
    assert_eq!(rig.init(Some(last)), is(2, 0));

    let mut rig = at_the_last_epoch();
    rig.begin(last, V2);
    assert_eq!(rig.ask(end(last, true, V2)), is(2, 0));
    let marker = rig.markers.clone().unwrap().end;
    assert_eq!(
        (marker.producer_id.0, marker.producer_epoch.0),
        (1, i16::MAX)
    );
    let next = rig.send(add(producer(2, 0), &[3], V2));
    rig.write_markers();
    assert_eq!(rig.answers.remove(&next), Some(TransactionAnswer::Added));

    let mut rig = at_the_last_epoch();
    rig.begin(last, V2);
    rig.pass(Duration::from_secs(61));
    rig.write_markers();
    assert_eq!(rig.ask(end(last, true, V2)), refused(Refusal::TimedOut));
    assert_eq!(rig.ask(end(last, false, V2)), is(2, 0));
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    // Proves that its producer loses the transaction and nothing else: with v2 its abort gives it a
    // new epoch, with v1 it asks for one. Neither adds to a transaction that is over.
    for version in [V1, V2] {
        let mut rig = Rig::new();
        rig.init(None);
        let old = producer(1, 0);
        rig.begin(old, version);
        rig.pass(Duration::from_millis(59_999));
        assert_eq!(rig.state(), TransactionState::Ongoing);
        rig.pass(Duration::from_millis(1));
        assert_eq!(rig.state(), TransactionState::PrepareAbort);
        let timed_out = refused(Refusal::TimedOut);
        assert_eq!(rig.ask(add(old, &[1], version)), timed_out);
        rig.write_markers();
        assert_eq!(rig.ask(add(old, &[1], version)), timed_out);
        assert_eq!(rig.ask(end(old, true, version)), timed_out);
        assert_eq!(rig.ask(end(old, false, version)), is(1, 1));
        assert_eq!(rig.init(Some(old)), is(1, 1));
        rig.begin(producer(1, 1), version);
    }
}

#[test]
fn the_next_transaction_waits_for_a_second() {
    // Proves the time limit for each kind of request that waits, and that a request whose client is
    // gone is not answered.
    let next = producer(1, 1);
    let verify = TransactionRequest::Verify {
        producer: next,
        partitions: partitions(&[0]),
    };
    let requests = [
        init(None),
        add(next, &[0], V2),
        verify,
        end(producer(1, 0), true, V2),
    ];
    for request in requests {
        let mut rig = Rig::new();
        rig.init(None);
        rig.begin(producer(1, 0), V2);
        rig.ask(end(producer(1, 0), true, V2));
        let waiting = rig.send(request.clone());
        let gone = rig.send(request.clone());
        rig.coordinator.forget(ID, gone);
        rig.pass(Duration::from_millis(999));
        assert_eq!(rig.answers.len(), 0, "{request:?}");
        rig.pass(Duration::from_millis(1));
        assert_eq!(
            rig.answers.remove(&waiting),
            Some(refused(Refusal::StillCompleting))
        );
        assert_eq!(rig.answers.len(), 0);
    }
}

#[test]
fn markers_are_sent_until_they_are_written() {
    // Proves that a failure is tried again, later each time, that silence is, and that what comes
    // twice or late is ignored.
    let mut rig = Rig::new();
    rig.init(None);
    rig.ask(add(producer(1, 0), &[0, 1], V1));
    rig.ask(end(producer(1, 0), true, V1));
    let task = rig.markers.take().unwrap();
    let first = task.partitions[0].clone();
    let second = task.partitions[1].clone();
    let report = |rig: &mut Rig, partition: &TopicPartition, result| {
        let results = [(partition.clone(), result)];
        rig.event(|all, moment| all.markers_written(ID, &task.end, &results, moment));
    };
    report(&mut rig, &first, MarkerResult::Done);
    report(&mut rig, &first, MarkerResult::Failed);
    for wait_ms in [20, 40, 80, 160, 320, 640, 1_000, 1_000] {
        report(&mut rig, &second, MarkerResult::Failed);
        rig.pass(Duration::from_millis(wait_ms - 1));
        assert_eq!(rig.markers, None, "not within {wait_ms} ms");
        rig.pass(Duration::from_millis(1));
        assert_eq!(
            rig.markers.take().unwrap().partitions,
            slice::from_ref(&second)
        );
    }
    rig.pass(Duration::from_secs(30));
    assert_eq!(
        rig.markers.take().unwrap().partitions,
        slice::from_ref(&second)
    );
    report(&mut rig, &second, MarkerResult::Done);
    assert_eq!(rig.state(), TransactionState::CompleteCommit);
    // The same producer, in the same epoch.
    rig.begin(producer(1, 0), V1);
    rig.ask(end(producer(1, 0), false, V1));
    report(&mut rig, &first, MarkerResult::Done);
    assert_eq!(rig.state(), TransactionState::PrepareAbort);
}

#[test]
fn a_new_coordinator_goes_on_where_the_log_ends() {
    // Proves recovery: markers of a decided transaction are sent again with the same decision, and
    // an open one keeps the time that it has left.
    let mut rig = Rig::new();
    rig.init(None);
    rig.begin(producer(1, 0), V2);
    rig.ask(end(producer(1, 0), true, V2));
    let before = rig.markers.take().unwrap();
    rig.coordinator = rig.reloaded(LeaderEpoch(1));
    rig.pass(Duration::ZERO);
    let after = rig.markers.clone().unwrap();
    assert_eq!(after.partitions, before.partitions);
    assert_eq!(after.end.marker.decision, before.end.marker.decision);
    assert_eq!(after.end.marker.coordinator_epoch, 1);
    rig.write_markers();
    rig.begin(producer(1, 1), V2);
    rig.pass(Duration::from_secs(50));
    rig.coordinator = rig.reloaded(LeaderEpoch(1));
    rig.pass(Duration::from_millis(9_999));
    assert_eq!(rig.state(), TransactionState::Ongoing);
    rig.pass(Duration::from_millis(1));
    assert_eq!(rig.state(), TransactionState::PrepareAbort);
}

#[test]
fn only_partitions_of_the_transaction_are_verified() {
    // Proves what a partition's leader hears before the first batch of a producer with v1.
    let mut rig = Rig::new();
    rig.init(None);
    let verify = |indexes| TransactionRequest::Verify {
        producer: producer(1, 0),
        partitions: partitions(indexes),
    };
    let verified = TransactionAnswer::Verified;
    assert_eq!(rig.ask(verify(&[0])), verified(vec![false]));
    rig.begin(producer(1, 0), V1);
    assert_eq!(rig.ask(verify(&[1, 0])), verified(vec![false, true]));
    rig.ask(end(producer(1, 0), true, V1));
    rig.write_markers();
    assert_eq!(rig.ask(verify(&[0])), verified(vec![false]));
}

#[test]
fn what_is_out_of_bounds_is_refused() {
    // Proves the bounds of what clients name: timeouts, ids, and partitions of a transaction.
    let mut rig = Rig::new();
    for timeout_ms in [i32::MIN, -1, 0, 900_001, i32::MAX] {
        let request = TransactionRequest::InitProducerId {
            timeout_ms,
            producer: None,
        };
        assert_eq!(
            rig.ask(request),
            refused(Refusal::InvalidTimeout),
            "{timeout_ms}"
        );
    }
    rig.event(|all, moment| all.ask(Ticket(99), "", init(None), moment));
    assert_eq!(
        rig.answers.remove(&Ticket(99)),
        Some(refused(Refusal::InvalidId))
    );
    rig.init(None);
    let many: Vec<i32> = (0..100_000).collect();
    let too_many = refused(Refusal::TooMany);
    assert_eq!(rig.ask(add(producer(1, 0), &many, V2)), too_many);
    assert_eq!(rig.state(), TransactionState::Empty);
}

#[test]
fn ids_that_nobody_uses_are_forgotten() {
    // Proves `transactional.id.expiration.ms`: an id does not expire early or while a transaction
    // is open, and an expired id is removed from the log too.
    let mut rig = Rig::new();
    rig.init(None);
    rig.event(|all, moment| all.ask(Ticket(98), "open", init(None), moment));
    rig.pass(Duration::from_hours(7 * 24 - 1));
    rig.event(|all, moment| all.ask(Ticket(99), "open", add(producer(2, 0), &[0], V2), moment));
    assert!(rig.coordinator.describe(ID).is_some());
    rig.pass(Duration::from_hours(2));
    assert!(rig.coordinator.describe(ID).is_none());
    assert!(rig.coordinator.describe("open").is_some());
    assert_eq!(rig.init(Some(producer(1, 0))), is(3, 0), "it is new");
}

#[test]
fn transactions_are_listed_by_what_is_asked() {
    // Proves each filter, and that a list goes on where it was left.
    let mut rig = Rig::new();
    for (number, id) in (1..).zip(["a", "b", "c"]) {
        rig.event(|all, moment| all.ask(Ticket(90 + number), id, init(None), moment));
    }
    rig.event(|all, moment| all.ask(Ticket(99), "b", add(producer(2, 0), &[0], V2), moment));
    let began_ms = 1_700_000_005_000;
    let listed = |rig: &Rig, filter: &TransactionFilter, now_ms| {
        let (found, last) = rig.coordinator.list(filter, None, now_ms);
        assert_eq!(last, None);
        found
            .iter()
            .map(|one| one.transactional_id.to_string())
            .collect::<String>()
    };
    let pattern = Pattern::parse("[ab].*").unwrap();
    let filters = [
        (TransactionFilter::default(), "abc"),
        (
            TransactionFilter {
                states: [TransactionState::from_name("Ongoing").unwrap()].into(),
                ..TransactionFilter::default()
            },
            "b",
        ),
        (
            TransactionFilter {
                producer_ids: [ProducerId(1), ProducerId(3)].into(),
                ..TransactionFilter::default()
            },
            "ac",
        ),
        (
            TransactionFilter {
                pattern: Some(pattern),
                ..TransactionFilter::default()
            },
            "ab",
        ),
    ];
    for (filter, expected) in &filters {
        assert_eq!(listed(&rig, filter, began_ms), *expected);
    }
    let longer = TransactionFilter {
        states: [TransactionState::Ongoing].into(),
        longer_than_ms: Some(100),
        ..TransactionFilter::default()
    };
    assert_eq!(listed(&rig, &longer, began_ms + 100), "");
    assert_eq!(listed(&rig, &longer, began_ms + 101), "b");
    let (rest, _) = rig
        .coordinator
        .list(&TransactionFilter::default(), Some("a"), 0);
    assert_eq!(rest.len(), 2);
}
