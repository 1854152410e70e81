//! The results that both faces show as JSON. Their comments are in the `OpenAPI` document.

mod clients;
mod groups;
mod missing;
mod nodes;
mod partitions;
mod pushes;
mod tenants;
mod transactions;

pub use clients::{ClientQuotas, EntityName, Mechanism, User};
pub use groups::{GroupOffset, MovedOffset};
pub use missing::Missing;
pub use nodes::{Disk, DiskView, NodeProblem, NodeVersions};
pub use partitions::{PartitionName, PlannedMove, TierView, broker_numbers};
pub use pushes::{ClientFigures, ClientMetric, ClientReport, ClientReports, NodeClients, SlowPart};
pub use tenants::{Tenant, TenantQuotas, TenantStats};
pub use transactions::{Hanging, TransactionDetails, TransactionSummary};
