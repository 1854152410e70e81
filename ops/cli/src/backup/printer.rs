//! Shows on standard error what happens during a backup or a restore.

use std::sync::{Mutex, PoisonError};

use streambus_backup::{Advance, Observer, Omission, RestoreFailure, Stage, Summary, Warning};
use streambus_telemetry::audit::rfc_3339;
use streambus_terminal::as_called;
use streambus_terminal::output::plain;

use super::advice;
use super::meter::Meter;

/// The most warnings of one kind that are printed. The JSON has all.
const WARNINGS_MAX: usize = 50;

#[derive(Default)]
pub(crate) struct NotePrinter {
    pub(crate) warnings: WarningLines,
    pub(super) omissions: WarningLines,
    pub(super) failures: WarningLines,
}

impl Observer for NotePrinter {
    fn stage(&self, stage: Stage, total: u64) -> Advance {
        let meter = match stage {
            Stage::BackingUp => Meter::records("backing up", total),
            Stage::Verifying => Meter::bytes("verifying", total),
            Stage::Restoring => Meter::bytes("restoring", total),
        };
        Box::new(move |count| meter.advance(count))
    }

    fn restoring(&self, backup: &Summary) {
        eprintln!(
            "restoring backup {} of {}",
            plain(&backup.id),
            rfc_3339(backup.started_ms)
        );
    }

    fn warning(&self, warning: &Warning) {
        self.warnings.add(&advice::for_warning(warning));
    }

    fn omission(&self, omission: &Omission) {
        self.omissions.add(&omission.to_string());
    }

    fn failure(&self, failure: &RestoreFailure) {
        self.failures.add(&advice::for_failure(failure));
    }
}

/// Sentences that go to standard error at once, and later into the command's JSON.
#[derive(Default)]
pub(crate) struct WarningLines {
    kept: Mutex<Vec<String>>,
}

impl WarningLines {
    pub(super) fn add(&self, text: &str) {
        let text = plain(text);
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.len() < WARNINGS_MAX {
            eprintln!("warning: {}", as_called(&text));
        }
        kept.push(text);
    }

    /// Says how many were not printed, and returns all.
    pub(crate) fn finish(self) -> Vec<String> {
        let kept = self
            .kept
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);
        if let more @ 1.. = kept.len().saturating_sub(WARNINGS_MAX) {
            eprintln!("warning: {more} more warnings are not shown; --format=json has all");
        }
        kept
    }
}
