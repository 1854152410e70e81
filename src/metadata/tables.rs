//! All kinds of records. See [`crate::Record`], and CONTRIBUTING.md for the steps to add one.
//!
//! Each line has the record's type number in the metadata log, and the first cluster version that
//! may write the record. A number is never reused.
//!
//! The last word of a line is a [`streambus_proto::recovery::StateKind`], which decides whether
//! backups and mirrors carry the records.

pub mod acls;
pub mod address_quotas;
pub mod auto_rebalance;
pub mod awaited_logs;
pub mod clean_stops;
pub mod client_quotas;
pub mod core_moves;
pub mod damaged_replicas;
pub mod delegation_tokens;
pub mod deleted_owners;
pub mod former_replicas;
pub mod group_configs;
pub mod log_polls;
pub mod longest_lease;
pub mod metric_subscriptions;
pub mod mirror_links;
pub mod mirror_rewinds;
pub mod mirror_steps;
pub mod mirror_topics;
pub mod missing_buffers;
pub mod node_disks;
pub mod node_links;
pub mod registry_topics;
pub mod safe_defaults;
pub mod tenants;
#[cfg(test)]
pub mod tests;
pub mod tier_folders;
pub mod tier_heads;
pub mod tombstone_limits;
pub mod unclean_elections;
pub mod users;
pub mod views;
pub mod wanted_replicas;

crate::table::tables! {
    100 => group_configs::GroupConfigs since 2 as GroupSettings;
    110 => core_moves::CoreMove since 2 as Nodes;
    111 => wanted_replicas::WantedReplicas since 2 as Topics;
    112 => clean_stops::CleanStop since 2 as Nodes;
    113 => safe_defaults::SafeDefaults since 6 as Topics;
    120 => auto_rebalance::AutoRebalance since 2 as Nodes;
    130 => longest_lease::LongestLease since 2 as Nodes;
    250 => tombstone_limits::TombstoneLimit since 6 as Nodes;
    132 => unclean_elections::UncleanElection since 2 as Nodes;
    140 => acls::AclExists since 2 as Acls;
    141 => users::User since 2 as Users;
    142 => users::DecoyKey since 2 as Nodes;
    230 => delegation_tokens::DelegationToken since 4 as DelegationTokens;
    150 => tenants::Tenant since 2 as Tenants;
    151 => tenants::FormerTenant since 2 as Nodes;
    160 => client_quotas::ClientQuota since 2 as ClientQuotas;
    161 => address_quotas::AddressQuota since 3 as ClientQuotas;
    170 => mirror_links::MirrorLink since 2 as Links;
    171 => mirror_topics::MirrorTopic since 2 as Links;
    172 => mirror_steps::MirrorStep since 2 as Links;
    173 => mirror_steps::SkippedProducerIds since 2 as Producers;
    174 => mirror_rewinds::MirrorRewind since 6 as Links;
    175 => mirror_rewinds::ClaimsStart since 6 as Links;
    180 => registry_topics::RegistryTopic since 3 as Nodes;
    190 => awaited_logs::AwaitedLogs since 3 as Nodes;
    191 => log_polls::LogPoll since 4 as Nodes;
    192 => former_replicas::FormerReplica since 6 as Nodes;
    193 => missing_buffers::MissingBuffer since 6 as Nodes;
    200 => node_disks::NodeDisks since 4 as Nodes;
    201 => damaged_replicas::DamagedReplica since 4 as Nodes;
    210 => node_links::NodeLinks since 4 as Nodes;
    220 => tier_folders::TierFolder since 4 as Nodes;
    221 => tier_heads::TierHead since 4 as Nodes;
    240 => metric_subscriptions::MetricSubscription since 5 as MetricSubscriptions;
    260 => views::ViewDefinition since 6 as Views;
    261 => deleted_owners::DeletedOwner since 6 as Views;
    #[cfg(test)]
    65_535 => tests::Note since 6 as Nodes;
}
