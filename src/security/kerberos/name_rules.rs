//! Kafka's `sasl.kerberos.principal.to.local.rules`: from a principal to a user's name.

use regex::{Captures, Regex};
use streambus_settings::security::USER_BYTES_MAX;

use crate::java_regex::{Substitution, in_case, is_matched_alike, matcher};

/// One rule and the separator after it. As in Kafka, a filter ends at the first `)`.
const GRAMMAR: &str = r"(?x)\A(?: DEFAULT | RULE:\[ (?<count>[0-9]{1,2}) : (?<format>[^\]]*) \]
    (?: \( (?<filter>[^)]*) \) )?
    (?: s/ (?<from>[^/]*) / (?<to>[^/]*) / (?<all>g)? )?
    /? (?<case>[LU])? ) (?: [\s,]+ | \z )";

/// The first rule that matches names the user. `None` stands for `DEFAULT`.
#[derive(Debug)]
pub(crate) struct NameRules(Vec<Option<NameRule>>);

#[derive(Debug)]
struct NameRule {
    /// The number of components of the principals that it is for.
    count: usize,
    /// `$0` is the realm, and `$1` the first component.
    format: String,
    filter: Option<Regex>,
    substitution: Option<Substitution>,
    /// `L` or `U`.
    case: Option<char>,
}

/// `None` if a `$` is not followed by the number of a part.
fn formatted(format: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|it: char| it.is_ascii_digit());
        let index: usize = piece[..piece.len() - rest.len()].parse().ok()?;
        text.extend([*parts.get(index)?, rest]);
    }
    Some(text)
}

impl NameRule {
    fn of(found: &Captures<'_>) -> Result<Option<NameRule>, String> {
        let part = |name| found.name(name).map(|it| it.as_str());
        let Some(count) = part("count").and_then(|it| it.parse::<usize>().ok()) else {
            return Ok(None);
        };
        let format = found["format"].to_owned();
        if formatted(&format, &vec![""; count + 1]).is_none() {
            return Err(format!("the format {format:?} may use only $0 to ${count}"));
        }
        let substitution =
            part("from").map(|from| Substitution::new(from, &found["to"], part("all").is_some()));
        Ok(Some(NameRule {
            count,
            format,
            filter: part("filter").map(matcher).transpose()?,
            substitution: substitution.transpose()?,
            case: part("case").and_then(|it| it.chars().next()),
        }))
    }

    fn apply(&self, parts: &[&str]) -> Option<String> {
        let mut name = formatted(&self.format, parts).filter(|_| parts.len() == self.count + 1)?;
        if self.filter.as_ref().is_some_and(|it| !it.is_match(&name)) {
            return None;
        }
        if let Some(substitution) = &self.substitution {
            name = substitution.apply(&name);
        }
        Some(in_case(name, self.case))
    }
}

impl NameRules {
    pub(crate) fn parse(text: &str) -> Result<NameRules, String> {
        let grammar = Regex::new(GRAMMAR).expect("it is a constant");
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() || rules.is_empty() {
            let found = grammar.captures(rest).ok_or_else(|| {
                format!("{rest:?} is no rule; write DEFAULT or RULE:[n:format](pattern)s/from/to/")
            })?;
            rules.push(NameRule::of(&found)?);
            rest = &rest[found[0].len()..];
        }
        Ok(NameRules(rules))
    }

    pub(crate) fn is_default(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    /// The user's name, or why there is none. It never has a `/`, so it never selects a tenant.
    pub(crate) fn apply(&self, principal: &str, default_realm: &str) -> Result<String, String> {
        // An escaped separator could make one principal look like another.
        let is_plain = !principal.contains('\\')
            && !principal.starts_with("WELLKNOWN/")
            && (self.is_default() || is_matched_alike(principal));
        let (components, realm) = principal.split_once('@').filter(|_| is_plain).ok_or(
            "an anonymous principal, or one with an escaped character; log in with another",
        )?;
        let parts: Vec<&str> = [realm].into_iter().chain(components.split('/')).collect();
        if parts.len() > 3 {
            return Err(
                "a principal with more than two components; log in with another".to_owned(),
            );
        }
        let name = self.0.iter().find_map(|rule| match rule {
            Some(rule) => rule.apply(&parts),
            None => (realm == default_realm).then(|| parts[1].to_owned()),
        });
        let name = name.ok_or_else(|| {
            format!("no rule matches this principal, and DEFAULT is only for the realm {default_realm}; add one to security.kerberos_principal_rules")
        })?;
        let is_reserved = |it: char| it == '/' || it == '@' || it.is_control();
        if name.contains(is_reserved)
            || name.len() > USER_BYTES_MAX
            || ["", "*", "ANONYMOUS"].contains(&&*name)
        {
            let name = &name[..name.floor_char_boundary(USER_BYTES_MAX)];
            return Err(format!(
                "the name {name:?} is reserved or too long, or has / or @; correct security.kerberos_principal_rules"
            ));
        }
        Ok(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_names_the_user() {
        let foreign = "RULE:[1:$1@$0](.*@FAR)s/@.*//L ,\r\n DEFAULT";
        for (rules, principal, expected) in [
            ("DEFAULT", "ann@HOME", Some("ann")),
            ("DEFAULT", "shop/host@HOME", Some("shop")),
            ("DEFAULT", "ann@FAR", None),
            ("DEFAULT", "a/b/c@HOME", None),
            (r"RULE:[1:$1](\w+)", "jörg@HOME", None),
            (r"RULE:[1:$1](\p{Alpha}+)", "jörg@HOME", None),
            (r"RULE:[1:$1]([\w.]+\D)", "a.1ö@HOME", Some("a.1ö")),
            (r"RULE:[1:$0](\QA.B\E)", "ann@A.B", Some("A.B")),
            (r"RULE:[1:$0](\QA.B\E)", "ann@AxB", None),
            ("RULE:[1:$1]s/.*/x/g", "ann@HOME", Some("xx")),
            ("RULE:[1:$1]s/a*/x/g", "öa@HOME", Some("xöxx")),
            ("DEFAULT", "ann\\@FAR@HOME", None),
            ("DEFAULT", "ANONYMOUS@HOME", None),
            ("DEFAULT", "WELLKNOWN/ANONYMOUS@HOME", None),
            (foreign, "Ann@FAR", Some("ann")),
            (foreign, "Ann@HOME", Some("Ann")),
            (foreign, "Ann@FARTHER", None),
            (foreign, "Ann/host@FAR", None),
            ("RULE:[2:$2-$1]/U", "a/b@FAR", Some("B-A")),
            ("RULE:[1:$1]s/a/o/", "banana@FAR", Some("bonana")),
            (
                "RULE:[1:$1](.{1,9})s/a(n)/$1x/g/U",
                "banana@FAR",
                Some("BNXNXA"),
            ),
            ("RULE:[2:$1/$2],DEFAULT", "shop/ann@HOME", None),
            ("RULE:[1:$1@$0]", "ann@HOME", None),
        ] {
            let name = NameRules::parse(rules).unwrap().apply(principal, "HOME");
            assert_eq!(name.as_deref().ok(), expected, "{rules} {principal}");
        }
        for wrong in [
            "",
            "DEFAULTS",
            "RULE:a/b/",
            "RULE:[1:$2]",
            "RULE:[1:$]",
            "RULE:[1:$1]([)",
            "RULE:[1:$1]s/(//",
            "RULE:[1:$1]s/.+/${user}/",
        ] {
            assert!(NameRules::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn no_rule_gives_a_name_that_selects_a_tenant() {
        let formats = ["$1", "$2", "$0", "/", "@", "ü", "$", ""];
        let tails = [
            "(.*)",
            "s/p/@/",
            "s/(.)/$1\\/",
            "g",
            "/L",
            ",DEFAULT",
            "",
            "",
        ];
        let mut named = 0;
        for seed in 0_usize..500 {
            let pick = |at: usize| (seed.wrapping_mul(0x9e37_79b9) >> (8 + 3 * at)) % 8;
            let format = [0, 1, 2].map(|at| formats[pick(at)]).concat();
            let text = format!("RULE:[2:{format}]{}{}", tails[pick(3)], tails[pick(4)]);
            if let Ok(name) = NameRules::parse(&text).and_then(|it| it.apply("shop/ü@R", "R")) {
                assert!(
                    !name.is_empty() && !name.contains(['/', '@']),
                    "seed {seed}: {text}"
                );
                named += 1;
            }
        }
        assert!(named > 20, "{named}");
    }
}
