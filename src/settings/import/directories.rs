//! The data directories of an import. Kafka does not start if a directory of its own has our files.

use std::path::PathBuf;

use super::Importer;
use crate::value::list_items;

/// What the import needs to know about the disks.
#[derive(Debug, Clone, Copy)]
pub struct Directories<'a> {
    /// The data directories that the user has named.
    pub chosen: &'a [String],
    /// Whether a directory exists, and is on the same disk as its parent.
    pub is_on_parents_disk: fn(&str) -> bool,
    /// The absolute path of a directory, without links.
    pub resolve: fn(&str) -> PathBuf,
}

impl Directories<'static> {
    /// For an import whose result is not used.
    pub const UNCHECKED: Directories<'static> = Directories {
        chosen: &[],
        is_on_parents_disk: |_| true,
        resolve: |dir| dir.into(),
    };
}

impl Importer {
    pub(super) fn directories(&mut self, directories: Directories<'_>) {
        let given = self.take(["log.dirs", "log.dir"]);
        let (key, kafkas) = given.unwrap_or_else(|| ("log.dirs".to_owned(), String::new()));
        let kafkas = list_items(&kafkas);
        let mut ours = directories.chosen.to_vec();
        if ours.is_empty() {
            let is_unsure = |dir: &&&str| !(directories.is_on_parents_disk)(dir);
            if let Some(dir) = kafkas.iter().find(is_unsure) {
                let reason = format!(
                    "{dir:?} is a mount point or is not on this machine, so a directory beside it may be on another disk; name each directory for StreamBus with --data-dir"
                );
                return self.refuse(&key, reason);
            }
            let beside = |dir: &&str| format!("{}-streambus", dir.trim_end_matches('/'));
            ours = kafkas.iter().map(beside).collect();
        }
        let resolve = directories.resolve;
        for dir in &ours {
            let own = resolve(dir);
            if let Some(outer) = kafkas.iter().find(|it| own.starts_with(resolve(it))) {
                let reason = format!(
                    "{dir:?} is inside Kafka's {outer:?}, and Kafka would not start again; name another directory with --data-dir"
                );
                return self.refuse(&key, reason);
            }
        }
        if !ours.is_empty() {
            self.set(&key, "data.dirs", &ours.join(","));
        }
    }
}
