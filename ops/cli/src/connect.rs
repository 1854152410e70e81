//! Connects to the cluster that a command operates on.

use std::time::{Duration, Instant};

use streambus_client::{
    blocking::{Client, ClientConfig},
    error::ClientError,
    router::Topic,
};

use crate::CliError;

/// The default address of a broker.
pub(crate) const BOOTSTRAP: &str = "127.0.0.1:9092";
/// The variable that replaces it.
pub(crate) const BOOTSTRAP_VARIABLE: &str = "STREAMBUS_BOOTSTRAP";
/// How long to wait for a broker. Shorter than a service would wait, because a person is watching.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long to ask again if a broker closes the connection instead of describing a topic.
const METADATA_WITHIN: Duration = Duration::from_secs(3);

/// The default of `--bootstrap`.
pub(crate) fn local_broker() -> String {
    from_variable().unwrap_or_else(|| BOOTSTRAP.to_owned())
}

/// An empty variable counts as unset. One that is not text is refused as an address.
fn from_variable() -> Option<String> {
    let value = std::env::var_os(BOOTSTRAP_VARIABLE).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

pub(crate) fn connect(bootstrap: &str) -> Result<Client, CliError> {
    check_addresses(bootstrap)?;
    let config = ClientConfig {
        client_id: "streambus-cli".to_owned(),
        connect_timeout: PATIENCE,
        patience: PATIENCE,
        ..ClientConfig::default()
    };
    Ok(Client::connect(bootstrap, config)?)
}

/// Checks that each address has a host and a port.
fn check_addresses(bootstrap: &str) -> Result<(), CliError> {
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
        CliError::Refused(format!(
            "topic {name} does not exist; `streambus topic list` shows those that do, `streambus \
             topic create {name}` makes it"
        ))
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
