//! Runs with a workload file of the `OpenMessaging` Benchmark.

use tempfile::NamedTempFile;

use super::store::Fault;
use super::{Server, perf};

const TICKS: &str = "# Ticks of one venue.\nname: ticks\ntopics: 1\npartitionsPerTopic: 3\n\
    messageSize: 120\npayloadFile: payload/tick.data\nsubscriptionsPerTopic: 2\n\
    consumerPerSubscription: 1\nproducersPerTopic: 2\nproducerRate: 200\n\
    consumerBacklogSizeGB: 0\ntestDurationMinutes: 15\nwarmupDurationMinutes: 0\n";

fn file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

#[test]
fn a_run_sends_the_load_of_a_file_however_it_was_saved() {
    let windows = format!("\u{feff}{}", TICKS.replace('\n', "\r\n"));
    for file in [file(TICKS), file(&windows)] {
        let words = format!("--workload {} --duration 300ms", file.path().display());
        let outcome = Server::new(Fault::None).run(&words).unwrap();
        let run = outcome.good();
        assert_eq!(run["scenario"], "ticks");
        assert_eq!(run["headline"], "end_to_end_p99_ms");
        let load = &run["workload"];
        assert_eq!(load["topic"]["partitions"], 3);
        assert_eq!(load["records"]["bytes_max"], 120);
        assert_eq!(load["produce"]["producers"], 2);
        assert_eq!(load["produce"]["rate"], 200);
        assert_eq!(load["consume"]["readers"], 2);
        // A busy machine may give up records at the end, which the report then counts.
        let unsent = run["figures"]["unsent_records"].as_f64().unwrap_or(0.0) as u64;
        assert_eq!(run["verified_records"], 60 - unsent);
    }
}

#[test]
fn a_comparison_without_a_rate_judges_throughput() {
    let file = file(&TICKS.replace("producerRate: 200", "producerRate: 0"));
    let servers = [Fault::None; 2].map(Server::new);
    let [first, second] = servers.each_ref().map(|it| it.sink.address);
    let outcome = perf(&format!(
        "compare {first} {second} --workload {} --pairs 1 --bytes-max 100KiB --no-probe",
        file.path().display()
    ));
    let comparison = &outcome.unwrap().json["comparisons"][0];
    assert_eq!(comparison["scenario"], "ticks");
    assert_eq!(comparison["headline"], "produce_mb_per_second");
}

#[test]
fn a_file_is_refused_beside_what_would_change_its_meaning() {
    let ticks = file(TICKS);
    let large = file(&"#\n".repeat(40_000));
    for (file, words, why) in [
        (&ticks, "run steady", "either a scenario or --workload"),
        (&ticks, "run --shape x", "either --workload or --shape"),
        (&ticks, "run --compression zstd", "payloadFile decides"),
        (&ticks, "run --topic-config compression.type=lz4", "decides"),
        (&ticks, "compare discard discard --scenario zstd", "either"),
        (&large, "run", "larger than 64 KiB"),
    ] {
        let refusal = perf(&format!("{words} --workload {}", file.path().display())).unwrap_err();
        assert!(refusal.to_string().contains(why), "{refusal}");
    }
}
