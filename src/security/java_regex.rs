//! Java's regular expressions and replacements, for Kafka's rules of names. What the library would
//! read differently is refused, because a wrong name lets the wrong user in.

use regex::{Captures, Regex};
use regex_syntax::hir::{Hir, HirKind};

const POSIX_CLASSES: [&str; 12] = [
    "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space",
    "Upper", "XDigit",
];

fn compiled(pattern: &str, written: &str) -> Result<Regex, String> {
    Regex::new(pattern).map_err(|error| {
        let reason = error.to_string();
        let reason = reason.lines().last().unwrap_or_default();
        format!("{written:?} is no regular expression: {reason}")
    })
}

/// A regular expression of the library that must match a whole text.
pub(crate) fn whole(pattern: &str) -> Result<Regex, String> {
    // Alone too, so that a stray `)` cannot leave the anchors.
    compiled(pattern, pattern)?;
    compiled(&format!(r"\A(?:{pattern})\z"), pattern)
}

/// Whether Java and the library agree about this text. They differ in what ends a line, and in the
/// signs for kelvin and the long s, which only the library takes for cases of `k` and `s`.
pub(crate) fn is_matched_alike(text: &str) -> bool {
    !text.contains([
        '\n', '\r', '\u{85}', '\u{2028}', '\u{2029}', '\u{212a}', '\u{17f}',
    ])
}

/// Translates what follows a backslash, and returns the rest. Java's classes match only ASCII.
fn escape<'a>(text: &'a str, out: &mut String) -> Option<&'a str> {
    let letter = text.chars().next()?;
    let rest = &text[letter.len_utf8()..];
    let named = rest.strip_prefix('{').and_then(|it| it.split_once('}'));
    let (class, rest) = match (letter, named) {
        ('Q', _) => {
            let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            out.push_str(&regex::escape(quoted));
            return Some(rest);
        }
        ('w' | 'W', _) => ("word", rest),
        ('d' | 'D', _) => ("digit", rest),
        ('s' | 'S', _) => ("space", rest),
        ('p' | 'P', Some((name, rest))) if POSIX_CLASSES.contains(&name) => (name, rest),
        ('p' | 'P' | 'x', Some((name, rest))) => {
            out.extend(
                ['\\', letter, '{']
                    .into_iter()
                    .chain(name.chars())
                    .chain(['}']),
            );
            return Some(rest);
        }
        // Java 19 has changed which letters belong to a word.
        ('v' | 'b' | 'B', _) => return None,
        ('<' | '>' | '\u{80}'.., _) => {
            out.push(letter);
            return Some(rest);
        }
        _ => {
            out.extend(['\\', letter]);
            return Some(rest);
        }
    };
    let negation = if letter.is_uppercase() { "^" } else { "" };
    out.extend(["[[:", negation, &class.to_ascii_lowercase(), ":]]"]);
    Some(rest)
}

/// The same pattern for the library, or what in it is not supported.
fn translated(pattern: &str) -> Result<String, &'static str> {
    let mut out = String::new();
    let mut rest = pattern;
    let mut classes = 0_usize;
    let mut repeats = false;
    while let Some(letter) = rest.chars().next() {
        rest = &rest[letter.len_utf8()..];
        let follows_repeat =
            std::mem::replace(&mut repeats, classes == 0 && "*+?}".contains(letter));
        let is_known = ["?:", "?<", "?i)", "?i:", "?-i)", "?-i:", "?s)", "?s:"];
        match letter {
            '\\' => {
                rest = escape(rest, &mut out).ok_or("\\b, \\B, \\v, or a backslash at its end")?;
                continue;
            }
            '+' | '{' if follows_repeat => return Err("a possessive or a double quantifier"),
            '(' if classes == 0 && rest.starts_with('?') => {
                let known = is_known.iter().any(|start| rest.starts_with(start));
                known
                    .then_some(())
                    .ok_or("look-around, or other flags than i and s")?;
            }
            '[' if classes > 0 && rest.starts_with(':') => return Err("a class such as [:alpha:]"),
            '[' => {
                classes += 1;
                // At the start, `]` stands for itself.
                let start = ["^]", "]"]
                    .into_iter()
                    .find(|start| rest.starts_with(start));
                out.extend(["[", start.unwrap_or_default()]);
                rest = &rest[start.map_or(0, str::len)..];
                continue;
            }
            ']' => classes = classes.saturating_sub(1),
            '-' | '~' if classes > 0 && rest.starts_with(letter) => {
                return Err("-- or ~~ in a class");
            }
            _ => {}
        }
        out.push(letter);
    }
    let is_wide = !pattern.is_ascii() || [r"\u", r"\x"].iter().any(|it| pattern.contains(it));
    if pattern.contains("(?i") && is_wide {
        return Err("the flag i beside letters outside of ASCII");
    }
    let parsed = regex_syntax::parse(&out);
    if parsed.is_ok_and(|it| repeats_nothing(&it)) {
        return Err("a repeated group that can be empty");
    }
    Ok(out)
}

/// Java ends such a loop with an empty round, which changes its groups and its match.
fn repeats_nothing(part: &Hir) -> bool {
    let is_loop = matches!(part.kind(), HirKind::Repetition(it)
        if it.max != Some(1) && it.sub.properties().minimum_len() == Some(0));
    is_loop || part.kind().subs().iter().any(repeats_nothing)
}

fn for_library(pattern: &str) -> Result<String, String> {
    translated(pattern)
        .map_err(|what| format!("{pattern:?} has {what}, which is not supported; rewrite it"))
}

/// A pattern of Java that must match a whole text.
pub(crate) fn matcher(pattern: &str) -> Result<Regex, String> {
    whole(&for_library(pattern)?)
}

#[derive(Debug)]
enum ReplacementPart {
    Letter(char),
    Group(usize),
}

/// Java's `replaceFirst` or `replaceAll`.
#[derive(Debug)]
pub(crate) struct Substitution {
    pattern: Regex,
    parts: Vec<ReplacementPart>,
    is_global: bool,
}

/// The group that the text behind a `$` names, and the rest. A number takes each further digit as
/// long as there is such a group.
fn group_at<'a>(text: &'a str, pattern: &Regex) -> Option<(usize, &'a str)> {
    if let Some((name, rest)) = text.strip_prefix('{').and_then(|it| it.split_once('}')) {
        return Some((
            pattern.capture_names().position(|it| it == Some(name))?,
            rest,
        ));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let groups = (1..=digits).map_while(|end| Some((text[..end].parse().ok()?, &text[end..])));
    groups
        .take_while(|(group, _)| *group < pattern.captures_len())
        .last()
}

impl Substitution {
    pub(crate) fn new(from: &str, to: &str, is_global: bool) -> Result<Substitution, String> {
        let pattern = compiled(&for_library(from)?, from)?;
        let mut parts = Vec::new();
        let mut rest = to;
        let wrong = || {
            format!(
                "{to:?} has a $ that names no group of {from:?}, or ends in a backslash; write $1, ${{name}} or \\$"
            )
        };
        while let Some(letter) = rest.chars().next() {
            let mut letters = rest[letter.len_utf8()..].chars();
            let part;
            (part, rest) = match letter {
                '\\' => (
                    ReplacementPart::Letter(letters.next().ok_or_else(wrong)?),
                    letters.as_str(),
                ),
                '$' => {
                    let (group, rest) = group_at(letters.as_str(), &pattern).ok_or_else(wrong)?;
                    (ReplacementPart::Group(group), rest)
                }
                _ => (ReplacementPart::Letter(letter), letters.as_str()),
            };
            parts.push(part);
        }
        Ok(Substitution {
            pattern,
            parts,
            is_global,
        })
    }

    fn expand(&self, groups: &Captures<'_>, out: &mut String) {
        for part in &self.parts {
            match part {
                ReplacementPart::Letter(letter) => out.push(*letter),
                ReplacementPart::Group(at) => out.extend(groups.get(*at).map(|it| it.as_str())),
            }
        }
    }

    /// Unlike the library, Java also replaces an empty match right after another match.
    pub(crate) fn apply(&self, name: &str) -> String {
        let mut result = String::new();
        let mut copied = 0;
        let mut from = Some(0);
        while let Some(groups) = from.and_then(|from| self.pattern.captures_at(name, from)) {
            let found = groups.get(0).expect("that is the whole match");
            result.push_str(&name[copied..found.start()]);
            self.expand(&groups, &mut result);
            copied = found.end();
            let mut next = copied + usize::from(found.is_empty())..=name.len();
            from = next.find(|at| self.is_global && name.is_char_boundary(*at));
        }
        result + &name[copied..]
    }
}

/// Applies the `L` or the `U` at the end of a rule.
pub(crate) fn in_case(name: String, case: Option<char>) -> String {
    match case {
        Some('L') => name.to_lowercase(),
        Some(_) => name.to_uppercase(),
        None => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_substitution_gives_javas_text_or_is_refused() {
        let eleven = "(.)".repeat(11);
        for (from, to, expected) in [
            ("(?<user>[a-c]+)", "${user}!", Some("abc!defghijk-ö")),
            (&eleven, "$11$12", Some("ka2-ö")),
            (r"\w+\<?", r"\$", Some("$-ö")),
            ("[]a]|(?i)K", "", Some("bcdefghij-ö")),
            (r"\p{L}+", "$0.", Some("abcdefghijk.-ö.")),
            (".*", "x", Some("xx")),
            ("(.*)", "${user}", None),
            ("(.*)", "$2", None),
            ("(.*)", "$", None),
            ("(.*)", "\\", None),
            ("a++", "", None),
            ("[[:alpha:]]", "", None),
            ("[+--]", "", None),
            ("(?U)a+", "", None),
            ("(?i)ö", "", None),
            ("(a*)*", "$1", None),
            ("a(?=b)", "", None),
            (r"\bö", "", None),
        ] {
            let found = Substitution::new(from, to, true).map(|it| it.apply("abcdefghijk-ö"));
            assert_eq!(found.as_deref().ok(), expected, "{from} {to}");
        }
    }
}
