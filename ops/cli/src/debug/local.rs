//! What a machine has of a node that does not run.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::process::Command;

use streambus_terminal::files::expand_home;
use streambus_terminal::output::plain;

use super::{Bundle, BundleFile, SettingsSource};
use crate::CliError;
use crate::health::ADMIN;

/// How much of the end of a log file is packed.
const LOG_BYTES_MAX: u64 = 4 << 20;
const JOURNAL: [&str; 4] = [
    "--unit=streambus",
    "--lines=10000",
    "--output=cat",
    "--quiet",
];

impl Bundle {
    pub(super) fn names_a_directory(&self) -> bool {
        self.config.is_some() || self.data_dir.is_some()
    }

    /// What `storage inspect` prints.
    pub(super) fn storage(&self) -> Result<Vec<u8>, String> {
        let config = self.config.as_deref();
        let data_dir = self.data_dir.as_deref();
        let mut inspect =
            Command::new(std::env::current_exe().unwrap_or_else(|_| "streambus".into()));
        inspect.args(["storage", "inspect", "--format=json"]);
        inspect.args(config.map(|path| format!("--config={path}")));
        inspect.args(data_dir.map(|path| format!("--data-dir={path}")));
        output_of(&mut inspect)
    }

    /// `unasked` says why the node gave nothing.
    pub(super) fn of_stopped_node(
        &self,
        settings: SettingsSource,
        storage: Result<Vec<u8>, String>,
        unasked: String,
    ) -> Result<Vec<BundleFile>, CliError> {
        // Another address may be that of another machine.
        if !self.names_a_directory() && (storage.is_err() || self.admin != ADMIN) {
            return Err(CliError::Refused(format!(
                "{unasked} For a stopped node, give --config or --data-dir"
            )));
        }
        let log = match &self.log_file {
            Some(path) => expand_home(path)
                .map_err(|error| error.to_string())
                .and_then(|path| end_of(&path).map_err(|error| format!("{path}: {error}"))),
            None => output_of(Command::new("journalctl").args(JOURNAL))
                .map_err(|why| format!("journalctl: {why}; give --log-file")),
        };
        let settings = self.own_settings(settings);
        if let (Err(why), Err(_)) = (&settings, &log) {
            return Err(CliError::Refused(format!(
                "there is nothing to pack: {why}"
            )));
        }
        Ok(vec![
            ("settings.json", settings),
            ("storage.json", storage),
            ("log.txt", log),
            ("the state of the running node", Err(unasked)),
        ])
    }

    /// The settings that a node would get from this machine's files.
    pub(super) fn own_settings(&self, settings: SettingsSource) -> Result<Vec<u8>, String> {
        let all = settings(self.config.as_deref(), self.data_dir.as_deref())?;
        Ok(all.to_string().into_bytes())
    }
}

/// What a program prints. `storage inspect` also fails when it has found damage.
fn output_of(command: &mut Command) -> Result<Vec<u8>, String> {
    let ran = command.output().map_err(|error| error.to_string())?;
    match String::from_utf8_lossy(&ran.stderr).trim() {
        _ if !ran.stdout.is_empty() => Ok(ran.stdout),
        "" => Err("it prints nothing".to_owned()),
        why => Err(plain(why)),
    }
}

fn end_of(path: &str) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let mut end = Vec::new();
    if let Some(before) = file.metadata()?.len().checked_sub(LOG_BYTES_MAX) {
        file.seek(SeekFrom::Start(before))?;
    }
    file.take(LOG_BYTES_MAX).read_to_end(&mut end)?;
    Ok(end)
}
