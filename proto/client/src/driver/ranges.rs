//! Reads a range of one partition: all of it, or the read fails.
//!
//! The end comes from [`AsyncClient::end_offset`]. What a fetch says of the end never ends a read.

use std::ops::Range;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::records::{BatchView, Record};

use super::{AsyncClient, FetchBounds, FetchPosition, FetchedBatches};
use crate::consumer::Isolation;
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::router::Topic;

/// The records exist, so a fetch waits only for a new leader or for an open transaction.
const BOUNDS: FetchBounds = FetchBounds {
    wait_ms_max: 500,
    bytes_min: 1,
    bytes_max: 4 << 20,
    partition_bytes_max: 4 << 20,
};
const SMALL_FETCH_BYTES: i32 = 64 << 10;

/// What is left to read of a range. [`AsyncClient::read_next`] advances it.
#[derive(Debug, Clone)]
pub struct RangeCursor {
    partition: TopicPartition,
    /// Known from the first fetch on.
    topic_id: Option<TopicId>,
    left: Range<Offset>,
    isolation: Isolation,
    follows_compaction: bool,
    /// What the next fetch may bring. It doubles up to [`BOUNDS`].
    fetch_bytes_max: i32,
}

impl RangeCursor {
    /// A cursor at the start of the range. A committed read waits for open transactions in it.
    pub fn new(partition: TopicPartition, range: Range<Offset>, isolation: Isolation) -> Self {
        RangeCursor {
            partition,
            topic_id: None,
            left: range,
            isolation,
            follows_compaction: false,
            fetch_bytes_max: BOUNDS.bytes_max,
        }
    }

    /// Reads beyond the range where that is needed to see each key. Compaction may remove a record
    /// in the range for one that was written during the read.
    #[must_use]
    pub fn following_compaction(mut self) -> Self {
        self.follows_compaction = true;
        self
    }

    /// For a reader that may stop early. Its fetches begin small and double, so that it gets about
    /// twice the bytes that it uses at most.
    #[must_use]
    pub fn beginning_small(mut self) -> Self {
        self.fetch_bytes_max = SMALL_FETCH_BYTES;
        self
    }

    /// The offsets that are not read yet.
    pub fn left(&self) -> Range<Offset> {
        self.left.clone()
    }
}

impl AsyncClient {
    /// The next batches of a range; `None` once all are read. Each call has the client's patience.
    ///
    /// # Errors
    /// [`ClientError::Refused`]: `OFFSET_OUT_OF_RANGE` if the next records were removed,
    /// `RESOURCE_NOT_FOUND` if another topic has taken the name, and `OFFSET_NOT_AVAILABLE` if the
    /// leader does not hand them out. The cursor then stays where it is.
    pub async fn read_next(
        &mut self,
        cursor: &mut RangeCursor,
    ) -> Result<Option<FetchedBatches>, ClientError> {
        if cursor.left.is_empty() {
            return Ok(None);
        }
        let mut fetched = patiently!(self, |client| client.fetch_at(cursor).await)?;
        if cursor.follows_compaction && fetched.has_gaps() {
            cursor.left.end = cursor.left.end.max(fetched.end_at_least());
        }
        cursor.fetch_bytes_max = BOUNDS.bytes_max.min(2 * cursor.fetch_bytes_max);
        fetched.wanted.end = cursor.left.end;
        cursor.left.start = fetched.next_offset()?;
        Ok(Some(fetched))
    }

    async fn fetch_at(&mut self, cursor: &mut RangeCursor) -> Result<FetchedBatches, ClientError> {
        let partition = &cursor.partition;
        let offset = cursor.left.start;
        self.find_leader(partition).await?;
        let topic_id = self.topic_id(partition);
        if *cursor.topic_id.get_or_insert(topic_id) != topic_id {
            let why = "its topic was deleted and created again during the read";
            return Err(ClientError::refused(
                partition.to_string(),
                ErrorCode::ResourceNotFound,
                why,
            ));
        }
        let position = FetchPosition {
            partition: partition.clone(),
            topic_id,
            leader_epoch: None,
            offset,
        };
        let mut bounds = FetchBounds {
            partition_bytes_max: cursor.fetch_bytes_max,
            ..BOUNDS
        };
        let topic = self.router.topic(&partition.topic);
        if topic.is_some_and(Topic::is_view) {
            // The broker would wait for a record that matches, although the range has only others.
            bounds.wait_ms_max = 0;
        }
        match self.fetch(&position, cursor.isolation, bounds).await? {
            Some(fetched) if fetched.next_offset()? > offset => Ok(fetched),
            _ => Err(ClientError::refused(
                partition.to_string(),
                ErrorCode::OffsetNotAvailable,
                format!(
                    "it cannot be read beyond offset {offset}: a transaction is open, a quota is used up, or its leader waits for replicas or for a download"
                ),
            )),
        }
    }

    /// Hands on each record that is left of a range. Returns the offset after the range.
    ///
    /// # Errors
    /// As [`AsyncClient::read_next`].
    pub async fn read_range(
        &mut self,
        mut cursor: RangeCursor,
        mut hand_on: impl FnMut(&BatchView<'_>, &Record<'_>),
    ) -> Result<Offset, ClientError> {
        while let Some(fetched) = self.read_next(&mut cursor).await? {
            fetched.records(&mut hand_on)?;
        }
        Ok(cursor.left.start)
    }

    /// Hands on every record that was acknowledged before this call, or in a compacted topic a
    /// later one of its key. Returns the next offset. A committed read waits for the transactions
    /// that are open now, because committed records may lie behind them.
    ///
    /// # Errors
    /// As [`AsyncClient::log_range`] and [`AsyncClient::read_next`].
    pub async fn read_to_end(
        &mut self,
        partition: &TopicPartition,
        isolation: Isolation,
        hand_on: impl FnMut(&BatchView<'_>, &Record<'_>),
    ) -> Result<Offset, ClientError> {
        let range = self
            .log_range(partition, Isolation::ReadUncommitted)
            .await?;
        let cursor = RangeCursor::new(partition.clone(), range, isolation);
        self.read_range(cursor.following_compaction(), hand_on)
            .await
    }
}
