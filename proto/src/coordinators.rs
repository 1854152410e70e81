//! The records in `__consumer_offsets` and `__transaction_state`, where coordinators keep their
//! state. They have Kafka's format, so that tools can read these topics.
//!
//! A key begins with the type of the record, a value with the version of its fields, two bytes
//! each. A record without a value deletes its key. The structs are generated from
//! `proto/tables/coordinators`.

use crate::messages::Message;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};

#[allow(
    missing_docs,
    unused_imports,
    clippy::all,
    clippy::pedantic,
    reason = "generated: the tables are the documentation"
)]
mod generated {
    use crate::messages::{Message, prelude};

    include!(concat!(env!("OUT_DIR"), "/coordinators.rs"));
}

pub use generated::*;

include!(concat!(env!("OUT_DIR"), "/coordinator_names.rs"));

/// Declares an enum for the records of one topic, with a variant for each type.
macro_rules! topic_records {
    ($(#[doc = $doc:literal])* $name:ident: $($record:ident($key:ty, $value:ty);)*) => {
        $(#[doc = $doc])*
        #[derive(Debug, Clone, PartialEq)]
        pub enum $name<'a> {$(
            #[doc = concat!("`", stringify!($record), "`; no value deletes it.")]
            $record($key, Option<$value>),
        )*}

        impl<'a> $name<'a> {
            /// Decodes a record. `None` if its type is unknown, because a newer version wrote it.
            ///
            /// # Errors
            /// [`DecodeError`] if the bytes do not match the type, or the value has a newer
            /// version.
            pub fn decode(
                key: &'a [u8],
                value: Option<&'a [u8]>,
            ) -> Result<Option<$name<'a>>, DecodeError> {
                let mut reader = Reader::new(key);
                let record_type = reader.i16()?;
                $(if record_type == <$key>::KEY {
                    let value = value.map(decode_value).transpose()?;
                    return Ok(Some($name::$record(decode_key(reader)?, value)));
                })*
                Ok(None)
            }
        }
    };
}

topic_records! {
    /// A record of `__consumer_offsets`. Kafka's records of share groups and streams groups are
    /// not supported.
    GroupRecord:
    LegacyOffsetCommit(LegacyOffsetCommitKey<'a>, LegacyOffsetCommitValue<'a>);
    OffsetCommit(OffsetCommitKey<'a>, OffsetCommitValue<'a>);
    GroupMetadata(GroupMetadataKey<'a>, GroupMetadataValue<'a>);
    ConsumerGroupMetadata(ConsumerGroupMetadataKey<'a>, ConsumerGroupMetadataValue);
    ConsumerGroupPartitionMetadata(ConsumerGroupPartitionMetadataKey<'a>, ConsumerGroupPartitionMetadataValue<'a>);
    ConsumerGroupMemberMetadata(ConsumerGroupMemberMetadataKey<'a>, ConsumerGroupMemberMetadataValue<'a>);
    ConsumerGroupTargetAssignmentMetadata(ConsumerGroupTargetAssignmentMetadataKey<'a>, ConsumerGroupTargetAssignmentMetadataValue);
    ConsumerGroupTargetAssignmentMember(ConsumerGroupTargetAssignmentMemberKey<'a>, ConsumerGroupTargetAssignmentMemberValue<'a>);
    ConsumerGroupCurrentMemberAssignment(ConsumerGroupCurrentMemberAssignmentKey<'a>, ConsumerGroupCurrentMemberAssignmentValue<'a>);
    ConsumerGroupRegularExpression(ConsumerGroupRegularExpressionKey<'a>, ConsumerGroupRegularExpressionValue<'a>);
}

topic_records! {
    /// A record of a share group in `__consumer_offsets`, from cluster version 3 on. Kafka does not
    /// have these types, and its tools skip them.
    ShareRecord:
    Epoch(ShareEpochKey<'a>, ShareEpochValue);
    Member(ShareMemberKey<'a>, ShareMemberValue<'a>);
    Topic(ShareTopicKey<'a>, ShareTopicValue);
    Partition(SharePartitionKey<'a>, SharePartitionValue<'a>);
}

topic_records! {
    /// A record of a streams group in `__consumer_offsets`, from cluster version 5 on. Kafka does
    /// not have these types, and its tools skip them. The topology is kept as a
    /// `StreamsGroupHeartbeat` of version 0 that has nothing else.
    StreamsRecord:
    Epochs(StreamsEpochsKey<'a>, StreamsEpochsValue<'a>);
    Topology(StreamsTopologyKey<'a>, StreamsTopologyValue<'a>);
    Member(StreamsMemberKey<'a>, StreamsMemberValue<'a>);
}

topic_records! {
    /// A record of `__transaction_state`.
    TransactionRecord:
    TransactionLog(TransactionLogKey<'a>, TransactionLogValue<'a>);
}

/// Decodes a key after its type. Keys have only one version.
fn decode_key<'a, K: Message<'a>>(mut reader: Reader<'a>) -> Result<K, DecodeError> {
    let key = K::read(&mut reader, K::LAST)?;
    reader.finish().map(|()| key)
}

fn decode_value<'a, V: Message<'a>>(bytes: &'a [u8]) -> Result<V, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    let value = V::read(&mut reader, version)?;
    reader.finish().map(|()| value)
}

/// Records to append as one batch, in order. All keys and values share one buffer, so that a commit
/// of a thousand offsets does not need two thousand allocations.
#[derive(Debug, Default, Clone)]
pub struct KeyedRecords {
    bytes: Writer,
    ends: Vec<Ends>,
}

/// The ends of a record's key and value in the buffer. A deleted key has no value.
#[derive(Debug, Clone, Copy)]
struct Ends {
    key: usize,
    value: Option<usize>,
}

impl KeyedRecords {
    /// Adds a record whose value is in `version`.
    ///
    /// # Errors
    /// [`EncodeError`] if the version does not support a field, or a string is too long. Discard
    /// the records then.
    pub fn put<'a, K: Message<'a>, V: Message<'a>>(
        &mut self,
        key: &K,
        value: &V,
        version: i16,
    ) -> Result<(), EncodeError> {
        assert_eq!(K::KEY, V::KEY, "{} goes with another value", K::NAME);
        let key = self.put_key(key)?;
        self.bytes.i16(version);
        value.write(&mut self.bytes, version)?;
        let value = Some(self.bytes.len());
        self.ends.push(Ends { key, value });
        Ok(())
    }

    /// Adds a record that deletes `key`.
    ///
    /// # Errors
    /// [`EncodeError`] if a string is too long.
    pub fn delete<'a, K: Message<'a>>(&mut self, key: &K) -> Result<(), EncodeError> {
        let key = self.put_key(key)?;
        self.ends.push(Ends { key, value: None });
        Ok(())
    }

    /// Encodes a key. Returns its end in the buffer.
    fn put_key<'a, K: Message<'a>>(&mut self, key: &K) -> Result<usize, EncodeError> {
        self.bytes.i16(K::KEY);
        key.write(&mut self.bytes, K::LAST)?;
        Ok(self.bytes.len())
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// All keys and values, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let bytes = self.bytes.as_slice();
        let mut start = 0;
        self.ends.iter().map(move |ends| {
            let key = &bytes[start..ends.key];
            start = ends.value.unwrap_or(ends.key);
            (key, ends.value.map(|end| &bytes[ends.key..end]))
        })
    }
}

#[cfg(test)]
mod tests;
