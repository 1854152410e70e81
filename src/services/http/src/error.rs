//! Errors when the admin server starts.

use std::{io, net::SocketAddr};

use streambus_runtime::ThreadRefused;
use streambus_telemetry::os_reason;

/// Why the admin server could not start. Each text is one line with its remedy.
#[derive(Debug, thiserror::Error)]
pub enum OpsError {
    /// The admin address can't be listened on.
    #[error(
        "cannot listen on the admin address {address}: {}; {}",
        os_reason(source),
        bind_remedy(source)
    )]
    Bind {
        /// The address asked for.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
    /// The system refuses a thread or its event queue.
    #[error(transparent)]
    Thread(#[from] ThreadRefused),
}

fn bind_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "stop what listens there, or set admin.address to another port (0 chooses a free one)"
        }
        io::ErrorKind::AddrNotAvailable => "set admin.address to an address of this machine",
        io::ErrorKind::PermissionDenied => "set admin.address to a port of 1024 or above",
        _ => "set admin.address to an address and port that are free, or admin.enabled = false",
    }
}
