//! The stored credentials of users, for backups.

use std::ops::Bound;

use serde_json::json;
use streambus_metadata::Refusal;
use streambus_metadata::tables::User;
use streambus_proto::error_code::ErrorCode;

use super::Call;
use crate::access::{Operation, ResourceName};
use crate::host::Host;

impl<H: Host> Call<H> {
    /// Refuses a connection that ACLs restrict. No ACL gives access to stored credentials, because
    /// whoever has them can guess passwords at leisure.
    ///
    /// # Errors
    /// The refusal of everybody else. It is logged as a denial.
    pub fn require_super_user(&self) -> Result<(), Refusal> {
        if self.conn.access.is_none() {
            return Ok(());
        }
        // Only a grant can fail to be logged.
        let _ = self.log_decision(false, Operation::Alter, ResourceName::Cluster);
        self.broker.count_denial();
        let message =
            "only security.admin_user and security.super_users may copy the credentials of users";
        Err(Refusal::new(ErrorCode::ClusterAuthorizationFailed, message))
    }

    /// Up to `count` users whose names follow `after`. The audit log gets an event.
    ///
    /// # Errors
    /// The refusal of a client that is no super user, or of an export that cannot be logged.
    pub fn export_users(&self, after: &str, count: usize) -> Result<Vec<(String, User)>, Refusal> {
        self.require_super_user()?;
        let users: Vec<(String, User)> = self.broker.image(|image| {
            let rest = (Bound::Excluded(after), Bound::Unbounded);
            let users = image.table::<User>().range::<str, _>(rest).take(count);
            users
                .map(|(name, user)| (name.clone(), user.clone()))
                .collect()
        });
        let details = || json!({"users": users.len()});
        self.begin_change("export_credentials", ResourceName::Cluster, details)?
            .end(ErrorCode::None);
        Ok(users)
    }
}
