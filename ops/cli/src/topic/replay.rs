//! Writes the records of topics again, at their recorded pace.
//!
//! The command reads the records twice. The preview finds what would make the replay fail or wait,
//! before anything is written. The player then sends each record when it is due.

mod player;
mod preview;
mod targets;

use std::time::Duration;

use argh::{ArgsInfo, FromArgValue, FromArgs};
use serde_json::{Value, json};
use streambus_client::blocking::Client;
use streambus_client::router::Topic;
use streambus_operations::position::Position;
use streambus_operations::recording::{Pace, Recording};
use streambus_operations::{partitions, topics};
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, plain, print};
use streambus_terminal::progress::Progress;
use streambus_terminal::{Format, interrupt, profile};

use super::delivery::Delivery;
use super::produce::TIMEOUT_SECONDS;
use super::span::offsets_at;
use crate::CliError;
use crate::connect::{connect, connect_other};
use crate::time::{Age, seconds};
use player::{Player, ReplayOutcome};
use preview::Preview;
use targets::ReplayTargets;

/// Write the records of topics again, merged by time, with their gaps and bursts.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "replay")]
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
    #[argh(option, short = 'o', default = "Position::Earliest")]
    from: Position,
    /// stop before this position in each partition; written as --from (default: the current end)
    #[argh(option)]
    until: Option<Position>,
    /// how many times faster than recorded, such as 10 or 0.5, or max (default: 1)
    #[argh(option, default = "1.0", from_str_fn(speed))]
    speed: f64,
    /// the longest pause of the replay, such as 2s
    #[argh(option)]
    gap_max: Option<Age>,
    /// take each record's time from this header, in nanoseconds (default: its timestamp)
    #[argh(option)]
    time_header: Option<String>,
    /// shift (the default) gives each record the time of its replay; keep leaves the recorded one
    #[argh(option, default = "ReplayTimestamps::Shift")]
    timestamps: ReplayTimestamps,
    /// write to the cluster at this HOST:PORT (default: that of --target-profile, or this one)
    #[argh(option)]
    target: Option<String>,
    /// the profile with TLS and the login for that cluster
    #[argh(option)]
    target_profile: Option<String>,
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
    pub(super) fn run(&self) -> Result<(), CliError> {
        let is_elsewhere = self.target.is_some() || self.target_profile.is_some();
        if self.prefix.is_some() && self.into.is_some() {
            let why = "--prefix and --into both name the target; leave one out";
            return Err(CliError::Refused(why.to_owned()));
        }
        if self.prefix.is_none() && self.into.is_none() && !is_elsewhere {
            let why = "the replay needs a target: give --prefix, such as --prefix test-, or --into";
            return Err(CliError::Refused(why.to_owned()));
        }
        let (mut reader, mut writer) = (connect(&self.bootstrap)?, self.connect_target()?);
        let names = [std::slice::from_ref(&self.name), &self.more].concat();
        let sources = topics::named_or_all(&mut reader, &names)?;
        let is_same = reader.router().cluster_id() == writer.router().cluster_id();
        let targets = ReplayTargets::find(self, &mut writer, &sources, is_same)?;
        let recording = self.recording(&mut reader, &sources)?;
        let preview = Preview::read(&recording, &mut reader, self.pace())?;
        eprintln!("{}", preview.headline(self));
        let prepared = targets.prepare(self, &mut writer, &recording, &preview);
        let (config, target_notes) = prepared?;
        let notes = preview.notes(self, &recording, is_same);
        for note in recording.notes.iter().chain(&notes).chain(&target_notes) {
            eprintln!("note: {}", plain(note));
        }
        if self.dry_run {
            let seconds = Duration::from_nanos(preview.length_ns).as_secs_f64();
            return self.print(&json!({"records": preview.records, "seconds": seconds}), "");
        }
        let stop = interrupt::stop_flag().map_err(CliError::Signals)?;
        let progress = Progress::start("replaying".to_owned(), Some(preview.records));
        let ids = targets.ids(&mut writer)?;
        let delivery = Delivery::new(writer.producer(config), progress, recording.patience);
        let player = Player::new(self, targets.partitions(&recording), delivery);
        let mut outcome = player.play(recording, reader, &stop);
        // The target acknowledges records for a new topic of the same name too.
        if outcome.problems.is_empty() && targets.ids(&mut writer).is_ok_and(|now| now != ids) {
            let why = "a target was deleted and created again, so it lacks the earlier ones";
            outcome.problems.push(why.to_owned());
        }
        self.report(&outcome, preview.records)
    }

    fn pace(&self) -> Pace {
        let gap_max = self.gap_max.map(|age| Duration::from_millis(age.ms));
        Pace::new(self.speed, gap_max)
    }

    fn connect_target(&self) -> Result<Client, CliError> {
        let profile = match (&self.target_profile, &self.target) {
            (None, None) => return connect(&self.bootstrap),
            (None, Some(_)) => profile::Profile::default(),
            (Some(name), _) => profile::load(name)?,
        };
        let Some(address) = self.target.as_ref().or(profile.bootstrap.as_ref()) else {
            let why = "the profile of --target-profile has no address; add --target HOST:PORT";
            return Err(CliError::Refused(why.to_owned()));
        };
        connect_other(address, profile.security).map_err(|error| {
            CliError::Refused(format!(
                "the target cluster: {error}; check --target, and --target-profile for TLS or a login"
            ))
        })
    }

    fn recording(&self, client: &mut Client, sources: &[Topic]) -> Result<Recording, CliError> {
        let all: Vec<_> = sources.iter().flat_map(partitions::all).collect();
        let starts = offsets_at(client, &all, &self.from, "--from")?;
        let until = self.until.as_ref();
        let untils = until.map(|at| offsets_at(client, &all, at, "--until"));
        let untils = untils.transpose()?.unwrap_or_default();
        let header = self.time_header.clone();
        let mut recording = Recording::new(client, starts, &untils, header)?;
        recording.patience = Duration::from_secs(self.timeout.max(1));
        Ok(recording)
    }

    /// Prints what was replayed and how late. Fails if that is not all.
    fn report(&self, outcome: &ReplayOutcome, previewed: u64) -> Result<(), CliError> {
        let (records, seconds) = (outcome.records, outcome.elapsed.as_secs_f64());
        let mut object = json!({"records": records, "seconds": seconds});
        let replayed = count(records, "record");
        let mut lines = vec![format!("{replayed} replayed in {seconds:.1} s\n")];
        let is_paced = self.speed.is_finite();
        for (verb, lateness) in [("sent", &outcome.sent), ("stored", &outcome.stored)] {
            if let Some([p50, p99, max]) = lateness.percentiles_ms().filter(|_| is_paced) {
                object[format!("{verb}_late_ms")] = json!({"p50": p50, "p99": p99, "max": max});
                lines.push(format!(
                    "{verb} late by {p50:.2} ms at p50, {p99:.2} ms at p99, {max:.2} ms at most\n"
                ));
            }
        }
        self.print(&object, &lines.concat())?;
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

    fn print(&self, object: &Value, text: &str) -> Result<(), CliError> {
        let printed = match self.format {
            Format::Json => print(&format!("{object}\n")),
            Format::Text => print(text),
        };
        printed.map(drop).map_err(CliError::Output)
    }
}
