//! The routes that describe and change the cluster, one file for each noun.

mod acls;
mod audit;
mod client_metrics;
mod cluster;
mod decommission;
mod disks;
mod events;
mod groups;
mod load;
pub(crate) mod log_level;
pub(crate) mod login;
mod mirrors;
mod nodes;
mod partitions;
mod queries;
mod quotas;
mod reassignments;
mod restart;
mod settings;
mod tenant_stats;
mod tenants;
mod tiers;
mod topics;
mod transactions;
mod users;

use crate::Routes;

pub(crate) fn all() -> Routes {
    let all = vec![
        acls::routes(),
        audit::routes(),
        client_metrics::routes(),
        cluster::routes(),
        decommission::routes(),
        disks::routes(),
        events::routes(),
        groups::routes(),
        load::routes(),
        log_level::routes(),
        login::routes(),
        mirrors::routes(),
        nodes::routes(),
        partitions::routes(),
        queries::routes(),
        quotas::routes(),
        reassignments::routes(),
        restart::routes(),
        settings::routes(),
        tenant_stats::routes(),
        tenants::routes(),
        tiers::routes(),
        topics::routes(),
        transactions::routes(),
        users::routes(),
    ];
    all.into_iter().fold(Routes::new(), Routes::merge)
}
