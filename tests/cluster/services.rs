//! A service inside the broker: a mounted route that uses the in-process client.

use std::net::TcpListener;

use streambus_client::blocking::{Client, ClientConfig, NewTopic};
use streambus_harness::process::Broker;
use streambus_harness::service::echo;
use streambus_proto::ids::BrokerId;

fn client(broker: &Broker) -> Client {
    Client::connect(&broker.core.to_string(), ClientConfig::default()).unwrap()
}

#[test]
fn a_mounted_route_produces_and_reads_without_a_socket() {
    // Proves a transaction and a group over both cores, with small values and with more bytes than
    // a pipe holds. Ordinary clients see what the service did, and the node stops as usual.
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path(), &[]);
    let mut client = client(&broker);
    client.create_topic("echo", 12, 1).unwrap();
    for bytes in [1, 900_000] {
        let expected = "12 of 12 are equal; groups: 1".to_owned();
        assert_eq!(echo(broker.admin, "node", "echo", bytes), (200, expected));
    }
    let offsets = client.committed_offsets("echo").unwrap();
    let offsets: Vec<i64> = offsets.values().map(|offset| offset.0).collect();
    // A record, a marker and a record.
    assert_eq!(offsets, [3; 12]);
    broker.stop();
}

#[test]
fn a_service_reaches_partitions_and_coordinators_of_other_nodes() {
    // Both nodes use the same group and transactional id, so one of them has neither coordinator.
    let addresses = [0, 1].map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = addresses.map(|free| free.local_addr().unwrap().to_string());
    let dirs = [0, 1].map(|_| tempfile::tempdir().unwrap());
    let nodes = [0, 1].map(|node: usize| {
        let settings = [
            ("STREAMBUS_NODE__ID", &*node.to_string()),
            ("STREAMBUS_CLUSTER__ADDRESS", &*addresses[node]),
            ("STREAMBUS_CLUSTER__SEEDS", &*addresses[0]),
        ];
        Broker::start(dirs[node].path(), &settings)
    });
    let on_each_core = [0, 1, 1_000, 1_001].map(|broker| vec![BrokerId(broker)]);
    let topic = NewTopic {
        name: "echo".to_owned(),
        assignments: (0..).zip(on_each_core).collect(),
        ..NewTopic::default()
    };
    let created = client(&nodes[1]).create_topics(&[topic], false).unwrap();
    assert_eq!(created[0].1, Ok(()));
    for node in &nodes {
        let expected = "4 of 4 are equal; groups: 1".to_owned();
        assert_eq!(
            echo(node.admin, "cluster", "echo", 100_000),
            (200, expected)
        );
    }
    // The route panics when it needs a socket that it may not open. Its node goes on.
    let (status, body) = echo(nodes[0].admin, "node", "echo", 1);
    assert!(status == 500 && body.contains("a bug"), "{status} {body}");
    client(&nodes[0]).create_topic("after", 1, 1).unwrap();
    assert_eq!(echo(nodes[0].admin, "cluster", "after", 1).0, 200);
}
