//! The results that both faces show as JSON. Their comments are in the `OpenAPI` document.

mod acls;
mod clients;
mod cluster;
mod groups;
mod health;
mod mirrors;
mod missing;
mod nodes;
mod partitions;
mod plans;
mod pushes;
mod settings;
mod tenants;
mod topics;
mod transactions;

pub use acls::{AclOperation, AclRule, Explanation, PatternType, Permission, ResourceType};
pub use clients::{ClientQuotas, EntityName, Mechanism, User};
pub use cluster::ClusterSummary;
pub use groups::{GroupDetails, GroupOffset, GroupSummary, MovedOffset};
pub use health::ClusterHealth;
pub use mirrors::{Mirror, MirrorSwitch};
pub use missing::Missing;
pub use nodes::{Disk, DiskView, NodeProblem, NodeVersions, NodeView};
pub use partitions::{
    PartitionName, PartitionView, PlannedMove, TierView, Trimmed, broker_numbers,
};
pub use plans::{DiskChange, Rebalance};
pub use pushes::{ClientFigures, ClientMetric, ClientReport, ClientReports, NodeClients, SlowPart};
pub use settings::Setting;
pub use tenants::{Tenant, TenantQuotas, TenantStats};
pub use topics::TopicSummary;
pub use transactions::{Hanging, TransactionDetails, TransactionSummary};
