//! The APIs of our own for the newest committed records of keys: `FetchLatest` for many keys and
//! the offsets to go on from, and `LookupKey` for one key.
//!
//! Each handler also returns the bytes that its client pays for.

use std::collections::BTreeSet;
use std::sync::Arc;

use streambus_metadata::Refusal;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::fetch_latest_response::{
    LatestHeader, LatestOfKey, LatestOfPartition,
};
use streambus_proto::messages::lookup_key_response::FoundHeader;
use streambus_proto::messages::{
    FetchLatestRequest, FetchLatestResponse, LookupKeyRequest, LookupKeyResponse, Message,
};
use streambus_proto::wire::Array;
use streambus_settings::key_index::{self, KEY_INDEX};
use streambus_storage::{KeyHit, SearchLimits};

use streambus_broker_kafka::access::Operation;
use streambus_broker_kafka::call::views::Resolved;
use streambus_broker_kafka::call::{Call, topics};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_shard::asks::{FindKeys, FoundKeys, RecordKeys, SearchFailure};

/// The most keys of a request. A search sorts their hashes in one step.
const KEYS_MAX: usize = 20_000;
/// The longest key. It is copied and hashed in one step.
const KEY_BYTES_MAX: usize = 64 << 10;
/// What the search of one partition may scan: a few seconds of work.
const SCANNED_BYTES_MAX: usize = 2 << 30;
/// `FetchLatest` begins no further partition after it has scanned or found this much. The client
/// asks again for the others, once it has paid.
const ENOUGH_SCANNED_BYTES: usize = 64 << 20;
const ENOUGH_FOUND_BYTES: usize = 256 << 10;
/// The same for the number of partitions. They are encoded in one step.
const ENOUGH_PARTITIONS: usize = 256;
/// A search that finds more begins again, in its core's turn for large responses. So small calls
/// never wait for a large one, and many large ones need the memory of one.
const SMALL_FOUND_BYTES_MAX: usize = 1 << 20;
/// The partitions that `LookupKey` searches at a time. Each may hold a record until all have
/// answered.
const PARTITIONS_AT_ONCE: usize = 16;
/// The headers that `LookupKey` returns. A compressed record may have millions.
const HEADERS_MAX: usize = 1_000;

/// `FetchLatest`. Without keys, it returns all. Tombstones are returned too, because they outweigh
/// an older record in another partition. The response has at least the first partition.
pub(crate) async fn fetch_latest(
    call: &Call,
    request: &FetchLatestRequest<'_>,
) -> Result<(FetchLatestResponse<'static>, usize), CloseReason> {
    let mut response = FetchLatestResponse::default();
    let search = match search_of(call, request).await {
        Ok(search) => search,
        Err(refusal) => {
            response.error_code = refusal.code.into();
            response.error_message = message(refusal);
            return Ok((response, 0));
        }
    };
    let mut partitions = Vec::new();
    let mut scanned_bytes = 0;
    let mut found_bytes = 0;
    let mut steps = Steps::default();
    let mut turn = None;
    for index in request.partitions.iter().take(ENOUGH_PARTITIONS) {
        if scanned_bytes >= ENOUGH_SCANNED_BYTES || found_bytes >= ENOUGH_FOUND_BYTES {
            break;
        }
        steps.next().await;
        call.response_room().await;
        let mut found = search
            .in_partition(call, index, SMALL_FOUND_BYTES_MAX)
            .await;
        if let Ok(small) = &found
            && matches!(small.hits, Err(SearchFailure::FoundLimit))
        {
            scanned_bytes += small.scanned_bytes;
            if turn.is_none() {
                turn = Some(call.large_response_turn().await);
            }
            found = search.in_partition(call, index, usize::MAX).await;
        }
        if let Ok(found) = &found {
            scanned_bytes += found.scanned_bytes;
            found_bytes += found.found_bytes;
        }
        partitions.push(described(call, index, found, search.limits).await?);
    }
    response.topic_id = search.topic.id();
    response.partitions = partitions.into();
    Ok((response, scanned_bytes))
}

async fn search_of(call: &Call, request: &FetchLatestRequest<'_>) -> Result<TopicSearch, Refusal> {
    let mut search = TopicSearch::new(call, &request.topic)?;
    match &request.keys {
        Some(keys) => {
            let keys = keys.iter().map(|one| one.key);
            search.restrict_to(keys).await?;
        }
        None => search.restrict_to_view().await?,
    }
    Ok(search)
}

async fn described(
    call: &Call,
    partition_index: i32,
    found: Result<FoundKeys, ErrorCode>,
    limits: SearchLimits,
) -> Result<LatestOfPartition<'static>, CloseReason> {
    let refusal = match found {
        Ok(FoundKeys {
            hits: Ok(hits),
            end,
            leader_epoch,
            ..
        }) => {
            let encoding = (call.version, FetchLatestResponse::FLEXIBLE_FROM);
            let records = hits.into_iter().map(record);
            return Ok(LatestOfPartition {
                partition_index,
                next_offset: end.0,
                leader_epoch: leader_epoch.map_or(-1, |epoch| epoch.0),
                records: Steps::default().array(encoding, records).await?,
                ..LatestOfPartition::default()
            });
        }
        Ok(FoundKeys {
            hits: Err(failure), ..
        }) => refusal_of(failure, partition_index, limits),
        Err(code) => plain(code),
    };
    Ok(LatestOfPartition {
        partition_index,
        error_code: refusal.code.into(),
        error_message: message(refusal),
        ..LatestOfPartition::default()
    })
}

fn record(hit: KeyHit) -> LatestOfKey<'static> {
    let headers = hit.headers.into_iter().map(|(key, value)| LatestHeader {
        key: key.into(),
        value: value.map(Into::into),
    });
    LatestOfKey {
        offset: hit.offset.0,
        timestamp: hit.timestamp,
        key: hit.key.into(),
        value: hit.value.map(Into::into),
        headers: headers.collect(),
    }
}

/// `LookupKey`. If several of the partitions have the key, the latest timestamp wins. The offset is
/// -1 if none has it, and the value is null for a tombstone.
pub(crate) async fn lookup_key(
    call: &Call,
    request: &LookupKeyRequest<'_>,
) -> Result<(LookupKeyResponse<'static>, usize), CloseReason> {
    let mut paid_bytes = 0;
    let response = match newest(call, request, &mut paid_bytes).await {
        Ok(None) => LookupKeyResponse::default(),
        Ok(Some((partition, hit))) => {
            paid_bytes = paid_bytes.max(record_bytes(&hit));
            let headers = hit.headers.into_iter().map(|(key, value)| FoundHeader {
                key: key.into(),
                value: value.map(Into::into),
            });
            LookupKeyResponse {
                partition,
                offset: hit.offset.0,
                timestamp: hit.timestamp,
                value: hit.value.map(Into::into),
                headers: headers.collect(),
                ..LookupKeyResponse::default()
            }
        }
        Err(refusal) => LookupKeyResponse {
            error_code: refusal.code.into(),
            error_message: message(refusal),
            ..LookupKeyResponse::default()
        },
    };
    Ok((response, paid_bytes))
}

fn record_bytes(hit: &KeyHit) -> usize {
    let length = |value: &Option<Vec<u8>>| value.as_ref().map_or(0, Vec::len);
    let headers = hit.headers.iter();
    let headers = headers.map(|(key, value)| key.len() + length(value));
    headers.sum::<usize>() + length(&hit.value)
}

/// Adds the scanned bytes to `paid_bytes`, unless the topic is compacted. Such a topic is about as
/// large as its keys, so one key costs only its record there, and its scan has no limit.
async fn newest(
    call: &Call,
    request: &LookupKeyRequest<'_>,
    paid_bytes: &mut usize,
) -> Result<Option<(i32, KeyHit)>, Refusal> {
    let mut search = TopicSearch::new(call, &request.topic)?;
    search.restrict_to([&*request.key].into_iter()).await?;
    let is_table = search.topic.view().is_none() && call.is_compacted(search.topic.base());
    search.limits.found_bytes_max = usize::MAX;
    search.limits.headers_max = HEADERS_MAX;
    if is_table {
        search.limits.scanned_bytes_max = usize::MAX;
    }
    let questions = questions(&search, &request.partitions).await?;
    let mut newest: Option<(i32, KeyHit)> = None;
    let mut steps = Steps::default();
    for some in questions.chunks(PARTITIONS_AT_ONCE) {
        steps.take(some.len()).await;
        let answers = call.ask_each(some.to_vec()).await;
        if !is_table {
            let scanned = answers.iter().flatten().map(|found| found.scanned_bytes);
            *paid_bytes += scanned.sum::<usize>();
        }
        for (question, found) in some.iter().zip(answers) {
            let hits = found.map_err(plain)?.hits;
            let index = question.partition.index;
            let mut hits = hits.map_err(|failure| refusal_of(failure, index, search.limits))?;
            let is_newer = |hit: &KeyHit| {
                let earlier = newest.as_ref();
                earlier.is_none_or(|(_, earlier)| hit.timestamp > earlier.timestamp)
            };
            if let Some(hit) = hits.pop().filter(is_newer) {
                newest = Some((index, hit));
            }
        }
    }
    Ok(newest)
}

/// One question for each of these partitions.
async fn questions(
    search: &TopicSearch,
    partitions: &Array<'_, i32>,
) -> Result<Vec<FindKeys>, Refusal> {
    let mut seen = BTreeSet::new();
    let mut questions = Vec::new();
    let mut steps = Steps::default();
    for index in partitions {
        steps.next().await;
        if seen.insert(index) {
            questions.push(search.question(index).map_err(plain)?);
        }
    }
    Ok(questions)
}

/// What a request seeks in each partition of a topic or a view.
struct TopicSearch {
    topic: Resolved,
    /// `None` for all.
    keys: Option<RecordKeys>,
    limits: SearchLimits,
}

impl TopicSearch {
    /// A search for all keys.
    fn new(call: &Call, name: &str) -> Result<TopicSearch, Refusal> {
        let topic = call.resolve_with_views(Operation::Read, name);
        let topic = topic.map_err(plain)?;
        // Without filters, a search would work until the log has outgrown the limit of a scan.
        if !call.is_compacted(topic.base()) && !key_index::is_on(&topic.base().configs) {
            let place = topic.view().map_or("the topic", |_| "the view's base");
            let message = format!(
                "only a topic with cleanup.policy=compact or {KEY_INDEX}=true has an index of \
                 keys; set one of them on {place}"
            );
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        Ok(TopicSearch {
            topic,
            keys: None,
            limits: SearchLimits {
                scanned_bytes_max: SCANNED_BYTES_MAX,
                found_bytes_max: call.memory.answer_bytes_max(),
                headers_max: usize::MAX,
            },
        })
    }

    /// Seeks only these keys. Those that a view hides are absent without a search.
    async fn restrict_to(
        &mut self,
        keys: impl ExactSizeIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Refusal> {
        let invalid = |message: String| Refusal::new(ErrorCode::InvalidRequest, message);
        if keys.len() > KEYS_MAX {
            let count = keys.len();
            return Err(invalid(format!(
                "a call takes {KEYS_MAX} keys at most, not {count}; split it, or ask for all keys"
            )));
        }
        let filter = self.topic.filter();
        let mut visible: Vec<Box<[u8]>> = Vec::new();
        let mut steps = Steps::default();
        for key in keys {
            let key = key.as_ref();
            if key.len() > KEY_BYTES_MAX {
                return Err(invalid("a key may have 64 KiB at most".to_owned()));
            }
            steps.take(1 + key.len() / 1_024).await;
            if filter.is_none_or(|filter| filter.matches_key(Some(key))) {
                visible.push(key.into());
            }
        }
        self.keys = Some(visible.into());
        Ok(())
    }

    /// Seeks only the keys that a view lists, if it has no others. The index can find those, while
    /// all keys need a scan of the whole log.
    async fn restrict_to_view(&mut self) -> Result<(), Refusal> {
        let listing = self.topic.filter().filter(|it| it.has_only_keys());
        let Some(filter) = listing.map(Arc::clone) else {
            return Ok(());
        };
        let keys: Vec<&[u8]> = filter.keys().collect();
        self.restrict_to(keys.into_iter()).await
    }

    fn question(&self, index: i32) -> Result<FindKeys, ErrorCode> {
        Ok(FindKeys {
            partition: topics::partition(self.topic.base(), index)?,
            keys: self.keys.clone(),
            filter: self.topic.filter().cloned(),
            limits: self.limits,
        })
    }

    /// Searches one partition. `found_bytes_max` may lower the limit.
    async fn in_partition(
        &self,
        call: &Call,
        index: i32,
        found_bytes_max: usize,
    ) -> Result<FoundKeys, ErrorCode> {
        let mut question = self.question(index)?;
        question.limits.found_bytes_max = found_bytes_max.min(self.limits.found_bytes_max);
        let mut answers = call.ask_each(vec![question]).await;
        answers.pop().expect("each question has an answer")
    }
}

const _: () = assert!(streambus_rules::views::ENTRIES_MAX <= KEYS_MAX);

/// A refusal whose code says it all.
fn plain(code: ErrorCode) -> Refusal {
    Refusal::new(code, "")
}

fn message<T: From<String>>(refusal: Refusal) -> Option<T> {
    (!refusal.message.is_empty()).then(|| refusal.message.into())
}

fn refusal_of(failure: SearchFailure, index: i32, limits: SearchLimits) -> Refusal {
    let (code, message) = match failure {
        SearchFailure::Code(code) => return plain(code),
        SearchFailure::Undecodable(offset) => (
            ErrorCode::InvalidRecord,
            format!(
                "the batch at offset {offset} can't be decoded, and may have a key; write the \
                 keys again, or delete the records up to that batch"
            ),
        ),
        SearchFailure::ScanLimit => (
            ErrorCode::PolicyViolation,
            format!(
                "a search reads {} MiB at most, and older records may have a \
                 key; name only keys and partitions with recent records, or read the topic",
                limits.scanned_bytes_max >> 20
            ),
        ),
        SearchFailure::FoundLimit => (
            ErrorCode::RecordListTooLarge,
            format!(
                "the latest records may take {} bytes at most; ask for fewer \
                 keys, or raise limits.request_memory_bytes_max",
                limits.found_bytes_max
            ),
        ),
    };
    Refusal::new(code, format!("in partition {index}, {message}"))
}
