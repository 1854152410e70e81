//! Interrupts the migration of a stored cluster. `kept_cluster` and `kept_services` bring the data
//! of each old release, and check afterwards that all of it is there.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use streambus::control::log::MetadataLog;
use streambus_harness::process::{signal, spawn_stoppable};
use streambus_shards::run_alone;

use crate::process::{eventually, within};

/// A step may need several elections, and syncs of a busy disk.
const STEP_TIME_MAX: Duration = Duration::from_mins(2);

/// A node that may never serve. Dropping it kills it.
struct MigratingNode {
    process: Child,
    log: tempfile::NamedTempFile,
}

impl MigratingNode {
    fn spawn(mut command: Command) -> MigratingNode {
        let log = tempfile::NamedTempFile::new().unwrap();
        command.env("STREAMBUS_LOG__LEVEL", "info");
        command.env("STREAMBUS_CLUSTER__RESTART_WAIT_MS", "0");
        command.stdout(Stdio::null());
        command.stderr(File::create(log.path()).unwrap());
        let process = spawn_stoppable(&mut command);
        MigratingNode { process, log }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.log.path()).unwrap()
    }

    fn has_logged(&mut self, words: &str) -> bool {
        let log = self.log();
        assert!(self.process.try_wait().unwrap().is_none(), "{log}");
        log.contains(words)
    }
}

impl Drop for MigratingNode {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The cluster version in the metadata of a stopped node.
fn stored_version(data: &Path) -> u8 {
    let directory = data.join("metadata");
    let read = async move {
        MetadataLog::verify(directory)
            .await
            .unwrap()
            .unwrap()
            .1
            .version()
    };
    run_alone(read).unwrap()
}

/// All files below `directory`, except the metadata and what any start of any release writes.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if ["metadata", "lock", "audit"]
            .iter()
            .any(|name| path.ends_with(name))
        {
            continue;
        }
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

/// Starts and kills the nodes 0 and 1 of a cluster of `version`, at each step of its migration.
/// Node 2 stays away.
pub(crate) fn interrupt(
    version: u8,
    command: impl Fn(usize) -> Command,
    data: impl Fn(usize) -> PathBuf,
) {
    // One voter is no majority. It changes nothing, however long it campaigns.
    let before = files(&data(0));
    let mut alone = MigratingNode::spawn(command(0));
    eventually("it waits", || alone.has_logged("migrating the cluster"));
    std::thread::sleep(Duration::from_secs(2));
    signal(alone.process.id(), "TERM");
    assert!(alone.process.wait().unwrap().success());
    assert_eq!(stored_version(&data(0)), version);
    assert!(files(&data(0)) == before, "a file has changed");

    for moment in ["this node is the controller now", "opened a lane"] {
        let mut nodes = [0, 1].map(|node| MigratingNode::spawn(command(node)));
        within(STEP_TIME_MAX, || {
            if nodes.iter_mut().any(|one| one.has_logged(moment)) {
                return Ok(());
            }
            let logs = nodes.each_ref().map(MigratingNode::log);
            Err(format!("no node says {moment:?}:\n{}", logs.join("\n")))
        });
    }
    let versions = [0, 1, 2].map(|node| stored_version(&data(node)));
    assert!(
        versions[..2].contains(&5) && versions[2] == version,
        "{versions:?}"
    );
}
