//! `streambus check`: whether the machine suits a node.

use std::{path::Path, process::ExitCode};

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus::{check, config};
use streambus_cli::Format;

use super::{outcome, printed, settings::SettingFlags};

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
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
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
    let mut findings = check::run(
        Path::new(&config.data.dir),
        config::executor_count(config),
        config::wanted_backend(config),
    );
    findings.extend(check::resources(&config::CorePlan::here(&config.node)));
    findings.extend(check::listeners(config));
    findings.extend(check::security(config));
    findings.extend(check::settings(&loaded));
    let text = match check.format {
        Format::Text => check::to_text(&findings),
        Format::Json => {
            let findings = findings.iter().map(|finding| {
                json!({
                    "name": finding.name,
                    "verdict": finding.verdict.as_str(),
                    "found": finding.found,
                    "remedy": finding.remedy,
                })
            });
            format!("{}\n", json!(findings.collect::<Vec<_>>()))
        }
    };
    let code = printed(&text);
    if check::passed(&findings) {
        code
    } else {
        ExitCode::FAILURE
    }
}
