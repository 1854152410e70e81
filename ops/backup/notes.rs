//! What a backup or a restore must tell although it goes on. Results keep all of it.

use std::ops::Range;

use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::recovery::StateKind;
use streambus_settings::units::count;
use streambus_telemetry::audit::rfc_3339;

use crate::{BackupError, Observer, Part};

/// The most names in one sentence.
const SHOWN: usize = 5;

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
        "{0} was copied again, because compaction may have removed tombstones since it was last read"
    )]
    Compacted(TopicPartition),
    /// An [`Omission`] of the backup that is restored, as its manifest has it.
    #[error("{0}")]
    Omitted(String),
    /// The backup is not of the whole cluster.
    #[error("backup {id} has only the topics {pattern}, and no users or settings")]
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
    /// Other topics have taken these names.
    #[error("created anew since backup {id}, which has the earlier records: {}", some_of(.topics))]
    Recreated {
        /// The earlier backup.
        id: String,
        /// The topics.
        topics: Vec<String>,
    },
    /// The cluster does not take a setting that decides about no record.
    #[error("a setting is left out: {0}")]
    SettingLeftOut(ClientError),
    /// Records from before the time to restore to come after a later one.
    #[error("{partition} ends at offset {end}, which has a later timestamp; that leaves out at least {} with earlier timestamps", count(*.records, "record"))]
    Disordered {
        /// The partition.
        partition: TopicPartition,
        /// Its first late record.
        end: i64,
        /// The records after it that are not late.
        records: u64,
    },
    /// A partition ends before transactions that were committed in time.
    #[error("earlier commits of {} are aborted in all partitions, because one of their partitions ends before them", count(*.0, "producer"))]
    EarlyCommits(u64),
    /// The commits near the time to restore to cannot be matched between partitions.
    #[error(
        "transactions that end at about that time may be in only some of their partitions: the later markers of topic {0} are Kafka's, or cannot be read"
    )]
    UnmatchedCommits(String),
    /// A producer's clock was wrong.
    #[error(
        "offset {offset} of {partition} has a timestamp in the future of the backup; it is restored, because earlier timestamps follow"
    )]
    FutureTimestamp {
        /// The partition.
        partition: TopicPartition,
        /// The first such record.
        offset: i64,
    },
    /// A prune holds the lease in this file.
    #[error(
        "waiting for the prune that holds {0}; if that was killed, this takes up to 15 minutes"
    )]
    WaitsForPrune(String),
    /// The list of groups cannot be proved whole.
    #[error(
        "groups whose coordinator is away would be missing unnoticed; let this user describe __consumer_offsets"
    )]
    UnprovedGroups,
    /// A newer backup is passed over.
    #[error("backup {0} is newer, but partial")]
    NewerPartial(String),
    /// The cluster has its own version of this, and keeps it.
    #[error("{0} differs from the backup, and stays as this cluster has it")]
    Differs(String),
    /// The target is Kafka, whose registry skips no ids after a restore.
    #[error("this cluster's registry gives schema ids again that are newer than the backup")]
    ReusedSchemaIds,
    /// A restored ACL reaches topics that are not from the backup.
    #[error("the ACL to {acl} also opens this cluster's own {}", some_of(.topics))]
    OpensOwnTopics {
        /// The ACL, as a sentence.
        acl: String,
        /// The topics.
        topics: Vec<String>,
    },
    /// No backup has all that a partition had at the time to restore to.
    #[error("{partition} may differ from its state at that time: {} from {from} on went before a backup had them", count(*.offsets, "offset"))]
    Thinned {
        /// The partition.
        partition: TopicPartition,
        /// It is exact before this offset.
        from: i64,
        /// How many are missing.
        offsets: u64,
    },
    /// A group gets earlier offsets than the newest backup has.
    #[error("group {group:?} goes back to {}, and reads again what it read after that", .backup.as_ref().map_or("the start of its topics".to_owned(), |id| format!("where it was in backup {id}")))]
    GroupRewound {
        /// The group.
        group: String,
        /// The last backup before the time to restore to.
        backup: Option<String>,
    },
    /// No backup is older than the time to restore to.
    #[error(
        "group {0:?} may have been further back at that time; no backup has its offsets from then"
    )]
    GroupAhead(String),
    /// A query is restored, and paused for good.
    #[error("query {name} cannot continue, and is restored as paused: {reason}")]
    QueryPaused {
        /// The query.
        name: String,
        /// Why.
        reason: String,
    },
    /// This topic is not restored.
    #[error("topic {0} exists and is left as it is")]
    TopicKept(String),
    /// These views come only by name, because each may have been deleted to revoke access.
    #[error("views are left out, because they come back only on request here: {}", some_of(.0))]
    ViewsLeftOut(Vec<String>),
    /// These views are restored with owners who lack a right here.
    #[error("views serve nothing until their owners may read their bases: {}", some_of(.0))]
    ViewsClosed(Vec<String>),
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
    /// These topics keep their replication factor, and wait for nodes.
    #[error("the cluster lacks replicas of {} until more nodes join, because it has too few nodes", some_of(.0))]
    AwaitNodes(Vec<String>),
    /// The store has more of this topic than its retention keeps.
    #[error("records of {0} are beyond retention.bytes, so the cluster may soon remove them")]
    BeyondRetention(String),
    /// A recovered partition begins later than its source did when the run began.
    #[error("{partition} lacks offsets {} to {}: retention or a trim has removed them, here or at the source", .offsets.start, .offsets.end - 1)]
    FrontRemoved {
        /// The partition.
        partition: TopicPartition,
        /// What it lacks.
        offsets: Range<i64>,
    },
    /// The cluster refuses the tiering of a topic that was tiered.
    #[error("a topic is not tiered here, so it must fit on the disks: {0}")]
    Untiered(ClientError),
    /// A request has settings for this topic, which exists.
    #[error("an earlier run has created {0}, so it keeps the settings that it has")]
    SettingsKept(String),
    /// A topic was created again, or its tiering was turned off and on.
    #[error("the store has topic {topic} more than once; the older one in {folder} is left out")]
    OlderFolder {
        /// The topic.
        topic: String,
        /// The manifests that are left out.
        folder: String,
    },
    /// No manifest of a folder can be read.
    #[error("{0}; its topic is unknown, and may be a newer one with a requested name")]
    NamelessFolder(BackupError),
    /// Transactions were open where a topic's backup ends.
    #[error("aborted {} at the ends of the partitions of {topic}{}: {}", count(*.transactions, "open transaction"), if *.is_uneven { "; other partitions may have them as committed" } else { "" }, some_of(.places))]
    Aborted {
        /// The topic.
        topic: String,
        /// How many.
        transactions: u64,
        /// Their producers and partitions.
        places: Vec<String>,
        /// Whether the partitions end at different times, as in a store. A backup ends at a cut,
        /// or has an [`Omission`] that says otherwise.
        is_uneven: bool,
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
    /// The ACLs of chosen topics. A restore looks for these words in the manifest, so they are a
    /// part of the format.
    #[error(
        "the ACLs of the topics are not in the backup, which needs describe on the cluster and cluster version 6"
    )]
    Acls,
    /// All quotas of clients.
    #[error("the quotas of clients are not in the backup, because this broker does not list them")]
    Quotas,
    /// An instant between commits.
    #[error(
        "transactions kept committing, so the backup may have the last one of a producer in only some partitions, and groups may repeat it"
    )]
    BusyCut,
    /// The transactions of this topic at the instant at which the others end.
    #[error(
        "transactions of topic {0} may be in only some of their partitions, because it is a mirror or does not end at the cut"
    )]
    Torn(String),
    /// The state of this topic at the instant at which the others end.
    #[error(
        "topic {0} ends later than the other topics, because compaction or retention kept overtaking the backup; positions that it holds may be ahead of their records"
    )]
    BeyondCut(String),
    /// All stored queries, on request.
    #[error(
        "stored queries are not in the backup, because of --no-queries; create them again after a restore"
    )]
    Queries,
    /// The position of one query.
    #[error("query {name} cannot continue from this backup: {reason}")]
    QueryState {
        /// The query.
        name: String,
        /// Why.
        reason: String,
    },
    /// The topic of the audit log.
    #[error("topic {0} is not in the backup, because this user may not read the audit log")]
    AuditLog(String),
    /// A topic that the pattern spells out.
    #[error("topic {0} is not in the backup: it does not exist, or this user may not see it")]
    NamedTopic(String),
    /// The registry of the chosen topics, in this topic.
    #[error(
        "the schemas in {0} are not in the backup, because this user may not read them; allow read and describe-configs on it"
    )]
    Schemas(String),
    /// The records that a restore has not brought yet.
    #[error("topic {0} is incomplete in the backup, because its restore had not ended")]
    Unrestored(String),
    /// A link.
    #[error("link {0} is not in the backup; its topics are restored as ordinary ones")]
    Link(String),
    /// A view that is chosen, or whose base is.
    #[error(
        "view {0} is not in the backup: the pattern does not choose it, or this user may not see its base"
    )]
    View(String),
    /// The records of a chosen view.
    #[error(
        "the records of view {view} are not in the backup, because the pattern does not choose its base {base}"
    )]
    ViewBase {
        /// The view.
        view: String,
        /// Its base.
        base: String,
    },
    /// A group that has other state than offsets.
    #[error("group {id:?} is not in the backup, because it is a {kind} group")]
    GroupOfType {
        /// The group.
        id: String,
        /// Its type.
        kind: String,
    },
    /// The end of a partition. The backup is partial.
    #[error(
        "{partition} had no leader: its records from offset {from} on are not in the backup, and groups that write to it may be ahead"
    )]
    Partition {
        /// The partition.
        partition: TopicPartition,
        /// Where its copy in the last whole backup ends.
        from: i64,
    },
    /// The groups of a coordinator. The backup is partial.
    #[error("groups are not in the backup, because their coordinator is away: {0}")]
    Groups(String),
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
    /// The cluster refuses a setting that decides which records a topic takes and keeps.
    #[error("a topic has this cluster's defaults instead of those in the backup: {0}")]
    Defaults(ClientError),
    /// The service has refused a query.
    #[error("query {name} is not restored: {cause}")]
    Query {
        /// The query.
        name: String,
        /// The refusal.
        cause: streambus_streams::QueryError,
    },
    /// The cluster does not create a topic, or files of the topic are missing.
    #[error("topic {topic} is not restored: {cause}")]
    Uncreated {
        /// Its name in the cluster.
        topic: String,
        /// Why not.
        cause: BackupError,
    },
    /// The cluster does not create a view.
    #[error("view {view} is not restored: {cause}")]
    View {
        /// Its name in the cluster.
        view: String,
        /// The refusal.
        cause: ClientError,
    },
    /// A file of a topic is bad, or the cluster does not take one of its batches.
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

    /// Repeats a warning until it has shown each name.
    pub(crate) fn warn_of_all(
        &mut self,
        names: &[String],
        warning: impl Fn(Vec<String>) -> Warning,
    ) {
        for some in names.chunks(SHOWN) {
            self.warn(warning(some.to_vec()));
        }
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
        .chain((more > 0).then(|| format!("{more} more omissions are not shown here")))
        .collect()
}

/// Up to five names, and the count of the others.
pub(crate) fn some_of(names: &[String]) -> String {
    let shown = names[..names.len().min(SHOWN)].join(", ");
    match names.len().saturating_sub(SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// What no backup has, each with its reason.
pub fn never_carried() -> Vec<String> {
    StateKind::ALL
        .iter()
        .filter_map(|kind| kind.absence(kind.in_backup()))
        .collect()
}
