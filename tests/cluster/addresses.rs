//! Nodes at other addresses than the cluster knows, and other nodes at the known ones.

use std::process::Command;

use streambus_harness::site::{Site, together};

use crate::cli::good;
use crate::nodes::{consumed, free_ports, listed, operate, start, start_all, start_with};
use crate::outages::is_logged;
use crate::process::{Broker, eventually, refused};
use crate::scrub::health;

#[test]
fn two_nodes_swap_their_addresses() {
    // Proves that both keep the only replicas of their partitions, and that a copy of a directory
    // does not start beside its original.
    let site = Site::without_services();
    let [first, second, third] = start_all(&site);
    eventually("all run", || listed(&third, 2) == ["running"; 3]);
    operate(&third, "topic create lines -p 3 -r 1");
    for index in ["0", "1", "2"] {
        let produce = ["topic", "produce", "lines", "--partition", index];
        good(third.core, &produce, index.as_bytes());
    }
    first.stop();
    second.stop();
    let copy = site.path("copy");
    let copied = Command::new("cp")
        .arg("-r")
        .arg(site.data(0))
        .arg(&copy)
        .status();
    assert!(copied.unwrap().success());
    let [first, second] = [0, 1].map(|node| {
        let port = site.addresses(1 - node).peers.port();
        start_with(&site, node, &format!("cluster.address=localhost:{port}"))
    });
    operate(&third, "cluster health --watch --exit-when-healthy");
    assert_eq!(consumed(&third), ["0", "1", "2"].map(str::to_owned).into());
    is_logged(&site, &["a node has a new address", r#""node":1"#]);
    first.stop();
    second.stop();
    let _back = [0, 1].map(|node| start(&site, node));
    let elsewhere = format!("localhost:{}", free_ports()[0]);
    let (ended, said) = refused(&copy, &[("STREAMBUS_CLUSTER__ADDRESS", &elsewhere)]);
    assert_eq!(ended.status.code(), Some(1));
    assert!(said.contains("a copy of the directory of node 0"), "{said}");
}

#[test]
fn a_second_cluster_ends_and_keeps_its_records() {
    // The first node is the only voter, so only an observer calls it.
    let site = Site::without_services();
    let addresses = [0, 1].map(|node| site.addresses(node).peers.to_string());
    let settings = |node: usize, directory: &str| {
        format!(
            "node.cluster_id=fixed data.dir=@{directory} cluster.address={} cluster.seeds={}",
            addresses[node], addresses[0]
        )
    };
    let start = |node, directory| site.start(node, &settings(node, directory));
    let first = start(0, "first");
    let observer = start(1, "observer");
    let signal = |name| crate::process::signal(observer.id(), name);
    signal("STOP");
    first.kill();
    let mut wiped = start(0, "wiped");
    assert_eq!(health(&wiped)["degraded"], false);
    operate(&wiped, "topic create lines -p 1");
    good(wiped.core, &["topic", "produce", "lines"], b"kept");
    signal("CONT");
    assert_eq!(wiped.ended().code(), Some(1));
    signal("STOP");
    let again = settings(0, "wiped");
    let (_, said) = crate::process::reported(&mut site.node_command(None, 0, &again));
    assert!(
        said.contains(&format!("cluster.seeds={}", addresses[1])),
        "{said}"
    );
    let apart = site.start(
        0,
        &format!("{again} cluster.address={}", site.addresses(2).peers),
    );
    assert_eq!(consumed(&apart), ["kept".to_owned()].into());
    apart.stop();

    // A node with another number has only inherited the address, and goes on.
    let heir = site.start(0, &format!("{} node.id=7", settings(0, "heir")));
    signal("CONT");
    eventually("it is degraded", || health(&heir)["degraded"] == true);
    assert_eq!(health(&heir)["other_cluster"]["address"], addresses[1]);
    is_logged(&site, &["ERROR", "another cluster"]);
    operate(&heir, "topic create lines -p 1");
    heir.stop();
    assert!(!site.path("heir/SECOND-CLUSTER").exists());
}

#[test]
fn all_nodes_take_each_others_addresses_after_a_crash() {
    // As containers may. The metadata still have each address for clients on another node in
    // service.
    let home = tempfile::tempdir().unwrap();
    let addresses = free_ports().map(|port| format!("127.0.0.1:{port}"));
    let for_clients = free_ports().map(|port| port.to_string());
    let seeds = addresses.join(",");
    let start = |node: usize, shift: usize| {
        let place = (node + shift) % 3;
        let settings = [
            ("STREAMBUS_NODE__CORES", "1"),
            ("STREAMBUS_CLUSTER__ADDRESS", &*addresses[place]),
            ("STREAMBUS_CLUSTER__SEEDS", &*seeds),
            ("STREAMBUS_LISTENERS__NODE__PORT", &*for_clients[place]),
        ];
        Broker::start(&home.path().join(node.to_string()), &settings)
    };
    let start_all = |shift| together(|node| start(node, shift));
    let nodes = start_all(0);
    operate(&nodes[0], "topic create lines -p 3 -r 3");
    good(nodes[0].core, &["topic", "produce", "lines"], b"a\nb");
    drop(nodes);
    let nodes = start_all(1);
    operate(&nodes[0], "cluster health --watch --exit-when-healthy");
    assert_eq!(consumed(&nodes[0]), ["a", "b"].map(str::to_owned).into());
}
