//! Generates the Rust code of all messages from `tables/`.

use std::path::{Path, PathBuf};
use std::{env, fs};

#[path = "generator/mod.rs"]
mod generator;

use generator::{emit, refuse, table};

fn main() {
    println!("cargo::rerun-if-changed=tables");
    println!("cargo::rerun-if-changed=generator");
    write_apis();
    write_coordinators();
}

/// Generates the requests and responses.
fn write_apis() {
    let mut apis: Vec<_> = texts("tables").iter().map(|t| table::parse(t)).collect();
    apis.sort_by_key(|api| api.key);
    let mut messages = String::new();
    for api in &apis {
        emit::message(&mut messages, api.key, &api.request);
        emit::message(&mut messages, api.key, &api.response);
        refuse::refuse(&mut messages, api);
    }
    let mut keys = String::new();
    emit::apis(&mut keys, &apis);
    let pairs = apis.iter().map(|api| [&api.request, &api.response]);
    emit::every_message(&mut keys, "every_message", pairs);
    // For the comparison with the crate kafka-protocol, which has no streams groups.
    let of_kafka = apis
        .iter()
        .filter(|api| api.key < 10_000 && !matches!(api.key, 88 | 89));
    let pairs = of_kafka.map(|api| [&api.request, &api.response]);
    emit::every_message(&mut keys, "every_kafka_message", pairs);
    write("messages.rs", &messages);
    write("apis.rs", &keys);
}

/// Generates the records that coordinators write into their topics.
fn write_coordinators() {
    let texts = texts("tables/coordinators");
    let records: Vec<_> = texts.iter().map(|t| table::parse_record(t)).collect();
    let mut messages = String::new();
    for record in &records {
        emit::message(&mut messages, record.number, &record.key);
        emit::message(&mut messages, record.number, &record.value);
    }
    let mut names = String::new();
    let pairs = records.iter().map(|record| [&record.key, &record.value]);
    emit::every_message(&mut names, "every_coordinator_message", pairs);
    write("coordinators.rs", &messages);
    write("coordinator_names.rs", &names);
}

/// The contents of all tables in a folder, ordered by file name.
fn texts(folder: &str) -> Vec<String> {
    let mut paths: Vec<PathBuf> = fs::read_dir(folder)
        .expect("the tables are beside this script")
        .map(|entry| entry.expect("readable").path())
        .filter(|path| path.is_file())
        .collect();
    paths.sort();
    paths
        .iter()
        .map(|path| fs::read_to_string(path).expect("a table is text"))
        .collect()
}

fn write(name: &str, code: &str) {
    let out = env::var("OUT_DIR").expect("cargo sets OUT_DIR");
    fs::write(Path::new(&out).join(name), code).expect("OUT_DIR is writable");
}
