//! `streambus tenant stats`: what a tenant uses of its quotas.

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::{QuotaUse, TenantUse};
use streambus_operations::results;
use streambus_operations::tenants;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, print, table};

use crate::connect::connect;
use crate::{CliError, json};

/// Show what a tenant uses of each quota, in the whole cluster.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "stats")]
pub(crate) struct TenantStats {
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

impl TenantStats {
    pub(crate) fn run(&self) -> Result<(), CliError> {
        let used = tenants::stats(&mut connect(&self.bootstrap)?, &self.id)?;
        let text = match self.format {
            Format::Text => as_text(&used),
            Format::Json => json::line(&results::TenantStats::of(self.id.clone(), used)),
        };
        print(&text).map(drop).map_err(CliError::Output)
    }
}

fn as_text(used: &TenantUse) -> String {
    let row = |quota: &QuotaUse| {
        let shown = |number: i64| match number {
            ..0 | i64::MAX => "unlimited".to_owned(),
            _ if quota.name.contains("bytes") => bytes(number.unsigned_abs()),
            _ => number.to_string(),
        };
        let share = quota.share().filter(|_| quota.used < i64::MAX);
        let share = share.map_or("-".to_owned(), |it| format!("{:.0} %", it * 100.0));
        vec![
            quota.name.clone(),
            shown(quota.used),
            shown(quota.limit),
            share,
        ]
    };
    let rows: Vec<_> = used.quotas.iter().map(row).collect();
    format!(
        "{}\nproduces {}/s, fetches {}/s; pauses: {} ms; refusals: {}\n",
        table(&["QUOTA", "USED", "LIMIT", "SHARE"], &rows),
        bytes(used.bytes_in_per_second.unsigned_abs()),
        bytes(used.bytes_out_per_second.unsigned_abs()),
        used.throttled_ms,
        used.refusals
    )
}
