//! The topics that a replay writes to.

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_client::blocking::{Client, LogRanges, NewTopic};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_client::router::Topic;
use streambus_operations::recording::Recording;
use streambus_operations::{ErrorKind, topics};
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::records::Codec;

use super::fit::{RETENTION, TIMESTAMP_TYPE, TargetFit};
use super::preview::{Preview, TopicFacts};
use super::schemas::{SchemaCheck, TopicContext};
use super::{Replay, ReplayTimestamps};
use crate::CliError;
use crate::topic::codecs::prefix_of;
use crate::topic::settings::{
    BATCH_BYTES_DEFAULT, BATCH_BYTES_SETTING, SCHEMA_CONTEXT, TopicSettings,
};

/// Room for the header of a batch, and for the lengths in a record.
const FRAMING_BYTES: usize = 16 << 10;

struct TargetTopic {
    partitions: usize,
    /// `None` if the replay creates it.
    existing: Option<Topic>,
}

pub(super) struct ReplayTargets {
    /// The name of each source's target.
    names: BTreeMap<Arc<str>, Arc<str>>,
    topics: BTreeMap<Arc<str>, TargetTopic>,
    is_one_partition: bool,
    /// Whether the sources and the targets belong to one tenant of one cluster.
    has_one_registry: bool,
}

/// A source of a target.
struct SourceTopic<'p> {
    facts: &'p TopicFacts,
    context: TopicContext,
}

impl ReplayTargets {
    /// Refuses a target that is a source, or that lacks a partition.
    pub(super) fn find(
        flags: &Replay,
        client: &mut Client,
        sources: &[Topic],
        is_same_cluster: bool,
    ) -> Result<ReplayTargets, CliError> {
        // Another login may belong to another tenant, which does not see the sources.
        let mut sees =
            |one: &Topic| topics::find(client, &one.name).is_ok_and(|it| it.id == one.id);
        let has_one_registry =
            !flags.is_elsewhere() || is_same_cluster && sources.first().is_some_and(&mut sees);
        let mut all = ReplayTargets {
            names: BTreeMap::new(),
            topics: BTreeMap::new(),
            is_one_partition: flags.into.is_some(),
            has_one_registry,
        };
        for source in sources {
            let prefix = flags.prefix.as_deref().unwrap_or_default();
            let (name, partitions): (Arc<str>, _) = match &flags.into {
                Some(name) => (name.as_str().into(), 1),
                None => (
                    format!("{prefix}{}", source.name).into(),
                    source.partitions.len(),
                ),
            };
            let existing = match topics::find_stored(client, &name) {
                Err(error) if error.kind == ErrorKind::NotFound => None,
                found => Some(found?),
            };
            if let Some(found) = &existing {
                // A tenant and an operator have different names for a topic. Old Kafka has no ids.
                let is_it = |one: &Topic| {
                    let is_base = has_one_registry && one.view_of.as_ref() == Some(&found.name);
                    is_base
                        || one.id == found.id && (one.id != TopicId::ZERO || one.name == found.name)
                };
                if is_same_cluster && sources.iter().any(is_it) {
                    return Err(CliError::Refused(format!(
                        "the target {name} is a source too; choose another --prefix or --into"
                    )));
                }
                if found.partitions.len() < partitions {
                    return Err(CliError::Refused(format!(
                        "the target {name} has fewer partitions than {}; add them with \
                         `streambus topic alter {name} --partitions={partitions}`",
                        source.name
                    )));
                }
            }
            all.names.insert(source.name.clone(), name.clone());
            let target = TargetTopic {
                partitions,
                existing,
            };
            all.topics.insert(name, target);
        }
        Ok(all)
    }

    /// The current id of each target.
    pub(super) fn ids(&self, client: &mut Client) -> Result<Vec<TopicId>, CliError> {
        let found = self.topics.keys().map(|name| topics::find(client, name));
        found.map(|topic| Ok(topic?.id)).collect()
    }

    /// The target of each partition of the recording.
    pub(super) fn partitions(&self, recording: &Recording) -> Vec<TopicPartition> {
        let target = |(source, _): &(TopicPartition, _)| {
            let index = if self.is_one_partition {
                0
            } else {
                source.index
            };
            TopicPartition::new(self.names[&source.topic].clone(), index)
        };
        recording.ranges.iter().map(target).collect()
    }

    /// The offsets in these partitions of the targets. One that does not exist yet has none.
    pub(super) fn logs(
        &self,
        client: &mut Client,
        partitions: &[TopicPartition],
    ) -> Result<LogRanges, CliError> {
        let empty = |one: &TopicPartition| (one.clone(), Offset(0)..Offset(0));
        let mut logs: LogRanges = partitions.iter().map(empty).collect();
        let exists = |one: &&TopicPartition| self.topics[&one.topic].existing.is_some();
        let existing: Vec<_> = logs.keys().filter(exists).cloned().collect();
        let found = client.log_ranges(&existing, Isolation::ReadUncommitted);
        logs.extend(found.whole()?);
        Ok(logs)
    }

    /// Checks that the records fit and keep their meaning, and creates missing topics. Returns how
    /// to write.
    pub(super) fn prepare(
        &self,
        flags: &Replay,
        reader: &mut Client,
        writer: &mut Client,
        preview: &Preview,
    ) -> Result<ProducerConfig, CliError> {
        let mut config = producer_config(preview);
        let schemas = SchemaCheck {
            flags,
            has_one_registry: self.has_one_registry,
        };
        let mut missing = Vec::new();
        for (name, target) in &self.topics {
            let sources = self.sources_of(name, reader, preview)?;
            let context = if target.existing.is_some() {
                let settings = TopicSettings::read(writer, name)?;
                for fit in self.fits(name, &settings, preview) {
                    fit.check_records(config.codec != Codec::None)?;
                    if flags.timestamps == ReplayTimestamps::Keep {
                        fit.check_timestamps()?;
                        fit.check_retention()?;
                    }
                }
                config.batch_bytes_max = config.batch_bytes_max.min(settings.batch_bytes_max());
                TopicContext::of(name, &settings)
            } else {
                let with_ids = sources.iter().find(|it| !it.facts.schema_ids.is_empty());
                let context = with_ids.unwrap_or(&sources[0]).context.carried_to(name);
                // Another cluster may be Kafka, which has no such setting.
                let is_needed =
                    self.has_one_registry || with_ids.is_some() && !flags.ignore_schemas;
                let carried = context.context.as_deref().filter(|_| is_needed);
                missing.push(new_topic(flags, name, target.partitions, &sources, carried));
                context
            };
            for source in &sources {
                schemas.run(&source.facts.schema_ids, &source.context, &context)?;
            }
        }
        // A topic that cannot be created must not leave the others behind.
        for new in &mut missing {
            topics::create(writer, new, true).map_err(|error| {
                let why = CliError::from(error);
                CliError::Refused(format!("cannot create the target {}: {why}", new.name))
            })?;
            if flags.timestamps == ReplayTimestamps::Keep {
                self.adapt_to_kept_timestamps(writer, new, preview)?;
            }
        }
        for new in missing.iter().filter(|_| !flags.dry_run) {
            topics::create(writer, new, false)?;
            writer.wait_for_topic(&new.name)?;
            eprintln!("created topic {}", new.name);
        }
        Ok(config)
    }

    /// Checks a target before its creation, and gives it the retention that it needs.
    fn adapt_to_kept_timestamps(
        &self,
        client: &mut Client,
        new: &mut NewTopic,
        preview: &Preview,
    ) -> Result<(), CliError> {
        let settings = TopicSettings::of_new(client, new)?;
        let fits = self.fits(&new.name, &settings, preview);
        fits.iter().try_for_each(TargetFit::check_timestamps)?;
        let Some(ms) = fits.iter().filter_map(TargetFit::longer_retention_ms).max() else {
            return Ok(());
        };
        new.configs.push((RETENTION.to_owned(), ms.to_string()));
        topics::create(client, new, true).map(drop).map_err(|error| {
            let name = &new.name;
            let why = CliError::from(error);
            CliError::Refused(format!(
                "the timestamps cannot be kept: the target {name} needs {RETENTION}={ms} for them: {why}"
            ))
        })
    }

    /// There is at least one.
    fn sources_of<'p>(
        &self,
        target: &str,
        client: &mut Client,
        preview: &'p Preview,
    ) -> Result<Vec<SourceTopic<'p>>, CliError> {
        let all = preview.topics.iter();
        let own = all.filter(|(source, _)| *self.names[*source] == *target);
        own.map(|(source, facts)| {
            let context = TopicContext::read(client, source)?;
            Ok(SourceTopic { facts, context })
        })
        .collect()
    }

    /// One for each source of the target.
    fn fits<'a>(
        &self,
        name: &'a str,
        settings: &'a TopicSettings,
        preview: &'a Preview,
    ) -> Vec<TargetFit<'a>> {
        let all = preview.topics.iter();
        let own = all.filter(|(source, _)| *self.names[*source] == *name);
        own.map(|(_, facts)| TargetFit {
            name,
            settings,
            facts,
            length_ms: preview.length_ns / 1_000_000,
        })
        .collect()
    }
}

fn producer_config(preview: &Preview) -> ProducerConfig {
    let largest = preview.topics.values().flat_map(|it| &it.largest);
    let largest = largest.max_by_key(|it| it.bytes);
    // The largest record may fit only with the codec that it had.
    let (bytes, codec) = largest.map_or((0, Codec::None), |it| (it.bytes, it.codec));
    let usual = ProducerConfig::default();
    ProducerConfig {
        codec,
        record_bytes_max: usize::MAX,
        buffered_bytes_max: usual.buffered_bytes_max.max(2 * bytes),
        // The replay gives all records up together, once the target is silent for too long.
        delivery_timeout_ms: u64::MAX / 2,
        ..usual
    }
}

fn new_topic(
    flags: &Replay,
    name: &str,
    partitions: usize,
    sources: &[SourceTopic<'_>],
    context: Option<&str>,
) -> NewTopic {
    let largest = sources.iter().flat_map(|it| &it.facts.largest);
    let batch_bytes = largest.map(|it| it.bytes).max().unwrap_or(0) + FRAMING_BYTES;
    let mut configs = Vec::new();
    if batch_bytes > BATCH_BYTES_DEFAULT {
        configs.push((BATCH_BYTES_SETTING.to_owned(), batch_bytes.to_string()));
    }
    if let Some(context) = context.filter(|it| !prefix_of(it).is_empty()) {
        configs.push((SCHEMA_CONTEXT.to_owned(), context.to_owned()));
    }
    if flags.timestamps == ReplayTimestamps::Keep {
        configs.push((TIMESTAMP_TYPE.to_owned(), "CreateTime".to_owned()));
    }
    NewTopic {
        name: name.to_owned(),
        partitions: i32::try_from(partitions).ok(),
        configs,
        ..NewTopic::default()
    }
}
