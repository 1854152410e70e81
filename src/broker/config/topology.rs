//! The CPUs of this machine: which share a physical core, and which share memory.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use streambus_shards::online_cpus;

/// The size of the kernel's default set of CPUs.
const CPUS_MAX: usize = 1_024;

/// The CPUs that the process may run on. Without `/sys`, each counts as a physical core.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    /// Their numbers, in order.
    pub cpus: Vec<usize>,
    /// The CPUs of each NUMA node of the machine. Empty if that is unknown.
    pub numa_nodes: Vec<Vec<usize>>,
    first_siblings: BTreeMap<usize, usize>,
}

impl Topology {
    /// What this process sees at the first call. Later, its threads see only their own CPUs.
    pub fn here() -> &'static Topology {
        static FOUND: LazyLock<Topology> = LazyLock::new(|| {
            Topology::read(online_cpus(), &|path| std::fs::read_to_string(path).ok())
        });
        &FOUND
    }

    /// The topology of these CPUs. `read` returns the text of a file.
    pub fn read(cpus: Vec<usize>, read: &dyn Fn(&str) -> Option<String>) -> Topology {
        let list = |path: &str| parse_cpus(&read(&format!("/sys/devices/system/{path}"))?);
        let first_sibling = |cpu: &usize| {
            let siblings = list(&format!("cpu/cpu{cpu}/topology/thread_siblings_list"))?;
            Some((*cpu, *siblings.first()?))
        };
        let cpus_of_node = |node| list(&format!("node/node{node}/cpulist")).unwrap_or_default();
        let nodes = list("node/online").unwrap_or_default();
        Topology {
            first_siblings: cpus.iter().filter_map(first_sibling).collect(),
            numa_nodes: nodes.into_iter().map(cpus_of_node).collect(),
            cpus,
        }
    }

    /// Whether a CPU is on the physical core of one of `others`.
    pub fn shares_core(&self, cpu: usize, others: &[usize]) -> bool {
        let physical = |cpu: usize| self.first_siblings.get(&cpu).copied().unwrap_or(cpu);
        others.iter().any(|other| physical(*other) == physical(cpu))
    }

    /// The CPUs without `taken`: first one of each free physical core, then their siblings.
    pub(super) fn best_first(&self, taken: Option<usize>) -> Vec<usize> {
        let mut firsts = Vec::new();
        let mut siblings = Vec::new();
        for cpu in self.cpus.iter().copied().filter(|cpu| Some(*cpu) != taken) {
            if self.shares_core(cpu, &firsts) || self.shares_core(cpu, taken.as_slice()) {
                siblings.push(cpu);
            } else {
                firsts.push(cpu);
            }
        }
        [firsts, siblings].concat()
    }
}

/// Reads a list such as `2-7,10`. `None` if it is malformed, or names a CPU twice.
pub fn parse_cpus(text: &str) -> Option<Vec<usize>> {
    let number = |text: &str| text.trim().parse().ok().filter(|cpu| *cpu < CPUS_MAX);
    let mut cpus = Vec::new();
    for item in text.split(',').filter(|item| !item.trim().is_empty()) {
        let (first, last) = item.split_once('-').unwrap_or((item, item));
        let range = number(first)?..=number(last)?;
        if range.is_empty() || cpus.iter().any(|cpu| range.contains(cpu)) {
            return None;
        }
        cpus.extend(range);
    }
    Some(cpus)
}

/// Writes what [`parse_cpus`] reads.
pub fn show_cpus(cpus: &[usize]) -> String {
    let runs = cpus
        .chunk_by(|one, next| one + 1 == *next)
        .map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            _ => run[0].to_string(),
        });
    runs.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_set_of_cpus_is_read_as_it_is_written() {
        for bits in 0..1_024 {
            let cpus: Vec<usize> = (0..10).filter(|cpu| bits >> cpu & 1 == 1).collect();
            assert_eq!(parse_cpus(&show_cpus(&cpus)), Some(cpus));
        }
        assert_eq!(parse_cpus(" 7, 2 - 3\n"), Some(vec![7, 2, 3]));
        for wrong in ["a", "3-1", "-1", "1-", "1,0-2", "0-99999999999", "1024"] {
            assert_eq!(parse_cpus(wrong), None, "{wrong}");
        }
    }
}
