//! `mirror create`, `update`, `pause`, `resume` and `delete`.

use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::Client;
use streambus_mirror::{
    Assessment, LinkSettings, LinkSpec, LinkState, SourceSecurity, allows_everyone_without_acls,
    check_new, check_source, delete, describe, pause, preview, put, quotas_to_copy, resume,
    settings_of,
};
use streambus_operations::preview::Preview;
use streambus_settings::units::{bytes, parse_size};
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, plain};
use streambus_terminal::profile::ProfileContents;

use super::{done, show, tell};
use crate::CliError;
use crate::confirm::Consent;
use crate::connect::connect;

/// How long `create` waits for the cluster's first look at the source.
const START_WITHIN: Duration = Duration::from_secs(15);
/// The bytes a second of an estimate without `--bandwidth`.
const USUAL_BANDWIDTH: u64 = 100_000_000;

/// Create a link that copies topics of another cluster into this one.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "create")]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub(super) struct CreateLink {
    /// the link's name
    #[argh(positional)]
    name: String,
    /// brokers of the other cluster as HOST:PORT, StreamBus or Kafka (default: those of
    /// --source-profile)
    #[argh(option)]
    source: Option<String>,
    /// a profile with TLS and the login for the source; the cluster keeps a copy and never shows it
    #[argh(option)]
    source_profile: Option<String>,
    /// the topics, also future ones: names or regular expressions with commas between them
    /// (default: all)
    #[argh(option)]
    topics: Vec<String>,
    /// the topics to leave out
    #[argh(option)]
    exclude: Vec<String>,
    /// the groups whose offsets follow; '' for none (default: all)
    #[argh(option)]
    groups: Vec<String>,
    /// do not copy the schemas
    #[argh(switch)]
    no_schemas: bool,
    /// the context into which you have imported the source's schemas, for new topics; `.` compares
    /// no schemas
    #[argh(option)]
    schema_context: Option<String>,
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
    /// the most bytes a second, for instance 50MB (default: no limit)
    #[argh(option, from_str_fn(rate))]
    bandwidth: Option<u64>,
    /// do not try the source from here first, because only the nodes reach it
    #[argh(switch)]
    no_check: bool,
    /// copy the source's quotas once, times this number; Kafka's hold for each broker, ours for the
    /// cluster
    #[argh(option)]
    quota_factor: Option<f64>,
    /// only show which topics would be copied, their size, and what needs a hand
    #[argh(switch)]
    dry_run: bool,
    /// any broker of this cluster as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Change the settings or the secret of a link. Topics that it has already stay in it.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "update")]
pub(super) struct UpdateLink {
    /// the link's name
    #[argh(positional)]
    name: String,
    /// other brokers of the source as HOST:PORT
    #[argh(option)]
    source: Option<String>,
    /// a profile with the new TLS settings and login for the source
    #[argh(option)]
    source_profile: Option<String>,
    /// the topics: names or regular expressions with commas between them
    #[argh(option)]
    topics: Vec<String>,
    /// the topics to leave out; '' for none
    #[argh(option)]
    exclude: Vec<String>,
    /// the groups whose offsets follow; '' for none
    #[argh(option)]
    groups: Vec<String>,
    /// whether to copy the schemas: true or false
    #[argh(option)]
    schemas: Option<bool>,
    /// the context into which you have imported the source's schemas, for new topics; `.` compares
    /// no schemas
    #[argh(option)]
    schema_context: Option<String>,
    /// whether to copy the ACLs: true or false
    #[argh(option)]
    acls: Option<bool>,
    /// whether to copy all ACLs unchanged: true, or false to narrow them
    #[argh(option)]
    all_acls: Option<bool>,
    /// the tenants to copy whole, with their users and ACLs: ids or regular expressions
    #[argh(option)]
    tenants: Vec<String>,
    /// whether to delete records here when the source deletes them: true or false
    #[argh(option)]
    deletions: Option<bool>,
    /// the most bytes a second, for instance 50MB; 0 for no limit
    #[argh(option, from_str_fn(rate))]
    bandwidth: Option<u64>,
    /// do not try a new source or login from this machine first
    #[argh(switch)]
    no_check: bool,
    /// only check the change
    #[argh(switch)]
    dry_run: bool,
    /// any broker of this cluster as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Declares a command that takes only the name of a link.
macro_rules! link_command {
    ($(#[doc = $doc:tt] $command:ident $verb:tt;)*) => {$(
        #[doc = $doc]
        #[derive(FromArgs, ArgsInfo, Debug)]
        #[argh(subcommand, name = $verb)]
        pub(super) struct $command {
            /// the link's name
            #[argh(positional)]
            name: String,
            /// only check the change
            #[argh(switch)]
            dry_run: bool,
            /// any broker of this cluster as HOST:PORT (default: 127.0.0.1:9092)
            #[argh(option, short = 'b', default = "local_broker()")]
            bootstrap: String,
        }
    )*};
}

link_command! {
    #[doc = "Stop copying until `resume`."]
    PauseLink "pause";
    #[doc = "Go on copying, and let stopped topics try again."]
    ResumeLink "resume";
}

/// Delete a link. Its topics and their records stay.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "delete")]
pub(super) struct DeleteLink {
    /// the link's name
    #[argh(positional)]
    name: String,
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// any broker of this cluster as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

fn rate(text: &str) -> Result<u64, String> {
    let size = text.trim().trim_end_matches("/s");
    let parsed = size.parse().ok().or_else(|| parse_size(size));
    parsed.ok_or_else(|| "expected bytes a second, such as 50MB or 10MiB".to_owned())
}

/// Replaces a pattern if its flag was given, once or more.
pub(super) fn replace(pattern: &mut String, given: &[String]) {
    if !given.is_empty() {
        *pattern = given.join(",");
    }
}

/// The address of a source and its security, from `--source` and `--source-profile`.
pub(super) fn source_of(
    source: Option<&str>,
    profile: Option<&str>,
) -> Result<(String, SourceSecurity), CliError> {
    let mut profile = profile
        .map(ProfileContents::load)
        .transpose()?
        .unwrap_or_default();
    let missing = || CliError::Refused("name the other cluster with --source HOST:PORT".to_owned());
    let address = source
        .map(str::to_owned)
        .or(profile.bootstrap.take())
        .ok_or_else(missing)?;
    Ok((address, security_of(profile)))
}

impl CreateLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let name = &self.name;
        let (source, security) = source_of(self.source.as_deref(), self.source_profile.as_deref())?;
        let mut settings = LinkSettings::new(source);
        replace(&mut settings.topics, &self.topics);
        replace(&mut settings.exclude, &self.exclude);
        replace(&mut settings.groups, &self.groups);
        replace(&mut settings.tenants, &self.tenants);
        settings.schemas = !self.no_schemas;
        replace(&mut settings.schema_context, self.schema_context.as_slice());
        settings.choose_acls(self.acls.then_some(true), self.all_acls.then_some(true))?;
        settings.bytes_per_second = self.bandwidth.filter(|rate| *rate > 0);
        settings.deletions = self.deletions;
        settings.check(name)?;
        let client = &mut connect(&self.bootstrap)?;
        check_new(client, name, &settings)?;
        if !self.no_check {
            let found = preview(client, name, &settings, &security, self.dry_run)?;
            if self.dry_run {
                found
                    .topics
                    .iter()
                    .try_for_each(|topic| show(&format!("{}\n", plain(topic))))?;
                tell(&found.notes, &settings.not_carried());
            }
            if let Some(warning) = &found.exposure {
                eprintln!("warning: {warning}");
            }
            if let Some(assessment) = &found.assessment {
                tell_assessment(assessment, found.topics.len(), settings.bytes_per_second);
            }
        }
        let quotas = self
            .quota_factor
            .map(|it| quotas_to_copy(client, &settings, &security, it));
        if let Some(quotas) = quotas.transpose()? {
            // Before the link, so that the command can be repeated after a failure.
            for (entity, values) in &quotas {
                let values: Vec<_> = values.iter().map(|(key, it)| (&**key, Some(*it))).collect();
                streambus_operations::quotas::set(client, entity, &values, self.dry_run)?;
            }
            let what = format!("the quotas of {}", count(quotas.len() as u64, "client"));
            done(self.dry_run, ("copied", "copy"), &what);
        }
        let what = format!("link {name} from {}", settings.source);
        let spec = LinkSpec {
            settings,
            security: self.source_profile.is_some().then_some(security),
            is_paused: None,
        };
        put(client, name, &spec, self.dry_run)?;
        done(self.dry_run, ("created", "create"), &what);
        if self.dry_run {
            Ok(())
        } else {
            await_start(client, name)
        }
    }
}

fn tell_assessment(found: &Assessment, topics: usize, bandwidth: Option<u64>) {
    let rate = bandwidth.unwrap_or(USUAL_BANDWIDTH);
    let minutes = found.bytes.div_ceil(rate).div_ceil(60);
    eprintln!(
        "to copy: {} with {} and {}; that takes up to {} at {} a second, plus what is written meanwhile",
        count(topics as u64, "topic"),
        count(found.partitions as u64, "partition"),
        bytes(found.bytes),
        count(minutes.max(1), "minute"),
        bytes(rate),
    );
    for chore in &found.chores {
        eprintln!("by hand: {}", plain(chore));
    }
}

/// Waits until the link's first topics exist, and says what the cluster found.
fn await_start(client: &mut Client, name: &str) -> Result<(), CliError> {
    let began = Instant::now();
    let mut link = describe(client, name)?;
    while link.state == LinkState::Starting && began.elapsed() < START_WITHIN {
        std::thread::sleep(Duration::from_millis(100));
        link = describe(client, name)?;
    }
    // The status may be newer than the topics that came with it.
    let link = describe(client, name)?;
    for note in link.error.iter().chain(&link.notes) {
        eprintln!("note: {}", plain(note));
    }
    let topics = count(link.topics.len() as u64, "topic");
    eprintln!("it has {topics} so far; `streambus mirror describe {name}` shows its lag");
    Ok(())
}

impl UpdateLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let mut settings = settings_of(client, &self.name)?;
        let profile = self
            .source_profile
            .as_deref()
            .map(ProfileContents::load)
            .transpose()?;
        settings.source = self.source.clone().unwrap_or(settings.source);
        replace(&mut settings.topics, &self.topics);
        replace(&mut settings.exclude, &self.exclude);
        replace(&mut settings.groups, &self.groups);
        replace(&mut settings.tenants, &self.tenants);
        settings.schemas = self.schemas.unwrap_or(settings.schemas);
        replace(&mut settings.schema_context, self.schema_context.as_slice());
        settings.deletions = self.deletions.unwrap_or(settings.deletions);
        let had_acls = settings.acls;
        settings.choose_acls(self.acls, self.all_acls)?;
        if had_acls && !settings.acls && allows_everyone_without_acls(client).unwrap_or(false) {
            eprintln!("warning: the link's new topics get no ACLs, so they are open to everybody");
        }
        settings.bytes_per_second = self
            .bandwidth
            .or(settings.bytes_per_second)
            .filter(|rate| *rate > 0);
        let spec = LinkSpec {
            settings,
            security: profile.map(security_of),
            is_paused: None,
        };
        if !self.no_check {
            check_source(client, &self.name, &spec)?;
        }
        put(client, &self.name, &spec, self.dry_run)?;
        done(
            self.dry_run,
            ("updated", "update"),
            &format!("link {}", self.name),
        );
        Ok(())
    }
}

impl PauseLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        pause(&mut connect(&self.bootstrap)?, &self.name, self.dry_run)?;
        done(
            self.dry_run,
            ("paused", "pause"),
            &format!("link {}", self.name),
        );
        Ok(())
    }
}

impl ResumeLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let stopped = resume(&mut connect(&self.bootstrap)?, &self.name, self.dry_run)?;
        done(
            self.dry_run,
            ("resumed", "resume"),
            &format!("link {}", self.name),
        );
        if !stopped.is_empty() {
            eprintln!(
                "these had stopped, and stop again if the cause is still there: {}",
                stopped.join(", ")
            );
        }
        Ok(())
    }
}

impl DeleteLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let name = &self.name;
        let client = &mut connect(&self.bootstrap)?;
        let preview = || {
            Ok(Preview::of_link_deletion(
                name,
                &delete(client, name, true)?,
            ))
        };
        let deletes = Consent::of(self.dry_run, self.yes).given(preview)?;
        let left = delete(client, name, !deletes)?;
        done(self.dry_run, ("deleted", "delete"), &format!("link {name}"));
        if !left.is_empty() {
            eprintln!(
                "these stay read-only until `streambus mirror failover {name}`: {}",
                left.join(", ")
            );
        }
        Ok(())
    }
}

fn security_of(profile: ProfileContents) -> SourceSecurity {
    SourceSecurity {
        tls: profile.tls,
        ca_pem: profile.ca_pem,
        certificate_pem: profile.certificate_pem,
        key_pem: profile.key_pem,
        mechanism: profile.mechanism.map(|it| it.name().to_owned()),
        user: profile.user,
        password: profile.password,
        keytab_base64: profile.keytab_base64,
        service_name: profile.service_name,
    }
}
