//! The code in a page: its blocks, its spans, and the shell commands in both.

use std::fs;
use std::mem::take;
use std::path::Path;

const FOLDERS: [&str; 2] = ["ops/manual", "ops/manual/runbooks"];
/// Pages outside the manual that tell users what to type.
const OTHER_PAGES: [&str; 3] = ["README.md", "CHANGELOG.md", "perf/tuning.md"];
/// Marks a block that must succeed.
const RUN: &str = "sh run";

/// A file of the manual, reduced to its code.
pub(super) struct Page {
    pub(super) path: String,
    /// What follows the opening fence of each block, and the block's text.
    blocks: Vec<(String, String)>,
    /// The texts between backticks.
    pub(super) spans: Vec<String>,
}

impl Page {
    /// All pages and systemd units.
    pub(super) fn all() -> Vec<Page> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut paths: Vec<String> = OTHER_PAGES.map(str::to_owned).into();
        for folder in FOLDERS {
            for entry in fs::read_dir(root.join(folder)).unwrap() {
                paths.push(format!("{folder}/{}", entry.unwrap().file_name().display()));
            }
        }
        paths.sort();
        let pages = paths.iter().filter_map(|path| {
            let text = || fs::read_to_string(root.join(path)).unwrap();
            match path.rsplit_once('.')?.1 {
                "md" => Some(Page::parse(path, &text())),
                "service" => Some(Page::of_unit(path, &text())),
                _ => None,
            }
        });
        pages.collect()
    }

    pub(super) fn parse(path: &str, text: &str) -> Page {
        let mut blocks = Vec::new();
        let mut prose = String::new();
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            let Some(kind) = line.trim_start().strip_prefix("```") else {
                prose.extend([line.trim(), " "]);
                continue;
            };
            // A block in a list is indented, but the end of a here-document must not be.
            let indent = &line[..line.len() - line.trim_start().len()];
            let inside = lines.by_ref().take_while(|line| line.trim() != "```");
            let inside = inside.flat_map(|line| [line.strip_prefix(indent).unwrap_or(line), "\n"]);
            blocks.push((kind.trim().to_owned(), inside.collect()));
        }
        let spans = prose.split('`').skip(1).step_by(2);
        Page {
            path: path.to_owned(),
            blocks,
            spans: spans.map(str::to_owned).collect(),
        }
    }

    fn of_unit(path: &str, text: &str) -> Page {
        let commands = text.lines().filter(|line| line.starts_with("Exec"));
        let commands = commands.filter_map(|line| Some(line.split_once('=')?.1.to_owned()));
        Page {
            path: path.to_owned(),
            blocks: Vec::new(),
            spans: commands.collect(),
        }
    }

    /// The texts of the blocks with one of these marks.
    pub(super) fn blocks<'a>(&'a self, kinds: &'a [&str]) -> impl Iterator<Item = &'a str> {
        let blocks = self.blocks.iter();
        let marked = blocks.filter(|(kind, _)| kinds.contains(&kind.as_str()));
        marked.map(|(_, text)| text.as_str())
    }

    /// All blocks that must run, in their order.
    pub(super) fn script(&self) -> String {
        self.blocks(&[RUN]).collect()
    }

    /// The words of each command, in shell blocks and in spans.
    pub(super) fn commands(&self) -> Vec<Vec<String>> {
        let blocks = self.blocks(&[RUN, "sh", "bash"]);
        let texts = blocks.chain(self.spans.iter().map(String::as_str));
        let mut found = Vec::new();
        for text in texts {
            found.extend(text.replace("\\\n", " ").lines().flat_map(commands));
        }
        found
    }
}

/// Splits a line into commands and words, much as a shell does. Drops comments and redirections.
fn commands(line: &str) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    for letter in line.chars().chain([' ']) {
        match letter {
            _ if quote == Some(letter) => quote = None,
            _ if quote.is_some() => word.push(letter),
            '"' | '\'' => quote = Some(letter),
            '#' if word.is_empty() => break,
            ' ' | '|' | '&' | ';' | '(' | ')' => {
                words.extend((!word.is_empty()).then(|| take(&mut word)));
                if letter != ' ' {
                    found.push(take(&mut words));
                }
            }
            _ => word.push(letter),
        }
    }
    found.push(words);
    for words in &mut found {
        let is_redirection = |word: &String| word.starts_with(['<', '>']) || word.starts_with("2>");
        words.truncate(words.iter().position(is_redirection).unwrap_or(words.len()));
    }
    found
}
