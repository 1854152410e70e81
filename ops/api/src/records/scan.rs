//! Reads a topic through a filter, for pages and for the live tail.
//!
//! A cursor has the next offset of each partition. It moves only past records that were returned or
//! that the filter refused, so pages never skip or repeat a record.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use streambus_client::blocking::{Client, FetchBounds, Offsets};
use streambus_client::consumer::{ConsumerConfig, Isolation, Reset, Start};
use streambus_client::driver::{AsyncClient, AsyncConsumer};
use streambus_client::gathered::Gap;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_operations::position::Position;
use streambus_operations::range::{Deletion, TimeFilter};
use streambus_operations::results::Missing;
use streambus_operations::seek::SeekPlan;
use streambus_operations::{partitions, tiers, topics};
use streambus_proto::acl::AclOperation;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::records::{BatchView, Record};
use utoipa::IntoParams;

use super::codec::SchemaCodec;
use super::filter::{Filter, Needle};
use super::{Encoding, RecordView, position, transfer};
use crate::ApiError;
use crate::page::wrong_cursor;
use crate::rights::Right;
use crate::session::Session;

/// The most partitions of one scan, so that its cursor fits a URL.
const PARTITIONS_MAX: usize = 1_000;
/// The most bytes of records that a round holds. The first record may be larger.
pub(super) const HELD_BYTES_MAX: usize = 4 << 20;
/// What a record or a header costs beside its bytes.
const OVERHEAD_BYTES: usize = 64;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ScanQuery {
    /// Indexes with commas. The default is all partitions, if there are 1,000 at most.
    #[param(pattern = "^[0-9]+(,[0-9]+)*$")]
    partition: Option<String>,
    /// Where to begin in each partition: `start`, `end`, an offset, `-5` (before the end),
    /// `-1h30m` (before now), a date and time, or `timestamp:MILLISECONDS`. A time also leaves out
    /// older records that follow. A cursor wins, and remembers that time.
    #[param(example = "start")]
    from: Option<String>,
    /// Whether to read the rest if records at `from` or the cursor are deleted. Else that is 409.
    allow_deleted: Option<bool>,
    /// Only records with exactly this key. With `decode`, it may be the JSON of the key.
    key: Option<String>,
    key_contains: Option<String>,
    /// Text is also found if the record spells it with JSON's escapes.
    value_contains: Option<String>,
    /// Whether `key_contains`, `value_contains` and the value in `header` match in any case.
    ignore_case: Option<bool>,
    /// Only records with this header: `NAME`, or `NAME=VALUE`.
    header: Option<String>,
    /// Only records with an earlier timestamp.
    before_ms: Option<i64>,
    /// How `key`, `key_contains` and `value_contains` spell their bytes.
    #[param(inline)]
    filter_encoding: Option<Encoding>,
    /// With `base64`, the answer has no text.
    #[param(inline)]
    encoding: Option<Encoding>,
    /// Whether to show records of aborted and open transactions too.
    uncommitted: Option<bool>,
    /// Whether to turn keys and values that name a schema into JSON. `key_contains` and
    /// `value_contains` then search that too.
    decode: Option<bool>,
    /// Whether `decode` gives Avro's dates and times as ISO 8601, and not as numbers.
    iso_times: Option<bool>,
    /// Shorten keys, values, their JSON and the values of headers to about this many bytes.
    cut_bytes: Option<usize>,
}

impl ScanQuery {
    fn filter(&self, from_ms: Option<i64>) -> Result<Filter, ApiError> {
        let encoding = self.filter_encoding.unwrap_or_default();
        let decode = |field, text: &Option<String>| {
            text.as_ref()
                .map(|it| encoding.decode(field, it))
                .transpose()
        };
        let needle = |bytes| Needle::new(bytes, self.ignore_case == Some(true));
        Ok(Filter {
            key: decode("key", &self.key)?,
            key_part: decode("key_contains", &self.key_contains)?.map(needle),
            value_part: decode("value_contains", &self.value_contains)?.map(needle),
            header: self.header.clone(),
            ignores_case: self.ignore_case == Some(true),
            times: TimeFilter {
                from_ms,
                until_ms: self.before_ms,
            },
        })
    }

    fn isolation(&self) -> Isolation {
        if self.uncommitted == Some(true) {
            Isolation::ReadUncommitted
        } else {
            Isolation::ReadCommitted
        }
    }
}

/// The partitions that the parameter `partition` names, or all.
pub(super) fn named_partitions(
    topic: &Topic,
    list: Option<&str>,
) -> Result<Vec<TopicPartition>, ApiError> {
    let named = |text: &str| {
        let wrong = |_| {
            ApiError::bad_request(format!(
                "partition={text:?} is refused: use numbers with commas"
            ))
        };
        Ok::<_, ApiError>(partitions::find(topic, text.parse().map_err(wrong)?)?)
    };
    let partitions = match list {
        Some(list) => list.split(',').map(named).collect::<Result<_, _>>()?,
        None => partitions::all(topic),
    };
    if partitions.len() > PARTITIONS_MAX {
        return Err(ApiError::bad_request(format!(
            "one call reads {PARTITIONS_MAX} partitions at most; choose some with `partition`"
        )));
    }
    Ok(partitions)
}

/// The next offset of each partition. As text, `TAG_PARTITION-OFFSET.PARTITION-OFFSET`, and
/// `_TIME` if it has one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    /// A part of the topic's id. It tells a topic from an earlier one of the same name.
    tag: u32,
    offsets: BTreeMap<i32, i64>,
    /// The time at which the first page began. `-1h` would be a later one on each page.
    from_ms: Option<i64>,
}

fn tag_of(topic: TopicId) -> u32 {
    let [.., a, b, c, d] = topic.0;
    u32::from_be_bytes([a, b, c, d])
}

impl Cursor {
    /// A cursor at these offsets of a topic.
    pub(super) fn at(topic: TopicId, offsets: BTreeMap<i32, i64>) -> Cursor {
        Cursor {
            tag: tag_of(topic),
            offsets,
            from_ms: None,
        }
    }

    fn parse(text: &str) -> Option<Cursor> {
        let pair = |pair: &str| {
            let (index, offset) = pair.split_once('-')?;
            Some((
                index.parse().ok()?,
                offset.parse().ok().filter(|it| *it >= 0)?,
            ))
        };
        let mut parts = text.splitn(3, '_');
        let tag = parts.next()?;
        let pairs = parts.next()?;
        Some(Cursor {
            from_ms: parts.next().map(str::parse).transpose().ok()?,
            tag: u32::from_str_radix(tag, 16).ok()?,
            offsets: pairs.split('.').map(pair).collect::<Option<_>>()?,
        })
    }

    pub(super) fn text(&self) -> String {
        let pairs = self
            .offsets
            .iter()
            .map(|(index, offset)| format!("{index}-{offset}"));
        let pairs = pairs.collect::<Vec<_>>().join(".");
        let time = self.from_ms.map(|ms| format!("_{ms}"));
        format!("{:08x}_{pairs}{}", self.tag, time.unwrap_or_default())
    }

    /// Fails if its offsets are those of another topic.
    pub(super) fn check(&self, topic: &Topic) -> Result<(), ApiError> {
        (self.tag == tag_of(topic.id)).then_some(()).ok_or_else(|| {
            ApiError::conflict("the cursor is of another topic, or the topic was deleted and created again; begin without a cursor")
        })
    }

    /// Its offsets for these partitions, and what is deleted there. A partition that was added
    /// since is read from its start.
    fn resumed(
        &self,
        client: &mut Client,
        partitions: &[TopicPartition],
    ) -> Result<(BTreeMap<i32, i64>, Vec<Deletion>), ApiError> {
        let next = |one: &TopicPartition| self.offsets.get(&one.index).copied().unwrap_or(0);
        let (logs, _) = client
            .impatiently(|client| partitions::ranges(client, partitions))
            .partial();
        if let Some((one, log)) = logs.iter().find(|(one, log)| next(one) > log.end.0) {
            return Err(ApiError::conflict(format!(
                "the cursor is beyond {one}, which ends at {}; begin without a cursor",
                log.end
            )));
        }
        let overtaken = logs.iter().filter(|(one, log)| next(one) < log.start.0);
        let deletions = overtaken.map(|(one, log)| Deletion {
            partition: one.clone(),
            first: Some(Offset(next(one))),
            log_start: log.start,
        });
        let offsets = partitions.iter().map(|one| (one.index, next(one)));
        Ok((offsets.collect(), deletions.collect()))
    }
}

/// What to read, and how far that has come.
pub(super) struct Scan {
    topic: Arc<str>,
    filter: Filter,
    encoding: Encoding,
    codec: Option<SchemaCodec>,
    cut_bytes: Option<usize>,
    isolation: Isolation,
    /// What a fetch does if its records are deleted meanwhile.
    pub(super) reset: Reset,
    /// Whether the caller has asked for all partitions.
    has_all: bool,
    /// The partitions that it does not read, and why. They keep their places in the cursor.
    skipped: BTreeSet<i32>,
    pub(super) missing: Vec<Missing>,
    pub(super) cursor: Cursor,
    pub(super) scanned_records: u64,
    pub(super) scanned_bytes: usize,
}

/// The outcome of one poll.
pub(super) struct Round {
    pub(super) records: Vec<RecordView>,
    pub(super) bytes: usize,
    /// Whether matching records were left for later.
    pub(super) is_full: bool,
}

impl Scan {
    /// Checks the query, and finds the first offsets. With `is_partial`, it skips the partitions
    /// whose leaders do not answer.
    pub(super) fn new(
        client: &mut Client,
        session: &Session,
        name: &str,
        query: &ScanQuery,
        cursor: Option<&str>,
        by_default: Position,
        is_partial: bool,
    ) -> Result<Scan, ApiError> {
        let topic = topics::find_readable(client, name)?;
        Right::on_topic(AclOperation::Read, name).require(client)?;
        let cursor = cursor.filter(|text| !text.is_empty());
        let cursor = cursor.map(|text| Cursor::parse(text).ok_or_else(wrong_cursor));
        let cursor = cursor.transpose()?;
        let from = query.from.as_deref().map_or(Ok(by_default), start)?;
        let from_ms = cursor.as_ref().map_or(from.time_ms(), |it| it.from_ms);
        let filter = query.filter(from_ms)?;
        let from = from_ms.map_or(from, Position::Time);
        let mut partitions = named_partitions(&topic, query.partition.as_deref())?;
        let (skipped, mut missing) = if is_partial {
            unavailable(client, &partitions)?
        } else {
            Default::default()
        };
        let mut offsets = BTreeMap::new();
        let mut deletions = Vec::new();
        if let Some(cursor) = &cursor {
            cursor.check(&topic)?;
            // A partition that the pages before have skipped begins at `from`.
            let begun = partitions.extract_if(.., |one| {
                !is_partial || cursor.offsets.contains_key(&one.index)
            });
            (offsets, deletions) = cursor.resumed(client, &begun.collect::<Vec<_>>())?;
        }
        partitions.retain(|one| !skipped.contains(&one.index));
        let allows_deleted = query.allow_deleted == Some(true);
        if !partitions.is_empty() {
            let plan = first_offsets(client, &partitions, &from, allows_deleted)?;
            deletions.extend(plan.deletions);
            let found = plan.changes;
            offsets.extend(found.iter().map(|one| (one.partition.index, one.after.0)));
            if cursor.is_some() && matches!(from, Position::Latest | Position::BeforeEnd(_)) {
                let late = found.iter().filter(|one| one.after > Offset(0));
                missing.extend(late.map(|one| Missing::begun_late(&one.partition, one.after)));
            }
        }
        let reset = match (allows_deleted, is_partial) {
            (true, _) => Reset::Earliest,
            (false, true) => {
                missing.extend(deletions.iter().map(Missing::deleted));
                Reset::Earliest
            }
            (false, false) => Deletion::refuse(&deletions).map(|()| Reset::Fail)?,
        };
        Ok(Scan {
            reset,
            topic: topic.name.clone(),
            filter,
            encoding: query.encoding.unwrap_or_default(),
            codec: (query.decode == Some(true))
                .then(|| SchemaCodec::new(session, name))
                .transpose()?
                .map(|codec| codec.with_iso_times(query.iso_times == Some(true))),
            cut_bytes: query.cut_bytes,
            isolation: query.isolation(),
            has_all: query.partition.is_none(),
            skipped,
            missing,
            cursor: Cursor {
                tag: tag_of(topic.id),
                offsets,
                from_ms,
            },
            scanned_records: 0,
            scanned_bytes: 0,
        })
    }

    /// The partitions that it reads, with their next offsets.
    pub(super) fn places(&self) -> impl Iterator<Item = (TopicPartition, Offset)> {
        let read = self
            .cursor
            .offsets
            .iter()
            .filter(|(index, _)| !self.skipped.contains(index));
        read.map(|(index, offset)| (self.partition(*index), Offset(*offset)))
    }

    /// The partitions that cannot go on because their store fails. To a fetch, they look idle.
    pub(super) fn blocked<'s>(
        &self,
        session: &'s Session,
    ) -> impl Future<Output = Vec<Gap>> + use<'s> {
        let places = self.places().map(|(one, at)| (one, Start::Offset(at)));
        let places: Vec<_> = places.collect();
        let asking = session.work(move |client, _| {
            Ok(client.with_patience(Duration::ZERO, |it| tiers::blocked_by_store(it, &places)))
        });
        // A busy node must not end a read that would have gone on. The next round asks again.
        async { asking.await.unwrap_or_default() }
    }

    /// Where its partitions end now, and how many offsets open transactions hold back behind that.
    /// `None` if a leader does not answer.
    pub(super) fn ends(&self, client: &mut Client) -> Option<(Offsets, i64)> {
        let partitions: Vec<_> = self.places().map(|(one, _)| one).collect();
        let mut ask = |isolation| {
            client
                .impatiently(|client| client.end_offsets(&partitions, isolation))
                .whole()
                .ok()
        };
        let written = ask(Isolation::ReadUncommitted)?;
        if self.isolation == Isolation::ReadUncommitted {
            return Some((written, 0));
        }
        let stable = ask(self.isolation)?;
        let held = held_back(&written, &stable);
        Some((stable, held))
    }

    /// The offsets between the cursor and these ends.
    pub(super) fn offsets_before(&self, ends: &Offsets) -> i64 {
        let next = |index| self.cursor.offsets.get(&index).copied().unwrap_or(0);
        ends.iter()
            .map(|(one, end)| (end.0 - next(one.index)).max(0))
            .sum()
    }

    /// Adds the partitions that the topic has got since the scan began.
    pub(super) fn widen(&mut self, topic: &Topic) {
        for index in topic
            .partitions
            .keys()
            .take(PARTITIONS_MAX)
            .filter(|_| self.has_all)
        {
            self.cursor.offsets.entry(*index).or_insert(0);
        }
    }

    /// A consumer at the cursor, whose fetches wait this long for records.
    pub(super) async fn consumer<'c>(
        &self,
        client: &'c mut AsyncClient,
        wait_ms_max: i32,
    ) -> Result<AsyncConsumer<'c>, ApiError> {
        self.cursor
            .check(&transfer::topic(client, &self.topic).await?)?;
        let config = ConsumerConfig {
            isolation: self.isolation,
            reset: self.reset,
            ..ConsumerConfig::default()
        };
        // A round holds the answers of all leaders.
        let share = HELD_BYTES_MAX / self.cursor.offsets.len().max(1);
        let bounds = FetchBounds {
            wait_ms_max,
            partition_bytes_max: share
                .clamp(16 << 10, 512 << 10)
                .try_into()
                .unwrap_or(i32::MAX),
            ..FetchBounds::default()
        };
        let mut consumer = client.consumer(config).with_bounds(bounds);
        for (partition, offset) in self.places() {
            consumer.assign(partition, Start::Offset(offset));
        }
        Ok(consumer)
    }

    fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), index)
    }

    /// Fetches once, and returns up to `limit` matching records.
    pub(super) async fn round(
        &mut self,
        consumer: &mut AsyncConsumer<'_>,
        limit: usize,
    ) -> Result<Round, ApiError> {
        // By partition: the matches, and the offset of the first one that found no room.
        let mut held: BTreeMap<i32, VecDeque<RecordView>> = BTreeMap::new();
        let mut cuts = BTreeMap::new();
        let mut bytes = 0;
        let mut collect = |partition: &TopicPartition, _: &BatchView<'_>, record: &Record<'_>| {
            let index = partition.index;
            let size = size(record);
            if cuts.contains_key(&index) {
                return;
            }
            self.scanned_records += 1;
            self.scanned_bytes += size;
            let codec = self.codec.as_mut();
            let decoded = codec.map_or([None, None], |codec| codec.decode(record));
            if !self.filter.takes(record, &decoded, self.codec.as_mut()) {
                return;
            }
            let own = held.entry(index).or_default();
            if own.len() == limit || bytes >= HELD_BYTES_MAX {
                cuts.insert(index, record.offset.0);
                return;
            }
            let json = decoded.iter().flatten().flat_map(|part| &part.json);
            bytes += size + json.map(String::len).sum::<usize>();
            let place = (index, record.offset.0, record.timestamp);
            let parts = [record.key, record.value];
            let mut view = RecordView::new(place, parts, record.headers.iter(), self.encoding);
            [view.key_decoded, view.value_decoded] = decoded;
            if let Some(bytes_max) = self.cut_bytes {
                view.cut_to(bytes_max);
            }
            own.push_back(view);
        };
        consumer.poll(&mut collect).await?;
        let records = oldest_first(&mut held, limit);
        cuts.extend(
            held.iter()
                .filter_map(|(index, left)| Some((*index, left.front()?.offset.0))),
        );
        for (index, offset) in &mut self.cursor.offsets {
            let partition = TopicPartition::new(self.topic.clone(), *index);
            if let Some(cut) = cuts.get(index) {
                consumer.assign(partition.clone(), Start::Offset(Offset(*cut)));
            }
            *offset = consumer.position(&partition).map_or(*offset, |next| next.0);
        }
        Ok(Round {
            records,
            bytes,
            is_full: !cuts.is_empty(),
        })
    }
}

/// Where the partitions begin, and what is deleted there.
fn first_offsets(
    client: &mut Client,
    chosen: &[TopicPartition],
    from: &Position,
    allows_deleted: bool,
) -> Result<SeekPlan, ApiError> {
    let mut plan = SeekPlan::at(client, chosen.to_vec(), from, &Offsets::new())?;
    if from.time_ms().is_some() && !allows_deleted {
        let logs = partitions::ranges(client, chosen).whole()?;
        let hidden = Deletion::behind_strays(client, from, &logs, &plan.offsets())?;
        plan.deletions.extend(hidden);
    }
    Ok(plan)
}

/// The partitions whose leaders do not answer, and why. Fails if that leaves none.
fn unavailable(
    client: &mut Client,
    all: &[TopicPartition],
) -> Result<(BTreeSet<i32>, Vec<Missing>), ApiError> {
    let (ends, gaps) = client
        .impatiently(|client| partitions::ends(client, all))
        .partial();
    if let Some(gap) = gaps.first().filter(|_| ends.is_empty()) {
        return Err(ApiError::unavailable(gap.to_string()));
    }
    let skipped = all
        .iter()
        .filter(|one| !ends.contains_key(*one))
        .map(|one| one.index);
    Ok((skipped.collect(), gaps.iter().map(Missing::of).collect()))
}

/// A position that needs no group.
fn start(text: &str) -> Result<Position, ApiError> {
    match position(text)? {
        Position::Current | Position::ShiftBy(_) => Err(ApiError::bad_request(format!(
            "from={text} is only for the offsets of a group"
        ))),
        other => Ok(other),
    }
}

/// The offsets behind open transactions. Ask for `written` first, or new records count too.
pub(super) fn held_back(written: &Offsets, stable: &Offsets) -> i64 {
    let ends = written.values().zip(stable.values());
    ends.map(|(end, stable)| (end.0 - stable.0).max(0)).sum()
}

fn size(record: &Record<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record
        .headers
        .iter()
        .map(|one| OVERHEAD_BYTES + one.key.len() + length(one.value));
    OVERHEAD_BYTES + length(record.key) + length(record.value) + headers.sum::<usize>()
}

/// Takes records by their timestamps. Each partition keeps its order.
fn oldest_first(held: &mut BTreeMap<i32, VecDeque<RecordView>>, limit: usize) -> Vec<RecordView> {
    let first = |own: &VecDeque<RecordView>| {
        own.front()
            .map(|it| Reverse((it.timestamp_ms, it.partition)))
    };
    let (mut heads, mut taken): (BinaryHeap<_>, _) =
        (held.values().filter_map(first).collect(), Vec::new());
    while taken.len() < limit
        && let Some(Reverse((_, index))) = heads.pop()
    {
        let own = held.entry(index).or_default();
        taken.extend(own.pop_front());
        heads.extend(first(own));
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_returns_unchanged_and_damage_is_refused_or_harmless() {
        let cursor = Cursor {
            tag: 0xabc,
            offsets: [(0, 0), (7, i64::MAX), (999, 12)].into(),
            from_ms: Some(1_800),
        };
        let text = cursor.text();
        assert_eq!(Cursor::parse(&text), Some(cursor));
        for (at, letter) in (0..text.len()).flat_map(|at| "-.9x é".chars().map(move |it| (at, it)))
        {
            let damaged = format!("{}{letter}{}", &text[..at], &text[at + 1..]);
            let offsets = Cursor::parse(&damaged).unwrap_or_default().offsets;
            assert!(offsets.values().all(|offset| *offset >= 0), "{damaged}");
            assert!(offsets.is_empty() || "-.9".contains(letter), "{damaged}");
        }
    }
}
