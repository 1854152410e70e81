//! `streambus debug bundle`: what a node knows, in one file for whoever helps with an incident.

mod archive;
mod local;

use std::fs::{File, OpenOptions};
use std::io::IsTerminal;
use std::os::unix::fs::OpenOptionsExt;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use argh::{ArgsInfo, FromArgs};
use serde_json::Value;
use streambus_terminal::files::expand_home;
use streambus_terminal::http::{HttpClient, Url};
use streambus_terminal::output::{count, print};
use streambus_terminal::profile;

use crate::CliError;
use crate::health::ADMIN;

/// The client waits 30 s for an answer, and the node needs some of that to name the functions.
const SECONDS_MAX: u32 = 20;
/// The `--output` that means standard output. A Pod has no `tar`, so `kubectl cp` can't get a file.
const STDOUT: &str = "-";
const FOLDER: &str = "streambus-bundle";
const PARTIAL: &str = "&partial=true";
/// The files, and their routes. The first needs an admin, and must succeed on a node that serves.
const PARTS: [(&str, &str); 15] = [
    ("settings.json", "/debug/settings"),
    ("health.json", "/health"),
    ("log.txt", "/debug/logs"),
    ("metrics.txt", "/metrics"),
    ("stats.json", "/debug/stats"),
    ("slow.json", "/debug/slow?limit=1000"),
    ("tasks.txt", "/debug/tasks"),
    ("heap.pprof", "/debug/pprof/heap"),
    ("cluster.json", "/api/v1/cluster"),
    ("cluster-health.json", "/api/v1/cluster/health"),
    ("nodes.json", "/api/v1/nodes?limit=1000"),
    ("topics.json", "/api/v1/topics?limit=1000&internal=true"),
    ("groups.json", "/api/v1/groups?limit=1000&partial=true"),
    ("transactions.json", "/api/v1/transactions?limit=1000"),
    ("reassignments.json", "/api/v1/reassignments?limit=1000"),
];

/// The settings without secrets that a node would have with this file and this data directory.
pub type SettingsSource = fn(Option<&str>, Option<&str>) -> Result<Value, String>;
/// The name of a file, and its content or why it has none.
type BundleFile = (&'static str, Result<Vec<u8>, String>);

/// Look inside a node.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "debug")]
pub struct DebugCommand {
    #[argh(subcommand)]
    verb: DebugVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum DebugVerb {
    Bundle(Bundle),
}

/// Pack a node's settings, log, metrics, state, slow requests and profiles into one file. It has no
/// secrets and no records. Of a stopped node, it packs what this machine has.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "bundle")]
struct Bundle {
    /// the node's admin address as HOST:PORT, or https://HOST:PORT with the TLS of the profile
    /// (default: 127.0.0.1:9644)
    #[argh(option, default = "ADMIN.to_owned()")]
    admin: String,
    /// the file to create, or - for standard output (default: streambus-bundle-TIME.tar.gz)
    #[argh(option)]
    output: Option<String>,
    /// how long the CPU is profiled, from 1 to 20 (default: 10)
    #[argh(option, default = "10")]
    seconds: u32,
    /// the settings file of a stopped node
    #[argh(option)]
    config: Option<String>,
    /// the data directory of a stopped node (default: the one that start would use)
    #[argh(option)]
    data_dir: Option<String>,
    /// the log of a stopped node (default: the journal of the unit streambus)
    #[argh(option)]
    log_file: Option<String>,
}

impl DebugCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self, settings: SettingsSource) -> Result<(), CliError> {
        match &self.verb {
            DebugVerb::Bundle(bundle) => bundle.run(settings),
        }
    }
}

/// The body of a route, or why there is none.
fn fetch(http: &mut HttpClient, route: &str) -> Result<Vec<u8>, String> {
    match http.exchange("GET", route, "") {
        Ok((200, body)) => Ok(body),
        // Release 0.2 does not know that parameter.
        Ok((400, _)) if route.ends_with(PARTIAL) => fetch(http, route.trim_end_matches(PARTIAL)),
        Ok((401 | 403, _)) => Err("it answers only admins; name an admin's --profile".to_owned()),
        Ok((status, body)) => {
            let body: Value = serde_json::from_slice(&body).unwrap_or_default();
            let message = body["error"]["message"].as_str();
            let message = message.map(|text| text.replace(char::is_control, " "));
            Err(message.unwrap_or_else(|| format!("it answers with status {status}")))
        }
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error.to_string()),
        Err(error) => Err(format!(
            "{error}; is a node running whose admin.address this is?"
        )),
    }
}

impl Bundle {
    fn run(&self, settings: SettingsSource) -> Result<(), CliError> {
        let seconds = self.seconds;
        if !(1..=SECONDS_MAX).contains(&seconds) {
            let line = format!("--seconds is {seconds}; use 1 to {SECONDS_MAX}");
            return Err(CliError::Refused(line));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or_default().as_secs();
        let usual = format!("streambus-bundle-{now}.tar.gz");
        let path = expand_home(self.output.as_ref().unwrap_or(&usual));
        let path = path.map_err(CliError::refused)?;
        if path == STDOUT && io::stdout().is_terminal() {
            let line = "--output is -, and a terminal would garble the archive; redirect it to a \
                        file, and run kubectl exec or docker exec without -t";
            return Err(CliError::Refused(line.to_owned()));
        }
        let mut http = self.client()?;
        let unasked = |why| format!("cannot ask {}: {why}", self.admin);
        let live = http.exchange("GET", "/health/live", "").ok();
        let live = live.map(|(_, body)| serde_json::from_slice::<Value>(&body).unwrap_or_default());
        let is_held = live
            .as_ref()
            .is_some_and(|report| report["state"] == "held");
        let storage = (live.is_none() || self.names_a_directory()).then(|| self.storage());
        // A node that serves locks its directory, so the answer is then that of another node.
        let runs = is_held || (live.is_some() && !matches!(storage, Some(Ok(_))));
        let asked = fetch(&mut http, PARTS[0].1).map_err(unasked);
        let mut found = match storage {
            Some(storage) if !runs => {
                let why = asked
                    .err()
                    .unwrap_or_else(|| unasked("that is another node".to_owned()));
                self.of_stopped_node(settings, storage, why)?
            }
            storage => {
                let first = match asked {
                    // A held node has not read its users, so it cannot check a login.
                    Err(_) if is_held && self.names_a_directory() => self.own_settings(settings),
                    Err(why) if !is_held => return Err(CliError::Refused(why)),
                    asked => asked,
                };
                [(PARTS[0].0, first)]
                    .into_iter()
                    .chain(storage.map(|it| ("storage.json", it)))
                    .collect()
            }
        };
        let file = (path != STDOUT).then(|| create(&path)).transpose()?;

        let cpu = format!("/debug/pprof/profile?seconds={seconds}");
        let routes = PARTS
            .into_iter()
            .skip(1)
            .chain([("cpu.pprof", &*cpu)])
            .filter(|_| runs);
        found.extend(routes.map(|(name, route)| (name, fetch(&mut http, route))));
        let files = with_missing(found);
        let packed = count(files.len() as u64, "file");
        let Some(file) = file else {
            archive::write(io::stdout().lock(), FOLDER, &files, now).map_err(CliError::Output)?;
            eprintln!("packed {packed}");
            return Ok(());
        };
        archive::write(file, FOLDER, &files, now).map_err(|error| {
            // Half an archive helps nobody.
            let _ = fs::remove_file(&path);
            CliError::Refused(format!("{path} can't be written: {error}"))
        })?;
        print(&format!("packed {packed} into {path}\n")).map_err(CliError::Output)?;
        Ok(())
    }

    fn client(&self) -> Result<HttpClient, CliError> {
        let url = Url::parse(&self.admin).map_err(|why| {
            CliError::Refused(format!("--admin is refused: {why}; write it as {ADMIN}"))
        })?;
        let security = profile::current()?.security;
        let own = profile::current_http()?;
        let http = HttpClient::new(url, security.tls, own.authorization, false);
        Ok(http.with_tickets(security.login))
    }
}

/// The files that have a content, and one that says why the others have none.
fn with_missing(found: Vec<BundleFile>) -> Vec<(&'static str, Vec<u8>)> {
    let mut files = Vec::new();
    let mut missing = Vec::new();
    for (name, content) in found {
        match content {
            Ok(body) => files.push((name, body)),
            Err(why) => {
                eprintln!("{name} is left out: {why}");
                missing.push(format!("{name}: {why}\n"));
            }
        }
    }
    if !missing.is_empty() {
        files.push(("missing.txt", missing.concat().into_bytes()));
    }
    files
}

/// A new file that only its owner can read: a bundle has names and addresses.
fn create(path: &str) -> Result<File, CliError> {
    let mut options = OpenOptions::new();
    let created = options.write(true).create_new(true).mode(0o600).open(path);
    created.map_err(|error| {
        CliError::Refused(match error.kind() {
            io::ErrorKind::AlreadyExists => format!("{path} exists; name another --output"),
            _ => format!("{path} can't be created: {error}; name another --output"),
        })
    })
}
