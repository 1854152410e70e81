//! Finds the member that a heartbeat comes from, in a consumer group or a streams group.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;

use super::current::{Current, PartitionId};
use super::heartbeat::{JOIN, MemberRefusal, Sender};
use crate::groups::MemberId;

/// A member of either kind of group.
pub(crate) trait Enrolled {
    fn current(&self) -> &Current;

    /// Whether another member may take over its instance.
    fn may_be_replaced(&self) -> bool;
}

/// The members of a group, and the static ones by their instance.
pub(crate) struct Roster<'a, M> {
    pub(crate) members: &'a BTreeMap<MemberId, M>,
    pub(crate) instances: &'a BTreeMap<Rc<str>, MemberId>,
}

/// Reads what a member says that it has, sorted. `None` if it does not say.
type Owned<'a> = &'a dyn Fn() -> Option<Vec<PartitionId>>;

impl<M: Enrolled> Roster<'_, M> {
    /// The sender of a heartbeat that names this member, instance and epoch, and does not leave.
    pub(crate) fn sender(
        &self,
        (id, instance): (&str, Option<&str>),
        (epoch, held): (i32, Owned<'_>),
        new_id: impl Fn() -> MemberId,
    ) -> Result<Sender, MemberRefusal> {
        let known = self.members.get_key_value(id);
        let joins = epoch == JOIN;
        let checked = |id: &MemberId, member: &M| {
            check_epoch(member.current(), epoch, held).map(|()| Sender::Known(id.clone()))
        };
        let Some(instance) = instance else {
            return match known {
                Some((id, member)) => checked(id, member),
                None if joins => Ok(Sender::New(new_id())),
                None => Err(unknown_member(id)),
            };
        };
        let Some(owner) = self.instances.get(instance) else {
            if !joins {
                return Err(unknown_member(instance));
            }
            // A dynamic member may become a static one.
            let known = known.map(|(id, _)| Sender::Known(id.clone()));
            return Ok(known.unwrap_or_else(|| Sender::New(new_id())));
        };
        let member = &self.members[owner];
        if **owner == *id {
            return checked(owner, member);
        }
        if !joins {
            return Err(replaced(instance, owner, id));
        }
        if !member.may_be_replaced() {
            let message = format!("Instance {instance} is still used by member {owner}.");
            return Err(MemberRefusal::new(ErrorCode::UnreleasedInstanceId, message));
        }
        if known.is_some() {
            let message = format!("Member {id} can't take instance {instance} from {owner}.");
            return Err(MemberRefusal::new(ErrorCode::FencedInstanceId, message));
        }
        Ok(Sender::Returned {
            old: owner.clone(),
            id: new_id(),
        })
    }

    /// The sender of a heartbeat that leaves.
    pub(crate) fn leaver(
        &self,
        (id, instance): (&str, Option<&str>),
    ) -> Result<MemberId, MemberRefusal> {
        let found = match instance {
            None => self.members.get_key_value(id).map(|(id, _)| id),
            Some(instance) => match self.instances.get(instance) {
                Some(owner) if **owner != *id => return Err(replaced(instance, owner, id)),
                owner => owner,
            },
        };
        found.cloned().ok_or_else(|| unknown_member(id))
    }
}

/// Checks the member epoch of a request. A member that missed a response may be one epoch behind,
/// if it has nothing that it should have given up.
fn check_epoch(current: &Current, said: i32, owned: Owned<'_>) -> Result<(), MemberRefusal> {
    let assigned = |partition: &PartitionId| {
        let found = current
            .assigned
            .binary_search_by_key(partition, |held| held.partition);
        found.is_ok()
    };
    let missed_answer =
        || said == current.previous_epoch && owned().is_some_and(|it| it.iter().all(assigned));
    if said == JOIN || said == current.epoch || said < current.epoch && missed_answer() {
        return Ok(());
    }
    let message = format!(
        "The member is in epoch {}, not {said}. It must give up all partitions and join again.",
        current.epoch
    );
    Err(MemberRefusal::new(ErrorCode::FencedMemberEpoch, message))
}

fn replaced(instance: &str, owner: &str, id: &str) -> MemberRefusal {
    let message = format!("Instance {instance} is now member {owner}, not {id}.");
    MemberRefusal::new(ErrorCode::FencedInstanceId, message)
}

fn unknown_member(name: &str) -> MemberRefusal {
    let message = format!("{name} is not a member of the group.");
    MemberRefusal::new(ErrorCode::UnknownMemberId, message)
}
