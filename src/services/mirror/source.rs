//! A connection to the source, behind a circuit breaker.

use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ClientConfig, TransportError};
use streambus_client::error::ClientError;
use streambus_client::mirror::ANSWER_BYTES_MAX;
use streambus_client::security::Security;
use streambus_rules::breaker::{Breaker, BreakerSettings};
use streambus_telemetry::MirrorMetrics;

use crate::error::{MirrorError, Result};
use crate::link::ActiveLink;
use crate::requests::all_tenants_client_id;
use crate::settings::LinkSettings;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A source that is down gets one attempt in this time from each thread.
const BREAKER: BreakerSettings = BreakerSettings {
    failures: 3,
    successes: 1,
    open: Duration::from_secs(2),
    call: CONNECT_TIMEOUT,
};

/// The client settings for both clusters. With `sees_tenants`, the client asks to see the topics of
/// all tenants.
pub(crate) fn client_config(sees_tenants: bool) -> ClientConfig {
    let mut config = ClientConfig {
        client_id: if sees_tenants {
            all_tenants_client_id()
        } else {
            "streambus-mirror".to_owned()
        },
        connect_timeout: CONNECT_TIMEOUT,
        patience: Duration::from_secs(3),
        ..ClientConfig::default()
    };
    config.connection.frame_bytes_max = ANSWER_BYTES_MAX;
    config
}

/// Connects to a source. An error names the likely cause.
pub(crate) fn connect(settings: &LinkSettings, security: &Security) -> Result<Client> {
    let address = &settings.source;
    Client::connect_securely(
        address,
        client_config(!settings.tenants.is_empty()),
        security.clone(),
    )
    .map_err(|error| {
        let hint = match error {
            ClientError::Protocol(_) | ClientError::Transport(TransportError::Closed) => {
                "; if it needs TLS or a login, give --source-profile, or `security` over HTTP"
            }
            _ => "",
        };
        MirrorError::Conflict(format!(
            "the source {address} cannot be used: {error}{hint}"
        ))
    })
}

/// One thread's client of the source. Connects at its first request, and again after a failure.
pub(crate) struct SourceClient {
    settings: LinkSettings,
    security: Security,
    client: Option<Client>,
    breaker: Breaker,
    /// The zero of the breaker's clock.
    began: Instant,
    metrics: MirrorMetrics,
    last_failure: String,
}

impl SourceClient {
    pub(crate) fn new(address: String, link: &ActiveLink) -> SourceClient {
        SourceClient {
            settings: LinkSettings {
                source: address,
                ..link.settings.clone()
            },
            security: link.security.clone(),
            client: None,
            breaker: Breaker::SOUND,
            began: Instant::now(),
            metrics: link.metrics.clone(),
            last_failure: String::new(),
        }
    }

    /// Runs `requests`, and counts any error as a failure of the source. While the circuit breaker
    /// is open, sends nothing and returns the last failure again.
    pub(crate) fn request<T>(
        &mut self,
        requests: impl FnOnce(&mut Client) -> Result<T>,
    ) -> Result<T> {
        if !self.breaker.admits(BREAKER, self.began.elapsed()) {
            return Err(MirrorError::Conflict(self.last_failure.clone()));
        }
        let client = match self.client.take() {
            Some(client) => Ok(client),
            None => connect(&self.settings, &self.security),
        };
        let outcome = client.and_then(|client| requests(self.client.insert(client)));
        match &outcome {
            Ok(_) => self.breaker.succeeded(BREAKER),
            Err(error) => {
                self.breaker.failed(BREAKER, self.began.elapsed());
                self.metrics.failures.increment(1);
                self.client = None;
                self.last_failure = error.to_string();
            }
        }
        outcome
    }

    /// The connected client, for requests whose errors must not count as failures of the source.
    /// Fails unless the last [`SourceClient::request`] has succeeded.
    pub(crate) fn client(&mut self) -> Result<&mut Client> {
        let failed = || MirrorError::Conflict(self.last_failure.clone());
        self.client.as_mut().ok_or_else(failed)
    }
}
