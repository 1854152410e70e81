//! Inside a crate, modules use only the modules below them.

use crate::{assert_none, sources};

/// The modules of one folder.
struct Layers {
    folder: &'static str,
    /// The path of the folder's module.
    path: &'static str,
    /// Lowest first. A module may use those of lower rows, and not those of its own row.
    rows: &'static [&'static [&'static str]],
    /// Uses that are allowed although they go up: from, to, reason.
    exceptions: &'static [(&'static str, &'static str, &'static str)],
}

/// In an exception: from any module. In a row: all modules that no row names, which may use each
/// other.
const ANY: &str = "*";

const NODE: Layers = Layers {
    folder: "src/broker",
    path: "crate::",
    // The other folders are crates, so the compiler keeps their order.
    rows: &[&[ANY], &["node"], &["check"], &["lib"]],
    exceptions: &[],
};

const KAFKA: Layers = Layers {
    folder: "src/broker/kafka",
    path: "crate::",
    rows: &[
        &["fetch_reads", "read_position"],
        &["quiet_partitions", "share_loans"],
        &[
            "access",
            "fetch_sessions",
            "host",
            "in_flight",
            "limits",
            "response_memory",
        ],
        &["protection", "share_sessions"],
        &["guard", "request_memory", "routing", "session"],
        &["subscriptions", "tenancy"],
        &["listener", "quotas"],
        &["conn"],
        &["trace"],
        &["response"],
        &["close_reason"],
        &["answer"],
        &["broker"],
        &["throttling"],
        &["call", "stats"],
        &["api", "row"],
        &["dispatch"],
        &["connection"],
        &["lib", "testing"],
    ],
    exceptions: &[(
        "broker",
        "row",
        "a core holds the table, whose handlers take a call of that core",
    )],
};

const HANDLERS: Layers = Layers {
    folder: "src/broker/handlers",
    path: "crate::",
    rows: &[
        &["attributes", "response_room", "whole_topics"],
        &["together"],
        &["admin"],
        &[ANY],
        &["table"],
        &["lib"],
    ],
    exceptions: &[],
};

const STORAGE: Layers = Layers {
    folder: "storage/src",
    path: "crate::",
    rows: &[
        &["codec", "damage", "error", "key", "merge", "names"],
        &["observer", "retention", "samples", "scrub", "stats"],
        &["config"],
        &["wal"],
        &["salvage"],
        &["journal", "key_hash", "manifest", "memtable"],
        &["clean", "recent_keys"],
        &["key_scan", "table"],
        &["cache", "partition"],
        &["lane"],
        &["offline"],
        &["lib"],
    ],
    exceptions: &[(
        "config",
        "wal",
        "the smallest buffer depends on the sizes of the log's headers",
    )],
};

const SHARDS: Layers = Layers {
    folder: "shards/src",
    path: "crate::",
    rows: &[
        &["tuning"],
        &["affinity", "atomics", "probe", "resources", "rng", "sync"],
        &[
            "activity", "doorbell", "off_core", "polls", "ring", "seccomp",
        ],
        &["scheduler"],
        &["real_task"],
        &["task"],
        &["time"],
        &["heap", "heartbeat", "sockets", "timers"],
        &["ring_memory", "usage"],
        &["backend", "file_threads", "uring"],
        &["spin"],
        &["buffer", "epoll", "mesh"],
        &["dir_lock", "disk", "net", "stop"],
        &["node", "surviving"],
        &["sim"],
        &["lib"],
    ],
    exceptions: &[
        (ANY, "sim", "each module is real or simulated"),
        ("activity", "time", "it dates the stalls"),
        ("real_task", "spin", "it reports which tasks ran"),
        ("task", "spin", "a task inherits the queue of its parent"),
        ("uring", "spin", "it reports that work came"),
        ("file_threads", "spin", "it reports that work came"),
        ("time", "timers", "`sleep` uses the timers of the core"),
        ("ring_memory", "node", "it tries the rings of a node"),
    ],
};

#[test]
fn modules_use_only_those_below_them() {
    // Proves that no module reaches up or sideways, and that each exception is still needed.
    let mut breaches = Vec::new();
    for layers in [NODE, KAFKA, HANDLERS, STORAGE, SHARDS] {
        layers.check(&mut breaches);
    }
    assert_none("a module may use only those below it", &breaches);
}

impl Layers {
    fn row(&self, module: &str) -> Option<usize> {
        self.rows.iter().position(|row| row.contains(&module))
    }

    fn check(&self, breaches: &mut Vec<String>) {
        let folder = self.folder;
        let mut unneeded = self.exceptions.to_vec();
        for source in sources(folder) {
            let inside = &source.path[folder.len() + 1..];
            let module = inside.split(['/', '.']).next().unwrap_or("");
            if source.is_test() {
                continue;
            }
            let Some(own) = self.row(module).or(self.row(ANY)) else {
                let path = &source.path;
                breaches.push(format!("{path}: add `{module}` to tests/tidy/layers.rs"));
                continue;
            };
            let code: Vec<&str> = source.code().map(|(_, code)| code).collect();
            // This many `super` lead from this file to the folder.
            let depth = inside.trim_end_matches("/mod.rs").split('/').count();
            let code = code
                .join("\n")
                .replace(&format!(" {}", "super::".repeat(depth)), self.path);
            for used in modules_used(&code, self.path) {
                let goes_up = match self.row(used) {
                    Some(other) => other >= own,
                    None => self.row(ANY).is_some_and(|other| other > own),
                };
                if used == module || !goes_up {
                    continue;
                }
                let allowed = |(from, to, _): &(&str, &str, &str)| {
                    (*from == module || *from == ANY) && *to == used
                };
                if !self.exceptions.iter().any(allowed) {
                    breaches.push(format!("{}: {module} uses {used}", source.path));
                }
                unneeded.retain(|exception| !allowed(exception));
            }
        }
        for (from, to, _) in unneeded {
            breaches.push(format!("{folder}: {from} no longer uses {to}"));
        }
    }
}

/// The names after `path`, also those in braces.
fn modules_used<'a>(code: &'a str, path: &'a str) -> impl Iterator<Item = &'a str> {
    let first_word = |text| {
        let text = str::trim_start(text);
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_');
        &text[..end.unwrap_or(text.len())]
    };
    code.split(path).skip(1).flat_map(move |rest| {
        let (names, many) = match rest.strip_prefix('{') {
            Some(group) => (group.split(';').next().unwrap_or(group), usize::MAX),
            None => (rest, 1),
        };
        names.split(',').take(many).map(first_word)
    })
}
