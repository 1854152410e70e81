//! Quotas that hold for a whole cluster.
//!
//! Each owner of quotas, a tenant or a client, has a [`Ledger`] on one core of the cluster, its
//! home. The ledger has the true token bucket of each rate. Other cores spend from a [`Budget`] of
//! their own, and report to the home every [`EXCHANGE_EVERY`]. The home subtracts what they spent,
//! and answers with its balance and the core's share, which follows demand.
//!
//! A request is never refused for a rate. It is served, its cost may turn the balance into a debt,
//! and its connection pauses until the debt is paid. The home forgets no debt, so a wrong share
//! delays the right pause by one exchange, and does not change the average rate.

#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "rates are estimates, and these casts saturate"
)]

mod bucket;
mod budget;
mod clients;
mod ledger;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use budget::Budget;
pub use clients::{ClientMatch, NameMatch, PRECEDENCE};
pub use ledger::{Holdings, Ledger, Reporter};

/// How often a core that spends reports to the home.
pub const EXCHANGE_EVERY: Duration = Duration::from_millis(200);
/// The longest pause of a connection. The rest of a debt stays for its next request.
pub const PAUSE_MAX: Duration = Duration::from_mins(1);
/// The whole of a share or a demand, which are in parts per million.
pub const WHOLE_PPM: u32 = 1_000_000;

/// Something that is limited for each second. Its number is its place in arrays, also between
/// nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rate {
    /// Bytes of produce requests.
    BytesIn = 0,
    /// Bytes of fetched records.
    BytesOut = 1,
    /// Produced records.
    Records = 2,
    /// Requests.
    Requests = 3,
    /// Nanoseconds that cores work on requests.
    RequestTime = 4,
    /// Thousandths of partitions that are created or deleted.
    Mutations = 5,
}

impl Rate {
    /// All rates, in the order of their numbers.
    pub const ALL: [Rate; 6] = [
        Rate::BytesIn,
        Rate::BytesOut,
        Rate::Records,
        Rate::Requests,
        Rate::RequestTime,
        Rate::Mutations,
    ];

    /// For how many seconds an unused quota is saved up. Half a second covers two exchanges, and
    /// adds 5 % to a run of ten seconds. Mutations come in bursts, so they get Kafka's window.
    fn burst_seconds(self) -> f64 {
        match self {
            Rate::Mutations => 11.0,
            _ => 0.5,
        }
    }
}

/// Something of which a tenant may hold a number. Its number is its place in arrays, also between
/// nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Count {
    /// Bytes in logs.
    StoredBytes = 0,
    /// Open connections.
    Connections = 1,
    /// Producers with an open connection.
    Producers = 2,
    /// Members of groups.
    Consumers = 3,
    /// Groups, also those without members.
    Groups = 4,
}

/// A value for each [`Count`].
pub type Counts = [u64; 5];

/// What a core tells the home about one rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Spending {
    /// The quota for a second, as the core knows it.
    pub limit: Option<u64>,
    /// What the core spent since its last report.
    pub spent: u64,
    /// How much of the quota it would like to have.
    pub demand_ppm: u32,
}

/// What the home answers about one rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaGrant {
    /// The core's part of the quota and of the balance.
    pub share_ppm: u32,
    /// The balance of the whole cluster, in thousandths. A debt is negative.
    pub balance_milli: i64,
}
