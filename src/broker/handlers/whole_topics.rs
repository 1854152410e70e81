//! Joins the parts of a topic that a group has handled in turns.
//!
//! sarama and franz-go's `kadm` keep only the last entry of each topic in a response.

use streambus_proto::wire::{Array, ArrayBuilder, Element, EncodeError};

/// Builds the topics `T` of a response, each with its partitions `P`.
pub(super) struct WholeTopics<'a, T, P> {
    topics: ArrayBuilder<T>,
    /// The last topic, and apart from it its partitions so far.
    last: Option<(T, ArrayBuilder<P>)>,
    partitions: for<'t> fn(&'t mut T) -> &'t mut Array<'a, P>,
    version: i16,
    flexible_from: i16,
}

impl<'a, T: Element<'a> + PartialEq, P: Element<'a>> WholeTopics<'a, T, P> {
    /// `flexible_from` is the response's first flexible version.
    pub(super) fn new(
        version: i16,
        flexible_from: i16,
        partitions: for<'t> fn(&'t mut T) -> &'t mut Array<'a, P>,
    ) -> Self {
        WholeTopics {
            topics: ArrayBuilder::new(version, flexible_from),
            last: None,
            partitions,
            version,
            flexible_from,
        }
    }

    /// Adds a topic, or more partitions of the last one.
    pub(super) fn push(&mut self, mut part: T) -> Result<(), EncodeError> {
        let more = std::mem::take((self.partitions)(&mut part));
        if self.last.as_ref().is_some_and(|(last, _)| *last != part) {
            self.end_topic()?;
        }
        let begin = || (part, ArrayBuilder::new(self.version, self.flexible_from));
        let (_, partitions) = self.last.get_or_insert_with(begin);
        more.iter().try_for_each(|one| partitions.push(one))
    }

    pub(super) fn finish(mut self) -> Result<Array<'a, T>, EncodeError> {
        self.end_topic()?;
        Ok(self.topics.finish())
    }

    fn end_topic(&mut self) -> Result<(), EncodeError> {
        let Some((mut topic, partitions)) = self.last.take() else {
            return Ok(());
        };
        let partitions = partitions.finish();
        let nested = partitions.len();
        *(self.partitions)(&mut topic) = partitions;
        self.topics.push_with(nested, topic)
    }
}
