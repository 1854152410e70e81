//! Committed offsets of groups: stored and read, each written down.

use std::collections::BTreeMap;

use streambus_client::member::{
    COMMIT_BY_NAME_LAST, GroupError, GroupMetadata, commit_request, commit_result,
};
use streambus_client::partition::TopicPartition;
use streambus_client::router::CoordinatorOf;
use streambus_proto::ids::Offset;
use streambus_proto::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use streambus_proto::messages::{FindCoordinatorRequest, OffsetFetchRequest};

use super::{CallError, Client};
use crate::history::{Commit, CommitEnd, CommitRead, Committer, Recorder};

/// The name of a group in a history.
pub fn group_name(number: u32) -> String {
    format!("group-{number}")
}

impl Client {
    /// Commits offsets of a group once, for a member with this number or for nobody.
    ///
    /// With `may_be_ignored`, the answer does not say which offsets are stored: the member may have
    /// given up partitions. So the offsets get a mark, and are read back.
    ///
    /// # Errors
    /// [`CallError`]: the offsets may be stored or not, unless it is [`GroupError::Fenced`].
    pub async fn commit(
        &self,
        group: u32,
        member: Option<(u32, &GroupMetadata)>,
        offsets: &BTreeMap<TopicPartition, Offset>,
        may_be_ignored: bool,
        recorder: &Recorder,
    ) -> Result<(), CallError> {
        let by = member.map(|(member, metadata)| Committer {
            member,
            generation: metadata.generation,
        });
        let invoked = recorder.now();
        let known = offsets.iter();
        let known = known.filter_map(|(name, offset)| Some((self.log_of(name)?, offset.0)));
        let commits = known.map(|(log, offset)| Commit {
            group,
            log,
            offset,
            by,
            invoked,
            end: None,
        });
        let numbers = recorder.with(|history| {
            let first = history.commits.len();
            history.commits.extend(commits);
            first..history.commits.len()
        });
        let nobody = GroupMetadata::without_member(group_name(group));
        let metadata = member.map_or(&nobody, |(_, metadata)| metadata);
        let mark = may_be_ignored.then(|| format!("commit {}", numbers.start));
        let ended = self
            .try_commit(group, metadata, offsets, mark.as_deref())
            .await
            .inspect_err(|_| self.forget_coordinators());
        let end = match &ended {
            Ok(()) if may_be_ignored => CommitEnd::Unseen,
            Ok(()) => CommitEnd::Stored,
            Err(CallError::Group(GroupError::Fenced(_))) => CommitEnd::Fenced,
            Err(_) => return ended,
        };
        let at = recorder.now();
        recorder.with(|history| {
            for commit in &mut history.commits[numbers.clone()] {
                commit.end = Some((at, end));
            }
        });
        if let Some(mark) = mark.filter(|_| ended.is_ok()) {
            let partitions: Vec<TopicPartition> = offsets.keys().cloned().collect();
            let read = self.read_offsets(group, &partitions, false, recorder).await;
            let marked = read
                .iter()
                .flatten()
                .filter(|(_, (_, found))| *found == mark);
            let stored: Vec<_> = marked.filter_map(|(name, _)| self.log_of(name)).collect();
            recorder.with(|history| {
                let commits = history.commits[numbers].iter_mut();
                for commit in commits.filter(|commit| stored.contains(&commit.log)) {
                    commit.end = Some((at, CommitEnd::Stored));
                }
            });
        }
        ended
    }

    async fn try_commit(
        &self,
        group: u32,
        metadata: &GroupMetadata,
        offsets: &BTreeMap<TopicPartition, Offset>,
        mark: Option<&str>,
    ) -> Result<(), CallError> {
        let mut request = commit_request(metadata, offsets);
        if let Some(mark) = mark {
            let topics = request.topics.iter().map(|mut topic| {
                let partitions = topic.partitions.iter().map(|mut partition| {
                    partition.committed_metadata = Some(mark.into());
                    partition
                });
                topic.partitions = partitions.collect();
                topic
            });
            request.topics = topics.collect();
        }
        let subject = (CoordinatorOf::Group, group_name(group));
        let reply = self
            .call_coordinator(subject, &request, COMMIT_BY_NAME_LAST)
            .await?;
        commit_result(&reply.read()?).map_err(|(_, error)| error)?;
        Ok(())
    }

    /// Asks for the coordinator of a group. This creates the topic of offsets.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn find_coordinator(&self, group: u32) -> Result<(), CallError> {
        let find = FindCoordinatorRequest {
            coordinator_keys: vec![group_name(group).into()].into(),
            ..Default::default()
        };
        self.call(None, &find).await.map(drop)
    }

    /// Reads the committed offsets of a group once. With `stable`, partitions that an open
    /// transaction may change are an error.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn committed(
        &self,
        group: u32,
        partitions: &[TopicPartition],
        stable: bool,
        recorder: &Recorder,
    ) -> Result<BTreeMap<TopicPartition, Offset>, CallError> {
        let read = self.read_offsets(group, partitions, stable, recorder);
        let offsets = read.await?.into_iter();
        Ok(offsets.map(|(name, (offset, _))| (name, offset)).collect())
    }

    /// As [`Client::committed`], with the metadata of each offset.
    async fn read_offsets(
        &self,
        group: u32,
        partitions: &[TopicPartition],
        stable: bool,
        recorder: &Recorder,
    ) -> Result<BTreeMap<TopicPartition, (Offset, String)>, CallError> {
        let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for partition in partitions {
            let topic = by_topic.entry(&partition.topic).or_default();
            topic.push(partition.index);
        }
        let topics = by_topic.into_iter().map(|(name, indexes)| {
            let log = self.log_of(&TopicPartition::new(name, 0));
            OffsetFetchRequestTopics {
                name: name.into(),
                topic_id: log.map_or_default(|log| log.topic),
                partition_indexes: indexes.into(),
            }
        });
        let asked = OffsetFetchRequestGroup {
            group_id: group_name(group).into(),
            topics: Some(topics.collect()),
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            groups: vec![asked].into(),
            require_stable: stable,
            ..Default::default()
        };
        let invoked = recorder.now();
        let reply = self
            .call_group(group, &request)
            .await
            .inspect_err(|_| self.forget_coordinators())?;
        let answer = reply.read()?;
        let completed = recorder.now();
        let missing = || CallError::Lost("an answer without the group".to_owned());
        let found = answer.groups.iter().next().ok_or_else(missing)?;
        CallError::check(found.error_code).inspect_err(|_| self.forget_coordinators())?;
        let mut offsets = BTreeMap::new();
        for name in partitions {
            let log = self.log_of(name).ok_or_else(missing)?;
            let mut topics = found.topics.iter();
            let topic = topics.find(|topic| topic.topic_id == log.topic);
            let mut answered = topic.iter().flat_map(|topic| topic.partitions.iter());
            let answered = answered.find(|answered| answered.partition_index == name.index);
            let answered = answered.ok_or_else(missing)?;
            CallError::check(answered.error_code)?;
            let offset = answered.committed_offset;
            recorder.with(|history| {
                history.commit_reads.push(CommitRead {
                    group,
                    log,
                    offset,
                    invoked,
                    completed,
                });
            });
            if offset >= 0 {
                let metadata = answered.metadata.unwrap_or_default().into_owned();
                offsets.insert(name.clone(), (Offset(offset), metadata));
            }
        }
        Ok(offsets)
    }
}
