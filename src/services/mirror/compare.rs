//! Compares a mirror with its source. A topic that has switched is compared up to its forks.
//!
//! Batches must be equal byte for byte. Each cluster compacts on its own schedule, so a compacted
//! topic is compared by the newest committed record of each key instead.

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

/// The most keys of a partition in memory, at about 50 bytes each. More keys take several passes.
const KEYS_MAX: usize = 2_000_000;
/// The comparison waits for a mirror that lags, until the mirror has not advanced for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How often retention may overtake the comparison of a partition.
const RESTARTS_MAX: usize = 100;

/// A hash of each side, and the number of batches or keys that were hashed.
#[derive(Default)]
struct Digests {
    source: DefaultHasher,
    mirror: DefaultHasher,
    count: u64,
}

/// The newest record of one key.
#[derive(PartialEq, Eq, Hash)]
struct NewestRecord {
    offset: Offset,
    /// The hash of the timestamp, the value and the headers. `None` for a tombstone.
    hash: Option<u64>,
}

/// By the hash of the key.
type NewestByKey = BTreeMap<u64, NewestRecord>;

/// The keys that one pass compares: those whose hash, divided by `modulus`, leaves `remainder`.
#[derive(Clone, Copy)]
struct KeyShare {
    modulus: u64,
    remainder: u64,
}

impl KeyShare {
    const ALL: KeyShare = KeyShare {
        modulus: 1,
        remainder: 0,
    };

    fn contains(self, key_hash: u64) -> bool {
        key_hash % self.modulus == self.remainder
    }

    fn halves(self) -> [KeyShare; 2] {
        [self.remainder, self.remainder + self.modulus].map(|remainder| KeyShare {
            modulus: 2 * self.modulus,
            remainder,
        })
    }
}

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
    /// Whether the source now mirrors this cluster, so that its later records came from here.
    is_reversed: bool,
    /// Whether the mirror may still get what it lacks.
    may_advance: bool,
    notes: Vec<String>,
}

fn check_wanted(is_wanted: &dyn Fn() -> bool) -> Result<()> {
    if is_wanted() {
        Ok(())
    } else {
        Err(MirrorError::Conflict("the job was cancelled".to_owned()))
    }
}

/// Compares one topic. Fails as soon as `is_wanted` returns `false`.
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

impl Comparison<'_> {
    /// Returns a description of the first difference, if there is one.
    fn compare_partition(
        &mut self,
        partition: &TopicPartition,
        is_compacted: bool,
    ) -> Result<Option<String>> {
        let source = self
            .source
            .log_range(partition, Isolation::ReadUncommitted)?;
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

    /// Waits until the mirror has reached the end of `source`, or has stalled. Returns the mirror's
    /// high watermark.
    fn await_end(&mut self, partition: &TopicPartition, source: &Range<Offset>) -> Result<Offset> {
        let mut end = Offset(0);
        let mut advanced = Instant::now();
        while partition.index < self.topic.partition_count {
            let before = end;
            end = self
                .local
                .log_range(partition, Isolation::ReadUncommitted)?
                .end;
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

    /// Compares the offsets that both sides have, and describes the first difference, if any.
    ///
    /// `fork` is the offset at which the mirror switched to a topic with writers of its own. Later
    /// records are not compared.
    fn compare_common_range(
        &mut self,
        partition: &TopicPartition,
        fork: Option<Offset>,
        is_compacted: bool,
    ) -> Result<Option<String>> {
        // A compacted topic is compared by the latest value of each key, which is known only below
        // the last stable offset.
        let isolation = if is_compacted {
            Isolation::ReadCommitted
        } else {
            Isolation::ReadUncommitted
        };
        // The mirror is asked first, so that it cannot seem ahead only because it was asked later.
        let mirror = self.local.log_range(partition, isolation)?;
        let end = fork.unwrap_or(mirror.end);
        let source = self
            .source
            .log_range(partition, Isolation::ReadUncommitted)?;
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
            let [source_bytes, mirror_bytes] =
                pair.map(|batch| batch.map_or_default(|batch| batch.as_bytes()));
            self.digests.source.write(source_bytes);
            self.digests.mirror.write(mirror_bytes);
            self.digests.count += 1;
            if source_bytes != mirror_bytes {
                return Ok(Some(format!("the batches at offset {offset} differ")));
            }
        }
    }

    /// Compares the newest record of each key in `common`. Each side is read to its end, and a key
    /// with a record beyond `common` is ignored, because compaction may have removed its older one.
    fn compare_keys(
        &mut self,
        partition: &TopicPartition,
        common: &Range<Offset>,
        may_lack_keys: bool,
    ) -> Result<Option<String>> {
        // A share of the keys that does not fit into memory is split in two.
        let mut shares = vec![KeyShare::ALL];
        let mut first = None;
        while let Some(share) = shares.pop() {
            let end = self
                .local
                .log_range(partition, Isolation::ReadCommitted)?
                .end;
            let mirror_keys = newest_by_key(
                self.local,
                partition,
                common.start..end,
                share,
                self.is_wanted,
            )?;
            // The source's end is read only now, because compaction goes on during the comparison,
            // and may have removed a record in favor of a very recent one.
            let end = self
                .source
                .log_range(partition, Isolation::ReadCommitted)?
                .end;
            let source_keys = newest_by_key(
                self.source,
                partition,
                common.start..end,
                share,
                self.is_wanted,
            )?;
            let (Some(mut mirror_keys), Some(mut source_keys)) = (mirror_keys, source_keys) else {
                shares.extend(share.halves());
                continue;
            };
            let replaced: BTreeSet<u64> = mirror_keys
                .iter()
                .chain(&source_keys)
                .filter(|(_, record)| record.offset >= common.end)
                .map(|(key, _)| *key)
                .inserted();
            source_keys.retain(|key, _| !may_lack_keys || mirror_keys.contains_key(key));
            for side in [&mut mirror_keys, &mut source_keys] {
                side.retain(|key, record| record.hash.is_some() && !replaced.contains(key));
            }
            source_keys.hash(&mut self.digests.source);
            mirror_keys.hash(&mut self.digests.mirror);
            self.digests.count += source_keys.len() as u64;
            let first_mismatch = |one: &NewestByKey, other: &NewestByKey| {
                one.iter()
                    .filter(|(key, it)| other.get(key) != Some(it))
                    .map(|(_, record)| record.offset)
                    .min()
            };
            first = [
                first,
                first_mismatch(&mirror_keys, &source_keys),
                first_mismatch(&source_keys, &mirror_keys),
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

/// The newest committed record of each key in `share`. `None` if there are more than [`KEYS_MAX`].
fn newest_by_key(
    client: &mut Client,
    partition: &TopicPartition,
    range: Range<Offset>,
    share: KeyShare,
    is_wanted: &dyn Fn() -> bool,
) -> Result<Option<NewestByKey>> {
    let mut newest = NewestByKey::new();
    for_each_committed_record(client, partition, range, |_, record| {
        let key = hash(record.key);
        if record.key.is_some() && share.contains(key) && newest.len() <= KEYS_MAX {
            let headers: Vec<_> = record.headers.iter().map(|it| (it.key, it.value)).collect();
            let value = record
                .value
                .map(|value| hash((record.timestamp, value, headers)));
            newest.insert(
                key,
                NewestRecord {
                    offset: record.offset,
                    hash: value,
                },
            );
        }
        check_wanted(is_wanted)
    })?;
    Ok((newest.len() <= KEYS_MAX).then_some(newest))
}
