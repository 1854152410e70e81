//! What the processes of a local broker use, as `/proc` shows it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::PathBuf;

use rustix::fs::{Advice, fadvise};

use crate::connect::Address;

/// A tick is a hundredth of a second wherever Linux shows one.
const TICKS_PER_SECOND: f64 = 100.0;
/// States of a socket in `/proc/net/tcp`.
const ESTABLISHED: &str = "01";
const LISTEN: &str = "0A";
const ADMIN_DEFAULT: &str = "127.0.0.1:9644";

/// The ids of processes. Empty for a broker on another machine.
#[derive(Debug, Default)]
pub(crate) struct Processes(pub(crate) Vec<u32>);

/// Sums since the processes started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Usage {
    pub(crate) cpu_seconds: f64,
    /// The part of it outside the kernel.
    pub(crate) user_seconds: f64,
    /// Read from and written to disks, if the kernel counts them.
    pub(crate) disk_bytes: Option<(u64, u64)>,
}

impl Usage {
    pub(crate) fn since(self, before: Usage) -> Usage {
        let both = self.disk_bytes.zip(before.disk_bytes);
        Usage {
            cpu_seconds: self.cpu_seconds - before.cpu_seconds,
            user_seconds: self.user_seconds - before.user_seconds,
            disk_bytes: both.map(|(a, b)| (a.0.saturating_sub(b.0), a.1.saturating_sub(b.1))),
        }
    }
}

impl Processes {
    /// The processes that listen on these addresses. Empty unless each is found on this machine.
    pub(crate) fn listening_on(addresses: impl Iterator<Item = Address>) -> Self {
        let sockets = addresses.map(|one| listening_socket(&one));
        let Some(mut missing) = sockets.collect::<Option<BTreeSet<PathBuf>>>() else {
            return Processes::default();
        };
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let mut found = Vec::new();
        for id in ids.filter(|id| *id != std::process::id()) {
            if open_files(id).filter(|file| missing.remove(file)).count() > 0 {
                found.push(id);
            }
            if missing.is_empty() {
                return Processes(found);
            }
        }
        Processes::default()
    }

    /// The admin address of each process, if each is a StreamBus node that listens on the default
    /// one, or on the one in its command line.
    pub(crate) fn admins(&self) -> Vec<String> {
        let admin = |id: &u32| {
            let line = fs::read_to_string(format!("/proc/{id}/cmdline")).ok()?;
            let words: Vec<&str> = line.split(['\0', '=']).collect();
            let names_it = |pair: &&[&str]| ["--admin-address", "admin.address"].contains(&pair[0]);
            let named = words.windows(2).rfind(names_it).map(|pair| pair[1]);
            let address = named.unwrap_or(ADMIN_DEFAULT);
            let socket = listening_socket(&address)?;
            let is_own = words.contains(&"start") && open_files(*id).any(|file| file == socket);
            is_own.then(|| address.to_owned())
        };
        let all: Option<_> = self.0.iter().map(admin).collect();
        all.unwrap_or_default()
    }

    /// `None` without processes, or if one has ended.
    pub(crate) fn usage(&self) -> Option<Usage> {
        self.0.first()?;
        let mut user_seconds = 0.0;
        let mut cpu_seconds = 0.0;
        let mut disk_bytes = Some((0, 0));
        for id in &self.0 {
            let stat = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
            let (user, system) = cpu_times(&stat)?;
            user_seconds += user;
            cpu_seconds += user + system;
            let io = fs::read_to_string(format!("/proc/{id}/io")).unwrap_or_default();
            let own = field(&io, "read_bytes:").zip(field(&io, "write_bytes:"));
            disk_bytes = disk_bytes.zip(own).map(|(a, b)| (a.0 + b.0, a.1 + b.1));
        }
        Some(Usage {
            cpu_seconds,
            user_seconds,
            disk_bytes,
        })
    }

    /// The CPU time of the threads in which a JVM compiles.
    pub(crate) fn compiler_seconds(&self) -> f64 {
        let folders = self
            .0
            .iter()
            .filter_map(|id| fs::read_dir(format!("/proc/{id}/task")).ok());
        let times = folders.flatten().filter_map(|thread| {
            let stat = fs::read_to_string(thread.ok()?.path().join("stat")).ok()?;
            cpu_times(&stat).filter(|_| stat.contains(" CompilerThre"))
        });
        times.map(|(user, system)| user + system).sum()
    }

    /// Whether the name of a process starts with `program`.
    pub(crate) fn runs(&self, program: &str) -> bool {
        let name = |id| fs::read_to_string(format!("/proc/{id}/comm")).ok();
        self.0
            .iter()
            .filter_map(name)
            .any(|name| name.starts_with(program))
    }

    pub(crate) fn resident_bytes(&self) -> u64 {
        let status = |id| fs::read_to_string(format!("/proc/{id}/status")).ok();
        let kibibytes = self.0.iter().filter_map(|id| field(&status(id)?, "VmRSS:"));
        kibibytes.sum::<u64>() << 10
    }

    /// Drops the open files of a topic from the page cache, which is where Kafka keeps records.
    /// The report shows what came from the disk, so a failure here needs no error.
    pub(crate) fn evict(&self, topic: &str) {
        let folder = format!("/{topic}-");
        let paths = self.0.iter().flat_map(|id| open_files(*id));
        let paths = paths.filter(|path| path.to_string_lossy().contains(&folder));
        for file in paths.filter_map(|path| File::open(path).ok()) {
            let _ = file.sync_data();
            let _ = fadvise(&file, 0, None, Advice::DontNeed);
        }
    }
}

/// The user and the system time in a `stat` file, in seconds.
fn cpu_times(stat: &str) -> Option<(f64, f64)> {
    // The name before the parenthesis may have spaces.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(11);
    let mut next = || Some(fields.next()?.parse::<f64>().ok()? / TICKS_PER_SECOND);
    next().zip(next())
}

/// The user time of all processes plus what a hypervisor took, in seconds, and the number of CPUs.
/// System time is left out, because the kernel's threads also work for the broker.
pub(crate) fn machine_time() -> Option<(f64, usize)> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    let ticks = |at| stat.split_whitespace().nth(at)?.parse::<f64>().ok();
    let user = ticks(1)?;
    let nice = ticks(2)?;
    let stolen = ticks(8)?;
    Some((
        (user + nice + stolen) / TICKS_PER_SECOND,
        stat.matches("\ncpu").count(),
    ))
}

/// The CPU time of all processes and of the kernel, in seconds.
pub(crate) fn busy_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    let ticks = |at| stat.split_whitespace().nth(at)?.parse::<f64>().ok();
    // User, nice, system, and the two kinds of interrupts.
    let all: Option<f64> = [1, 2, 3, 6, 7].into_iter().map(ticks).sum();
    Some(all? / TICKS_PER_SECOND)
}

/// The bytes written to the machine's disks. Partitions, loops and arrays have no `device`, so
/// nothing counts twice.
pub(crate) fn device_written_bytes() -> Option<u64> {
    let disks = fs::read_dir("/sys/block")
        .ok()?
        .flatten()
        .map(|one| one.path());
    let sectors = disks
        .filter(|disk| disk.join("device").exists())
        .filter_map(|disk| {
            let stat = fs::read_to_string(disk.join("stat")).ok()?;
            stat.split_whitespace().nth(6)?.parse::<u64>().ok()
        });
    sectors.map(|count| count * 512).reduce(|a, b| a + b)
}

/// The machine's memory. 0 if it is unknown.
pub(crate) fn memory_bytes() -> u64 {
    let info = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    field(&info, "MemTotal:").unwrap_or(0) << 10
}

/// The number after `name` on the line that starts with it.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// An address as `/proc/net/tcp` writes it.
fn in_proc(address: SocketAddr) -> String {
    let bytes = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = bytes
        .as_chunks()
        .0
        .iter()
        .map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
    format!(
        "{}:{:04X}",
        words.collect::<Vec<_>>().concat(),
        address.port()
    )
}

/// The name that the socket which listens on this address has among the open files of its process.
/// `None` for an address of another machine.
fn listening_socket(address: &impl ToSocketAddrs) -> Option<PathBuf> {
    socket_at(address, LISTEN)
}

/// Whether a process has the connection that comes from this address.
pub(crate) fn has_connection_from(process: u32, address: SocketAddr) -> bool {
    let socket = socket_at(&address, ESTABLISHED);
    socket.is_some_and(|socket| open_files(process).any(|file| file == socket))
}

fn socket_at(address: &impl ToSocketAddrs, wanted_state: &str) -> Option<PathBuf> {
    // Only an address of this machine can be bound.
    let local = address
        .to_socket_addrs()
        .ok()?
        .filter(|one| UdpSocket::bind((one.ip(), 0)).is_ok());
    let any = [IpAddr::from([0; 4]), IpAddr::from([0_u8; 16])];
    let all = local.flat_map(|one| {
        // Java listens on an IPv4 address with a socket of IPv6.
        let mapped = match one.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().into(),
            ip @ IpAddr::V6(_) => ip,
        };
        [one.ip(), mapped, any[0], any[1]].map(|ip| (ip, one.port()).into())
    });
    let names: Vec<String> = all.map(in_proc).collect();
    ["/proc/net/tcp", "/proc/net/tcp6"].iter().find_map(|path| {
        fs::read_to_string(path).ok()?.lines().find_map(|line| {
            let words: Vec<_> = line.split_whitespace().collect();
            let local = words.get(1)?;
            let state = words.get(3)?;
            let inode = words.get(9)?;
            let is_it = names.iter().any(|name| name == local) && *state == wanted_state;
            is_it.then(|| format!("socket:[{inode}]").into())
        })
    })
}

fn open_files(id: u32) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(format!("/proc/{id}/fd")).into_iter().flatten();
    entries.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_socket_of_ipv6_is_found_by_its_ipv4_address() {
        let Ok(listener) = TcpListener::bind("[::ffff:127.0.0.1]:0") else {
            return eprintln!("skipped: this machine has no IPv6");
        };
        let port = listener.local_addr().unwrap().port();
        assert!(listening_socket(&("127.0.0.1", port)).is_some());
    }

    #[test]
    fn nodes_that_share_a_port_have_different_sockets() {
        let first = TcpListener::bind("127.0.0.2:0").unwrap();
        let port = first.local_addr().unwrap().port();
        let _second = TcpListener::bind(("127.0.0.3", port)).unwrap();
        let found = ["127.0.0.2", "127.0.0.3"].map(|host| listening_socket(&(host, port)).unwrap());
        assert_ne!(found[0], found[1]);
    }
}
