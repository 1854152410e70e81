//! The metrics of the process, read from `/proc`. They have the names that every Prometheus client
//! uses, so that existing dashboards show them.

use std::fs;
use std::time::Duration;

use crate::{families, registry::Registry};

/// Linux shows CPU time in hundredths of a second on every architecture that we support.
const TICK_MS: u64 = 10;

impl Registry {
    /// Reads the metrics of the process. Call it before a scrape, and never on a core. A figure
    /// keeps its value if its file can't be opened, for example because no descriptor is left.
    pub fn observe_process(&self) {
        let read = |name| fs::read_to_string(format!("/proc/self/{name}")).unwrap_or_default();
        if let Some(time) = cpu_time(&read("stat")) {
            self.seconds(families::PROCESS_CPU, &[]).raise_to(time);
        }
        let status = read("status");
        let bytes = |field| number_after(&status, field)?.checked_mul(1_024);
        let gauges = [
            (families::PROCESS_RESIDENT, bytes("VmRSS:")),
            (families::PROCESS_VIRTUAL, bytes("VmSize:")),
            (families::PROCESS_OPEN_FDS, open_descriptors()),
            (
                families::PROCESS_MAX_FDS,
                number_after(&read("limits"), "Max open files"),
            ),
        ];
        for (family, value) in gauges {
            if let Some(value) = value {
                #[expect(clippy::cast_precision_loss, reason = "gauges are floats")]
                self.gauge(family, &[]).set(value as f64);
            }
        }
    }
}

/// User and system time. The name of the program is in parentheses, and may have any character.
fn cpu_time(stat: &str) -> Option<Duration> {
    let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(11);
    let mut ticks = || fields.next()?.parse::<u64>().ok();
    let millis = ticks()?.checked_add(ticks()?)?.checked_mul(TICK_MS)?;
    Some(Duration::from_millis(millis))
}

/// The first number of the line that begins with `field`.
fn number_after(text: &str, field: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(field))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// From Linux 6.2 on, the size of the directory is the count. Listing 10,000 takes milliseconds.
fn open_descriptors() -> Option<u64> {
    const DIRECTORY: &str = "/proc/self/fd";
    match fs::metadata(DIRECTORY).ok()?.len() {
        // The listing has a descriptor of its own.
        0 => Some((fs::read_dir(DIRECTORY).ok()?.count() as u64).saturating_sub(1)),
        count => Some(count),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_linux_are_understood() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 90 0 0 0 150 25 9 9 20 0 1 0 5 6";
        assert_eq!(cpu_time(stat), Some(Duration::from_millis(1_750)));
        // A file that ends early never yields a wrong field.
        for end in 0..stat.find(" 25").unwrap() {
            assert_eq!(cpu_time(&stat[..end]), None, "{end}");
        }
        let limits = "Max processes  unlimited  unlimited\nMax open files  1024  4096  files\n";
        assert_eq!(number_after(limits, "Max open files"), Some(1_024));
        assert_eq!(number_after(limits, "Max processes"), None);
    }

    #[test]
    fn open_files_are_counted() {
        // Other tests open a few files meanwhile.
        let before = open_descriptors().unwrap();
        let files: Vec<_> = (0..200).map(|_| fs::File::open("/dev/null")).collect();
        let more = open_descriptors().unwrap() - before;
        assert!((150..250).contains(&more), "{more} of {}", files.len());
    }
}
