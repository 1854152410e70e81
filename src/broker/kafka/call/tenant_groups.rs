//! Gives the coordinator a tenant's group by its stored id. The topics inside requests and answers
//! keep the tenant's names: the coordinator looks them up within the tenant of the group.

use std::borrow::Cow;

use streambus_proto::error_code::ErrorCode;
use streambus_rules::groups::Answer;

use streambus_broker_coordinators::requests::GroupRequest;

/// Calls `ask` with a request in which the group's and the transaction's id begin with `prefix`.
pub(super) async fn ask_within(
    prefix: &str,
    (group, request): (&str, GroupRequest<'_>),
    ask: impl AsyncFnOnce(&str, GroupRequest<'_>) -> Result<Answer, ErrorCode>,
) -> Result<Answer, ErrorCode> {
    let stored = [prefix, group].concat();
    macro_rules! renamed {
        ($api:ident, $asked:ident) => {{
            // The rules refuse the empty id, and would not recognize it behind the prefix.
            if group.is_empty() {
                return Err(ErrorCode::InvalidGroupId);
            }
            let mut asked = $asked.clone();
            asked.group_id = stored.clone().into();
            ask(&stored, GroupRequest::$api(&asked)).await
        }};
    }
    let answer = match request {
        GroupRequest::JoinGroup(asked) => renamed!(JoinGroup, asked),
        GroupRequest::SyncGroup(asked) => renamed!(SyncGroup, asked),
        GroupRequest::Heartbeat(asked) => renamed!(Heartbeat, asked),
        GroupRequest::LeaveGroup(asked) => renamed!(LeaveGroup, asked),
        GroupRequest::OffsetDelete(asked) => renamed!(OffsetDelete, asked),
        GroupRequest::ConsumerGroupHeartbeat(asked) => renamed!(ConsumerGroupHeartbeat, asked),
        GroupRequest::StreamsGroupHeartbeat(asked) => renamed!(StreamsGroupHeartbeat, asked),
        GroupRequest::ShareGroupHeartbeat(asked) => renamed!(ShareGroupHeartbeat, asked),
        GroupRequest::ImportShareProgress(asked) => renamed!(ImportShareProgress, asked),
        GroupRequest::OffsetCommit(asked) => {
            let mut asked = asked.clone();
            asked.group_id = stored.clone().into();
            ask(&stored, GroupRequest::OffsetCommit(&asked)).await
        }
        GroupRequest::TxnOffsetCommit(asked) => {
            let mut asked = asked.clone();
            asked.group_id = stored.clone().into();
            asked.transactional_id = [prefix, &asked.transactional_id].concat().into();
            ask(&stored, GroupRequest::TxnOffsetCommit(&asked)).await
        }
        GroupRequest::OffsetFetch(asked) => {
            let mut only = asked.groups.iter().next().unwrap_or_default();
            only.group_id = stored.clone().into();
            let mut asked = asked.clone();
            asked.groups = vec![only].into();
            ask(&stored, GroupRequest::OffsetFetch(&asked)).await
        }
        // The rules read no names inside these.
        GroupRequest::ShareGroupDescribe(_)
        | GroupRequest::ExportShareProgress(_)
        | GroupRequest::DeleteShareGroupOffsets(_)
        | GroupRequest::SyncShareProgress(_)
        | GroupRequest::StreamsGroupDescribe(_)
        | GroupRequest::DescribeGroups(_)
        | GroupRequest::DeleteGroups(_)
        | GroupRequest::ConsumerGroupDescribe(_) => ask(&stored, request).await,
    };
    answer.map(|answer| without(prefix, answer))
}

/// Takes the prefix out of the ids and messages of an answer.
fn without(prefix: &str, mut answer: Answer) -> Answer {
    let (id, message) = match &mut answer {
        Answer::OffsetFetch(group) => (Some(&mut group.group_id), None),
        Answer::Deleted(group) => (Some(&mut group.group_id), None),
        Answer::Described(group) => (Some(&mut group.group_id), group.error_message.as_mut()),
        Answer::ConsumerDescribed(group) => {
            (Some(&mut group.group_id), group.error_message.as_mut())
        }
        Answer::ConsumerHeartbeat(response) => (None, response.error_message.as_mut()),
        Answer::StreamsHeartbeat(beat) => (None, beat.response.error_message.as_mut()),
        Answer::StreamsDescribed(group) => {
            (Some(&mut group.group_id), group.error_message.as_mut())
        }
        Answer::ShareDescribed(group) => (Some(&mut group.group_id), group.error_message.as_mut()),
        Answer::ShareHeartbeat(response) => (None, response.error_message.as_mut()),
        Answer::ShareExported(response) => (None, response.error_message.as_mut()),
        Answer::ShareImported(response) => (None, response.error_message.as_mut()),
        Answer::ShareDeleted(response) => (None, response.error_message.as_mut()),
        Answer::Join(_)
        | Answer::ShareSynced(_)
        | Answer::Sync(_)
        | Answer::Heartbeat(_)
        | Answer::Leave(_)
        | Answer::OffsetCommit(_)
        | Answer::TxnOffsetCommit(_)
        | Answer::OffsetDelete(_)
        | Answer::Listed(_) => (None, None),
    };
    for text in id.into_iter().chain(message) {
        *text = Cow::Owned(text.replacen(prefix, "", 1));
    }
    answer
}
