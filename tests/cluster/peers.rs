//! What a node logs about the network between nodes.

use std::fs::read_to_string;

use crate::nodes::free_ports;
use crate::process::{Broker, eventually};

#[test]
fn a_node_warns_of_a_name_for_loopback_and_of_a_peer_that_it_cannot_reach() {
    let home = tempfile::tempdir().unwrap();
    // The system resolves this like a name, on any machine.
    let [first, second, _] = free_ports().map(|port| format!("127.1:{port}"));
    let start = |name: &str, address: &str| {
        let settings = [
            ("STREAMBUS_NODE__CORES", "1"),
            ("STREAMBUS_CLUSTER__ADDRESS", address),
            ("STREAMBUS_CLUSTER__SEEDS", &*first),
        ];
        let log = home.path().join(format!("{name}.log"));
        Broker::start_logged(&home.path().join(name), &settings, &log)
    };
    let _first = start("first", &first);
    start("second", &second).kill();
    let warnings = |parts: &[&str]| {
        let log = read_to_string(home.path().join("first.log")).unwrap();
        let has_all = |line: &&str| parts.iter().all(|part| line.contains(part));
        log.lines().filter(has_all).count()
    };
    let unreachable = ["WARN", "can't reach another node", &second];
    eventually("the peer is named", || warnings(&unreachable) > 0);
    assert_eq!(warnings(&unreachable), 1);
    assert_eq!(warnings(&["WARN", "loopback address", "127.1"]), 1);
}
