//! All faces give one verdict on health.

use serde_json::json;

use super::Faces;
use crate::process::signal;

#[test]
fn a_full_disk_is_named_by_each_face() {
    let faces = Faces::of_one("storage.min_free_bytes=1099511627776");
    faces
        .http
        .until("/cluster/health", "/full_disks", &json!([0]));
    assert_eq!(faces.http.get("/cluster/health")["healthy"], false);
    let node = faces.http.get("/nodes/0");
    assert_eq!(node["state"], "full-disk");
    assert!(node["disks"][0]["free_bytes"].as_u64() > Some(0), "{node}");
    let ran = faces.run("cluster health");
    assert!(
        ran.code == Some(1) && ran.out.contains("node 0: produce is refused"),
        "{ran:?}"
    );
    let list = faces.good("node list");
    assert!(
        list.contains("full-disk") && list.ends_with("B\n"),
        "{list}"
    );
}

#[test]
fn a_frozen_node_counts_before_its_session_ends() {
    let faces = Faces::of_three("cluster.session_timeout_ms=60000");
    let http = &faces.http;
    http.until("/nodes/0/restart-safety", "/safe", &json!(true));
    let frozen = if http.get("/cluster")["controller"] == 2 {
        1
    } else {
        2
    };
    signal(faces.nodes[frozen].id(), "STOP");
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(faces.run("node restart-safety 0").code, Some(1)));
        scope.spawn(|| {
            assert_eq!(
                http.get(&format!("/nodes/{frozen}"))["state"],
                "unreachable"
            )
        });
        let health = http.get("/cluster/health");
        let found = [
            &health["healthy"],
            &health["nodes_down"],
            &health["problems"][0]["node"],
        ];
        assert_eq!(json!(found), json!([false, [], frozen]));
    });
}
