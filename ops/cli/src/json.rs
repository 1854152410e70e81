//! What `--format=json` prints.
//!
//! A command shows the type of `streambus_operations::results` that its REST route shows. To add
//! fields, it flattens that type into a struct of its own. A command without a route declares a
//! struct next to its `run`.

use serde::Serialize;
use serde_json::json;

/// The result of a change, and whether the change was only rehearsed.
#[derive(Serialize)]
pub(crate) struct WithDryRun<T> {
    #[serde(flatten)]
    pub(crate) result: T,
    pub(crate) dry_run: bool,
}

/// Formats a result as one line. The keys of each object are sorted, so that the output does not
/// depend on the order of a struct's fields.
pub fn line(result: &impl Serialize) -> String {
    format!("{}\n", json!(result))
}

/// Formats results as one line with an array.
pub fn array(results: impl IntoIterator<Item = impl Serialize>) -> String {
    line(&results.into_iter().collect::<Vec<_>>())
}

/// The word that JSON has for a variant of an enum, so that a table can show the same word.
pub(crate) fn word(variant: impl Serialize) -> String {
    json!(variant).as_str().unwrap_or_default().to_owned()
}
