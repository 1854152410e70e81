//! Comments and messages are short lines of plain English.

use crate::{FOLDERS, Source, assert_none, sources};

/// rustfmt wraps the code at 100 columns and leaves comments as they are.
const COMMENT_WIDTH_MAX: usize = 100;

/// Idioms that are hard to read, and what to write.
const IDIOMS: [(&str, &str); 12] = [
    ("all the same", "anyway"),
    ("but for", "except"),
    ("comes to be", "is created"),
    ("ever after", "from then on"),
    ("for ever", "forever"),
    ("in vain", "unused, without result"),
    ("of itself", "about itself"),
    ("so many", "this many, or the count"),
    ("takes note", "records"),
    ("told", "logged, returned, answered"),
    ("unfold", "decompress"),
    ("whence", "from where"),
];

/// The files that must follow the rules. This one contains the idioms.
fn checked() -> impl Iterator<Item = Source> {
    let all = FOLDERS.into_iter().flat_map(sources);
    all.filter(|source| source.path != "tests/tidy/comments.rs")
}

#[test]
fn comments_fit_the_screen() {
    // Proves the bound on the width of comment lines. The rows of a table can't be wrapped.
    let mut breaches = Vec::new();
    for source in checked() {
        for (index, line) in source.text.lines().enumerate() {
            let width = line.chars().count();
            let is_comment = line.trim_start().starts_with("//") && !line.contains("! |");
            if is_comment && width > COMMENT_WIDTH_MAX {
                breaches.push(format!("{}:{}: {width}", source.path, index + 1));
            }
        }
    }
    let rule = format!("wrap comments after {COMMENT_WIDTH_MAX} columns at most");
    assert_none(&rule, &breaches);
}

#[test]
fn comments_and_messages_have_no_idioms() {
    // Proves that none of IDIOMS is in a source file.
    let mut breaches = Vec::new();
    for source in checked() {
        for (index, line) in source.text.lines().enumerate() {
            // POSIX names that field.
            let line = line.to_lowercase().replace("l_whence", "");
            for (idiom, plain) in IDIOMS {
                if has_words(&line, idiom) {
                    let place = format!("{}:{}", source.path, index + 1);
                    breaches.push(format!("{place}: \"{idiom}\", write \"{plain}\""));
                }
            }
        }
    }
    assert_none("write plain English", &breaches);
}

/// Whether `words` are in `line`, and not as a part of longer words.
fn has_words(line: &str, words: &str) -> bool {
    line.match_indices(words).any(|(at, _)| {
        let after = &line[at + words.len()..];
        !line[..at].ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
    })
}
