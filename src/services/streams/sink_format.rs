//! The schema of a sink: whether it can take a query's rows, and which version each row gets.

use serde::{Deserialize, Serialize};
use streambus_client::driver::AsyncClient;
use streambus_schemas::{Format, Schema, SchemaId};
use streambus_sql::{Plan, TypedRow};

use crate::connector::Connector;
use crate::definition::Definition;
use crate::error::{RefusalKind, Result};
use crate::rights::Visitor;
use crate::schemas::{TopicSchema, TopicSchemas, fetch_schema, fetch_versions, parsed};
use crate::service::Service;

/// Larger schemas are checked only by the rows. With escapes, these fit a message to the child.
const CHECKED_BYTES_MAX: usize = 1 << 20;

/// Encodes the rows of one task. A row gets the query's own version if it fits that, and else the
/// latest of the later versions that it fits.
pub(crate) struct SinkFormat {
    plan: Plan,
    /// In the order in which they are tried.
    versions: Vec<(i32, Schema)>,
    latest: i32,
    /// Whether rows come as [`TypedRow`], and not as JSON.
    pub(crate) is_typed: bool,
    /// Whether the registry was asked since the rows at hand were made.
    pub(crate) is_current: bool,
    connector: Connector,
    client: Option<AsyncClient>,
}

impl SinkFormat {
    pub(crate) async fn open(
        client: &mut AsyncClient,
        connector: Connector,
        plan: &Plan,
        id: i32,
    ) -> Result<SinkFormat> {
        let schema = fixed_schema(client, plan, id).await?;
        let is_typed = plan.is_typed() && schema.format() != Format::Json;
        Ok(SinkFormat {
            plan: plan.clone(),
            versions: vec![(id, schema)],
            latest: id,
            is_typed,
            is_current: false,
            connector,
            client: None,
        })
    }

    /// The inner error is why no version takes the row.
    pub(crate) async fn encode(&mut self, row: &[u8]) -> Result<Result<Vec<u8>, String>> {
        let encoded = self.try_versions(row);
        if encoded.is_ok() || std::mem::replace(&mut self.is_current, true) {
            return Ok(encoded);
        }
        Box::pin(self.refresh()).await?;
        Ok(self.try_versions(row))
    }

    async fn refresh(&mut self) -> Result<()> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => self.connector.connect().await?,
        };
        let recent = fetch_versions(
            &mut client,
            self.plan.sink().unwrap_or_default(),
            Some(self.latest),
        )
        .await?;
        self.client = Some(client);
        if let Some((latest, _)) = recent.first() {
            self.latest = *latest;
            self.versions.truncate(1);
            let own = self.versions[0].0;
            self.versions.extend(
                recent
                    .into_iter()
                    .take_while(|one| one.0 != own)
                    .map(|(id, it)| (id, self.plan.adopt(it))),
            );
        }
        Ok(())
    }

    fn try_versions(&self, row: &[u8]) -> Result<Vec<u8>, String> {
        let mut refusal = String::new();
        for (place, (id, schema)) in self.versions.iter().enumerate() {
            let encoded = if self.is_typed {
                TypedRow(row).encode(*id, schema)
            } else {
                schema.encode_framed(*id, &[], &String::from_utf8_lossy(row))
            };
            match encoded {
                Ok(bytes) => return Ok(bytes),
                Err(why) if place < 2 => {
                    refusal = format!("the row does not fit schema {id}: {why}");
                }
                Err(_) => {}
            }
        }
        Err(refusal)
    }
}

/// A schema of the sink that the query's definition names.
pub(crate) async fn fixed_schema(client: &mut AsyncClient, plan: &Plan, id: i32) -> Result<Schema> {
    let found = fetch_schema(
        client,
        plan.sink().unwrap_or_default(),
        SchemaId::Number(id),
        None,
    )
    .await?;
    Ok(plan.adopt(found.map_err(|why| RefusalKind::Conflict.because(why))?))
}

/// Asks the SQL process whether a sink can take the rows of a text.
#[derive(Serialize, Deserialize)]
pub(crate) struct SinkCheck {
    query: Box<Definition>,
    /// The first is the sink's.
    schemas: Vec<TopicSchema>,
}

impl SinkCheck {
    pub(crate) fn run(self) -> Result<()> {
        let plan = self.query.plan()?;
        let parse = |(topic, id, texts)| {
            Ok((
                topic,
                plan.adopt(parsed(SchemaId::Number(id), Some(texts))?),
            ))
        };
        let mut all = self.schemas.into_iter().map(parse);
        let sink: Result<_, String> = all.next().transpose();
        let Some((topic, sink)) = sink.map_err(|why| RefusalKind::Invalid.because(why))? else {
            return Ok(());
        };
        let sources: Vec<_> = all.flatten().collect();
        plan.check_sink(&sink, &sources).map_err(|why| {
            RefusalKind::Invalid.because(format!(
                "the schema of topic {topic} can't take the rows: {why}"
            ))
        })
    }
}

/// Refuses a query whose sink can never take one of its columns.
pub(crate) async fn check_sink(
    service: &Service,
    visitor: &mut Visitor,
    query: &Definition,
    sink: &str,
) -> Result<()> {
    if query.sink_schema.is_none() {
        return Ok(());
    }
    let mut topics = vec![sink];
    topics.extend(query.sources.iter().map(|one| &*one.topic));
    let schemas = latest_schemas(service, visitor, topics).await?;
    if schemas.first().is_none_or(|first| first.0 != sink) {
        return Ok(());
    }
    service
        .sql
        .check_sink(
            &visitor.who,
            SinkCheck {
                query: Box::new(query.clone()),
                schemas,
            },
        )
        .await
}

/// As far as the visitor may read them and they fit a check.
pub(crate) async fn latest_schemas(
    service: &Service,
    visitor: &mut Visitor,
    topics: Vec<&str>,
) -> Result<Vec<TopicSchema>> {
    let mut schemas = Vec::new();
    let mut bytes = 0;
    for topic in topics {
        let subject = TopicSchemas::of(service, visitor, topic).await?;
        let latest = match subject.latest().await {
            Err(error) if error.kind == RefusalKind::Forbidden => None,
            latest => latest?,
        };
        if let Some(id) = latest
            && let Some(texts) = subject.texts(&id.to_string()).await?
            && bytes + texts.bytes() <= CHECKED_BYTES_MAX
        {
            bytes += texts.bytes();
            schemas.push((topic.to_owned(), id, texts));
        }
    }
    Ok(schemas)
}
