//! Kafka's `ssl.principal.mapping.rules`: from the subject of a certificate to a user's name.

use regex::Regex;

use crate::java_regex::{Substitution, in_case, is_matched_alike, matcher};

/// A list of rules. The first that matches a whole subject names the user.
#[derive(Debug)]
pub(crate) struct PrincipalRules(Vec<PrincipalRule>);

#[derive(Debug)]
enum PrincipalRule {
    /// The subject is the name.
    Default,
    Replace {
        pattern: Regex,
        /// Kafka replaces each match in the subject, though the pattern has matched all of it.
        replacement: Substitution,
        /// `L` or `U`.
        case: Option<char>,
    },
}

impl Default for PrincipalRules {
    fn default() -> PrincipalRules {
        PrincipalRules(vec![PrincipalRule::Default])
    }
}

/// Splits at the first `/` without a backslash before it.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut letters = text.char_indices();
    while let Some((at, letter)) = letters.next() {
        match letter {
            '/' => return Some((&text[..at], &text[at + 1..])),
            '\\' => drop(letters.next()),
            _ => {}
        }
    }
    None
}

impl PrincipalRules {
    /// Whether each name is a whole subject.
    pub(crate) fn keep_subjects(&self) -> bool {
        self.0
            .iter()
            .all(|rule| matches!(rule, PrincipalRule::Default))
    }

    /// Reads rules such as `RULE:^CN=(.*?),.*$/$1/L,DEFAULT`.
    pub(crate) fn parse(text: &str) -> Result<PrincipalRules, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let wrong = format!(
                "{rest:?} is no rule; write DEFAULT or RULE:pattern/replacement/ with L, U or nothing after it"
            );
            if let Some(after) = rest.strip_prefix("DEFAULT") {
                rules.push(PrincipalRule::Default);
                rest = after;
            } else {
                let rule = rest.strip_prefix("RULE:").and_then(until_slash);
                let (pattern, after) = rule.ok_or(&wrong)?;
                let (replacement, after) = until_slash(after).ok_or(&wrong)?;
                let case = after
                    .chars()
                    .next()
                    .filter(|case| ['L', 'U'].contains(case));
                rules.push(PrincipalRule::Replace {
                    pattern: matcher(pattern)?,
                    replacement: Substitution::new(pattern, replacement, true)?,
                    case,
                });
                rest = &after[usize::from(case.is_some())..];
            }
            rest = rest.trim_start();
            if !rest.is_empty() {
                rest = rest.strip_prefix(',').ok_or(wrong)?.trim_start();
            }
        }
        Ok(PrincipalRules(rules))
    }

    /// The user's name. `None` if no rule matches.
    pub(crate) fn apply(&self, subject: &str) -> Option<String> {
        for rule in &self.0 {
            match rule {
                PrincipalRule::Default => return Some(subject.to_owned()),
                PrincipalRule::Replace { .. } if !is_matched_alike(subject) => return None,
                PrincipalRule::Replace {
                    pattern,
                    replacement,
                    case,
                } if pattern.is_match(subject) => {
                    return Some(in_case(replacement.apply(subject), *case));
                }
                PrincipalRule::Replace { .. } => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_names_the_user() {
        let subject = "CN=App,OU=a/b,O=Acme";
        for (rules, expected) in [
            ("DEFAULT", Some(subject)),
            ("RULE:^CN=(.*?),.*$/$1/L", Some("app")),
            (
                "RULE:CN=(.*?),OU=a\\/b,O=(.*)/$1x@$2/U , DEFAULT",
                Some("APPX@ACME"),
            ),
            ("RULE:CN=App/short/,RULE:.{1,99}/\\$1/", Some("$1")),
            ("RULE:CN=(?<user>\\w+),.*/${user}/", Some("App")),
            ("RULE:CN=(.*?)/<$1>/", Some("<>App,OU=a/b,O=Acme")),
            ("RULE:CN=App|x/short/", None),
        ] {
            let name = PrincipalRules::parse(rules).unwrap().apply(subject);
            assert_eq!(name.as_deref(), expected, "{rules}");
        }
        for wrong in [
            "default",
            "RULE:a/b",
            "RULE:(/b/",
            "RULE:a)|(b/c/",
            "RULE:a/b/X",
            "DEFAULTS",
            "RULE:(.*)/${user}/",
        ] {
            assert!(PrincipalRules::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn no_text_makes_the_parser_panic() {
        let parts = [
            "RULE:", "DEFAULT", "/", "\\", ",", "ü", "(.*)", "$1", "$", "L", " ",
        ];
        let mut state = 7_u64;
        let mut accepted = 0;
        for _ in 0..3_000 {
            let mut part = |_| {
                state = state
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1);
                parts[usize::from(state.to_le_bytes()[7]) % parts.len()]
            };
            let text = format!("RULE:{}", (0..5).map(&mut part).collect::<String>());
            let rules = PrincipalRules::parse(&text);
            accepted += usize::from(rules.is_ok_and(|rules| rules.apply("ü").is_some()));
        }
        assert!(accepted > 0);
    }
}
