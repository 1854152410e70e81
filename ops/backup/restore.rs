//! `streambus backup restore`.
//!
//! A topic is restored as a mirror of the files: it is read-only while it gets its batches, and
//! then it is switched like a mirror in a failover. Its label names the backup. So the cluster
//! holds all progress, and the same command continues a restore that was interrupted.
//!
//! A restore only adds. It replaces no topic, user, setting or committed offset.

mod cut;
mod plan;
mod topics;

use std::collections::BTreeSet;

use argh::{ArgsInfo, FromArgValue, FromArgs};
use serde_json::{Value, json};
use streambus_cli::connect::local_broker;
use streambus_cli::output::{count, plain, table};
use streambus_cli::time::parse_datetime;
use streambus_cli::{CliError, Format};
use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;

use crate::clock::datetime;
use crate::cluster::groups::{self, TopicNames};
use crate::cluster::settings::{self, Owner};
use crate::cluster::{code_of, connect, rights, tenant_of, tenants};
use crate::manifest::{Contents, Manifest, SavedGroup, SavedOffset};
use crate::repository::Repository;
use crate::warnings::Warnings;
use crate::workers;
use plan::Target;

/// Restore a backup into a running cluster, at the same offsets. Nothing that the cluster has is
/// replaced. If it is interrupted, run it again.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "restore")]
pub(crate) struct RestoreBackup {
    /// a folder, or `s3://BUCKET/PREFIX` with credentials in the usual AWS variables
    #[argh(option)]
    from: String,
    /// the backup (default: the newest; with --topic, the newest that has the topic)
    #[argh(option)]
    id: Option<String>,
    /// only this topic, with its group offsets; may be repeated
    #[argh(option)]
    topic: Vec<String>,
    /// another name for the one --topic; groups get no offsets for it
    #[argh(option, long = "as")]
    new_name: Option<String>,
    /// end each partition before its first record after this time, such as 2026-12-18T10:30:00Z,
    /// or milliseconds since 1970
    #[argh(option, from_str_fn(time))]
    until: Option<i64>,
    /// a setting for the restored topics as NAME=VALUE, such as retention.ms=-1; may be repeated
    #[argh(option, from_str_fn(setting))]
    set: Vec<(String, String)>,
    /// the replicas of each partition (default: as in the backup, if the cluster has the nodes)
    #[argh(option)]
    replication_factor: Option<i16>,
    /// leave out groups, settings, users, acls or quotas; may be repeated
    #[argh(option)]
    skip: Vec<Part>,
    /// leave out the topics that the cluster has already
    #[argh(switch)]
    skip_existing: bool,
    /// only check, and show which topics would be restored
    #[argh(switch)]
    dry_run: bool,
    /// how many partitions are restored at once (default: 4)
    #[argh(option, default = "workers::THREADS", from_str_fn(workers::threads))]
    parallel: usize,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// What a backup has besides topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Groups,
    Settings,
    Users,
    Acls,
    Quotas,
}

impl Part {
    const ALL: [Part; 5] = [
        Part::Groups,
        Part::Settings,
        Part::Users,
        Part::Acls,
        Part::Quotas,
    ];

    fn name(self) -> &'static str {
        ["groups", "settings", "users", "acls", "quotas"][self as usize]
    }
}

impl FromArgValue for Part {
    fn from_arg_value(value: &str) -> Result<Self, String> {
        let found = Part::ALL.into_iter().find(|part| part.name() == value);
        found.ok_or_else(|| "expected groups, settings, users, acls or quotas".to_owned())
    }
}

fn time(text: &str) -> Result<i64, String> {
    // A smaller number is a year, a date or seconds, and would restore nothing.
    const MS_MIN: i64 = 100_000_000_000;
    let ms = text.parse().ok().filter(|ms| *ms >= MS_MIN);
    let ms = ms.or_else(|| parse_datetime(text));
    ms.ok_or_else(|| {
        "expected a time such as 2026-12-18T10:30:00Z, or milliseconds since 1970".to_owned()
    })
}

fn setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}

/// What a restore has done so far.
#[derive(Default)]
struct Report {
    warnings: Warnings,
    /// What could not be restored. The rest goes on, and the command fails at its end.
    failures: Warnings,
    /// How many of each [`Part`] were added.
    added: [usize; Part::ALL.len()],
    /// How many tenants were created.
    tenants: usize,
}

impl Report {
    /// A refusal concerns only this part. Any other error ends the restore.
    fn count(&mut self, part: Part, added: Result<usize, ClientError>) -> Result<(), CliError> {
        match added {
            Ok(added) => self.added[part as usize] += added,
            Err(error @ ClientError::Refused { .. }) => {
                let remedy = match code_of(&error) {
                    Some(ErrorCode::UnknownMemberId) => "; stop the group's consumers",
                    _ => "",
                };
                let (error, part) = (CliError::from(error), part.name());
                self.failures.add(&format!(
                    "not restored: {error}{remedy}; --skip {part} leaves such things out"
                ));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

impl RestoreBackup {
    pub(crate) fn run(&self) -> Result<(), CliError> {
        if self.new_name.is_some() && self.topic.len() != 1 {
            return Err(CliError::Refused(
                "--as needs exactly one --topic".to_owned(),
            ));
        }
        let (repository, mut report) = (
            Repository::open(&self.from, self.instance_credentials)?,
            Report::default(),
        );
        let manifest = self.choose_backup(&repository, &mut report.warnings)?;
        let mut client = connect(&self.bootstrap)?;
        let mut targets = self.plan(&mut client, &repository, &manifest, &mut report.warnings)?;
        if !self.dry_run {
            let summary = &manifest.summary;
            eprintln!(
                "restoring backup {} of {}",
                plain(&summary.id),
                datetime(summary.started_ms)
            );
            let done = self.carry_out(
                &mut client,
                &repository,
                &manifest.contents,
                &mut targets,
                &mut report,
            );
            done.map_err(|error| {
                CliError::Refused(format!(
                    "{error}; the restore is not complete, and the same command continues it"
                ))
            })?;
        }
        self.print(&manifest, &targets, report)
    }

    /// Whether this restore includes a part. That of chosen topics has only their group offsets.
    fn has(&self, part: Part) -> bool {
        let is_included =
            self.topic.is_empty() || (part == Part::Groups && self.new_name.is_none());
        is_included && !self.skip.contains(&part)
    }

    fn carry_out(
        &self,
        client: &mut Client,
        repository: &Repository,
        contents: &Contents,
        targets: &mut [Target<'_>],
        report: &mut Report,
    ) -> Result<(), CliError> {
        // First, because they are the defaults of the topics.
        if self.has(Part::Settings) {
            report.count(
                Part::Settings,
                settings::add(client, Owner::Cluster, "", &contents.settings),
            )?;
        }
        // An error ends the restore: without its tenant, a user would belong to the default one.
        if self.topic.is_empty() {
            report.tenants = tenants::add(client, &contents.tenants)?;
        }
        for target in targets.iter_mut() {
            if self.waits_for_tenant(target) {
                self.validate(client, target, &mut report.warnings)?;
            }
        }
        if self.has(Part::Users) {
            report.count(Part::Users, rights::add_users(client, &contents.users))?;
        }
        if self.has(Part::Acls) {
            report.count(Part::Acls, rights::add_acls(client, &contents.acls))?;
            for tenant in contents.tenants.iter().filter(|one| !one.acls.is_empty()) {
                let mut within = tenants::connect_within(&self.bootstrap, &tenant.id)?;
                report.count(Part::Acls, rights::add_acls(&mut within, &tenant.acls))?;
            }
        }
        topics::create(client, targets, &mut report.warnings)?;
        self.fill(repository, targets, report)?;
        // Before the switch, so that a group has its offsets when the topic gets new records.
        if self.has(Part::Groups) {
            self.restore_groups(client, contents, targets, report)?;
        }
        self.switch(targets, &mut report.warnings)?;
        // Last, because they could slow the restore down, or refuse a part of it.
        if self.has(Part::Quotas) {
            report.count(Part::Quotas, rights::add_quotas(client, &contents.quotas))?;
            report.count(Part::Quotas, tenants::add_quotas(client, &contents.tenants))?;
        }
        Ok(())
    }

    fn restore_groups(
        &self,
        client: &mut Client,
        contents: &Contents,
        targets: &[Target<'_>],
        report: &mut Report,
    ) -> Result<(), CliError> {
        let filled = targets.iter().filter(|target| target.is_filled());
        let names: TopicNames = filled
            .map(|target| (target.id, target.name.clone()))
            .collect();
        let mut restore = |client: &mut Client, groups: &[SavedGroup]| {
            groups.iter().try_for_each(|group| {
                report.count(
                    Part::Groups,
                    self.restore_group(client, group, targets, &names),
                )
            })
        };
        restore(client, &contents.groups)?;
        for tenant in contents.tenants.iter().filter(|one| !one.groups.is_empty()) {
            let mut chosen = self.topic.iter();
            if self.topic.is_empty() || chosen.any(|name| tenant_of(name) == Some(&tenant.id)) {
                restore(
                    &mut tenants::connect_within(&self.bootstrap, &tenant.id)?,
                    &tenant.groups,
                )?;
            }
        }
        Ok(())
    }

    /// Returns 1 if the group got anything.
    fn restore_group(
        &self,
        client: &mut Client,
        group: &SavedGroup,
        targets: &[Target<'_>],
        names: &TopicNames,
    ) -> Result<usize, ClientError> {
        let mut added = 0;
        if self.topic.is_empty() {
            added += settings::add(client, Owner::Group, &group.id, &group.settings)?;
        }
        let target_of = |one: &SavedOffset| {
            let place = targets.binary_search_by(|target| target.saved.name.cmp(&one.topic));
            Some(&targets[place.ok()?]).filter(|target| target.is_filled())
        };
        if !group.offsets.iter().any(|one| target_of(one).is_some()) {
            return Ok(added.min(1));
        }
        let present = groups::offsets(client, &group.id, names)?;
        let present: BTreeSet<_> = present
            .iter()
            .map(|one| (&one.topic, one.partition))
            .collect();
        for of_topic in group.offsets.chunk_by(|one, next| one.topic == next.topic) {
            let Some(target) = target_of(&of_topic[0]) else {
                continue;
            };
            let missing = of_topic
                .iter()
                .filter(|one| !present.contains(&(&one.topic, one.partition)));
            let clamped = missing.filter_map(|one| {
                let end = *target.ends.get(usize::try_from(one.partition).ok()?)?;
                Some(SavedOffset {
                    offset: one.offset.min(end),
                    ..one.clone()
                })
            });
            let clamped: Vec<_> = clamped.collect();
            groups::commit(client, &group.id, target.id, &clamped)?;
            added += clamped.len();
        }
        Ok(added.min(1))
    }

    fn print(
        &self,
        manifest: &Manifest,
        targets: &[Target<'_>],
        report: Report,
    ) -> Result<(), CliError> {
        let state =
            |target: &Target<'_>| match (target.was_complete, self.dry_run, target.is_filled()) {
                (true, ..) => "restored earlier",
                (_, true, _) => "would be restored",
                (.., true) => "restored",
                _ => "incomplete",
            };
        let failed = report.failures.count();
        let (warnings, failures) = (report.warnings.finish(), report.failures.finish());
        if self.format == Format::Json {
            let topics = targets.iter().map(|one| {
                json!({"name": one.name, "state": state(one), "log_ends": one.ends, "aborted_transactions": one.aborted})
            });
            let mut object = json!({
                "id": manifest.summary.id,
                "topics": topics.collect::<Value>(),
                "tenants": report.tenants,
                "warnings": warnings,
                "failures": failures,
            });
            for part in Part::ALL {
                object[part.name()] = report.added[part as usize].into();
            }
            crate::print(&format!("{object}\n"))?;
        } else {
            let rows = targets.iter().map(|one| {
                vec![
                    plain(&one.name),
                    one.saved.partitions.len().to_string(),
                    state(one).to_owned(),
                ]
            });
            crate::print(&table(
                &["TOPIC", "PARTITIONS", "STATE"],
                &rows.collect::<Vec<_>>(),
            ))?;
            let nouns = ["group", "setting", "user", "ACL", "quota", "tenant"];
            let added = report
                .added
                .iter()
                .chain([&report.tenants])
                .zip(nouns)
                .filter(|(added, _)| **added > 0);
            let added: Vec<_> = added
                .map(|(added, noun)| count(*added as u64, noun))
                .collect();
            if !added.is_empty() {
                crate::print(&format!("also restored: {}\n", added.join(", ")))?;
            }
        }
        if failed > 0 {
            return Err(CliError::Refused(format!(
                "the restore is not complete: see the {} above; the same command continues it",
                count(failed as u64, "failure")
            )));
        }
        Ok(())
    }
}
