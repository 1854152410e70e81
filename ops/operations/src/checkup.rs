//! What a node in service says about itself. The metadata show a failure only after a session has
//! ended, and the full disk of a single node never.

use std::time::Duration;

use streambus_client::blocking::{Client, HealthProblem, LogDir};
use streambus_client::error::ClientError;

use crate::nodes::{Node, NodeState};

/// How long a node may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Enough to replace a connection that the node has closed.
const PATIENCE: Duration = Duration::from_millis(100);

const FULL_DISK: &str = "full_disk";
/// What leaves the cluster healthy. A node is weaker during the restarts that change security
/// settings, and each of those waits for a healthy cluster.
const OUTLIERS: [&str; 2] = ["outlier", "weaker_node"];
const NO_ANSWER: &str = "no_answer";

/// The answer of one node.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Checkup {
    /// Its own problems, or one with the code `no_answer`.
    pub problems: Vec<HealthProblem>,
    /// What has long been slow there, or is less secured than elsewhere. That may be by design, so
    /// it is no problem.
    pub outliers: Vec<HealthProblem>,
    /// Its data directories, if they were asked for.
    pub disks: Vec<LogDir>,
}

pub(crate) fn briefly<T>(client: &mut Client, ask: impl FnOnce(&mut Client) -> T) -> T {
    client.with_timeout(ANSWER_WITHIN, |client| client.with_patience(PATIENCE, ask))
}

impl Checkup {
    /// Asks a node for its problems, unless it is out of service.
    pub fn of(client: &mut Client, node: &Node) -> Checkup {
        let Some(broker) = node.brokers.first() else {
            return Checkup::default();
        };
        let problems = match briefly(client, |client| client.describe_health(broker.id)) {
            Ok(problems) => problems,
            // An earlier release has answered.
            Err(ClientError::Unsupported(_)) => Vec::new(),
            Err(error) => vec![HealthProblem {
                code: NO_ANSWER.to_owned(),
                is_severe: true,
                message: format!("it does not answer: {error}"),
            }],
        };
        let (outliers, problems) = problems
            .into_iter()
            .partition(|one| OUTLIERS.contains(&&*one.code));
        Checkup {
            problems,
            outliers,
            disks: Vec::new(),
        }
    }

    /// Also asks for its disks.
    pub fn with_disks(client: &mut Client, node: &Node) -> Checkup {
        let mut found = Checkup::of(client, node);
        if let Some(broker) = node.brokers.first().filter(|_| !found.is_silent()) {
            found.disks =
                briefly(client, |client| client.describe_disks(broker.id)).unwrap_or_default();
        }
        found
    }

    fn has(&self, code: &str) -> bool {
        self.problems.iter().any(|one| one.code == code)
    }

    /// Whether the metadata count it as in service, and it does not answer.
    pub(crate) fn is_silent(&self) -> bool {
        self.has(NO_ANSWER)
    }

    /// Whether it refuses records for lack of space.
    pub fn has_full_disk(&self) -> bool {
        self.has(FULL_DISK)
    }

    /// What it says about logs that it keeps, although they are no longer replicas.
    pub(crate) fn former_replicas(&self) -> Option<&str> {
        let found = self.problems.iter().find(|it| it.code == "former_replica");
        found.map(|it| &*it.message)
    }

    /// Whether it and another node in service do not reach each other.
    pub(crate) fn has_broken_link(&self) -> bool {
        self.has("broken_link")
    }

    /// Whether it has failed, or has lost its controller.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_silent()
            || self
                .problems
                .iter()
                .any(|one| one.code == "cluster" && one.is_severe)
    }

    /// The name of its state in all faces. `known` is the state in the metadata.
    pub fn state(&self, known: NodeState) -> &'static str {
        if self.is_silent() {
            "unreachable"
        } else if self.has_full_disk() {
            "full-disk"
        } else {
            known.as_str()
        }
    }
}
