//! What a broker refuses before it writes anything, and that it says so in one line.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use streambus_harness::benchmark;
use streambus_harness::skips::skip;

use crate::process::{Broker, refused, refused_under};

fn line_of(errors: &str) -> &str {
    errors
        .lines()
        .find(|line| line.starts_with("streambus: "))
        .unwrap_or_default()
}

#[test]
fn busy_port_is_named_and_nothing_is_written() {
    // Proves the refusal of a port that somebody listens on, before the directory is touched.
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let (output, errors) = refused(&data, &[("STREAMBUS_LISTENERS__CORE__PORT", port.as_str())]);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    let line = line_of(&errors);
    assert!(
        line.contains(&port) && line.contains("another process"),
        "{errors}"
    );
    assert!(!data.exists(), "nothing was written");
}

#[test]
fn second_broker_on_one_directory_is_refused_with_the_first_ones_process() {
    // Proves the lock, and that the first goes on.
    let home = tempfile::tempdir().unwrap();
    let first = Broker::start(home.path(), &[]);
    let port = first.core.port().to_string();
    let admin = first.admin.to_string();
    let same: [(&str, &str); 2] = [
        ("STREAMBUS_LISTENERS__CORE__PORT", &port),
        ("STREAMBUS_ADMIN__ADDRESS", &admin),
    ];
    // With its own ports, and with the first node's, as after a second `start`: either way the
    // error names the directory.
    for settings in [&[][..], &same[..]] {
        // It waits neither for the lock nor for a port.
        let began = Instant::now();
        let (output, errors) = refused(home.path(), settings);
        benchmark::assert_below(began.elapsed(), Duration::from_millis(500));
        assert_eq!(output.status.code(), Some(1), "{errors}");
        let line = line_of(&errors);
        assert!(
            line.starts_with("streambus: data directory")
                && line.contains(&format!("process {}", first.id())),
            "{errors}"
        );
    }
}

#[test]
fn directory_of_another_node_is_refused_with_the_remedy() {
    // Proves a refused start for the node id.
    let home = tempfile::tempdir().unwrap();
    Broker::start(home.path(), &[]).kill();
    let (output, errors) = refused(home.path(), &[("STREAMBUS_NODE__ID", "7")]);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    let line = line_of(&errors);
    assert!(
        line.contains("belongs to node 0") && line.contains("node.id=0"),
        "{errors}"
    );
}

#[test]
fn directory_of_another_version_is_refused_and_left_as_it_was() {
    // Proves that a manifest of a format to come stops the start, and that its bytes stay.
    let home = tempfile::tempdir().unwrap();
    Broker::start(home.path(), &[]).kill();
    let manifest = home.path().join("lane-0").join("MANIFEST");
    let mut bytes = fs::read(&manifest).unwrap();
    for byte in &mut bytes {
        *byte = !*byte;
    }
    fs::write(&manifest, &bytes).unwrap();
    let (output, errors) = refused(home.path(), &[]);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(line_of(&errors).contains("MANIFEST"), "{errors}");
    assert_eq!(fs::read(&manifest).unwrap(), bytes);
}

#[test]
fn too_few_descriptors_are_named_with_the_remedy_and_nothing_is_written() {
    // Proves a refused start for a limit of 64 open files, which cannot be raised.
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let (output, errors) = refused_under("ulimit -n 64", &data);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    let line = line_of(&errors);
    assert!(
        line.contains("64 files") && line.contains("ulimit -n"),
        "{errors}"
    );
    assert!(!data.exists(), "nothing was written");
}

/// A limit of locked memory. Root is not held to it unless it gives up the right to pass it.
fn memlock_alone(kib: u32) -> String {
    let drop_right = "exec setpriv --bounding-set=-ipc_lock --inh-caps=-ipc_lock \"$0\" \"$@\"";
    format!("ulimit -l {kib} && if [ $(id -u) = 0 ]; then {drop_right}; fi")
}

/// The same limit, for a node that may not fall back to epoll.
fn memlock(kib: u32) -> String {
    format!(
        "export STREAMBUS_NODE__IO=glommio && {}",
        memlock_alone(kib)
    )
}

#[test]
fn a_node_with_too_little_locked_memory_falls_back_to_epoll() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start_under(&memlock_alone(64), home.path()).expect("it serves");
    assert_eq!(crate::io_backends::rings(&broker), 0);
}

#[test]
fn locked_memory_that_does_not_suffice_is_named_with_the_remedy_and_nothing_is_written() {
    // Proves refused starts for locked memory, with limits that are: below what any core needs;
    // below what these two need; enough, but used up by another process of the same user; and
    // barely enough, where whatever passed the check must also fit when the cores start. The cases
    // run in turn, because the kernel sums the locked memory of all of a user's processes.
    // The sizes are those of glommio, which needs the most.
    let alone = [(64, false), (512, false)];
    let beside = [624, 640, 656].map(|kib| (kib, true));
    let mut refusals = [&alone[..], &beside].concat();
    // Not every kernel counts rings as locked memory. Then only glommio's own minimum applies.
    let home = tempfile::tempdir().unwrap();
    let (_, errors) = refused_under(&memlock(64).replace("glommio", "uring"), home.path());
    assert!(errors.contains("memlock limit 65536 bytes"), "{errors}");
    if Broker::start_under(&memlock(512), home.path()).is_some() {
        skip("refusals from 512 KiB on: two cores need no more on this kernel");
        refusals.truncate(1);
    }
    // The nodes of other tests count against this sum too, unless they run as root.
    let is_root = home.path().metadata().unwrap().uid() == 0;
    if !is_root {
        skip("limits that must suffice: without root, other tests use the same locked memory");
        refusals.truncate(alone.len());
    }
    for (kib, beside_another) in refusals {
        let home = tempfile::tempdir().unwrap();
        let data = home.path().join("data");
        let _other = beside_another.then(|| {
            let other = Broker::start_under(&memlock(2_048), &home.path().join("other"));
            other.expect("2 MiB are enough for two cores")
        });
        let (output, errors) = refused_under(&memlock(kib), &data);
        assert_eq!(output.status.code(), Some(1), "{errors}");
        let line = line_of(&errors);
        let named = format!("memlock limit {} bytes", kib * 1_024);
        assert!(
            line.contains(&named) && line.contains("ulimit -l"),
            "{errors}"
        );
        assert!(!data.exists(), "nothing was written");
    }
    for kib in (560..720).step_by(16).filter(|_| is_root) {
        let home = tempfile::tempdir().unwrap();
        let data = home.path().join("data");
        let serves = Broker::start_under(&memlock(kib), &data).is_some();
        assert_eq!(serves, data.exists(), "{kib} KiB");
    }
}

#[test]
fn directory_that_cannot_be_written_is_named() {
    // Proves refused starts for the data directory: below a file, and on a kernel file system where
    // even root cannot create files.
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("file");
    fs::write(&file, b"not a directory").unwrap();
    for data in [file.join("data"), "/proc/streambus".into()] {
        let (output, errors) = refused(&data, &[]);
        assert_eq!(output.status.code(), Some(1), "{errors}");
        assert!(
            line_of(&errors).contains(&*data.to_string_lossy()),
            "{errors}"
        );
    }
}
