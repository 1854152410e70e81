//! Why a request ends its connection.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::wire::{DecodeError, EncodeError};

use super::request_memory::RequestTooLarge;
use super::response::ResponseError;

/// Why a connection is closed without a response.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain their fields")]
pub enum CloseReason {
    /// The frame does not hold the message that its header announces.
    #[error("malformed request: {0}")]
    Malformed(#[from] DecodeError),
    /// The request could never fit.
    #[error(
        "a request of {length} bytes is above limits.request_bytes_max={limit}, whose default follows the node's memory; send smaller requests, add memory, or raise the setting"
    )]
    TooLong { length: i32, limit: usize },
    /// The request's entries would take more memory than one request may use.
    #[error(transparent)]
    RequestTooLarge(#[from] RequestTooLarge),
    /// The broker does not serve this API or version.
    #[error("API {api_key} version {version} is not served")]
    NotServed { api_key: i16, version: i16 },
    /// The response could not be written.
    #[error(transparent)]
    Response(#[from] ResponseError),
    /// A batch sent with `acks=0` was refused. There is no response that could say so. So the
    /// connection is closed, as in Kafka; the client notices and refreshes its metadata.
    #[error(
        "a batch that was sent with acks=0 for {topic}-{index} was refused: {code}; the client learns of it by the end of the connection"
    )]
    Unanswered {
        topic: String,
        index: i32,
        code: ErrorCode,
    },
    /// Clients ask the same broker for leaders again and again, until its connection ends.
    #[error("no controller answers, so this node does not know who leads; the client asks another")]
    CutOff,
    /// Java's client keeps a connection for as long as its broker id is listed, at any address.
    #[error(
        "this node has a new broker id, because another one advertises its cores; the client connects again"
    )]
    Renumbered,
    /// Other responses have filled the core, and this one is long too.
    #[error(
        "a response of more than {bytes} bytes was not built, because unsent responses have reached limits.fetch_bytes_per_core_max={bytes_max}; the client asks again; look for clients that do not read, or raise the setting"
    )]
    CoreFull { bytes: usize, bytes_max: usize },
    /// The client sent what it may not send without a valid session.
    #[error("{0}")]
    NotLoggedIn(&'static str),
    /// The session is over, which was logged where that happened.
    #[error("{0}")]
    LoggedOut(&'static str),
    /// The connection's tenant is suspended, or does not exist.
    #[error("{0}")]
    NoTenant(String),
    /// There is no response that could name the quota. It was logged where it was reached.
    #[error("a quota of its tenant or address is reached")]
    OverQuota,
    /// The client would give up before its turn. Nothing of its request was done.
    #[error(
        "other connections have used up its rate for the next {0} s; keep connections open, send less, or raise the quota"
    )]
    RateUsedUp(u64),
    /// A login cannot be logged.
    #[error("the audit log is behind, and audit.when_full is \"refuse\"")]
    AuditFull,
    /// The client broke the protocol's order of requests.
    #[error("{0}")]
    Protocol(String),
}

impl From<EncodeError> for CloseReason {
    fn from(error: EncodeError) -> CloseReason {
        ResponseError::from(error).into()
    }
}
