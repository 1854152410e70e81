//! `mirror verify`, `promote`, `failover`, `failback` and `unfreeze`.

use std::cell::RefCell;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_mirror::{
    Failback, Failover, JobKind, JobProgress, JobRequest, JobState, JobStatus, LinkSettings,
    LinkSpec, LinkState, MirrorError, PartitionSwitch, SwitchReport, Tail, begin_job, describe,
    job_status, promotion, settings_of, unfreeze,
};
use streambus_operations::preview::Preview;
use streambus_operations::record_json::to_json;
use streambus_operations::results::MirrorSwitch;
use streambus_settings::units::parse_duration;
use streambus_streams::recovery::void_after_rewind;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::files::expand_home;
use streambus_terminal::output::{count, plain, table};

use super::links::{replace, source_of};
use super::queries::pause_queries;
use super::show::or_dash;
use super::{done, show, tell};
use crate::confirm::Consent;
use crate::connect::connect;
use crate::{CliError, json};

const POLL_PAUSE: Duration = Duration::from_millis(100);
/// The shortest time between two lines about what a job waits for.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);
/// A command stops waiting for a job if the cluster says nothing of it for this long.
const SILENCE_MAX: Duration = Duration::from_secs(90);
const TIMEOUT: Duration = Duration::from_mins(2);

/// Compare the topics of a link with their source by hash. Fails if they differ.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "verify")]
pub(super) struct VerifyLink {
    /// the link's name
    #[argh(positional)]
    name: String,
    /// only these topics: names or regular expressions with commas between them
    #[argh(option)]
    topics: Option<String>,
    /// any broker of this cluster as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Switch to this cluster as planned: copy the rest, then make the topics writable. Loses nothing.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "promote")]
pub(super) struct PromoteLink {
    /// the link's name
    #[argh(positional)]
    name: String,
    /// only these topics; the link goes on with the others
    #[argh(option)]
    topics: Option<String>,
    /// how long to wait for the source to come to rest, for instance 10m (default: 2m)
    #[argh(option, from_str_fn(duration), default = "TIMEOUT")]
    timeout: Duration,
    /// only show where the partitions stand
    #[argh(switch)]
    dry_run: bool,
    /// any broker of this cluster as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Switch to this cluster without the source: keep transactions whole, and make topics writable.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "failover")]
pub(super) struct FailOver {
    /// the link's name
    #[argh(positional)]
    name: String,
    /// only these topics; the link goes on with the others
    #[argh(option)]
    topics: Option<String>,
    /// the folder for the records after the last whole cut (default: ./NAME-tail)
    #[argh(option)]
    save_to: Option<String>,
    /// keep all copied records, also if that tears transactions
    #[argh(switch)]
    allow_torn: bool,
    /// only show how far each partition has come, and which transactions are open or at risk
    #[argh(switch)]
    dry_run: bool,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// any broker of this cluster as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// On the old source: save what was never mirrored, remove it, and mirror the other cluster.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "failback")]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub(super) struct FailBack {
    /// the name of the link to create here
    #[argh(positional)]
    name: String,
    /// brokers of the cluster that took over, as HOST:PORT (default: those of --source-profile)
    #[argh(option)]
    source: Option<String>,
    /// a profile with TLS and the login for that cluster
    #[argh(option)]
    source_profile: Option<String>,
    /// the topics: names or regular expressions with commas between them (default: all)
    #[argh(option)]
    topics: Vec<String>,
    /// the topics to leave out
    #[argh(option)]
    exclude: Vec<String>,
    /// copy the ACLs too, narrowed to what the link covers
    #[argh(switch)]
    acls: bool,
    /// copy all ACLs unchanged, also those of the cluster
    #[argh(switch)]
    all_acls: bool,
    /// the tenants to copy whole, with their users and ACLs: ids or regular expressions
    #[argh(option)]
    tenants: Vec<String>,
    /// delete records here when the source deletes them
    #[argh(switch)]
    deletions: bool,
    /// the folder for the records that were never mirrored (default: ./NAME-tail)
    #[argh(option)]
    save_to: Option<String>,
    /// how long to wait for open transactions to end, and for groups to empty (default: 2m)
    #[argh(option, from_str_fn(duration), default = "TIMEOUT")]
    timeout: Duration,
    /// only show where each partition would be cut
    #[argh(switch)]
    dry_run: bool,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// any broker of this cluster as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// On a source: make topics writable that a promotion or a failback has made read-only.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "unfreeze")]
pub(super) struct UnfreezeTopics {
    /// the topics: names or regular expressions with commas between them
    #[argh(positional)]
    topics: String,
    /// only show the topics
    #[argh(switch)]
    dry_run: bool,
    /// any broker of this cluster as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

fn duration(text: &str) -> Result<Duration, String> {
    let parsed = text
        .parse()
        .ok()
        .map(Duration::from_secs)
        .or_else(|| parse_duration(text));
    parsed.ok_or_else(|| "expected a time such as 90s or 10m".to_owned())
}

/// Waits for a job to end. The cluster goes on with it if this command is stopped.
fn await_job(client: &mut Client, name: &str, id: i64) -> Result<JobStatus, CliError> {
    let mut said = (Instant::now(), String::new());
    let mut heard = (Instant::now(), 0);
    loop {
        let failure = match job_status(client, name, id) {
            Ok(JobProgress {
                status: Some(job),
                is_open: false,
                ..
            }) if job.state != JobState::Running => {
                // The report of a promotion has them.
                if job.state == JobState::Failed {
                    tell(&job.notes, &[]);
                }
                return Ok(job);
            }
            Ok(JobProgress { is_open: false, .. }) => {
                return Err(CliError::Refused(
                    "another command has ended this job".to_owned(),
                ));
            }
            Ok(JobProgress {
                status: job,
                is_open: true,
                checked_ms,
            }) => {
                if checked_ms != heard.1 {
                    heard = (Instant::now(), checked_ms);
                }
                if let Some(job) =
                    job.filter(|job| job.message != said.1 && said.0.elapsed() > PROGRESS_EVERY)
                {
                    eprintln!("waiting: {}", plain(&job.message));
                    said = (Instant::now(), job.message);
                }
                "no node reports on the link".to_owned()
            }
            Err(error @ MirrorError::NotFound(_)) => return Err(error.into()),
            Err(error) => error.to_string(),
        };
        if heard.0.elapsed() > SILENCE_MAX {
            return Err(CliError::Refused(format!(
                "{failure}; the cluster goes on with the job when it can, and this command waits for it again"
            )));
        }
        std::thread::sleep(POLL_PAUSE);
    }
}

fn succeeded(job: &JobStatus) -> Result<(), CliError> {
    match job.state {
        JobState::Done => Ok(()),
        _ => Err(CliError::Refused(plain(&job.message))),
    }
}

#[derive(Serialize)]
struct VerifyOutput<'a> {
    #[serde(flatten)]
    job: &'a JobStatus,
    equal: bool,
}

impl VerifyLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let request = JobRequest {
            kind: JobKind::Verify,
            topics: self.topics.as_deref(),
            timeout: Duration::ZERO,
        };
        let id = begin_job(client, &self.name, &request, false)?.unwrap_or_default();
        let job = await_job(client, &self.name, id)?;
        let rows = job.topics.iter().map(|topic| {
            let compared = format!("{} {}", topic.compared, topic.unit);
            let result = topic
                .difference
                .as_deref()
                .map_or_else(|| "equal".to_owned(), plain);
            vec![
                topic.name.clone(),
                compared,
                topic.source_hash.clone(),
                topic.mirror_hash.clone(),
                result,
            ]
        });
        show(&match self.format {
            Format::Text => table(
                &["TOPIC", "COMPARED", "SOURCE", "MIRROR", "RESULT"],
                &rows.collect::<Vec<_>>(),
            ),
            Format::Json => json::line(&VerifyOutput {
                job: &job,
                equal: job.state == JobState::Done,
            }),
        })?;
        job.topics.iter().for_each(|topic| tell(&topic.notes, &[]));
        succeeded(&job)
    }
}

fn show_switches(
    name: &str,
    report: &SwitchReport,
    format: Format,
    dry_run: bool,
) -> Result<(), CliError> {
    let all = &report.partitions;
    tell(&report.notes, &report.not_carried);
    let row = |one: &PartitionSwitch| {
        let aborted = one
            .aborted
            .iter()
            .map(|it| format!("producer {} from {}", it.producer_id, it.first_offset));
        let mut aborted: Vec<String> = aborted.collect();
        let more = usize::try_from(one.aborted_count)
            .unwrap_or(0)
            .saturating_sub(aborted.len());
        aborted.extend((more > 0).then(|| format!("{more} more")));
        let missing = or_dash(one.source_end.map(|end| end - one.offset + one.removed));
        vec![
            one.topic.clone(),
            one.partition.to_string(),
            one.offset.to_string(),
            or_dash(one.source_end),
            missing,
            aborted.join(", "),
        ]
    };
    let last = if dry_run { "OPEN" } else { "ABORTED" };
    let heads = [
        "TOPIC",
        "PARTITION",
        "OFFSET",
        "SOURCE-END",
        "MISSING",
        last,
    ];
    show(&match format {
        Format::Text => table(&heads, &all.iter().map(row).collect::<Vec<_>>()),
        Format::Json => json::line(&MirrorSwitch::of(name, report.clone(), dry_run)),
    })
}

fn partitions_of_link(all: &[PartitionSwitch], name: &str) -> String {
    format!("{} of link {name}", count(all.len() as u64, "partition"))
}

impl PromoteLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let name = &self.name;
        let request = JobRequest {
            kind: JobKind::Promote,
            topics: self.topics.as_deref(),
            timeout: self.timeout,
        };
        let link = describe(client, name)?;
        if link.state == LinkState::SourceDown && self.dry_run {
            return Err(CliError::Refused(format!(
                "{}; without the source, only `streambus mirror failover {name}` can switch",
                plain(&link.error.unwrap_or_default())
            )));
        }
        if let Some(id) = begin_job(client, name, &request, self.dry_run)?.filter(|_| !self.dry_run)
        {
            succeeded(&await_job(client, name, id)?).inspect_err(|_| tell(&link.notes, &[]))?;
        }
        let all = promotion(client, name, request.topics)?;
        show_switches(name, &all, self.format, self.dry_run)?;
        done(
            self.dry_run,
            ("promoted", "promote"),
            &partitions_of_link(&all.partitions, name),
        );
        Ok(())
    }
}

fn tail_folder(link: &str, given: Option<&str>) -> Result<PathBuf, CliError> {
    let folder = given.map_or_else(|| format!("{link}-tail"), str::to_owned);
    Ok(expand_home(&folder).map_err(CliError::refused)?.into())
}

impl FailOver {
    pub(super) fn run(&self) -> Result<(), CliError> {
        Consent::of(self.dry_run, self.yes).rehearse(|dry_run| self.switch(dry_run))
    }

    fn switch(&self, dry_run: bool) -> Result<Preview, CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let failover = Failover {
            name: &self.name,
            topics: self.topics.as_deref(),
            folder: &tail_folder(&self.name, self.save_to.as_deref())?,
            line: to_json,
            allows_torn: self.allow_torn,
            dry_run,
            void_queries: &|client, topics| void_after_rewind(client, topics, dry_run),
        };
        let all = failover.run(client)?;
        show_switches(&self.name, &all, self.format, dry_run)?;
        done(
            dry_run,
            ("failed over", "fail over"),
            &partitions_of_link(&all.partitions, &self.name),
        );
        eprintln!("SOURCE-END is what the source last said, so more may be missing");
        if all.has_unmoved_groups {
            return Err(CliError::Refused(
                "the topics have failed over, but the groups in the notes may skip records; stop their members, and move them back with `streambus group seek`".to_owned(),
            ));
        }
        Ok(Preview::of_failover(&all))
    }
}

#[derive(Serialize)]
struct FailbackOutput<'a> {
    dry_run: bool,
    partitions: &'a [Tail],
    notes: &'a [String],
    not_carried: &'a [String],
}

impl FailBack {
    pub(super) fn run(&self) -> Result<(), CliError> {
        Consent::of(self.dry_run, self.yes).rehearse(|dry_run| self.switch(dry_run))
    }

    fn switch(&self, dry_run: bool) -> Result<Preview, CliError> {
        let name = &self.name;
        let (source, security) = source_of(self.source.as_deref(), self.source_profile.as_deref())?;
        let client = &mut connect(&self.bootstrap)?;
        let mut settings = match settings_of(client, name) {
            Ok(settings) if settings.source == source => settings,
            Ok(_) => {
                return Err(CliError::Refused(format!(
                    "link {name} exists and has another source; choose another name"
                )));
            }
            Err(MirrorError::NotFound(_)) => LinkSettings::new(source),
            Err(error) => return Err(error.into()),
        };
        replace(&mut settings.topics, &self.topics);
        replace(&mut settings.exclude, &self.exclude);
        replace(&mut settings.tenants, &self.tenants);
        settings.choose_acls(self.acls.then_some(true), self.all_acls.then_some(true))?;
        settings.deletions |= self.deletions;
        let spec = LinkSpec {
            settings,
            security: self.source_profile.is_some().then_some(security),
            is_paused: None,
        };
        let folder = tail_folder(name, self.save_to.as_deref())?;
        let notes = RefCell::new(Vec::new());
        let note = |note: &str| {
            eprintln!("note: {}", plain(note));
            notes.borrow_mut().push(note.to_owned());
        };
        let failback = Failback {
            name,
            folder: &folder,
            line: to_json,
            timeout: self.timeout,
            dry_run,
            note: &note,
            pause_queries: &|client, topics| pause_queries(client, topics, dry_run, &note),
        };
        let mut tails = Vec::new();
        let outcome = failback.run(client, &spec, &mut tails);
        // Also after a failure, because some topics may be cut.
        if outcome.is_ok() || !tails.is_empty() {
            self.show(
                &tails,
                &notes.borrow(),
                &spec.settings.not_carried(),
                dry_run,
            )?;
        }
        let topics = count(outcome? as u64, "topic");
        let what = format!("{topics} from {} through link {name}", spec.settings.source);
        done(dry_run, ("now mirroring", "mirror"), &what);
        Ok(Preview::of_failback(&tails))
    }

    fn show(
        &self,
        tails: &[Tail],
        notes: &[String],
        not_carried: &[String],
        dry_run: bool,
    ) -> Result<(), CliError> {
        tell(&[], not_carried);
        let row = |tail: &Tail| {
            let file = or_dash(tail.file.as_ref().map(|path| path.display()));
            vec![
                tail.topic.clone(),
                tail.partition.to_string(),
                tail.cut.to_string(),
                tail.end.to_string(),
                or_dash(tail.saved),
                file,
            ]
        };
        let heads = ["TOPIC", "PARTITION", "CUT-AT", "END", "SAVED", "FILE"];
        show(&match self.format {
            Format::Text => table(&heads, &tails.iter().map(row).collect::<Vec<_>>()),
            Format::Json => json::line(&FailbackOutput {
                dry_run,
                partitions: tails,
                notes,
                not_carried,
            }),
        })
    }
}

impl UnfreezeTopics {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let mut is_any = false;
        unfreeze(client, &self.topics, self.dry_run, |topic| {
            is_any = true;
            done(
                self.dry_run,
                ("unfroze", "unfreeze"),
                &format!("topic {topic}"),
            );
        })?;
        if !is_any {
            eprintln!(
                "no read-only source matches {:?}; a mirror needs promote or failover",
                self.topics
            );
        }
        Ok(())
    }
}
