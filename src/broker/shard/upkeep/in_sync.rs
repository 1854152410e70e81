//! Asks the controller to change ISRs. Replicas that have everything get into them. Replicas
//! leave them if they lag behind, if their disk is slow, or if a reassignment no longer needs them.
//! The slack of a partition follows its ISR.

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

/// How often each partition is looked at. Replicas that may get into a set are not waited for.
const EVERY: Duration = Duration::from_secs(1);
/// A partition that rests gets only a glance, except at one of this many looks.
const FULL_LOOK_EVERY: usize = 60;
/// The partitions between two yields, which take about 100 µs.
const GLANCES_AT_ONCE: usize = 128;
/// How long to wait if the controller gave no clear answer.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The most partitions in one request. The controller decides them in one step of a few ms.
const CHANGES_MAX: usize = 500;

/// The replicas of a partition that its reassignment no longer needs.
fn unneeded(image: &NodeView, key: PartitionKey) -> Vec<NodeId> {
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

/// Keeps the ISRs of the partitions that this core leads.
pub struct InSyncKeeper {
    /// Partitions whose ISR may have to change.
    due: Outbox,
    /// Whether the metadata or the hosted partitions have changed since the last look.
    has_news: Cell<bool>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    metrics: Rc<CoreMetrics>,
}

impl InSyncKeeper {
    pub(crate) fn new(base: &BaseParts) -> InSyncKeeper {
        InSyncKeeper {
            due: Outbox::default(),
            has_news: Cell::new(true),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            metrics: Rc::clone(&base.metrics),
        }
    }

    /// Keeps the ISRs of the partitions that this core leads, for as long as it runs.
    /// `session` is how long a lease lasts.
    pub async fn run(self: Rc<Self>, controller: impl Submit, session: Duration) {
        let mut looked = now();
        let mut looks = 0;
        let mut leaders = Vec::new();
        loop {
            let left = EVERY.saturating_sub(looked.elapsed());
            either(self.due.came(), sleep(left)).await;
            let mut due = self.due.take();
            if looked.elapsed() >= EVERY {
                (looked, looks) = (now(), looks + 1);
                let has_news = self.has_news.take();
                if has_news {
                    leaders = self.leaders().await;
                }
                let asked = due.into_iter().collect();
                due = self.restless(&leaders, (looks, has_news), &asked).await;
            }
            let (slacks, changes) = self.changes_wanted(due, session).await;
            let leader = self.image.with(NodeView::node);
            for some in slacks.chunks(CHANGES_MAX) {
                let changes = some.to_vec();
                let asked = some.iter();
                let asked = asked.map(|one| (one.key, one.leader_epoch));
                let command = SetSlack { leader, changes }.into();
                self.ask(&controller, command, asked).await;
            }
            for some in changes.chunks(CHANGES_MAX) {
                let changes = some.to_vec();
                let asked = some.iter();
                let asked = asked.map(|one| (one.key(), one.leader_epoch));
                let command = Command::ChangeInSync { leader, changes };
                self.ask(&controller, command, asked).await;
            }
        }
    }

    /// Has a partition looked at soon if its reassignment waits for the leader.
    pub(crate) fn continue_reassignment(&self, key: PartitionKey) {
        if self.image.with(|image| !unneeded(image, key).is_empty()) {
            self.due.push(key);
        }
    }

    /// Ends the rest of all partitions, because the metadata or the hosted partitions have changed.
    pub(crate) fn note_news(&self) {
        self.has_news.set(true);
    }

    /// The partitions that this core leads, or will once their logs are checked.
    async fn leaders(&self) -> Vec<PartitionKey> {
        let mut leaders = Vec::new();
        for some in self.partitions.keys().chunks(GLANCES_AT_ONCE) {
            leaders.extend(some.iter().filter(|key| {
                let hosted = self.partitions.get(**key);
                hosted.is_some_and(|it| matches!(it.role(), Role::Leader(_)))
            }));
            yield_if_needed().await;
        }
        leaders
    }

    /// The led partitions that need a full look, with those that have `asked` for one. Updates the
    /// metrics of all.
    async fn restless(
        &self,
        leaders: &[PartitionKey],
        (looks, has_news): (usize, bool),
        asked: &BTreeSet<PartitionKey>,
    ) -> Vec<PartitionKey> {
        let mut count = 0;
        let mut incomplete = 0;
        let mut refusing = 0;
        let mut lag = 0;
        let mut restless = Vec::new();
        let at = now().since_start();
        for (number, key) in leaders.iter().enumerate() {
            if number.is_multiple_of(GLANCES_AT_ONCE) {
                yield_if_needed().await;
            }
            let Some(mut led) = self.partitions.led_mut(*key) else {
                continue;
            };
            count += 1;
            let end = led.partition.log_end();
            let has_turn = (number + looks).is_multiple_of(FULL_LOOK_EVERY);
            let rests = match &mut led.replicas {
                ReplicaRole::Led(led) => led.replicas.rests(end, at),
                ReplicaRole::None | ReplicaRole::Followed(_) => true,
            };
            if rests && !has_news && !has_turn && !asked.contains(key) {
                continue;
            }
            restless.push(*key);
            incomplete += u64::from(!led.all_replicas_are_in_sync());
            refusing += u64::from(!led.has_enough_replicas());
            lag = lag.max(led.replica_lag());
        }
        let figures = &self.metrics.cluster;
        figures.under_replicated.set(gauge(incomplete));
        figures.under_minimum.set(gauge(refusing));
        figures.replica_lag.set(gauge(lag));
        self.metrics.load.leaders.set(gauge(count));
        restless
    }

    async fn changes_wanted(
        &self,
        keys: Vec<PartitionKey>,
        session: Duration,
    ) -> (Vec<SlackChange>, Vec<InSyncChange>) {
        let at = now();
        let lag_max_ms = self
            .image
            .with(|image| image.settings().cluster.replica_lag_max_ms);
        let lag_max = Duration::from_millis(lag_max_ms.unsigned_abs());
        // The controller may grant longer leases than this node's settings say.
        let longest = self.image.with(|image| image.longest_lease());
        let session = session.max(longest.unwrap_or_default());
        let mut slacks = Vec::new();
        let mut changes = Vec::new();
        for key in keys {
            slacks.extend(self.slack_wanted(key));
            changes.extend(self.change_wanted(key, at, Waits { lag_max, session }));
            yield_if_needed().await;
        }
        (slacks, changes)
    }

    fn slack_wanted(&self, key: PartitionKey) -> Option<SlackChange> {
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
            let removes_replicas = !unneeded(image, key).is_empty();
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

    fn change_wanted(&self, key: PartitionKey, at: Instant, waits: Waits) -> Option<InSyncChange> {
        let mut led = self.partitions.led_mut(key)?;
        // A wait for a follower outside the ISR may have ended at the last look.
        led.update_high_watermark(key);
        led.tell_positions(key);
        let ends = (led.partition.log_end(), led.partition.high_watermark());
        let leader_epoch = led.partition.leader_epoch();
        let can_spare = led.has_enough_replicas();
        let may_rest = can_spare
            && ends.0 == ends.1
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
            let is_running = |node, broker_epoch| {
                let registration = image.registration(node);
                let is_same = registration.is_some_and(|now| now.broker_epoch == broker_epoch);
                let is_spared = can_spare && image.is_burden(key, place, node);
                let may_join =
                    image.replica_serves(place, node) && image.damage(key, node).is_none();
                is_same && may_join && !is_spared
            };
            replicas.replicas.prefer(place.replicas.first()?.node);
            let mut released = unneeded(image, key);
            if !planted::on("remove-replicas-with-slack") && replicas.replicas.has_slack() {
                released.clear();
            }
            if released.is_empty() {
                released.extend(image.slow_replica(key, place, in_sync_min));
            }
            let registered = |node: NodeId| Some(image.registration(node)?.broker_epoch);
            if released.contains(&place.leader)
                && !replicas.replicas.may_hand_over(ends.1, registered)
            {
                released.clear();
            }
            let hands_over = released.contains(&place.leader);
            replicas.replicas.release(released);
            let wanted = replicas
                .replicas
                .wanted(ends, at.since_start(), waits, is_running);
            let Some(wanted) = wanted else {
                if may_rest {
                    replicas.replicas.begin_rest(ends.0, at.since_start());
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

    /// Sends a command about these partitions. Their leaders may ask again after it.
    async fn ask(
        &self,
        controller: &impl Submit,
        command: Command,
        asked: impl Iterator<Item = (PartitionKey, LeaderEpoch)>,
    ) {
        let decision = controller.submit(command).await;
        let is_unknown = decision.is_err_and(|refusal| {
            matches!(
                refusal.code,
                ErrorCode::RequestTimedOut | ErrorCode::NotController
            )
        });
        for (key, leader_epoch) in asked {
            if let Some(mut led) = self.partitions.led_mut(key)
                && led.partition.leader_epoch() == leader_epoch
                && let ReplicaRole::Led(replicas) = &mut led.replicas
            {
                replicas.replicas.answered();
            }
        }
        if is_unknown {
            sleep(RETRY_AFTER).await;
        }
    }

    /// Has a partition looked at soon, because its ISR may have to change.
    pub(crate) fn look_at(&self, key: PartitionKey) {
        self.due.push(key);
    }
}
