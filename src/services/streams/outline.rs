//! What a node knows of a plan. The plan itself stays in the SQL process.

use serde::{Deserialize, Serialize};
use streambus_sql::{Plan, TaskStatus};

/// The topics and stages of a query.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outline {
    pub(crate) sink: Option<String>,
    /// Whether a row replaces the last one of its key.
    pub(crate) is_updating: bool,
    pub(crate) sources: Vec<String>,
    /// The source of each. `None` for one behind a shuffle.
    pub(crate) stages: Vec<Option<String>>,
}

impl Outline {
    pub(crate) fn of(plan: &Plan) -> Outline {
        let stages = plan.stages().iter();
        Outline {
            sink: plan.sink().map(str::to_owned),
            is_updating: plan.is_updating(),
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
}

impl Explanation {
    pub(crate) fn of(plan: &Plan, statuses: Option<&[TaskStatus]>) -> Explanation {
        Explanation {
            plan: plan.describe(),
            why: statuses.map(|all| plan.explain(all)).unwrap_or_default(),
        }
    }
}
