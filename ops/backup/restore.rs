//! Restores a backup into a running cluster.
//!
//! A topic is restored as a mirror of the files: it is read-only while it gets its batches, and
//! then it is switched like a mirror in a failover. Its label names the backup. So the cluster
//! holds all progress, and the same request continues a restore that was interrupted.
//!
//! A restore only adds. It replaces no topic, user, setting or committed offset.

mod cut;
mod plan;
mod request;
mod topics;

use std::collections::BTreeSet;

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::error::ClientError;

use crate::cluster::groups::{self, TopicNames};
use crate::cluster::settings;
use crate::cluster::{connect, rights, tenant_of, tenants};
use crate::manifest::{Contents, SavedGroup, SavedOffset};
use crate::notes::{Notes, RestoreFailure};
use crate::repository::Repository;
use crate::{BackupError, Connector, Observer};
use plan::Target;
pub use request::{Part, RestoreReport, RestoreRequest, RestoredTopic, TopicState};

/// Restores a backup at the same offsets.
///
/// # Errors
/// After [`BackupError::Interrupted`], the same request continues. After any other error, the
/// cluster is unchanged.
pub fn restore(
    repository: &Repository,
    connector: &dyn Connector,
    request: &RestoreRequest,
    observer: &dyn Observer,
) -> Result<RestoreReport, BackupError> {
    if request.new_name.is_some() && request.topics.len() != 1 {
        return Err(BackupError::Invalid(
            "a new name needs exactly one topic".to_owned(),
        ));
    }
    let restore = Restore {
        request,
        connector,
        observer,
    };
    let mut tally = Tally {
        notes: Notes::new(observer),
        added: [0; Part::ALL.len()],
        tenants: 0,
    };
    let manifest = restore.choose_backup(repository, &mut tally.notes)?;
    let mut client = connect(connector)?;
    let mut targets = restore.plan(&mut client, repository, &manifest, &mut tally.notes)?;
    if !request.dry_run {
        observer.restoring(&manifest.summary);
        let done = restore.carry_out(
            &mut client,
            repository,
            &manifest.contents,
            &mut targets,
            &mut tally,
        );
        done.map_err(|error| BackupError::Interrupted(Box::new(error)))?;
    }
    Ok(RestoreReport {
        id: manifest.summary.id.clone(),
        topics: targets
            .into_iter()
            .map(|target| restore.outcome(target))
            .collect(),
        added: Part::ALL.into_iter().zip(tally.added).collect(),
        tenants: tally.tenants,
        warnings: tally.notes.warnings,
        failures: tally.notes.failures,
    })
}

/// What a restore has done so far.
struct Tally<'o> {
    notes: Notes<'o>,
    /// How many of each [`Part`] were added.
    added: [usize; Part::ALL.len()],
    /// How many tenants were created.
    tenants: usize,
}

impl Tally<'_> {
    /// A refusal concerns only this part. Any other error ends the restore.
    fn count(&mut self, part: Part, added: Result<usize, ClientError>) -> Result<(), BackupError> {
        match added {
            Ok(added) => self.added[part as usize] += added,
            Err(cause @ ClientError::Refused { .. }) => {
                self.notes.fail(RestoreFailure::Refused { part, cause });
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

/// One run of a request.
struct Restore<'r> {
    request: &'r RestoreRequest,
    connector: &'r dyn Connector,
    observer: &'r dyn Observer,
}

impl Restore<'_> {
    /// Whether this restore includes a part. That of chosen topics has only their group offsets.
    fn has(&self, part: Part) -> bool {
        let is_included = self.request.topics.is_empty()
            || (part == Part::Groups && self.request.new_name.is_none());
        is_included && !self.request.skip.contains(&part)
    }

    fn carry_out(
        &self,
        client: &mut Client,
        repository: &Repository,
        contents: &Contents,
        targets: &mut [Target<'_>],
        tally: &mut Tally<'_>,
    ) -> Result<(), BackupError> {
        // First, because they are the defaults of the topics.
        if self.has(Part::Settings) {
            tally.count(
                Part::Settings,
                settings::add(client, ConfigOwner::Cluster, "", &contents.settings),
            )?;
        }
        // An error ends the restore: without its tenant, a user would belong to the default one.
        if self.request.topics.is_empty() {
            tally.tenants = tenants::add(client, &contents.tenants)?;
        }
        for target in targets.iter_mut() {
            if self.waits_for_tenant(target) {
                self.validate(client, target, &mut tally.notes)?;
            }
        }
        if self.has(Part::Users) {
            tally.count(Part::Users, rights::add_users(client, &contents.users))?;
        }
        if self.has(Part::Acls) {
            tally.count(Part::Acls, rights::add_acls(client, &contents.acls))?;
            for tenant in contents.tenants.iter().filter(|one| !one.acls.is_empty()) {
                let mut within = tenants::connect_within(self.connector, &tenant.id)?;
                tally.count(Part::Acls, rights::add_acls(&mut within, &tenant.acls))?;
            }
        }
        topics::create(client, targets, &mut tally.notes)?;
        self.fill(repository, targets, tally)?;
        // Before the switch, so that a group has its offsets when the topic gets new records.
        if self.has(Part::Groups) {
            self.restore_groups(client, contents, targets, tally)?;
        }
        self.switch(targets, &mut tally.notes)?;
        // Last, because they could slow the restore down, or refuse a part of it.
        if self.has(Part::Quotas) {
            tally.count(Part::Quotas, rights::add_quotas(client, &contents.quotas))?;
            tally.count(Part::Quotas, tenants::add_quotas(client, &contents.tenants))?;
        }
        Ok(())
    }

    fn restore_groups(
        &self,
        client: &mut Client,
        contents: &Contents,
        targets: &[Target<'_>],
        tally: &mut Tally<'_>,
    ) -> Result<(), BackupError> {
        let filled = targets.iter().filter(|target| target.is_filled());
        let names: TopicNames = filled.map(|target| target.name.clone()).collect();
        let mut restore = |client: &mut Client, tenant: Option<&str>, groups: &[SavedGroup]| {
            groups.iter().try_for_each(|group| {
                tally.count(
                    Part::Groups,
                    self.restore_group(client, tenant, group, targets, &names),
                )
            })
        };
        restore(client, None, &contents.groups)?;
        for tenant in contents.tenants.iter().filter(|one| !one.groups.is_empty()) {
            let mut chosen = self.request.topics.iter();
            if self.request.topics.is_empty()
                || chosen.any(|name| tenant_of(name) == Some(&tenant.id))
            {
                restore(
                    &mut tenants::connect_within(self.connector, &tenant.id)?,
                    Some(&tenant.id),
                    &tenant.groups,
                )?;
            }
        }
        Ok(())
    }

    /// Returns 1 if the group got anything.
    fn restore_group(
        &self,
        client: &mut Client,
        tenant: Option<&str>,
        group: &SavedGroup,
        targets: &[Target<'_>],
        names: &TopicNames,
    ) -> Result<usize, ClientError> {
        let mut added = 0;
        if self.request.topics.is_empty() {
            added += settings::add(client, ConfigOwner::Group, &group.id, &group.settings)?;
        }
        let target_of = |one: &SavedOffset| {
            let place = targets.binary_search_by(|target| target.saved.name.cmp(&one.topic));
            Some(&targets[place.ok()?]).filter(|target| target.is_filled())
        };
        if !group.offsets.iter().any(|one| target_of(one).is_some()) {
            return Ok(added.min(1));
        }
        let present = groups::offsets(client, tenant, &group.id, names)?;
        let present: BTreeSet<_> = present
            .iter()
            .map(|one| (&one.topic, one.partition))
            .collect();
        for of_topic in group.offsets.chunk_by(|one, next| one.topic == next.topic) {
            let Some(target) = target_of(&of_topic[0]) else {
                continue;
            };
            let missing = of_topic
                .iter()
                .filter(|one| !present.contains(&(&one.topic, one.partition)));
            let clamped = missing.filter_map(|one| {
                let end = *target.ends.get(usize::try_from(one.partition).ok()?)?;
                Some(SavedOffset {
                    offset: one.offset.min(end),
                    ..one.clone()
                })
            });
            let clamped: Vec<_> = clamped.collect();
            groups::commit(client, tenant, &group.id, &clamped)?;
            added += clamped.len();
        }
        Ok(added.min(1))
    }

    fn outcome(&self, target: Target<'_>) -> RestoredTopic {
        let state = match (
            target.was_complete,
            self.request.dry_run,
            target.is_filled(),
        ) {
            (true, ..) => TopicState::RestoredEarlier,
            (_, true, _) => TopicState::Planned,
            (.., true) => TopicState::Restored,
            _ => TopicState::Incomplete,
        };
        RestoredTopic {
            name: target.name,
            partitions: target.saved.partitions.len(),
            state,
            log_ends: target.ends,
            aborted_transactions: target.aborted,
        }
    }
}
