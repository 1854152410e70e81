//! Writes what a request did to the audit log.

use std::hash::{BuildHasher, Hash};
use std::time::Duration;

use rustc_hash::FxBuildHasher;
use serde_json::{Value, json};
use streambus_metadata::commands::{AlterTenant, AlterUser, DerivedCommand};
use streambus_metadata::tables::User;
use streambus_metadata::tables::address_quotas::ADDRESS_QUOTA_KEY;
use streambus_metadata::{Alteration, Command, ConfigScope, NodeId, Refusal};
use streambus_proto::acl::Acl;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::tenant::TenantStatus;
use streambus_settings::table;
use streambus_settings::value::Kind;
use streambus_shards::now;
use streambus_telemetry::audit::{Actor, AuditEvent};

use super::{Call, mirrors};
use crate::access::{Operation, ResourceName};
use crate::conn::ConnAudit;
use crate::host::Host;

/// How long a connection's grant or denial is not logged again. A fetch asks for each partition.
const QUIET_AFTER: [Duration; 2] = [Duration::from_secs(1), Duration::from_mins(1)];
/// The most decisions that a connection remembers for that.
const REMEMBERED_MAX: usize = 256;
/// The most bytes of a client's text in an event.
const TEXT_BYTES_MAX: usize = 1_024;

/// The code for a request that cannot be logged. Clients try again later.
pub(super) const NO_ROOM: ErrorCode = ErrorCode::BrokerNotAvailable;

impl ConnAudit {
    /// Whether the connection has logged this within the time. The name is compared too, so that no
    /// client can hide a resource behind another.
    pub(super) fn has_logged(&self, what: impl Hash, name: &str, within: Duration) -> bool {
        let logged = self.logged.borrow();
        let earlier = logged.get(&FxBuildHasher.hash_one((what, name)));
        earlier.is_some_and(|(other, at)| **other == *name && at.elapsed() < within)
    }

    pub(super) fn remember(&self, what: impl Hash, name: &str) {
        let mut logged = self.logged.borrow_mut();
        if logged.len() >= REMEMBERED_MAX {
            logged.clear();
        }
        logged.insert(FxBuildHasher.hash_one((what, name)), (name.into(), now()));
    }
}

pub(super) fn short(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

pub(super) fn with_resource(mut fields: Value, resource: ResourceName<'_>) -> Value {
    let (kind, name) = resource.in_acls();
    fields["resource_type"] = kind.as_str().into();
    fields["resource"] = short(name).into();
    fields
}

/// A change that has begun. It is logged with its result. If it is dropped without one, because its
/// client has gone, it is logged anyway: it may still take effect.
pub struct PendingChange<'a, H: Host> {
    call: &'a Call<H>,
    /// `None` without an audit log.
    fields: Option<Value>,
    code: Option<ErrorCode>,
}

impl<H: Host> PendingChange<'_, H> {
    /// Logs the change with its result.
    pub fn end(mut self, code: ErrorCode) {
        self.code = Some(code);
    }
}

impl<H: Host> Drop for PendingChange<'_, H> {
    fn drop(&mut self) {
        let (Some(mut fields), call) = (self.fields.take(), self.call) else {
            return;
        };
        let (result, error) = match self.code {
            None => ("unknown", None),
            Some(ErrorCode::None) => ("success", None),
            Some(code) => ("failure", Some(code.name())),
        };
        fields["api"] = call.memory.api().info().name.into();
        fields["result"] = result.into();
        fields["error"] = error.into();
        call.log("change", Some(call.conn.principal.name()), true, fields);
    }
}

impl<H: Host> Call<H> {
    /// Logs an event of this connection. `is_admitted` says that the queue had room for it.
    pub(super) fn log(
        &self,
        kind: &'static str,
        user: Option<&str>,
        is_admitted: bool,
        mut fields: Value,
    ) {
        let Some(audit) = &self.conn.audit else {
            return;
        };
        if let Some(tenant) = &self.conn.tenant {
            fields["tenant"] = tenant.id().into();
        }
        // With `tenant` and `principal` alone, an operator would look like a user of the tenant.
        fields["user"] = match user {
            _ if self.conn.principal.is_service() => Value::Null,
            Some(_) if kind != "login" && !self.conn.is_visitor => {
                self.conn.principal.whole_name().into()
            }
            name => name.into(),
        };
        let event = AuditEvent {
            time_ms: self.broker.now_ms(),
            kind,
            actor: Actor {
                node: self.broker.image(|image| image.node().0),
                user,
                is_service: self.conn.principal.is_service(),
                address: self.conn.peer,
                listener: self.conn.view.listener(),
                client_id: &self.conn.client_id(),
            },
            fields,
        };
        if is_admitted && (audit.is_never_refused || user == self.admin_user()) {
            audit.queue.record_in_reserve(event);
        } else if is_admitted {
            audit.queue.record_admitted(event);
        } else {
            audit.queue.record(event);
        }
    }

    /// Logs a denial, or a grant if the settings ask for that.
    ///
    /// # Errors
    /// The code for a request whose grant cannot be logged.
    pub(super) fn log_decision(
        &self,
        is_allowed: bool,
        operation: Operation,
        resource: ResourceName<'_>,
    ) -> Result<(), ErrorCode> {
        let audit = self.conn.audit.as_ref();
        let logs_grants = || self.broker.config().audit.grants && !self.conn.principal.is_service();
        let Some(audit) = audit.filter(|_| !is_allowed || logs_grants()) else {
            return Ok(());
        };
        let operation = operation.in_acls();
        let (kind, name) = resource.in_acls();
        let what = (is_allowed, operation, kind);
        let name = short(name);
        if audit.has_logged(what, name, QUIET_AFTER[usize::from(is_allowed)]) {
            return Ok(());
        }
        if is_allowed && !audit.admits() {
            return Err(NO_ROOM);
        }
        audit.remember(what, name);
        let fields = json!({"api": self.memory.api().info().name, "operation": operation.as_str()});
        let kind = if is_allowed { "grant" } else { "denial" };
        let user = Some(self.conn.principal.name());
        self.log(kind, user, is_allowed, with_resource(fields, resource));
        Ok(())
    }

    /// Call this before a change that is no command.
    ///
    /// # Errors
    /// The refusal of a change that cannot be logged.
    pub fn begin_change(
        &self,
        action: &'static str,
        resource: ResourceName<'_>,
        details: impl FnOnce() -> Value,
    ) -> Result<PendingChange<'_, H>, Refusal> {
        self.begin(|| event(action, resource, details()))
    }

    fn begin(&self, fields: impl FnOnce() -> Value) -> Result<PendingChange<'_, H>, Refusal> {
        let pending = |fields| PendingChange {
            call: self,
            fields,
            code: None,
        };
        match &self.conn.audit {
            None => Ok(pending(None)),
            Some(audit) if audit.admits() => Ok(pending(Some(fields()))),
            Some(_) => {
                let message = "the audit log is behind, and audit.when_full is \"refuse\"; try again, and see the node's log";
                Err(Refusal::new(NO_ROOM, message))
            }
        }
    }

    /// As [`Call::begin_change`], for a command.
    pub(super) fn begin_command(&self, command: &Command) -> Result<PendingChange<'_, H>, Refusal> {
        let of_mirror = || match command {
            Command::Derived(it) => self.broker.image(|image| mirrors::audit_event(image, it)),
            _ => None,
        };
        self.begin(|| of_mirror().unwrap_or_else(|| self.described(command)))
    }

    fn described(&self, command: &Command) -> Value {
        use ResourceName::{Cluster, Group, Topic};
        let of_topic = |action, id: &TopicId, details| {
            let name = self
                .broker
                .image(|image| Some(self.known_name(image.topic_or_view_by_id(*id)?).to_owned()));
            let name = name.unwrap_or_else(|| id.to_string());
            event(action, Topic(&name), details)
        };
        match command {
            Command::CreateTopic { name, configs, .. } => {
                event("create_topic", Topic(name), replaced(configs))
            }
            Command::DeleteTopic { id } => of_topic("delete_topic", id, json!({})),
            Command::CreatePartitions { topic, count, .. } => {
                event("create_partitions", Topic(topic), json!({"count": count}))
            }
            Command::AlterTopicConfig { topic, alteration } => {
                event("alter_settings", Topic(topic), altered(alteration))
            }
            Command::AlterGroupConfig { group, alteration } => {
                event("alter_settings", Group(group), altered(alteration))
            }
            Command::AlterBrokerConfig { scope, alteration } => {
                let mut details = altered(alteration);
                if let ConfigScope::Node(node) = scope {
                    details["node"] = node.0.into();
                }
                event("alter_settings", Cluster, details)
            }
            Command::ReassignPartition {
                id,
                index,
                destinations,
            } => {
                let nodes = destinations
                    .as_ref()
                    .map(|all| all.iter().map(|to| to.node.0).collect::<Vec<_>>());
                of_topic(
                    "reassign_partition",
                    id,
                    json!({"partition": index, "nodes": nodes}),
                )
            }
            Command::ElectLeader {
                id,
                index,
                election,
            } => {
                let details = json!({"partition": index, "election": format!("{election:?}")});
                of_topic("elect_leader", id, details)
            }
            Command::Derived(DerivedCommand::AlterUser(it)) => {
                let name = self.stored_name(&it.name);
                self.broker
                    .image(|image| user_altered(it, image.table::<User>().get(&*name)))
            }
            Command::Derived(DerivedCommand::MoveToDisk(it)) => {
                let path = short(&it.path);
                let details =
                    json!({"partition": it.key.index, "node": it.node.0, "directory": path});
                of_topic("move_replica", &it.key.topic, details)
            }
            Command::Derived(derived) => of_derived(derived).unwrap_or_else(|| printed(command)),
            other => of_members(other).unwrap_or_else(|| printed(other)),
        }
    }
}

fn of_members(command: &Command) -> Option<Value> {
    Some(match *command {
        Command::RemoveNode { node } => node_removed(node, false),
        Command::SetVote { node, votes: true } => of_node("add_voter", node, &json!({})),
        Command::SetVote { node, votes: false } => of_node("remove_voter", node, &json!({})),
        Command::FinalizeVersion { version } => {
            let details = json!({"version": version});
            event("finalize_upgrade", ResourceName::Cluster, details)
        }
        _ => return None,
    })
}

fn node_removed(node: NodeId, is_forced: bool) -> Value {
    of_node("remove_node", node, &json!({"force": is_forced}))
}

fn of_node(action: &str, NodeId(node): NodeId, details: &Value) -> Value {
    json!({"action": action, "resource_type": "node", "resource": node.to_string(), "details": details})
}

fn of_derived(command: &DerivedCommand) -> Option<Value> {
    let of_cluster = |action, details| event(action, ResourceName::Cluster, details);
    Some(match command {
        DerivedCommand::CreateAcls(it) => of_cluster("create_acls", sentences(&it.acls)),
        DerivedCommand::DeleteAcls(it) => of_cluster("delete_acls", sentences(&it.acls)),
        DerivedCommand::AbandonNode(it) => node_removed(it.node, true),
        DerivedCommand::AlterTenant(it) => tenant_altered(it),
        DerivedCommand::DeleteTenant(it) => {
            of_tenant("delete_tenant", &it.id, &json!({"force": it.force}))
        }
        DerivedCommand::AlterSubscription(it) => {
            let mut details = altered(&it.alteration);
            details["subscription"] = short(&it.name).into();
            of_cluster("alter_settings", details)
        }
        DerivedCommand::AlterClientQuota(it) => {
            of_cluster("alter_client_quotas", super::quotas::audited(it))
        }
        DerivedCommand::AlterAddressQuota(it) => {
            let rate = it.quota.map(|quota| quota.connections_per_second);
            let details =
                json!({"entity": {"ip": it.address}, "quotas": {ADDRESS_QUOTA_KEY: rate}});
            of_cluster("alter_client_quotas", details)
        }
        _ => return None,
    })
}

/// For a command that has no event of its own. Commands hide their secrets when they are printed.
fn printed(command: &Command) -> Value {
    let details = json!({"command": short(&format!("{command:?}"))});
    event("alter_cluster", ResourceName::Cluster, details)
}

fn event(action: &str, resource: ResourceName<'_>, details: Value) -> Value {
    let mut fields = with_resource(json!({"action": action}), resource);
    fields["details"] = details;
    fields
}

fn user_altered(it: &AlterUser, before: Option<&User>) -> Value {
    let mut had = before.iter().flat_map(|user| &user.credentials);
    let action = match before {
        _ if it.set.is_empty() && had.all(|one| it.deleted.contains(&one.mechanism)) => {
            "delete_user"
        }
        None => "create_user",
        Some(_) => "alter_user",
    };
    let name = |code: i8| {
        if code == 1 {
            "SCRAM-SHA-256"
        } else {
            "SCRAM-SHA-512"
        }
    };
    let set: Vec<_> = it.set.iter().map(|one| name(one.mechanism)).collect();
    let deleted: Vec<_> = it.deleted.iter().copied().map(name).collect();
    let details = json!({"set": set, "deleted": deleted});
    json!({"action": action, "resource_type": "user", "resource": it.name, "details": details})
}

fn of_tenant(action: &str, id: &str, details: &Value) -> Value {
    json!({"action": action, "resource_type": "tenant", "resource": short(id), "details": details})
}

/// The values of the metadata are left out, because they may be anything.
fn tenant_altered(it: &AlterTenant) -> Value {
    let action = match it.status {
        _ if it.is_new => "create_tenant",
        Some(TenantStatus::Suspended) => "suspend_tenant",
        Some(TenantStatus::Active) => "activate_tenant",
        _ => "alter_tenant",
    };
    let quotas = it.quotas.iter();
    let quotas: Value = quotas.map(|(name, value)| (short(name), *value)).collect();
    let admins = it.admins.as_ref();
    let keys = it.metadata.as_ref();
    let details = json!({
        "name": it.name.as_deref().map(short),
        "status": it.status.map(TenantStatus::as_str),
        "admins": admins.map(|all| all.iter().map(|one| short(one)).collect::<Vec<_>>()),
        "metadata_keys": keys.map(|all| all.keys().map(|key| short(key)).collect::<Vec<_>>()),
        "quotas": quotas,
    });
    of_tenant(action, &it.id, &details)
}

fn sentences(acls: &[Acl]) -> Value {
    json!({"acls": acls.iter().map(Acl::to_string).collect::<Vec<_>>()})
}

/// A value as the log may show it. That of an unknown setting could be a secret.
fn shown_value<'a>(name: &str, value: Option<&'a str>) -> Option<&'a str> {
    let setting = table::topic(name)
        .or_else(|| table::broker(name))
        .or_else(|| table::group(name));
    let is_public = setting.is_some_and(|setting| setting.kind != Kind::Password);
    value.map(|value| if is_public { short(value) } else { "(hidden)" })
}

fn replaced(configs: &[(String, Option<String>)]) -> Value {
    let entry = |(name, value): &(String, Option<String>)| json!({"name": short(name), "operation": "set", "value": shown_value(name, value.as_deref())});
    json!({"settings": configs.iter().map(entry).collect::<Vec<_>>(), "replaces_all": true})
}

fn altered(alteration: &Alteration) -> Value {
    match alteration {
        Alteration::Replace(configs) => replaced(configs),
        Alteration::Edit(edits) => {
            let entries = edits.iter().map(|edit| {
                let operation = format!("{:?}", edit.op).to_lowercase();
                let value = shown_value(&edit.name, edit.value.as_deref());
                json!({"name": short(&edit.name), "operation": operation, "value": value})
            });
            json!({"settings": entries.collect::<Vec<_>>(), "replaces_all": false})
        }
    }
}
