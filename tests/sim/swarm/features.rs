//! What the number of a seed decides, without a draw. So a new feature changes no kept seed, and a
//! search can choose seeds without a run.

use std::ops::Range;

use streambus_metadata::FIFTH_VERSION;

/// Seeds from this one on have a cluster. Lower ones have a node that is alone.
pub const FIRST_CLUSTER_SEED: u64 = 1_000_000;

/// Seeds from this one on have any mix of all features, and an operator. The ranges below it have
/// few features each. They stay, because kept seeds are in them.
pub const FIRST_MIXED_SEED: u64 = 12_000_000;

pub(crate) fn is_mixed(seed: u64) -> bool {
    seed >= FIRST_MIXED_SEED
}

/// Whether a mixed seed has a feature, as this percentage of them do. Its number and the feature's
/// name decide. So a new feature changes no other, and a search can choose seeds without a run.
pub(crate) fn mixes(seed: u64, feature: &str, percent: u64) -> bool {
    // The steps of SplitMix64.
    let stir = |state: u64, byte: u8| {
        let state = (state ^ u64::from(byte)).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let state = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let state = (state ^ (state >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        state ^ (state >> 31)
    };
    is_mixed(seed) && feature.bytes().fold(stir(seed, 0), stir) % 100 < percent
}

/// From this seed on, writers with conditions may race. Kept seeds are below it.
pub const FIRST_RACE_SEED: u64 = 12_012_000;

/// Whether they do. Their topic needs the newest version from the start.
pub(crate) fn has_race(seed: u64) -> bool {
    seed >= FIRST_RACE_SEED && mixes(seed, "race", 50) && upgrades_from(seed).is_none()
}

/// From this seed on, racing writers may force takeovers. Kept seeds are below it.
const FIRST_TAKEOVER_SEED: u64 = 18_000_000;

/// Whether they do.
pub(crate) fn has_takeovers(seed: u64) -> bool {
    seed >= FIRST_TAKEOVER_SEED && mixes(seed, "takeovers", 50)
}

/// From this seed on, a topic may have views. Kept seeds are below it.
pub const FIRST_VIEW_SEED: u64 = 19_000_000;

/// Whether one has. Views need the newest version from the start.
pub(crate) fn has_views(seed: u64) -> bool {
    seed >= FIRST_VIEW_SEED && mixes(seed, "views", 80) && upgrades_from(seed).is_none()
}

/// From this seed on, a client asks that topic for the latest records of keys.
pub const FIRST_LATEST_SEED: u64 = 20_000_000;

/// Whether one does.
pub(crate) fn has_latest(seed: u64) -> bool {
    seed >= FIRST_LATEST_SEED && has_views(seed)
}

/// Whether that topic is compacted. Only in these seeds do nodes consider compaction often.
pub(crate) fn has_compacted_view(seed: u64) -> bool {
    has_views(seed) && compacts(seed)
}

/// Whether a seed has a streams group. It needs the newest version from the start too.
pub(crate) fn has_streams_group(seed: u64) -> bool {
    seed >= FIRST_RACE_SEED && mixes(seed, "streams", 40) && upgrades_from(seed).is_none()
}

/// From this seed on, replicas compact at different speeds. Kept seeds are below it.
pub const FIRST_ACCOUNTS_SEED: u64 = 12_100_000;

/// Whether a seed has a compacted topic with transactions. It needs the newest version.
pub(crate) fn has_accounts(seed: u64) -> bool {
    seed >= FIRST_ACCOUNTS_SEED
        && has_transactions(seed)
        && mixes(seed, "accounts", 70)
        && upgrades_from(seed).is_none()
}

/// Whether a new replica of that topic gets the time to copy, with few other faults.
pub(crate) fn has_calm_refills(seed: u64) -> bool {
    has_accounts(seed) && mixes(seed, "calm refills", 30)
}

/// From this seed on, a core may have little memory for its clients. Kept seeds are below it.
pub const FIRST_SMALL_BUDGET_SEED: u64 = 17_000_000;

/// The bytes of requests, and of responses, that such a core holds: a batch or two, or a few more.
pub(crate) fn client_bytes_max(seed: u64) -> Option<usize> {
    let is_small = seed >= FIRST_SMALL_BUDGET_SEED && mixes(seed, "small budget", 50);
    let bytes = if mixes(seed, "tiny budget", 50) {
        16 << 10
    } else {
        128 << 10
    };
    is_small.then_some(bytes)
}

/// From this seed on, some seeds give replicas the time to differ. Kept seeds are below it.
const FIRST_PATIENT_SEED: u64 = 12_200_000;

/// Whether such a seed has a lazy node and one late refill, and no other command moves that topic.
/// Replicas keep their tombstones during a move, and a later refill could remove the new replica.
pub(crate) fn has_late_refill(seed: u64) -> bool {
    seed >= FIRST_PATIENT_SEED && has_calm_refills(seed)
}

/// Whether compacted topics have two replicas, and the disk of one goes back in time. Its log is
/// then one of two copies, and must be copied again.
pub(crate) fn restores_one_of_two(seed: u64) -> bool {
    seed >= FIRST_PATIENT_SEED
        && forgets_quickly(seed)
        && may_restore(seed)
        && is_late_and_durable(seed)
        && !(is_lean(seed) || removes_a_node(seed) || has_majority(seed))
}

/// How often a node considers compaction, if the nodes of a seed differ in that.
pub(crate) fn compaction_interval_ms(seed: u64, node: usize) -> Option<u64> {
    let differs = has_accounts(seed) || (seed >= FIRST_ACCOUNTS_SEED && compacts(seed));
    let is = |speed, percent| mixes(seed, &format!("node {node} is {speed}"), percent);
    let interval_ms = match () {
        () if is("lazy", 20) || (node == 0 && has_late_refill(seed)) => 10_000,
        () if is("slow", 20) => 1_500,
        () => 200,
    };
    differs.then_some(interval_ms)
}

/// Whether a seed may lose a disk while its partitions have no third replica.
pub(crate) fn is_lean(seed: u64) -> bool {
    mixes(seed, "lean", 30)
}

/// From this seed on, nodes may be removed, and former replicas may have the last copy.
pub const FIRST_REMOVAL_SEED: u64 = 12_020_000;

/// Whether the operator removes a node. No other disk is lost or restored then, because the voters
/// that remain must keep a majority.
pub(crate) fn removes_a_node(seed: u64) -> bool {
    is_late_and_durable(seed) && !is_lean(seed) && mixes(seed, "removal", 35)
}

/// Whether such a seed has few replicas on many nodes. A node can then give up all its replicas
/// while another one is down, so that its former replicas are needed.
pub(super) fn is_sparse(seed: u64) -> bool {
    removes_a_node(seed) && !has_majority(seed) && mixes(seed, "sparse", 50)
}

/// Whether a partition loses its only replica in sync, right after that has moved to another node.
/// No other fault loses records then.
pub(crate) fn strands(seed: u64) -> bool {
    is_late_and_durable(seed)
        && is_lean(seed)
        && !(decays(seed) || refuses(seed) || has_majority(seed))
        && mixes(seed, "stranding", 60)
}

/// Whether the metadata record former replicas from the start, and any node may crash.
fn is_late_and_durable(seed: u64) -> bool {
    seed >= FIRST_REMOVAL_SEED && upgrades_from(seed).is_none() && !caches(seed)
}

/// Whether the log of the metadata is so short that a node which was away gets a snapshot.
pub(super) fn has_snapshots(seed: u64) -> bool {
    mixes(seed, "snapshots", 50)
}

/// Whether a node that is away for a second misses tombstones and changes of the metadata.
pub(crate) fn forgets_quickly(seed: u64) -> bool {
    has_snapshots(seed) && compacts(seed) && mixes(seed, "forgetting", 50)
}

/// Whether detours get the time to end, with few other faults. Otherwise most lose their quorum.
pub(crate) fn has_calm_detours(seed: u64) -> bool {
    seed >= FIRST_RACE_SEED && forgets_quickly(seed) && mixes(seed, "calm", 40)
}

/// Whether all disks go back in time at the end of a seed with tiers.
pub(crate) fn rewinds(seed: u64) -> bool {
    has_tiers(seed) && mixes(seed, "rewinds", 30)
}

/// The million seeds from this one on have topics with `write.caching`, unless they upgrade. Only
/// one of their nodes crashes, so no record may be lost.
pub const FIRST_CACHING_SEED: u64 = 7_000_000;

pub(super) fn caches(seed: u64) -> bool {
    let is_in_range = (FIRST_CACHING_SEED..FIRST_CACHING_SEED + 1_000_000).contains(&seed);
    (is_in_range && !upgrades(seed))
        || ((has_share_group(seed) || has_two_disks(seed) || is_tiered_cluster(seed))
            && seed % 7 == 3
            && !has_majority(seed)
            && !is_mixed(seed))
        || mixes(seed, "caching", 15)
        || caches_locally(seed)
}

/// These seeds have topics with `write.caching=local`: all of the first range, on one node, and
/// many of the second, in a cluster. Any process may be killed, but only one node of a cluster
/// loses its power. So no record may be lost.
pub const LOCAL_CACHING_SEEDS: [Range<u64>; 2] = [800_000..900_000, 18_000_000..u64::MAX];

pub(crate) fn caches_locally(seed: u64) -> bool {
    let [alone, in_a_cluster] = LOCAL_CACHING_SEEDS;
    alone.contains(&seed) || (in_a_cluster.contains(&seed) && mixes(seed, "local caching", 40))
}

/// The million seeds from this one on have a share group, unless they upgrade.
pub const FIRST_SHARE_SEED: u64 = 8_000_000;

/// Whether a seed has a share group.
pub(crate) fn has_share_group(seed: u64) -> bool {
    let is_in_range = (FIRST_SHARE_SEED..FIRST_SHARE_SEED + 1_000_000).contains(&seed);
    if is_mixed(seed) {
        return mixes(seed, "shares", 15);
    }
    (is_in_range && !upgrades(seed))
        || (has_majority(seed) && seed % 8 == 3)
        || (is_tiered_cluster(seed) && seed % 8 < 2)
}

/// The million seeds from this one on have two disks in each node, unless they upgrade.
pub const FIRST_DISKS_SEED: u64 = 9_000_000;

pub(crate) fn has_two_disks(seed: u64) -> bool {
    ((FIRST_DISKS_SEED..FIRST_DISKS_SEED + 1_000_000).contains(&seed) && !upgrades(seed))
        || (is_tiered_cluster(seed) && seed % 11 > 8)
        || mixes(seed, "disks", 45)
}

/// The million seeds from this one on commit on a majority, unless they upgrade.
const FIRST_MAJORITY_SEED: u64 = 10_000_000;

pub(crate) fn has_majority(seed: u64) -> bool {
    ((FIRST_MAJORITY_SEED..FIRST_MAJORITY_SEED + 1_000_000).contains(&seed) && !upgrades(seed))
        || (is_tiered_cluster(seed) && seed % 11 < 4)
        || mixes(seed, "majority", 30)
}

/// These seeds have tiered topics, unless they upgrade: on one node, and in a cluster. Some of the
/// clusters also cache, have a share group or two disks, or commit on a majority.
pub const TIER_SEEDS: [Range<u64>; 2] = [900_000..FIRST_CLUSTER_SEED, 11_000_000..12_000_000];

pub(crate) fn has_tiers(seed: u64) -> bool {
    TIER_SEEDS[0].contains(&seed) || is_tiered_cluster(seed) || mixes(seed, "tiers", 40)
}

fn is_tiered_cluster(seed: u64) -> bool {
    TIER_SEEDS[1].contains(&seed) && !upgrades(seed)
}

/// The disk decays in one of this many seeds. The seed's number decides, not a random draw, so the
/// other seeds keep their draws.
const DECAY_ONE_OF: u64 = 5;

/// Whether the disk of a seed decays.
pub(crate) fn decays(seed: u64) -> bool {
    seed % DECAY_ONE_OF == 3
}

/// Whether the disk of a seed refuses; by its number too.
pub(super) fn refuses(seed: u64) -> bool {
    seed % DECAY_ONE_OF == 1
}

/// Whether a disk of a seed's cluster may go back in time; by its number too. Such a disk neither
/// decays nor refuses.
pub(crate) fn may_restore(seed: u64) -> bool {
    seed >= FIRST_CLUSTER_SEED && !decays(seed) && !refuses(seed)
}

/// Topics are compacted in one of this many seeds. The seed's number decides, not a random draw, so
/// the other seeds keep their draws.
pub(super) const COMPACTS_ONE_OF: u64 = 7;

/// Whether topics of a seed keep only the newest record of each key.
pub(crate) fn compacts(seed: u64) -> bool {
    seed % COMPACTS_ONE_OF == 4 || mixes(seed, "compaction", 20)
}

/// In one of this many seeds a crowd of fetches waits at both cores of a node. The seed's number
/// decides, not a random draw, so the other seeds keep their draws.
const CROWD_ONE_OF: u64 = 11;

/// Whether a crowd of fetches waits in a seed.
pub(crate) fn has_crowd(seed: u64) -> bool {
    seed % CROWD_ONE_OF == 6 && seed < FIRST_CLUSTER_SEED
}

/// In one of this many seeds a producer repeats several batches at once, also chosen by number.
const REPEATS_ONE_OF: u64 = 29;

/// Whether connections often break under an idempotent producer with many batches in flight.
pub(crate) fn repeats(seed: u64) -> bool {
    seed % REPEATS_ONE_OF == 11 && seed < FIRST_CLUSTER_SEED
}

/// Groups commit offsets in one of this many seeds, also chosen by number.
const COMMITS_ONE_OF: u64 = 4;

/// Whether groups commit offsets in a seed.
pub(crate) fn has_commits(seed: u64) -> bool {
    seed % COMMITS_ONE_OF == 2
}

/// One seed in this many has groups with members. The seed's number decides, so that others stay
/// the same.
const MEMBERS_ONE_OF: u64 = 4;

/// Whether a seed has groups with members.
pub(crate) fn has_members(seed: u64) -> bool {
    seed % MEMBERS_ONE_OF == 1
}

/// Whether the cluster of a seed below the mixed ones is upgraded: one in nine, by its number.
fn upgrades(seed: u64) -> bool {
    (FIRST_CLUSTER_SEED..FIRST_MIXED_SEED).contains(&seed) && refuses(seed) && seed % 9 < 5
}

/// The version at which the cluster of a seed begins, unless that is the newest. An upgrade kills a
/// node, which `write.caching` does not allow.
pub(crate) fn upgrades_from(seed: u64) -> Option<u8> {
    let is_released = mixes(seed, "upgrade", 20) && !caches(seed);
    (upgrades(seed) || is_released).then_some(FIFTH_VERSION)
}

/// One seed in this many has transactions. The seed's number decides, so that others stay the same.
const TRANSACTIONS_ONE_OF: u64 = 3;

/// Whether a seed has transactions.
pub(crate) fn has_transactions(seed: u64) -> bool {
    seed.is_multiple_of(TRANSACTIONS_ONE_OF)
}

/// Whether members of a group share what transactions copy: in half of the seeds with transactions.
pub(crate) fn has_sharers(seed: u64) -> bool {
    has_transactions(seed) && seed % 2 == 1
}
