//! Runs tests on glommio's executor too. A process has one backend, so that takes a second one.

use std::process::Command;

use streambus_shards::{Backend, choose_backend};

const VARIABLE: &str = "STREAMBUS_TEST_GLOMMIO";

/// In the second process, chooses glommio and returns `true`. In the first, waits until the calling
/// test has passed there.
pub(crate) fn is_on_glommio() -> bool {
    if std::env::var_os(VARIABLE).is_some() {
        choose_backend(Some(Backend::Glommio), 2).expect("io_uring is allowed");
        return true;
    }
    let mut again = Command::new(std::env::current_exe().expect("a test has a binary"));
    again.arg("--exact").args(std::thread::current().name());
    let ran = again.env(VARIABLE, "1").output().expect("it can run");
    let said = String::from_utf8_lossy(&ran.stdout);
    assert!(said.contains("1 passed; 0 failed"), "{said}");
    false
}
