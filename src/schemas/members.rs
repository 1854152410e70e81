//! The names that a schema declares at any depth, so that a query's are checked without a record.

/// One step from a value to a part of it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathStep {
    /// To the member with this name, or else with this name in another case.
    Member(String),
    /// To each item of a list, or each value of a map.
    Each,
}

/// The members of an object, as a decoder names them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeclaredMembers {
    /// For each, its name and then its synonyms.
    pub names: Vec<Vec<String>>,
    /// Whether it can have no others.
    pub is_closed: bool,
}

/// The first choice that `is_called` accepts with the exact name, or else in another case.
pub(crate) fn best_match<T>(
    choices: impl Iterator<Item = T>,
    wanted: &str,
    is_called: impl Fn(&T, &dyn Fn(&str) -> bool) -> bool,
) -> Option<T> {
    let mut other_case = None;
    for choice in choices {
        if is_called(&choice, &|name| name == wanted) {
            return Some(choice);
        }
        if other_case.is_none() && is_called(&choice, &|name| name.eq_ignore_ascii_case(wanted)) {
            other_case = Some(choice);
        }
    }
    other_case
}
