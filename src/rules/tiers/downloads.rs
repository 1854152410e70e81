//! Which downloads of a core begin, and which stay in memory.
//!
//! A block is **held** for its reader from its request until the reader has passed it. No other
//! download displaces a held block. So a reader gets only as many as it can take: its **window**
//! follows its recent rate, and its **share** is a multiple of the memory that nobody holds. Its
//! other partitions wait in a queue. Blocks that nobody holds are **spare**, and go oldest first.
//!
//! Indexes and pages are small. They have a part of the memory to themselves, and are never held.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::partition::PartitionKey;

/// What a download takes beside its bytes. It bounds the count of tiny ones.
const OVERHEAD_BYTES: usize = 512;
/// Indexes get this part of the memory.
const INDEX_PART: usize = 16;
/// One reader gets seven eighths of the memory, two get 47 % each, and some always stays free.
const SHARE_FACTOR: usize = 7;
/// The window of a reader that has taken nothing lately.
const FIRST_WINDOW: usize = 4 << 20;
/// A smaller block counts as this much of a window.
const REQUEST_BYTES: usize = 64 << 10;
/// What a reader has taken counts about half after this time.
const HALF_LIFE: Duration = Duration::from_secs(1);
/// How long blocks stay held without a request: twice the reader's longest absence, within these.
const HOLD_TIMES: [Duration; 2] = [Duration::from_secs(5), Duration::from_mins(10)];
/// A reader that waits asks more often than this.
const ASKS_WITHIN: Duration = Duration::from_millis(400);
/// A reader may pause partitions whose blocks it holds. After the first time without records, it
/// exceeds its window. After the second, it displaces a held block. After the third, that may be
/// the only block of another reader.
const STUCK_AFTER: [Duration; 3] = [
    Duration::from_millis(200),
    Duration::from_secs(2),
    Duration::from_secs(5),
];
/// An index stays this long, however many others wait.
const INDEX_KEPT_FOR: Duration = Duration::from_secs(2);
const IDLE_MAX: Duration = Duration::from_mins(1);
/// Further readers count as one.
const READERS_MAX: usize = 4_096;
/// A reader's further requests are refused.
const QUEUED_MAX: usize = 16_384;

/// Who reads: a connection, or a task of the broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReaderId(pub u64);

/// What is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DownloadNeed {
    /// An index or a page.
    Index,
    /// A block that the reader waits for.
    Block,
    /// A block that it will reach.
    Ahead,
}

/// A request for a part of a file.
#[derive(Debug, Clone, Copy)]
pub struct DownloadRequest<K> {
    /// Names the part.
    pub key: K,
    /// Its partition.
    pub partition: PartitionKey,
    /// Its size.
    pub bytes: usize,
    /// Who asks.
    pub reader: ReaderId,
    /// Why.
    pub need: DownloadNeed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SlotState {
    /// With the reader that holds it, unless it is an index.
    Loading(Option<ReaderId>),
    Held(ReaderId),
    /// With its place in the order of eviction.
    Spare(Duration),
}

#[derive(Debug)]
struct LedgerSlot<V> {
    value: V,
    partition: PartitionKey,
    bytes: usize,
    is_index: bool,
    state: SlotState,
    used: Duration,
}

/// The memory for blocks, or that for indexes.
#[derive(Debug)]
struct CachePart<K> {
    bytes: usize,
    spare: BTreeSet<(Duration, K)>,
}

#[derive(Debug)]
struct LedgerReader<K, V> {
    /// The order of `requests`. It may have keys that have left that.
    queue: VecDeque<K>,
    requests: BTreeMap<K, LedgerSlot<V>>,
    held: BTreeSet<K>,
    held_bytes: usize,
    loading: usize,
    /// The partitions that it reads, each with the time of its last request.
    partitions: BTreeMap<PartitionKey, Duration>,
    pace: ReaderPace,
}

/// How fast a reader is, and how long it stays away.
#[derive(Debug)]
struct ReaderPace {
    /// The bytes that it has taken, and when they last faded.
    taken: (usize, Duration),
    seen: Duration,
    /// How long it has kept asking since it last got records.
    waited: Duration,
    hold_time: Duration,
}

impl ReaderPace {
    fn recent_bytes(&mut self, now: Duration) -> usize {
        let passed = now.saturating_sub(self.taken.1);
        // Steps of a few microseconds would be lost to rounding.
        if passed >= HALF_LIFE / 16 {
            let left =
                self.taken.0 as u128 * HALF_LIFE.as_micros() / (HALF_LIFE + passed).as_micros();
            self.taken = (usize::try_from(left).unwrap_or(0), now);
        }
        self.taken.0
    }

    fn returned_after(&mut self, absence: Duration) {
        self.hold_time = (2 * absence).clamp(self.hold_time, HOLD_TIMES[1]);
    }

    fn asks(&mut self, now: Duration) {
        let absence = now.saturating_sub(std::mem::replace(&mut self.seen, now));
        self.returned_after(absence);
        if absence < ASKS_WITHIN {
            self.waited += absence;
        }
    }
}

impl<K, V> LedgerReader<K, V> {
    fn new(now: Duration) -> Self {
        LedgerReader {
            queue: VecDeque::new(),
            requests: BTreeMap::new(),
            held: BTreeSet::new(),
            held_bytes: 0,
            loading: 0,
            partitions: BTreeMap::new(),
            pace: ReaderPace {
                taken: (0, now),
                seen: now,
                waited: Duration::ZERO,
                hold_time: HOLD_TIMES[0],
            },
        }
    }

    /// Whether it may begin another download, with this many bytes beyond its recent ones.
    fn has_window(&mut self, extra: usize, now: Duration) -> bool {
        let used = self.held_bytes.max(self.held.len() * REQUEST_BYTES);
        used < extra + self.pace.recent_bytes(now)
    }
}

/// See the module. `K` names a part of a file, and `V` is what the caller keeps of its download.
/// After each change, the caller begins the downloads of [`DownloadLedger::next_download`].
#[derive(Debug)]
pub struct DownloadLedger<K, V> {
    bytes_max: usize,
    slots: BTreeMap<K, LedgerSlot<V>>,
    /// Of blocks, and of indexes.
    parts: [CachePart<K>; 2],
    held_bytes: usize,
    readers: BTreeMap<ReaderId, LedgerReader<K, V>>,
    /// The readers with a queue, in the order in which they get freed memory.
    turns: VecDeque<ReaderId>,
    admitted: VecDeque<K>,
}

impl<K: Copy + Ord, V> DownloadLedger<K, V> {
    /// An empty cache of this size.
    pub fn new(bytes_max: usize) -> Self {
        DownloadLedger {
            bytes_max,
            slots: BTreeMap::new(),
            parts: [(); 2].map(|()| CachePart {
                bytes: 0,
                spare: BTreeSet::new(),
            }),
            held_bytes: 0,
            readers: BTreeMap::new(),
            turns: VecDeque::new(),
            admitted: VecDeque::new(),
        }
    }

    /// The memory of all downloads that have begun.
    pub fn bytes(&self) -> usize {
        self.parts[0].bytes + self.parts[1].bytes
    }

    /// The download of a request, if it has begun or may begin now. `new` creates it.
    pub fn request(
        &mut self,
        asked: DownloadRequest<K>,
        now: Duration,
        new: impl FnOnce() -> V,
    ) -> Option<&V> {
        let key = asked.key;
        let id = self.known(asked.reader);
        let is_index = asked.need == DownloadNeed::Index;
        // A batch that is larger than the cache must still be read.
        let bytes = (asked.bytes + OVERHEAD_BYTES).min(self.limit(is_index) / 2);
        let slot = || LedgerSlot {
            value: new(),
            partition: asked.partition,
            bytes,
            is_index,
            state: SlotState::Loading((!is_index).then_some(id)),
            used: now,
        };
        if !is_index {
            let reader = self.readers.entry(id);
            let reader = reader.or_insert_with(|| LedgerReader::new(now));
            reader.pace.asks(now);
            reader.partitions.insert(asked.partition, now);
        }
        match asked.need {
            _ if self.slots.contains_key(&key) => self.touch(key, id, now),
            DownloadNeed::Index if self.evict_for(bytes, true, now) => self.admit(key, slot(), now),
            DownloadNeed::Ahead if self.may_read_ahead(id, bytes, now) => {
                self.admit(key, slot(), now);
            }
            DownloadNeed::Block => self.enqueue(id, (key, asked.partition), slot, now),
            DownloadNeed::Index | DownloadNeed::Ahead => {}
        }
        self.slots.get(&key).map(|slot| &slot.value)
    }

    /// How far to read ahead in each partition of a reader.
    pub fn bytes_ahead(&mut self, id: ReaderId, now: Duration) -> usize {
        let id = self.known(id);
        let most = self.limit(false);
        self.readers.get_mut(&id).map_or(0, |reader| {
            reader.pace.recent_bytes(now).min(most) / reader.partitions.len().max(1)
        })
    }

    /// A download that the caller must begin. It then calls [`DownloadLedger::ended`].
    pub fn next_download(&mut self) -> Option<(K, &V)> {
        let key = self.admitted.pop_front()?;
        Some((key, &self.slots[&key].value))
    }

    /// A download has brought this value, or has failed.
    ///
    /// # Panics
    /// If it is not under way.
    pub fn ended(&mut self, key: K, value: Option<V>, now: Duration) {
        let slot = self.slots.get_mut(&key).expect("a download keeps its slot");
        let SlotState::Loading(holder) = slot.state else {
            panic!("a download ends twice");
        };
        let has_failed = value.map(|value| slot.value = value).is_none();
        slot.used = now;
        if let Some(id) = holder {
            slot.state = SlotState::Held(id);
            self.reader(id).loading -= 1;
        }
        if has_failed || holder.is_none() {
            self.release(key, now);
        }
        if has_failed {
            self.evict(key);
            self.admit_queued(now);
        }
    }

    /// A reader has got this many bytes of a block. `is_passed` if they were its last.
    pub fn served(
        &mut self,
        id: ReaderId,
        key: K,
        (bytes, is_passed): (usize, bool),
        now: Duration,
    ) {
        let id = self.known(id);
        let size = self.slots.get(&key).map_or(0, |slot| slot.bytes);
        if let Some(reader) = self.readers.get_mut(&id) {
            let bonus = usize::from(is_passed) * REQUEST_BYTES.saturating_sub(size);
            reader.pace.taken.0 = reader.pace.recent_bytes(now) + bytes + bonus;
            reader.pace.waited = Duration::ZERO;
        }
        if is_passed {
            self.pass(key, now);
        }
    }

    /// The reader of a part needs it no more.
    pub fn pass(&mut self, key: K, now: Duration) {
        match self.slots.get(&key) {
            Some(slot) if matches!(slot.state, SlotState::Loading(_)) => {}
            Some(slot) if slot.is_index => self.release(key, Duration::ZERO),
            Some(_) => {
                self.release(key, now);
                self.admit_queued(now);
            }
            None => {}
        }
    }

    /// Lets go of what absent readers hold, and gives idle memory back. Call it regularly.
    pub fn expire(&mut self, now: Duration) {
        let mut abandoned = Vec::new();
        let is_crowded = self.readers.len() > READERS_MAX / 2;
        self.readers.retain(|_, reader| {
            let is_recent = |at: Duration| now.saturating_sub(at) < reader.pace.hold_time;
            let old = reader.held.iter().filter(|key| {
                let slot = &self.slots[*key];
                matches!(slot.state, SlotState::Held(_)) && !is_recent(slot.used)
            });
            abandoned.extend(old.copied());
            reader.partitions.retain(|_, at| is_recent(*at));
            // The next visit of a slow reader must find what is known of its pace.
            let known_for = HOLD_TIMES[usize::from(!is_crowded)];
            !(reader.held.is_empty() && reader.queue.is_empty())
                || now.saturating_sub(reader.pace.seen) < known_for
        });
        for key in abandoned {
            self.release(key, now + IDLE_MAX);
        }
        let is_idle =
            |(place, key): &&(Duration, K)| self.slots[key].used.max(*place) + IDLE_MAX <= now;
        let spare = self.parts.iter().flat_map(|part| &part.spare);
        for key in spare
            .filter(is_idle)
            .map(|(_, key)| *key)
            .collect::<Vec<_>>()
        {
            self.evict(key);
        }
        self.admit_queued(now);
    }

    fn known(&self, id: ReaderId) -> ReaderId {
        let has_room = self.readers.len() < READERS_MAX || self.readers.contains_key(&id);
        if has_room { id } else { ReaderId::default() }
    }

    fn reader(&mut self, id: ReaderId) -> &mut LedgerReader<K, V> {
        let reader = self.readers.get_mut(&id);
        reader.expect("a reader stays while it holds or awaits a block")
    }

    fn limit(&self, is_index: bool) -> usize {
        if planted::on("tier-downloads-without-room") {
            return 1 << 40;
        }
        let indexes = self.bytes_max / INDEX_PART;
        [self.bytes_max - indexes, indexes][usize::from(is_index)]
    }

    fn has_share(&self, id: ReaderId, bytes: usize) -> bool {
        let own = self.readers[&id].held_bytes;
        let free = self.limit(false).checked_sub(self.held_bytes + bytes);
        free.is_some_and(|free| own == 0 || own + bytes <= SHARE_FACTOR * free)
    }

    fn may_read_ahead(&mut self, id: ReaderId, bytes: usize, now: Duration) -> bool {
        let reader = self.reader(id);
        reader.requests.is_empty() && reader.has_window(0, now) && self.has_share(id, bytes)
    }

    /// A reader asks for a part that is here, or on its way.
    fn touch(&mut self, key: K, id: ReaderId, now: Duration) {
        let slot = self.slots.get_mut(&key).expect("the caller has found it");
        let used = std::mem::replace(&mut slot.used, now);
        let is_unread = match slot.state {
            _ if slot.is_index => false,
            SlotState::Loading(_) => false,
            SlotState::Held(holder) => holder == id,
            SlotState::Spare(place) => {
                slot.state = SlotState::Held(id);
                let bytes = slot.bytes;
                self.parts[0].spare.remove(&(place, key));
                self.hold(id, key, bytes);
                place >= used + IDLE_MAX
            }
        };
        if is_unread {
            let absence = now.saturating_sub(used);
            self.reader(id).pace.returned_after(absence);
        }
    }

    /// A reader waits for a block that has not begun.
    fn enqueue(
        &mut self,
        id: ReaderId,
        (key, partition): (K, PartitionKey),
        slot: impl FnOnce() -> LedgerSlot<V>,
        now: Duration,
    ) {
        let reader = self.reader(id);
        if let Some(queued) = reader.requests.get_mut(&key) {
            queued.used = now;
        } else if reader.queue.len() < QUEUED_MAX {
            reader.requests.insert(key, slot());
            reader.queue.push_back(key);
            if !self.turns.contains(&id) {
                self.turns.push_back(id);
            }
            // It has moved, so it will not reach what it holds of the partition.
            let left = self.held_by(id).filter(|(_, it)| it.partition == partition);
            for key in left.map(|(key, _)| key).collect::<Vec<_>>() {
                self.release(key, now);
            }
        }
        while self.admit_next(id, now) {}
        let reader = self.reader(id);
        let is_stuck = reader.loading == 0;
        let waited = reader.pace.waited;
        let queued = reader.requests.get(&key).filter(|_| is_stuck);
        let Some(bytes) = queued.map(|it| it.bytes) else {
            return;
        };
        if waited >= STUCK_AFTER[1] && !self.has_share(id, bytes) {
            self.displace_for(id, waited >= STUCK_AFTER[2], now);
        }
        if waited >= STUCK_AFTER[0]
            && self.has_share(id, bytes)
            && let Some(slot) = self.reader(id).requests.remove(&key)
        {
            self.admit(key, slot, now);
        }
    }

    /// The blocks of a reader that have arrived.
    fn held_by(&self, id: ReaderId) -> impl Iterator<Item = (K, &LedgerSlot<V>)> {
        let held = self.readers[&id].held.iter();
        held.map(|key| (*key, &self.slots[key]))
            .filter(move |(_, slot)| slot.state == SlotState::Held(id))
    }

    /// Releases a block of the reader that holds the most.
    fn displace_for(&mut self, stuck: ReaderId, takes_any: bool, now: Duration) {
        let holders = self.readers.iter();
        let holders =
            holders.filter(|(id, it)| it.held.len() > usize::from(**id != stuck && !takes_any));
        let most = holders.max_by_key(|(_, it)| it.held_bytes);
        let oldest = most.and_then(|(id, _)| self.held_by(*id).min_by_key(|(_, it)| it.used));
        if let Some((key, _)) = oldest {
            self.release(key, now + IDLE_MAX);
        }
    }

    /// Gives free memory to the readers that wait, one block to each in turn.
    fn admit_queued(&mut self, now: Duration) {
        let mut passed = VecDeque::new();
        while let Some(id) = self.turns.pop_front() {
            if !self.readers.contains_key(&id) {
                continue;
            }
            if self.admit_next(id, now) {
                self.turns.push_back(id);
            } else if !self.readers[&id].queue.is_empty() {
                passed.push_back(id);
            }
        }
        self.turns = passed;
    }

    /// Admits the first block in a reader's queue, if there is room for it.
    fn admit_next(&mut self, id: ReaderId, now: Duration) -> bool {
        while let Some(&key) = self.readers[&id].queue.front() {
            let has_begun = self.slots.contains_key(&key);
            let reader = self.reader(id);
            let hold_time = reader.pace.hold_time;
            let queued = reader.requests.get(&key);
            let queued = queued.filter(|it| !has_begun && now.saturating_sub(it.used) < hold_time);
            let bytes = queued.map(|it| it.bytes);
            if let Some(bytes) = bytes
                && !(reader.has_window(FIRST_WINDOW, now) && self.has_share(id, bytes))
            {
                return false;
            }
            let reader = self.reader(id);
            reader.queue.pop_front();
            if let Some(slot) = reader.requests.remove(&key).filter(|_| bytes.is_some()) {
                self.admit(key, slot, now);
                return true;
            }
        }
        false
    }

    fn admit(&mut self, key: K, slot: LedgerSlot<V>, now: Duration) {
        let has_room = self.evict_for(slot.bytes, slot.is_index, now);
        assert!(has_room, "all memory that nobody holds is spare");
        self.parts[usize::from(slot.is_index)].bytes += slot.bytes;
        if let SlotState::Loading(Some(id)) = slot.state {
            self.hold(id, key, slot.bytes);
            self.reader(id).loading += 1;
        }
        self.admitted.push_back(key);
        let other = self.slots.insert(key, slot);
        assert!(other.is_none(), "a part is downloaded twice at a time");
    }

    fn hold(&mut self, id: ReaderId, key: K, bytes: usize) {
        let reader = self.reader(id);
        assert!(reader.held.insert(key), "a block is held twice");
        reader.held_bytes += bytes;
        self.held_bytes += bytes;
    }

    /// Makes a part spare, with this place in the order of eviction.
    fn release(&mut self, key: K, place: Duration) {
        let slot = self.slots.get_mut(&key).expect("the caller has found it");
        let spare = &mut self.parts[usize::from(slot.is_index)].spare;
        let bytes = slot.bytes;
        let before = std::mem::replace(&mut slot.state, SlotState::Spare(place));
        if let SlotState::Spare(earlier) = before {
            spare.remove(&(earlier, key));
        }
        spare.insert((place, key));
        if let SlotState::Held(id) = before {
            let reader = self.reader(id);
            assert!(reader.held.remove(&key), "a reader knows what it holds");
            reader.held_bytes -= bytes;
            self.held_bytes -= bytes;
        }
    }

    /// Evicts spare parts until these bytes fit. Returns whether they do.
    fn evict_for(&mut self, bytes: usize, is_index: bool, now: Duration) -> bool {
        let part = usize::from(is_index);
        while self.parts[part].bytes + bytes > self.limit(is_index) {
            match self.parts[part].spare.first() {
                Some(&(place, key)) if !is_index || place + INDEX_KEPT_FOR <= now => {
                    self.evict(key);
                }
                _ => return false,
            }
        }
        true
    }

    fn evict(&mut self, key: K) {
        let slot = self.slots.remove(&key).expect("the caller has found it");
        let part = &mut self.parts[usize::from(slot.is_index)];
        let was_spare = matches!(slot.state, SlotState::Spare(at) if part.spare.remove(&(at, key)));
        assert!(was_spare, "a part that is held or under way is evicted");
        part.bytes -= slot.bytes;
    }
}
