//! The crews of one job: one in this process, or one on each agent.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::{Plan, Runner};
use crate::agent::RemoteCrew;
use crate::connect::Endpoint;
use crate::error::PerfError;
use crate::load::{Crew, Job, Order, Status, Tally, Volume};
use crate::units::{number, whole};

/// How often a run asks its crews. It shares the machine with them, so not more often.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often the line of progress changes.
const SHOW_INTERVAL: Duration = Duration::from_millis(500);
/// The time in which all threads learn of the start.
const START_DELAY: Duration = Duration::from_millis(30);

pub(super) struct Team<'r> {
    runner: &'r Runner,
    local: Option<Crew>,
    remote: Vec<RemoteCrew>,
}

impl<'r> Team<'r> {
    /// Returns once all threads are ready to start.
    pub(super) fn prepare(
        runner: &'r Runner,
        endpoint: &Endpoint,
        plan: &Plan,
        mut job: Job,
    ) -> Result<Self, PerfError> {
        let mut team = Team {
            runner,
            local: None,
            remote: Vec::new(),
        };
        for (machine, address) in (0..).zip(&runner.agents) {
            job.share.0 = machine;
            let crew = RemoteCrew::prepare(address, &runner.token, &job)?;
            team.remote.push(crew);
        }
        if let Some(java) = runner
            .java
            .as_ref()
            .filter(|_| job.workload.client.is_some())
        {
            let crew = RemoteCrew::prepare(&java.address, &java.token, &job)?;
            team.remote.push(crew.named("Kafka's client"));
        } else if runner.agents.is_empty() {
            let has_lines = job.workload.records.lines_checksum.is_some();
            let lines = plan.lines.clone().filter(|_| has_lines);
            team.local = Some(Crew::prepare(job, endpoint.clone(), lines)?);
        }
        team.wait("connecting", |status| Ok(status.preparing == 0))?;
        Ok(team)
    }

    /// Starts all crews at the same moment, and returns it.
    pub(super) fn start(&mut self) -> Result<Instant, PerfError> {
        let round_trips: Duration = self.remote.iter().map(RemoteCrew::round_trip).sum();
        let start = Instant::now() + START_DELAY + 2 * round_trips;
        self.order(|| Order::Start(start.saturating_duration_since(Instant::now())))?;
        Ok(start)
    }

    /// Gives each crew an order, and adds up their answers.
    pub(super) fn order(&mut self, order: impl Fn() -> Order) -> Result<Status, PerfError> {
        let local = self.local.iter().map(|crew| crew.obey(order()));
        let mut sum = Status::default();
        for status in local.chain(self.remote.iter_mut().map(|crew| crew.obey(order()))) {
            let status = status?;
            sum.preparing += status.preparing;
            sum.producing += status.producing;
            sum.running += status.running;
            sum.measuring += status.measuring;
            sum.produced += status.produced;
            sum.consumed += status.consumed;
        }
        Ok(sum)
    }

    /// Shows the rates until `is_done` accepts a status.
    pub(super) fn wait(
        &mut self,
        phase: &str,
        mut is_done: impl FnMut(&Status) -> Result<bool, PerfError>,
    ) -> Result<(), PerfError> {
        self.runner.bar.set_message(phase.to_owned());
        let began = Instant::now();
        let mut shown = began;
        let mut status = self.order(|| Order::Status)?;
        let mut before = status;
        while !is_done(&status)? {
            sleep(POLL_INTERVAL);
            if self.runner.is_stopped() {
                return Err(PerfError::Interrupted);
            }
            status = self.order(|| Order::Status)?;
            if shown.elapsed() >= SHOW_INTERVAL {
                let seconds = shown.elapsed().as_secs_f64();
                let produced = rate("produce", before.produced, status.produced, seconds);
                let consumed = rate("consume", before.consumed, status.consumed, seconds);
                let line = format!(
                    "{phase}, {} s{produced}{consumed}",
                    began.elapsed().as_secs()
                );
                self.runner.bar.set_message(line);
                (shown, before) = (Instant::now(), status);
            }
        }
        Ok(())
    }

    /// Waits until all threads have ended, and adds up what they counted.
    pub(super) fn finish(mut self, phase: &str) -> Result<Tally, PerfError> {
        self.wait(phase, |status| Ok(status.running == 0))?;
        let mut total = Tally::default();
        let local = self.local.into_iter().map(Crew::finish);
        for tally in local.chain(self.remote.into_iter().map(RemoteCrew::finish)) {
            total.add(tally?);
        }
        Ok(total)
    }
}

fn rate(verb: &str, before: Volume, now: Volume, seconds: f64) -> String {
    if now.records == 0 {
        return String::new();
    }
    let records = whole(((now.records - before.records) as f64 / seconds) as u64);
    let megabytes = number((now.bytes - before.bytes) as f64 / seconds / 1e6);
    format!("; {verb} {records}/s, {megabytes} MB/s")
}
