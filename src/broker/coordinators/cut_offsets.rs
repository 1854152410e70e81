//! Reads the offsets that transactions commit, for a cut.

use std::borrow::Cow;
use std::rc::Rc;

use streambus_broker_shard::remote_asks::{CutFindings, CutOffset};
use streambus_proto::tenant::{joined, split_marked};
use streambus_rules::groups::Groups;
use streambus_rules::transactions::CutTopics;
use streambus_shards::yield_if_needed;

use super::LISTED_BYTES_MAX;
use super::groups::GroupCoordinator;

/// The groups and offsets that are read without a yield, about 100 µs.
const STEP_ENTRIES: usize = 1_000;

/// The offsets that the transactional groups of a core have in these topics.
pub(super) async fn read(coordinator: &GroupCoordinator, topics: &CutTopics) -> CutFindings {
    let mut findings = CutFindings::default();
    let mut bytes = 0;
    for runtime in coordinator.runtimes_in_order() {
        let mut after = None;
        while let Ok((offsets, last)) =
            runtime.look(|rules| step(&rules.groups, after.as_deref(), topics))
        {
            bytes += offsets.iter().map(bytes_of).sum::<usize>();
            if bytes > LISTED_BYTES_MAX {
                return CutFindings::default();
            }
            findings.offsets.extend(offsets);
            after = last;
            if after.is_none() {
                let log = runtime.log();
                findings
                    .covered
                    .extend(log.is_current().then(|| log.key().index));
                break;
            }
            yield_if_needed().await;
        }
    }
    findings
}

fn bytes_of(one: &CutOffset) -> usize {
    size_of::<CutOffset>() + one.group.len() + one.topic.len() + one.metadata.len()
}

/// Reads some groups. Returns the last of them, unless no other follows.
fn step(
    groups: &Groups,
    after: Option<&str>,
    topics: &CutTopics,
) -> (Vec<CutOffset>, Option<Rc<str>>) {
    let mut found = Vec::new();
    let mut entries = 0;
    for (group, offsets) in groups.transactional_offsets(after) {
        let tenant = split_marked(group).map(|(tenant, _)| tenant);
        for one in offsets {
            entries += 1;
            // A tenant's group has its offsets under the names that the tenant knows.
            let own = one.position.topic;
            let stored = tenant.map_or(Cow::Borrowed(own), |id| joined(id, own).into());
            if topics.contains(&*stored) {
                found.push(CutOffset {
                    group: group.to_string(),
                    topic: stored.into_owned(),
                    partition: one.position.partition,
                    offset: one.position.offset,
                    leader_epoch: one.leader_epoch,
                    metadata: one.metadata.to_owned(),
                });
            }
        }
        entries += 1;
        if entries >= STEP_ENTRIES {
            return (found, Some(Rc::clone(group)));
        }
    }
    (found, None)
}
