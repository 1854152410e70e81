//! The settings that `DescribeConfigs` shows for a view.

use streambus_broker_kafka::call::ClusterFacts;
use streambus_metadata::{Topic, TopicView};
use streambus_proto::messages::describe_configs_response::DescribeConfigsResourceResult;
use streambus_settings::layers::{ConfigMap, ConfigSource};
use streambus_settings::restore_hold::RESTORE_HOLD;
use streambus_settings::table;
use streambus_settings::views::{OF, OWNER, OWNER_ADDRESS, OWNER_DELETED};

use super::{Details, own_entries, stored_topic_entries};

/// The settings that count as set for a view: its filter, and the name of its base.
pub(crate) fn own_settings(filter: &ConfigMap, base: &Topic) -> ConfigMap {
    let mut own = filter.clone();
    own.insert(OF.to_owned(), base.own_name().to_owned());
    own
}

/// The view's own settings, and then those of its base, which say how its records behave.
///
/// Tools copy a topic's own settings, and delete those that they do not declare. So only the base's
/// name and the filter count as set for the view.
pub(super) fn entries(
    cluster: ClusterFacts<'_>,
    view: &TopicView,
    base: &Topic,
    is_owner_deleted: bool,
    asked: &dyn Fn(&str) -> bool,
    with: Details,
) -> Vec<DescribeConfigsResourceResult<'static>> {
    let mut own = own_settings(&view.configs, base);
    own.insert(OWNER.to_owned(), view.owner.principal());
    own.insert(OWNER_ADDRESS.to_owned(), view.owner.address.clone());
    if is_owner_deleted {
        own.insert(OWNER_DELETED.to_owned(), true.to_string());
    }
    let settings = own.keys().filter_map(|name| table::topic(name));
    let mut entries = own_entries(cluster, settings, &own, asked, with);
    let is_inherited = |name: &str| asked(name) && name != RESTORE_HOLD;
    entries.extend(stored_topic_entries(cluster, base, &is_inherited, with));
    for entry in &mut entries {
        entry.read_only = !own.contains_key(&*entry.name);
        if entry.read_only || [OWNER, OWNER_ADDRESS, OWNER_DELETED].contains(&&*entry.name) {
            entry.config_source = ConfigSource::Default.code();
            entry.synonyms = Vec::new().into();
        }
    }
    entries
}
