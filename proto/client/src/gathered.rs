//! An answer that is put together from several brokers, and says what it lacks.

use std::fmt;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;

use crate::error::ClientError;
use crate::partition::TopicPartition;

/// The most parts that a message names. It counts the others.
const NAMED_MAX: usize = 10;

/// A part of an answer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Part {
    /// What one broker knows.
    Broker(BrokerId),
    /// What is asked of a partition. Of an internal topic: its groups or transactions.
    Partition(TopicPartition),
    /// What is asked of a topic.
    Topic(String),
    /// What is asked of a group.
    Group(String),
    /// What is asked of the cluster as a whole.
    Cluster,
}

/// Parts that are missing for one reason.
#[derive(Debug)]
pub struct Gap {
    /// At least one.
    pub parts: Vec<Part>,
    /// The error of the last attempt.
    pub cause: ClientError,
}

/// What was found, and what was not. There is no way to the first that skips the second.
#[derive(Debug)]
#[must_use = "parts of the answer may be missing"]
pub struct Gathered<T> {
    found: T,
    gaps: Vec<Gap>,
}

impl<T> Gathered<T> {
    /// An answer that is whole if there are no gaps.
    pub fn new(found: T, gaps: Vec<Gap>) -> Self {
        Gathered { found, gaps }
    }

    /// The answer, if nothing is missing.
    ///
    /// # Errors
    /// [`ClientError::Refused`], which names the missing parts. Its code is that of a cause, a
    /// lasting one if there is any, and `BROKER_NOT_AVAILABLE` for a broker that does not answer.
    /// An unsupported request or an unreadable answer keeps its own error.
    pub fn whole(self) -> Result<T, ClientError> {
        let what = names(self.gaps.iter().flat_map(|gap| &gap.parts));
        self.or_cause().map_err(|cause| match cause {
            ClientError::Refused { refusal, .. } => ClientError::Refused { what, refusal },
            cause if cause.may_pass() => {
                ClientError::refused(what, ErrorCode::BrokerNotAvailable, cause.to_string())
            }
            cause => cause,
        })
    }

    /// What was found, and the gaps. Whoever shows the first must show the second.
    #[must_use = "parts of the answer may be missing"]
    pub fn partial(self) -> (T, Vec<Gap>) {
        (self.found, self.gaps)
    }

    /// Takes the parts that were refused with this code for absent, and not for missing. For
    /// example, a topic that was deleted meanwhile has no settings.
    pub fn excusing(mut self, code: ErrorCode) -> Self {
        self.gaps.retain(|gap| gap.cause.code() != Some(code));
        self
    }

    /// Converts what was found. The gaps stay.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Gathered<U> {
        Gathered::new(convert(self.found), self.gaps)
    }

    /// As [`Gathered::whole`], with the cause as it is.
    pub(crate) fn or_cause(self) -> Result<T, ClientError> {
        let causes = self.gaps.into_iter().map(|gap| gap.cause);
        causes
            .min_by_key(ClientError::may_pass)
            .map_or(Ok(self.found), Err)
    }
}

impl Gap {
    /// The gap of one part.
    pub fn of(part: Part, cause: ClientError) -> Gap {
        Gap {
            parts: vec![part],
            cause,
        }
    }

    /// The partitions among its parts.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.parts.iter().filter_map(|part| match part {
            Part::Partition(partition) => Some(partition),
            _ => None,
        })
    }

    pub(crate) fn of_partitions(partitions: &[TopicPartition], cause: ClientError) -> Gap {
        let parts = partitions.iter().cloned().map(Part::Partition).collect();
        Gap { parts, cause }
    }
}

fn names<'p>(mut parts: impl Iterator<Item = &'p Part>) -> String {
    let named: Vec<_> = parts
        .by_ref()
        .take(NAMED_MAX)
        .map(Part::to_string)
        .collect();
    match parts.count() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = names(self.parts.iter());
        match &self.cause {
            ClientError::Refused { refusal, .. } => write!(f, "{names}: {refusal}"),
            cause => write!(f, "{names}: {cause}"),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Part::Broker(id) => write!(f, "broker {id}"),
            Part::Partition(partition) => write!(f, "{partition}"),
            Part::Topic(name) => write!(f, "topic {name}"),
            Part::Group(id) => write!(f, "group {id:?}"),
            Part::Cluster => f.write_str("the cluster"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::TransportError;

    fn gathered() -> Gathered<()> {
        let partitions: Vec<_> = (0..11)
            .map(|index| TopicPartition::new("t", index))
            .collect();
        let denied = ClientError::refused("u", ErrorCode::TopicAuthorizationFailed, "no");
        let gaps = vec![
            Gap::of_partitions(&partitions, TransportError::Closed.into()),
            Gap::of(Part::Topic("u".to_owned()), denied),
        ];
        Gathered::new((), gaps)
    }

    #[test]
    fn the_error_counts_all_missing_parts_and_has_the_lasting_cause() {
        let error = gathered().whole().unwrap_err();
        assert!(error.to_string().contains("t-9 and 2 more"), "{error}");
        assert_eq!(error.code(), Some(ErrorCode::TopicAuthorizationFailed));
    }

    #[test]
    fn an_excuse_covers_only_its_code() {
        let rest = gathered().excusing(ErrorCode::TopicAuthorizationFailed);
        let error = rest.whole().unwrap_err();
        assert!(error.to_string().contains("t-9 and 1 more"), "{error}");
        assert!(error.may_pass());
    }
}
