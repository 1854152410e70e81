//! How many lanes a node has. Lanes can't be removed, so it adds some only for the cores and disks
//! that its settings name, and never because it was started on a larger machine.

use streambus_broker_config::{CORE_MEMORY_BYTES, LANES_MAX, node_memory_bytes};
use streambus_settings::Config;

use super::disks::Disks;

/// The lanes of this start. The node has registered `before` of them.
pub(super) fn decide(
    config: &Config,
    disks: &Disks,
    (cores, before): (u16, u16),
) -> Result<u16, String> {
    let lanes = match u16::try_from(config.data.lanes).expect("bounded by the settings") {
        0 if before == 0 => cores.max(bounded(config.data.dirs.0.len())),
        0 => {
            let storage = &config.storage;
            let before = before.max(disks.noted_lanes());
            let log_bytes = storage.wal_file_bytes * storage.wal_files_max as u64;
            let on_disk = disks.room_for_lanes(log_bytes, storage.min_free_bytes);
            let in_memory = node_memory_bytes(&config.node) / CORE_MEMORY_BYTES;
            let room = in_memory.min(on_disk + u64::from(before));
            let is_named = config.node.cores > 0 || !config.node.cpus.0.is_empty();
            grown(
                before,
                is_named.then_some(cores),
                disks.used_and_new(before),
                bounded(room),
            )
        }
        fewer if fewer < before => {
            return Err(format!(
                "it has {before} lanes, but data.lanes is {fewer}; lanes contain partitions and can't be removed: set data.lanes={before}, or 0 to keep the present number"
            ));
        }
        lanes => lanes,
    };
    if before > 0 && lanes > before {
        tracing::info!(lanes, before, "adding lanes");
    }
    if lanes < cores {
        tracing::warn!(
            cores,
            lanes,
            "cores without a lane lead no partition; set data.lanes={cores} if memory and disk allow it; lanes can't be removed later"
        );
    }
    Ok(lanes)
}

/// A new disk gets as many lanes as each used one has, or one if there is no `room` for those.
fn grown(before: u16, named_cores: Option<u16>, (used, new): (usize, usize), room: u16) -> u16 {
    let least = bounded(usize::from(before) + new);
    let even = bounded(usize::from(before) + new * (usize::from(before) / used.max(1)));
    let wanted = named_cores.into_iter().chain([even]);
    wanted.filter(|lanes| *lanes <= room).fold(least, u16::max)
}

fn bounded(lanes: impl TryInto<u16>) -> u16 {
    lanes.try_into().unwrap_or(LANES_MAX).min(LANES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lanes_are_added_for_named_cores_and_new_disks_if_they_fit() {
        for (before, cores, disks, room, lanes) in [
            (1, None, (1, 0), 99, 1),
            (1, Some(4), (1, 0), 99, 4),
            (1, Some(4), (1, 0), 3, 1),
            (4, Some(2), (1, 0), 0, 4),
            (4, None, (1, 1), 99, 8),
            (4, None, (2, 1), 99, 6),
            (4, None, (1, 1), 4, 5),
            (256, None, (1, 1), 256, 256),
        ] {
            assert_eq!(
                grown(before, cores, disks, room),
                lanes,
                "{before} {cores:?} {disks:?} {room}"
            );
        }
    }
}
