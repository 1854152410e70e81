//! Runs a `SELECT` once, and answers with its rows or sends them as server-sent events.
//! The node's SQL process does the work, so no call holds a thread.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures_util::stream::poll_fn;
use serde::Deserialize;
use streambus_runtime::Turn;
use streambus_streams::select::Extent;
use streambus_streams::{Delivery, PartHead, RowStream, SelectedRows};
use tokio::sync::mpsc;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::{failure_event, true_cause};
use crate::session::{Params, Session};
use crate::{ApiError, Routes};

const ROWS_MAX: u64 = 10_000;
/// A stream ends before the server closes its connection.
const DURATION_MS_MAX: u64 = 300_000;
const TIMEOUT_MS_MAX: u64 = 25_000;

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(select_rows))
        .routes(routes!(stream_rows))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct SelectParams {
    /// The `SELECT`.
    sql: String,
    /// The most rows. The default is 1000.
    #[param(minimum = 1, maximum = 10_000)]
    limit: Option<u64>,
    /// The query stops after this time. The default is 10 seconds.
    #[param(minimum = 0, maximum = 25_000)]
    timeout_ms: Option<u64>,
}

#[derive(Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum SelectedRecords {
    /// Those that come from now on.
    #[default]
    Tail,
    /// Those that the topics have now. The stream then ends.
    Stored,
    /// Both.
    All,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct StreamParams {
    /// The `SELECT`.
    sql: String,
    /// Which records it reads: the live `tail` (the default), the `stored` ones, or `all`.
    #[param(inline)]
    records: Option<SelectedRecords>,
    /// The stream ends after this time. The default is five minutes.
    #[param(minimum = 0, maximum = 300_000)]
    duration_ms: Option<u64>,
}

fn at_most(name: &str, value: u64, least: u64, most: u64) -> Result<u64, ApiError> {
    let refused =
        || ApiError::bad_request(format!("{name}={value} is refused: use {least} to {most}"));
    (least..=most)
        .contains(&value)
        .then_some(value)
        .ok_or_else(refused)
}

/// A running `SELECT`. It ends when its caller leaves.
struct Selection {
    session: Session,
    rows: RowStream,
    /// Its place among the node's tails.
    _turn: Turn,
}

/// The bytes of an answer. An error breaks its connection.
type BodyPieces = mpsc::Sender<io::Result<Vec<u8>>>;

impl Selection {
    /// Returns once the text is planned and the rights are checked.
    async fn start(
        session: Session,
        text: String,
        delivery: Delivery,
        duration: Duration,
    ) -> Result<Selection, ApiError> {
        let turn = session.stream_turn()?;
        let rows = session
            .api
            .sql
            .select(&session.caller, text, delivery, duration)
            .await?;
        Ok(Selection {
            session,
            rows,
            _turn: turn,
        })
    }

    async fn next_part(&mut self) -> Result<PartHead, ApiError> {
        if !self.session.api.health.is_ready() {
            self.rows.stop().await;
        }
        let head = self.rows.next_part().await?;
        self.session.check_login().await?;
        Ok(head)
    }

    async fn send_part(&mut self, to: &BodyPieces) -> io::Result<()> {
        while let Some(piece) = self.rows.next_piece().await? {
            put(to, piece).await?;
        }
        Ok(())
    }

    async fn send_events(mut self, to: BodyPieces) -> io::Result<()> {
        loop {
            let is_last = match self.next_part().await {
                Ok(head) => head.is_last,
                Err(error) => return put(&to, failure_event(&self.session, error).await).await,
            };
            put(
                &to,
                if is_last {
                    "event: end\ndata: "
                } else {
                    "data: "
                },
            )
            .await?;
            self.send_part(&to).await?;
            put(&to, "\n\n").await?;
            if is_last {
                return Ok(());
            }
        }
    }
}

/// Waits while the caller is behind, and fails once it has left.
async fn put(to: &BodyPieces, bytes: impl Into<Vec<u8>>) -> io::Result<()> {
    to.send(Ok(bytes.into())).await.map_err(io::Error::other)
}

/// A body that a task fills.
fn filled_by<F>(fill: impl FnOnce(BodyPieces) -> F) -> Body
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let (to, mut pieces) = mpsc::channel(4);
    let filling = fill(to.clone());
    tokio::spawn(async move {
        if let Err(error) = filling.await {
            let _ = to.send(Err(error)).await;
        }
    });
    Body::from_stream(poll_fn(move |cx| pieces.poll_recv(cx)))
}

/// Run a `SELECT` over the records that its topics have now.
#[utoipa::path(get, path = "/sql", tag = "queries", params(SelectParams), responses((status = 200, body = SelectedRows)))]
async fn select_rows(
    session: Session,
    Params(params): Params<SelectParams>,
) -> Result<Response, ApiError> {
    let limit = at_most("limit", params.limit.unwrap_or(1_000), 1, ROWS_MAX)?;
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let timeout_ms = at_most(
        "timeout_ms",
        params.timeout_ms.unwrap_or(10_000),
        0,
        TIMEOUT_MS_MAX,
    )?;
    let delivery = Delivery::AtOnce(limit);
    let timeout = Duration::from_millis(timeout_ms);
    let mut selection = Selection::start(session, params.sql, delivery, timeout).await?;
    let length = match selection.rows.next_part().await {
        Ok(head) => head.bytes.to_string(),
        Err(error) => return Err(true_cause(&selection.session, error.into()).await),
    };
    let body = filled_by(|to| async move { selection.send_part(&to).await });
    let headers = [
        ("content-type", "application/json"),
        ("content-length", &length),
    ];
    Ok((headers, body).into_response())
}

/// Send the rows of a `SELECT` as server-sent events, by default those of its topics' live tail.
///
/// The data of an event is like the answer of `/sql`, with the new rows. The last event has
/// the type `end`, or the type `failure` and an error. A stream cannot be continued.
#[utoipa::path(get, path = "/sql/stream", tag = "queries", params(StreamParams), responses(
    (status = 200, description = "The events.", content_type = "text/event-stream"),
))]
async fn stream_rows(
    session: Session,
    Params(params): Params<StreamParams>,
) -> Result<Response, ApiError> {
    let duration_ms = params.duration_ms.unwrap_or(DURATION_MS_MAX);
    let duration = Duration::from_millis(at_most("duration_ms", duration_ms, 0, DURATION_MS_MAX)?);
    let extent = match params.records.unwrap_or_default() {
        SelectedRecords::Tail => Extent::Tail,
        SelectedRecords::Stored => Extent::Stored,
        SelectedRecords::All => Extent::StoredAndTail,
    };
    let selection =
        Selection::start(session, params.sql, Delivery::InParts(extent), duration).await?;
    let body = filled_by(|to| selection.send_events(to));
    // The second header keeps nginx from holding events back.
    let headers = [
        ("content-type", "text/event-stream"),
        ("x-accel-buffering", "no"),
    ];
    Ok((headers, body).into_response())
}
