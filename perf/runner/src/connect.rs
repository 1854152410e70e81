//! All connections to brokers. The load goes through the client, as an application's does.

use std::time::Duration;

use streambus_client::blocking::{Client, ClientConfig, open};
use streambus_client::driver::Stream;
use streambus_client::error::ClientError;
use streambus_client::security::Security;

pub(crate) const CLIENT_ID: &str = "streambus-perf";
/// How long connecting, a write or an answer may take.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The host and the port of a broker.
pub(crate) type Address = (String, u16);

/// A cluster, and how to log in to it.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    pub(crate) bootstrap: String,
    pub(crate) security: Security,
}

/// The leader of each partition of a topic.
#[derive(Debug, Clone)]
pub(crate) struct Routes {
    pub(crate) leaders: Vec<Address>,
}

impl Endpoint {
    pub(crate) fn plain(bootstrap: impl Into<String>) -> Self {
        Endpoint {
            bootstrap: bootstrap.into(),
            security: Security::default(),
        }
    }

    pub(crate) fn client(&self) -> Result<Client, ClientError> {
        self.client_at(&self.bootstrap, REQUEST_TIMEOUT, false)
    }

    pub(crate) fn client_at(
        &self,
        bootstrap: &str,
        timeout: Duration,
        poll: bool,
    ) -> Result<Client, ClientError> {
        let mut config = ClientConfig {
            client_id: CLIENT_ID.to_owned(),
            poll,
            ..ClientConfig::default()
        };
        config.connection.request_timeout_ms = timeout.as_millis() as u64;
        // The workload bounds the requests in flight.
        config.connection.in_flight_max = usize::MAX;
        config.connect_timeout = config.connect_timeout.min(timeout);
        Client::connect_securely(bootstrap, config, self.security.clone())
    }

    /// Asks for the leaders of a topic.
    pub(crate) fn routes(&self, topic: &str) -> Result<Routes, ClientError> {
        let mut client = self.client()?;
        let found = client.wait_for_topic(topic)?;
        let leaders = found.partitions.values().map(|partition| {
            let broker = client.router().broker(partition.leader?)?;
            Some((broker.host.clone(), broker.port))
        });
        let leaders = leaders.collect::<Option<_>>();
        Ok(Routes {
            leaders: leaders.ok_or(ClientError::GaveUp(format!("{topic} lacks a leader")))?,
        })
    }

    /// Connects to one broker, asks for its versions, and logs in.
    pub(crate) fn open(
        &self,
        (host, port): &Address,
        timeout: Duration,
    ) -> Result<Box<dyn Stream>, ClientError> {
        open(host, *port, timeout, &self.security)
    }
}

pub(crate) fn address_text((host, port): &Address) -> String {
    format!("{host}:{port}")
}
