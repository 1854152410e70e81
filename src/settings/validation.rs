//! The settings that make the broker validate the records of a topic.
//!
//! They have no default in the file or for the cluster, which would also hit the registry's own
//! topic. Kafka does not have them, so a topic lists only those that it sets.

use streambus_proto::validation::{NameStrategy, PartValidation, TopicValidation, ValidationMode};

use crate::layers::ConfigMap;
use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting};

const KEY_MODE: &str = "key.schema.validation";
const KEY_STRATEGY: &str = "key.subject.name.strategy";
/// The setting that names the context of a topic's schemas.
pub const CONTEXT: &str = "schema.context";
const VALUE_MODE: &str = "value.schema.validation";
const VALUE_STRATEGY: &str = "value.subject.name.strategy";

const MODES: Bound = Bound::OneOf(&["off", "id", "payload"]);
const STRATEGIES: Bound = Bound::OneOf(&["topic", "record", "topic-record"]);

pub(crate) const SETTINGS: &[Setting] = &[
    setting(
        KEY_MODE,
        MODES,
        "off",
        "How keys are checked: \"id\" needs a registered schema, \"payload\" also a valid message of it.",
    ),
    setting(
        KEY_STRATEGY,
        STRATEGIES,
        "topic",
        "The subject that must have the schema of a key: TOPIC-key, RECORD, or TOPIC-RECORD.",
    ),
    setting(
        CONTEXT,
        Bound::TextBytes(255),
        ".",
        "The context of the schema registry that has the schemas of this topic.",
    ),
    setting(
        VALUE_MODE,
        MODES,
        "off",
        "How values are checked: \"id\" needs a registered schema, \"payload\" also a valid message of it.",
    ),
    setting(
        VALUE_STRATEGY,
        STRATEGIES,
        "topic",
        "The subject that must have the schema of a value: TOPIC-value, RECORD, or TOPIC-RECORD.",
    ),
];

const fn setting(
    name: &'static str,
    bound: Bound,
    default: &'static str,
    description: &'static str,
) -> Setting {
    Setting {
        file: None,
        scope: Scope::Topic(name, &[]),
        kind: Kind::String,
        bound,
        preset: Preset::Text(default),
        effect: Effect::Tested("the_settings_of_a_topic_say_what_is_validated"),
        description,
    }
}

/// Whether this is the name of one of these settings.
pub fn is_setting(name: &str) -> bool {
    SETTINGS
        .iter()
        .any(|setting| setting.own_name() == Some(name))
}

/// What a topic with these settings requires of its records. `None` if it requires nothing.
pub fn of_topic(topic: &str, own: &ConfigMap) -> Option<TopicValidation> {
    let text = |name: &str| own.get(name).map_or("", |value| value.trim());
    let part = |mode, strategy| PartValidation {
        mode: match text(mode) {
            "id" => ValidationMode::Id,
            "payload" => ValidationMode::Payload,
            _ => ValidationMode::Off,
        },
        strategy: match text(strategy) {
            "record" => NameStrategy::Record,
            "topic-record" => NameStrategy::TopicRecord,
            _ => NameStrategy::Topic,
        },
    };
    let key = part(KEY_MODE, KEY_STRATEGY);
    let value = part(VALUE_MODE, VALUE_STRATEGY);
    let own_name = streambus_proto::tenant::split(topic).map_or(topic, |(_, own)| own);
    let prefix = &topic[..topic.len() - own_name.len()];
    // The records of a tenant are always checked, for their header `tenant-id`.
    let is_checked = key.mode != ValidationMode::Off || value.mode != ValidationMode::Off;
    (is_checked || !prefix.is_empty()).then(|| TopicValidation {
        topic: own_name.to_owned(),
        context: format!(
            "{prefix}.{}",
            text(CONTEXT).trim_matches(':').trim_start_matches('.')
        ),
        key,
        value,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_of_a_topic_say_what_is_validated() {
        let of = |pairs: &[(&str, &str)]| {
            for (name, value) in pairs {
                assert_eq!(crate::topics::check(name, value), Ok(()));
            }
            let own = pairs
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            of_topic("t", &own.collect())
        };
        assert_eq!(of(&[(VALUE_MODE, "off"), (KEY_STRATEGY, "record")]), None);
        let all = [
            (KEY_MODE, "id"),
            (KEY_STRATEGY, "record"),
            (VALUE_MODE, " payload"),
            (VALUE_STRATEGY, "topic-record"),
            (CONTEXT, "shop"),
        ];
        let found = of(&all).unwrap();
        assert_eq!(
            (found.key.mode, found.key.strategy),
            (ValidationMode::Id, NameStrategy::Record)
        );
        assert_eq!(
            (found.value.mode, found.value.strategy),
            (ValidationMode::Payload, NameStrategy::TopicRecord)
        );
        assert_eq!(found.context, ".shop");
        assert_eq!(of(&all[..1]).unwrap().context, ".");
        assert!(crate::topics::check(VALUE_MODE, "true").is_err());
    }
}
