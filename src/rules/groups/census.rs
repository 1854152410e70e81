//! Counts groups and members, for the quotas of tenants.

use std::ops::Bound;

use super::Groups;
use super::group::Group;

impl Groups {
    /// The groups from the id `first` on, in the order of their ids, each with its number of
    /// members.
    pub fn sizes_from<'a>(
        &'a self,
        first: &str,
    ) -> impl Iterator<Item = (&'a str, usize)> + use<'a> {
        let bounds = (Bound::Included(first), Bound::Unbounded);
        let behind = self.by_id.range::<str, _>(bounds);
        behind.map(|(id, entry)| match &entry.group {
            Group::Classic(group) => (&**id, group.size()),
            Group::Consumer(group) => (&**id, group.size()),
            Group::Share(group) => (&**id, group.size()),
            Group::Streams(group) => (&**id, group.size()),
        })
    }

    /// Whether a group has a member with this id, or a static one with this instance id. `None` if
    /// there is no such group.
    pub fn has_member(&self, group: &str, member: &str, instance: Option<&str>) -> Option<bool> {
        Some(match &self.by_id.get(group)?.group {
            Group::Classic(group) => group.knows(member, instance),
            Group::Consumer(group) => group.knows(member, instance),
            Group::Share(group) => group.knows(member),
            Group::Streams(group) => group.knows(member, instance),
        })
    }
}
