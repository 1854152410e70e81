//! How long a request to S3 may take, and how long it is tried again.
//!
//! The library's own policy counts attempts, and gives each the same time whatever its size.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use object_store::{Certificate, ClientOptions};

/// How long a server may send nothing.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// The kernel ends an upload that does not advance. This rate only bounds the wait for a server
/// that takes all bytes and never answers.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 16 << 10;
/// The pause between attempts doubles from the first to the second. A random part of it keeps
/// requests that have failed together apart.
const PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(10)];
/// How often a listing is asked for that says it has more, and gives no way to get that. This is no
/// outage, so minutes of waiting would not help.
const STUCK_LISTINGS_MAX: u32 = 5;

/// Gives the library a [`RetryingService`] that also trusts these authorities, and lets a server
/// refuse or be away for this long.
#[derive(Debug)]
pub(super) struct RetryingConnector(pub(super) Vec<Certificate>, pub(super) Duration);

impl HttpConnector for RetryingConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let options = self
            .0
            .iter()
            .cloned()
            .fold(options.clone(), ClientOptions::with_root_certificate);
        let options = options.with_timeout_disabled();
        let plain = ReqwestConnector::default();
        Ok(HttpClient::new(RetryingService {
            uploads: plain.connect(&options)?,
            downloads: plain.connect(&options.with_read_timeout(SILENCE_MAX))?,
            has_answered: AtomicBool::new(false),
            outage_max: self.1,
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
    outage_max: Duration,
}

impl RetryingService {
    async fn attempt(
        &self,
        request: HttpRequest,
        stuck_listings: &mut u32,
    ) -> Result<HttpResponse, HttpError> {
        let bytes = request.body().content_length() as u64;
        let client = if bytes == 0 {
            &self.downloads
        } else {
            &self.uploads
        };
        let limit = SILENCE_MAX + Duration::from_secs(bytes / UPLOAD_BYTES_PER_SECOND_MIN);
        let is_download = request.headers().contains_key("range");
        let exchange = async {
            let answer = client.execute(request).await?;
            self.has_answered.store(true, Ordering::Relaxed);
            // The library continues a broken download, but no other answer.
            if is_download && answer.status().is_success() {
                return Ok(answer);
            }
            let (mut head, body) = answer.into_parts();
            // The library has no error for a range behind the end. We send no other precondition.
            if head.status == 416 {
                head.status = 412_u16.try_into().expect("a status has three digits");
            }
            let body = body.bytes().await?;
            let text = String::from_utf8_lossy(&body);
            if let Some(why) = interruption(&text) {
                *stuck_listings += u32::from(is_stuck(&text));
                // The library would try an interrupted request again by itself.
                let kind = if *stuck_listings < STUCK_LISTINGS_MAX {
                    HttpErrorKind::Interrupted
                } else {
                    HttpErrorKind::Decode
                };
                return Err(HttpError::new(kind, io::Error::other(why)));
            }
            Ok(HttpResponse::from_parts(head, body.into()))
        };
        let answer = tokio::time::timeout(limit, exchange).await;
        answer.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?
    }
}

/// A failure that only the text of an answer shows.
fn interruption(text: &str) -> Option<&'static str> {
    let has_code = |code| text.contains(&format!("<Code>{code}</Code>"));
    if ["RequestTimeout", "IncompleteBody"]
        .into_iter()
        .any(has_code)
    {
        return Some("the server has not received the whole request");
    }
    let is_cut = text.contains("<ListBucketResult") && !text.contains("</ListBucketResult>");
    (is_cut || is_stuck(text)).then_some("the listing ends too early")
}

/// Whether a whole answer has neither a key nor a token with which to ask for the rest.
fn is_stuck(text: &str) -> bool {
    text.contains("<IsTruncated>true<")
        && text.contains("</ListBucketResult>")
        && !text.contains("<Contents>")
        && (!text.contains("<NextContinuationToken>") || text.contains("<NextContinuationToken><"))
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
            let mut first_failure = None;
            let mut pause = PAUSES[0];
            let mut stuck_listings = 0;
            loop {
                let answer = self.attempt(request.clone(), &mut stuck_listings).await;
                let may_pass = match &answer {
                    Ok(answer) => {
                        matches!(answer.status().as_u16(), 408 | 409 | 429 | 500 | 502..=504)
                    }
                    Err(_) => self.has_answered.load(Ordering::Relaxed),
                };
                if !may_pass
                    || stuck_listings == STUCK_LISTINGS_MAX
                    || first_failure.get_or_insert_with(Instant::now).elapsed() > self.outage_max
                {
                    return answer;
                }
                let [chance] = crate::random().unwrap_or_default();
                tokio::time::sleep(pause * (256 + u32::from(chance)) / 512).await;
                pause = PAUSES[1].min(pause * 2);
            }
        })
    }
}
