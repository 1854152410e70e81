//! `CallQueries`, an API of our own. It carries a request to the service of SQL queries, so that
//! commands and workers need only a listener and its login.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{CallQueriesRequest, CallQueriesResponse};
use streambus_proto::queries::BODY_BYTES_MAX;

use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;

/// `CallQueries`. The service checks the rights, with a connection that acts as the caller.
pub(crate) async fn call_queries(
    call: &Call,
    request: &CallQueriesRequest<'_>,
) -> Result<CallQueriesResponse<'static>, CloseReason> {
    let answer = if request.body.len() > BODY_BYTES_MAX {
        Err(ErrorCode::MessageTooLarge)
    } else {
        call.ask_query_service(request.body.to_vec()).await
    };
    Ok(CallQueriesResponse {
        error_code: answer
            .as_ref()
            .err()
            .copied()
            .unwrap_or(ErrorCode::None)
            .into(),
        body: answer.unwrap_or_default().into(),
        ..CallQueriesResponse::default()
    })
}
