//! Warns that the topics of the source's tenants do not follow.

use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ClientConfig};
use streambus_proto::messages::DescribeMirrorsRequest;
use streambus_proto::tenant::ALL_TENANTS_CLIENT;

use super::Follower;
use crate::error::Result;
use crate::source::client_config;

/// It takes a connection of its own, and tenants are seldom created.
const COUNTED_EVERY: Duration = Duration::from_mins(5);

impl Follower {
    pub(super) fn note_tenants(&mut self) {
        if self
            .tenants_counted
            .is_some_and(|at| at.elapsed() < COUNTED_EVERY)
        {
            return;
        }
        self.tenants_counted = Some(Instant::now());
        if let Ok(count) = self.topics_of_tenants() {
            let note = format!(
                "topics of the source's tenants are left out ({count}): a link copies one tenant, that of its user"
            );
            self.note("tenants", (count > 0).then_some(note).into_iter().collect());
        }
    }

    /// Fails for Kafka, which has no tenants. Only an operator of the source sees any.
    fn topics_of_tenants(&mut self) -> Result<usize> {
        self.source
            .client()?
            .version_of::<DescribeMirrorsRequest<'_>>(None)?;
        let config = ClientConfig {
            client_id: ALL_TENANTS_CLIENT.to_owned(),
            ..client_config()
        };
        let security = self.link.security.clone();
        let mut client = Client::connect_securely(&self.link.settings.source, config, security)?;
        let topics = client.metadata(None)?.topics;
        Ok(topics
            .iter()
            .filter(|topic| topic.name.contains('/'))
            .count())
    }
}
