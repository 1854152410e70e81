//! `ConsumerProtocol`: the metadata that classic members exchange with their assignment strategy.
//! In a consumer group, the broker takes the place of the strategy.

use std::borrow::Cow;

use streambus_proto::wire::{DecodeError, Reader, Writer};

use super::current::PartitionId;
use crate::groups::Topics;

/// The first versions of a subscription that contain the member's partitions and its rack.
const OWNED_FROM: i16 = 1;
const GENERATION_FROM: i16 = 2;
const RACK_FROM: i16 = 3;

/// The subscription that a classic member sends when it joins.
#[derive(Debug, Clone, Default)]
pub(super) struct ClassicSubscription {
    pub(super) topics: Vec<String>,
    /// The partitions that the member has, sorted. It keeps them unless the broker takes them away.
    pub(super) owned: Vec<PartitionId>,
    pub(super) rack: Option<String>,
}

impl ClassicSubscription {
    /// Reads a subscription. Ignores fields of newer versions, which come at the end.
    pub(super) fn read(bytes: &[u8], topics: &dyn Topics) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let version = reader.i16()?;
        let names = reader.array::<Cow<'_, str>>(0)?;
        reader.nullable_bytes()?;
        let mut owned = Vec::new();
        if version >= OWNED_FROM {
            owned = read_partitions(&mut reader, topics)?;
        }
        if version >= GENERATION_FROM {
            reader.i32()?;
        }
        let rack = if version >= RACK_FROM {
            reader.nullable_string()?
        } else {
            None
        };
        Ok(ClassicSubscription {
            topics: names.iter().map(Cow::into_owned).collect(),
            owned,
            rack: rack.map(Cow::into_owned),
        })
    }
}

/// Reads the assignment of a member. `None` if it contains more than partitions, because only the
/// client's strategy understands the rest.
pub(super) fn read_assignment(
    bytes: &[u8],
    topics: &dyn Topics,
) -> Result<Option<Vec<PartitionId>>, DecodeError> {
    if bytes.is_empty() {
        // The member has joined but has no assignment yet.
        return Ok(Some(Vec::new()));
    }
    let mut reader = Reader::new(bytes);
    reader.i16()?;
    let partitions = read_partitions(&mut reader, topics)?;
    let rest = reader.nullable_bytes()?.unwrap_or_default();
    Ok(rest.is_empty().then_some(partitions))
}

/// Writes a member's assignment in the version of its `subscription`.
pub(super) fn write_assignment(
    subscription: &[u8],
    partitions: &[PartitionId],
    topics: &dyn Topics,
) -> Vec<u8> {
    let version = Reader::new(subscription).i16().unwrap_or(0);
    let by_topic = partitions.chunk_by(|one, other| one.0 == other.0);
    // Leave out deleted topics. They have no name, and nothing to consume.
    let by_topic = by_topic.filter_map(|own| Some((topics.by_id(own[0].0)?.name, own)));
    let by_topic: Vec<_> = by_topic.collect();
    let mut writer = Writer::new();
    writer.i16(version);
    writer.count(Some(by_topic.len()));
    for (name, partitions) in by_topic {
        let written = writer.string(Some(name));
        written.expect("names of topics are short");
        writer.count(Some(partitions.len()));
        for (_, partition) in partitions {
            writer.i32(*partition);
        }
    }
    writer.bytes(None).expect("there are none");
    writer.as_slice().to_vec()
}

/// Reads partitions by topic name. Leaves out deleted topics.
fn read_partitions(
    reader: &mut Reader<'_>,
    topics: &dyn Topics,
) -> Result<Vec<PartitionId>, DecodeError> {
    let mut partitions = Vec::new();
    for _ in 0..reader.i32()? {
        let name = reader.string()?;
        let numbers = reader.array::<i32>(0)?;
        if let Some(topic) = topics.by_name(&name) {
            let known = numbers.iter().filter(|partition| topic.has(*partition));
            partitions.extend(known.map(|partition| (topic.id, partition)));
        }
    }
    partitions.sort_unstable();
    partitions.dedup();
    Ok(partitions)
}
