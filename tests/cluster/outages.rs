//! What operators and clients see while nodes of a cluster are down.

use std::path::Path;

use crate::cli::{good, run};
use crate::nodes::{free_ports, listed, operate, start, start_all};
use crate::process::eventually;

/// Waits until a log file in the directory has a line with all these parts.
pub(crate) fn is_logged(home: &Path, parts: &[&str]) {
    eventually(&format!("a log has {parts:?}"), || {
        let files = std::fs::read_dir(home)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        files.filter(|path| path.is_file()).any(|log| {
            let text = std::fs::read_to_string(log).unwrap();
            text.lines()
                .any(|line| parts.iter().all(|part| line.contains(part)))
        })
    });
}

#[test]
fn an_outage_is_logged_and_named() {
    let home = tempfile::tempdir().unwrap();
    let (data, ports) = (home.path(), free_ports());
    let [one, _two, dead] = start_all(data, ports);
    eventually("all run", || listed(&one, 2) == ["running"; 3]);
    operate(&one, "topic create solo -p 3 -r 1");
    operate(&one, "topic create safe -p 3 -r 3");
    operate(&one, "cluster health --watch --exit-when-healthy");
    dead.kill();
    is_logged(data, &["WARN", "out of service", r#""node":2"#]);
    is_logged(data, &["ERROR", "partitions are offline", "solo (1)"]);
    is_logged(data, &["new leaders", "safe (1)"]);
    is_logged(data, &["WARN", "left the ISR", "safe (3)"]);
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
    let _back = start(data, 2, ports);
    is_logged(data, &["no partition is offline any more", "solo"]);
    is_logged(data, &["joined the ISR", "safe"]);
    operate(&one, "topic delete solo");
    operate(&one, "cluster maintenance 1");
    is_logged(data, &["is in maintenance", r#""node":1"#]);
}
