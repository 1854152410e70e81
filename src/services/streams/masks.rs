//! Checks the names that a new query hides with `EXCLUDE` or `REPLACE`, before it passes a row.
//! The same look at its sources finds the units that its sink loses.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use streambus_client::consumer::Isolation::ReadCommitted;

use crate::connector::{Connector, existing_topic, partitions_of};
use crate::definition::Definition;
use crate::error::{RefusalKind, Result};
use crate::outline::Outline;
use crate::rights::Visitor;
use crate::sampling::Sampler;
use crate::schemas::{TopicSchema, parsed_all};
use crate::service::Service;
use crate::sink_format::latest_schemas;

/// It looks at this many of the last offsets of each partition.
const SAMPLE_OFFSETS: i64 = 100;
/// A source that is slow to read must not hold the creation up. The tasks go on looking.
const SAMPLE_WITHIN: Duration = Duration::from_secs(3);

/// The check, as a job for the SQL process.
#[derive(Serialize, Deserialize)]
pub(crate) struct MaskCheck {
    query: Box<Definition>,
    schemas: Vec<TopicSchema>,
}

impl MaskCheck {
    pub(crate) async fn run(self, connector: &Connector) -> Result<Vec<String>> {
        let (plan, mut statuses) = (self.query.plan()?, Vec::new());
        let deadline = tokio::time::Instant::now() + SAMPLE_WITHIN;
        for stage in (0..plan.stages().len()).filter(|it| plan.has_masks(*it)) {
            let (mut sampler, topic) = (
                Sampler::new(&plan, stage, None),
                plan.stages()[stage].topic().unwrap_or_default(),
            );
            let _ =
                tokio::time::timeout_at(deadline, Box::pin(sample(connector, topic, &mut sampler)))
                    .await;
            statuses.push(sampler.probe.status());
        }
        let schemas = parsed_all(&plan, self.schemas);
        let checked = plan.check_masks(&statuses, &schemas);
        checked.map_err(|why| RefusalKind::Invalid.because(why.to_string()))?;
        let mut notes = plan.mask_warnings(&statuses);
        if schemas.is_empty() && statuses.iter().any(|it| it.records_in == 0) {
            notes.push("no record or schema shows yet whether the names in EXCLUDE or REPLACE are right; `streambus query describe` warns later".to_owned());
        }
        if self.query.sink_schema.is_none() && plan.is_typed() {
            notes.extend(plan.lost_units(&schemas));
        }
        Ok(notes)
    }
}

async fn sample(connector: &Connector, topic: &str, sampler: &mut Sampler) -> Result<()> {
    let client = &mut connector.connect().await?;
    for partition in partitions_of(&existing_topic(client, topic).await?) {
        let all = client.log_range(&partition, ReadCommitted).await?;
        sampler
            .fetch(
                client,
                &partition,
                all.start.0.max(all.end.0 - SAMPLE_OFFSETS)..all.end.0,
                ReadCommitted,
            )
            .await?;
        while sampler.look(client).await?.is_some() {
            if sampler.probe.status().unmatched_masks.is_empty() {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// Refuses a name that the schemas rule out. Returns a warning for each that no record has.
pub(crate) async fn check(
    service: &Service,
    visitor: &mut Visitor,
    query: &Definition,
    plan: &Outline,
    may_lose_units: bool,
) -> Result<Vec<String>> {
    if !plan.has_masks && !may_lose_units {
        return Ok(Vec::new());
    }
    let topics = plan.sources.iter().map(String::as_str).collect();
    let check = MaskCheck {
        query: Box::new(query.clone()),
        schemas: latest_schemas(service, visitor, topics).await?,
    };
    service.sql.check_masks(&visitor.who, check).await
}
