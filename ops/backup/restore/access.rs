//! Keeps restored topics as closed as they were, also if the backup's ACLs stay behind.
//!
//! A topic gets the denies that it had, under its new name alone. Where a topic without ACLs is
//! open to everybody, it gets its allows too. Neither reaches any other topic.

use std::collections::BTreeMap;

use streambus_client::blocking::Client;
use streambus_proto::acl::{Acl, Permission};
use streambus_proto::recovery::InternalTopic;

use super::plan::Target;
use super::views::ViewTarget;
use super::{Part, Restore};
use crate::cluster::rights::{self, AclSet};
use crate::cluster::{is_final, own_name, tenant_of, tenants};
use crate::manifest::{Contents, Manifest};
use crate::notes::Omission;
use crate::{BackupError, Connector};

/// The ACLs of a backup, by tenant.
struct SavedAcls<'a>(BTreeMap<Option<&'a str>, AclSet>);

impl<'a> SavedAcls<'a> {
    fn new(contents: &'a Contents) -> Self {
        let of_tenants = contents.tenants.iter().map(|it| (Some(&*it.id), &it.acls));
        let all = of_tenants.chain([(None, &contents.acls)]);
        SavedAcls(all.map(|(id, acls)| (id, AclSet::new(acls))).collect())
    }

    /// Those that the topic had, for its name in the cluster.
    fn of(&self, target: &NewName<'_>) -> Vec<Acl> {
        let saved = target.saved;
        let name = own_name(target.name);
        let own = self.0.iter().find(|(id, _)| **id == tenant_of(saved));
        let covering = own
            .into_iter()
            .flat_map(|(_, it)| it.of_topic(own_name(saved)));
        covering.map(|acl| rights::narrowed(acl, name)).collect()
    }
}

/// A topic or a view that this run creates.
pub(super) struct NewName<'a> {
    /// Its name in the backup.
    saved: &'a str,
    /// Its name in the cluster.
    name: &'a str,
    /// For a view, the name of its base in the cluster.
    base: Option<&'a str>,
}

/// What this run creates. Internal topics have a protection of their own.
pub(super) fn created<'t>(
    targets: &'t [Target<'_>],
    views: &'t [ViewTarget<'_>],
) -> Vec<NewName<'t>> {
    let is_new =
        |it: &&Target<'_>| it.creation.is_some() && InternalTopic::named(&it.name).is_none();
    let topics = targets.iter().filter(is_new).map(|it| NewName {
        saved: &it.saved.name,
        name: &it.name,
        base: None,
    });
    let views = views.iter().filter(|it| it.is_new()).map(|it| NewName {
        saved: &it.saved.name,
        name: &it.name,
        base: Some(&it.base),
    });
    topics.chain(views).collect()
}

/// Whether a topic without ACLs is open to everybody. `None` if the user may not know.
fn opens_the_uncovered(client: &mut Client) -> Result<Option<bool>, BackupError> {
    match streambus_mirror::allows_everyone_without_acls(client) {
        Err(error) if is_final(&error) => Ok(None),
        opens => Ok(Some(opens?)),
    }
}

impl Restore<'_> {
    /// Fails if no ACL of the backup can close a topic here, unless the user has decided on ACLs.
    pub(super) fn check_access(
        &self,
        client: &mut Client,
        manifest: &Manifest,
        created: &[NewName<'_>],
    ) -> Result<(), BackupError> {
        let had_acls = self.count_of(Part::Acls, &manifest.contents) > 0;
        if self.request.skip.contains(&Part::Acls) || created.is_empty() {
            return Ok(());
        }
        let summary = &manifest.summary;
        let mut omissions = manifest.contents.omissions.iter().chain(&summary.omissions);
        if omissions.any(|one| *one == Omission::Acls.to_string()) {
            return Err(BackupError::UnknownAcls);
        }
        if rights::checks_no_acls(client) {
            return if had_acls {
                Err(BackupError::NoAuthorizer)
            } else {
                Ok(())
            };
        }
        let opens = opens_the_uncovered(client)?;
        let is_whole = manifest.summary.pattern.is_none();
        if opens == Some(false)
            || self.request.bring.contains(&Part::Acls)
            || (is_whole && !had_acls && created.iter().all(|it| it.base.is_none()))
        {
            return Ok(());
        }
        // Only its own cluster is known to have opened a topic that had no ACL.
        let is_home = client.router().cluster_id() == Some(&manifest.summary.cluster_id);
        let was_open = is_whole && (is_home || !had_acls);
        let saved = SavedAcls::new(&manifest.contents);
        let own = AclSet::new(&rights::acls(client)?);
        let is_exposed = |target: &&NewName<'_>| {
            let stays_closed = if saved.of(target).is_empty() {
                // A view shows the base as it is now, which may have been closed since.
                let is_covered = |base| own.of_topic(base).next().is_some();
                was_open && !target.base.is_some_and(is_covered)
            } else {
                opens.is_some() || self.has(Part::Acls)
            };
            tenant_of(target.name).is_none()
                && own.of_topic(target.name).next().is_none()
                && !stays_closed
        };
        let exposed: Vec<_> = created.iter().filter(is_exposed).collect();
        if exposed.is_empty() {
            return Ok(());
        }
        let names = exposed.iter().map(|it| it.name.to_owned());
        Err(BackupError::Exposed(names.collect()))
    }

    /// Adds the ACLs that the new topics need. Returns their count. Call it before their creation.
    pub(super) fn close_topics(
        &self,
        client: &mut Client,
        contents: &Contents,
        created: &[NewName<'_>],
    ) -> Result<usize, BackupError> {
        let saved = SavedAcls::new(contents);
        let topics = created.iter().map(|target| (target.name, saved.of(target)));
        close(self.connector, client, topics)
    }
}

/// Gives a topic that is recovered under another name the ACLs that close its old name here.
pub(crate) fn close_renamed(
    connector: &dyn Connector,
    client: &mut Client,
    old_name: &str,
    new_name: &str,
) -> Result<(), BackupError> {
    let within = tenant_of(old_name).map(|id| tenants::connect_within(connector, id));
    let mut within = within.transpose()?;
    let known = AclSet::new(&rights::acls(within.as_mut().unwrap_or(&mut *client))?);
    let covering = known.of_topic(own_name(old_name));
    let acls = covering.map(|acl| rights::narrowed(acl, own_name(new_name)));
    close(connector, client, [(new_name, acls.collect())].into_iter()).map(drop)
}

/// Adds those of their earlier ACLs that these topics need. Returns their count.
fn close<'a>(
    connector: &dyn Connector,
    client: &mut Client,
    topics: impl Iterator<Item = (&'a str, Vec<Acl>)>,
) -> Result<usize, BackupError> {
    let mut count = 0;
    let mut by_tenant = BTreeMap::<_, Vec<_>>::new();
    for (name, acls) in topics.filter(|(_, acls)| !acls.is_empty()) {
        let own = by_tenant.entry(tenant_of(name)).or_default();
        own.push((own_name(name), acls));
    }
    if by_tenant.is_empty() || rights::checks_no_acls(client) {
        return Ok(0);
    }
    let opens = opens_the_uncovered(client)? == Some(true);
    for (tenant, topics) in by_tenant {
        let within = tenant.map(|id| tenants::connect_within(connector, id));
        let mut within = within.transpose()?;
        let client = within.as_mut().unwrap_or(&mut *client);
        let own = AclSet::new(&rights::acls(client)?);
        let mut needed = Vec::new();
        for (name, acls) in topics {
            let is_open = opens && tenant.is_none() && own.of_topic(name).next().is_none();
            needed.extend(acls.into_iter().filter(|acl| {
                let closes = is_open || acl.permission == Permission::Deny;
                closes && acl.check().is_ok() && !own.implies(acl)
            }));
        }
        needed.sort_unstable();
        needed.dedup();
        count += rights::create_acls(client, needed)?;
    }
    Ok(count)
}
