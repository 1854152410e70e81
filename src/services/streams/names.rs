//! Checks the names of a query against its sources, before it passes a row. The same look at the
//! sources of a new query finds the units that its sink would lose.

use std::ops::Range;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use streambus_client::consumer::Isolation::ReadCommitted;
use streambus_client::driver::AsyncClient;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_sql::{NameError, NameSurvey, Plan, Sighting};

use crate::connector::{Connector, existing_topic, partitions_of};
use crate::create::cluster_version;
use crate::definition::{Definition, STRICT_VERSION};
use crate::error::{QueryError, RefusalKind, Result};
use crate::outline::Outline;
use crate::rights::Visitor;
use crate::sampling::Sampler;
use crate::schemas::{TopicSchema, parsed_all, source_versions};
use crate::service::Service;
use crate::sink_format::latest_schemas;
use crate::slices::Slice;

/// It looks at this many of the last offsets of each partition.
const LAST_OFFSETS: i64 = 100;
/// Once it has found all names, it stops after this many records of a topic.
const RECORDS_MIN: usize = 500;
/// While it lacks a name, it also looks at this many of the first offsets of a topic.
const FIRST_OFFSETS: i64 = 10_000;
/// The sample of slow sources ends after this time.
const SAMPLE_WITHIN: Duration = Duration::from_secs(5);
/// Even then it reads this many records of a topic before it gives a name up. One wait for a leader
/// can take all the time, and the first record after it may happen to lack a common field.
const LATE_RECORDS_MIN: usize = 100;

/// From this plan version on, the first records of a query must have all its names.
const ALL_NAMES_VERSION: u32 = 4;

/// Whether the sources have shown each name.
pub(crate) enum NameEvidence {
    Whole,
    /// A source has neither a record nor a schema that would tell.
    Lacking,
    /// A source could not be read.
    Unread(QueryError),
}

/// Refuses a name that the sources rule out. It needs no runtime.
pub(crate) async fn check(
    client: &mut AsyncClient,
    plan: &Plan,
) -> Result<(NameEvidence, NameSurvey)> {
    let (survey, failure) = Box::pin(sample(client, plan, NameSurvey::new(plan))).await;
    let evidence = match (survey.verdict(), failure) {
        (Ok(true), _) => NameEvidence::Whole,
        (_, Some(error)) if error.kind == RefusalKind::Conflict => return Err(error),
        (Ok(false), Some(error)) => NameEvidence::Unread(error),
        (Ok(false), None) => NameEvidence::Lacking,
        (Err(why), None) => return Err(RefusalKind::Invalid.because(why.to_string())),
        (Err(why), Some(error)) => return Err(in_doubt(&why, &error)),
    };
    Ok((evidence, survey))
}

fn in_doubt(why: &NameError, failure: &QueryError) -> QueryError {
    RefusalKind::Unavailable.because(format!("{why}; but a source could not be read: {failure}"))
}

/// Shows the sources to a survey. Also returns why one could not be read.
async fn sample(
    client: &mut AsyncClient,
    plan: &Plan,
    survey: NameSurvey,
) -> (NameSurvey, Option<QueryError>) {
    let mut sample = NameSample {
        sampler: Sampler::with(plan, survey),
        deadline: Instant::now() + SAMPLE_WITHIN,
        records: 0,
    };
    let mut failure = None;
    for topic in plan.topics() {
        if sample.sampler.probe.turn_to(topic) {
            failure = failure.or(Box::pin(sample.take(client, plan, topic)).await.err());
        }
    }
    (sample.sampler.probe, failure)
}

struct NameSample {
    sampler: Sampler<NameSurvey>,
    deadline: Instant,
    /// Of the topic at hand.
    records: usize,
}

impl NameSample {
    async fn take(&mut self, client: &mut AsyncClient, plan: &Plan, topic: &str) -> Result<()> {
        let partitions: Vec<_> = partitions_of(&existing_topic(client, topic).await?).collect();
        let ranges = Box::pin(client.log_ranges(&partitions, ReadCommitted)).await;
        let (ranges, gaps) = ranges.partial();
        let split = |all: &Range<Offset>| all.start.0.max(all.end.0 - LAST_OFFSETS);
        self.records = 0;
        for (partition, all) in &ranges {
            self.read(client, partition, split(all)..all.end.0).await?;
        }
        if self.sampler.probe.wants_more() {
            let schema = self.sampler.probe.value_schema();
            let versions = source_versions(client, plan, topic, schema).await?;
            self.sampler.probe.declare(&versions);
        }
        let share = FIRST_OFFSETS / i64::try_from(ranges.len().max(1)).unwrap_or(i64::MAX);
        for (partition, all) in &ranges {
            if self.sampler.probe.wants_more() {
                let end = split(all).min(all.start.0 + share.max(LAST_OFFSETS));
                self.read(client, partition, all.start.0..end).await?;
            }
        }
        match gaps.first() {
            Some(gap) => Err(RefusalKind::Unavailable.because(gap.to_string())),
            None => Ok(()),
        }
    }

    async fn read(
        &mut self,
        client: &mut AsyncClient,
        partition: &TopicPartition,
        mut range: Range<i64>,
    ) -> Result<()> {
        let mut slice = Slice::begin();
        while !range.is_empty() && !self.is_enough() {
            let fetching = self
                .sampler
                .fetch(client, partition, range.clone(), ReadCommitted);
            range.start = fetching.await?.max(range.start + 1);
            while !self.is_enough() && self.sampler.look(client).await?.is_some() {
                self.records += 1;
                if slice.is_over() {
                    // A command has no runtime to yield to.
                    client.sleep(Duration::from_millis(1)).await;
                    slice = Slice::begin();
                }
            }
        }
        Ok(())
    }

    fn is_enough(&self) -> bool {
        let lacks_name = self.sampler.probe.wants_more();
        let is_late = Instant::now() >= self.deadline;
        self.records >= records_needed(lacks_name, is_late)
    }
}

/// The number of records after which the sample of a topic ends.
fn records_needed(lacks_name: bool, is_late: bool) -> usize {
    match (lacks_name, is_late) {
        (true, false) => usize::MAX,
        (true, true) => LATE_RECORDS_MIN,
        (false, false) => RECORDS_MIN,
        (false, true) => 1,
    }
}

/// The check of a stored query, as a job for the SQL process.
#[derive(Serialize, Deserialize)]
pub(crate) struct SourceCheck {
    query: Box<Definition>,
    /// Those of the sources whose times must keep their units.
    schemas: Vec<TopicSchema>,
}

impl SourceCheck {
    pub(crate) async fn run(self, connector: &Connector) -> Result<Vec<String>> {
        let plan = self.query.plan()?;
        if plan.is_typed() {
            let checked = plan.check_units(&parsed_all(&plan, self.schemas));
            checked.map_err(|why| RefusalKind::Invalid.because(why.to_string()))?;
        }
        let client = &mut connector.connect().await?;
        let why = match Box::pin(check(client, &plan)).await?.0 {
            NameEvidence::Whole => return Ok(Vec::new()),
            NameEvidence::Lacking => {
                "no record or schema shows yet whether all names are right".to_owned()
            }
            NameEvidence::Unread(error) => format!("not all names could be checked: {error}"),
        };
        let names = if self.query.plan_version < ALL_NAMES_VERSION {
            "a name of EXCLUDE or REPLACE, and `streambus query describe` names other absent fields"
        } else {
            "a name that is not in optional_fields"
        };
        Ok(vec![format!(
            "{why}; the query pauses if its first records lack {names}"
        )])
    }
}

/// Refuses the names and the units of a new text. Returns a note if it could not check all names.
pub(crate) async fn check_stored(
    service: &Service,
    visitor: &mut Visitor,
    query: &Definition,
    plan: &Outline,
    may_lose_units: bool,
) -> Result<Vec<String>> {
    if plan.has_optional_fields && cluster_version(&mut visitor.client).await? < STRICT_VERSION {
        return Err(RefusalKind::Conflict.because(format!(
            "optional_fields needs cluster version {STRICT_VERSION}; see `streambus cluster upgrade`"
        )));
    }
    let topics = plan.sources.iter().filter(|_| may_lose_units);
    let check = SourceCheck {
        query: Box::new(query.clone()),
        schemas: latest_schemas(service, visitor, topics.map(String::as_str).collect()).await?,
    };
    service.sql.check_sources(&visitor.who, check).await
}

/// For a task whose records have raised a doubt, before it commits their rows. `sightings` is what
/// it knows. Returns what the sources add to that.
pub(crate) async fn check_again(
    connector: &Connector,
    (plan, stage): (&Plan, usize),
    sightings: &[Sighting],
) -> Result<Vec<Sighting>> {
    let client = &mut connector.connect().await?;
    let survey = NameSurvey::for_task(plan, stage, sightings);
    let (survey, failure) = Box::pin(sample(client, plan, survey)).await;
    let remedy = "correct it with `streambus query replace`";
    let pause = match (survey.verdict(), failure) {
        (Ok(true), _) | (Ok(false), None) => return Ok(survey.sightings(Some(stage))),
        (Ok(false), Some(error)) => return Err(error),
        (Err(why @ NameError::Ambiguous { .. }), _) => format!("{why}; {remedy}"),
        (Err(why), Some(error)) => return Err(in_doubt(&why, &error)),
        (Err(why @ NameError::Unknown { hides: true, .. }), None) => {
            format!("it would publish what it should hide: {why}; {remedy}")
        }
        (Err(why), None) => format!("{why}; {remedy}, or resume it once a record has the field"),
    };
    Err(RefusalKind::Conflict.because(pause))
}

#[cfg(test)]
mod tests {
    use super::records_needed;

    #[test]
    fn a_late_sample_gives_no_name_up_after_a_few_records() {
        for (lacks_name, is_late, needed) in [
            (true, false, usize::MAX),
            (true, true, 100),
            (false, false, 500),
            (false, true, 1),
        ] {
            assert_eq!(records_needed(lacks_name, is_late), needed);
        }
    }
}
