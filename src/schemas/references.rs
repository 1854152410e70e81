//! References from one schema to others.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};

use crate::SchemaError;

/// The most schemas that one schema may refer to, directly or not.
pub const DEPENDENCIES_MAX: usize = 1_000;
/// The most bytes of a schema together with all that it refers to.
pub const TOTAL_BYTES_MAX: usize = 8 << 20;

/// A reference, as the REST API has it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// What the schema calls it: an Avro name, the path of an import, or the URL in a `$ref`.
    pub name: String,
    /// The subject that holds it.
    pub subject: String,
    /// Its version in that subject.
    pub version: i32,
}

/// A schema that another one refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dependency {
    /// The name of the [`Reference`].
    pub name: String,
    /// The stored text.
    pub text: String,
}

/// Collects all schemas that `references` lead to. Each comes after those that it refers to.
/// `fetch` returns the text and the references of one schema.
///
/// # Errors
/// Those of `fetch`, and [`SchemaError::TooLarge`] past a limit.
pub fn dependencies<E: From<SchemaError>>(
    references: &[Reference],
    mut fetch: impl FnMut(&Reference) -> Result<(String, Vec<Reference>), E>,
) -> Result<Vec<Dependency>, E> {
    let mut found = Vec::new();
    let mut seen = HashSet::new();
    let mut bytes = 0;
    let mut open = vec![(None, Vec::from(references).into_iter())];
    while let Some((_, rest)) = open.last_mut() {
        let Some(reference) = rest.next() else {
            found.extend(open.pop().and_then(|(dependency, _)| dependency));
            continue;
        };
        if !seen.insert(reference.clone()) {
            continue;
        }
        let (text, further) = fetch(&reference)?;
        bytes += text.len();
        check_total(seen.len(), bytes)?;
        let name = reference.name;
        open.push((Some(Dependency { name, text }), further.into_iter()));
    }
    Ok(found)
}

pub(crate) fn check_total(count: usize, bytes: usize) -> Result<(), SchemaError> {
    if count > DEPENDENCIES_MAX {
        return Err(SchemaError::TooLarge(format!(
            "the schema refers to more than {DEPENDENCIES_MAX} others; merge some of them"
        )));
    }
    if bytes > TOTAL_BYTES_MAX {
        return Err(SchemaError::TooLarge(format!(
            "the schema and its references have more than {TOTAL_BYTES_MAX} bytes; refer to fewer or smaller schemas"
        )));
    }
    Ok(())
}
