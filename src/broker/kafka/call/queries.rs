//! The way from a request to the service of SQL queries.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::Caller;
use streambus_shards::sync::either;

use super::Call;

impl Call {
    /// The service's answer to this connection's user.
    ///
    /// # Errors
    /// The code for a node that has no such service, or is too busy, or stops.
    pub async fn ask_query_service(&self, body: Vec<u8>) -> Result<Vec<u8>, ErrorCode> {
        let service = self.broker.queries.get();
        let service = service.ok_or(ErrorCode::UnsupportedVersion)?;
        let caller = self.caller();
        let mut answer = None;
        if !self.is_draining() {
            let asking = async { answer = service.call(caller, body).await };
            either(asking, self.drain_began()).await;
        }
        answer.ok_or(ErrorCode::RequestTimedOut)
    }

    /// The user and the address of this connection, for a service.
    pub(super) fn caller(&self) -> Caller {
        Caller {
            principal: self.conn.principal.clone(),
            address: self.conn.peer.ip().to_canonical(),
            port: self.conn.peer.port(),
        }
    }
}
