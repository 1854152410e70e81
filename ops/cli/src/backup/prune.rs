//! `streambus backup prune`.

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use streambus_backup::{PruneReport, PruneRequest, prune};
use streambus_operations::preview::Preview;
use streambus_settings::units::{bytes, count, parse_duration};
use streambus_terminal::Format;
use streambus_terminal::output::plain;

use super::{open, print};
use crate::confirm::Consent;
use crate::{CliError, json};

/// Remove old backups, and the files that only they need. The newest whole backup always stays.
/// Upgrade everything that writes to the location first: a backup of release 0.2 takes no lease.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "prune")]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub(super) struct PruneBackups {
    /// a folder, or `s3://BUCKET/PREFIX`
    #[argh(option)]
    from: String,
    /// remove only backups of the cluster with this id
    #[argh(option)]
    cluster: Option<String>,
    /// keep this many whole backups of each cluster and each --topics
    #[argh(option)]
    keep_last: Option<usize>,
    /// keep the backups that are younger than this, such as 30d
    #[argh(option, from_str_fn(age))]
    keep_within: Option<Duration>,
    /// keep the files that are younger than this, even if no backup needs them (default: 24h)
    #[argh(option, from_str_fn(age), default = "Duration::from_hours(24)")]
    grace: Duration,
    /// give all files the first key of --key-file, so that the others can go
    #[argh(switch)]
    reencrypt: bool,
    /// only show what would be removed
    #[argh(switch)]
    dry_run: bool,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// a file with the keys of encrypted backups, one a line; the first encrypts
    #[argh(option)]
    key_file: Option<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
}

/// A number without a unit may be meant as days, and would remove nearly everything.
fn age(text: &str) -> Result<Duration, String> {
    parse_duration(text)
        .filter(|_| text.ends_with(char::is_alphabetic))
        .ok_or_else(|| "expected a time with its unit, such as 12h or 30d".to_owned())
}

impl PruneBackups {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.keep_last.is_none() && self.keep_within.is_none() {
            return Err(CliError::Refused(
                "say what stays, for instance --keep-last 7 or --keep-within 30d".to_owned(),
            ));
        }
        if self.reencrypt && self.key_file.is_none() {
            return Err(CliError::Refused("--reencrypt needs --key-file".to_owned()));
        }
        Consent::of(self.dry_run, self.yes).rehearse(|dry_run| self.prune(dry_run))
    }

    fn prune(&self, dry_run: bool) -> Result<Preview, CliError> {
        let request = PruneRequest {
            cluster: self.cluster.clone(),
            keep_last: self.keep_last.unwrap_or(1),
            keep_within: self.keep_within.unwrap_or_default(),
            grace: self.grace,
            reencrypt: self.reencrypt,
            dry_run,
        };
        let report = prune(
            &open(
                &self.from,
                self.instance_credentials,
                self.key_file.as_deref(),
            )?,
            &request,
        )?;
        self.show(&report, dry_run)?;
        Ok(Preview::of_prune(
            &report.removed,
            report.deleted_files,
            report.deleted_bytes,
        ))
    }

    fn show(&self, report: &PruneReport, dry_run: bool) -> Result<(), CliError> {
        for note in &report.notes {
            eprintln!("note: {}", plain(note));
        }
        if report.deferred_bytes > 0 {
            let why = if report.running.is_empty() {
                "they are younger than --grace"
            } else {
                "a backup is running"
            };
            eprintln!(
                "note: files of {} stay until a later prune, because {why}",
                bytes(report.deferred_bytes)
            );
        }
        if self.format == Format::Json {
            return print(&json::line(&json::WithDryRun {
                result: report,
                dry_run,
            }));
        }
        if self.reencrypt {
            let verb = if dry_run { "would give" } else { "gave" };
            let files = count(report.reencrypted_files, "file");
            print(&format!("{verb} the first key to {files}\n"))?;
        }
        let verb = if dry_run { "would remove" } else { "removed" };
        report
            .removed
            .iter()
            .rev()
            .try_for_each(|id| print(&format!("{verb} backup {id}\n")))?;
        print(&format!(
            "{verb} {} of {}, keeping {}\n",
            count(report.deleted_files, "file"),
            bytes(report.deleted_bytes),
            count(report.kept.len() as u64, "backup")
        ))
    }
}
