//! Finds a source or a sink that was deleted. A task notices that only with its next record, and a
//! paused query never does.

use streambus_client::driver::AsyncClient;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::ALL_TENANTS_CLIENT;

use crate::calls::{QueryState, QuerySummary};
use crate::connector::PATIENCE;
use crate::definition::{BEGIN_AGAIN, Definition};
use crate::error::{RefusalKind, Result};
use crate::recovery::VOID;
use crate::service::Service;

/// A topic without which a query can't go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LostTopic {
    Source(String),
    /// A source that was deleted and created again.
    ReplacedSource(String),
    Sink(String),
}

impl LostTopic {
    /// The client must see all tenants, so that no ACL makes a topic seem deleted.
    pub(crate) async fn find(
        client: &mut AsyncClient,
        query: &Definition,
        sink: Option<&str>,
    ) -> Result<Option<LostTopic>> {
        let names = query.sources.iter().map(|it| &*it.topic).chain(sink);
        let stored: Vec<String> = names.map(|it| query.owner.stored_name(it)).collect();
        let stored: Vec<&str> = stored.iter().map(String::as_str).collect();
        let described = Box::pin(client.describe_topics(&stored)).await?;
        let answer = |name: &str| described.get(&query.owner.stored_name(name));
        // The broker calls a missing topic of a tenant invalid, for the slash in its name.
        let absent = [
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::InvalidTopicException,
        ];
        let is_gone =
            |name: &str| matches!(answer(name), Some(Err(it)) if absent.contains(&it.code));
        for source in &query.sources {
            if is_gone(&source.topic) {
                return Ok(Some(LostTopic::Source(source.topic.clone())));
            }
            if let Some(Ok(topic)) = answer(&source.topic)
                && !topic.partitions.is_empty()
                && source.id != VOID
                && source.id != topic.id.to_string()
            {
                return Ok(Some(LostTopic::ReplacedSource(source.topic.clone())));
            }
        }
        let sink = sink.filter(|name| is_gone(name));
        Ok(sink.map(|name| LostTopic::Sink(name.to_owned())))
    }

    /// As [`LostTopic::find`], with a client of its own that knows the latest topics.
    pub(crate) async fn look_up(
        service: &Service,
        query: &Definition,
    ) -> Result<Option<LostTopic>> {
        let plan = service.sql.outline(query).await.unwrap_or_default();
        let connecting = service.itself.connect_as(ALL_TENANTS_CLIENT, PATIENCE);
        let client = &mut connecting.await?;
        let sink = plan.sink.as_deref();
        if LostTopic::find(client, query, sink).await?.is_none() {
            return Ok(None);
        }
        // The topic may just have been created through another node.
        Box::pin(client.catch_up()).await?;
        LostTopic::find(client, query, sink).await
    }

    /// Refuses to resume a query that could not go on.
    pub(crate) async fn refuse(service: &Service, query: &Definition, name: &str) -> Result<()> {
        match LostTopic::look_up(service, query).await? {
            Some(lost) => Err(RefusalKind::Conflict
                .because(format!("query {name} can't go on: {}", lost.explained()))),
            None => Ok(()),
        }
    }

    /// What has happened, and what to do.
    pub(crate) fn explained(&self) -> String {
        match self {
            LostTopic::Source(name) => format!("its source {name} was deleted{BEGIN_AGAIN}"),
            LostTopic::ReplacedSource(name) => {
                format!("its source {name} was deleted and created again{BEGIN_AGAIN}")
            }
            LostTopic::Sink(name) => {
                format!("its sink {name} was deleted; create that topic first")
            }
        }
    }
}

/// Corrects the state of a query whose tasks have not noticed a lost topic yet.
pub(crate) fn with_loss(mut summary: QuerySummary, lost: Option<&LostTopic>) -> QuerySummary {
    if lost.is_some() && summary.state != QueryState::Paused {
        summary.state = QueryState::Failing;
    }
    summary
}
