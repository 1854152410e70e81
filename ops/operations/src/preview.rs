//! What an operation would destroy, and what depends on that.
//!
//! A preview changes nothing, and checks no request: make the operation's dry run first. It does
//! not fail for what it can't find out, because a broken topic must stay deletable. It lists that
//! in [`Preview::unknown`]. `ops/manual/previews.md` says which operations have a preview.
//!
//! | To find out | Look in |
//! |---|---|
//! | which changes of settings delete records | `cuts.rs`, `settings.rs` |
//! | how records are counted | `records.rs` |
//! | which queries, links and groups are named | `dependents.rs` |
//! | what an internal topic holds | `internal.rs` |
//! | the previews of all other operations | `removals.rs` |

mod cuts;
mod dependents;
mod internal;
mod records;
mod removals;
mod settings;
mod words;

use std::fmt::Display;
use std::time::Duration;

use serde::Serialize;
use utoipa::ToSchema;

use crate::int64::Int64;

/// How long a preview waits for a leader or a coordinator. A person waits for it.
const PATIENCE: Duration = Duration::from_secs(2);
/// The most dependents in a preview. A note counts the others.
const DEPENDENTS_MAX: usize = 100;

/// What an operation would destroy. Each text is a sentence for people.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Preview {
    /// What goes. It is empty if the operation destroys nothing.
    pub losses: Vec<String>,
    /// The most records that go. Null if that is unknown.
    pub records: Option<Int64>,
    /// What the operation means, such as a new value in words.
    pub notes: Vec<String>,
    /// The queries, links and groups that use what goes. At most 100.
    pub dependents: Vec<Dependent>,
    /// What could not be checked.
    pub unknown: Vec<String>,
}

/// A query, link or group that uses what an operation destroys.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Dependent {
    /// What it is.
    pub kind: DependentKind,
    /// Its name or id.
    pub name: String,
    /// How it depends, and what becomes of it.
    pub message: String,
}

/// What can depend on a topic or a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DependentKind {
    /// A stored query.
    Query,
    /// A link that mirrors into this cluster.
    Link,
    /// A group of any type.
    Group,
}

/// The preview of an operation that destroys nothing.
impl Default for Preview {
    fn default() -> Preview {
        Preview {
            losses: Vec::new(),
            records: Some(Int64(0)),
            notes: Vec::new(),
            dependents: Vec::new(),
            unknown: Vec::new(),
        }
    }
}

impl Preview {
    /// The preview of an operation that destroys one thing, and no records.
    pub fn of_loss(loss: impl Into<String>) -> Preview {
        Preview {
            losses: vec![loss.into()],
            ..Preview::default()
        }
    }

    /// Whether a person should confirm the operation.
    pub fn destroys(&self) -> bool {
        !self.losses.is_empty()
    }

    /// The result of a question, or `None` and a sentence that `what` is unknown.
    fn known<T>(&mut self, what: &str, answer: Result<T, impl Display>) -> Option<T> {
        let note = |why| self.unknown.push(format!("{what} can't be checked: {why}"));
        answer.map_err(note).ok()
    }

    fn add_dependents(&mut self, mut found: Vec<Dependent>) {
        let room = DEPENDENTS_MAX - self.dependents.len();
        if found.len() > room {
            let more = found.split_off(room).len();
            self.notes
                .push(format!("further dependents that are not named: {more}"));
        }
        self.dependents.extend(found);
    }
}
