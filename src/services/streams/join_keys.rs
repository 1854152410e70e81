//! Refuses a new query whose join could miss equal keys, by the latest schemas of its sources.

use serde::{Deserialize, Serialize};
use streambus_client::driver::AsyncClient;
use streambus_schemas::Schema;
use streambus_sql::Plan;

use crate::definition::Definition;
use crate::error::{RefusalKind, Result};
use crate::outline::Outline;
use crate::rights::Visitor;
use crate::schemas::{TopicSchema, fetch_versions, parsed_all};
use crate::service::Service;
use crate::sink_format::latest_schemas;

/// The check of a stored query, as a job for the SQL process.
#[derive(Serialize, Deserialize)]
pub(crate) struct JoinCheck {
    query: Box<Definition>,
    schemas: Vec<TopicSchema>,
}

impl JoinCheck {
    pub(crate) fn run(self) -> Result<()> {
        let plan = self.query.plan()?;
        check(&plan, &parsed_all(&plan, self.schemas))
    }
}

pub(crate) async fn check_stored(
    service: &Service,
    visitor: &mut Visitor,
    query: &Definition,
    plan: &Outline,
) -> Result<()> {
    // A join has two stages that read a topic.
    if plan.stages.iter().flatten().count() < 2 {
        return Ok(());
    }
    let topics = query.sources.iter().map(|one| &*one.topic).collect();
    let check = JoinCheck {
        query: Box::new(query.clone()),
        schemas: latest_schemas(service, visitor, topics).await?,
    };
    service.sql.check_joins(&visitor.who, check).await
}

pub(crate) async fn check_one_off(client: &mut AsyncClient, plan: &Plan) -> Result<()> {
    if !plan.has_join_keys() {
        return Ok(());
    }
    let mut sources = Vec::new();
    for topic in plan.topics() {
        let latest = fetch_versions(client, topic, None)
            .await?
            .into_iter()
            .next();
        sources.extend(latest.map(|(_, schema)| (topic.to_owned(), plan.adopt(schema))));
    }
    check(plan, &sources)
}

fn check(plan: &Plan, sources: &[(String, Schema)]) -> Result<()> {
    plan.check_join_keys(sources)
        .map_err(|why| RefusalKind::Invalid.because(why.to_string()))
}
