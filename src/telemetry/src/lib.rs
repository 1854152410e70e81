//! Metrics, health and logs, as the broker emits them. `streambus-http` serves them over HTTP.
//!
//! Cores write to atomics ([`CoreMetrics`], [`Health`]) or to a bounded queue without waiting
//! ([`logs`], [`audit`], [`traces`]). A core waits for a lock only to create a new metric series,
//! and twice a second while it has problems to report.
#![forbid(unsafe_code)]

pub mod audit;
mod cells;
mod clock;
mod components;
mod core_metrics;
pub mod core_stats;
mod doorbell;
mod error;
mod families;
mod group_metrics;
pub mod health;
mod histogram;
mod load_metrics;
pub mod logs;
mod mirror_metrics;
mod node_metrics;
mod process_metrics;
mod push_metrics;
mod query_metrics;
mod registry;
mod schema_metrics;
mod security_metrics;
mod service_metrics;
pub mod task_dumps;
mod tenant_metrics;
mod tier_metrics;
mod topic_metrics;
pub mod traces;

pub use cells::Seconds;
pub use clock::now_ms;
pub use components::{Component, ComponentStatus, components, own_problems};
pub use core_metrics::{
    BreakerMetrics, ClusterMetrics, ConnectionMetrics, CoreMetrics, FetchMetrics, MeshMetrics,
    ProduceMetrics, RefusalReason, StorageMetrics, ViewMetrics, WalMetrics, WrittenMetrics,
};
pub use doorbell::Doorbell;
pub use error::{LogError, os_reason};
pub use families::metric_names;
pub use group_metrics::{CoreGroups, GroupLags};
pub use health::{
    DamageReport, Health, LowSpace, OtherCluster, PartitionProblem, PartitionTrouble, PeerTroubles,
    State, Troubles,
};
pub use histogram::Histogram;
pub use load_metrics::{CoordinatorMetrics, GROUP_STATES, LoadMetrics, ShareMetrics};
pub use mirror_metrics::MirrorMetrics;
pub use node_metrics::{MetadataMetrics, NodeLimits, QuorumMetrics};
pub use push_metrics::PushMetrics;
pub use query_metrics::QueryMetrics;
pub use registry::Registry;
pub use schema_metrics::{SchemaMetrics, ValidationMetrics};
pub use security_metrics::{Outcomes, SecurityMetrics};
pub use service_metrics::ServiceMetrics;
pub use tenant_metrics::{CoreTenants, QuotaFigure, TenantFigures};
pub use tier_metrics::TierMetrics;
pub use topic_metrics::{CoreTopics, TopicMetrics, TopicTraffic};

#[cfg(test)]
mod tests;
