//! The latest record of one key in a topic with a key index. Only StreamBus serves this.

use std::borrow::Cow;

use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::LookupKeyRequest;

use super::AsyncClient;
use crate::error::ClientError;
use crate::gathered::Gathered;
use crate::partition::TopicPartition;

/// The latest committed record of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyRecord {
    /// The number of its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: Offset,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// `None` if the key was deleted.
    pub value: Option<Vec<u8>>,
    /// Their keys and values.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl AsyncClient {
    /// Searches these partitions for a key. If several have it, the latest timestamp wins.
    ///
    /// # Errors
    /// [`ClientError`] if any of them is not searched, because it might have a later record.
    pub async fn lookup_key(
        &mut self,
        topic: &str,
        partitions: &[i32],
        key: &[u8],
    ) -> Result<Option<KeyRecord>, ClientError> {
        let partitions: Vec<_> = partitions
            .iter()
            .map(|index| TopicPartition::new(topic, *index))
            .collect();
        patiently!(self, |client| {
            let (by_leader, gaps) = client.by_leader(partitions.clone()).await;
            let mut newest: Option<KeyRecord> = None;
            for (leader, led) in Gathered::new(by_leader, gaps).whole()? {
                let request = LookupKeyRequest {
                    topic: topic.into(),
                    key: key.into(),
                    partitions: led.iter().map(|one| one.index).collect(),
                };
                let found = client.lookup_key_at(leader, &request).await?;
                newest = found
                    .into_iter()
                    .chain(newest)
                    .max_by_key(|one| one.timestamp);
            }
            Ok(newest)
        })
    }

    async fn lookup_key_at(
        &mut self,
        leader: BrokerId,
        request: &LookupKeyRequest<'_>,
    ) -> Result<Option<KeyRecord>, ClientError> {
        let reply = self.call(Some(leader), request).await?;
        let found = reply.read()?;
        ClientError::check(
            &*request.topic,
            found.error_code,
            found.error_message.as_deref(),
        )?;
        let headers = found.headers.iter();
        let headers = headers.map(|one| (one.key.into_owned(), one.value.map(Cow::into_owned)));
        Ok((found.offset >= 0).then(|| KeyRecord {
            partition: found.partition,
            offset: Offset(found.offset),
            timestamp: found.timestamp,
            value: found.value.as_deref().map(<[u8]>::to_vec),
            headers: headers.collect(),
        }))
    }
}
