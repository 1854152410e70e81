//! The part of a call that moves records. Quotas may pause it for long, so it holds no thread.

use std::sync::Arc;

use axum::body::Bytes;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use streambus_client::driver::AsyncClient;
use streambus_client::router::Topic;
use streambus_operations::int64::to_json;
use streambus_proto::in_process::Entry;
use streambus_runtime::{Turn, TurnLimits, Turns, WorkLost};
use tracing::Instrument;

use crate::ApiError;
use crate::clients::AsyncClients;
use crate::session::Session;
use crate::shares::wait_for;

/// The calls that write records, or those that read them.
pub(crate) struct Transfers {
    turns: Turns,
    /// All connections of a caller share them, so that none escapes a pause.
    pub(super) clients: AsyncClients,
}

impl Transfers {
    pub(crate) fn new(entry: &Arc<dyn Entry>, limits: TurnLimits) -> Transfers {
        Transfers {
            turns: Turns::new(limits),
            clients: AsyncClients::new(Arc::clone(entry)),
        }
    }

    pub(super) async fn turn(&self, session: &Session) -> Result<Turn, ApiError> {
        let what = "slow or throttled calls for records";
        wait_for(&self.turns, &session.owner(), what).await
    }
}

/// Tells the client the current id and leaders of a topic that the call has found before.
pub(super) async fn topic(client: &mut AsyncClient, name: &str) -> Result<Topic, ApiError> {
    let found = client.metadata(Some(&[name])).await?.topics.pop();
    found.ok_or_else(|| ApiError::not_found(format!("there is no topic {name:?}")))
}

/// An answer that keeps its turn while it is in memory: a slow reader holds up only its owner.
struct HeldAnswer {
    json: String,
    _turn: Turn,
}

impl AsRef<[u8]> for HeldAnswer {
    fn as_ref(&self) -> &[u8] {
        self.json.as_bytes()
    }
}

/// Answers with the result of the work, which runs to its end even if the caller goes away.
pub(super) async fn respond<T: Serialize>(
    session: &Session,
    turn: Turn,
    work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
) -> Result<Response, ApiError> {
    let int64_as_string = session.int64_as_string;
    let answering = session.api.workers.drive(&session.owner(), async move {
        let json = to_json(&work.await?, int64_as_string);
        Ok(Bytes::from_owner(HeldAnswer { json, _turn: turn }))
    });
    let answered = tokio::spawn(answering.in_current_span()).await;
    let answer = answered.map_err(WorkLost::from)??;
    let answer = answer.map_err(|error| session.explained(error))?;
    Ok(([(CONTENT_TYPE, "application/json")], answer).into_response())
}
