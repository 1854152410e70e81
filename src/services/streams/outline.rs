//! What a node knows of a plan. The plan itself stays in the SQL process.

use serde::{Deserialize, Serialize};
use streambus_sql::{Lineage, PLAN_VERSION, Plan, TaskStatus, compile_here};

use crate::definition::{Definition, STRICT_VERSION};
use crate::error::Result;
use crate::schemas::{TopicSchema, parsed_all};

/// The topics and stages of a query.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outline {
    pub(crate) sink: Option<String>,
    /// Whether a row replaces the last one of its key.
    pub(crate) is_updating: bool,
    pub(crate) sources: Vec<String>,
    /// The source of each. `None` for one behind a shuffle.
    pub(crate) stages: Vec<Option<String>>,
    pub(crate) lineage: Lineage,
    pub(crate) has_optional_fields: bool,
}

impl Outline {
    pub(crate) fn of(plan: &Plan) -> Outline {
        let stages = plan.stages().iter();
        Outline {
            sink: plan.sink().map(str::to_owned),
            is_updating: plan.is_updating(),
            lineage: plan.lineage(),
            has_optional_fields: plan.has_optional_fields(),
            sources: plan.topics().into_iter().map(str::to_owned).collect(),
            stages: stages
                .map(|stage| stage.topic().map(str::to_owned))
                .collect(),
        }
    }
}

/// A plan in words, and what holds its rows back.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Explanation {
    pub(crate) plan: Vec<String>,
    pub(crate) why: Vec<String>,
    pub(crate) faults: Vec<String>,
}

/// What tells whether a fault of an earlier plan version concerns a query.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SourceFacts {
    pub(crate) schemas: Vec<TopicSchema>,
    /// The sources that other queries write.
    pub(crate) sinks: Vec<String>,
}

impl Explanation {
    pub(crate) fn of(
        query: &Definition,
        statuses: Option<&[TaskStatus]>,
        sources: SourceFacts,
    ) -> Result<Explanation> {
        let plan = query.plan()?;
        let mut faults = Vec::new();
        let mut changes_keys = false;
        if query.plan_version < PLAN_VERSION {
            faults = match compile_here(&query.sql, PLAN_VERSION) {
                Ok(newest) => {
                    changes_keys = plan.lineage().key_parts != newest.lineage().key_parts;
                    plan.faults(&newest, &parsed_all(&plan, sources.schemas), &sources.sinks)
                }
                Err(refusal) => vec![refusal.to_string()],
            };
        }
        if !faults.is_empty() {
            let remedy = if changes_keys {
                "create it again, with a new sink if its keys are binary or have a schema"
            } else if plan.is_stateful() {
                "create it again"
            } else {
                "replace it with the same text"
            };
            faults.push(format!(
                "it has plan version {}; in cluster version {STRICT_VERSION}, {remedy}",
                query.plan_version
            ));
        }
        Ok(Explanation {
            plan: plan.describe(),
            why: statuses.map_or_default(|all| plan.explain(all)),
            faults,
        })
    }
}
