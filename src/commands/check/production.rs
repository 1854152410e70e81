//! `streambus check --production`: what a node and its cluster need before they hold real records.
//!
//! A line fails if the loss of one machine, or a stranger on the network, can cost records. It
//! warns if an incident would only be harder to see or to end.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use streambus::check::Finding;
use streambus::check::Verdict::{self, Fail, Warn};
use streambus_operations::readiness::ClusterReadiness;
use streambus_settings::Config;
use streambus_settings::security::{AuditOutput, ClientAuth};
use streambus_settings::topics::{DEFAULT_REPLICATION_FACTOR, IN_SYNC_MIN};

/// The most topics or nodes that a line names.
const NAMED_MAX: usize = 5;

/// A problem: whether it is there, how bad it is, what was found, and the remedy.
type Rule = (bool, Verdict, String, &'static str);

fn rule(is_there: bool, verdict: Verdict, found: impl Into<String>, remedy: &'static str) -> Rule {
    (is_there, verdict, found.into(), remedy)
}

/// A line for each problem that is there, or else one line with `sound`.
fn findings_of(
    name: &'static str,
    sound: &str,
    rules: impl IntoIterator<Item = Rule>,
) -> Vec<Finding> {
    let finding = |verdict, found, remedy| Finding {
        name,
        verdict,
        found,
        remedy,
        is_vital: false,
    };
    let problems = rules.into_iter().filter(|rule| rule.0);
    let mut findings: Vec<Finding> = problems
        .map(|(_, verdict, found, remedy)| finding(verdict, found, Some(remedy)))
        .collect();
    if findings.is_empty() {
        findings.push(finding(Verdict::Ok, sound.to_owned(), None));
    }
    findings
}

/// Turns those warnings of the ordinary check into failures that production can't afford. A
/// certificate that expires soon stays a warning: the node still works.
pub(super) fn tighten(findings: &mut [Finding]) {
    for finding in findings.iter_mut().filter(|one| one.verdict == Warn) {
        if finding.is_vital {
            finding.verdict = Fail;
        }
    }
}

/// Judges the settings of a node. `space` is the size and the free bytes of its file system.
pub(super) fn node(config: &Config, space: Option<(u64, u64)>) -> Vec<Finding> {
    let build = rule(
        cfg!(debug_assertions),
        Warn,
        "this is a debug build",
        "use the binary of `cargo build --release`",
    );
    let lines = [
        findings_of("build", "a release build", [build]),
        findings_of("data", "an absolute path with room", data(config, space)),
        findings_of("quorum", "a cluster with racks", quorum(config)),
        findings_of("new topics", "survive a lost node", new_topics(config)),
        findings_of("access", "TLS, logins, ACLs and audit", access(config)),
        findings_of("monitoring", "can see this node", monitoring(config)),
    ];
    lines.concat()
}

fn data(config: &Config, space: Option<(u64, u64)>) -> [Rule; 5] {
    let (capacity, free) = space.unwrap_or((0, u64::MAX));
    let relative = config
        .data
        .directories()
        .into_iter()
        .find(|dir| Path::new(dir).is_relative());
    let dir = relative.unwrap_or_default();
    let reserve = config.storage.min_free_bytes;
    [
        rule(
            relative.is_some(),
            Fail,
            format!("{dir} depends on the directory that the node starts in"),
            "set data.dir to an absolute path",
        ),
        rule(
            !config.data.must_exist,
            Warn,
            "without its mounts, the node starts as a new one",
            "create the data directories inside their mounts, and set data.must_exist = true",
        ),
        rule(
            free < reserve,
            Fail,
            format!("{free} bytes are free, less than storage.min_free_bytes={reserve}"),
            "make room, or the node refuses all records",
        ),
        rule(
            free >= reserve && free < capacity / 5,
            Warn,
            format!("{free} of {capacity} bytes are free"),
            "keep a fifth free, for merges and for the replicas of a failed node",
        ),
        rule(
            config.storage.scrub_bytes_per_second == 0,
            Warn,
            "no table is verified in the background",
            "remove storage.scrub_bytes_per_second, so that damage is found while replicas exist",
        ),
    ]
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

fn has_loopback_host(address: &str) -> bool {
    let parts = address.rsplit_once(':');
    parts.is_some_and(|(host, _)| is_loopback(host))
}

fn quorum(config: &Config) -> [Rule; 5] {
    let address = config.cluster.address.as_deref();
    let voters = config.cluster.voters;
    [
        rule(
            address.is_none(),
            Fail,
            "the node is alone, so its disk has the only replica of each record",
            "set cluster.address and cluster.seeds on three nodes",
        ),
        rule(
            address.is_some_and(has_loopback_host),
            Fail,
            "cluster.address is on loopback, so all nodes share one machine",
            "give each node a machine, and an address that the others reach",
        ),
        rule(
            voters < 3,
            Fail,
            format!("cluster.voters={voters} survives no failure"),
            "set it to 3 or 5",
        ),
        rule(
            voters > 3 && voters.is_multiple_of(2),
            Warn,
            format!("cluster.voters={voters} survives no more failures than one voter less"),
            "choose an odd number",
        ),
        rule(
            address.is_some() && config.node.rack.is_none(),
            Warn,
            "the node has no rack, so all replicas of a partition may share a zone",
            "set node.rack on all nodes",
        ),
    ]
}

fn new_topics(config: &Config) -> [Rule; 4] {
    // Where the file says nothing, a new topic gets three replicas, two of them in sync.
    let stated = config.by_kafkas_names();
    let factor = config.topics.default_replication_factor;
    [
        rule(
            stated.contains_key(DEFAULT_REPLICATION_FACTOR) && factor < 3,
            Fail,
            format!("topics.default_replication_factor={factor}"),
            "remove it, or set it to 3",
        ),
        rule(
            stated.contains_key(IN_SYNC_MIN) && config.topic_defaults.min_insync_replicas < 2,
            Fail,
            "topics.min_insync_replicas=1 acknowledges records that only one node has",
            "remove it, or set it to 2",
        ),
        rule(
            config.topic_defaults.unclean_leader_election_enable,
            Fail,
            "unclean elections may discard acknowledged records",
            "remove topics.unclean_leader_election_enable; allow it for single topics",
        ),
        rule(
            config.topics.auto_create_topics_enable,
            Warn,
            "a client that misspells a topic creates it",
            "set topics.auto_create_topics_enable = false",
        ),
    ]
}

fn access(config: &Config) -> Vec<Rule> {
    let mut rules = vec![
        rule(
            config.listeners.values().all(|one| is_loopback(&one.host)),
            Warn,
            "all listeners are on loopback, so only this machine can connect",
            "set the host of a listener",
        ),
        rule(
            !config.security.authorize,
            Fail,
            "ACLs are off",
            "set security.authorize; `streambus security init` writes such settings",
        ),
        rule(
            config.audit.output == AuditOutput::Off,
            Warn,
            "there is no audit log, so nobody can tell who did what",
            "set audit.output",
        ),
    ];
    for (name, listener) in config
        .listeners
        .iter()
        .filter(|(_, one)| !is_loopback(&one.host))
    {
        rules.push(rule(
            listener.tls_cert_file.is_none(),
            Fail,
            format!("listener {name} has no TLS"),
            "set its tls_cert_file and tls_key_file",
        ));
        rules.push(rule(
            listener.sasl.0.is_empty() && listener.tls_client_auth != ClientAuth::Required,
            Fail,
            format!("listener {name} needs no login"),
            "set its sasl, or tls_client_auth = \"required\"",
        ));
    }
    rules
}

fn monitoring(config: &Config) -> [Rule; 4] {
    let admin = &config.admin;
    let level = &config.log.level;
    let is_verbose = |part: &str| {
        let level = part.rsplit('=').next().unwrap_or(part).trim();
        ["debug", "trace"]
            .iter()
            .any(|one| level.eq_ignore_ascii_case(one))
    };
    [
        rule(
            !admin.enabled,
            Fail,
            "the admin server is off, so there are no metrics and no health",
            "remove admin.enabled",
        ),
        rule(
            admin.enabled && has_loopback_host(&admin.address),
            Warn,
            format!("only this machine reaches the metrics at {}", admin.address),
            "scrape them from this machine, or set admin.address",
        ),
        rule(
            config.metrics.groups_max == 0,
            Warn,
            "the lag of groups is not measured",
            "remove metrics.groups_max",
        ),
        rule(
            level.split(',').any(is_verbose),
            Warn,
            format!("log.level={level} logs single requests"),
            "set it to info",
        ),
    ]
}

/// The first names, and the number of the others.
fn named<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let rest = (more > 0).then(|| format!("and {more} more"));
    let shown = names.take(NAMED_MAX).cloned().chain(rest);
    shown.collect::<Vec<_>>().join(", ")
}

/// Judges a running cluster. Its problems are `verdict`.
pub(super) fn cluster(found: &ClusterReadiness, verdict: Verdict) -> Vec<Finding> {
    let nodes = [
        rule(
            !found.has_controller,
            verdict,
            "no controller answers, so the topics were not checked",
            "start the voters, and check the network between them",
        ),
        rule(
            found.voters < 3,
            verdict,
            format!("voters: {}; the cluster survives no failure", found.voters),
            "add nodes until three vote",
        ),
        rule(
            !found.nodes_not_running.is_empty(),
            verdict,
            format!(
                "not in full service: {}",
                named(found.nodes_not_running.iter())
            ),
            "see `streambus cluster health`",
        ),
    ];
    let topics = |names: &BTreeSet<String>, what: &str, remedy| {
        let found = format!("{what}: {}", named(names.iter()));
        rule(!names.is_empty(), verdict, found, remedy)
    };
    let topics = [
        topics(
            &found.few_replicas,
            "fewer than three replicas",
            "run `streambus topic alter TOPIC --replication-factor=3`",
        ),
        topics(
            &found.one_in_sync,
            "min.insync.replicas=1",
            "run `streambus topic alter TOPIC --set min.insync.replicas=2`",
        ),
        topics(
            &found.unclean,
            "unclean elections are allowed",
            "run `streambus topic alter TOPIC --set unclean.leader.election.enable=false`",
        ),
        topics(
            &found.out_of_sync,
            "replicas out of sync",
            "see `streambus cluster health`",
        ),
    ];
    let mut findings = findings_of("nodes", &format!("all run, {} vote", found.voters), nodes);
    if found.has_controller {
        let sound = format!("{}; all survive a lost node", found.topics);
        findings.extend(findings_of("topics", &sound, topics));
    }
    findings
}

#[cfg(test)]
mod tests;
