//! The steps of a failback, in the order that survives a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use streambus_settings::units::count;

use super::{Return, Tail, groups, left_out, naming_returns, returns};
use crate::error::{MirrorError, Result};
use crate::operations::{LinkSpec, put};
use crate::options::{LinkOptions, edit, find, latest};
use crate::requests::{across_tenants, full_name, now_ms, within_tenant};
use crate::settings::{Selection, holds_schemas, tenant_of, uses_schemas};
use crate::tail_file::RecordLine;

/// Longer than an election, on either side.
const PATIENCE: Duration = Duration::from_secs(30);

/// Pauses the stored queries that use a topic which loses records, and reports on the others. It
/// gets each topic that becomes a mirror, and whether it loses any.
pub type PauseQueries<'a> = &'a dyn Fn(&mut Client, &BTreeMap<&str, bool>) -> Result<()>;

/// A request to make this cluster a mirror of the one that took over from it.
pub struct Failback<'a> {
    /// The link to create here.
    pub name: &'a str,
    /// Where the records go that were never mirrored.
    pub folder: &'a Path,
    /// How such a record is written.
    pub line: RecordLine,
    /// How long to wait for open transactions to end, and for groups to empty.
    pub timeout: Duration,
    /// Whether to change nothing.
    pub dry_run: bool,
    /// Gets what the operator should know.
    pub note: &'a dyn Fn(&str),
    /// Called before anything is cut, also in a dry run.
    pub pause_queries: PauseQueries<'a>,
}

impl Failback<'_> {
    /// Returns the number of topics. `tails` gets the cuts, also those before a failure.
    ///
    /// # Errors
    /// If the other cluster has taken over nothing, or a step fails. It may be run again.
    pub fn run(
        &self,
        client: &mut Client,
        spec: &LinkSpec,
        tails: &mut Vec<Tail>,
    ) -> Result<usize> {
        let name = self.name;
        let settings = &spec.settings;
        let security = spec.security.clone().unwrap_or_default();
        settings.check(name)?;
        let client = &mut across_tenants(client)?;
        let mut other = crate::source::connect(settings, &security.for_client()?)?;
        for side in [&mut *client, &mut other] {
            side.set_patience(PATIENCE);
        }
        let spec = &LinkSpec {
            settings: naming_returns(settings, client, &mut other)?,
            security: spec.security.clone(),
            is_paused: spec.is_paused,
        };
        let selection = spec.settings.selection()?;
        let topics = returns(client, &mut other, (name, &selection))?;
        if topics.is_empty() {
            return Err(MirrorError::Conflict(format!(
                "{} has taken over no topic from this cluster; run failback on the old source, with the new one as --source",
                settings.source
            )));
        }
        for topic in left_out(client, &selection, &topics)? {
            (self.note)(&format!(
                "topic {topic} stays as it is, and is no mirror: {} has not taken it over from this cluster",
                settings.source
            ));
        }
        self.check_neighbours(client, &mut other, &selection, &topics)?;
        put(client, name, spec, self.dry_run)?;
        self.turn(client, &mut other, &topics, tails)?;
        Ok(topics.len())
    }

    /// Looks at what stays writable here: the topics of tenants, and those that share a registry.
    fn check_neighbours(
        &self,
        client: &mut Client,
        other: &mut Client,
        selection: &Selection,
        topics: &[Return],
    ) -> Result<()> {
        let view = client.metadata(None)?;
        let theirs = latest(other, false)?;
        let tenants: BTreeSet<_> = view
            .topics
            .iter()
            .filter_map(|it| tenant_of(&it.name))
            .inserted();
        for id in tenants
            .into_iter()
            .filter(|id| !selection.tenants.matches(id))
        {
            (self.note)(&format!(
                "tenant {id} stays as it is: --tenants does not match it"
            ));
        }
        for schemas in topics
            .iter()
            .filter(|it| holds_schemas(&it.own.name) && !it.is_cut)
        {
            let name = &*schemas.own.name;
            let link = find(&theirs, &schemas.other.source.link);
            let earlier = link
                .and_then(LinkOptions::of)
                .and_then(|it| it.settings.selection())
                .ok();
            let was_selected = |topic: &str| {
                earlier.as_ref().map_or_else(
                    || topics.iter().any(|it| &*it.own.name == topic),
                    |it| it.has_topic(topic),
                )
            };
            let Some(user) = view.topics.iter().map(|it| &*it.name).find(|it| {
                uses_schemas(it, name) && !(selection.has_topic(it) && was_selected(it))
            }) else {
                continue;
            };
            if !selection.names(name)
                && schemas
                    .tails(client, other)?
                    .iter()
                    .any(Tail::loses_records)
            {
                return Err(MirrorError::Conflict(format!(
                    "{name} has schemas that the source lacks, and topic {user} stays here and may need them; keep them with --exclude {name}, or give them up by adding {name} to --topics"
                )));
            }
            (self.note)(&format!(
                "the registry in {name} takes no change until a promotion, also for topic {user}"
            ));
        }
        Ok(())
    }

    fn turn(
        &self,
        client: &mut Client,
        other: &mut Client,
        topics: &[Return],
        all: &mut Vec<Tail>,
    ) -> Result<()> {
        let left = || topics.iter().filter(|topic| !topic.is_cut);
        let earlier = topics.iter().filter(|topic| topic.is_cut).count();
        if earlier > 0 {
            (self.note)(&format!(
                "an earlier run has cut {}; what it saved is in the folder of its --save-to, by default {}-tail",
                count(earlier as u64, "topic"),
                self.name
            ));
        }
        if self.dry_run {
            left()
                .try_for_each(|topic| topic.tails(client, other).map(|tails| all.extend(tails)))?;
            return self.move_readers(client, all);
        }
        edit(client, self.name, |options, _| {
            // What the link saw before its switch no longer holds.
            if options.ending.is_some() {
                (options.created_ms, options.job, options.inherits_topics) =
                    (now_ms(), None, false);
            }
            // A pause from before the switch is over too.
            options.is_paused &= options.ending.take().is_none();
            Ok(())
        })?;
        left().try_for_each(|topic| topic.freeze(client))?;
        let mut places = Vec::new();
        for topic in left() {
            topic.await_rest(client, self.timeout)?;
            let mut tails = topic.tails(client, other)?;
            topic.save((client, other), &mut tails, self)?;
            places.push(all.len()..all.len() + tails.len());
            all.extend(tails);
        }
        // Before the cuts, because a second run no longer knows them.
        self.move_readers(client, all)?;
        for (topic, place) in left().zip(places) {
            self.cut(client, topic, &all[place])?;
        }
        Ok(topics
            .iter()
            .try_for_each(|topic| client.settle_mirror(&topic.own.name).map(drop))?)
    }

    fn cut(&self, client: &mut Client, topic: &Return, tails: &[Tail]) -> Result<()> {
        if holds_schemas(&topic.own.name)
            && tails.iter().any(|tail| tail.anew || tail.loses_records())
        {
            match topic.recreate(client) {
                Err(error)
                    if matches!(
                        error.code(),
                        Some(
                            ErrorCode::TopicDeletionDisabled | ErrorCode::TopicAuthorizationFailed
                        )
                    ) =>
                {
                    (self.note)(&format!(
                        "restart this cluster's nodes, so that every registry forgets the removed schemas; their topic could not be deleted: {error}"
                    ));
                }
                recreated => return recreated,
            }
        }
        topic.cut_at(client, tails)
    }

    /// Keeps groups and queries from skipping the records that get the removed offsets.
    fn move_readers(&self, client: &mut Client, tails: &[Tail]) -> Result<()> {
        let mut topics = BTreeMap::new();
        for tail in tails {
            *topics.entry(&*tail.topic).or_default() |= tail.loses_records();
            if tail.anew {
                (self.note)(&format!(
                    "{}-{} is copied anew, because compaction or retention may have passed the cut",
                    tail.topic, tail.partition
                ));
            }
        }
        let shortened = tails.iter().filter(|tail| tail.cut < tail.end);
        let ends = shortened.map(|it| {
            (
                TopicPartition::new(&*it.topic, it.partition),
                Offset(it.cut),
            )
        });
        let ends = ends.collect();
        for tenant in topics
            .keys()
            .map(|name| tenant_of(name))
            .inserted::<BTreeSet<_>>()
        {
            let client = match tenant {
                Some(id) => &mut within_tenant(client, id)?,
                None => &mut *client,
            };
            for (group, cuts) in groups::beyond(client, tenant, &ends)? {
                (self.note)(&format!(
                    "group {:?} has read beyond the cut in {}; it moves back once it has no members here",
                    full_name(tenant, &group.id),
                    count(cuts.len() as u64, "partition")
                ));
                if !self.dry_run {
                    groups::move_back(client, (&group, &cuts), self.timeout).map_err(|why| {
                        MirrorError::Conflict(format!(
                            "{why}; the topics stay read-only and uncut until you run this again"
                        ))
                    })?;
                }
            }
        }
        (self.pause_queries)(client, &topics)
    }
}
