//! Chooses the partition of a record. Records with the same key go where the Java client or
//! librdkafka sends them. Records without a key go to each partition in turn.

/// How a key chooses its partition. All producers of a topic should agree on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyHash {
    /// As in the Java client, and in librdkafka's `murmur2_random`.
    #[default]
    Murmur2,
    /// As in librdkafka's default, `consistent_random`. An empty key counts as none.
    Crc32,
}

impl KeyHash {
    /// Whether this key chooses the partition.
    pub(crate) fn counts(self, key: Option<&[u8]>) -> bool {
        key.is_some_and(|key| self == KeyHash::Murmur2 || !key.is_empty())
    }
}

/// Chooses partitions of one topic.
#[derive(Debug)]
pub struct Partitioner {
    partitions: usize,
    next: usize,
    hash: KeyHash,
}

impl Partitioner {
    /// For a topic with this many partitions, at least one.
    pub fn new(partitions: usize) -> Self {
        assert!(partitions > 0, "a topic has partitions");
        Self {
            partitions,
            next: 0,
            hash: KeyHash::default(),
        }
    }

    /// Hashes keys in this way.
    #[must_use]
    pub fn with_hash(self, hash: KeyHash) -> Self {
        Self { hash, ..self }
    }

    /// The index of the partition for a record with this key.
    pub fn choose(&mut self, key: Option<&[u8]>) -> usize {
        if let Some(key) = key.filter(|_| self.hash.counts(key)) {
            let hash = match self.hash {
                // Like the Java client, drop the sign bit. Negating would fail for the smallest
                // number.
                KeyHash::Murmur2 => murmur2(key) & 0x7fff_ffff,
                KeyHash::Crc32 => crc32fast::hash(key),
            };
            return hash as usize % self.partitions;
        }
        let chosen = self.next;
        self.next = (chosen + 1) % self.partitions;
        chosen
    }
}

/// `MurmurHash2` with the seed of Kafka's clients.
fn murmur2(data: &[u8]) -> u32 {
    const MULTIPLIER: u32 = 0x5bd1_e995;
    const SEED: u32 = 0x9747_b28c;
    // Records, and so keys, are shorter than 2^31 bytes.
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
    let mut hash = SEED ^ length;
    let (words, rest) = data.as_chunks::<4>();
    for word in words {
        let mut word = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        word = (word ^ (word >> 24)).wrapping_mul(MULTIPLIER);
        hash = hash.wrapping_mul(MULTIPLIER) ^ word;
    }
    if !rest.is_empty() {
        for (index, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * index);
        }
        hash = hash.wrapping_mul(MULTIPLIER);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(MULTIPLIER);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_hash_as_in_the_java_client() {
        // Proves: a key that a Java producer wrote lives in the partition we would choose. The
        // figures are those of Kafka's own `UtilsTest.testMurmur2`.
        for (key, wanted) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            (
                "lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8",
                -58_897_971,
            ),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), wanted, "{key}");
        }
    }

    #[test]
    fn keys_can_hash_as_in_librdkafka() {
        let mut partitioner = Partitioner::new(1_000).with_hash(KeyHash::Crc32);
        // The check value of CRC-32 has its highest bit set, and that bit counts.
        assert_eq!(partitioner.choose(Some(b"123456789")), 0xcbf4_3926 % 1_000);
        assert_eq!([0; 2].map(|_| partitioner.choose(Some(b""))), [0, 1]);
    }

    #[test]
    fn records_without_a_key_go_round() {
        // Proves: each partition gets its share, whatever the keyed ones do between.
        let mut partitioner = Partitioner::new(3);
        let chosen: Vec<_> = (0..7).map(|_| partitioner.choose(None)).collect();
        assert_eq!(chosen, [0, 1, 2, 0, 1, 2, 0]);
        // The hash of "21" without its sign bit.
        assert_eq!(partitioner.choose(Some(b"21")), 1_173_551_340 % 3);
    }
}
