//! Input as people write it: files from Windows and spreadsheets, units, paths and variables.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use streambus_client::blocking::ConfigResource;

use crate::cli::{CommandOutput, client, good, run};
use crate::process::Broker;

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");

/// Runs a line that must succeed, and returns its output.
fn typed(broker: &Broker, line: &str, input: &[u8]) -> String {
    good(broker.core, &line.split(' ').collect::<Vec<_>>(), input).out
}

/// Runs a line that must fail, and returns its errors.
fn refused(broker: &Broker, line: &str, input: &[u8]) -> String {
    let ran = run(broker.core, &line.split(' ').collect::<Vec<_>>(), input);
    assert_eq!(ran.code, Some(1), "{ran:?}");
    ran.errors
}

/// Runs a line in `folder`, with the home directory `folder/home`.
fn in_folder(folder: &Path, variables: &[(&str, &str)], line: &str) -> CommandOutput {
    let mut command = Command::new(PROGRAM);
    command.current_dir(folder).env("HOME", folder.join("home"));
    command
        .envs(variables.iter().copied())
        .args(line.split(' '));
    command.output().unwrap().into()
}

#[test]
fn a_file_from_windows_gives_the_same_records() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let records = |topic: &str, flags: &str, input: &str| {
        typed(&broker, &format!("topic create {topic}"), b"");
        let produce = format!("topic produce {topic} {flags}");
        typed(&broker, &produce, input.as_bytes());
        let read = typed(&broker, &format!("topic consume {topic} -fjson"), b"");
        let records = read.lines().map(|line| {
            let record: Value = serde_json::from_str(line).unwrap();
            json!([record["key"], record["value"]])
        });
        records.collect::<Value>()
    };
    let expected = json!([["a", "1"], ["b", null]]);
    assert_eq!(
        records("colon", "-ZK:", "\u{feff}a:1\r\nb:\r\n\r\n"),
        expected
    );
    assert_eq!(records("tab", r"-Z -K \t", "a\t1\nb\t\n\n"), expected);
    assert_eq!(
        records("raw", "-ZK: --raw", "\u{feff}a:1\r\nb:\r\n"),
        json!([["\u{feff}a", "1\r"], ["b", "\r"]])
    );
    assert!(refused(&broker, "topic produce tab", b"a\rb\r").contains("end in \\r alone"));
    let wide = refused(&broker, "topic produce tab", b"\xff\xfea\0\r\0\n\0");
    assert!(
        wide.contains("UTF-16") && wide.contains("0 records"),
        "{wide}"
    );
}

#[test]
fn seek_and_consume_mean_the_same_by_a_position() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(&home.path().join("data"), &[]);
    typed(&broker, "topic create t -p1", b"");
    typed(&broker, "topic produce t", b"0\n1\n2\n3\n");
    let file = home.path().join("offsets.csv");
    std::fs::write(&file, "\u{feff}Topic;Partition;Offset\r\n\"t\";0;3\r\n").unwrap();
    let file = format!("from-file:{}", file.display());
    for (index, (position, offset)) in [
        ("start", 0),
        ("1", 1),
        ("-2", 2),
        ("-99", 0),
        ("-1h", 0),
        ("2001-02-03", 0),
        ("9999-02-03T04:05+0200", 4),
        (&file, 3),
    ]
    .into_iter()
    .enumerate()
    {
        let topic = if position == file { "" } else { " -tt" };
        let seek = format!("group seek g --to={position} --format=json{topic}");
        let sought: Value = serde_json::from_str(&typed(&broker, &seek, b"")).unwrap();
        assert_eq!(sought[0]["after"], offset, "{position}");
        let rest: Vec<String> = (offset..4).map(|value| format!("{value}\n")).collect();
        for group in [String::new(), format!(" -g new{index}")] {
            let consume = format!("topic consume t -o {position}{group}");
            assert_eq!(typed(&broker, &consume, b""), rest.concat(), "{consume}");
        }
    }
    assert!(refused(&broker, "topic consume t -o current", b"").contains("group seek"));
}

#[test]
fn values_with_units_are_described_as_plain_numbers() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[("STREAMBUS_TOPICS__SEGMENT_MS", "1h")]);
    let mirrored = "-c max.message.bytes=104857600 -c compression.lz4.level=12";
    let create = format!("topic create t -c retention.ms=3d {mirrored}");
    typed(&broker, &create, b"");
    typed(&broker, "topic alter t -s retention.bytes=10GiB", b"");
    typed(&broker, "cluster config set delete.retention.ms=2h", b"");
    let topic = ConfigResource::Topic("t".to_owned());
    let described = client(broker.core).describe_configs(&topic, false).unwrap();
    for (name, expected) in [
        ("retention.ms", "259200000"),
        ("retention.bytes", "10737418240"),
        ("segment.ms", "3600000"),
        ("delete.retention.ms", "7200000"),
        ("max.message.bytes", "104857600"),
        ("compression.lz4.level", "12"),
    ] {
        let entry = described.iter().find(|entry| entry.name == name).unwrap();
        assert_eq!(entry.value.as_deref(), Some(expected), "{name}");
    }
    let unclear = refused(&broker, "topic alter t -s retention.bytes=10G", b"");
    assert!(unclear.contains("512MiB or 10GB"), "{unclear}");
    // The broker of a test has log files of 16 MiB.
    let too_large = refused(&broker, "topic produce t", &vec![b'x'; 17 << 20]);
    assert!(too_large.contains("storage.wal_file_bytes"), "{too_large}");
    typed(&broker, "topic produce t", b"small\n");
    assert_eq!(typed(&broker, "topic consume t", b""), "small\n");
}

#[test]
fn settings_of_the_cluster_and_of_a_node_are_set_and_shown() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let config = |line: &str| typed(&broker, &format!("cluster config {line}"), b"");
    let get = |flags: &str| {
        let shown = config(&format!("get retention.ms --format=json{flags}"));
        let shown: Value = serde_json::from_str(&shown).unwrap();
        json!([shown[0]["value"], shown[0]["source"]])
    };
    assert_eq!(get(""), json!(["604800000", "default"]));
    config("set topics.retention_ms 1d");
    config("set log.retention.ms=1h --node=0");
    assert_eq!(get(""), json!(["86400000", "cluster"]));
    assert_eq!(get(" --node=0"), json!(["3600000", "node"]));
    assert!(config("get").contains("log.retention.ms "));
    config("unset retention.ms --node=0");
    assert_eq!(get(" --node=0"), json!(["86400000", "cluster"]));
    let half = "cluster config set retention.ms=2d num.partitions=3";
    assert!(refused(&broker, half, b"").contains("streambus.toml"));
    let said = refused(&broker, "cluster config set retention.ms=soon", b"");
    assert!(said.starts_with("streambus: the cluster: "), "{said}");
    assert_eq!(get(""), json!(["86400000", "cluster"]));
}

#[test]
fn a_variable_names_the_broker_unless_a_flag_does() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    typed(&broker, "topic create here", b"");
    let list = |variable: &str, flags: &str| {
        let variables = [("STREAMBUS_BOOTSTRAP", variable)];
        in_folder(home.path(), &variables, &format!("topic list{flags}"))
    };
    let address = broker.core.to_string();
    assert!(
        list("no-port", "")
            .errors
            .contains("STREAMBUS_BOOTSTRAP no-port is refused")
    );
    assert!(list(&address, "").out.contains("here"));
    assert!(
        list("no-port", &format!(" -b{address}"))
            .out
            .contains("here")
    );
}

#[test]
fn a_tilde_is_the_home_directory_unless_data_is_under_that_name() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    std::fs::create_dir(folder.join("home")).unwrap();
    std::fs::write(folder.join("home/a.toml"), "[data]\ndir = \"~/data\"\n").unwrap();
    let show = || in_folder(folder, &[], "config show --config=~/a.toml");
    let expanded = format!("dir = \"{}/home/data\"", folder.display());
    assert!(show().out.contains(&expanded), "{:?}", show().errors);
    std::fs::create_dir_all(folder.join("~/data")).unwrap();
    let shown = show();
    assert!(shown.out.contains("dir = \"./~/data\""));
    assert!(shown.errors.contains("is not expanded"), "{}", shown.errors);
}

#[test]
fn a_check_names_the_limits_and_a_variable_that_is_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let variables = [("STREAMBUS_DATA_DIR", "elsewhere")];
    let warning = "STREAMBUS_DATA_DIR is ignored: did you mean STREAMBUS_DATA__DIR?";
    let shown = in_folder(folder.path(), &variables, "config show");
    assert!(shown.errors.contains(warning), "{}", shown.errors);
    let checked = in_folder(folder.path(), &variables, "check").out;
    for part in [warning, "  CPUs  ", "pinned\n", "  memory  "] {
        assert!(checked.contains(part), "{part} is not in {checked}");
    }
}
