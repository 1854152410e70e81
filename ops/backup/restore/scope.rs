//! Keeps a restore from changing what it does not restore.
//!
//! Settings, users, ACLs and quotas reach all topics and clients of a cluster. One that the cluster
//! lacks may have been deleted on purpose. So a cluster that is in use gets them only on request.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::error::ClientError;
use streambus_proto::inserted::Inserted;
use streambus_proto::recovery::{InternalTopic, is_query_state};
use streambus_settings::table::changeable_broker;

use super::plan::Target;
use super::{Part, Restore};
use crate::BackupError;
use crate::cluster::{is_final, rights, settings, tenants};
use crate::manifest::{Contents, Manifest, SavedAcl, SavedGroup, SavedTenant};

/// What a cluster has besides the restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Occupancy {
    /// Nothing, or the unfinished work of this restore.
    #[default]
    Empty,
    /// Only the complete topics of this backup. They may have served for a long time.
    Restored,
    /// Topics or users of its own.
    InUse,
}

impl Occupancy {
    /// Whether a part comes only on request. A run adds quotas after its topics are complete, and
    /// all else before it creates them. So only quotas may be left for a run that continues.
    pub(super) fn guards(self, part: Part) -> bool {
        match self {
            Occupancy::Empty => false,
            Occupancy::Restored => part.is_shared() && part != Part::Quotas,
            Occupancy::InUse => part.is_shared(),
        }
    }
}

impl Restore<'_> {
    /// Finds out whether the cluster is in use, and fails if the request leaves a part open then.
    pub(super) fn check_scope(
        &mut self,
        client: &mut Client,
        manifest: &Manifest,
        targets: &[Target<'_>],
    ) -> Result<(), BackupError> {
        if !self.request.topics.is_empty() {
            return Ok(());
        }
        let occupancy = occupancy(client, manifest, targets)?;
        let mut undecided = Vec::new();
        for part in Part::ALL {
            if !self.has(part) || !occupancy.guards(part) || self.request.bring.contains(&part) {
                continue;
            }
            match self.would_add(client, &manifest.contents, part) {
                Ok(false) => {}
                Err(BackupError::Client(error)) if is_final(&error) => undecided.push(part),
                Ok(true) => undecided.push(part),
                Err(error) => return Err(error),
            }
        }
        if !undecided.is_empty() {
            return Err(BackupError::Undecided(undecided));
        }
        self.occupancy = occupancy;
        Ok(())
    }

    /// Whether the backup has anything of this part that the cluster lacks.
    fn would_add(
        &self,
        client: &mut Client,
        contents: &Contents,
        part: Part,
    ) -> Result<bool, BackupError> {
        let with_groups = self.has(Part::Groups);
        let lacks = |client: &mut Client, acls, groups| match part {
            Part::Acls => lacks_acls(client, acls),
            Part::Settings if with_groups => lacks_group_settings(client, groups),
            _ => Ok(false),
        };
        if lacks_own(client, contents, part)? || lacks(client, &contents.acls, &contents.groups)? {
            return Ok(true);
        }
        let has_part = |tenant: &&SavedTenant| match part {
            Part::Acls => !tenant.acls.is_empty(),
            Part::Quotas => !tenant.quotas.is_empty(),
            Part::Settings => with_groups && tenant.groups.iter().any(|it| !it.settings.is_empty()),
            _ => false,
        };
        let saved: Vec<_> = contents.tenants.iter().filter(has_part).collect();
        if saved.is_empty() {
            return Ok(false);
        }
        let present = tenants::list(client)?;
        for tenant in saved {
            let is_lacking = match tenants::find(&present, &tenant.id) {
                None => true,
                Some(now) if part == Part::Quotas => now.quotas.is_empty(),
                Some(_) => {
                    let mut within = tenants::connect_within(self.connector, &tenant.id)?;
                    lacks(&mut within, &tenant.acls, &tenant.groups)?
                }
            };
            if is_lacking {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn occupancy(
    client: &mut Client,
    manifest: &Manifest,
    targets: &[Target<'_>],
) -> Result<Occupancy, ClientError> {
    let restored: BTreeSet<&str> = targets.iter().map(|it| &*it.name).inserted();
    let has_topics = client.retrying(Client::list_topics)?.iter().any(|topic| {
        let is_internal = topic.is_internal
            || InternalTopic::named(&topic.name).is_some()
            || is_query_state(&topic.name);
        !is_internal && !topic.is_view() && !restored.contains(&*topic.name)
    });
    if has_topics {
        return Ok(Occupancy::InUse);
    }
    // It lacks the first admin. Whoever may not export may not see all topics either.
    let users = match rights::users(client) {
        Err(error) if is_final(&error) => return Ok(Occupancy::InUse),
        users => users?,
    };
    let earlier = || targets.iter().filter(|it| it.was_created);
    let saved = manifest.contents.users.iter();
    let saved: BTreeMap<_, _> = saved.map(|user| (&user.name, user)).inserted();
    // Only a restore gives another cluster a user with the same salt.
    let is_home = client.router().cluster_id() == Some(&manifest.summary.cluster_id);
    let has_users = users.iter().any(|user| {
        saved.get(&user.name) != Some(&user) || (is_home && earlier().next().is_none())
    });
    Ok(if has_users {
        Occupancy::InUse
    } else if earlier().next().is_some() && earlier().all(|it| it.was_complete) {
        Occupancy::Restored
    } else {
        Occupancy::Empty
    })
}

/// Whether the cluster lacks one of the settings, users or quotas that belong to no tenant's scope.
fn lacks_own(client: &mut Client, contents: &Contents, part: Part) -> Result<bool, ClientError> {
    Ok(match part {
        Part::Settings if !contents.settings.is_empty() => {
            let own = settings::own(&settings::describe(client, ConfigOwner::Cluster, &[""])?[""]);
            // The others are Kafka's, and no run would add them.
            let mut names = contents.settings.keys();
            names.any(|name| !own.contains_key(name) && changeable_broker(name).is_ok())
        }
        Part::Users if !contents.users.is_empty() => {
            let own = client.describe_users()?;
            let own: BTreeSet<_> = own.iter().map(|user| &user.name).inserted();
            contents.users.iter().any(|user| !own.contains(&user.name))
        }
        Part::Quotas if !contents.quotas.is_empty() => {
            let own = client.client_quotas()?;
            contents
                .quotas
                .iter()
                .any(|it| !own.contains_key(&it.entity))
        }
        _ => false,
    })
}

fn lacks_acls(client: &mut Client, saved: &[SavedAcl]) -> Result<bool, ClientError> {
    if saved.is_empty() {
        return Ok(false);
    }
    let own = rights::AclSet::new(&rights::acls(client)?);
    let mut saved = saved.iter().map(rights::acl_of);
    Ok(saved.any(|acl| acl.check().is_ok() && !own.implies(&acl)))
}

fn lacks_group_settings(client: &mut Client, groups: &[SavedGroup]) -> Result<bool, ClientError> {
    let saved = || groups.iter().filter(|group| !group.settings.is_empty());
    let ids: Vec<&str> = saved().map(|group| &*group.id).collect();
    let described = settings::describe(client, ConfigOwner::Group, &ids)?;
    Ok(saved().any(|group| {
        let own = settings::own(&described[&group.id]);
        group.settings.keys().any(|name| !own.contains_key(name))
    }))
}
