//! The other subjects that an answer can tell something about.

use std::collections::BTreeSet;

use streambus_proto::inserted::Inserted;
use streambus_schemas::Reference;

use crate::state::State;
use crate::subject::{context_of, qualified};

/// The subjects that references in a context lead to, directly or not.
pub(crate) fn referenced<'a>(
    state: &State,
    context: &str,
    references: impl IntoIterator<Item = &'a Reference>,
) -> Vec<String> {
    let place = |context: &str, it: &Reference| (qualified(context, &it.subject), it.version);
    let mut open: Vec<_> = references
        .into_iter()
        .map(|it| place(context, it))
        .collect();
    let mut seen = BTreeSet::new();
    while let Some((subject, number)) = open.pop() {
        if seen.insert((subject.clone(), number))
            && let Some(version) = state.version(&subject, number)
        {
            let further = version.content.references.iter();
            open.extend(further.map(|it| place(context_of(&subject), it)));
        }
    }
    let mut names: Vec<String> = seen.into_iter().map(|(name, _)| name).collect();
    names.dedup();
    names
}

/// The subjects that a comparison of a new schema with the versions of a subject reads.
pub(crate) fn compared(state: &State, subject: &str, of_new: &[Reference]) -> Vec<String> {
    let stored = state
        .versions(subject)
        .flat_map(|(_, it)| &it.content.references);
    referenced(state, context_of(subject), stored.chain(of_new))
}

/// The subjects that refer to any version of this one.
pub(crate) fn referrers(state: &State, subject: &str) -> Vec<String> {
    let all = state
        .versions(subject)
        .flat_map(|(number, _)| state.referrers(subject, number));
    let names: BTreeSet<&str> = all.map(|(name, _)| name).inserted();
    names.into_iter().map(str::to_owned).collect()
}
