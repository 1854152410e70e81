//! Looks at each tiered replica of a core in turn, and begins what is due. It never waits for the
//! store or the controller, so one partition holds up no other.

use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::tables::TierFolder;
use streambus_metadata::tables::tier_heads::HeadChange;
use streambus_metadata::{Change, Delta};
use streambus_planted as planted;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::custody::TierExit;
use streambus_shards::{CoreId, Queue, now, sleep, spawn, spawn_in, timeout, yield_if_needed};
use streambus_telemetry::{PartitionProblem, PartitionTrouble};

use super::draft::TierLeader;
use super::log::TieredLog;
use super::reconcile::HeadCheck;
use super::replica::TierStatus;
use super::schedule::Orphans;
use super::sweep::keep_cleaning;
use crate::shard::hosted::HostedPartition;
use crate::shard::{Shard, gauge};

/// A look costs about a microsecond, and a fast producer fills several objects in this time.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How long a leader that restarts its log waits for the producers. An election needs no store.
const PRODUCERS_WAIT: Duration = Duration::from_secs(2);

/// A store counts as away once it has answered nothing for this long while a check waits.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How long a start waits for the checks, so that a fast store costs producers no retry.
const START_WAIT_MAX: Duration = Duration::from_millis(500);
const CHECK_LOOK: Duration = Duration::from_millis(5);

/// Lets the keeper run once a topic is tiered. Call this when the metadata are current.
pub(crate) async fn begin(shard: &Rc<Shard>) {
    shard.tiers.has_begun.set(true);
    start_if_needed(shard);
    let (keys, began) = (shard.tiers.keys.borrow().clone(), now());
    for key in keys {
        let waits = || {
            shard
                .partitions
                .led(key)
                .is_some_and(|it| it.awaits_store())
        };
        while waits() && began.elapsed() < START_WAIT_MAX {
            sleep(CHECK_LOOK).await;
        }
    }
}

/// Call this after each delta.
pub(in crate::shard) fn tend(shard: &Rc<Shard>, delta: &Delta) {
    start_if_needed(shard);
    let describes_topics = |change: &Change| {
        matches!(
            change,
            Change::TopicConfigsSet { .. }
                | Change::PartitionsAdded { .. }
                | Change::BrokerConfigsSet { .. }
        )
    };
    if delta.changes.iter().any(describes_topics) {
        for log in shard
            .tiers
            .keys
            .borrow()
            .iter()
            .filter_map(|key| shard.partitions.get(*key)?.tier.clone())
        {
            log.schedule.borrow_mut().is_described = false;
        }
    }
}

fn start_if_needed(shard: &Rc<Shard>) {
    if shard.image(|image| image.table::<TierFolder>().is_empty())
        || !shard.tiers.has_begun.get()
        || shard.tiers.has_keeper.replace(true)
    {
        return;
    }
    spawn_in(Queue::Background, keep(Rc::clone(shard))).detach();
}

async fn keep(shard: Rc<Shard>) {
    let (tiers, metrics) = (Rc::clone(&shard.tiers), &shard.metrics.tiers);
    let _deleting = spawn(async move { tiers.garbage.keep_deleting(&tiers.bucket).await });
    let _cleaning = (shard.core() == CoreId(0)).then(|| spawn(keep_cleaning(Rc::clone(&shard))));
    while !shard.lifecycle.is_stopping() {
        let keys: Vec<PartitionKey> = shard.tiers.keys.borrow().iter().copied().collect();
        let (mut all, mut stalled) = (TierStatus::default(), 0_u32);
        let mut conflicts = Vec::new();
        for key in keys {
            if let Some(one) = look(&shard, key) {
                conflicts.extend((one.state == "conflict").then_some(key));
                all.local_bytes += one.local_bytes;
                all.remote_bytes += one.remote_bytes;
                all.waiting_bytes += one.waiting_bytes;
                all.waited = all.waited.max(one.waited);
                stalled += u32::from(one.is_stalled);
            } else {
                shard.tiers.keys.borrow_mut().remove(&key);
            }
            yield_if_needed().await;
        }
        metrics.local_bytes.set(gauge(all.local_bytes));
        metrics.remote_bytes.set(gauge(all.remote_bytes));
        metrics.waiting_bytes.set(gauge(all.waiting_bytes));
        metrics.waiting_seconds.set(all.waited.as_secs_f64());
        metrics.stalled.set(stalled);
        let trouble = conflicts.first().map(|key| PartitionTrouble {
            kind: PartitionProblem::TierConflict,
            count: conflicts.len(),
            example: shard.image.name_of(*key),
        });
        shard.tiers.conflicts.replace(trouble);
        shard.tiers.cache.drop_idle();
        sleep(LOOK_EVERY.min(shard.tiers.settings.get().age / 2)).await;
    }
}

/// `None` if the partition is not tiered here.
fn look(shard: &Rc<Shard>, key: PartitionKey) -> Option<TierStatus> {
    let mut hosted = shard.partitions.get_mut(key)?;
    let log = hosted.tier.clone()?;
    if must_restart(&hosted)
        && !std::mem::replace(&mut log.schedule.borrow_mut().is_restarting, true)
    {
        spawn(restart(Rc::clone(shard), Rc::clone(&log))).detach();
    }
    if log.check() == HeadCheck::Awaited && !is_check_awaited(&log, &hosted) {
        log.set_check(HeadCheck::Deferred);
    }
    if !hosted.is_being_cut() && !hosted.is_behind_tier {
        hosted.follow_trim(key);
        log.free(shard, &mut hosted);
    }
    if !hosted.is_led() {
        let local_bytes = hosted.lane().size_bytes(key).unwrap_or(0);
        return Some(TierStatus {
            local_bytes,
            ..TierStatus::default()
        });
    }
    lead(shard, &log, &hosted);
    Some(shard.image(|image| hosted.tier_status(key, image)))
}

/// Whether producers should still wait for the check of a head. Taking records earlier loses none:
/// it only risks a conflict.
fn is_check_awaited(log: &TieredLog, hosted: &HostedPartition) -> bool {
    let mut schedule = log.schedule.borrow_mut();
    if !hosted.is_led() {
        schedule.awaited_since = None;
        // A record of the present epoch shows that its leader does not wait either.
        let last = || hosted.tail_at(log.key(), hosted.partition.log_end()).epoch;
        return !hosted.is_replicating() || last() != Some(hosted.role().epoch());
    }
    let since = *schedule.awaited_since.get_or_insert_with(now);
    if planted::on("tier-checks-by-the-clock") {
        return since.elapsed() < SILENCE_MAX;
    }
    log.tiers.bucket.silence_since(since) < SILENCE_MAX && !schedule.keeps_failing()
}

fn lead(shard: &Rc<Shard>, log: &Rc<TieredLog>, led: &HostedPartition) {
    let epoch = led.role().epoch();
    let leader = || TierLeader {
        shard: Rc::clone(shard),
        log: Rc::clone(log),
        epoch,
    };
    let may_begin = log.schedule.borrow().may_begin();
    let has_work = may_begin && leader().has_work(led);
    let exit = match shard.image(|image| led.tier_exit(log.key(), image)) {
        // A restored head may be wrong about what the store has.
        _ if matches!(log.check(), HeadCheck::Conflict(_)) || led.awaits_store() => None,
        Some(TierExit::Trim(start)) => Some(HeadChange::Trim(start)),
        Some(TierExit::Release) => Some(HeadChange::release()),
        Some(TierExit::Unheard(_) | TierExit::Late(..)) | None => None,
    };
    let mut schedule = log.schedule.borrow_mut();
    if let Some(change) = exit.filter(|_| !std::mem::replace(&mut schedule.is_exiting, true)) {
        let TierLeader { shard, log, .. } = leader();
        spawn(async move {
            log.change_head(&shard, epoch, change).await;
            log.schedule.borrow_mut().is_exiting = false;
        })
        .detach();
    }
    if has_work {
        schedule.is_busy = true;
        let leader = leader();
        spawn(async move {
            let mut worked = Ok(true);
            while matches!(worked, Ok(true)) {
                worked = leader.work().await;
                leader.log.schedule.borrow_mut().failure = None;
            }
            leader.log.schedule.borrow_mut().ended(worked.err());
        })
        .detach();
    } else if may_begin {
        schedule.ended(None);
    }
    if let Some((epoch, start)) = schedule.expired.take() {
        let TierLeader { shard, log, .. } = leader();
        // After a failure, the next round of retention finds the records again.
        spawn(async move {
            log.change_head(&shard, epoch, HeadChange::Trim(start))
                .await;
        })
        .detach();
    }
    if matches!(schedule.orphans, Orphans::SweptAt(at) if at <= now())
        && schedule.reconciled_in == Some(epoch)
        && !schedule.is_sweeping
    {
        (schedule.orphans, schedule.is_sweeping) = (Orphans::None, true);
        spawn(leader().sweep()).detach();
    }
}

/// Other replicas have had their chance to lead with more.
fn must_restart(hosted: &HostedPartition) -> bool {
    hosted.is_behind_tier && hosted.may_lead() && !hosted.is_being_cut()
}

/// Lets the log of a leader begin anew where the uploaded records end.
async fn restart(shard: Rc<Shard>, log: Rc<TieredLog>) {
    let (key, mut stored) = (log.key(), None);
    if !log.head().is_empty() {
        stored = timeout(PRODUCERS_WAIT, log.verify())
            .await
            .ok()
            .and_then(Result::ok);
    }
    log.schedule.borrow_mut().is_restarting = false;
    if let Some(mut hosted) = shard
        .partitions
        .get_mut(key)
        .filter(|hosted| must_restart(hosted))
    {
        let end = hosted.tier_head().settled_end();
        tracing::warn!(
            partition = shard.image.name_of(key),
            log_end = hosted.partition.log_end().0,
            offset = end.0,
            "the leader's log lacks uploaded records; it goes on after them"
        );
        let producers = stored.filter(|(at, _)| *at == end).unwrap_or_default().1;
        shard
            .replicas
            .cuts
            .restart_at(&mut hosted, key, (end, producers));
    }
}
