//! A row: who makes which call, and what the answer has. `tests/manual/test-bed.md` has the form.

use std::fs;
use std::path::{Path, PathBuf};

/// Who makes the call of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Who {
    /// The cluster's admin, and then the tenant's.
    Both,
    /// The admin, after the tenant's admin was refused.
    Closed,
    /// The admin. The command uses no cluster, so it knows no tenants.
    Local,
    Admin,
    Tenant,
    /// The admin of the second bed.
    Other,
    /// The user of [`Row::login`].
    Named,
}

pub(crate) struct Row {
    /// Its file and line.
    pub(crate) place: String,
    pub(crate) who: Who,
    /// What follows `as:`.
    pub(crate) login: String,
    /// Whether the call must fail.
    pub(crate) is_refused: bool,
    pub(crate) call: String,
    /// A route's body, or a command's standard input.
    pub(crate) input: String,
    /// Whether the call is repeated until its answer is right.
    pub(crate) is_awaited: bool,
    expected: String,
}

impl Row {
    /// The rows of a file.
    pub(crate) fn all_of(file: &Path) -> Vec<Row> {
        let text = fs::read_to_string(file).unwrap();
        let lines = (1..).zip(text.lines());
        let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let rows = lines.map(|(number, line)| {
            let place = format!("{}:{number}", file.file_name().unwrap().display());
            Row::parse(&place, line).unwrap_or_else(|| panic!("{place} is no row: {line}"))
        });
        rows.collect()
    }

    pub(crate) fn parse(place: &str, line: &str) -> Option<Row> {
        let (who, rest) = line.split_once(' ')?;
        let is_refused = who.starts_with('!');
        let who = who.trim_start_matches('!');
        let login = who.strip_prefix("as:");
        let who = match who {
            _ if login.is_some() => Who::Named,
            "both" => Who::Both,
            "closed" => Who::Closed,
            "local" => Who::Local,
            "admin" => Who::Admin,
            "tenant" => Who::Tenant,
            "other" => Who::Other,
            _ => return None,
        };
        let awaited = rest.split_once(" ~>");
        let (rest, expected) = awaited.or(rest.split_once(" =>")).unwrap_or((rest, ""));
        let (call, input) = rest.split_once(" <<< ").unwrap_or((rest, ""));
        Some(Row {
            place: place.to_owned(),
            login: login.unwrap_or_default().to_owned(),
            is_refused,
            who,
            call: call.trim().to_owned(),
            input: input.to_owned(),
            is_awaited: awaited.is_some(),
            expected: expected.trim().to_owned(),
        })
    }

    /// The method and the whole path, if the call is one of a route.
    pub(crate) fn route(&self) -> Option<(&str, String)> {
        let (method, path) = self.call.split_once(' ')?;
        let prefix = if path.starts_with('/') {
            ""
        } else {
            "/api/v1/"
        };
        let is_method = method.bytes().all(|byte| byte.is_ascii_uppercase());
        is_method.then(|| (method, format!("{prefix}{path}")))
    }

    /// Whether the row proves its call: it says how a tenant fares.
    pub(crate) fn is_proof(&self) -> bool {
        !self.is_refused && matches!(self.who, Who::Both | Who::Closed | Who::Local)
    }

    /// The first expectation that an answer does not meet. Blanks in a row count as one.
    pub(crate) fn unmet(&self, answer: &str, login: &str) -> Option<String> {
        let answer = answer.split_whitespace().collect::<Vec<_>>().join(" ");
        let expected = self.expected.replace("$login", login);
        let is_unmet = |words: &&str| match words.strip_prefix('!') {
            Some(absent) => answer.contains(absent),
            None => !answer.contains(words),
        };
        expected.split(" && ").find(is_unmet).map(str::to_owned)
    }
}

/// A file or a folder of the repository.
pub(crate) fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// The files in a folder and below it that have this extension, sorted.
pub(crate) fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("node_modules") {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|own| own == extension) {
            found.push(path);
        }
    }
    found.sort();
    found
}

#[test]
fn an_answer_must_meet_each_expectation_of_its_row() {
    let row = Row::parse("", "both PUT users/a <<< {} ~> of $login && !error").unwrap();
    assert_eq!(row.route(), Some(("PUT", "/api/v1/users/a".to_owned())));
    assert!(row.is_awaited && row.input == "{}");
    for (answer, unmet) in [
        ("one of\n  ann", None),
        ("one of bob", Some("of ann")),
        ("an error of ann", Some("!error")),
    ] {
        assert_eq!(row.unmet(answer, "ann").as_deref(), unmet);
    }
}
