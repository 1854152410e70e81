//! `ExportCredentials` and `ImportCredentials`: how a backup reads and writes users.
//!
//! Kafka's API cannot do that. It shows no keys, and it takes the salted password, which no broker
//! stores.

use std::borrow::Cow;

use streambus_auth::scram::{Hash, ITERATIONS};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_metadata::tables::users::{SecretBytes, StoredCredential};
use streambus_metadata::{Command, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::export_credentials_response::{ExportedCredential, ExportedUser};
use streambus_proto::messages::import_credentials_request::ImportedCredential;
use streambus_proto::messages::{
    ExportCredentialsRequest, ExportCredentialsResponse, ImportCredentialsRequest,
    ImportCredentialsResponse,
};

use super::admin::carry_out;
use super::topics::code_and_message;
use super::users::{SALT_BYTES_MAX, command_for};

/// The most users in one response. They are copied in one step, and have under 2 KiB each.
const USERS_AT_ONCE: usize = 200;

/// `ExportCredentials`: the users after a name, in order. The first admin is not among them,
/// because its password is in a file.
pub(crate) async fn export_credentials(
    call: &Call<impl Host>,
    request: &ExportCredentialsRequest<'_>,
) -> Result<ExportCredentialsResponse<'static>, CloseReason> {
    let (users, outcome) = match call.export_users(&request.after, USERS_AT_ONCE) {
        Ok(users) => (users, Ok(())),
        Err(refusal) => (Vec::new(), Err(refusal)),
    };
    let (error_code, message) = code_and_message(outcome);
    let has_more = users.len() == USERS_AT_ONCE;
    let users = users.into_iter().map(|(name, user)| ExportedUser {
        name: name.into(),
        credentials: user.credentials.into_iter().map(exported).collect(),
    });
    Ok(ExportCredentialsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: message.map(Cow::Owned),
        users: users.collect(),
        has_more,
    })
}

fn exported(stored: StoredCredential) -> ExportedCredential<'static> {
    ExportedCredential {
        mechanism: stored.mechanism,
        iterations: stored.iterations.cast_signed(),
        salt: stored.salt.into(),
        stored_key: stored.stored_key.0.into(),
        server_key: stored.server_key.0.into(),
    }
}

/// `ImportCredentials`: sets the credentials of one user, as `ExportCredentials` returned them.
pub(crate) async fn import_credentials(
    call: &Call<impl Host>,
    request: &ImportCredentialsRequest<'_>,
) -> Result<ImportCredentialsResponse<'static>, CloseReason> {
    let entries = vec![((), command(call, request).map(Some))];
    let mut outcomes = carry_out(call, entries).await.into_iter();
    let (error_code, message) = code_and_message(outcomes.try_for_each(|((), outcome)| outcome));
    Ok(ImportCredentialsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: message.map(Cow::Owned),
    })
}

fn command(
    call: &Call<impl Host>,
    request: &ImportCredentialsRequest<'_>,
) -> Result<Command, Refusal> {
    call.require_super_user()?;
    let mut command = command_for(call, &request.name)?;
    for credential in &request.credentials {
        let mut earlier = command.set.iter();
        if earlier.any(|one| one.mechanism == credential.mechanism) {
            let message = "a user has one credential for each mechanism";
            return Err(Refusal::new(ErrorCode::DuplicateResource, message));
        }
        command.set.push(stored(&credential)?);
    }
    if command.set.is_empty() {
        let message = "a user needs at least one credential";
        return Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
    }
    Ok(command.into())
}

fn stored(credential: &ImportedCredential<'_>) -> Result<StoredCredential, Refusal> {
    let Some(hash) = Hash::from_code(credential.mechanism) else {
        let message = "Unknown SCRAM mechanism";
        return Err(Refusal::new(ErrorCode::UnsupportedSaslMechanism, message));
    };
    let iterations = credential.iterations.cast_unsigned();
    let is_sound = ITERATIONS.contains(&iterations)
        && (1..=SALT_BYTES_MAX).contains(&credential.salt.len())
        && credential.stored_key.len() == hash.bytes()
        && credential.server_key.len() == hash.bytes();
    if !is_sound {
        let message = format!(
            "a credential needs {} to {} iterations, a salt of 1 to {SALT_BYTES_MAX} bytes, and keys of {} bytes",
            ITERATIONS.start(),
            ITERATIONS.end(),
            hash.bytes()
        );
        return Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
    }
    Ok(StoredCredential {
        mechanism: credential.mechanism,
        iterations,
        salt: credential.salt.to_vec(),
        stored_key: SecretBytes(credential.stored_key.to_vec()),
        server_key: SecretBytes(credential.server_key.to_vec()),
    })
}
