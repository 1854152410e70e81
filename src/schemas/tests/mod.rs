//! Tests through the public API, a file for each format. `STREAMBUS_FUZZ_SEED` selects other seeds
//! for the property tests, and `STREAMBUS_SCHEMA_SEEDS` their number.

mod avro;
mod fuzz;
mod json_schema;
mod protobuf;
mod shared;
mod typed;
mod validator;

use crate::{Dependency, Format, Level, Policy, Schema};

/// A small seeded generator (`SplitMix64`).
#[derive(Clone)]
struct Dice(u64);

impl Dice {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, count: usize) -> usize {
        usize::try_from(self.next() % count as u64).unwrap()
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }
}

fn seeds(count: u64) -> std::ops::Range<u64> {
    let number = |name: &str| {
        std::env::var(name)
            .ok()
            .map(|text| text.parse::<u64>().unwrap())
    };
    let first = number("STREAMBUS_FUZZ_SEED").unwrap_or(0);
    first..first + number("STREAMBUS_SCHEMA_SEEDS").unwrap_or(count)
}

fn dependency(name: &str, text: &str) -> Dependency {
    Dependency {
        name: name.to_owned(),
        text: text.to_owned(),
    }
}

#[track_caller]
fn parsed(format: Format, text: &str) -> Schema {
    Schema::parse(format, text, &[]).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[track_caller]
fn assert_refused(format: Format, text: &str, words: &str) {
    let error = Schema::parse(format, text, &[])
        .expect_err(text)
        .to_string();
    assert!(error.contains(words), "{error}");
}

/// Why `reader` cannot read `writer`, as `RULE PATH`. Empty if it can.
fn verdict(reader: &Schema, writer: &Schema) -> String {
    let found = reader.incompatibilities(writer, Level::Backward, Policy::Strict);
    let mirrored = writer.incompatibilities(reader, Level::Forward, Policy::Strict);
    assert_eq!(found.len(), mirrored.len());
    found
        .first()
        .map_or_default(|first| format!("{} {}", first.rule, first.path))
}

/// Checks rows of an old text, a new text, and the verdicts backward and forward.
fn assert_verdicts(format: Format, wrap: impl Fn(&str) -> String, rows: &[[&str; 4]]) {
    let mut wrong = Vec::new();
    for [old, new, backward, forward] in rows {
        let old = parsed(format, &wrap(old));
        let new = parsed(format, &wrap(new));
        let found = [verdict(&new, &old), verdict(&old, &new)];
        if found != [*backward, *forward] {
            wrong.push(format!("{old:?} to {new:?}: {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Checks that the printed and the normalized text parse, and print as themselves.
fn assert_stable(schema: &Schema) {
    assert_eq!(parsed(schema.format(), schema.text()).text(), schema.text());
    let normal = schema.normalized();
    assert_eq!(parsed(schema.format(), &normal).normalized(), normal);
}

/// Fails unless a property test has seen both verdicts often.
fn assert_balanced(compatible: u64, all: u64) {
    assert!(
        compatible > all / 10 && compatible < all * 9 / 10,
        "{compatible} of {all}"
    );
}
