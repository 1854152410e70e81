//! Finds the topic that a request means, and checks that the request may use it. All APIs share
//! these rules.

use std::rc::Rc;

use streambus_metadata::tables::{FormerTenant, Tenant};
use streambus_metadata::{Reassignment, Topic, topic_name};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_rules::partition::refusals::TopicRef;
use streambus_settings::security::AuditOutput;
use streambus_storage::PartitionKey;

use super::Call;
use super::views::{IS_A_VIEW, Resolved};
use crate::access::{Operation, ResourceName};
use crate::fetch_reads::ReadableTopic;
use crate::host::Host;

/// The key of no partition. A question has it until its partition is resolved.
pub const NOWHERE: PartitionKey = PartitionKey {
    topic: TopicId::ZERO,
    index: -1,
};

/// A topic's name or id in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicName<'a> {
    /// By its name.
    Name(&'a str),
    /// By its id.
    Id(TopicId),
}

impl<'a> From<&'a str> for TopicName<'a> {
    fn from(name: &'a str) -> TopicName<'a> {
        TopicName::Name(name)
    }
}

impl From<TopicId> for TopicName<'_> {
    fn from(id: TopicId) -> Self {
        TopicName::Id(id)
    }
}

impl<'a> From<&'a TopicRef> for TopicName<'a> {
    fn from(topic: &'a TopicRef) -> TopicName<'a> {
        match topic {
            TopicRef::Name(name) => TopicName::Name(name),
            TopicRef::Id(id) => TopicName::Id(*id),
        }
    }
}

impl<H: Host> Call<H> {
    /// Finds the topic of a request. It refuses a view: see [`Call::resolve_with_views`].
    ///
    /// # Errors
    /// The error code for the request or its entry of this topic.
    pub fn resolve<'a>(
        &self,
        operation: Operation,
        topic: impl Into<TopicName<'a>>,
    ) -> Result<Rc<Topic>, ErrorCode> {
        let topic = topic.into();
        // Before the look-up, so that a denied client does not learn whether the topic exists.
        if let TopicName::Name(name) = topic {
            self.authorize(operation, ResourceName::Topic(name))?;
        }
        let found = self.broker.image(|image| match topic {
            TopicName::Name(name) => image.topic(&self.stored_name(name)).cloned(),
            TopicName::Id(id) => image.topic_by_id(id).cloned(),
        });
        // Another tenant's topic is unknown, not denied.
        let found = found.filter(|found| self.reaches(found));
        let found = found.ok_or_else(|| self.no_topic(operation, topic))?;
        if let TopicName::Id(_) = topic {
            self.authorize(operation, ResourceName::Topic(self.name_of(&found)))?;
        }
        if self.is_restricted() && operation == Operation::Read && found.is_internal() {
            self.authorize_reading_all_tenants(&found)?;
        }
        // Clients may not change the broker's own topics.
        let changes = matches!(operation, Operation::Write | Operation::DeleteRecords);
        if changes && found.is_internal() {
            return Err(ErrorCode::InvalidTopicException);
        }
        // Nobody may forge events.
        if operation == Operation::Write && self.conn.audit.is_some() {
            let audit = &self.broker.config().audit;
            if audit.output == AuditOutput::Topic && *found.name == audit.topic {
                self.log_decision(false, operation, ResourceName::Topic(&found.name))?;
                return Err(ErrorCode::TopicAuthorizationFailed);
            }
        }
        if operation == Operation::DeleteRecords {
            let policy = self
                .broker
                .image(|image| image.topic_settings(&found).cleanup_policy);
            // The records of a topic that is only compacted cannot be deleted by offset.
            if policy.compact && !policy.delete {
                return Err(ErrorCode::PolicyViolation);
            }
        }
        Ok(found)
    }

    /// The error code for a name or an id that no topic with storage has.
    #[cold]
    fn no_topic(&self, operation: Operation, topic: TopicName<'_>) -> ErrorCode {
        let Some(view) = self.find_view(topic) else {
            return unknown(operation, topic);
        };
        if let TopicName::Id(_) = topic
            && let Err(code) =
                self.authorize(operation, ResourceName::Topic(self.resolved_name(&view)))
        {
            return code;
        }
        IS_A_VIEW
    }

    /// As [`Call::resolve_with_views`] for a fetch. `last` is the topic that this has last returned
    /// on the connection. It stays valid until the metadata change.
    ///
    /// # Errors
    /// The error code for the partitions of this topic.
    pub(crate) fn resolve_to_read<'t>(
        &self,
        name: &TopicRef,
        last: &'t mut Option<ReadableTopic>,
    ) -> Result<&'t ReadableTopic, ErrorCode> {
        let index = self.broker.image(|image| image.index());
        // The audit log repeats a grant from time to time.
        let is_logged = self.conn.audit.is_some() && self.broker.config().audit.grants;
        let is_for_all_tenants = self.conn.asks_for_all_tenants();
        last.take_if(|it| {
            let has_same_rights = it.index == index && it.is_for_all_tenants == is_for_all_tenants;
            is_logged || !has_same_rights || it.name != *name
        });
        if let Some(known) = last {
            return Ok(known);
        }
        let resolved = self.resolve_with_views(Operation::Read, name)?;
        let topic = resolved.base();
        Ok(last.insert(ReadableTopic {
            name: name.clone(),
            index,
            is_for_all_tenants,
            id: topic.id,
            partitions: topic.partition_count(),
            batch_bytes_max: self.batch_bytes_max(std::iter::once(topic.id)),
            filter: resolved.filter().cloned(),
        }))
    }

    /// The broker's own topics hold the groups and transactions of all tenants. So if there are
    /// any, no ACL on topics is enough to read them.
    fn authorize_reading_all_tenants(&self, topic: &Topic) -> Result<(), ErrorCode> {
        let had_none = self.broker.image(|image| {
            image.table::<Tenant>().is_empty() && image.table::<FormerTenant>().is_empty()
        });
        if had_none || self.is_operator() {
            return Ok(());
        }
        self.log_decision(false, Operation::Read, ResourceName::Topic(&topic.name))?;
        Err(ErrorCode::TopicAuthorizationFailed)
    }

    /// Resolves a topic or a view for a deletion. As in Kafka, it also needs the right to describe
    /// the topic, and with that alone a client learns that a topic does not exist.
    ///
    /// # Errors
    /// The error code for the entry of this topic.
    pub fn resolve_to_delete(&self, topic: TopicName<'_>) -> Result<Resolved, ErrorCode> {
        if self.is_restricted() {
            match self.resolve(Operation::FindOffsets, topic) {
                // A view can be deleted while its owner may not read the base.
                Ok(_) | Err(IS_A_VIEW) => {}
                Err(code) => return Err(code),
            }
        }
        self.resolve_with_views(Operation::Delete, topic)
    }

    /// Whether a resolved topic keeps the newest record of each key.
    pub fn is_compacted(&self, topic: &Topic) -> bool {
        self.broker
            .image(|image| image.topic_settings(topic).cleanup_policy.compact)
    }

    /// The largest batch that any of these resolved topics accepts. 0 without a topic.
    pub(crate) fn batch_bytes_max(&self, topics: impl Iterator<Item = TopicId>) -> usize {
        let largest = self.broker.image(|image| {
            let mut largest = 0;
            let mut previous = None;
            for id in topics {
                // The partitions of a topic follow each other, so this saves most look-ups.
                if previous.replace(id) != Some(id)
                    && let Some(topic) = image.topic_by_id(id)
                {
                    largest = largest.max(image.topic_settings(topic).message_max_bytes);
                }
            }
            largest
        });
        largest.min(self.broker.config().limits.request_bytes_max)
    }

    /// All topics that the connection may see, sorted by name. Views are left out.
    pub fn topics(&self) -> Vec<Rc<Topic>> {
        let all = self.topics_and_views();
        let stored = all.iter().filter(|found| found.view().is_none());
        stored.map(|found| Rc::clone(found.base())).collect()
    }

    /// As [`Call::topics`], with the views if the API serves them.
    pub fn topics_and_views(&self) -> Vec<Resolved> {
        let mut seen = Vec::new();
        self.visit_topics("", |found| {
            seen.push(found);
            true
        });
        seen
    }

    /// Visits these topics and views from the name `first` on, until `visit` returns `false`.
    pub fn visit_topics(&self, first: &str, mut visit: impl FnMut(Resolved) -> bool) {
        let shows_views = self.on_views.allows(Operation::Describe);
        self.broker.image(|image| {
            // A tenant's topics follow each other, and those of the default tenant lie around them.
            let near = image.topics_and_views_from(&self.stored_name(first));
            let near = near.take_while(|it| self.conn.tenant.is_none() || self.reaches(it.base));
            for found in near.filter(|found| shows_views || found.view.is_none()) {
                let name = ResourceName::Topic(self.known_name(found));
                if self.reaches(found.base) && self.may_see(name) && !visit(found.into()) {
                    break;
                }
            }
        });
    }

    /// The reassignments in progress that `is_asked` selects by topic and partition. `None` stands
    /// for one in which replicas only change their cores.
    pub fn reassignments(
        &self,
        is_asked: impl Fn(&str, i32) -> bool,
    ) -> Vec<(Rc<Topic>, i32, Option<Reassignment>)> {
        self.broker.image(|image| {
            let between_nodes = image.reassignments().map(|(id, index, _)| (id, index));
            let between_cores = image.moving_between_cores().into_iter();
            let mut all: Vec<(TopicId, i32)> = between_nodes.collect();
            all.extend(between_cores.map(|key| (key.topic, key.index)));
            all.sort();
            all.dedup();
            let asked = all.into_iter().filter_map(|(id, index)| {
                let topic = self.resolve(Operation::Describe, id).ok();
                let topic = topic.filter(|topic| is_asked(&topic.name, index))?;
                Some((topic, index, image.reassignment(id, index).cloned()))
            });
            asked.collect()
        })
    }
}

/// The error code for an unknown topic.
fn unknown(operation: Operation, topic: TopicName<'_>) -> ErrorCode {
    match topic {
        TopicName::Id(_) => ErrorCode::UnknownTopicId,
        // A request that describes topics learns that the name is invalid.
        TopicName::Name(name)
            if matches!(operation, Operation::Describe | Operation::DescribeConfigs)
                && topic_name::check(name).is_err() =>
        {
            ErrorCode::InvalidTopicException
        }
        TopicName::Name(_) => ErrorCode::UnknownTopicOrPartition,
    }
}

/// Finds a partition of a topic.
///
/// # Errors
/// `UNKNOWN_TOPIC_OR_PARTITION` if the topic has no such partition.
pub fn partition(topic: &Topic, index: i32) -> Result<PartitionKey, ErrorCode> {
    match topic.partition(index) {
        Some(_) => Ok(PartitionKey {
            topic: topic.id,
            index,
        }),
        None => Err(ErrorCode::UnknownTopicOrPartition),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Operation::{Alter, Delete, DeleteRecords, Describe, Read, Write};
    use crate::testing::{TestHost, answered, topic_id};
    use streambus_broker_control::Submit;
    use streambus_metadata::{Command, Layout};

    #[test]
    fn one_rule_says_what_may_be_done_with_a_topic() {
        // Proves the error code of each operation on ordinary, internal, compacted and unknown
        // topics, by name and by id.
        let host = TestHost::new(&[("plain", 2), ("__consumer_offsets", 1)]);
        for policy in ["compact", "compact,delete"] {
            let command = Command::CreateTopic {
                name: policy.replace(',', "-"),
                id: topic_id(policy),
                layout: Layout::Auto {
                    partitions: 1,
                    replication_factor: 1,
                },
                configs: vec![("cleanup.policy".to_owned(), Some(policy.to_owned()))],
            };
            answered(async { Ok(host.submit(command).await) }).expect("a good topic");
        }
        let call = host.call(0);
        let code = |operation, topic: TopicName<'_>| call.resolve(operation, topic).err();
        for (name, operation, expected) in [
            ("plain", Write, None),
            ("plain", DeleteRecords, None),
            ("compact-delete", DeleteRecords, None),
            ("compact", Write, None),
            ("compact", DeleteRecords, Some(ErrorCode::PolicyViolation)),
            ("__consumer_offsets", Read, None),
            ("__consumer_offsets", Delete, None),
            (
                "__consumer_offsets",
                Write,
                Some(ErrorCode::InvalidTopicException),
            ),
            (
                "__consumer_offsets",
                DeleteRecords,
                Some(ErrorCode::InvalidTopicException),
            ),
        ] {
            assert_eq!(
                code(operation, name.into()),
                expected,
                "{operation:?} {name}"
            );
            let id = call.resolve(Describe, name).expect("it is there").id;
            assert_eq!(
                code(operation, id.into()),
                expected,
                "{operation:?} {name} by id"
            );
        }
        for operation in [Describe, Read, Write, DeleteRecords, Alter, Delete] {
            let unknown = Some(ErrorCode::UnknownTopicOrPartition);
            assert_eq!(code(operation, "no".into()), unknown);
            let illegal = match operation {
                Describe => Some(ErrorCode::InvalidTopicException),
                _ => unknown,
            };
            assert_eq!(code(operation, "not a name".into()), illegal);
            let unknown = Some(ErrorCode::UnknownTopicId);
            assert_eq!(code(operation, topic_id("no").into()), unknown);
            assert_eq!(code(operation, TopicId::ZERO.into()), unknown);
        }
        let topic = call.resolve(Read, "plain").expect("it is there");
        for (index, there) in [(0, true), (1, true), (2, false), (-1, false)] {
            assert_eq!(partition(&topic, index).is_ok(), there, "{index}");
        }
    }
}
