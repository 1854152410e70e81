//! How many cores a node starts on this machine, and whether it pins them.

use streambus_settings::node::NodeConfig;
use streambus_shards::{Resources, online_cpus, resources};

/// By default a node starts at most one core for this much memory. Its lane then has room for
/// memtables of 16 MiB.
const CORE_MEMORY_BYTES: u64 = 256 << 20;

/// The cores of a node, and what they were chosen from.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct CorePlan {
    /// How many cores serve data.
    pub cores: usize,
    /// Whether each core's thread stays on one CPU.
    pub pin: bool,
    /// How many CPUs the process may run on. The kernel has applied its cpuset to them.
    pub cpus: usize,
    /// The quota and the memory of the process.
    pub resources: Resources,
}

impl CorePlan {
    /// The plan for this machine. Call it before the cores start: a pinned thread sees one CPU.
    pub fn here(node: &NodeConfig) -> CorePlan {
        CorePlan::new(node, online_cpus().len(), resources())
    }

    /// The plan for a process with these CPUs and limits.
    pub fn new(node: &NodeConfig, cpus: usize, resources: Resources) -> CorePlan {
        let mut plan = CorePlan {
            cores: node.cores,
            pin: false,
            cpus,
            resources,
        };
        if node.cores == 0 {
            plan.cores = plan.usable_cpus().min(plan.cores_in_memory());
        }
        // With more CPUs than cores, nothing says which of them are ours. All such nodes of a host
        // would crowd on the first ones.
        let are_ours = plan.cores == cpus && plan.usable_cpus() == cpus;
        plan.pin = node.pin.unwrap_or(are_ours) && plan.cores <= cpus;
        plan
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
        format!(
            "{} CPU{}{}; {} core{}, {}",
            self.cpus,
            plural(self.cpus),
            quota.unwrap_or_default(),
            self.cores,
            plural(self.cores),
            if self.pin { "pinned" } else { "not pinned" },
        )
    }

    /// The memory in words: "4096 MiB, the limit of the control group".
    pub fn memory_in_words(&self) -> String {
        let whose = if self.resources.memory_is_limited {
            "the limit of the control group"
        } else {
            "all of the machine"
        };
        format!("{} MiB, {whose}", self.resources.memory_bytes >> 20)
    }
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
}
