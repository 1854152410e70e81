//! The topics that a replay writes to.

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_client::blocking::{Client, NewTopic};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_client::router::Topic;
use streambus_operations::recording::Recording;
use streambus_operations::time::ago;
use streambus_operations::{ErrorKind, partitions, topics};
use streambus_proto::conditions::ConditionMode;
use streambus_proto::ids::TopicId;
use streambus_proto::records::Codec;

use super::preview::Preview;
use super::{Replay, ReplayTimestamps};
use crate::CliError;
use crate::topic::produce::{
    BATCH_BYTES_DEFAULT, BATCH_BYTES_SETTING, batch_bytes_max, condition_mode, setting,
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
}

impl ReplayTargets {
    /// Refuses a target that is a source, or that lacks a partition.
    pub(super) fn find(
        flags: &Replay,
        client: &mut Client,
        sources: &[Topic],
        is_same_cluster: bool,
    ) -> Result<ReplayTargets, CliError> {
        let mut all = ReplayTargets {
            names: BTreeMap::new(),
            topics: BTreeMap::new(),
            is_one_partition: flags.into.is_some(),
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
            let existing = match topics::find(client, &name) {
                Err(error) if error.kind == ErrorKind::NotFound => None,
                found => Some(found?),
            };
            if let Some(found) = &existing {
                // A tenant and an operator have different names for a topic. Old Kafka has no ids.
                let is_it = |one: &Topic| {
                    one.id == found.id && (one.id != TopicId::ZERO || one.name == found.name)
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

    /// Checks that the records fit, and creates missing topics. Returns how to write, and notes.
    pub(super) fn prepare(
        &self,
        flags: &Replay,
        client: &mut Client,
        recording: &Recording,
        preview: &Preview,
    ) -> Result<(ProducerConfig, Vec<String>), CliError> {
        let largest = preview.largest.iter().flatten().max_by_key(|it| it.bytes);
        // The largest record may fit only with the codec that it had.
        let (bytes, codec) = largest.map_or((0, Codec::None), |it| (it.bytes, it.codec));
        let usual = ProducerConfig::default();
        let mut config = ProducerConfig {
            codec,
            record_bytes_max: usize::MAX,
            buffered_bytes_max: usual.buffered_bytes_max.max(2 * bytes),
            // The replay gives all records up together, once the target is silent for too long.
            delivery_timeout_ms: u64::MAX / 2,
            ..usual
        };
        let (mut notes, mut missing) = (Vec::new(), Vec::new());
        for (name, target) in &self.topics {
            let own = recording.ranges.iter().zip(&preview.largest);
            let largest = own
                .filter(|((source, _), _)| self.names[&source.topic] == *name)
                .filter_map(|((source, _), largest)| Some((source, (*largest)?)))
                .max_by_key(|(_, largest)| largest.bytes);
            let Some(existing) = &target.existing else {
                let bytes = largest.map_or(0, |(_, it)| it.bytes);
                missing.push(new_topic(name, target.partitions, bytes));
                continue;
            };
            if condition_mode(client, name)? == Some(ConditionMode::Required) {
                return Err(CliError::Refused(format!(
                    "the target {name} has append.conditions=required, and a replay names no \
                     offsets; choose another --prefix or --into"
                )));
            }
            let bytes_max = batch_bytes_max(client, name)?;
            config.batch_bytes_max = config.batch_bytes_max.min(bytes_max);
            if let Some((source, it)) = largest.filter(|(_, it)| it.bytes > bytes_max)
                && codec == Codec::None
            {
                return Err(CliError::Refused(format!(
                    "offset {} of {source} has {} bytes; raise {BATCH_BYTES_SETTING} of {name}, \
                     which is {bytes_max}",
                    it.offset, it.bytes
                )));
            }
            let logs = client.log_ranges(&partitions::all(existing), Isolation::ReadUncommitted);
            if logs.whole()?.values().any(|log| log.start < log.end) {
                notes.push(format!("{name} has records; the replay adds to them"));
            }
        }
        // A topic that cannot be created must not leave the others behind.
        for new in &missing {
            topics::create(client, new, true).map_err(|error| {
                let why = CliError::from(error);
                CliError::Refused(format!("cannot create the target {}: {why}", new.name))
            })?;
        }
        for new in missing.iter().filter(|_| !flags.dry_run) {
            topics::create(client, new, false)?;
            client.wait_for_topic(&new.name)?;
            eprintln!("created topic {}", new.name);
        }
        if flags.timestamps == ReplayTimestamps::Keep {
            notes.extend(self.expiring(client, preview)?);
        }
        Ok((config, notes))
    }

    /// A note for each target whose retention is shorter than the age of the records.
    fn expiring(&self, client: &mut Client, preview: &Preview) -> Result<Vec<String>, CliError> {
        let mut notes = Vec::new();
        for name in self.topics.keys() {
            let retention_ms = setting(client, name, "retention.ms")?;
            let times = retention_ms.zip(preview.oldest_timestamp);
            if times.is_some_and(|(ms, oldest)| oldest < ago(ms as u64)) {
                notes.push(format!(
                    "the kept timestamps are older than retention.ms of {name}, which may delete \
                     the records at once; raise it"
                ));
            }
        }
        Ok(notes)
    }
}

fn new_topic(name: &str, partitions: usize, record_bytes_max: usize) -> NewTopic {
    let batch_bytes = record_bytes_max + FRAMING_BYTES;
    let limit = (BATCH_BYTES_SETTING.to_owned(), batch_bytes.to_string());
    NewTopic {
        name: name.to_owned(),
        partitions: i32::try_from(partitions).ok(),
        configs: Vec::from_iter((batch_bytes > BATCH_BYTES_DEFAULT).then_some(limit)),
        ..NewTopic::default()
    }
}
