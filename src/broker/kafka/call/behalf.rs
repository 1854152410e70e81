//! Decisions and audit events for the users of a service. The service needs no connection for each
//! of them.

use std::net::SocketAddr;
use std::rc::Rc;

use serde_json::Value;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::principal::Principal;

use super::Call;
use super::audit::{NO_ROOM, with_resource};
use crate::access::ResourceName;

impl Call {
    /// The context that this request would have if the user had sent it from that IP address.
    ///
    /// # Errors
    /// The code for a client that is no service.
    pub fn on_behalf_of(&self, user: &str, address: &str, port: i32) -> Result<Call, ErrorCode> {
        if !self.conn.principal.is_service() {
            return Err(ErrorCode::ClusterAuthorizationFailed);
        }
        let address = address.parse().map_err(|_| ErrorCode::InvalidRequest)?;
        let port = u16::try_from(port).map_err(|_| ErrorCode::InvalidRequest)?;
        let view = self.conn.view.clone();
        let peer = SocketAddr::new(address, port);
        let user = Principal::user(user).within(self.conn.principal.tenant());
        let conn = self.broker.conn(view, peer, user);
        conn.set_client_id(Some(&self.conn.client_id()));
        let broker = Rc::clone(&self.broker);
        Ok(Call::new(broker, Rc::new(conn), self.version, self.memory))
    }

    /// Call this before a change that [`Call::log_change`] logs later.
    ///
    /// # Errors
    /// The code for a change that cannot be logged.
    pub fn admit_change(&self) -> Result<(), ErrorCode> {
        match &self.conn.audit {
            Some(audit) if !audit.admits() => Err(NO_ROOM),
            _ => Ok(()),
        }
    }

    /// Logs a denial or a change as a service has worded it for this connection's user.
    pub fn log_for_service(&self, is_denial: bool, fields: Value) {
        let kind = if is_denial { "denial" } else { "change" };
        self.log(kind, Some(self.conn.principal.name()), !is_denial, fields);
    }

    /// Logs a change that a service has made.
    pub fn log_change(&self, resource: ResourceName<'_>, mut fields: Value) {
        fields["api"] = self.memory.api().info().name.into();
        let user = self.conn.principal.name();
        let fields = with_resource(fields, resource);
        self.log("change", Some(user), true, fields);
    }
}
