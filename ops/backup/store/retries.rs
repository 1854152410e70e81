//! How long a request to S3 may take, and how long it is tried again.
//!
//! The library's own policy counts attempts, and gives each the same time whatever its size.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};

/// How long a server may refuse or be away.
pub(super) const OUTAGE_MAX: Duration = Duration::from_mins(5);
/// How long a server may send nothing.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// The kernel ends an upload that does not advance. This rate only bounds the wait for a server
/// that takes all bytes and never answers.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 16 << 10;
/// The pause between attempts doubles from the first to the second.
const PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(10)];

/// Gives the library a [`RetryingService`].
#[derive(Debug)]
pub(super) struct RetryingConnector;

impl HttpConnector for RetryingConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let (options, plain) = (
            options.clone().with_timeout_disabled(),
            ReqwestConnector::default(),
        );
        Ok(HttpClient::new(RetryingService {
            uploads: plain.connect(&options)?,
            downloads: plain.connect(&options.with_read_timeout(SILENCE_MAX))?,
            has_answered: AtomicBool::new(false),
        }))
    }
}

#[derive(Debug)]
struct RetryingService {
    /// Without a timeout for reads, which would run while the body is sent.
    uploads: HttpClient,
    downloads: HttpClient,
    /// Until then the address may be wrong, and the user should hear of that soon.
    has_answered: AtomicBool,
}

impl RetryingService {
    async fn attempt(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let bytes = request.body().content_length() as u64;
        let client = if bytes == 0 {
            &self.downloads
        } else {
            &self.uploads
        };
        let limit = SILENCE_MAX + Duration::from_secs(bytes / UPLOAD_BYTES_PER_SECOND_MIN);
        let answer = tokio::time::timeout(limit, client.execute(request)).await;
        let answer = answer.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))??;
        self.has_answered.store(true, Ordering::Relaxed);
        Ok(answer)
    }
}

impl HttpService for RetryingService {
    fn call<'s, 'f>(
        &'s self,
        request: HttpRequest,
    ) -> BoxFuture<'f, Result<HttpResponse, HttpError>>
    where
        's: 'f,
        Self: 'f,
    {
        Box::pin(async move {
            let (mut first_failure, mut pause) = (None, PAUSES[0]);
            loop {
                let answer = self.attempt(request.clone()).await;
                let may_pass = match &answer {
                    Ok(answer) => matches!(answer.status().as_u16(), 408 | 429 | 500 | 502..=504),
                    Err(_) => self.has_answered.load(Ordering::Relaxed),
                };
                if !may_pass
                    || first_failure.get_or_insert_with(Instant::now).elapsed() > OUTAGE_MAX
                {
                    return answer;
                }
                tokio::time::sleep(pause).await;
                pause = PAUSES[1].min(pause * 2);
            }
        })
    }
}
