//! Settings of the cluster that a node belongs to.

use crate::Effect::Tested;
use crate::Scope::{Cluster, File, Node, Topic};
use crate::field::TextList;
use crate::node::PATH_BYTES_MAX;
use crate::section::section;
use crate::value::Bound::{Any, AtLeast, Between, TextBytes, ThrottledReplicas};
use crate::value::Kind;
use crate::{Preset, Setting};

/// The longest host name in DNS, a colon and a port.
const ADDRESS_BYTES_MAX: usize = 259;

/// The broker setting by which an operator takes work from a node.
pub const MAINTENANCE: &str = "node.maintenance";
/// The broker setting by which the controller takes work from a node.
pub const SLOW_DISK: &str = "node.slow.disk";
/// The broker setting that keeps the controller from giving a node a vote.
pub const NO_VOTE: &str = "node.no.vote";
/// The broker setting with the data directories that get no new replicas.
pub const CORDONED: &str = "cordoned.log.dirs";

/// The topic setting that lists the leaders whose followers are throttled.
pub const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
/// The topic setting that lists the throttled followers.
pub const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
/// The broker setting with the rate of the throttled followers on a node.
pub const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";

/// Settings of throttles that no file has, because other nodes must know them.
pub(crate) const THROTTLES: &[Setting] = &[
    throttled_replicas(
        LEADER_REPLICAS,
        "The leaders that leader.replication.throttled.rate limits: PARTITION:BROKER with commas, or * for all.",
    ),
    throttled_replicas(
        FOLLOWER_REPLICAS,
        "The followers that follower.replication.throttled.rate limits: PARTITION:BROKER with commas, or * for all.",
    ),
    Setting {
        file: None,
        scope: Cluster(&[FOLLOWER_RATE]),
        kind: Kind::Long,
        bound: AtLeast(0),
        preset: Preset::Text("9223372036854775807"),
        effect: Tested("a_follower_receives_its_rate_from_all_leaders_together"),
        description: "How many bytes a second a node receives for its replicas in follower.replication.throttled.replicas, while they are not in sync.",
    },
];

const fn throttled_replicas(name: &'static str, description: &'static str) -> Setting {
    Setting {
        file: None,
        scope: Topic(name, &[]),
        kind: Kind::List,
        bound: ThrottledReplicas,
        preset: Preset::Text(""),
        effect: Tested("only_listed_replicas_are_throttled"),
        description,
    }
}

/// States of one node. They are settings, so that Kafka's tools can show and change them.
pub(crate) const STATES: &[Setting] = &[
    state(
        &[MAINTENANCE],
        "Whether other nodes lead the partitions of this one, and get the replicas of new partitions.",
    ),
    state(
        &[SLOW_DISK],
        "Set by the controller while the disk of this node is full, or much slower than the others. Its replicas leave the ISRs that can spare them.",
    ),
    Setting {
        effect: Tested("an_operator_chooses_the_voters"),
        ..state(
            &[NO_VOTE],
            "Whether this node gets no vote by itself. Set when an operator removes it from the voters.",
        )
    },
    Setting {
        kind: Kind::List,
        preset: Preset::Text(""),
        effect: Tested("new_replicas_avoid_bad_and_cordoned_disks"),
        ..state(
            &[CORDONED],
            "The data directories of this node that get no new replicas, or * for all. It needs several directories.",
        )
    },
];

const fn state(names: &'static [&'static str], description: &'static str) -> Setting {
    Setting {
        file: None,
        scope: Cluster(names),
        kind: Kind::Boolean,
        bound: Any,
        preset: Preset::Text("false"),
        effect: Tested("a_node_in_maintenance_or_with_a_slow_disk_leads_nothing"),
        description,
    }
}

section! {
    /// The cluster that the node belongs to. Without `address`, the node is a cluster of its own.
    pub struct ClusterConfig in "cluster" {
        /// Where the other nodes connect to, as HOST:PORT. Without it, nothing listens for other
        /// nodes. It may change between two starts.
        address: Option<String> = None, TextBytes(ADDRESS_BYTES_MAX), File,
            Tested("three_nodes_make_one_cluster");
        /// Where the node listens for other nodes, as HOST:PORT, if a proxy or a port mapping leads
        /// from `cluster.address` to it. Without it, the node listens at `cluster.address`.
        listen_address: Option<String> = None, TextBytes(ADDRESS_BYTES_MAX), File,
            Tested("a_sick_follower_delays_only_topics_that_wait_for_all");
        /// The addresses of the nodes to ask at the first start, with commas. If one of them
        /// belongs to a cluster, this node joins it. Otherwise they found one, once all of them are
        /// there.
        seeds: TextList = TextList(Vec::new()), Any, File,
            Tested("three_nodes_make_one_cluster");
        /// How long a node without a cluster waits for seeds or voters that do not answer. Then it
        /// ends.
        seeds_timeout_ms: u64 = 300_000, Between(100, 86_400_000), File,
            Tested("a_seed_that_is_not_there_ends_the_start");
        /// Whether a node repairs a damaged lane at its start, if other nodes have all its records.
        /// Otherwise it does not start before `streambus storage repair`.
        repair_at_start: bool = true, Any, File,
            Tested("a_node_repairs_nothing_that_only_it_has_or_if_it_must_not");
        /// The most nodes that store the metadata and vote on it. More survive more failures, and
        /// make changes slower. Further nodes only receive the metadata.
        voters: usize = 3, Between(1, 9), File,
            Tested("a_cluster_grows_while_it_works");
        /// How often a node shows the controller that it is there.
        heartbeat_ms: u64 = 100, Between(10, 60_000), File,
            Tested("three_nodes_make_one_cluster");
        /// How long a node may be silent before other nodes take over its partitions. Use the same
        /// value on all nodes.
        session_timeout_ms: u64 = 1_000, Between(100, 600_000), File,
            Tested("three_nodes_make_one_cluster");
        /// This node's certificate for other nodes, as PEM. It must name the host in `address`, and
        /// serve as a server's and as a client's. With it, nodes use mutual TLS.
        tls_cert_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_running_cluster_is_secured_node_by_node");
        /// The key of that certificate, as PEM without a passphrase.
        tls_key_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_running_cluster_is_secured_node_by_node");
        /// The authorities that sign the certificates of nodes, as PEM.
        tls_ca_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_running_cluster_is_secured_node_by_node");
        /// A regular expression for the whole subject of a node's certificate. When unset, every
        /// certificate of `tls_ca_file` is a node, so those authorities must sign no client's.
        tls_node_subjects: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("only_a_node_reaches_the_port_of_nodes");
        /// The file with a secret that all nodes share, instead of certificates. Nodes derive the
        /// keys of mutual TLS from it. A new secret applies without a restart.
        secret_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_secured_cluster_takes_only_nodes_with_its_secret");
        /// Whether only nodes can reach `address`. Otherwise, with logins or ACLs, an address
        /// beyond loopback needs `tls_cert_file` or `secret_file`.
        trust_network: bool = false, Any, File, Tested("unsafe_settings_are_refused_unless_allowed");
        /// Whether nodes without TLS are refused. Set it to false only while a running cluster
        /// turns certificates on, or the secret off.
        tls_required: bool = true, Any, File, Tested("a_running_cluster_is_secured_node_by_node");
        /// A voter that hears nothing from the controller stands for election after one to two
        /// times this long. Raise it for slow links. Use the same value on all nodes.
        election_timeout_ms: u64 = 500, Between(200, 60_000), File,
            Tested("a_voter_waits_for_the_controller_as_long_as_is_set");
        /// How long a node that has restarted waits for other nodes, because its disk may be an
        /// older copy: for all voters before it becomes the controller, and for the other replicas
        /// before it leads a partition.
        restart_wait_ms: u64 = 5_000, Between(0, 3_600_000), File,
            Tested("a_restarted_leader_waits_for_the_other_replicas_as_long_as_is_set");
        /// How long a replica may lag behind its leader before it leaves the ISR.
        replica_lag_max_ms: i64 = 10_000, AtLeast(1_000), Node(&["replica.lag.time.max.ms"]),
            Tested("a_replica_that_lags_leaves_the_set");
        /// How many bytes a second a node sends to replicas that are not in sync, for the
        /// partitions in leader.replication.throttled.replicas of their topics.
        catch_up_bytes_per_second: i64 = i64::MAX, AtLeast(0), Cluster(&["leader.replication.throttled.rate"]),
            Tested("a_throttle_slows_a_reassignment_and_no_producer");
        /// Whether partitions move by themselves after a node has joined, until all nodes and cores
        /// have equally many. If unset: yes, unless the cluster began with release 0.1.
        auto_rebalance: Option<bool> = None, Any, Cluster(&["cluster.auto.rebalance.enable"]),
            Tested("only_new_clusters_rebalance_unless_a_setting_says_otherwise");
        /// The pause between two automatic rebalances that no join has caused. They follow bytes
        /// and traffic as those change. 0 is off.
        rebalance_interval_ms: i64 = 0, AtLeast(0), Cluster(&["cluster.rebalance.interval.ms"]),
            Tested("a_disk_that_fills_gives_replicas_away_at_an_interval");
        /// How long a node or a disk may be dead before its replicas and its vote move elsewhere.
        /// 0 is off.
        heal_after_ms: i64 = 0, AtLeast(0), Cluster(&["cluster.heal.after.ms"]),
            Tested("a_dead_node_is_replaced_if_asked");
        /// How many bytes a second a node receives for the replicas that the controller adds.
        rebalance_bytes_per_second: i64 = 64 << 20, AtLeast(1), Cluster(&["cluster.rebalance.bytes.per.second"]),
            Tested("a_new_node_gets_its_share_at_the_set_rate");
        /// How long it may take to open a connection to another node, and again to greet it.
        connect_timeout_ms: i32 = 1_000, Between(1_000, 60_000), Cluster(&["cluster.connect.timeout.ms"]),
            Tested("a_node_that_does_not_greet_opens_the_breaker");
        /// How long another node may send no bytes, or take none. Then its connection is replaced.
        silence_timeout_ms: i32 = 3_000, Between(1_000, 600_000), Cluster(&["cluster.silence.timeout.ms"]),
            Tested("a_timeout_changes_for_open_connections");
        /// How long another node may take to answer a question about its partitions.
        request_timeout_ms: i32 = 5_000, Between(500, 600_000), Cluster(&["cluster.request.timeout.ms"]),
            Tested("requests_to_a_stuck_node_end_at_the_set_times");
        /// How long a change of the metadata may wait for a controller, and for its answer.
        command_timeout_ms: i32 = 10_000, Between(1_000, 600_000), Cluster(&["cluster.command.timeout.ms"]),
            Tested("a_command_waits_for_a_controller_as_long_as_is_set");
        /// After this many failed attempts in a row to connect to an address, its circuit breaker
        /// opens: further attempts fail at once.
        breaker_failures: i32 = 5, Between(1, 1_000_000), Cluster(&["cluster.breaker.failures"]),
            Tested("a_node_that_does_not_greet_opens_the_breaker");
        /// How many attempts in a row must succeed, one at a time, to close a circuit breaker.
        breaker_successes: i32 = 1, Between(1, 100), Cluster(&["cluster.breaker.successes"]),
            Tested("a_node_that_does_not_greet_opens_the_breaker");
        /// How long a circuit breaker stays open before one attempt may pass.
        breaker_open_ms: i32 = 100, Between(10, 30_000), Cluster(&["cluster.breaker.open.ms"]),
            Tested("a_node_that_does_not_greet_opens_the_breaker");
    }
}
