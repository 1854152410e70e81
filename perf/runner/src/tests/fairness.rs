//! Equal loads, sweeps, and what a report admits.

use super::*;

#[test]
fn a_stall_at_the_end_counts_in_every_latency() {
    let server = Server::new(Fault::Stall(Duration::from_millis(1_300)));
    let outcome = server
        .run("request-latency --warm-up 0 --duration 200ms --rate 1k --readers 2")
        .unwrap();
    let count = |name: &str| outcome.good()["latencies"][name]["count"].as_u64().unwrap();
    assert_eq!(count("end_to_end"), 2 * count("produce"));
    assert!(outcome.figure("end_to_end_p50_ms") > 1_000.0);
    assert!(outcome.good()["timeline"][9]["produce_max_ms"].as_f64() > Some(1_000.0));
}

#[test]
fn a_sweep_compares_three_brokers_at_each_point_and_plots_them() {
    let server = Server::new(Fault::None);
    let at = server.sink.address;
    let load = FEW.replace("20000", "1000");
    let sweep = "--sweep partitions=1,4 --client-connections 3";
    let outcome = perf(&format!(
        "compare {at} {at} {at} --pairs 1 {sweep} --scenario {load}"
    ))
    .unwrap();
    let column = |list: &str, path: &str| -> Vec<Value> {
        let entries = outcome.json[list].as_array().unwrap().iter();
        entries
            .map(|one| one.pointer(path).unwrap().clone())
            .collect()
    };
    assert_eq!(
        column("runs", "/workload/topic/partitions"),
        [1, 1, 1, 4, 4, 4]
    );
    assert_eq!(
        column("runs", "/conditions/requests_in_flight"),
        [1, 1, 1, 3, 3, 3]
    );
    assert_eq!(
        column("comparisons", "/sweep")[1..3],
        ["partitions=1", "partitions=4"]
    );
    assert_eq!(
        column("comparisons", "/second")[..2],
        column("runs", "/broker")[1..3]
    );
    assert_eq!(outcome.html.matches("<circle").count(), 6);
    assert!(
        outcome
            .html
            .contains("cannot see whether this broker syncs")
    );
}

#[test]
fn a_baseline_of_another_workload_is_refused_before_any_load() {
    let mut earlier = Server::new(Fault::None).run(FEW).unwrap().json;
    // Release 0.2 does not write this field.
    let connections = earlier["runs"][0]["workload"]["connections"].as_object_mut();
    connections.unwrap().remove("each_client").unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, earlier.to_string()).unwrap();
    let server = Server::new(Fault::None);
    let words = format!("{FEW} --baseline {}", file.path().display());
    for (flag, expected) in [
        (
            "--partitions 2",
            "workload.topic.partitions is 2, and was 1",
        ),
        ("--rate 5", "workload.produce.rate is 5, and was null"),
        ("--beside bulk", "background is"),
        ("--sweep rate=5", "it has no result"),
    ] {
        let refusal = server.run(&format!("{words} {flag}")).unwrap_err();
        assert!(refusal.to_string().contains(expected), "{refusal}");
    }
    assert!(server.store.values().is_empty());
    server.run(&words).unwrap();
}

#[test]
fn a_light_load_is_measured_alone_and_after_a_bulk_load() {
    let server = Server::new(Fault::None);
    let outcome = server
        .run("after-bulk --fill 1MiB --record-size 20 --duration 200ms")
        .unwrap();
    assert!(outcome.figure("produce_p99_to_quiet") > 0.0);
    let values = server.store.values();
    let bulk = values.iter().filter(|value| value.len() == 1_024).count();
    assert!((1_024..1_100).contains(&bulk), "{bulk}");
}
