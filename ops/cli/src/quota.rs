//! `streambus quota`: Kafka's quotas for users, client ids and addresses.

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::{QuotaEntity, QuotaValues};
use streambus_operations::quotas;
use streambus_operations::quotas::{KEYS, QuotaHolder};
use streambus_operations::results::ClientQuotas;
use streambus_settings::units::parse_size;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{print, table};

use crate::connect::connect;
use crate::{CliError, json};

/// Rates for users, client ids and addresses, in the whole cluster.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "quota")]
pub struct QuotaCommand {
    #[argh(subcommand)]
    verb: QuotaVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum QuotaVerb {
    Set(SetQuota),
    List(ListQuotas),
    Delete(DeleteQuota),
}

/// Set quotas of a user, a client id, both, or an address. Other quotas stay; -1 removes one.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "set")]
struct SetQuota {
    /// the user; TENANT/NAME for one of a tenant
    #[argh(option)]
    user: Option<String>,
    /// each user without a quota of its own
    #[argh(switch)]
    default_user: bool,
    /// the client id
    #[argh(option)]
    client_id: Option<String>,
    /// each client id without a quota of its own
    #[argh(switch)]
    default_client_id: bool,
    /// the IP address of clients
    #[argh(option)]
    ip: Option<String>,
    /// each address without a quota of its own
    #[argh(switch)]
    default_ip: bool,
    /// produced bytes a second, such as 10MB
    #[argh(option, from_str_fn(byte_rate))]
    producer_byte_rate: Option<f64>,
    /// fetched bytes a second, such as 10MB
    #[argh(option, from_str_fn(byte_rate))]
    consumer_byte_rate: Option<f64>,
    /// time for requests, in percent of one core
    #[argh(option, from_str_fn(rate))]
    request_percentage: Option<f64>,
    /// partitions that are created or deleted in a second
    #[argh(option, from_str_fn(rate))]
    controller_mutation_rate: Option<f64>,
    /// new connections a second; only for an address
    #[argh(option, from_str_fn(rate))]
    connection_creation_rate: Option<f64>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// List the quotas of users, client ids and addresses.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
struct ListQuotas {
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Remove all quotas of a user, a client id, both, or an address.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "delete")]
struct DeleteQuota {
    /// the user; TENANT/NAME for one of a tenant
    #[argh(option)]
    user: Option<String>,
    /// the default for users
    #[argh(switch)]
    default_user: bool,
    /// the client id
    #[argh(option)]
    client_id: Option<String>,
    /// the default for client ids
    #[argh(switch)]
    default_client_id: bool,
    /// the IP address of clients
    #[argh(option)]
    ip: Option<String>,
    /// each address without a quota of its own
    #[argh(switch)]
    default_ip: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

fn rate(text: &str) -> Result<f64, String> {
    let is_rate = |rate: &f64| text == "-1" || (rate.is_finite() && *rate > 0.0);
    let rate = text.parse().ok().filter(is_rate);
    rate.ok_or_else(|| "expected a number above 0, or -1 for no limit".to_owned())
}

fn byte_rate(text: &str) -> Result<f64, String> {
    let plain = parse_size(text).map_or_else(|| text.to_owned(), |bytes| bytes.to_string());
    rate(&plain).map_err(|why| format!("{why}; units such as 10MB and 10MiB work too"))
}

impl QuotaCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            QuotaVerb::Set(set) => set.run(),
            QuotaVerb::List(list) => list.run(),
            QuotaVerb::Delete(delete) => delete.run(),
        }
    }
}

impl SetQuota {
    fn run(&self) -> Result<(), CliError> {
        let entity = QuotaHolder {
            user: self.user.clone(),
            default_user: self.default_user,
            client_id: self.client_id.clone(),
            default_client_id: self.default_client_id,
            ip: self.ip.clone(),
            default_ip: self.default_ip,
        }
        .entity()?;
        let values = [
            self.producer_byte_rate,
            self.consumer_byte_rate,
            self.request_percentage,
            self.controller_mutation_rate,
            self.connection_creation_rate,
        ];
        let given = KEYS.into_iter().zip(values);
        let given =
            given.filter_map(|(key, value)| Some((key, Some(value?).filter(|it| *it > 0.0))));
        let changes: Vec<_> = given.collect();
        if changes.is_empty() {
            let flags = KEYS.map(|key| format!("--{}", key.replace('_', "-")));
            let reason = format!("give at least one of {}", flags.join(", "));
            return Err(CliError::Refused(reason));
        }
        quotas::set(&mut connect(&self.bootstrap)?, &entity, &changes, false)?;
        eprintln!("changed the quotas; open connections follow them at once");
        Ok(())
    }
}

impl DeleteQuota {
    fn run(&self) -> Result<(), CliError> {
        let entity = QuotaHolder {
            user: self.user.clone(),
            default_user: self.default_user,
            client_id: self.client_id.clone(),
            default_client_id: self.default_client_id,
            ip: self.ip.clone(),
            default_ip: self.default_ip,
        }
        .entity()?;
        quotas::delete(&mut connect(&self.bootstrap)?, &entity, false)?;
        eprintln!("deleted the quotas");
        Ok(())
    }
}

impl ListQuotas {
    fn run(&self) -> Result<(), CliError> {
        let all = connect(&self.bootstrap)?.client_quotas()?;
        let text = match self.format {
            Format::Text => {
                let rows: Vec<_> = all
                    .iter()
                    .map(|(entity, values)| row(entity, values))
                    .collect();
                table(&["USER", "CLIENT ID", "IP", "QUOTAS"], &rows)
            }
            Format::Json => {
                let objects = all.into_iter().map(ClientQuotas::of);
                json::array(objects)
            }
        };
        print(&text).map(drop).map_err(CliError::Output)
    }
}

fn row(entity: &QuotaEntity, values: &QuotaValues) -> Vec<String> {
    let name = |kind| match entity.get(kind) {
        None => "-".to_owned(),
        Some(None) => "(default)".to_owned(),
        Some(Some(name)) => name.clone(),
    };
    let values = values.iter().map(|(key, value)| format!("{key}={value}"));
    let values: Vec<_> = values.collect();
    vec![
        name("user"),
        name("client-id"),
        name("ip"),
        values.join(", "),
    ]
}
