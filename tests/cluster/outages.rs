//! What operators and clients see while nodes of a cluster are down.

use std::path::Path;
use std::process::Command;

use streambus_harness::site::Site;

use crate::cli::{CommandOutput, good, run};
use crate::nodes::{consumed, listed, operate, start, start_all};
use crate::process::eventually;

/// Waits until a node has logged a line with all these parts.
pub(crate) fn is_logged(site: &Site, parts: &[&str]) {
    eventually(&format!("a log has {parts:?}"), || {
        site.logs()
            .lines()
            .any(|line| parts.iter().all(|part| line.contains(part)))
    });
}

#[test]
fn an_outage_is_logged_and_named() {
    let site = Site::without_services();
    let [one, _two, dead] = start_all(&site);
    eventually("all run", || listed(&one, 2) == ["running"; 3]);
    operate(&one, "topic create solo -p 3 -r 1");
    operate(&one, "topic create safe -p 3 -r 3");
    operate(&one, "cluster health --watch --exit-when-healthy");
    dead.kill();
    is_logged(&site, &["WARN", "out of service", r#""node":2"#]);
    is_logged(&site, &["ERROR", "partitions are offline", "solo (1)"]);
    is_logged(&site, &["new leaders", "safe (1)"]);
    is_logged(&site, &["WARN", "left the ISR", "safe (3)"]);
    eventually("the health names what is wrong", || {
        let health = run(one.core, &["cluster", "health"], b"").out;
        let names = [
            "nodes down: 2",
            "without a leader: solo (",
            "safe (0, 1, 2)",
        ];
        names.iter().all(|name| health.contains(name))
    });
    let described = good(one.core, &["topic", "describe", "solo", "-p"], b"");
    let rows = described.out.lines().skip(1);
    let offline = rows.filter(|row| row.contains("none") && row.ends_with('-'));
    assert_eq!(
        (offline.count(), &*described.errors),
        (1, ""),
        "{described:?}"
    );
    let _back = start(&site, 2);
    is_logged(&site, &["no partition is offline any more", "solo"]);
    is_logged(&site, &["joined the ISR", "safe"]);
    operate(&one, "topic delete solo");
    operate(&one, "cluster maintenance 1");
    is_logged(&site, &["is in maintenance", r#""node":1"#]);
}

#[test]
fn the_removal_of_a_node_is_logged() {
    let site = Site::without_services();
    let [one, _two, leaving] = start_all(&site);
    leaving.stop();
    eventually("it is removed", || {
        run(one.core, &["cluster", "remove", "2"], b"").code == Some(0)
    });
    is_logged(&site, &["was removed from the cluster", r#""node":2"#]);
}

fn recover_quorum(directory: &Path, flags: &[&str]) -> CommandOutput {
    let mut command = Command::new(env!("CARGO_BIN_EXE_streambus"));
    command.args(["storage", "recover-quorum", "--data-dir"]);
    command.arg(directory).args(flags).output().unwrap().into()
}

#[test]
fn a_cluster_goes_on_after_most_voters_are_lost() {
    // Proves the steps of the manual, and that the command refuses while they are not needed.
    let site = Site::without_services();
    let [survivor, second, third] = start_all(&site);
    eventually("all run", || listed(&survivor, 2) == ["running"; 3]);
    operate(&survivor, "topic create lines -p 3 -r 3");
    operate(&survivor, "topic create solo -p 3 -r 1");
    good(survivor.core, &["topic", "produce", "lines"], b"a\nb");
    let refuses = |flags: &[&str], part: &str| {
        let said = recover_quorum(&site.data(0), flags);
        assert!(said.code != Some(0), "{said:?}");
        assert!(
            said.errors.contains(part) || said.out.contains(part),
            "{said:?}"
        );
    };
    refuses(&["--yes"], "stop it first");
    survivor.kill();
    refuses(&["--yes"], "3 of the 3 voters are there");
    let survivor = start(&site, 0);
    operate(&survivor, "cluster health --watch --exit-when-healthy");
    drop((second, third));
    survivor.stop();
    refuses(&[], "nothing was changed");
    refuses(&[], "do not answer: solo-");
    let done = recover_quorum(&site.data(0), &["--yes"]);
    assert_eq!(done.code, Some(0), "{done:?}");
    refuses(&["--yes"], "start this node");
    let survivor = start(&site, 0);
    eventually("the others are down", || {
        listed(&survivor, 2) == ["running", "down", "down"]
    });
    operate(&survivor, "topic delete solo");
    let [second, _third] = [1, 2].map(|node| {
        std::fs::remove_dir_all(site.data(node)).unwrap();
        start(&site, node)
    });
    operate(&survivor, "cluster health --watch --exit-when-healthy");
    eventually("all vote", || {
        !listed(&second, 1).contains(&"observer".to_owned())
    });
    survivor.kill();
    good(second.core, &["topic", "produce", "lines"], b"c");
    assert_eq!(consumed(&second), ["a", "b", "c"].map(str::to_owned).into());
}
