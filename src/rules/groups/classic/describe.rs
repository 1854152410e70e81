//! The description of a classic group for administrators.

use streambus_proto::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use streambus_proto::messages::list_groups_response::ListedGroup;

use super::{ClassicGroup, GroupState};

impl ClassicGroup {
    /// The group's state, in Kafka's words.
    pub(crate) fn state_name(&self) -> &'static str {
        match self.state {
            GroupState::Empty => "Empty",
            GroupState::Preparing(_) => "PreparingRebalance",
            GroupState::Completing => "CompletingRebalance",
            GroupState::Stable => "Stable",
        }
    }

    /// The number of members.
    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    /// Whether it has this member, or a static one with this instance id.
    pub(crate) fn knows(&self, member: &str, instance: Option<&str>) -> bool {
        let of_instance = instance.and_then(|instance| self.members.of_instance(instance));
        of_instance.is_some() || self.members.get(member).is_some()
    }

    fn protocol_type(&self) -> String {
        self.protocol_type.as_deref().unwrap_or_default().to_owned()
    }

    pub(crate) fn listed(&self, id: &str) -> ListedGroup<'static> {
        ListedGroup {
            group_id: id.to_owned().into(),
            protocol_type: self.protocol_type().into(),
            group_state: self.state_name().into(),
            group_type: "classic".into(),
        }
    }

    /// The group and its members. Their metadata is included if an assignment strategy is chosen.
    pub(crate) fn described(&self, id: &str) -> DescribedGroup<'static> {
        let protocol = self
            .protocol
            .as_deref()
            .filter(|_| self.state == GroupState::Stable);
        let members = self.members.iter().map(|(id, member)| {
            let metadata = protocol.and_then(|protocol| member.metadata(protocol));
            DescribedGroupMember {
                member_id: id.to_string().into(),
                group_instance_id: member
                    .instance
                    .as_deref()
                    .map(|name| name.to_owned().into()),
                client_id: member.client_id.to_string().into(),
                client_host: member.client_host.to_string().into(),
                member_metadata: metadata.unwrap_or_default().to_vec().into(),
                member_assignment: member.assignment.to_vec().into(),
            }
        });
        DescribedGroup {
            group_id: id.to_owned().into(),
            group_state: self.state_name().into(),
            protocol_type: self.protocol_type().into(),
            protocol_data: protocol.unwrap_or_default().to_owned().into(),
            members: members.collect(),
            ..DescribedGroup::default()
        }
    }
}
