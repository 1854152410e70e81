//! Ports that are known before a node starts, and stay free while it restarts.
//!
//! They lie below the range from which the kernel chooses. A process claims a block of them by
//! listening on the block's first port, so test runs beside each other share none. The Python
//! launcher claims its blocks in the same way.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

/// Between these lie the fixed ports of stored data. From 29000 on are those of `streambus perf`.
const ALL: [Range<u16>; 2] = [20_000..29_000, 12_000..19_000];
const BLOCK_PORTS: u16 = 100;

/// The claims of this process, and what is left of the last one.
static CLAIMED: Mutex<(Vec<TcpListener>, Range<u16>)> = Mutex::new((Vec::new(), 0..0));

fn listen(port: u16) -> Option<TcpListener> {
    TcpListener::bind(("127.0.0.1", port)).ok()
}

/// The first of `count` free ports in a row. No other call returns any of them.
pub fn free_range(count: u16) -> u16 {
    assert!(count < BLOCK_PORTS, "{count} ports do not fit a block");
    let (claims, left) = &mut *CLAIMED.lock().unwrap();
    loop {
        if left.len() < count.into() {
            let all = ALL.into_iter().flatten();
            let claim = all.step_by(BLOCK_PORTS.into()).find_map(listen);
            let claim = claim.expect("other test runs leave a block of ports");
            let first = claim.local_addr().unwrap().port();
            claims.push(claim);
            *left = first + 1..first + BLOCK_PORTS;
        }
        let first = left.start;
        left.start += count;
        if (first..left.start).all(|port| listen(port).is_some()) {
            return first;
        }
    }
}

/// Three free ports.
pub fn free_ports() -> [u16; 3] {
    [(); 3].map(|()| free_range(1))
}

/// For a test whose data names fixed addresses: waits until no other run listens at `address`.
/// The last of such tests waits for all others, which take minutes each on a busy machine.
pub fn take_turn(address: &str) -> TcpListener {
    crate::process::within(Duration::from_mins(30), || {
        TcpListener::bind(address).map_err(|error| format!("{address}: {error}"))
    })
}
