//! Takes the progress of a share group to its coordinator, and its dead letters to their leader.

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

/// A group, and its `SyncShareProgress` request in version 0.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SyncShares(String, Vec<u8>);

/// The response to [`SyncShares`].
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SyncedShares(Vec<u8>);

impl RemoteAsk for SyncShares {
    type Answer = SyncedShares;

    async fn answer(self, shard: Rc<Shard>) -> SyncedShares {
        SyncedShares(encoded(
            &self
                .ask_here(&shard.coordinators.observers, &shard.messenger)
                .await
                .unwrap_or_else(refused),
        ))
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
    async fn ask_here(
        self,
        observers: &Observers,
        messenger: &Messenger,
    ) -> Result<SyncShareProgressResponse<'static>, ErrorCode> {
        let core = messenger.owner(partition_of_group(observers, &self.0)?);
        let request = CoordinatorRequest {
            topic: InternalTopic::OFFSETS.name(),
            subject: self.0.into(),
            version: 0,
            client_id: "".into(),
            client_host: "".into(),
            software: "".into(),
            api: ApiKey::SyncShareProgress,
            message_version: 0,
            message: self.1.into(),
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

fn refused(code: ErrorCode) -> SyncShareProgressResponse<'static> {
    SyncShareProgressResponse {
        error_code: code.into(),
        ..SyncShareProgressResponse::default()
    }
}

/// A topic's id, a partition, and a batch for it.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AppendDeadLetters([u8; 16], i32, Vec<u8>);

/// Why the batch is not committed, or `None` if it is.
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DeadLetterRefusal(Option<String>);

impl RemoteAsk for AppendDeadLetters {
    type Answer = DeadLetterRefusal;

    async fn answer(self, shard: Rc<Shard>) -> DeadLetterRefusal {
        let item = AppendItem {
            key: PartitionKey {
                topic: TopicId(self.0),
                index: self.1,
            },
            records: self.2.into(),
            acks: Acks::All {
                deadline: Some(now() + shard.image.request_timeout()),
            },
            awaited: None,
            // The settings of the topic hold for letters too.
            origin: AppendOrigin::Client,
            connection: ConnectionKey::default(),
            writer: None,
        };
        let outcomes = asks::append(&shard, vec![item]).await.committed().await;
        let refusal = outcomes.into_iter().find_map(Result::err);
        DeadLetterRefusal(refusal.map(|it| format!("{} {}", it.code.name(), it.message)))
    }
}

/// A group, and the partitions whose leader is to load its progress.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct OpenShares(String, Vec<([u8; 16], i32)>);

/// Whether it leads them all.
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct OpenedShares(bool);

impl RemoteAsk for OpenShares {
    type Answer = OpenedShares;

    async fn answer(self, shard: Rc<Shard>) -> OpenedShares {
        let terms = ShareTerms {
            group: self.0.into(),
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
        let items = self.1.into_iter().map(|(id, index)| {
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

/// Has the leaders of these partitions load a group's progress. So they store its start, and write
/// its dead letters.
pub async fn open_shares(messenger: &Messenger, group: &str, keys: Vec<PartitionKey>) {
    // One core of each node asks the others, which saves a link to each.
    let mut by_node = BTreeMap::<_, (_, Vec<_>)>::new();
    for key in keys {
        let core = messenger.image.remote_leader(key);
        let of_node = by_node
            .entry(core.map(|(node, _)| node))
            .or_insert((core, Vec::new()));
        of_node.1.push((key.topic.0, key.index));
    }
    let asked = by_node.into_values().map(|(core, partitions)| {
        let messenger = messenger.clone();
        let ask = OpenShares(group.to_owned(), partitions);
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
    let ask = SyncShares(request.group_id.to_string(), encoded(request));
    let response = match partition_of_group(observers, &ask.0)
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
    response.unwrap_or_else(refused)
}

/// Appends a batch on any node, and waits for its commit.
pub(crate) async fn append_dead_letters(
    messenger: &Messenger,
    key: PartitionKey,
    batch: Vec<u8>,
) -> Result<(), String> {
    let ask = AppendDeadLetters(key.topic.0, key.index, batch);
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
            SyncShares("g".to_owned(), encoded(&request))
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
            AppendDeadLetters(TOPIC.0, 2, b"batch".to_vec())
        }
    }

    impl Golden for OpenShares {
        const BYTES: &'static [u8] = b"\xd4\x00\x24\x00\x00\x00tttttttttttttttt\x02\x00\x00\x00\
            g\xff\xff\xff\xff\xff\xff\xff\xe4\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> OpenShares {
            OpenShares("g".to_owned(), vec![(TOPIC.0, 2)])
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
