//! Walks over the places of all partitions.

use std::ops::Range;

use super::image::{Image, PartitionPlace, Topic};

/// A topic, the index of one of its partitions, and the place of that partition.
pub(super) type Place<'a> = (&'a Topic, i32, &'a PartitionPlace);

/// The places of all partitions.
pub(super) fn all(image: &Image) -> impl Iterator<Item = Place<'_>> {
    image.topics().flat_map(|topic| of(topic))
}

/// The range for [`within`] that covers all partitions.
pub(super) const ALL: Range<usize> = 0..usize::MAX;

/// The partitions whose positions in the order of [`all`] are in `range`.
pub(super) fn within(image: &Image, range: Range<usize>) -> impl Iterator<Item = Place<'_>> {
    // Each topic, with the position of its first partition.
    let topics = image.topics().scan(0, |next_position, topic| {
        let first = *next_position;
        *next_position += topic.partitions.len();
        Some((first, topic))
    });
    let topics = topics.take_while(move |(first, _)| *first < range.end);
    topics.flat_map(move |(first, topic)| {
        let places = (0_i32..).zip(&topic.partitions).take(range.end - first);
        let places = places.skip(range.start.saturating_sub(first));
        places.map(move |(index, place)| (&**topic, index, place))
    })
}

/// The partitions of a topic.
pub(super) fn of(topic: &Topic) -> impl Iterator<Item = Place<'_>> {
    let places = (0_i32..).zip(&topic.partitions);
    places.map(move |(index, place)| (topic, index, place))
}
