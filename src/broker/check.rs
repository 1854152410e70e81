//! What `streambus check` finds out about the machine, each finding with its remedy.
//!
//! It runs before a node or without one. It writes a probe beside the data and removes it.

mod data;
mod host;

use std::net::{TcpListener, UdpSocket};
use std::path::Path;

use streambus_broker_config::{
    CorePlan, LoadedConfig, executor_count, node_memory_bytes, wanted_backend,
};
use streambus_broker_control::founding::has_raft_id;
use streambus_broker_control::log::MetadataLog;
use streambus_shards::probe::UringRefused;
use streambus_shards::{Backend, choose_backend, memory_bytes, probe};

use streambus_security::NodeSecurity;
use streambus_security::advice::{self, Risk, Severity};
use streambus_settings::Config;
use streambus_settings::memory::MemoryBudget;
use streambus_settings::node::{Advertise, ListenerConfig};
use streambus_telemetry::os_reason;

use crate::node::{METADATA_DIR, check_open_files, new_lanes, refuse_in_use, take_listeners};

pub use host::host;

/// Older kernels can't prepare memory or place the workers of `io_uring`. Vendors add features
/// without changing the number, so a start tries each feature and refuses no version.
const KERNEL_GOOD: (u32, u32) = (5, 14);
/// The default limits allow 10,000 connections, and tables are open files too.
const OPEN_FILES_GOOD: u64 = 16_384;
/// From here on, librdkafka runs a hundred threads for three nodes.
const LARGE_NODE_CORES: usize = 16;

/// How a finding is.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// As it should be.
    Ok,
    /// It works, less well than it could.
    Warn,
    /// A node would not start, or would not be safe.
    Fail,
}

impl Verdict {
    /// The word shown.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Fail => "fail",
        }
    }
}

/// One thing looked at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What was looked at.
    pub name: &'static str,
    /// How it is.
    pub verdict: Verdict,
    /// What was found.
    pub found: String,
    /// What to do, unless it is as it should be.
    pub remedy: Option<&'static str>,
    /// Whether production can't afford this as a warning.
    pub is_vital: bool,
}

impl Finding {
    fn new(
        name: &'static str,
        found: impl Into<String>,
        judged: Option<(Verdict, &'static str)>,
    ) -> Self {
        let (verdict, remedy) = judged.map_or((Verdict::Ok, None), |(verdict, remedy)| {
            (verdict, Some(remedy))
        });
        Self {
            name,
            verdict,
            found: found.into(),
            remedy,
            is_vital: false,
        }
    }

    fn vital_if(self, is_vital: bool) -> Self {
        Self { is_vital, ..self }
    }
}

/// Tries what a start with these settings does, up to the first log file of a lane.
pub fn run(config: &Config, cores: usize) -> Vec<Finding> {
    let wanted = wanted_backend(config);
    let chosen = choose_backend(wanted, executor_count(config));
    let allowed = chosen.is_ok();
    let refusal = match &chosen {
        Ok(choice) => choice.refusal.as_ref(),
        Err(refused) => Some(refused),
    };
    let mut findings = vec![kernel(&probe::kernel_release())];
    findings.extend(io_uring(wanted, refusal));
    // As a start does, before it counts them.
    findings.push(open_files(config, cores, probe::raise_open_files()));
    findings.extend(file_size(config, probe::file_bytes_max()));
    findings.extend(budget(config, cores));
    findings.extend(data::directories(config, cores, allowed));
    findings.extend(addresses(config, cores));
    findings
}

/// Binds each address that a start binds, unless the node itself runs.
fn addresses(config: &Config, cores: usize) -> Vec<Finding> {
    if refuse_in_use(Path::new(&config.data.dir)).is_err() {
        return Vec::new();
    }
    let mut refusals = Vec::new();
    refusals.extend(
        take_listeners(config, cores)
            .err()
            .map(|error| error.to_string()),
    );
    let admin = config.admin.enabled.then_some(&config.admin.address);
    let registry = config.registry.address.as_ref();
    for (setting, address) in [("admin.address", admin), ("registry.address", registry)] {
        let Some(address) = address else { continue };
        if let Err(error) = TcpListener::bind(address) {
            let reason = os_reason(&error);
            refusals.push(format!("cannot listen on {setting}={address}: {reason}"));
        }
    }
    let failed = (
        Verdict::Fail,
        "stop what listens there, or name a free port on an address of this machine",
    );
    let finding = |refusal| Finding::new("listener", refusal, Some(failed));
    refusals.into_iter().map(finding).collect()
}

/// Fails if the process may not write a whole log file.
fn file_size(config: &Config, limit_bytes: u64) -> Option<Finding> {
    let needed_bytes = config.storage.wal_file_bytes;
    let found = format!("files may have {limit_bytes} bytes, and a log file has {needed_bytes}");
    let remedy = "raise it: `ulimit -f unlimited` or LimitFSIZE=infinity";
    (limit_bytes < needed_bytes)
        .then(|| Finding::new("file size", found, Some((Verdict::Fail, remedy))))
}

/// Warns if the settings allow more than the memory, as a start does.
fn budget(config: &Config, cores: usize) -> Option<Finding> {
    let divided_bytes = node_memory_bytes(&config.node);
    let lanes = u16::try_from(new_lanes(config, cores)).unwrap_or(u16::MAX);
    let budget = MemoryBudget::divide(&mut config.clone(), divided_bytes, cores, lanes);
    // `node.memory_bytes` may name more than the machine has. 0 means that this is unknown.
    let present_bytes = divided_bytes.min(memory_bytes());
    let allowed_bytes = budget.total_bytes() as u64;
    let found = format!(
        "the settings allow {} MiB, and the node has {} MiB",
        allowed_bytes >> 20,
        present_bytes >> 20
    );
    let remedy = "the kernel may end the node under load: lower node.memory_bytes, node.cores or the sizes in [storage], [tiering] and [limits], or add memory";
    (1..allowed_bytes)
        .contains(&present_bytes)
        .then(|| Finding::new("budget", found, Some((Verdict::Warn, remedy))))
}

/// What limits the CPUs and the memory of a node, and whether its cores fit into that.
pub fn resources(plan: &CorePlan) -> [Finding; 2] {
    let throttled = (
        Verdict::Warn,
        "cores wait for each other's CPU time: lower node.cores, or set it to 0",
    );
    let short = (
        Verdict::Warn,
        "give the node 256 MiB for each core, or lower node.cores",
    );
    let is_throttled = plan.cores > plan.usable_cpus();
    let is_short = plan.cores > plan.cores_in_memory();
    [
        Finding::new(
            "CPUs",
            plan.cpus_in_words(),
            is_throttled.then_some(throttled),
        ),
        Finding::new("memory", plan.memory_in_words(), is_short.then_some(short)),
    ]
}

/// The warnings about the settings.
pub fn settings(loaded: &LoadedConfig) -> Vec<Finding> {
    let judged = Some((Verdict::Warn, "correct it, or remove it"));
    let warnings = loaded.warnings.iter();
    warnings
        .map(|warning| Finding::new("settings", warning, judged).vital_if(true))
        .collect()
}

/// Whether clients can reach each core at its advertised address.
///
/// Behind a port forward or NAT they do only if the port of every core is forwarded, too.
pub fn listeners(config: &Config) -> Vec<Finding> {
    let shown = config.listeners.iter();
    shown
        .map(|(name, listener)| listener_addresses(name, listener))
        .collect()
}

/// What a client pays for the brokers of a large node, if no listener shows it as one.
pub fn brokers(config: &Config, cores: usize) -> Option<Finding> {
    let mut listeners = config.listeners.values();
    let is_costly =
        cores >= LARGE_NODE_CORES && listeners.all(|it| it.advertise == Advertise::Core);
    let remedy = "add a listener with advertise = \"node\" for librdkafka, share groups, and many small clients";
    is_costly.then(|| {
        let found = format!("a client needs up to {cores} connections and logins for this node");
        Finding::new("brokers", found, Some((Verdict::Warn, remedy)))
    })
}

/// Whether certificates and passwords can be loaded, and which combinations of settings are unsafe.
pub fn security(config: &Config) -> Vec<Finding> {
    let finding = |found: String, judged| Finding::new("security", found, judged);
    let loaded = match NodeSecurity::load(config) {
        Ok(loaded) => loaded,
        Err(reason) => {
            return vec![finding(
                reason.to_string(),
                Some((Verdict::Fail, "correct that setting or file")),
            )];
        }
    };
    let judge = |risk: &Risk| {
        let verdict = match risk.severity {
            Severity::RefusedInNewNode if may_be_member(config) => Verdict::Warn,
            Severity::Refused | Severity::RefusedInNewNode => Verdict::Fail,
            Severity::Warning => Verdict::Warn,
        };
        finding(risk.found.clone(), Some((verdict, risk.remedy))).vital_if(true)
    };
    let mut findings: Vec<_> = loaded.risks().iter().map(judge).collect();
    let now = std::time::SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default();
    for (setting, end) in loaded.expiries() {
        let verdict = match end.checked_sub(now.as_secs()) {
            None => Verdict::Fail,
            Some(left) if left <= config.security.tls_expiry_warning_ms / 1_000 => Verdict::Warn,
            Some(_) => continue,
        };
        let found = format!(
            "the certificate in {setting} {}",
            advice::expiry_in_words(end, now)
        );
        findings.push(finding(
            found,
            Some((verdict, "replace the file; no restart is needed")),
        ));
    }
    if findings.is_empty() {
        findings.push(finding(
            "no unsafe combination of settings".to_owned(),
            None,
        ));
    }
    findings
}

/// Whether the data directory is that of a cluster's member, or cannot be read. A running node has
/// the metadata open, so this looks only at the names of files.
fn may_be_member(config: &Config) -> bool {
    let metadata = Path::new(&config.data.dir).join(METADATA_DIR);
    match MetadataLog::is_in(&metadata) {
        Ok(has_log) => has_log && has_raft_id(&metadata),
        Err(_) => true,
    }
}

fn listener_addresses(name: &str, listener: &ListenerConfig) -> Finding {
    // Only an address of this machine can be bound.
    let is_own = |host: &str| UdpSocket::bind((host, 0)).is_ok();
    let host = listener.advertised_host.as_deref();
    let elsewhere = host.filter(|host| !is_own(host));
    let port = listener
        .advertised_port
        .filter(|port| *port != listener.port);
    let found = match (listener.advertise, elsewhere, port) {
        (Advertise::Node, ..) => format!("{name} shows the node as one broker"),
        (Advertise::Core, None, None) => format!("{name} shows each core where it listens"),
        (Advertise::Core, Some(host), _) => {
            format!("{name} shows each core at {host}, which is no address of this machine")
        }
        (Advertise::Core, None, Some(port)) => {
            format!("{name} shows port {port} and listens on {}", listener.port)
        }
    };
    let is_forwarded =
        listener.advertise == Advertise::Core && (elsewhere.is_some() || port.is_some());
    let remedy = "forward the port of every core as well, or set advertise = \"node\"";
    Finding::new(
        "listener",
        found,
        is_forwarded.then_some((Verdict::Warn, remedy)),
    )
}

fn kernel(release: &str) -> Finding {
    let mut numbers = release
        .split(['.', '-'])
        .map_while(|part| part.parse::<u32>().ok());
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    let old = (
        Verdict::Warn,
        "a node is slower on this kernel: run Linux 5.14 or later",
    );
    Finding::new("kernel", release, (version < KERNEL_GOOD).then_some(old))
}

/// Whether `io_uring` is allowed, and if so, whether its rings fit the locked memory.
fn io_uring(wanted: Option<Backend>, refusal: Option<&UringRefused>) -> Vec<Finding> {
    let finding = |found: &str, judged| Finding::new("io_uring", found, judged);
    if wanted == Some(Backend::Epoll) {
        return vec![finding("not used, because node.io is epoll", None)];
    }
    let allowed = finding("allowed", None);
    let mut findings = match refusal {
        None => vec![allowed, memlock(probe::memlock_bytes(), true)],
        Some(UringRefused::Memlock(_, bytes)) => vec![allowed, memlock(*bytes, false)],
        Some(refused) => {
            let remedy =
                "allow it (seccomp profile, kernel.io_uring_disabled=0), or set node.io=epoll";
            vec![finding(&refused.to_string(), Some((Verdict::Fail, remedy)))]
        }
    };
    let is_failed = |finding: &&mut Finding| finding.verdict == Verdict::Fail;
    if let (None, Some(failed)) = (wanted, findings.iter_mut().find(is_failed)) {
        failed.verdict = Verdict::Warn;
        failed.found = format!("a node falls back to epoll; {}", failed.found);
    }
    findings
}

fn memlock(bytes: u64, rings_fit: bool) -> Finding {
    let found = if bytes == u64::MAX {
        "unlimited".to_owned()
    } else {
        format!("{bytes} bytes")
    };
    let low = (
        Verdict::Fail,
        "raise it: `ulimit -l unlimited` or LimitMEMLOCK=infinity, or serve with fewer cores (node.cores)",
    );
    Finding::new("memlock", found, (!rings_fit).then_some(low))
}

fn open_files(config: &Config, cores: usize, limit: u64) -> Finding {
    let remedy = "raise it: `ulimit -n 65536` or LimitNOFILE=65536";
    let (found, judged) = if let Err(refusal) = check_open_files(config, cores, limit) {
        (refusal.to_string(), Some((Verdict::Fail, remedy)))
    } else {
        let is_low = limit < OPEN_FILES_GOOD;
        (limit.to_string(), is_low.then_some((Verdict::Warn, remedy)))
    };
    Finding::new("open files", found, judged).vital_if(true)
}

fn governor(name: Option<&str>) -> Finding {
    let slow = (
        Verdict::Warn,
        "set it: `cpupower frequency-set -g performance`",
    );
    let judged = name
        .is_some_and(|name| name != "performance")
        .then_some(slow);
    Finding::new(
        "CPU governor",
        name.unwrap_or("none (a virtual machine, or the firmware decides)"),
        judged,
    )
}

/// The findings for people, one a line and a remedy below where there is one.
pub fn to_text(findings: &[Finding]) -> String {
    use std::fmt::Write;
    findings.iter().fold(String::new(), |mut out, finding| {
        let verdict = finding.verdict.as_str();
        // Writing to a string does not fail.
        let _ = writeln!(out, "{verdict:<4}  {:<13}  {}", finding.name, finding.found);
        if let Some(remedy) = finding.remedy {
            let _ = writeln!(out, "      {:<13}  -> {remedy}", "");
        }
        out
    })
}

/// Whether a node may start here.
pub fn passed(findings: &[Finding]) -> bool {
    findings
        .iter()
        .all(|finding| finding.verdict != Verdict::Fail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(cores: usize, limit: u64) -> Finding {
        open_files(&Config::default(), cores, limit)
    }

    #[test]
    fn each_figure_is_judged_by_its_limits() {
        // Proves: the edges of every limit fall on the right side.
        let cases = [
            (kernel("5.13.19-generic"), Verdict::Warn),
            (kernel("5.14.0-503.el9.x86_64"), Verdict::Ok),
            (kernel("5.15.0-91-generic"), Verdict::Ok),
            (kernel("6.18.44"), Verdict::Ok),
            (kernel("unknown"), Verdict::Warn),
            (memlock(64 << 10, false), Verdict::Fail),
            (memlock(512 << 10, true), Verdict::Ok),
            (memlock(u64::MAX, true), Verdict::Ok),
            (files(1, 255), Verdict::Fail),
            (files(1, 256), Verdict::Warn),
            (files(64, 1_024), Verdict::Fail),
            (files(1, 16_384), Verdict::Ok),
            (governor(None), Verdict::Ok),
            (governor(Some("powersave")), Verdict::Warn),
            (governor(Some("performance")), Verdict::Ok),
        ];
        for (finding, wanted) in cases {
            assert_eq!(finding.verdict, wanted, "{finding:?}");
            assert_eq!(
                finding.remedy.is_some(),
                wanted != Verdict::Ok,
                "{finding:?}"
            );
        }
    }

    #[test]
    fn a_limit_below_the_size_of_a_log_file_fails() {
        let config = Config::default();
        let needed_bytes = config.storage.wal_file_bytes;
        assert_eq!(file_size(&config, needed_bytes), None);
        let finding = file_size(&config, needed_bytes - 1);
        assert_eq!(finding.map(|it| it.verdict), Some(Verdict::Fail));
    }

    #[test]
    fn more_cores_than_the_limits_allow_are_noticed() {
        let container = streambus_shards::Resources {
            quota_millicpus: Some(2_000),
            memory_bytes: 1 << 30,
            memory_is_limited: true,
        };
        let ok = Verdict::Ok;
        let warn = Verdict::Warn;
        for (cores, expected) in [(0, [ok, ok]), (3, [warn, ok]), (5, [warn, warn])] {
            let mut node = Config::default().node;
            node.cores = cores;
            let findings = resources(&CorePlan::new(&node, 64, container));
            assert_eq!(findings.map(|finding| finding.verdict), expected);
        }
    }

    #[test]
    fn cores_behind_a_forward_are_noticed() {
        // Proves that the check warns if cores are advertised at a port or host other than the
        // listener's own. It does not warn if the node is advertised, because a node has one port.
        let listener = |advertise, host: Option<&str>, port| ListenerConfig {
            advertise,
            advertised_host: host.map(str::to_owned),
            advertised_port: port,
            ..ListenerConfig::default()
        };
        let cases = [
            (listener(Advertise::Core, None, None), Verdict::Ok),
            (
                listener(Advertise::Core, Some("127.0.0.1"), None),
                Verdict::Ok,
            ),
            (listener(Advertise::Core, None, Some(9_092)), Verdict::Ok),
            (listener(Advertise::Core, None, Some(19_092)), Verdict::Warn),
            // An address for documentation: no machine has it.
            (
                listener(Advertise::Core, Some("203.0.113.5"), None),
                Verdict::Warn,
            ),
            (
                listener(Advertise::Node, Some("203.0.113.5"), Some(19_092)),
                Verdict::Ok,
            ),
        ];
        for (listener, wanted) in cases {
            let finding = listener_addresses("main", &listener);
            assert_eq!(finding.verdict, wanted, "{finding:?}");
        }
    }

    #[test]
    fn only_warnings_that_cost_records_are_vital() {
        assert!(files(1, 1_024).is_vital);
        assert!(!governor(Some("powersave")).is_vital);
    }

    #[test]
    fn a_large_node_is_advised_to_show_itself_as_one_broker_too() {
        let mut config = Config::default();
        assert!(brokers(&config, 15).is_none());
        assert!(brokers(&config, 16).is_some_and(|it| it.verdict == Verdict::Warn && !it.is_vital));
        let node = ListenerConfig {
            advertise: Advertise::Node,
            ..ListenerConfig::default()
        };
        config.listeners.insert("node".to_owned(), node);
        assert!(brokers(&config, 16).is_none());
    }

    #[test]
    fn findings_are_readable() {
        // Proves: one line a finding, its remedy below (golden).
        let text = to_text(&[memlock(u64::MAX, true), files(1, 2_000)]);
        assert_eq!(
            text,
            "ok    memlock        unlimited\n\
             warn  open files     2000\n      \
             \x20              -> raise it: `ulimit -n 65536` or LimitNOFILE=65536\n"
        );
        assert!(!passed(&[files(1, 64)]));
        assert!(passed(&[files(1, 2_000)]));
    }
}
