//! Tests of the whole engine. `tests/sql/run` compares it with DuckDB.

mod analytics;
mod bounds;
mod cluster;
mod connectors;
mod exact;
mod expressions;
mod formats;
mod fuzz;
mod mutations;
mod names;
mod one_off;
mod passage;
mod pauses;
mod quoted;
mod refusals;
mod restore;
mod results;
mod sequences;
mod ties;
mod time;
mod typed;
mod units;

use crate::{Destination, Local, Output, Record, compile};

/// A seeded source of numbers (xorshift).
struct Dice(u64);

impl Dice {
    fn new(seed: u64) -> Dice {
        Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 >> 33).unwrap() % bound
    }
}

fn texts(out: &Output, to: Destination) -> Vec<String> {
    let values = out
        .iter()
        .filter(|one| one.to == to)
        .map(|one| one.value.unwrap_or(b"-"));
    values
        .map(|value| String::from_utf8(value.to_vec()).unwrap())
        .collect()
}

/// Runs a one-off query. Each of its topics has these values.
fn once(sql: &str, values: &[&str]) -> Output {
    let plan = compile(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
    let mut local = Local::new(&plan, &[], true, 1 << 24).unwrap();
    let mut out = Output::default();
    for topic in plan.topics() {
        for (offset, value) in (0..).zip(values) {
            let record = Record {
                offset,
                value: Some(value.as_bytes()),
                ..Record::default()
            };
            local.process(topic, 0, &record, 0, &mut out).unwrap();
            local.settle(&mut out).unwrap();
        }
    }
    local.finish(&mut out).unwrap();
    local.settle(&mut out).unwrap();
    out
}

/// The rows of a one-off query, and then its side records.
fn answer(sql: &str, values: &[&str]) -> String {
    let out = once(sql, values);
    [
        texts(&out, Destination::Sink),
        texts(&out, Destination::Side),
    ]
    .concat()
    .join(" ")
}

fn planned(sql: &str, version: u32) -> crate::Plan {
    let plan = if version == crate::PLAN_VERSION {
        compile(sql)
    } else {
        crate::compile_here(sql, version)
    };
    plan.unwrap_or_else(|error| panic!("{sql}: {error}"))
}
