//! `streambus check --production`, with the settings of `security init` and with a running cluster.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use streambus_harness::site::Site;

use crate::cli::CommandOutput;
use crate::nodes::{listed, operate, start_all};
use crate::process::eventually;

/// Runs a command in a directory.
fn streambus(home: &Path, line: &str) -> CommandOutput {
    let mut command = Command::new(env!("CARGO_BIN_EXE_streambus"));
    command.current_dir(home).args(line.split_whitespace());
    command
        .env_remove("STREAMBUS_CONFIG")
        .output()
        .unwrap()
        .into()
}

/// The exit code, and the lines with this verdict as `name: found`, without those of the machine.
fn check(home: &Path, flags: &str, verdict: &str) -> (Option<i32>, Vec<String>) {
    let free_ports = "--set listeners.main.port=0 --set admin.address=127.0.0.1:0";
    let ran = streambus(home, &format!("check --format=json {free_ports} {flags}"));
    let findings: Vec<Value> = serde_json::from_str(&ran.out).expect(&ran.errors);
    let fails = findings.iter().any(|one| one["verdict"] == "fail");
    assert_eq!(ran.code, Some(i32::from(fails)), "{ran:?}");
    let text = |one: &Value, field: &str| one[field].as_str().unwrap().to_owned();
    let of_machine = ["open files", "file system"];
    let own = findings
        .iter()
        .filter(|one| one["verdict"] == verdict && !of_machine.contains(&&*text(one, "name")));
    let lines = own.map(|one| format!("{}: {}", text(one, "name"), text(one, "found")));
    (ran.code, lines.collect())
}

#[test]
fn the_defaults_fail_and_a_secured_cluster_passes() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    assert_eq!(check(home, "", "fail").1, [""; 0], "only production fails");
    let (code, failures) = check(home, "--production", "fail");
    let names: Vec<_> = failures.iter().map(|line| line.split(':').next()).collect();
    assert_eq!(
        names,
        ["data", "quorum", "access"].map(Some),
        "{failures:?}"
    );
    assert_eq!(code, Some(1));

    // Addresses, so that nothing looks up a name.
    let init = streambus(
        home,
        "security init --dir=s --hosts=192.0.2.1,192.0.2.2,192.0.2.3",
    );
    assert_eq!(init.code, Some(0), "{init:?}");
    let flags = format!(
        "--production --config=s/node-192.0.2.1.toml --data-dir={}",
        home.display()
    );
    let elsewhere = check(home, &flags, "fail").1;
    assert!(
        matches!(&elsewhere[..], [line] if line.starts_with("listener: ")),
        "{elsewhere:?}"
    );
    let own = Site::without_services();
    let flags = format!(
        "{flags} --set cluster.listen_address={}",
        own.addresses(0).peers
    );
    assert_eq!(check(home, &flags, "fail").1, [""; 0]);
    let open = check(
        home,
        &format!("{flags} --set cluster.tls_required=false"),
        "fail",
    );
    assert!(
        matches!(&open.1[..], [line] if line.contains("act as a node")),
        "{open:?}"
    );
}

#[test]
fn the_topics_of_a_running_cluster_are_checked() {
    let site = Site::without_services();
    let [one, _two, three] = start_all(&site);
    eventually("all run", || listed(&one, 2) == ["running"; 3]);
    operate(&one, "topic create safe -r 3");
    operate(&one, "topic create solo -r 1");
    operate(&one, "topic create lax -r 3 --config min.insync.replicas=1");
    operate(
        &one,
        "topic create lossy -r 3 --config unclean.leader.election.enable=true",
    );
    let of_cluster = |flags: &str, verdict| {
        let mut lines = check(&site.path(""), &format!("-b {} {flags}", one.core), verdict).1;
        lines.retain(|line| line.starts_with("topics:") || line.starts_with("nodes:"));
        lines
    };
    let expected = [
        "topics: fewer than three replicas: solo",
        "topics: min.insync.replicas=1: lax",
        "topics: unclean elections are allowed: lossy",
    ];
    eventually("they fail", || {
        of_cluster("--production", "fail") == expected
    });
    eventually("they only warn", || of_cluster("", "warn") == expected);
    let gone = three.core;
    three.kill();
    eventually("the node is named", || {
        let lines = of_cluster("--production", "fail");
        lines.iter().any(|line| line.ends_with("2 (down)"))
    });
    let (code, failures) = check(&site.path(""), &format!("-b {}", gone.ip()), "fail");
    assert!(
        code == Some(1) && failures[0].contains("HOST:PORT"),
        "{failures:?}"
    );
}
