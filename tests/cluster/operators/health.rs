//! All faces give one verdict on health.

use serde_json::json;

use super::Faces;
use crate::process::{Broker, eventually, signal};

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
fn each_of_several_disks_is_shown_and_packed() {
    let site = streambus_harness::site::Site::new(crate::PROGRAM);
    let [first, second] =
        [site.data(0), site.path("second")].map(|path| path.display().to_string());
    let node = site.start(0, &format!("data.dirs={first},{second}"));
    let bundle = format!("debug bundle --admin {}", node.admin);
    let mut faces = Faces::of(vec![node], site);
    assert_eq!(faces.http.get("/nodes/0")["disks"][1]["path"], second);
    assert!(faces.good("node describe 0").contains(&second));
    faces.nodes.remove(0).stop();
    let site = faces.site;
    std::fs::write(
        site.path("both.toml"),
        format!("data.dirs = {:?}", [first, second]),
    )
    .unwrap();
    let part = site.good(&format!("{bundle} --output part --data-dir data-0"));
    assert!(part.errors.contains("name all in data.dirs"), "{part:?}");
    let whole = site.good(&format!("{bundle} --output whole --config both.toml"));
    assert!(!whole.errors.contains("storage.json"), "{whole:?}");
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
            );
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

#[test]
fn a_restart_must_leave_the_majority_of_an_internal_topic() {
    let mut faces = Faces::of_three("groups.offsets_topic_num_partitions=1");
    faces.good("topic create t --set min.insync.replicas=1");
    faces.write("t", 0, "a");
    faces.good("topic consume t --group=g");
    faces.good("topic alter __consumer_offsets --set min.insync.replicas=1");
    faces.good("cluster health --watch --exit-when-healthy");
    faces.nodes.remove(2).stop();
    let route = "/nodes/1/restart-safety";
    let short = "/partitions/under_min_isr";
    faces.http.until(route, "/reasons/0/code", &json!("quorum"));
    faces.http.until(route, short, &json!({}));
    faces.good("cluster config set internal.topics.commit.quorum=majority");
    faces
        .http
        .until(route, short, &json!({"__consumer_offsets": [0]}));
}

#[test]
fn a_held_node_is_live_and_leaves_its_directory_to_the_tools() {
    hold_and_pack("node.cores=1", "");
}

#[test]
fn a_held_node_with_logins_has_a_bundle() {
    hold_and_pack(
        "node.cores=1 listeners.core.sasl=PLAIN listeners.node.sasl=PLAIN security.authorize=true \
         security.admin_user=admin security.admin_password_file=@password",
        " --profile=./admin",
    );
}

fn hold_and_pack(settings: &str, login: &str) {
    let Faces {
        mut nodes,
        http,
        site,
    } = Faces::of_one("");
    let bundle = format!(
        "debug bundle --admin {} --output b --data-dir data-0{login}",
        nodes[0].admin
    );
    nodes.remove(0).stop();
    let mut command = site.node_command(None, 0, settings);
    let probes = http.outside_the_api();
    command.env("POD_HOLD_FILE", site.path("hold"));
    let profile = "user = 'admin'\npassword_file = 'password'";
    for (name, text) in [("hold", ""), ("password", "hush-hush"), ("admin", profile)] {
        std::fs::write(site.path(name), text).unwrap();
    }
    std::thread::scope(|scope| {
        let starting = scope.spawn(|| site.launch(0, command));
        let probe = |name| probes.call(&format!("GET /health/{name}"), &json!(null));
        eventually("it is held", || probe("live").1["state"] == "held");
        assert_eq!([probe("live").0, probe("ready").0], [200, 503]);
        let packed = site.run(&bundle);
        site.good("storage repair --data-dir data-0 --yes");
        std::fs::remove_file(site.path("hold")).unwrap();
        starting.join().unwrap().stop();
        let names = std::process::Command::new("tar")
            .arg("-tzf")
            .arg(site.path("b"))
            .output()
            .unwrap()
            .stdout;
        let names = String::from_utf8(names).unwrap();
        assert!(
            ["storage.json", "health.json", "settings.json"]
                .iter()
                .all(|name| names.contains(name)),
            "{packed:?}"
        );
    });
}

#[test]
fn one_node_of_three_is_counted_as_one() {
    let mut faces = Faces::of_three("");
    assert_eq!(faces.http.get("/cluster/health")["nodes_in_service"], 3);
    faces.nodes.drain(1..).for_each(Broker::kill);
    let http = &faces.http;
    http.until("/cluster/health", "/has_controller", &json!(false));
    http.until("/cluster/health", "/nodes_in_service", &json!(1));
    http.until("/cluster/health", "/nodes", &json!(3));
    eventually("the command agrees", || {
        let ran = faces.run("cluster health");
        ran.out.contains("nodes in service: 1 of 3")
    });
}

#[test]
fn only_a_stopped_node_without_replicas_is_to_be_removed() {
    let mut faces = Faces::of_three("");
    faces.good("topic create t -p 3 -r 2");
    faces.good("cluster health --watch --exit-when-healthy");
    faces.nodes.remove(2).stop();
    let http = &faces.http;
    http.until("/cluster/health", "/nodes_down", &json!([2]));
    assert_eq!(http.get("/cluster/health")["nodes_removable"], json!([]));
    assert_eq!(http.get("/nodes/2")["removable"], false);
    faces.good("cluster decommission 2");
    http.until("/cluster/health", "/nodes_removable", &json!([2]));
    assert_eq!(http.get("/nodes/2")["removable"], true);
    let ran = faces.run("cluster health");
    assert!(ran.out.contains("`streambus cluster remove`: 2"), "{ran:?}");
}
