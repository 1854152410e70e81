//! Follows the progress and the settings of share groups.

use streambus_client::blocking::{
    Client, ConfigChange, ConfigOperation, ConfigOwner, Offsets, ShareTopics,
};
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;

use super::LinkFollower;
use super::groups::SourceGroup;
use super::tenants::TenantClients;
use crate::error::Result;
use crate::requests::qualified_name;

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

impl LinkFollower {
    /// The progress that a share group lacks here, capped at the local `ends`. `None` if the group
    /// reads none of the topics in `ends`.
    pub(super) fn share_progress_update(
        &mut self,
        tenant: Option<&str>,
        group: &str,
        ends: &Offsets,
    ) -> Result<Option<ShareTopics>> {
        let TenantClients { source, local } = self.clients_for(tenant)?;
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
        let local_progress = match local.export_share_progress(group) {
            // The import fails in the same way, and makes a note of it.
            Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => ShareTopics::new(),
            local_progress => local_progress?,
        };
        wanted.retain(|name, topic| {
            local_progress.get(name).is_none_or(|local_progress| {
                topic.partitions.retain(|index, progress| {
                    local_progress.partitions.get(index) != Some(progress)
                });
                !topic.partitions.is_empty()
            })
        });
        Ok(Some(wanted))
    }

    /// Copies the configs of a share group. Returns a note about those that could not be copied.
    pub(super) fn follow_group_settings(&mut self, group: &SourceGroup) -> Option<String> {
        let refusals = self.copy_group_settings(group.tenant.as_deref(), &group.listed.id);
        let why = refusals.map_or_else(|error| error.to_string(), |all| all.join("; "));
        (!why.is_empty()).then(|| {
            format!(
                "some settings of group {:?} do not follow: {why}",
                group.qualified_name()
            )
        })
    }

    /// Returns the reason for each config that was not copied.
    fn copy_group_settings(&mut self, tenant: Option<&str>, group: &str) -> Result<Vec<String>> {
        let topics = self.link.topics();
        let TenantClients { source, local } = self.clients_for(tenant)?;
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
            // The source must not be able to direct records into a topic that only exists here.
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
            let mut alter = |validate_only| {
                let changes = std::slice::from_ref(&change);
                local.alter_configs_of(ConfigOwner::Group, group, changes, validate_only)
            };
            // Validating first keeps a refusal, which repeats in each round, out of the audit log.
            if let Err(error) = alter(true).and_then(|()| alter(false)) {
                refusals.push(error.to_string());
            }
        }
        Ok(refusals)
    }
}

/// The changes that give a group the source's configs. Configs that the source does not know stay.
fn group_config_changes(
    source: &mut Client,
    local: &mut Client,
    group: &str,
) -> Result<Vec<ConfigChange>> {
    let owner = ConfigOwner::Group;
    let local_configs = local.describe_configs_of(owner, group, false)?;
    let changes = source
        .describe_configs_of(owner, group, false)?
        .into_iter()
        .filter_map(|entry| {
            let local_entry = local_configs
                .iter()
                .find(|one| one.name == entry.name && one.source == owner.source());
            let wanted = entry.value.filter(|_| entry.source == owner.source());
            (local_entry.and_then(|one| one.value.as_ref()) != wanted.as_ref()).then(|| {
                ConfigChange {
                    name: entry.name,
                    operation: wanted.map_or(ConfigOperation::Delete, ConfigOperation::Set),
                }
            })
        });
    Ok(changes.collect())
}
