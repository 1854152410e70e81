//! A node that waits during its start says what for, and can be stopped.

use std::io::Read;
use std::path::Path;
use std::process::{Child, Stdio};

use streambus_harness::site::Site;
use streambus_shards::ask_to_stop;

use crate::nodes::{free_ports, start_all};
use crate::process::{command, eventually, spawn_stoppable};

/// A process that is killed if its test fails.
struct StartingNode(Child);

impl Drop for StartingNode {
    fn drop(&mut self) {
        // It has ended already if the test has passed.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Starts a node, waits until its health report has this text, and stops it.
fn stops_while(report: &str, directory: &Path, own: &str, seeds: &str) {
    let admin = format!("127.0.0.1:{}", free_ports()[0]);
    let settings = [
        ("STREAMBUS_CLUSTER__ADDRESS", own),
        ("STREAMBUS_CLUSTER__SEEDS", seeds),
        ("STREAMBUS_ADMIN__ADDRESS", &*admin),
    ];
    let mut start = command(directory, &settings);
    let mut node = StartingNode(spawn_stoppable(start.stdout(Stdio::piped())));
    eventually(report, || {
        let mut health = std::process::Command::new(env!("CARGO_BIN_EXE_streambus"));
        let said = health.args(["health", "--admin", &admin]).output().unwrap();
        said.stdout.starts_with(report.as_bytes())
    });
    ask_to_stop(node.0.id());
    eventually("it ends", || node.0.try_wait().unwrap().is_some());
    assert_eq!(node.0.wait().unwrap().code(), Some(0));
    let mut said = String::new();
    let mut output = node.0.stdout.take().unwrap();
    output.read_to_string(&mut said).unwrap();
    assert!(!said.contains("admin"), "it was never ready: {said}");
}

#[test]
fn a_node_that_waits_for_its_seeds_can_be_stopped() {
    let home = tempfile::tempdir().unwrap();
    let [own, absent, _] = free_ports().map(|port| format!("127.0.0.1:{port}"));
    let report = "starting: waiting for the nodes of cluster.seeds";
    stops_while(report, home.path(), &own, &format!("{own},{absent}"));
}

#[test]
fn a_node_that_waits_for_a_controller_says_so_and_can_be_stopped() {
    let site = Site::without_services();
    drop(start_all(&site));
    let own = format!("localhost:{}", site.addresses(0).peers.port());
    let report = "joining: waiting for a controller";
    stops_while(report, &site.data(0), &own, &own);
}
