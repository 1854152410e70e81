//! Says that a test cannot run on this machine. Cargo has no such result, and counts it as passed.

use std::fs::File;
use std::io::Write;

/// Names a file that gets a line for each skip. `.ci/run` prints it at its end.
const LIST: &str = "STREAMBUS_TEST_SKIPS";

/// Reports that the calling test, or a part of it, is skipped.
pub fn skip(reason: &str) {
    let test = std::thread::current();
    let line = format!("SKIP {}: {reason}\n", test.name().unwrap_or("a test"));
    // The test runner would hide what `eprintln!` prints.
    std::io::stderr().write_all(line.as_bytes()).unwrap();
    if let Some(list) = std::env::var_os(LIST) {
        let mut list = File::options()
            .create(true)
            .append(true)
            .open(list)
            .unwrap();
        list.write_all(line.as_bytes()).unwrap();
    }
}

/// Whether `PATH` has this program.
pub fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
}
