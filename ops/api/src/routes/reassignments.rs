//! Reassignments of single partitions, and elections of their leaders.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::{Client, Election};
use streambus_client::partition::TopicPartition;
use streambus_operations::preview::Preview;
use streambus_operations::reassignments;
use streambus_operations::reassignments::Holders;
use streambus_operations::results::{PartitionName, PlannedMove, broker_numbers};
use streambus_proto::ids::BrokerId;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::page::{Page, Paging, partition_key};
use crate::rights::Right;
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

/// The most partitions in one call.
const PARTITIONS_MAX: usize = 1_000;

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_reassignments, reassign))
        .routes(routes!(cancel_reassignment))
        .routes(routes!(elect_leaders))
}

#[derive(Serialize, ToSchema)]
struct Reassignment {
    topic: String,
    partition: i32,
    /// The brokers that get a replica.
    adding: Vec<i32>,
    /// Those that lose theirs once the new ones are in sync.
    removing: Vec<i32>,
}

/// The partitions that move.
#[utoipa::path(get, path = "/reassignments", tag = "reassignments", params(Paging), responses((status = 200, body = Page<Reassignment>)))]
async fn list_reassignments(session: Session, Params(paging): Params<Paging>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let all = client
            .moving_partitions()?
            .into_iter()
            .map(|one| Reassignment {
                topic: one.partition.topic.to_string(),
                partition: one.partition.index,
                adding: broker_numbers(&one.adding),
                removing: broker_numbers(&one.removing),
            });
        paging.of(all, |one| partition_key(&one.topic, one.partition))
    };
    session.run(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewMoves {
    #[schema(max_items = 1000)]
    moves: Vec<NewMove>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewMove {
    topic: String,
    partition: i32,
    /// Brokers of different nodes, the preferred leader first.
    to: Vec<i32>,
}

#[derive(Serialize, ToSchema)]
struct BegunMoves {
    dry_run: bool,
    moves: Vec<PlannedMove>,
}

fn check_count(count: usize) -> Result<(), ApiError> {
    let too_many = || ApiError::too_large(format!("name {PARTITIONS_MAX} partitions at most"));
    (count <= PARTITIONS_MAX).then_some(()).ok_or_else(too_many)
}

/// Begin to move partitions to other brokers. All moves are checked first.
#[utoipa::path(post, path = "/reassignments", tag = "reassignments", request_body = NewMoves, responses((status = 200, body = BegunMoves)))]
async fn reassign(session: Session, Body(new): Body<NewMoves>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        check_count(new.moves.len())?;
        Right::ADMIN.require(client)?;
        let moves = new.moves.into_iter().map(|one| {
            let to = Holders::Brokers(one.to.into_iter().map(BrokerId).collect());
            (TopicPartition::new(one.topic, one.partition), to)
        });
        let planned = reassignments::begin(client, moves.collect(), session.dry_run)?;
        let moves = planned.iter().map(PlannedMove::of).collect();
        Ok(BegunMoves {
            dry_run: session.dry_run,
            moves,
        })
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct ChangedPartitions {
    dry_run: bool,
    partitions: Vec<PartitionName>,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Preview>,
}

/// Cancel the reassignment of a partition.
#[utoipa::path(delete, path = "/reassignments/{topic}/{partition}", tag = "reassignments", responses((status = 200, body = ChangedPartitions)))]
async fn cancel_reassignment(
    session: Session,
    Names((name, index)): Names<(String, i32)>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let partition = TopicPartition::new(name, index);
        reassignments::cancel(client, &partition, session.dry_run)?;
        let partitions = vec![PartitionName::of(&partition)];
        Ok(ChangedPartitions {
            dry_run: session.dry_run,
            partitions,
            preview: None,
        })
    };
    session.run(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewElection {
    #[schema(max_items = 1000)]
    partitions: Vec<PartitionName>,
    /// Let any replica lead a partition that has no leader. Acknowledged records may be lost.
    unclean: Option<bool>,
}

/// Let the preferred replicas lead. The answer names the partitions that needed an election.
#[utoipa::path(post, path = "/elections", tag = "reassignments", request_body = NewElection, responses((status = 200, body = ChangedPartitions)))]
async fn elect_leaders(session: Session, Body(new): Body<NewElection>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        check_count(new.partitions.len())?;
        Right::ADMIN.require(client)?;
        let election = match new.unclean {
            Some(true) => Election::Unclean,
            _ => Election::Preferred,
        };
        let named = new.partitions.into_iter();
        let named = named.map(|one| TopicPartition::new(one.topic, one.partition));
        let needed = reassignments::elect(client, named.collect(), election, session.dry_run)?;
        let partitions = needed.iter().map(PartitionName::of).collect();
        Ok(ChangedPartitions {
            dry_run: session.dry_run,
            partitions,
            preview: session.preview(|| Preview::of_election(election, &needed)),
        })
    };
    session.run(work).await
}
