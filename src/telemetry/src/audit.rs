//! Audit events, and the queue that takes them from the cores to their writer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use metrics::Counter;
use serde_json::{Map, Value};

use crate::registry::Registry;
use crate::{Doorbell, families};

/// The room beyond a full queue for those who are never refused: about 10,000 events.
const RESERVE_BYTES: usize = 4 << 20;

/// Who caused an event.
#[derive(Debug, Clone, Copy)]
pub struct Actor<'a> {
    /// The node that the client talks to.
    pub node: u16,
    /// The user's name. At a failed login, the name that the client claimed, if any.
    pub user: Option<&'a str>,
    /// Whether that is the name of a service of the cluster.
    pub is_service: bool,
    /// The client's address.
    pub address: SocketAddr,
    /// The listener that it connected to.
    pub listener: &'a str,
    /// The id that the client gave itself.
    pub client_id: &'a str,
}

/// One line of the audit log.
#[derive(Debug)]
pub struct AuditEvent<'a> {
    /// Milliseconds since 1970.
    pub time_ms: i64,
    /// `login`, `denial`, `grant` or `change`.
    pub kind: &'static str,
    /// Who caused it.
    pub actor: Actor<'a>,
    /// The fields of its kind, as an object.
    pub fields: Value,
}

impl AuditEvent<'_> {
    /// The event as JSON without a line break. The time and the kind come first.
    fn line(self) -> String {
        let actor = self.actor;
        let mut all = match self.fields {
            Value::Object(fields) => fields,
            _ => Map::new(),
        };
        let class = if actor.is_service { "Service" } else { "User" };
        let common = [
            ("node", actor.node.into()),
            (
                "principal",
                actor.user.map(|user| format!("{class}:{user}")).into(),
            ),
            (
                "address",
                actor.address.ip().to_canonical().to_string().into(),
            ),
            ("port", actor.address.port().into()),
            ("listener", actor.listener.into()),
            ("client_id", actor.client_id.into()),
        ];
        all.extend(common.map(|(name, value)| (name.to_owned(), value)));
        let rest = Value::Object(all).to_string();
        let time = rfc_3339(self.time_ms);
        let kind = self.kind;
        format!(r#"{{"time":"{time}","event":"{kind}",{}"#, &rest[1..])
    }
}

/// A time in UTC, such as `2031-02-03T04:05:06.007Z`. The calendar ends with the year 9999.
pub fn rfc_3339(time_ms: i64) -> String {
    let epoch = jiff::civil::datetime(1970, 1, 1, 0, 0, 0, 0);
    let time = epoch.saturating_add(jiff::SignedDuration::from_millis(time_ms));
    format!("{time:.3}Z")
}

/// The end of the queue that cores write to. It never waits.
#[derive(Debug)]
pub struct AuditQueue {
    lines: Sender<String>,
    /// Bytes of the lines that are not written yet.
    queued: Arc<AtomicUsize>,
    bytes_max: usize,
    refuses: bool,
    dropped: Counter,
    bell: Arc<Doorbell>,
}

/// The end of the queue that the writer reads.
#[derive(Debug)]
pub struct AuditLines {
    lines: Receiver<String>,
    queued: Arc<AtomicUsize>,
    written: Counter,
    bell: Arc<Doorbell>,
}

/// A queue for `bytes_max` bytes. If it `refuses`, [`AuditQueue::admits`] protects it instead of
/// dropping events.
pub fn audit_queue(
    registry: &Registry,
    bytes_max: usize,
    refuses: bool,
) -> (AuditQueue, AuditLines) {
    let (sender, lines) = channel();
    let queued = Arc::<AtomicUsize>::default();
    let counter = |result| registry.counter(families::AUDIT_EVENTS, &[("result", result)]);
    let queue = AuditQueue {
        lines: sender,
        queued: Arc::clone(&queued),
        bytes_max,
        refuses,
        dropped: counter("dropped"),
        bell: Arc::default(),
    };
    let written = counter("written");
    let bell = Arc::clone(&queue.bell);
    (
        queue,
        AuditLines {
            lines,
            queued,
            written,
            bell,
        },
    )
}

impl AuditQueue {
    fn is_full(&self) -> bool {
        self.queued.load(Ordering::Relaxed) >= self.bytes_max
    }

    /// Whether something that must be logged may begin.
    pub fn admits(&self) -> bool {
        !(self.refuses && self.is_full())
    }

    /// Adds the event of something that [`AuditQueue::admits`] allowed. A queue that refuses takes
    /// it even if it has become full, so it exceeds its limit by the requests in progress.
    pub fn record_admitted(&self, event: AuditEvent<'_>) {
        if self.refuses {
            self.push(event);
        } else {
            self.record(event);
        }
    }

    /// Adds the event of somebody who is never refused. A queue that refuses has a reserve for it.
    pub fn record_in_reserve(&self, event: AuditEvent<'_>) {
        if self.queued.load(Ordering::Relaxed) < self.bytes_max + RESERVE_BYTES {
            self.record_admitted(event);
        } else {
            self.dropped.increment(1);
        }
    }

    /// Adds an event, or drops and counts it if the queue is full.
    pub fn record(&self, event: AuditEvent<'_>) {
        if self.is_full() {
            self.dropped.increment(1);
        } else {
            self.push(event);
        }
    }

    fn push(&self, event: AuditEvent<'_>) {
        let line = event.line();
        self.queued.fetch_add(line.len(), Ordering::Relaxed);
        if self.lines.send(line).is_err() {
            self.dropped.increment(1);
        }
        self.bell.ring();
    }
}

impl AuditLines {
    /// Waits until a line was added since the last wait. The writer pauses between its waits, so
    /// that a core seldom has to wake it.
    pub fn added(&self) -> impl Future<Output = ()> {
        self.bell.rung()
    }

    /// Takes waiting lines, up to about `bytes_max`. They fill the queue until
    /// [`AuditLines::written`].
    pub fn take(&self, bytes_max: usize) -> Vec<String> {
        let mut lines = Vec::new();
        let mut bytes = 0;
        while bytes < bytes_max
            && let Ok(line) = self.lines.try_recv()
        {
            bytes += line.len();
            lines.push(line);
        }
        lines
    }

    /// Makes room for more lines.
    pub fn written(&self, lines: &[String]) {
        let bytes = lines.iter().map(String::len).sum();
        self.queued.fetch_sub(bytes, Ordering::Relaxed);
        self.written.increment(lines.len() as u64);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn event(user: &str) -> AuditEvent<'_> {
        let actor = Actor {
            is_service: false,
            node: 2,
            user: Some(user),
            address: "[::ffff:10.0.0.1]:5".parse().unwrap(),
            listener: "main",
            client_id: "c",
        };
        AuditEvent {
            time_ms: 951_868_799_007,
            kind: "login",
            actor,
            fields: json!({"result": "failure"}),
        }
    }

    #[test]
    fn an_event_is_one_line_whatever_the_client_sent() {
        let line = event("a\"}\n{").line();
        assert!(line.starts_with(r#"{"time":"2000-02-29T23:59:59.007Z","event":"login","#));
        let read: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(read["principal"], "User:a\"}\n{");
        assert_eq!(read["address"], "10.0.0.1");
        assert!(!line.contains('\n'));
        assert_eq!(rfc_3339(-1_000), "1969-12-31T23:59:59.000Z");
        assert_eq!(rfc_3339(i64::MAX), "9999-12-31T23:59:59.999Z");
        assert_eq!(rfc_3339(4_133_980_799_999), "2100-12-31T23:59:59.999Z");
    }

    #[test]
    fn a_full_queue_drops_or_refuses() {
        for (refuses, kept) in [(false, 1), (true, 2)] {
            let registry = Registry::new();
            let (queue, lines) = audit_queue(&registry, 10, refuses);
            queue.record_admitted(event("a"));
            queue.record_admitted(event("b"));
            queue.record(event("c"));
            let taken = lines.take(usize::MAX);
            assert_eq!((taken.len(), queue.admits()), (kept, !refuses));
            lines.written(&taken);
            assert!(queue.admits());
            let dropped = format!("{{result=\"dropped\"}} {}", 3 - kept);
            assert!(registry.render().contains(&dropped), "{refuses}");
        }
    }
}
