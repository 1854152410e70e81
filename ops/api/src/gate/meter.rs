//! Charges a tenant for the calls that a service answers without a request of their caller.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use futures_util::TryStreamExt;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::{Caller, Entry, StorageFull};
use streambus_proto::messages::PayCallRequest;

use crate::ApiError;
use crate::clients::AsyncClients;
use crate::error::check_code;
use crate::shares::busy;

/// The longest wait for earlier debts. Clients of the registry give up after 15 s or more.
const WAIT_MS_MAX: i32 = 10_000;
/// A larger body is refused, so its announced length must not become a debt.
const PREPAID_BYTES_MAX: u64 = 4 << 20;

pub(super) struct Meter(AsyncClients);

impl Meter {
    pub(super) fn new(entry: Arc<dyn Entry>) -> Meter {
        Meter(AsyncClients::new(entry))
    }

    /// Runs a call. It pays for its body before, and for its answer afterwards.
    pub(super) async fn run(
        &self,
        caller: &Caller,
        request: Request,
        next: Next,
    ) -> Result<Response, ApiError> {
        let caller = caller.without_port();
        let (mut parts, body) = request.into_parts();
        let prepaid = body.size_hint().exact().unwrap_or(1).min(PREPAID_BYTES_MAX);
        // One byte of the answer makes the call wait for earlier answers, while it can be refused.
        let before = PayCallRequest {
            is_new: true,
            bytes_in: prepaid.cast_signed(),
            bytes_out: 1,
            wait_ms_max: WAIT_MS_MAX,
        };
        let (wait, full) = match self.pay(&caller, &before).await {
            Ok(paid) => paid,
            Err(refusal) => {
                super::discard(body);
                return Err(refusal);
            }
        };
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        if let Some(full) = full {
            parts.extensions.insert(full);
        }
        let received = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&received);
        let body = Body::from_stream(body.into_data_stream().inspect_ok(move |chunk| {
            counter.fetch_add(chunk.len() as u64, Ordering::Relaxed);
        }));
        let response = next.run(Request::from_parts(parts, body)).await;
        let after = PayCallRequest {
            is_new: false,
            bytes_in: received
                .load(Ordering::Relaxed)
                .saturating_sub(prepaid)
                .cast_signed(),
            bytes_out: response.body().size_hint().lower().cast_signed(),
            wait_ms_max: i32::MAX,
        };
        // The call has taken effect, so its answer stands even if the node stops now.
        let _ = self.pay(&caller, &after).await;
        Ok(response)
    }

    async fn pay(
        &self,
        caller: &Caller,
        request: &PayCallRequest,
    ) -> Result<(Duration, Option<StorageFull>), ApiError> {
        let mut client = self.0.take(caller).await?;
        let reply = Box::pin(client.call_repeatable(None, request)).await;
        let reply = self
            .0
            .give_back(caller, client, reply.map_err(ApiError::from))?;
        let answer = reply.read()?;
        let wait = Duration::from_millis(answer.wait_ms.unsigned_abs().into());
        if answer.error_code == ErrorCode::ThrottlingQuotaExceeded.code() {
            let seconds = wait.as_secs();
            return Err(busy(format!(
                "a rate of the tenant's quotas is used up, so this call did nothing; try again in {seconds} s"
            )));
        }
        check_code("the quotas", answer.error_code, None)?;
        Ok((
            wait,
            answer
                .storage_refusal
                .map(|why| StorageFull(why.into_owned())),
        ))
    }
}
