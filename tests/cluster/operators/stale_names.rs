//! Each node has a hosts file of its own, which stands for what its DNS has cached.

use std::process::Command;

use serde_json::{Value, json};
use streambus_harness::http::Http;
use streambus_harness::site::{Site, together};
use streambus_harness::skips::skip;

use crate::PROGRAM;
use crate::process::eventually;

/// Runs its further arguments with the hosts file of a node.
fn with_hosts(site: &Site, node: usize) -> Command {
    let mut command = Command::new("unshare");
    command.args([
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        r#"mount --bind "$0" /etc/hosts && exec "$@""#,
    ]);
    command.arg(site.path(&format!("hosts-{node}")));
    command
}

#[test]
fn a_node_joins_once_the_others_know_its_new_address() {
    let site = Site::new(PROGRAM);
    let learn = |node: usize, last: &str| {
        let hosts = format!("127.0.0.1 localhost bus-0 bus-1 bus-2\n{last} bus-3\n");
        std::fs::write(site.path(&format!("hosts-{node}")), hosts).unwrap();
    };
    (0..4).for_each(|node| learn(node, "127.0.0.2"));
    if !with_hosts(&site, 0)
        .arg("true")
        .status()
        .is_ok_and(|it| it.success())
    {
        return skip("this machine allows no mount namespace");
    }
    let address = |node| format!("bus-{node}:{}", site.addresses(node).peers.port());
    let start = |node| {
        let own = address(node);
        let seeds = [0, 1, 2].map(address).join(",");
        let settings = format!(
            "node.cores=1 node.io=epoll node.id={node} cluster.address={own} cluster.seeds={seeds}"
        );
        let plain = site.node_command(None, node, &settings);
        let mut command = with_hosts(&site, node);
        command.arg(plain.get_program()).args(plain.get_args());
        command.envs(
            plain
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        );
        command.stdout(std::process::Stdio::piped());
        site.launch(node, command)
    };
    let voters = together(start);
    start(3).stop();
    let http = Http::to("http", &voters[0]);
    let stale = usize::from(http.get("/cluster")["controller"] == 0);
    (0..4)
        .filter(|node| *node != stale)
        .for_each(|node| learn(node, "127.0.0.3"));
    std::thread::scope(|scope| {
        let starting = scope.spawn(|| start(3));
        let own = Http::at("http", site.addresses(3).admin.port()).outside_the_api();
        eventually("it waits", || {
            let (status, text) = own.text("GET /health/ready", &Value::Null);
            status == 503 && text.contains("their DNS")
        });
        assert_eq!(http.get("/nodes/3")["state"], "down");
        learn(stale, "127.0.0.3");
        let _node = starting.join().unwrap();
        http.until("/nodes/3", "/state", &json!("running"));
    });
}
