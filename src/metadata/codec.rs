//! The bytes of values that are stored in the metadata log or sent to other nodes. Numbers are
//! little-endian. A list or text begins with its length.

use std::collections::BTreeMap;

use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;

use super::node::{Member, NodeId};

/// Appends a length, in four bytes.
///
/// # Panics
/// If the length does not fit. No request is that large.
pub fn put_length(out: &mut Vec<u8>, length: usize) {
    let length = u32::try_from(length).expect("a request that is larger never got here");
    out.extend_from_slice(&length.to_le_bytes());
}

/// Appends a partition: the id of its topic, and its index.
pub fn put_key(out: &mut Vec<u8>, key: PartitionKey) {
    out.extend_from_slice(&key.topic.0);
    out.extend_from_slice(&key.index.to_le_bytes());
}

/// Appends the length of `bytes`, and then `bytes`.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_length(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Appends the length of `text`, and then `text`.
pub fn put_text(out: &mut Vec<u8>, text: &str) {
    put_bytes(out, text.as_bytes());
}

/// Appends one byte that says whether there is a value, and then the value.
pub fn put_option<T>(out: &mut Vec<u8>, value: Option<T>, put: impl FnOnce(&mut Vec<u8>, T)) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        put(out, value);
    }
}

/// Appends a list, with its length in four bytes.
pub fn put_many<'a, T: 'a>(
    out: &mut Vec<u8>,
    items: impl ExactSizeIterator<Item = &'a T>,
    mut put: impl FnMut(&mut Vec<u8>, &'a T),
) {
    put_length(out, items.len());
    for item in items {
        put(out, item);
    }
}

/// Appends a list, with its length in one byte.
///
/// # Panics
/// If the list has more than 255 items.
pub fn put_few<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    out.push(u8::try_from(items.len()).expect("replicas and listeners are far fewer than 256"));
    for item in items {
        put(out, item);
    }
}

/// Appends a list of members of a cluster.
pub fn put_members(out: &mut Vec<u8>, members: &[Member]) {
    put_few(out, members, |out, member| {
        out.extend_from_slice(&member.raft_id.to_le_bytes());
        out.extend_from_slice(&member.node.0.to_le_bytes());
        put_text(out, &member.address);
    });
}

/// Appends the number of entries, and then each name and value.
pub fn put_map(out: &mut Vec<u8>, map: &BTreeMap<String, String>) {
    put_length(out, map.len());
    for (name, value) in map {
        put_text(out, name);
        put_text(out, value);
    }
}

/// Reads values from the front of bytes. Each call returns `None` if the bytes do not hold such a
/// value. A length in the bytes never determines how much is allocated.
#[derive(Debug, Clone, Copy)]
pub struct Bytes<'a>(pub &'a [u8]);

#[expect(missing_docs, reason = "each reads the value that it names")]
impl<'a> Bytes<'a> {
    pub fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub fn u8(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    pub fn bool(&mut self) -> Option<bool> {
        match self.u8()? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }

    pub fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub fn i16(&mut self) -> Option<i16> {
        self.array().map(i16::from_le_bytes)
    }

    pub fn i32(&mut self) -> Option<i32> {
        self.array().map(i32::from_le_bytes)
    }

    pub fn i64(&mut self) -> Option<i64> {
        self.array().map(i64::from_le_bytes)
    }

    pub fn length(&mut self) -> Option<usize> {
        usize::try_from(self.u32()?).ok()
    }

    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.length()?;
        self.take(len)
    }

    pub fn text(&mut self) -> Option<String> {
        let text = std::str::from_utf8(self.bytes()?);
        text.ok().map(str::to_owned)
    }

    pub fn topic_id(&mut self) -> Option<TopicId> {
        self.array().map(TopicId)
    }

    pub fn key(&mut self) -> Option<PartitionKey> {
        Some(PartitionKey {
            topic: self.topic_id()?,
            index: self.i32()?,
        })
    }

    pub fn node(&mut self) -> Option<NodeId> {
        self.u16().map(NodeId)
    }

    pub fn option<T>(
        &mut self,
        take: impl FnOnce(&mut Bytes<'a>) -> Option<T>,
    ) -> Option<Option<T>> {
        if self.bool()? {
            take(self).map(Some)
        } else {
            Some(None)
        }
    }

    pub fn map(&mut self) -> Option<BTreeMap<String, String>> {
        let count = self.length()?;
        let mut map = BTreeMap::new();
        for _ in 0..count {
            map.insert(self.text()?, self.text()?);
        }
        Some(map)
    }

    /// A list with its length in four bytes.
    pub fn many<T>(&mut self, take: fn(&mut Bytes<'a>) -> Option<T>) -> Option<Vec<T>> {
        let count = self.length()?;
        (0..count).map(|_| take(self)).collect()
    }

    /// A list with its length in one byte.
    pub fn few<T>(&mut self, take: fn(&mut Bytes<'a>) -> Option<T>) -> Option<Vec<T>> {
        let count = self.u8()?;
        (0..count).map(|_| take(self)).collect()
    }

    pub fn members(&mut self) -> Option<Vec<Member>> {
        self.few(|bytes| {
            Some(Member {
                raft_id: bytes.u64()?,
                node: bytes.node()?,
                address: bytes.text()?,
            })
        })
    }

    /// Checks that all bytes were read. `None` if some are left.
    pub fn end(&self) -> Option<()> {
        self.0.is_empty().then_some(())
    }
}
