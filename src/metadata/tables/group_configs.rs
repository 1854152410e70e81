//! The settings of single consumer groups.

use rkyv::{Archive, Deserialize, Serialize};
use streambus_settings::layers::ConfigMap;

use crate::derived::AsPlain;
use crate::{Change, Edit, Image, Record};

/// The settings of a group, by its id. The group need not exist.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct GroupConfigs {
    /// All settings of the group. Never empty.
    #[rkyv(with = AsPlain)]
    pub configs: ConfigMap,
}

impl Record for GroupConfigs {
    type Key = String;

    fn earlier_form(edit: &Edit<GroupConfigs>) -> Option<Change> {
        let configs = edit.record.as_ref().map(|record| record.configs.clone());
        Some(Change::GroupConfigsSet {
            group: edit.key.clone(),
            configs: configs.unwrap_or_default(),
        })
    }
}

impl GroupConfigs {
    /// The edit that replaces the settings of a group.
    pub(crate) fn set(group: &str, configs: ConfigMap) -> Edit<GroupConfigs> {
        Edit {
            key: group.to_owned(),
            record: (!configs.is_empty()).then_some(GroupConfigs { configs }),
        }
    }

    /// The group whose settings a change replaces.
    pub fn changed_by(change: &Change) -> Option<&str> {
        change.edit::<GroupConfigs>().map(|edit| &*edit.key)
    }
}

impl Image {
    /// The settings of a consumer group.
    pub fn group_configs(&self, group: &str) -> Option<&ConfigMap> {
        let record = self.table::<GroupConfigs>().get(group)?;
        Some(&record.configs)
    }

    /// All consumer groups with settings of their own, by id.
    pub fn groups_with_configs(&self) -> impl ExactSizeIterator<Item = (&String, &ConfigMap)> {
        let records = self.table::<GroupConfigs>().iter();
        records.map(|(group, record)| (group, &record.configs))
    }
}

#[cfg(test)]
impl crate::derived::Golden for Edit<GroupConfigs> {
    const BYTES: &'static [u8] = b"d\x00<\x00\x00\x00consumer.session.timeout.ms\x9b\x00\x00\x00\
        \xe5\xff\xff\xff50000\xff\xff\xffwriters\xff\x01\xe7\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> Self {
        let setting = ("consumer.session.timeout.ms".to_owned(), "50000".to_owned());
        GroupConfigs::set("writers", ConfigMap::from([setting]))
    }
}
