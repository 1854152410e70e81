//! Runs the example of the Rust client.

use crate::cli::good;
use crate::process::Broker;

#[path = "../../proto/client/examples/tour.rs"]
#[expect(dead_code, reason = "its `main` reads the command line")]
mod example;

#[test]
fn the_example_of_the_client_copies_each_record_once() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    example::tour(&broker.core.to_string()).unwrap();
    let described = good(
        broker.core,
        &["group", "describe", "billing", "copiers"],
        b"",
    );
    let is_done = |line: &&str| {
        line.split_whitespace()
            .eq(["orders", "0", "3", "3", "0", "-"])
    };
    assert_eq!(
        described.out.lines().filter(is_done).count(),
        2,
        "{described:?}"
    );
}
