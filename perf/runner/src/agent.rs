//! A crew on another machine.
//!
//! A run opens one TCP connection for each job. Each line on it is a JSON value: a request of the
//! run, or the agent's answer. The crew ends with the connection.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use streambus_terminal::files::decode;

use crate::connect::Endpoint;
use crate::error::{Context, PerfError};
use crate::load::{Crew, Job, Lines, Order, Status, Tally};

/// The newest version. A run asks for the oldest one that knows all of its job.
const PROTOCOL: u32 = 2;
/// What a peer may send before it has shown the token, and how long it may take.
const GREETING_BYTES_MAX: u64 = 4 << 10;
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// A tally has a row for each producer and partition.
const MESSAGE_BYTES_MAX: u64 = 256 << 20;
/// An answer may wait for a broker. A run is silent while its other jobs fill their topics.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(2);
const SILENCE_TIMEOUT: Duration = Duration::from_mins(10);
const CONNECTIONS_MAX: usize = 64;
const TOKEN_BYTES: std::ops::RangeInclusive<usize> = 16..=1_024;

#[derive(Serialize, Deserialize)]
struct Greeting {
    protocol: u32,
    token: String,
}

#[derive(Serialize, Deserialize)]
enum AgentRequest {
    Order(Order),
    Finish,
}

/// Reads a token, which is the file's text without the space around it.
pub(crate) fn read_token(path: &Path) -> Result<String, PerfError> {
    let name = path.display();
    let text = std::fs::read(path)
        .and_then(|bytes| decode(&bytes).map_err(std::io::Error::other))
        .cannot(format_args!("read the token in {name}"))?;
    if !TOKEN_BYTES.contains(&text.trim().len()) {
        return Err(PerfError::Usage(format!(
            "the token in {name} must have 16 to 1,024 characters; `openssl rand -hex 16` makes one"
        )));
    }
    Ok(text.trim().to_owned())
}

/// One end of a connection.
#[derive(Debug)]
struct Channel(BufReader<TcpStream>);

impl Channel {
    fn new(stream: TcpStream, timeout: Duration) -> std::io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(ANSWER_TIMEOUT))?;
        Ok(Channel(BufReader::new(stream)))
    }

    fn send(&mut self, message: &impl Serialize) -> std::io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.0.get_mut().write_all(&line)
    }

    fn receive<T: DeserializeOwned>(&mut self, bytes_max: u64) -> std::io::Result<T> {
        let mut line = Vec::new();
        (&mut self.0).take(bytes_max).read_until(b'\n', &mut line)?;
        if line.is_empty() {
            return Err(std::io::Error::other("the connection was closed"));
        }
        Ok(serde_json::from_slice(&line)?)
    }
}

/// What an agent has of its own. A run cannot name files or credentials on the agent's machine.
#[derive(Debug)]
pub(crate) struct Agent {
    pub(crate) token: Option<String>,
    pub(crate) lines: Option<Arc<Lines>>,
    /// If set, all jobs go to this cluster with this login, whatever address they name.
    pub(crate) endpoint: Option<Endpoint>,
}

impl Agent {
    /// Listens on `address`. Only loopback may go without a token.
    pub(crate) fn listen(&self, address: &str) -> Result<TcpListener, PerfError> {
        let refused = |why: &str| PerfError::Usage(format!("--listen {address} is refused: {why}"));
        let found = address.to_socket_addrs();
        let found: Vec<_> = found
            .map_err(|_| refused("it must be HOST:PORT"))?
            .collect();
        if self.token.is_none() && !found.iter().all(|one| one.ip().is_loopback()) {
            return Err(refused(
                "anybody who reaches it could send load from here; add --token-file",
            ));
        }
        TcpListener::bind(&found[..]).cannot(format_args!("listen on {address}"))
    }

    /// Serves runs until the process ends.
    pub(crate) fn serve(self, listener: &TcpListener) {
        let open = AtomicUsize::new(0);
        std::thread::scope(|scope| {
            for stream in listener.incoming() {
                let Ok(stream) = stream else {
                    // Usually the file descriptors are used up, until a job ends.
                    std::thread::sleep(Duration::from_millis(100));
                    continue;
                };
                if open.load(SeqCst) < CONNECTIONS_MAX {
                    open.fetch_add(1, SeqCst);
                    scope.spawn(|| {
                        // The run reports a broken connection. The agent serves the next one.
                        let _ = self.converse(stream);
                        open.fetch_sub(1, SeqCst);
                    });
                }
            }
        });
    }

    fn converse(&self, stream: TcpStream) -> std::io::Result<()> {
        let mut channel = Channel::new(stream, GREETING_TIMEOUT)?;
        let admitted = self.admit(&channel.receive(GREETING_BYTES_MAX)?);
        channel.send(&admitted)?;
        if admitted.is_err() {
            return Ok(());
        }
        let stream = channel.0.get_ref();
        stream.set_read_timeout(Some(SILENCE_TIMEOUT))?;
        let prepared = self.prepare(channel.receive(MESSAGE_BYTES_MAX)?);
        channel.send(&prepared.as_ref().map(drop))?;
        let Ok(crew) = prepared else { return Ok(()) };
        while let AgentRequest::Order(order) = channel.receive(MESSAGE_BYTES_MAX)? {
            channel.send(&crew.obey(order))?;
        }
        channel.send(&crew.finish())
    }

    fn admit(&self, greeting: &Greeting) -> Result<(), PerfError> {
        // The time of the comparison does not show how much of a guess is right.
        let is_same = |own: &String| {
            let pairs = own.bytes().zip(greeting.token.bytes());
            pairs.fold(0, |bits, (a, b)| bits | a ^ b) == 0 && own.len() == greeting.token.len()
        };
        let why = if !self.token.as_ref().is_none_or(is_same) {
            "the token is wrong or missing; give both sides the same --token-file"
        } else if greeting.protocol > PROTOCOL {
            "it is of another release; use the same on all machines"
        } else {
            return Ok(());
        };
        Err(PerfError::Failed(why.to_owned()))
    }

    fn prepare(&self, job: Job) -> Result<Crew, PerfError> {
        job.workload.check_ranges()?;
        let wanted = job.workload.records.lines_checksum;
        let lines = self
            .lines
            .clone()
            .filter(|own| Some(own.checksum) == wanted);
        if wanted.is_some() && lines.is_none() {
            let why = "it lacks the run's file; start it with --lines and a copy of that file";
            return Err(PerfError::Failed(why.to_owned()));
        }
        let named = || Endpoint::plain(&job.bootstrap);
        let endpoint = self.endpoint.clone().unwrap_or_else(named);
        Crew::prepare(job, endpoint, lines)
    }
}

/// A run's connection to an agent that does a job for it.
#[derive(Debug)]
pub(crate) struct RemoteCrew {
    /// For messages.
    name: String,
    channel: Channel,
    /// The shortest time that an order and its answer have taken.
    round_trip: Duration,
}

impl RemoteCrew {
    pub(crate) fn prepare(address: &str, token: &str, job: &Job) -> Result<Self, PerfError> {
        let channel = TcpStream::connect(address).and_then(|s| Channel::new(s, ANSWER_TIMEOUT));
        let mut crew = RemoteCrew {
            name: format!("the agent at {address}"),
            channel: channel.cannot(format_args!("reach the agent at {address}"))?,
            round_trip: ANSWER_TIMEOUT,
        };
        crew.ask::<()>(&Greeting {
            protocol: if job.needs_protocol_2() { 2 } else { 1 },
            token: token.to_owned(),
        })?;
        crew.ask::<()>(job)?;
        for _ in 0..8 {
            crew.obey(Order::Status)?;
        }
        Ok(crew)
    }

    pub(crate) fn named(mut self, name: &str) -> Self {
        name.clone_into(&mut self.name);
        self
    }

    pub(crate) fn obey(&mut self, mut order: Order) -> Result<Status, PerfError> {
        if let Order::Start(delay) = &mut order {
            *delay = delay.saturating_sub(self.round_trip / 2);
        }
        let began = Instant::now();
        let status = self.ask(&AgentRequest::Order(order))?;
        self.round_trip = self.round_trip.min(began.elapsed());
        Ok(status)
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.round_trip
    }

    pub(crate) fn finish(mut self) -> Result<Tally, PerfError> {
        let answer: serde_json::Value = self.ask(&AgentRequest::Finish)?;
        // Release 0.2 does not send this field.
        let is_older = answer["events"]["in_flight"].is_null();
        let name = self.name;
        let mut tally: Tally =
            serde_json::from_value(answer).cannot(format_args!("read the results of {name}"))?;
        if is_older {
            tally.notes.push(format!(
                "{name} leaves unsent records out of end-to-end latencies, and opens one \
                 connection for each leader; upgrade it"
            ));
        }
        Ok(tally)
    }

    fn ask<T: DeserializeOwned>(&mut self, request: &impl Serialize) -> Result<T, PerfError> {
        let channel = &mut self.channel;
        let name = &self.name;
        let answer = channel
            .send(request)
            .and_then(|()| channel.receive(MESSAGE_BYTES_MAX));
        match answer.cannot(format_args!("talk to {name}"))? {
            Ok(answer) => Ok(answer),
            Err(PerfError::Failed(why)) => Err(PerfError::Failed(format!("{name}: {why}"))),
            Err(other) => Err(other),
        }
    }
}
