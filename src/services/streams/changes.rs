//! Pauses, resumes and deletes stored queries.

use std::sync::Arc;
use std::time::Duration;

use streambus_client::driver::AsyncClient;
use streambus_proto::error_code::ErrorCode;
use tokio::time::{Instant, sleep};

use crate::calls::{QueryAction, QueryChange};
use crate::catalogue::{Decision, Stored};
use crate::create::{STATE_BYTES, within};
use crate::definition::{Definition, key};
use crate::error::{RefusalKind, Result};
use crate::owner::Owner;
use crate::rights::{Visitor, no_query};
use crate::service::Service;

/// How long a delete waits for the workers to leave. A dead one is removed after 3 s.
const LEAVE_WITHIN: Duration = Duration::from_secs(6);
/// The most of a worker's reason that is stored.
const REASON_BYTES_MAX: usize = 2_000;

pub(crate) async fn change(
    service: &Service,
    visitor: &mut Visitor,
    name: String,
    action: QueryAction,
    dry_run: bool,
) -> Result<QueryChange> {
    let query = visitor
        .find(&*service.catalogue.current().await?, &name)
        .await?;
    let is_of_other_tenant = query.owner.tenant != visitor.who.tenant;
    let verb = match action {
        QueryAction::Pause => "pause",
        QueryAction::Resume { state_bytes_max } => {
            let checked = |bytes| within("the limit of state in bytes", bytes, &STATE_BYTES);
            state_bytes_max.map(checked).transpose()?;
            "resume"
        }
        QueryAction::Delete if is_of_other_tenant => {
            return Err(RefusalKind::Forbidden.because(format!(
                "only its tenant deletes query {name}; `streambus query pause {name}` stops it"
            )));
        }
        QueryAction::Delete => "delete",
    };
    let mut notes = Vec::new();
    if !dry_run {
        visitor.log(verb, &query).await?;
        let key = key(&query.owner, &query.name);
        // A tenant may have a user of the operator's name.
        let user = if is_of_other_tenant {
            "an operator of the cluster"
        } else {
            &format!("User:{}", visitor.who.user)
        };
        // The rights were checked for this query, and not for a later one of its name.
        let decide = |stored: &Stored| match stored.get(&key) {
            Some(Some(now)) if now.id == query.id => Ok(decided(now, &action, user)),
            _ => Err(no_query(&name)),
        };
        service.catalogue.change(&key, decide).await?;
        if let QueryAction::Delete = action {
            notes = Box::pin(clean_up(service, visitor, query)).await;
        }
    }
    Ok(QueryChange {
        dry_run,
        name,
        notes,
    })
}

fn decided(query: &Definition, action: &QueryAction, user: &str) -> Decision {
    let mut changed = query.clone();
    match action {
        QueryAction::Delete => return Decision::Remove,
        QueryAction::Pause => {
            changed
                .paused
                .get_or_insert_with(|| format!("{user} paused it"));
        }
        QueryAction::Resume { state_bytes_max } => {
            changed.paused = None;
            changed.state_bytes_max = state_bytes_max.unwrap_or(query.state_bytes_max);
        }
    }
    if changed == *query {
        return Decision::Keep;
    }
    changed.revision += 1;
    Decision::Put(Box::new(changed))
}

/// Pauses a query for one of its workers. That worker may not have seen a later resume yet.
pub(crate) async fn halt(
    service: &Service,
    who: &Owner,
    (name, id, revision): (&str, &str, u64),
    reason: &str,
) -> Result<()> {
    let key = key(who, name);
    let decide = |stored: &Stored| match stored.get(&key) {
        Some(Some(now)) if now.owner.is(who) && now.id == id && now.revision == revision => {
            Ok(Decision::Put(Box::new(Definition {
                paused: Some(reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned()),
                revision: revision + 1,
                ..Definition::clone(now)
            })))
        }
        _ => Ok(Decision::Keep),
    };
    service.catalogue.change(&key, decide).await.map(drop)
}

/// Removes the groups and topics of a deleted query. Returns what is left, in words.
async fn clean_up(service: &Service, visitor: &mut Visitor, query: Arc<Definition>) -> Vec<String> {
    let plan = match service.sql.outline(&query).await {
        Ok(plan) => plan,
        Err(error) => return vec![format!("its topics and groups stay: {error}")],
    };
    let mut groups: Vec<_> = (0..plan.stages.len()).map(|at| query.group(at)).collect();
    let mut topics = query.own_topics(&plan);
    topics.push(query.side_topic());
    // The creator made them. An admin may have the rights that the creator has lost.
    if let Ok(mut creator) = service.connector(&query.owner).connect().await {
        remove(&mut creator, &mut groups, &mut topics).await;
    }
    if !query.owner.is(&visitor.who) {
        remove(&mut visitor.client, &mut groups, &mut topics).await;
    }
    let groups = groups.iter().map(|name| ("group", name));
    let left = groups.chain(topics.iter().map(|name| ("topic", name)));
    left.map(|(noun, name)| {
        format!("{noun} {name} stays; `streambus {noun} delete {name}` removes it")
    })
    .collect()
}

/// Deletes what it can, and keeps the names of the rest. Groups come first: once they are empty,
/// the tasks have ended their transactions.
async fn remove(client: &mut AsyncClient, groups: &mut Vec<String>, topics: &mut Vec<String>) {
    let deadline = Instant::now() + LEAVE_WITHIN;
    for group in std::mem::take(groups) {
        loop {
            let deleted = Box::pin(client.delete_group(&group)).await;
            match deleted.map_err(|error| error.code()) {
                Ok(()) | Err(Some(ErrorCode::GroupIdNotFound)) => break,
                Err(Some(ErrorCode::NonEmptyGroup)) if Instant::now() < deadline => {
                    sleep(Duration::from_millis(100)).await;
                }
                Err(_) => break groups.push(group),
            }
        }
    }
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let outcomes = Box::pin(client.delete_topics(&names)).await;
    for (name, outcome) in outcomes.unwrap_or_default() {
        if outcome
            .err()
            .is_none_or(|it| it.code == ErrorCode::UnknownTopicOrPartition)
        {
            topics.retain(|topic| *topic != name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::tests::sample;

    #[test]
    fn only_a_change_makes_a_revision_and_a_pause_keeps_the_first_reason() {
        let resume = |state_bytes_max| QueryAction::Resume { state_bytes_max };
        let paused = sample();
        assert!(matches!(
            decided(&paused, &QueryAction::Pause, "User:bob"),
            Decision::Keep
        ));
        let Decision::Put(running) = decided(&paused, &resume(Some(4_096)), "User:bob") else {
            panic!("no change");
        };
        assert_eq!((running.revision, running.state_bytes_max), (3, 4_096));
        assert!(matches!(
            decided(&running, &resume(None), "User:bob"),
            Decision::Keep
        ));
        let Decision::Put(again) = decided(&running, &QueryAction::Pause, "User:bob") else {
            panic!("no change");
        };
        assert_eq!(again.paused.as_deref(), Some("User:bob paused it"));
        assert_eq!(again.owner, paused.owner);
    }
}
