//! How many CPUs and how much memory this process may use: the machine's, or less if a control
//! group limits them.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// Where Linux usually mounts control groups.
const GROUPS: &str = "/sys/fs/cgroup";

/// Reads a file, or returns `None`.
type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// What limits this process, besides the CPUs that it may run on.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Resources {
    /// The CPU time that it may use, in thousandths of a CPU. `None` if there is no quota.
    pub quota_millicpus: Option<u64>,
    /// The bytes of memory that it may use, or 0 if the system does not say.
    pub memory_bytes: u64,
    /// Whether a control group sets `memory_bytes`, and not the machine.
    pub memory_is_limited: bool,
}

/// The limits of this process, as they were at the first call.
pub fn resources() -> Resources {
    static FOUND: LazyLock<Resources> =
        LazyLock::new(|| resources_in(&|path| std::fs::read_to_string(path).ok()));
    *FOUND
}

/// The bytes of memory that this process may use, or 0 if the system does not say.
pub fn memory_bytes() -> u64 {
    resources().memory_bytes
}

fn resources_in(read: ReadFile<'_>) -> Resources {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| total_bytes(&text));
    let quotas = groups("cpu", read).into_iter();
    let limits = groups("memory", read).into_iter();
    let limit = limits.filter_map(|group| memory_limit(&group, read)).min();
    // Version 1 writes a huge number for no limit.
    let limit = limit.filter(|limit| machine.is_some_and(|machine| *limit < machine));
    Resources {
        quota_millicpus: quotas.filter_map(|group| quota(&group, read)).min(),
        memory_bytes: limit.or(machine).unwrap_or(0),
        memory_is_limited: limit.is_some(),
    }
}

/// Parses the line `MemTotal: 24689764 kB`.
fn total_bytes(meminfo: &str) -> Option<u64> {
    let mut lines = meminfo.lines();
    let total = lines.find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.split_whitespace().next()?.parse().ok()?;
    kib.checked_mul(1_024)
}

/// The quota of one group. `max` and `-1` mean no quota, and do not parse.
fn quota(group: &Path, read: ReadFile<'_>) -> Option<u64> {
    let file = |name| read(&group.join(name));
    let version_1 = || Some(file("cpu.cfs_quota_us")? + " " + &file("cpu.cfs_period_us")?);
    let text = file("cpu.max").or_else(version_1)?;
    let mut numbers = text.split_whitespace().map(|word| word.parse::<u64>().ok());
    let quota_us = numbers.next()??;
    let period_us = numbers.next()??;
    quota_us.checked_mul(1_000)?.checked_div(period_us)
}

/// The lowest memory limit of one group. Above `memory.high` the kernel nearly stops the process.
fn memory_limit(group: &Path, read: ReadFile<'_>) -> Option<u64> {
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
    let own = files.map(|name| read(&group.join(name))?.trim().parse().ok());
    // Version 1 also shows the limit of parents that a container can't see.
    let inherited = read(&group.join("memory.stat")).and_then(|stat| {
        let mut lines = stat.lines();
        let limit = lines.find_map(|line| line.strip_prefix("hierarchical_memory_limit "))?;
        limit.parse().ok()
    });
    own.into_iter().chain([inherited]).flatten().min()
}

/// The directories of this process's groups and of their parents, for one controller. The lines of
/// `/proc/self/cgroup` are `0::/a/b` in version 2, and `4:cpu,cpuacct:/a/b` in version 1.
fn groups(controller: &str, read: ReadFile<'_>) -> Vec<PathBuf> {
    let memberships = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mounts = read(Path::new("/proc/self/mountinfo")).unwrap_or_default();
    let mut found = Vec::new();
    for line in memberships.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (controller, group) = match (fields.next(), fields.next()) {
            (Some(""), Some(group)) => (None, group),
            (Some(names), Some(group)) if lists(names, controller) => (Some(controller), group),
            _ => continue,
        };
        let usual = || ("/", Path::new(GROUPS).join(controller.unwrap_or_default()));
        let mut mounted = mounts.lines().filter_map(|line| mount(line, controller));
        let (root, place) = mounted.next_back().unwrap_or_else(usual);
        // A container without a namespace for groups sees the host's names, but only its own group
        // is mounted.
        let below = Path::new(group).strip_prefix(root).unwrap_or(Path::new(""));
        found.extend(below.ancestors().map(|parent| place.join(parent)));
    }
    found
}

/// Which group a line of `/proc/self/mountinfo` mounts, and where. `None` as `controller` asks for
/// version 2.
fn mount<'a>(line: &'a str, controller: Option<&str>) -> Option<(&'a str, PathBuf)> {
    let (place, kind) = line.split_once(" - ")?;
    let mut kind = kind.split(' ');
    let file_system = kind.next()?;
    let options = kind.nth(1)?;
    let matches = match controller {
        None => file_system == "cgroup2",
        Some(controller) => file_system == "cgroup" && lists(options, controller),
    };
    let mut place = place.split(' ').skip(3);
    let root = place.next()?;
    let place = place.next()?;
    matches.then(|| (root, PathBuf::from(place)))
}

fn lists(names: &str, name: &str) -> bool {
    names.split(',').any(|listed| listed == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::mutated;

    type Files<'a> = &'a [(&'a str, &'a str)];

    const V2: (&str, &str) = ("/proc/self/cgroup", "0::/a/b\n");
    const V1: (&str, &str) = (
        "/proc/self/cgroup",
        "9:cpuset:/p\n5:cpu,cpuacct:/a/b\n4:memory:/a/b\n0::/\n",
    );
    /// A container of version 1, whose own group is `/a`.
    const MOUNTS: (&str, &str) = (
        "/proc/self/mountinfo",
        "37 36 0:33 /a /g/both ro shared:9 - cgroup cgroup rw,cpu,cpuacct\n\
         38 36 0:34 /p /g/set ro - cgroup cgroup rw,cpuset\n\
         40 36 0:36 /a /g/memory ro - cgroup cgroup rw,memory\n",
    );

    /// What is found on a machine with 8,192 bytes. Relative names are below the usual mount.
    fn found(files: Files<'_>) -> Resources {
        let machine = [("/proc/meminfo", "MemFree: 1 kB\nMemTotal:    8 kB\n")];
        resources_in(&|path| {
            let mut files = machine.iter().chain(files);
            let known = files.find(|(name, _)| Path::new(GROUPS).join(name) == path);
            known.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_tightest_memory_limit_counts() {
        let stat = "cache 1\nhierarchical_memory_limit 3000\n";
        let nested = [V2, ("a/b/memory.max", "max\n"), ("a/memory.max", "5000\n")];
        let cases: [(Files<'_>, u64); 10] = [
            (&[], 8_192),
            (&[V2], 8_192),
            (&[V2, ("a/b/memory.max", "4096\n")], 4_096),
            (&[V2, ("a/b/memory.high", "2048\n")], 2_048),
            (&nested, 5_000),
            (&[V2, ("memory.max", "77\n")], 77),
            (&[V1, ("memory/a/memory.limit_in_bytes", "6000")], 6_000),
            (&[V1, ("memory/memory.limit_in_bytes", "99999999")], 8_192),
            (&[V1, MOUNTS, ("/g/memory/b/memory.limit_in_bytes", "9")], 9),
            (&[V1, MOUNTS, ("/g/memory/memory.stat", stat)], 3_000),
        ];
        for (files, expected) in cases {
            assert_eq!(found(files).memory_bytes, expected, "{files:?}");
            assert_eq!(found(files).memory_is_limited, expected < 8_192);
        }
        assert_eq!(resources_in(&|_| None).memory_bytes, 0);
        assert!(memory_bytes() > 0, "Linux tells");
    }

    #[test]
    fn the_tightest_cpu_quota_counts() {
        let period = ("cpu/a/cpu.cfs_period_us", "50000\n");
        let nested = [
            V2,
            ("a/b/cpu.max", "400000 100000\n"),
            ("a/cpu.max", "150000 100000\n"),
            ("cpu.max", "max 100000\n"),
        ];
        let contained = [
            V1,
            MOUNTS,
            ("/g/both/b/cpu.cfs_quota_us", "50000\n"),
            ("/g/both/b/cpu.cfs_period_us", "100000\n"),
        ];
        let cases: [(Files<'_>, Option<u64>); 7] = [
            (&[], None),
            (&[V2, ("a/b/cpu.max", "max 100000\n")], None),
            (&[V2, ("cpu.max", "200000 100000\n")], Some(2_000)),
            (&nested, Some(1_500)),
            (&[V1, period, ("cpu/a/cpu.cfs_quota_us", "-1\n")], None),
            (
                &[V1, period, ("cpu/a/cpu.cfs_quota_us", "150000\n")],
                Some(3_000),
            ),
            (&contained, Some(500)),
        ];
        for (files, expected) in cases {
            assert_eq!(found(files).quota_millicpus, expected, "{files:?}");
        }
    }

    #[test]
    fn no_bytes_of_a_file_raise_the_memory_or_panic() {
        let samples = [V1.1, MOUNTS.1, "200000 100000\n", "1 0\n"];
        mutated(&samples.map(Vec::from), |bytes| {
            let text = &*String::from_utf8_lossy(bytes);
            for name in [V1.0, MOUNTS.0, "cpu.max", "memory.max"] {
                assert!(found(&[(name, text), V1, MOUNTS]).memory_bytes <= 8_192);
            }
        });
    }
}
