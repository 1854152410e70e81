use streambus::config::{self, FlagSetting, Sources};

use super::*;

/// Settings that pass without a warning.
const SOUND: &str = "data.dir=/data data.must_exist=true cluster.address=a.example.com:9093 node.rack=a \
    topics.auto_create_topics_enable=false security.authorize=true audit.output=file \
    listeners.main.host=0.0.0.0 listeners.main.sasl=SCRAM-SHA-256 admin.address=0.0.0.0:9644 \
    listeners.main.tls_cert_file=/a.pem listeners.main.tls_key_file=/a.key";
const ROOMY: Option<(u64, u64)> = Some((100 << 30, 50 << 30));

fn settings(text: &str) -> Config {
    let flags = text.split_whitespace().map(|word| {
        let (path, value) = word.split_once('=').unwrap();
        FlagSetting {
            flag: "--set".to_owned(),
            path: path.to_owned(),
            value: value.to_owned(),
        }
    });
    let sources = Sources {
        flags: flags.collect(),
        ..Sources::default()
    };
    config::load(&sources).unwrap().config
}

/// The lines that are not ok, such as `fail quorum`. The build is not the test's to choose.
fn problems(findings: &[Finding]) -> String {
    let problems = findings
        .iter()
        .filter(|one| one.verdict != Verdict::Ok && one.name != "build");
    let lines = problems.map(|one| format!("{} {}", one.verdict.as_str(), one.name));
    lines.collect::<Vec<_>>().join(", ")
}

#[test]
fn each_unsafe_setting_has_its_line() {
    for (change, expected) in [
        ("", ""),
        ("data.dir=data", "fail data"),
        ("data.must_exist=false", "warn data"),
        ("storage.scrub_bytes_per_second=0", "warn data"),
        ("storage.min_free_bytes=60GiB", "fail data"),
        ("cluster.address=localhost:9093", "fail quorum"),
        ("cluster.address=[::1]:9093", "fail quorum"),
        ("cluster.voters=2", "fail quorum"),
        ("cluster.voters=4", "warn quorum"),
        ("cluster.voters=5", ""),
        ("topics.default_replication_factor=1", "fail new topics"),
        ("topics.default_replication_factor=3", ""),
        ("topics.min_insync_replicas=1", "fail new topics"),
        ("topics.min_insync_replicas=2", ""),
        (
            "topics.unclean_leader_election_enable=true",
            "fail new topics",
        ),
        ("security.authorize=false", "fail access"),
        ("listeners.open.port=9192", ""),
        (
            "listeners.open.port=9192 listeners.open.host=::",
            "fail access, fail access",
        ),
        ("listeners.main.host=127.0.0.1", "warn access"),
        ("audit.output=off", "warn access"),
        ("admin.enabled=false", "fail monitoring"),
        ("admin.address=127.0.0.1:9644", "warn monitoring"),
        ("metrics.groups_max=0", "warn monitoring"),
        ("log.level=info,streambus_storage=debug", "warn monitoring"),
        ("log.level=warn,streambus_storage=info", ""),
    ] {
        let findings = node(&settings(&format!("{SOUND} {change}")), ROOMY);
        assert_eq!(problems(&findings), expected, "{change}");
    }
    let crowded = node(&settings(SOUND), Some((100 << 30, 19 << 30)));
    assert_eq!(problems(&crowded), "warn data");
    assert_eq!(
        problems(&node(&settings(""), None)),
        "fail data, warn data, fail quorum, warn new topics, warn access, fail access, warn access, warn monitoring"
    );
}

#[test]
fn only_warnings_that_cost_records_become_failures() {
    for (verdict, is_vital, expected) in [
        (Warn, true, Fail),
        (Warn, false, Warn),
        (Verdict::Ok, true, Verdict::Ok),
    ] {
        let mut findings = findings_of("security", "", [rule(true, verdict, "any words", "")]);
        findings[0].is_vital = is_vital;
        tighten(&mut findings);
        assert_eq!(findings[0].verdict, expected);
    }
    let mut open = streambus::check::security(&settings("listeners.main.host=0.0.0.0"));
    assert!(open.iter().all(|one| one.verdict == Warn), "{open:?}");
    tighten(&mut open);
    assert!(open.iter().all(|one| one.verdict == Fail), "{open:?}");
}

#[test]
fn a_cluster_is_judged_by_its_nodes_and_topics() {
    let sound = ClusterReadiness {
        has_controller: true,
        voters: 3,
        ..ClusterReadiness::default()
    };
    assert_eq!(problems(&cluster(&sound, Fail)), "");
    let risky = ClusterReadiness {
        voters: 1,
        few_replicas: ('a'..='g').map(String::from).collect(),
        ..sound
    };
    let findings = cluster(&risky, Warn);
    assert_eq!(problems(&findings), "warn nodes, warn topics");
    assert!(findings[1].found.ends_with(": a, b, c, d, e, and 2 more"));
    let silent = cluster(&ClusterReadiness::default(), Fail);
    assert_eq!(problems(&silent), "fail nodes, fail nodes");
    assert_eq!(silent.len(), 2, "unknown topics are not called sound");
}
