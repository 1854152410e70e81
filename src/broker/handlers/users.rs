//! `DescribeUserScramCredentials` and `AlterUserScramCredentials`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use streambus_auth::random_bytes;
use streambus_auth::scram::{Credential, Hash, ITERATIONS};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::request_memory::Steps;
use streambus_metadata::commands::AlterUser;
use streambus_metadata::tables::DecoyKey;
use streambus_metadata::tables::users::{SecretBytes, StoredCredential};
use streambus_metadata::{Command, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use streambus_proto::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use streambus_proto::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use streambus_proto::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, Message,
};
use streambus_proto::wire::ArrayBuilder;
use streambus_settings::security::USER_BYTES_MAX;

use super::admin::{STEPS_OF_A_COMMAND, carry_out, repeats, shown};
use super::topics::code_and_message;

/// Clients make salts of 16 to 64 bytes.
pub(super) const SALT_BYTES_MAX: usize = 256;

type Infos = Vec<(i8, u32)>;

fn described(
    user: String,
    found: Result<Infos, Refusal>,
) -> DescribeUserScramCredentialsResult<'static> {
    let infos = found
        .iter()
        .flatten()
        .map(|(mechanism, iterations)| CredentialInfo {
            mechanism: *mechanism,
            iterations: iterations.cast_signed(),
        });
    let credential_infos = infos.collect();
    let (error_code, message) = code_and_message(found.map(drop));
    DescribeUserScramCredentialsResult {
        user: user.into(),
        error_code,
        error_message: message.map(Cow::Owned),
        credential_infos,
    }
}

/// `DescribeUserScramCredentials`. The first admin is listed too.
pub(crate) async fn describe_users(
    call: &Call<impl Host>,
    request: &DescribeUserScramCredentialsRequest<'_>,
) -> Result<DescribeUserScramCredentialsResponse<'static>, CloseReason> {
    let mut results = ArrayBuilder::new(
        call.version,
        DescribeUserScramCredentialsResponse::FLEXIBLE_FROM,
    );
    let admin = call.admin_user();
    let mut steps = Steps::default();
    let of_admin = || {
        Hash::ALL
            .map(|hash| (hash.code(), *ITERATIONS.start()))
            .to_vec()
    };
    let (names, twice) = repeats(request.users.iter().flatten().map(|user| user.name)).await;
    if names.is_empty() {
        if let Some(admin) = admin {
            results.push(described(admin.to_owned(), Ok(of_admin())))?;
        }
        let mut last = String::new();
        while let Some((name, infos)) = call.user(&last, true) {
            steps.next().await;
            last.clone_from(&name);
            if admin != Some(&name) {
                results.push(described(name, Ok(infos)))?;
            }
        }
    }
    for name in names {
        steps.next().await;
        let refusal = |code, what: &str| Refusal::new(code, format!("{what}: {}", shown(&name)));
        let found = match call.user(&name, false) {
            _ if twice.contains(&name) => Err(refusal(
                ErrorCode::DuplicateResource,
                "Cannot describe SCRAM credentials for the same user twice in a single request",
            )),
            _ if admin == Some(&name) => Ok(of_admin()),
            Some((_, infos)) => Ok(infos),
            None => Err(refusal(
                ErrorCode::ResourceNotFound,
                "Attempt to describe a user credential that does not exist",
            )),
        };
        results.push(described(name.into_owned(), found))?;
    }
    Ok(DescribeUserScramCredentialsResponse {
        results: results.finish(),
        error_message: None,
        ..DescribeUserScramCredentialsResponse::default()
    })
}

fn unacceptable(message: String) -> Refusal {
    Refusal::new(ErrorCode::UnacceptableCredential, message)
}

fn stored(
    hash: Hash,
    upsertion: &ScramCredentialUpsertion<'_>,
) -> Result<StoredCredential, Refusal> {
    let given = upsertion.iterations;
    let least = ITERATIONS.start();
    let most = ITERATIONS.end();
    let iterations = u32::try_from(given)
        .ok()
        .filter(|count| ITERATIONS.contains(count));
    let iterations = iterations.ok_or_else(|| {
        unacceptable(format!(
            "{given} iterations are too few or too many; use {least} to {most}"
        ))
    })?;
    let salt = &*upsertion.salt;
    let salted = &*upsertion.salted_password;
    if !(1..=SALT_BYTES_MAX).contains(&salt.len()) || salted.len() != hash.bytes() {
        return Err(unacceptable(format!(
            "the salt must have 1 to {SALT_BYTES_MAX} bytes, and the salted password {}",
            hash.bytes()
        )));
    }
    let credential = Credential::of_salted(hash, salted, salt.to_vec(), iterations);
    Ok(StoredCredential {
        mechanism: hash.code(),
        iterations,
        salt: credential.salt,
        stored_key: SecretBytes(credential.stored_key),
        server_key: SecretBytes(credential.server_key),
    })
}

/// Adds a deletion, or else an upsertion, to the command for its user.
fn add(
    command: &mut AlterUser,
    mechanism: i8,
    upsertion: Option<&ScramCredentialUpsertion<'_>>,
) -> Result<(), Refusal> {
    let unknown = || {
        Refusal::new(
            ErrorCode::UnsupportedSaslMechanism,
            "Unknown SCRAM mechanism",
        )
    };
    let hash = Hash::from_code(mechanism).ok_or_else(unknown)?;
    if command.deleted.contains(&mechanism)
        || command.set.iter().any(|one| one.mechanism == mechanism)
    {
        let message = "A user credential cannot be altered twice in the same request";
        return Err(Refusal::new(ErrorCode::DuplicateResource, message));
    }
    match upsertion {
        Some(upsertion) => command.set.push(stored(hash, upsertion)?),
        None => command.deleted.push(mechanism),
    }
    Ok(())
}

/// The command for a user, without any change yet.
pub(super) fn command_for(call: &Call<impl Host>, name: &str) -> Result<AlterUser, Refusal> {
    if !(1..=USER_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
        let message =
            format!("Username must have 1 to {USER_BYTES_MAX} bytes, and no control character");
        return Err(unacceptable(message));
    }
    let own = streambus_proto::tenant::split(name).map_or(name, |(_, own)| own);
    if ["", "*", "ANONYMOUS"].contains(&own) {
        let message = format!("in ACLs, User:{name} means other clients; choose another name");
        return Err(unacceptable(message));
    }
    if call.admin_user() == Some(name) {
        let message = "this is security.admin_user; change its password in security.admin_password_file on each node";
        return Err(unacceptable(message.to_owned()));
    }
    Ok(AlterUser {
        name: name.to_owned(),
        deleted: Vec::new(),
        set: Vec::new(),
        decoy_key: DecoyKey(SecretBytes(random_bytes::<32>().to_vec())),
    })
}

/// `AlterUserScramCredentials`. The changes of one user succeed or fail together. Unlike in Kafka,
/// one request may set both mechanisms of a user.
pub(crate) async fn alter_users(
    call: &Call<impl Host>,
    request: &AlterUserScramCredentialsRequest<'_>,
) -> Result<AlterUserScramCredentialsResponse<'static>, CloseReason> {
    let deletions = request
        .deletions
        .iter()
        .map(|one| (one.name, one.mechanism, None));
    let upsertions = request
        .upsertions
        .iter()
        .map(|one| (one.name.clone(), one.mechanism, Some(one)));
    let mut commands = BTreeMap::new();
    let mut steps = Steps::default();
    for (name, mechanism, upsertion) in deletions.chain(upsertions) {
        steps.take(STEPS_OF_A_COMMAND).await;
        let entry = commands.entry(name.into_owned());
        let entry = entry.or_insert_with_key(|name| command_for(call, name));
        if let Ok(command) = entry
            && let Err(refusal) = add(command, mechanism, upsertion.as_ref())
        {
            *entry = Err(refusal);
        }
    }
    let entries = commands
        .into_iter()
        .map(|(name, one)| (name, one.map(Command::from).map(Some)));
    let results = carry_out(call, entries)
        .await
        .into_iter()
        .map(|(user, outcome)| {
            let (error_code, message) = code_and_message(outcome);
            AlterUserScramCredentialsResult {
                user: user.into(),
                error_code,
                error_message: message.map(Cow::Owned),
            }
        });
    let encoding = (
        call.version,
        AlterUserScramCredentialsResponse::FLEXIBLE_FROM,
    );
    Ok(AlterUserScramCredentialsResponse {
        results: steps.array(encoding, results).await?,
        throttle_time_ms: 0,
    })
}
