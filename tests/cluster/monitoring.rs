//! The metrics and health components that tell an operator what goes on.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::metrics::scrape;
use streambus_harness::site::Site;
use streambus_proto::ids::Offset;

use crate::cli::{RunningCommand, client, good};
use crate::nodes::{listed, operate, start, start_all};
use crate::process::{Broker, cpu_time};
use crate::scrub::health;

/// More than enough on a busy machine, also for the lag, which is updated every ten seconds.
const PATIENCE: Duration = Duration::from_mins(2);

fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "never came true: {what}");
        // The cores report twice a second.
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// The sum of a metric over the series that have this label, such as `state="Stable"`.
fn sum(text: &str, name: &str, label: &str) -> f64 {
    let rests = text.lines().filter_map(|line| line.strip_prefix(name));
    let series = rests.filter(|rest| rest.starts_with(['{', ' ']) && rest.contains(label));
    let values: Vec<f64> = series
        .map(|rest| rest.rsplit(' ').next().unwrap().parse().unwrap())
        .collect();
    // No comparison holds for a metric that is missing.
    values.into_iter().reduce(|a, b| a + b).unwrap_or(f64::NAN)
}

/// Waits until the sum of a metric over these nodes is in the range.
fn await_sum(nodes: &[&Broker], name: &str, label: &str, range: impl std::ops::RangeBounds<f64>) {
    let name = format!("streambus_{name}");
    eventually(
        &format!("{name} {label} from {:?}", range.start_bound()),
        || {
            let sums = nodes
                .iter()
                .map(|node| sum(&scrape(node.admin), &name, label));
            range.contains(&sums.sum::<f64>())
        },
    );
}

fn await_component(node: &Broker, name: &str, status: &str) {
    eventually(&format!("{name} is {status}"), || {
        health(node)["components"][name]["status"] == status
    });
}

#[test]
fn an_outage_shows_in_the_metrics_and_the_components() {
    let site = Site::without_services();
    let [one, two, dead] = start_all(&site);
    eventually("all run", || listed(&one, 2) == ["running"; 3]);
    operate(&one, "topic create solo -p 3 -r 1");
    operate(&one, "topic create safe -p 3 -r 3");
    operate(&one, "cluster health --watch --exit-when-healthy");
    let all = [&one, &two, &dead];
    await_sum(&all, "cluster_active_controller", "", 1.0..=1.0);
    await_sum(&all, "leaders", "", 6.0..=6.0);
    await_sum(&all, "replicas", "", 12.0..=12.0);
    for (name, value) in [
        ("topics", 2.0),
        ("partitions", 6.0),
        ("cluster_voters", 3.0),
    ] {
        await_sum(&[&one], name, "", value..=value);
    }
    for name in ["raft_term", "raft_commit_index", "elections_total"] {
        await_sum(&[&one], &format!("cluster_{name}"), "", 1.0..);
    }

    dead.kill();
    let left = [&one, &two];
    await_sum(&[&one], "cluster_nodes_down", "", 1.0..=1.0);
    await_sum(&[&two], "cluster_offline_partitions", "", 1.0..=1.0);
    await_sum(&left, "cluster_isr_changes_total", "shrink", 3.0..);
    await_sum(&left, "cluster_leader_changes_total", "", 1.0..);
    eventually("the dead follower lags", || {
        // A new leader knows only of the records since its election.
        good(one.core, &["topic", "produce", "safe"], b"a");
        let lag = |node: &Broker| {
            sum(
                &scrape(node.admin),
                "streambus_cluster_replica_lag_records",
                "",
            )
        };
        lag(&one) + lag(&two) >= 3.0
    });
    await_component(&one, "cluster", "degraded");
    await_component(&one, "replication", "unhealthy");

    let back = start(&site, 2);
    let all = [&one, &two, &back];
    await_sum(&all, "cluster_isr_changes_total", "expand", 3.0..);
    for name in ["nodes_down", "offline_partitions", "replica_lag_records"] {
        await_sum(&all, &format!("cluster_{name}"), "", 0.0..=0.0);
    }
    for name in ["storage", "network", "cluster", "replication"] {
        await_component(&back, name, "healthy");
    }

    drop((two, back));
    await_sum(&[&one], "cluster_active_controller", "", 0.0..=0.0);
    await_component(&one, "cluster", "unhealthy");
}

#[test]
fn groups_and_transactions_are_counted() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let is = |name, label, value: f64| await_sum(&[&broker], name, label, value..=value);
    operate(&broker, "topic create orders -p 2");
    let follow = ["topic", "consume", "orders", "--group=billing", "--follow"];
    let member = RunningCommand::start(broker.core, &follow);
    is("groups", "Stable", 1.0);
    is("group_members", "", 1.0);
    await_sum(&[&broker], "group_rebalances_total", "", 1.0..);
    member.interrupt();
    member.end_by_itself();
    is("groups", "Empty", 1.0);
    is("group_members", "", 0.0);

    let mut client = client(broker.core);
    let to = TopicPartition::new("orders", 0);
    let long = Duration::from_mins(10);
    let config = ProducerConfig::default;
    let mut producer = client.transactional_producer("a", long, config()).unwrap();
    for commits in [true, true, false] {
        producer.begin().unwrap();
        producer.send(&to, None, b"x").unwrap();
        producer.flush().unwrap();
        is("transactions_open", "", 1.0);
        let ended = if commits {
            producer.commit()
        } else {
            producer.abort()
        };
        ended.unwrap();
        is("transactions_open", "", 0.0);
    }
    drop(producer);
    is("transactions_aborted_total", "", 1.0);
    is("transactions_timed_out_total", "", 0.0);
    let short = Duration::from_millis(50);
    let mut late = client.transactional_producer("b", short, config()).unwrap();
    late.begin().unwrap();
    // The time may be up before the record is written.
    let _ = late.send(&to, None, b"x").and_then(|()| late.flush());
    await_sum(&[&broker], "transactions_timed_out_total", "", 1.0..);
    await_sum(&[&broker], "transactions_aborted_total", "", 2.0..);
    is("transactions_committed_total", "", 2.0);
}

#[test]
fn the_process_and_its_cores_report_what_they_use() {
    let home = tempfile::tempdir().unwrap();
    let unix_seconds = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let before = unix_seconds();
    let broker = Broker::start(home.path(), &[]);
    streambus_harness::topics::fill(broker.core, "orders", 2, 4);
    let written = f64::from(8 << 20);
    await_sum(
        &[&broker],
        "network_received_bytes_total",
        "",
        written..1.5 * written,
    );
    good(
        broker.core,
        &["topic", "consume", "orders", "--format=%o"],
        b"",
    );
    await_sum(&[&broker], "network_sent_bytes_total", "", written..);
    let text = scrape(broker.admin);
    let value = |name| sum(&text, name, "");
    // Linux shows user and system time in hundredths of a second, both rounded down.
    let cpu_max = cpu_time(broker.id()).as_secs_f64() + 0.02;
    for (name, least, most) in [
        ("streambus_core_busy_seconds_total", 1e-4, cpu_max),
        ("process_cpu_seconds_total", 0.0, cpu_max),
        ("process_start_time_seconds", before, unix_seconds()),
        (
            "process_resident_memory_bytes",
            written,
            value("streambus_memory_limit_bytes"),
        ),
        ("process_open_fds", 10.0, value("process_max_fds")),
        (
            "streambus_disk_free_bytes",
            1.0,
            value("streambus_disk_capacity_bytes"),
        ),
        ("streambus_cluster_active_controller", 1.0, 1.0),
        ("streambus_cluster_nodes", 1.0, 1.0),
        ("streambus_cluster_nodes_down", 0.0, 0.0),
        ("streambus_leaders", 2.0, 2.0),
    ] {
        assert!(
            (least..=most).contains(&value(name)),
            "{name}: {}",
            value(name)
        );
    }
    for api in ["Produce", "Fetch", "Metadata", "CreateTopics"] {
        let count = sum(&text, "streambus_request_duration_seconds_count", api);
        assert!(count >= 1.0, "{api}");
    }
}

#[test]
fn a_scrape_stays_small_with_ten_thousand_partitions() {
    // A group has an offset in each partition. The one with a lag keeps its series.
    let home = tempfile::tempdir().unwrap();
    let limit = [("STREAMBUS_METRICS__LAG_PARTITIONS_MAX", "900")];
    let broker = Broker::start(home.path(), &limit);
    let mut client = client(broker.core);
    for number in 0..10 {
        let topic = format!("topic-{number}");
        client.create_topic(&topic, 1_000, 1).unwrap();
        let offsets = (0..1_000).map(|index| (TopicPartition::new(&*topic, index), Offset(0)));
        let offsets: BTreeMap<_, _> = offsets.collect();
        client.set_committed_offsets("billing", &offsets).unwrap();
    }
    good(
        broker.core,
        &["topic", "produce", "topic-9", "--partition=999"],
        b"a",
    );
    await_sum(
        &[&broker],
        "group_lag",
        "topic-9\",partition=\"999",
        1.0..=1.0,
    );
    let text = scrape(broker.admin);
    assert_eq!(text.matches("streambus_group_lag{").count(), 900);
    assert!(text.len() < 256 << 10, "{} bytes", text.len());
}
