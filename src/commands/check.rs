//! `streambus check`: whether the machine suits a node, and whether the node is fit for production.

mod production;

use std::process::ExitCode;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus::check::{Finding, Verdict};
use streambus::{check, config};
use streambus_cli::connect::connect_to_all;
use streambus_cli::json;
use streambus_operations::readiness::ClusterReadiness;
use streambus_settings::Config;
use streambus_shards::disk;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::named_cluster;

use super::settings::SettingFlags;
use super::{outcome, printed};

/// Check whether this machine suits a node, and say what to change.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "check")]
pub(crate) struct Check {
    /// the directory that the data would be in
    #[argh(option)]
    data_dir: Option<String>,
    /// the settings file
    #[argh(option)]
    config: Option<String>,
    /// any setting as SECTION.KEY=VALUE; may be repeated
    #[argh(option)]
    set: Vec<String>,
    /// also check replication, security and monitoring, and fail for what can cost records
    #[argh(switch)]
    production: bool,
    /// also check the nodes and topics of the running cluster at HOST:PORT
    #[argh(option, short = 'b')]
    bootstrap: Option<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

#[derive(Serialize)]
struct ListedFinding<'a> {
    name: &'a str,
    verdict: &'a str,
    found: &'a str,
    remedy: Option<&'a str>,
}

pub(crate) fn run(check: &Check) -> ExitCode {
    let flags = SettingFlags::of("--data-dir", "data.dir", check.data_dir.as_deref());
    let loaded = match flags
        .with_settings(&check.set)
        .and_then(|flags| flags.read(check.config.as_deref()))
    {
        Ok(loaded) => loaded,
        Err(line) => return outcome(Err(line)),
    };
    let config = &loaded.config;
    let plan = config::CorePlan::here(config);
    let mut findings = check::run(config, plan.cores);
    findings.extend(check::resources(&plan));
    findings.extend(check::host(&plan));
    findings.extend(check::listeners(config));
    findings.extend(check::brokers(config, plan.cores));
    findings.extend(check::security(config));
    findings.extend(check_scrape_token(config));
    findings.extend(super::tiering::check(config));
    findings.extend(check::settings(&loaded));
    if check.production {
        production::tighten(&mut findings);
        let spaces = config.data.directories().into_iter().filter_map(space);
        findings.extend(production::node(
            config,
            spaces.min_by_key(|(_, free)| *free),
        ));
    }
    // A profile alone names a cluster only here, because the ordinary check never needed one.
    if check.production || check.bootstrap.is_some() {
        let bootstrap = named_cluster(check.bootstrap.as_deref());
        findings.extend(
            bootstrap
                .iter()
                .flat_map(|at| cluster(at, check.production)),
        );
    }
    let text = match check.format {
        Format::Text => check::to_text(&findings),
        Format::Json => json::array(findings.iter().map(|finding| ListedFinding {
            name: finding.name,
            verdict: finding.verdict.as_str(),
            found: &finding.found,
            remedy: finding.remedy,
        })),
    };
    let code = printed(&text);
    if check::passed(&findings) {
        code
    } else {
        ExitCode::FAILURE
    }
}

/// The size and the free bytes of the file system that has the directory, or would have it.
fn space(directory: &str) -> Option<(u64, u64)> {
    let absolute = std::path::absolute(directory).ok()?;
    absolute.ancestors().find_map(|path| disk::space(path).ok())
}

fn cluster(bootstrap: &str, is_production: bool) -> Vec<Finding> {
    let verdict = if is_production {
        Verdict::Fail
    } else {
        Verdict::Warn
    };
    match connect_to_all(bootstrap).and_then(|mut client| Ok(ClusterReadiness::of(&mut client)?)) {
        Ok(found) => production::cluster(&found, verdict),
        Err(error) => vec![Finding {
            name: "nodes",
            verdict: Verdict::Fail,
            found: error.to_string(),
            remedy: Some("give the address of a running node, and the --profile of an admin"),
            is_vital: true,
        }],
    }
}

/// Fails where a start would refuse `metrics.token_file`.
fn check_scrape_token(config: &Config) -> Option<Finding> {
    let path = config.metrics.token_file.as_deref()?;
    let error = streambus_api::read_scrape_token(path).err()?;
    Some(Finding {
        name: "security",
        verdict: Verdict::Fail,
        found: error.to_string(),
        remedy: Some("correct that file, or remove the setting"),
        is_vital: true,
    })
}
