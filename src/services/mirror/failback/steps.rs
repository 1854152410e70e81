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

use super::{
    FailbackTopic, Tail, find_failback_topics, groups, name_taken_over_topics, topics_left_out,
};
use crate::error::{MirrorError, Result};
use crate::operations::{LinkSpec, put};
use crate::options::{LinkOptions, edit_link_options, find_link, latest_mirrors};
use crate::requests::{all_tenants_client, now_ms, qualified_name, tenant_client};
use crate::settings::{LinkSelection, is_schemas_topic, may_use_schemas, tenant_of};
use crate::tail_file::RecordLine;
use crate::views::ViewBases;

/// How long requests to either cluster are retried. A leader election takes less.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// A callback that pauses the stored queries that use a topic which loses records, and reports on
/// the other queries. The map says for each topic that becomes a mirror whether it loses records.
pub type PauseQueries<'a> = &'a dyn Fn(&mut Client, &BTreeMap<&str, bool>) -> Result<()>;

/// A request to make this cluster a mirror of the one that took over from it.
pub struct Failback<'a> {
    /// The link to create here.
    pub name: &'a str,
    /// Where the records go that were never mirrored.
    pub folder: &'a Path,
    /// Formats one such record.
    pub line: RecordLine,
    /// How long to wait for open transactions to end, and for groups to empty.
    pub timeout: Duration,
    /// Whether to change nothing.
    pub dry_run: bool,
    /// Called with each note for the operator.
    pub note: &'a dyn Fn(&str),
    /// Called before anything is cut, also in a dry run.
    pub pause_queries: PauseQueries<'a>,
}

impl Failback<'_> {
    /// Runs the failback, and returns the number of topics. Adds to `tails` what each partition
    /// loses, even if a later step fails.
    ///
    /// # Errors
    /// If the other cluster has taken over nothing, or a step fails. The failback may be run again.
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
        let client = &mut all_tenants_client(client)?;
        let mut new_source = crate::source::connect(settings, &security.client_security()?)?;
        for side in [&mut *client, &mut new_source] {
            side.set_patience(RETRY_TIMEOUT);
        }
        let spec = &LinkSpec {
            settings: name_taken_over_topics(settings, client, &mut new_source)?,
            security: spec.security.clone(),
            is_paused: spec.is_paused,
        };
        let selection = spec.settings.selection()?;
        let topics = find_failback_topics(client, &mut new_source, name, &selection)?;
        if topics.is_empty() {
            return Err(MirrorError::Conflict(format!(
                "{} has taken over no topic from this cluster; run failback on the old source, with the new one as --source",
                settings.source
            )));
        }
        for topic in topics_left_out(client, &selection, &topics)? {
            (self.note)(&format!(
                "topic {topic} stays as it is, and is no mirror: {} has not taken it over from this cluster",
                settings.source
            ));
        }
        self.check_remaining_topics(client, &mut new_source, &selection, &topics)?;
        put(client, name, spec, self.dry_run)?;
        self.convert_to_mirrors(client, &mut new_source, &topics, tails)?;
        Ok(topics.len())
    }

    /// Warns about the tenants that do not fail back, and about the topics that stay writable here
    /// while their registry becomes read-only. Fails if such a topic could lose its schemas, unless
    /// the user has named the schemas topic.
    fn check_remaining_topics(
        &self,
        client: &mut Client,
        new_source: &mut Client,
        selection: &LinkSelection,
        topics: &[FailbackTopic],
    ) -> Result<()> {
        let mut view = client.metadata(None)?;
        view.topics.retain(|it| !it.is_view());
        let source_mirrors = latest_mirrors(new_source, false)?;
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
            .filter(|it| is_schemas_topic(&it.own.name) && !it.is_cut)
        {
            let name = &*schemas.own.name;
            let link = find_link(&source_mirrors, &schemas.successor.source.link);
            let earlier = link
                .and_then(LinkOptions::from_link)
                .and_then(|it| it.settings.selection())
                .ok();
            let was_selected = |topic: &str| {
                earlier.as_ref().map_or_else(
                    || topics.iter().any(|it| &*it.own.name == topic),
                    |it| it.has_topic(topic),
                )
            };
            let Some(dependent_topic) = view.topics.iter().map(|it| &*it.name).find(|it| {
                may_use_schemas(it, name) && !(selection.has_topic(it) && was_selected(it))
            }) else {
                continue;
            };
            if !selection.spells_out(name)
                && schemas
                    .find_tails(client, new_source)?
                    .iter()
                    .any(Tail::loses_records)
            {
                return Err(MirrorError::Conflict(format!(
                    "{name} has schemas that the source lacks, and topic {dependent_topic} stays here and may need them; keep them with --exclude {name}, or give them up by adding {name} to --topics"
                )));
            }
            (self.note)(&format!(
                "the registry in {name} takes no change until a promotion, also for topic {dependent_topic}"
            ));
        }
        Ok(())
    }

    /// Freezes the topics, saves their tails, moves their readers back, and cuts the topics. Adds
    /// each partition's tail to `all`.
    fn convert_to_mirrors(
        &self,
        client: &mut Client,
        new_source: &mut Client,
        topics: &[FailbackTopic],
        all: &mut Vec<Tail>,
    ) -> Result<()> {
        let uncut = || topics.iter().filter(|topic| !topic.is_cut);
        let earlier = topics.iter().filter(|topic| topic.is_cut).count();
        if earlier > 0 {
            (self.note)(&format!(
                "an earlier run has cut {}; what it saved is in the folder of its --save-to, by default {}-tail",
                count(earlier as u64, "topic"),
                self.name
            ));
        }
        if self.dry_run {
            for topic in uncut() {
                all.extend(topic.find_tails(client, new_source)?);
            }
            return self.move_readers(client, all);
        }
        edit_link_options(client, self.name, |options, _| {
            // A link that has ended starts afresh. A new `created_ms` voids its stored status.
            if options.ending.is_some() {
                options.ending = None;
                options.created_ms = now_ms();
                options.job = None;
                options.inherits_topics = false;
                options.is_paused = false;
            }
            Ok(())
        })?;
        for topic in uncut() {
            topic.freeze(client)?;
        }
        let mut tail_ranges = Vec::new();
        for topic in uncut() {
            topic.await_transactions_end(client, self.timeout)?;
            let mut tails = topic.find_tails(client, new_source)?;
            topic.save_tails(client, new_source, &mut tails, self)?;
            tail_ranges.push(all.len()..all.len() + tails.len());
            all.extend(tails);
        }
        // The readers move before the cuts, because a second run skips the topics that are cut.
        self.move_readers(client, all)?;
        for (topic, range) in uncut().zip(tail_ranges) {
            self.cut_topic(client, topic, &all[range])?;
        }
        for topic in topics {
            client.settle_mirror(&topic.own.name)?;
        }
        Ok(())
    }

    /// Cuts a topic. A schemas topic that loses records is deleted and created again, if possible.
    fn cut_topic(&self, client: &mut Client, topic: &FailbackTopic, tails: &[Tail]) -> Result<()> {
        if is_schemas_topic(&topic.own.name)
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

    /// Moves groups back to the cuts, and pauses queries. They would otherwise skip the new records
    /// that get the removed offsets.
    fn move_readers(&self, client: &mut Client, tails: &[Tail]) -> Result<()> {
        let views = ViewBases::of_cluster(client)?;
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
        for (view, base) in views.pairs() {
            if let Some(loses_records) = topics.get(base).copied() {
                topics.insert(view, loses_records);
            }
        }
        for tenant in topics
            .keys()
            .map(|name| tenant_of(name))
            .inserted::<BTreeSet<_>>()
        {
            let client = match tenant {
                Some(id) => &mut tenant_client(client, id)?,
                None => &mut *client,
            };
            for beyond in groups::find_beyond_cuts(client, tenant, &ends, &views)? {
                (self.note)(&format!(
                    "group {:?} has read beyond the cut in {}; it moves back once it has no members here",
                    qualified_name(tenant, &beyond.group.id),
                    count(beyond.cuts.len() as u64, "partition")
                ));
                if !self.dry_run {
                    groups::move_back(client, &beyond, self.timeout).map_err(|why| {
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
