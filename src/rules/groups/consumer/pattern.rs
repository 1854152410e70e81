//! Regular expressions in subscriptions.
//!
//! Clients write them in the syntax of RE2, which Kafka uses. The crate `regex` differs in a few
//! places, so these are translated first. Translating and matching take time proportional to their
//! input, for any expression.
//!
//! Unicode is never enabled, because one class that ignores case takes 5 ms to compile. Topic names
//! are ASCII, so classes such as `\pL` are translated to their ASCII characters.

use std::fmt::Write;

use regex::bytes::{Regex, RegexBuilder};

/// The memory limit of a compiled expression. Compiling up to this limit takes at most 0.2 ms.
const BYTES_MAX: usize = 256 << 10;
/// The longest expression: a hundred names of 80 bytes. Parsing does not yield.
const TEXT_BYTES_MAX: usize = 8 << 10;
/// The most states of a compiled expression, at 32 bytes each.
const STATES_MAX: usize = BYTES_MAX / 32;
/// The highest count in `{n}`, as in RE2.
const REPEATS_MAX: u32 = 1_000;

/// An expression that must match a whole name.
#[derive(Debug, Clone)]
pub struct Pattern {
    regex: Regex,
    /// An upper estimate of the states that a match visits for each byte.
    states: usize,
}

/// Why an expression is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// Its text is too long to be parsed.
    #[error("it is longer than {TEXT_BYTES_MAX} bytes")]
    TooLong,
    /// It can't be compiled, for this reason of one line.
    #[error("{0}")]
    Invalid(String),
}

impl Pattern {
    /// Parses an expression.
    ///
    /// # Errors
    /// Why it is invalid, in a sentence for the client.
    pub fn parse(expression: &str) -> Result<Pattern, PatternError> {
        if expression.len() > TEXT_BYTES_MAX {
            return Err(PatternError::TooLong);
        }
        let translated = translate(expression).map_err(PatternError::Invalid)?;
        check_flags(&translated).map_err(|why| PatternError::Invalid(why.to_owned()))?;
        let compiled = RegexBuilder::new(&translated)
            .unicode(false)
            .size_limit(BYTES_MAX)
            .dfa_size_limit(BYTES_MAX)
            .build();
        let states = states(expression);
        compiled
            .map(|regex| Pattern { regex, states })
            .map_err(|error| {
                // Some error texts show the expression with a mark below it. The reason is on the
                // last line.
                let text = error.to_string();
                let reason = text.lines().last().unwrap_or_default();
                PatternError::Invalid(reason.trim_start_matches("error: ").to_owned())
            })
    }

    /// Whether the expression matches the whole name.
    pub fn matches(&self, name: &str) -> bool {
        self.regex.is_match(name.as_bytes())
    }

    /// The most states that matching this name visits. Each takes a few nanoseconds.
    pub fn cost(&self, name: &str) -> usize {
        self.states * name.len()
    }
}

/// Estimates the states of an expression, as if each count repeated the whole expression.
fn states(expression: &str) -> usize {
    let counts = expression.split('{').skip(1).filter_map(|rest| {
        let counts = rest.split_once('}')?.0.split(',');
        counts.filter_map(|count| count.parse::<usize>().ok()).max()
    });
    let counts = counts.map(|count| count.max(1));
    counts
        .fold(expression.len(), usize::saturating_mul)
        .min(STATES_MAX)
}

/// Refuses two flags that RE2 does not have: `u` enables Unicode, and `x` could hide a `u`.
fn check_flags(translated: &str) -> Result<(), &'static str> {
    for (start, _) in translated.match_indices("(?") {
        let backslashes = start - translated[..start].trim_end_matches('\\').len();
        let rest = translated[start + 2..].chars();
        let mut flags = rest.take_while(|flag| flag.is_ascii_alphabetic() || *flag == '-');
        if backslashes.is_multiple_of(2) && flags.any(|flag| matches!(flag, 'u' | 'x')) {
            return Err("unrecognized flag");
        }
    }
    Ok(())
}

/// Translates the name after `\p` or `\P`. Returns the text after it, or `None` for other classes.
fn unicode_class<'a>(text: &'a str, is_negated: bool, written: &mut String) -> Option<&'a str> {
    let (name, rest) = match text.strip_prefix('{') {
        Some(braced) => braced.split_once('}')?,
        None => text.split_at_checked(1)?,
    };
    let ascii = match name.strip_prefix('^').unwrap_or(name) {
        "Any" => r"\x00-\xff",
        "L" | "Latin" => "A-Za-z",
        "Lu" => "A-Z",
        "Ll" => "a-z",
        "N" | "Nd" => "0-9",
        "P" => r"!-#%-*,-/:;?@\[-\]_{}",
        "Pc" => "_",
        "Pd" => r"\-",
        _ => return None,
    };
    let negation = if is_negated == name.starts_with('^') {
        ""
    } else {
        "^"
    };
    let _ = write!(written, "[{negation}{ascii}]");
    Some(rest)
}

/// Translates an RE2 expression for the crate `regex`, and anchors it at both ends.
fn translate(expression: &str) -> Result<String, String> {
    let mut written = String::from(r"\A(?:");
    let mut rest = expression;
    let mut open = 0_u32;
    while let Some(next) = rest.chars().next() {
        match next {
            '\\' => rest = escape(rest, &mut written),
            '[' => rest = class(rest, &mut written),
            '{' => rest = repetition(rest, &mut written)?,
            _ => {
                match next {
                    '(' => open += 1,
                    // An unmatched parenthesis would close the group around the whole expression.
                    ')' => open = open.checked_sub(1).ok_or("unopened group")?,
                    _ => {}
                }
                written.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
    }
    written.push_str(r")\z");
    Ok(written)
}

/// Translates an escape sequence. Returns the text after it.
fn escape<'a>(text: &'a str, written: &mut String) -> &'a str {
    if let Some(quoted) = text.strip_prefix(r"\Q") {
        let (literal, rest) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
        written.push_str(&regex::escape(literal));
        return rest;
    }
    let mut characters = text.chars();
    characters.next();
    let escaped = characters.next();
    let mut rest = characters.as_str();
    if let Some(kind @ ('p' | 'P')) = escaped
        && let Some(after) = unicode_class(rest, kind == 'P', written)
    {
        return after;
    }
    match escaped {
        // `regex` would treat these as word boundaries.
        Some(plain @ ('<' | '>')) => written.push(plain),
        Some(escaped) => {
            written.push('\\');
            written.push(escaped);
        }
        None => written.push('\\'),
    }
    if let (Some('p' | 'P' | 'x'), true) = (escaped, rest.starts_with('{')) {
        let end = rest.find('}').map_or(rest.len(), |end| end + 1);
        written.push_str(&rest[..end]);
        rest = &rest[end..];
    }
    rest
}

/// Translates a character class. Returns the text after it. `regex` supports nested classes and
/// operators in classes; in RE2 these characters are ordinary, so they are escaped.
fn class<'a>(text: &'a str, written: &mut String) -> &'a str {
    written.push('[');
    let mut rest = &text[1..];
    if let Some(negated) = rest.strip_prefix('^') {
        written.push('^');
        rest = negated;
    }
    let mut is_first = true;
    // Whether a hyphen here would start a range, because a single character comes before it.
    let mut is_single = false;
    while let Some(next) = rest.chars().next() {
        let after = &rest[next.len_utf8()..];
        if next == ']' && !is_first {
            written.push(']');
            return after;
        }
        is_first = false;
        if next == '[' && after.starts_with(':') {
            let end = rest.find(":]").map_or(rest.len(), |end| end + 2);
            written.push_str(&rest[..end]);
            rest = &rest[end..];
            is_single = false;
            continue;
        }
        if next == '-' && is_single && !after.starts_with(']') {
            written.push('-');
            rest = single(after, written);
            is_single = false;
            continue;
        }
        rest = single(rest, written);
        is_single = true;
    }
    rest
}

/// Translates one character of a class. Returns the text after it.
fn single<'a>(text: &'a str, written: &mut String) -> &'a str {
    match text.chars().next() {
        Some('\\') => escape(text, written),
        Some(next) => {
            if next.is_ascii_punctuation() {
                written.push('\\');
            }
            written.push(next);
            &text[next.len_utf8()..]
        }
        None => text,
    }
}

/// Translates `{n}`, `{n,}` or `{n,m}`, or an ordinary brace. Returns the text after it.
fn repetition<'a>(text: &'a str, written: &mut String) -> Result<&'a str, String> {
    let is_count = |byte: &u8| byte.is_ascii_digit() || *byte == b',';
    let end = 1 + text[1..].bytes().take_while(is_count).count();
    let counts = &text[1..end];
    let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if !text[end..].starts_with('}') || least.is_empty() || !is_number(least) || !is_number(most) {
        written.push_str(r"\{");
        return Ok(&text[1..]);
    }
    for count in [least, most] {
        if !count.is_empty() && count.parse().is_ok_and(|count: u32| count > REPEATS_MAX) {
            return Err(format!(
                "{{{counts}}} repeats more than {REPEATS_MAX} times"
            ));
        }
    }
    let _ = write!(written, "{{{counts}}}");
    Ok(&text[end + 1..])
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPICS: [&str; 16] = [
        "orders",
        "orders.eu",
        "orders-eu",
        "Orders",
        "a.b",
        "a-b",
        "b",
        "[x",
        "{",
        "a{,2}",
        "ab",
        "x1",
        "<a",
        "a--b",
        "a&b",
        "~",
    ];

    /// Each expression, with the topics above that it matches in RE2/J 1.8, which Kafka 4.3 uses.
    /// `None` if RE2/J rejects the expression.
    const EXPRESSIONS: [(&str, Option<&str>); 41] = [
        (r"orders", Some("orders")),
        (r"orders.*", Some("orders orders.eu orders-eu")),
        (r"orders|b", Some("orders b")),
        (r"(orders", None),
        (r"orders)|(b", None),
        (r"(?i)ORDERS", Some("orders Orders")),
        (r"a\.b", Some("a.b")),
        (r"\Qa.b\E", Some("a.b")),
        (r"\Qa.b", Some("a.b")),
        (r"\Qa.\E.", Some("a.b")),
        (r"a.b", Some("a.b a-b a&b")),
        (r"^orders$", Some("orders")),
        (r"[[x]+", Some("[x")),
        (r"[a&&b]", Some("b")),
        (r"[a&&b]+", Some("b ab a&b")),
        (r"a{", Some("")),
        (r"a{,2}", Some("a{,2}")),
        (r"a{1,2}b?", Some("ab")),
        (r"a{2,1}", None),
        (r"a{1001}", None),
        (r"{", Some("{")),
        (r"[[:alpha:]]+", Some("orders Orders b ab")),
        (r"[^a-z]+", Some("{ ~")),
        (r"[]x]1?", Some("x1")),
        (r"\w+\d", Some("x1")),
        (r"\pL+", Some("orders Orders b ab")),
        (r"\p{Lu}\p{Ll}+", Some("Orders")),
        (r"x(?=1)", None),
        (r"(a)\1", None),
        (r"\<a", Some("<a")),
        (r"[a-b--]+", Some("a-b b ab a--b")),
        (r"[a\-b]+", Some("a-b b ab a--b")),
        (r"[a--b]", None),
        (r"(?P<name>b)", Some("b")),
        (r"", Some("")),
        (r"a||b", Some("b")),
        (r"\x61\.b", Some("a.b")),
        (r"[~~]", Some("~")),
        (r"[&&a]+.*", Some("a.b a-b a{,2} ab a--b a&b")),
        (r"(?m)^b$", Some("b")),
        (r"\Z", None),
    ];

    #[test]
    fn expressions_mean_what_they_mean_to_kafka() {
        // Proves the translation against what RE2/J makes of the same.
        for (expression, expected) in EXPRESSIONS {
            let matched = Pattern::parse(expression).ok().map(|pattern| {
                let matched = TOPICS.into_iter().filter(|topic| pattern.matches(topic));
                matched.collect::<Vec<_>>().join(" ")
            });
            assert_eq!(matched.as_deref(), expected, "{expression}");
        }
    }

    #[test]
    fn large_expressions_are_refused() {
        // Proves the bound on memory, and that the client reads a reason in one line.
        for expression in ["((a{100}){100}){100}", r"(\pL{100}){100}"] {
            let error = Pattern::parse(expression)
                .expect_err("too large")
                .to_string();
            assert!(error.contains("size limit"), "{error}");
            assert_eq!(error.lines().count(), 1, "{error}");
        }
    }

    #[test]
    fn only_expressions_that_compile_quickly_are_accepted() {
        let topic = |number| format!("company.department.service-{number}.events.orders.version-1");
        let hundred: Vec<String> = (0..100).map(topic).collect();
        let folded = format!("(?i){}", r"[\p{Any}]".repeat(100));
        for (expression, name, expected) in [
            (&*hundred.join("|"), &*hundred[99], Some(true)),
            (&folded, &"x".repeat(100), Some(true)),
            (r"[\pL\pN\pP]+", "a.1-_", Some(true)),
            (r"\PL\p{^N}\P{^Lu}", "1aA", Some(true)),
            (r"\PL", "a", Some(false)),
            (r"\(?user", "user", Some(true)),
            (&"(?i)".repeat(TEXT_BYTES_MAX / 4 + 1), "", None),
            (r"\p{Greek}", "", None),
            (r"(?iu)a", "", None),
            (r"\\(?u:a)", "", None),
            (r"(\Q\E?\Qu\E)a", "", None),
            (r"(?x)( ?u)a", "", None),
        ] {
            let matched = Pattern::parse(expression).map(|pattern| pattern.matches(name));
            assert_eq!(matched.ok(), expected, "{expression}");
        }
    }

    #[test]
    fn no_expression_is_too_strange() {
        // Proves that randomly mutated expressions are either parsed or refused, without a panic.
        let samples: Vec<Vec<u8>> = EXPRESSIONS
            .iter()
            .map(|(e, _)| e.as_bytes().to_vec())
            .collect();
        streambus_shards::sim::mutated(&samples, |bytes| {
            let _ = Pattern::parse(&String::from_utf8_lossy(bytes));
        });
    }
}
