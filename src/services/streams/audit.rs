//! Has the broker log a change of a query, once its result is known.

use serde_json::json;
use streambus_client::error::ClientError;
use streambus_proto::acl::{CLUSTER_NAME, ResourceType};
use streambus_proto::messages::LogEventRequest;

use crate::definition::prefix;
use crate::error::{RefusalKind, Result};
use crate::rights::Visitor;

/// A change that a call asks for.
pub(crate) struct AskedChange {
    name: String,
    /// Such as `pause query q`.
    words: String,
}

impl AskedChange {
    /// The texts are not checked yet, so they are cut.
    pub(crate) fn new(verb: &str, name: &str, rest: &str) -> AskedChange {
        AskedChange {
            name: format!("{name:.200}"),
            words: format!("{verb} query {name:.200}{rest:.1100}"),
        }
    }
}

impl Visitor {
    async fn log_event(&mut self, fields: Option<String>) -> Result<()> {
        let request = LogEventRequest {
            is_denial: false,
            fields: fields.map(Into::into),
        };
        let reply = Box::pin(self.client.call_repeatable(None, &request)).await?;
        Ok(ClientError::check(
            "the audit log",
            reply.read()?.error_code,
            None,
        )?)
    }

    /// Fails if the audit log refuses changes.
    pub(crate) async fn admit_change(&mut self) -> Result<()> {
        self.log_event(None).await
    }

    /// Logs how a change has ended. Its resource is the one whose right allows it.
    pub(crate) async fn log_change(&mut self, change: AskedChange, refusal: Option<RefusalKind>) {
        let (kind, resource) = if self.acts_as_admin {
            (ResourceType::Cluster, CLUSTER_NAME.to_owned())
        } else {
            (ResourceType::TransactionalId, prefix(&change.name))
        };
        let result = match refusal {
            None => "success",
            Some(RefusalKind::Unavailable) => "unknown",
            Some(_) => "failure",
        };
        let fields = json!({
            "api": "CallQueries", "action": "alter_service", "details": {"change": change.words},
            "resource_type": kind.as_str(), "resource": resource, "result": result, "error": refusal,
        });
        if let Err(error) = self.log_event(Some(fields.to_string())).await {
            tracing::warn!(%error, change = change.words, "a change is not in the audit log");
        }
    }
}
