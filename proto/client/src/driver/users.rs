//! Users and their SCRAM credentials.

use streambus_auth::random_bytes;
use streambus_auth::scram::Hash;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use streambus_proto::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};

use super::AsyncClient;
use crate::error::ClientError;

/// A user with a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserDescription {
    /// The name.
    pub name: String,
    /// The mechanisms, each with the iterations of its hash.
    pub credentials: Vec<(Hash, u32)>,
}

impl AsyncClient {
    /// All users, sorted by name.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn describe_users(&mut self) -> Result<Vec<UserDescription>, ClientError> {
        // Kafka never answers a null list from a user who lacks the right.
        let request = DescribeUserScramCredentialsRequest {
            users: Some(Vec::new().into()),
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        ClientError::check(
            "list users",
            answer.error_code,
            answer.error_message.as_deref(),
        )?;
        let users = answer.results.iter().map(|user| {
            let infos = user.credential_infos.iter();
            let known = infos.filter_map(|one| {
                Some((
                    Hash::from_code(one.mechanism)?,
                    one.iterations.unsigned_abs(),
                ))
            });
            UserDescription {
                credentials: known.collect(),
                name: user.user.into_owned(),
            }
        });
        let mut users: Vec<_> = users.collect();
        users.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(users)
    }

    /// Sets a user's password for these mechanisms, and creates the user if necessary. Only hashes
    /// are sent. They take some milliseconds of this thread.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn set_password(
        &mut self,
        user: &str,
        password: &str,
        hashes: &[Hash],
        iterations: u32,
    ) -> Result<(), ClientError> {
        let upsertion = |hash: &Hash| {
            let salt = random_bytes::<32>().to_vec();
            ScramCredentialUpsertion {
                name: user.into(),
                mechanism: hash.code(),
                iterations: iterations.cast_signed(),
                salted_password: hash.salted(password.as_bytes(), &salt, iterations).into(),
                salt: salt.into(),
            }
        };
        let request = |some: &[Hash]| AlterUserScramCredentialsRequest {
            upsertions: some.iter().map(upsertion).collect(),
            ..Default::default()
        };
        self.alter_user(user, hashes, request).await
    }

    /// Deletes a user's credentials for these mechanisms. A user without any does not exist.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn delete_credentials(
        &mut self,
        user: &str,
        hashes: &[Hash],
    ) -> Result<(), ClientError> {
        let deletion = |hash: &Hash| ScramCredentialDeletion {
            name: user.into(),
            mechanism: hash.code(),
        };
        let request = |some: &[Hash]| AlterUserScramCredentialsRequest {
            deletions: some.iter().map(deletion).collect(),
            ..Default::default()
        };
        self.alter_user(user, hashes, request).await
    }

    /// Changes all mechanisms at once. Kafka takes only one in a request, so it gets them in turn.
    async fn alter_user<'a>(
        &mut self,
        user: &str,
        hashes: &[Hash],
        request: impl Fn(&[Hash]) -> AlterUserScramCredentialsRequest<'a>,
    ) -> Result<(), ClientError> {
        match self.alter_credentials(user, &request(hashes)).await {
            Err(ClientError::Refused { refusal, .. })
                if refusal.code == ErrorCode::DuplicateResource => {}
            done => return done,
        }
        for one in hashes.chunks(1) {
            self.alter_credentials(user, &request(one)).await?;
        }
        Ok(())
    }

    async fn alter_credentials(
        &mut self,
        user: &str,
        request: &AlterUserScramCredentialsRequest<'_>,
    ) -> Result<(), ClientError> {
        let reply = self.call(None, request).await?;
        for result in &reply.read()?.results {
            ClientError::check(
                format!("user {user:?}"),
                result.error_code,
                result.error_message.as_deref(),
            )?;
        }
        Ok(())
    }
}
