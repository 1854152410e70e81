//! Notices that a topic has got another `schema.context`, in which its ids name other schemas.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use streambus_client::driver::AsyncClient;

use crate::calls::{ServiceCall, ask_async};

/// Each task asks, and its records wait meanwhile.
const ASKED_EVERY: Duration = Duration::from_secs(5);

/// For each topic whose schemas a reader keeps: its subject, and when that was asked for.
#[derive(Default)]
pub(crate) struct ContextWatch(BTreeMap<String, (Option<String>, Instant)>);

/// `None` if the node does not say. One of release 0.2 never does.
async fn subject_of(client: &mut AsyncClient, topic: &str) -> Option<String> {
    let topic = topic.to_owned();
    Box::pin(ask_async(client, &ServiceCall::Subject { topic }))
        .await
        .ok()
}

impl ContextWatch {
    /// Call it before a schema of this topic is fetched.
    pub(crate) async fn add(&mut self, client: &mut AsyncClient, topic: &str) {
        if !self.0.contains_key(topic) {
            let subject = subject_of(client, topic).await;
            self.0.insert(topic.to_owned(), (subject, Instant::now()));
        }
    }

    /// Whether the reader must forget its schemas. Call it for each fetch that brings records.
    pub(crate) async fn has_changed(&mut self, client: &mut AsyncClient) -> bool {
        let mut has_changed = false;
        for (topic, (known, asked)) in &mut self.0 {
            if asked.elapsed() < ASKED_EVERY {
                continue;
            }
            if let Some(subject) = subject_of(client, topic).await {
                has_changed |= known.as_ref() != Some(&subject);
                *known = Some(subject);
            }
            *asked = Instant::now();
        }
        has_changed
    }
}
