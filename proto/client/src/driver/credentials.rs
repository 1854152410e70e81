//! Users' credentials as a broker stores them, for backups. Only StreamBus serves these calls, and
//! only to super users.

use std::collections::BTreeMap;

use streambus_proto::messages::import_credentials_request::ImportedCredential;
use streambus_proto::messages::{ExportCredentialsRequest, ImportCredentialsRequest};

use super::AsyncClient;
use super::groups::unanswered;
use crate::error::ClientError;

/// What a broker keeps of a password for one SCRAM mechanism.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredCredential {
    /// Kafka's number of the mechanism.
    pub mechanism: i8,
    /// The rounds of the hash.
    pub iterations: i32,
    /// The salt.
    pub salt: Vec<u8>,
    /// SCRAM's `StoredKey`.
    pub stored_key: Vec<u8>,
    /// SCRAM's `ServerKey`.
    pub server_key: Vec<u8>,
}

impl std::fmt::Debug for StoredCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoredCredential")
            .field("mechanism", &self.mechanism)
            .finish_non_exhaustive()
    }
}

impl AsyncClient {
    /// The credentials of all users, by their names.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn export_credentials(
        &mut self,
    ) -> Result<BTreeMap<String, Vec<StoredCredential>>, ClientError> {
        let mut users = BTreeMap::new();
        let mut after = String::new();
        loop {
            let request = ExportCredentialsRequest {
                after: after.clone().into(),
            };
            let reply = self.call_repeatable(None, &request).await?;
            let answer = reply.read()?;
            let count = users.len();
            ClientError::check("users", answer.error_code, answer.error_message.as_deref())?;
            for user in &answer.users {
                let credentials = user.credentials.iter().map(|one| StoredCredential {
                    mechanism: one.mechanism,
                    iterations: one.iterations,
                    salt: one.salt.into_owned(),
                    stored_key: one.stored_key.into_owned(),
                    server_key: one.server_key.into_owned(),
                });
                after = user.name.to_string();
                users.insert(after.clone(), credentials.collect());
            }
            if !answer.has_more {
                return Ok(users);
            }
            if users.len() == count {
                return Err(unanswered(&format!("the users after {after:?}")));
            }
        }
    }

    /// Gives a user credentials that were exported.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn import_credentials(
        &mut self,
        user: &str,
        credentials: &[StoredCredential],
    ) -> Result<(), ClientError> {
        let credentials = credentials.iter().map(|one| ImportedCredential {
            mechanism: one.mechanism,
            iterations: one.iterations,
            salt: one.salt.as_slice().into(),
            stored_key: one.stored_key.as_slice().into(),
            server_key: one.server_key.as_slice().into(),
        });
        let request = ImportCredentialsRequest {
            name: user.into(),
            credentials: credentials.collect(),
        };
        patiently!(self, |client| {
            let reply = client.call(None, &request).await?;
            let answer = reply.read()?;
            ClientError::check(
                format!("user {user:?}"),
                answer.error_code,
                answer.error_message.as_deref(),
            )
        })
    }
}
