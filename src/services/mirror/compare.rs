//! Compares a mirror with its source. One that has switched is compared up to its forks.
//!
//! Batches must be equal byte for byte. Each side compacts by itself, so in a compacted topic the
//! newest committed record of each key counts.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::consumer::Isolation;
use streambus_client::mirror::{MirrorState, MirroredTopic};
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use streambus_proto::records::BatchView;
use streambus_rules::mirror_pull::PullStop;

use crate::error::{MirrorError, Result};
use crate::follow::topics_mirrored_from;
use crate::read::{BatchReader, for_each_committed_record, was_compacted_from};
use crate::requests::partitions_of;
use crate::status::TopicVerdict;

/// The most keys of a partition in memory, at about 50 bytes each. More take several passes.
const KEYS_MAX: usize = 2_000_000;
/// A mirror that lacks records is waited for until it has not advanced for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How often retention may overtake the comparison of a partition.
const RESTARTS_MAX: usize = 100;

/// A hash of each side, and the number of things in them.
#[derive(Default)]
struct Digests {
    source: DefaultHasher,
    mirror: DefaultHasher,
    count: u64,
}

/// The offset of the newest record and its hash, by the hash of its key. A tombstone has no hash.
type NewestByKey = BTreeMap<u64, (Offset, Option<u64>)>;

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

struct Comparison<'c> {
    source: &'c mut Client,
    local: &'c mut Client,
    is_wanted: &'c dyn Fn() -> bool,
    digests: Digests,
    topic: &'c MirroredTopic,
    /// Whether the source now mirrors this cluster, so that its later records are ours.
    is_reversed: bool,
    /// Whether the mirror may still get what it lacks.
    may_advance: bool,
    notes: Vec<String>,
}

fn check_wanted(is_wanted: &dyn Fn() -> bool) -> Result<()> {
    is_wanted()
        .then_some(())
        .ok_or_else(|| MirrorError::Conflict("the job was cancelled".to_owned()))
}

/// Compares one topic. It gives up when `goes_on` says no.
pub(crate) fn compare_topic(
    source: &mut Client,
    local: &mut Client,
    topic: &MirroredTopic,
    is_wanted: &dyn Fn() -> bool,
) -> Result<TopicVerdict> {
    let name = topic.name.as_str();
    let found = source.metadata(Some(&[name]))?.topics.pop();
    let found =
        found.ok_or_else(|| MirrorError::Conflict("the source does not list it".to_owned()))?;
    if found.id != topic.source.topic_id {
        return Err(MirrorError::Conflict(PullStop::Recreated.to_string()));
    }
    local.metadata(Some(&[name]))?;
    let configs = local
        .gather_configs(ConfigOwner::Topic, &[name], None)?
        .whole()?;
    let is_compacted = configs[name].delete_retention_ms().is_some();
    let is_reversed = !topic.state.is_mirror()
        && topics_mirrored_from(source, local.router().cluster_id())?.contains(name);
    let mut comparison = Comparison {
        source,
        local,
        is_wanted,
        digests: Digests::default(),
        topic,
        is_reversed,
        may_advance: topic.state == MirrorState::Mirroring,
        notes: Vec::new(),
    };
    let mut difference = (topic.state == MirrorState::Stopped).then(|| topic.reason.clone());
    for partition in partitions_of(&found) {
        let found = comparison.compare_partition(&partition, is_compacted)?;
        difference =
            difference.or(found.map(|what| format!("partition {}: {what}", partition.index)));
    }
    let Digests {
        source,
        mirror,
        count,
    } = comparison.digests;
    Ok(TopicVerdict {
        name: topic.name.clone(),
        unit: if is_compacted { "keys" } else { "batches" }.to_owned(),
        compared: count,
        source_hash: format!("{:016x}", source.finish()),
        mirror_hash: format!("{:016x}", mirror.finish()),
        difference,
        notes: comparison.notes,
    })
}

fn log_range(
    client: &mut Client,
    partition: &TopicPartition,
    is_read_committed: bool,
) -> Result<Range<Offset>> {
    let isolation = if is_read_committed {
        Isolation::ReadCommitted
    } else {
        Isolation::ReadUncommitted
    };
    Ok(client.log_range(partition, isolation)?)
}

impl Comparison<'_> {
    /// Returns the first difference.
    fn compare_partition(
        &mut self,
        partition: &TopicPartition,
        is_compacted: bool,
    ) -> Result<Option<String>> {
        let source = log_range(self.source, partition, false)?;
        let (fork, end) = if self.topic.state.is_mirror() {
            (None, self.await_end(partition, &source)?)
        } else {
            let fork = self
                .topic
                .forks
                .iter()
                .find(|fork| fork.partition == partition.index)
                .map_or(Offset(0), |fork| fork.offset);
            (Some(fork), fork)
        };
        let lacking = (end < source.end && !self.is_reversed).then(|| {
            format!(
                "the mirror lacks offsets {end} to {}{}",
                source.end.0 - 1,
                if fork.is_some() {
                    ", which the source has beyond the switch"
                } else {
                    ""
                }
            )
        });
        let mut restarts = 0;
        while end > Offset(0) {
            match self.compare_common_range(partition, fork, is_compacted) {
                Err(error)
                    if error.code() == Some(ErrorCode::OffsetOutOfRange)
                        && restarts < RESTARTS_MAX =>
                {
                    restarts += 1;
                }
                found => return Ok(found?.or(lacking)),
            }
        }
        Ok(lacking)
    }

    /// Where the mirror ends once it has what the source has now, or gets no further.
    fn await_end(&mut self, partition: &TopicPartition, source: &Range<Offset>) -> Result<Offset> {
        let mut end = Offset(0);
        let mut advanced = Instant::now();
        while partition.index < self.topic.partition_count {
            let before = std::mem::replace(&mut end, log_range(self.local, partition, false)?.end);
            if end > before {
                advanced = Instant::now();
            }
            self.may_advance &= advanced.elapsed() < STALL_TIMEOUT;
            if end >= source.end || !self.may_advance {
                break;
            }
            check_wanted(self.is_wanted)?;
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(end)
    }

    /// Compares the offsets that both sides have.
    fn compare_common_range(
        &mut self,
        partition: &TopicPartition,
        fork: Option<Offset>,
        is_compacted: bool,
    ) -> Result<Option<String>> {
        // The mirror first, so that it cannot be ahead only because it was asked later.
        let mirror = log_range(self.local, partition, is_compacted)?;
        let end = fork.unwrap_or(mirror.end);
        let source = log_range(self.source, partition, false)?;
        if source.end < end {
            return Ok(Some(PullStop::Truncated(source.end..end).to_string()));
        }
        let common = source.start.max(mirror.start)..end;
        let mut found = None;
        if is_compacted && !common.is_empty() {
            // The tombstones of keys that were deleted after the switch may be gone.
            let may_lack_keys = fork.is_some() && was_compacted_from(self.local, partition, end)?;
            found = self.compare_keys(partition, &common, may_lack_keys)?;
            self.notes.extend(may_lack_keys.then(|| {
                format!(
                    "{partition} was compacted after the switch, so keys that it lacks do not count"
                )
            }));
        } else if !common.is_empty() {
            found = self.compare_batches(partition, common.clone())?;
        }
        let first = source.start.min(mirror.start);
        let last = common.start.min(end).0 - 1;
        if first.0 <= last {
            let side = if first == source.start {
                "source"
            } else {
                "mirror"
            };
            self.notes.push(format!(
                "only the {side} still has offsets {first} to {last} of {partition}"
            ));
        }
        Ok(found)
    }

    fn compare_batches(
        &mut self,
        partition: &TopicPartition,
        range: Range<Offset>,
    ) -> Result<Option<String>> {
        let mut source = BatchReader::new(self.source, partition, range.clone());
        let mut mirror = BatchReader::new(self.local, partition, range);
        loop {
            check_wanted(self.is_wanted)?;
            let pair = [source.next_batch()?, mirror.next_batch()?];
            let Some(offset) = pair.iter().flatten().map(BatchView::base_offset).min() else {
                return Ok(None);
            };
            let [theirs, ours] = pair.map(|batch| batch.map_or_default(|batch| batch.as_bytes()));
            self.digests.source.write(theirs);
            self.digests.mirror.write(ours);
            self.digests.count += 1;
            if theirs != ours {
                return Ok(Some(format!("the batches at offset {offset} differ")));
            }
        }
    }

    /// Each side is read to its end, because a record there may have replaced one in `common`.
    fn compare_keys(
        &mut self,
        partition: &TopicPartition,
        common: &Range<Offset>,
        may_lack_keys: bool,
    ) -> Result<Option<String>> {
        // A part of the keys that does not fit into memory is split in two.
        let mut parts = vec![(1_u64, 0_u64)];
        let mut first = None;
        while let Some(part @ (modulus, rest)) = parts.pop() {
            let end = log_range(self.local, partition, true)?.end;
            let ours = newest_by_key(
                self.local,
                (partition, common.start..end),
                part,
                self.is_wanted,
            )?;
            // Compaction goes on during the comparison, and needs the records up to its own time.
            let end = log_range(self.source, partition, true)?.end;
            let theirs = newest_by_key(
                self.source,
                (partition, common.start..end),
                part,
                self.is_wanted,
            )?;
            let (Some(mut ours), Some(mut theirs)) = (ours, theirs) else {
                parts.extend([(2 * modulus, rest), (2 * modulus, rest + modulus)]);
                continue;
            };
            let replaced: BTreeSet<u64> = ours
                .iter()
                .chain(&theirs)
                .filter(|(_, (at, _))| *at >= common.end)
                .map(|(key, _)| *key)
                .inserted();
            theirs.retain(|key, _| !may_lack_keys || ours.contains_key(key));
            for side in [&mut ours, &mut theirs] {
                side.retain(|key, (_, value)| value.is_some() && !replaced.contains(key));
            }
            theirs.hash(&mut self.digests.source);
            ours.hash(&mut self.digests.mirror);
            self.digests.count += theirs.len() as u64;
            let first_mismatch = |one: &NewestByKey, other: &NewestByKey| {
                one.iter()
                    .filter(|(key, it)| other.get(key) != Some(it))
                    .map(|(_, (at, _))| *at)
                    .min()
            };
            first = [
                first,
                first_mismatch(&ours, &theirs),
                first_mismatch(&theirs, &ours),
            ]
            .into_iter()
            .flatten()
            .min();
        }
        Ok(first.map(|at| {
            format!("the key of the record at offset {at} has another newest value on each side")
        }))
    }
}

/// The newest records of the keys whose hashes leave this rest. `None` if they are too many.
fn newest_by_key(
    client: &mut Client,
    range: (&TopicPartition, Range<Offset>),
    (modulus, rest): (u64, u64),
    is_wanted: &dyn Fn() -> bool,
) -> Result<Option<NewestByKey>> {
    let mut newest = NewestByKey::new();
    for_each_committed_record(client, range, |_, record| {
        let key = hash(record.key);
        if record.key.is_some() && key % modulus == rest && newest.len() <= KEYS_MAX {
            let headers: Vec<_> = record.headers.iter().map(|it| (it.key, it.value)).collect();
            let value = record
                .value
                .map(|value| hash((record.timestamp, value, headers)));
            newest.insert(key, (record.offset, value));
        }
        check_wanted(is_wanted)
    })?;
    Ok((newest.len() <= KEYS_MAX).then_some(newest))
}
