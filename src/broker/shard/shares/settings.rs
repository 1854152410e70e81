//! The settings of a share group, as the leaders of its partitions need them.

use std::time::Duration;

use streambus_metadata::{MetadataIndex, NodeView};
use streambus_rules::partition::Isolation;
use streambus_rules::shares::DeliverySettings;
use streambus_settings::shares::ShareOptions;

pub(super) struct LendingSettings {
    /// The metadata index at which the settings were read.
    pub(super) index: MetadataIndex,
    pub(super) delivery: DeliverySettings,
    pub(super) isolation: Isolation,
    pub(super) options: ShareOptions,
}

impl LendingSettings {
    pub(super) fn of(image: &NodeView, group: &str) -> LendingSettings {
        let numbers = image.group_settings(group);
        let options = ShareOptions::of(image.group_configs(group));
        LendingSettings {
            index: image.index(),
            delivery: DeliverySettings {
                lock_duration: Duration::from_millis(
                    numbers.share_record_lock_duration_ms.unsigned_abs().into(),
                ),
                deliveries_max: i16::try_from(numbers.share_delivery_count_limit)
                    .expect("at most 25"),
                locks_max: numbers.share_partition_max_record_locks.into(),
                may_renew: options.may_renew,
                delay: options.delay,
                delay_max: options.delay_max,
                has_dead_letters: options.dead_letter_topic.is_some(),
            },
            isolation: if options.reads_committed {
                Isolation::ReadCommitted
            } else {
                Isolation::ReadUncommitted
            },
            options,
        }
    }
}
