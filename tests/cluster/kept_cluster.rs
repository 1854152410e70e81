//! The data directories of a cluster of release 0.1.0. Every later build must open them.
//!
//! `kept/cluster-0.1.0.tar.gz` has three nodes with one lane each, at [`ADDRESSES`]. All were
//! killed at once. The cluster has version 1, and holds:
//!
//! * `orders`: "order P-0" to "order P-109" in each of three partitions;
//! * the group `readers`, with a setting of its own and offset 100 in each of those;
//! * `payments`: "paid 0" and "paid 1" of a committed transaction, "open 0" to "open 3" of the open
//!   transaction `open`, and then "plain";
//! * settings of both topics and of the cluster, and a topic that was deleted.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use streambus_client::blocking::ConfigResource;
use streambus_client::consumer::Isolation;
use streambus_client::producer::ProducerConfig;
use streambus_harness::ports::take_turn;
use streambus_harness::process::command_of;
use streambus_harness::site::together;
use streambus_metadata::Versions;
use streambus_proto::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};

use crate::cli::{client, good, run};
use crate::groups::assert_row;
use crate::process::{Broker, eventually};
use crate::upgrade::{await_health, values};
use crate::wire::Wire;
use crate::{PROGRAM, migration};

/// The metadata names these, so the test can't choose free ones.
const ADDRESSES: [&str; 3] = ["127.31.0.1:19531", "127.31.0.2:19531", "127.31.0.3:19531"];
/// Two runs of this test on one machine take turns by this address.
const TURN: &str = "127.31.0.4:19531";

fn node_command(home: &Path, node: usize) -> Command {
    let settings = [
        ("STREAMBUS_NODE__CORES", "1"),
        ("STREAMBUS_CLUSTER__ADDRESS", ADDRESSES[node]),
        ("STREAMBUS_CLUSTER__RESTART_WAIT_MS", "500"),
        ("STREAMBUS_STORAGE__WAL_FILE_BYTES", "4194304"),
    ];
    command_of(
        Some(PROGRAM.into()),
        &home.join(node.to_string()),
        &settings,
    )
}

fn start(home: &Path, node: usize) -> Broker {
    let logs = tempfile::tempdir().unwrap();
    Broker::run_logged(node_command(home, node), &logs.path().join("log"))
}

fn start_all(home: &Path) -> [Broker; 3] {
    let nodes = together(|node| start(home, node));
    await_health(nodes[0].node);
    nodes
}

fn group_setting(broker: &Broker, name: &str) -> Option<String> {
    let resource = DescribeConfigsResource {
        resource_type: 32,
        resource_name: "readers".into(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource].into(),
        ..Default::default()
    };
    Wire::connect(broker.core).ask(&request, 4, |answer| {
        let result = answer.results.iter().next()?;
        let setting = result.configs.iter().find(|one| one.name == name)?;
        setting.value.map(Into::into)
    })
}

fn check(broker: &Broker, version: u8) {
    let mut client = client(broker.core);
    for partition in 0..3 {
        let orders = values(&mut client, ("orders", partition), Isolation::ReadCommitted);
        let expected = (0..110).map(|number| format!("order {partition}-{number}"));
        assert_eq!(orders, expected.collect::<Vec<_>>());
    }
    let offsets = client.committed_offsets("readers").unwrap().into_values();
    assert_eq!(offsets.map(|one| one.0).collect::<Vec<_>>(), [100; 3]);
    let all = values(&mut client, ("payments", 0), Isolation::ReadUncommitted);
    let expected = "paid 0,paid 1,open 0,open 1,open 2,open 3,plain";
    assert_eq!(all.join(","), expected);
    eventually("the open transaction is aborted", || {
        let committed = values(&mut client, ("payments", 0), Isolation::ReadCommitted);
        committed == ["paid 0", "paid 1", "plain"]
    });
    let orders = ConfigResource::Topic("orders".to_owned());
    for (resource, name, value) in [
        (&orders, "min.insync.replicas", "2"),
        (&orders, "retention.ms", "-1"),
        (
            &ConfigResource::AllBrokers,
            "offsets.retention.minutes",
            "2000000000",
        ),
    ] {
        let settings = client.describe_configs(resource, false).unwrap();
        let setting = settings.iter().find(|one| one.name == name).unwrap();
        assert_eq!(setting.value.as_deref(), Some(value), "{name}");
    }
    let timeout = group_setting(broker, "consumer.session.timeout.ms");
    assert_eq!(timeout.as_deref(), Some("50000"));
    assert!(
        !good(broker.core, &["topic", "list"], b"")
            .out
            .contains("gone")
    );
    let status = run(broker.core, &["cluster", "upgrade", "status"], b"").out;
    assert_row(
        &status,
        &[
            "0",
            &version.to_string(),
            &Versions::OWN.oldest.to_string(),
            &Versions::OWN.newest.to_string(),
        ],
    );
}

#[test]
fn a_cluster_of_the_first_release_is_migrated_by_a_majority_and_upgraded() {
    // Proves that everything is there: on two nodes after an interrupted migration, and on all
    // nodes after `finalize` and a crash.
    let _turn = take_turn(TURN);
    let home = tempfile::tempdir().unwrap();
    let packed = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/kept");
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(packed.join("cluster-0.1.0.tar.gz"));
    assert!(tar.current_dir(home.path()).status().unwrap().success());

    let data = |node: usize| home.path().join(node.to_string());
    migration::interrupt(1, |node| node_command(home.path(), node), data);
    let nodes = together(|node| (node < 2).then(|| start(home.path(), node)));
    let mut nodes: Vec<Broker> = nodes.into_iter().flatten().collect();
    // A new producer aborts the transaction, unless its timeout has done so.
    let mut fencing = client(nodes[0].core);
    let timeout = Duration::from_mins(1);
    let producer = fencing.transactional_producer("open", timeout, ProducerConfig::default());
    drop(producer.unwrap());
    check(&nodes[0], 5);
    nodes.push(start(home.path(), 2));
    await_health(nodes[0].node);
    good(nodes[0].core, &["cluster", "upgrade", "finalize"], b"");
    nodes.into_iter().for_each(Broker::kill);
    check(&start_all(home.path())[0], Versions::OWN.newest);
}
