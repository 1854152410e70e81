//! The logic of commands that the REST API shares. Nothing here prints.

pub use crate::acl::explain::{deciding, is_super};
pub use crate::cluster::config::{broker_name, entries as broker_settings};
pub use crate::cluster::decommission::{empty_node, plan_decommission};
pub use crate::cluster::health::{HealthReport, PartitionList};
pub use crate::cluster::maintenance::set_maintenance;
pub use crate::cluster::rebalance::RebalancePlan;
pub use crate::group::describe::{GroupProgress, lags, progress as group_progress};
pub use crate::group::seek::{OffsetChange, changes as offsets_at, check_unused};
pub use crate::node::{MAINTENANCE, Node, known_topics};
pub use crate::position::{Offsets, Position};
pub use crate::reassign::Watcher;
pub use crate::survey::PlannedReassignment;
pub use crate::tenant::calls::{
    TenantChange, TenantDescription, alter_tenant, delete_tenant, describe_tenants,
};
pub use crate::topic::factor::{change as change_factor, check as check_factor};
pub use crate::transaction::hanging::{find_hanging, hanging_of};
