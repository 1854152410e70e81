//! One node with two cores, as tools see it that take each core for a broker.

use std::fs;

use crate::cli::{good, run};
use crate::process::{Broker, eventually};

#[test]
fn a_factor_up_to_the_listed_brokers_is_kept_and_its_shortfall_is_shown() {
    let home = tempfile::tempdir().unwrap();
    let log = home.path().join("log");
    let broker = Broker::start_logged(&home.path().join("data"), &[], &log);
    let on = |line: &str| good(broker.core, &line.split(' ').collect::<Vec<_>>(), b"");
    for (address, factor) in [(broker.core, "3"), (broker.node, "2")] {
        let refused = run(address, &["topic", "create", "schemas", "-r", factor], b"");
        assert!(
            refused.errors.contains("broker(s) are registered"),
            "{refused:?}"
        );
    }
    on("topic create plain");
    for text in [
        on("topic create schemas -r 2").errors,
        on("topic describe schemas").out,
        on("cluster health").out,
    ] {
        assert!(text.contains("schemas has 1 of 2 replicas"), "{text}");
        assert!(!text.contains("plain"), "{text}");
    }
    assert!(!on("topic describe plain").out.contains("of 2 replicas"));
    eventually("the log names the topic", || {
        fs::read_to_string(&log)
            .unwrap()
            .contains("schemas has 1 of 2")
    });
    let refused = run(broker.core, &["topic", "alter", "plain", "-r", "2"], b"");
    assert!(refused.errors.contains("only a new topic"), "{refused:?}");
    on("topic alter schemas -r 1");
    let text = on("topic describe schemas").out;
    assert!(!text.contains("of 2 replicas"), "{text}");
}

#[test]
fn a_partition_moves_to_the_other_core_with_its_records() {
    let home = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(home.path(), &[]);
    good(broker.core, &["topic", "create", "lines"], b"");
    let mut written = String::new();
    for core in ["1", "0"] {
        // Several answers of the old core.
        let lines = (0..3_000).map(|line| format!("{core}{line:01000}\n"));
        let lines = lines.collect::<Vec<_>>().concat();
        good(
            broker.core,
            &["topic", "produce", "lines"],
            lines.as_bytes(),
        );
        written += &lines;
        good(
            broker.core,
            &["partition", "move", "lines", "0", "--to", core],
            b"",
        );
        eventually("the other core leads", || {
            let places = good(broker.core, &["partition", "list", "lines"], b"").out;
            places.lines().nth(1).unwrap().split_whitespace().nth(2) == Some(core)
        });
        broker.kill();
        broker = Broker::start(home.path(), &[]);
        assert_eq!(
            good(broker.core, &["topic", "consume", "lines"], b"").out,
            written
        );
    }
}
