//! `streambus storage`: lists, verifies and repairs a data directory that no broker uses.

mod listing;
mod recover_quorum;
mod rejoin;
mod report;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use argh::{ArgsInfo, FromArgs};
use streambus::config::choose_io;
use streambus::control::log::{LogError, MetadataLog};
use streambus::node::{
    Disks, METADATA_DIR, await_late_writes, examine_lane, mark_repaired, repair_lane,
};
use streambus_cli::json;
use streambus_metadata::{Identity, Image};
use streambus_proto::ids::TopicId;
use streambus_proto::inserted::Inserted;
use streambus_shards::{DirLock, LockError, disk, run_alone};
use streambus_storage::offline::{Depth, Examination, LanePart};
use streambus_storage::{PartitionKey, offline};
use streambus_terminal::Format;
use streambus_terminal::output::print;
use streambus_terminal::progress::Progress;
use streambus_terminal::usage::EXIT_USAGE;

use super::settings::SettingFlags;
use listing::{InspectLine, Lines};
use report::DirectoryReport;

/// The exit code if there is damage, or if its repair failed.
const EXIT_DAMAGED: u8 = 1;
/// The exit code if no damage was found, but not everything could be read or printed. The same as
/// for wrong usage.
const EXIT_UNREAD: u8 = EXIT_USAGE;

/// List, verify or repair a data directory that no broker uses.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "storage")]
pub(crate) struct StorageCommand {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Inspect(Inspect),
    Verify(Verify),
    Repair(Repair),
    RecoverQuorum(recover_quorum::RecoverQuorum),
    Rejoin(rejoin::Rejoin),
}

/// List the manifest, the tables and the write-ahead log of each lane.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "inspect")]
struct Inspect {
    /// the data directory (default: the one that start would use)
    #[argh(option)]
    data_dir: Option<String>,
    /// the settings file
    #[argh(option)]
    config: Option<String>,
    /// a setting as SECTION.KEY=VALUE, as for start; may be repeated
    #[argh(option)]
    set: Vec<String>,
    /// list each record of the write-ahead log too
    #[argh(switch)]
    records: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Read everything and check every checksum. Exits with 1 if there is damage, with 2 if there is
/// none but something could not be read.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "verify")]
struct Verify {
    /// the data directory (default: the one that start would use)
    #[argh(option)]
    data_dir: Option<String>,
    /// the settings file
    #[argh(option)]
    config: Option<String>,
    /// a setting as SECTION.KEY=VALUE, as for start; may be repeated
    #[argh(option)]
    set: Vec<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Show what a repair would drop; with --yes, repair. Files that it replaces are moved to
/// quarantine/, not deleted.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "repair")]
struct Repair {
    /// the data directory (default: the one that start would use)
    #[argh(option)]
    data_dir: Option<String>,
    /// the settings file
    #[argh(option)]
    config: Option<String>,
    /// a setting as SECTION.KEY=VALUE, as for start; may be repeated
    #[argh(option)]
    set: Vec<String>,
    /// repair
    #[argh(switch)]
    yes: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Why there is no report: a line for the user, and the exit code.
struct CommandFailure(String, u8);

impl StorageCommand {
    /// Runs the command. Returns 0 if the data is sound, 1 if it is damaged, and 2 if no damage was
    /// found but not everything could be read.
    pub(crate) fn run(&self) -> ExitCode {
        let code = match &self.verb {
            Verb::Inspect(verb) => inspect(verb),
            Verb::Verify(verb) => verify(verb),
            Verb::Repair(verb) => repair(verb),
            Verb::RecoverQuorum(verb) => verb.run(),
            Verb::Rejoin(verb) => verb.run(),
        };
        ExitCode::from(code.unwrap_or_else(|CommandFailure(line, code)| {
            eprintln!("streambus: {line}");
            code
        }))
    }
}

fn inspect(verb: &Inspect) -> Result<u8, CommandFailure> {
    let directory = Directory::open(
        verb.data_dir.as_deref(),
        verb.config.as_deref(),
        &verb.set,
        false,
    )?;
    let mut lines = Lines {
        text: String::new(),
        format: verb.format,
        records: verb.records,
        topics: directory.topics(),
    };
    let mut report = directory.report();
    for lane in &directory.lanes {
        lines.lane(lane);
        let examined = directory.look(lane, Depth::Listing, &mut |seen| lines.seen(seen))?;
        report.lanes.push(examined);
    }
    lines.flush();
    if !report.is_sound() {
        said(&match verb.format {
            Format::Text => report.to_text(),
            Format::Json => json::line(&InspectLine::Report(report.output(None))),
        })?;
    }
    Ok(report.exit_code())
}

fn verify(verb: &Verify) -> Result<u8, CommandFailure> {
    let directory = Directory::open(
        verb.data_dir.as_deref(),
        verb.config.as_deref(),
        &verb.set,
        false,
    )?;
    let report = directory.examine("verifying")?;
    said(&report.shown(verb.format, None))?;
    Ok(report.exit_code())
}

fn repair(verb: &Repair) -> Result<u8, CommandFailure> {
    let directory = Directory::open(
        verb.data_dir.as_deref(),
        verb.config.as_deref(),
        &verb.set,
        true,
    )?;
    if let Some(path) = directory
        .unmounted
        .as_ref()
        .filter(|_| !directory.missing.is_empty())
    {
        let line = format!(
            "{} does not exist, and data.must_exist is true, so nothing was changed; mount its disk, or create the directory if the disk is new",
            path.display()
        );
        return Err(CommandFailure(line, EXIT_UNREAD));
    }
    let mut report = directory.examine("verifying")?;
    if report.is_sound() || !verb.yes {
        let note = (!report.is_sound()).then_some(
            "nothing was changed; `streambus storage repair --yes` makes the repairs above",
        );
        said(&report.shown(verb.format, note))?;
        return Ok(report.exit_code());
    }
    // Print the report first, because a repair removes what it is based on.
    let note = "repairing; replaced files are moved to quarantine/";
    said(&report.shown(verb.format, Some(note)))?;
    let code = report.exit_code();
    let marked = run_alone(mark_repaired(&directory.path)).map_err(|error| machine(&error))?;
    marked.map_err(|error| CommandFailure(error.to_string(), code))?;
    for (lane, _) in std::mem::take(&mut report.missing) {
        let begun = run_alone(offline::begin(&lane)).map_err(|error| machine(&error))?;
        begun.map_err(|error| {
            CommandFailure(format!("{error}; make it writable and try again"), code)
        })?;
    }
    let lanes = std::mem::take(&mut report.lanes);
    let mut left = report.beside_lanes();
    let mut failed = false;
    for lane in lanes {
        let name = lane.dir.display().to_string();
        match run_alone(repair_lane(&directory.path, lane)).map_err(|error| machine(&error))? {
            Ok(findings) => left += findings.len(),
            Err(error) => {
                failed = true;
                eprintln!(
                    "streambus: {name} is not repaired: {error}; `streambus storage repair` shows the remaining damage"
                );
            }
        }
    }
    if left > 0 {
        eprintln!("streambus: {left} of the findings above can't be repaired by this command");
    }
    Ok(if failed || left > 0 { code } else { 0 })
}

/// A data directory, locked by this process.
struct Directory {
    path: PathBuf,
    lanes: Vec<PathBuf>,
    metadata: Result<Option<(Identity, Image)>, MetadataFault>,
    /// See [`DirectoryReport::missing`].
    missing: Vec<(PathBuf, usize)>,
    /// A listed directory that does not exist, although the settings say that it must.
    unmounted: Option<PathBuf>,
    _locks: Vec<DirLock>,
}

impl Directory {
    fn open(
        data_dir: Option<&str>,
        config: Option<&str>,
        settings: &[String],
        changes: bool,
    ) -> Result<Self, CommandFailure> {
        let usage = |line: String| CommandFailure(line, EXIT_USAGE);
        let flags = SettingFlags::of("--data-dir", "data.dir", data_dir);
        let flags = flags.with_settings(settings).map_err(usage)?;
        let config = flags.load(config).map_err(usage)?.config;
        choose_io(&config, 1).map_err(|error| CommandFailure(error.to_string(), EXIT_UNREAD))?;
        let path = PathBuf::from(&config.data.dir);
        let mut disks = Disks::find(&config.data).map_err(|error| usage(error.to_string()))?;
        if config.data.dirs.0.is_empty() && !disks.missing().is_empty() {
            return Err(usage(format!(
                "{} is one of several data directories; name all in data.dirs, with --config, --set or STREAMBUS_DATA__DIRS",
                path.display()
            )));
        }
        let lanes = disks.lane_directories();
        if lanes.is_empty() && !disk::exists(&path.join(METADATA_DIR)) {
            return Err(usage(format!(
                "{} has no StreamBus data; set the data directory with --data-dir",
                path.display()
            )));
        }
        let mut locks = Vec::new();
        for directory in disks.directories().filter(|one| disk::exists(one)) {
            locks.extend(lock(directory, changes).map_err(usage)?);
        }
        run_alone(await_late_writes(&disks))
            .map_err(|error| machine(&error))?
            .map_err(|late| CommandFailure(late.to_string(), EXIT_UNREAD))?;
        let metadata = match read_metadata(&path.join(METADATA_DIR))? {
            Ok(None) if !lanes.iter().all(|lane| offline::is_empty(lane)) => Err(MetadataFault {
                reason: "it is missing, but there are lanes, whose partitions only it can name"
                    .to_owned(),
                is_damage: true,
            }),
            found => found.map_err(|error| MetadataFault {
                reason: error.to_string(),
                is_damage: error.is_damage(),
            }),
        };
        let mut missing = Vec::new();
        if let Ok(Some((identity, image))) = &metadata {
            run_alone(disks.check_owners(identity))
                .map_err(|error| machine(&error))?
                .map_err(|error| usage(error.to_string()))?;
            missing = missing_lanes(&mut disks, image.lane_partitions(identity.node));
        }
        Ok(Self {
            path,
            lanes,
            metadata,
            missing,
            unmounted: { disks.directories() }
                .find(|one| config.data.must_exist && !disk::exists(one))
                .map(PathBuf::from),
            _locks: locks,
        })
    }

    /// The names of the topics by id. Empty if the metadata can't be read.
    fn topics(&self) -> BTreeMap<TopicId, String> {
        let image = self.metadata.iter().flatten();
        image
            .flat_map(|(_, image)| image.topics())
            .map(|topic| (topic.id, topic.name.to_string()))
            .inserted()
    }

    fn report(&self) -> DirectoryReport {
        DirectoryReport {
            metadata: match &self.metadata {
                Ok(image) => Ok(image
                    .as_ref()
                    .map(|(_, image)| (image.topic_count(), image.partition_count()))),
                Err(fault) => Err(fault.clone()),
            },
            missing: self.missing.clone(),
            lanes: Vec::new(),
            topics: self.topics(),
        }
    }

    fn look(
        &self,
        lane: &Path,
        depth: Depth,
        see: &mut dyn FnMut(LanePart),
    ) -> Result<Examination, CommandFailure> {
        let image = self
            .metadata
            .iter()
            .flatten()
            .next()
            .map(|(_, image)| image);
        run_alone(examine_lane(lane, depth, image, see)).map_err(|error| machine(&error))
    }

    /// Reads and checks everything. Shows a progress bar on a terminal.
    fn examine(&self, what: &str) -> Result<DirectoryReport, CommandFailure> {
        let mut report = self.report();
        for lane in &self.lanes {
            let total = run_alone(offline::bytes_to_read(lane, Depth::Everything))
                .map_err(|error| machine(&error))?;
            let progress = Progress::bytes(format!("{what} {}", lane.display()), total);
            let examined = self.look(lane, Depth::Everything, &mut |seen| {
                if let LanePart::Read { bytes } = seen {
                    progress.advance(bytes);
                }
            });
            progress.finish();
            report.lanes.push(examined?);
        }
        Ok(report)
    }
}

/// Why the metadata can't be used.
#[derive(Clone)]
struct MetadataFault {
    reason: String,
    /// If not, the metadata could not be read, or has the format of another version.
    is_damage: bool,
}

/// Reads the metadata. Tries a second time after an error of the disk, because a transient error is
/// not damage.
fn read_metadata(
    dir: &Path,
) -> Result<Result<Option<(Identity, Image)>, LogError>, CommandFailure> {
    let read = || run_alone(MetadataLog::verify(dir.to_owned()));
    let found = match read() {
        Ok(Err(LogError::Disk(_))) => read(),
        found => found,
    };
    found.map_err(|error| machine(&error))
}

fn lock(path: &Path, changes: bool) -> Result<Option<DirLock>, String> {
    let locked = if changes {
        DirLock::acquire(path).map(Some)
    } else {
        DirLock::acquire_to_look(path)
    };
    locked.map_err(|error| match error {
        LockError::Held { holder, .. } => format!(
            "a broker (process {holder}) uses {}; stop it first, or check it with `streambus health`",
            path.display()
        ),
        LockError::Io { .. } => format!(
            "{error}; the lock is needed to be sure that no broker uses the directory: run this command as the user of the broker"
        ),
    })
}

/// Where a repair would create lanes. `partitions` counts those of each lane.
fn missing_lanes(disks: &mut Disks, partitions: &[usize]) -> Vec<(PathBuf, usize)> {
    let mut needed: BTreeMap<u16, usize> =
        disks.missing().into_iter().map(|lane| (lane, 0)).inserted();
    needed.extend(
        (0..)
            .zip(partitions.iter().copied())
            .filter(|(_, count)| *count > 0),
    );
    let placed = needed
        .into_iter()
        .map(|(lane, count)| (disks.place(lane), count));
    placed.filter(|(lane, _)| offline::is_empty(lane)).collect()
}

fn machine(error: &dyn std::error::Error) -> CommandFailure {
    CommandFailure(
        format!("{error}; run `streambus check` for details"),
        EXIT_USAGE,
    )
}

fn said(text: &str) -> Result<(), CommandFailure> {
    print(text).map(drop).map_err(|error| {
        let line = format!("cannot write to standard output: {error}");
        CommandFailure(line, EXIT_UNREAD)
    })
}

fn named(topics: &BTreeMap<TopicId, String>, key: PartitionKey) -> String {
    match topics.get(&key.topic) {
        Some(topic) => format!("{topic}-{}", key.index),
        None => key.to_string(),
    }
}
