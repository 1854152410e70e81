//! Runs a `SELECT` once, and answers with its rows or sends them as server-sent events.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures_util::stream::poll_fn;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use streambus_client::blocking::Client;
use streambus_streams::query_thread;
use streambus_streams::select::{Extent, Rejection, Select};
use tokio::sync::{mpsc, oneshot};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::session::{Params, Session};
use crate::{ApiError, Routes};

/// The state of one `SELECT`. With all tails at work, that is half a gibibyte.
const STATE_BYTES_MAX: usize = 32 << 20;
/// An answer takes no further row beyond this size.
const ANSWER_BYTES_MAX: usize = 8 << 20;
const ROWS_MAX: u64 = 10_000;
/// A stream ends before the server closes its connection.
const DURATION_MS_MAX: u64 = 300_000;
const TIMEOUT_MS_MAX: u64 = 25_000;
/// How often an event without rows shows how far the query has read.
const SIGN_EVERY: Duration = Duration::from_secs(1);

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

/// Rows of a `SELECT`.
#[derive(Serialize, ToSchema)]
struct SelectedRows {
    /// The names of the columns. `*` stands for all fields of a record.
    columns: Vec<String>,
    /// An object for each row. Numbers keep all their digits.
    #[schema(value_type = Vec<Object>)]
    rows: Vec<Box<RawValue>>,
    /// Whether the query has ended by itself, and no row is left out.
    complete: bool,
    /// The records that it has read so far.
    read: u64,
    /// Those of them that gave no row because something is wrong with them.
    rejections: Vec<Rejection>,
    /// Why rows of a live tail are held back.
    why: Vec<String>,
}

fn rows_as_json(select: &Select, rows: Vec<String>, complete: bool, why: Vec<String>) -> String {
    let rows = rows
        .into_iter()
        .filter_map(|row| RawValue::from_string(row).ok());
    let selected = SelectedRows {
        columns: select.columns(),
        rows: rows.collect(),
        complete,
        read: select.records_read(),
        rejections: select.rejections().to_vec(),
        why,
    };
    serde_json::to_string(&selected).expect("all keys are text")
}

fn at_most(name: &str, value: u64, least: u64, most: u64) -> Result<u64, ApiError> {
    let refused =
        || ApiError::bad_request(format!("{name}={value} is refused: use {least} to {most}"));
    (least..=most)
        .contains(&value)
        .then_some(value)
        .ok_or_else(refused)
}

/// A `SELECT` with its clients, on a thread of its own.
struct Selection {
    session: Session,
    select: Select,
    reader: Client,
    asker: Client,
}

impl Selection {
    /// Returns once the text is planned and the rights are checked. `work` then goes on.
    async fn start(
        session: Session,
        (text, extent): (String, Extent),
        work: impl FnOnce(Selection) + Send + 'static,
    ) -> Result<(), ApiError> {
        session.api.gate.check_records(&session.caller)?;
        let (turn, executor) = (session.stream_turn()?, tokio::runtime::Handle::current());
        let (started, has_started) = oneshot::channel();
        let open = move || {
            let connect = || session.api.backend.connect(session.caller.clone());
            let (reader, mut asker) = (connect()?, connect()?);
            let select = Select::new(&mut asker, &text, extent, STATE_BYTES_MAX)?;
            Ok(Selection {
                session,
                select,
                reader,
                asker,
            })
        };
        let run = move || {
            let _held = (turn, executor.enter());
            // The caller may have gone.
            match open() {
                Ok(selection) => drop(started.send(Ok(())).map(|()| work(selection))),
                Err(error) => drop(started.send(Err(error))),
            }
        };
        let thread = query_thread("select").spawn(run);
        thread.map_err(|error| ApiError::unavailable(format!("no thread starts: {error}")))?;
        has_started.await.map_err(met_a_bug)?
    }

    fn collect(
        mut self,
        limit: usize,
        timeout: Duration,
        is_awaited: impl Fn() -> bool,
    ) -> Result<String, ApiError> {
        let (mut kept, mut bytes, mut is_whole, began) = (Vec::new(), 0, true, Instant::now());
        let mut take = |_: &Select, rows: Vec<String>| {
            for row in rows {
                is_whole &= kept.len() < limit && bytes < ANSWER_BYTES_MAX;
                bytes += row.len();
                kept.extend(is_whole.then_some(row));
            }
            is_whole && began.elapsed() < timeout && is_awaited()
        };
        let has_ended = self
            .select
            .run(&mut self.reader, &mut self.asker, &mut take)?;
        Ok(rows_as_json(
            &self.select,
            kept,
            has_ended && is_whole,
            Vec::new(),
        ))
    }

    /// Waits while the caller is behind.
    fn stream(mut self, events: &mpsc::Sender<String>, duration: Duration) -> Result<(), ApiError> {
        let session = &self.session;
        let check_login = || tokio::runtime::Handle::current().block_on(session.check_login());
        let (began, mut sent_at, mut checked) = (Instant::now(), None::<Instant>, Ok(()));
        let mut take = |select: &Select, rows: Vec<String>| {
            if !rows.is_empty() || sent_at.is_none_or(|at| at.elapsed() >= SIGN_EVERY) {
                checked = check_login();
                if checked.is_ok() {
                    let why = if rows.is_empty() {
                        select.why()
                    } else {
                        Vec::new()
                    };
                    let _ = events.blocking_send(format!(
                        "data: {}\n\n",
                        rows_as_json(select, rows, false, why)
                    ));
                }
                sent_at = Some(Instant::now());
            }
            let is_wanted = !events.is_closed() && session.api.health.is_ready();
            checked.is_ok() && is_wanted && began.elapsed() < duration
        };
        let has_ended = self
            .select
            .run(&mut self.reader, &mut self.asker, &mut take)?;
        checked?;
        let last = rows_as_json(&self.select, Vec::new(), has_ended, Vec::new());
        let _ = events.blocking_send(format!("event: end\ndata: {last}\n\n"));
        Ok(())
    }
}

fn met_a_bug<E>(_: E) -> ApiError {
    ApiError::internal("the query met a bug; the node's log has the place")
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
    let (answer, answered) = oneshot::channel();
    let work = move |selection: Selection| {
        let rows = selection.collect(limit, Duration::from_millis(timeout_ms), || {
            !answer.is_closed()
        });
        let _ = answer.send(rows);
    };
    Selection::start(session, (params.sql, Extent::Stored), work).await?;
    let body = answered.await.map_err(met_a_bug)??;
    Ok(([("content-type", "application/json")], body).into_response())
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
    let (events, mut received) = mpsc::channel(1);
    let work = move |selection: Selection| {
        if let Err(ApiError { code, message, .. }) = selection.stream(&events, duration) {
            let data = json!({ "error": { "code": code, "message": message } });
            let _ = events.blocking_send(format!("event: failure\ndata: {data}\n\n"));
        }
    };
    Selection::start(session, (params.sql, extent), work).await?;
    let stream = poll_fn(move |cx| received.poll_recv(cx).map(|it| it.map(Ok::<_, Infallible>)));
    // The second header keeps nginx from holding events back.
    let headers = [
        ("content-type", "text/event-stream"),
        ("x-accel-buffering", "no"),
    ];
    Ok((headers, Body::from_stream(stream)).into_response())
}
