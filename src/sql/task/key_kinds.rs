//! Rejects the rows of a join that `=` would match, and the bytes of their keys would not.
//!
//! `"1.50"` equals the number 1.5, but not the text `"1.5"`. An Avro date equals both its number of
//! days and a timestamp. No one key can stand for all of that. Such partners go to different tasks,
//! so a sender tells every task when it first has a kind of key. Of two kinds that clash, a task
//! keeps the one that came first. So one odd record does not stop a running join.
//!
//! A group takes a difference of Avro times as its number, so those must have one unit. A sender
//! rejects the rows of a second unit. If two senders differ, their receivers report it.

use streambus_schemas::TimeForm;

use crate::values::codec::plain_integer;
use crate::values::elapsed::ElapsedUnit;
use crate::values::{Failure, Value};

/// The parts of a list or an object that are checked. It bounds what a task remembers.
const PARTS_MAX: u8 = 64;

/// The index of a key, the index of a part of it, and its [`KeyKind`].
pub(super) type KeyTag = [u8; 3];

/// The numbers are stored. Values that clash with nothing have no kind.
#[derive(Clone, Copy, PartialEq)]
enum KeyKind {
    Number = 0,
    /// Text such as `42`, whose key is that number.
    Digits = 1,
    /// Any other text that converts to a number.
    Quoted = 2,
    /// An Avro time whose number is not its milliseconds.
    Counted = 3,
    Interval = 4,
    /// This and the rest are differences of Avro times.
    Days = 5,
    Millis = 6,
    Micros = 7,
    Nanos = 8,
}

use KeyKind::{Counted, Days, Digits, Interval, Micros, Millis, Nanos, Number, Quoted};

impl KeyKind {
    /// Each kind at the index of its number.
    const ALL: [KeyKind; 9] = [
        Number, Digits, Quoted, Counted, Interval, Days, Millis, Micros, Nanos,
    ];

    #[inline]
    fn of(value: &Value<'_>) -> Option<KeyKind> {
        match value {
            Value::Int(_) | Value::Double(_) | Value::Decimal(_) => Some(Number),
            Value::Text(text) if text.bytes().next()? > b'9' => None,
            Value::Text(text) if plain_integer(text).is_some() => Some(Digits),
            Value::Text(text) => text.trim().parse::<f64>().is_ok().then_some(Quoted),
            Value::Moment(time) => {
                (time.form.unit()? != TimeForm::Millis.unit()?).then_some(Counted)
            }
            Value::Interval(_) => Some(Interval),
            Value::Elapsed(length) => Some(match length.unit {
                ElapsedUnit::Days => Days,
                ElapsedUnit::Millis => Millis,
                ElapsedUnit::Micros => Micros,
                ElapsedUnit::Nanos => Nanos,
                ElapsedUnit::Mixed => Interval,
                ElapsedUnit::Scaled => Number,
            }),
            other => KeyKind::of(&other.meaning()?),
        }
    }

    /// What is wrong, and the remedy. `other` has the higher number.
    fn clash(self, other: KeyKind) -> Option<&'static str> {
        match (self, other) {
            (Number, Quoted) | (Quoted, Days | Millis | Micros | Nanos) => Some(
                "a number on one side, and text such as \"1.50\" or \"007\" on the other; cast the \
                 text to DECIMAL(38, 18) or BIGINT, or the number to VARCHAR",
            ),
            (Number | Digits | Quoted, Counted) | (Counted, Days | Millis | Micros | Nanos) => {
                Some(
                    "an Avro date or time on one side, and a number on the other; cast the first to \
                 BIGINT to join its number, or to DATE or TIMESTAMP_NS to join it as a time",
                )
            }
            (Number, Interval) | (Interval | Days | Millis | Micros, _) => {
                Some("a duration in another unit on each side; join the epoch_us of both")
            }
            _ => None,
        }
    }
}

/// Adds the tags of the key with this index.
#[inline]
pub(super) fn add_tags(index: usize, key: &Value<'_>, tags: &mut Vec<KeyTag>) {
    if let Ok(index) = u8::try_from(index) {
        add_parts(index, &mut 0, key, tags);
    }
}

/// Adds the tags of the durations in a key of a group, or in an argument with `DISTINCT`.
#[inline]
pub(super) fn add_unit_tags(index: usize, value: &Value<'_>, tags: &mut Vec<KeyTag>) {
    if let Value::Elapsed(_) | Value::List(_) | Value::Struct(_) = value {
        add_tags(index, value, tags);
        tags.retain(|tag| tag[2] >= Interval as u8);
    }
}

fn add_parts(index: u8, part: &mut u8, value: &Value<'_>, tags: &mut Vec<KeyTag>) {
    if *part == PARTS_MAX {
        return;
    }
    if value.is_nested() && value.meaning().is_none() {
        value.each_item(|item| add_parts(index, part, &item, tags));
        value.each_member(|_, member| add_parts(index, part, &member, tags));
    } else {
        tags.extend(KeyKind::of(value).map(|kind| [index, *part, kind as u8]));
        *part += 1;
    }
}

/// The tags of each side, sorted.
#[derive(Default)]
pub(super) struct KeyKinds([Vec<KeyTag>; 2]);

impl KeyKinds {
    /// Keeps those that fit the other side. Returns whether any was new.
    #[inline]
    pub(super) fn learn(&mut self, side: usize, tags: &[KeyTag]) -> bool {
        let before = self.0[side].len();
        for tag in tags {
            if let Err(place) = self.0[side].binary_search(tag)
                && self.check(side, &[*tag]).is_ok()
            {
                self.0[side].insert(place, *tag);
            }
        }
        self.0[side].len() > before
    }

    /// Fails if a row with these tags could miss its partners.
    #[inline]
    pub(super) fn check(&self, side: usize, tags: &[KeyTag]) -> Result<(), Failure> {
        let kind = |number: u8| KeyKind::ALL.get(usize::from(number)).copied();
        for tag in tags
            .iter()
            .filter(|it| self.0[side].binary_search(it).is_err())
        {
            let clash = |it: &KeyTag| kind(it[2].min(tag[2]))?.clash(kind(it[2].max(tag[2]))?);
            let others = self.0[1 - side].iter().filter(|it| *it != tag);
            if let Some(why) = others.filter(|it| it[..2] == tag[..2]).find_map(clash) {
                return Err(format!(
                    "key {} of the join is {why}",
                    usize::from(tag[0]) + 1
                ));
            }
        }
        Ok(())
    }

    /// Fails if a tag of [`add_unit_tags`] has another unit than its side has had in that place.
    #[inline]
    pub(super) fn check_units(&self, side: usize, tags: &[KeyTag]) -> Result<(), Failure> {
        let differs = |tag: &KeyTag| {
            self.0[side]
                .iter()
                .any(|it| it[..2] == tag[..2] && it != tag)
        };
        if tags.iter().any(differs) {
            return Err(
                "differences of Avro times in two units can't be grouped by \
                        their numbers; use their epoch_us"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// The bytes of a side's tags, for the state.
    pub(super) fn encode(&self, side: usize) -> Vec<u8> {
        self.0[side].concat()
    }
}
