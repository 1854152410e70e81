//! The JSON of commands. It has the keys of the REST API, because both show the same results.

use serde::Serialize;
use serde_json::{Value, json};

/// A result with the keys that released commands print as well. Each pair has such a key, and the
/// key whose value it repeats.
pub(crate) fn with_old_keys(result: &impl Serialize, keys: &[(&str, &str)]) -> Value {
    let mut object = json!(result);
    for (old, current) in keys {
        object[old] = object[current].clone();
    }
    object
}
