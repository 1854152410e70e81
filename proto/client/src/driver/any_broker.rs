//! The connection for requests that any broker answers, and how it leaves a frozen node.
//!
//! A frozen node accepts connections and answers nothing. So the others are tried after a short
//! silence, and only then does an address get its whole timeout.

use std::time::Duration;

use streambus_proto::api::ApiKey;

use super::link::{Address, Link, LinkConfig};
use super::transport::Pending;
use super::{AsyncClient, TransportError, fencing::SILENCE_MS};
use crate::connection::Answer;
use crate::error::ClientError;

/// After this many silent addresses, the client's own network is the likely cause.
const SILENT_IN_A_ROW_MAX: usize = 4;

/// Whether any broker gives the same answer, and asking twice does no harm.
pub(super) fn is_for_any(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::Metadata
            | ApiKey::FindCoordinator
            | ApiKey::InitProducerId
            | ApiKey::DescribeCluster
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeAcls
            | ApiKey::DescribeClientQuotas
            | ApiKey::DescribeMirrors
    )
}

impl AsyncClient {
    /// Connects to the first that answers of the bootstrap addresses and the brokers known.
    pub(super) fn link_to_any(&mut self) -> Pending<'_, Result<Link, ClientError>> {
        Box::pin(async move {
            let config = self.config.of_link();
            let mut addresses = self.pool.addresses();
            let mut last = ClientError::GaveUp("no broker's address is known".to_owned());
            if addresses.len() > 1 && config.connection.request_timeout_ms > SILENCE_MS {
                match self.link_in_a_hurry(&mut addresses).await {
                    Ok(link) => return Ok(link),
                    Err(error) => last = error,
                }
            }
            // Otherwise a silent cluster would cost the timeout once for each of its brokers.
            let end_ms = self
                .now_ms()
                .saturating_add(config.connection.request_timeout_ms);
            for (host, port) in addresses {
                match Link::open(&*self.transport, &host, port, &config, self.clock).await {
                    Ok(link) => return Ok(link),
                    Err(error) => last = error,
                }
                if config.connection.request_timeout_ms > SILENCE_MS && self.now_ms() >= end_ms {
                    self.pool.note_silent((host, port));
                    break;
                }
            }
            Err(last)
        })
    }

    /// Gives each address a short time. Removes those that fail for another reason.
    pub(super) async fn link_in_a_hurry(
        &mut self,
        addresses: &mut Vec<Address>,
    ) -> Result<Link, ClientError> {
        let mut last = ClientError::from(TransportError::TimedOut);
        let mut place = 0;
        while let Some(address) = addresses.get(place).filter(|_| place < SILENT_IN_A_ROW_MAX) {
            let opened = match self.greet(address).await {
                Ok(Some((link, asked))) => link.finish(&*self.transport, asked).await,
                Ok(None) => {
                    self.pool.note_silent(address.clone());
                    place += 1;
                    continue;
                }
                Err(error) => Err(error),
            };
            match opened {
                Ok(link) => return Ok(link),
                Err(error) => last = error,
            }
            addresses.remove(place);
        }
        Err(last)
    }

    /// Begins a link. `None` if the address is silent.
    async fn greet(&self, (host, port): &Address) -> Result<Option<(Link, i32)>, ClientError> {
        let short = Duration::from_millis(SILENCE_MS);
        let config = LinkConfig {
            connect_timeout: self.config.connect_timeout.min(short),
            ..self.config.of_link()
        };
        let begun = Link::begin(&*self.transport, host, *port, &config, self.clock).await;
        let (mut link, asked) = match begun {
            Err(ClientError::Transport(error)) if error.is_silence() => return Ok(None),
            begun => begun?,
        };
        link.set_write_timeout(self.config.connect_timeout);
        let answers = link.is_answered_within(asked, SILENCE_MS).await?;
        Ok(answers.then_some((link, asked)))
    }

    /// Waits for the answer to a request [for any broker](is_for_any) that was just sent. `None`
    /// if its broker is frozen, and another one has taken its place.
    pub(super) async fn answer_of_any(&mut self, id: i32) -> Result<Option<Answer>, ClientError> {
        let mut link = self.first.take().expect("it has just sent");
        let mut silence_ms = link.silence_ms();
        loop {
            let answered = link.is_answered_within(id, silence_ms).await;
            if answered.inspect_err(|_| self.router.suspect())? {
                return self.first.insert(link).answer(id).await.map(Some);
            }
            silence_ms = silence_ms.saturating_mul(2);
            let mut others = self.pool.addresses();
            others.retain(|other| other != link.address());
            // A broker that is only slow, or that throttles this client, still greets.
            if others.is_empty() || matches!(self.greet(link.address()).await, Ok(Some(_))) {
                continue;
            }
            self.pool.note_silent(link.address().clone());
            if let Ok(other) = self.link_in_a_hurry(&mut others).await {
                self.first = Some(other);
                return Ok(None);
            }
        }
    }
}
