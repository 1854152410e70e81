//! Reports this core's log ends to a controller that needs them for an election. That happens after
//! a crash with `write.caching` ([`streambus_metadata::tables::awaited_logs`]), and before an
//! unclean election ([`streambus_metadata::tables::log_polls`]).

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::commands::{AdvanceCoreMove, AnswerPolls, ReportLogs};
use streambus_metadata::tables::awaited_logs::{LogReport, ReportedLog};
use streambus_metadata::tables::log_polls::{PollAnswer, PolledLog};
use streambus_metadata::tables::{AwaitedLogs, LogPoll, UncleanElection};
use streambus_metadata::{Delta, SIXTH_VERSION};
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::{LogTail, extends};
use streambus_shards::{sleep, spawn, yield_if_needed};
use streambus_telemetry::CoreMetrics;

use super::{Caching, LogChecks};
use crate::Messenger;
use crate::asks::FindFormerReplicas;
use crate::hosted::Partitions;
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::roles::Role;

/// How often a core checks for reports that the controller still lacks.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// The most partitions in one request to the controller.
const REPORTS_MAX: usize = 1_000;

/// Reports the logs of one core, with at most one task.
pub(crate) struct LogReporter {
    has_task: Cell<bool>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    metrics: Rc<CoreMetrics>,
    checks: Rc<LogChecks>,
}

impl LogReporter {
    pub(crate) fn new(base: &BaseParts, checks: &Rc<LogChecks>) -> LogReporter {
        LogReporter {
            has_task: Cell::default(),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            metrics: Rc::clone(&base.metrics),
            checks: Rc::clone(checks),
        }
    }

    /// Starts reporting if the delta asks for logs. Also logs and counts each unclean election that
    /// may have lost cached records. Call this after the delta has changed the roles.
    pub(crate) fn absorbed(self: &Rc<Self>, delta: &Delta, controller: &Messenger) {
        if self.checks.is_starting() {
            return;
        }
        let edited: BTreeSet<_> = delta.edits::<AwaitedLogs>().map(|edit| edit.key).collect();
        // A standalone node has no other reason for an unclean election.
        let is_standalone = self.image.with(|image| image.voters().is_empty());
        for (topic, index) in delta.edits::<UncleanElection>().map(|edit| edit.key) {
            let key = PartitionKey { topic, index };
            if let Some(hosted) = self.partitions.get(key)
                && let Role::Leader(leader_epoch) = hosted.role()
                && (hosted.caching() != Caching::Off
                    || is_standalone
                    || edited.contains(&(topic, index)))
            {
                self.metrics.cluster.cache_losses.increment(1);
                tracing::error!(
                    partition = self.image.name_of(key),
                    offset = hosted.partition.log_end().0,
                    leader_epoch = leader_epoch.0,
                    "a partition with write.caching may have lost acknowledged records from this offset on; new records reuse their offsets"
                );
            }
        }
        if !edited.is_empty() || delta.edits::<LogPoll>().next().is_some() {
            self.report_awaited_logs(controller);
        }
    }

    /// Starts the task that reports logs, if the controller waits for any and no task runs yet.
    pub(super) fn report_awaited_logs(self: &Rc<Self>, controller: &Messenger) {
        let is_idle = self.image.with(|image| {
            image.table::<AwaitedLogs>().is_empty() && image.table::<LogPoll>().is_empty()
        });
        if !is_idle && !self.has_task.get() {
            self.has_task.set(true);
            spawn(Rc::clone(self).keep_reporting_logs(controller.clone())).detach();
        }
    }

    async fn keep_reporting_logs(self: Rc<Self>, controller: Messenger) {
        loop {
            let awaited: Vec<_> = self
                .image
                .with(|image| AwaitedLogs::partitions(image).collect());
            let polled: Vec<_> = self.image.with(|image| LogPoll::open(image).collect());
            if awaited.is_empty() && polled.is_empty() {
                let had_task = self.has_task.replace(false);
                assert!(had_task, "two tasks report logs");
                return;
            }
            for keys in awaited.chunks(REPORTS_MAX) {
                let reports: Vec<_> = keys
                    .iter()
                    .filter_map(|key| self.log_report(*key))
                    .collect();
                if !reports.is_empty() {
                    // After a refusal, the next round reports again.
                    let _ = controller.submit(ReportLogs { reports }.into()).await;
                }
                yield_if_needed().await;
            }
            for keys in polled.chunks(REPORTS_MAX) {
                let answers = keys
                    .iter()
                    .filter_map(|key| self.poll_answer(*key))
                    .collect();
                let answers = resume_longer_logs(&controller, answers).await;
                if !answers.is_empty() {
                    // After a refusal, the next round answers again.
                    let _ = controller.submit(AnswerPolls { answers }.into()).await;
                }
                yield_if_needed().await;
            }
            sleep(REPORT_INTERVAL).await;
        }
    }

    /// Describes a replica's log for the poll before an unclean election. `None` if the controller
    /// has the answer already, or if the log is being truncated.
    fn poll_answer(&self, key: PartitionKey) -> Option<PollAnswer> {
        let mut hosted = self
            .partitions
            .get_mut(key)
            .filter(|it| !it.is_being_cut())?;
        let intact_end = hosted.intact_end(&self.image, key);
        // A log that retention has emptied still has its epoch here.
        let mut epochs = hosted.lane().leader_epochs(key).into_iter();
        let last = epochs.rfind(|(_, start)| *start < intact_end);
        let last = last
            .map(|(epoch, _)| epoch)
            .or(hosted.tail_at(key, intact_end).epoch);
        self.image.with(|image| {
            let node = image.node();
            let (poll, _) = LogPoll::of(image, key)?;
            let log = PolledLog {
                node,
                broker_epoch: image.registration(node)?.broker_epoch,
                last_epoch: last.map(|epoch| epoch.0),
                end: intact_end.0,
                has_hole: intact_end < hosted.partition.log_end(),
            };
            let leader_epoch = poll.leader_epoch;
            let is_new = poll.log_of(image, node).is_none();
            is_new.then_some(PollAnswer {
                key,
                leader_epoch,
                log,
            })
        })
    }

    /// Describes a replica's log after a crash with `write.caching`. `None` if the controller has
    /// the report already, if the log is still changing, or if it is not this replica's turn. The
    /// last complete replica reports first, and the others report whether they extend its log.
    fn log_report(&self, key: PartitionKey) -> Option<LogReport> {
        let mut hosted = self.partitions.get_mut(key)?;
        let start = hosted.partition.log_start();
        let end = hosted.partition.log_end();
        if hosted.is_being_cut() || hosted.partition.durable_end() < end {
            return None;
        }
        let is_whole = hosted.is_whole(&self.image, key);
        self.image.with(|image| {
            let node = image.node();
            let (awaited, place) = AwaitedLogs::of(image, key)?;
            let first = awaited.log_of(image, place.leader);
            if awaited.log_of(image, node).is_some() || (first.is_none() && node != place.leader) {
                return None;
            }
            let extended = first.filter(|first| {
                let tail = LogTail {
                    end: Offset(first.end),
                    epoch: first.last_epoch.map(LeaderEpoch),
                };
                is_whole && extends(tail, &hosted.epochs(key), (start, end))
            });
            let log = ReportedLog {
                node,
                broker_epoch: image.registration(node)?.broker_epoch,
                last_epoch: hosted.tail_at(key, end).epoch.map(|epoch| epoch.0),
                end: end.0,
                extends: extended.map(|first| first.broker_epoch),
            };
            Some(LogReport {
                key,
                leader_epoch: awaited.leader_epoch,
                log,
            })
        })
    }
}

/// Has replicas go back to former ones of this node that reach further. Those answer for themselves
/// then. Returns the other answers. From the sixth version on, former replicas answer the poll.
async fn resume_longer_logs(messenger: &Messenger, answers: Vec<PollAnswer>) -> Vec<PollAnswer> {
    if answers.is_empty() || messenger.image.with(|image| image.version()) >= SIXTH_VERSION {
        return answers;
    }
    let found = messenger.ask_all(&FindFormerReplicas).await;
    let found: BTreeSet<_> = found.into_iter().flatten().flatten().collect();
    // The last one of a partition reaches furthest.
    let best: BTreeMap<_, _> = found.into_iter().map(|it| (it.key, it)).collect();
    let mut others = Vec::new();
    for answer in answers {
        let key = answer.key;
        let log = answer.log;
        let longer = best
            .get(&key)
            .filter(|it| it.reach > (log.last_epoch, log.end));
        let resume = longer.map(|it| AdvanceCoreMove::resume((key, log.node, it.lane)));
        let is_resumed = match resume {
            Some(resume) => messenger.submit(resume.into()).await.is_ok(),
            None => false,
        };
        others.extend((!is_resumed).then_some(answer));
    }
    others
}
