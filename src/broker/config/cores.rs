//! How many cores a node starts on this machine, and whether it pins them.

use std::path::Path;

use streambus_settings::Config;
use streambus_settings::node::NodeConfig;
use streambus_shards::{CpuRoles, Resources, memory_bytes, resources};

use super::StartRefusal;
use super::topology::{Topology, parse_cpus, show_cpus};

/// A file that says that the node has reserved a CPU since its first start. Without it, a node that
/// has run before reserves none, because it would lose a broker id and a port.
pub const CONTROL_CPU_FILE: &str = "RESERVES-A-CPU";
/// From this many CPUs on, a new node reserves one. That costs at most an eighth of them.
const RESERVING_CPUS_MIN: usize = 8;

/// By default a node starts at most one core for this much memory. Its lane then has room for
/// memtables of 16 MiB.
pub const CORE_MEMORY_BYTES: u64 = 256 << 20;

/// The cores of a node, and what they were chosen from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorePlan {
    /// How many cores serve data.
    pub cores: usize,
    /// Whether each core's thread stays on one CPU.
    pub pin: bool,
    /// How many CPUs the process may run on. The kernel has applied its cpuset to them.
    pub cpus: usize,
    /// The quota and the memory of the process.
    pub resources: Resources,
    /// Whether `node.memory_bytes` has replaced that memory.
    memory_is_set: bool,
    /// Which threads run where.
    pub roles: CpuRoles,
}

impl CorePlan {
    /// The plan for this machine and this data directory.
    pub fn here(config: &Config) -> CorePlan {
        let has = |name| Path::new(&config.data.dir).join(name).exists();
        let may_reserve = has(CONTROL_CPU_FILE) || !has("metadata");
        CorePlan::on(&config.node, Topology::here(), resources(), may_reserve)
    }

    /// The plan for a node that reserves no CPU by itself, with this many CPUs and these limits.
    pub fn new(node: &NodeConfig, cpus: usize, resources: Resources) -> CorePlan {
        CorePlan::on(
            node,
            &Topology::read((0..cpus).collect(), &|_| None),
            resources,
            false,
        )
    }

    fn on(
        node: &NodeConfig,
        topology: &Topology,
        resources: Resources,
        may_reserve: bool,
    ) -> CorePlan {
        let cpus = topology.cpus.len();
        let mut plan = CorePlan {
            cores: named_cores(node),
            pin: false,
            cpus,
            resources: Resources {
                memory_bytes: node.memory_bytes.unwrap_or(resources.memory_bytes),
                ..resources
            },
            memory_is_set: node.memory_bytes.is_some(),
            roles: CpuRoles::default(),
        };
        let most = plan.usable_cpus().min(plan.cores_in_memory());
        let reserves = may_reserve
            && plan.cores == 0
            && node.pin != Some(false)
            && most == cpus
            && cpus >= RESERVING_CPUS_MIN;
        // The first CPU does most of the kernel's own work, so it is the worst one for a core.
        let control = node
            .control_cpu
            .or_else(|| reserves.then(|| topology.cpus[0]));
        let free = topology.best_first(control);
        if plan.cores == 0 {
            plan.cores = most.min(free.len()).max(1);
        }
        // With more CPUs than cores, nothing says which of them are ours. All such nodes of a host
        // would crowd on the first ones.
        let are_ours = plan.cores == free.len() && plan.usable_cpus() == cpus;
        let mut data = named_cpus(node).unwrap_or_default();
        if data.is_empty() && node.pin.unwrap_or(are_ours) {
            data = free.get(..plan.cores).unwrap_or_default().to_vec();
        }
        plan.pin = !data.is_empty();
        let spare: Vec<usize> = free.into_iter().filter(|cpu| !data.contains(cpu)).collect();
        let apart = spare
            .iter()
            .copied()
            .filter(|cpu| !topology.shares_core(*cpu, &data))
            .collect();
        let mut choices = [apart, spare, Vec::from_iter(control)].into_iter();
        let mut services = choices
            .find(|cpus| !cpus.is_empty())
            .unwrap_or_else(|| data.clone());
        services.sort_unstable();
        plan.roles = CpuRoles {
            data,
            control,
            services,
            numa_nodes: topology.numa_nodes.clone(),
        };
        plan
    }

    /// Checks that the process has the CPUs that the settings name.
    ///
    /// # Errors
    /// A line with the remedy.
    pub fn check(&self, topology: &Topology) -> Result<(), StartRefusal> {
        let CpuRoles { data, control, .. } = &self.roles;
        for (setting, named) in [
            ("node.cpus", data.as_slice()),
            ("node.control_cpu", control.as_slice()),
        ] {
            if let Some(cpu) = named.iter().find(|cpu| !topology.cpus.contains(cpu)) {
                return Err(StartRefusal(format!(
                    "{setting} names CPU {cpu}, but this process may run only on {}; choose among those, or widen its cpuset",
                    show_cpus(&topology.cpus)
                )));
            }
        }
        if topology.cpus == control.as_slice() {
            return Err(StartRefusal(
                "node.control_cpu leaves no CPU for the cores; unset it".to_owned(),
            ));
        }
        Ok(())
    }

    /// Whether `node.cores` has ended the pinning that the node would have without it.
    pub fn has_lost_pinning(&self, node: &NodeConfig) -> bool {
        !self.pin && node.cores > 0 && node.pin != Some(false) && self.usable_cpus() == self.cpus
    }

    /// How many CPUs the process can keep busy. A quota is rounded down, because the kernel stops
    /// all threads once it is used up.
    pub fn usable_cpus(&self) -> usize {
        let quota = self.resources.quota_millicpus.map(|quota| quota / 1_000);
        let quota = quota.and_then(|quota| usize::try_from(quota).ok());
        quota.unwrap_or(usize::MAX).min(self.cpus).max(1)
    }

    /// How many cores the memory is enough for.
    pub fn cores_in_memory(&self) -> usize {
        match self.resources.memory_bytes {
            0 => usize::MAX,
            bytes => usize::try_from(bytes / CORE_MEMORY_BYTES).map_or(usize::MAX, |n| n.max(1)),
        }
    }

    /// The CPUs in words: "64 CPUs with a quota of 2.5; 2 cores, not pinned".
    pub fn cpus_in_words(&self) -> String {
        let plural = |count| if count == 1 { "" } else { "s" };
        let quota = self.resources.quota_millicpus.map(|quota| {
            let number = format!("{}.{:03}", quota / 1_000, quota % 1_000);
            let number = number.trim_end_matches('0').trim_end_matches('.');
            format!(" with a quota of {number}")
        });
        let CpuRoles {
            data,
            control,
            services,
            ..
        } = &self.roles;
        let places = (self.pin && self.cores < self.cpus).then(|| {
            format!(
                " to {}; services on {}",
                show_cpus(data),
                show_cpus(services)
            )
        });
        let control = control.map(|cpu| format!("; control on {cpu}"));
        format!(
            "{} CPU{}{}; {} core{}, {}{}{}",
            self.cpus,
            plural(self.cpus),
            quota.unwrap_or_default(),
            self.cores,
            plural(self.cores),
            if self.pin { "pinned" } else { "not pinned" },
            places.unwrap_or_default(),
            control.unwrap_or_default(),
        )
    }

    /// The memory in words: "4096 MiB, the limit of the control group".
    pub fn memory_in_words(&self) -> String {
        let whose = if self.memory_is_set {
            "as node.memory_bytes says"
        } else if self.resources.memory_is_limited {
            "the limit of the control group"
        } else {
            "all of the machine"
        };
        format!("{} MiB, {whose}", self.resources.memory_bytes >> 20)
    }
}

/// The memory that a node divides, or 0 if the system does not say.
pub fn node_memory_bytes(node: &NodeConfig) -> u64 {
    node.memory_bytes.unwrap_or_else(memory_bytes)
}

/// The CPUs in `node.cpus`. `None` if that is malformed.
pub(super) fn named_cpus(node: &NodeConfig) -> Option<Vec<usize>> {
    parse_cpus(&node.cpus.0.join(","))
}

/// The number of cores that the settings name, or 0.
pub(super) fn named_cores(node: &NodeConfig) -> usize {
    node.cores
        .max(named_cpus(node).map_or(0, |cpus| cpus.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(set: (usize, Option<bool>), cpus: usize, quota: Option<u64>, gib: u64) -> CorePlan {
        let node = NodeConfig {
            cores: set.0,
            pin: set.1,
            ..NodeConfig::default()
        };
        let resources = Resources {
            quota_millicpus: quota,
            memory_bytes: gib << 30,
            memory_is_limited: true,
        };
        CorePlan::new(&node, cpus, resources)
    }

    #[test]
    fn cores_follow_the_limits_and_only_our_cpus_are_pinned() {
        let unset = (0, None);
        let cases = [
            ("a whole machine", plan(unset, 64, None, 256), 64, true),
            ("a container", plan(unset, 64, Some(2_000), 4), 2, false),
            ("rounded down", plan(unset, 64, Some(2_900), 4), 2, false),
            ("half a CPU", plan(unset, 64, Some(500), 4), 1, false),
            ("a cpuset", plan(unset, 4, None, 4), 4, true),
            ("and its quota", plan(unset, 4, Some(4_000), 4), 4, true),
            ("a loose quota", plan(unset, 4, Some(9_000), 4), 4, true),
            ("little memory", plan(unset, 64, None, 1), 4, false),
            ("unknown memory", plan(unset, 8, None, 0), 8, true),
            ("fewer cores", plan((4, None), 64, None, 256), 4, false),
            ("above quota", plan((4, None), 4, Some(2_000), 4), 4, false),
            ("pin is on", plan((4, Some(true)), 64, None, 4), 4, true),
            ("pin is off", plan((0, Some(false)), 4, None, 4), 4, false),
            ("too few CPUs", plan((8, Some(true)), 4, None, 4), 8, false),
        ];
        for (name, plan, cores, pin) in cases {
            assert_eq!((plan.cores, plan.pin), (cores, pin), "{name}");
        }
    }

    #[test]
    fn a_plan_says_what_was_found() {
        let words = |cpus, quota| plan((0, None), cpus, quota, 4).cpus_in_words();
        assert_eq!(words(1, None), "1 CPU; 1 core, pinned");
        for (quota, expected) in [
            (2_500, "64 CPUs with a quota of 2.5; 2 cores, not pinned"),
            (10_000, "64 CPUs with a quota of 10; 10 cores, not pinned"),
        ] {
            assert_eq!(words(64, Some(quota)), expected);
        }
    }

    #[test]
    fn cores_raft_and_services_share_a_machine_with_sibling_threads() {
        // CPUs 0 and 1 are one physical core, and so on.
        let read = |path: &str| {
            let Some((_, rest)) = path.split_once("cpu/cpu") else {
                return Some("0-1".to_owned());
            };
            let cpu: usize = rest.split('/').next()?.parse().ok()?;
            Some(format!("{}-{}", cpu & !1, cpu | 1))
        };
        let resources = plan((0, None), 8, None, 64).resources;
        for (cpus, is_new, settings, expected) in [
            (8, true, "", "2,4,6,1,3,5,7|0|0"),
            (8, false, "", "0,2,4,6,1,3,5,7||0-7"),
            (4, true, "", "0,2,1,3||0-3"),
            (8, true, "cores=8", "0,2,4,6,1,3,5,7||0-7"),
            (8, true, "pin=false", "||0-7"),
            (8, true, "cores=2 pin=true", "0,2||4-7"),
            (8, true, "cores=2 control_cpu=7", "|7|0-6"),
            (8, false, "cpus=5,2 control_cpu=0", "5,2|0|1,6-7"),
            (2, false, "control_cpu=1", "0|1|1"),
        ] {
            let mut node = NodeConfig::default();
            for (key, value) in settings.split(' ').filter_map(|one| one.split_once('=')) {
                streambus_settings::Section::set(&mut node, key, value);
            }
            let topology = Topology::read((0..cpus).collect(), &read);
            let plan = CorePlan::on(&node, &topology, resources, is_new);
            let roles = &plan.roles;
            let shown = [&roles.data, roles.control.as_slice(), &roles.services].map(show_cpus);
            assert_eq!(shown.join("|"), expected, "{settings}");
            assert!(roles.numa_nodes.len() == 2 && plan.check(&topology).is_ok());
            assert_eq!(plan.has_lost_pinning(&node), expected == "|7|0-6");
        }
    }
}
