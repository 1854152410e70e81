//! Inside a crate, modules use only the modules below them.

use crate::{assert_none, sources};

/// The modules of one folder.
struct Layers {
    folder: &'static str,
    /// Lowest first. A module may use those of lower rows, and not those of its own row.
    rows: &'static [&'static [&'static str]],
    /// Uses that are allowed although they go up: from, to, reason.
    exceptions: &'static [(&'static str, &'static str, &'static str)],
}

/// From any module.
const ANY: &str = "*";

const BROKER: Layers = Layers {
    folder: "src/broker",
    rows: &[
        &["config", "error"],
        &["peers"],
        &["control"],
        &["shard"],
        &["replication", "coordinators"],
        &["kafka"],
        &["node"],
        &["check"],
        &["lib"],
    ],
    exceptions: &[],
};

const STORAGE: Layers = Layers {
    folder: "storage/src",
    rows: &[
        &["codec", "damage", "error", "key", "merge", "names"],
        &["observer", "retention", "samples", "scrub", "stats"],
        &["config"],
        &["wal"],
        &["journal", "key_hash", "manifest", "memtable", "salvage"],
        &["clean"],
        &["table"],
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
    rows: &[
        &["atomics", "memory", "probe", "rng", "sync"],
        &["polls", "ring"],
        &["real_task"],
        &["task"],
        &["time"],
        &["heartbeat", "sockets", "timers"],
        &["ring_memory"],
        &["uring"],
        &["spin"],
        &["buffer", "mesh"],
        &["dir_lock", "disk", "net", "stop"],
        &["node"],
        &["sim"],
        &["lib"],
    ],
    exceptions: &[
        (ANY, "sim", "each module is real or simulated"),
        ("real_task", "spin", "it reports which tasks ran"),
        ("task", "spin", "a task inherits the queue of its parent"),
        ("uring", "spin", "it reports that work came"),
        ("time", "timers", "`sleep` uses the timers of the core"),
        ("ring_memory", "node", "it tries the rings of a node"),
    ],
};

#[test]
fn modules_use_only_those_below_them() {
    // Proves that no module reaches up or sideways, and that each exception is still needed.
    let mut breaches = Vec::new();
    for layers in [BROKER, STORAGE, SHARDS] {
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
            let Some(own) = self.row(module) else {
                let path = &source.path;
                breaches.push(format!("{path}: add `{module}` to tests/tidy/layers.rs"));
                continue;
            };
            let code: Vec<&str> = source.code().map(|(_, code)| code).collect();
            for used in modules_used(&code.join("\n")) {
                let goes_up = self.row(used).is_some_and(|other| other >= own);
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

/// The names after `crate::`, also those in braces.
fn modules_used(code: &str) -> impl Iterator<Item = &str> {
    let first_word = |text| {
        let text = str::trim_start(text);
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_');
        &text[..end.unwrap_or(text.len())]
    };
    code.split("crate::").skip(1).flat_map(move |rest| {
        let (names, many) = match rest.strip_prefix('{') {
            Some(group) => (group.split(';').next().unwrap_or(group), usize::MAX),
            None => (rest, 1),
        };
        names.split(',').take(many).map(first_word)
    })
}
