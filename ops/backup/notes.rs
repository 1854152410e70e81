//! What a backup or a restore must tell although it goes on. Results keep all of it.

use std::ops::Range;

use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_settings::units::count;
use streambus_telemetry::audit::rfc_3339;

use crate::{BackupError, Observer, Part};

/// Something that the user should know. The result is still what was asked for.
#[derive(Debug, thiserror::Error)]
pub enum Warning {
    /// The backup with this id is from the future.
    #[error("backup {0} is from a later time than now, and stays the newest; check the clocks")]
    LaterBackup(String),
    /// An earlier backup cannot be continued.
    #[error(transparent)]
    UnreadableBackup(BackupError),
    /// The place has only backups of another cluster.
    #[error("the earlier backups in {place} are of another cluster, {cluster_id}")]
    OtherCluster {
        /// The place.
        place: String,
        /// That cluster.
        cluster_id: String,
    },
    /// The last backup lacks files of a topic.
    #[error(
        "files of topic {topic} in backup {id} are missing or damaged; the topic is copied again"
    )]
    FilesMissing {
        /// The topic.
        topic: String,
        /// That backup.
        id: String,
    },
    /// No backup has these offsets.
    #[error("offsets {} to {} of {partition} were removed before a backup had them; back up more often than retention removes records", .offsets.start, .offsets.end - 1)]
    Overtaken {
        /// The partition.
        partition: TopicPartition,
        /// The offsets.
        offsets: Range<i64>,
    },
    /// The log was cut.
    #[error(
        "{0} has lost records that were backed up, and was copied again; only earlier backups have them"
    )]
    Truncated(TopicPartition),
    /// Earlier chunks could bring deleted keys back.
    #[error(
        "{0} was copied again, because compaction may have removed tombstones since the last backup"
    )]
    Compacted(TopicPartition),
    /// An [`Omission`] of the backup that is restored, as its manifest has it.
    #[error("{0}")]
    Omitted(String),
    /// The backup is not of the whole cluster.
    #[error("backup {id} has only the topics {pattern}, and no users or ACLs")]
    OnlyTopics {
        /// The backup.
        id: String,
        /// What chose its topics.
        pattern: String,
    },
    /// The backup ends at this time, before the one to restore to.
    #[error("the backup ends at {}", rfc_3339(*.0))]
    EndsEarly(i64),
    /// The newest backup may contain the mistake that the user wants to undo.
    #[error("the earlier backup {id} has records of {} that this one lacks", some_of(.topics))]
    EarlierHasMore {
        /// The earlier backup.
        id: String,
        /// The topics.
        topics: Vec<String>,
    },
    /// This topic is not restored.
    #[error("topic {0} exists and is left as it is")]
    TopicKept(String),
    /// The cluster is smaller than the one that was backed up.
    #[error(
        "topic {topic} had {had} replicas, and gets this cluster's default, because it has too few nodes"
    )]
    FewerReplicas {
        /// The topic.
        topic: String,
        /// Its replication factor in the backup.
        had: i16,
    },
    /// Retention is about to remove restored records of these topics.
    #[error("records of {} are older than retention.ms, so the cluster will soon remove them", some_of(.0))]
    Expired(Vec<String>),
    /// Transactions were open where a topic's backup ends.
    #[error("aborted {} at the ends of the partitions of {topic}; other partitions may have them as committed", count(*.transactions, "open transaction"))]
    Aborted {
        /// The topic.
        topic: String,
        /// How many.
        transactions: u64,
    },
}

/// What the cluster has and a backup lacks.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Omission {
    /// All users.
    #[error(
        "the users are not in the backup, because this broker does not hand out their credentials"
    )]
    Users,
    /// All stored queries.
    #[error("stored queries are not in the backup; create them again after a restore")]
    Queries,
    /// A setting of the cluster.
    #[error("the setting {0} is not in the backup, because it is a secret")]
    Secret(String),
    /// A topic.
    #[error("topic {0} was deleted during the backup, and is not in it")]
    DeletedTopic(String),
}

/// What a backup has and a restore did not bring.
#[derive(Debug, thiserror::Error)]
pub enum RestoreFailure {
    /// The cluster has refused something.
    #[error("not restored: {cause}")]
    Refused {
        /// What it belongs to.
        part: Part,
        /// The refusal, which names it.
        cause: ClientError,
    },
    /// A file of a topic is bad.
    #[error("topic {topic} is incomplete and read-only: {cause}")]
    Topic {
        /// Its name in the cluster.
        topic: String,
        /// What is wrong with the file.
        cause: BackupError,
    },
}

/// Keeps notes for the result, and shows each to the observer at once.
pub(crate) struct Notes<'o> {
    observer: &'o dyn Observer,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) omissions: Vec<Omission>,
    pub(crate) failures: Vec<RestoreFailure>,
}

impl<'o> Notes<'o> {
    pub(crate) fn new(observer: &'o dyn Observer) -> Self {
        Notes {
            observer,
            warnings: Vec::new(),
            omissions: Vec::new(),
            failures: Vec::new(),
        }
    }

    pub(crate) fn warn(&mut self, warning: Warning) {
        self.observer.warning(&warning);
        self.warnings.push(warning);
    }

    pub(crate) fn omit(&mut self, omission: Omission) {
        self.observer.omission(&omission);
        self.omissions.push(omission);
    }

    pub(crate) fn fail(&mut self, failure: RestoreFailure) {
        self.observer.failure(&failure);
        self.failures.push(failure);
    }
}

/// The omissions in as many sentences as a manifest's summary has room for.
pub(crate) fn summarized(omissions: &[Omission]) -> Vec<String> {
    const KEPT_MAX: usize = 50;
    const BYTES_MAX: usize = 600;
    let sentences = omissions.iter().take(KEPT_MAX).map(|omission| {
        let text = omission.to_string().replace(char::is_control, " ");
        text[..text.floor_char_boundary(BYTES_MAX)].to_owned()
    });
    let more = omissions.len().saturating_sub(KEPT_MAX);
    sentences
        .chain((more > 0).then(|| format!("{more} more warnings are not shown")))
        .collect()
}

/// Up to five names, and the count of the others.
pub(crate) fn some_of(names: &[String]) -> String {
    const SHOWN: usize = 5;
    let shown = names[..names.len().min(SHOWN)].join(", ");
    match names.len().saturating_sub(SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
