//! What only one node knows: its load, its slow requests and its audit file.
//!
//! A thread of each node answers [`Question`]s about these. They reach it through the broker's API
//! `AskService`, so one node can show the whole cluster. Questions and answers are JSON.

mod audit_file;
pub(crate) mod history;
pub(crate) mod memory;
mod sample;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use streambus_operations::nodes::Node;
use streambus_proto::in_process::{Answering, Reporter};
use streambus_proto::messages::AskServiceRequest;
use streambus_runtime::{Service, ServiceThread, ThreadRefused};
use streambus_telemetry::Registry;
use tokio::sync::oneshot;

use crate::ApiError;
use crate::session::Session;
use history::History;
use sample::Sample;

pub(crate) use audit_file::{AuditFilter, AuditPosition, FoundEvents};

/// The time between samples while nobody asks. Each costs as much as a scrape of `/metrics`.
const SAMPLE_EVERY: Duration = Duration::from_secs(10);
/// A question takes a new sample if the last one is older.
const FRESH_FOR: Duration = Duration::from_millis(1_800);
/// The most questions that wait.
const WAITING_MAX: usize = 32;
/// How long a node may take to answer. The others are shown without it.
const PATIENCE: Duration = Duration::from_secs(4);

/// What one node asks another. Nodes of different releases exchange these, so only add to them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Question {
    /// Its cores, and its totals over this time, with marks on partial lags.
    MarkedLoad { last_ms: u64 },
    /// The rates and lags of its topics.
    Topics,
    /// The recent lag of a group.
    Lag { group: String },
    /// What its lags lack, and that of one group.
    LagGaps { group: Option<String> },
    /// Its latest slow requests.
    SlowRequests { limit: usize },
    /// The latest events of its audit file. Only nodes of 0.5 ask this, during an upgrade.
    AuditEvents(AuditFilter),
    /// The events of its audit files from a position on, as [`FoundEvents`].
    AuditPage {
        filter: AuditFilter,
        from: Option<AuditPosition>,
    },
}

/// Where a node finds its answers.
pub struct ReportSources {
    /// Its metrics.
    pub metrics: Registry,
    /// Whether to sample them also while nobody asks.
    pub keeps_history: bool,
    /// Its latest slow requests, up to a number.
    pub slow_requests: Box<dyn Fn(usize) -> Vec<Value> + Send>,
    /// Its audit file, if it writes one.
    pub audit_file: Option<PathBuf>,
}

type Asked = (Question, oneshot::Sender<Vec<u8>>);

struct Desk {
    questions: SyncSender<Asked>,
    _thread: ServiceThread,
}

impl Reporter for Desk {
    fn answer(&self, question: &[u8]) -> Answering {
        let (reply, answer) = oneshot::channel();
        if let Ok(question) = serde_json::from_slice(question) {
            // A full queue drops the sender, which is the answer "none".
            let _ = self.questions.try_send((question, reply));
        }
        Box::pin(async move { answer.await.ok() })
    }
}

/// Starts the thread that answers. It ends when the result is dropped.
///
/// # Errors
/// If the system refuses the thread.
pub fn start_reporter(sources: ReportSources) -> Result<Arc<dyn Reporter>, ThreadRefused> {
    let (questions, asked) = sync_channel(WAITING_MAX);
    let thread = Service::new("reports", &sources.metrics).supervise("reports", move |_| {
        keep_answering(&sources, &asked);
        Ok(())
    });
    Ok(Arc::new(Desk {
        questions,
        _thread: thread?,
    }))
}

fn keep_answering(sources: &ReportSources, asked: &Receiver<Asked>) {
    let began = Instant::now();
    let mut history = History::default();
    let mut sampled = None::<Instant>;
    let now_ms = || u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    loop {
        let next = if sources.keeps_history {
            let age = sampled.unwrap_or(began).elapsed();
            asked.recv_timeout(SAMPLE_EVERY.saturating_sub(age))
        } else {
            asked.recv().map_err(RecvTimeoutError::from)
        };
        if matches!(next, Err(RecvTimeoutError::Disconnected)) {
            return;
        }
        if sampled.is_none_or(|at| at.elapsed() >= FRESH_FOR) {
            sampled = Some(Instant::now());
            history.add(now_ms(), Sample::take(&sources.metrics));
        }
        let Some((question, reply)) = next.ok().filter(|(_, reply)| !reply.is_closed()) else {
            continue;
        };
        let answer = match question {
            Question::MarkedLoad { last_ms } => json!(history.load(now_ms(), last_ms)),
            Question::Topics => json!(history.topics()),
            Question::Lag { group } => json!(history.lag(now_ms(), &group)),
            Question::LagGaps { group } => json!(history.lag_gaps(now_ms(), group.as_deref())),
            Question::SlowRequests { limit } => json!((sources.slow_requests)(limit)),
            Question::AuditEvents(filter) => {
                let found = search_audit_files(sources, &filter, None);
                let events = found.map(|it| it.events.into_iter().map(|(_, event)| event));
                json!(events.map(Iterator::collect::<Vec<_>>))
            }
            Question::AuditPage { filter, from } => {
                json!(search_audit_files(sources, &filter, from))
            }
        };
        // The asker may have given up.
        let _ = reply.send(answer.to_string().into_bytes());
    }
}

/// `None` if a file cannot be read. The asker then names this node as silent.
fn search_audit_files(
    sources: &ReportSources,
    filter: &AuditFilter,
    from: Option<AuditPosition>,
) -> Option<FoundEvents> {
    let Some(path) = &sources.audit_file else {
        return Some(FoundEvents::default());
    };
    audit_file::search_files(path, filter, from)
        .inspect_err(|error| tracing::warn!(%error, "the audit log can't be read"))
        .ok()
}

/// The answers of all nodes.
pub(crate) struct Answers<T> {
    pub(crate) by_node: Vec<(i32, T)>,
    /// The nodes that are down, too slow, or of a release without this question.
    pub(crate) silent_nodes: Vec<i32>,
}

/// Asks all nodes at once, with the rights of a service. Check the caller's own right first.
///
/// A tenant gets no answers: they name only the topics and groups of the default tenant.
pub(crate) fn ask_all<T: DeserializeOwned + Send>(
    session: &Session,
    question: &Question,
) -> Result<Answers<T>, ApiError> {
    ask_all_but(session, question, &[])
}

/// As [`ask_all`], without some nodes.
pub(crate) fn ask_all_but<T: DeserializeOwned + Send>(
    session: &Session,
    question: &Question,
    skipped: &[i32],
) -> Result<Answers<T>, ApiError> {
    ask_each(session, skipped, &|_| question.clone())
}

/// As [`ask_all_but`], with a question for each node's number.
pub(crate) fn ask_each<T: DeserializeOwned + Send>(
    session: &Session,
    skipped: &[i32],
    question_for: &(dyn Fn(i32) -> Question + Sync),
) -> Result<Answers<T>, ApiError> {
    let mut nodes = match session.caller.principal.tenant() {
        None => Node::all(&mut session.seeing_all()?)?,
        Some(_) => Vec::new(),
    };
    nodes.retain(|node| !skipped.contains(&node.number));
    let service = Service::current().expect("calls run on the threads of a service");
    let ask = |node: &Node| -> Option<T> {
        service.adopt_thread();
        let broker = node.brokers.first()?.id;
        let backend = &session.api.backend;
        let mut client = backend
            .connect_within(session.as_service(), PATIENCE)
            .ok()?;
        client.metadata(Some(&[])).ok()?;
        let question = json!(question_for(node.number)).to_string();
        let request = AskServiceRequest {
            question: question.as_bytes().into(),
        };
        let reply = client.call(Some(broker), &request).ok()?;
        serde_json::from_slice(&reply.read().ok()?.answer).ok()
    };
    let mut answers = Answers {
        by_node: Vec::new(),
        silent_nodes: Vec::new(),
    };
    std::thread::scope(|scope| {
        let asking = nodes.iter().map(|node| (node, scope.spawn(|| ask(node))));
        for (node, asking) in asking.collect::<Vec<_>>() {
            match asking.join().ok().flatten() {
                Some(answer) => answers.by_node.push((node.number, answer)),
                None => answers.silent_nodes.push(node.number),
            }
        }
    });
    Ok(answers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_keep_their_golden_bytes() {
        let filter = AuditFilter {
            limit: 3,
            event: Some("login".to_owned()),
            search: None,
            before: None,
        };
        let group = "g".to_owned();
        let position = AuditPosition {
            file: "7-1".to_owned(),
            end: 9,
        };
        let found = FoundEvents {
            events: vec![(position.clone(), json!({}))],
            rest: None,
        };
        let golden = r#"{"events":[[{"file":"7-1","end":9},{}]],"rest":null}"#;
        assert_eq!(serde_json::to_string(&found).unwrap(), golden);
        for (question, golden) in [
            (
                Question::MarkedLoad { last_ms: 1 },
                r#"{"marked_load":{"last_ms":1}}"#,
            ),
            (Question::Topics, r#""topics""#),
            (Question::Lag { group }, r#"{"lag":{"group":"g"}}"#),
            (
                Question::LagGaps { group: None },
                r#"{"lag_gaps":{"group":null}}"#,
            ),
            (
                Question::SlowRequests { limit: 2 },
                r#"{"slow_requests":{"limit":2}}"#,
            ),
            (
                Question::AuditPage {
                    filter: filter.clone(),
                    from: Some(position.clone()),
                },
                r#"{"audit_page":{"filter":{"limit":3,"event":"login","search":null,"before":null},"from":{"file":"7-1","end":9}}}"#,
            ),
            (
                Question::AuditEvents(filter),
                r#"{"audit_events":{"limit":3,"event":"login","search":null,"before":null}}"#,
            ),
        ] {
            assert_eq!(serde_json::to_string(&question).unwrap(), golden);
            assert_eq!(serde_json::from_str::<Question>(golden).unwrap(), question);
        }
    }
}
