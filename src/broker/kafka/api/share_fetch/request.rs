//! What `ShareFetch` and `ShareAcknowledge` ask for, apart from their frames.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_metadata::Refusal;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use streambus_proto::wire::Array;
use streambus_rules::shares::{AcknowledgeType, Acknowledgement};
use streambus_settings::limits::LimitsConfig;

use crate::call::Call;
use crate::conn::Conn;
use crate::request_memory::Steps;
use crate::routing::Routing;
use crate::share_sessions::{CLOSE, NamedPartition, OPEN};

/// The longest id of a group or a member.
const ID_BYTES_MAX: usize = 1 << 10;
/// `share.acquire.mode=record_limit` (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// The records that a request wants.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ShareDemand {
    pub(super) records_max: i64,
    pub(super) is_strict: bool,
    /// Whether the client asks one broker at a time.
    pub(super) takes_turns: bool,
    /// The number of brokers that the client sees.
    pub(super) brokers: i64,
    pub(super) bytes_min: usize,
    pub(super) bytes_max: usize,
    pub(super) max_wait: Duration,
}

impl ShareDemand {
    /// What `request` wants, with the broker's limits applied.
    fn new(
        request: &ShareFetchRequest<'_>,
        conn: &Conn,
        limits: &LimitsConfig,
        broker_count: usize,
    ) -> ShareDemand {
        let number = |value: i32| usize::try_from(value).unwrap_or(0);
        let is_strict = request.share_acquire_mode == RECORD_LIMIT;
        let max_wait_ms = (number(request.max_wait_ms) as u64).min(limits.fetch_wait_max_ms);
        ShareDemand {
            records_max: request.max_records.max(0).into(),
            is_strict,
            takes_turns: is_strict || conn.is_librdkafka(),
            brokers: broker_count.try_into().unwrap_or(i64::MAX),
            bytes_min: number(request.min_bytes.min(request.max_bytes)).max(1),
            bytes_max: number(request.max_bytes).min(limits.fetch_response_bytes_max),
            max_wait: Duration::from_millis(max_wait_ms),
        }
    }
}

/// A request of a share session.
#[derive(Debug, Default)]
pub struct ShareRequest {
    pub(super) is_fetch: bool,
    pub(super) group: String,
    pub(super) member: String,
    pub(super) epoch: i32,
    /// The partitions that it names, with their acknowledgements. `None` if those are malformed.
    pub(super) named: BTreeMap<NamedPartition, Option<Vec<Acknowledgement>>>,
    /// The offsets that it acknowledges, without renewals.
    pub(super) finished: i64,
    pub(super) forgotten: Vec<NamedPartition>,
    pub(super) demand: ShareDemand,
}

/// Reads the fields that both requests have.
macro_rules! common_fields {
    ($request:ident, $steps:ident) => {{
        let mut named = BTreeMap::new();
        for topic in &$request.topics {
            $steps.next().await;
            for one in &topic.partitions {
                $steps.next().await;
                let key = NamedPartition {
                    topic: topic.topic_id,
                    index: one.partition_index,
                };
                let all = named.entry(key).or_insert(Some(Vec::new()));
                for batch in &one.acknowledgement_batches {
                    $steps.next().await;
                    let first = batch.first_offset;
                    let last = batch.last_offset;
                    let types = &batch.acknowledge_types;
                    let may_renew = $request.is_renew_ack;
                    *all = all
                        .take()
                        .and_then(|all| add_batch(all, first, last, types, may_renew));
                }
            }
        }
        ShareRequest {
            group: $request.group_id.as_deref().unwrap_or_default().to_owned(),
            member: $request.member_id.as_deref().unwrap_or_default().to_owned(),
            epoch: $request.share_session_epoch,
            finished: finished(named.values().flatten().flatten()),
            named,
            ..ShareRequest::default()
        }
    }};
}

impl ShareRequest {
    pub(crate) async fn of_acknowledge(request: &ShareAcknowledgeRequest<'_>) -> ShareRequest {
        let mut steps = Steps::default();
        common_fields!(request, steps)
    }

    /// Applies the broker's limits.
    pub(crate) async fn of_fetch(call: &Call, request: &ShareFetchRequest<'_>) -> ShareRequest {
        let mut steps = Steps::default();
        let mut own = common_fields!(request, steps);
        own.is_fetch = true;
        for topic in &request.forgotten_topics_data {
            steps.take(1 + topic.partitions.len()).await;
            own.forgotten
                .extend(topic.partitions.iter().map(|index| NamedPartition {
                    topic: topic.topic_id,
                    index,
                }));
        }
        // As in Kafka, any limit of bytes but 0 lets the first batch pass.
        if !request.is_renew_ack && own.epoch != CLOSE && request.max_bytes > 0 {
            let broker_count = call.routing(|shown| shown.broker_count());
            own.demand = ShareDemand::new(request, &call.conn, &call.config().limits, broker_count);
        }
        own
    }

    /// Checks what needs no session.
    pub(super) fn check(&self) -> Result<(), Refusal> {
        let (code, message) = if [&self.group, &self.member]
            .iter()
            .any(|id| !(1..=ID_BYTES_MAX).contains(&id.len()))
        {
            (
                ErrorCode::InvalidRequest,
                "the ids of the group and of the member must have 1 to 1024 bytes",
            )
        } else if self.epoch == OPEN && !self.is_fetch {
            (
                ErrorCode::InvalidShareSessionEpoch,
                "only a fetch opens a share session",
            )
        } else if self.epoch == OPEN
            && self
                .named
                .values()
                .any(|all| all.as_ref().is_none_or(|all| !all.is_empty()))
        {
            (
                ErrorCode::InvalidRequest,
                "the fetch that opens a share session can't have acknowledgements",
            )
        } else {
            return Ok(());
        };
        Err(Refusal::new(code, message))
    }
}

fn finished<'a>(all: impl Iterator<Item = &'a Acknowledgement>) -> i64 {
    let finished = all.filter(|(_, kind)| *kind != AcknowledgeType::Renew);
    finished
        .map(|(offsets, _)| offsets.end - offsets.start)
        .fold(0, i64::saturating_add)
}

/// Adds the acknowledgements of the offsets `first..=last`, with one type for all or one for each
/// offset. `None` if the batch is malformed.
fn add_batch(
    mut all: Vec<Acknowledgement>,
    first: i64,
    last: i64,
    types: &Array<'_, i8>,
    may_renew: bool,
) -> Option<Vec<Acknowledgement>> {
    if first < all.last().map_or(0, |(before, _)| before.end) || last < first {
        return None;
    }
    let count = last.checked_add(1)? - first;
    let each = match i64::try_from(types.len()).ok()? {
        1 => count,
        given if given == count => 1,
        _ => return None,
    };
    let mut start = first;
    for code in types {
        let kind = AcknowledgeType::of(code)
            .filter(|kind| may_renew || *kind != AcknowledgeType::Renew)?;
        match all.last_mut() {
            Some((before, same)) if (before.end, *same) == (start, kind) => before.end += each,
            _ => all.push((start..start + each, kind)),
        }
        start += each;
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::AcknowledgeType::{Accept, Reject};
    use super::*;

    #[test]
    fn acknowledgements_become_ascending_ranges() {
        let add = |(first, last), types: &[i8]| {
            add_batch(
                vec![(0..5, Accept)],
                first,
                last,
                &types.to_vec().into(),
                false,
            )
        };
        assert_eq!(
            add((5, 8), &[1, 1, 3, 3]),
            Some(vec![(0..7, Accept), (7..9, Reject)])
        );
        assert_eq!(
            add((6, 8), &[1]),
            Some(vec![(0..5, Accept), (6..9, Accept)])
        );
        for (offsets, types) in [
            ((4, 8), &[1][..]),
            ((8, 7), &[1]),
            ((5, 7), &[1, 1]),
            ((5, 5), &[]),
            ((5, 5), &[4]),
            ((5, 5), &[-1]),
            ((5, i64::MAX), &[1]),
        ] {
            assert_eq!(add(offsets, types), None, "{offsets:?} {types:?}");
        }
    }
}
