//! The controller's part of `restore.retention.hold`.
//!
//! A hold keeps records for longer than a tenant's quota on retention allows. So a topic gets a
//! hold only while it is a mirror, which only an operator can create.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_settings::layers::ConfigMap;
use streambus_settings::restore_hold::{RESTORE_HOLD, RestoreHold};
use streambus_settings::topics::TopicSettings;

use crate::tables::MirrorTopic;
use crate::{Alteration, Change, Image, Refusal, SIXTH_VERSION};

impl Image {
    /// The hold of a topic. The hold does not begin to run out while a restore fills the topic.
    pub fn restore_hold(&self, id: TopicId, now_ms: i64) -> Option<RestoreHold> {
        let hold = RestoreHold::parse(self.topic_by_id(id)?.configs.get(RESTORE_HOLD)?)?;
        let mirror = self.table::<MirrorTopic>().get(&id);
        if mirror.is_some_and(|it| it.state().is_mirror() && it.source.is_label()) {
            return Some(hold.renewed(now_ms));
        }
        Some(hold)
    }

    /// The age at which the records of a topic with these settings expire now. `None` if none do.
    pub fn age_limit_ms(&self, id: TopicId, settings: &TopicSettings, now_ms: i64) -> Option<u64> {
        // Negative means no limit.
        if !settings.cleanup_policy.delete || settings.retention_ms < 0 {
            return None;
        }
        let limit_ms = match self.restore_hold(id, now_ms) {
            Some(hold) => hold.retention_ms(settings.retention_ms, now_ms)?,
            None => settings.retention_ms,
        };
        Some(limit_ms.unsigned_abs())
    }
}

/// Copies a topic's hold into `after` if a client replaces all settings. Such a client knows
/// nothing of the hold, and must not end it.
pub(crate) fn carry_over_hold(before: &ConfigMap, alteration: &Alteration, after: &mut ConfigMap) {
    if let (Alteration::Replace(_), Some(hold)) = (alteration, before.get(RESTORE_HOLD)) {
        after.entry(RESTORE_HOLD.to_owned()).or_insert(hold.clone());
    }
}

/// Checks each hold that these changes set.
pub(crate) fn enforce(image: &Image, changes: &[Change]) -> Result<(), Refusal> {
    for change in changes {
        let (Change::TopicCreated { id, configs, .. } | Change::TopicConfigsSet { id, configs }) =
            change
        else {
            continue;
        };
        let before = image.topic_by_id(*id);
        let before = before.and_then(|topic| topic.configs.get(RESTORE_HOLD));
        let Some(value) = configs.get(RESTORE_HOLD).filter(|it| Some(*it) != before) else {
            continue;
        };
        image.require_version(SIXTH_VERSION)?;
        let mut created = changes.iter().filter_map(Change::edit::<MirrorTopic>);
        let is_mirror =
            MirrorTopic::state_of(image, *id).is_mirror() || created.any(|edit| edit.key == *id);
        let why = match RestoreHold::parse(value) {
            None => "it must be two times in milliseconds since 1970, with a comma between them",
            Some(_) if is_mirror => continue,
            Some(_) => "only a restore sets it; to keep records longer, raise retention.ms",
        };
        let message = format!("{RESTORE_HOLD}={value} is refused: {why}");
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::tables::mirror_topics::{CreateMirror, MirrorSource};
    use crate::test_cluster::{ID, TestCluster, given};

    fn restore(link: &str, hold: &str) -> Command {
        let source = MirrorSource {
            link: link.to_owned(),
            ..MirrorSource::default()
        };
        let creation = CreateMirror {
            name: "t".to_owned(),
            id: ID,
            source,
            partitions: 1,
            replication_factor: 1,
            configs: given(&[(RESTORE_HOLD, hold)]),
        };
        creation.into()
    }

    #[test]
    fn a_hold_needs_the_sixth_version_and_stands_still_during_its_restore() {
        let refused = TestCluster::new(5, 1, &[]).decide(&restore("restore:b", "1,2"));
        assert_eq!(refused.unwrap_err().code, ErrorCode::UnsupportedVersion);
        let mut cluster = TestCluster::new(SIXTH_VERSION, 1, &[]);
        let refused = cluster.decide(&restore("restore:b", "soon"));
        assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidConfig);
        cluster.decide(&restore("restore:b", "1,2")).unwrap();
        assert_eq!(cluster.0.restore_hold(ID, 99), RestoreHold::parse("1,99"));
        cluster.absorb(Change::remove::<MirrorTopic>(ID));
        assert_eq!(cluster.0.restore_hold(ID, 99), RestoreHold::parse("1,2"));
    }

    #[test]
    fn a_replacement_of_all_settings_keeps_the_hold_and_cannot_prolong_it() {
        let mut cluster = TestCluster::new(SIXTH_VERSION, 1, &[]);
        cluster.decide(&restore("restore:b", "1,2")).unwrap();
        cluster.absorb(Change::remove::<MirrorTopic>(ID));
        let replace = |pairs| Command::AlterTopicConfig {
            topic: "t".to_owned(),
            alteration: Alteration::Replace(given(pairs)),
        };
        cluster.decide(&replace(&[("retention.ms", "5")])).unwrap();
        assert!(cluster.decide(&replace(&[(RESTORE_HOLD, "1,3")])).is_err());
        assert_eq!(cluster.0.restore_hold(ID, 99), RestoreHold::parse("1,2"));
    }
}
