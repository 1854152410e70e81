//! Which topic may get the dead letters of a share group (KIP-1191).

use std::rc::Rc;

use streambus_proto::conditions::ConditionMode;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::recovery::InternalTopic;
use streambus_proto::tenant::{joined, split_marked};
use streambus_settings::conditions;
use streambus_settings::groups::GroupsConfig;
use streambus_settings::layers::{ConfigMap, Layers};
use streambus_settings::shares::{self, DEAD_LETTER_TOPIC, ShareOptions, TAKES_DEAD_LETTERS};

use crate::{Image, Refusal, Topic, topic_name};

/// Where dead letters go.
#[derive(Debug)]
pub enum DeadLetterTarget {
    /// To this topic.
    Existing(Rc<Topic>),
    /// To a topic with this stored name, which the broker may create.
    Missing(String),
}

/// Why a topic takes no dead letters.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DeadLetterRefusal {
    /// No topic can have the name.
    #[error(transparent)]
    Name(#[from] topic_name::InvalidTopicName),
    /// The broker keeps this name for itself.
    #[error("{0} is reserved for the broker; choose another topic")]
    Reserved(String),
    /// The name lacks the prefix that the settings demand.
    #[error("{name} must begin with {prefix:?}, the value of {DEAD_LETTER_TOPIC}.prefix")]
    Prefix {
        /// The name.
        name: String,
        /// The prefix.
        prefix: String,
    },
    /// This name belongs to a view.
    #[error("{0} is a view, which takes no records; choose another topic")]
    View(String),
    /// This topic is compacted.
    #[error(
        "{0} is compacted, so it would refuse letters without a key and drop others; set cleanup.policy=delete on it"
    )]
    Compacted(String),
    /// This topic takes only records that name their offset.
    #[error("{0} has append.conditions=required, so it would refuse letters; choose another topic")]
    Conditional(String),
    /// The settings of this topic do not allow them.
    #[error("{0} takes no dead letters; set {TAKES_DEAD_LETTERS}=true on that topic")]
    NotEnabled(String),
    /// This topic does not exist, and the broker may not create it.
    #[error("there is no topic {0}; create it with {TAKES_DEAD_LETTERS}=true")]
    Missing(String),
}

impl Image {
    /// Finds the topic `name` within the tenant of a group.
    ///
    /// # Errors
    /// Why the topic takes no dead letters, and the remedy.
    pub fn dead_letter_target(
        &self,
        group: &str,
        name: &str,
        settings: &GroupsConfig,
    ) -> Result<DeadLetterTarget, DeadLetterRefusal> {
        topic_name::check(name)?;
        let prefix = &settings.dead_letter_topic_prefix;
        if name.starts_with("__") || InternalTopic::named(name).is_some() {
            return Err(DeadLetterRefusal::Reserved(name.to_owned()));
        }
        if !name.starts_with(prefix) {
            return Err(DeadLetterRefusal::Prefix {
                name: name.to_owned(),
                prefix: prefix.clone(),
            });
        }
        let stored =
            split_marked(group).map_or_else(|| name.to_owned(), |(id, _)| joined(id, name));
        match self.topic(&stored) {
            Some(topic)
                if topic
                    .configs
                    .get("cleanup.policy")
                    .is_some_and(|policy| policy.contains("compact")) =>
            {
                Err(DeadLetterRefusal::Compacted(name.to_owned()))
            }
            Some(topic) if conditions::mode(&topic.configs) == ConditionMode::Required => {
                Err(DeadLetterRefusal::Conditional(name.to_owned()))
            }
            Some(topic) if shares::takes_dead_letters(&topic.configs) => {
                Ok(DeadLetterTarget::Existing(Rc::clone(topic)))
            }
            Some(_) => Err(DeadLetterRefusal::NotEnabled(name.to_owned())),
            None if self.view(&stored).is_some() => Err(DeadLetterRefusal::View(name.to_owned())),
            None if settings.dead_letter_auto_create => Ok(DeadLetterTarget::Missing(stored)),
            None => Err(DeadLetterRefusal::Missing(name.to_owned())),
        }
    }
}

/// Checks the new settings of a group. A target that stays is not checked again, so that a deleted
/// topic does not block other changes.
pub(super) fn check_group(
    image: &Image,
    layers: &Layers<'_>,
    group: &str,
    configs: &ConfigMap,
) -> Result<(), Refusal> {
    let before = ShareOptions::of(image.group_configs(group)).dead_letter_topic;
    let named = ShareOptions::of(Some(configs)).dead_letter_topic;
    let Some(name) = named.filter(|name| Some(name) != before.as_ref()) else {
        return Ok(());
    };
    let target = image.dead_letter_target(group, &name, &layers.resolve());
    target.map(drop).map_err(|why| {
        Refusal::new(
            ErrorCode::InvalidConfig,
            format!("Invalid value for configuration {DEAD_LETTER_TOPIC}: {why}"),
        )
    })
}
