//! Runs one-off queries over files, without a broker. `tests/sql/run --engine` uses it.
//!
//! Each line of standard input is a JSON object with `sql` and `folder`. A topic is the file of its
//! name in that folder, with a line for each record: the partition, the timestamp, the key and the
//! value, separated by tabs. Each answer is a line with `rows` and `side`, or with `error`.

use std::error::Error;
use std::path::Path;

use serde_json::{Value, json};
use streambus_sql::{Destination, Local, Output, Record, compile};

const PARTITIONS: u32 = 3;

fn main() -> Result<(), Box<dyn Error>> {
    for line in std::io::stdin().lines() {
        let request: Value = serde_json::from_str(&line?)?;
        let text = |name: &str| request[name].as_str().unwrap_or_default();
        let answer = run(text("sql"), Path::new(text("folder")));
        println!(
            "{}",
            answer.unwrap_or_else(|error| json!({"error": error.to_string()}))
        );
    }
    Ok(())
}

fn run(sql: &str, folder: &Path) -> Result<Value, Box<dyn Error>> {
    let plan = compile(sql)?;
    let topics: Vec<_> = plan
        .topics()
        .into_iter()
        .map(|topic| (topic, PARTITIONS))
        .collect();
    let mut local = Local::new(&plan, &topics, true, 1 << 30)?;
    let mut out = Output::default();
    for (topic, _) in topics {
        for (offset, line) in (0..).zip(std::fs::read_to_string(folder.join(topic))?.lines()) {
            let [partition, timestamp, key, value] = line.splitn(4, '\t').collect::<Vec<_>>()[..]
            else {
                return Err(format!("line {offset} of {topic} lacks a column").into());
            };
            let key = Some(key.as_bytes());
            let value = Some(value.as_bytes());
            let record = Record {
                offset,
                timestamp_ms: timestamp.parse()?,
                key,
                value,
                headers: &[],
            };
            local.process(topic, partition.parse()?, &record, i64::MAX, &mut out)?;
            local.settle(&mut out)?;
            if offset % 16 == 0 {
                local.flush(0, &|_, _| false, &mut out)?;
                local.settle(&mut out)?;
            }
        }
    }
    local.finish(&mut out)?;
    local.settle(&mut out)?;
    let texts = |to: Destination| -> Vec<_> {
        let values = out
            .iter()
            .filter(|one| one.to == to)
            .filter_map(|one| one.value);
        values.map(String::from_utf8_lossy).collect()
    };
    Ok(json!({"rows": texts(Destination::Sink), "side": texts(Destination::Side)}))
}
