//! A member of a consumer group that reads what the group assigns to it, and commits how far it is.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_client::consumer::Start;
use streambus_client::member::GroupError;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_shards::sleep;

use super::group_member::Change;
use super::{CallError, GroupMember, Reader};

/// Reads the partitions that a group assigns to it.
#[derive(Debug)]
pub struct GroupReader {
    member: GroupMember,
    reader: Reader,
    /// Partitions whose committed offset is not known yet.
    unplaced: BTreeSet<TopicPartition>,
    /// How long it takes before it gives partitions up.
    revoke_pause: Duration,
}

impl GroupReader {
    /// A reader of nothing yet.
    pub fn new(member: GroupMember, reader: Reader, revoke_pause: Duration) -> GroupReader {
        GroupReader {
            member,
            reader,
            unplaced: BTreeSet::new(),
            revoke_pause,
        }
    }

    /// The partitions that it reads.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.reader.partitions()
    }

    /// The next offset of each partition that it reads.
    fn positions(&self) -> BTreeMap<TopicPartition, Offset> {
        let known = self.reader.partitions();
        let known = known.filter_map(|name| Some((name.clone(), self.reader.position(name)?)));
        known.collect()
    }

    /// Whether each partition was read to its end.
    pub fn at_end(&self) -> bool {
        self.reader.at_end()
    }

    /// Does what the group asks for, then reads once. Returns how many records came.
    ///
    /// # Errors
    /// [`GroupError::Refused`]: the member cannot be in the group.
    pub async fn poll(&mut self) -> Result<u64, GroupError> {
        while let Some(change) = self.member.next_change().await? {
            match change {
                Change::Assigned(partitions) => self.unplaced.extend(partitions),
                Change::Lost(partitions) => self.stop(&partitions),
                Change::Revoked(partitions) => {
                    // Applications finish their work first.
                    sleep(self.revoke_pause).await;
                    // Without the commit the next member reads some records again.
                    let _ = self.commit().await;
                    self.stop(&partitions);
                }
            }
        }
        self.place().await;
        Ok(self.reader.poll().await)
    }

    fn stop(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.unplaced.remove(partition);
            self.reader.unassign(partition);
        }
    }

    /// Begins to read new partitions where the group has committed.
    async fn place(&mut self) {
        let new: Vec<TopicPartition> = self.unplaced.iter().cloned().collect();
        if new.is_empty() {
            return;
        }
        let client = self.member.client();
        let recorder = self.member.recorder();
        let committed = client.committed(self.member.group(), &new, true, recorder);
        // The next poll repeats it if it fails.
        let Ok(committed) = committed.await else {
            return;
        };
        for partition in std::mem::take(&mut self.unplaced) {
            let offset = committed.get(&partition).copied();
            let start = offset.map_or(Start::Earliest, Start::Offset);
            self.reader.assign(partition, start);
        }
    }

    /// Commits how far it has read.
    ///
    /// # Errors
    /// See [`Client::commit`](super::Client::commit).
    pub async fn commit(&self) -> Result<(), CallError> {
        self.commit_after(None).await
    }

    /// A commit of what is read now, which is sent later.
    ///
    /// # Errors
    /// See [`Client::commit`](super::Client::commit).
    pub fn late_commit(
        &self,
        after: Duration,
    ) -> impl Future<Output = Result<(), CallError>> + use<> {
        self.commit_after(Some(after))
    }

    fn commit_after(
        &self,
        after: Option<Duration>,
    ) -> impl Future<Output = Result<(), CallError>> + use<> {
        let positions = self.positions();
        let metadata = self.member.metadata();
        let group = self.member.group();
        let number = self.member.number();
        let client = Rc::clone(self.member.client());
        let recorder = self.member.recorder().clone();
        // Only a late commit can have partitions that the member has given up.
        let may_be_ignored = after.is_some() && self.member.may_share_the_consumer_protocol();
        async move {
            if positions.is_empty() {
                return Ok(());
            }
            if let Some(after) = after {
                sleep(after).await;
            }
            let member = Some((number, &metadata));
            client
                .commit(group, member, &positions, may_be_ignored, &recorder)
                .await
        }
    }

    /// Leaves the group, if it can reach it.
    pub async fn leave(self) {
        self.member.leave().await;
    }
}
