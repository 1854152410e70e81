//! The key of an entry of a task's state.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

/// With its length and its kind, a short key takes 32 bytes.
const SHORT_BYTES_MAX: usize = 30;

/// Bytes, in their usual order. Most keys are short. Those lie in the nodes of the trees and are
/// compared as two numbers, so a search follows no pointer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Key {
    /// Zeros follow the bytes. The last byte is their number.
    Short([u8; SHORT_BYTES_MAX + 1]),
    Long(Arc<[u8]>),
}

impl Key {
    #[inline]
    pub(super) fn short(bytes: &[u8]) -> Option<Key> {
        let mut padded = [0; SHORT_BYTES_MAX + 1];
        padded[..SHORT_BYTES_MAX]
            .get_mut(..bytes.len())?
            .copy_from_slice(bytes);
        padded[SHORT_BYTES_MAX] = u8::try_from(bytes.len()).ok()?;
        Some(Key::Short(padded))
    }
}

impl From<&[u8]> for Key {
    fn from(bytes: &[u8]) -> Key {
        Key::short(bytes).unwrap_or_else(|| Key::Long(bytes.into()))
    }
}

impl Deref for Key {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Key::Short(padded) => &padded[..usize::from(padded[SHORT_BYTES_MAX])],
            Key::Long(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Key) -> Ordering {
        let (Key::Short(own), Key::Short(other)) = (self, other) else {
            return self[..].cmp(&other[..]);
        };
        let number = |half: Option<&[u8; 16]>| half.copied().map(u128::from_be_bytes);
        let by_front = number(own.first_chunk()).cmp(&number(other.first_chunk()));
        by_front.then_with(|| number(own.last_chunk()).cmp(&number(other.last_chunk())))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_sort_as_their_bytes() {
        let mut all = Vec::new();
        for length in 0..=SHORT_BYTES_MAX + 2 {
            all.push(vec![0; length]);
            all.extend(
                (0..length).map(|at| (0..length).map(|it| u8::from(it == at) * 200).collect()),
            );
        }
        for one in &all {
            let key = Key::from(&one[..]);
            assert_eq!(key[..], one[..]);
            for other in &all {
                assert_eq!(
                    key.cmp(&Key::from(&other[..])),
                    one.cmp(other),
                    "{one:?} {other:?}"
                );
            }
        }
        assert_eq!(size_of::<Key>(), 32);
    }
}
