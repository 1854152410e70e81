//! Keeps a node from opening its data directory, so that an operator can repair it in a Pod. The
//! image has no shell, and a container without a live node is restarted.

use std::path::PathBuf;
use std::time::Duration;

use streambus_telemetry::{Health, State};

/// It is no setting, because the Pods also run releases that would refuse one.
const VARIABLE: &str = "POD_HOLD_FILE";
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Waits while the file exists that the variable names. A stop ends the process meanwhile.
pub(super) fn wait(health: &Health) {
    let Some(file) = std::env::var_os(VARIABLE)
        .map(PathBuf::from)
        .filter(|file| file.exists())
    else {
        return;
    };
    tracing::warn!(file = %file.display(), "the node is held for repair until this file is gone");
    health.set(State::Held);
    while file.exists() {
        std::thread::sleep(LOOK_EVERY);
    }
    health.set(State::Starting);
}
