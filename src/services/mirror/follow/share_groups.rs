//! Follows the progress and the settings of share groups.

use streambus_client::blocking::{
    Client, ConfigChange, ConfigOperation, ConfigOwner, Offsets, ShareTopics,
};
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;

use super::LinkFollower;
use super::groups::{SourceGroup, name_of};
use crate::error::Result;
use crate::requests::qualified_name;

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

impl LinkFollower {
    /// What a share group lacks here, cut at these ends. `None` if it reads none of their topics.
    pub(super) fn share_progress_update(
        &mut self,
        tenant: Option<&str>,
        group: &str,
        ends: &Offsets,
    ) -> Result<Option<ShareTopics>> {
        let (source, local) = self.clients_for(tenant)?;
        let mut wanted = source.export_share_progress(group)?;
        wanted.retain(|name, topic| {
            let end = |index| ends.get(&TopicPartition::new(qualified_name(tenant, name), index));
            topic.partitions.retain(|index, progress| {
                let Some(end) = end(*index) else { return false };
                progress.truncate(end.0);
                true
            });
            !topic.partitions.is_empty() || end(0).is_some()
        });
        if wanted.is_empty() {
            return Ok(None);
        }
        let known = match local.export_share_progress(group) {
            // The import reports it.
            Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => ShareTopics::new(),
            known => known?,
        };
        wanted.retain(|name, topic| {
            known.get(name).is_none_or(|known| {
                topic
                    .partitions
                    .retain(|index, progress| known.partitions.get(index) != Some(progress));
                !topic.partitions.is_empty()
            })
        });
        Ok(Some(wanted))
    }

    /// Returns a note about the settings that do not follow.
    pub(super) fn follow_group_settings(&mut self, group: &SourceGroup) -> Option<String> {
        let refusals = self.copy_group_settings(group.0.as_deref(), &group.1.id);
        let why = refusals.map_or_else(|error| error.to_string(), |all| all.join("; "));
        (!why.is_empty()).then(|| {
            format!(
                "some settings of group {:?} do not follow: {why}",
                name_of(group)
            )
        })
    }

    fn copy_group_settings(&mut self, tenant: Option<&str>, group: &str) -> Result<Vec<String>> {
        let topics = self.link.topics();
        let (source, local) = self.clients_for(tenant)?;
        let changes = group_config_changes(source, local, group)?;
        let mut refusals = Vec::new();
        if !changes.is_empty()
            && local
                .describe_group(group)
                .is_ok_and(|it| !it.members.is_empty())
        {
            return Ok(vec!["it has members in this cluster".to_owned()]);
        }
        for change in changes {
            // Nobody at the source has the right to write to a topic of this cluster's own.
            if let (DEAD_LETTER_TOPIC, ConfigOperation::Set(target)) =
                (&*change.name, &change.operation)
                && !target.is_empty()
                && !topics
                    .iter()
                    .any(|one| one.name == qualified_name(tenant, target))
            {
                refusals.push(format!(
                    "the link lacks its dead-letter topic {target:?}, so set one before a switch"
                ));
                continue;
            }
            // The check keeps a refusal of each round out of the audit log.
            let outcome = [true, false].into_iter().try_for_each(|only_checks| {
                local.alter_configs_of(
                    ConfigOwner::Group,
                    group,
                    std::slice::from_ref(&change),
                    only_checks,
                )
            });
            refusals.extend(outcome.err().map(|error| error.to_string()));
        }
        Ok(refusals)
    }
}

/// What gives a group the source's values. Settings that the source does not know stay.
fn group_config_changes(
    source: &mut Client,
    local: &mut Client,
    group: &str,
) -> Result<Vec<ConfigChange>> {
    let owner = ConfigOwner::Group;
    let known = local.describe_configs_of(owner, group, false)?;
    let changes = source
        .describe_configs_of(owner, group, false)?
        .into_iter()
        .filter_map(|entry| {
            let own = known
                .iter()
                .find(|one| one.name == entry.name && one.source == owner.source());
            let wanted = entry.value.filter(|_| entry.source == owner.source());
            (own.and_then(|one| one.value.as_ref()) != wanted.as_ref()).then(|| ConfigChange {
                name: entry.name,
                operation: wanted.map_or(ConfigOperation::Delete, ConfigOperation::Set),
            })
        });
    Ok(changes.collect())
}
