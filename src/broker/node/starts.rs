//! Finds out whether the data directory is an older copy.
//!
//! A node stores the incarnation of each start in the file `STARTS`, before it registers. If the
//! cluster has registered a start that the file does not have, the directory has gone back in time.
//! The node is **suspect** then. A crash alone never makes it so.
//!
//! A copy that was taken during the latest start does not show here: see `shard::replicas::checks`.
//!
//! Release 0.1 has no such file. Without it, the node's own metadata name its last start.
//! They miss a start that crashed while it registered, so such a node is suspect without need.

use std::path::{Path, PathBuf};

use streambus_metadata::derived::Derived;
use streambus_shards::{DiskError, disk};

const FILE: &str = "STARTS";
/// The most starts in the file. The registration of an earlier one may still be on its way.
const STARTS_MAX: usize = 16;

/// The incarnations of the last starts from a data directory, the latest first.
pub(super) struct Starts {
    path: PathBuf,
    incarnations: Vec<u64>,
}

impl Starts {
    /// `registered` is the start that the directory's own metadata name. It counts if the file is
    /// missing or damaged.
    pub(super) async fn read(directory: &Path, registered: Option<u64>) -> Starts {
        let path = directory.join(FILE);
        let bytes = disk::read_file(&path).await.unwrap_or_default();
        let incarnations = decode(&bytes).unwrap_or_else(|| Vec::from_iter(registered));
        Starts { path, incarnations }
    }

    /// Whether a registered start ran from this state of the directory, or an earlier one.
    pub(super) fn has(&self, incarnation: u64) -> bool {
        // The first piece of a large registration has the inverted number.
        let mut all = self.incarnations.iter();
        all.any(|own| [*own, !*own].contains(&incarnation))
    }

    /// Adds this start, durably. The registered one stays, because this one may never replace it.
    pub(super) async fn add(self, own: u64, registered: Option<u64>) -> Result<(), DiskError> {
        let earlier = self.incarnations.into_iter();
        let earlier = earlier.filter(|one| Some(*one) != registered);
        let all = [own].into_iter().chain(registered).chain(earlier);
        match disk::replace_file(&self.path, encode(&all.take(STARTS_MAX).collect())).await {
            // The node must start on a full disk. The old file would make its next start suspect.
            Err(DiskError::NoSpace { .. }) => {
                let files = [self.path.with_extension("new"), self.path.clone()];
                for file in files.iter().filter(|file| disk::exists(file)) {
                    disk::remove_file(file).await?;
                    disk::sync_dir(self.path.parent().unwrap_or(Path::new("."))).await?;
                }
                Ok(())
            }
            done => done,
        }
    }
}

fn encode(incarnations: &Vec<u64>) -> Vec<u8> {
    let mut out = incarnations.to_archive();
    out.extend(crc32fast::hash(&out).to_le_bytes());
    out
}

fn decode(file: &[u8]) -> Option<Vec<u64>> {
    // A CRC-32 misses some changes of the length, and an archive ignores bytes in front of it.
    let (body, _checksum) = file.split_last_chunk::<4>()?;
    Vec::from_archive(body).filter(|starts| encode(starts) == file)
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::assert_golden;

    use super::*;
    use streambus_broker_peers::testing::on_a_host;

    #[test]
    fn starts_that_never_register_do_not_make_a_node_suspect() {
        on_a_host(async {
            let read = || Starts::read(Path::new("/"), Some(5));
            assert!(read().await.has(5) && !read().await.has(6));
            for own in 100..200 {
                read().await.add(own, Some(7)).await.unwrap();
            }
            let starts = read().await;
            assert!([7, 198, 199, !199].iter().all(|one| starts.has(*one)));
            assert!(!starts.has(5) && !starts.has(200));
        });
    }

    #[test]
    fn the_file_keeps_its_bytes_and_no_bytes_are_too_much() {
        let bytes = encode(&vec![1, 2]);
        let golden =
            b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\xf0\xff\xff\xff\x02\0\0\0\xd5\x70\xb0\x4c";
        assert_golden(FILE, &bytes, golden);
        streambus_shards::sim::mutated(&[bytes], |bytes| {
            assert!(decode(bytes).is_none_or(|starts| starts == [1, 2]));
        });
    }

    #[test]
    fn extra_bytes_that_pass_the_checksum_are_damage() {
        let shifted = [b"\xff\x01\0\0\xff", &encode(&vec![1, 2])[4..]].concat();
        assert_eq!(decode(&shifted), None);
        for zeros in 0..64 {
            let file = [vec![0xff; 4], vec![0; zeros], vec![0xff; 4]].concat();
            assert_eq!(decode(&file), None, "{zeros} zeros");
        }
    }
}
