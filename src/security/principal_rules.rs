//! Kafka's `ssl.principal.mapping.rules`: from the subject of a certificate to a user's name.

use regex::{Captures, Regex};

/// A list of rules. The first that matches a whole subject names the user.
#[derive(Debug)]
pub(crate) struct PrincipalRules(Vec<PrincipalRule>);

#[derive(Debug)]
enum PrincipalRule {
    /// The subject is the name.
    Default,
    Replace {
        pattern: Regex,
        replacement: String,
        /// `L` or `U`.
        case: Option<char>,
    },
}

impl Default for PrincipalRules {
    fn default() -> PrincipalRules {
        PrincipalRules(vec![PrincipalRule::Default])
    }
}

/// A regular expression that must match a whole text.
pub(crate) fn whole(pattern: &str) -> Result<Regex, String> {
    // Alone too, so that a stray `)` cannot leave the anchors.
    let compiled = Regex::new(pattern).and_then(|_| Regex::new(&format!(r"\A(?:{pattern})\z")));
    compiled.map_err(|error| {
        let reason = error.to_string();
        let reason = reason.lines().last().unwrap_or_default();
        format!("{pattern:?} is no regular expression: {reason}")
    })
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
    /// Reads rules such as `RULE:^CN=(.*?),.*$/$1/L,DEFAULT`.
    pub(crate) fn parse(text: &str) -> Result<PrincipalRules, String> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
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
                    pattern: whole(pattern)?,
                    replacement: replacement.to_owned(),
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
        self.0.iter().find_map(|rule| {
            let PrincipalRule::Replace {
                pattern,
                replacement,
                case,
            } = rule
            else {
                return Some(subject.to_owned());
            };
            let name = expanded(replacement, &pattern.captures(subject)?);
            Some(match case {
                Some('L') => name.to_lowercase(),
                Some(_) => name.to_uppercase(),
                None => name,
            })
        })
    }
}

/// As in Java, `$1x` is group 1 and an `x`. A group that does not exist stays as it is written.
pub(crate) fn expanded(replacement: &str, groups: &Captures<'_>) -> String {
    let (mut name, mut letters) = (String::new(), replacement.chars().peekable());
    while let Some(letter) = letters.next() {
        let group = letters.peek().and_then(|next| next.to_digit(10));
        match (letter, group.map(|group| group as usize)) {
            ('\\', _) => name.extend(letters.next()),
            ('$', Some(group)) if group < groups.len() => {
                name.push_str(groups.get(group).map_or("", |found| found.as_str()));
                letters.next();
            }
            _ => name.push(letter),
        }
    }
    name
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
            ("RULE:CN=App/short/,RULE:.{1,99}/\\$1$7/", Some("$1$7")),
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
        ] {
            assert!(PrincipalRules::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn no_text_makes_the_parser_panic() {
        let parts = [
            "RULE:", "DEFAULT", "/", "\\", ",", "ü", "(.*)", "$1", "$", "L", " ",
        ];
        let (mut state, mut accepted) = (7_u64, 0);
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
