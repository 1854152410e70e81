//! `streambus acl explain`: whether a user may do something, and which rule decides.

use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr};

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_operations::acls::{Directory, Ruling, UserRights};
use streambus_operations::results::{self, Explanation};
use streambus_proto::acl::AclOperation;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::print;

use super::selection::{Resource, Roles, Selection, bare, operations, principal, resources};
use crate::connect::connect;
use crate::{CliError, json};

/// Say whether a user may do something, and which rule decides. Exits with 1 if not.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "explain")]
pub(super) struct Explain {
    /// the user's name; TENANT/NAME for a tenant's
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
    /// a user as the owner of delegation tokens; may be repeated
    #[argh(option, from_str_fn(principal))]
    user_principal: Vec<String>,
    /// the id of a delegation token; may be repeated
    #[argh(option)]
    delegation_token: Vec<String>,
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

/// One question with its answer.
#[derive(Serialize)]
struct ExplainedRequest<'a> {
    operation: results::AclOperation,
    resource_type: results::ResourceType,
    resource_name: &'a str,
    #[serde(flatten)]
    explanation: Explanation,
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
        let named = [
            &self.topic,
            &self.group,
            &self.transactional_id,
            &self.subject,
            &self.user_principal,
            &self.delegation_token,
        ];
        for resource in resources(named, self.cluster) {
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
        let questions = self.questions().map_err(CliError::Refused)?;
        let user = bare(&self.user);
        let client = &mut connect(&self.bootstrap)?;
        let rights = UserRights::of(&mut Directory::open(client)?, &self.user, self.host)?;
        if !rights.knows_super_users() {
            eprintln!("the super users can't be read, so only ACLs are explained");
        }
        let mut text = String::new();
        let mut explained = Vec::new();
        let mut allows_all = true;
        for (operation, (kind, name)) in questions {
            let ruling = rights.explain(client, operation, (kind, name))?;
            let is_allowed = ruling.allows();
            let acl = rights.deciding_acl(ruling);
            let words = match ruling {
                Ruling::Acl(stored) => format!("by the ACL: {}", acl.as_ref().unwrap_or(stored)),
                Ruling::TenantAdmin => "as an admin of the tenant".to_owned(),
                Ruling::NotForTenants => {
                    "it belongs to the cluster, and not to a tenant".to_owned()
                }
                Ruling::SuperUser => "as a super user".to_owned(),
                Ruling::Protected => {
                    "a service keeps this topic, so no ACL for * or a prefix allows it".to_owned()
                }
                Ruling::Open => {
                    "it has no ACL, and allow.everyone.if.no.acl.found is set".to_owned()
                }
                Ruling::NoAcl => "no ACL allows it".to_owned(),
            };
            explained.push(ExplainedRequest {
                operation: results::AclOperation(operation),
                resource_type: results::ResourceType(kind),
                resource_name: name,
                explanation: Explanation::of(&rights, ruling),
            });
            let verdict = if is_allowed { "may" } else { "may not" };
            let operation = operation.as_str();
            let kind = kind.as_str();
            let _ = writeln!(
                text,
                "{user:?} from {} {verdict} {operation} {kind} {name:?}\n  {words}",
                self.host
            );
            allows_all &= is_allowed;
        }
        if self.format == Format::Json {
            text = json::line(&explained);
        }
        print(&text).map_err(CliError::Output)?;
        Ok(allows_all)
    }
}
