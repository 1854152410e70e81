//! Links and mirrored topics. Only StreamBus serves these calls.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::alter_mirror_link_request::{AlterMirrorLinkRequest, LinkOption};
use streambus_proto::messages::mirror_append_request::{
    MirrorAppendPartition, MirrorAppendRequest,
};
use streambus_proto::messages::{DescribeMirrorsRequest, SettleMirrorRequest};
use streambus_proto::records::Batches;
use streambus_proto::wire::Records;

use super::AsyncClient;
use super::ConfigResource;
use crate::error::ClientError;
use crate::mirror::{MirrorChange, MirrorPosition, MirrorQuery, MirroredTopic, Mirrors};
use crate::partition::TopicPartition;

/// How long a leader waits for its replicas in one request.
const REPLICAS_TIMEOUT_MS: i32 = 5_000;

impl AsyncClient {
    /// The links and the mirrored topics.
    ///
    /// # Errors
    /// [`ClientError::Unsupported`] if the cluster is Kafka, or an earlier release.
    pub async fn describe_mirrors(&mut self, query: &MirrorQuery) -> Result<Mirrors, ClientError> {
        let names = query.topics.as_ref();
        let request = DescribeMirrorsRequest {
            topics: names.map(|names| names.iter().map(|name| name.clone().into()).collect()),
            with_forks: query.with_forks,
            with_secrets: query.with_secrets,
            catches_up: query.catches_up,
            known_index: query.known_index.unwrap_or(-1),
        };
        patiently!(self, |client| {
            let reply = client.call(None, &request).await?;
            let answer = reply.read()?;
            ClientError::check(
                "mirrors",
                answer.error_code,
                answer.error_message.as_deref(),
            )?;
            Ok(Mirrors::from(&answer))
        })
    }

    /// Creates a link, or replaces its options. A secret of `None` keeps the link's secret, and an
    /// empty one removes it. An expected revision of 0 means that the link must not exist.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `INVALID_UPDATE_VERSION` if the revision is another.
    pub async fn put_mirror_link(
        &mut self,
        name: &str,
        options: &BTreeMap<String, String>,
        secret: Option<&[u8]>,
        expected_revision: Option<i64>,
    ) -> Result<(), ClientError> {
        let option = |(name, value): (&String, &String)| LinkOption {
            name: name.clone().into(),
            value: value.clone().into(),
        };
        let request = AlterMirrorLinkRequest {
            name: name.into(),
            expected_revision: expected_revision.unwrap_or(-1),
            options: options.iter().map(option).collect(),
            secret: secret.map(Into::into),
            ..AlterMirrorLinkRequest::default()
        };
        self.alter_link(&request).await
    }

    /// Deletes a link. Its topics that are still mirrors are stopped, and stay read-only.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `RESOURCE_NOT_FOUND` if there is no such link.
    pub async fn delete_mirror_link(&mut self, name: &str) -> Result<(), ClientError> {
        let request = AlterMirrorLinkRequest {
            name: name.into(),
            deletes: true,
            ..AlterMirrorLinkRequest::default()
        };
        self.alter_link(&request).await
    }

    async fn alter_link(
        &mut self,
        request: &AlterMirrorLinkRequest<'_>,
    ) -> Result<(), ClientError> {
        patiently!(self, |client| {
            let reply = client.call(None, request).await?;
            let answer = reply.read()?;
            let what = format!("link {}", request.name);
            ClientError::check(what, answer.error_code, answer.error_message.as_deref())
        })
    }

    /// Changes the state of a topic, or with `validate_only` only says whether it would.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `POLICY_VIOLATION` if the topic's state does not allow it.
    pub async fn alter_mirror(
        &mut self,
        topic: &str,
        change: &MirrorChange,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let request = change.request(topic, validate_only);
        patiently!(self, |client| {
            let reply = client.call(None, &request).await?;
            let answer = reply.read()?;
            ClientError::check(topic, answer.error_code, answer.error_message.as_deref())
        })
    }

    /// Completes a switch or a cut, whoever began it. Returns the topic with its forks. A topic in
    /// any other state is only described.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with what the topic waits for. Call this again then.
    pub async fn settle_mirror(&mut self, topic: &str) -> Result<MirroredTopic, ClientError> {
        patiently!(self, |client| {
            let found = client.mirrored_topic(topic).await?;
            if !found.state.is_unsettled() {
                return Ok(found);
            }
            let view = client.metadata(Some(&[topic])).await?;
            let partitions = view.topics.iter().flat_map(|one| one.partitions.values());
            let leaders: BTreeSet<BrokerId> = partitions.filter_map(|one| one.leader).inserted();
            let request = SettleMirrorRequest {
                topic_id: found.id,
                timeout_ms: REPLICAS_TIMEOUT_MS,
            };
            for leader in leaders {
                let reply = client.call(Some(leader), &request).await?;
                let answer = reply.read()?;
                ClientError::check(topic, answer.error_code, answer.error_message.as_deref())?;
            }
            let found = client.mirrored_topic(topic).await?;
            if found.state.is_unsettled() {
                let message = format!("it is {} until each partition has a leader", found.state);
                return Err(ClientError::refused(
                    topic,
                    ErrorCode::LeaderNotAvailable,
                    message,
                ));
            }
            Ok(found)
        })
    }

    async fn mirrored_topic(&mut self, topic: &str) -> Result<MirroredTopic, ClientError> {
        let query = MirrorQuery {
            topics: Some(vec![topic.to_owned()]),
            with_forks: true,
            catches_up: true,
            ..MirrorQuery::default()
        };
        let found = self.describe_mirrors(&query).await?.topics.pop();
        let message = "no mirrored topic has this name".to_owned();
        found.ok_or_else(|| ClientError::refused(topic, ErrorCode::ResourceNotFound, message))
    }

    /// Appends whole batches as they are, if the log ends at `expected_end`. Returns once they are
    /// committed. An empty log first moves forward to `log_start`, or to the first batch if that
    /// begins earlier. After a lost answer, it sends only the batches that the log lacks.
    ///
    /// # Errors
    /// [`ClientError::Refused`]: `OFFSET_OUT_OF_RANGE` if the log ends elsewhere,
    /// `POLICY_VIOLATION` if the topic is not mirroring, `INVALID_RECORD` for a damaged batch.
    pub async fn mirror_append(
        &mut self,
        partition: &TopicPartition,
        expected_end: Offset,
        log_start: Option<Offset>,
        batches: &[u8],
    ) -> Result<MirrorPosition, ClientError> {
        let mut is_repeated = false;
        patiently!(self, |client| {
            let mut end = expected_end;
            let mut rest = batches;
            if std::mem::replace(&mut is_repeated, true) {
                let position = client.append_once(partition, None, None, &[]).await?;
                if let Some(lacking) = lacking(batches, position).filter(|_| position.log_end > end)
                {
                    (end, rest) = (position.log_end, lacking);
                }
            }
            client
                .append_once(partition, Some(end), log_start, rest)
                .await
        })
    }

    /// Where a partition stands, once its whole log is committed. The topic must be a mirror or
    /// read-only. A read-only partition grows no more if its last stable offset is its log end.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `POLICY_VIOLATION` if the topic is writable.
    pub async fn mirror_position(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<MirrorPosition, ClientError> {
        patiently!(self, |client| client
            .append_once(partition, None, None, &[])
            .await)
    }

    /// Removes the records of a mirror before an offset, also if the topic is compacted.
    ///
    /// # Errors
    /// As [`AsyncClient::delete_records`].
    pub async fn trim_mirror(
        &mut self,
        partition: &TopicPartition,
        before: Offset,
    ) -> Result<(), ClientError> {
        let refused = match self.delete_records(partition, before).await {
            Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => error,
            deleted => return deleted.map(drop),
        };
        let one = MirrorAppendPartition {
            trim_before: before.0,
            ..MirrorAppendPartition::default()
        };
        match patiently!(self, |client| client
            .send_append(partition, one.clone())
            .await)
        {
            Ok(position) if position.log_start >= before => Ok(()),
            // A node of release 0.3 lacks the field.
            Ok(_) | Err(ClientError::Encode(_)) => Err(refused),
            Err(error) => Err(error),
        }
    }

    /// The most bytes of batches that fit one request. A broker closes the connection of a larger
    /// one, and says nothing. Nodes are taken to have the same limit.
    ///
    /// # Errors
    /// If no broker answers. A user who may not see the limit gets its default.
    pub async fn mirror_bytes_max(&mut self) -> Result<usize, ClientError> {
        const DEFAULT_BYTES: usize = 100 << 20;
        // The header and the fields of one partition.
        const FRAMING_BYTES: usize = 104;
        let settings = patiently!(self, |client| {
            let brokers = client.brokers_in_service().await?;
            let resource = brokers
                .first()
                .map_or(ConfigResource::AllBrokers, |id| ConfigResource::Broker(*id));
            let described = client.describe_configs(&resource, false).await;
            match described {
                Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                    Ok(Vec::new())
                }
                described => described,
            }
        })?;
        let limit = settings
            .into_iter()
            .find(|one| one.name == "socket.request.max.bytes");
        let limit = limit.and_then(|one| one.value?.parse().ok());
        Ok(limit.unwrap_or(DEFAULT_BYTES).saturating_sub(FRAMING_BYTES))
    }

    async fn append_once(
        &mut self,
        partition: &TopicPartition,
        expected_end: Option<Offset>,
        log_start: Option<Offset>,
        batches: &[u8],
    ) -> Result<MirrorPosition, ClientError> {
        let one = MirrorAppendPartition {
            expected_end: expected_end.map_or(-1, |offset| offset.0),
            log_start: log_start.map_or(-1, |offset| offset.0),
            records: Records::Bytes(batches),
            ..MirrorAppendPartition::default()
        };
        self.send_append(partition, one).await
    }

    async fn send_append(
        &mut self,
        partition: &TopicPartition,
        mut one: MirrorAppendPartition<'_>,
    ) -> Result<MirrorPosition, ClientError> {
        self.find_leaders(std::slice::from_ref(partition)).await?;
        let leader = self.leader_of(partition)?;
        (one.topic_id, one.partition) = (self.topic_id(partition), partition.index);
        let request = MirrorAppendRequest {
            timeout_ms: REPLICAS_TIMEOUT_MS,
            partitions: vec![one].into(),
        };
        let reply = self.call(Some(leader), &request).await?;
        let answer = reply.read()?;
        let Some(result) = answer.partitions.iter().next() else {
            return Err(ClientError::GaveUp(format!("no answer for {partition}")));
        };
        let message = result.error_message.as_deref();
        ClientError::check(partition.to_string(), result.error_code, message)?;
        Ok(MirrorPosition::from(&result))
    }
}

/// The batches that a log lacks. `None` if they do not explain where it ends.
fn lacking(batches: &[u8], position: MirrorPosition) -> Option<&[u8]> {
    if position.log_start == position.log_end && position.last_epoch.is_none() {
        let first = Batches::new(batches).next();
        if first.is_none_or(|first| first.is_ok_and(|one| one.base_offset() >= position.log_end)) {
            return Some(batches);
        }
    }
    let mut walk = Batches::new(batches);
    while let Some(Ok(batch)) = walk.next() {
        if batch.next_offset() == position.log_end {
            return Some(walk.rest());
        }
    }
    None
}
