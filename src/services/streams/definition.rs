//! A stored query, and the names of its topics, groups and transactional ids.
//!
//! The record is JSON. A field whose absence would change what a query does needs a new
//! [`FORMAT`]: a node neither runs nor rewrites a record of a format that it does not know.

use serde::{Deserialize, Serialize};
use streambus_proto::queries::GROUP_SUFFIX;
use streambus_sql::Plan;

use crate::error::{RefusalKind, Result};
use crate::outline::Outline;
use crate::owner::Owner;

pub(crate) const FORMAT: u32 = 1;
/// The first cluster version whose queries have plan version 4, and may have `optional_fields`.
pub(crate) const STRICT_VERSION: i16 = 6;
/// Ends the reason of a pause for good. The record has no field for that, so these words are part
/// of its format, and never change.
pub(crate) const BEGIN_AGAIN: &str = "; delete the query and create it again";
/// With it, the longest internal name stays far below the 249 bytes of a topic's.
const NAME_BYTES_MAX: usize = 64;

/// The value of a record in the catalogue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) format: u32,
    pub(crate) name: String,
    /// Random. A query that is created again under its name finds nothing of the earlier one.
    pub(crate) id: String,
    /// Grows with each change. Workers then start its tasks again.
    pub(crate) revision: u64,
    pub(crate) owner: Owner,
    pub(crate) created_ms: i64,
    pub(crate) sql: String,
    pub(crate) plan_version: u32,
    /// Why it is paused.
    pub(crate) paused: Option<String>,
    /// Whether its tenant may not resume it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_paused_by_operator: bool,
    /// Whether the query is paused once its owner has no stored password.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) owner_has_password: bool,
    pub(crate) sources: Vec<Source>,
    /// The schema that rows are written with. Without one, they are plain JSON.
    pub(crate) sink_schema: Option<i32>,
    /// The same for keys that the query computes, from plan version 3 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key_schema: Option<i32>,
    /// The partitions of each shuffle topic.
    pub(crate) partitions: u32,
    /// For each task.
    pub(crate) state_bytes_max: u64,
    pub(crate) commit_interval_ms: u64,
    /// Whether the workers of the nodes leave it to those of `streambus query worker`.
    pub(crate) is_external: bool,
    /// Until this time no task runs, so that a backup gets state and sink of one instant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) held_until_ms: Option<i64>,
}

/// A topic that a query reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) topic: String,
    /// Positions mean nothing in another topic of the same name.
    pub(crate) id: String,
    /// By partition, where the query began. Others begin at their first record.
    pub(crate) starts: Vec<i64>,
    /// How many partitions it had then. Its changelog has as many.
    pub(crate) partitions: u32,
}

/// The key of a query in the catalogue. Names of queries and ids of tenants have no slash.
pub(crate) fn key(owner: &Owner, name: &str) -> String {
    format!("{}/{name}", owner.tenant.as_deref().unwrap_or_default())
}

/// What all internal names of a query begin with, so that one ACL covers them.
pub fn prefix(name: &str) -> String {
    format!("_query.{name}.")
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    let shown = &name[..name.floor_char_boundary(2 * NAME_BYTES_MAX)];
    Err(RefusalKind::Invalid.because(format!(
        "the name {shown:?} is refused: use 1 to {NAME_BYTES_MAX} of the letters a-z and A-Z, digits, _ and -"
    )))
}

impl Definition {
    /// `None` for a record of a later release.
    pub(crate) fn read(value: &[u8]) -> Option<Definition> {
        let read: Definition = serde_json::from_slice(value).ok()?;
        (read.format == FORMAT).then_some(read)
    }

    /// Whether resuming would not help.
    pub(crate) fn is_paused_for_good(&self) -> bool {
        self.paused
            .as_ref()
            .is_some_and(|reason| reason.ends_with(BEGIN_AGAIN))
    }

    /// Only for a worker. A node asks its SQL process for the [`Outline`].
    pub(crate) fn plan(&self) -> Result<Plan> {
        Ok(streambus_sql::compile_here(&self.sql, self.plan_version)?)
    }

    pub(crate) fn source(&self, topic: &str) -> Option<&Source> {
        self.sources.iter().find(|source| source.topic == topic)
    }

    /// Where a task without a commit begins, unless at the first record.
    pub(crate) fn start(&self, topic: &str, partition: i32) -> Option<i64> {
        let starts = &self.source(topic)?.starts;
        starts.get(usize::try_from(partition).ok()?).copied()
    }

    fn of_stage(&self, stage: usize) -> String {
        format!("{}{}.{stage}", prefix(&self.name), self.id)
    }

    pub(crate) fn group(&self, stage: usize) -> String {
        self.of_stage(stage) + GROUP_SUFFIX
    }

    pub(crate) fn transactional_id(&self, stage: usize, partition: i32) -> String {
        format!("{}.{partition}", self.of_stage(stage))
    }

    pub(crate) fn shuffle_topic(&self, stage: usize) -> String {
        self.of_stage(stage) + ".shuffle"
    }

    pub(crate) fn changelog_topic(&self, stage: usize) -> String {
        self.of_stage(stage) + ".changelog"
    }

    /// People read it, so its name has no id.
    pub(crate) fn side_topic(&self) -> String {
        prefix(&self.name) + "rejected"
    }

    /// The topic that a stage reads.
    pub(crate) fn input_topic(&self, plan: &Outline, stage: usize) -> String {
        let source = plan.stages[stage].as_deref();
        source.map_or_else(|| self.shuffle_topic(stage), str::to_owned)
    }

    /// The partitions that the changelog of a stage was created with.
    pub(crate) fn changelog_partitions(&self, plan: &Outline, stage: usize) -> u32 {
        let source = plan.stages[stage].as_deref().and_then(|it| self.source(it));
        source.map_or(self.partitions, |source| source.partitions)
    }

    /// The shuffle and changelog topics.
    pub(crate) fn own_topics(&self, plan: &Outline) -> Vec<String> {
        let mut topics = Vec::new();
        for (index, stage) in plan.stages.iter().enumerate() {
            topics.push(self.changelog_topic(index));
            topics.extend(stage.is_none().then(|| self.shuffle_topic(index)));
        }
        topics
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// After a release, these bytes never change.
    const GOLDEN: &str = concat!(
        r#"{"format":1,"name":"q","id":"0badcafe","revision":2,"#,
        r#""owner":{"tenant":"a","user":"alice","address":"10.0.0.1"},"created_ms":5,"#,
        r#""sql":"INSERT INTO out SELECT k FROM t","plan_version":1,"paused":"why","#,
        r#""sources":[{"topic":"t","id":"AAAAAAAAAAAAAAAAAAAAAQ","starts":[3,4],"partitions":2}],"#,
        r#""sink_schema":7,"partitions":2,"state_bytes_max":1024,"commit_interval_ms":100,"#,
        r#""is_external":true}"#,
    );

    pub(crate) fn sample() -> Definition {
        Definition::read(GOLDEN.as_bytes()).unwrap()
    }

    #[test]
    fn golden_bytes_and_names_stay() {
        let query = sample();
        assert_eq!(serde_json::to_string(&query).unwrap(), GOLDEN);
        assert_eq!(query.plan().unwrap().sink(), Some("out"));
        assert_eq!((query.start("t", 1), query.start("t", 2)), (Some(4), None));
        let names = [
            key(&query.owner, &query.name),
            query.group(1),
            query.transactional_id(1, 2),
            query.shuffle_topic(1),
            query.changelog_topic(1),
            query.side_topic(),
        ];
        let expected = [
            "a/q",
            "_query.q.0badcafe.1.query-workers",
            "_query.q.0badcafe.1.2",
            "_query.q.0badcafe.1.shuffle",
            "_query.q.0badcafe.1.changelog",
            "_query.q.rejected",
        ];
        assert_eq!(names, expected);
        let last = GOLDEN.replace("why", "why; delete the query and create it again");
        assert!(
            Definition::read(last.as_bytes())
                .unwrap()
                .is_paused_for_good()
        );
    }

    #[test]
    fn the_marks_of_the_third_version_have_golden_bytes() {
        let marks = r#""why","is_paused_by_operator":true,"owner_has_password":true"#;
        let golden = GOLDEN.replace(r#""why""#, marks);
        let query = Definition::read(golden.as_bytes()).unwrap();
        assert!(query.is_paused_by_operator && query.owner_has_password);
        assert_eq!(serde_json::to_string(&query).unwrap(), golden);
    }

    #[test]
    fn the_schema_of_keys_has_golden_bytes() {
        let golden = GOLDEN.replace(":7,", r#":7,"key_schema":8,"#);
        let query = Definition::read(golden.as_bytes()).unwrap();
        assert_eq!(serde_json::to_string(&query).unwrap(), golden);
    }

    #[test]
    fn a_later_format_and_a_cut_record_are_not_run() {
        let later = GOLDEN.replace(r#""format":1"#, r#""format":2"#);
        assert_eq!(Definition::read(later.as_bytes()), None);
        for end in 0..GOLDEN.len() {
            assert_eq!(Definition::read(&GOLDEN.as_bytes()[..end]), None);
        }
    }

    #[test]
    fn a_name_cannot_reach_into_the_prefix_of_another() {
        assert!(check_name("team-a_1").is_ok());
        for wrong in ["", "a.b", "a/b", "é", &"a".repeat(65), &"é".repeat(999)] {
            assert!(check_name(wrong).is_err(), "{wrong}");
        }
    }
}
