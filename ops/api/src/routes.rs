//! The routes that describe and change the cluster, one file for each noun.

mod acls;
mod cluster;
mod decommission;
pub(crate) mod facts;
mod groups;
pub(crate) mod log_level;
mod nodes;
mod partitions;
mod queries;
mod reassignments;
mod restart;
mod settings;
mod topics;
mod transactions;
mod users;

use crate::Routes;

pub(crate) fn all() -> Routes {
    let all = [
        acls::routes(),
        cluster::routes(),
        decommission::routes(),
        groups::routes(),
        log_level::routes(),
        nodes::routes(),
        partitions::routes(),
        queries::routes(),
        reassignments::routes(),
        restart::routes(),
        settings::routes(),
        topics::routes(),
        transactions::routes(),
        users::routes(),
    ];
    all.into_iter().fold(Routes::new(), Routes::merge)
}
