//! The steps of a failback, in the order that survives a crash.

use std::path::Path;
use std::time::Duration;

use streambus_client::blocking::Client;
use streambus_settings::units::count;

use super::{RecordLine, Return, Tail, groups, left_out, returns};
use crate::error::{MirrorError, Result};
use crate::operations::{LinkSpec, put};
use crate::options::edit;
use crate::settings::SCHEMAS_TOPIC;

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
        let (name, settings) = (self.name, &spec.settings);
        let security = spec.security.clone().unwrap_or_default();
        let selection = settings.selection()?;
        let mut other = crate::source::connect(&settings.source, &security.for_client()?)?;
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
        put(client, name, spec, self.dry_run)?;
        self.turn(client, &topics, tails)?;
        if tails
            .iter()
            .any(|tail| tail.topic == SCHEMAS_TOPIC && tail.cut < tail.end)
        {
            (self.note)(&format!(
                "{SCHEMAS_TOPIC} loses records; after the failback, restart this cluster's nodes, so that every registry forgets them"
            ));
        }
        Ok(topics.len())
    }

    fn turn(&self, client: &mut Client, topics: &[Return], all: &mut Vec<Tail>) -> Result<()> {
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
            left().try_for_each(|topic| topic.tails(client).map(|tails| all.extend(tails)))?;
            return self.move_groups(client, all);
        }
        edit(client, self.name, |options, _| {
            // A pause from before the switch is over too.
            options.is_paused &= options.ending.take().is_none();
            Ok(())
        })?;
        left().try_for_each(|topic| topic.freeze(client))?;
        let mut places = Vec::new();
        for topic in left() {
            topic.await_rest(client, self.timeout)?;
            let mut tails = topic.tails(client)?;
            topic.save(client, &mut tails, self.folder, self.line)?;
            places.push(all.len()..all.len() + tails.len());
            all.extend(tails);
        }
        // Before the cuts, because a second run no longer knows them.
        self.move_groups(client, all)?;
        for (topic, place) in left().zip(places) {
            topic.cut_at(client, &all[place])?;
        }
        Ok(topics
            .iter()
            .try_for_each(|topic| client.settle_mirror(&topic.own.name).map(drop))?)
    }

    fn move_groups(&self, client: &mut Client, tails: &[Tail]) -> Result<()> {
        for (group, cuts) in groups::beyond(client, tails)? {
            (self.note)(&format!(
                "group {group:?} has read beyond the cut in {}; it moves back once it has no members here",
                count(cuts.len() as u64, "partition")
            ));
            if !self.dry_run {
                groups::move_back(client, (&group, &cuts), self.timeout)?;
            }
        }
        Ok(())
    }
}
