//! `streambus dev`.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use streambus_harness::bed::RECOVERY_TIME_MAX;

use crate::cli::good;
use crate::process::{eventually, within};

/// Below the ports that the system chooses, and those that other tests claim.
const FIRST_PORT: u16 = 17_092;

/// Gets Ctrl-C when it is dropped.
struct Dev {
    process: Child,
    log: PathBuf,
}

impl Dev {
    fn start(home: &Path, arguments: &str, variables: &[(&str, &str)]) -> Dev {
        let log = home.join("log");
        let process = Command::new(env!("CARGO_BIN_EXE_streambus"))
            .args(arguments.split(' '))
            // With the usual sizes, these tests write 1.6 GB before their nodes serve.
            .env("STREAMBUS_STORAGE__WAL_FILE_BYTES", "4MiB")
            .env("STREAMBUS_STORAGE__MEMTABLE_BYTES", "16MiB")
            .envs(variables.iter().copied())
            .current_dir(home)
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        Dev { process, log }
    }

    fn await_line(&self, part: &str) {
        within(RECOVERY_TIME_MAX, || {
            let log = fs::read_to_string(&self.log).unwrap();
            let lacks = || format!("no `{part}` in:\n{log}");
            log.contains(part).then_some(()).ok_or_else(lacks)
        });
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        crate::process::signal(self.process.id(), "INT");
        assert!(self.process.wait().unwrap().success() || std::thread::panicking());
    }
}

#[test]
fn one_command_starts_three_nodes_and_ctrl_c_stops_all() {
    let local = |port| SocketAddr::from(([127, 0, 0, 1], port));
    let home = tempfile::tempdir().unwrap();
    let dev = Dev::start(home.path(), &format!("dev -n 3 --port {FIRST_PORT}"), &[]);
    for part in ["3 nodes at", "node 0 | ", "node 1 | ", "node 2 | "] {
        dev.await_line(part);
    }
    let nodes = [0, 100, 200].map(|step| local(FIRST_PORT + step));
    let created = good(nodes[0], &["topic", "create", "hello"], b"").errors;
    let safe = "replication factor 3, min.insync.replicas=2\n";
    assert!(created.ends_with(safe), "{created}");
    good(nodes[0], &["topic", "produce", "hello"], b"world");
    assert_eq!(
        good(nodes[2], &["topic", "consume", "hello"], b"").out,
        "world\n"
    );
    drop(dev);
    assert!(nodes.iter().all(|node| TcpStream::connect(node).is_err()));
}

#[test]
fn a_secure_cluster_serves_only_its_admin() {
    let home = tempfile::tempdir().unwrap();
    let port = FIRST_PORT + 10;
    let first = SocketAddr::from(([127, 0, 0, 1], port));
    let dev = Dev::start(home.path(), &format!("dev --secure --port {port}"), &[]);
    let profile = "streambus-dev/security/admin.profile";
    dev.await_line(&format!("--profile {profile}"));
    let profile = format!("--profile={}", home.path().join(profile).display());
    good(first, &["topic", "create", "hello", &profile], b"");
    good(first, &["topic", "produce", "hello", &profile], b"world");
    assert_eq!(
        good(first, &["topic", "consume", "hello", &profile], b"").out,
        "world\n"
    );
    assert_eq!(
        crate::cli::run(first, &["topic", "list"], b"").code,
        Some(1)
    );
}

#[test]
fn the_nodes_share_a_folder_for_tiered_storage() {
    let home = tempfile::tempdir().unwrap();
    let port = FIRST_PORT + 20;
    let url = format!("file://{}", home.path().join("store").display());
    let variables = [
        ("STREAMBUS_TIERING__URL", url.as_str()),
        ("STREAMBUS_TIERING__UPLOAD_AGE_MS", "100"),
    ];
    let dev = Dev::start(home.path(), &format!("dev --port {port}"), &variables);
    dev.await_line("3 nodes at");
    let run = |line: &str, input: &[u8]| {
        good(
            ([127, 0, 0, 1], port).into(),
            &line.split(' ').collect::<Vec<_>>(),
            input,
        )
        .out
    };
    run(
        "topic create t -p 1 -c remote.storage.enable=true -c local.retention.ms=1",
        b"",
    );
    run("topic produce t", b"world");
    eventually("only the store has the record", || {
        run("tier status --format=json", b"").contains("\"local_start\":1")
    });
    assert_eq!(run("topic consume t", b""), "world\n");
}
