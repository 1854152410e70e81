//! The settings of share groups that have no default in the file or for the cluster. The others are
//! in [`groups`](crate::groups).

use std::time::Duration;

use crate::layers::ConfigMap;
use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting, SettingError, table};

/// The setting of a group that names the topic for its dead letters (KIP-1191).
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The setting of a group that copies records into their letters.
pub const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";
/// The setting of a topic that lets it take dead letters.
pub const TAKES_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
const DELAY: &str = "share.redelivery.delay.ms";
const DELAY_MAX: &str = "share.redelivery.delay.max.ms";
const ISOLATION: &str = "share.isolation.level";
const RENEW: &str = "share.renew.acknowledge.enable";
const RESET: &str = "share.auto.offset.reset";

pub(crate) const REACHES_SHARES: Effect = Effect::Tested("share_groups_have_the_brokers_settings");
pub(crate) const WRITES_LETTERS: Effect =
    Effect::Tested("rejected_and_exhausted_records_become_dead_letters");
const UP_TO_A_DAY: Bound = Bound::Between(0, 86_400_000);

#[rustfmt::skip]
pub(crate) const SETTINGS: &[Setting] = &[
    of_group(RESET, Kind::String, Bound::Any, "latest",
        "Where a share group begins: \"latest\", \"earliest\", or a time ago, as in \"by_duration:PT1H\"."),
    of_group(ISOLATION, Kind::String, Bound::OneOf(&["read_committed", "read_uncommitted"]), "read_uncommitted",
        "Whether a share group gets the records of open and aborted transactions."),
    of_group(RENEW, Kind::Boolean, Bound::Any, "true", "Whether members of a share group may renew their locks."),
    of_group(DELAY, Kind::Int, UP_TO_A_DAY, "0",
        "How long a record waits for its second delivery. The time doubles with each further one."),
    of_group(DELAY_MAX, Kind::Int, UP_TO_A_DAY, "300000", "The delay before a redelivery grows up to this time."),
    of_group(DEAD_LETTER_TOPIC, Kind::String, Bound::Any, "",
        "The topic that gets a letter for each record that is rejected or reaches the delivery limit."),
    of_group(DEAD_LETTER_COPY, Kind::Boolean, Bound::Any, "false",
        "Whether a dead letter has the key, the value and the headers of its record."),
    Setting {
        scope: Scope::Topic(TAKES_DEAD_LETTERS, &[]),
        effect: WRITES_LETTERS,
        ..of_group("", Kind::Boolean, Bound::Any, "false", "Whether share groups may write dead letters to this topic.")
    },
];

const fn of_group(
    name: &'static str,
    kind: Kind,
    bound: Bound,
    default: &'static str,
    description: &'static str,
) -> Setting {
    Setting {
        file: None,
        scope: Scope::Group(name, &[]),
        kind,
        bound,
        preset: Preset::Text(default),
        effect: REACHES_SHARES,
        description,
    }
}

/// Whether a topic with these settings of its own takes dead letters.
pub fn takes_dead_letters(own: &ConfigMap) -> bool {
    own.get(TAKES_DEAD_LETTERS)
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Where a share group begins in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    /// At its end.
    Latest,
    /// At its start.
    Earliest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl OffsetReset {
    fn parse(text: &str) -> Option<OffsetReset> {
        match text.trim() {
            "latest" => Some(OffsetReset::Latest),
            "earliest" => Some(OffsetReset::Earliest),
            other => iso_duration(other.strip_prefix("by_duration:")?).map(OffsetReset::ByDuration),
        }
    }
}

/// Reads `PnDTnHnMn.nS` of ISO 8601.
///
/// The metadata may hold a value such as `P1.5D`, which jiff refuses. A group whose stored value
/// became unreadable would skip records.
fn iso_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase().replace(',', ".");
    let text = text
        .strip_prefix('P')
        .filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut seconds = 0.0;
    for (mut rest, units) in [
        (date, &[('D', 86_400.0)][..]),
        (time, &[('H', 3_600.0), ('M', 60.0), ('S', 1.0)]),
    ] {
        for (letter, unit) in units {
            if let Some((number, after)) = rest.split_once(*letter) {
                let is_plain = number
                    .bytes()
                    .all(|byte| byte.is_ascii_digit() || byte == b'.');
                seconds += number.parse::<f64>().ok().filter(|_| is_plain)? * unit;
                rest = after;
            }
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Duration::try_from_secs_f64(seconds).ok()
}

/// Checks what the type of a group's setting does not say.
pub(crate) fn check(name: &str, value: &str) -> Result<(), SettingError> {
    if name != RESET || OffsetReset::parse(value).is_some() {
        return Ok(());
    }
    Err(SettingError::Value {
        name: RESET.to_owned(),
        value: value.escape_default().to_string(),
        reason: "use earliest, latest, or by_duration:PnDTnHnMn.nS, such as by_duration:PT1H"
            .to_owned(),
    })
}

/// The values of these settings for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareOptions {
    /// `share.auto.offset.reset`
    pub reset: OffsetReset,
    /// `share.isolation.level`
    pub reads_committed: bool,
    /// `share.renew.acknowledge.enable`
    pub may_renew: bool,
    /// `share.redelivery.delay.ms`
    pub delay: Duration,
    /// `share.redelivery.delay.max.ms`
    pub delay_max: Duration,
    /// `errors.deadletterqueue.topic.name`
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`
    pub copies_records: bool,
}

impl ShareOptions {
    /// Those of a group with these settings of its own.
    pub fn of(own: Option<&ConfigMap>) -> ShareOptions {
        let text = |name: &str| match own.and_then(|own| own.get(name)) {
            Some(value) => value.trim().to_owned(),
            None => table::group(name)
                .and_then(Setting::default_text)
                .unwrap_or_default()
                .into_owned(),
        };
        let time = |name| Duration::from_millis(text(name).parse().unwrap_or_default());
        ShareOptions {
            // A release without share groups has stored any text.
            reset: OffsetReset::parse(&text(RESET)).unwrap_or(OffsetReset::Latest),
            reads_committed: text(ISOLATION) == "read_committed",
            may_renew: text(RENEW).eq_ignore_ascii_case("true"),
            delay: time(DELAY),
            delay_max: time(DELAY_MAX),
            dead_letter_topic: Some(text(DEAD_LETTER_TOPIC)).filter(|name| !name.is_empty()),
            copies_records: text(DEAD_LETTER_COPY).eq_ignore_ascii_case("true"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_group_begins_a_duration_ago() {
        for (text, ms) in [
            ("PT1H", 3_600_000),
            ("p2dt3m", 172_980_000),
            ("PT0,5S", 500),
            ("P0D", 0),
        ] {
            assert_eq!(
                iso_duration(text),
                Some(Duration::from_millis(ms)),
                "{text}"
            );
        }
        for text in [
            "",
            "P",
            "PT",
            "1H",
            "P1H",
            "P1M",
            "PT-1H",
            "PT1S1H",
            "PT1E9S",
            "PTH",
            "P99999999999999999999D",
        ] {
            assert!(
                check(RESET, &format!("by_duration:{text}")).is_err(),
                "{text}"
            );
        }
    }
}
