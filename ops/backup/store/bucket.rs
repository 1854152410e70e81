//! Backups in S3, or in a server that speaks its protocol.

use std::collections::BTreeMap;
use std::io;
use std::io::ErrorKind;

use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use tokio::runtime::Runtime;

use super::Store;
use crate::BackupError;
use crate::BackupError::Invalid;
use crate::store::FileFacts;
use crate::store::retries::{OUTAGE_MAX, RetryingConnector};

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

/// A prefix in a bucket.
pub(super) struct Bucket {
    client: AmazonS3,
    prefix: String,
    /// All threads of a command share it. One of those that wait drives the sockets.
    runtime: Runtime,
}

impl Bucket {
    /// Opens `BUCKET/PREFIX` with the credentials in the environment.
    pub(super) fn open(place: &str, may_ask_instance: bool) -> Result<Self, BackupError> {
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ".-_".contains(letter);
        if bucket.is_empty() || !bucket.chars().all(is_allowed) {
            return Err(Invalid("the bucket's name is missing or wrong: write s3://BUCKET/PREFIX, and put credentials into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned()));
        }
        let prefix = Path::parse(prefix)
            .map_err(|error| Invalid(format!("the prefix is wrong: {error}")))?;
        let variable = |name: &str| std::env::var(name).ok();
        check_credentials(&variable, may_ask_instance)?;
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: OUTAGE_MAX,
            ..RetryConfig::default()
        };
        let mut builder = AmazonS3Builder::from_env()
            .with_bucket_name(bucket)
            .with_http_connector(RetryingConnector)
            // A bucket with Object Lock refuses an upload without a checksum.
            .with_checksum_algorithm(Checksum::SHA256)
            .with_disable_bulk_delete(true)
            .with_retry(retry);
        if is_plain_http(&variable).map_err(Invalid)? {
            builder = builder.with_allow_http(true);
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        Ok(Bucket {
            client: builder
                .build()
                .map_err(|error| Invalid(format!("cannot use S3: {error}")))?,
            prefix: if prefix.as_ref().is_empty() {
                String::new()
            } else {
                format!("{prefix}/")
            },
            runtime: runtime.map_err(|error| Invalid(format!("cannot use S3: {error}")))?,
        })
    }

    fn path(&self, name: &str) -> io::Result<Path> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(io::Error::other)
    }

    fn wait<T>(&self, call: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        self.runtime.block_on(call).map_err(|error| {
            let kind = match error {
                object_store::Error::NotFound { .. } => ErrorKind::NotFound,
                _ => ErrorKind::Other,
            };
            // A server's answer has several lines of XML.
            let text = error.to_string();
            let words: Vec<&str> = text.split_whitespace().collect();
            io::Error::new(kind, words.join(" "))
        })
    }
}

impl Store for Bucket {
    fn put(&self, name: &str, bytes: Vec<u8>) -> io::Result<()> {
        self.wait(self.client.put(&self.path(name)?, bytes.into()))
            .map(drop)
    }

    fn get(&self, name: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
        let path = self.path(name)?;
        let options = GetOptions {
            range: Some((0..bytes_max).into()),
            ..GetOptions::default()
        };
        let read = async { self.client.get_opts(&path, options).await?.bytes().await };
        self.wait(read).map(Vec::from)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match self.wait(self.client.delete(&self.path(name)?)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn list(&self, folder: &str) -> io::Result<BTreeMap<String, FileFacts>> {
        let objects = self
            .client
            .list(Some(&self.path(folder)?))
            .map_ok(|object| {
                let key = object.location.as_ref();
                (
                    key.strip_prefix(&self.prefix).unwrap_or(key).to_owned(),
                    FileFacts {
                        bytes: object.size,
                        written_ms: object.last_modified.timestamp_millis(),
                    },
                )
            });
        self.wait(objects.try_collect())
    }
}

/// Without credentials, the library would ask the machine's metadata service. That would use a role
/// that the user never chose, or wait long where there is no such service.
fn check_credentials(
    variable: &dyn Fn(&str) -> Option<String>,
    may_ask_instance: bool,
) -> Result<(), BackupError> {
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
    if has_keys || has_token || may_ask_instance {
        return Ok(());
    }
    Err(BackupError::NoCredentials)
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
            let checked = check_credentials(&environment(pairs), false);
            assert_eq!(checked.is_ok(), is_accepted, "{pairs}");
        }
        assert!(check_credentials(&environment(""), true).is_ok());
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
