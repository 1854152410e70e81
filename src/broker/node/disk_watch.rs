//! Tells the controller how the disks of a node with several do.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_broker_shard::Shard;
use streambus_broker_shard::asks::{DiskTimes, LookAtDisks};
use streambus_metadata::commands::ReportDisks;
use streambus_metadata::{DiskState, NodeView};
use streambus_rules::slow_disks::SlowDisks;
use streambus_shards::sync::either;
use streambus_shards::{File, OpenOptions, now, sleep, timeout};

use super::prepare::Start;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A disk has failed after this many errors in a row. One may be transient.
const REFUSALS_MAX: u32 = 3;

/// Runs on core 0 until the node stops.
pub(super) async fn keep_watching(start: Arc<Start>, shard: Rc<Shard>) {
    let disks = &start.disks;
    let mut slow = SlowDisks::of_one_node();
    let mut states = vec![DiskState::Sound; disks.directories().len()];
    let mut failed = disks.failed();
    let mut refusals = vec![0; states.len()];
    while !shard.lifecycle.is_stopping() {
        let answers = shard
            .messenger
            .ask_all(&LookAtDisks {
                stop: failed.clone(),
            })
            .await;
        let Ok(answers) = answers.into_iter().collect::<Result<Vec<_>, _>>() else {
            return;
        };
        let mut times = DiskTimes::of_all(answers);
        for (nth, file) in disks.owner_files() {
            // A disk without writes shows its end only here.
            let opened = timeout(LOOK_EVERY, File::open(&file, OpenOptions::default())).await;
            let is_refused = matches!(opened, Ok(Err(error)) if error.is_of_device());
            refusals[nth] = if is_refused { refusals[nth] + 1 } else { 0 };
            times
                .failed
                .extend((refusals[nth] >= REFUSALS_MAX).then_some(nth));
        }
        if let Some(new) = times.failed.iter().find(|nth| !failed.contains(nth)) {
            // All cores stop using it before other nodes may lead.
            failed.push(*new);
            continue;
        }
        for nth in &failed {
            disks.fail(
                *nth,
                "a write has failed, or its file system does not answer",
            );
        }
        for (nth, time) in times.commits {
            let is_slow = slow.reported(nth, time, now().since_start());
            update_disk_state(&start, (nth, &mut states[nth]), is_slow, time);
        }
        if let Some(report) = shard.image(|image| news(&start, image, &states)) {
            // After a refusal, the next look reports again.
            let _ = shard.messenger.submit(report.into()).await;
        }
        let has_more = || (shard.space.failed().len() > failed.len()).then_some(());
        either(shard.lifecycle.watch_cluster(has_more), sleep(LOOK_EVERY)).await;
    }
}

fn update_disk_state(
    start: &Start,
    (nth, state): (usize, &mut DiskState),
    is_slow: Option<bool>,
    time: Duration,
) {
    let next = match is_slow {
        Some(true) if time == Duration::MAX => DiskState::Full,
        Some(true) => DiskState::Slow,
        Some(false) => DiskState::Sound,
        None => return,
    };
    if std::mem::replace(state, next) == next {
        return;
    }
    let directory = start
        .disks
        .directories()
        .nth(nth)
        .and_then(|it| it.to_str());
    if next == DiskState::Sound {
        tracing::info!(directory, "a disk has room and is fast again");
    } else {
        let state = next.as_str();
        tracing::warn!(
            directory,
            "a disk is {state}, so other replicas take over its work"
        );
    }
}

/// The report, if this start is registered and the metadata say something else.
fn news(start: &Start, image: &NodeView, states: &[DiskState]) -> Option<ReportDisks> {
    let node = image.node();
    let member = start.cluster.as_ref();
    let registered = image.registration(node)?;
    let before = image.disks(node);
    let disks = start.disks.report(registered.broker_epoch, states);
    // In a cluster, the control thread makes the first report of a start.
    let has_begun = member.is_none_or(|member| {
        member.registration.incarnation == registered.incarnation && image.serves(node)
    });
    (has_begun && before != Some(&disks)).then_some(ReportDisks { node, disks })
}
