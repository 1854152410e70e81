//! A hasher for maps whose keys are random: partitions, and hashes of record keys.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};

use streambus_proto::partition::PartitionKey;

/// A map by partition. Never iterate over it, because its order depends on the hasher.
pub(crate) type PartitionMap<V> = HashMap<PartitionKey, V, BuildHasherDefault<KeyHasher>>;

/// A map by a hash with a secret, so that clients can't choose keys that collide.
pub(crate) type HashedMap<K, V> = HashMap<K, V, BuildHasherDefault<KeyHasher>>;
/// A set of such hashes.
pub(crate) type HashedSet<K> = HashSet<K, BuildHasherDefault<KeyHasher>>;

/// A simple multiplicative hash. Topic ids are random, so a stronger one is not needed. It has no
/// random seed, so that simulations can be repeated.
#[derive(Debug, Default)]
pub(crate) struct KeyHasher {
    state: u64,
}

impl Hasher for KeyHasher {
    fn finish(&self) -> u64 {
        self.state
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            for (to, from) in word.iter_mut().zip(chunk) {
                *to = *from;
            }
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u64(&mut self, word: u64) {
        // 2^64 divided by the golden ratio, the usual odd constant of multiplicative hashing.
        let mixed = (self.state.rotate_left(5) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.state = mixed ^ (mixed >> 32);
    }

    fn write_u128(&mut self, hash: u128) {
        self.write_u64((hash >> 64) as u64);
    }

    fn write_usize(&mut self, word: usize) {
        self.write_u64(word as u64);
    }

    fn write_i32(&mut self, word: i32) {
        self.write_u64(u64::from(word.cast_unsigned()));
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;

    #[test]
    fn neighbouring_partitions_spread() {
        // Proves that the partitions of a topic get different low bits.
        let mut buckets = std::collections::BTreeSet::new();
        for index in 0..1024 {
            let key = PartitionKey {
                topic: TopicId([7; 16]),
                index,
            };
            let mut hasher = KeyHasher::default();
            std::hash::Hash::hash(&key, &mut hasher);
            buckets.insert(hasher.finish() % 4096);
        }
        assert!(
            buckets.len() > 800,
            "1024 keys fell into {} of 4096 buckets",
            buckets.len()
        );
    }
}
