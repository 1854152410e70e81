//! Settings of transactions, with Kafka's names and defaults.

use std::time::Duration;

/// Settings for all transactional ids of a broker. The comment of each field is Kafka's name.
/// Defaults are Kafka's unless the comment gives another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`: the longest timeout that a producer may request.
    pub max_timeout: Duration,
    /// `transactional.id.expiration.ms`: how long an unused id is kept.
    pub id_expiration: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`: how often expired ids are
    /// removed.
    pub id_expiration_check_interval: Duration,
    /// Not a setting of Kafka: how long a request waits for the markers of the previous transaction
    /// before it is answered with `CONCURRENT_TRANSACTIONS`.
    pub wait_max: Duration,
}

impl Default for TransactionSettings {
    fn default() -> TransactionSettings {
        TransactionSettings {
            max_timeout: Duration::from_mins(15),
            id_expiration: Duration::from_hours(7 * 24),
            id_expiration_check_interval: Duration::from_hours(1),
            wait_max: Duration::from_secs(1),
        }
    }
}
