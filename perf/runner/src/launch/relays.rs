//! Carries the traffic between started nodes, and delays that of one node. It needs no privileges,
//! unlike the kernel's `netem`.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::process::has_connection_from;

/// What a slow link adds in each direction.
const DELAY: Duration = Duration::from_millis(25);
const CHUNK_BYTES: usize = 64 << 10;
/// With this many chunks under way, a direction reads no more.
const CHUNKS_MAX: usize = 1_024;

/// The node whose links are slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SlowNode {
    pub(super) process: u32,
    /// The address of its relay.
    pub(super) relay: SocketAddr,
}

#[derive(Debug, Default)]
struct State {
    slow: Mutex<Option<SlowNode>>,
    has_ended: AtomicBool,
}

/// A relay in front of each node. A connection ends with either of its nodes.
#[derive(Debug, Default)]
pub(super) struct Relays {
    state: Arc<State>,
    addresses: Vec<SocketAddr>,
}

impl Relays {
    /// Returns the address that leads to `target`.
    pub(super) fn add(&mut self, target: String) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let state = Arc::clone(&self.state);
        thread::Builder::new().spawn(move || {
            let open = |_: &_| !state.has_ended.load(Relaxed);
            for caller in listener.incoming().take_while(open).flatten() {
                // The caller sees its connection close, and tries again.
                let _ = join(&state, &caller, &target);
            }
        })?;
        self.addresses.push(address);
        Ok(address)
    }

    pub(super) fn slow_down(&self, node: Option<SlowNode>) {
        *self
            .state
            .slow
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = node;
    }
}

impl Drop for Relays {
    fn drop(&mut self) {
        self.state.has_ended.store(true, Relaxed);
        for address in &self.addresses {
            // Wakes the thread that accepts.
            let _ = TcpStream::connect(address);
        }
    }
}

/// Connects a caller to the target, with a thread for each direction.
fn join(state: &Arc<State>, caller: &TcpStream, target: &str) -> io::Result<()> {
    let server = TcpStream::connect(target)?;
    let from = caller.peer_addr()?;
    let relay = caller.local_addr()?;
    for (input, output) in [(caller, &server), (&server, caller)] {
        output.set_nodelay(true)?;
        let input = input.try_clone()?;
        let output = output.try_clone()?;
        let state = Arc::clone(state);
        let mut known = (None, Duration::ZERO);
        let delay = move || {
            let slow = *state.slow.lock().unwrap_or_else(PoisonError::into_inner);
            if slow != known.0 {
                let is_its = |node: &SlowNode| {
                    node.relay == relay || has_connection_from(node.process, from)
                };
                known = (slow, slow.filter(is_its).map_or(Duration::ZERO, |_| DELAY));
            }
            known.1
        };
        thread::Builder::new().spawn(move || {
            let how = carry(&input, &output, delay).map_or(Shutdown::Both, |()| Shutdown::Write);
            // The other side may have closed already.
            let _ = output.shutdown(how);
        })?;
    }
    Ok(())
}

/// Writes each chunk once its delay has passed, until the input ends.
fn carry(
    mut input: &TcpStream,
    mut output: &TcpStream,
    mut delay: impl FnMut() -> Duration,
) -> io::Result<()> {
    let mut chunks = VecDeque::<(Instant, Vec<u8>)>::new();
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut is_open = true;
    while is_open || !chunks.is_empty() {
        let first = chunks.front();
        let wait = first.map(|(due, _)| due.saturating_duration_since(Instant::now()));
        if let Some((_, bytes)) = first.filter(|_| wait == Some(Duration::ZERO)) {
            output.write_all(bytes)?;
            chunks.pop_front();
        } else if !is_open || chunks.len() >= CHUNKS_MAX {
            thread::sleep(wait.unwrap_or_default());
        } else if wait.is_none_or(|time| is_readable_within(input, time)) {
            let length = input.read(&mut buffer)?;
            chunks.push_back((Instant::now() + delay(), buffer[..length].to_vec()));
            is_open = length > 0;
        }
    }
    Ok(())
}

fn is_readable_within(stream: &TcpStream, time: Duration) -> bool {
    let time = Timespec::try_from(time).unwrap_or_default();
    poll(&mut [PollFd::new(stream, PollFlags::IN)], Some(&time)).is_ok_and(|ready| ready > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_slow_if_either_end_is_the_slow_node() {
        let mut relays = Relays::default();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = relays.add(listener.local_addr().unwrap().to_string());
        let relay = relay.unwrap();
        let mut caller = TcpStream::connect(relay).unwrap();
        let (mut server, _) = listener.accept().unwrap();
        let mut round_trip = |node| {
            relays.slow_down(node);
            let began = Instant::now();
            let mut byte = [0];
            caller.write_all(b"a").unwrap();
            server.read_exact(&mut byte).unwrap();
            server.write_all(&byte).unwrap();
            caller.read_exact(&mut byte).unwrap();
            assert_eq!(&byte, b"a");
            began.elapsed()
        };
        let own = std::process::id();
        let elsewhere = "127.0.0.1:1".parse().unwrap();
        let node = |process, relay| Some(SlowNode { process, relay });
        assert!(round_trip(node(u32::MAX, relay)) >= 2 * DELAY);
        assert!(round_trip(node(own, elsewhere)) >= 2 * DELAY);
        for other in [node(u32::MAX, elsewhere), None] {
            assert!((0..1_000).any(|_| round_trip(other) < DELAY));
        }
        drop(caller);
        assert_eq!(server.read(&mut [0]).unwrap(), 0);
    }
}
