//! Sends new records as server-sent events.
//!
//! An event has the records of one round, and its id is the cursor after them. A browser sends the
//! last id when it connects again, so it gets each record once.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use futures_util::stream::poll_fn;
use serde::{Deserialize, Serialize};
use streambus_client::consumer::Reset;
use streambus_client::driver::AsyncClient;
use streambus_client::router::Topic;
use streambus_operations::int64::to_json;
use streambus_operations::position::Position;
use streambus_operations::topics;
use tokio::sync::mpsc::{Sender, channel};
use utoipa::IntoParams;
use utoipa_axum::routes;

use super::scan::{Scan, ScanQuery};
use super::{RecordView, failure_event, transfer};
use crate::session::{Names, Params, Session};
use crate::{ApiError, Routes};

/// A tail ends before the server closes its connection. Then its caller logs in again.
const DURATION_MS_MAX: u64 = 300_000;
/// How long a fetch waits, and so how soon a tail notices that its caller has gone.
const WAIT_MS: i32 = 200;
/// How often an event without records shows that the tail lives, and how far it has searched.
const SIGN_EVERY: Duration = Duration::from_secs(5);
/// The most records of an event.
const RECORDS_MAX: usize = 1_000;

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(tail_records))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct TailQuery {
    /// `cursor` of a page or of an event. The header `Last-Event-ID` wins.
    cursor: Option<String>,
    /// The stream ends after this time. The default is five minutes.
    #[param(minimum = 0, maximum = 300_000)]
    duration_ms: Option<u64>,
}

#[derive(Serialize)]
struct TailEvent<'a> {
    items: &'a [RecordView],
    cursor: &'a str,
}

struct Tail {
    session: Session,
    name: String,
    scan: Scan,
    events: Sender<String>,
    duration: Duration,
}

impl Tail {
    /// Waits while the caller is behind. Returns whether the caller still listens.
    async fn send(&self, items: &[RecordView]) -> bool {
        let cursor = &self.scan.cursor.text();
        let data = to_json(&TailEvent { items, cursor }, self.session.int64_as_string);
        let event = format!("id: {cursor}\ndata: {data}\n\n");
        self.events.send(event).await.is_ok()
    }

    /// The topic, if it is still the same and the login still holds. A fetch notices neither.
    async fn check(&self, client: &mut AsyncClient) -> Result<Topic, ApiError> {
        self.session.check_login().await?;
        let topic = match transfer::topic(client, &self.name).await {
            Ok(topic) if !topic.partitions.is_empty() => topic,
            // This tells a deleted topic from a revoked right and from a lost controller.
            _ => {
                let name = self.name.clone();
                self.session
                    .work(move |client, _| Ok(topics::find(client, &name)?))
                    .await?
            }
        };
        self.scan.cursor.check(&topic).map(|()| topic)
    }

    async fn follow(mut self) -> Result<(), ApiError> {
        let connect = || self.session.api.reads.clients.connect(&self.session.caller);
        let mut reader = connect().await?;
        let mut checker = connect().await?;
        let began = Instant::now();
        let mut bookmarks = Vec::new();
        loop {
            let topic = self.check(&mut checker).await?;
            self.scan.widen(&topic);
            // The first of these gives a caller who connects again an id.
            if !self.send(&[]).await || began.elapsed() >= self.duration {
                return Ok(());
            }
            let mut consumer = self.scan.consumer(&mut reader, WAIT_MS).await?;
            // The cursor has no leader epochs.
            for (partition, bookmark) in bookmarks.drain(..) {
                consumer.assign_at(partition, bookmark);
            }
            let looked = Instant::now();
            while looked.elapsed() < SIGN_EVERY && began.elapsed() < self.duration {
                let records = self.scan.round(&mut consumer, RECORDS_MAX).await?.records;
                if !records.is_empty() {
                    self.check(&mut checker).await?;
                    self.send(&records).await;
                }
                if self.events.is_closed() || !self.session.api.health.is_ready() {
                    return Ok(());
                }
            }
            if let Some(gap) = self.scan.blocked(&self.session).await.first() {
                return Err(ApiError::unavailable(gap.to_string()));
            }
            let places = self.scan.places();
            bookmarks.extend(
                places.filter_map(|(one, _)| Some((one.clone(), consumer.bookmark(&one)?))),
            );
        }
    }
}

/// Follow a topic as server-sent events, by default from its end.
///
/// The data of an event is `{"items": [records], "cursor": "…"}`, and its id is that cursor. An
/// event of the type `failure` has an error, and ends the stream.
#[utoipa::path(get, path = "/topics/{topic}/tail", tag = "records", params(ScanQuery, TailQuery), responses(
    (status = 200, description = "The events.", content_type = "text/event-stream"),
))]
async fn tail_records(
    session: Session,
    Names(name): Names<String>,
    Params(query): Params<ScanQuery>,
    Params(own): Params<TailQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let duration_ms = own.duration_ms.unwrap_or(DURATION_MS_MAX);
    if duration_ms > DURATION_MS_MAX {
        return Err(ApiError::bad_request(format!(
            "duration_ms may be {DURATION_MS_MAX} at most; continue with the cursor"
        )));
    }
    let turn = session.stream_turn()?;
    let last_id = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let cursor = last_id.map(str::to_owned).or(own.cursor);
    let topic = name.clone();
    let beginning = session.work(move |client, session| {
        let cursor = cursor.as_deref();
        Scan::new(
            client,
            session,
            &topic,
            &query,
            cursor,
            Position::Latest,
            false,
        )
    });
    let (events, mut received) = channel(1);
    let mut scan = beginning.await?;
    // A tail goes on where a new leader has cut the log, as a consumer does.
    scan.reset = Reset::Earliest;
    let tail = Tail {
        scan,
        session: session.clone(),
        name,
        events: events.clone(),
        duration: Duration::from_millis(duration_ms),
    };
    let following = session.api.workers.drive(&session.owner(), tail.follow());
    tokio::spawn(async move {
        let ended = following.await.unwrap_or_else(|lost| Err(lost.into()));
        if let Err(error) = ended {
            // The caller may have gone.
            let _ = events.send(failure_event(&session, error).await).await;
        }
        drop(turn);
    });
    let stream = poll_fn(move |cx| {
        received
            .poll_recv(cx)
            .map(|event| event.map(Ok::<_, Infallible>))
    });
    // The second header keeps nginx from holding events back.
    let headers = [
        ("content-type", "text/event-stream"),
        ("x-accel-buffering", "no"),
    ];
    Ok((headers, Body::from_stream(stream)).into_response())
}
