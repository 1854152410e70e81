//! Settings of the host that cost latency, each with the command that changes it.

use streambus_broker_config::StartRefusal;
use streambus_broker_config::{CorePlan, Topology, parse_cpus, show_cpus};

use super::{Finding, Verdict, governor};

/// A CPU that needs longer to wake up adds more than a round trip on the loopback.
const WAKE_US_GOOD: u64 = 10;
const CPU_FILES: &str = "/sys/devices/system/cpu";

/// Looks at the CPUs that the cores of this plan would run on.
pub fn host(plan: &CorePlan) -> Vec<Finding> {
    let topology = Topology::here();
    let host = HostFiles {
        read: &|path| Some(std::fs::read_to_string(path).ok()?.trim().to_owned()),
        cpus: if plan.pin {
            &plan.roles.data
        } else {
            &topology.cpus
        },
    };
    let mut findings = Vec::from(host.findings(topology));
    if let Err(StartRefusal(found)) = plan.check(topology) {
        findings.push(Finding::new(
            "pinning",
            found,
            Some((Verdict::Fail, "correct that setting")),
        ));
    }
    findings
}

struct HostFiles<'a> {
    read: &'a dyn Fn(&str) -> Option<String>,
    cpus: &'a [usize],
}

fn warn_if(is_slow: bool, name: &'static str, found: String, remedy: &'static str) -> Finding {
    Finding::new(name, found, is_slow.then_some((Verdict::Warn, remedy)))
}

impl HostFiles<'_> {
    fn findings(&self, topology: &Topology) -> [Finding; 6] {
        [
            self.governor(),
            self.sleep_states(),
            self.interrupts(topology),
            self.huge_pages(),
            self.siblings(topology),
            self.numa(topology),
        ]
    }

    fn of_cpu(&self, cpu: usize, file: &str) -> Option<String> {
        (self.read)(&format!("{CPU_FILES}/cpu{cpu}/{file}"))
    }

    fn governor(&self) -> Finding {
        let names = self
            .cpus
            .iter()
            .filter_map(|cpu| self.of_cpu(*cpu, "cpufreq/scaling_governor"));
        governor(names.min_by_key(|name| name == "performance").as_deref())
    }

    fn sleep_states(&self) -> Finding {
        let enabled = self.cpus.iter().flat_map(|cpu| {
            let file = |state: u8, name| self.of_cpu(*cpu, &format!("cpuidle/state{state}/{name}"));
            let states = (0..u8::MAX)
                .map_while(move |state| Some((file(state, "latency")?, file(state, "disable")?)));
            states.filter(|(_, disabled)| disabled == "0")
        });
        let slowest = enabled
            .filter_map(|(micros, _)| micros.parse::<u64>().ok())
            .max();
        let found = slowest.map_or("none that Linux controls".to_owned(), |micros| {
            format!("a CPU takes up to {micros} us to wake up")
        });
        warn_if(
            slowest > Some(WAKE_US_GOOD),
            "sleep states",
            found,
            "turn off the deep ones: `cpupower idle-set -D 11`",
        )
    }

    fn interrupts(&self, topology: &Topology) -> Finding {
        let Some(table) = (self.read)("/proc/interrupts") else {
            return Finding::new("interrupts", "unknown", None);
        };
        // The kernel binds the queues of a disk to the CPUs that use them.
        let movable = table
            .lines()
            .filter(|line| !line.contains("nvme") && !line.contains("-req."));
        let numbers = movable.filter_map(|line| line.split_once(':')?.0.trim().parse().ok());
        let on_cores: Vec<usize> = numbers
            .filter(|number| {
                let cpus = (self.read)(&format!("/proc/irq/{number}/effective_affinity_list"));
                let cpus = cpus.and_then(|text| parse_cpus(&text)).unwrap_or_default();
                cpus.iter().any(|cpu| self.cpus.contains(cpu))
            })
            .collect();
        let has_other_cpus = self.cpus.len() < topology.cpus.len();
        let found = match (on_cores.is_empty(), has_other_cpus) {
            (true, _) => "none on the CPUs of the cores".to_owned(),
            (false, false) => "on the CPUs of the cores, which may use all CPUs".to_owned(),
            (false, true) => format!("{} are on the CPUs of the cores", show_cpus(&on_cores)),
        };
        warn_if(
            has_other_cpus && !on_cores.is_empty(),
            "interrupts",
            found,
            "move the busy ones: `systemctl stop irqbalance; echo OTHER_CPUS > /proc/irq/NUMBER/smp_affinity_list`",
        )
    }

    fn huge_pages(&self) -> Finding {
        let [enabled, defrag] = ["enabled", "defrag"].map(|name| {
            let text = (self.read)(&format!("/sys/kernel/mm/transparent_hugepage/{name}"));
            let chosen = text
                .as_deref()
                .and_then(|text| text.split(['[', ']']).nth(1));
            chosen.unwrap_or("unknown").to_owned()
        });
        let found = format!("{enabled}, with defrag {defrag}");
        let remedy = "a core may wait while the kernel makes one: `echo madvise | tee /sys/kernel/mm/transparent_hugepage/{enabled,defrag}`";
        warn_if(enabled == "always", "huge pages", found, remedy)
    }

    fn siblings(&self, topology: &Topology) -> Finding {
        let is_further = |nth: &usize| topology.shares_core(self.cpus[*nth], &self.cpus[..*nth]);
        let shared = (0..self.cpus.len()).filter(is_further).count();
        let found = format!(
            "{shared} of {} CPUs are further threads of a physical core",
            self.cpus.len()
        );
        warn_if(
            shared > 0,
            "siblings",
            found,
            "for the lowest latency, name one CPU of each physical core in node.cpus: `lscpu -e`",
        )
    }

    fn numa(&self, topology: &Topology) -> Finding {
        let balances =
            (self.read)("/proc/sys/kernel/numa_balancing").is_some_and(|mode| mode != "0");
        let found = match topology.numa_nodes.len() {
            0 => "unknown".to_owned(),
            1 => "one node".to_owned(),
            nodes => format!(
                "{nodes} nodes, with balancing {}",
                if balances { "on" } else { "off" }
            ),
        };
        warn_if(
            topology.numa_nodes.len() > 1 && balances,
            "NUMA",
            found,
            "moving pages stalls threads: `sysctl kernel.numa_balancing=0`",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slow_setting_is_named_with_a_command() {
        // Each row: the end of a path, its text on a slow host, and on a tuned one.
        let files = [
            (
                "cpu1/cpufreq/scaling_governor",
                "performance",
                "performance",
            ),
            ("cpu2/cpufreq/scaling_governor", "powersave", "performance"),
            ("state0/latency", "133", "133"),
            ("state0/disable", "0", "1"),
            ("/interrupts", " 24: 7 eth0", " 24: 7 eth0\n 25: 9 nvme0q1"),
            ("24/effective_affinity_list", "2", "0"),
            ("25/effective_affinity_list", "2", "2"),
            ("/enabled", "[always] madvise", "always [madvise]"),
            ("cpu2/topology/thread_siblings_list", "1-2", "2"),
            ("node/online", "0-1", "0-1"),
            ("numa_balancing", "1", "0"),
        ];
        // `None` is a host without `/sys` and `/proc`.
        for is_slow in [Some(true), Some(false), None] {
            let read = |path: &str| {
                let (_, slow, tuned) = files.into_iter().find(|row| path.ends_with(row.0))?;
                Some(if is_slow? { slow } else { tuned }.to_owned())
            };
            let host = HostFiles {
                read: &read,
                cpus: &[1, 2],
            };
            for finding in host.findings(&Topology::read(vec![0, 1, 2], &read)) {
                let has_command = finding.remedy.is_some_and(|remedy| remedy.contains('`'));
                assert_eq!(has_command, is_slow == Some(true), "{finding:?}");
            }
        }
    }
}
