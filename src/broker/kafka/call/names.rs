//! Maps the names that a connection knows to the stored ones, and back. Handlers, ACLs and the
//! audit log see only the former. [`streambus_proto::tenant`] has the spellings.

use std::borrow::Cow;

use streambus_metadata::commands::DerivedCommand;
use streambus_metadata::{Command, Refusal, Topic, TopicOrView, topic_name};
use streambus_proto::acl::Acl;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::tenant::{MARK, joined, split, split_marked};

use super::Call;
use crate::access::{Operation, ResourceName};
use crate::host::Host;

impl<H: Host> Call<H> {
    /// Whether the connection belongs to the default tenant and may alter the cluster.
    pub(super) fn is_operator(&self) -> bool {
        self.conn.tenant.is_none()
            && self.may(Operation::Alter, ResourceName::Cluster)
            && !self.finds_cluster_open()
    }

    /// Whether an operator asks for the topics and users of all tenants.
    pub(super) fn sees_all_tenants(&self) -> bool {
        self.conn.asks_for_all_tenants() && self.is_operator()
    }

    /// Whether the topic exists for this connection.
    #[inline]
    pub(super) fn reaches(&self, topic: &Topic) -> bool {
        match (&self.conn.tenant, topic.tenant()) {
            (None, None) => true,
            (None, Some(_)) => self.sees_all_tenants(),
            (Some(own), of) => of == Some(own.id()),
        }
    }

    /// Whether a topic has this id, and does not exist for this connection.
    pub(super) fn is_of_another_tenant(&self, id: TopicId) -> bool {
        self.broker
            .image(|image| image.topic_by_id(id).is_some_and(|it| !self.reaches(it)))
    }

    /// The name of a resolved topic for this connection.
    #[inline]
    pub fn name_of<'a>(&self, topic: &'a Topic) -> &'a str {
        match &self.conn.tenant {
            None => &topic.name,
            Some(_) => topic.own_name(),
        }
    }

    /// As [`Call::name_of`], for a topic or a view.
    pub(super) fn known_name<'a>(&self, found: TopicOrView<'a>) -> &'a str {
        match &self.conn.tenant {
            None => found.name(),
            Some(_) => found.own_name(),
        }
    }

    /// The stored name of a topic or a user. Check what it finds with [`Call::reaches`].
    #[inline]
    pub(super) fn stored_name<'a>(&self, name: &'a str) -> Cow<'a, str> {
        match &self.conn.tenant {
            None => name.into(),
            Some(tenant) => joined(tenant.id(), name).into(),
        }
    }

    /// The stored name of a group, a transactional id or an ACL's principal. `None` if a client of
    /// the default tenant has spelled that of another one.
    pub(super) fn stored_id<'a>(&self, id: &'a str) -> Option<Cow<'a, str>> {
        match &self.conn.tenant {
            None => split_marked(id).is_none().then_some(id.into()),
            Some(tenant) => Some([&tenant.marked, id].concat().into()),
        }
    }

    /// The reverse of [`Call::stored_id`]. `None` if it belongs to another tenant.
    pub(super) fn own_id<'a>(&self, stored: &'a str) -> Option<&'a str> {
        match &self.conn.tenant {
            None => split_marked(stored).is_none().then_some(stored),
            Some(tenant) => stored.strip_prefix(&tenant.marked),
        }
    }

    /// An ACL as this connection knows it. `None` if it belongs to another tenant.
    pub(super) fn own_acl<'a>(&self, stored: &'a Acl) -> Option<Cow<'a, Acl>> {
        let principal = self.own_id(&stored.principal)?;
        Some(match &self.conn.tenant {
            None => Cow::Borrowed(stored),
            Some(_) => Cow::Owned(Acl {
                principal: principal.to_owned(),
                ..stored.clone()
            }),
        })
    }

    /// A command with stored names. Tenants may send only those that are listed here.
    ///
    /// # Errors
    /// If it is about another tenant. The refusal does not tell whether that has the resource.
    pub(super) fn stored_command(&self, mut command: Command) -> Result<Command, Refusal> {
        let is_foreign = |name: &str| {
            self.conn.tenant.is_none() && split(name).is_some() && !self.sees_all_tenants()
        };
        let mark = |id: &mut String| {
            let message = format!("a name cannot begin with {MARK:?}, which the broker reserves");
            let stored = self.stored_id(id).map(Cow::into_owned);
            *id = stored.ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, message))?;
            Ok::<_, Refusal>(())
        };
        let mark_all =
            |acls: &mut [Acl]| acls.iter_mut().try_for_each(|it| mark(&mut it.principal));
        match &mut command {
            Command::CreateTopic { name, .. } if is_foreign(name) => {
                let message =
                    topic_name::check(name).map_or_else(|why| why.to_string(), |()| String::new());
                return Err(Refusal::new(ErrorCode::InvalidTopicException, message));
            }
            Command::Derived(DerivedCommand::CreateMirror(it)) if is_foreign(&it.name) => {
                let message = topic_name::check(&it.name)
                    .map_or_else(|why| why.to_string(), |()| String::new());
                return Err(Refusal::new(ErrorCode::InvalidTopicException, message));
            }
            Command::CreatePartitions { topic, .. } | Command::AlterTopicConfig { topic, .. }
                if is_foreign(topic) =>
            {
                let shown: String = topic.chars().take(topic_name::NAME_BYTES_MAX).collect();
                let message = format!("The topic '{}' does not exist.", shown.escape_default());
                return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
            }
            Command::CreateTopic { name: topic, .. }
            | Command::CreatePartitions { topic, .. }
            | Command::AlterTopicConfig { topic, .. } => *topic = self.stored_name(topic).into(),
            // The id was resolved, and the controller refuses the empty name.
            Command::DeleteTopic { .. } => {}
            Command::AlterGroupConfig { group, .. } if group.is_empty() => {}
            Command::AlterGroupConfig { group, .. } => mark(group)?,
            Command::Derived(DerivedCommand::CreateAcls(it)) => mark_all(&mut it.acls)?,
            Command::Derived(DerivedCommand::DeleteAcls(it)) => mark_all(&mut it.acls)?,
            Command::Derived(DerivedCommand::AlterUser(it)) => {
                it.name = self.stored_name(&it.name).into();
            }
            _ if self.conn.tenant.is_some() => return Err(self.not_for_tenants()),
            _ => {}
        }
        Ok(command)
    }

    /// The refusal of what belongs to the cluster, for a tenant.
    pub fn not_for_tenants(&self) -> Refusal {
        self.broker.count_denial();
        // The refusal stands, whether or not the audit log has room.
        let _ = self.log_decision(false, Operation::ClusterAction, ResourceName::Cluster);
        let message = "this belongs to the cluster, and not to a tenant; ask its operator";
        Refusal::new(ErrorCode::ClusterAuthorizationFailed, message)
    }

    /// The controller's refusal with the names that this connection knows.
    pub(super) fn own_refusal(&self, refusal: Refusal) -> Refusal {
        let Some(tenant) = &self.conn.tenant else {
            return refusal;
        };
        if is_hidden_from_tenants(&refusal) {
            let message = "the cluster has no room for more of these; ask its operator";
            return Refusal::new(refusal.code, message);
        }
        let mut message = refusal.message.replace(&tenant.marked, "");
        for before in [" ", "'", "\""] {
            message = message.replace(&format!("{before}{}/", tenant.id()), before);
        }
        Refusal::new(refusal.code, message)
    }
}

/// Whether a refusal may be about a limit of the whole cluster, with the counts of all tenants.
pub(super) fn is_hidden_from_tenants(refusal: &Refusal) -> bool {
    refusal.code == ErrorCode::PolicyViolation && !refusal.is_of_tenant
}
