//! Every message in every version: what it costs to read, what it refuses, and whether an
//! independent codec understands it.
//!
//! Nothing here names a field. Messages are made from the tables at random (`sample`), so a new
//! version is tested as soon as its table says so. Failures name message, version and seed.

#![allow(clippy::unwrap_used, reason = "tests, and what only they call")]

#[path = "../../generator/table.rs"]
#[allow(dead_code, reason = "the generator uses what the tests don't")]
mod table;

mod batches;
mod bounds;
mod oracle;
mod ranges;
mod refused;
mod round_trip;
mod sample;
mod subject;

use table::Message;

/// Calls `check` for every message in every version.
fn each_version(mut check: impl FnMut(&Message, &subject::Subject, i16)) {
    let messages = tables();
    let subjects: Vec<_> = [subject::OF_APIS, subject::OF_COORDINATORS].concat();
    assert_eq!(
        messages.len(),
        subjects.len(),
        "a table without code, or code without a table"
    );
    for message in &messages {
        let subject = subjects.iter().find(|subject| subject.name == message.name);
        let subject = subject.unwrap_or_else(|| panic!("no code for {}", message.name));
        for version in message.versions.first..=message.versions.last {
            check(message, subject, version);
        }
    }
}

/// The messages of all tables.
fn tables() -> Vec<Message> {
    let apis = texts("tables");
    let apis = apis.iter().map(|text| table::parse(text));
    let records = texts("tables/coordinators");
    let records = records.iter().map(|text| table::parse_record(text));
    apis.flat_map(|api| [api.request, api.response])
        .chain(records.flat_map(|record| [record.key, record.value]))
        .collect()
}

/// The texts of the tables in a folder.
fn texts(folder: &str) -> Vec<String> {
    let proto = std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let mut paths: Vec<_> = std::fs::read_dir(proto.join(folder))
        .expect("the tables are in the crate")
        .map(|entry| entry.expect("readable").path())
        .filter(|path| path.is_file())
        .collect();
    paths.sort();
    let texts = paths.iter().map(std::fs::read_to_string);
    texts.collect::<Result<_, _>>().expect("a table is text")
}
