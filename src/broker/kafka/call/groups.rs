//! Groups.

use std::rc::Rc;

use streambus_broker_coordinators::groups::Client;
use streambus_broker_coordinators::requests::GroupRequest;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::ListGroupsRequest;
use streambus_proto::messages::list_groups_response::ListedGroup;
use streambus_rules::groups::Answer;
use streambus_settings::layers::ConfigMap;
use streambus_shards::sync::either;

use super::Call;
use super::group_changes::outcome_of;
use super::tenant_groups::ask_within;
use crate::access::Operation;
use crate::access::ResourceName::{Group, TransactionalId};
use crate::host::Host;

impl Call {
    /// Passes a request to the coordinator of its group.
    ///
    /// # Errors
    /// The code for the client.
    pub async fn ask_group(
        &self,
        group: &str,
        request: GroupRequest<'_>,
    ) -> Result<Answer, ErrorCode> {
        if self.conn.tenant.is_none() {
            self.own_id(group).ok_or(Group(group).denied())?;
            if let GroupRequest::TxnOffsetCommit(commit) = request {
                let id = &*commit.transactional_id;
                self.own_id(id).ok_or(TransactionalId(id).denied())?;
            }
        }
        if !self.is_restricted() && self.conn.audit.is_none() {
            return self.ask_coordinator(group, request).await;
        }
        let ask = async |request: GroupRequest<'_>| {
            let Some(tenant) = &self.conn.tenant else {
                return self.ask_coordinator(group, request).await;
            };
            let ask = async |stored: &str, request: GroupRequest<'_>| {
                Box::pin(self.ask_coordinator(stored, request)).await
            };
            Box::pin(ask_within(&tenant.marked, (group, request), ask)).await
        };
        // Boxed, so that a request of an unrestricted connection does not pay for its size.
        Box::pin(self.ask_group_guarded(group, request, ask)).await
    }

    async fn ask_coordinator(
        &self,
        stored: &str,
        request: GroupRequest<'_>,
    ) -> Result<Answer, ErrorCode> {
        let ask =
            async |client: &Client<'_>| self.broker.groups.call(stored, client, request).await;
        with_client(self, ask).await
    }

    async fn ask_group_guarded(
        &self,
        group: &str,
        request: GroupRequest<'_>,
        ask: impl AsyncFn(GroupRequest<'_>) -> Result<Answer, ErrorCode>,
    ) -> Result<Answer, ErrorCode> {
        if let GroupRequest::TxnOffsetCommit(commit) = request {
            self.authorize(Operation::Write, TransactionalId(&commit.transactional_id))?;
        }
        self.authorize(operation(request), Group(group))?;
        let change = self.begin_group_change(group, request)?;
        let mut answer = None;
        let mut denial = ErrorCode::None;
        // A member may wait for the others for minutes.
        let revoked = async {
            while denial == ErrorCode::None {
                self.rights_changed().await;
                denial = self
                    .authorize(operation(request), Group(group))
                    .err()
                    .unwrap_or(denial);
            }
        };
        let asking = async { answer = Some(self.ask_about_allowed_topics(request, ask).await) };
        either(asking, revoked).await;
        let answer = answer.unwrap_or(Err(denial));
        if let Some(change) = change {
            change.end(answer.as_ref().map_or_else(|code| *code, outcome_of));
        }
        answer
    }

    /// The groups of this broker that match a request, and that the connection may see.
    ///
    /// # Errors
    /// The code for the client.
    pub async fn list_groups(
        &self,
        request: &ListGroupsRequest<'_>,
    ) -> Result<Vec<ListedGroup<'static>>, ErrorCode> {
        let listed = with_client(self, async |client| {
            self.broker.groups.list(self.cores(), client, request).await
        });
        let own = |one: ListedGroup<'static>, id: String| ListedGroup {
            group_id: id.into(),
            ..one
        };
        Ok(self
            .visible(listed.await?, |one| Group(&one.group_id), own)
            .await)
    }
}

impl<H: Host> Call<H> {
    /// The values that were set for a group.
    ///
    /// # Errors
    /// The code for the client.
    pub fn group_configs(&self, group: &str) -> Result<ConfigMap, ErrorCode> {
        self.authorize(Operation::DescribeConfigs, Group(group))?;
        let stored = self.stored_id(group).ok_or(Group(group).denied())?;
        let own = self
            .broker
            .image(|image| image.group_configs(&stored).cloned());
        Ok(own.unwrap_or_default())
    }

    /// The groups with such values that the connection may see.
    pub fn groups_with_configs(&self) -> Vec<Rc<str>> {
        self.broker.image(|image| {
            let groups = image.groups_with_configs();
            let groups = groups.filter_map(|(group, _)| self.own_id(group));
            let seen = groups.filter(|group| self.may_see(Group(group)));
            seen.map(Rc::from).collect()
        })
    }
}

/// What a request does with its group.
fn operation(request: GroupRequest<'_>) -> Operation {
    match request {
        GroupRequest::OffsetCommit(_)
        | GroupRequest::TxnOffsetCommit(_)
        | GroupRequest::JoinGroup(_)
        | GroupRequest::Heartbeat(_)
        | GroupRequest::LeaveGroup(_)
        | GroupRequest::SyncGroup(_)
        | GroupRequest::ConsumerGroupHeartbeat(_)
        | GroupRequest::StreamsGroupHeartbeat(_)
        | GroupRequest::ShareGroupHeartbeat(_)
        | GroupRequest::ImportShareProgress(_)
        | GroupRequest::SyncShareProgress(_) => Operation::Read,
        GroupRequest::OffsetFetch(_)
        | GroupRequest::DescribeGroups(_)
        | GroupRequest::ConsumerGroupDescribe(_)
        | GroupRequest::StreamsGroupDescribe(_)
        | GroupRequest::ShareGroupDescribe(_)
        | GroupRequest::ExportShareProgress(_) => Operation::Describe,
        GroupRequest::DeleteGroups(_)
        | GroupRequest::OffsetDelete(_)
        | GroupRequest::DeleteShareGroupOffsets(_) => Operation::Delete,
    }
}

/// Calls `ask` with the client's id, address and software.
async fn with_client<T>(call: &Call, ask: impl AsyncFnOnce(&Client<'_>) -> T) -> T {
    let host = format!("/{}", call.conn.peer.ip().to_canonical());
    let client = Client {
        version: call.version,
        id: &call.conn.client_id(),
        host: &host,
        software: &call.conn.software(),
    };
    ask(&client).await
}
