//! Credentials for S3 from a file that something else renews, in the format of Amazon's tools.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use configparser::ini::Ini;
use futures_util::future::BoxFuture;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;

use crate::StoreRefusal;

pub(crate) const FILE_VARIABLE: &str = "AWS_SHARED_CREDENTIALS_FILE";

/// Reads the file for each request.
#[derive(Debug)]
pub(crate) struct CredentialFile {
    path: String,
    profile: String,
    /// They serve while the file is being replaced.
    last: Mutex<Arc<AwsCredential>>,
}

impl CredentialFile {
    pub(crate) fn open(path: String, profile: Option<String>) -> Result<Self, StoreRefusal> {
        let profile = profile.unwrap_or_else(|| "default".to_owned());
        let first = read(&path, &profile).map_err(|why| {
            StoreRefusal::Invalid(format!("cannot use {FILE_VARIABLE}={path}: {why}"))
        })?;
        Ok(CredentialFile {
            path,
            profile,
            last: Mutex::new(Arc::new(first)),
        })
    }

    pub(crate) fn current(&self) -> Arc<AwsCredential> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Ok(found) = read(&self.path, &self.profile) {
            *last = Arc::new(found);
        }
        Arc::clone(&last)
    }
}

impl CredentialProvider for CredentialFile {
    type Credential = AwsCredential;

    fn get_credential<'s, 'f>(&'s self) -> BoxFuture<'f, object_store::Result<Arc<AwsCredential>>>
    where
        's: 'f,
        Self: 'f,
    {
        Box::pin(async { Ok(self.current()) })
    }
}

fn read(path: &str, profile: &str) -> Result<AwsCredential, String> {
    let text = crate::read_text(path).map_err(|error| error.to_string())?;
    // The names of profiles differ by case, and those of keys do not.
    let mut parser = Ini::new_cs();
    // A secret may have `#` or `;` inside.
    parser.set_inline_comment_symbols(Some(&[]));
    // Keys before the first section belong to no profile.
    parser.set_default_section("");
    let mut sections = parser
        .read(text)
        .map_err(|why| format!("{why}; write each line as [PROFILE] or NAME = VALUE"))?;
    let mut values = BTreeMap::new();
    for (name, value) in sections.remove(profile).unwrap_or_default() {
        let value = value.unwrap_or_default();
        let unquoted = value.trim_matches(['"', '\'']);
        values.insert(name.to_ascii_lowercase(), unquoted.to_owned());
    }
    let optional = |name: &str| match values.get(name).filter(|it| !it.is_empty()) {
        Some(value) if !value.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Err(format!("{name} has a space, or a letter that is not ASCII"))
        }
        value => Ok(value.cloned()),
    };
    let required = |name| optional(name)?.ok_or_else(|| format!("[{profile}] lacks {name}"));
    Ok(AwsCredential {
        key_id: required("aws_access_key_id")?,
        secret_key: required("aws_secret_access_key")?,
        token: optional("aws_session_token")?,
    })
}
