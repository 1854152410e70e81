//! Carries out many reassignments, a few at a time, and reports the progress.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::Duration;

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_settings::units::count;

use crate::nodes::ids;
use crate::survey::{Move, Plan, Survey};
use crate::{ErrorKind, Hint, Result};

/// How often to look whether partitions have moved.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The most partitions that are copied at a time, so that clients are served meanwhile.
const COPYING_MAX: usize = 50;
/// How often one reassignment is asked for. That outlasts the election of a controller.
const TRIES_MAX: usize = 40;

/// Gets a line about the progress twice a second. If it returns `false`, no further partition
/// begins to move.
pub type Watcher<'a> = dyn FnMut(&str) -> bool + 'a;

/// Moves partitions until `left` returns none. It returns those that are under way too.
pub(crate) fn carry_out(
    client: &mut Client,
    watcher: &mut Watcher<'_>,
    mut left: impl FnMut(&Survey) -> Result<Plan>,
) -> Result<()> {
    let mut tries: BTreeMap<TopicPartition, usize> = BTreeMap::new();
    loop {
        let survey = Survey::take(client)?;
        let left = left(&survey)?;
        if left.moves.is_empty() || !watcher(&progress(&survey, &left.moves)) {
            return Ok(());
        }
        let (mut moves, mut directories) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (at, to) in next(&survey, &left) {
            let name = &survey.partitions[*at].name;
            let asked = tries.entry(name.clone()).or_default();
            *asked += 1;
            if *asked > TRIES_MAX {
                return Err(ErrorKind::Conflict
                    .because(format!("{name} does not move to {}; try again", ids(to)))
                    .hinting(Hint::Health));
            }
            if survey.partitions[*at].target != *to {
                moves.push((name.clone(), Some(to.clone())));
            }
            for directory in left.directories_of(*at) {
                directories.entry(directory).or_default().push(name.clone());
            }
        }
        let mut outcomes = Vec::new();
        if !moves.is_empty() {
            outcomes = client.move_partitions(moves)?;
        }
        // A replica that was just added begins again in its directory, so nothing is copied twice.
        for ((broker, path), partitions) in directories {
            outcomes.extend(client.move_to_disk(*broker, path, partitions)?);
        }
        for (what, outcome) in outcomes {
            if let Some(refusal) = outcome.err().filter(|it| !may_pass(it.code)) {
                return Err(ClientError::Refused { what, refusal }.into());
            }
        }
        sleep(LOOK_EVERY);
    }
}

/// Whether the next look may find the topic deleted, or the cluster ready.
fn may_pass(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::EligibleLeadersNotAvailable
            | ErrorCode::NotController
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::KafkaStorageError
            | ErrorCode::RequestTimedOut
    )
}

/// The reassignments to ask for now. One that waits for a node copies nothing, so it holds up no
/// other.
fn next<'a>(survey: &Survey, plan: &'a Plan) -> Vec<&'a Move> {
    let left = &plan.moves;
    let has_begun = |(at, to): &&Move| survey.heads_for(*at, to, plan.directories_of(*at));
    let is_copying = |(at, _): &&Move| {
        let partition = &survey.partitions[*at];
        let has_running_target = partition.awaited.iter().any(|id| !survey.is_down(*id));
        partition.changes_lane || (partition.has_leader && has_running_target)
    };
    let copying = left.iter().filter(has_begun).filter(is_copying).count();
    let waiting = left.iter().filter(|one| !has_begun(one));
    waiting.take(COPYING_MAX.saturating_sub(copying)).collect()
}

/// How many partitions are left, and which nodes they wait for.
fn progress(survey: &Survey, left: &[Move]) -> String {
    let mut stuck = 0;
    let mut nodes = BTreeSet::new();
    for partition in left.iter().map(|(at, _)| &survey.partitions[*at]) {
        let needed = match (partition.has_leader, partition.is_moving) {
            (false, _) => &partition.replicas,
            // All is copied, and too few replicas are in sync.
            (true, true) if partition.awaited.is_empty() => &partition.target,
            (true, _) => &partition.awaited,
        };
        let down = needed.iter().filter(|id| survey.is_down(**id));
        let down: Vec<usize> = down.filter_map(|id| survey.node_of(*id)).collect();
        stuck += usize::from(!down.is_empty());
        nodes.extend(down.into_iter().map(|node| survey.nodes[node].number));
    }
    let all = count(left.len() as u64, "partition");
    let nodes: Vec<String> = nodes.iter().map(|node| format!("node {node}")).collect();
    match stuck {
        0 => format!("{all} to move"),
        _ => format!("{all} to move, {stuck} waiting for {}", nodes.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::tests::{ids, survey};

    #[test]
    fn only_reassignments_that_copy_hold_up_others() {
        // Node 2 is down. Each row: the first partitions, which are on their way to their first
        // broker, and the progress. Two more have not begun.
        type Row<'a> = ([&'a [i32]; 3], usize, &'a str);
        let stuck = "51 partitions to move, 49 waiting for node 2";
        let table: [Row<'_>; 3] = [
            ([&[1_000, 0], &[1_000], &[0]], 1, "51 partitions to move"),
            ([&[1_000, 2_000], &[1_000], &[2_000]], 2, stuck),
            ([&[2_000, 0], &[2_000], &[0]], 2, stuck),
        ];
        for (moving, begun, line) in table {
            let mut partitions = vec![moving; COPYING_MAX - 1];
            partitions.extend([[&[0][..], &[], &[]]; 2]);
            let survey = survey(&[1, 1, 0], &partitions);
            let new = [49, 50].map(|at| (at, ids(&[1_000])));
            let mut plan = Plan::default();
            plan.moves = new.to_vec();
            let left = survey.with_waiting(plan, |_| true);
            assert_eq!(next(&survey, &left).len(), begun, "{moving:?}");
            assert_eq!(progress(&survey, &left.moves), line);
        }
    }
}
