//! Copies the state and the sinks of stored queries as they were at one instant.
//!
//! Each commit of a task writes to a changelog. So if no changelog grows during a pass, each commit
//! is in all copies or in none. A busy query is held until a pass succeeds. The sources are copied
//! later, so they have all that the queries have read.

use std::collections::BTreeSet;
use std::time::Duration;

use streambus_client::blocking::Client;
use streambus_proto::inserted::Inserted;
use streambus_streams::recovery;
use streambus_streams::recovery::ExportedQuery;

use crate::BackupError;
use crate::create::copies::Copies;
use crate::create::survey::Survey;
use crate::manifest::SavedQuery;
use crate::notes::{Notes, Omission};

/// The passes without a hold. They copy the bulk, so that a held query waits only for the rest.
const FREE_PASSES: u32 = 2;
const PASSES_MAX: u32 = 16;
/// Workers hear of a hold within half of this.
const HOLD_TAKES: Duration = Duration::from_secs(1);

/// Returns the queries, and the topics that must not be advanced any more.
pub(super) fn copy_outputs(
    client: &mut Client,
    copies: &mut Copies<'_>,
    queries: &[ExportedQuery],
) -> Result<(Vec<SavedQuery>, BTreeSet<String>), BackupError> {
    let outputs = queries
        .iter()
        .flat_map(|query| &query.outputs)
        .map(String::as_str)
        .collect();
    let mut held = BTreeSet::new();
    let restless = copy_until_still(client, copies, (queries, &outputs), &mut held);
    // A hold ends by itself, so a failure only delays the queries.
    let _ = held
        .into_iter()
        .try_for_each(|name| recovery::hold(client, name, false));
    let restless = restless?;
    let saved = queries.iter().map(|query| SavedQuery {
        name: query.name.clone(),
        definition: query.definition.clone(),
        sources: query.sources.iter().map(|(name, _)| name.clone()).collect(),
        outputs: query.outputs.clone(),
        flaw: restless
            .contains(&query.name)
            .then(|| "transactions in its topics did not end".to_owned()),
    });
    let outputs = outputs.into_iter().map(str::to_owned);
    Ok((saved.collect(), outputs.collect()))
}

/// Returns the queries whose copies may have a part of a commit.
fn copy_until_still(
    client: &mut Client,
    copies: &mut Copies<'_>,
    (queries, outputs): (&[ExportedQuery], &BTreeSet<&str>),
    held: &mut BTreeSet<String>,
) -> Result<BTreeSet<String>, BackupError> {
    let changelogs: BTreeSet<&str> = queries
        .iter()
        .flat_map(|query| &query.changelogs)
        .map(String::as_str)
        .inserted();
    let mut restless = BTreeSet::new();
    for pass in 0..PASSES_MAX {
        if pass >= FREE_PASSES {
            held.append(&mut restless);
            // Among many queries that commit now and then, another one would spoil each pass.
            if pass == PASSES_MAX / 2 {
                held.extend(queries.iter().map(|query| query.name.clone()));
            }
            held.iter()
                .try_for_each(|name| recovery::hold(client, name.clone(), true))?;
            std::thread::sleep(HOLD_TAKES);
        }
        let before = copies.bounds(client, |topic| changelogs.contains(topic))?;
        let open = copies.advance(client, |topic| outputs.contains(topic))?;
        let after = copies.bounds(client, |topic| changelogs.contains(topic))?;
        let grown = after.keys().filter(|one| before.get(one) != after.get(one));
        let moving: BTreeSet<&str> = grown.chain(&open).map(|one| &*one.topic).inserted();
        let is_moving =
            |query: &&ExportedQuery| query.outputs.iter().any(|topic| moving.contains(&**topic));
        restless = queries
            .iter()
            .filter(is_moving)
            .map(|query| query.name.clone())
            .collect();
        if restless.is_empty() {
            break;
        }
    }
    Ok(restless)
}

/// Marks the queries that lack a topic, and reports all that cannot continue.
pub(super) fn check_topics(
    saved: &mut [SavedQuery],
    survey: &Survey,
    copies: &Copies<'_>,
    notes: &mut Notes<'_>,
) {
    for (saved, query) in saved.iter_mut().zip(&survey.queries) {
        let is_other = |(name, id): &&(String, String)| {
            let view = survey.contents.views.iter().find(|view| view.id == *id);
            let (name, id) = view.map_or((name, id), |view| (&view.base, &view.base_id));
            copies
                .whole_topic(name)
                .is_none_or(|found| found.to_string() != *id)
        };
        let source = query.sources.iter().find(is_other).map(|(name, _)| name);
        let output = query
            .outputs
            .iter()
            .find(|name| copies.whole_topic(name).is_none());
        if let Some(topic) = source.or(output) {
            saved.flaw = Some(format!(
                "the backup does not have topic {topic} as the query knew it"
            ));
        }
        if let Some(reason) = saved.flaw.clone() {
            notes.omit(Omission::QueryState {
                name: query.name.clone(),
                reason,
            });
        }
    }
}
