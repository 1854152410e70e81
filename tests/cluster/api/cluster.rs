//! The API on three nodes.

use streambus_harness::site::together;

use super::*;

fn member(site: &Site, node: usize) -> (Broker, Http) {
    // A busy machine must not look like a failed node.
    let broker = site.member(node, "node.cores=1 cluster.session_timeout_ms=10000");
    let http = Http::to("http", &broker);
    (broker, http)
}

pub(super) fn three(site: &Site) -> Vec<(Broker, Http)> {
    let nodes = together(|node| member(site, node));
    for (_, http) in &nodes {
        eventually("all nodes run", || {
            let (status, nodes) = http.call("GET /nodes", &Value::Null);
            status == 200 && column(&nodes, "state") == json!(["running", "running", "running"])
        });
    }
    nodes.into()
}

/// Repeats a call while the cluster is not ready for it, as an operator does.
fn until_status(http: &Http, status: u16, line: &str, body: &Value) {
    eventually(line, || {
        let (found, answer) = http.call(line, body);
        assert!([status, 409, 503].contains(&found), "{line}: {answer}");
        found == status
    });
}

#[test]
fn a_restart_is_safe_only_while_the_other_nodes_are_in_sync() {
    let site = Site::new(PROGRAM);
    let mut nodes = three(&site);
    let http = nodes[0].1.clone();
    let new = json!({"name": "t", "partitions": 3, "replication_factor": 3, "settings": {"cleanup.policy": "compact"}});
    http.expect(201, "POST /topics", &new);
    let records: Value = (0..3)
        .map(|at| json!({"key": at.to_string(), "value": "v", "partition": at}))
        .collect();
    until_status(
        &http,
        200,
        "POST /topics/t/records",
        &json!({ "records": records }),
    );
    for (node, (_, http)) in nodes.iter().enumerate() {
        assert_eq!(http.get("/cluster")["this_node"], node);
        for key in 0..3 {
            http.until(&format!("/topics/t/keys/{key}"), "/partition", &json!(key));
        }
    }
    http.until("/nodes/1/restart-safety", "/safe", &json!(true));
    assert_eq!(http.get("/cluster/upgrade")["can_finalize"], false);
    assert_eq!(
        http.bare(200, "POST /cluster/upgrade/finalize")["version"],
        http.get("/cluster")["version"]
    );

    http.bare(200, "PUT /nodes/2/maintenance");
    http.until("/nodes/2/maintenance", "/leaders", &json!(0));
    nodes.remove(2).0.stop();
    http.until(
        "/nodes/1/restart-safety",
        "/reasons/1/code",
        &json!("quorum"),
    );
    let verdict = http.get("/nodes/1/restart-safety");
    assert_eq!(
        json!([verdict["safe"], verdict["partitions"]["under_min_isr"]]),
        json!([false, {"t": [0, 1, 2]}])
    );
    assert_eq!(http.get("/nodes/2/restart-safety")["caught_up"], false);
    assert_eq!(http.get("/cluster/health")["nodes_down"], json!([2]));
    // A node that is down is not asked.
    assert_eq!(http.get("/groups")["total"], 0);
    assert_eq!(http.get("/transactions")["total"], 0);

    nodes.push(member(&site, 2));
    http.until("/nodes/2/restart-safety", "/caught_up", &json!(true));
    http.until("/nodes/2", "/state", &json!("maintenance"));
    until_status(&http, 200, "DELETE /nodes/2/maintenance", &Value::Null);
    http.until("/cluster/health", "/healthy", &json!(true));
    http.until("/nodes/1/restart-safety", "/safe", &json!(true));

    // Without a controller, what is unknown is not zero.
    nodes.truncate(1);
    http.until("/cluster/health", "/partitions", &Value::Null);
    http.until("/nodes/0", "/replicas", &Value::Null);
    http.until(
        "/nodes/0/restart-safety",
        "/reasons/0/code",
        &json!("no_controller"),
    );
}

#[test]
fn a_cluster_is_rebalanced_and_loses_a_node() {
    let site = Site::new(PROGRAM);
    let mut nodes = three(&site);
    let http = nodes[0].1.clone();
    http.expect(
        201,
        "POST /topics",
        &json!({"name": "t", "partitions": 6, "replication_factor": 1}),
    );
    let records: Value = (0..6)
        .map(|at| json!({"value": "v", "partition": at}))
        .collect();
    until_status(
        &http,
        200,
        "POST /topics/t/records",
        &json!({ "records": records }),
    );
    let replicas = || column(&http.get("/nodes"), "replicas");

    let first = &http.get("/nodes/0")["cores"][0]["broker"];
    let moves: Value = (0..6)
        .map(|at| json!({"topic": "t", "partition": at, "to": [first]}))
        .collect();
    http.expect(200, "POST /reassignments", &json!({ "moves": moves }));
    eventually("all are on one node", || replicas() == json!([6, 0, 0]));
    http.bare(404, "DELETE /reassignments/t/0");
    let planned = http.bare(200, "POST /cluster/rebalance?dry_run=true");
    assert_eq!(planned["moves"].as_array().unwrap().len(), 4);
    assert_eq!(http.get("/cluster/rebalance")["moves_left"], 4);
    http.bare(202, "POST /cluster/rebalance");
    http.until("/cluster/rebalance", "/balanced", &json!(true));
    assert_eq!(replicas(), json!([2, 2, 2]));

    let resize = |factor: i32, replicas_after: i32| {
        until_status(
            &http,
            200,
            "PATCH /topics/t",
            &json!({ "replication_factor": factor }),
        );
        http.until("/topics/t", "/resizing", &json!(false));
        let counts: Vec<i32> = serde_json::from_value(replicas()).unwrap();
        assert_eq!(
            counts.iter().sum::<i32>(),
            replicas_after,
            "{}",
            http.get("/topics/t")
        );
    };
    resize(3, 18);
    http.bare(409, "PUT /nodes/2/decommission");
    assert_eq!(http.get("/nodes/2")["state"], "running");
    resize(2, 12);
    assert_eq!(
        http.bare(200, "PUT /nodes/2/decommission?dry_run=true")["state"],
        "none"
    );
    http.bare(202, "PUT /nodes/2/decommission");
    nodes[1]
        .1
        .until("/nodes/2/decommission", "/state", &json!("done"));
    http.bare(409, "DELETE /nodes/2");
    nodes.remove(2).0.stop();
    eventually("the node is removed", || {
        http.call("DELETE /nodes/2", &Value::Null).0 == 404
    });
    assert_eq!(replicas(), json!([6, 6]));
    http.until("/topics/t", "/records", &json!(6));
}

#[test]
fn a_node_with_a_possible_last_copy_is_released_only_by_force() {
    // Proves it for the commands and the routes, while the node runs and after it has stopped.
    let site = Site::new(PROGRAM);
    let start = |node| site.member(node, "node.cores=1 cluster.auto_rebalance=false");
    let [stays, _voter, behind] = together(start);
    let leaves = start(3);
    let http = Http::to("http", &stays);
    let run = |line: &str| site.run(&format!("{line} -b {}", stays.core));
    let good = |line: &str| site.good(&format!("{line} -b {}", stays.core));
    http.until("/nodes/3", "/state", &json!("running"));
    good("topic create t -p 1 -r 2 --config min.insync.replicas=1");
    good("partition move t 0 --to-nodes=3,2");
    let records = json!({"records": [{"value": "v"}]});
    until_status(&http, 200, "POST /topics/t/records", &records);
    http.until("/reassignments", "/total", &json!(0));
    good("cluster health --watch --exit-when-healthy");
    behind.stop();
    http.until("/nodes/2", "/state", &json!("down"));

    let refusal = |line: &str| {
        let ended = run(line);
        assert_eq!(ended.code, Some(1), "{ended:?}");
        ended.errors
    };
    let kept = refusal("cluster decommission 3");
    assert!(
        kept.contains("keep node 3") && kept.contains("t-0"),
        "{kept}"
    );
    leaves.stop();
    http.until("/nodes/3", "/state", &json!("down"));
    let progress = http.get("/nodes/3/decommission");
    assert_eq!(progress["replicas_left"], 0);
    assert_eq!(progress["keeps_last_copies"], true);
    assert_eq!(progress["state"], "none");
    for route in ["DELETE /nodes/3?dry_run=true", "DELETE /nodes/3"] {
        let refused = http.bare(409, route).to_string();
        assert!(refused.contains("force=true"), "{refused}");
    }
    let kept = refusal("cluster remove 3");
    assert!(kept.contains("--force") && kept.contains("t-0"), "{kept}");

    http.bare(200, "DELETE /nodes/3?force=true&dry_run=true");
    http.bare(409, "DELETE /nodes/2?force=true");
    good("cluster remove 3 --force");
    http.bare(404, "DELETE /nodes/3?force=true");
}
