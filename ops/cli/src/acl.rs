//! `streambus acl`: creates, lists, deletes and explains ACLs.

mod explain;
mod selection;

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_operations::acls;
use streambus_proto::acl::{Acl, AclOperation};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, plain, print, table};

use crate::CliError;
use crate::confirm::confirm_deletion;
use crate::connect::connect;
use selection::{Selection, operations, principal};

/// What users may do.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "acl")]
pub struct AclCommand {
    #[argh(subcommand)]
    verb: AclVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum AclVerb {
    Create(CreateAcls),
    List(ListAcls),
    Delete(DeleteAcls),
    Explain(explain::Explain),
}

/// Declares a verb with the flags that select ACLs.
macro_rules! verb {
    (#[doc = $doc:literal] $type:ident $name:tt { $($own:tt)* }) => {
        #[doc = $doc]
        #[derive(FromArgs, ArgsInfo, Debug)]
        #[argh(subcommand, name = $name)]
        #[allow(clippy::struct_excessive_bools, reason = "they are flags")]
        struct $type {
            /// a user's name, or * for all users; may be repeated
            #[argh(option)]
            user: Vec<String>,
            /// a topic's name, or * for all; may be repeated
            #[argh(option)]
            topic: Vec<String>,
            /// a group's id, or * for all; may be repeated
            #[argh(option)]
            group: Vec<String>,
            /// a transactional id, or * for all; may be repeated
            #[argh(option)]
            transactional_id: Vec<String>,
            /// a subject of the schema registry, or * for all; may be repeated
            #[argh(option)]
            subject: Vec<String>,
            /// a user as the owner of delegation tokens, or * for all; may be repeated
            #[argh(option, from_str_fn(principal))]
            user_principal: Vec<String>,
            /// the id of a delegation token, or * for all; may be repeated
            #[argh(option)]
            delegation_token: Vec<String>,
            /// the cluster itself
            #[argh(switch)]
            cluster: bool,
            /// the cluster, and * of every other kind of resource
            #[argh(switch)]
            all_resources: bool,
            /// the names are prefixes
            #[argh(switch)]
            prefix: bool,
            /// such as read, write, describe or all; several with commas
            #[argh(option, from_str_fn(operations))]
            operation: Vec<Vec<AclOperation>>,
            /// what a producer of the topics needs, also with its --transactional-id and --subject
            #[argh(switch)]
            producer: bool,
            /// what a consumer of the topics needs, also in its --group and with its --subject
            #[argh(switch)]
            consumer: bool,
            /// ACLs that deny, which beat those that allow
            #[argh(switch)]
            deny: bool,
            /// a client's address, or a range such as 10.1.0.0/16; may be repeated
            #[argh(option)]
            host: Vec<String>,
            $($own)*
            /// text or json
            #[argh(option, default = "Format::Text")]
            format: Format,
            /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
            #[argh(option, short = 'b', default = "local_broker()")]
            bootstrap: String,
        }

        impl $type {
            fn selection(&self) -> Selection<'_> {
                let named = [&self.topic, &self.group, &self.transactional_id, &self.subject, &self.user_principal, &self.delegation_token];
                let mut resources = selection::resources(named, self.cluster);
                resources.extend(selection::all_resources().filter(|_| self.all_resources));
                Selection {
                    users: &self.user,
                    hosts: &self.host,
                    resources,
                    operations: self.operation.concat(),
                    roles: selection::Roles { produces: self.producer, consumes: self.consumer },
                    is_prefix: self.prefix,
                    denies: self.deny,
                }
            }
        }
    };
}

verb! {
    /// Create ACLs, as in: --user app --producer --topic orders
    CreateAcls "create" {
        /// only show the ACLs
        #[argh(switch)]
        dry_run: bool,
    }
}

verb! {
    /// List all ACLs, or those with the given user, resource, operation or host.
    ListAcls "list" {}
}

verb! {
    /// Delete the ACLs that `acl list` shows with the same flags.
    DeleteAcls "delete" {
        /// only show the ACLs
        #[argh(switch)]
        dry_run: bool,
        /// do not ask first
        #[argh(switch, short = 'y')]
        yes: bool,
    }
}

impl AclCommand {
    /// Runs the command. Returns `false` if `explain` finds a denial.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<bool, CliError> {
        match &self.verb {
            AclVerb::Explain(explain) => return explain.run(),
            AclVerb::Create(create) => {
                let acls = create.selection().acls().map_err(CliError::Refused)?;
                if !create.dry_run {
                    acls::create(&mut connect(&create.bootstrap)?, &acls, false)?;
                }
                show(&acls, create.format)?;
            }
            AclVerb::List(list) => show(&find(&list.selection(), &list.bootstrap)?, list.format)?,
            AclVerb::Delete(delete) => delete.run()?,
        }
        Ok(true)
    }
}

fn find(selection: &Selection<'_>, bootstrap: &str) -> Result<Vec<Acl>, CliError> {
    let filters = selection.filters().map_err(CliError::Refused)?;
    Ok(acls::list(&mut connect(bootstrap)?, &filters)?)
}

impl DeleteAcls {
    fn run(&self) -> Result<(), CliError> {
        let selection = self.selection();
        if selection.users.is_empty() && selection.resources.is_empty() {
            let reason = "name a --user or a resource, so that not all ACLs are deleted by mistake";
            return Err(CliError::Refused(reason.to_owned()));
        }
        let mut found = find(&selection, &self.bootstrap)?;
        if !self.dry_run && !found.is_empty() {
            if !self.yes {
                confirm_deletion(&count(found.len() as u64, "ACL"))?;
            }
            let filters = selection.filters().map_err(CliError::Refused)?;
            found = acls::delete(&mut connect(&self.bootstrap)?, &filters, false)?;
        }
        show(&found, self.format)?;
        let verb = if self.dry_run {
            "would delete"
        } else {
            "deleted"
        };
        eprintln!("{verb} {}", count(found.len() as u64, "ACL"));
        Ok(())
    }
}

const FIELDS: [&str; 7] = [
    "permission",
    "principal",
    "host",
    "operation",
    "resource_type",
    "pattern",
    "name",
];

fn cells(acl: &Acl) -> [&str; 7] {
    let (kind, pattern) = (acl.resource_type.as_str(), acl.pattern.as_str());
    [
        acl.permission.as_str(),
        &acl.principal,
        &acl.host,
        acl.operation.as_str(),
        kind,
        pattern,
        &acl.name,
    ]
}

fn to_json(acl: &Acl) -> Value {
    FIELDS.into_iter().zip(cells(acl)).collect()
}

fn show(acls: &[Acl], format: Format) -> Result<(), CliError> {
    let text = match format {
        Format::Text => {
            let rows: Vec<_> = acls
                .iter()
                .map(|acl| cells(acl).map(plain).to_vec())
                .collect();
            table(
                &[
                    "PERMISSION",
                    "PRINCIPAL",
                    "HOST",
                    "OPERATION",
                    "TYPE",
                    "PATTERN",
                    "NAME",
                ],
                &rows,
            )
        }
        Format::Json => format!("{}\n", json!(acls.iter().map(to_json).collect::<Vec<_>>())),
    };
    print(&text).map(drop).map_err(CliError::Output)
}
