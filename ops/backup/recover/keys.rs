//! Finds which keys the files of a store need.

use std::collections::BTreeMap;

use serde::Serialize;
use streambus_objects::{FileFacts, KeyId};
use streambus_proto::inserted::Inserted;
use streambus_tiers::{CLUSTERS, ListedFile};

use super::catalog;
use crate::{BackupError, Observer, Parallelism, Repository, Stage, workers};

/// The files of one topic that need one key.
#[derive(Debug, Serialize)]
pub struct KeyUse {
    /// The id of the key. `None` for files that are not encrypted.
    pub key: Option<String>,
    /// The key's place in the key file, from 1 on.
    pub place: Option<usize>,
    /// The topic's name, or its id if no manifest of it can be read. `None` for the file that
    /// claims the store.
    pub topic: Option<String>,
    /// How many.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// When the last of them was written, by the clock of the store.
    pub written_ms: i64,
}

/// Reads the first bytes of each file. The result is ordered by key.
///
/// # Errors
/// If the store fails, or has no tiered storage.
pub fn key_uses(
    store: &Repository,
    parallel: Parallelism,
    observer: &dyn Observer,
) -> Result<Vec<KeyUse>, BackupError> {
    let cluster = catalog::cluster(store)?;
    let (folders, _) = catalog::read_folders(store, &cluster, parallel)?;
    let names: BTreeMap<_, _> = folders
        .into_iter()
        .map(|it| (it.folder, it.facts.name))
        .inserted();
    let mut files = Vec::from_iter(store.files(CLUSTERS)?);
    for kind in ["manifests", "data"] {
        files.extend(store.files(&format!("{cluster}/{kind}"))?);
    }
    files.retain(|(name, _)| !name.contains("/."));
    let advance = observer.stage(Stage::Verifying, files.iter().map(|it| it.1.bytes).sum());
    let read = |(): &mut (), (name, facts): &(String, FileFacts), _: &_| {
        advance(facts.bytes);
        match store.key_of(name) {
            // A node has deleted it since the listing.
            Err(error) if error.missing_path().is_some() => Ok(None),
            key => key.map(Some),
        }
    };
    let keys: Vec<Option<Option<KeyId>>> = workers::run(&files, parallel, || Ok(()), read)?;
    let mut uses = BTreeMap::new();
    for ((name, facts), key) in files.iter().zip(keys) {
        let Some(key) = key else { continue };
        let topic = ListedFile::parse(name).map(|file| {
            let known = names.get(&file.folder.topic).cloned();
            known.unwrap_or_else(|| file.folder.topic.topic.to_string())
        });
        let id = key.map(|it| it.to_string());
        let place = store.place_of_key(key);
        let own = uses.entry((place, id.clone(), topic.clone()));
        let own = own.or_insert(KeyUse {
            key: id,
            place,
            topic,
            files: 0,
            bytes: 0,
            written_ms: 0,
        });
        (own.files, own.bytes) = (own.files + 1, own.bytes + facts.bytes);
        own.written_ms = own.written_ms.max(facts.written_ms);
    }
    Ok(uses.into_values().collect())
}
