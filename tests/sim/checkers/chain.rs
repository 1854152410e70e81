//! A log of records with conditions is one chain, with each acknowledged record.

use std::collections::BTreeMap;

use streambus_proto::ids::Offset;

use super::{Breach, Rule};

/// The text of a record: its name, and that of the record which it must follow.
pub fn link(name: &str, before: Option<&str>) -> String {
    format!("{name} after {}", before.map_or("nothing", name_of))
}

fn name_of(text: &str) -> &str {
    text.split(' ').next().unwrap_or_default()
}

/// `log` has the texts from offset 0 on. That of a takeover is empty, and is no link.
pub fn check(log: &[String], acknowledged: &BTreeMap<String, Offset>) -> Vec<Breach> {
    let mut breaches = Vec::new();
    let mut last_link = None;
    for (offset, text) in log.iter().enumerate().filter(|(_, text)| !text.is_empty()) {
        let before = last_link.replace(text.as_str());
        if *text != link(name_of(text), before) {
            let what = format!("{text:?} is at {offset}, behind {before:?}");
            breaches.push(Breach::new(Rule::Chain, what));
        }
    }
    for (text, offset) in acknowledged {
        let found = usize::try_from(offset.0).ok().and_then(|it| log.get(it));
        if found != Some(text) {
            let what = format!("{text:?} was acknowledged at {offset}, which has {found:?}");
            breaches.push(Breach::new(Rule::LostWrite, what));
        }
    }
    breaches
}
