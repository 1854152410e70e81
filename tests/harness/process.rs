//! A broker in a process of its own, so that a test can kill it.
//!
//! The test binary runs itself again and names one of its tests, [`PROCESS_TEST`], which calls
//! [`be_the_broker_if_asked`]. So that broker can measure its polls, and get stuck on purpose. The
//! variable [`BINARY`] names another broker to test.

use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use streambus::config::{self, Sources};
use streambus::node::{self, NodeHandles, Ready, Services};
use streambus_http::{Handles, OpsConfig};
use streambus_shards::{ask_to_stop, catch_stop_signals, chosen_backend, polls, sleep, spawn};
use streambus_telemetry::logs;

use crate::http::Http;
use crate::wire::PATIENCE;

/// The test that is the broker when [`DATA_DIR`] is set.
const PROCESS_TEST: &str = "is_the_broker_when_asked";
/// Where that broker keeps its data. Its presence makes the process a broker.
const DATA_DIR: &str = "STREAMBUS_DATA__DIR";
/// Its presence makes the broker log to standard error.
const LOGGED: &str = "STREAMBUS_TEST_LOGGED";
/// Its presence has core 0 of the broker run forever without a yield, once it serves.
pub const STUCK: &str = "STREAMBUS_TEST_STUCK";
/// Names a `streambus` binary to test, for instance the released one.
const BINARY: &str = "STREAMBUS_TEST_BINARY";

/// Runs a broker if another test has started this process as one.
pub fn be_the_broker_if_asked() {
    if std::env::var_os(DATA_DIR).is_none() {
        return;
    }
    let sources = Sources {
        variables: std::env::vars().collect(),
        ..Sources::default()
    };
    let config = config::load(&sources).unwrap().config;
    let logged = std::env::var_os(LOGGED).is_some();
    let log = logged.then(|| logs::start("info", logs::Format::Json).unwrap());
    let stuck = std::env::var_os(STUCK).is_some();
    let dropped = log.as_ref().map(logs::Logs::dropped);
    let ready = Box::new(move |ready: Ready| {
        let address = |name: &str| {
            ready
                .listeners
                .iter()
                .find(|listener| listener.name == name)
                .unwrap()
                .address
        };
        let admin = ready.admin.unwrap();
        let polls = serve_polls();
        let core = address("core");
        let node = address("node");
        // As `streambus start` says it. The test runner has begun a line.
        println!("\n  io {}", chosen_backend());
        println!("  polls {polls}\n  kafka {core} (core,\n  kafka {node} (node,\n  admin {admin}");
        if stuck {
            // On core 0, which calls this, once it has given signs of life.
            let stuck = async {
                sleep(Duration::from_secs(1)).await;
                loop {
                    std::hint::spin_loop();
                }
            };
            spawn(stuck).detach();
        }
    });
    if let Err(failed) = node::run(config, &|node| start_services(node, dropped.clone()), ready) {
        eprintln!("streambus: {failed}");
        std::process::exit(1);
    }
}

/// Starts the admin HTTP server.
fn start_services(
    node: NodeHandles,
    log_lines_dropped: Option<logs::DropCount>,
) -> Result<Services, String> {
    let config = OpsConfig {
        admin_address: node.admin_address,
    };
    let handles = Handles {
        registry: node.registry,
        health: node.health,
        log_lines_dropped,
        routes: crate::service::routes(node.in_process),
        tls: None,
        name_access: None,
    };
    let ops = streambus_http::start(&config, handles).map_err(|error| error.to_string())?;
    Ok(Services {
        admin_address: ops.admin_address(),
        validators: None,
        store: None,
        reporter: None,
        client_metrics: None,
        queries: None,
        running: Box::new(ops),
    })
}

/// Answers each connection with the longest poll of any task since the one before.
fn serve_polls() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let longest = u64::try_from(polls::take_longest_poll().as_nanos()).unwrap();
            // A test that went away needs no answer.
            let _ = stream.unwrap().write_all(&longest.to_be_bytes());
        }
    });
    address
}

/// A running broker with a listener of each mode. Dropped, it is killed.
pub struct Broker {
    process: Child,
    /// Kept open: after a minute the test runner writes that a test runs for long, and would end if
    /// nobody could read it.
    output: Option<BufReader<ChildStdout>>,
    /// The bootstrap address of the listener that shows each core.
    pub core: SocketAddr,
    /// The bootstrap address of the listener that shows the node as one.
    pub node: SocketAddr,
    /// The admin address.
    pub admin: SocketAddr,
    /// Its backend, in the words of the banner. The first release names none.
    pub io: Option<String>,
    /// Where the longest poll is asked for. Only the broker in this binary has this port.
    polls: Option<SocketAddr>,
}

/// The binary that [`BINARY`] names.
pub fn other_binary() -> Option<OsString> {
    std::env::var_os(BINARY)
}

/// The command that is a broker over `data_dir` with these settings besides.
pub fn command(data_dir: &Path, settings: &[(&str, &str)]) -> Command {
    command_of(other_binary(), data_dir, settings)
}

/// As [`command`], for a `streambus` binary. `None` stands for the broker in this binary.
pub fn command_of(binary: Option<OsString>, data_dir: &Path, settings: &[(&str, &str)]) -> Command {
    let (binary, arguments) = match binary {
        Some(binary) => (binary, &["start"][..]),
        None => (
            std::env::current_exe().unwrap().into(),
            &["--exact", PROCESS_TEST, "--nocapture"][..],
        ),
    };
    let mut command = Command::new(binary);
    command
        .args(arguments)
        .env(DATA_DIR, data_dir)
        .envs([
            ("STREAMBUS_NODE__CORES", "2"),
            ("STREAMBUS_LISTENERS__CORE__PORT", "0"),
            ("STREAMBUS_LISTENERS__NODE__PORT", "0"),
            ("STREAMBUS_LISTENERS__NODE__ADVERTISE", "node"),
            ("STREAMBUS_ADMIN__ADDRESS", "127.0.0.1:0"),
            ("STREAMBUS_STORAGE__MIN_FREE_BYTES", "67108864"),
            ("STREAMBUS_STORAGE__WAL_FILE_BYTES", "16777216"),
            ("STREAMBUS_STORAGE__MEMTABLE_BYTES", "16777216"),
        ])
        .envs(settings.iter().copied())
        .stdin(Stdio::null());
    command
}

/// Finds an address in what a broker prints once it serves: on the line with this start that has
/// this word.
fn address(said: &str, start: &str, word: &str) -> Option<SocketAddr> {
    let mut lines = said.lines();
    let line = lines.find(|line| line.starts_with(start) && line.contains(word))?;
    line.split([' ', '/']).find_map(|part| part.parse().ok())
}

/// Starts a broker with the stop signals blocked, which it inherits from the starting thread.
/// Otherwise the test runner's first thread in that process takes SIGTERM, and the process dies.
pub fn spawn_stoppable(command: &mut Command) -> Child {
    std::thread::scope(|scope| {
        let starter = scope.spawn(|| {
            catch_stop_signals().unwrap();
            command.spawn().unwrap()
        });
        starter.join().unwrap()
    })
}

/// Sends a signal such as `INT`. The shell does it, because a small system has no program `kill`.
pub fn signal(process: u32, name: &str) {
    let line = format!("kill -{name} {process}");
    assert!(
        Command::new("sh")
            .args(["-c", &line])
            .status()
            .unwrap()
            .success(),
        "{line}"
    );
    if name == "STOP" {
        // Its threads work on until one of them has got a CPU for the signal.
        eventually("the process is stopped", || {
            let threads = std::fs::read_dir(format!("/proc/{process}/task")).unwrap();
            let mut states = threads.flatten().map(|one| one.path().join("status"));
            states
                .any(|path| std::fs::read_to_string(path).is_ok_and(|it| it.contains("State:\tT")))
        });
    }
}

/// Waits until `holds`, or fails.
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "never came true: {what}");
        // Not so often that the looks are the load.
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Repeats `attempt` until it succeeds, or fails with its last error.
#[track_caller]
pub fn within<T>(time: Duration, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + time;
    loop {
        match attempt() {
            Ok(found) => return found,
            Err(last) => assert!(Instant::now() < deadline, "after {time:?}: {last}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

impl Broker {
    /// Starts a broker on ports that the system chooses; returns when it serves.
    pub fn start(data_dir: &Path, settings: &[(&str, &str)]) -> Self {
        Self::started(command(data_dir, settings)).expect("the broker serves")
    }

    /// Starts a broker under a shell limit, as [`refused_under`] does. Returns `None` if it exits
    /// before it serves.
    pub fn start_under(limit: &str, data_dir: &Path) -> Option<Self> {
        Self::started(under(limit, data_dir))
    }

    /// Starts a broker as [`Broker::start`] does, whose log goes to a new file.
    pub fn start_logged(data_dir: &Path, settings: &[(&str, &str)], log: &Path) -> Self {
        Self::run_logged(command(data_dir, settings), log)
    }

    /// Runs a [`command`] until the broker serves. Its log goes to a new file.
    pub fn run_logged(mut command: Command, log: &Path) -> Self {
        command
            .env(LOGGED, "1")
            .stderr(File::create_new(log).unwrap());
        let started = Self::started(command);
        started.unwrap_or_else(|| panic!("it did not start: {:?}", std::fs::read_to_string(log)))
    }

    fn started(mut command: Command) -> Option<Self> {
        let mut process = spawn_stoppable(command.stdout(Stdio::piped()));
        let mut output = BufReader::new(process.stdout.take().unwrap());
        let mut said = String::new();
        while output.read_line(&mut said).unwrap() > 0 {
            // The last of the addresses.
            if let Some(admin) = address(&said, "  admin", "") {
                let io = said.lines().find_map(|line| line.strip_prefix("  io "));
                return Some(Self {
                    process,
                    output: Some(output),
                    core: address(&said, "  kafka", "(core,").unwrap(),
                    node: address(&said, "  kafka", "(node,").unwrap(),
                    admin,
                    io: io.map(|words| words.trim().to_owned()),
                    polls: address(&said, "  polls", ""),
                });
            }
        }
        process.wait().unwrap();
        None
    }

    /// Ends the process as a crash does: no warning, no drain.
    pub fn kill(mut self) {
        self.end();
    }

    /// Asks it to stop, and waits until it has ended without an error.
    pub fn stop(mut self) {
        ask_to_stop(self.id());
        let status = self.ended();
        assert!(status.success(), "{status}");
    }

    /// The most CPU time that a task took without a yield since the previous call. Another binary
    /// needs `profiling.enabled`.
    pub fn longest_poll(&self) -> Duration {
        let Some(polls) = self.polls else {
            let admin = Http::to("http", self).outside_the_api();
            let steps = admin.expect(200, "GET /debug/steps", &serde_json::Value::Null);
            return Duration::from_secs_f64(steps["longest_step_ms"].as_f64().unwrap() / 1e3);
        };
        let mut longest = [0; 8];
        let mut stream = TcpStream::connect(polls).unwrap();
        stream.read_exact(&mut longest).unwrap();
        Duration::from_nanos(u64::from_be_bytes(longest))
    }

    /// The lines that it prints from now on. Call this once.
    pub fn output_lines(&mut self) -> std::sync::mpsc::Receiver<String> {
        let output = self.output.take().unwrap();
        let (sender, lines) = std::sync::mpsc::channel();
        let mut read = output.lines().map_while(Result::ok);
        std::thread::spawn(move || read.try_for_each(|line| sender.send(line)));
        lines
    }

    /// The process's id.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Waits until it has ended by itself.
    pub fn ended(&mut self) -> ExitStatus {
        self.process.wait().unwrap()
    }

    fn end(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if self.process.try_wait().unwrap().is_none() {
            self.end();
        }
    }
}

/// CPU time that a process has taken, which other processes do not change.
pub fn cpu_time(process: u32) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    let (_, fields) = stat.rsplit_once(") ").unwrap();
    let ticks = fields.split_whitespace().skip(11).take(2);
    // A tick is a hundredth of a second wherever Linux shows one.
    let ticks: u64 = ticks.map(|field| field.parse::<u64>().unwrap()).sum();
    Duration::from_millis(10 * ticks)
}

/// Resident memory of a process in bytes.
pub fn resident(process: u32) -> u64 {
    status_bytes(process, "VmRSS:")
}

/// As [`resident`], without the pages of its program.
pub fn resident_data(process: u32) -> u64 {
    status_bytes(process, "RssAnon:")
}

/// Resident memory of a process in bytes, once it stops changing. A node that already serves may
/// still be preparing the memory for its first commits.
pub fn resident_at_rest(process: u32) -> u64 {
    let mut known = resident(process);
    let mut looks_alike = 0;
    while looks_alike < 20 {
        std::thread::sleep(Duration::from_millis(50));
        let bytes = resident(process);
        looks_alike = if bytes == known { looks_alike + 1 } else { 0 };
        known = bytes;
    }
    known
}

/// The most that a process's resident memory was since [`reset_peak_resident`].
pub fn peak_resident(process: u32) -> u64 {
    status_bytes(process, "VmHWM:")
}

/// Lets [`peak_resident`] begin anew.
pub fn reset_peak_resident(process: u32) {
    std::fs::write(format!("/proc/{process}/clear_refs"), "5").unwrap();
}

fn status_bytes(process: u32, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with(field)).unwrap();
    line.split_whitespace()
        .nth(1)
        .unwrap()
        .parse::<u64>()
        .unwrap()
        * 1_024
}

/// Runs a broker under a limit of the shell (`ulimit -n 64`) that is expected to refuse to start.
pub fn refused_under(limit: &str, data_dir: &Path) -> (Output, String) {
    reported(&mut under(limit, data_dir))
}

/// Runs a broker that is expected to refuse to start.
pub fn refused(data_dir: &Path, settings: &[(&str, &str)]) -> (Output, String) {
    reported(&mut command(data_dir, settings))
}

/// Runs a [`command`] that is expected to refuse to start.
pub fn reported(command: &mut Command) -> (Output, String) {
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().unwrap();
    let deadline = Instant::now() + PATIENCE;
    while process.try_wait().unwrap().is_none() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(20));
    }
    // A broker that starts after all must fail its test, and not keep it waiting forever.
    process.kill().unwrap();
    let output = process.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    (output, errors)
}

fn under(limit: &str, data_dir: &Path) -> Command {
    let inner = command(data_dir, &[]);
    let mut command = Command::new("sh");
    command
        .args(["-c", &format!("{limit} && exec \"$0\" \"$@\"")])
        .arg(inner.get_program())
        .args(inner.get_args())
        .envs(
            inner
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        )
        .stdin(Stdio::null());
    command
}
