//! What a backup asks of a cluster, and what a restore tells it. All goes over Kafka's protocol.

pub(crate) mod groups;
pub(crate) mod logs;
pub(crate) mod rights;
pub(crate) mod settings;
pub(crate) mod tenants;

use std::time::{Duration, Instant};

use streambus_cli::CliError;
use streambus_cli::connect::connect_as;
use streambus_client::blocking::Client;
use streambus_client::error::{ClientError, Refusal};
use streambus_client::reaction::{Reaction, reaction};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, split};

/// How long a call is tried again. Electing a new controller and then a leader takes far less.
const PATIENCE: Duration = Duration::from_mins(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A client that also sees the topics and users of tenants, if its user is an operator.
pub(crate) fn connect(bootstrap: &str) -> Result<Client, CliError> {
    connect_as(bootstrap, &format!("{ALL_TENANTS_CLIENT}-backup"))
}

/// The tenant in the name of a topic or a user. `None` for the default tenant.
pub(crate) fn tenant_of(name: &str) -> Option<&str> {
    split(name).map(|(id, _)| id)
}

/// Whether a topic holds the schemas of the cluster or of a tenant.
pub(crate) fn holds_schemas(topic: &str) -> bool {
    split(topic).map_or(topic, |(_, own)| own) == "_schemas"
}

/// Tries until the call works, fails for good, or patience ends.
pub(crate) fn patiently<T>(
    client: &mut Client,
    mut attempt: impl FnMut(&mut Client) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let began = Instant::now();
    loop {
        match attempt(client) {
            Err(error) if may_pass(&error) && began.elapsed() < PATIENCE => {
                std::thread::sleep(RETRY_PAUSE);
            }
            ended => return ended,
        }
    }
}

fn may_pass(error: &ClientError) -> bool {
    match error {
        ClientError::Transport(_) | ClientError::GaveUp(_) => true,
        ClientError::Refused { refusal, .. } => reaction(refusal.code) != Reaction::GiveUp,
        _ => false,
    }
}

/// Turns the code of a response into an error, unless it says that all is well.
pub(crate) fn check(what: &str, code: i16, message: Option<&str>) -> Result<(), ClientError> {
    match ErrorCode::from_i16(code) {
        ErrorCode::None => Ok(()),
        code => Err(ClientError::Refused {
            what: what.to_owned(),
            refusal: Refusal {
                code,
                message: message.filter(|text| !text.is_empty()).map(str::to_owned),
            },
        }),
    }
}

/// The code with which the broker has refused a call.
pub(crate) fn code_of(error: &ClientError) -> Option<ErrorCode> {
    match error {
        ClientError::Refused { refusal, .. } => Some(refusal.code),
        _ => None,
    }
}

/// The error for a response that lacks what was asked for. The call is tried again.
pub(crate) fn unanswered(what: &str) -> ClientError {
    ClientError::GaveUp(format!("the broker's answer leaves {what} out"))
}
