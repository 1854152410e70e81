//! Restores a backup into a running cluster.
//!
//! A topic is restored as a mirror of the files: it is read-only while it gets its batches, and
//! then it is switched like a mirror in a failover. Its label names the backup. So the cluster
//! holds all progress, and the same request continues a restore that was interrupted.
//!
//! A restore only adds. It replaces no topic, user, setting or committed offset. Before it changes
//! anything, `scope`, `access` and `schemas` refuse what would do harm even so.

pub(crate) mod access;
mod conflicts;
mod creation;
mod cut;
mod lineage;
mod permissions;
pub(crate) mod plan;
mod request;
mod rewind;
mod schemas;
mod scope;
pub(crate) mod topics;
mod views;

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::error::{ClientError, Refusal};
use streambus_mirror::ViewBases;
use streambus_proto::inserted::Inserted;
use streambus_settings::table::changeable_broker;
use streambus_streams::{QueryError, RefusalKind, recovery};

use crate::cluster::groups::TopicNames;
use crate::cluster::{
    connect, group_name, groups, rights, settings, share_groups, tenant_of, tenants,
};
use crate::manifest::{Contents, SavedGroup, SavedOffset};
use crate::notes::{Notes, RestoreFailure};
use crate::repository::Repository;
use crate::{BackupError, Connector, Observer, Warning};
use plan::Target;
use scope::Occupancy;
use views::ViewTarget;

pub use request::{Part, RestoreReport, RestoreRequest, RestoredTopic, TopicState};
pub use schemas::{SchemaConflict, export_schemas};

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
    request.check()?;
    let mut restore = Restore::new(request, connector, observer);
    let mut tally = Tally {
        notes: Notes::new(observer),
        added: [0; Part::ALL.len()],
        tenants: 0,
    };
    let manifest = restore.choose_backup(repository, &mut tally.notes)?;
    let mut client = connect(connector)?;
    let mut targets = restore.plan(&mut client, repository, &manifest, &mut tally.notes)?;
    let contents = &manifest.contents;
    let mut views = restore.plan_views(&mut client, contents, &targets, &mut tally.notes)?;
    restore.check_access(&mut client, &manifest, &access::created(&targets, &views))?;
    restore.check_scope(&mut client, &manifest, &targets)?;
    restore.name_conflicts(&mut client, contents, &targets, &mut tally.notes)?;
    if request.dry_run {
        restore.restore_queries(&mut client, contents, &targets, &views, &mut tally);
    } else {
        observer.restoring(&manifest.summary);
        let done = restore.carry_out(
            &mut client,
            repository,
            contents,
            &mut targets,
            &mut views,
            &mut tally,
        );
        done.map_err(|error| BackupError::Interrupted(Box::new(error)))?;
    }
    Ok(RestoreReport {
        id: manifest.summary.id.clone(),
        topics: targets
            .into_iter()
            .map(|target| restore.outcome(target))
            .chain(views.into_iter().map(ViewTarget::outcome))
            .collect(),
        added: Part::ALL.into_iter().zip(tally.added).collect(),
        selected: Part::ALL
            .into_iter()
            .filter(|part| restore.has(*part))
            .map(|part| (part, restore.count_of(part, contents)))
            .collect(),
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

/// The topics and views of a restore in which groups can get offsets.
struct FilledLogs<'a> {
    /// By name.
    logs: BTreeMap<&'a str, FilledLog<'a>>,
    names: TopicNames,
    views: ViewBases,
}

#[derive(Clone, Copy)]
struct FilledLog<'a> {
    /// Where the restored records of each partition end.
    ends: &'a [i64],
    /// Whether it was in use before this run.
    was_complete: bool,
}

impl<'a> FilledLogs<'a> {
    fn new(targets: &'a [Target<'_>], views: &'a [ViewTarget<'_>]) -> FilledLogs<'a> {
        let of_topics = targets
            .iter()
            .map(|it| (&*it.name, &*it.ends, it.was_complete));
        let of_views = views.iter().map(|it| {
            let was_complete = it.state == TopicState::RestoredEarlier;
            (&*it.name, &*it.ends, was_complete)
        });
        let logs: BTreeMap<_, _> = of_topics
            .chain(of_views)
            .filter(|(_, ends, _)| !ends.is_empty())
            .map(|(name, ends, was_complete)| (name, FilledLog { ends, was_complete }))
            .inserted();
        FilledLogs {
            names: logs.keys().map(ToString::to_string).inserted(),
            views: views.iter().map(|it| (&*it.name, &*it.base)).collect(),
            logs,
        }
    }
}

/// One run of a request.
struct Restore<'r> {
    request: &'r RestoreRequest,
    connector: &'r dyn Connector,
    observer: &'r dyn Observer,
    /// Known once the scope is checked.
    occupancy: Occupancy,
}

impl<'r> Restore<'r> {
    fn new(
        request: &'r RestoreRequest,
        connector: &'r dyn Connector,
        observer: &'r dyn Observer,
    ) -> Self {
        Restore {
            request,
            connector,
            observer,
            occupancy: Occupancy::default(),
        }
    }

    /// Whether this restore includes a part. That of chosen topics has only their group offsets.
    fn has(&self, part: Part) -> bool {
        let is_included = self.request.topics.is_empty()
            || (part == Part::Groups && self.request.new_name.is_none());
        let is_allowed = !self.occupancy.guards(part) || self.request.bring.contains(&part);
        is_included && is_allowed && !self.request.skip.contains(&part)
    }

    /// In a cluster that is in use, a group may read other topics too.
    fn has_group_settings(&self) -> bool {
        self.request.topics.is_empty()
            && (self.occupancy == Occupancy::Empty || self.has(Part::Settings))
    }

    fn carry_out(
        &self,
        client: &mut Client,
        repository: &Repository,
        contents: &Contents,
        targets: &mut Vec<Target<'_>>,
        views: &mut [ViewTarget<'_>],
        tally: &mut Tally<'_>,
    ) -> Result<(), BackupError> {
        // First, because they are the defaults of the topics.
        if self.has(Part::Settings) {
            let added = add_cluster_settings(client, contents, &mut tally.notes);
            tally.count(Part::Settings, added)?;
        }
        // An error ends the restore: without its tenant, a user would belong to the default one.
        if self.request.topics.is_empty() {
            // A tenant that a cluster in use has deleted comes back only for a reason.
            let takes_all = self.occupancy == Occupancy::Empty || !self.request.bring.is_empty();
            let needed: BTreeSet<_> = targets
                .iter()
                .filter_map(|it| tenant_of(&it.name))
                .inserted();
            let saved = contents.tenants.iter();
            let saved = saved.filter(|it| takes_all || needed.contains(&*it.id));
            tally.tenants = tenants::add(client, saved)?;
        }
        for target in targets.iter_mut() {
            if self.waits_for_tenant(target)
                && let Some(cause) = self.validate(client, target, &mut tally.notes)?
            {
                target.refuse(cause, &mut tally.notes);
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
        let created = access::created(targets, views);
        tally.added[Part::Acls as usize] += self.close_topics(client, contents, &created)?;
        self.create_topics(client, targets, &mut tally.notes)?;
        topics::prepare(client, targets, &mut tally.notes)?;
        self.fill(repository, client.mirror_bytes_max()?, targets, tally)?;
        // Before the switch, because a second run brings no views of a complete topic.
        views::create(client, views, targets, &mut tally.notes)?;
        // Before the switch, so that a group has its offsets when the topic gets new records.
        if self.has(Part::Groups) {
            self.restore_groups(client, contents, &FilledLogs::new(targets, views), tally)?;
        }
        self.switch(targets, &mut tally.notes)?;
        self.restore_queries(client, contents, targets, views, tally);
        // Last, because they could slow the restore down, or refuse a part of it.
        if self.has(Part::Quotas) {
            tally.count(Part::Quotas, rights::add_quotas(client, &contents.quotas))?;
            tally.count(Part::Quotas, tenants::add_quotas(client, &contents.tenants))?;
        }
        Ok(())
    }

    fn count_of(&self, part: Part, contents: &Contents) -> usize {
        let tenants = contents.tenants.iter();
        let chosen = &self.request.topics;
        let is_chosen = |group: &&SavedGroup| {
            chosen.is_empty() || group.offsets.iter().any(|one| chosen.contains(&one.topic))
        };
        match part {
            Part::Groups => tenants
                .flat_map(|one| &one.groups)
                .chain(&contents.groups)
                .filter(is_chosen)
                .count(),
            Part::Settings => contents.settings.len(),
            Part::Users => contents.users.len(),
            Part::Acls => contents.acls.len() + tenants.map(|one| one.acls.len()).sum::<usize>(),
            Part::Quotas => {
                contents.quotas.len() + tenants.filter(|one| !one.quotas.is_empty()).count()
            }
            Part::Queries => contents.queries.len(),
        }
    }

    /// A query continues only if all its topics are those of the backup.
    fn restore_queries(
        &self,
        client: &mut Client,
        contents: &Contents,
        targets: &[Target<'_>],
        views: &[ViewTarget<'_>],
        tally: &mut Tally<'_>,
    ) {
        let target = |name: &String| {
            if let Some(view) = views.iter().find(|view| view.name == *name) {
                // A second run can still bring a view whose base is incomplete.
                let is_lost =
                    |base: &Target<'_>| view.state == TopicState::Refused && base.is_filled();
                return view.base_among(targets).filter(|base| !is_lost(base));
            }
            targets
                .binary_search_by(|one| one.saved.name.cmp(name))
                .ok()
                .map(|place| &targets[place])
        };
        for query in contents.queries.iter().filter(|_| self.has(Part::Queries)) {
            let name = query.name.clone();
            let topics = || query.sources.iter().chain(&query.outputs);
            // An earlier run's query may have written to its sink, before its state was deleted.
            let has_new_output = query
                .outputs
                .iter()
                .filter_map(target)
                .any(|one| one.creation.is_some());
            let is_other = |topic: &&String| {
                target(topic).is_none_or(|one| {
                    has_new_output && one.was_complete && query.outputs.contains(topic)
                })
            };
            let flaw = query.flaw.clone().or_else(|| {
                topics()
                    .find(is_other)
                    .map(|topic| format!("topic {topic} was not restored together with its state"))
            });
            let imported = if self.request.dry_run {
                Ok(true)
            } else if topics().filter_map(target).all(Target::is_filled) {
                recovery::import(client, query.definition.clone(), flaw.clone())
            } else {
                Err(QueryError {
                    kind: RefusalKind::Conflict,
                    message: "one of its topics is incomplete".to_owned(),
                })
            };
            tally.added[Part::Queries as usize] +=
                usize::from(imported == Ok(true) && !self.request.dry_run);
            match (imported, flaw) {
                (Err(cause), _) => tally.notes.fail(RestoreFailure::Query { name, cause }),
                (Ok(true), Some(reason)) => tally.notes.warn(Warning::QueryPaused { name, reason }),
                (Ok(_), _) => {}
            }
        }
    }

    fn restore_groups(
        &self,
        client: &mut Client,
        contents: &Contents,
        restored: &FilledLogs<'_>,
        tally: &mut Tally<'_>,
    ) -> Result<(), BackupError> {
        let mut restore = |client: &mut Client, tenant: Option<&str>, groups: &[SavedGroup]| {
            groups.iter().try_for_each(|group| {
                let moved = Self::restore_group(client, tenant, group, restored, &mut tally.notes);
                let set = if self.has_group_settings() {
                    add_group_settings(client, tenant, group, &mut tally.notes)
                } else {
                    Ok(0)
                };
                let added = moved.and_then(|moved| Ok((moved + set?).min(1)));
                tally.count(Part::Groups, added)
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

    /// Returns 0 if the group got no position.
    fn restore_group(
        client: &mut Client,
        tenant: Option<&str>,
        group: &SavedGroup,
        restored: &FilledLogs<'_>,
        notes: &mut Notes<'_>,
    ) -> Result<usize, ClientError> {
        let mut added = 0;
        let FilledLogs { logs, names, views } = restored;
        let filled = |name: &str| logs.get(name).copied();
        let target_of = |one: &SavedOffset| filled(&one.topic);
        let is_share = group.share_topics.is_some();
        let mut subscribed = group.share_topics.iter().flatten();
        if !subscribed.any(|(name, _)| filled(name).is_some())
            && !group.offsets.iter().any(|one| target_of(one).is_some())
        {
            return Ok(0);
        }
        let present = if is_share {
            share_groups::save(client, tenant, &group.id, names)?.offsets
        } else {
            groups::offsets(client, tenant, &group.id, names)?
        };
        let present: BTreeMap<_, _> = present
            .iter()
            .map(|one| ((&one.topic, one.partition), one.offset))
            .inserted();
        for of_topic in group.offsets.chunk_by(|one, next| one.topic == next.topic) {
            let Some(target) = target_of(&of_topic[0]) else {
                continue;
            };
            let is_ahead =
                |one: &SavedOffset| present.get(&(&one.topic, one.partition)) > Some(&one.offset);
            if !target.was_complete && of_topic.iter().any(is_ahead) {
                notes.warn(Warning::Differs(format!(
                    "the position of group {:?} in {}",
                    group.id, of_topic[0].topic
                )));
            }
            if is_share {
                continue;
            }
            let missing = of_topic
                .iter()
                .filter(|one| !present.contains_key(&(&one.topic, one.partition)));
            let clamped = missing.filter_map(|one| {
                let end = *target.ends.get(usize::try_from(one.partition).ok()?)?;
                Some(SavedOffset {
                    offset: one.offset.min(end),
                    ..one.clone()
                })
            });
            let clamped: Vec<_> = clamped.collect();
            groups::commit(client, tenant, &group.id, &clamped, views)?;
            added += clamped.len();
        }
        if is_share {
            return share_groups::add(client, tenant, group, |name| Some(filled(name)?.ends));
        }
        Ok(added)
    }

    fn outcome(&self, target: Target<'_>) -> RestoredTopic {
        let state = match (
            target.was_complete,
            self.request.dry_run,
            target.is_filled(),
        ) {
            (true, ..) => TopicState::RestoredEarlier,
            _ if target.is_refused => TopicState::Refused,
            (_, true, _) => TopicState::Planned,
            (.., true) => TopicState::Restored,
            _ => TopicState::Incomplete,
        };
        RestoredTopic {
            name: target.name,
            view_of: None,
            partitions: target.saved.partitions.len(),
            state,
            log_ends: target.ends,
            aborted_transactions: target.aborted,
        }
    }
}

fn add_cluster_settings(
    client: &mut Client,
    contents: &Contents,
    notes: &mut Notes<'_>,
) -> Result<usize, ClientError> {
    let refused = |name: &str, refusal: Refusal| {
        let part = Part::Settings;
        let cause = refusal.of(format!("{name} of the cluster"));
        // Kafka has settings that mean nothing here.
        if changeable_broker(name).is_err() {
            notes.warn(Warning::SettingLeftOut(cause));
        } else {
            notes.fail(RestoreFailure::Refused { part, cause });
        }
    };
    settings::add(
        client,
        (ConfigOwner::Cluster, ""),
        &contents.settings,
        refused,
    )
}

fn add_group_settings(
    client: &mut Client,
    tenant: Option<&str>,
    group: &SavedGroup,
    notes: &mut Notes<'_>,
) -> Result<usize, ClientError> {
    let refused = |name: &str, refusal: Refusal| {
        notes.fail(RestoreFailure::Refused {
            part: Part::Groups,
            cause: refusal.of(format!(
                "{name} of group {:?}",
                group_name(tenant, &group.id)
            )),
        });
    };
    settings::add(
        client,
        (ConfigOwner::Group, &group.id),
        &group.settings,
        refused,
    )
}
