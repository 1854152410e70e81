//! The faults of a host's disk. Decides by random numbers whether one affects an operation.

use std::path::{Path, PathBuf};

use super::Draw;

/// A fault of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A sync fails, and what it covered is not durable.
    FailSync,
    /// A sync finds no space for what it covers, which is not durable.
    SyncNoSpace,
    /// Opening, removing, renaming or reserving fails and changes nothing.
    FailName,
    /// A write fails. A part of it may have taken effect.
    FailWrite,
    /// A read fails.
    FailRead,
    /// A write is shorter than requested.
    ShortWrite,
    /// A read is shorter than requested.
    ShortRead,
    /// A signal interrupts the operation, or the kernel asks to try again.
    Interrupt,
    /// A write goes to the wrong place.
    Misdirect,
}

/// How often a fault occurs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Frequency {
    /// This many times in a row, starting with the next operation.
    Next(u64),
    /// This many times in a million.
    PerMillion(u32),
}

#[derive(Debug)]
struct Rule {
    under: PathBuf,
    fault: Fault,
    often: Frequency,
}

/// The faults of one disk, each for the files below a path.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    rules: Vec<Rule>,
    slow: Vec<(PathBuf, u64)>,
}

impl Faults {
    /// Sets how often a fault occurs below a path, and replaces the earlier value.
    pub(crate) fn set(&mut self, under: &Path, fault: Fault, often: Frequency) {
        self.rules
            .retain(|rule| rule.under != under || rule.fault != fault);
        if !matches!(often, Frequency::Next(0) | Frequency::PerMillion(0)) {
            self.rules.push(Rule {
                under: under.to_path_buf(),
                fault,
                often,
            });
        }
    }

    /// Whether there are no faults. If so, nobody needs to find out the path of an operation.
    pub(crate) fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.slow.is_empty()
    }

    /// Whether a fault affects an operation on a path.
    pub(crate) fn strikes(&mut self, fault: Fault, path: &Path, draw: Draw<'_>) -> bool {
        let mut rules = self.rules.iter_mut();
        let rule = rules.find(|rule| rule.fault == fault && path.starts_with(&rule.under));
        match rule.map(|rule| &mut rule.often) {
            None => false,
            Some(Frequency::PerMillion(of)) => draw(1_000_000) < u64::from(*of),
            Some(Frequency::Next(left)) => {
                let strikes = *left > 0;
                *left = left.saturating_sub(1);
                strikes
            }
        }
    }

    /// Slows down operations below a path by this factor.
    pub(crate) fn slow(&mut self, under: &Path, times: u64) {
        self.slow.retain(|(of, _)| of != under);
        if times > 1 {
            self.slow.push((under.to_path_buf(), times));
        }
    }

    /// The factor by which an operation on a path is slower than usual.
    pub(crate) fn slowness(&self, path: &Path) -> u64 {
        let rules = self
            .slow
            .iter()
            .filter(|(under, _)| path.starts_with(under));
        rules.map(|(_, times)| *times).max().unwrap_or(1)
    }

    /// Removes all faults.
    pub(crate) fn heal(&mut self) {
        *self = Faults::default();
    }
}
