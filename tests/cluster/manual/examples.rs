//! Runs the examples of one page in an empty directory, against three nodes of their own.
//!
//! The examples name the default ports, or none. They must never reach a broker that somebody runs
//! there. So their addresses are replaced, and `streambus` is a script that adds the address.

use std::fs::{self, File, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use streambus_shards::ask_to_stop;

use crate::cli::good;
use crate::process::{Broker, eventually};

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");
const DEFAULT_PORT: u16 = 9_092;
/// The distance from the first port of `streambus dev` to the admin port of its first node.
const ADMIN_DISTANCE: u16 = 552;
/// The data directory of a stopped node. A page that names it gets one.
const STOPPED_DATA: &str = "streambus-data";
/// Ends an example that waits forever.
const SECONDS_MAX: &str = "120";

/// Stands in for `streambus`. The address goes before the flags, because `--` may follow them.
const STAND_IN: &str = r#"#!/usr/bin/env bash
words=()
while [[ $# -gt 0 && $1 != -* ]]; do words+=("$1"); shift; done
if [[ ${words[0]} == start || ${words[0]} == dev ]]; then
  echo 'this would listen on the default ports: mark the block "sh", not "sh run"' >&2
  exit 1
fi
case $("$MANUAL_PROGRAM" "${words[@]}" --help) in
  *'<bootstrap>'*) [[ " $*" =~ \ (-b|--bootstrap) ]] || words+=("--bootstrap=$MANUAL_BOOTSTRAP") ;;&
  *'<admin'*) [[ " $*" =~ \ --admin ]] || words+=("--admin=$MANUAL_ADMIN") ;;
esac
exec "$MANUAL_PROGRAM" "${words[@]}" "$@"
"#;

/// The distances of all ports of `streambus dev` from its first one: each node has one for clients,
/// one for other nodes, one for HTTP, and one for its core.
fn distances() -> impl Iterator<Item = u16> {
    let of_node = |node| [0, 1, ADMIN_DISTANCE, 1_000].map(|distance| node + distance);
    [0, 100, 200].into_iter().flat_map(of_node)
}

/// A first port for which all ports are free. They lie below those of other tests, and below those
/// that the kernel chooses.
fn free_first_port() -> u16 {
    static USED: AtomicU32 = AtomicU32::new(0);
    // The ports of two turns never overlap. Another run of these tests starts elsewhere.
    let turns = (0..100).map(|_| std::process::id() * 37 + USED.fetch_add(1, Ordering::Relaxed));
    let turns = turns.map(|turn| u16::try_from(turn % 100).unwrap());
    let mut firsts = turns.map(|turn| 12_000 + turn / 20 * 1_300 + turn % 20 * 2);
    let is_free = |port: u16| TcpListener::bind(("0.0.0.0", port)).is_ok();
    let found = firsts.find(|first| distances().all(|distance| is_free(first + distance)));
    found.expect("free ports")
}

/// `streambus dev`, which stops when this is dropped.
struct ExampleNodes(Child);

impl ExampleNodes {
    /// Returns once all nodes serve. Then the ports are certainly theirs.
    fn start(home: &Path, port: u16) -> ExampleNodes {
        let log = home.join("log");
        let mut command = Command::new(PROGRAM);
        command
            .args(["dev", "--port", &port.to_string()])
            .current_dir(home)
            .env_remove("STREAMBUS_CONFIG")
            .envs([
                // Small files are written sooner.
                ("STREAMBUS_DATA__METADATA_LOG_BYTES", "1048576"),
                ("STREAMBUS_STORAGE__WAL_FILE_BYTES", "16777216"),
                ("STREAMBUS_STORAGE__MEMTABLE_BYTES", "16777216"),
                ("STREAMBUS_STORAGE__MIN_FREE_BYTES", "67108864"),
                // A busy machine must not look like a failed node.
                ("STREAMBUS_CLUSTER__SESSION_TIMEOUT_MS", "10000"),
            ])
            .stderr(File::create(&log).unwrap());
        let mut nodes = ExampleNodes(command.spawn().unwrap());
        eventually("the nodes serve", || {
            let said = fs::read_to_string(&log).unwrap();
            assert!(nodes.0.try_wait().unwrap().is_none(), "{said}");
            said.contains("3 nodes at")
        });
        nodes
    }
}

impl Drop for ExampleNodes {
    fn drop(&mut self) {
        if self.0.try_wait().unwrap().is_none() {
            ask_to_stop(self.0.id());
            self.0.wait().unwrap();
        }
    }
}

/// Runs a script, and stops at its first failure. The error has the commands and their output.
pub(super) fn run(script: &str) -> Result<(), String> {
    let home = tempfile::tempdir().unwrap();
    let [bin, work] = ["bin", "work"].map(|name| home.path().join(name));
    fs::create_dir(&bin).unwrap();
    fs::create_dir(&work).unwrap();
    fs::write(bin.join("streambus"), STAND_IN).unwrap();
    fs::set_permissions(bin.join("streambus"), Permissions::from_mode(0o755)).unwrap();
    if script.contains(STOPPED_DATA) {
        let broker = Broker::start(&work.join(STOPPED_DATA), &[]);
        good(broker.core, &["topic", "create", "orders"], b"");
        good(broker.core, &["topic", "produce", "orders"], b"book\nlamp");
        broker.stop();
    }

    let port = free_first_port();
    let _nodes = ExampleNodes::start(home.path(), port);
    let local = |port: u16| format!("127.0.0.1:{port}");
    let mut script = script.replace("localhost:", "127.0.0.1:");
    for distance in distances() {
        script = script.replace(&local(DEFAULT_PORT + distance), &local(port + distance));
    }
    let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
    let log = home.path().join("output");
    let output = File::create(&log).unwrap();
    let status = Command::new("timeout")
        .args([SECONDS_MAX, "bash", "-euxo", "pipefail", "-c", &script])
        .current_dir(&work)
        .env_remove("STREAMBUS_CONFIG")
        .env("PATH", path)
        .env("no_proxy", "127.0.0.1")
        .env("MANUAL_PROGRAM", PROGRAM)
        .env("MANUAL_BOOTSTRAP", local(port))
        .env("MANUAL_ADMIN", local(port + ADMIN_DISTANCE))
        .stdin(Stdio::null())
        .stdout(output.try_clone().unwrap())
        .stderr(output)
        .status()
        .unwrap();
    if status.success() {
        return Ok(());
    }
    Err(format!("{status}\n{}", fs::read_to_string(log).unwrap()))
}
