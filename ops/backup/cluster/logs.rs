//! Reads the batches of a partition as they are stored, with gaps and markers.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, FetchBounds, FetchPosition};
use streambus_client::consumer::Isolation;
use streambus_client::driver::RangeCursor;
use streambus_client::error::ClientError;
use streambus_client::gathered::Gathered;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_telemetry::now_ms;

use crate::copier::{Bounds, Fetched};

const ALL: Isolation = Isolation::ReadUncommitted;
const FETCH: FetchBounds = FetchBounds {
    wait_ms_max: 0,
    bytes_min: 0,
    bytes_max: 4 << 20,
    partition_bytes_max: 4 << 20,
};
/// A topic counts as deleted after this many answers without it, which take about two seconds. One
/// node may lag behind.
const ABSENCES_MAX: u32 = 35;
/// How long it waits for open transactions. The markers of a commit take milliseconds.
const MARKERS_WITHIN: Duration = Duration::from_secs(3);

pub(crate) type AllBounds = BTreeMap<TopicPartition, Bounds>;

/// The bounds of these partitions, with few requests.
pub(crate) fn bounds(
    client: &mut Client,
    partitions: &[TopicPartition],
    patience: Duration,
) -> Gathered<AllBounds> {
    let ranges = client.with_patience(patience, |client| client.log_ranges(partitions, ALL));
    ranges.map(|all| {
        all.into_iter()
            .map(|(partition, range)| (partition, range.into()))
            .collect()
    })
}

/// Waits briefly for the transactions that were open within these bounds. A commit may have reached
/// a group's offsets and not yet its output. Returns the partitions in which one is still open.
pub(crate) fn await_markers(client: &mut Client, bounds: &AllBounds) -> Vec<TopicPartition> {
    let (began, mut open): (_, Vec<_>) = (Instant::now(), bounds.keys().cloned().collect());
    loop {
        let (stable, _) = client
            .impatiently(|client| client.end_offsets(&open, Isolation::ReadCommitted))
            .partial();
        open.retain(|one| {
            stable
                .get(one)
                .is_none_or(|end| end.0 < bounds[one].high_watermark)
        });
        if open.is_empty() || began.elapsed() > MARKERS_WITHIN {
            return open;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Whether it is proved that no transaction has a marker between two bounds.
pub(crate) fn lacks_markers(client: &mut Client, [from, until]: [&AllBounds; 2]) -> bool {
    until.iter().all(|(partition, bounds)| {
        let range = Offset(from[partition].high_watermark)..Offset(bounds.high_watermark);
        let mut cursor = RangeCursor::new(partition.clone(), range, ALL);
        loop {
            match client.impatiently(|client| client.read_next(&mut cursor)) {
                Ok(None) => return true,
                Ok(Some(fetched))
                    if !fetched.batches().any(|one| one.attributes().is_control()) => {}
                _ => return false,
            }
        }
    })
}

/// Whether the user lacks the right to read a topic.
pub(crate) fn is_denied(client: &mut Client, topic: &str) -> bool {
    let mut cursor = RangeCursor::new(TopicPartition::new(topic, 0), Offset(0)..Offset(1), ALL);
    client
        .impatiently(|client| client.read_next(&mut cursor))
        .is_err_and(|error| error.code() == Some(ErrorCode::TopicAuthorizationFailed))
}

impl From<Range<Offset>> for Bounds {
    fn from(range: Range<Offset>) -> Bounds {
        Bounds {
            log_start: range.start.0,
            high_watermark: range.end.0,
        }
    }
}

/// The fetches of one partition. It has the position of the last one.
pub(crate) struct LogReader(FetchPosition);

impl LogReader {
    pub(crate) fn new(partition: TopicPartition, topic_id: TopicId) -> LogReader {
        LogReader(FetchPosition {
            partition,
            topic_id,
            leader_epoch: None,
            offset: Offset(0),
        })
    }

    /// Fetches at an offset. The bounds end before `goal` only if the log was really cut. `None` if
    /// the topic has been deleted.
    pub(crate) fn fetch(
        &mut self,
        client: &mut Client,
        offset: i64,
        goal: i64,
    ) -> Result<Option<Fetched>, ClientError> {
        let mut tries = 0;
        let mut absences = 0;
        let last_epoch = self.0.leader_epoch;
        self.0.offset = Offset(offset);
        client.retrying(|client| {
            tries += 1;
            if !self.locate(client, tries > 1)? {
                absences += 1;
                let absent = self.refused(ErrorCode::UnknownTopicId, "its topic is not listed");
                return if absences < ABSENCES_MAX {
                    Err(absent)
                } else {
                    Ok(None)
                };
            }
            let (bounds, records) =
                client.with_patience(Duration::ZERO, |client| self.fetch_once(client, goal))?;
            let has_moved = last_epoch.is_some() && last_epoch != self.0.leader_epoch;
            Ok(Some(Fetched {
                bounds,
                records,
                is_after_retry: tries > 1 || has_moved,
                now_ms: now_ms(),
            }))
        })
    }

    /// Learns the leader's epoch. Returns whether the cluster has a topic with this name and id.
    fn locate(&mut self, client: &mut Client, is_doubtful: bool) -> Result<bool, ClientError> {
        let partition = &self.0.partition;
        let id = self.0.topic_id;
        let is_known = |client: &Client| {
            client
                .router()
                .topic(&partition.topic)
                .is_some_and(|topic| [id, TopicId::ZERO].contains(&topic.id))
        };
        if is_doubtful || !is_known(client) {
            client.metadata(Some(&[&partition.topic]))?;
        }
        if client
            .router()
            .topic(&partition.topic)
            .is_some_and(|topic| topic.partitions.is_empty())
        {
            return Err(self.refused(
                ErrorCode::LeaderNotAvailable,
                "the broker has no controller",
            ));
        }
        self.0.leader_epoch = client
            .router()
            .partition(partition)
            .map(|one| one.leader_epoch);
        Ok(is_known(client))
    }

    fn fetch_once(&self, client: &mut Client, goal: i64) -> Result<(Bounds, Vec<u8>), ClientError> {
        let fetched = match client.fetch(&self.0, ALL, FETCH) {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => None,
            fetched => fetched?,
        };
        let range = match &fetched {
            Some(fetched) if fetched.end_at_least().0 >= goal => {
                fetched.log_start()..fetched.end_at_least()
            }
            // The log may be cut, or a new leader does not know its end yet.
            _ => client.log_range(&self.0.partition, ALL)?,
        };
        let records = fetched.map_or_default(|fetched| fetched.as_bytes().to_vec());
        if records.is_empty() && range.contains(&self.0.offset) {
            // To skip ahead could leave records out.
            let why = format!("the broker's answer leaves offset {} out", self.0.offset);
            return Err(self.refused(ErrorCode::OffsetNotAvailable, &why));
        }
        Ok((range.into(), records))
    }

    fn refused(&self, code: ErrorCode, why: &str) -> ClientError {
        ClientError::refused(self.0.partition.to_string(), code, why)
    }
}
