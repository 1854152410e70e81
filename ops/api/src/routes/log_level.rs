//! The level of this node's log. A change expires, so that a forgotten one fills no disk.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_proto::acl::AclOperation;
use streambus_runtime::lock;
use streambus_telemetry::logs::{check_level, set_level};
use tokio::task::JoinHandle;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::rights::Right;
use crate::session::{Body, Session};
use crate::{Api, ApiError, Routes};

const DURATION_MS_DEFAULT: u64 = 600_000;
const DURATION_MS_MAX: u64 = 86_400_000;
/// As for the setting `log.level`.
const LEVEL_BYTES_MAX: usize = 1_024;

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(get_log_level, set_log_level, reset_log_level))
}

/// The level of the settings, and the one that replaces it for now.
pub(crate) struct LevelState {
    configured: String,
    temporary: Mutex<Option<Temporary>>,
}

struct Temporary {
    level: String,
    until: Instant,
    timer: JoinHandle<()>,
}

impl LevelState {
    pub(crate) fn new(configured: &str) -> LevelState {
        LevelState {
            configured: configured.to_owned(),
            temporary: Mutex::default(),
        }
    }

    fn view(&self, now: Option<(&str, Duration)>, dry_run: Option<bool>) -> LogLevel {
        LogLevel {
            dry_run,
            level: now.map_or(&*self.configured, |(level, _)| level).to_owned(),
            configured: self.configured.clone(),
            expires_in_ms: now.and_then(|(_, left)| left.as_millis().try_into().ok()),
        }
    }

    /// Returns to the level of the settings. With `due`, only if that change still holds.
    fn reset(&self, due: Option<Instant>) {
        let mut temporary = lock(&self.temporary);
        if let Some(ended) = temporary.take_if(|it| due.is_none_or(|due| due == it.until)) {
            ended.timer.abort();
            // The start has checked this level.
            let _ = set_level(&self.configured);
            tracing::info!(
                filter = self.configured,
                "the log has the level of its settings again"
            );
        }
    }
}

fn change(api: &Arc<Api>, level: String, duration: Duration) -> Result<(), ApiError> {
    let mut temporary = lock(&api.log.temporary);
    let until = Instant::now() + duration;
    let api = Arc::clone(api);
    set_level(&level).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let timer = tokio::spawn(async move {
        tokio::time::sleep(duration).await;
        api.log.reset(Some(until));
    });
    if let Some(earlier) = temporary.replace(Temporary {
        level,
        until,
        timer,
    }) {
        earlier.timer.abort();
    }
    Ok(())
}

#[derive(Serialize, ToSchema)]
struct LogLevel {
    /// Only in the answer to a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    dry_run: Option<bool>,
    level: String,
    /// The setting `log.level`, to which the level returns.
    configured: String,
    /// Null while the setting holds.
    expires_in_ms: Option<u64>,
}

/// The log level of the node that answers.
#[utoipa::path(get, path = "/log-level", tag = "logs", responses((status = 200, body = LogLevel)))]
async fn get_log_level(session: Session) -> Response {
    let work = |client: &mut Client, session: &Session| {
        Right::on_cluster(AclOperation::DescribeConfigs).require(client)?;
        let temporary = lock(&session.api.log.temporary);
        let now = temporary.as_ref().map(|it| {
            (
                &*it.level,
                it.until.saturating_duration_since(Instant::now()),
            )
        });
        Ok(session.api.log.view(now, None))
    };
    session.run(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewLevel {
    /// As `log.level`: `debug`, or a list such as `info,streambus_storage=debug`.
    #[schema(example = "info")]
    level: String,
    /// The default is ten minutes.
    #[schema(minimum = 1, maximum = 86_400_000)]
    duration_ms: Option<u64>,
}

/// Change the log level of the node that answers, for a time.
#[utoipa::path(put, path = "/log-level", tag = "logs", request_body = NewLevel, responses((status = 200, body = LogLevel)))]
async fn set_log_level(session: Session, Body(new): Body<NewLevel>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let right = Right::on_cluster(AclOperation::AlterConfigs);
        right.require(client)?;
        let level = new.level;
        let duration_ms = new.duration_ms.unwrap_or(DURATION_MS_DEFAULT);
        if level.len() > LEVEL_BYTES_MAX || !(1..=DURATION_MS_MAX).contains(&duration_ms) {
            return Err(ApiError::bad_request(
                "a level has 1,024 bytes at most, and holds from 1 ms to a day",
            ));
        }
        check_level(&level).map_err(|why| {
            ApiError::bad_request(format!("{why}; use error, warn, info, debug or trace, or a list such as info,streambus_storage=debug"))
        })?;
        let duration = Duration::from_millis(duration_ms);
        if !session.dry_run {
            right.require_for(
                client,
                &format!("set the log level to {level} for {duration_ms} ms"),
            )?;
            let user = session.caller.principal.name();
            tracing::info!(
                user,
                filter = level,
                duration_ms,
                "the level of the log changes"
            );
            change(&session.api, level.clone(), duration)?;
        }
        Ok(session
            .api
            .log
            .view(Some((&level, duration)), Some(session.dry_run)))
    };
    session.run(work).await
}

/// Return to the level of the settings now.
#[utoipa::path(delete, path = "/log-level", tag = "logs", responses((status = 200, body = LogLevel)))]
async fn reset_log_level(session: Session) -> Response {
    let work = |client: &mut Client, session: &Session| {
        let right = Right::on_cluster(AclOperation::AlterConfigs);
        right.require(client)?;
        if !session.dry_run {
            right.require_for(client, "reset the log level")?;
            session.api.log.reset(None);
        }
        Ok(session.api.log.view(None, Some(session.dry_run)))
    };
    session.run(work).await
}
