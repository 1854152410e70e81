//! Copies bytes past the caches of the CPU.

/// Copies `from` to `to`, which has the same length.
#[cfg(target_arch = "x86_64")]
pub(super) fn copy(from: &[u8], to: &mut [u8]) {
    use std::arch::x86_64::{_mm_loadu_si128, _mm_sfence, _mm_stream_si128};

    /// A line of the cache.
    const LINE: usize = 64;
    /// The fence costs more than shorter copies gain.
    const BYTES_MIN: usize = 8 << 10;

    if from.len() < BYTES_MIN {
        return to.copy_from_slice(from);
    }
    // The first line stays in the cache: callers change a header there.
    let head = LINE + to.as_ptr().addr().wrapping_neg() % LINE;
    let tail = from.len() - (from.len() - head) % LINE;
    to[..head].copy_from_slice(&from[..head]);
    to[tail..].copy_from_slice(&from[tail..]);
    let words = from[head..tail].as_chunks::<16>().0;
    for (word, place) in words.iter().zip(to[head..tail].as_chunks_mut::<16>().0) {
        // SAFETY: both have 16 bytes, and the place is aligned. The fence precedes its next use.
        unsafe {
            _mm_stream_si128(
                place.as_mut_ptr().cast(),
                _mm_loadu_si128(word.as_ptr().cast()),
            );
        }
    }
    // SAFETY: every x86-64 has this instruction.
    unsafe { _mm_sfence() };
}

#[cfg(not(target_arch = "x86_64"))]
pub(super) fn copy(from: &[u8], to: &mut [u8]) {
    to.copy_from_slice(from);
}

#[cfg(test)]
mod tests {
    #[test]
    fn it_copies_exactly_at_each_alignment() {
        let bytes: Vec<u8> = (1..=251).cycle().take(9_000).collect();
        for (start, length) in
            (0..64).flat_map(|start| [0, 8_191, 8_192, 8_263].map(|length| (start, length)))
        {
            let mut found = vec![0; 9_000];
            let mut wanted = vec![0; 9_000];
            super::copy(&bytes[3..][..length], &mut found[start..][..length]);
            wanted[start..][..length].copy_from_slice(&bytes[3..][..length]);
            assert!(found == wanted, "{length} bytes at {start}");
        }
    }
}
