//! From the handles that the broker holds to what a scrape and the health report show.

use std::io;

use super::*;

/// The value of a series.
fn shown(registry: &Registry, series: &str) -> f64 {
    let text = registry.render();
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.expect(series).parse().unwrap()
}

fn assert_shown(registry: &Registry, series: &str, value: u32) {
    let line = format!("streambus_{series} {value}");
    assert!(registry.render().lines().any(|one| one == line), "{line}");
}

#[test]
fn each_handle_of_a_node_leads_to_its_own_series() {
    let registry = Registry::new();
    let metadata = MetadataMetrics::new(&registry);
    let quorum = QuorumMetrics::new(&registry);
    let gauges = [
        (metadata.topics, "topics"),
        (metadata.partitions, "partitions"),
        (metadata.nodes, "cluster_nodes"),
        (metadata.nodes_down, "cluster_nodes_down"),
        (
            metadata.nodes_in_maintenance,
            "cluster_nodes_in_maintenance",
        ),
        (
            metadata.nodes_with_slow_disk,
            "cluster_nodes_with_slow_disk",
        ),
        (metadata.slow_disk, "cluster_slow_disk"),
        (metadata.reassignments, "cluster_reassignments"),
        (quorum.controller, "cluster_active_controller"),
        (quorum.voters, "cluster_voters"),
        (quorum.term, "cluster_raft_term"),
        (quorum.commit_index, "cluster_raft_commit_index"),
        (quorum.offline_partitions, "cluster_offline_partitions"),
        (quorum.replicas_out_of_sync, "cluster_replicas_out_of_sync"),
    ];
    for (value, (gauge, series)) in (1..).zip(gauges) {
        gauge.set(value);
        assert_shown(&registry, series, value);
    }
    let counters = [
        (quorum.elections, "cluster_elections_total"),
        (quorum.leader_changes, "cluster_leader_changes_total"),
        (
            quorum.isr_shrinks,
            "cluster_isr_changes_total{change=\"shrink\"}",
        ),
        (
            quorum.isr_expansions,
            "cluster_isr_changes_total{change=\"expand\"}",
        ),
    ];
    for (value, (counter, series)) in (1_u32..).zip(counters) {
        counter.increment(value.into());
        assert_shown(&registry, series, value);
    }
}

#[test]
fn the_network_follows_the_connections_of_all_cores() {
    let registry = Registry::new();
    let health = Health::new(2);
    registry.node_started(NodeLimits {
        memory_bytes: 1 << 30,
        connections_max: 10,
        lag_partitions_max: 1,
    });
    assert_shown(&registry, "memory_limit_bytes", 1 << 30);
    health.set(State::Ready);
    let network = || components(&health, &registry)[1].status;
    let cores = [0, 1].map(|core| CoreMetrics::new(&registry, core, 1));
    for core in &cores {
        core.connections.open.increment(5);
    }
    assert_eq!(network(), ComponentStatus::Unhealthy);
    cores[1].connections.open.decrement(2);
    assert_eq!(network(), ComponentStatus::Healthy);
    assert_shown(&registry, "connections_open{core=\"1\"}", 3);
}

#[test]
fn only_a_ready_node_is_cut_off_and_comes_back() {
    let health = Health::new(1);
    for (before, is_cut_off, after) in [
        (State::Ready, true, "cut-off"),
        (State::CutOff, false, "ready"),
        (State::Draining, true, "draining"),
        (State::Draining, false, "draining"),
        (State::Recovering, false, "recovering"),
        (State::AwaitingSeeds, true, "starting"),
        (State::AwaitingController, false, "joining"),
    ] {
        health.set(before);
        health.set_cut_off(is_cut_off);
        assert_eq!(health.state().as_str(), after, "{before:?}");
    }
}

#[test]
fn the_process_shows_the_memory_that_it_has_touched() {
    let registry = Registry::new();
    let touched = std::hint::black_box(vec![1_u8; 32 << 20]);
    registry.observe_process();
    drop(touched);
    let value = |name| shown(&registry, name);
    let resident = value("process_resident_memory_bytes");
    assert!((f64::from(32 << 20)..value("process_virtual_memory_bytes")).contains(&resident));
    assert!((3.0..value("process_max_fds")).contains(&value("process_open_fds")));
    assert!(value("process_cpu_seconds_total") >= 0.0);
}

#[test]
fn logins_and_certificates_are_shown_by_result_and_by_setting() {
    let registry = Registry::new();
    let security = CoreMetrics::new(&registry, 0, 1).security;
    for is_success in [true, false, false] {
        security.logins.count(is_success);
    }
    registry.set_certificate_expiry("admin.tls_cert_file", 2_000_000_000);
    registry.count_reload_failures(4);
    for (series, value) in [
        ("logins_total{core=\"0\",result=\"success\"}", 1),
        ("logins_total{core=\"0\",result=\"failure\"}", 2),
        ("tls_handshakes_total{core=\"0\",result=\"failure\"}", 0),
        (
            "certificate_expiry_timestamp_seconds{setting=\"admin.tls_cert_file\"}",
            2_000_000_000,
        ),
        ("security_reload_failures_total", 4),
    ] {
        assert_shown(&registry, series, value);
    }
}

#[test]
fn an_error_of_the_system_is_given_without_its_number() {
    assert_eq!(
        os_reason(&io::Error::from_raw_os_error(13)),
        "permission denied"
    );
    assert_eq!(os_reason(&io::Error::other("No room")), "no room");
}
