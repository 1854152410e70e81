//! A store in S3, or in a server that speaks its protocol.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{Certificate, GetOptions, ObjectStore, ObjectStoreExt, RetryConfig};

use crate::StoreRefusal::Invalid;
use crate::credentials::{CredentialFile, FILE_VARIABLE};
use crate::listing::ListCursor;
use crate::retries::RetryingConnector;
use crate::{FileFacts, FilePage, PAGE_FILES_MAX, StoreRefusal};

/// The variables that name another server than Amazon's.
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
/// The variables whose values go into the headers of a request.
const IN_HEADERS: [&str; 4] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SESSION_TOKEN",
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
];
/// The library tries a server that has never answered, and continues a broken download.
const RETRIES_MAX: usize = 8;
/// Those attempts take less than this.
const REFUSED_WITHIN: Duration = Duration::from_mins(2);
/// After a refused bulk delete, this many calls delete their files one by one. The refusal may
/// have been the end of an outage.
const CALLS_WITHOUT_BULK: u32 = 100;
/// A server's word on the length of an answer allocates no more.
const RESERVED_BYTES_MAX: u64 = 16 << 20;

/// A prefix in a bucket.
pub(super) struct Bucket {
    client: AmazonS3,
    prefix: String,
    /// It removes many files with one request, unless the server has lately refused that.
    bulk: AmazonS3,
    calls_without_bulk: AtomicU32,
    /// Counts the received bytes and the removed files.
    progress: Arc<AtomicU64>,
}

impl Bucket {
    /// Opens `BUCKET/PREFIX` with the credentials in the environment.
    pub(super) fn open(
        place: &str,
        may_ask_instance: bool,
        outage_max: Duration,
        progress: Arc<AtomicU64>,
    ) -> Result<Self, StoreRefusal> {
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ".-_".contains(letter);
        if bucket.is_empty() || !bucket.chars().all(is_allowed) {
            return Err(Invalid("the bucket's name is missing or wrong: write s3://BUCKET/PREFIX, and put credentials into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned()));
        }
        let prefix = Path::parse(prefix)
            .map_err(|error| Invalid(format!("the prefix is wrong: {error}")))?;
        let variable = |name: &str| std::env::var(name).ok();
        let mut builder = AmazonS3Builder::from_env();
        if let Some(path) = credential_file(&variable, may_ask_instance)? {
            let file = CredentialFile::open(path, variable("AWS_PROFILE"))?;
            builder = builder.with_credentials(Arc::new(file));
        }
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: outage_max,
            ..RetryConfig::default()
        };
        builder = builder
            .with_bucket_name(bucket)
            .with_http_connector(RetryingConnector(
                authorities(variable("AWS_CA_BUNDLE"))?,
                outage_max,
            ))
            .with_retry(retry);
        // A bucket with Object Lock needs the checksum, and some servers refuse it.
        let calculation = variable("AWS_REQUEST_CHECKSUM_CALCULATION").unwrap_or_default();
        if !calculation.eq_ignore_ascii_case("when_required") {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        if is_plain_http(&variable).map_err(Invalid)? {
            builder = builder.with_allow_http(true);
        }
        let refused = |error| Invalid(format!("cannot use S3: {error}"));
        Ok(Bucket {
            bulk: builder.clone().build().map_err(refused)?,
            calls_without_bulk: AtomicU32::new(0),
            progress,
            client: builder
                .with_disable_bulk_delete(true)
                .build()
                .map_err(refused)?,
            prefix: if prefix.as_ref().is_empty() {
                String::new()
            } else {
                format!("{prefix}/")
            },
        })
    }

    fn path(&self, name: &str) -> io::Result<Path> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(io::Error::other)
    }

    pub(super) async fn put(&self, name: &str, bytes: Vec<u8>) -> io::Result<()> {
        as_io(self.client.put(&self.path(name)?, bytes.into()).await).map(drop)
    }

    /// A download that breaks goes on where it was, as long as each attempt brings bytes.
    pub(super) async fn get(&self, name: &str, range: Range<u64>) -> io::Result<Vec<u8>> {
        let path = self.path(name)?;
        let mut bytes = Vec::new();
        let mut version = None;
        loop {
            let had = bytes.len();
            let options = GetOptions {
                range: Some((range.start + had as u64..range.end).into()),
                ..GetOptions::default()
            };
            let found = match self.client.get_opts(&path, options).await {
                // The file ends before the range: see `retries`.
                Err(object_store::Error::Precondition { .. }) => return Ok(bytes),
                found => as_io(found)?,
            };
            if *version.get_or_insert_with(|| found.meta.e_tag.clone()) != found.meta.e_tag {
                return Err(io::Error::other("it was replaced during its download"));
            }
            let expected = (found.range.end - found.range.start).min(RESERVED_BYTES_MAX);
            bytes.reserve_exact(expected.try_into().unwrap_or(0));
            let received = found.into_stream().try_for_each(|part| {
                bytes.extend_from_slice(&part);
                self.progress.fetch_add(part.len() as u64, Relaxed);
                std::future::ready(Ok(()))
            });
            match as_io(received.await) {
                Err(error) if bytes.len() == had => return Err(error),
                Err(_) if range.start + (bytes.len() as u64) < range.end => {}
                _ => return Ok(bytes),
            }
        }
    }

    pub(super) async fn remove(&self, names: &[String]) -> io::Result<()> {
        let paths = names.iter().map(|name| self.path(name));
        let paths = paths.collect::<io::Result<Vec<_>>>()?;
        let all = || stream::iter(paths.clone()).map(Ok).boxed();
        let fewer = |calls: u32| calls.checked_sub(1);
        let tries_bulk = paths.len() > 1
            && (self.calls_without_bulk.try_update(Relaxed, Relaxed, fewer)).is_err();
        if tries_bulk {
            let began = Instant::now();
            let removed = self.bulk.delete_stream(all()).try_collect::<Vec<_>>().await;
            // An outage is no refusal, and the caller allows for only one.
            if removed.is_ok() || began.elapsed() > REFUSED_WITHIN {
                return as_io(removed).map(drop);
            }
        }
        let mut results = self.client.delete_stream(all());
        while let Some(result) = results.next().await {
            as_io(result).map(drop).or_else(unless_missing)?;
            self.progress.fetch_add(1, Relaxed);
            if tries_bulk {
                self.calls_without_bulk.store(CALLS_WITHOUT_BULK, Relaxed);
            }
        }
        Ok(())
    }

    pub(super) async fn list(&self, folder: &str, next: Option<String>) -> io::Result<FilePage> {
        let cursor = ListCursor::decode(next.as_deref());
        let options = PaginatedListOptions {
            max_keys: Some(PAGE_FILES_MAX),
            offset: cursor.start_after().map(str::to_owned),
            page_token: cursor.token().map(str::to_owned),
            ..PaginatedListOptions::default()
        };
        let below = format!("{}/", self.path(folder)?);
        let page = as_io(self.client.list_paginated(Some(&below), options).await)?;
        let objects = &page.result.objects;
        let keys = objects.iter().map(|object| object.location.as_ref());
        let next = cursor.advance(keys, page.page_token)?;
        let files = page.result.objects.iter().map(|object| {
            let key = object.location.as_ref();
            let bytes = object.size;
            let written_ms = object.last_modified.timestamp_millis();
            let name = key.strip_prefix(&self.prefix).unwrap_or(key);
            (name.to_owned(), FileFacts { bytes, written_ms })
        });
        Ok(FilePage {
            files: files.collect(),
            next: next.as_ref().map(ListCursor::encode),
        })
    }
}

fn unless_missing(error: io::Error) -> io::Result<()> {
    (error.kind() == ErrorKind::NotFound)
        .then_some(())
        .ok_or(error)
}

fn as_io<T>(result: object_store::Result<T>) -> io::Result<T> {
    result.map_err(|error| {
        let kind = match error {
            object_store::Error::NotFound { .. } => ErrorKind::NotFound,
            _ => ErrorKind::Other,
        };
        // A server's answer has several lines of XML. Behind its message, it may repeat the token.
        let text = error.to_string();
        let shown = text
            .split_inclusive("</Message>")
            .next()
            .unwrap_or_default();
        let mut message = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        if text.contains("ExpiredToken") {
            message =
                format!("{message}; renew the credentials, or keep them fresh in {FILE_VARIABLE}");
        }
        io::Error::new(kind, message)
    })
}

/// The certificates that are trusted besides those of the system.
fn authorities(path: Option<String>) -> Result<Vec<Certificate>, StoreRefusal> {
    let Some(path) = path.filter(|path| !path.is_empty()) else {
        return Ok(Vec::new());
    };
    let refused = |why: &str| Invalid(format!("cannot use AWS_CA_BUNDLE={path}: {why}"));
    let text = crate::read_text(&path).map_err(|error| refused(&error.to_string()))?;
    let found = Certificate::from_pem_bundle(text.as_bytes()).ok();
    found
        .filter(|all| !all.is_empty())
        .ok_or_else(|| refused("it must have certificates as PEM"))
}

/// The file to take credentials from. `None` leaves them to the library: the variables have them,
/// or else the machine's metadata service. That service comes last and only on request, because it
/// has a role that the user may never have chosen.
fn credential_file(
    variable: &dyn Fn(&str) -> Option<String>,
    may_ask_instance: bool,
) -> Result<Option<String>, StoreRefusal> {
    let is_printable = |value: String| value.bytes().all(|byte| byte.is_ascii_graphic());
    if let Some(name) = IN_HEADERS
        .iter()
        .find(|name| !variable(name).is_none_or(is_printable))
    {
        return Err(Invalid(format!(
            "{name} has a space, a line break or a letter that is not ASCII"
        )));
    }
    let has = |name: &str| variable(name).is_some_and(|value| !value.is_empty());
    let has_keys = has("AWS_ACCESS_KEY_ID") && has("AWS_SECRET_ACCESS_KEY");
    let has_token = has("AWS_WEB_IDENTITY_TOKEN_FILE") && has("AWS_ROLE_ARN");
    if has_keys || has_token {
        return Ok(None);
    }
    match variable(FILE_VARIABLE).filter(|path| !path.is_empty()) {
        None if !may_ask_instance => Err(StoreRefusal::NoCredentials),
        path => Ok(path),
    }
}

/// Whether the user has named a server without TLS.
fn is_plain_http(variable: &dyn Fn(&str) -> Option<String>) -> Result<bool, String> {
    let Some((name, url)) = ENDPOINTS
        .iter()
        .find_map(|name| Some((name, variable(name)?)))
    else {
        return Ok(false);
    };
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ".-_:/[]".contains(letter);
    match url.split_once("://") {
        Some((scheme @ ("http" | "https"), rest))
            if !rest.is_empty() && rest.chars().all(is_allowed) =>
        {
            Ok(scheme == "http")
        }
        _ => Err(format!(
            "{name} must look like https://HOST:PORT or http://HOST:PORT"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An environment of `NAME=VALUE` pairs with commas between them.
    fn environment(pairs: &str) -> impl Fn(&str) -> Option<String> {
        move |name| {
            let mut pairs = pairs.split(',').filter_map(|pair| pair.split_once('='));
            pairs
                .find(|pair| pair.0 == name)
                .map(|pair| pair.1.to_owned())
        }
    }

    #[test]
    fn a_metadata_service_is_asked_only_on_request() {
        for (pairs, is_accepted) in [
            ("", false),
            ("AWS_ACCESS_KEY_ID=a", false),
            ("AWS_ACCESS_KEY_ID=,AWS_SECRET_ACCESS_KEY=", false),
            ("AWS_ACCESS_KEY_ID=a\r,AWS_SECRET_ACCESS_KEY=b", false),
            ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/role", false),
            ("AWS_WEB_IDENTITY_TOKEN_FILE=token", false),
            ("AWS_ACCESS_KEY_ID=a,AWS_SECRET_ACCESS_KEY=b", true),
            ("AWS_WEB_IDENTITY_TOKEN_FILE=token,AWS_ROLE_ARN=role", true),
        ] {
            let checked = credential_file(&environment(pairs), false);
            assert_eq!(checked.is_ok(), is_accepted, "{pairs}");
        }
        assert!(credential_file(&environment(""), true).is_ok());
    }

    #[test]
    fn the_file_comes_after_the_variables_and_before_a_metadata_service() {
        let keys = "AWS_ACCESS_KEY_ID=a,AWS_SECRET_ACCESS_KEY=b";
        for (others, expected) in [("", Some("f")), (keys, None)] {
            let pairs = format!("{FILE_VARIABLE}=f,{others}");
            for may_ask_instance in [false, true] {
                let file = credential_file(&environment(&pairs), may_ask_instance);
                assert_eq!(file.unwrap().as_deref(), expected, "{pairs}");
            }
        }
    }

    #[test]
    fn plain_http_needs_an_endpoint_that_says_so() {
        for (pairs, expected) in [
            ("", Some(false)),
            ("AWS_ENDPOINT_URL=https://s3.example", Some(false)),
            ("AWS_ENDPOINT_URL=http://127.0.0.1:8333/", Some(true)),
            ("AWS_ENDPOINT_URL=127.0.0.1:8333", None),
            ("AWS_ENDPOINT_URL=http://a b", None),
            ("AWS_ENDPOINT_URL=", None),
        ] {
            assert_eq!(is_plain_http(&environment(pairs)).ok(), expected, "{pairs}");
        }
    }
}
