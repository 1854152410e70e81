//! The broker and its commands under real seccomp filters: one that refuses `io_uring` as Docker
//! does, and the profile that we ship.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use streambus_harness::seccomp::{CallAction, CallFilter};

use crate::cli::CommandOutput;
use crate::process::{Broker, command_of, eventually, reported, spawn_stoppable};

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");
const IO: &str = "STREAMBUS_NODE__IO";
const PROFILE: &str = include_str!("../../k8s/seccomp/streambus.json");

/// The number of rings that a broker has open.
pub(crate) fn rings(broker: &Broker) -> usize {
    let open = fs::read_dir(format!("/proc/{}/fd", broker.id())).unwrap();
    let targets = open.filter_map(|fd| fs::read_link(fd.ok()?.path()).ok());
    targets
        .filter(|target| target.to_string_lossy().contains("io_uring"))
        .count()
}

/// The command that starts the real binary under `filter`.
fn node(filter: &CallFilter, io: &str, data: &Path) -> Command {
    let mut command = command_of(Some(PROGRAM.into()), data, &[(IO, io)]);
    filter.apply(&mut command);
    command
}

/// Starts a node, and ends it once it serves. Returns its banner and its log.
fn banner_and_log(filter: &CallFilter, io: &str) -> (String, String) {
    let home = tempfile::tempdir().unwrap();
    let banner = home.path().join("banner");
    let log = home.path().join("log");
    let mut command = node(filter, io, &home.path().join("data"));
    command.stdout(File::create(&banner).unwrap());
    let mut process = spawn_stoppable(command.stderr(File::create(&log).unwrap()));
    let read = |path| fs::read_to_string(path).unwrap();
    eventually("the node serves or ends", || {
        read(&banner).contains("  try ") || process.try_wait().unwrap().is_some()
    });
    assert!(process.try_wait().unwrap().is_none(), "{}", read(&log));
    // A stop writes the rest of the log.
    streambus_shards::ask_to_stop(process.id());
    assert!(process.wait().unwrap().success(), "{}", read(&log));
    (read(&banner), read(&log))
}

/// Runs `streambus` with these words and this input under `filter`.
fn run(filter: &CallFilter, io: &str, words: &str, input: &str) -> CommandOutput {
    let mut command = Command::new(PROGRAM);
    filter.apply(&mut command).env(IO, io);
    command.args(words.split(' ')).stdin(Stdio::piped());
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().unwrap();
    let stdin = process.stdin.take();
    stdin.unwrap().write_all(input.as_bytes()).unwrap();
    process.wait_with_output().unwrap().into()
}

/// Does an operator's work with every process under `filter`: writes records, stops the node,
/// verifies its data, and reads them after a start. Returns the number of the node's rings.
fn work_under(filter: &CallFilter, io: &str) -> usize {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let start = |log: &str| Broker::run_logged(node(filter, io, &data), &home.path().join(log));
    let good = |words: String, input: &str| {
        let ran = run(filter, io, &words, input);
        assert_eq!(ran.code, Some(0), "{words}: {ran:?}");
        ran.out
    };
    let lines = (0..2_000).map(|line| line.to_string() + "\n");
    let lines: String = lines.collect();
    let broker = start("first");
    let at = broker.core;
    good(format!("topic create lines --partitions=1 -b {at}"), "");
    good(format!("topic produce lines -b {at}"), &lines);
    broker.stop();
    for words in ["storage verify", "storage inspect", "storage repair"] {
        good(format!("{words} --data-dir {}", data.display()), "");
    }
    let broker = start("second");
    let port = broker.core.port();
    let read = good(format!("topic consume lines -b localhost:{port}"), "");
    assert!(read == lines, "{} bytes of {}", read.len(), lines.len());
    let rings = rings(&broker);
    broker.stop();
    rings
}

/// The finding of `streambus check` with this name, if there is one.
fn finding(filter: &CallFilter, io: &str, name: &str) -> Value {
    let home = tempfile::tempdir().unwrap();
    let words = format!("check --format json --data-dir {}", home.path().display());
    let ran = run(filter, io, &words, "");
    let findings: Vec<Value> = serde_json::from_str(&ran.out).expect(&ran.errors);
    let found = findings.into_iter().find(|one| one["name"] == name);
    found.unwrap_or_default()
}

#[test]
fn a_node_falls_back_to_epoll_and_says_so() {
    // Proves the banner, the log and the check, and that none of them warns without a reason.
    let (banner, log) = banner_and_log(&CallFilter::docker(), "auto");
    let line = "  io        epoll, as a fallback; io_uring is forbidden here";
    assert!(banner.contains(line), "{banner}");
    let warns = |line: &str| line.contains("WARN") && line.contains("falls back to epoll");
    assert!(log.lines().any(warns), "{log}");
    let found = finding(&CallFilter::docker(), "auto", "io_uring");
    assert_eq!(found["verdict"], "warn", "{found}");
    assert!(found.to_string().contains("falls back to epoll"), "{found}");
    assert!(finding(&CallFilter::docker(), "auto", "durable write").is_object());

    let anything = CallFilter::new(CallAction::Allow);
    for (io, line) in [("auto", "io_uring"), ("epoll", "epoll")] {
        let (banner, log) = banner_and_log(&anything, io);
        assert!(
            banner.contains(&format!("  io        {line}\n")),
            "{banner}"
        );
        assert!(!log.contains("falls back"), "{log}");
        assert_eq!(finding(&anything, io, "io_uring")["verdict"], "ok");
    }
}

#[test]
fn a_node_that_must_use_io_uring_is_refused_with_the_remedy_and_nothing_is_written() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let (output, errors) = reported(&mut node(&CallFilter::docker(), "uring", &data));
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains("io_uring is forbidden"), "{errors}");
    assert!(errors.contains("node.io=auto"), "{errors}");
    assert!(!data.exists(), "nothing was written");
    assert_eq!(
        finding(&CallFilter::docker(), "uring", "io_uring")["verdict"],
        "fail"
    );
}

#[test]
fn every_command_works_where_io_uring_is_forbidden() {
    assert_eq!(work_under(&CallFilter::docker(), "auto"), 0);
}

#[test]
fn with_epoll_no_command_calls_io_uring() {
    // Proves it with a filter that ends the process at the first such call.
    let deadly = CallFilter::without_io_uring(CallAction::Kill);
    assert_eq!(work_under(&deadly, "epoll"), 0);
    assert!(finding(&deadly, "epoll", "durable write").is_object());
}

#[test]
fn crashes_lose_nothing_where_io_uring_is_forbidden() {
    CallFilter::docker().run(crate::crash::acknowledged_records_survive_kills_under_load);
}

#[test]
fn a_cluster_fails_over_where_io_uring_is_forbidden() {
    CallFilter::docker().run(crate::nodes::a_cluster_survives_each_of_its_nodes);
}

/// The numbers of system calls, from the headers of the C compiler. `None` for a call that this
/// kind of processor does not have.
fn numbers_of(names: &[&str]) -> Vec<Option<u32>> {
    let mut source = tempfile::NamedTempFile::new().unwrap();
    writeln!(source, "#include <sys/syscall.h>").unwrap();
    for name in names {
        writeln!(source, "number __NR_{name}").unwrap();
    }
    let mut compiler = Command::new("cc");
    compiler.args(["-E", "-P", "-x", "c"]).arg(source.path());
    let expanded = CommandOutput::from(compiler.output().unwrap());
    assert_eq!(expanded.code, Some(0), "{}", expanded.errors);
    let lines = expanded.out.lines();
    let numbers = lines.filter_map(|line| line.strip_prefix("number "));
    let numbers: Vec<_> = numbers.map(|number| number.parse().ok()).collect();
    assert_eq!(numbers.len(), names.len(), "{}", expanded.out);
    numbers
}

/// The filter that a container runtime makes from our profile.
fn shipped_filter() -> CallFilter {
    let profile: Value = serde_json::from_str(PROFILE).unwrap();
    let number = |value: &Value| u32::try_from(value.as_u64().unwrap()).unwrap();
    assert_eq!(profile["defaultAction"], "SCMP_ACT_ERRNO");
    let errno = number(&profile["defaultErrnoRet"]).try_into().unwrap();
    let mut filter = CallFilter::new(CallAction::Fail(errno));
    for rule in profile["syscalls"].as_array().unwrap() {
        assert_eq!(rule["action"], "SCMP_ACT_ALLOW");
        let condition = &rule["args"][0];
        assert!(rule["args"][1].is_null() && (condition.is_null() || condition["index"] == 0));
        let argument = match condition["op"].as_str() {
            None => (0, 0),
            Some("SCMP_CMP_EQ") => (u32::MAX, number(&condition["value"])),
            Some("SCMP_CMP_MASKED_EQ") => {
                (number(&condition["value"]), number(&condition["valueTwo"]))
            }
            Some(other) => panic!("this test does not know {other}"),
        };
        let names = rule["names"].as_array().unwrap().iter();
        let names: Vec<&str> = names.map(|name| name.as_str().unwrap()).collect();
        for (name, call) in names.iter().zip(numbers_of(&names)) {
            // Runtimes skip unknown names, so nothing else would notice a misspelt one.
            assert!(call.is_some() || !cfg!(target_arch = "x86_64"), "{name}");
            if let Some(call) = call {
                filter.add(call, argument, CallAction::Allow);
            }
        }
    }
    filter
}

#[test]
fn both_backends_run_under_the_profile_that_we_ship() {
    let filter = shipped_filter();
    assert!(work_under(&filter, "auto") > 0, "it takes the fast path");
    assert_eq!(work_under(&filter, "epoll"), 0);
    assert!(work_under(&filter, "glommio") > 0);
    assert!(finding(&filter, "uring", "durable write").is_object());
    // The filter is in force: it refuses a call that the broker does not need.
    let mut sync = Command::new("sync");
    sync.args(["--file-system", PROGRAM]);
    let refused = CommandOutput::from(filter.apply(&mut sync).output().unwrap());
    assert_eq!(refused.code, Some(1), "{refused:?}");
}
