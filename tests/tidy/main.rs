//! Checks the rules of this repository that the compiler does not know: its layout, its imports,
//! banned calls, names, comments, and the links of its pages.
//!
//! A failed check names the file, the line and the rule.

use std::fs;
use std::path::{Path, PathBuf};

mod calls;
mod comments;
mod errors;
mod imports;
mod layers;
mod links;
mod messages;
mod names;
mod ranks;
mod shape;
mod shard;

/// The folders that hold all source files.
const FOLDERS: [&str; 8] = [
    "src", "proto", "shards", "storage", "ops", "perf", "tests", "k8s",
];

/// The repository's root.
fn root() -> PathBuf {
    let tidy = Path::new(env!("CARGO_MANIFEST_DIR"));
    tidy.ancestors().nth(2).expect("tests/tidy").to_owned()
}

/// A source file, its path relative to the root with `/` between the parts.
struct Source {
    path: String,
    text: String,
}

impl Source {
    /// The lines before the file's test module, numbered from 1, without their comments.
    fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        // `mod tests;` may stand above other code. `mod tests {` is the end of the file.
        let next = self.text.lines().skip(1).chain([""]);
        self.text
            .lines()
            .zip(next)
            .enumerate()
            .take_while(|(_, (line, next))| *line != "#[cfg(test)]" || next.ends_with(';'))
            .map(|(index, (line, _))| (index + 1, line.split("//").next().unwrap_or(line)))
    }

    fn is_test(&self) -> bool {
        self.path.ends_with("tests.rs")
            || self.path.contains("/tests/")
            || self.path.starts_with("tests/")
    }
}

/// Every `.rs` file below `folder`, in path order.
fn sources(folder: &str) -> Vec<Source> {
    let mut found = Vec::new();
    walk(&root().join(folder), &mut found);
    found.sort();
    found
        .into_iter()
        .map(|path| Source {
            text: fs::read_to_string(&path).expect("a source file is readable"),
            path: path
                .strip_prefix(root())
                .expect("below the root")
                .to_string_lossy()
                .into_owned(),
        })
        .collect()
}

/// The sources of the crate in `folder`, with its tests, and without the crates inside it.
fn crate_sources(folder: &str) -> Vec<Source> {
    let folders = match folder {
        "." => vec!["src", "tests/cluster"],
        "tests" => vec!["tests/sim"],
        folder => vec![folder],
    };
    let is_inner = |source: &Source| {
        let mut others = ranks::crates().filter(|other| other.len() > folder.len());
        others.any(|other| other != "tests" && source.path.starts_with(&format!("{other}/")))
    };
    let all = folders.into_iter().flat_map(sources);
    all.filter(|source| !is_inner(source)).collect()
}

fn walk(folder: &Path, found: &mut Vec<PathBuf>) {
    let Ok(entries) = fs::read_dir(folder) else {
        return;
    };
    for entry in entries {
        let path = entry.expect("a folder is readable").path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if path.is_dir() && name != "target" && name != "node_modules" {
            walk(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

fn assert_none(rule: &str, breaches: &[String]) {
    assert!(breaches.is_empty(), "{rule}:\n  {}", breaches.join("\n  "));
}
