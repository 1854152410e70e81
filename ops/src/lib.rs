//! Logs, metrics, health and the admin HTTP server.
//!
//! Two ordinary threads run here, outside the data path: `ops` serves HTTP with tokio, and `log`
//! writes log lines. Cores write to atomics ([`CoreMetrics`], [`Health`]) or to a bounded queue
//! without waiting ([`logs`]). A core takes a lock only to create a new metric series, and twice a
//! second while it has problems to report.
#![forbid(unsafe_code)]

mod admission;
mod core_metrics;
mod error;
mod families;
mod group_metrics;
pub mod health;
mod histogram;
mod http;
pub mod logs;
mod registry;
mod thread;
mod topic_metrics;

pub use core_metrics::{
    BreakerMetrics, ClusterMetrics, ConnectionMetrics, CoreMetrics, FetchMetrics, MeshMetrics,
    ProduceMetrics, RefusalReason, StorageMetrics, WalMetrics, WrittenMetrics,
};
pub use error::OpsError;
pub use group_metrics::{CoreGroups, GroupLags};
pub use health::{DamageReport, Health, LowSpace, State, Troubles};
pub use histogram::Histogram;
pub use registry::Registry;
pub use thread::{Handles, OpsConfig, OpsThread, start};
pub use topic_metrics::{CoreTopics, TopicMetrics};
