//! Seeded mutations of all that the engine parses.

use super::{Dice, once};
use crate::values::{Value, json, time};
use crate::{Output, Record, Task, TaskConfig, compile};

const JOIN: &str = "WITH c AS (SELECT k, window_end, count(DISTINCT v) AS n \
    FROM HOP(t, ts, INTERVAL 1 SECOND, INTERVAL '2 s') WHERE k LIKE 'a%' \
    GROUP BY 1, window_end HAVING sum(v) > 0.5) SELECT DISTINCT c.n, u.*, \
    CASE WHEN u.o['x'] IS NULL THEN round(u.v, 1) END AS r FROM c LEFT JOIN u ON c.k = u.k \
    AND u.ts BETWEEN c.window_end - INTERVAL 1 HOUR AND c.window_end \
    ORDER BY r DESC LIMIT 5 WITH (lateness = '1s')";

fn mutated<T: Clone>(dice: &mut Dice, items: &[T], pool: &[T]) -> Vec<T> {
    let mut items = items.to_vec();
    for _ in 0..=dice.below(2) {
        let at = dice.below(items.len() + 1);
        let new = pool[dice.below(pool.len())].clone();
        let end = (at + dice.below(2)).min(items.len());
        items.splice(at..end, (dice.below(3) > 0).then_some(new));
    }
    items
}

#[test]
fn any_text_is_refused_or_runs() {
    let spaced = JOIN
        .replace('(', " ( ")
        .replace(')', " ) ")
        .replace(',', " , ");
    let words: Vec<_> = spaced.split_whitespace().collect();
    let pool = [
        &words[..],
        &[
            "ASOF",
            "SESSION",
            "*",
            "NULL",
            "é",
            "-",
            "9223372036854775807",
            "_key",
        ],
    ]
    .concat();
    let mut accepted = 0;
    for seed in 0..1500 {
        let sql = mutated(&mut Dice::new(seed), &words, &pool).join(" ");
        match compile(&sql) {
            Ok(plan) => {
                accepted += plan.describe().len().min(1);
                once(
                    &sql,
                    &[r#"{"k":"a","v":1,"ts":5}"#, r#"{"k":null,"v":"x"}"#],
                );
            }
            Err(error) => assert!(error.pointer(&sql).ends_with('^'), "seed {seed}"),
        }
    }
    assert!(accepted > 50, "{accepted}");
}

#[test]
fn the_json_reader_agrees_with_serde() {
    let text = r#"{"a": [1, -0.5e+3, {"b": null}], "long name here": "x\"\\\u00e9 and some more text", "c": true}"#;
    for seed in 0..20_000 {
        let bytes = mutated(
            &mut Dice::new(seed),
            text.as_bytes(),
            b"{}[]\",:\\0 1.e-un\n\x01",
        );
        let text = str::from_utf8(&bytes).unwrap();
        let mut copy = vec![b'{'];
        let ours = json::members(text, |name, value| {
            json::write_name(name, &mut copy);
            json::write(&json::parse(value), &mut copy);
        });
        copy.push(b'}');
        match serde_json::from_str::<serde_json::Map<String, serde_json::Value>>(text) {
            Ok(wanted) => assert_eq!(
                ours.map(|()| serde_json::from_slice(&copy).unwrap()),
                Ok(wanted),
                "{text}"
            ),
            Err(error) => assert!(
                ours.is_err() || error.to_string().contains("out of range"),
                "{text}"
            ),
        }
    }
    assert!(json::parse_checked(&"[".repeat(100_000)).is_err());
}

#[test]
fn times_survive_printing_and_parsing() {
    let mut dice = Dice::new(1);
    for _ in 0..20_000 {
        let [day, micros] =
            [3_652_059, 1 << 30].map(|bound| i64::try_from(dice.below(bound)).unwrap());
        let at = time::RANGE.start + day * time::DAY + micros * 80;
        assert_eq!(time::parse(&time::iso(at)), Some(at));
        assert_eq!(time::parse(&time::timestamp_text(at)), Some(at));
        let bytes = mutated(&mut dice, time::iso(at).as_bytes(), b"09-+:.TZ ");
        let parsed = Value::Text(str::from_utf8(&bytes).unwrap().into()).timestamp();
        assert!(parsed.is_err() || parsed.is_ok_and(|at| time::RANGE.contains(&at)));
    }
}

#[test]
fn any_bytes_in_an_internal_topic_are_read_or_refused() {
    let pool: Vec<u8> = (0..=15).chain([0x7f, 0x80, 0xff]).collect();
    let mut refused = 0;
    for (sql, version, _) in super::formats::golden() {
        let (plan, shuffled, logged) = super::formats::stored(sql, version);
        for seed in 0..2000 {
            let config = TaskConfig {
                stage: plan.stages().len() - 1,
                partition: 0,
                partitions: 1,
                shuffle_partitions: 1,
                state_bytes_max: 1 << 20,
            };
            let mut dice = Dice::new(seed);
            let mut task = Task::new(&plan, config);
            let mut out = Output::default();
            let mut damaged = |bytes: &[u8]| {
                if dice.below(3) == 0 {
                    mutated(&mut dice, bytes, &pool)
                } else {
                    bytes.to_vec()
                }
            };
            for (key, value) in &logged {
                refused += usize::from(task.restore(&damaged(key), Some(&damaged(value))).is_err());
            }
            for value in &shuffled {
                let value = damaged(value);
                let record = Record {
                    value: Some(&value),
                    ..Record::default()
                };
                refused += usize::from(task.process(&record, 0, &mut out).is_err());
            }
            task.flush(0, true, &mut out).unwrap();
            refused += usize::from(task.finish(&mut out).is_err());
        }
    }
    assert!(refused > 1000, "{refused}");
}
