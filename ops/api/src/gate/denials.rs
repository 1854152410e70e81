//! Has the broker log the calls that end with 401 or 403. Many of them never reach an ACL.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::{Method, StatusCode};
use serde_json::json;
use streambus_proto::in_process::{Caller, Entry};
use streambus_proto::messages::LogEventRequest;
use streambus_proto::principal::Principal;
use streambus_runtime::lock;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::ApiError;
use crate::clients::AsyncClients;
use crate::error::check_code;

/// The same call of the same caller is logged once in this time, as the broker does.
const QUIET_FOR: Duration = Duration::from_secs(1);
const REMEMBERED_MAX: usize = 256;
/// How long a refusal waits for its event. That of a throttled caller may follow later.
const LOG_WITHIN: Duration = Duration::from_secs(2);

/// The most events that are under way.
const PENDING_MAX: usize = 256;

/// The most bytes of a path or a reason in an event.
const TEXT_BYTES_MAX: usize = 1_024;

type DeniedCall = (Principal, IpAddr, Method, String);

pub(super) struct Denials {
    clients: AsyncClients,
    pending: Semaphore,
    /// When this period began, and what was logged in it.
    recent: Mutex<(Instant, HashSet<DeniedCall>)>,
}

impl Denials {
    pub(super) fn new(entry: Arc<dyn Entry>) -> Denials {
        Denials {
            clients: AsyncClients::new(entry),
            pending: Semaphore::new(PENDING_MAX),
            recent: Mutex::new((Instant::now(), HashSet::new())),
        }
    }

    fn is_new(&self, call: DeniedCall) -> bool {
        let mut recent = lock(&self.recent);
        if recent.0.elapsed() >= QUIET_FOR || recent.1.len() >= REMEMBERED_MAX {
            *recent = (Instant::now(), HashSet::new());
        }
        recent.1.insert(call)
    }

    /// The event has no query and no key of a record, because these may be secret.
    pub(super) async fn log(
        self: &Arc<Self>,
        caller: &Caller,
        method: Method,
        path: &str,
        status: StatusCode,
        reason: Option<String>,
    ) {
        let path = path
            .rfind("/keys/")
            .map_or(path, |at| &path[..at + "/keys".len()]);
        let path = &path[..path.floor_char_boundary(TEXT_BYTES_MAX)];
        let fields = json!({
            "api": "HTTP", "operation": format!("{:.16}", method.as_str()), "status": status.as_u16(),
            "resource_type": "route", "resource": path,
            "reason": reason.as_deref().map(|it| &it[..it.floor_char_boundary(TEXT_BYTES_MAX)]),
        });
        if !self.is_new((
            caller.principal.clone(),
            caller.address,
            method,
            path.to_owned(),
        )) {
            return;
        }
        let denials = Arc::clone(self);
        let caller = caller.clone();
        let sending = tokio::spawn(async move {
            let place = denials.pending.try_acquire();
            if place.is_err() || denials.send(&caller, fields.to_string()).await.is_err() {
                tracing::warn!(user = caller.principal.whole_name(), %fields, "a denial is not in the audit log");
            }
        });
        let _ = timeout(LOG_WITHIN, sending).await;
    }

    async fn send(&self, caller: &Caller, fields: String) -> Result<(), ApiError> {
        let request = LogEventRequest {
            is_denial: true,
            fields: Some(fields.into()),
        };
        let mut client = self.clients.take(caller).await?;
        let code = client
            .call_repeatable(None, &request)
            .await?
            .read()?
            .error_code;
        self.clients
            .give_back(caller, client, check_code("the audit log", code, None))
    }
}
