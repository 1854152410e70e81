//! Loads that consist of connections: short ones, idle ones, and ones that never read.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use streambus_client::blocking::finish;
use streambus_client::driver::{FetchBounds, FetchPosition, Stream, fetch_request};
use streambus_client::partition::TopicPartition;
use streambus_client::request::encode;
use streambus_proto::ids::{Offset, TopicId};

use super::consumer::{BOUNDS, isolation};
use super::shared::{NAP, Shared};
use super::{Job, Tally, Work, by_leader};
use crate::connect::{CLIENT_ID, REQUEST_TIMEOUT};
use crate::error::{Context, PerfError};

/// A closed connection keeps its port for a minute, and Linux has 28,000 of them by default.
const SHORT_CONNECTIONS_MAX: u64 = 20_000;
/// A broker at its limit may leave a connection waiting. After this time it counts as refused.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);
/// File descriptors that idle connections leave to the rest of the run.
const DESCRIPTORS_SPARE: u64 = 500;
/// Fetches that a stalled consumer sends. Their answers exceed the buffers of any socket.
const STALLED_FETCHES: usize = 8;
/// Their version names topics. Kafka has it since 2.7.
const STALLED_VERSION: i16 = 12;

pub(super) fn work(job: &Job) -> Vec<Work> {
    let connections = &job.workload.connections;
    let mut work: Vec<Work> = Vec::new();
    for _ in 0..connections.loops {
        work.push(Box::new(connect_and_close));
    }
    if connections.idle > 0 {
        work.push(Box::new(hold_idle));
    }
    if connections.stalled > 0 {
        work.push(Box::new(stall));
    }
    work
}

fn connect_and_close(shared: &Shared, tally: &mut Tally) -> Result<(), PerfError> {
    let count = SHORT_CONNECTIONS_MAX / u64::from(shared.job.workload.connections.loops);
    shared.wait_for_start()?;
    for leader in shared.routes.leaders.iter().cycle().take(count as usize) {
        shared.go_on()?;
        let began = shared.now_ns();
        drop(shared.endpoint.open(leader, REQUEST_TIMEOUT)?);
        let now = shared.now_ns();
        // A connection that outlasts the window counts, or a stall at the end would not show.
        if !shared.measures(began) {
            break;
        }
        tally.connect.record(now - began, 1);
    }
    shared.end_window();
    Ok(())
}

fn hold_idle(shared: &Shared, tally: &mut Tally) -> Result<(), PerfError> {
    let wanted = u64::from(shared.job.workload.connections.idle);
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let count = wanted.min(descriptors.saturating_sub(DESCRIPTORS_SPARE));
    shared.wait_for_start()?;
    let mut held = Vec::new();
    let mut end = if count < wanted {
        "the runner has no more file descriptors; raise `ulimit -n`".to_owned()
    } else {
        "the broker refused none".to_owned()
    };
    for leader in shared.routes.leaders.iter().cycle().take(count as usize) {
        shared.go_on()?;
        if shared.is_over() {
            "the run ended before the broker refused one".clone_into(&mut end);
            break;
        }
        match shared.endpoint.open(leader, REFUSAL_TIMEOUT) {
            Ok(link) => held.push(link),
            Err(error) => {
                end = format!("the next one failed: {error}");
                break;
            }
        }
    }
    tally.events.connections_held = held.len() as u64;
    let note = format!("{} idle connections were open; {end}", held.len());
    tally.notes.push(note);
    hold(shared, held)
}

fn stall(shared: &Shared, _: &mut Tally) -> Result<(), PerfError> {
    let workload = &shared.job.workload;
    let parts = by_leader(&shared.routes, 0..workload.topic.partitions);
    shared.wait_for_start()?;
    let mut held = Vec::new();
    for own in parts
        .iter()
        .cycle()
        .take(workload.connections.stalled as usize)
    {
        shared.go_on()?;
        let leader = &shared.routes.leaders[own[0] as usize];
        let mut link = shared.endpoint.open(leader, REQUEST_TIMEOUT)?;
        let position = |index: &u32| FetchPosition {
            partition: TopicPartition::new(shared.job.topic.as_str(), index.cast_signed()),
            topic_id: TopicId::ZERO,
            leader_epoch: None,
            offset: Offset(0),
        };
        let bounds = FetchBounds {
            wait_ms_max: 0,
            ..BOUNDS
        };
        let fetch = fetch_request(
            &own.iter().map(position).collect::<Vec<_>>(),
            isolation(shared),
            bounds,
        );
        let frame = encode(&fetch, STALLED_VERSION, 0, CLIENT_ID).cannot("write a fetch")?;
        // The broker may close such a connection. That is its defence, and no failure.
        let _ = finish(link.write(&[&frame.bytes[..]; STALLED_FETCHES]));
        held.push(link);
    }
    hold(shared, held)
}

/// Keeps connections open until the window ends.
fn hold(shared: &Shared, links: Vec<Box<dyn Stream>>) -> Result<(), PerfError> {
    while !shared.is_over() {
        shared.go_on()?;
        sleep(NAP);
    }
    drop(links);
    Ok(())
}
