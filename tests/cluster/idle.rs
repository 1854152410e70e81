//! A broker with nothing to do: what it costs the machine.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ClientConfig};

use streambus_harness::site::Site;

use crate::process::{Broker, cpu_time, resident_data};
use crate::wire::PATIENCE;

/// As many as the harness starts a broker with.
const CORES: f64 = 2.0;
const WINDOW: Duration = Duration::from_secs(5);
/// Of all threads, a second and core.
const WAKE_UPS_MAX: f64 = 20.0;
/// The same once the node rests: each core, the heartbeat and the watch wake once a second.
const RESTING_WAKE_UPS_MAX: f64 = 3.0;
/// Of one core.
const CPU_PERCENT_MAX: f64 = 1.0;
const CONNECTIONS: usize = 500;
/// The bound for an idle broker. A debug build takes more than a release build, and fits too.
const RESIDENT_BYTES_MAX: u64 = 60 << 20;
/// What the pages of the `streambus` program take. Those of this one have the tests, too, and how
/// many are there depends on what other tests run.
const PROGRAM_BYTES: u64 = 16 << 20;

/// What a process has taken so far.
struct ProcessUsage {
    at: Instant,
    cpu: Duration,
    wake_ups: u64,
}

impl ProcessUsage {
    fn of(process: u32) -> ProcessUsage {
        let tasks = std::fs::read_dir(format!("/proc/{process}/task")).unwrap();
        // Workers of the kernel's come and go.
        let wake_ups = tasks
            .filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("status")).ok())
            .map(|status| {
                let count = status
                    .lines()
                    .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
                count.unwrap().trim().parse::<u64>().unwrap()
            })
            .sum();
        ProcessUsage {
            at: Instant::now(),
            cpu: cpu_time(process),
            wake_ups,
        }
    }

    /// Wake-ups a second and core, and CPU time in percent of one core, since then.
    fn rates(&self, process: u32) -> (f64, f64) {
        let now = ProcessUsage::of(process);
        let seconds = (now.at - self.at).as_secs_f64();
        let wake_ups = now.wake_ups.saturating_sub(self.wake_ups);
        let cpu = now.cpu.saturating_sub(self.cpu);
        #[allow(clippy::cast_precision_loss, reason = "small counts")]
        let rates = (
            wake_ups as f64 / seconds / CORES,
            100.0 * cpu.as_secs_f64() / seconds,
        );
        rates
    }
}

/// Waits until the broker stays within the bounds for one window. Until then it may still be
/// finishing earlier requests.
fn settles(process: u32, wake_ups_max: f64) {
    let began = Instant::now();
    loop {
        let before = ProcessUsage::of(process);
        std::thread::sleep(WINDOW);
        let (wake_ups, cpu_percent) = before.rates(process);
        if wake_ups < wake_ups_max && cpu_percent < CPU_PERCENT_MAX {
            return;
        }
        assert!(
            began.elapsed() < PATIENCE,
            "{wake_ups:.1} wake-ups a second and core, {cpu_percent:.1} % of a core"
        );
    }
}

#[test]
fn an_idle_broker_hardly_wakes() {
    // Proves the bounds on wake-ups, CPU time and memory of a broker with 100 partitions and
    // default settings, without clients and with clients that are silent.
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path(), &[]);
    let address = broker.node.to_string();
    let mut client = Client::connect(&address, ClientConfig::default()).unwrap();
    client.create_topic("quiet", 100, 1).unwrap();
    drop(client);
    settles(broker.id(), WAKE_UPS_MAX);
    let bytes = resident_data(broker.id()) + PROGRAM_BYTES;
    assert!(bytes <= RESIDENT_BYTES_MAX, "{bytes} bytes resident");
    let connections: Vec<TcpStream> = (0..CONNECTIONS)
        .map(|_| TcpStream::connect(broker.core).unwrap())
        .collect();
    settles(broker.id(), WAKE_UPS_MAX);
    drop(connections);
}

#[test]
fn no_service_of_an_idle_node_polls() {
    let site = Site::new(crate::PROGRAM);
    let broker = site.start(0, "node.cores=2 audit.output=file");
    settles(broker.id(), RESTING_WAKE_UPS_MAX);
}
