//! Lists and descriptions of queries, for people.

use std::fmt::Write as _;

use streambus_streams::calls::{QueryDescription, QuerySummary, TaskDescription};
use streambus_terminal::output::{bytes, plain, table};

use crate::json;

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A count since the query's creation, or a dash if it lacks tasks.
fn total(query: &QuerySummary, count: u64) -> String {
    or_dash((!query.totals_are_partial).then_some(count))
}

pub(super) fn list(queries: &[QuerySummary]) -> String {
    let row = |query: &QuerySummary| {
        let cells = [
            query.name.clone(),
            json::word(query.state),
            query.owner.clone(),
            query.sources.join(","),
            query.sink.clone(),
            query.read_per_second.to_string(),
            query.written_per_second.to_string(),
            bytes(query.state_bytes),
            or_dash(query.lag),
            total(query, query.rejected),
        ];
        cells.iter().map(|cell| plain(cell)).collect()
    };
    let heads = [
        "QUERY",
        "STATE",
        "OWNER",
        "SOURCES",
        "SINK",
        "READ/S",
        "WRITTEN/S",
        "MEMORY",
        "LAG",
        "REJECTED",
    ];
    table(&heads, &queries.iter().map(row).collect::<Vec<_>>())
}

pub(super) fn description(query: &QueryDescription) -> String {
    let summary = &query.summary;
    let mut out = String::new();
    let mut section = |head: &str, text: &str| {
        for (number, line) in text.lines().enumerate() {
            let head = if number == 0 { head } else { "" };
            let _ = writeln!(out, "{head:<10}{}", plain(&line.replace('\t', "    ")));
        }
    };
    section("query", &summary.name);
    section("state", &json::word(summary.state));
    section("why", &query.why.join("\n"));
    section("faults", &query.faults.join("\n"));
    section("owner", &summary.owner);
    section("sql", summary.sql.trim());
    section("plan", &query.plan.join("\n"));
    let format = query
        .sink_schema
        .map_or_else(|| "as JSON".to_owned(), |id| format!("with schema {id}"));
    let sources = summary.sources.join(", ");
    let sink = &summary.sink;
    let [read, written, rejected] =
        [query.read, query.written, summary.rejected].map(|count| total(summary, count));
    let read_rate = summary.read_per_second;
    let write_rate = summary.written_per_second;
    section("read", &format!("{read} from {sources}, {read_rate}/s"));
    section(
        "written",
        &format!("{written} to {sink} {format}, {write_rate}/s"),
    );
    section("rejected", &format!("{rejected} to {}", query.side_topic));
    section("lag", &or_dash(summary.lag));
    let used = bytes(summary.state_bytes);
    let limit = bytes(query.state_bytes_max);
    section("memory", &format!("{used}; each task may have {limit}"));
    let row = |task: &TaskDescription| {
        let cells = [
            task.stage.to_string(),
            task.partition.to_string(),
            task.state.clone(),
            or_dash(task.worker.as_ref()),
            or_dash(task.lag),
            bytes(task.state_bytes),
            or_dash(task.watermark_ms.map(streambus_telemetry::audit::rfc_3339)),
        ];
        cells.iter().map(|cell| plain(cell)).collect()
    };
    let heads = [
        "STAGE",
        "PARTITION",
        "STATE",
        "WORKER",
        "LAG",
        "MEMORY",
        "WATERMARK",
    ];
    format!(
        "{out}\n{}",
        table(&heads, &query.tasks.iter().map(row).collect::<Vec<_>>())
    )
}
