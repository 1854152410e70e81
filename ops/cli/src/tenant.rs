//! `streambus tenant`: teams that share the cluster, each with its own names.

mod flags;

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::{TenantChange, TenantDescription};
use streambus_operations::preview::Preview;
use streambus_operations::results::Tenant;
use streambus_operations::tenants;
use streambus_proto::tenant::{Quota, TenantStatus};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{plain, print, table};

use crate::confirm::Consent;
use crate::connect::{connect, connect_to_all};
use crate::{CliError, json};
use flags::{CreateTenant, UpdateTenant};

/// Tenants, which share the cluster as if each had its own.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "tenant")]
pub struct TenantCommand {
    #[argh(subcommand)]
    verb: TenantVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum TenantVerb {
    List(ListTenants),
    Create(CreateTenant),
    Get(GetTenant),
    Update(UpdateTenant),
    Delete(DeleteTenant),
    Stats(crate::tenant_stats::TenantStats),
    Suspend(SuspendTenant),
    Activate(ActivateTenant),
}

/// List the tenants. The default tenant is not among them.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
struct ListTenants {
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Show a tenant with its quotas.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "get")]
struct GetTenant {
    /// the tenant's id
    #[argh(positional)]
    id: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Delete a tenant with its users and ACLs. It must have neither topics nor connections.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "delete")]
struct DeleteTenant {
    /// the tenant's id
    #[argh(positional)]
    id: String,
    /// close its connections, and delete its topics with their records
    #[argh(switch)]
    force: bool,
    /// do not ask first
    #[argh(switch, short = 'y')]
    yes: bool,
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Close a tenant's connections, and take no new ones. Its data stays.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "suspend")]
struct SuspendTenant {
    /// the tenant's id
    #[argh(positional)]
    id: String,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Serve a suspended tenant again.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "activate")]
struct ActivateTenant {
    /// the tenant's id
    #[argh(positional)]
    id: String,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl TenantCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            TenantVerb::List(verb) => verb.run(),
            TenantVerb::Get(verb) => verb.run(),
            TenantVerb::Stats(verb) => verb.run(),
            TenantVerb::Create(verb) => {
                let id = verb.id.as_str();
                let change = verb.change(BTreeMap::new())?;
                tenants::create(&mut connect(&verb.bootstrap)?, id, change, false)?;
                eprintln!("created tenant {id}; `streambus user create {id}/NAME` gives it a user");
                Ok(())
            }
            TenantVerb::Update(verb) => {
                let id = verb.id.as_str();
                let mut client = connect(&verb.bootstrap)?;
                let change = verb.change(tenants::find(&mut client, id)?.metadata)?;
                tenants::update(&mut client, id, change, false)?;
                eprintln!("updated tenant {id}");
                Ok(())
            }
            TenantVerb::Delete(verb) => verb.run(),
            TenantVerb::Suspend(it) => set_status(&it.bootstrap, &it.id, TenantStatus::Suspended),
            TenantVerb::Activate(it) => set_status(&it.bootstrap, &it.id, TenantStatus::Active),
        }
    }
}

fn set_status(bootstrap: &str, id: &str, status: TenantStatus) -> Result<(), CliError> {
    let change = TenantChange {
        status: Some(status),
        ..TenantChange::default()
    };
    tenants::update(&mut connect(bootstrap)?, id, change, false)?;
    eprintln!("tenant {id} is {}", status.as_str());
    Ok(())
}

impl ListTenants {
    fn run(&self) -> Result<(), CliError> {
        let tenants = connect(&self.bootstrap)?.describe_tenants(None)?;
        let row = |tenant: &TenantDescription| {
            let status = tenant.status.as_str().to_owned();
            vec![tenant.id.clone(), plain(&tenant.name), status]
        };
        let text = match self.format {
            Format::Text => {
                let rows: Vec<_> = tenants.iter().map(row).collect();
                table(&["TENANT", "NAME", "STATUS"], &rows)
            }
            Format::Json => json::array(tenants.into_iter().map(|tenant| Tenant::of(tenant, None))),
        };
        print(&text).map(drop).map_err(CliError::Output)
    }
}

impl GetTenant {
    fn run(&self) -> Result<(), CliError> {
        let tenant = tenants::find(&mut connect(&self.bootstrap)?, &self.id)?;
        let text = match self.format {
            Format::Text => described(&tenant),
            Format::Json => json::line(&Tenant::of(tenant, None)),
        };
        print(&text).map(drop).map_err(CliError::Output)
    }
}

fn described(tenant: &TenantDescription) -> String {
    let row = |name: &str, value: &str| vec![plain(name), plain(value)];
    let mut fields = vec![
        row("name", &tenant.name),
        row("status", tenant.status.as_str()),
        row("admins", &tenant.admins.join(", ")),
    ];
    let notes = tenant.metadata.iter();
    fields.extend(notes.map(|(key, value)| row(&format!("metadata.{key}"), value)));
    let quotas = Quota::ALL.map(|quota| {
        let limit = tenant.quotas.limit(quota).map(|limit| limit.to_string());
        row(quota.name(), limit.as_deref().unwrap_or("unlimited"))
    });
    let head = table(&["tenant", &tenant.id], &fields);
    format!("{head}\n{}", table(&["QUOTA", "LIMIT"], &quotas))
}

impl DeleteTenant {
    fn run(&self) -> Result<(), CliError> {
        let id = &self.id;
        let mut client = connect_to_all(&self.bootstrap)?;
        let preview = || {
            client.delete_tenant(id, self.force, true)?;
            Ok(Preview::of_tenant_deletion(&mut client, id))
        };
        if !Consent::of(self.dry_run, self.yes).given(preview)? {
            return Ok(());
        }
        client.delete_tenant(id, self.force, false)?;
        eprintln!("deleted tenant {id}");
        Ok(())
    }
}
