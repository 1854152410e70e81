//! Finds the topics that match a regular expression, in short steps.

use std::rc::Rc;

use super::interests::Matches;
use super::pattern::Pattern;
use crate::groups::Topics;
use crate::groups::assign::Work;

/// The broker's own topics. Only an expression with two underscores in it matches them, because a
/// group that consumes its own commits would never reach the end.
const INTERNAL: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
/// The cost of compiling an expression and of matching a name, in units of [`Work`].
const COMPILE_WORK: usize = 4_096;
const NAME_WORK: usize = 2;
/// The [`Pattern::cost`] for one more unit. Ordinary expressions stay far below their worst case.
const COST_A_UNIT: usize = 128;

/// A search for the topics that match.
#[derive(Debug, Clone)]
pub(super) struct PatternSearch {
    pub(super) expression: Rc<str>,
    /// `None` if this version cannot read the expression, which came from the log.
    pattern: Option<Rc<Pattern>>,
    version: u64,
    found: Vec<Rc<str>>,
    /// The last name that was compared.
    last: String,
}

impl PatternSearch {
    pub(super) fn new(expression: &Rc<str>, topics: &dyn Topics, work: &mut Work) -> PatternSearch {
        work.done(COMPILE_WORK);
        PatternSearch {
            expression: expression.clone(),
            pattern: Pattern::parse(expression).ok().map(Rc::new),
            version: topics.version(),
            found: Vec::new(),
            last: String::new(),
        }
    }

    /// Continues the search. Returns the matching topics once all were compared.
    pub(super) fn step(&mut self, topics: &dyn Topics, work: &mut Work) -> Option<Matches> {
        if let Some(pattern) = &self.pattern {
            let all = self.expression.contains("__");
            let mut names = topics.names_after(&self.last);
            loop {
                if !work.is_left() {
                    return None;
                }
                let Some(name) = names.next() else {
                    break;
                };
                work.done(NAME_WORK + pattern.cost(name) / COST_A_UNIT);
                if pattern.matches(name) && (all || !INTERNAL.contains(&name)) {
                    self.found.push(name.into());
                }
                name.clone_into(&mut self.last);
            }
        }
        Some(Matches {
            topics: std::mem::take(&mut self.found).into(),
            version: self.version,
        })
    }
}
