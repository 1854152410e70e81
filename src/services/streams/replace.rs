//! Gives a query another text. Its topics and stages stay, and so do its positions and its state.

use serde::{Deserialize, Serialize};

use crate::create::{key_schema, old_plan_note, plan_version, sink_policy};
use crate::definition::Definition;
use crate::error::{RefusalKind, Result};
use crate::ownership::may_act_for_others;
use crate::rights::Visitor;
use crate::schemas::TopicSchemas;
use crate::service::Service;
use crate::sink_format::check_sink;

/// A query before and after the change.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Replacement {
    old: Definition,
    new: Definition,
}

impl Replacement {
    pub(crate) async fn checked(
        service: &Service,
        visitor: &mut Visitor,
        old: &Definition,
        sql: &str,
        notes: &mut Vec<String>,
    ) -> Result<Box<Replacement>> {
        if !old.owner.is(&visitor.who) && !may_act_for_others(visitor).await? {
            return Err(RefusalKind::Forbidden.because(
                "a query reads with its owner's rights, so only its owner, a super user or its \
                 tenant's admin replaces its text",
            ));
        }
        visitor.require_name(&old.name).await?;
        let visitor = &mut service.visitor(&old.owner.caller()).await?;
        let plan = service.sql.outline(old).await?;
        let mut new = Definition {
            sql: sql.to_owned(),
            ..old.clone()
        };
        // Without state, nothing binds it to its version.
        if plan.stages.len() == 1 {
            new.plan_version = plan_version(visitor).await?;
        }
        let sink = plan.sink.as_deref().unwrap_or_default();
        if old.sink_schema.is_some() {
            new.sink_schema = TopicSchemas::of(service, visitor, sink)
                .await?
                .latest()
                .await?
                .or(old.sink_schema);
        }
        notes.extend(old_plan_note(new.plan_version));
        notes.extend(old.paused.as_ref().map(|_| {
            format!(
                "it stays paused until `streambus query resume {}`",
                old.name
            )
        }));
        let mut replacement = Box::new(Replacement {
            old: old.clone(),
            new,
        });
        service
            .sql
            .check_replacement(&visitor.who, replacement.clone())
            .await?;
        Box::pin(check_sink(service, visitor, &replacement.new, sink)).await?;
        Box::pin(replacement.check_columns(service, visitor, notes)).await?;
        Ok(replacement)
    }

    async fn check_columns(
        &mut self,
        service: &Service,
        visitor: &mut Visitor,
        notes: &mut Vec<String>,
    ) -> Result<()> {
        let new = &mut self.new;
        let plan = service
            .sql
            .outline_of_text(&visitor.who, &new.sql, new.plan_version)
            .await?;
        notes.extend(crate::names::check_stored(service, visitor, new, &plan, false).await?);
        if self.old.plan_version < new.plan_version
            && plan.lineage.key_parts.is_none()
            && service
                .sql
                .outline(&self.old)
                .await?
                .lineage
                .key_parts
                .is_some()
        {
            return Err(RefusalKind::Conflict.because(
                "the sink has the keys as text, and the new plan keeps their bytes, so updates and deletes could miss earlier rows; create a query with a new sink, or, if the keys are text, create this one again",
            ));
        }
        sink_policy(service, new, &plan, notes).await?;
        // Updated rows must keep their keys.
        if new.sink_schema.is_some() && new.key_schema.is_none() && !plan.is_updating {
            new.key_schema = key_schema(service, visitor, (&plan, new.plan_version), notes).await?;
        }
        Ok(())
    }

    /// Only for the SQL process.
    pub(crate) fn compare_plans(&self) -> Result<()> {
        self.new
            .plan()?
            .check_succeeds(&self.old.plan()?)
            .map_err(|why| {
                RefusalKind::Conflict.because(format!(
                    "the new text can't go on where query {} is: {why}; create another \
                     query beside it",
                    self.old.name
                ))
            })
    }

    /// A replacement that came in between has kept all that was checked, so the last one wins.
    pub(crate) fn apply(&self, query: &mut Definition) {
        query.sql.clone_from(&self.new.sql);
        query.key_schema = self.new.key_schema;
        (query.plan_version, query.sink_schema) = (self.new.plan_version, self.new.sink_schema);
    }
}
