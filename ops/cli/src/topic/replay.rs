//! Writes the records of topics again, at their recorded pace.
//!
//! The command reads the records twice. The preview finds what would make the replay fail or wait,
//! before anything is written. The player then sends each record when it is due.

mod fit;
mod player;
mod preview;
mod resume;
mod schemas;
mod targets;

use std::time::Duration;

use argh::{ArgsInfo, FromArgValue, FromArgs};
use serde::Serialize;
use streambus_client::blocking::{Client, LogRanges};
use streambus_client::router::Topic;
use streambus_operations::position::Position;
use streambus_operations::range::RecordRange;
use streambus_operations::recording::{Pace, Recording, TimeHeader, TimeUnit};
use streambus_operations::{partitions, topics};
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, plain, print};
use streambus_terminal::profile::{HttpProfile, Profile};
use streambus_terminal::progress::Progress;
use streambus_terminal::range::{PositionFlag, RangeFlags, search_all};
use streambus_terminal::{Format, interrupt, profile};

use super::delivery::Delivery;
use super::outages::explain_denial;
use super::produce::TIMEOUT_SECONDS;
use super::span::bounds_at;
use crate::connect::{connect, connect_other};
use crate::registry::RegistryClient;
use crate::time::{Age, seconds};
use crate::{CliError, json};
use player::{Player, ReplayOutcome};
use preview::Preview;
use resume::{FormerEnds, WrittenPart};
use targets::ReplayTargets;

/// Write the records of topics again, merged by time, with their gaps and bursts.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "replay")]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch")]
pub(super) struct Replay {
    /// a topic to read
    #[argh(positional)]
    name: String,
    /// further topics
    #[argh(positional)]
    more: Vec<String>,
    /// write each topic to one with this text before its name, which is created if it is missing
    #[argh(option)]
    prefix: Option<String>,
    /// write all records to partition 0 of this topic, so that readers see one order
    #[argh(option)]
    into: Option<String>,
    /// where to begin: start (the default), an offset, -5 (before the end), -1h30m (before now),
    /// 2026-12-18T14:30 (UTC, or with a zone such as +0200), or from-file:PATH
    #[argh(option, short = 'o', default = "PositionFlag::START")]
    from: PositionFlag,
    /// stop before this position in each partition; written as --from (default: the current end)
    #[argh(option)]
    until: Option<PositionFlag>,
    /// with a time in --until, read less: stop looking for late records when the timestamps stay
    /// this far past it, such as 1h (default: search to the end)
    #[argh(option)]
    margin: Option<Age>,
    /// read the rest if records of the range are deleted
    #[argh(switch)]
    allow_deleted: bool,
    /// how many times faster than recorded, such as 10 or 0.5, or max (default: 1)
    #[argh(option, default = "1.0", from_str_fn(speed))]
    speed: f64,
    /// the longest pause of the replay, such as 2s
    #[argh(option)]
    gap_max: Option<Age>,
    /// take the pace and the order from the times in this header (default: the timestamps)
    #[argh(option)]
    time_header: Option<String>,
    /// the unit of those times: s, ms, us or ns; only nanoseconds since 1970 need none
    #[argh(option)]
    time_unit: Option<TimeUnit>,
    /// shift (the default) gives each record the time of its replay; keep leaves the recorded one
    #[argh(option, default = "ReplayTimestamps::Shift")]
    timestamps: ReplayTimestamps,
    /// write to the cluster at this HOST:PORT (default: that of --target-profile, or this one)
    #[argh(option)]
    target: Option<String>,
    /// the profile with TLS and the login for that cluster
    #[argh(option)]
    target_profile: Option<String>,
    /// the URL of the source's schema registry (default: that of the profile, or /registry on the
    /// admin port of the first broker)
    #[argh(option)]
    registry: Option<String>,
    /// the same for the target cluster
    #[argh(option)]
    target_registry: Option<String>,
    /// do not check that schema ids mean the same in the target
    #[argh(switch)]
    ignore_schemas: bool,
    /// go on with an interrupted replay, after the records that the targets have
    #[argh(switch)]
    resume: bool,
    /// for --resume: where the targets ended before the first run, which has printed this flag
    #[argh(option)]
    former_ends: Option<FormerEnds>,
    /// give up if the source or the target stalls for this long: seconds, or a duration such as 2m
    /// (default: 30)
    #[argh(option, default = "TIMEOUT_SECONDS", from_str_fn(seconds))]
    timeout: u64,
    /// read and check the records, and write nothing
    #[argh(switch)]
    dry_run: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, FromArgValue)]
enum ReplayTimestamps {
    Shift,
    Keep,
}

/// A dry run and a replay at full speed have no lateness.
#[derive(Default, Serialize)]
struct ReplayOutput {
    records: u64,
    seconds: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_late_ms: Option<Percentiles>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stored_late_ms: Option<Percentiles>,
}

#[derive(Clone, Copy, Serialize)]
struct Percentiles {
    p50: f64,
    p99: f64,
    max: f64,
}

/// `max` is infinite.
fn speed(text: &str) -> Result<f64, String> {
    if text == "max" {
        return Ok(f64::INFINITY);
    }
    let factor = text.strip_suffix('x').unwrap_or(text).parse().ok();
    factor
        .filter(|factor| (0.001..=1e6).contains(factor))
        .ok_or_else(|| "expected a factor from 0.001 to 1000000, or max".to_owned())
}

impl Replay {
    fn check_flags(&self) -> Result<(), CliError> {
        let why = if self.prefix.is_some() && self.into.is_some() {
            "--prefix and --into both name the target; leave one out"
        } else if self.prefix.is_none() && self.into.is_none() && !self.is_elsewhere() {
            "the replay needs a target: give --prefix, such as --prefix test-, or --into"
        } else if self.former_ends.is_some() && !self.resume {
            "--former-ends is refused: it needs --resume"
        } else if self.target_registry.is_some() && !self.is_elsewhere() {
            "--target-registry is refused: it needs --target or --target-profile"
        } else if self.resume && matches!(self.from.position, Position::Ago(_)) {
            "--resume is refused: --from has moved with the clock; give the one that the first run \
             has printed"
        } else {
            return Ok(());
        };
        Err(CliError::Refused(why.to_owned()))
    }

    fn is_elsewhere(&self) -> bool {
        self.target.is_some() || self.target_profile.is_some()
    }

    fn range_flags(&self) -> RangeFlags<'_> {
        RangeFlags {
            from: &self.from,
            until: self.until.as_ref(),
            margin: self.margin.map(Age::duration),
            allows_deleted: self.allow_deleted,
            follows: false,
        }
    }

    pub(super) fn run(&self) -> Result<(), CliError> {
        let names = self.more.iter().chain([&self.name]);
        self.replay()
            .map_err(|error| explain_denial(&self.bootstrap, names, error))
    }

    fn replay(&self) -> Result<(), CliError> {
        self.check_flags()?;
        let range = self.range_flags().range()?;
        let mut reader = connect(&self.bootstrap)?;
        let mut writer = self.connect_target()?;
        let names = [std::slice::from_ref(&self.name), &self.more].concat();
        let sources = topics::named_or_all(&mut reader, &names)?;
        let is_same = reader.router().cluster_id() == writer.router().cluster_id();
        let targets = ReplayTargets::find(self, &mut writer, &sources, is_same)?;
        let mut recording = self.recording(&mut reader, &range, &sources)?;
        let partitions = targets.partitions(&recording);
        let logs = targets.logs(&mut writer, &partitions)?;
        let mut written = 0;
        if self.resume {
            let part = WrittenPart::read(&mut writer, &logs, self.former_ends.as_ref())?;
            part.leave_out(&mut recording, &mut reader, &partitions)?;
            written = part.records();
            eprintln!("going on after {}", count(written, "record"));
        }
        let preview = Preview::read(&recording, &mut reader, self.pace())?;
        if preview.records + written == 0 {
            let why = "there is no committed record in this range; check --from and --until";
            let parts = [std::slice::from_ref(&why.to_owned()), &recording.notes].concat();
            return Err(CliError::Refused(parts.join("; ")));
        }
        eprintln!("{}", preview.headline(self));
        let config = targets.prepare(self, &mut reader, &mut writer, &preview)?;
        let resuming = self.resuming_flags(&range, &logs);
        let mut notes = [recording.notes.clone(), preview.notes(self, &recording)].concat();
        notes.extend(self.target_notes(&logs, &resuming));
        for note in notes {
            eprintln!("note: {}", plain(&note));
        }
        if self.dry_run {
            let seconds = Duration::from_nanos(preview.length_ns).as_secs_f64();
            let planned = ReplayOutput {
                records: preview.records,
                seconds,
                ..ReplayOutput::default()
            };
            return self.print(&planned, "");
        }
        let stop = interrupt::stop_flag().map_err(CliError::Signals)?;
        let progress = Progress::start("replaying".to_owned(), Some(preview.records));
        let ids = targets.ids(&mut writer)?;
        let delivery = Delivery::new(writer.producer(config), progress, recording.patience);
        let player = Player::new(self, partitions.clone(), delivery);
        let mut outcome = player.play(recording, reader, &stop);
        if !outcome.problems.is_empty() {
            let advice = format!("to go on, repeat it with {}", resuming.join(" "));
            outcome.problems.push(advice);
        } else if targets.ids(&mut writer).is_ok_and(|now| now != ids) {
            // The target acknowledges records for a new topic of the same name too.
            let why = "a target was deleted and created again, so it lacks the earlier ones";
            outcome.problems.push(why.to_owned());
        } else if self.resume
            && offsets_in(&targets.logs(&mut writer, &partitions)?)
                > offsets_in(&logs) + outcome.records
        {
            let why = "the targets got other records meanwhile, perhaps again from the first run";
            outcome.problems.push(why.to_owned());
        } else if outcome.records < preview.records && range.refuses_gaps() {
            let why = "compaction has removed the others since the preview";
            outcome.problems.push(why.to_owned());
        }
        self.report(&outcome, preview.records)
    }

    /// What lets a second run go on. `logs` are those of the targets, before this run.
    fn resuming_flags(&self, range: &RecordRange, logs: &LogRanges) -> Vec<String> {
        let mut flags = vec!["--resume".to_owned()];
        let former = if self.resume {
            self.former_ends.clone()
        } else {
            FormerEnds::of(logs)
        };
        flags.extend(former.map(|ends| format!("--former-ends={}", ends.text())));
        let times = range.times();
        for (name, flag, time_ms) in [
            ("from", Some(&self.from), times.from_ms),
            ("until", self.until.as_ref(), times.until_ms),
        ] {
            if let (Some(Position::Ago(_)), Some(ms)) = (flag.map(|it| &it.position), time_ms) {
                flags.push(format!("--{name}=timestamp:{ms}"));
            }
        }
        flags
    }

    /// After a crash, nothing else could tell the user the `resuming` flags.
    fn target_notes(&self, logs: &LogRanges, resuming: &[String]) -> Vec<String> {
        if self.resume {
            return Vec::new();
        }
        let filled = logs.iter().filter(|(_, log)| !log.is_empty());
        let note = |name| format!("{name} has records; the replay adds to them");
        let mut notes: Vec<_> = filled.map(|(one, _)| note(&one.topic)).collect();
        notes.dedup();
        if resuming.len() > 1 && !self.dry_run {
            let flags = resuming.join(" ");
            notes.push(format!("if it is interrupted, repeat it with {flags}"));
        }
        notes
    }

    fn pace(&self) -> Pace {
        Pace::new(self.speed, self.gap_max.map(Age::duration))
    }

    /// The address and the profile of a target that is elsewhere.
    fn target_cluster(&self) -> Result<(String, Profile), CliError> {
        let profile = self.target_profile.as_deref().map(profile::load);
        let profile = profile.transpose()?.unwrap_or_default();
        let Some(address) = self.target.clone().or_else(|| profile.bootstrap.clone()) else {
            let why = "the profile of --target-profile has no address; add --target HOST:PORT";
            return Err(CliError::Refused(why.to_owned()));
        };
        Ok((address, profile))
    }

    fn target_registry(&self) -> Result<RegistryClient, CliError> {
        let (address, profile) = self.target_cluster()?;
        let http = self.target_profile.as_deref().map(profile::load_http);
        let http: HttpProfile = http.transpose()?.unwrap_or_default();
        let named = self.target_registry.clone();
        let flag = "--target-registry";
        let named = named.or(http.registry);
        RegistryClient::at(named, flag, &address, profile.security, http.authorization)
    }

    fn connect_target(&self) -> Result<Client, CliError> {
        if !self.is_elsewhere() {
            return connect(&self.bootstrap);
        }
        let (address, profile) = self.target_cluster()?;
        connect_other(&address, profile.security).map_err(|error| {
            CliError::Refused(format!(
                "the target cluster: {error}; check --target, and --target-profile for TLS or a login"
            ))
        })
    }

    fn recording(
        &self,
        client: &mut Client,
        range: &RecordRange,
        sources: &[Topic],
    ) -> Result<Recording, CliError> {
        let header = TimeHeader::new(self.time_header.as_deref(), self.time_unit)?;
        let all: Vec<_> = sources.iter().flat_map(partitions::all).collect();
        let (starts, untils) = bounds_at(client, &all, range)?;
        let mut recording = Recording::new(client, range, starts, &untils, header, search_all)?;
        recording.patience = Duration::from_secs(self.timeout.max(1));
        Ok(recording)
    }

    /// Prints what was replayed and how late. Fails if that is not all.
    fn report(&self, outcome: &ReplayOutcome, previewed: u64) -> Result<(), CliError> {
        let records = outcome.records;
        let seconds = outcome.elapsed.as_secs_f64();
        let is_paced = self.speed.is_finite();
        let [sent_late_ms, stored_late_ms] = [&outcome.sent, &outcome.stored].map(|lateness| {
            let [p50, p99, max] = lateness.percentiles_ms().filter(|_| is_paced)?;
            Some(Percentiles { p50, p99, max })
        });
        let replayed = count(records, "record");
        let mut lines = vec![format!("{replayed} replayed in {seconds:.1} s\n")];
        for (verb, late_ms) in [("sent", sent_late_ms), ("stored", stored_late_ms)] {
            if let Some(Percentiles { p50, p99, max }) = late_ms {
                lines.push(format!(
                    "{verb} late by {p50:.2} ms at p50, {p99:.2} ms at p99, {max:.2} ms at most\n"
                ));
            }
        }
        let output = ReplayOutput {
            records,
            seconds,
            sent_late_ms,
            stored_late_ms,
        };
        self.print(&output, &lines.concat())?;
        if outcome.problems.is_empty() {
            if records < previewed {
                let fewer = count(previewed - records, "record");
                eprintln!("note: compaction has removed {fewer} since the preview");
            }
            return Ok(());
        }
        Err(CliError::Refused(plain(&format!(
            "the replay has ended after {records} of {previewed} records: {}",
            outcome.problems.join("; ")
        ))))
    }

    fn print(&self, output: &ReplayOutput, text: &str) -> Result<(), CliError> {
        let printed = match self.format {
            Format::Json => print(&json::line(output)),
            Format::Text => print(text),
        };
        printed.map(drop).map_err(CliError::Output)
    }
}

/// How many offsets these partitions have ever given out.
fn offsets_in(logs: &LogRanges) -> u64 {
    logs.values().map(|log| log.end.0.unsigned_abs()).sum()
}
