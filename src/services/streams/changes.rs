//! Pauses, resumes, replaces, transfers and deletes stored queries.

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
use crate::lost_topics::LostTopic;
use crate::owner::Owner;
use crate::ownership::{has_lost_owner, new_owner, owner_is_deleted, password_mark};
use crate::replace::Replacement;
use crate::rights::{Visitor, no_query};
use crate::service::Service;
use crate::stopping::{LEAVE_WITHIN, stop_tasks};

/// The most of a worker's reason that is stored.
const REASON_BYTES_MAX: usize = 2_000;

/// A change that was checked.
enum QueryEdit {
    Replace(Box<Replacement>),
    Pause {
        reason: String,
        binds_tenant: bool,
    },
    Resume {
        state_bytes_max: Option<u64>,
        is_by_operator: bool,
        has_password: bool,
    },
    Transfer {
        owner: Owner,
        has_password: bool,
    },
    Delete,
}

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
    let mut notes = Vec::new();
    let edit = Box::pin(checked(service, visitor, &query, &action, &mut notes)).await?;
    decided(&query, &edit)?;
    if !dry_run {
        let key = key(&query.owner, &query.name);
        // The rights were checked for this query and its owner, and not for a later one.
        let decide = |stored: &Stored| match stored.get(&key) {
            Some(Some(now)) if now.id == query.id && now.owner == query.owner => {
                decided(now, &edit)
            }
            _ => Err(no_query(&name)),
        };
        service.catalogue.change(&key, decide).await?;
        match action {
            QueryAction::Pause => stop_tasks(service, &query).await?,
            QueryAction::Delete => notes = Box::pin(clean_up(service, visitor, query)).await,
            _ => {}
        }
    }
    Ok(QueryChange {
        dry_run,
        name,
        notes,
    })
}

async fn checked(
    service: &Service,
    visitor: &mut Visitor,
    query: &Arc<Definition>,
    action: &QueryAction,
    notes: &mut Vec<String>,
) -> Result<QueryEdit> {
    let name = visitor.name_of(query);
    let is_by_operator = query.owner.tenant != visitor.who.tenant;
    Ok(match *action {
        QueryAction::Pause if is_by_operator => {
            // A tenant may have a user of the operator's name.
            let reason = "an operator of the cluster paused it".to_owned();
            QueryEdit::Pause {
                reason,
                binds_tenant: true,
            }
        }
        QueryAction::Pause => QueryEdit::Pause {
            reason: format!("User:{} paused it", visitor.who.user),
            binds_tenant: false,
        },
        QueryAction::Resume { state_bytes_max } => {
            let check = |bytes| within("the limit of state in bytes", bytes, &STATE_BYTES);
            state_bytes_max.map(check).transpose()?;
            let has_password = password_mark(service, &query.owner).await?;
            // An owner who asks has another way to log in.
            if !query.owner.is(&visitor.who) && has_lost_owner(service, query).await? {
                return Err(RefusalKind::Conflict.because(format!(
                    "query {name} stays paused: {}",
                    owner_is_deleted(query)
                )));
            }
            Box::pin(LostTopic::refuse(service, query, &name)).await?;
            if let Some(reason) = query.paused.as_ref().filter(|_| query.is_paused_for_good()) {
                notes.push(format!("it will pause again: {reason}"));
            }
            QueryEdit::Resume {
                state_bytes_max,
                is_by_operator,
                has_password,
            }
        }
        QueryAction::Transfer { ref owner, host } => {
            let owner = new_owner(service, visitor, query, (owner, host)).await?;
            if query.paused.is_some() {
                notes.push(format!(
                    "it stays paused until `streambus query resume {name}`"
                ));
            }
            QueryEdit::Transfer {
                has_password: password_mark(service, &owner).await?,
                owner,
            }
        }
        QueryAction::Replace { ref sql } => {
            QueryEdit::Replace(Replacement::checked(service, visitor, query, sql, notes).await?)
        }
        QueryAction::Delete if is_by_operator => {
            return Err(RefusalKind::Forbidden.because(format!(
                "only its tenant deletes query {name}; `streambus query pause {name}` stops it"
            )));
        }
        QueryAction::Delete => QueryEdit::Delete,
    })
}

fn decided(query: &Definition, edit: &QueryEdit) -> Result<Decision> {
    let mut changed = query.clone();
    match edit {
        QueryEdit::Replace(replacement) => replacement.apply(&mut changed),
        QueryEdit::Delete => return Ok(Decision::Remove),
        QueryEdit::Pause {
            reason,
            binds_tenant,
        } => {
            changed.paused.get_or_insert_with(|| reason.clone());
            changed.is_paused_by_operator |= binds_tenant;
        }
        QueryEdit::Resume {
            is_by_operator: false,
            ..
        } if query.is_paused_by_operator => {
            return Err(RefusalKind::Forbidden.because(format!(
                "an operator of the cluster has paused query {}; ask an operator to resume it",
                query.name
            )));
        }
        QueryEdit::Resume {
            state_bytes_max,
            has_password,
            ..
        } => {
            (changed.paused, changed.is_paused_by_operator) = (None, false);
            changed.state_bytes_max = state_bytes_max.unwrap_or(query.state_bytes_max);
            changed.owner_has_password = *has_password;
        }
        QueryEdit::Transfer {
            owner,
            has_password,
        } => {
            (changed.owner, changed.owner_has_password) = (owner.clone(), *has_password);
        }
    }
    if changed == *query {
        return Ok(Decision::Keep);
    }
    changed.revision += 1;
    Ok(Decision::Put(Box::new(changed)))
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

    fn pause(binds_tenant: bool) -> QueryEdit {
        QueryEdit::Pause {
            reason: "bob".to_owned(),
            binds_tenant,
        }
    }

    fn resume(state_bytes_max: Option<u64>, is_by_operator: bool) -> QueryEdit {
        QueryEdit::Resume {
            state_bytes_max,
            is_by_operator,
            has_password: false,
        }
    }

    /// `None` if nothing changes.
    fn after(query: &Definition, edit: &QueryEdit) -> Option<Definition> {
        match decided(query, edit).unwrap() {
            Decision::Put(changed) => Some(*changed),
            _ => None,
        }
    }

    #[test]
    fn only_a_change_makes_a_revision_and_a_pause_keeps_the_first_reason() {
        let paused = sample();
        assert_eq!(after(&paused, &pause(false)), None);
        let running = after(&paused, &resume(Some(4_096), false)).unwrap();
        assert_eq!((running.revision, running.state_bytes_max), (3, 4_096));
        assert_eq!(after(&running, &resume(None, false)), None);
        let again = after(&running, &pause(false)).unwrap();
        assert_eq!(again.paused.as_deref(), Some("bob"));
        assert_eq!(again.owner, paused.owner);
    }

    #[test]
    fn an_operators_pause_binds_also_before_and_after_that_of_the_tenant() {
        let bound = after(&sample(), &pause(true)).unwrap();
        assert_eq!(after(&bound, &pause(false)), None);
        assert!(decided(&bound, &resume(None, false)).is_err());
        assert!(
            !after(&bound, &resume(None, true))
                .unwrap()
                .is_paused_by_operator
        );
    }
}
