//! `streambus acl`: creates, lists, deletes and explains ACLs.

mod explain;
mod selection;

use argh::{ArgsInfo, FromArgs};
use streambus_operations::acls::{self, Directory, ScopedAcl};
use streambus_operations::preview::Preview;
use streambus_operations::results::AclRule;
use streambus_proto::acl::{Acl, AclOperation};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, plain, print, table};

use crate::confirm::Consent;
use crate::connect::connect;
use crate::{CliError, json};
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
            /// a user's name, or * for all users; TENANT/NAME for a tenant's; may be repeated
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
    ListAcls "list" {
        /// only the ACLs of this tenant; for operators
        #[argh(option)]
        tenant: Option<String>,
    }
}

verb! {
    /// Delete the ACLs that `acl list` shows with the same flags.
    DeleteAcls "delete" {
        /// only the ACLs of this tenant; for operators
        #[argh(option)]
        tenant: Option<String>,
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
                let mut client = connect(&create.bootstrap)?;
                let directory = &mut Directory::open(&mut client)?;
                let created = acls::create(directory, &acls, create.dry_run)?;
                show(directory, &created, create.format)?;
            }
            AclVerb::List(list) => {
                let filters = list.selection().filters().map_err(CliError::Refused)?;
                let mut client = connect(&list.bootstrap)?;
                let directory = &mut Directory::open(&mut client)?;
                let found = acls::list(directory, list.tenant.as_deref(), &filters)?;
                show(directory, &found, list.format)?;
            }
            AclVerb::Delete(delete) => delete.run()?,
        }
        Ok(true)
    }
}

impl DeleteAcls {
    fn run(&self) -> Result<(), CliError> {
        let selection = self.selection();
        if selection.users.is_empty()
            && selection.resources.is_empty()
            && selection.hosts.is_empty()
        {
            let reason = "name a --user, a --host or a resource, so that not all ACLs are deleted by mistake";
            return Err(CliError::Refused(reason.to_owned()));
        }
        let filters = selection.filters().map_err(CliError::Refused)?;
        let mut client = connect(&self.bootstrap)?;
        let directory = &mut Directory::open(&mut client)?;
        let tenant = self.tenant.as_deref();
        let mut found = acls::list(directory, tenant, &filters)?;
        let preview = || {
            acls::require_admin(&mut connect(&self.bootstrap)?)?;
            Ok(Preview::of_acl_deletion(found.len()))
        };
        if Consent::of(self.dry_run, self.yes).given(preview)? && !found.is_empty() {
            found = acls::delete(directory, tenant, &filters, false)?;
        }
        show(directory, &found, self.format)?;
        let verb = if self.dry_run {
            "would delete"
        } else {
            "deleted"
        };
        eprintln!("{verb} {}", count(found.len() as u64, "ACL"));
        Ok(())
    }
}

fn cells(acl: &Acl) -> [&str; 7] {
    let kind = acl.resource_type.as_str();
    let pattern = acl.pattern.as_str();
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

/// Prints ACLs. Those that match no request get the reason in a further column or field.
fn show(directory: &mut Directory<'_>, acls: &[ScopedAcl], format: Format) -> Result<(), CliError> {
    let rules = AclRule::with_flaws(directory, acls)?;
    let text = match format {
        Format::Text => {
            let mut titles = vec![
                "PERMISSION",
                "PRINCIPAL",
                "HOST",
                "OPERATION",
                "TYPE",
                "PATTERN",
                "NAME",
            ];
            let has_flaws = rules.iter().any(|rule| rule.never_matches.is_some());
            titles.extend(has_flaws.then_some("NEVER MATCHES"));
            let rows = acls.iter().zip(&rules).map(|(scoped, rule)| {
                let mut row = cells(&scoped.to_acl()).map(plain).to_vec();
                let flaw = rule.never_matches.as_deref().unwrap_or_default();
                row.extend(has_flaws.then(|| plain(flaw)));
                row
            });
            table(&titles, &rows.collect::<Vec<_>>())
        }
        Format::Json => json::line(&rules),
    };
    print(&text).map(drop).map_err(CliError::Output)
}
