//! The parts of a node that the health report judges one by one. They show where to look. They
//! change neither liveness nor readiness.

use crate::families::{self, Family};
use crate::health::{Health, OtherCluster, PartitionProblem, PeerTroubles, State, Troubles};
use crate::registry::Registry;

/// The network is degraded once this percentage of `limits.connections_max` is open.
const CONNECTIONS_PERCENT_MAX: u64 = 90;

/// How a component is. A later one is worse.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ComponentStatus {
    /// It does its job.
    Healthy,
    /// It does its job in part, or without a reserve.
    Degraded,
    /// Clients get errors because of it.
    Unhealthy,
}

impl ComponentStatus {
    /// The name shown to operators.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unhealthy => "unhealthy",
        }
    }
}

/// A part of the node, with the worst of its problems.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Component {
    /// `storage`, `network`, `cluster`, `replication` or `services`.
    pub name: &'static str,
    /// How it is.
    pub status: ComponentStatus,
    /// Why it is not healthy.
    pub reason: Option<String>,
}

/// Judges the components of a node. Not for cores.
pub fn components(health: &Health, registry: &Registry) -> [Component; 5] {
    let facts = NodeFacts {
        state: health.state(),
        stalled: health.stalled(),
        troubles: health.troubles(),
        other_cluster: health.other_cluster(),
        peers: health.peers(),
        total: &|family| registry.total(family),
    };
    let judged = [
        ("storage", facts.storage()),
        ("network", facts.network()),
        ("cluster", facts.cluster()),
        ("replication", facts.replication()),
        ("services", services(registry)),
    ];
    judged.map(|(name, problem)| {
        let (status, reason) = problem.unzip();
        Component {
            name,
            status: status.unwrap_or(ComponentStatus::Healthy),
            reason,
        }
    })
}

/// The problems that only this node knows of, each with a code for programs. Whoever asks reads
/// the others from the metadata, which are newer than the gauges here. Not for cores.
pub fn own_problems(
    health: &Health,
    registry: &Registry,
) -> Vec<(&'static str, ComponentStatus, String)> {
    let of_metadata = [
        families::SLOW_DISK.name,
        families::DISKS_SLOW.name,
        families::NODES_DOWN.name,
    ];
    let facts = NodeFacts {
        state: health.state(),
        stalled: health.stalled(),
        troubles: health.troubles(),
        other_cluster: health.other_cluster(),
        peers: health.peers(),
        total: &|family| {
            if of_metadata.contains(&family.name) {
                0
            } else {
                registry.total(family)
            }
        },
    };
    let troubles = &facts.troubles;
    let storage = match troubles.low_space {
        _ if !troubles.failed_disks.is_empty() => "storage",
        _ if !troubles.hung_disks.is_empty() => "hung_disk",
        Some(_) => "full_disk",
        None => "storage",
    };
    let judged = [
        (storage, facts.storage()),
        ("broken_link", facts.broken_links()),
        (
            "network",
            facts
                .network()
                .filter(|it| Some(it) != facts.broken_links().as_ref()),
        ),
        ("cluster", facts.cluster()),
        ("services", services(registry)),
        ("outlier", facts.outliers()),
    ];
    let found = judged
        .into_iter()
        .filter_map(|(code, problem)| problem.map(|(status, reason)| (code, status, reason)));
    let of_partitions = troubles.partitions.iter().map(|one| {
        let (code, status, what, remedy) = described(one.kind);
        let count = one.count;
        let example = &one.example;
        let reason = format!("{what}: {count}, such as {example}; {remedy}");
        (code, status, reason)
    });
    found.chain(of_partitions).collect()
}

/// The code of a problem, its weight, its partitions in words, and the remedy.
fn described(
    problem: PartitionProblem,
) -> (&'static str, ComponentStatus, &'static str, &'static str) {
    match problem {
        PartitionProblem::Election => (
            "election",
            ComponentStatus::Unhealthy,
            "partitions whose elections can't compare enough logs",
            "bring back those nodes, disks or links, or run an unclean election",
        ),
        PartitionProblem::NoRoomToRecopy => (
            "no_room_to_recopy",
            ComponentStatus::Degraded,
            "replicas that stay out of sync, because a new copy does not fit beside their old log",
            "make room, or bring another replica in sync; see ops/manual/last-copy.md",
        ),
        PartitionProblem::TierConflict => (
            "tier_conflict",
            ComponentStatus::Degraded,
            "partitions that upload nothing, because the store has other records at their offsets",
            "both histories stay until remote.log.conflict.winner of the topic is store or disks",
        ),
        PartitionProblem::TierShared => (
            "tier_shared",
            ComponentStatus::Degraded,
            "nodes of another running cluster with this id that use this tiering.url",
            "no file is deleted, and at most one cluster uploads; stop the copy, or give it a copy of the store",
        ),
        PartitionProblem::TierReadOnly => (
            "tier_read_only",
            ComponentStatus::Degraded,
            "topics that upload and delete nothing, because tiering.read_only is set",
            "once no other cluster uses the store, run `streambus cluster config unset tiering.read_only`",
        ),
        PartitionProblem::FormerReplica => (
            "former_replica",
            ComponentStatus::Degraded,
            "former replicas that stay on the disks, because too few others have their records",
            "they go once their partitions are in sync; to use them, see ops/manual/last-copy.md",
        ),
    }
}

type Problem = Option<(ComponentStatus, String)>;

#[expect(clippy::unnecessary_wraps, reason = "it is the result of the callers")]
fn degraded(reason: impl Into<String>) -> Problem {
    Some((ComponentStatus::Degraded, reason.into()))
}

#[expect(clippy::unnecessary_wraps, reason = "it is the result of the callers")]
fn unhealthy(reason: impl Into<String>) -> Problem {
    Some((ComponentStatus::Unhealthy, reason.into()))
}

fn services(registry: &Registry) -> Problem {
    let all = registry.services();
    let down = all.iter().filter(|(_, service)| service.is_down());
    let names: Vec<&str> = down.map(|(name, _)| *name).collect();
    if names.is_empty() {
        return None;
    }
    degraded(format!(
        "services that wait for their restart: {}; the log says why they failed",
        names.join(", ")
    ))
}

/// What is known of a node at one moment. Each method tries the worst problem first.
struct NodeFacts<'a> {
    state: State,
    stalled: Vec<usize>,
    troubles: Troubles,
    other_cluster: Option<OtherCluster>,
    peers: PeerTroubles,
    /// The sum of a gauge over all cores.
    total: &'a dyn Fn(Family) -> u64,
}

impl NodeFacts<'_> {
    fn storage(&self) -> Problem {
        if self.state.is_opening() {
            return unhealthy("the node has not read its disk yet");
        }
        if let Some(directory) = self.troubles.failed_disks.first() {
            return unhealthy(format!(
                "the disk of {directory} has failed, so its replicas are offline"
            ));
        }
        if !self.troubles.hung_disks.is_empty() {
            return unhealthy(format!(
                "the disk of {} hangs: a write has not ended for seconds; look at the kernel's log",
                self.troubles.hung_disks.join(" and of ")
            ));
        }
        if let Some(low) = &self.troubles.low_space {
            return unhealthy(format!(
                "produce is refused: {} has {} bytes free, and needs {}",
                low.directory, low.free_bytes, low.resume_bytes
            ));
        }
        if let Some(damage) = &self.troubles.damage {
            return degraded(format!(
                "damaged places: {}, the first in {}; reads of them fail",
                damage.places, damage.file
            ));
        }
        if let Some(ms) = self.troubles.clock_jump_ms {
            let seconds = ms.unsigned_abs() / 1_000;
            let way = if ms < 0 { "back" } else { "ahead" };
            return degraded(format!(
                "the wall clock has jumped {seconds} s {way}, so data expires late; correct the clock, or restart the node if it is right"
            ));
        }
        if (self.total)(families::SLOW_DISK) > 0 {
            return degraded("the disk is slow, so other nodes lead the partitions of this one");
        }
        if (self.total)(families::DISKS_SLOW) > 0 {
            return degraded(
                "a disk is slow, so other nodes lead its partitions; see `streambus disk list`",
            );
        }
        None
    }

    fn network(&self) -> Problem {
        match self.state {
            State::Ready | State::CutOff => {}
            State::Draining => return unhealthy("the node stops, and accepts no connection"),
            _ => return unhealthy("the node does not accept clients yet"),
        }
        if !self.stalled.is_empty() {
            return unhealthy(format!("cores {:?} do not respond", self.stalled));
        }
        let open = (self.total)(families::CONNECTIONS_OPEN);
        let limit = (self.total)(families::CONNECTIONS_MAX);
        let usage = format!(
            "{open} connections are open, and limits.connections_max and `ulimit -n` allow {limit}"
        );
        if limit > 0 && open >= limit {
            return unhealthy(format!("new connections are refused: {usage}"));
        }
        if let problem @ Some(_) = self.broken_links() {
            return problem;
        }
        if limit > 0 && open * 100 >= limit * CONNECTIONS_PERCENT_MAX {
            return degraded(usage);
        }
        // A breaker stays open while nobody calls its address, also after its node was removed.
        let misses_a_node = self.state == State::CutOff || (self.total)(families::NODES_DOWN) > 0;
        let breakers =
            (self.total)(families::BREAKERS_OPEN) + (self.total)(families::BREAKERS_HALF_OPEN);
        if misses_a_node && breakers > 0 {
            return degraded("connections to other nodes fail");
        }
        None
    }

    fn cluster(&self) -> Problem {
        match self.state {
            State::AwaitingSeeds => return unhealthy("the nodes of cluster.seeds do not answer"),
            State::AwaitingPeers => return unhealthy("other nodes do not reach this one yet"),
            State::AwaitingController | State::CutOff => {
                return unhealthy(
                    "no controller answers: more than half of the voters must run and reach each other",
                );
            }
            State::Starting | State::Held | State::Recovering => {
                return degraded("the node has not read the state of its cluster yet");
            }
            State::Ready | State::Draining => {}
        }
        if let Some(other) = &self.other_cluster {
            return degraded(other.to_string());
        }
        match (self.total)(families::NODES_DOWN) {
            0 => None,
            down => degraded(format!(
                "nodes out of service: {down} of {}; `streambus cluster health` names them",
                (self.total)(families::NODES)
            )),
        }
    }

    fn broken_links(&self) -> Problem {
        let nodes: Vec<_> = self.peers.unreached.iter().map(u16::to_string).collect();
        let what = match &nodes[..] {
            [] => return None,
            [node] => format!("the link to node {node} is"),
            _ => format!("the links to nodes {} are", nodes.join(", ")),
        };
        degraded(format!("{what} broken; check the network between them"))
    }

    fn outliers(&self) -> Problem {
        let outliers = &self.peers.outliers;
        (!outliers.is_empty()).then(|| (ComponentStatus::Degraded, outliers.join("; ")))
    }

    fn replication(&self) -> Problem {
        let problems = [
            (
                families::CLUSTER_AWAITING_REPLICAS,
                ComponentStatus::Unhealthy,
                "partitions with write.caching and without a leader, which after a crash wait for all their replicas or for an unclean election",
            ),
            (
                families::OFFLINE_PARTITIONS,
                ComponentStatus::Unhealthy,
                "partitions of the cluster without a leader",
            ),
            (
                families::CLUSTER_UNDER_MINIMUM,
                ComponentStatus::Unhealthy,
                "partitions led here that refuse acks=all, because too few replicas are in sync",
            ),
            (
                families::CLUSTER_UNDER_REPLICATED,
                ComponentStatus::Degraded,
                "partitions led here with replicas out of sync",
            ),
            (
                families::REPLICAS_OUT_OF_SYNC,
                ComponentStatus::Degraded,
                "replicas of this node that are out of sync",
            ),
        ];
        let counted = problems.into_iter().find_map(|(family, status, what)| {
            let count = (self.total)(family);
            (count > 0).then(|| (status, format!("{what}: {count}")))
        });
        let counted = counted.or_else(|| {
            let first = self.troubles.partitions.first()?;
            let (_, status, what, _) = described(first.kind);
            Some((status, format!("{what}: {}", first.count)))
        });
        match self.state {
            State::Ready | State::Draining => counted.or_else(|| self.outliers()),
            _ => counted.or_else(|| degraded("unknown while the node is not in service")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{DamageReport, LowSpace};

    type Gauges<'a> = &'a [(Family, u32)];

    /// The first letters of the broker's four statuses, and all reasons.
    fn judged(health: &Health, gauges: Gauges<'_>) -> (String, String) {
        let registry = Registry::new();
        for (core, (family, value)) in gauges.iter().enumerate() {
            let labels = [("core", &*core.to_string())];
            registry.readable_gauge(*family, &labels).set(*value);
        }
        let all = components(health, &registry);
        for one in &all {
            let is_healthy = one.status == ComponentStatus::Healthy;
            assert_eq!(one.reason.is_none(), is_healthy, "{one:?}");
        }
        let letters = all[..4]
            .iter()
            .map(|one| &one.status.as_str()[..1])
            .collect();
        (
            letters,
            all.into_iter().filter_map(|one| one.reason).collect(),
        )
    }

    #[test]
    fn each_figure_is_judged_in_its_component() {
        use families::{
            BREAKERS_OPEN, CLUSTER_UNDER_MINIMUM, CLUSTER_UNDER_REPLICATED, CONNECTIONS_MAX,
            CONNECTIONS_OPEN, NODES, NODES_DOWN, OFFLINE_PARTITIONS, REPLICAS_OUT_OF_SYNC,
            SLOW_DISK,
        };
        let health = Health::new(1);
        health.set(State::Ready);
        let open = |count| {
            [
                (CONNECTIONS_MAX, 100),
                (CONNECTIONS_OPEN, 50),
                (CONNECTIONS_OPEN, count),
            ]
        };
        let short = [(CLUSTER_UNDER_REPLICATED, 5), (CLUSTER_UNDER_MINIMUM, 2)];
        let cases: [(Gauges<'_>, &str, &str); 12] = [
            (&[], "hhhh", ""),
            (&[(SLOW_DISK, 1)], "dhhh", "slow"),
            (&open(39), "hhhh", ""),
            (&open(40), "hdhh", "90 connections"),
            (&open(50), "huhh", "refused"),
            (&[(BREAKERS_OPEN, 1)], "hhhh", ""),
            (&[(NODES, 3), (NODES_DOWN, 1)], "hhdh", "1 of 3"),
            (
                &[(NODES_DOWN, 1), (BREAKERS_OPEN, 1)],
                "hddh",
                "other nodes",
            ),
            (&[(REPLICAS_OUT_OF_SYNC, 4)], "hhhd", "out of sync: 4"),
            (&short[..1], "hhhd", "out of sync: 5"),
            (&short, "hhhu", "in sync: 2"),
            (&[(OFFLINE_PARTITIONS, 7)], "hhhu", "without a leader: 7"),
        ];
        for (gauges, letters, words) in cases {
            let found = judged(&health, gauges);
            assert!(
                found.0 == letters && found.1.contains(words),
                "{gauges:?}: {found:?}"
            );
        }
    }

    #[test]
    fn each_state_and_trouble_is_judged_in_its_component() {
        let health = Health::new(1);
        for (state, letters) in [
            (State::Starting, "uudd"),
            (State::AwaitingSeeds, "uuud"),
            (State::Recovering, "uudd"),
            (State::AwaitingController, "huud"),
            (State::CutOff, "hhud"),
            (State::Draining, "huhh"),
            (State::Ready, "hhhh"),
        ] {
            health.set(state);
            assert_eq!(judged(&health, &[]).0, letters, "{state:?}");
        }
        let mut troubles = Troubles {
            damage: Some(DamageReport {
                places: 1,
                file: "a.tbl".to_owned(),
                position: 7,
            }),
            ..Troubles::default()
        };
        health.set_troubles(0, troubles.clone());
        assert_eq!(judged(&health, &[]).0, "dhhh");
        troubles.low_space = Some(LowSpace {
            directory: "/data".to_owned(),
            free_bytes: 7,
            min_free_bytes: 80,
            resume_bytes: 90,
        });
        health.set_troubles(0, troubles);
        health.set_other_cluster(Some(OtherCluster {
            cluster_id: "other".to_owned(),
            address: "node-2:9093".to_owned(),
        }));
        let (letters, reasons) = judged(&health, &[]);
        assert_eq!(letters, "uhdh");
        assert!(reasons.contains("/data") && reasons.contains("node-2:9093"));
    }
}
