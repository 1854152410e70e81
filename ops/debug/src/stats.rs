//! `/debug/stats`: what the cores last published, and the memory of the process.

use serde_json::{Map, Value, json};
use streambus_telemetry::audit::rfc_3339;
use streambus_telemetry::core_stats;

use crate::span_json::millis;

pub(crate) fn cores() -> Vec<Value> {
    let object = |rows: &[(&str, u64)]| -> Map<_, _> {
        let rows = rows.iter();
        rows.map(|(name, count)| ((*name).to_owned(), json!(count)))
            .collect()
    };
    let cores = core_stats::all().into_iter().map(|(core, age, stats)| {
        let stalls = stats.stalls.iter().map(|stall| {
            let time = rfc_3339(stall.ended_ms);
            let took = millis(stall.took).round();
            json!({ "task": stall.task, "time": time, "duration_ms": took })
        });
        json!({
            "core": core,
            "age_ms": millis(age).round(),
            "tasks": stats.tasks,
            "queues": object(&stats.queues),
            "memory_bytes": object(&stats.memory_bytes),
            "longest_stalls": stalls.collect::<Vec<_>>(),
        })
    });
    cores.collect()
}

pub(crate) fn process() -> Value {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let number = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    let bytes = |name| number(name).map(|kib| kib << 10);
    json!({
        "resident_bytes": bytes("VmRSS:"),
        "resident_peak_bytes": bytes("VmHWM:"),
        "anonymous_bytes": bytes("RssAnon:"),
        "threads": number("Threads:"),
    })
}
