//! Divides the memory of a node, once, at its start.
//!
//! The reserve, the connections and the lanes come first. The cores get equal shares of the rest,
//! for tiered storage and the requests and responses of clients. A share becomes the values of
//! limits that each core counts alone, so the data path shares no counter.

use crate::Config;
use crate::limits::LimitsConfig;
use crate::tiering::TieringConfig;

/// One part in this many of the memory is for what no client may delay: replication, Raft, the
/// metadata, and the services in this process.
const RESERVE_PARTS: usize = 8;
/// The read buffers of connections take at most one part in this many.
const CONNECTION_PARTS: usize = 8;
/// The buffer in which a connection reads a request of ordinary size, without waiting for room.
pub const ORDINARY_REQUEST_BYTES: usize = 64 << 10;
/// Requests of ordinary size may exceed `in_flight_bytes_per_core_max` by one part in this many.
pub const HEADROOM_PARTS: usize = 4;
/// Responses may hold this many times `fetch_bytes_per_core_max` before a fetch waits for room.
pub const RESPONSE_FACTOR: usize = 2;
/// The smallest share of a core. The defaults leave this much of the 256 MiB that a core needs.
const SHARE_BYTES_MIN: usize = 32 << 20;
/// Tiered storage takes at most one part in this many of a core's share.
const TIER_PARTS: usize = 4;
/// What a request needs besides its one batch: a header, and the names of a topic and a client.
const BESIDE_BATCH_BYTES: usize = 64 << 10;

/// The most memory that each use takes on the whole node, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryBudget {
    /// Replication, Raft, the metadata and services.
    pub reserve_bytes: usize,
    /// Memtables and caches.
    pub lane_bytes: usize,
    /// The downloads and uploads of tiered storage.
    pub tier_bytes: usize,
    /// Connections, requests and responses.
    pub client_bytes: usize,
}

impl MemoryBudget {
    /// Lowers the settings that have their defaults, until these cores and lanes fit into
    /// `memory_bytes`. 0 means that the system does not say how much memory there is.
    pub fn divide(
        config: &mut Config,
        memory_bytes: u64,
        cores: usize,
        lanes: u16,
    ) -> MemoryBudget {
        assert!(cores > 0, "a node has a core");
        config.storage.fit_memory(lanes, memory_bytes);
        let memory = usize::try_from(memory_bytes).unwrap_or(usize::MAX);
        let reserve_bytes = memory / RESERVE_PARTS;
        let lane_bytes = config.storage.lane_memory_bytes() * usize::from(lanes);
        let limits = &mut config.limits;
        if memory > 0 {
            lower(
                &mut limits.connections_max,
                LimitsConfig::default().connections_max,
                memory / CONNECTION_PARTS / ORDINARY_REQUEST_BYTES,
            );
        }
        let connection_bytes = limits.connections_max * ORDINARY_REQUEST_BYTES;
        if memory > 0 {
            let rest = memory.saturating_sub(reserve_bytes + lane_bytes + connection_bytes);
            let share = (rest / cores).max(SHARE_BYTES_MIN);
            fit_tiers(&mut config.tiering, share / TIER_PARTS);
            // An operator's larger sizes for tiers must not leave clients without room.
            let share = share - tier_bytes(&config.tiering).min(share / TIER_PARTS);
            fit_share(limits, share, config.topic_defaults.message_max_bytes);
        }
        MemoryBudget {
            reserve_bytes,
            lane_bytes,
            tier_bytes: cores * tier_bytes(&config.tiering),
            client_bytes: connection_bytes + cores * core_bytes(limits),
        }
    }

    /// The sum of all uses. It exceeds the memory only if settings ask for more than the defaults.
    pub fn total_bytes(&self) -> usize {
        self.reserve_bytes + self.lane_bytes + self.tier_bytes + self.client_bytes
    }
}

/// Halves the cache and the objects of tiered storage, where they have their defaults, until they
/// fit into `bytes_max`.
fn fit_tiers(tiering: &mut TieringConfig, bytes_max: usize) {
    /// From 16 MiB, this leaves objects of 512 KiB, which fit the smallest share.
    const HALVINGS_MAX: u32 = 5;
    let defaults = TieringConfig::default();
    let cache_is_default = tiering.cache_bytes == defaults.cache_bytes;
    let objects_are_default = tiering.object_bytes == defaults.object_bytes;
    for _ in 0..HALVINGS_MAX {
        if tier_bytes(tiering) <= bytes_max {
            return;
        }
        if cache_is_default {
            tiering.cache_bytes /= 2;
        }
        if objects_are_default {
            tiering.object_bytes /= 2;
        }
    }
}

/// The most that tiered storage takes on one core: its cache, and four objects that are being
/// uploaded. Encryption copies each object.
fn tier_bytes(tiering: &TieringConfig) -> usize {
    if tiering.url.is_none() {
        return 0;
    }
    let objects = if tiering.key_file.is_some() { 8 } else { 4 };
    tiering.cache_bytes + objects * tiering.object_bytes
}

/// Divides the share of one core. The five terms of [`core_bytes`] get a quarter, a quarter, an
/// eighth, an eighth and a quarter.
fn fit_share(limits: &mut LimitsConfig, share: usize, batch_bytes_max: usize) {
    let defaults = LimitsConfig::default();
    let in_flight = share / 4 / (HEADROOM_PARTS + 1) * HEADROOM_PARTS;
    lower(
        &mut limits.in_flight_bytes_per_core_max,
        defaults.in_flight_bytes_per_core_max,
        in_flight,
    );
    // One connection leaves room for the others.
    lower(
        &mut limits.in_flight_bytes_per_connection_max,
        defaults.in_flight_bytes_per_connection_max,
        in_flight / 2,
    );
    // An operator who allows large batches wants their requests too.
    lower(
        &mut limits.request_bytes_max,
        defaults.request_bytes_max,
        (share / 4).max(batch_bytes_max + BESIDE_BATCH_BYTES),
    );
    lower(
        &mut limits.request_memory_bytes_max,
        defaults.request_memory_bytes_max,
        share / 8,
    );
    lower(
        &mut limits.decompressed_bytes_max,
        defaults.decompressed_bytes_max,
        share / 8,
    );
    lower(
        &mut limits.fetch_bytes_per_core_max,
        defaults.fetch_bytes_per_core_max,
        share / 4 / RESPONSE_FACTOR,
    );
}

/// The most that the clients of one core take: the requests within its limit, the one request above
/// it with its entries, a decompressed batch, and the responses.
fn core_bytes(limits: &LimitsConfig) -> usize {
    let in_flight = limits.in_flight_bytes_per_core_max;
    (in_flight + in_flight / HEADROOM_PARTS)
        + limits.request_bytes_max
        + limits.request_memory_bytes_max
        + limits.decompressed_bytes_max
        + limits.fetch_bytes_per_core_max * RESPONSE_FACTOR
}

fn lower(setting: &mut usize, default: usize, most: usize) {
    if *setting == default {
        *setting = default.min(most);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn divided(mut config: Config, mib: usize, cores: u16) -> (LimitsConfig, MemoryBudget) {
        let budget = MemoryBudget::divide(&mut config, (mib * MIB) as u64, cores.into(), cores);
        (config.limits, budget)
    }

    /// The defaults, with an encrypted store.
    fn tiered() -> Config {
        let mut config = Config::default();
        config.tiering.url = Some("file:///store".to_owned());
        config.tiering.key_file = Some("keys".to_owned());
        config
    }

    #[test]
    fn tiers_shrink_only_on_a_small_node_that_has_them() {
        // MiB of memory for one core; then KiB of the cache and of an object.
        for (mut config, mib, expected) in [
            (Config::default(), 256, (65_536, 16_384)),
            (tiered(), 256, (4_096, 1_024)),
            (tiered(), 2_048, (65_536, 16_384)),
        ] {
            MemoryBudget::divide(&mut config, (mib * MIB) as u64, 1, 1);
            let tiering = config.tiering;
            let found = (tiering.cache_bytes >> 10, tiering.object_bytes >> 10);
            assert_eq!(found, expected, "{mib} MiB");
        }
    }

    #[test]
    fn the_defaults_fit_any_memory_that_is_enough_for_the_cores() {
        for cores in [1, 2, 3, 8, 64, 256] {
            for mib_each in 256..4_200 {
                let mib = mib_each * usize::from(cores);
                for config in [Config::default(), tiered()] {
                    let (_, budget) = divided(config, mib, cores);
                    assert!(
                        budget.total_bytes() <= mib * MIB,
                        "{cores} cores in {mib} MiB: {budget:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn limits_follow_the_share_of_a_core() {
        // MiB of memory and cores; then connections, and MiB of the largest request, of the
        // requests of a core, and of its fetch responses.
        for (mib, cores, expected) in [
            (256, 1, (512, 16, 12, 8)),
            (512, 2, (1_024, 16, 12, 8)),
            (1_024, 2, (2_048, 32, 25, 16)),
            (2_048, 1, (4_096, 100, 179, 112)),
            (16_384, 4, (10_000, 100, 506, 256)),
            (65_536, 8, (10_000, 100, 512, 256)),
            (0, 8, (10_000, 100, 512, 256)),
        ] {
            let (limits, _) = divided(Config::default(), mib, cores);
            let found = (
                limits.connections_max,
                limits.request_bytes_max / MIB,
                limits.in_flight_bytes_per_core_max / MIB,
                limits.fetch_bytes_per_core_max / MIB,
            );
            assert_eq!(found, expected, "{cores} cores in {mib} MiB");
        }
    }

    #[test]
    fn what_an_operator_sets_stays_and_counts() {
        let mut config = Config::default();
        config.limits.in_flight_bytes_per_core_max = 400 * MIB;
        config.topic_defaults.message_max_bytes = 40 * MIB;
        let (limits, budget) = divided(config, 512, 2);
        assert_eq!(limits.in_flight_bytes_per_core_max, 400 * MIB);
        assert!(limits.request_bytes_max > 40 * MIB);
        assert!(budget.client_bytes > 2 * 440 * MIB);

        let mut config = Config::default();
        config.storage.memtables_kept_bytes = Some(1 << 40);
        let (limits, _) = divided(config, 4_096, 1);
        assert_eq!(limits.request_bytes_max, SHARE_BYTES_MIN / 4);
    }
}
