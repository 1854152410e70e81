//! What befalls a node while a load is measured.

use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use streambus_client::error::ClientError;
use streambus_client::router::Partition;

use super::{Plan, RECOVERY_PATIENCE, Runner, Subject};
use crate::connect::{Address, address_text};
use crate::error::{Context, PerfError};
use crate::launch::LocalCluster;
use crate::scenarios::Fault;

const PAUSE: Duration = Duration::from_millis(200);
const PAUSE_EVERY: Duration = Duration::from_secs(1);
/// How long the load runs before a rolling restart, between its nodes, and after it.
const CALM: Duration = Duration::from_secs(1);

impl Fault {
    /// When it begins, counted from the start of the window.
    pub(super) fn due(self, window: Duration) -> Duration {
        match self {
            Fault::KilledLeader | Fault::FrozenLeader => window / 3,
            Fault::PausedFollower | Fault::SlowFollower => Duration::ZERO,
            Fault::RollingRestart => CALM.min(window / 3),
        }
    }
}

/// Stops a process now and then, until this is dropped.
pub(super) struct Pauses(Option<(Sender<()>, JoinHandle<()>)>);

impl Pauses {
    fn start(process: Pid, length: Duration) -> Result<Pauses, PerfError> {
        let (end, ended) = channel();
        let goes_on = move |time| ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
        kill_process(process, Signal::STOP).cannot("pause a node")?;
        // A node that has died meanwhile is reported by the run.
        let signal = move |signal| kill_process(process, signal).unwrap_or_default();
        let thread = thread::Builder::new().spawn(move || {
            while goes_on(length) {
                signal(Signal::CONT);
                if !goes_on(PAUSE_EVERY.saturating_sub(length)) {
                    break;
                }
                signal(Signal::STOP);
            }
            signal(Signal::CONT);
        });
        Ok(Pauses(Some((end, thread.cannot("pause a node")?))))
    }
}

impl Drop for Pauses {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.0.take() {
            drop(end);
            let _ = thread.join();
        }
    }
}

impl Runner {
    /// Begins a fault. A rolling restart returns when it is done.
    pub(super) fn inflict(
        &self,
        fault: Fault,
        subject: &mut Subject,
        plan: &Plan,
        topic: &str,
    ) -> Result<Option<Pauses>, PerfError> {
        let (leader, follower) = leader_and_follower(subject, topic)?;
        if let (Fault::KilledLeader, Some(command)) = (fault, &plan.fault) {
            return run_command(command, &leader).map(|()| None);
        }
        let follower = follower.map(|(_, port)| port);
        let follower = follower.ok_or("the topic has no follower; raise --replicas");
        let cluster = started(subject);
        match fault {
            Fault::KilledLeader => cluster.kill(leader.1)?,
            Fault::SlowFollower => cluster.slow_down(follower.cannot("slow a follower down")?)?,
            Fault::FrozenLeader => {
                return Pauses::start(cluster.process_at(leader.1)?, Duration::MAX).map(Some);
            }
            Fault::PausedFollower => {
                let process = cluster.process_at(follower.cannot("pause a follower")?)?;
                return Pauses::start(process, PAUSE).map(Some);
            }
            Fault::RollingRestart => self.restart_in_turn(subject, topic)?,
        }
        Ok(None)
    }

    /// As an operator does it: the next node stops once all replicas are in sync again.
    fn restart_in_turn(&self, subject: &mut Subject, topic: &str) -> Result<(), PerfError> {
        for node in 0..started(subject).process_ids().len() {
            self.bar.set_message(format!("restarting node {node}"));
            started(subject).stop(self, node)?;
            started(subject).revive(self)?;
            let began = Instant::now();
            while !is_in_sync(subject, topic).unwrap_or(false) {
                if self.is_stopped() {
                    return Err(PerfError::Interrupted);
                }
                if began.elapsed() > RECOVERY_PATIENCE {
                    let why = format!("node {node} was not in sync a minute after its restart");
                    return Err(PerfError::Failed(why));
                }
                thread::sleep(CALM / 10);
            }
            thread::sleep(CALM);
        }
        Ok(())
    }
}

fn started(subject: &mut Subject) -> &mut LocalCluster {
    subject.cluster.as_mut().expect("the plan was checked")
}

fn is_in_sync(subject: &Subject, topic: &str) -> Result<bool, ClientError> {
    let found = subject.endpoint.client()?.wait_for_topic(topic)?;
    let is_whole = |one: &Partition| one.in_sync.len() == one.replicas.len();
    Ok(found.partitions.values().all(is_whole))
}

/// The leader of the first partition, and its last follower.
fn leader_and_follower(
    subject: &Subject,
    topic: &str,
) -> Result<(Address, Option<Address>), PerfError> {
    let mut client = subject.endpoint.client()?;
    let found = client.wait_for_topic(topic)?;
    let address = |id| {
        let broker = client.router().broker(id)?;
        Some((broker.host.clone(), broker.port))
    };
    let both = found.partitions.get(&0).and_then(|first| {
        let follower = first.replicas.iter().rfind(|id| Some(**id) != first.leader);
        Some((address(first.leader?)?, follower.copied().and_then(address)))
    });
    both.ok_or("it has none").cannot("find the topic's leader")
}

fn run_command(text: &str, leader: &Address) -> Result<(), PerfError> {
    let mut command = Command::new("sh");
    command.args(["-c", text]).stdout(std::io::stderr());
    let status = command.env("LEADER", address_text(leader)).status();
    let status = status.cannot("run the command of --fault")?;
    let failed = || PerfError::Failed(format!("the command of --fault ended with {status}"));
    status.success().then_some(()).ok_or_else(failed)
}
