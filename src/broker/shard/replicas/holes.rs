//! Holes that a repair has left in replicas.
//!
//! A repair replaces lost records with empty batches. Comparing leader epochs does not show that,
//! so such a replica could get into the ISR, and lead without acknowledged records. Therefore the
//! repair notes its holes in a file, which lasts until the records are copied again:
//! [`streambus_rules::partition::life`] decides how. If a disk may have been restored from an older
//! copy, each replica on it gets the hole [`Holes::AT_THE_END`].
//!
//! ```text
//! count u32, each: topic id, index i32, offset i64; CRC-32 of all this
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_config::StartRefusal;
use streambus_metadata::codec::{Bytes, put_key, put_length};
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::life::HOLE_AT_THE_END;
use streambus_shards::{Queue, disk, sleep, spawn_in};
use streambus_storage::offline::note_hole;

use super::SideLog;
use crate::Shard;

/// How often a core checks which holes of a lane are left.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The first hole of each partition of a lane, and their file.
pub struct Holes {
    path: PathBuf,
    first: BTreeMap<PartitionKey, Offset>,
}

impl Holes {
    /// The hole of a replica that may have lost only its last records. Its other records are valid.
    pub const AT_THE_END: Offset = HOLE_AT_THE_END;

    /// Reads the holes of the lane in this directory. Their file is next to the directory.
    ///
    /// # Errors
    /// If the file exists, but is damaged or can't be read.
    pub async fn of(lane: &Path) -> Result<Holes, StartRefusal> {
        let name = lane.file_name().unwrap_or_default().to_string_lossy();
        let path = lane.with_file_name(format!("HOLES-OF-{}", name.to_uppercase()));
        let mut first = BTreeMap::new();
        if disk::exists(&path) {
            let bytes = disk::read_file(&path).await;
            let bytes = bytes.map_err(|error| StartRefusal(format!("{error}; check the disk")))?;
            first = decode(&bytes).ok_or_else(|| {
                StartRefusal(format!("{} is damaged, so it is unknown which records a repair has dropped; start the node with an empty directory, and it copies everything again", path.display()))
            })?;
        }
        Ok(Holes { path, first })
    }

    /// Adds holes, durably.
    ///
    /// # Errors
    /// If the file can't be written.
    pub async fn add(mut self, more: &BTreeMap<PartitionKey, Offset>) -> Result<(), StartRefusal> {
        for (key, start) in more {
            note_hole(&mut self.first, *key, *start);
        }
        if self.first.is_empty() {
            return Ok(());
        }
        let written = disk::replace_file(&self.path, encode(&self.first)).await;
        written.map_err(|error| StartRefusal(format!("{error}; make it writable and try again")))
    }
}

/// Marks the holes of a lane in its replicas, which then copy those records again. A background
/// task removes each filled hole from the file, and finally the file.
///
/// Call this after the cluster has accepted this start, and before replication begins.
pub fn recopy_holes(shard: &Rc<Shard>, holes: Holes) {
    let Holes { path, mut first } = holes;
    for (key, start) in &first {
        if let Some(mut hosted) = shard.partitions.get_mut(*key) {
            hosted.life.note_hole(*start);
        }
        // A sealed second log passes its holes on to the replica.
        if let Some(mut hosted) = SideLog::owner(*key).and_then(|it| shard.partitions.get_mut(it)) {
            hosted.life.note_outdated();
        }
        shard.hosting.former().note_hole(*key, *start);
    }
    let shard = Rc::clone(shard);
    let removing = async move {
        remove_unfinished(&path).await;
        let mut holes_in_file = first.len();
        while holes_in_file > 0 {
            sleep(CHECK_INTERVAL).await;
            first.retain(|key, start| {
                let has_hole = shard.partitions.get_mut(*key).is_some_and(|mut hosted| {
                    let log = hosted.log(&shard.image, *key);
                    hosted.life.has_hole(&log)
                });
                has_hole || shard.hosting.former().note_hole(*key, *start)
            });
            // If the old file stays, records may be copied once more after a restart.
            let shortened = match first.len() {
                left if left == holes_in_file => continue,
                0 => disk::remove_file(&path).await,
                _ => disk::replace_file(&path, encode(&first)).await,
            };
            match shortened {
                Ok(()) => holes_in_file = first.len(),
                Err(error) => {
                    tracing::warn!(%error, "a list of holes was not updated; trying again");
                }
            }
        }
        remove_unfinished(&path).await;
    };
    spawn_in(Queue::Background, removing).detach();
}

/// Removes the temporary file that a crash or a failed write has left. No later write may come to
/// replace that file, so it could stay forever.
async fn remove_unfinished(path: &Path) {
    let unfinished = path.with_extension("new");
    if disk::exists(&unfinished) {
        // The next start tries again.
        let _ = disk::remove_file(&unfinished).await;
    }
}

fn encode(first: &BTreeMap<PartitionKey, Offset>) -> Vec<u8> {
    let mut out = Vec::new();
    put_length(&mut out, first.len());
    for (key, start) in first {
        put_key(&mut out, *key);
        out.extend_from_slice(&start.0.to_le_bytes());
    }
    out.extend(crc32fast::hash(&out).to_le_bytes());
    out
}

fn decode(file: &[u8]) -> Option<BTreeMap<PartitionKey, Offset>> {
    let (body, checksum) = file.split_last_chunk()?;
    let holes = Bytes(body).many(|bytes| Some((bytes.key()?, Offset(bytes.i64()?))))?;
    (crc32fast::hash(body).to_le_bytes() == *checksum).then(|| holes.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;
    use streambus_broker_peers::testing::on_a_host;

    #[test]
    fn a_second_repair_keeps_the_earlier_holes_and_a_damaged_file_is_an_error() {
        on_a_host(async {
            let holes = |all: &[(i32, i64)]| -> BTreeMap<_, _> {
                let key = |index| PartitionKey {
                    topic: TopicId([1; 16]),
                    index,
                };
                all.iter()
                    .map(|(index, start)| (key(*index), Offset(*start)))
                    .collect()
            };
            let lane = Path::new("/lane-3");
            for more in [holes(&[(0, 5), (1, 5), (2, 5)]), holes(&[(0, 3), (1, 7)])] {
                Holes::of(lane).await.unwrap().add(&more).await.unwrap();
            }
            let Holes { path, first } = Holes::of(lane).await.unwrap();
            assert_eq!(first, holes(&[(0, 3), (1, 5), (2, 5)]));
            let mut damaged = encode(&first);
            damaged[10] ^= 1;
            disk::replace_file(&path, damaged).await.unwrap();
            let error = Holes::of(lane).await.err().unwrap().0;
            assert!(error.contains("/HOLES-OF-LANE-3 is damaged"), "{error}");
        });
    }
}
