//! What clients did and saw, with the time of each beginning and end.
//!
//! Clients write the history and [checkers](crate::checkers) read it; neither knows the other. All
//! times come from one clock, so "before" means the same for all: virtual time in a simulated
//! world, otherwise the machine's.

mod groups;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId, TopicId};
use streambus_proto::records::{Decision, Record};
use streambus_shards::sim::World;

pub use groups::{Commit, CommitEnd, CommitRead, Committer, Tenure};

/// Sends of one history, at most. A record costs about 100 bytes here.
const SENDS_MAX: usize = 500_000;
/// Reads of one history, at most: readers see a record several times.
const READS_MAX: usize = 2_000_000;
/// Sightings, cuts and passes of one history, at most.
const OTHERS_MAX: usize = 500_000;

/// A partition of a topic, distinct from the partitions of any other topic of that name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Log {
    /// Its topic.
    pub topic: TopicId,
    /// Its number.
    pub partition: i32,
}

impl std::fmt::Display for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// What a record says: no two sends say the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value {
    /// Who sent it.
    pub producer: u32,
    /// Which of the producer's it is, in the order of its sends.
    pub sequence: u32,
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.producer, self.sequence)
    }
}

/// Who must have a record before its producer hears of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// Nobody: there is no answer, and nothing is promised.
    None,
    /// The leader, on its disk.
    Leader,
    /// Every replica in sync, on its disk.
    All,
}

/// How a send ended, as its producer knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// It is stored, at this offset if the broker said so.
    Stored(Option<Offset>),
    /// It is certainly not stored; the broker's code, or 0 if it was never sent.
    Refused(i16),
    /// It may be stored or not.
    Unknown,
}

/// A record's sending.
#[derive(Debug, Clone, Copy)]
pub struct Send {
    /// What it says.
    pub value: Value,
    /// Where it was to go.
    pub log: Log,
    /// What was asked for.
    pub acks: Acks,
    /// Whether the broker can tell a retry of it from another record.
    pub idempotent: bool,
    /// When it was begun.
    pub invoked: Duration,
    /// How it ended, and when; `None` if it never did.
    pub end: Option<(Duration, End)>,
    /// How often it was put on the wire.
    pub sendings: u32,
    /// Whether the broker refused it as out of order after all earlier sends had ended.
    pub out_of_order: bool,
}

/// What a reader found at an offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadValue {
    /// A record that some producer may have sent.
    Value(Value),
    /// Bytes that no producer of this history writes.
    Garbage,
}

/// A record that was read.
#[derive(Debug, Clone, Copy)]
pub struct Read {
    /// By whom.
    pub reader: u32,
    /// In which log.
    pub log: Log,
    /// At which offset.
    pub offset: Offset,
    /// What stood there.
    pub seen: ReadValue,
    /// The leader epoch that its batch was appended under.
    pub leader_epoch: LeaderEpoch,
    /// When its answer came.
    pub at: Duration,
    /// Whether the reader was sent to this place, instead of reading on.
    pub repositioned: bool,
}

/// What a broker said of a log's bounds.
#[derive(Debug, Clone, Copy)]
pub struct Sighting {
    /// Of which log.
    pub log: Log,
    /// When it was asked.
    pub invoked: Duration,
    /// When the answer came.
    pub completed: Duration,
    /// The log start offset, if the response has it.
    pub log_start: Option<Offset>,
    /// The offset after the last readable record, if the response has it.
    pub high_watermark: Option<Offset>,
    /// The last stable offset, if the response has it: all transactions before it have ended.
    pub last_stable: Option<Offset>,
    /// The leader epoch, if the response has it.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// A request to remove the records before an offset.
#[derive(Debug, Clone, Copy)]
pub struct Cut {
    /// Of which log.
    pub log: Log,
    /// Records before this may go from then on.
    pub before: Offset,
    /// When it was asked for.
    pub invoked: Duration,
    /// When it was done, and the log's first offset then; `None` if no answer came.
    pub done: Option<(Duration, Offset)>,
}

/// A transaction that copies the next numbered items to some logs, and commits the position after
/// them as an offset of its group. The [`Value`] of a record is the number of the transaction and
/// that of the item.
#[derive(Debug, Clone)]
pub struct Transaction {
    /// The number of the transactional id. The group has the same name.
    pub id: u32,
    /// The first item: the group's offset before the transaction.
    pub first: u32,
    /// The log of each item, from the first item on.
    pub items: Vec<Log>,
    /// When its producer first requested the commit, if it did.
    pub commit_invoked: Option<Duration>,
    /// When its producer learned the end, and which it was. `None` if no response came.
    pub end: Option<(Duration, TransactionEnd)>,
}

impl Transaction {
    /// The first item after it: the group's offset once it is committed.
    pub fn next(&self) -> u32 {
        self.first + u32::try_from(self.items.len()).expect("a few items")
    }

    /// How it ended, if that is certain. Without a request to commit, it was aborted.
    pub fn known_end(&self) -> Option<TransactionEnd> {
        match (self.commit_invoked, self.end) {
            (None, _) => Some(TransactionEnd::Aborted),
            (Some(_), end) => end.map(|(_, end)| end),
        }
    }
}

/// How a transaction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionEnd {
    /// All of its records and its offset are valid.
    Committed,
    /// None of its records is valid, nor is its offset.
    Aborted,
}

/// A marker: the end of a transaction in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    /// In which log.
    pub log: Log,
    /// At which offset.
    pub offset: Offset,
    /// The producer whose transaction it ends.
    pub producer_id: ProducerId,
    /// The coordinator's decision. It is unique only for one producer.
    pub decision: Option<Decision>,
}

/// A committed offset of a transactional id's group, as a client read it.
#[derive(Debug, Clone, Copy)]
pub struct ProgressRead {
    /// The number of the transactional id.
    pub id: u32,
    /// The offset: the first item that is not copied yet.
    pub next: u32,
    /// Whether the request had `require_stable`: no offset while a transaction may change it.
    pub stable: bool,
    /// When the client sent the request.
    pub invoked: Duration,
    /// When it got the response.
    pub completed: Duration,
}

/// A reading of a log from its first offset to its end, after everything else.
#[derive(Debug, Clone, Copy)]
pub struct Pass {
    /// Of which log.
    pub log: Log,
    /// By which reader, who did nothing else.
    pub reader: u32,
    /// The first offset there was.
    pub log_start: Offset,
    /// The offset behind the last.
    pub high_watermark: Offset,
}

/// What is known of a topic.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// How many partitions it has.
    pub partitions: i32,
    /// Whether the broker may delete its old records by itself.
    pub retention: bool,
    /// Whether somebody has asked to turn its tiering off. That deletes what no disk has.
    pub may_leave_tier: bool,
    /// Whether it keeps only the newest record of each key: its records have [keys](key_of).
    pub compacted: bool,
    /// Whether its own `min.insync.replicas` lets one node acknowledge a record.
    pub may_have_one_copy: bool,
    /// Its `delete.retention.ms`, if it has one.
    pub delete_retention: Option<Duration>,
    /// When somebody first asked for it to be deleted.
    pub delete_invoked: Option<Duration>,
}

/// What clients did and saw.
#[derive(Debug, Default)]
pub struct History {
    /// In the order in which they were begun.
    pub sends: Vec<Send>,
    /// In the order in which they were read.
    pub reads: Vec<Read>,
    /// In the order in which they were answered.
    pub sightings: Vec<Sighting>,
    /// In the order in which they were begun.
    pub cuts: Vec<Cut>,
    /// In the order in which they were begun.
    pub commits: Vec<Commit>,
    /// In the order in which they were answered.
    pub commit_reads: Vec<CommitRead>,
    /// In the order in which they began.
    pub tenures: Vec<Tenure>,
    /// Groups whose members use both protocols. When such a group was empty, its generations may
    /// begin again.
    pub mixed_groups: BTreeSet<u32>,
    /// In the order in which they began.
    pub transactions: Vec<Transaction>,
    /// In the order in which they were answered.
    pub progress: Vec<ProgressRead>,
    /// In the order in which they were read.
    pub markers: Vec<Marker>,
    /// One for each log that was there at the end.
    pub passes: Vec<Pass>,
    /// By id.
    pub topics: BTreeMap<TopicId, Topic>,
    /// The index and the checksum of every metadata image that a core had.
    pub images: BTreeSet<(u64, u32)>,
    /// Whether partitions have replicas on several nodes, so that their leaders may change.
    pub is_of_cluster: bool,
    /// When the last fault was over and everything ran again.
    pub healed: Option<Duration>,
    /// When a copy of a node's last run was taken and put back. That looks like a crash.
    pub copy_of_last_run: Option<std::ops::Range<Duration>>,
}

/// Which of a history's sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SendId(usize);

/// Which of a history's cuts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CutId(usize);

impl History {
    /// Begins a send.
    ///
    /// # Panics
    /// If there are too many: the workload has its own, lower bounds.
    pub fn send(&mut self, send: Send) -> SendId {
        assert!(self.sends.len() < SENDS_MAX, "a history of too many sends");
        self.sends.push(send);
        SendId(self.sends.len() - 1)
    }

    /// Where a send is to go.
    pub fn log_of(&self, id: SendId) -> Log {
        self.sends[id.0].log
    }

    /// Notes that a send was put on the wire once more.
    pub fn sending(&mut self, id: SendId) {
        self.sends[id.0].sendings += 1;
    }

    /// Notes that a send which was next in its producer's order was called out of order.
    pub fn out_of_order(&mut self, id: SendId) {
        self.sends[id.0].out_of_order = true;
    }

    /// Ends a send.
    ///
    /// # Panics
    /// If it has ended.
    pub fn sent(&mut self, id: SendId, at: Duration, end: End) {
        let send = &mut self.sends[id.0];
        assert!(send.end.is_none(), "the send of {} ended twice", send.value);
        send.end = Some((at, end));
    }

    /// Adds a record that was read.
    ///
    /// # Panics
    /// If there are too many.
    pub fn read(&mut self, read: Read) {
        assert!(self.reads.len() < READS_MAX, "a history of too many reads");
        self.reads.push(read);
    }

    /// Adds a marker that a client read.
    ///
    /// # Panics
    /// If there are too many.
    pub fn marker(&mut self, marker: Marker) {
        assert!(self.markers.len() < OTHERS_MAX, "too many markers");
        self.markers.push(marker);
    }

    /// Adds what a broker said of a log's bounds.
    ///
    /// # Panics
    /// If there are too many.
    pub fn sighting(&mut self, sighting: Sighting) {
        assert!(
            self.sightings.len() < OTHERS_MAX,
            "a history of too many sightings"
        );
        assert!(sighting.invoked <= sighting.completed);
        self.sightings.push(sighting);
    }

    /// Begins a removal of old records.
    ///
    /// # Panics
    /// If there are too many.
    pub fn cut(&mut self, log: Log, before: Offset, invoked: Duration) -> CutId {
        assert!(self.cuts.len() < OTHERS_MAX, "a history of too many cuts");
        self.cuts.push(Cut {
            log,
            before,
            invoked,
            done: None,
        });
        CutId(self.cuts.len() - 1)
    }

    /// Ends a removal of old records.
    pub fn cut_done(&mut self, id: CutId, at: Duration, log_start: Offset) {
        self.cuts[id.0].done = Some((at, log_start));
    }

    /// Whether a log may have deleted old records, and with them the broker's producer state.
    pub fn forgets_producers(&self, log: Log) -> bool {
        let topic = self.topics.get(&log.topic);
        topic.is_some_and(|topic| topic.retention || topic.may_leave_tier)
            || self.cuts.iter().any(|cut| cut.log == log)
    }

    /// When a send was promised to stay, and its offset if the broker named it. `acks=1` promises
    /// the leader's disk only, and another leader may lack the record.
    pub fn promise(&self, send: &Send) -> Option<(Duration, Option<Offset>)> {
        let (at, End::Stored(offset)) = send.end? else {
            return None;
        };
        let stays = match send.acks {
            Acks::None => false,
            Acks::Leader => !self.is_of_cluster,
            Acks::All => true,
        };
        stays.then_some((at, offset))
    }

    /// Whether a log keeps only the newest record of each key.
    pub fn is_compacted(&self, log: Log) -> bool {
        let topic = self.topics.get(&log.topic);
        topic.is_some_and(|topic| topic.compacted)
    }

    /// The logs that must be there at the end: those of topics that nobody asked to delete.
    pub fn live_logs(&self) -> impl Iterator<Item = Log> + '_ {
        let live = self
            .topics
            .iter()
            .filter(|(_, topic)| topic.delete_invoked.is_none());
        live.flat_map(|(id, topic)| {
            (0..topic.partitions).map(|partition| Log {
                topic: *id,
                partition,
            })
        })
    }
}

/// The hand by which clients write one history together.
#[derive(Debug, Clone, Default)]
pub struct Recorder(Rc<RefCell<History>>);

impl Recorder {
    /// A recorder of an empty history.
    pub fn new() -> Recorder {
        Recorder::default()
    }

    /// The time, by the one clock of the history.
    pub fn now(&self) -> Duration {
        World::current().map_or_else(
            || Duration::from_nanos(streambus_shards::now().as_nanos()),
            |world| world.elapsed(),
        )
    }

    /// Writes.
    pub fn with<T>(&self, write: impl FnOnce(&mut History) -> T) -> T {
        write(&mut self.0.borrow_mut())
    }
}

/// Bytes of a payload before its filling.
const PAYLOAD_BYTES_MIN: usize = 8;

/// The payload of the record for `value`, of the requested length. Each byte is derived from the
/// value, so no other bytes can pass for it.
pub fn payload(value: Value, bytes: usize) -> Vec<u8> {
    let mut payload = Vec::with_capacity(bytes + PAYLOAD_BYTES_MIN);
    payload.extend_from_slice(&value.producer.to_be_bytes());
    payload.extend_from_slice(&value.sequence.to_be_bytes());
    let mut state = u64::from(value.producer) << 32 | u64::from(value.sequence);
    while payload.len() < bytes {
        // An LCG by Knuth (MMIX): only has to differ from value to value.
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        payload.extend_from_slice(&state.to_be_bytes());
    }
    payload.truncate(bytes.max(PAYLOAD_BYTES_MIN));
    payload
}

/// Keys of a compacted topic's records.
const KEYS: u64 = 32;
/// Producers from this number on use each key only for a while. Otherwise a later record would hide
/// that a deleted key has come back.
pub const FIRST_DRIFTING_PRODUCER: u32 = 1_001;
/// One in this many keyed records is a tombstone.
const TOMBSTONE_ONE_OF: u64 = 8;

/// What a value's key and kind follow from.
fn mixed(value: Value) -> u64 {
    let both = u64::from(value.producer) << 32 | u64::from(value.sequence);
    // The multiplier of SplitMix64; the upper half depends on every bit below it.
    both.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

/// The key of the record that says `value` in a compacted topic.
pub fn key_of(value: Value) -> [u8; 1] {
    let key = match value.producer.checked_sub(FIRST_DRIFTING_PRODUCER) {
        Some(nth) => u64::from(64 * nth + value.sequence / 64) + mixed(value) % 16,
        None => mixed(value) % KEYS,
    };
    [key.to_le_bytes()[0]]
}

/// Whether that record is a tombstone: it deletes its key, and says its value in a header.
pub fn is_tombstone(value: Value) -> bool {
    (mixed(value) / KEYS).is_multiple_of(TOMBSTONE_ONE_OF)
}

/// What a record says.
pub fn said(record: &Record<'_>) -> ReadValue {
    let Some(key) = record.key else {
        return record.value.map_or(ReadValue::Garbage, seen);
    };
    let header = record.headers.iter().next();
    let body = record.value.or_else(|| header?.value);
    match body.map_or(ReadValue::Garbage, seen) {
        ReadValue::Value(value)
            if key == key_of(value) && record.value.is_none() == is_tombstone(value) =>
        {
            ReadValue::Value(value)
        }
        _ => ReadValue::Garbage,
    }
}

/// What a payload says; garbage if it is not one that [`payload`] makes.
pub fn seen(bytes: &[u8]) -> ReadValue {
    let Some((head, _)) = bytes.split_first_chunk::<PAYLOAD_BYTES_MIN>() else {
        return ReadValue::Garbage;
    };
    let both = u64::from_be_bytes(*head);
    let value = Value {
        producer: u32::try_from(both >> 32).expect("the upper half"),
        sequence: u32::try_from(both & u64::from(u32::MAX)).expect("the lower half"),
    };
    if payload(value, bytes.len()) == bytes {
        ReadValue::Value(value)
    } else {
        ReadValue::Garbage
    }
}
