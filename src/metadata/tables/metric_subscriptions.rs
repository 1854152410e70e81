//! Subscriptions to the metrics of clients (KIP-714).

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_settings::SettingError;
use streambus_settings::clients::known;
use streambus_settings::layers::ConfigMap;

use crate::alteration::{Rules, altered};
use crate::derived::AsPlain;
use crate::{Alteration, Change, Decide, Image, NodeFile, Record, Refusal};

/// The maximum number of subscriptions. A core matches each push against all of them.
const SUBSCRIPTIONS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 249;
/// The longest value of a setting: about sixty whole names of metrics.
pub const SUBSCRIPTION_VALUE_BYTES_MAX: usize = 4 << 10;

/// A subscription, by its name.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MetricSubscription {
    /// The settings that were given. Never empty.
    #[rkyv(with = AsPlain)]
    pub configs: ConfigMap,
}

impl Record for MetricSubscription {
    type Key = String;
}

/// Changes the settings of a subscription. A subscription without settings is removed. The sender
/// checks the patterns.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AlterSubscription {
    /// The key of the record.
    pub name: String,
    /// The change.
    pub alteration: Alteration,
}

impl Decide for AlterSubscription {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        if !(1..=NAME_BYTES_MAX).contains(&self.name.len()) {
            let message = format!("the name of a subscription has 1 to {NAME_BYTES_MAX} bytes");
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        // Kafka has this code for an unknown name, and for a number out of bounds.
        let invalid = |why: SettingError| Refusal::new(ErrorCode::InvalidRequest, why.to_string());
        for name in self.alteration.names_with_values() {
            let setting = known(name).map_err(invalid)?;
            let value = self.alteration.value_of(name);
            if let Some(number) = value.filter(|it| it.parse::<i32>().is_ok()) {
                setting.check(name, number).map_err(invalid)?;
            }
        }
        let table = image.table::<MetricSubscription>();
        let none = ConfigMap::new();
        let before = table.get(&self.name).map(|it| &it.configs);
        let rules = Rules {
            noun: "client metrics",
            kind: &|name| known(name).map(|setting| setting.kind),
            check: &|name, value| known(name)?.check(name, value),
            current: &|_| String::new(),
        };
        let configs = altered(before.unwrap_or(&none), &self.alteration, &rules)?;
        let mut values = configs.iter();
        if let Some((name, _)) = values.find(|(_, it)| it.len() > SUBSCRIPTION_VALUE_BYTES_MAX) {
            let message = format!(
                "{name} is longer than {SUBSCRIPTION_VALUE_BYTES_MAX} bytes; use a second subscription"
            );
            return Err(Refusal::new(ErrorCode::InvalidConfig, message));
        }
        let name = self.name.clone();
        match (before, configs.is_empty()) {
            (None, true) => Ok(Vec::new()),
            (Some(_), true) => Ok(vec![Change::remove::<MetricSubscription>(name)]),
            (None, false) if table.len() >= SUBSCRIPTIONS_MAX => {
                let message = format!(
                    "there are {SUBSCRIPTIONS_MAX} subscriptions, which is the most; delete some"
                );
                Err(Refusal::new(ErrorCode::PolicyViolation, message))
            }
            (_, false) => Ok(vec![Change::put(name, MetricSubscription { configs })]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::derived::Golden;
    use crate::{ConfigEdit, ConfigOp, Edit};

    impl Golden for AlterSubscription {
        const BYTES: &'static [u8] = b"\x8c\0#\0\0\0metrics\xff\x02\x01*\xff\xff\xff\xff\xff\xff\
            \xffall\xff\xff\xff\xff\xff\x01\xe5\xff\xff\xff\x01\0\0\0";

        fn sample() -> Self {
            AlterSubscription {
                name: "all".to_owned(),
                alteration: Alteration::Edit(vec![ConfigEdit {
                    name: "metrics".to_owned(),
                    op: ConfigOp::Append,
                    value: Some("*".to_owned()),
                }]),
            }
        }
    }

    impl Golden for Edit<MetricSubscription> {
        const BYTES: &'static [u8] = b"\xf0\0!\0\0\0metrics\xff*\xff\xff\xff\xff\xff\xff\xff\
            all\xff\xff\xff\xff\xff\x01\xe7\xff\xff\xff\x01\0\0\0";

        fn sample() -> Self {
            let configs = ConfigMap::from([("metrics".to_owned(), "*".to_owned())]);
            Edit {
                key: "all".to_owned(),
                record: Some(MetricSubscription { configs }),
            }
        }
    }
}
