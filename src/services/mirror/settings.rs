//! What a link copies, and from where.

use serde::{Deserialize, Serialize};
use streambus_client::router::ClusterView;
use streambus_proto::recovery::{Carriage, InternalTopic, StateKind, is_query_state};
use streambus_proto::tenant::split;
use streambus_settings::validation::CONTEXT;
use utoipa::ToSchema;

use crate::error::{MirrorError, Result};
use crate::pattern::{Pattern, Scope, scopes, unmatched_names};

pub(crate) const SCHEMAS_TOPIC: &str = InternalTopic::SCHEMAS.name();
const NAME_BYTES_MAX: usize = 64;
const SOURCE_BYTES_MAX: usize = 4_096;
/// With less, one batch of the usual largest size would take more than a quarter of an hour.
const BYTES_PER_SECOND_MIN: u64 = 1_024;

/// The settings of a link. The metadata holds them as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub struct LinkSettings {
    /// Brokers of the source, as `HOST:PORT` with commas between them.
    pub source: String,
    /// The topics to copy: regular expressions for whole names, with commas between them.
    pub topics: String,
    /// The topics to leave out.
    pub exclude: String,
    /// The groups whose offsets follow.
    pub groups: String,
    /// Whether `_schemas` follows.
    pub schemas: bool,
    /// Whether ACLs follow.
    pub acls: bool,
    /// The most that all nodes together copy.
    pub bytes_per_second: Option<u64>,
    /// The tenants that follow whole, as a pattern of their ids. Absent for none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub tenants: String,
    /// Whether records go here when the source deletes them. Absent for false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletions: bool,
    /// Whether all ACLs follow unchanged, and are not narrowed to the link. Absent for false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_acls: bool,
    /// The `schema.context` of new topics, into which the source's schemas were imported. With `.`,
    /// the link compares no schemas. Absent for the source's setting.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub schema_context: String,
}

impl LinkSettings {
    /// All topics, groups and schemas of a source, without a limit.
    pub fn new(source: String) -> LinkSettings {
        LinkSettings {
            source,
            topics: ".*".to_owned(),
            exclude: String::new(),
            groups: ".*".to_owned(),
            schemas: true,
            acls: false,
            bytes_per_second: None,
            tenants: String::new(),
            deletions: false,
            all_acls: false,
            schema_context: String::new(),
        }
    }

    /// Sets `acls` and `all_acls`. An argument that is `None` keeps its setting, unless the other
    /// argument contradicts that.
    ///
    /// # Errors
    /// If `all` is true and `acls` is false.
    pub fn choose_acls(&mut self, acls: Option<bool>, all: Option<bool>) -> Result<()> {
        if (acls, all) == (Some(false), Some(true)) {
            let message = "a link cannot copy all ACLs and no ACLs; choose one";
            return Err(MirrorError::Invalid(message.to_owned()));
        }
        self.acls = all == Some(true) || acls.unwrap_or(self.acls);
        self.all_acls = self.acls && all.unwrap_or(self.all_acls);
        Ok(())
    }

    /// A note for each topic that the link names literally, and that the source does not list.
    pub(crate) fn unlisted_topic_notes(&self, source: &ClusterView) -> Vec<String> {
        let names = unmatched_names(&self.topics, source.topics.iter().map(|it| &*it.name));
        names
            .iter()
            .map(|name| {
                format!("the source has no topic {name}, or the link's user may not see it")
            })
            .collect()
    }

    /// The `schema.context` for new mirrors. `None` if they take that of their source topics.
    pub(crate) fn schema_context_override(&self) -> Option<&str> {
        Some(&*self.schema_context).filter(|context| !context.is_empty())
    }

    /// Whether the user vouches that the ids in records mean the same here, or are no ids.
    pub(crate) fn trusts_schema_ids(&self) -> bool {
        self.schema_context == "."
    }

    pub(crate) fn selects_schemas(&self) -> bool {
        self.schemas
            && !Pattern::new("exclude", &self.exclude).is_ok_and(|it| it.matches(SCHEMAS_TOPIC))
    }

    /// The kinds of state that a link with these settings does not copy, each with the reason.
    pub fn not_carried(&self) -> Vec<String> {
        let absence = |kind: &StateKind| {
            kind.absence(match kind {
                StateKind::Acls if self.acls => Carriage::Carried,
                StateKind::Deletions if self.deletions => Carriage::Carried,
                StateKind::Tenants if !self.tenants.is_empty() => Carriage::Carried,
                StateKind::Schemas if !self.selects_schemas() => Carriage::Left("not asked for"),
                StateKind::GroupOffsets | StateKind::ShareProgress
                    if self.groups.trim().is_empty() =>
                {
                    Carriage::Left("not asked for")
                }
                _ => kind.in_mirror(),
            })
        };
        StateKind::ALL.iter().filter_map(absence).collect()
    }

    /// Checks the settings and the name of a link, without a cluster.
    ///
    /// # Errors
    /// If the name, the source's address, the rate, the context or a pattern is invalid.
    pub fn check(&self, name: &str) -> Result<()> {
        check_name(name)?;
        self.selection().map(drop)
    }

    /// Checks the settings, and compiles their patterns.
    pub(crate) fn selection(&self) -> Result<LinkSelection> {
        let is_address = |address: &str| {
            let is_plain =
                |letter: char| letter.is_ascii_alphanumeric() || ".-_:[]".contains(letter);
            address.trim().rsplit_once(':').is_some_and(|(host, port)| {
                let has_port = port.parse::<u16>().is_ok_and(|port| port > 0);
                has_port && !host.is_empty() && host.chars().all(is_plain)
            })
        };
        if self.source.len() > SOURCE_BYTES_MAX || !self.source.split(',').all(is_address) {
            let shown: String = self.source.chars().take(100).collect();
            return Err(MirrorError::Invalid(format!(
                "source {shown:?} is refused: it must be HOST:PORT, or several with commas between them"
            )));
        }
        if let Some(rate) = self
            .bytes_per_second
            .filter(|rate| *rate < BYTES_PER_SECOND_MIN)
        {
            return Err(MirrorError::Invalid(format!(
                "a limit of {rate} bytes a second is refused: give {BYTES_PER_SECOND_MIN} or more, or pause the link"
            )));
        }
        if let Some(context) = self.schema_context_override() {
            let checked = streambus_settings::topics::check(CONTEXT, context);
            checked.map_err(|error| MirrorError::Invalid(error.to_string()))?;
        }
        Ok(LinkSelection {
            topics: Pattern::new("topics", &self.topics)?,
            exclude: Pattern::new("exclude", &self.exclude)?,
            groups: Pattern::new("groups", &self.groups)?,
            schemas: self.schemas,
            tenants: Pattern::new("tenants", &self.tenants)?,
            named: scopes(&self.topics)
                .into_iter()
                .map(|expression| expression.scope)
                .filter(|scope| !scope.contains(""))
                .collect(),
        })
    }
}

/// The compiled patterns of a link.
#[derive(Debug, Clone)]
pub(crate) struct LinkSelection {
    topics: Pattern,
    exclude: Pattern,
    pub(crate) groups: Pattern,
    pub(crate) tenants: Pattern,
    /// The literal names and the non-empty prefixes in `topics`. `.*` spells out nothing.
    named: Vec<Scope>,
    schemas: bool,
}

impl LinkSelection {
    /// Whether the link copies this topic.
    pub(crate) fn has_topic(&self, name: &str) -> bool {
        self.matches(name)
            && !is_cluster_internal(name)
            && (!name.starts_with("__") || self.spells_out(name))
    }

    fn matches(&self, name: &str) -> bool {
        let is_matched = match split(name) {
            Some((tenant, _)) => self.tenants.matches(tenant),
            None if name == SCHEMAS_TOPIC => self.schemas,
            None => self.topics.matches(name),
        };
        is_matched && !self.exclude.matches(name)
    }

    /// Whether `topics` names this topic literally, or by a non-empty prefix.
    pub(crate) fn spells_out(&self, name: &str) -> bool {
        self.named.iter().any(|scope| scope.contains(name))
    }

    /// Why a topic is left out although the patterns match it. `None` for an internal topic that
    /// only a wildcard matches, because nobody expects a copy of that.
    pub(crate) fn reason_left_out(&self, name: &str) -> Option<&'static str> {
        if !self.matches(name) || self.has_topic(name) {
            None
        } else if is_cluster_internal(name) {
            self.spells_out(name)
                .then_some("it holds the source's own state")
        } else {
            Some("a name with two underscores in front must be spelled out in --topics")
        }
    }
}

/// Whether a cluster keeps state in this topic that is of no use as records in another.
pub(crate) fn is_cluster_internal(name: &str) -> bool {
    is_query_state(name)
        || InternalTopic::named(name).is_some_and(|one| one != InternalTopic::SCHEMAS)
}

/// Whether this is `_schemas`, of the default tenant or of another.
pub(crate) fn is_schemas_topic(name: &str) -> bool {
    InternalTopic::named(name) == Some(InternalTopic::SCHEMAS)
}

pub(crate) fn tenant_of(name: &str) -> Option<&str> {
    split(name).map(|(id, _)| id)
}

/// Whether the records of `topic` may use the schemas in the topic `schemas`.
pub(crate) fn may_use_schemas(topic: &str, schemas: &str) -> bool {
    tenant_of(topic) == tenant_of(schemas)
        && topic != schemas
        && !is_cluster_internal(topic)
        && !topic.starts_with("__")
}

/// A link's name is restricted, because it goes into metrics, paths and keys of the status topic.
pub(crate) fn check_name(name: &str) -> Result<()> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ".-_".contains(letter);
    let begins_well = name.starts_with(|letter: char| letter.is_ascii_alphanumeric());
    if begins_well && name.len() <= NAME_BYTES_MAX && name.chars().all(is_plain) {
        return Ok(());
    }
    let shown: String = name.chars().take(2 * NAME_BYTES_MAX).collect();
    Err(MirrorError::Invalid(format!(
        "the name {shown:?} is refused: use up to {NAME_BYTES_MAX} letters, digits, dots, dashes and underscores, and begin with a letter or digit"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_keeps_its_own_topics_to_itself() {
        let mut settings = LinkSettings::new("a:1, [::1]:2".to_owned());
        settings.exclude = "tmp-.*".to_owned();
        let selection = settings.selection().unwrap();
        let names = [
            "a",
            "tmp-a",
            "_b",
            "_schemas",
            "_mirrors",
            "_query.q.0badcafe.1.shuffle",
            "__consumer_offsets",
        ];
        let chosen: Vec<_> = names
            .into_iter()
            .filter(|name| selection.has_topic(name))
            .collect();
        assert_eq!(chosen, ["a", "_b", "_schemas"]);
        for wrong in ["", "a", "a:0", "a:1,", "http://a:1", "u:pw@a:1"] {
            assert!(
                LinkSettings::new(wrong.to_owned()).selection().is_err(),
                "{wrong}"
            );
        }
    }
}
