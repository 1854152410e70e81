//! A `SELECT` for a caller of the node. The child builds the JSON, and the node passes it on in
//! pieces, so no row is ever whole in the node's memory.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use streambus_proto::in_process::Caller;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use utoipa::ToSchema;

use super::inside::answer;
use super::link::Conversation;
use super::messages::Job;
use super::select_memory::MemoryClaim;
use super::supervisor::OpenJob;
use super::{SqlProcess, Suspect};
use crate::connector::{Connector, PATIENCE};
use crate::error::Result;
use crate::owner::Owner;
use crate::select::{Extent, Rejection, Select};
use crate::slices::SLICE;

/// The state of one `SELECT`.
const STATE_BYTES_MAX: usize = 32 << 20;
/// An answer takes no further row beyond this size.
const ANSWER_BYTES_MAX: usize = 8 << 20;
const PIECE_BYTES_MAX: usize = 64 << 10;
/// How often a part without rows shows how far the query has read.
const SIGN_EVERY: Duration = Duration::from_secs(1);
/// Longer than a `SELECT` may take, or a quota may hold back a fetch.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// Quotas of client ids treat it like the other calls of the REST API.
const CLIENT_ID: &str = "streambus-api";

/// How the rows of a `SELECT` come.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Delivery {
    /// In one part, with at most this many rows of the stored records.
    AtOnce(usize),
    /// As they are found. The last part has none.
    InParts(Extent),
}

#[derive(Serialize, Deserialize)]
pub(super) struct SelectJob {
    sql: String,
    delivery: Delivery,
    duration: Duration,
}

/// Rows of a `SELECT`.
#[derive(Serialize, ToSchema)]
pub struct SelectedRows {
    /// The names of the columns. `*` stands for all fields of a record.
    columns: Vec<String>,
    /// An object for each row. Numbers keep all their digits.
    #[schema(value_type = Vec<Object>)]
    rows: Vec<Box<RawValue>>,
    /// Whether the query has ended by itself, and no row and no record is left out.
    complete: bool,
    /// The records that it has read so far.
    read: u64,
    /// Those of them that gave no row because something is wrong with them.
    rejections: Vec<Rejection>,
    /// Why rows of a live tail are held back, or why the answer for stored records is not complete.
    why: Vec<String>,
    /// At the end: absent fields, skipped tombstones, and records behind open transactions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// What comes before a part: the JSON of one [`SelectedRows`], on one line.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct PartHead {
    /// Its length.
    pub bytes: usize,
    /// Whether the `SELECT` ends with it.
    pub is_last: bool,
}

/// A running `SELECT`. It waits while its reader is behind, and ends when this is dropped.
pub struct RowStream {
    job: OpenJob,
    /// Of the current part.
    bytes_left: usize,
}

impl SqlProcess {
    /// Begins a `SELECT` with a caller's rights. It stops after `duration`.
    ///
    /// # Errors
    /// What is wrong with the text, or why a topic can't be read.
    pub async fn select(
        &self,
        caller: &Caller,
        sql: String,
        delivery: Delivery,
        duration: Duration,
    ) -> Result<RowStream> {
        let who = Owner::of(caller)?;
        let job = SelectJob {
            sql,
            delivery,
            duration,
        };
        let mut job = self
            .begin(&who, Suspect::user(&who), Job::Select(job))
            .await?;
        job.answer::<()>(SILENCE_MAX).await?;
        Ok(RowStream { job, bytes_left: 0 })
    }
}

impl RowStream {
    /// Asks it to end early. Its last part still comes.
    pub async fn stop(&mut self) {
        // A failure shows when that part is read.
        let _ = self.job.child.write_u8(0).await;
    }

    /// Waits for the next part.
    ///
    /// # Errors
    /// Why the `SELECT` has failed.
    pub async fn next_part(&mut self) -> Result<PartHead> {
        assert_eq!(self.bytes_left, 0, "the last part is not read");
        let head: PartHead = self.job.answer(SILENCE_MAX).await?;
        self.bytes_left = head.bytes;
        Ok(head)
    }

    /// The next bytes of that part, or `None` at its end.
    ///
    /// # Errors
    /// If the SQL process has ended within the part.
    pub async fn next_piece(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut piece = vec![0; self.bytes_left.min(PIECE_BYTES_MAX)];
        let read = timeout(SILENCE_MAX, self.job.child.read_exact(&mut piece)).await;
        self.bytes_left -= read.or(Err(ErrorKind::TimedOut))??;
        Ok(Some(piece).filter(|piece| !piece.is_empty()))
    }
}

/// In the child: runs the `SELECT`, a slice at a time.
pub(super) async fn select(
    job: SelectJob,
    mut memory: MemoryClaim,
    connector: &Connector,
    node: &mut Conversation,
) -> Result<()> {
    let connect = || connector.connect_as(CLIENT_ID, PATIENCE);
    let mut reader = connect().await?;
    let mut asker = connect().await?;
    let extent = match job.delivery {
        Delivery::AtOnce(_) => Extent::Stored,
        Delivery::InParts(extent) => extent,
    };
    let mut select = Box::pin(Select::open(
        &mut asker,
        &job.sql,
        extent,
        None,
        STATE_BYTES_MAX,
    ))
    .await?;
    answer(node, ()).await?;
    let mut consumer = select.consumer(&mut reader);
    let mut kept = Vec::new();
    let mut bytes = 0;
    let mut is_whole = true;
    let began = Instant::now();
    let mut checked_at = Instant::now();
    let mut sent_at = None::<Instant>;
    loop {
        let rows = Box::pin(select.advance(&mut consumer, &mut asker, SLICE)).await?;
        // New rows count twice, because their JSON is a copy.
        let new: usize = rows.iter().map(|row| 2 * row.len()).sum();
        memory.set((select.memory_bytes() + bytes + new) as u64)?;
        if let Delivery::AtOnce(limit) = job.delivery {
            for row in rows {
                is_whole &= kept.len() < limit && bytes < ANSWER_BYTES_MAX;
                bytes += row.len();
                kept.extend(is_whole.then_some(row));
            }
        } else if !rows.is_empty() || sent_at.is_none_or(|at| at.elapsed() >= SIGN_EVERY) {
            send(node, &mut select, rows, None).await?;
            sent_at = Some(Instant::now());
        }
        if select.has_ended() || !is_whole || began.elapsed() >= job.duration || node.is_readable()
        {
            let end = match job.delivery {
                Delivery::AtOnce(limit) if !is_whole && kept.len() == limit => SelectEnd::Rows,
                _ if !is_whole => SelectEnd::Bytes,
                _ if select.has_ended() && select.is_partial() => SelectEnd::Partial,
                _ if select.has_ended() => SelectEnd::Complete,
                _ if !matches!(extent, Extent::Stored) => SelectEnd::Tail,
                _ if began.elapsed() >= job.duration => SelectEnd::Time,
                _ => SelectEnd::Stopped,
            };
            return send(node, &mut select, kept, Some(end)).await;
        }
        // A suspension closes the connections. A long join would not notice that.
        if checked_at.elapsed() >= SIGN_EVERY {
            Box::pin(asker.metadata(Some(&[]))).await?;
            checked_at = Instant::now();
        }
        tokio::task::yield_now().await;
    }
}

/// What has ended a `SELECT`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SelectEnd {
    Complete,
    /// It has ended by itself, but has left input out.
    Partial,
    /// A live tail never completes, so its end needs no reason.
    Tail,
    Rows,
    Bytes,
    Time,
    Stopped,
}

impl SelectEnd {
    fn reason(self) -> Option<String> {
        Some(match self {
            SelectEnd::Complete | SelectEnd::Tail => return None,
            SelectEnd::Partial => {
                "The result lacks input; see `rejections` and `warnings`.".to_owned()
            }
            SelectEnd::Rows => {
                "There are more rows than `limit`; raise it, or stream the rows.".to_owned()
            }
            SelectEnd::Bytes => format!(
                "An answer ends after {} MiB; select less, or stream the rows.",
                ANSWER_BYTES_MAX >> 20
            ),
            SelectEnd::Time => {
                "The time ran out before the query had ended; give it longer.".to_owned()
            }
            SelectEnd::Stopped => "This node does not serve now; ask another.".to_owned(),
        })
    }
}

/// Only the last part has an `end`.
async fn send(
    node: &mut Conversation,
    // A shared borrow could not cross the `await`: the engine is not `Sync`.
    select: &mut Select,
    rows: Vec<String>,
    end: Option<SelectEnd>,
) -> Result<()> {
    let is_last = end.is_some();
    let text = serde_json::to_vec(&SelectedRows {
        why: if rows.is_empty() && !is_last {
            select.why()
        } else {
            Vec::from_iter(end.and_then(SelectEnd::reason))
        },
        warnings: if is_last {
            select.warnings()
        } else {
            Vec::new()
        },
        columns: select.columns(),
        rows: rows.into_iter().flat_map(RawValue::from_string).collect(),
        complete: end == Some(SelectEnd::Complete),
        read: select.records_read(),
        rejections: select.rejections().to_vec(),
    });
    let text = text.expect("all keys are text");
    answer(
        node,
        PartHead {
            bytes: text.len(),
            is_last,
        },
    )
    .await?;
    // It fails only if the conversation is closed, which the next round notices.
    let _ = node.write_all(&text).await;
    Ok(())
}
