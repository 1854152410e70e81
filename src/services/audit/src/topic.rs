//! The audit log as a topic with one partition. A service of each node writes to it.

use std::sync::Arc;
use std::time::Duration;

use streambus_client::driver::{AsyncClient, ClientConfig, InProcess, NewTopic};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::in_process::{Caller, Entry};
use streambus_settings::security::AuditConfig;
use tokio::runtime::Runtime;

use crate::{AuditError, Output};

/// How long one attempt may take. A stop waits for it.
const PATIENCE: Duration = Duration::from_secs(3);

pub(crate) struct AuditTopic {
    runtime: Runtime,
    transport: InProcess,
    topic: NewTopic,
    /// `None` after a failure.
    client: Option<AsyncClient>,
}

impl AuditTopic {
    pub(crate) fn new(
        node: Arc<dyn Entry>,
        config: &AuditConfig,
    ) -> Result<AuditTopic, AuditError> {
        let caller = Caller::service("audit", None);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        Ok(AuditTopic {
            runtime: runtime.map_err(AuditError::Runtime)?,
            transport: InProcess::new(node, caller),
            topic: NewTopic {
                name: config.topic.clone(),
                partitions: Some(1),
                configs: vec![
                    ("retention.ms".to_owned(), config.retention_ms.to_string()),
                    // Otherwise whoever may set the cluster's default could trim the log.
                    ("retention.bytes".to_owned(), "-1".to_owned()),
                    ("cleanup.policy".to_owned(), "delete".to_owned()),
                ],
                ..NewTopic::default()
            },
            client: None,
        })
    }

    async fn connect(&self) -> Result<AsyncClient, ClientError> {
        let config = ClientConfig {
            client_id: "streambus-audit".to_owned(),
            connect_timeout: PATIENCE,
            patience: PATIENCE,
            ..ClientConfig::default()
        };
        let mut client = AsyncClient::in_process(self.transport.clone(), config).await?;
        client.ensure_topic(&self.topic).await?;
        client.wait_for_topic(&self.topic.name).await?;
        Ok(client)
    }

    /// Returns the client if it can be used again.
    async fn send(
        &self,
        client: Option<AsyncClient>,
        lines: &[String],
    ) -> Result<AsyncClient, ClientError> {
        let mut client = match client {
            Some(client) => client,
            None => self.connect().await?,
        };
        // Each batch would take a producer id of its own, which the partition keeps for days.
        let config = ProducerConfig {
            idempotent: false,
            in_flight_max: 1,
            ..ProducerConfig::default()
        };
        let mut producer = client.producer(config);
        let partition = TopicPartition::new(&*self.topic.name, 0);
        for line in lines {
            producer.send(&partition, None, line.as_bytes()).await?;
        }
        producer.flush().await?;
        drop(producer);
        Ok(client)
    }
}

impl Output for AuditTopic {
    fn write(&mut self, lines: &[String]) -> Result<(), String> {
        let client = self.client.take();
        let attempt =
            async { tokio::time::timeout(PATIENCE, Box::pin(self.send(client, lines))).await };
        let sent = self
            .runtime
            .block_on(attempt)
            .map_err(|_| "no answer in time".to_owned());
        let sent = sent.and_then(|sent| sent.map_err(|error| error.to_string()));
        self.client = Some(sent.map_err(|error| format!("topic {}: {error}", self.topic.name))?);
        Ok(())
    }
}
