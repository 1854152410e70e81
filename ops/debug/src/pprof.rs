//! Writes a profile in the format that `go tool pprof` reads: Protobuf, compressed with gzip.
//!
//! Texts are numbers in a table. They are never negative, so their fields are unsigned here.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::SystemTime;

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;

use crate::profiles::{Measure, Profile};
use crate::span_json::since_1970;

/// The one mapping. It says that all functions are named, so that no tool asks for the binary.
const MAPPING_ID: u64 = 1;

#[derive(Message)]
struct ProfileMessage {
    #[prost(message, repeated, tag = "1")]
    sample_types: Vec<Pair>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<SampleMessage>,
    #[prost(message, repeated, tag = "3")]
    mappings: Vec<Mapping>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    texts: Vec<String>,
    #[prost(uint64, tag = "9")]
    time_nanos: u64,
    #[prost(uint64, tag = "10")]
    duration_nanos: u64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<Pair>,
    #[prost(uint64, tag = "12")]
    period: u64,
    #[prost(uint64, repeated, tag = "13")]
    comments: Vec<u64>,
}

/// A type and its unit, a label and its text, or a function and a line.
#[derive(Message)]
struct Pair(
    #[prost(uint64, tag = "1")] u64,
    #[prost(uint64, tag = "2")] u64,
);

#[derive(Message)]
struct SampleMessage {
    #[prost(uint64, repeated, tag = "1")]
    location_ids: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    values: Vec<u64>,
    #[prost(message, repeated, tag = "3")]
    labels: Vec<Pair>,
}

#[derive(Message)]
struct Mapping {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "3")]
    memory_limit: u64,
    #[prost(uint64, tag = "5")]
    file: u64,
    #[prost(bool, tag = "7")]
    has_functions: bool,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    mapping_id: u64,
    #[prost(uint64, tag = "3")]
    address: u64,
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Pair>,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    name: u64,
    #[prost(uint64, tag = "4")]
    file: u64,
}

/// Numbers different keys in their order, from 0.
struct Numbering<K>(BTreeMap<K, u64>);

impl<K: Ord> Numbering<K> {
    fn of(&mut self, key: K) -> u64 {
        let next = self.0.len() as u64;
        *self.0.entry(key).or_insert(next)
    }

    fn in_order(self) -> impl Iterator<Item = (K, u64)> {
        let mut all: Vec<_> = self.0.into_iter().collect();
        all.sort_by_key(|(_, number)| *number);
        all.into_iter()
    }
}

pub(crate) fn encode(profile: &Profile) -> Vec<u8> {
    let mut texts = Numbering(BTreeMap::from([("", 0)]));
    let mut functions = Numbering(BTreeMap::new());
    let mut locations = Numbering(BTreeMap::new());
    let mut message = ProfileMessage::default();
    // Ids begin at 1.
    for sample in &profile.samples {
        let ids = sample.stack.iter();
        let thread = sample.thread.iter();
        let labels = thread.map(|name| Pair(texts.of("thread"), texts.of(name)));
        message.samples.push(SampleMessage {
            location_ids: ids.map(|address| locations.of(*address) + 1).collect(),
            values: sample.values.to_vec(),
            labels: labels.collect(),
        });
    }
    for (address, number) in locations.in_order() {
        let lines = profile.frames[&address].iter().map(|frame| {
            let function = (texts.of(&frame.function), texts.of(&frame.file));
            Pair(functions.of(function) + 1, frame.line.into())
        });
        message.locations.push(Location {
            id: number + 1,
            mapping_id: MAPPING_ID,
            address,
            lines: lines.collect(),
        });
    }
    for ((name, file), number) in functions.in_order() {
        let id = number + 1;
        message.functions.push(Function { id, name, file });
    }
    let mut measure = |(what, unit): Measure| Pair(texts.of(what), texts.of(unit));
    message.sample_types = profile.measures.map(&mut measure).into();
    message.period_type = Some(measure(profile.measures[1]));
    message.period = profile.period;
    message.mappings.push(Mapping {
        id: MAPPING_ID,
        memory_limit: u64::MAX,
        file: texts.of("streambus"),
        has_functions: true,
    });
    message.comments = profile.comment.iter().map(|text| texts.of(text)).collect();
    message.texts = texts.in_order().map(|(text, _)| text.to_owned()).collect();
    let began = since_1970(SystemTime::now()).saturating_sub(profile.duration);
    message.time_nanos = u64::try_from(began.as_nanos()).unwrap_or(0);
    message.duration_nanos = u64::try_from(profile.duration.as_nanos()).unwrap_or(0);
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    let written = packed.write_all(&message.encode_to_vec());
    (written.and_then(|()| packed.finish())).expect("a vector takes all bytes")
}
