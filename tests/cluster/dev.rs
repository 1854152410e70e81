//! `streambus dev`.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command};

use crate::cli::good;
use crate::process::eventually;

/// Below the ports that the system chooses, and those that other tests claim.
const FIRST_PORT: u16 = 17_092;

/// Gets Ctrl-C when it is dropped.
struct Dev(Child);

impl Drop for Dev {
    fn drop(&mut self) {
        crate::process::signal(self.0.id(), "INT");
        assert!(self.0.wait().unwrap().success() || std::thread::panicking());
    }
}

#[test]
fn one_command_starts_three_nodes_and_ctrl_c_stops_all() {
    let local = |port| SocketAddr::from(([127, 0, 0, 1], port));
    let home = tempfile::tempdir().unwrap();
    let log = home.path().join("log");
    let mut command = Command::new(env!("CARGO_BIN_EXE_streambus"));
    command.args(["dev", "-n", "3", "--port", &FIRST_PORT.to_string()]);
    command
        .current_dir(home.path())
        .stderr(File::create(&log).unwrap());
    let dev = Dev(command.spawn().unwrap());
    for part in ["3 nodes at", "node 0 | ", "node 1 | ", "node 2 | "] {
        eventually(part, || fs::read_to_string(&log).unwrap().contains(part));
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
    let (home, port) = (tempfile::tempdir().unwrap(), FIRST_PORT + 10);
    let (log, first) = (
        home.path().join("log"),
        SocketAddr::from(([127, 0, 0, 1], port)),
    );
    let mut command = Command::new(env!("CARGO_BIN_EXE_streambus"));
    command.args(["dev", "--secure", "--port", &port.to_string()]);
    command
        .current_dir(home.path())
        .stderr(File::create(&log).unwrap());
    let _dev = Dev(command.spawn().unwrap());
    let profile = "streambus-dev/security/admin.profile";
    let hint = format!("--profile {profile}");
    eventually(&hint, || fs::read_to_string(&log).unwrap().contains(&hint));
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
    let (home, port) = (tempfile::tempdir().unwrap(), FIRST_PORT + 20);
    let (log, store) = (home.path().join("log"), home.path().join("store"));
    let mut command = Command::new(env!("CARGO_BIN_EXE_streambus"));
    command
        .args(["dev", "--port", &port.to_string()])
        .env(
            "STREAMBUS_TIERING__URL",
            format!("file://{}", store.display()),
        )
        .env("STREAMBUS_TIERING__UPLOAD_AGE_MS", "100")
        .current_dir(home.path())
        .stderr(File::create(&log).unwrap());
    let _dev = Dev(command.spawn().unwrap());
    eventually("all serve", || {
        fs::read_to_string(&log).unwrap().contains("3 nodes at")
    });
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
