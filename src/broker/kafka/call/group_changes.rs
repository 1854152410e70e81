//! The requests about groups that the audit log gets.

use std::time::Duration;

use serde_json::{Value, json};
use streambus_broker_coordinators::requests::GroupRequest;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{ImportShareProgressRequest, OffsetCommitRequest};
use streambus_proto::share::ShareProgress;
use streambus_rules::groups::Answer;

use super::Call;
use super::audit::{PendingChange, short};
use crate::access::ResourceName::Group;
use crate::host::Host;

/// A reset is a commit from outside the group. A consumer that assigns its partitions itself sends
/// the same all the time, so a connection logs only this many for a group in [`RESETS_PERIOD`].
const RESETS_MAX: u8 = 8;
const RESETS_PERIOD: Duration = Duration::from_hours(1);
/// The offsets that an event lists.
const OFFSETS_MAX: usize = 256;

impl<H: Host> Call<H> {
    /// Call this before a request goes to its coordinator. `None` if it is not logged.
    ///
    /// # Errors
    /// The code for a change that cannot be logged.
    pub(super) fn begin_group_change(
        &self,
        group: &str,
        request: GroupRequest<'_>,
    ) -> Result<Option<PendingChange<'_, H>>, ErrorCode> {
        let action = match request {
            GroupRequest::DeleteGroups(_) => "delete_group",
            GroupRequest::OffsetDelete(_) | GroupRequest::DeleteShareGroupOffsets(_) => {
                "delete_offsets"
            }
            // A link copies the progress of its source all the time.
            GroupRequest::ImportShareProgress(_) if !self.conn.principal.is_service() => {
                "reset_offsets"
            }
            GroupRequest::OffsetCommit(commit) if commit.generation_id_or_member_epoch < 0 => {
                return self.begin_reset(short(group), commit);
            }
            _ => return Ok(None),
        };
        let begun = self.begin_change(action, Group(group), || match request {
            GroupRequest::ImportShareProgress(import) => starts_of(import),
            _ => json!({}),
        });
        begun.map(Some).map_err(|refusal| refusal.code)
    }

    fn begin_reset(
        &self,
        group: &str,
        commit: &OffsetCommitRequest<'_>,
    ) -> Result<Option<PendingChange<'_, H>>, ErrorCode> {
        // A link copies each commit of its source.
        let Some(audit) = self
            .conn
            .audit
            .as_ref()
            .filter(|_| !self.conn.principal.is_service())
        else {
            return Ok(None);
        };
        let is_of_rest = self.conn.service_number.is_some();
        let is_free = |slot: &u8| is_of_rest || !audit.has_logged(*slot, group, RESETS_PERIOD);
        let Some(slot) = (0..RESETS_MAX).find(is_free) else {
            return Ok(None);
        };
        let begun = self.begin_change("reset_offsets", Group(group), || self.offsets_of(commit));
        // Consumers try again after this code.
        let change = begun.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        audit.remember(slot, group);
        Ok(Some(change))
    }

    fn offsets_of(&self, commit: &OffsetCommitRequest<'_>) -> Value {
        let mut offsets = Vec::new();
        let mut count = 0;
        for topic in &commit.topics {
            count += topic.partitions.len();
            for one in topic.partitions.iter().take(OFFSETS_MAX - offsets.len()) {
                offsets.push(self.broker.image(|image| {
                    let by_id = image.topic_or_view_by_id(topic.topic_id);
                    let by_id = by_id.filter(|it| self.reaches(it.base));
                    let name = by_id.map_or(short(&topic.name), |it| self.known_name(it));
                    json!({"topic": name, "partition": one.partition_index, "offset": one.committed_offset})
                }));
            }
        }
        json!({"partitions": count, "offsets": offsets})
    }
}

fn starts_of(import: &ImportShareProgressRequest<'_>) -> Value {
    let mut offsets = Vec::new();
    let mut count = 0;
    for topic in &import.topics {
        count += topic.partitions.len();
        for one in topic.partitions.iter().take(OFFSETS_MAX - offsets.len()) {
            let start = ShareProgress::decode(&one.progress).map(|progress| progress.start());
            offsets.push(json!({"topic": short(&topic.name), "partition": one.partition_index, "offset": start}));
        }
    }
    json!({"partitions": count, "offsets": offsets})
}

/// The first error in the answer to such a request.
pub(super) fn outcome_of(answer: &Answer) -> ErrorCode {
    macro_rules! of_partitions {
        ($response:ident) => {
            $response.topics.iter().find_map(|topic| {
                let mut codes = topic.partitions.iter().map(|one| one.error_code);
                codes.find(|code| *code != 0)
            })
        };
    }
    let code = match answer {
        Answer::Deleted(result) => Some(result.error_code),
        Answer::OffsetDelete(response) => of_partitions!(response).or(Some(response.error_code)),
        Answer::OffsetCommit(response) => of_partitions!(response),
        Answer::ShareImported(response) => of_partitions!(response).or(Some(response.error_code)),
        Answer::ShareDeleted(response) => {
            let mut codes = response.responses.iter().map(|topic| topic.error_code);
            codes.find(|code| *code != 0).or(Some(response.error_code))
        }
        _ => None,
    };
    ErrorCode::from_i16(code.unwrap_or(0))
}
