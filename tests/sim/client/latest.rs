//! Asks for the latest records of keys.

use streambus_client::partition::TopicPartition;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::FetchLatestRequest;
use streambus_proto::messages::fetch_latest_request::SoughtKey;

use super::{CallError, Client};
use crate::checkers::latest::LatestAnswer;
use crate::checkers::views::ShownRecord;

impl Client {
    /// Asks one broker for these keys of a partition, or for all.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn fetch_latest(
        &self,
        broker: BrokerId,
        partition: &TopicPartition,
        keys: Option<&[Vec<u8>]>,
    ) -> Result<LatestAnswer, CallError> {
        let sought = |key: &Vec<u8>| SoughtKey {
            key: key.clone().into(),
        };
        let request = FetchLatestRequest {
            topic: (*partition.topic).into(),
            partitions: vec![partition.index].into(),
            keys: keys.map(|keys| keys.iter().map(sought).collect()),
        };
        let reply = self.call(Some(broker), &request).await?;
        let response = reply.read()?;
        CallError::check(response.error_code)?;
        let answer = response.partitions.iter().next().unwrap_or_default();
        CallError::check(answer.error_code)?;
        let records = answer.records.iter().map(|one| {
            let record = ShownRecord {
                key: one.key.to_vec(),
                value: one.value.as_deref().map(<[u8]>::to_vec),
                timestamp: one.timestamp,
            };
            (Offset(one.offset), record)
        });
        Ok(LatestAnswer {
            next: Offset(answer.next_offset),
            records: records.collect(),
        })
    }
}
