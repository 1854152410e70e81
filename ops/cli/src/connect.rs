//! Connects to the cluster that a command operates on.

use std::time::Duration;

use streambus_client::blocking::{Client, ClientConfig, TransportError};
use streambus_client::error::ClientError;
use streambus_client::security::Security;
use streambus_proto::tenant::ALL_TENANTS_CLIENT;
use streambus_terminal::bootstrap::{BOOTSTRAP, BOOTSTRAP_VARIABLE, from_variable};
use streambus_terminal::profile;

use crate::CliError;

const CLIENT_ID: &str = "streambus-cli";
/// How long to wait for a broker. Shorter than a service would wait, because a person is watching.
const PATIENCE: Duration = Duration::from_secs(10);
/// A new leader knows its offsets within this time.
pub(crate) const BRIEF_PATIENCE: Duration = Duration::from_secs(2);

/// Connects with the security of the current profile.
///
/// # Errors
/// [`CliError`], ready to be printed.
pub fn connect(bootstrap: &str) -> Result<Client, CliError> {
    connect_as(bootstrap, CLIENT_ID)
}

/// As [`connect`]. An operator then also sees the topics and users of tenants, as `ID/NAME`.
///
/// # Errors
/// [`CliError`], ready to be printed.
pub fn connect_to_all(bootstrap: &str) -> Result<Client, CliError> {
    connect_as(bootstrap, &format!("{ALL_TENANTS_CLIENT}-{CLIENT_ID}"))
}

/// As [`connect`], with another client id.
///
/// # Errors
/// [`CliError`], ready to be printed.
pub fn connect_as(bootstrap: &str, client_id: &str) -> Result<Client, CliError> {
    connect_within(bootstrap, client_id, PATIENCE)
}

/// As [`connect`], for questions whose answers may also stay unknown.
pub(crate) fn connect_briefly(bootstrap: &str) -> Result<Client, CliError> {
    connect_within(bootstrap, CLIENT_ID, BRIEF_PATIENCE)
}

/// Connects to a second cluster, which gets no credentials of the current profile.
pub(crate) fn connect_other(bootstrap: &str, security: Security) -> Result<Client, ClientError> {
    Client::connect_securely(bootstrap, config(CLIENT_ID, PATIENCE), security)
}

fn config(client_id: &str, patience: Duration) -> ClientConfig {
    ClientConfig {
        client_id: client_id.to_owned(),
        connect_timeout: patience,
        patience,
        ..ClientConfig::default()
    }
}

fn connect_within(
    bootstrap: &str,
    client_id: &str,
    patience: Duration,
) -> Result<Client, CliError> {
    check_addresses(bootstrap)?;
    let security = profile::current()?.security;
    let has_tls = security.tls.is_some();
    let lacks = match (&security.tls, &security.login) {
        (None, None) => "TLS or a login",
        (None, Some(_)) => "TLS",
        (Some(_), None) => "a login",
        (Some(_), Some(_)) => "a certificate of the client",
    };
    Client::connect_securely(bootstrap, config(client_id, patience), security).map_err(|error| match error {
        // The alert of a listener with TLS looks like the length of a huge answer.
        ClientError::Protocol(_) if !has_tls => CliError::Refused(format!(
            "{bootstrap} speaks TLS, or is no Kafka broker; for TLS, give a --profile: see `streambus profile create --help`"
        )),
        ClientError::Transport(TransportError::Closed) | ClientError::Protocol(_) => CliError::Refused(format!(
            "{error}; if {bootstrap} needs {lacks}, give a --profile with that: see `streambus profile create --help`; a broker also closes the connections of a tenant that is suspended or does not exist, or is at its quota of connections; a node at its own limit of connections or open files says so in its log"
        )),
        error => error.into(),
    })
}

/// Checks that each address has a host and a port.
pub(crate) fn check_addresses(bootstrap: &str) -> Result<(), CliError> {
    let is_address = |address: &str| {
        let parts = address.trim().rsplit_once(':');
        parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    };
    let is_from_variable = from_variable().is_some_and(|value| value == bootstrap);
    let source = if is_from_variable {
        BOOTSTRAP_VARIABLE
    } else {
        "--bootstrap"
    };
    match bootstrap.split(',').find(|address| !is_address(address)) {
        None => Ok(()),
        Some(wrong) => Err(CliError::Refused(format!(
            "{source} {wrong} is refused: it must be HOST:PORT, for instance {BOOTSTRAP}"
        ))),
    }
}

/// Splits `NAME=VALUE`.
pub(crate) fn pair(flag: &str, text: &str) -> Result<(String, String), CliError> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(CliError::Refused(format!(
            "{flag} {text} is refused: it must be NAME=VALUE"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_needs_its_port() {
        // Proves: what is no address is refused with an example, whichever of several it is.
        for good in ["localhost:9092", "a:1,b:2", "[::1]:9092", "a:1, b:2"] {
            assert!(check_addresses(good).is_ok(), "{good}");
        }
        for wrong in ["", "localhost", ":9092", "a:1,b", "a:http", "a:70000"] {
            let error = check_addresses(wrong).map_err(|error| error.to_string());
            let error = error.err().unwrap_or_default();
            assert!(
                error.ends_with("for instance 127.0.0.1:9092"),
                "{wrong}: {error}"
            );
        }
    }
}
