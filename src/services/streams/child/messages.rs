//! The first message of each conversation between a node and its SQL process.

use serde::{Deserialize, Serialize};
use streambus_sql::TaskStatus;

use super::Suspect;
use super::rows::SelectJob;
use crate::definition::Definition;
use crate::join_keys::JoinCheck;
use crate::names::SourceCheck;
use crate::outline::SourceFacts;
use crate::owner::Owner;
use crate::replace::Replacement;
use crate::sink_format::SinkCheck;
use crate::worker::Figures;

/// Work for the child. The node ends it by closing the conversation.
/// In its place, `None` is a probe: the child only closes the conversation.
#[derive(Serialize, Deserialize)]
pub(super) struct Order {
    /// Whose rights and turns it has.
    pub(super) owner: Owner,
    pub(super) suspect: Suspect,
    pub(super) job: Job,
}

/// Each answer is a `Result`.
#[derive(Serialize, Deserialize)]
pub(super) enum Job {
    /// Answers with an `Outline`.
    Outline { sql: String, version: u32 },
    /// Answers with `()`.
    CheckSink(SinkCheck),
    /// Answers with `()`.
    CheckJoins(JoinCheck),
    /// Answers with warnings.
    CheckSources(SourceCheck),
    /// Answers with `()`.
    CheckReplacement(Box<Replacement>),
    /// Answers with an `Explanation`.
    Explain {
        query: Box<Definition>,
        statuses: Option<Vec<TaskStatus>>,
        sources: SourceFacts,
    },
    /// Answers with `()` once it runs, and then with parts.
    Select(SelectJob),
    /// Takes part in a stored query, as the worker of this name. It has no answer.
    Run {
        query: Box<Definition>,
        worker: String,
    },
}

/// What the child wants of the node.
#[derive(Serialize, Deserialize)]
pub(super) enum ChildRequest {
    /// A Kafka connection as a user. The child cannot act as a service.
    Connect {
        owner: Owner,
        host: String,
        port: u16,
    },
    Count(Figures),
}
