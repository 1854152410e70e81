//! Long runs, retention, stalls, and comparisons of the highest rate.

use super::*;

#[test]
fn a_run_goes_on_until_it_has_its_bytes_and_verifies_what_retention_keeps() {
    let words =
        "sustained --producers 1 --partitions 1 --retention 1MiB --duration 100ms --bytes-min 3MB";
    // Its 48 batches need longer than the duration.
    let server = Server::new(Fault::Slow(Duration::from_millis(5)));
    let outcome = server.run(words).unwrap();
    assert!(server.store.values().len() >= 3_000_000 / 1_024);
    assert!(outcome.good()["seconds"].as_f64() > Some(0.2));
    assert_eq!(
        outcome.good()["verified_records"],
        (1 << 20) / (1_024 + 160)
    );
    assert!(outcome.figure("sustained_mb_per_second") > 0.0);
    assert!(outcome.html.contains("the last sync is not counted"));
    // The third batch lies before all that is read back.
    for fault in [Fault::Lose, Fault::Double] {
        let outcome = Server::new(fault).run(words).unwrap();
        assert!(outcome.problems[0].contains("is void"), "{fault:?}");
    }
}

#[test]
fn random_keys_spread_a_request_over_the_partitions() {
    // One answer takes so long that the next request has all other records.
    let server = Server::new(Fault::Stall(Duration::from_millis(300)));
    let words = "many-producers --producers 1 --rate 1k --in-flight 1 --warm-up 0 --duration 200ms";
    assert_eq!(server.run(words).unwrap().good()["verified_records"], 200);
    assert!(server.store.partitions() > 70);
}

#[test]
fn a_stall_is_listed_and_stays_in_the_figures() {
    let server = Server::new(Fault::Stall(Duration::from_millis(300)));
    let outcome = server
        .run("request-latency --warm-up 0 --duration 500ms --rate 100")
        .unwrap();
    assert!(outcome.good()["stalls"][0]["ms"].as_f64() >= Some(10.0));
    let stalls = outcome.good()["stalls"].as_array().unwrap().iter();
    let longest = stalls
        .filter_map(|one| one["ms"].as_f64())
        .fold(0.0, f64::max);
    assert!(longest >= 300.0 && outcome.figure("produce_max_ms") >= 300.0);
    assert!(outcome.html.contains("above 10 ms"));
}

#[test]
fn a_backlog_is_drained_beside_the_load_that_was_measured_alone() {
    let server = Server::new(Fault::None);
    let words = "large-backlog --fill 2MB --displace 1KB --rate 1k --duration 1s";
    let outcome = server.run(words).unwrap();
    assert!(outcome.figure("consume_mb_per_second") > 0.0);
    let quiet = &outcome.good()["latencies"]["quiet_produce"];
    assert_eq!(quiet["count"], 1_000);
}

#[test]
fn a_comparison_of_searches_has_only_the_highest_rates() {
    let server = Server::new(Fault::Slow(Duration::from_millis(5)));
    let at = server.sink.address;
    let load = "request-latency --warm-up 0 --duration 200ms --find-max --p99 5s";
    let outcome = perf(&format!("compare {at} {at} --pairs 1 --scenario {load}")).unwrap();
    let figures = outcome.json["comparisons"][0]["figures"]
        .as_array()
        .unwrap();
    assert_eq!(figures.len(), 1);
    assert_eq!(figures[0]["name"], "max_records_per_second");
}

#[test]
fn a_burst_ends_at_the_limit_of_bytes() {
    let server = Server::new(Fault::None);
    let words = "steady --burst-every 1h --warm-up 0 --duration 300ms --rate 1k --bytes-max 1MB";
    server.run(words).unwrap().good();
    assert!((976..1_100).contains(&server.store.values().len()));
}
