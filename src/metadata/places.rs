//! Walks over the places of all partitions.

use std::ops::Range;

use super::image::{Image, PartitionPlace, Topic};

/// A topic, the index of one of its partitions, and the place of that partition.
pub(super) type Place<'a> = (&'a Topic, i32, &'a PartitionPlace);

/// The places of all partitions.
pub(super) fn all(image: &Image) -> impl Iterator<Item = Place<'_>> {
    image.topics().flat_map(|topic| of(topic))
}

/// A range of [`all`] places that leaves none out.
pub(super) const ALL: Range<usize> = 0..usize::MAX;

/// A range of [`all`] places.
pub(super) fn within(image: &Image, range: Range<usize>) -> impl Iterator<Item = Place<'_>> {
    let firsts = image.topics().scan(0, |next, topic| {
        let first = std::mem::replace(next, *next + topic.partitions.len());
        Some((first, topic))
    });
    let begun = firsts.take_while(move |(first, _)| *first < range.end);
    begun.flat_map(move |(first, topic)| {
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
