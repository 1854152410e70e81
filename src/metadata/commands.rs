//! The commands with a derived encoding. CONTRIBUTING.md has the steps to add one.
//!
//! Each line has the command's number on the wire, and the first cluster version that may send the
//! command. A number is never reused.

mod drop_vote;
mod move_to_disk;
mod suspect_node;

use crate::majority;
use crate::members;
use crate::tables::acls;
use crate::tables::address_quotas;
use crate::tables::auto_rebalance;
use crate::tables::awaited_logs;
use crate::tables::client_quotas;
use crate::tables::core_moves;
use crate::tables::damaged_replicas;
use crate::tables::delegation_tokens;
use crate::tables::former_replicas;
use crate::tables::log_polls;
use crate::tables::longest_lease;
use crate::tables::metric_subscriptions;
use crate::tables::mirror_links;
use crate::tables::mirror_rewinds;
use crate::tables::mirror_steps;
use crate::tables::mirror_topics;
use crate::tables::missing_buffers;
use crate::tables::node_disks;
use crate::tables::node_links;
use crate::tables::registry_topics;
use crate::tables::tenants::{self, deletion};
#[cfg(test)]
use crate::tables::tests;
use crate::tables::tier_folders;
use crate::tables::tier_heads;
use crate::tables::tombstone_limits;
use crate::tables::users;
use crate::tables::views;

crate::command::commands! {
    10 => core_moves::AdvanceCoreMove since 2;
    20 => auto_rebalance::NoteRebalance since 2;
    30 => longest_lease::LongestLease since 2;
    150 => tombstone_limits::RaiseTombstoneLimits since 6;
    32 => suspect_node::SuspectNode since 2;
    40 => acls::CreateAcls since 2;
    41 => acls::DeleteAcls since 2;
    42 => users::AlterUser since 2;
    130 => delegation_tokens::CreateToken since 4;
    131 => delegation_tokens::SetTokenExpiry since 4;
    50 => tenants::AlterTenant since 2;
    51 => deletion::DeleteTenant since 2;
    60 => client_quotas::AlterClientQuota since 2;
    61 => address_quotas::AlterAddressQuota since 3;
    70 => mirror_links::AlterMirrorLink since 2;
    71 => mirror_topics::CreateMirror since 2;
    72 => mirror_topics::AlterMirror since 2;
    73 => mirror_steps::PrepareMirror since 2;
    74 => mirror_steps::SettleMirror since 2;
    75 => mirror_rewinds::PrepareRewind since 6;
    80 => registry_topics::ClaimRegistryTopic since 3;
    90 => awaited_logs::LoseCache since 3;
    91 => awaited_logs::ReportLogs since 3;
    92 => log_polls::AnswerPolls since 4;
    93 => log_polls::ClosePolls since 4;
    94 => former_replicas::ReportFormerReplicas since 6;
    95 => former_replicas::TrimFormerReplicas since 6;
    96 => members::AbandonNode since 6;
    97 => missing_buffers::ReportBuffer since 6;
    100 => node_disks::ReportDisks since 4;
    101 => move_to_disk::MoveToDisk since 4;
    102 => damaged_replicas::ReportDamage since 4;
    103 => drop_vote::DropVote since 4;
    110 => majority::SetSlack since 4;
    111 => node_links::ReportLinks since 4;
    120 => tier_heads::ChangeTierHeads since 4;
    121 => tier_folders::ForgetTierFolder since 4;
    140 => metric_subscriptions::AlterSubscription since 5;
    160 => views::CreateView since 6;
    161 => views::AlterView since 6;
    #[cfg(test)]
    65_535 => tests::WriteNote since 6;
}
