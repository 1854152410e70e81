//! Finds the protection of a topic. [`streambus_proto::protection`] has the rules.

use streambus_metadata::Image;
use streambus_metadata::tables::RegistryTopic;
use streambus_proto::protection::{Grantors, Protection, SCHEMAS_TOPIC};
use streambus_proto::tenant::joined;

use super::access::{Operation, ResourceName};

/// Whose names a connection uses.
#[derive(Clone, Copy)]
pub(super) enum Namespace<'a> {
    /// The cluster's, with the name of its audit topic.
    Cluster(&'a str),
    /// The names of the tenant with this id.
    Tenant(&'a str),
}

impl Namespace<'_> {
    /// What is protected of the topic with this name.
    pub(super) fn protection(self, image: &Image, name: &str) -> Option<Protection> {
        let before = name.strip_suffix(SCHEMAS_TOPIC);
        let is_schemas = before.is_some_and(|it| it.is_empty() || it.ends_with('/'));
        let topic = match self {
            Namespace::Cluster(_) if is_schemas => image.topic(name),
            Namespace::Tenant(id) if is_schemas => image.topic(&joined(id, name)),
            Namespace::Cluster(audit_topic) => return Protection::of(name, audit_topic),
            Namespace::Tenant(_) => None,
        };
        RegistryTopic::is_ours(image, topic?).then_some(Protection::Changes)
    }

    /// The ACLs that can allow an operation.
    pub(super) fn grantors(
        self,
        image: &Image,
        operation: Operation,
        resource: ResourceName<'_>,
    ) -> Grantors {
        let ResourceName::Topic(name) = resource else {
            return Grantors::Any;
        };
        let mut protection = self.protection(image, name);
        // `.audit` would collide with `_audit`, and keep its service from creating it.
        if operation == Operation::Create && name.contains('.') {
            protection = protection.or(self.protection(image, &name.replace('.', "_")));
        }
        protection.map_or(Grantors::Any, |it| it.grantors(operation.in_acls()))
    }
}
