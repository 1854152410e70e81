//! The topics named `_schemas` that our schema registry has written. Only those are protected, so
//! that an external registry keeps working with the rights that it has.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;
use streambus_proto::protection::STATE_TOPIC_SETTINGS;

use crate::derived::AsPlain;
use crate::{Change, Decide, Image, NodeFile, Record, Refusal, Topic};

/// Our registry writes the topic with this id.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RegistryTopic;

impl Record for RegistryTopic {
    type Key = TopicId;

    fn of_topic(id: TopicId) -> Option<RangeInclusive<TopicId>> {
        Some(id..=id)
    }
}

impl RegistryTopic {
    /// Whether our registry has claimed a topic `_schemas`, or has created it.
    pub fn is_ours(image: &Image, topic: &Topic) -> bool {
        let has =
            |(name, value): &(&str, &str)| topic.configs.get(*name).is_some_and(|own| own == value);
        image.table::<Self>().contains_key(&topic.id) || STATE_TOPIC_SETTINGS.iter().all(has)
    }
}

/// Records that our registry writes a topic.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ClaimRegistryTopic {
    /// The topic. If it was deleted meanwhile, no record is added.
    #[rkyv(with = AsPlain)]
    pub id: TopicId,
}

impl Decide for ClaimRegistryTopic {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let topic = image.topic_by_id(self.id);
        Ok(Vec::from_iter(
            topic.map(|_| Change::put(self.id, RegistryTopic)),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;

    impl Golden for ClaimRegistryTopic {
        const BYTES: &'static [u8] = b"P\0\x10\0\0\x000123456789abcdef";

        fn sample() -> Self {
            ClaimRegistryTopic {
                id: TopicId(*b"0123456789abcdef"),
            }
        }
    }

    impl Golden for Edit<RegistryTopic> {
        const BYTES: &'static [u8] = b"\xb4\0\x11\0\0\x000123456789abcdef\x01";

        fn sample() -> Self {
            let key = ClaimRegistryTopic::sample().id;
            let record = Some(RegistryTopic);
            Edit { key, record }
        }
    }
}
