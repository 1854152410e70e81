//! Rebuilds the groups from the records of the partition.

use std::time::Duration;

use streambus_proto::coordinators::{
    GroupRecord, OffsetCommitKey, OffsetCommitValue, StreamsRecord,
};
use streambus_proto::ids::ProducerId;
use streambus_proto::wire::DecodeError;

use super::Groups;
use super::classic::ClassicGroup;
use super::group::Group;

impl Groups {
    /// Applies a record of the partition, in the order of the log. `producer` is set for records of
    /// a transactional batch; [`Groups::replay_marker`] ends the transaction.
    ///
    /// # Errors
    /// [`DecodeError`]: the record is damaged or from a newer version. The partition must not be
    /// served.
    pub fn replay(
        &mut self,
        producer: Option<ProducerId>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        // Ignore records of unknown types. They belong to groups that this broker does not support.
        match GroupRecord::decode(key, value)? {
            Some(GroupRecord::GroupMetadata(key, Some(value))) => {
                let group = Group::Classic(ClassicGroup::from_record(&value));
                self.insert(&key.group, group);
                self.wake_replayed(&key.group);
            }
            Some(GroupRecord::GroupMetadata(key, None)) => self.replay_deletion(&key.group),
            Some(GroupRecord::OffsetCommit(key, value)) => {
                self.replay_offset(producer, &key, value.as_ref());
            }
            Some(record) => self.replay_consumer(record),
            None => match StreamsRecord::decode(key, value)? {
                Some(record) => self.replay_streams(record, value.is_some())?,
                None => self.replay_share(key, value)?,
            },
        }
        Ok(())
    }

    /// A group was deleted, or changed its kind and keeps its offsets.
    pub(super) fn replay_deletion(&mut self, id: &str) {
        match self.by_id.get_mut(id) {
            Some(entry) if !entry.offsets.is_empty() => {
                entry.group = Group::Classic(ClassicGroup::new(0));
            }
            _ => self.remove(id),
        }
    }

    /// An offset was committed or deleted. Groups without members have no other records.
    fn replay_offset(
        &mut self,
        producer: Option<ProducerId>,
        key: &OffsetCommitKey<'_>,
        value: Option<&OffsetCommitValue<'_>>,
    ) {
        let id = &*key.group;
        if value.is_some() && !self.by_id.contains_key(id) {
            self.insert(id, Group::Classic(ClassicGroup::new(0)));
        }
        if let Some(entry) = self.by_id.get_mut(id) {
            entry.offsets.replay(producer, key, value);
            if entry.offsets.take_new_topic() {
                self.topic_users.add(entry, &key.topic);
            }
            entry.count_bytes(&mut self.memory);
        }
        if let (Some(producer), Some(_)) = (producer, value) {
            let groups = self.transactions.entry(producer).or_default();
            groups.insert(id.into());
        }
    }

    /// Starts the sessions of a group's members with the first event after the log was read.
    pub(super) fn wake_replayed(&mut self, id: &str) {
        if let Some(entry) = self.by_id.get_mut(id) {
            entry.is_replayed = true;
            self.set_alarm(id, Some(Duration::ZERO));
        }
    }
}
