//! Why a backup or a restore failed.

use std::io;

use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_objects::StoreRefusal;

use crate::notes::some_of;
use crate::{Part, SchemaConflict};

/// A failure, by what the caller can do about it. Its text may have control characters of names.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The place, its credentials or the request cannot be used as given.
    #[error("{0}")]
    Invalid(String),
    /// The environment has no credentials for S3.
    #[error("S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")]
    NoCredentials,
    /// There is a key, and this place has backups without one.
    #[error(
        "{0} is not encrypted; leave the key file out, or write encrypted backups to a new place"
    )]
    NotEncrypted(String),
    /// The [`Connector`](crate::Connector) has failed.
    #[error("{0}")]
    Connect(Box<dyn std::error::Error + Send + Sync>),
    /// The cluster does not answer, or refuses.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The folder or the bucket has failed.
    #[error("cannot {verb} {path}: {cause}")]
    Store {
        /// `list`, `read`, `write` or `delete`.
        verb: &'static str,
        /// The file or folder, with the place in front.
        path: String,
        /// The store's error.
        cause: io::Error,
    },
    /// A file is damaged, or is of a later release.
    #[error("cannot use {path}: {reason}")]
    Damaged {
        /// The file, with the place in front.
        path: String,
        /// What is wrong with it.
        reason: String,
    },
    /// A file has its checksum, but no sound batches.
    #[error("a batch cannot be read: {0}")]
    Batch(#[from] streambus_proto::records::RecordsError),
    /// This place has no backup at all.
    #[error("{0} has no finished backup")]
    NoBackups(String),
    /// The place has no backup with this id.
    #[error("{place} has no backup {id:?}")]
    UnknownBackup {
        /// The place.
        place: String,
        /// The id.
        id: String,
    },
    /// The place has no backup of this cluster.
    #[error("{place} has no such backup of cluster {cluster:?}")]
    UnknownCluster {
        /// The place.
        place: String,
        /// The cluster's id.
        cluster: String,
    },
    /// The newest backup may be of a cluster that has started empty in the place of another.
    #[error("the newest backup is of cluster {newest}, and lacks records of {} that backup {id} of cluster {other} has; nothing was restored", some_of(.topics))]
    SeveralClusters {
        /// The cluster of the newest backup.
        newest: String,
        /// The other cluster.
        other: String,
        /// Its last backup.
        id: String,
        /// The topics.
        topics: Vec<String>,
    },
    /// No backup has all of the chosen topics.
    #[error("no {}backup in {place} has {}", if *.is_by_id { "such " } else { "" }, some_of(.topics))]
    UnknownTopics {
        /// The place.
        place: String,
        /// The topics.
        topics: Vec<String>,
        /// Whether only one backup was searched.
        is_by_id: bool,
    },
    /// The manifest of the backup to restore cannot be read. Another backup may do.
    #[error(transparent)]
    UnusableBackup(Box<BackupError>),
    /// This pattern chooses nothing.
    #[error("{0:?} matches the whole name of no topic that this user may see")]
    NoMatch(String),
    /// Listings leave out what a user may not see, so the backup could lack anything.
    #[error("a backup of the whole cluster needs a super user")]
    NoSuperUser,
    /// A partition cannot be copied.
    #[error("cannot back up {partition} at offset {offset}: {reason}")]
    Copy {
        /// The partition.
        partition: TopicPartition,
        /// Where the copy has stopped.
        offset: i64,
        /// Why.
        reason: String,
    },
    /// The cluster is Kafka, or of an earlier release.
    #[error(
        "this broker cannot take records at their old offsets; restore into a cluster of this release"
    )]
    UnfitCluster,
    /// The cluster has topics with these names.
    #[error("the cluster already has {}, and nothing was restored", some_of(.0))]
    TopicsExist(Vec<String>),
    /// The backup has these views, and the cluster's version has none.
    #[error("the cluster needs version 6 for the views of the backup, and nothing was restored: {}", some_of(.0))]
    ViewsUnsupported(Vec<String>),
    /// A view would show the records of another topic than it did.
    #[error(
        "view {view} needs its base as the backup knew it, and topic {base} is missing here or is another topic; nothing was restored"
    )]
    ForeignBase {
        /// The view.
        view: String,
        /// The name of its base in the cluster.
        base: String,
    },
    /// The base of a view is not restored, or not whole.
    #[error("its base {0} is incomplete")]
    IncompleteBase(String),
    /// The cluster is in use, and the request does not say whether these parts come.
    #[error("the cluster is in use, and lacks {} of the backup, which reach beyond the restored topics; nothing was restored", .0.iter().map(|part| part.name()).collect::<Vec<_>>().join(", "))]
    Undecided(Vec<Part>),
    /// The backup has ACLs, and the cluster checks none.
    #[error(
        "the backup has ACLs and security.authorize is off here, so the topics would be open to everybody; nothing was restored"
    )]
    NoAuthorizer,
    /// The topics may have had ACLs that the backup could not save.
    #[error(
        "the backup lacks the ACLs of its topics, so a restored topic may be open to users who were denied; nothing was restored"
    )]
    UnknownAcls,
    /// The cluster may open these topics to everybody, and no ACL would close them.
    #[error("no ACL would cover {}, and security.allow_everyone_if_no_acl_found may open such a topic to everybody; nothing was restored", some_of(.0))]
    Exposed(Vec<String>),
    /// The schema ids of a topic do not keep their meaning.
    #[error(transparent)]
    Schemas(Box<SchemaConflict>),
    /// Records in a store name a schema id that may mean something else in the cluster.
    #[error(
        "records of topic {topic} name schema {id}, and this cluster's schemas are not from their cluster, so they might decode to wrong values; nothing was recovered"
    )]
    ForeignSchemaId {
        /// The topic's name in the store.
        topic: String,
        /// The first such id.
        id: i32,
    },
    /// The cluster cannot hold retention back for these topics.
    #[error("retention would delete records of {} within a day, which needs cluster version 6 to prevent; nothing was restored", some_of(.0))]
    WouldExpire(Vec<String>),
    /// A stray timestamp would end a partition long before the time to restore to.
    #[error(
        "{partition} would end at offset {end}, which has a later timestamp; records from over a minute before that time follow it; nothing was restored"
    )]
    StrayTimestamp {
        /// The partition.
        partition: TopicPartition,
        /// Its first late record.
        end: i64,
    },
    /// Another restore has created a topic, and has not finished it.
    #[error("topic {topic} is left from another restore")]
    OtherRestore {
        /// The topic.
        topic: String,
        /// The backup of that restore.
        id: String,
        /// Its point in time.
        until_ms: Option<i64>,
    },
    /// These topics lack files.
    #[error("files of {} are missing or damaged, and nothing was restored", some_of(.0))]
    FilesMissing(Vec<String>),
    /// One topic lacks files.
    #[error("files of it are missing or damaged")]
    LacksFiles,
    /// A restored partition does not end where its backup does.
    #[error("{partition} ends at offset {found} instead of {expected}; delete the topic")]
    WrongEnd {
        /// The partition.
        partition: TopicPartition,
        /// Its end.
        found: i64,
        /// The backup's end.
        expected: i64,
    },
    /// A restore has begun to change the cluster. The same request continues it.
    #[error("{0}; the restore is not complete")]
    Interrupted(Box<BackupError>),
    /// This place has no backup that is restored without its id.
    #[error("{0} has only partial backups")]
    OnlyPartial(String),
    /// A prune cannot tell which files a backup needs.
    #[error("{0}; nothing was removed")]
    Unprunable(Box<BackupError>),
    /// The command has stood still for so long that others may have ignored it.
    #[error("its lease has expired, or was deleted; run the command again")]
    LeaseLost,
    /// The service of queries has failed.
    #[error("cannot back up the stored queries: {0}")]
    Queries(#[from] streambus_streams::QueryError),
    /// The cluster has lower limits than the one that was backed up.
    #[error("{partition} has a batch of {bytes} bytes, which is too large for this cluster")]
    TooLarge {
        /// The partition.
        partition: TopicPartition,
        /// The size of the batch.
        bytes: usize,
    },
    /// A store of tiered topics lacks these, or has none at all.
    #[error("{place} has no uploaded records of {}", if .topics.is_empty() { "any topic".to_owned() } else { some_of(.topics) })]
    NotUploaded {
        /// The store.
        place: String,
        /// The topics.
        topics: Vec<String>,
    },
    /// The disk of a tiered partition stays full.
    #[error("{0}; uploads make no room")]
    NoRoom(ClientError),
    /// A job has ended because another one failed. The caller gets that other error.
    #[error("stopped")]
    Stopped,
}

impl BackupError {
    /// The file that does not exist, if that is the error.
    pub(crate) fn missing_path(&self) -> Option<&str> {
        match self {
            Self::Store { path, cause, .. } if cause.kind() == io::ErrorKind::NotFound => {
                Some(path)
            }
            _ => None,
        }
    }

    /// Whether the store has failed, which says nothing about the file.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(self, Self::Store { cause, .. } if cause.kind() == io::ErrorKind::Other)
    }

    /// The same, or the file needs another key or user.
    pub(crate) fn is_no_damage(&self) -> bool {
        self.is_outage()
            || matches!(self, Self::Store { cause, .. } if cause.kind() == io::ErrorKind::PermissionDenied)
    }
}

impl From<StoreRefusal> for BackupError {
    fn from(refusal: StoreRefusal) -> Self {
        match refusal {
            StoreRefusal::Invalid(why) => Self::Invalid(why),
            StoreRefusal::NoCredentials => Self::NoCredentials,
        }
    }
}
