//! Asks the controller to expand and shrink ISRs, as Kafka's `AlterPartition` does.
//!
//! A replica joins the ISR when it has caught up. A replica leaves if it lags, if its disk is slow,
//! or if a reassignment no longer needs it. The leader also asks for a new slack here: the number
//! of in-sync replicas that a majority commit may leave out.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::commands::SetSlack;
use streambus_metadata::{Command, InSyncChange, NodeId, NodeView, SlackChange};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::replicas::Waits;
use streambus_shards::sync::either;
use streambus_shards::{Instant, now, sleep, yield_if_needed};
use streambus_telemetry::CoreMetrics;

use crate::gauge;
use crate::hosted::Partitions;
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::replicas::{Outbox, ReplicaRole};
use crate::roles::Role;

/// How often all led partitions are scanned. A replica that may join an ISR does not wait for the
/// next scan: see [`InSyncKeeper::schedule_check`].
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// An idle partition is skipped, except in one of this many scans.
const IDLE_CHECK_EVERY_SCANS: usize = 60;
/// How many partitions are scanned between two yields: about 100 µs of work.
const PARTITIONS_PER_YIELD: usize = 128;
/// How long to wait after a timeout, or after a request to a node that is not the controller.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The most partitions in one request. The controller decides them in one step of a few ms.
const CHANGES_MAX: usize = 500;

/// The replicas of a partition that its reassignment no longer needs.
fn unneeded_replicas(image: &NodeView, key: PartitionKey) -> Vec<NodeId> {
    let unneeded = image
        .reassignment(key.topic, key.index)
        .and_then(|reassignment| {
            let topic = image.topic_by_id(key.topic)?;
            let place = topic.partition(key.index)?;
            let in_sync_min = image.topic_settings(topic).min_insync_replicas;
            Some(reassignment.unneeded_with(image, topic, place, in_sync_min))
        });
    unneeded.unwrap_or_default()
}

/// Maintains the ISRs of the partitions that this core leads.
pub struct InSyncKeeper {
    /// Partitions whose ISR may have to change. They are checked without waiting for a scan.
    due: Outbox,
    /// Whether the metadata or the hosted partitions have changed since the last scan.
    needs_full_scan: Cell<bool>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    metrics: Rc<CoreMetrics>,
}

/// One pass over the partitions that a core leads.
#[derive(Clone, Copy)]
struct InSyncScan {
    /// Counts the scans. Decides which of the idle partitions are checked.
    number: usize,
    /// Whether all idle partitions are checked.
    is_full: bool,
}

/// What the leaders on a core ask the controller to change.
#[derive(Default)]
struct InSyncProposals {
    slack: Vec<SlackChange>,
    in_sync: Vec<InSyncChange>,
}

impl InSyncKeeper {
    pub(crate) fn new(base: &BaseParts) -> InSyncKeeper {
        InSyncKeeper {
            due: Outbox::default(),
            needs_full_scan: Cell::new(true),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            metrics: Rc::clone(&base.metrics),
        }
    }

    /// Checks the ISRs and submits their changes, for as long as the core runs. `session` is how
    /// long a node's lease lasts.
    pub async fn run(self: Rc<Self>, controller: impl Submit, session: Duration) {
        let mut last_scan = now();
        let mut scans = 0;
        let mut leaders = Vec::new();
        loop {
            let until_scan = SCAN_INTERVAL.saturating_sub(last_scan.elapsed());
            either(self.due.came(), sleep(until_scan)).await;
            let mut due = self.due.take();
            if last_scan.elapsed() >= SCAN_INTERVAL {
                last_scan = now();
                scans += 1;
                let scan = InSyncScan {
                    number: scans,
                    is_full: self.needs_full_scan.take(),
                };
                if scan.is_full {
                    leaders = self.find_leaders().await;
                }
                let scheduled = due.into_iter().collect();
                due = self.scan_leaders(&leaders, scan, &scheduled).await;
            }
            let proposals = self.propose_changes(due, session).await;
            let leader = self.image.with(NodeView::node);
            for chunk in proposals.slack.chunks(CHANGES_MAX) {
                let changes = chunk.to_vec();
                let partitions = chunk.iter().map(|change| (change.key, change.leader_epoch));
                let command = SetSlack { leader, changes }.into();
                self.submit(&controller, command, partitions).await;
            }
            for chunk in proposals.in_sync.chunks(CHANGES_MAX) {
                let changes = chunk.to_vec();
                let partitions = chunk
                    .iter()
                    .map(|change| (change.key(), change.leader_epoch));
                let command = Command::ChangeInSync { leader, changes };
                self.submit(&controller, command, partitions).await;
            }
        }
    }

    /// Schedules a check if a reassignment waits for the leader to remove replicas from the ISR.
    pub(crate) fn continue_reassignment(&self, key: PartitionKey) {
        if self
            .image
            .with(|image| !unneeded_replicas(image, key).is_empty())
        {
            self.due.push(key);
        }
    }

    /// Makes the next scan check idle partitions too. Call it when the metadata or the hosted
    /// partitions have changed.
    pub(crate) fn request_full_scan(&self) {
        self.needs_full_scan.set(true);
    }

    /// The partitions that this core leads, or will once their logs are checked.
    async fn find_leaders(&self) -> Vec<PartitionKey> {
        let mut leaders = Vec::new();
        for chunk in self.partitions.keys().chunks(PARTITIONS_PER_YIELD) {
            leaders.extend(chunk.iter().filter(|key| {
                let hosted = self.partitions.get(**key);
                hosted.is_some_and(|it| matches!(it.role(), Role::Leader(_)))
            }));
            yield_if_needed().await;
        }
        leaders
    }

    /// Returns the partitions whose ISR must be checked: all that are `scheduled` or not idle, and
    /// the idle ones whose turn it is. Also updates the replication metrics. An idle partition is
    /// fully in sync, so skipping it does not change those.
    async fn scan_leaders(
        &self,
        leaders: &[PartitionKey],
        scan: InSyncScan,
        scheduled: &BTreeSet<PartitionKey>,
    ) -> Vec<PartitionKey> {
        let mut led_count = 0;
        let mut under_replicated = 0;
        let mut under_minimum = 0;
        let mut lag = 0;
        let mut to_check = Vec::new();
        let at = now().since_start();
        for (number, key) in leaders.iter().enumerate() {
            if number.is_multiple_of(PARTITIONS_PER_YIELD) {
                yield_if_needed().await;
            }
            let Some(mut led) = self.partitions.led_mut(*key) else {
                continue;
            };
            led_count += 1;
            let log_end = led.partition.log_end();
            let has_turn = (number + scan.number).is_multiple_of(IDLE_CHECK_EVERY_SCANS);
            // `rests` also records that the followers of an idle partition are caught up now.
            let is_idle = match &mut led.replicas {
                ReplicaRole::Led(led) => led.replicas.rests(log_end, at),
                ReplicaRole::None | ReplicaRole::Followed(_) => true,
            };
            if is_idle && !scan.is_full && !has_turn && !scheduled.contains(key) {
                continue;
            }
            to_check.push(*key);
            under_replicated += u64::from(!led.all_replicas_are_in_sync());
            under_minimum += u64::from(!led.has_enough_replicas());
            lag = lag.max(led.replica_lag());
        }
        let cluster = &self.metrics.cluster;
        cluster.under_replicated.set(gauge(under_replicated));
        cluster.under_minimum.set(gauge(under_minimum));
        cluster.replica_lag.set(gauge(lag));
        self.metrics.load.leaders.set(gauge(led_count));
        to_check
    }

    /// Checks the slack and the ISR of each partition in `keys`.
    async fn propose_changes(&self, keys: Vec<PartitionKey>, session: Duration) -> InSyncProposals {
        let at = now();
        let lag_max_ms = self
            .image
            .with(|image| image.settings().cluster.replica_lag_max_ms);
        let lag_max = Duration::from_millis(lag_max_ms.unsigned_abs());
        // The controller may grant longer leases than this node's settings say.
        let longest = self.image.with(|image| image.longest_lease());
        let session = session.max(longest);
        let mut proposals = InSyncProposals::default();
        for key in keys {
            proposals.slack.extend(self.propose_slack(key));
            let change = self.propose_in_sync(key, at, Waits { lag_max, session });
            proposals.in_sync.extend(change);
            yield_if_needed().await;
        }
        proposals
    }

    /// The new slack that a partition's leader should ask for. `None` if there is nothing to ask.
    fn propose_slack(&self, key: PartitionKey) -> Option<SlackChange> {
        let mut led = self.partitions.led_mut(key);
        let led = led.as_deref_mut().filter(|led| led.may_have_slack())?;
        let ends = (led.partition.durable_end(), led.partition.high_watermark());
        let ReplicaRole::Led(replicas) = &led.replicas else {
            return None;
        };
        let mut in_sync_min = led.in_sync_min(replicas);
        let is_writable = led.mirror.refusal().is_none();
        let ReplicaRole::Led(replicas) = &mut led.replicas else {
            return None;
        };
        self.image.with(|image| {
            let topic = image.topic_by_id(key.topic)?;
            let place = image.place(key)?;
            let removes_replicas = !unneeded_replicas(image, key).is_empty();
            if removes_replicas {
                // The reassignment may be the operator's remedy for replicas that are gone.
                in_sync_min = 1;
            }
            replicas.replicas.want_slack(
                image.majority(topic, key.index).is_some()
                    && is_writable
                    && !removes_replicas
                    && !image.has_better_leader(key),
            );
            let slack = replicas.replicas.wanted_slack(ends, in_sync_min)?;
            Some(SlackChange {
                key,
                leader_epoch: place.leader_epoch,
                partition_epoch: place.partition_epoch,
                replicas: u8::try_from(slack).unwrap_or(u8::MAX),
            })
        })
    }

    /// The new ISR that a partition's leader should ask for. `None` if there is nothing to ask. In
    /// that case, a partition that is fully replicated and committed is marked as idle.
    fn propose_in_sync(
        &self,
        key: PartitionKey,
        at: Instant,
        waits: Waits,
    ) -> Option<InSyncChange> {
        let mut led = self.partitions.led_mut(key)?;
        // The previous check may have ended the wait for a follower outside the ISR, so the high
        // watermark may be able to advance.
        led.update_high_watermark(key);
        led.tell_positions(key);
        let log_end = led.partition.log_end();
        let high_watermark = led.partition.high_watermark();
        let leader_epoch = led.partition.leader_epoch();
        let can_spare = led.has_enough_replicas();
        let may_become_idle = can_spare
            && log_end == high_watermark
            && led.all_replicas_are_in_sync()
            && !led.may_have_slack();
        let ReplicaRole::Led(replicas) = &led.replicas else {
            return None;
        };
        let in_sync_min = led.in_sync_min(replicas);
        let in_sync_min = in_sync_min.max(led.settings().min_insync_replicas);
        let ReplicaRole::Led(replicas) = &mut led.replicas else {
            return None;
        };
        self.image.with(|image| {
            let place = image.place(key)?;
            let is_eligible = |node, broker_epoch| {
                let registration = image.registration(node);
                let has_current_epoch =
                    registration.is_some_and(|it| it.broker_epoch == broker_epoch);
                // A follower with a slow disk or a broken link would delay producers.
                let is_left_out = can_spare && image.holds_back_producers(key, place, node);
                let may_join =
                    image.replica_serves(place, node) && image.damage(key, node).is_none();
                has_current_epoch && may_join && !is_left_out
            };
            replicas.replicas.prefer(place.replicas.first()?.node);
            // The replicas that should leave the ISR although they are caught up.
            let mut released = unneeded_replicas(image, key);
            if !planted::on("remove-replicas-with-slack") && replicas.replicas.has_slack() {
                released.clear();
            }
            if released.is_empty() {
                released.extend(image.slow_replica(key, place, in_sync_min));
            }
            let registered = |node: NodeId| Some(image.registration(node)?.broker_epoch);
            if released.contains(&place.leader)
                && !replicas.replicas.may_hand_over(high_watermark, registered)
            {
                released.clear();
            }
            let hands_over = released.contains(&place.leader);
            replicas.replicas.release(released);
            let ends = (log_end, high_watermark);
            let wanted = replicas
                .replicas
                .wanted(ends, at.since_start(), waits, is_eligible);
            let Some(wanted) = wanted else {
                if may_become_idle {
                    replicas.replicas.begin_rest(log_end, at.since_start());
                }
                return None;
            };
            replicas.requeue_awaited_followers(key);
            let in_sync = wanted
                .into_iter()
                .map(|(node, broker_epoch)| (node, broker_epoch.or(registered(node)).unwrap_or(0)));
            Some(InSyncChange {
                topic: key.topic,
                index: key.index,
                leader_epoch,
                partition_epoch: place.partition_epoch,
                in_sync: in_sync.collect(),
                hands_over,
            })
        })
    }

    /// Sends a command about `partitions` to the controller, and waits for the decision. A leader
    /// has one request in flight at most, so each may then propose its next change.
    async fn submit(
        &self,
        controller: &impl Submit,
        command: Command,
        partitions: impl Iterator<Item = (PartitionKey, LeaderEpoch)>,
    ) {
        let decision = controller.submit(command).await;
        let is_undecided = decision.is_err_and(|refusal| {
            matches!(
                refusal.code,
                ErrorCode::RequestTimedOut | ErrorCode::NotController
            )
        });
        for (key, leader_epoch) in partitions {
            if let Some(mut led) = self.partitions.led_mut(key)
                && led.partition.leader_epoch() == leader_epoch
                && let ReplicaRole::Led(replicas) = &mut led.replicas
            {
                replicas.replicas.answered();
            }
        }
        if is_undecided {
            sleep(RETRY_AFTER).await;
        }
    }

    /// Checks the ISR of a partition soon, without waiting for the next scan.
    pub(crate) fn schedule_check(&self, key: PartitionKey) {
        self.due.push(key);
    }
}
