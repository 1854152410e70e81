//! What a restore is asked for, and what it has done.

use std::collections::BTreeMap;

use crate::{BackupError, Parallelism, RestoreFailure, Warning};

/// What to restore. The default is all of the newest backup.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub struct RestoreRequest {
    /// The backup. `None` is the newest one that has the topics.
    pub id: Option<String>,
    /// Only the backups of the cluster with this id count.
    pub cluster: Option<String>,
    /// If there are any: only these topics and views, with their group offsets.
    pub topics: Vec<String>,
    /// Another name for the one topic. Groups get no offsets for it.
    pub new_name: Option<String>,
    /// Ends each partition before its first record after this time.
    pub until_ms: Option<i64>,
    /// Whether a stray timestamp may end a partition long before that time.
    pub allow_disorder: bool,
    /// Settings for the restored topics. Those of views apply to the views in `topics`.
    pub settings: Vec<(String, String)>,
    /// `None` is as in the backup, if the cluster has the nodes.
    pub replication_factor: Option<i16>,
    /// What to leave out.
    pub skip: Vec<Part>,
    /// The [shared](Part::is_shared) parts that come also if the cluster is in use.
    pub bring: Vec<Part>,
    /// Whether to copy records without their schemas, and without a comparison of their ids.
    pub no_schemas: bool,
    /// Whether a whole restore leaves the views out.
    pub no_views: bool,
    /// Whether to leave out the topics that the cluster has. Otherwise they are an error.
    pub skip_existing: bool,
    /// Whether to check only.
    pub dry_run: bool,
    /// How many partitions are restored at once.
    pub parallel: Parallelism,
}

impl RestoreRequest {
    pub(super) fn check(&self) -> Result<(), BackupError> {
        let is_wrong = |part: &&Part| !part.is_shared() || self.skip.contains(part);
        let why = if self.new_name.is_some() && self.topics.len() != 1 {
            "a new name needs exactly one topic".to_owned()
        } else if let Some(part) = self.bring.iter().find(is_wrong) {
            let name = part.name();
            format!(
                "cannot bring {name}: choose settings, users, acls or quotas, and do not skip them"
            )
        } else if !self.bring.is_empty() && !self.topics.is_empty() {
            "only a whole restore brings settings, users, acls or quotas; name no topic".to_owned()
        } else {
            return Ok(());
        };
        Err(BackupError::Invalid(why))
    }

    /// Whether the user's settings and time apply to a topic of a service.
    pub(super) fn names(&self, topic: &str) -> bool {
        self.topics.iter().any(|name| name == topic)
    }
}

/// What a backup has besides topics and tenants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The offsets and settings of groups.
    Groups,
    /// The settings of the cluster.
    Settings,
    /// Users with their credentials.
    Users,
    /// ACLs, also those of tenants.
    Acls,
    /// The quotas of clients and of tenants.
    Quotas,
    /// Stored queries with their state.
    Queries,
}

impl Part {
    /// All parts.
    pub const ALL: [Part; 6] = [
        Part::Groups,
        Part::Settings,
        Part::Users,
        Part::Acls,
        Part::Quotas,
        Part::Queries,
    ];

    /// Whether it reaches beyond the restored topics.
    pub fn is_shared(self) -> bool {
        ![Part::Groups, Part::Queries].contains(&self)
    }

    /// Its name in flags and in JSON.
    pub fn name(self) -> &'static str {
        ["groups", "settings", "users", "acls", "quotas", "queries"][self as usize]
    }
}

/// What a restore has brought, and what not.
#[derive(Debug)]
#[must_use = "the restore is complete only without failures"]
pub struct RestoreReport {
    /// The backup.
    pub id: String,
    /// By their names in the backup, and then the views.
    pub topics: Vec<RestoredTopic>,
    /// How many of each part were added. It has every part.
    pub added: BTreeMap<Part, usize>,
    /// How many of each part the backup has, for the parts that the request includes.
    pub selected: BTreeMap<Part, usize>,
    /// How many tenants were created.
    pub tenants: usize,
    /// What the user should know.
    pub warnings: Vec<Warning>,
    /// What is not restored. The same request tries that again.
    pub failures: Vec<RestoreFailure>,
}

/// A topic of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoredTopic {
    /// Its name in the cluster.
    pub name: String,
    /// For a view, its base.
    pub view_of: Option<String>,
    /// The number of its partitions.
    pub partitions: usize,
    /// How far it has come.
    pub state: TopicState,
    /// Where the restored records of each partition end. Empty until the topic has them all.
    pub log_ends: Vec<i64>,
    /// The transactions that were open at those ends.
    pub aborted_transactions: i64,
}

/// How far the restore of a topic has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicState {
    /// An earlier run has completed it.
    RestoredEarlier,
    /// A dry run has found nothing against it.
    Planned,
    /// It is complete and writable.
    Restored,
    /// It lacks records, and is read-only.
    Incomplete,
    /// The cluster does not create it, or its files are missing.
    Refused,
}
