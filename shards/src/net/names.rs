//! Finds the addresses of a host by its name.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::mpsc::{TryRecvError, channel};
use std::thread;
use std::time::Duration;

use crate::affinity::unpin;
use crate::sleep;

/// How often to look whether the system has answered.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// Asks the system for the addresses of `HOST:PORT`. The system's function blocks for up to half a
/// minute, so it gets a thread of its own.
pub(super) async fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    let name = name.to_owned();
    let (sender, answer) = channel();
    let ask = move || {
        // A pinned core may have started this thread.
        unpin();
        // Nobody listens any more if the connection was given up.
        let _ = sender.send(name.to_socket_addrs());
    };
    thread::Builder::new().name("names".to_owned()).spawn(ask)?;
    loop {
        match answer.try_recv() {
            Ok(found) => return Ok(found?.collect()),
            Err(TryRecvError::Empty) => sleep(LOOK_EVERY).await,
            Err(TryRecvError::Disconnected) => return Err(io::ErrorKind::Other.into()),
        }
    }
}
