//! `mirror verify`, `promote`, `failover`, `failback` and `unfreeze`.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_cli::connect::{connect, local_broker};
use streambus_cli::files::expand_home;
use streambus_cli::output::{count, plain, table};
use streambus_cli::{CliError, Format};
use streambus_client::blocking::Client;
use streambus_client::mirror::{MirrorChange, MirrorState};
use streambus_settings::units::parse_duration;

use super::links::{replace, source_of};
use super::show::or_dash;
use super::{done, show};
use crate::error::{MirrorError, Result};
use crate::failback::{Return, Tail, groups, left_out, returns};
use crate::failover::{PartitionSwitch, failover, switches};
use crate::operations::{JobRequest, LinkSpec, begin, put};
use crate::options::{JobKind, LinkOptions, edit, find, latest};
use crate::pattern::Pattern;
use crate::report::{LinkState, describe};
use crate::settings::{LinkSettings, SCHEMAS_TOPIC};
use crate::status::{self, JobState, JobStatus};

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

/// Switch to this cluster without the source: abort open transactions, and make topics writable.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "failover")]
pub(super) struct FailOver {
    /// the link's name
    #[argh(positional)]
    name: String,
    /// only these topics; the link goes on with the others
    #[argh(option)]
    topics: Option<String>,
    /// only show how far each partition has come, and which transactions are open
    #[argh(switch)]
    dry_run: bool,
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
    /// the folder for the records that were never mirrored (default: ./NAME-tail)
    #[argh(option)]
    save_to: Option<String>,
    /// how long to wait for open transactions to end, and for groups to empty (default: 2m)
    #[argh(option, from_str_fn(duration), default = "TIMEOUT")]
    timeout: Duration,
    /// only show where each partition would be cut
    #[argh(switch)]
    dry_run: bool,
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

/// The status of a job, whether the link still has the job, and when the cluster last looked.
fn job_status(client: &mut Client, name: &str, id: i64) -> Result<(Option<JobStatus>, bool, i64)> {
    let options = LinkOptions::of(find(&latest(client, false)?, name)?)?;
    let status = status::of_link(client, name, options.created_ms)?.unwrap_or_default();
    let is_open = options.job.is_some_and(|job| job.id == id);
    Ok((
        status.job.filter(|job| job.id == id),
        is_open,
        status.checked_ms,
    ))
}

/// Waits for a job to end. The cluster goes on with it if this command is stopped.
fn await_job(client: &mut Client, name: &str, id: i64) -> Result<JobStatus, CliError> {
    let (mut said, mut heard) = ((Instant::now(), String::new()), (Instant::now(), 0));
    loop {
        let failure = match job_status(client, name, id) {
            Ok((Some(job), false, _)) if job.state != JobState::Running => {
                job.notes
                    .iter()
                    .for_each(|note| eprintln!("note: {}", plain(note)));
                return Ok(job);
            }
            Ok((_, false, _)) => {
                return Err(CliError::Refused(
                    "another command has ended this job".to_owned(),
                ));
            }
            Ok((job, true, checked_ms)) => {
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

impl VerifyLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let request = JobRequest {
            kind: JobKind::Verify,
            topics: self.topics.as_deref(),
            timeout: Duration::ZERO,
        };
        let id = begin(client, &self.name, &request, false)?.unwrap_or_default();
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
            Format::Json => format!(
                "{}\n",
                json!({ "equal": job.state == JobState::Done, "topics": job.topics })
            ),
        })?;
        succeeded(&job)
    }
}

fn show_switches(all: &[PartitionSwitch], format: Format, dry_run: bool) -> Result<(), CliError> {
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
        let missing = or_dash(one.source_end.map(|end| end - one.offset));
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
        Format::Json => format!("{}\n", json!({ "dry_run": dry_run, "partitions": all })),
    })
}

fn partitions_of_link(all: &[PartitionSwitch], name: &str) -> String {
    format!("{} of link {name}", count(all.len() as u64, "partition"))
}

impl PromoteLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let (client, name) = (&mut connect(&self.bootstrap)?, &self.name);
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
        link.notes
            .iter()
            .for_each(|note| eprintln!("note: {}", plain(note)));
        if let Some(id) = begin(client, name, &request, self.dry_run)?.filter(|_| !self.dry_run) {
            succeeded(&await_job(client, name, id)?)?;
        }
        let all = switches(client, name, request.topics)?;
        show_switches(&all, self.format, self.dry_run)?;
        done(
            self.dry_run,
            ("promoted", "promote"),
            &partitions_of_link(&all, name),
        );
        Ok(())
    }
}

impl FailOver {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let all = failover(client, &self.name, self.topics.as_deref(), self.dry_run)?;
        show_switches(&all, self.format, self.dry_run)?;
        done(
            self.dry_run,
            ("failed over", "fail over"),
            &partitions_of_link(&all, &self.name),
        );
        eprintln!("SOURCE-END is what the source last said, so more may be missing");
        Ok(())
    }
}

impl FailBack {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let (name, (source, security)) = (
            &self.name,
            source_of(self.source.as_deref(), self.source_profile.as_deref())?,
        );
        let client = &mut connect(&self.bootstrap)?;
        let existing = find(&latest(client, false)?, name)
            .ok()
            .map(LinkOptions::of)
            .transpose()?;
        let mut settings = match existing {
            Some(options) if options.settings.source == source => options.settings,
            Some(_) => {
                return Err(CliError::Refused(format!(
                    "link {name} exists and has another source; choose another name"
                )));
            }
            None => LinkSettings::new(source),
        };
        replace(&mut settings.topics, &self.topics);
        replace(&mut settings.exclude, &self.exclude);
        let selection = settings.selection()?;
        let mut other = crate::source::connect(&settings.source, &security.for_client()?)?;
        let topics = returns(client, &mut other, (name, &selection))?;
        if topics.is_empty() {
            return Err(CliError::Refused(format!(
                "{} has taken over no topic from this cluster; run failback on the old source, with the new one as --source",
                settings.source
            )));
        }
        for topic in left_out(client, &selection, &topics)? {
            eprintln!(
                "note: topic {topic} stays as it is, and is no mirror: {} has not taken it over from this cluster",
                settings.source
            );
        }
        let what = format!(
            "{} from {} through link {name}",
            count(topics.len() as u64, "topic"),
            settings.source
        );
        let spec = LinkSpec {
            settings,
            security: self.source_profile.is_some().then_some(security),
            is_paused: None,
        };
        put(client, name, &spec, self.dry_run)?;
        let mut tails = Vec::new();
        let outcome = self.turn(client, &topics, &mut tails);
        // Also after a failure, because some topics may be cut.
        self.show(&tails)?;
        outcome?;
        if tails
            .iter()
            .any(|tail| tail.topic == SCHEMAS_TOPIC && tail.cut < tail.end)
        {
            eprintln!(
                "note: {SCHEMAS_TOPIC} loses records; after the failback, restart this cluster's nodes, so that every registry forgets them"
            );
        }
        done(self.dry_run, ("now mirroring", "mirror"), &what);
        Ok(())
    }

    fn turn(
        &self,
        client: &mut Client,
        topics: &[Return],
        all: &mut Vec<Tail>,
    ) -> Result<(), CliError> {
        let left = || topics.iter().filter(|topic| !topic.is_cut);
        let earlier = topics.iter().filter(|topic| topic.is_cut).count();
        if earlier > 0 {
            eprintln!(
                "note: an earlier run has cut {}; what it saved is in the folder of its --save-to, by default {}-tail",
                count(earlier as u64, "topic"),
                self.name
            );
        }
        if self.dry_run {
            left().try_for_each(|topic| topic.tails(client).map(|tails| all.extend(tails)))?;
            return self.move_groups(client, all);
        }
        let folder = self
            .save_to
            .clone()
            .unwrap_or_else(|| format!("{}-tail", self.name));
        let folder = PathBuf::from(expand_home(&folder).map_err(CliError::Refused)?);
        edit(client, &self.name, |options, _| {
            // A pause from before the switch is over too.
            options.is_paused &= options.ending.take().is_none();
            Ok(())
        })?;
        left().try_for_each(|topic| topic.freeze(client))?;
        let mut places = Vec::new();
        for topic in left() {
            topic.await_rest(client, self.timeout)?;
            let mut tails = topic.tails(client)?;
            topic.save(client, &mut tails, &folder)?;
            places.push(all.len()..all.len() + tails.len());
            all.extend(tails);
        }
        // Before the cuts, because a second run no longer knows them.
        self.move_groups(client, all)?;
        for (topic, place) in left().zip(places) {
            topic.cut_at(client, &all[place])?;
        }
        Ok(topics
            .iter()
            .try_for_each(|topic| client.settle_mirror(&topic.own.name).map(drop))?)
    }

    fn move_groups(&self, client: &mut Client, tails: &[Tail]) -> Result<(), CliError> {
        for (group, cuts) in groups::beyond(client, tails)? {
            eprintln!(
                "note: group {group:?} has read beyond the cut in {}; it moves back once it has no members here",
                count(cuts.len() as u64, "partition")
            );
            if !self.dry_run {
                groups::move_back(client, (&group, &cuts), self.timeout)?;
            }
        }
        Ok(())
    }

    fn show(&self, tails: &[Tail]) -> Result<(), CliError> {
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
            Format::Json => format!(
                "{}\n",
                json!({ "dry_run": self.dry_run, "partitions": tails })
            ),
        })
    }
}

impl UnfreezeTopics {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let (pattern, client) = (
            Pattern::new("topics", &self.topics)?,
            &mut connect(&self.bootstrap)?,
        );
        let mut topics = latest(client, false)?.topics;
        topics.retain(|topic| topic.state == MirrorState::ReadOnly && pattern.matches(&topic.name));
        if topics.is_empty() {
            eprintln!(
                "no read-only source matches {:?}; a mirror needs promote or failover",
                self.topics
            );
        }
        for topic in topics {
            client.alter_mirror(&topic.name, &MirrorChange::Unfreeze, self.dry_run)?;
            done(
                self.dry_run,
                ("unfroze", "unfreeze"),
                &format!("topic {}", topic.name),
            );
        }
        Ok(())
    }
}
