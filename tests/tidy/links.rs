//! Markdown files are short, link to files and headings that exist, and name paths that exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::{FOLDERS, assert_none, root};

/// Folders that tools fill.
const NOT_OURS: [&str; 5] = [".git", ".venv", "__pycache__", "node_modules", "target"];
/// A name with such an end is a file of the repository, wherever its path begins.
const SOURCE_ENDS: [&str; 7] = [".c", ".go", ".java", ".md", ".py", ".rs", ".tsv"];
/// The guides name the modules of the broker without this folder.
const BROKER: &str = "src/broker";
/// A longer page has more than one job.
const PAGE_BYTES_MAX: u64 = 20_000;

/// The paths of all files and folders, relative to the root.
struct Tree(BTreeSet<String>);

impl Tree {
    fn of_repository() -> Tree {
        let mut tree = Tree(BTreeSet::new());
        tree.add(&root(), "");
        tree
    }

    fn add(&mut self, folder: &Path, prefix: &str) {
        for entry in fs::read_dir(folder).expect("a folder is readable") {
            let entry = entry.expect("a folder is readable");
            let name = entry.file_name().to_string_lossy().into_owned();
            if NOT_OURS.contains(&name.as_str()) || name.starts_with(".tmp") {
                continue;
            }
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                self.add(&entry.path(), &format!("{prefix}{name}/"));
            }
            self.0.insert(format!("{prefix}{name}"));
        }
    }

    fn pages(&self) -> Vec<&String> {
        let is_page = |path: &&String| Path::new(path).extension().is_some_and(|end| end == "md");
        let pages: Vec<&String> = self.0.iter().filter(is_page).collect();
        assert!(pages.iter().any(|page| *page == "ops/manual/README.md"));
        pages
    }

    /// Whether a word of a command or a code span looks like a path of ours, and is none.
    fn lacks(&self, word: &str) -> bool {
        let word = word.trim_start_matches("./").trim_end_matches(['.', ':']);
        let (first, _) = word.split_once('/').unwrap_or_default();
        // What follows a placeholder such as NAME.txt or *.rs is unknown.
        let known: Vec<&str> = word
            .split_terminator('/')
            .take_while(|part| !is_placeholder(part))
            .collect();
        let known = known.join("/");
        if FOLDERS.contains(&first) || first == ".ci" || first == ".github" {
            !self.0.contains(&known)
        } else if word.starts_with(['/', '~', '.']) || word.contains(':') || first == "target" {
            false
        } else if known == word && SOURCE_ENDS.iter().any(|end| word.ends_with(end)) {
            let end = format!("/{word}");
            !self.0.contains(word) && !self.0.iter().any(|path| path.ends_with(&end))
        } else {
            let in_broker = |path: &str| self.0.contains(&format!("{BROKER}/{path}"));
            in_broker(first) && !in_broker(&known)
        }
    }
}

fn is_placeholder(part: &str) -> bool {
    let (stem, end) = part.split_once('.').unwrap_or((part, ""));
    let is_capitals = stem.len() > 1 && stem.chars().all(|letter| letter.is_ascii_uppercase());
    (is_capitals && end != "md") || part.contains(['*', '{', '<', '$', '…'])
}

/// Each line with its number, its prose and its code. A code span may continue on the next line.
fn parts(text: &str) -> Vec<(usize, String, String)> {
    let mut in_block = false;
    let mut in_span = false;
    let mut found = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let mut prose = String::new();
        let mut code = String::new();
        if line.trim_start().starts_with("```") {
            in_block = !in_block;
        } else if in_block {
            code.push_str(line);
        } else {
            in_span &= !line.is_empty();
            for letter in line.chars() {
                match letter {
                    '`' => {
                        in_span = !in_span;
                        code.push(' ');
                    }
                    _ if in_span => code.push(letter),
                    _ => prose.push(letter),
                }
            }
        }
        found.push((number, prose, code));
    }
    found
}

/// The anchors that GitHub gives the headings of a page.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for ((_, prose, _), line) in parts(text).iter().zip(text.lines()) {
        if !prose.starts_with('#') {
            continue;
        }
        let title = line.trim_start_matches('#').trim().to_lowercase();
        let kept = |letter: &char| letter.is_alphanumeric() || " -_".contains(*letter);
        let anchor: String = title.chars().filter(kept).collect();
        let anchor = anchor.replace(' ', "-");
        // A repeated heading gets a number.
        let mut unique = anchor.clone();
        for repeat in 1..=found.len() {
            if found.contains(&unique) {
                unique = format!("{anchor}-{repeat}");
            }
        }
        found.insert(unique);
    }
    found
}

/// The targets of `[text](target)` and of `[name]: target`, without those on other sites.
fn targets(prose: &str) -> impl Iterator<Item = &str> {
    let defined = prose.split_once("]: ").filter(|_| prose.starts_with('['));
    let inline = prose.split("](").skip(1);
    inline
        .chain(defined.map(|(_, target)| target))
        .filter_map(|rest| rest.split([')', ' ']).next())
        .filter(|target| !target.contains(':'))
}

/// The path that a link on `page` leads to. `None` if it leaves the repository.
fn resolve(page: &str, file: &str) -> Option<String> {
    if file.is_empty() {
        return Some(page.to_owned());
    }
    let mut path: Vec<&str> = page.split('/').collect();
    path.pop();
    for part in file.split('/') {
        match part {
            "" | "." => {}
            ".." => path.truncate(path.len().checked_sub(1)?),
            _ => path.push(part),
        }
    }
    Some(path.join("/"))
}

/// The dead links and paths of one page. `read` returns the text of a page.
fn breaches(page: &str, tree: &Tree, read: &dyn Fn(&str) -> String) -> Vec<String> {
    let mut found = Vec::new();
    for (number, prose, code) in parts(&read(page)) {
        for target in targets(&prose) {
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let leads_somewhere = resolve(page, file).is_some_and(|path| {
                let is_page = Path::new(&path).extension().is_some_and(|end| end == "md");
                tree.0.contains(&path)
                    && (anchor.is_empty() || !is_page || anchors(&read(&path)).contains(anchor))
            });
            if !leads_somewhere {
                found.push(format!("{page}:{number}: link to {target}"));
            }
        }
        let words = code.split([' ', '=', ',', ';', '"', '\'', '(', ')', '|', '#']);
        let dead = words.filter(|word| tree.lacks(word));
        found.extend(dead.map(|word| format!("{page}:{number}: path {word}")));
    }
    found
}

#[test]
fn links_and_paths_in_markdown_lead_somewhere() {
    // Proves that no page names a file or a heading that has moved.
    let tree = Tree::of_repository();
    let read = |path: &str| fs::read_to_string(root().join(path)).expect("a page is readable");
    let pages = tree.pages();
    let dead = pages.iter().flat_map(|page| breaches(page, &tree, &read));
    assert_none("mend dead links and paths", &dead.collect::<Vec<_>>());
}

#[test]
fn pages_stay_short() {
    let mut long_pages = Vec::new();
    for page in Tree::of_repository().pages() {
        let file = fs::metadata(root().join(page)).expect("a page is readable");
        if file.len() > PAGE_BYTES_MAX {
            let bytes = file.len();
            long_pages.push(format!("{page}: {bytes} bytes, at most {PAGE_BYTES_MAX}"));
        }
    }
    assert_none("split a long page by job", &long_pages);
}

#[test]
fn dead_links_and_paths_are_recognized() {
    // Proves the check itself, on the page ops/a.md of a small repository.
    let paths = "README.md ops ops/a.md src src/broker src/broker/shard src/broker/shard/asks.rs";
    let tree = Tree(paths.split(' ').map(str::to_owned).collect());
    for (text, dead) in [
        ("[a](../README.md) [b](a.md) [c](https://example.com/x)", 0),
        ("[a](README.md) [b](../../README.md)\n[c]: b.md", 3),
        ("[a](../README.md#run-it-now) [b](../README.md#top-1)", 0),
        ("[a](../README.md#gone) [b](../README.md#comment)", 2),
        ("# Own\n[a](#own) [b](#top)", 1),
        ("`[a](gone)`\n```\n[a](gone)\n```", 0),
        ("`src/broker/` `src/NAME.rs` `shard/asks.rs` `asks.rs`", 0),
        ("`src/gone` `src/gone/*.rs` `shard/gone` `sks.rs`", 4),
        ("```sh\n./ops/gone --file=src/gone\n```", 2),
        ("`cat\nops/gone` ops/prose", 1),
        ("`/etc/a.md` `target/a.rs` `lane-N/quarantine/` `*.rs`", 0),
    ] {
        let read = |path: &str| match path {
            "README.md" => "# Top\n## Run `it`, now\n```\n# comment\n```\n## Top".to_owned(),
            _ => text.to_owned(),
        };
        let found = breaches("ops/a.md", &tree, &read);
        assert_eq!(found.len(), dead, "{text}: {found:?}");
    }
}
