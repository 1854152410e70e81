//! Sends the progress of a share group to its coordinator, and its dead letters to the leader of
//! their partition.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::sync_share_progress_response::SyncResult;
use streambus_proto::messages::{Message, SyncShareProgressRequest, SyncShareProgressResponse};
use streambus_proto::partition::PartitionKey;
use streambus_proto::recovery::InternalTopic;
use streambus_proto::wire::{Reader, Writer};
use streambus_rules::shares::{Allowance, Holder};
use streambus_shards::{now, spawn};

use super::RemoteAsk;
use crate::Messenger;
use crate::asks::{
    Acks, AppendItem, AppendOrigin, ConnectionKey, Coordinate, CoordinatorRequest, ShareItem,
    ShareTerms,
};
use crate::roles::Observers;
use crate::{Shard, asks};

/// Stores the progress of a share group with its coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SyncShares {
    group: String,
    /// An encoded `SyncShareProgress` request of version 0.
    request: Vec<u8>,
}

/// The encoded response to [`SyncShares`].
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SyncedShares(Vec<u8>);

impl RemoteAsk for SyncShares {
    type Answer = SyncedShares;

    async fn answer(self, shard: Rc<Shard>) -> SyncedShares {
        let observers = &shard.coordinators.observers;
        let response = self.ask_here(observers, &shard.messenger).await;
        SyncedShares(encoded(&response.unwrap_or_else(error_response)))
    }
}

/// The partition whose leader coordinates a group.
pub(super) fn partition_of_group(
    observers: &Observers,
    group: &str,
) -> Result<PartitionKey, ErrorCode> {
    let coordinator = observers.of(InternalTopic::OFFSETS.name()).pop();
    let coordinator = coordinator.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    coordinator
        .partition_of_group(group)
        .ok_or(ErrorCode::GroupIdNotFound)
}

impl SyncShares {
    /// Passes the request to the group's coordinator on this node.
    async fn ask_here(
        self,
        observers: &Observers,
        messenger: &Messenger,
    ) -> Result<SyncShareProgressResponse<'static>, ErrorCode> {
        let core = messenger.owner(partition_of_group(observers, &self.group)?);
        let request = CoordinatorRequest {
            topic: InternalTopic::OFFSETS.name(),
            subject: self.group.into(),
            version: 0,
            client_id: "".into(),
            client_host: "".into(),
            software: "".into(),
            api: ApiKey::SyncShareProgress,
            message_version: 0,
            message: self.request.into(),
        };
        let answer = messenger.ask(core, Coordinate(Box::new(request))).await;
        let answer = answer.map_err(|_| ErrorCode::CoordinatorNotAvailable)??;
        Ok((*answer)
            .try_into()
            .expect("the rules answer a request with its response"))
    }
}

impl SyncedShares {
    fn decode(self) -> Option<SyncShareProgressResponse<'static>> {
        let response = SyncShareProgressResponse::read(&mut Reader::new(&self.0), 0).ok()?;
        let partitions = response.partitions.iter().map(|one| SyncResult {
            error_code: one.error_code,
            is_added: one.is_added,
            progress: one.progress.into_owned().into(),
        });
        Some(SyncShareProgressResponse {
            error_code: response.error_code,
            partitions: partitions.collect(),
            backlogs: response.backlogs.iter().collect(),
        })
    }
}

fn encoded<'a>(message: &impl Message<'a>) -> Vec<u8> {
    let mut writer = Writer::new();
    message
        .write(&mut writer, 0)
        .expect("ids and progress are bounded");
    writer.into_parts().0
}

fn error_response(code: ErrorCode) -> SyncShareProgressResponse<'static> {
    SyncShareProgressResponse {
        error_code: code.into(),
        ..SyncShareProgressResponse::default()
    }
}

/// Asks the leader of a partition to append a batch of dead letters.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AppendDeadLetters {
    topic_id: [u8; 16],
    partition: i32,
    batch: Vec<u8>,
}

/// Why the batch was not committed. `None` if the batch was committed.
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DeadLetterRefusal(Option<String>);

impl RemoteAsk for AppendDeadLetters {
    type Answer = DeadLetterRefusal;

    async fn answer(self, shard: Rc<Shard>) -> DeadLetterRefusal {
        let item = AppendItem {
            key: PartitionKey {
                topic: TopicId(self.topic_id),
                index: self.partition,
            },
            records: self.batch.into(),
            acks: Acks::All {
                deadline: Some(now() + shard.image.request_timeout()),
            },
            awaited: None,
            // Dead letters must pass the topic's checks, like the records of a client.
            origin: AppendOrigin::Client,
            connection: ConnectionKey::default(),
            writer: None,
        };
        let outcomes = asks::append(&shard.writers, &shard.messenger, vec![item])
            .await
            .committed()
            .await;
        let refusal = outcomes.into_iter().find_map(Result::err);
        DeadLetterRefusal(refusal.map(|it| format!("{} {}", it.code.name(), it.message)))
    }
}

/// Asks a node to load a share group's progress in partitions that the node leads.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct OpenShares {
    group: String,
    /// The topic id and index of each partition.
    partitions: Vec<([u8; 16], i32)>,
}

/// The answer to [`OpenShares`]: whether all partitions were opened without an error.
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct OpenedShares(bool);

impl RemoteAsk for OpenShares {
    type Answer = OpenedShares;

    async fn answer(self, shard: Rc<Shard>) -> OpenedShares {
        // A share fetch for zero records loads the progress, and acquires nothing.
        let terms = ShareTerms {
            group: self.group.into(),
            holder: Holder(0),
            allowance: Allowance {
                records: 0,
                is_strict: false,
                is_begun: false,
            },
            bytes_max: 0,
            is_final: false,
            pause: Duration::ZERO,
        };
        let items = self.partitions.into_iter().map(|(id, index)| {
            ShareItem::plain(
                PartitionKey {
                    topic: TopicId(id),
                    index,
                },
                true,
            )
        });
        let outcomes = asks::exchange_shares(&shard.messenger, &terms, items.collect()).await;
        OpenedShares(outcomes.iter().all(|one| one.error == ErrorCode::None))
    }
}

/// Asks the leaders of these partitions to load a share group's progress. The leaders then store
/// the group's start offsets, and write its pending dead letters.
pub async fn open_shares(messenger: &Messenger, group: &str, keys: Vec<PartitionKey>) {
    // Only one core of each node is asked, and it asks the others. That saves a connection to each.
    let mut by_node = BTreeMap::<_, (_, Vec<_>)>::new();
    for key in keys {
        let core = messenger.image.remote_leader(key);
        let (_, partitions) = by_node
            .entry(core.map(|(node, _)| node))
            .or_insert((core, Vec::new()));
        partitions.push((key.topic.0, key.index));
    }
    let asked = by_node.into_values().map(|(core, partitions)| {
        let messenger = messenger.clone();
        let ask = OpenShares {
            group: group.to_owned(),
            partitions,
        };
        spawn(async move { messenger.ask_at(core, ask).await })
    });
    for answer in asked.collect::<Vec<_>>() {
        if answer.await != Some(OpenedShares(true)) {
            tracing::debug!(?group, "a share group waits for the leader of a partition");
        }
    }
}

/// Asks the coordinator of a share group, on any node.
pub async fn sync_share_progress(
    observers: &Observers,
    messenger: &Messenger,
    request: &SyncShareProgressRequest<'_>,
) -> SyncShareProgressResponse<'static> {
    let ask = SyncShares {
        group: request.group_id.to_string(),
        request: encoded(request),
    };
    let response = match partition_of_group(observers, &ask.group)
        .ok()
        .and_then(|key| messenger.image.remote_leader(key))
    {
        Some(core) => {
            let answer = messenger.ask_core(core, ask).await;
            answer
                .and_then(SyncedShares::decode)
                .ok_or(ErrorCode::CoordinatorNotAvailable)
        }
        None => ask.ask_here(observers, messenger).await,
    };
    response.unwrap_or_else(error_response)
}

/// Appends a batch on any node, and waits for its commit.
pub(crate) async fn append_dead_letters(
    messenger: &Messenger,
    key: PartitionKey,
    batch: Vec<u8>,
) -> Result<(), String> {
    let ask = AppendDeadLetters {
        topic_id: key.topic.0,
        partition: key.index,
        batch,
    };
    let answer = messenger
        .ask_at(messenger.image.remote_leader(key), ask)
        .await
        .ok_or("its leader does not answer")?;
    answer.0.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::Golden;
    use streambus_proto::messages::sync_share_progress_request::SyncedPartition;
    use streambus_proto::messages::sync_share_progress_response::Backlog;

    use super::*;

    const TOPIC: TopicId = TopicId([b't'; 16]);

    impl Golden for SyncShares {
        const BYTES: &'static [u8] = b"\xd2\x00B\x00\x00\x00\x02g\x02m\x02ttttttttt\
            ttttttt\x00\x00\x00\x01\x00\x00\x00\x02\x00\x00\x00\x00\x00\
            \x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04\x01\x02p\x00\x00g\xff\xff\xff\
            \xff\xff\xff\xff\xc6\xff\xff\xff\x32\x00\x00\x00";

        fn sample() -> SyncShares {
            let partition = SyncedPartition {
                topic_id: TOPIC,
                partition_index: 1,
                leader_epoch: 2,
                writer: 3,
                sequence: 4,
                has_backlog: true,
                progress: b"p".into(),
            };
            let request = SyncShareProgressRequest {
                group_id: "g".into(),
                idle_member_id: "m".into(),
                partitions: vec![partition].into(),
            };
            SyncShares {
                group: "g".to_owned(),
                request: encoded(&request),
            }
        }
    }

    impl Golden for SyncedShares {
        const BYTES: &'static [u8] = b"\x00\x01\x02\x00\x02\x01\x02p\x00\x02tttttttttt\
            tttttt\x00\x00\x00\x03\x00\x00\xe0\xff\xff\xff\x20\x00\x00\x00";

        fn sample() -> SyncedShares {
            SyncedShares(encoded(&SyncShareProgressResponse {
                error_code: 1,
                partitions: vec![SyncResult {
                    error_code: 2,
                    is_added: true,
                    progress: b"p".into(),
                }]
                .into(),
                backlogs: vec![Backlog {
                    topic_id: TOPIC,
                    partition_index: 3,
                }]
                .into(),
            }))
        }
    }

    impl Golden for AppendDeadLetters {
        const BYTES: &'static [u8] = b"\xd3\x00\x21\x00\x00\x00batchttttttttt\
            ttttttt\x02\x00\x00\x00\xe7\xff\xff\xff\x05\x00\x00\x00";

        fn sample() -> AppendDeadLetters {
            AppendDeadLetters {
                topic_id: TOPIC.0,
                partition: 2,
                batch: b"batch".to_vec(),
            }
        }
    }

    impl Golden for OpenShares {
        const BYTES: &'static [u8] = b"\xd4\x00\x24\x00\x00\x00tttttttttttttttt\x02\x00\x00\x00\
            g\xff\xff\xff\xff\xff\xff\xff\xe4\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> OpenShares {
            OpenShares {
                group: "g".to_owned(),
                partitions: vec![(TOPIC.0, 2)],
            }
        }
    }

    impl Golden for OpenedShares {
        const BYTES: &'static [u8] = b"\x01";

        fn sample() -> OpenedShares {
            OpenedShares(true)
        }
    }

    impl Golden for DeadLetterRefusal {
        const BYTES: &'static [u8] = b"\x01full\xff\xff\xff\xff";

        fn sample() -> DeadLetterRefusal {
            DeadLetterRefusal(Some("full".to_owned()))
        }
    }
}
