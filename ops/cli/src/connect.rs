//! Connects to the cluster that a command operates on.

use std::time::{Duration, Instant};

use streambus_client::{
    blocking::{Client, ClientConfig, TransportError},
    error::ClientError,
    router::Topic,
};
use streambus_proto::{
    error_code::ErrorCode,
    messages::{MetadataRequest, metadata_request::MetadataRequestTopic},
    tenant::ALL_TENANTS_CLIENT,
};
pub use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::bootstrap::{BOOTSTRAP, BOOTSTRAP_VARIABLE, from_variable};

use crate::{CliError, profile};

const CLIENT_ID: &str = "streambus-cli";
/// How long to wait for a broker. Shorter than a service would wait, because a person is watching.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long to ask again if a broker closes the connection instead of describing a topic.
const METADATA_WITHIN: Duration = Duration::from_secs(3);

/// Connects with the security of the current profile.
///
/// # Errors
/// [`CliError`], ready to be printed.
pub fn connect(bootstrap: &str) -> Result<Client, CliError> {
    connect_as(bootstrap, CLIENT_ID)
}

/// As [`connect`]. An operator then also sees the topics and users of tenants, as `ID/NAME`.
pub(crate) fn connect_to_all(bootstrap: &str) -> Result<Client, CliError> {
    connect_as(bootstrap, &format!("{ALL_TENANTS_CLIENT}-{CLIENT_ID}"))
}

/// As [`connect`], with another client id.
///
/// # Errors
/// [`CliError`], ready to be printed.
pub fn connect_as(bootstrap: &str, client_id: &str) -> Result<Client, CliError> {
    check_addresses(bootstrap)?;
    let config = ClientConfig {
        client_id: client_id.to_owned(),
        connect_timeout: PATIENCE,
        patience: PATIENCE,
        ..ClientConfig::default()
    };
    let security = profile::current()?.security;
    let has_tls = security.tls.is_some();
    let lacks = match (&security.tls, &security.login) {
        (None, None) => "TLS or a login",
        (None, Some(_)) => "TLS",
        (Some(_), None) => "a login",
        (Some(_), Some(_)) => "a certificate of the client",
    };
    Client::connect_securely(bootstrap, config, security).map_err(|error| match error {
        // The alert of a listener with TLS looks like the length of a huge answer.
        ClientError::Protocol(_) if !has_tls => CliError::Refused(format!(
            "{bootstrap} speaks TLS, or is no Kafka broker; for TLS, give a --profile: see `streambus profile create --help`"
        )),
        ClientError::Transport(TransportError::Closed) | ClientError::Protocol(_) => CliError::Refused(format!(
            "{error}; if {bootstrap} needs {lacks}, give a --profile with that: see `streambus profile create --help`; a broker also closes the connections of a tenant that is suspended or does not exist, or is at its quota of connections"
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

/// Finds a topic, which must exist.
pub(crate) fn find_topic(client: &mut Client, name: &str) -> Result<Topic, CliError> {
    let began = Instant::now();
    let found = loop {
        match client.metadata(Some(&[name])) {
            // A node that has outlived most voters closes the connection for two seconds at a time.
            Err(ClientError::Transport(_)) if began.elapsed() < METADATA_WITHIN => {
                std::thread::sleep(METADATA_WITHIN / 30);
            }
            answer => break answer?.topics,
        }
    };
    if found.iter().any(|topic| topic.partitions.is_empty()) {
        return Err(CliError::Refused(format!(
            "the broker knows no partition of topic {name}; `streambus cluster health` shows whether it has a controller"
        )));
    }
    found.into_iter().find(|topic| &*topic.name == name).ok_or_else(|| {
        if is_denied(client, name) {
            return CliError::Refused(format!(
                "the user may not see topic {name}; an admin's `streambus acl explain` shows why"
            ));
        }
        CliError::Refused(format!(
            "topic {name} does not exist; `streambus topic list` shows those that do, `streambus \
             topic create {name}` makes it"
        ))
    })
}

/// A view of the cluster leaves out a topic that is denied, like one that does not exist.
fn is_denied(client: &mut Client, name: &str) -> bool {
    let topic = MetadataRequestTopic {
        name: Some(name.into()),
        ..Default::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![topic].into()),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let denied = ErrorCode::TopicAuthorizationFailed;
    client.call(None, &request).is_ok_and(|reply| {
        reply.read().is_ok_and(|answer| {
            answer
                .topics
                .iter()
                .any(|topic| ErrorCode::from_i16(topic.error_code) == denied)
        })
    })
}

/// The error for a partition that does not exist.
pub(crate) fn no_partition(topic: &str, partition: i32, count: usize) -> CliError {
    let has = match count {
        1 => "partition 0 only".to_owned(),
        count => format!("partitions 0 to {}", count.saturating_sub(1)),
    };
    CliError::Refused(format!(
        "--partition {partition} is refused: topic {topic} has {has}"
    ))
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
