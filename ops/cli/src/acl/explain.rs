//! `streambus acl explain`: whether a user may do something, and which rule decides.

use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr};

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_client::blocking::{Client, ConfigResource};
use streambus_proto::acl::{Acl, AclFilter, AclOperation, CLUSTER_NAME, Permission, ResourceType};
use streambus_rules::access::{Requester, applying};
use streambus_settings::security::{ADMIN_USER, SUPER_USERS, super_user_names};

use super::selection::{Resource, Roles, Selection, bare, operations, resources};
use super::to_json;
use crate::connect::{connect, local_broker};
use crate::output::print;
use crate::{CliError, Format};

/// Say whether a user may do something, and which rule decides. Exits with 1 if not.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "explain")]
pub(super) struct Explain {
    /// the user's name
    #[argh(option)]
    user: String,
    /// a topic's name; may be repeated
    #[argh(option)]
    topic: Vec<String>,
    /// a group's id; may be repeated
    #[argh(option)]
    group: Vec<String>,
    /// a transactional id; may be repeated
    #[argh(option)]
    transactional_id: Vec<String>,
    /// a subject of the schema registry; may be repeated
    #[argh(option)]
    subject: Vec<String>,
    /// the cluster itself
    #[argh(switch)]
    cluster: bool,
    /// such as read, write or describe; several with commas
    #[argh(option, from_str_fn(operations))]
    operation: Vec<Vec<AclOperation>>,
    /// what a producer does with the topics and the --transactional-id
    #[argh(switch)]
    producer: bool,
    /// what a consumer does with the topics and the --group
    #[argh(switch)]
    consumer: bool,
    /// the address that the user connects from (default: 127.0.0.1)
    #[argh(option, default = "Ipv4Addr::LOCALHOST.into()")]
    host: IpAddr,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Whether a broker's settings make the user a super user. `None` if they cannot be read.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn is_super(client: &mut Client, user: &str) -> Result<Option<bool>, CliError> {
    let broker = client
        .describe_cluster()?
        .brokers
        .first()
        .map(|broker| broker.id);
    let settings = broker.map(|id| client.describe_configs(&ConfigResource::Broker(id), false));
    let Some(Ok(settings)) = settings else {
        return Ok(None);
    };
    Ok(Some(settings.iter().any(|setting| {
        match (&*setting.name, setting.value.as_deref()) {
            (SUPER_USERS, Some(list)) => super_user_names(list).any(|name| name == user),
            (ADMIN_USER, Some(admin)) => admin == user,
            _ => false,
        }
    })))
}

/// The ACL that decides. To create or delete a topic, the same right on the cluster is enough.
pub fn deciding<'a>(
    acls: &'a [Acl],
    who: Requester<'_>,
    operation: AclOperation,
    resource: (ResourceType, &str),
) -> Option<&'a Acl> {
    let first = |resource| applying(acls, who, operation, resource).first().copied();
    let is_shared = resource.0 == ResourceType::Topic
        && [AclOperation::Create, AclOperation::Delete].contains(&operation);
    let of_cluster = first((ResourceType::Cluster, CLUSTER_NAME));
    let of_cluster = of_cluster.filter(|acl| is_shared && acl.permission == Permission::Allow);
    of_cluster.or_else(|| first(resource))
}

impl Explain {
    fn questions(&self) -> Result<Vec<(AclOperation, Resource<'_>)>, String> {
        let selection = Selection {
            operations: self.operation.concat(),
            roles: Roles {
                produces: self.producer,
                consumes: self.consumer,
            },
            ..Selection::default()
        };
        let mut questions = Vec::new();
        for resource in resources(
            &self.topic,
            &self.group,
            &self.transactional_id,
            &self.subject,
            self.cluster,
        ) {
            let operations = selection.operations_on(resource.0)?;
            questions.extend(
                operations
                    .into_iter()
                    .map(|operation| (operation, resource)),
            );
        }
        if questions.is_empty() || selection.operations.contains(&AclOperation::All) {
            return Err("name a resource such as --topic, and --producer, --consumer or an --operation other than all".to_owned());
        }
        Ok(questions)
    }

    /// Returns whether everything is allowed.
    pub(super) fn run(&self) -> Result<bool, CliError> {
        let (questions, user) = (
            self.questions().map_err(CliError::Refused)?,
            bare(&self.user),
        );
        let mut client = connect(&self.bootstrap)?;
        let acls = client.describe_acls(&AclFilter::default())?;
        let is_super = is_super(&mut client, user)?.unwrap_or_else(|| {
            eprintln!("the super users can't be read, so only ACLs are explained");
            false
        });
        let address = self.host.into();
        let (mut text, mut objects, mut allows_all) = (String::new(), Vec::new(), true);
        for (operation, (kind, name)) in questions {
            let acl = deciding(&acls, Requester { user, address }, operation, (kind, name))
                .filter(|_| !is_super);
            let is_allowed = is_super || acl.is_some_and(|acl| acl.permission == Permission::Allow);
            let (reason, words) = match acl {
                Some(acl) => ("acl", format!("by the ACL: {acl}")),
                None if is_super => ("super_user", "as a super user".to_owned()),
                None => ("no_acl", "no ACL allows it".to_owned()),
            };
            let (verdict, operation, kind) = (
                if is_allowed { "may" } else { "may not" },
                operation.as_str(),
                kind.as_str(),
            );
            let _ = writeln!(
                text,
                "{user:?} from {} {verdict} {operation} {kind} {name:?}\n  {words}",
                self.host
            );
            objects.push(json!({
                "operation": operation, "resource_type": kind, "name": name,
                "allowed": is_allowed, "reason": reason, "acl": acl.map(to_json),
            }));
            allows_all &= is_allowed;
        }
        if self.format == Format::Json {
            text = format!("{}\n", json!(objects));
        }
        print(&text).map_err(CliError::Output)?;
        Ok(allows_all)
    }
}
