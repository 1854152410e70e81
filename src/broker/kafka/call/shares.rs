//! Share groups: sessions, records, and the topics inside requests to their coordinator.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_broker_coordinators::requests::GroupRequest;
use streambus_broker_shard::asks::{ShareItem, ShareOutcome, ShareTerms};
use streambus_broker_shard::remote_asks::{AboutMember, SessionAdvice, SessionEvent};
use streambus_broker_shard::{asks, remote, remote_asks};
use streambus_metadata::{Alteration, NodeView};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use streambus_proto::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use streambus_proto::messages::import_share_progress_request::ImportedTopic;
use streambus_proto::messages::import_share_progress_response::{
    ImportedPartitionResult, ImportedTopicResult,
};
use streambus_rules::groups::Answer;
use streambus_settings::shares::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, OffsetReset, ShareOptions};
use streambus_shards::{Instant, now};
use streambus_storage::PartitionKey;

use super::Call;
use super::topics::partition;
use crate::access::Operation::{Describe, Read, Write};
use crate::access::ResourceName::{Group, Topic};
use crate::host::Host;
use crate::share_sessions::{NamedPartition, ShareSession, ShareSessions};

const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

impl Call {
    /// Whether a group that the connection may describe reads each partition from its start.
    pub fn shares_from_the_start(&self, group: &str) -> bool {
        let stored = self.stored_id(group).filter(|_| self.may_see(Group(group)));
        let reset = stored.map(|id| {
            self.broker
                .image(|image| ShareOptions::of(image.group_configs(&id)).reset)
        });
        reset == Some(OffsetReset::Earliest)
    }

    /// The start and the high watermark of those partitions whose leaders answer, on any node.
    pub async fn log_bounds(&self, keys: Vec<PartitionKey>) -> BTreeMap<PartitionKey, (i64, i64)> {
        let ends = remote::high_watermarks(&self.broker.shard.messenger, &keys).await;
        let ends: BTreeMap<_, _> = keys
            .into_iter()
            .zip(ends)
            .filter_map(|(key, end)| Some((key, end?.0)))
            .collect();
        let starts =
            remote_asks::log_starts(&self.broker.shard.messenger, ends.keys().copied().collect())
                .await;
        starts
            .into_iter()
            .map(|(key, start)| (key, (start, ends[&key])))
            .collect()
    }
}

/// Asks about the topics of a change that the connection may read, and refuses the others.
macro_rules! change_progress {
    ($call:ident, $ask:ident, $asked:ident, $api:ident, $name:ident, $answer:ident . $results:ident, $owned:expr) => {{
        let (allowed, denied): (Vec<_>, Vec<_>) = $asked
            .topics
            .iter()
            .partition(|topic| $call.authorize(Read, Topic(&topic.$name)).is_ok());
        let mut part = $asked.clone();
        part.topics = allowed.into();
        let mut answer = $ask(GroupRequest::$api(&part)).await?;
        if let Answer::$answer(response) = &mut answer {
            let refused = denied.into_iter().map($owned);
            response.$results = response.$results.iter().chain(refused).collect();
        }
        Ok(answer)
    }};
}

impl<H: Host> Call<H> {
    /// Passes a request about a share group to `ask`, as far as the connection may use its topics.
    pub(super) async fn ask_about_shared_topics(
        &self,
        request: GroupRequest<'_>,
        ask: impl AsyncFn(GroupRequest<'_>) -> Result<Answer, ErrorCode>,
    ) -> Result<Answer, ErrorCode> {
        match request {
            GroupRequest::ImportShareProgress(asked) => {
                return change_progress!(
                    self,
                    ask,
                    asked,
                    ImportShareProgress,
                    name,
                    ShareImported.topics,
                    denied_import
                );
            }
            GroupRequest::DeleteShareGroupOffsets(asked) => {
                return change_progress!(
                    self,
                    ask,
                    asked,
                    DeleteShareGroupOffsets,
                    topic_name,
                    ShareDeleted.responses,
                    denied_deletion
                );
            }
            GroupRequest::ShareGroupHeartbeat(asked) => {
                for name in asked.subscribed_topic_names.iter().flatten() {
                    self.authorize(Describe, Topic(&name))?;
                }
            }
            _ => {}
        }
        let mut answer = ask(request).await?;
        match &mut answer {
            Answer::ShareExported(response) => {
                response.topics = response
                    .topics
                    .iter()
                    .filter(|topic| self.may_see(Topic(&topic.name)))
                    .collect();
            }
            Answer::ShareDescribed(group) => {
                for member in &group.members {
                    let assigned = member
                        .assignment
                        .topic_partitions
                        .iter()
                        .map(|topic| topic.topic_name);
                    if !assigned
                        .chain(&member.subscribed_topic_names)
                        .all(|name| self.may_see(Topic(&name)))
                    {
                        return Err(DENIED);
                    }
                }
            }
            _ => {}
        }
        Ok(answer)
    }

    /// The broker writes dead letters with its own rights. So whoever chooses their topic or their
    /// content needs the right to write there.
    pub(super) fn authorize_dead_letters(
        &self,
        group: &str,
        alteration: &Alteration,
    ) -> Result<(), ErrorCode> {
        let current = || {
            let stored = self.stored_id(group)?;
            self.broker
                .image(|image| ShareOptions::of(image.group_configs(&stored)).dead_letter_topic)
        };
        let target = match alteration.value_of(DEAD_LETTER_TOPIC) {
            Some(name) => Some(name.trim().to_owned()).filter(|name| !name.is_empty()),
            None => alteration
                .value_of(DEAD_LETTER_COPY)
                .and_then(|_| current()),
        };
        match target.map(|name| self.resolve(Write, &*name)) {
            // The controller decides whether it may be missing.
            None | Some(Ok(_) | Err(ErrorCode::UnknownTopicOrPartition)) => Ok(()),
            Some(Err(code)) => Err(code),
        }
    }
}

fn denied_import(topic: ImportedTopic<'_>) -> ImportedTopicResult<'static> {
    let partitions = topic.partitions.iter().map(|one| ImportedPartitionResult {
        partition_index: one.partition_index,
        error_code: DENIED.into(),
    });
    ImportedTopicResult {
        partitions: partitions.collect(),
        name: topic.name.into_owned().into(),
    }
}

fn denied_deletion(
    topic: DeleteShareGroupOffsetsRequestTopic<'_>,
) -> DeleteShareGroupOffsetsResponseTopic<'static> {
    DeleteShareGroupOffsetsResponseTopic {
        topic_name: topic.topic_name.into_owned().into(),
        error_code: DENIED.into(),
        ..DeleteShareGroupOffsetsResponseTopic::default()
    }
}

/// The sessions and the records of share groups, for one connection.
#[derive(Clone, Copy)]
pub(crate) struct Shares<'c> {
    call: &'c Call,
}

impl Call {
    /// What a member of a share group fetches and acknowledges.
    pub(crate) fn shares(&self) -> Shares<'_> {
        Shares { call: self }
    }
}

impl<'c> Shares<'c> {
    /// Opens, continues or closes the session of a member.
    ///
    /// # Errors
    /// The code for the client.
    pub(crate) fn enter_session(
        self,
        group: &str,
        member: &str,
        epoch: i32,
    ) -> Result<Rc<ShareSession>, ErrorCode> {
        self.call.authorize(Read, Group(group))?;
        let stored = self.call.stored_id(group).ok_or(Group(group).denied())?;
        self.sessions().enter(
            (stored.into(), member.into()),
            epoch,
            &self.call.conn.principal,
            self.call.conn.key(),
        )
    }

    /// The sessions. They hold ids of topics, which each request resolves again.
    pub(crate) fn sessions(self) -> &'c ShareSessions {
        &self.call.broker.share_sessions
    }

    /// Checks that the connection may get and acknowledge records of a partition here.
    ///
    /// # Errors
    /// The code for the partition.
    pub(crate) fn resolve(self, named: NamedPartition) -> Result<PartitionKey, ErrorCode> {
        let key = partition(&*self.call.resolve(Read, named.topic)?, named.index)?;
        // A client drops its acknowledgements for a broker that it knows is not the leader.
        let shown = self
            .call
            .conn
            .view
            .shown_core()
            .filter(|_| self.call.conn.service_number.is_none());
        if shown.is_some_and(|core| core != self.call.broker.shard.messenger.owner(key).0) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(key)
    }

    /// Applies acknowledgements and acquires records. The results are in the order of the items.
    pub(crate) async fn exchange(
        self,
        terms: &ShareTerms,
        items: Vec<ShareItem>,
    ) -> Vec<ShareOutcome> {
        asks::exchange_shares(&self.call.broker.shard.messenger, terms, items).await
    }

    /// Waits until a member may get about `bytes_min` bytes.
    pub(crate) async fn await_records(
        self,
        session: &ShareSession,
        keys: Vec<PartitionKey>,
        bytes_min: usize,
    ) {
        asks::await_shares(
            &self.call.broker.shard.messenger,
            &session.key.0,
            keys,
            bytes_min,
        )
        .await;
    }

    /// Waits until another broker has records for a member. `false` if that is not known to happen
    /// before the deadline.
    pub(crate) async fn await_backlog_elsewhere(
        self,
        session: &ShareSession,
        deadline: Instant,
    ) -> bool {
        let shard = &self.call.broker.shard;
        let idle = SessionEvent::Idle {
            node: shard.image(NodeView::node).0,
            core: self.call.conn.view.shown_core(),
        };
        let mut advice = SessionAdvice::NotYet;
        while advice == SessionAdvice::NotYet && now() < deadline {
            let about =
                AboutMember::new(&session.key.0, &session.key.1, idle, deadline.since(now()));
            advice = about.ask(shard).await;
        }
        advice == SessionAdvice::Elsewhere
    }
}
