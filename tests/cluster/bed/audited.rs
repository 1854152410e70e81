//! What the audit log must say of the rows that change something.

use std::fs;
use std::time::{Duration, Instant, UNIX_EPOCH};

use serde_json::Value;
use streambus_harness::bed::Bed;
use streambus_telemetry::audit::rfc_3339;

use super::row::{Row, Who, source};
use crate::every_command::CHANGING;

/// The user without any right, who tries each change first.
pub(super) const NOBODY: &str = "nobody";
/// A job may make its change after the answer.
const LOGGED_WITHIN: Duration = Duration::from_secs(10);

/// Whether a row must leave an event of this kind, `change` or `denial`.
pub(super) fn needs(row: &Row, kind: &str) -> bool {
    let is_verb = |word: &str| {
        CHANGING
            .split(' ')
            .chain(["seek", "rebalance"])
            .any(|verb| verb == word)
    };
    let changes = match row.route() {
        Some((method, _)) => method != "GET",
        None => {
            row.call.split(' ').take(3).any(is_verb)
                || row.call.starts_with("schema") && row.call.contains("--set")
        }
    };
    let exempt = fs::read_to_string(source("tests/cluster/bed/unlogged.txt")).unwrap();
    let mut exempt = exempt.lines().filter_map(|line| line.split_once(' '));
    let call = format!("{}$", row.call);
    changes
        && matches!(row.who, Who::Both | Who::Closed)
        && !exempt
            .any(|(lacks, words)| [kind, "both"].contains(&lacks) && call.contains(words.trim()))
}

/// The events of a user from some time on.
pub(super) struct Trail<'a> {
    bed: &'a Bed,
    login: &'a str,
    from: String,
}

impl<'a> Trail<'a> {
    pub(super) fn from_now(bed: &'a Bed, login: &'a str) -> Trail<'a> {
        let now_ms = UNIX_EPOCH.elapsed().unwrap().as_millis();
        Trail {
            bed,
            login,
            from: rfc_3339(now_ms.try_into().unwrap()),
        }
    }

    fn is_own(&self, event: &Value) -> bool {
        let (tenant, user) = self.login.split_once('/').unwrap_or(("", self.login));
        event["event"] != "login"
            && event["principal"] == format!("User:{user}")
            && event["tenant"].as_str().unwrap_or_default() == tenant
    }

    /// Waits for a change that has succeeded, or for a denial without one.
    pub(super) fn shows(&self, is_allowed: bool) -> Result<(), String> {
        let began = Instant::now();
        loop {
            let mut events = self.bed.audit_events(&self.from);
            events.retain(|event| self.is_own(event));
            let has = |field, value| events.iter().any(|event| event[field] == value);
            if has("result", "success") == is_allowed && (is_allowed || has("event", "denial")) {
                return Ok(());
            }
            if began.elapsed() >= LOGGED_WITHIN {
                return Err(format!("the audit log has only {}", Value::from(events)));
            }
            std::thread::sleep(Duration::from_millis(25));
        }
    }
}
