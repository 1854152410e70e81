//! Settings of transactions and idempotent producers.

use crate::section::section;
use crate::value::Bound::{Any, AtLeast, Between};
use crate::{Effect::Absent, Effect::Tested};
use crate::{Scope::Cluster, Scope::Node};

/// Why settings of replicas have no effect yet.
const NOT_SERVED: &str = "the setting min.insync.replicas of the topic counts";

section! {
    /// How long transactions and their producers are remembered.
    pub struct TransactionsConfig in "transactions" {
        /// The longest transaction timeout that a producer may request.
        max_timeout_ms: i32 = 900_000, AtLeast(1), Cluster(&["transaction.max.timeout.ms"]),
            Tested("transactions_have_the_brokers_settings");
        /// How long the next transaction of a producer waits in the broker while the previous one
        /// is completed. After this, the client gets a retriable error.
        completion_wait_max_ms: i32 = 1_000, Between(0, 60_000), Cluster(&["transaction.completion.wait.max.ms"]),
            Tested("transactions_have_the_brokers_settings");
        /// Whether a partition asks the coordinator before it accepts the first batch of a
        /// transaction.
        partition_verification_enable: bool = true, Any, Cluster(&["transaction.partition.verification.enable"]),
            Tested("a_partition_takes_no_batch_that_its_coordinator_does_not_know");
        /// How long a transactional id is remembered after its last transaction.
        transactional_id_expiration_ms: i32 = 604_800_000, AtLeast(1), Cluster(&["transactional.id.expiration.ms"]),
            Tested("transactions_have_the_brokers_settings");
        /// How long an idempotent producer is remembered after its last write.
        producer_id_expiration_ms: i32 = 86_400_000, AtLeast(1), Cluster(&["producer.id.expiration.ms"]),
            Tested("a_core_forgets_producers_after_the_set_time");
        /// The number of partitions of the topic of transactions. It can't change once the topic
        /// exists.
        state_log_num_partitions: i32 = 50, AtLeast(1), Node(&["transaction.state.log.num.partitions"]),
            Tested("a_coordinator_is_found_in_every_version");
        /// The number of replicas of the topic of transactions, or one per node if there are fewer
        /// nodes.
        state_log_replication_factor: i16 = 3, AtLeast(1), Node(&["transaction.state.log.replication.factor"]),
            Tested("a_cluster_survives_each_of_its_nodes");
        /// How many in-sync replicas must hold a change of a transaction, or one per node if there
        /// are fewer nodes.
        state_log_min_isr: i32 = 2, AtLeast(1), Node(&["transaction.state.log.min.isr"]), Absent(NOT_SERVED);
    }
}
