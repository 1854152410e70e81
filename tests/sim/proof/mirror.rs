//! Mirrors: single traps in one cluster, and whole switches between two clusters under faults.

mod cuts;
mod puller;
pub(crate) mod site;
mod switches;
mod traps;

use std::future::Future;
use std::net::IpAddr;
use std::time::Duration;

use streambus_planted as planted;
use streambus_shards::sim::{Simulation, World, run};

pub(crate) const TOPIC: &str = "rows";

/// Runs a scenario on a host of its own. Returns why it failed.
fn failure<F>(seed: u64, scenario: impl FnOnce(World) -> F + 'static) -> Option<String>
where
    F: Future<Output = ()> + 'static,
{
    let simulation = Simulation {
        virtual_time_max: Duration::from_mins(10),
        ..Simulation::new(seed)
    };
    let report = run(simulation, |world| async move {
        let host = world.add_host(IpAddr::from([10, 0, 1, 1]));
        world.boot(host);
        world.spawn_on(host, scenario(world.clone())).await;
    });
    let failure = report.result.err()?;
    let notes = report.notes.iter();
    let notes: Vec<String> = notes.map(|(at, note)| format!("{at:?} {note}")).collect();
    Some(format!("seed {seed}: {failure}\n{}", notes.join("\n")))
}

pub(crate) fn passes<F: Future<Output = ()> + 'static>(seed: u64, scenario: fn(World) -> F) {
    if let Some(failure) = failure(seed, scenario) {
        panic!("{failure}");
    }
}

/// Checks that a scenario fails with a planted bug in some seed, and for the right reason.
pub(crate) fn finds<F: Future<Output = ()> + 'static>(
    bug: &'static str,
    scenario: fn(World) -> F,
    reason: &str,
) {
    planted::plant(Some(bug));
    let mut failures = (1..=9).filter_map(|seed| failure(seed, scenario));
    let is_found = failures.any(|failure| failure.contains(reason));
    planted::plant(None);
    assert!(is_found, "{bug} is not found");
}
