//! The schemas that a cluster has.

use streambus_client::blocking::{Client, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_schemas::RegistryIds;

use super::{is_final, settings};

/// The registry in this topic, which is empty if the cluster lacks the topic. `None` if the user
/// may not read it.
pub(crate) fn read(
    client: &mut Client,
    topic: &str,
    is_listed: bool,
) -> Result<Option<RegistryIds>, ClientError> {
    if !is_listed {
        // A listing leaves out what the user may not see.
        let is_hidden = settings::is_denied(client, topic);
        return Ok((!is_hidden).then(RegistryIds::default));
    }
    match read_topic(client, topic) {
        Err(error) if is_final(&error) => Ok(None),
        ids => ids.map(Some),
    }
}

fn read_topic(client: &mut Client, topic: &str) -> Result<RegistryIds, ClientError> {
    let mut ids = RegistryIds::default();
    let partition = TopicPartition::new(topic, 0);
    let range = client.log_range(&partition, Isolation::ReadCommitted)?;
    let cursor = RangeCursor::new(partition, range, Isolation::ReadCommitted);
    client.read_range(cursor, |_, record| ids.apply(record.key, record.value))?;
    Ok(ids)
}
