//! Commands that move many partitions, on a cluster that grows.

use std::collections::BTreeSet;

use serde_json::Value;
use streambus_harness::site::Site;

use crate::cli::{good, run};
use crate::process::{Broker, eventually};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The replicas of each partition of a topic, as node numbers.
fn replicas(broker: &Broker, topic: &str) -> Vec<Vec<u32>> {
    let list = good(broker.core, &["partition", "list", topic], b"").out;
    let nodes = list.lines().skip(1).map(|line| {
        let ids = line.split_whitespace().nth(3).unwrap().split(',');
        ids.map(|id| id.parse::<u32>().unwrap() / 1_000).collect()
    });
    nodes.collect()
}

fn start_node(site: &Site, node: usize) -> Broker {
    let [own, seed] = [node, 0].map(|node| site.addresses(node).peers);
    let cluster =
        format!("cluster.address={own} cluster.seeds={seed} cluster.auto_rebalance=false");
    // The third core of node 2 has no lane, so it must get no replicas.
    let cores = if node == 2 { 3 } else { 2 };
    site.start(node, &format!("{cluster} node.cores={cores} data.lanes=2"))
}

#[test]
fn an_operator_spreads_the_load_and_empties_a_node() {
    // Proves `cluster rebalance`, `topic alter --replication-factor`, verbs with node numbers, and
    // that a dead node blocks no decommissioning.
    let site = Site::without_services();
    let start = |node: usize| start_node(&site, node);
    let first = start(0);
    let say = |line: &str| good(first.core, &words(line), b"");
    let refuses = |line: &str, part: &str| {
        let ran = run(first.core, &words(line), b"");
        assert!(ran.code == Some(1) && ran.errors.contains(part), "{ran:?}");
    };
    let json = |line: &str| serde_json::from_str::<Value>(&say(line).out).unwrap();
    say("topic create lines -p 8 -r 1");
    let lines: BTreeSet<String> = (0..200).map(|line| line.to_string()).collect();
    let input = lines.iter().cloned().collect::<Vec<_>>().join("\n");
    good(first.core, &words("topic produce lines"), input.as_bytes());
    refuses("topic alter lines -r 2", "a node of its own");
    let [_second, _third, dead] = [1, 2, 3].map(start);
    eventually("four nodes run", || {
        say("node list").out.matches("running").count() == 4
    });

    let plan = json("cluster rebalance --dry-run --format json");
    assert_eq!(plan["moves"].as_array().unwrap().len(), 6, "{plan}");
    assert_eq!(replicas(&first, "lines"), [[0]; 8]);
    assert!(
        say("cluster rebalance")
            .errors
            .contains("6 partitions moved")
    );
    let again = json("cluster rebalance --format json");
    assert_eq!(again["moves"], Value::Array(Vec::new()));
    for node in again["nodes"].as_array().unwrap() {
        let cores = node["before"]["cores"].as_array().unwrap();
        assert!(
            cores.iter().map(|core| &core["leaders"]).eq(&[1, 1]),
            "{node}"
        );
    }

    for factor in [4, 3] {
        say(&format!("topic alter lines --replication-factor {factor}"));
        assert!(
            replicas(&first, "lines")
                .iter()
                .all(|nodes| nodes.len() == factor)
        );
    }
    refuses("partition move lines 0 --to 0,1", "--to-nodes");
    refuses(
        "partition move lines 0 --to-nodes 0,9",
        "there is no node 9",
    );
    for index in 0..8 {
        say(&format!("partition move lines {index} --to-nodes 0,1,3"));
    }
    say("cluster health --watch --exit-when-healthy");
    say("partition transfer-leader lines 0 --to-node 3");
    assert_eq!(replicas(&first, "lines")[0], [3, 0, 1]);

    dead.kill();
    eventually("it is down", || say("node list").out.contains("down"));
    say("cluster decommission 1");
    assert_eq!(replicas(&first, "lines")[1..], [[0, 2, 3]; 7]);
    let read = say("topic consume lines").out;
    assert_eq!(
        read.lines().map(str::to_owned).collect::<BTreeSet<_>>(),
        lines
    );
}
