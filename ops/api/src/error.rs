//! Why a call failed, and the status that says so.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use streambus_client::error::ClientError;
use streambus_operations::{ErrorKind, Field, Hint, OperationError};
use streambus_proto::error_code::ErrorCode;
use streambus_schemas::subjects::escaped;

/// A failed call. It becomes a response in the shape that all routes share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    /// The status of the response.
    pub status: StatusCode,
    /// The word for programs.
    pub code: &'static str,
    /// The text for people.
    pub message: String,
}

macro_rules! kinds {
    ($($name:ident $status:ident;)*) => {$(
        pub(crate) fn $name(message: impl Into<String>) -> ApiError {
            ApiError {
                status: StatusCode::$status,
                code: stringify!($name),
                message: message.into(),
            }
        }
    )*};
}

impl ApiError {
    kinds! {
        bad_request BAD_REQUEST;
        unauthenticated UNAUTHORIZED;
        forbidden FORBIDDEN;
        not_found NOT_FOUND;
        conflict CONFLICT;
        already_exists CONFLICT;
        too_large PAYLOAD_TOO_LARGE;
        unavailable SERVICE_UNAVAILABLE;
    }

    /// Also logs it, because the stack is gone by the time of the response.
    pub(crate) fn internal(message: impl Into<String>) -> ApiError {
        let message = message.into();
        streambus_runtime::log_internal_error(&message);
        ApiError {
            status: StatusCode::INTERNAL_SERVER_ERROR,
            code: "internal",
            message,
        }
    }
}

/// The error for a code in a response, if it is one.
pub(crate) fn check_code(what: &str, code: i16, message: Option<&str>) -> Result<(), ApiError> {
    Ok(ClientError::check(what, code, message)?)
}

impl From<streambus_proto::wire::DecodeError> for ApiError {
    fn from(error: streambus_proto::wire::DecodeError) -> ApiError {
        ClientError::from(error).into()
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> ApiError {
        OperationError::from(error).into()
    }
}

impl From<OperationError> for ApiError {
    fn from(error: OperationError) -> ApiError {
        let message = error.worded(field, hint) + remedy(&error);
        match error.kind {
            ErrorKind::Invalid => Self::bad_request(message),
            ErrorKind::TooLarge => Self::too_large(message),
            ErrorKind::Forbidden => Self::forbidden(message),
            ErrorKind::NotFound => Self::not_found(message),
            ErrorKind::Exists => Self::already_exists(message),
            ErrorKind::Conflict => Self::conflict(message),
            ErrorKind::Unavailable => Self::unavailable(message),
            ErrorKind::Internal => Self::internal(message),
        }
    }
}

fn field(field: Field) -> &'static str {
    match field {
        Field::ReplicationFactor => "replication_factor",
        Field::Brokers => "`to`",
    }
}

fn hint(hint: &Hint) -> String {
    match hint {
        Hint::Health => "see GET /api/v1/cluster/health".to_owned(),
        Hint::ListNodes => "GET /api/v1/nodes lists the nodes".to_owned(),
        Hint::DescribeNode(node) => format!("see GET /api/v1/nodes/{node}"),
        Hint::ForceRemoval(node) => format!(
            "if the node is gone for good, DELETE /api/v1/nodes/{node}?force=true gives its records up"
        ),
        Hint::BrokersOfNodes => "GET /api/v1/nodes lists the brokers of each node".to_owned(),
        Hint::CreateTopic(_) => "GET /api/v1/topics lists those that do".to_owned(),
        Hint::LowerReplicas(name) => format!(
            "or lower replication_factor with PATCH /api/v1/topics/{}",
            escaped(name)
        ),
        Hint::AlterTopic => "PATCH /api/v1/topics/TOPIC/settings sets it".to_owned(),
        Hint::ListGroups => "GET /api/v1/groups lists those that do".to_owned(),
        Hint::DescribeGroup(id) => format!("GET /api/v1/groups/{} shows them", escaped(id)),
        Hint::NameTopics => "give `topics`".to_owned(),
        Hint::ListTransactions => "GET /api/v1/transactions lists those that do".to_owned(),
        Hint::DescribeTransaction(id) => {
            format!("GET /api/v1/transactions/{} shows it", escaped(id))
        }
        Hint::FindHanging(name) => format!(
            "GET /api/v1/hanging-transactions?topic={} lists those that hang",
            escaped(name)
        ),
        Hint::ListUsers => "GET /api/v1/users lists those that do".to_owned(),
        Hint::ListQuotas => "GET /api/v1/client-quotas lists all".to_owned(),
        Hint::NameHolder => "give user, default_user, client_id or default_client_id".to_owned(),
        Hint::ShowFile => "change it there, and restart the node".to_owned(),
        Hint::ExplainAcls => "an admin's GET /api/v1/acls/explain shows why".to_owned(),
        Hint::AllowDeleted => "begin later, or pass allow_deleted=true to read the rest".to_owned(),
        Hint::NameTimeUnit => "give its unit".to_owned(),
    }
}

/// What a caller can do about an error of the client.
fn remedy(error: &OperationError) -> &'static str {
    let Some(cause) = error.cause.as_deref() else {
        return "";
    };
    match (cause, error.kind) {
        (ClientError::Unsupported(_), _) => "; upgrade all nodes first",
        _ if cause.code() == Some(ErrorCode::SecurityDisabled) => {
            "; ACLs need security.authorize = true on the nodes"
        }
        // A broker that explains its refusal also says what to do.
        (ClientError::Refused { refusal, .. }, _) if refusal.message.is_some() => "",
        _ if cause.code() == Some(ErrorCode::KafkaStorageError) => {
            "; a disk or the store of a tiered topic fails: see GET /api/v1/topics/TOPIC/tiers"
        }
        (_, ErrorKind::Forbidden) => {
            "; the user lacks a right, and an admin's GET /api/v1/acls/explain shows why"
        }
        (_, ErrorKind::Unavailable) => "; try again, and see /health",
        _ => "",
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = streambus_http::error_response(self.status, self.code, &self.message);
        // The gate puts the message of a denial into the audit log.
        response.extensions_mut().insert(self);
        response
    }
}
