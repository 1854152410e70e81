//! A node of three processes is restored from an older copy of its directory.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use streambus_harness::site::Site;

use crate::cli::good;
use crate::nodes::{consumed, start_all};
use crate::process::{Broker, signal};

/// Copies the directory of a running node at one moment, as the snapshot of a disk does.
fn snapshot(node: &Broker, from: &Path, to: &Path) {
    signal(node.id(), "STOP");
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
    signal(node.id(), "CONT");
}

#[test]
fn a_restored_node_costs_no_acknowledged_record() {
    // First all nodes are killed. Then they stop one by one, and the last one is restored.
    let site = Site::without_services();
    let mut nodes = start_all(&site);
    let create = "topic create lines -p 6 -r 3 --config min.insync.replicas=2";
    good(nodes[0].core, &create.split(' ').collect::<Vec<_>>(), b"");
    let mut written = BTreeSet::new();
    let ends: [fn(Broker); 2] = [Broker::kill, Broker::stop];
    for (restored, end) in [0, 2].into_iter().zip(ends) {
        let mut write = || {
            // Keys spread the records over all partitions.
            let numbers = written.len()..written.len() + 1_500;
            let input: Vec<String> = numbers.clone().map(|one| format!("{one}:{one}")).collect();
            let produce = ["topic", "produce", "lines", "-K", ":"];
            good(nodes[1].core, &produce, input.join("\n").as_bytes());
            written.extend(numbers.map(|one| one.to_string()));
            let wait = ["cluster", "health", "--watch", "--exit-when-healthy"];
            good(nodes[1].core, &wait, b"");
        };
        let directory = site.data(restored);
        let copy = site.path("copy");
        write();
        snapshot(&nodes[restored], &directory, &copy);
        write();
        nodes.into_iter().for_each(end);
        fs::remove_dir_all(&directory).unwrap();
        fs::rename(&copy, &directory).unwrap();
        nodes = start_all(&site);
        let lost = written.difference(&consumed(&nodes[restored])).count();
        assert_eq!(
            lost,
            0,
            "of {}, with node {restored} restored",
            written.len()
        );
    }
}
