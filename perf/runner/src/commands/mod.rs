//! The verbs of `streambus perf`.

#[macro_use]
mod flags;
mod capture;
mod measure;
mod session;
mod sweep;
mod workload_file;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use argh::{ArgsInfo, FromArgValue, FromArgs};
use serde_json::json;
use streambus_terminal::usage::EXIT_USAGE;
use streambus_terminal::{Format, as_called, output, profile};

use crate::agent::{Agent, read_token};
use crate::connect::Endpoint;
use crate::error::{Context, PerfError};
use crate::load::Lines;
use crate::probe::{machine_limits, sustained_limits};
use crate::report::Report;
use crate::scenarios::{SCENARIOS, Scenario};
use crate::units;
use capture::CaptureVerb;
use flags::{SERIOUS_DURATION_MIN, SharedFlags};
use measure::{CompareVerb, RunVerb, SuiteVerb};
use session::Outputs;

const SUSTAIN: Duration = Duration::from_secs(10);

/// The end of a command that has something to show.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    /// For standard output.
    pub(crate) text: String,
    /// Why the exit code is 1. Empty if it is 0.
    pub(crate) problems: Vec<String>,
}

/// Measure StreamBus, Apache Kafka, or any broker that speaks the Kafka protocol.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "perf")]
pub struct PerfCommand {
    #[argh(subcommand)]
    verb: PerfVerb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
#[allow(
    clippy::large_enum_variant,
    reason = "argh takes no boxes, and there is one value"
)]
enum PerfVerb {
    List(ListVerb),
    Run(RunVerb),
    Suite(SuiteVerb),
    Compare(CompareVerb),
    Capture(CaptureVerb),
    Probe(ProbeVerb),
    Agent(AgentVerb),
}

impl PerfCommand {
    /// Runs the command. The exit code is 1 for an error, a void run or a regression, and 2 for
    /// wrong arguments.
    pub fn run(&self) -> ExitCode {
        let printed = self.outcome().and_then(|delivery| {
            output::print(&delivery.text).cannot("write to standard output")?;
            Ok(delivery.problems)
        });
        let (lines, code) = match printed {
            Ok(problems) => {
                let code = u8::from(!problems.is_empty());
                (problems, code)
            }
            Err(PerfError::Usage(why)) => (vec![why], EXIT_USAGE),
            Err(error) => (vec![error.to_string()], 1),
        };
        for line in lines {
            eprintln!(
                "streambus: {}",
                as_called(&line.replace(char::is_control, " "))
            );
        }
        ExitCode::from(code)
    }

    pub(crate) fn outcome(&self) -> Result<Delivery, PerfError> {
        match &self.verb {
            PerfVerb::List(verb) => Ok(verb.run()),
            PerfVerb::Run(verb) => verb.run(),
            PerfVerb::Suite(verb) => verb.run(),
            PerfVerb::Compare(verb) => verb.run(),
            PerfVerb::Capture(verb) => verb.run(),
            PerfVerb::Probe(verb) => verb.run(),
            PerfVerb::Agent(verb) => verb.run(),
        }
    }
}

/// List the scenarios.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct ListVerb {
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl ListVerb {
    fn run(&self) -> Delivery {
        let row = |one: &Scenario| [one.name, one.about].map(str::to_owned).to_vec();
        let object = |one: &Scenario| {
            let name = one.name;
            let about = one.about;
            let headline = one.headline;
            json!({"name": name, "about": about, "headline": headline, "workload": one.workload()})
        };
        let text = match self.format {
            Format::Text => {
                let rows: Vec<_> = SCENARIOS.iter().map(row).collect();
                output::table(&["SCENARIO", "LOAD"], &rows)
            }
            Format::Json => format!(
                "{}\n",
                json!(SCENARIOS.iter().map(object).collect::<Vec<_>>())
            ),
        };
        let problems = Vec::new();
        Delivery { text, problems }
    }
}

/// Measure what this machine allows: its disk, loopback, checksums, copies, and the generator.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "probe")]
struct ProbeVerb {
    /// a folder on the disk to measure; it gets a file of up to 4 GiB meanwhile (default: .)
    #[argh(option, default = "PathBuf::from(\".\")")]
    dir: PathBuf,
    /// how long each of the nine short tests takes (default: 1s)
    #[argh(
        option,
        default = "Duration::from_secs(1)",
        from_str_fn(units::duration)
    )]
    duration: Duration,
    /// how long to write for the disk's sustained rate; 0 skips it (default: 10s, or a --duration
    /// below 1s)
    #[argh(option, from_str_fn(units::duration))]
    sustain: Option<Duration>,
    /// write the report to this file, as JSON
    #[argh(option)]
    json: Option<PathBuf>,
    /// write the report to this file, as HTML
    #[argh(option)]
    html: Option<PathBuf>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl ProbeVerb {
    fn run(&self) -> Result<Delivery, PerfError> {
        let outputs = Outputs {
            format: self.format,
            json: self.json.clone(),
            html: self.html.clone(),
        };
        outputs.check()?;
        let flags = SharedFlags {
            duration: Some(self.duration),
            producers: Some(1),
            ..SharedFlags::default()
        };
        let plan = |name| flags.plan(Scenario::from_arg_value(name).cannot("probe")?, None);
        let generator = [
            ("generator_mb_per_second", plan("high-throughput")?),
            ("generator_records_per_second", plan("small-records")?),
        ];
        let runner = session::runner(Vec::new(), String::new())?;
        runner.bar.set_prefix("probe");
        runner.bar.set_message("disk, loopback and CPU");
        let mut report = Report::new();
        report.limits = machine_limits(&self.dir, self.duration)?;
        let is_short = self.duration < SERIOUS_DURATION_MIN;
        let sustain = self
            .sustain
            .unwrap_or(if is_short { self.duration } else { SUSTAIN });
        if !sustain.is_zero() {
            runner.bar.set_message("the disk's sustained rate");
            let rates = sustained_limits(&self.dir, sustain, &runner.stop);
            let rates = rates.cannot(format_args!("probe the disk in {}", self.dir.display()))?;
            report.limits.extend(rates);
        }
        let (mut subject, _sink) = session::discarding()?;
        for (name, plan) in generator {
            let rate = runner.measure(&mut subject, &plan)?.headline_value();
            report
                .limits
                .extend(rate.map(|rate| (name.to_owned(), rate)));
        }
        runner.bar.finish_and_clear();
        outputs.deliver(&report)
    }
}

/// Send load from this machine for runs that name it with --agent.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "agent")]
struct AgentVerb {
    /// the address to listen on (default: 127.0.0.1:9650); any but loopback needs --token-file
    #[argh(option, default = "\"127.0.0.1:9650\".to_owned()")]
    listen: String,
    /// a file with a secret of 16 characters or more, which runs must show
    #[argh(option)]
    token_file: Option<PathBuf>,
    /// a copy of the file that runs name with --lines
    #[argh(option)]
    lines: Option<PathBuf>,
}

impl AgentVerb {
    fn run(&self) -> Result<Delivery, PerfError> {
        let agent = Agent {
            token: self.token_file.as_deref().map(read_token).transpose()?,
            lines: self.lines.as_deref().map(Lines::open).transpose()?,
            endpoint: secured_endpoint(profile::current()?)?,
        };
        let listener = agent.listen(&self.listen)?;
        session::prepare_process();
        let address = listener.local_addr().cannot("listen")?;
        output::print(&format!("agent listens on {address}\n"))
            .cannot("write to standard output")?;
        agent.serve(&listener);
        Ok(Delivery::default())
    }
}

/// The only cluster that an agent with credentials talks to. Otherwise a run could have them sent
/// to any address.
fn secured_endpoint(profile: profile::Profile) -> Result<Option<Endpoint>, PerfError> {
    let profile::Profile {
        bootstrap,
        security,
    } = profile;
    if security.tls.is_none() && security.login.is_none() {
        return Ok(None);
    }
    let why = "the agent's profile has credentials, so it must name their cluster in `bootstrap`";
    let bootstrap = bootstrap.ok_or_else(|| PerfError::Usage(why.to_owned()))?;
    Ok(Some(Endpoint {
        bootstrap,
        security,
    }))
}
