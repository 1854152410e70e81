//! All kinds of records. See [`crate::Record`], and CONTRIBUTING.md for the steps to add one.
//!
//! A line has the kind's type in the metadata log, and the first cluster version that writes it. A
//! number is never used again.

pub mod acls;
pub mod auto_rebalance;
pub mod clean_stops;
pub mod client_quotas;
pub mod core_moves;
pub mod group_configs;
pub mod longest_lease;
pub mod mirror_links;
pub mod mirror_steps;
pub mod mirror_topics;
pub mod tenants;
#[cfg(test)]
pub mod tests;
pub mod unclean_elections;
pub mod users;
pub mod wanted_replicas;

crate::table::tables! {
    100 => group_configs::GroupConfigs since 2;
    110 => core_moves::CoreMove since 2;
    111 => wanted_replicas::WantedReplicas since 2;
    112 => clean_stops::CleanStop since 2;
    120 => auto_rebalance::AutoRebalance since 2;
    130 => longest_lease::LongestLease since 2;
    132 => unclean_elections::UncleanElection since 2;
    140 => acls::AclExists since 2;
    141 => users::User since 2;
    142 => users::DecoyKey since 2;
    150 => tenants::Tenant since 2;
    151 => tenants::FormerTenant since 2;
    160 => client_quotas::ClientQuota since 2;
    170 => mirror_links::MirrorLink since 2;
    171 => mirror_topics::MirrorTopic since 2;
    172 => mirror_steps::MirrorStep since 2;
    173 => mirror_steps::SkippedProducerIds since 2;
    #[cfg(test)]
    65_535 => tests::Note since 2;
}
