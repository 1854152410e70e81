//! Asks a node about the writers of a topic, and finds the event time of each. The tasks of a stage
//! on one worker share the answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use streambus_client::consumer::Isolation;
use streambus_client::driver::AsyncClient;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_sql::Plan;
use tokio::sync::Mutex;

use super::UNKNOWN;
use super::survey::{Survey, SurveyRequest, WriterTime};
use crate::calls::{ServiceCall, ask_async};
use crate::connector::find_topic;
use crate::error::Result;
use crate::sampling::Sampler;

pub(crate) type SharedSurveyor = Arc<Mutex<Surveyor>>;

pub(crate) struct Surveyor {
    plan: Plan,
    stage: usize,
    call: ServiceCall,
    /// By topic, and by the name that the time has there.
    samplers: BTreeMap<(String, Option<String>), Sampler>,
    last: Option<Arc<TimedSurvey>>,
}

pub(super) struct TimedSurvey {
    pub(super) began: Instant,
    pub(super) facts: Survey,
    /// One for each writer.
    pub(super) times: Vec<i64>,
}

impl TimedSurvey {
    pub(super) fn has_writers(&self) -> bool {
        !self.facts.queries.is_empty()
    }
}

impl Surveyor {
    /// `None` for a stage that needs none. `reader` is the id of its stored query.
    pub(crate) fn shared(
        plan: &Plan,
        stage: usize,
        reader: Option<&str>,
    ) -> Option<SharedSurveyor> {
        let topic = plan.stages()[stage]
            .topic()
            .filter(|_| plan.is_faithful() && plan.reads_time(stage))?;
        let request = SurveyRequest {
            topic: topic.to_owned(),
            field: plan.time_field(stage),
            reader: reader.map(str::to_owned),
        };
        Some(Arc::new(Mutex::new(Surveyor {
            plan: plan.clone(),
            stage,
            call: ServiceCall::Survey(request),
            samplers: BTreeMap::new(),
            last: None,
        })))
    }

    pub(super) async fn survey(
        &mut self,
        client: &mut AsyncClient,
        not_before: Instant,
    ) -> Result<Arc<TimedSurvey>> {
        if let Some(last) = self.last.as_ref().filter(|it| it.began >= not_before) {
            return Ok(Arc::clone(last));
        }
        let began = Instant::now();
        let mut times = Vec::new();
        let facts: Survey = Box::pin(ask_async(client, &self.call)).await?;
        let last = self.last.clone().filter(|it| {
            it.facts.queries == facts.queries && it.times.len() == facts.writers.len()
        });
        if last.is_none() {
            self.samplers.clear();
        }
        for (index, writer) in facts.writers.iter().enumerate() {
            let before = last
                .as_ref()
                .map(|it| (&it.facts.writers[index].time, it.times[index]));
            let found = if before.is_some_and(|it| *it.0 == writer.time) {
                None
            } else {
                Box::pin(self.time_of(client, &writer.time)).await?
            };
            times.push(found.max(before.map(|it| it.1)).unwrap_or(UNKNOWN));
        }
        Ok(Arc::clone(self.last.insert(Arc::new(TimedSurvey {
            began,
            facts,
            times,
        }))))
    }

    async fn time_of(
        &mut self,
        client: &mut AsyncClient,
        given: &WriterTime,
    ) -> Result<Option<i64>> {
        let (topic, field, (index, offset)) = match given {
            WriterTime::Unknown => return Ok(None),
            WriterTime::Watermark(time) => return Ok(Some(*time)),
            WriterTime::Row {
                topic,
                field,
                place,
            } => (topic, field, *place),
        };
        // The row may have expired, or its topic may have been created again.
        let partition = TopicPartition::new(topic.as_str(), index);
        if find_topic(client, topic)
            .await?
            .is_none_or(|it| !it.partitions.contains_key(&index))
            || !client
                .log_range(&partition, Isolation::ReadUncommitted)
                .await?
                .contains(&Offset(offset))
        {
            return Ok(None);
        }
        let new = || Sampler::new(&self.plan, self.stage, field.as_deref());
        let sampler = self
            .samplers
            .entry((topic.clone(), field.clone()))
            .or_insert_with(new);
        // Its own transaction is committed, but another may be open before it.
        sampler
            .fetch(
                client,
                &partition,
                offset..offset + 1,
                Isolation::ReadUncommitted,
            )
            .await?;
        Ok(sampler.look(client).await?.and_then(|it| it.1.latest))
    }
}
