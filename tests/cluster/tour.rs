//! Runs the example of the Rust client.

use crate::cli::good;
use crate::process::{Broker, eventually};

#[path = "../../proto/client/examples/tour.rs"]
#[expect(dead_code, reason = "its `main` reads the command line")]
mod example;

#[test]
fn the_example_of_the_client_copies_each_record_once() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    example::tour(&broker.core.to_string()).unwrap();
    let is_done = |line: &&str| {
        line.split_whitespace()
            .eq(["orders", "0", "3", "3", "0", "-"])
    };
    // The offsets of a transaction count once its marker is written, which is after its answer.
    eventually("both groups have read everything", || {
        let describe = ["group", "describe", "billing", "copiers"];
        let described = good(broker.core, &describe, b"");
        described.out.lines().filter(is_done).count() == 2
    });
}
