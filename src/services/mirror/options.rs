//! A link as the metadata stores it: a map of strings that the broker does not interpret.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_client::mirror::{MirrorLink, MirrorQuery, MirroredTopic, Mirrors};
use streambus_proto::error_code::ErrorCode;
use utoipa::ToSchema;

use crate::error::{MirrorError, Result};
use crate::settings::{LinkSettings, check_name};

/// The key of the JSON with the options. Unknown keys are kept, for later releases.
const KEY: &str = "link";
/// Release 0.2 drops unknown JSON fields when it edits a link, so each later option has its own
/// key.
const TENANTS_KEY: &str = "tenants";
const DELETIONS_KEY: &str = "deletions";
const ALL_ACLS_KEY: &str = "all_acls";
const INHERITS_KEY: &str = "inherits";
/// The most attempts at a change that loses the race against another change of the same link.
const ATTEMPTS_MAX: usize = 20;

/// What users have asked of a link. [`crate::status::LinkStatus`] has what the service observed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LinkOptions {
    pub(crate) settings: LinkSettings,
    /// A description of the secret that is safe to show.
    pub(crate) security: Option<String>,
    /// Distinguishes the link from an earlier link of the same name.
    pub(crate) created_ms: i64,
    pub(crate) is_paused: bool,
    /// Once set, the link copies nothing, and all its topics are to be switched.
    pub(crate) ending: Option<LinkEnding>,
    pub(crate) job: Option<Job>,
    /// Whether the link has topics of a deleted link. Those stopped copying before `created_ms`.
    #[serde(skip)]
    pub(crate) inherits_topics: bool,
}

/// How a link came to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LinkEnding {
    Promoted,
    FailedOver,
}

/// Work that needs the source. The service does it, because only the service can read the secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Job {
    /// The revision of the link before the job was added.
    pub(crate) id: i64,
    pub(crate) kind: JobKind,
    /// `None` for the whole link.
    pub(crate) topics: Option<String>,
    /// How long a promotion waits for the source's producers to stop.
    pub(crate) timeout_ms: u64,
}

/// What a job does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobKind {
    /// Makes topics writable once they have everything.
    Promote,
    /// Compares both sides.
    Verify,
}

impl JobKind {
    /// The name of the kind in messages.
    pub fn as_str(self) -> &'static str {
        match self {
            JobKind::Promote => "promote",
            JobKind::Verify => "verify",
        }
    }
}

impl LinkOptions {
    pub(crate) fn from_link(link: &MirrorLink) -> Result<LinkOptions> {
        let text = link.options.get(KEY).map_or("", String::as_str);
        let read = serde_json::from_str(text).map(|mut options: LinkOptions| {
            options.settings.tenants = link.options.get(TENANTS_KEY).cloned().unwrap_or_default();
            options.settings.deletions = link.options.contains_key(DELETIONS_KEY);
            options.settings.all_acls = link.options.contains_key(ALL_ACLS_KEY);
            options.inherits_topics = link.options.contains_key(INHERITS_KEY);
            options
        });
        read.map_err(|error| {
            MirrorError::Conflict(format!(
                "this release cannot read the options of link {} ({error}); delete the link and create it again",
                link.name
            ))
        })
    }

    fn encode_into(&self, entries: &mut BTreeMap<String, String>) {
        let mut stripped = self.clone();
        let flag = |is_on: bool| is_on.then(|| "true".to_owned());
        let tenants = Some(self.settings.tenants.clone()).filter(|it| !it.is_empty());
        for (key, value) in [
            (TENANTS_KEY, tenants),
            (DELETIONS_KEY, flag(self.settings.deletions)),
            (ALL_ACLS_KEY, flag(self.settings.all_acls)),
            (INHERITS_KEY, flag(self.inherits_topics)),
        ] {
            match value {
                Some(value) => entries.insert(key.to_owned(), value),
                None => entries.remove(key),
            };
        }
        // The JSON omits these fields when they have their defaults.
        stripped.settings.tenants.clear();
        stripped.settings.deletions = false;
        stripped.settings.all_acls = false;
        entries.insert(KEY.to_owned(), serde_json::json!(stripped).to_string());
    }

    /// Stores these options. Fails with `INVALID_UPDATE_VERSION` if the link has changed since
    /// `before` was read. `before` is `None` for a new link.
    pub(crate) fn put(
        &self,
        client: &mut Client,
        name: &str,
        before: Option<&MirrorLink>,
        secret: Option<&[u8]>,
    ) -> Result<()> {
        let mut entries = before.map_or_else(BTreeMap::new, |link| link.options.clone());
        self.encode_into(&mut entries);
        let revision = before.map_or(0, |link| link.revision);
        Ok(client.put_mirror_link(name, &entries, secret, Some(revision))?)
    }
}

/// The links and their topics, after the node has caught up with the controller.
pub(crate) fn latest_mirrors(client: &mut Client, with_forks: bool) -> Result<Mirrors> {
    let query = MirrorQuery {
        with_forks,
        catches_up: true,
        ..MirrorQuery::default()
    };
    Ok(client.describe_mirrors(&query)?)
}

pub(crate) fn find_link<'m>(mirrors: &'m Mirrors, name: &str) -> Result<&'m MirrorLink> {
    let found = mirrors.links.iter().find(|link| link.name == name);
    found.ok_or_else(|| match check_name(name) {
        Err(wrong) => wrong,
        Ok(()) => MirrorError::NotFound(format!(
            "there is no link {name}; `streambus mirror list` shows the links"
        )),
    })
}

/// The topics that came through a link, sorted by name. Includes those that have switched.
pub(crate) fn topics_of_link<'m>(mirrors: &'m Mirrors, name: &str) -> Vec<&'m MirroredTopic> {
    let mut topics: Vec<_> = mirrors.topics.iter().collect();
    topics.retain(|topic| topic.source.link == name);
    topics.sort_unstable_by_key(|topic| &topic.name);
    topics
}

/// Repeats a read-modify-write of a link while another change gets in between.
pub(crate) fn retry_on_conflict<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    for _ in 1..ATTEMPTS_MAX {
        match attempt() {
            Err(error) if error.code() == Some(ErrorCode::InvalidUpdateVersion) => {}
            ended => return ended,
        }
    }
    attempt()
}

/// Changes the options of a link. `change` also gets the link's revision.
pub(crate) fn edit_link_options<T>(
    client: &mut Client,
    name: &str,
    mut change: impl FnMut(&mut LinkOptions, i64) -> Result<T>,
) -> Result<T> {
    retry_on_conflict(|| {
        let mirrors = latest_mirrors(client, false)?;
        let link = find_link(&mirrors, name)?;
        let before = LinkOptions::from_link(link)?;
        let mut after = before.clone();
        let outcome = change(&mut after, link.revision)?;
        if after != before {
            after.put(client, name, Some(link), None)?;
        }
        Ok(outcome)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_options_keep_their_bytes() {
        let golden = concat!(
            r#"{"settings":{"source":"a:1","topics":".*","exclude":"","groups":".*","schemas":true,"#,
            r#""acls":false,"bytes_per_second":2048},"security":"TLS","created_ms":1,"is_paused":false,"#,
            r#""ending":"failed_over","job":{"id":2,"kind":"promote","topics":null,"timeout_ms":3}}"#
        );
        let options: LinkOptions = serde_json::from_str(golden).unwrap();
        assert_eq!(serde_json::to_string(&options).unwrap(), golden);
        let mut later = options.clone();
        let mut entries = BTreeMap::new();
        later.settings.tenants = "a".to_owned();
        later.settings.deletions = true;
        later.inherits_topics = true;
        later.encode_into(&mut entries);
        assert_eq!(
            entries.remove(KEY),
            Some(serde_json::json!(options).to_string())
        );
        assert_eq!(
            serde_json::json!(entries).to_string(),
            r#"{"deletions":"true","inherits":"true","tenants":"a"}"#
        );
        later.settings.all_acls = true;
        later.encode_into(&mut entries);
        assert_eq!(entries[KEY], serde_json::json!(options).to_string());
        assert_eq!(entries["all_acls"], "true");
    }
}
