//! `--workload FILE`: a workload of the `OpenMessaging` Benchmark (OMB), in YAML.
//!
//! Each field gives a flag its default, so flags and sweeps still change the load. A field that the
//! runner cannot honour is refused by its name: the figures would stand for another load.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::ops::RangeInclusive;
use std::time::Duration;

use streambus_terminal::files;
use streambus_terminal::output::plain;
use streambus_terminal::usage::closest;
use yaml_rust2::parser::Parser;
use yaml_rust2::{Event, Yaml, YamlLoader};

use super::flags::SharedFlags;
use crate::error::PerfError;
use crate::scenarios::Scenario;
use crate::workload::{CLIENTS_MAX, KIB, PARTITIONS_MAX, RANDOM_KEYS, RATE_MAX, RECORD_BYTES_MAX};

/// A workload takes under 1 KiB, besides its comments.
const FILE_BYTES_MAX: u64 = 64 * KIB;
/// The loader recurses into lists and mappings. A workload has one mapping, or two.
const COLLECTIONS_MAX: usize = 16;
/// A week.
const MINUTES_MAX: u64 = 7 * 24 * 60;
/// The keys through which `KEY_ROUND_ROBIN` cycles.
const ROUND_ROBIN_KEYS: u64 = 10_000;
/// A workload leaves batching to the client. Without a linger, a high rate would measure the
/// client's system calls.
const LINGER: Duration = Duration::from_millis(1);

const FIELDS: [&str; 19] = [
    "name",
    "topics",
    "partitionsPerTopic",
    "keyDistributor",
    "messageSize",
    "messageSizeDistribution",
    "payloadFile",
    "useRandomizedPayloads",
    "randomBytesRatio",
    "randomizedPayloadPoolSize",
    "subscriptionsPerTopic",
    "consumerPerSubscription",
    "producersPerTopic",
    "producerRate",
    "consumerBacklogSizeGB",
    "backlogDrainRatio",
    "consumerOnly",
    "testDurationMinutes",
    "warmupDurationMinutes",
];

/// The load that a file describes.
#[derive(Debug)]
struct WorkloadFile {
    name: String,
    partitions: u32,
    /// 0 for records without keys.
    keys: u64,
    record_bytes: u64,
    /// The field that describes the content of the values, if there is one.
    payload_field: Option<&'static str>,
    readers: u32,
    consumers: u32,
    producers: u32,
    /// 0 for a closed loop.
    rate: u64,
    duration: Duration,
    warm_up: Duration,
}

impl SharedFlags {
    /// Gives the flags the defaults of a workload file. Returns the scenario that stands for it.
    pub(super) fn apply_workload_file(&mut self, path: &str) -> Result<Scenario, PerfError> {
        if self.shape.is_some() {
            let why = "use either --workload or --shape";
            return Err(PerfError::Usage(why.to_owned()));
        }
        let refused = |why| PerfError::Usage(format!("--workload {path} is refused: {why}"));
        let file = read(path).and_then(|text| WorkloadFile::parse(&text));
        let file = file.map_err(refused)?;
        if let Some(field) = file.payload_field.filter(|_| self.lines.is_none()) {
            if self.compresses() {
                return Err(refused(format!(
                    "{field} decides how well the values compress, and the runner sends its own; \
                     remove the field, or give --lines"
                )));
            }
            eprintln!("note: random values of the same size stand for {field}");
        }
        file.fill_in(self);
        let has_rate = self.sweeps("rate") || self.rate != Some(0);
        let has_readers = self.readers != Some(0);
        // A command reads one file, and its reports need the name until it ends.
        Ok(Scenario::of_file(file.name.leak(), has_rate, has_readers))
    }

    fn sweeps(&self, flag: &str) -> bool {
        let swept = self.sweep.as_ref().and_then(|sweep| sweep.split_once('='));
        swept.is_some_and(|(name, _)| name == flag)
    }

    /// Whether the client or the broker compresses the values.
    fn compresses(&self) -> bool {
        let is_topic_codec = |(name, value): &(String, String)| {
            name == "compression.type" && value != "producer" && value != "uncompressed"
        };
        self.compression.as_ref().is_some_and(|it| it != "none")
            || self.topic_config.iter().any(is_topic_codec)
    }
}

fn read(path: &str) -> Result<String, String> {
    let path = files::expand_home(path).map_err(|why| why.to_string())?;
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|why| why.to_string())?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err("it is larger than 64 KiB; name the YAML file of a workload".to_owned());
    }
    files::decode(&bytes).map_err(|why| why.to_string())
}

impl WorkloadFile {
    fn parse(text: &str) -> Result<WorkloadFile, String> {
        let fields = WorkloadFields::parse(text)?;
        fields.check_supported()?;
        let keys = match fields.text("keyDistributor")?.as_deref() {
            None | Some("NO_KEY") => 0,
            Some("KEY_ROUND_ROBIN") => ROUND_ROBIN_KEYS,
            Some("RANDOM_NANO") => RANDOM_KEYS,
            Some(other) => {
                return Err(format!(
                    "keyDistributor is {other}; use NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO"
                ));
            }
        };
        let payload_field = if fields.is_true("useRandomizedPayloads")? {
            Some("useRandomizedPayloads")
        } else {
            fields.text("payloadFile")?.map(|_| "payloadFile")
        };
        let readers = fields.number("subscriptionsPerTopic", 0..=CLIENTS_MAX, Some(0))?;
        let consumers = match readers {
            0 => 1,
            _ => fields.number("consumerPerSubscription", 1..=CLIENTS_MAX, None)?,
        };
        let duration = fields.number("testDurationMinutes", 1..=MINUTES_MAX, None)?;
        let warm_up = fields.number("warmupDurationMinutes", 0..=MINUTES_MAX, Some(1))?;
        Ok(WorkloadFile {
            name: fields.text("name")?.unwrap_or("workload".to_owned()),
            partitions: fields.number("partitionsPerTopic", 1..=PARTITIONS_MAX, None)? as u32,
            keys,
            record_bytes: fields.number("messageSize", 1..=RECORD_BYTES_MAX, None)?,
            payload_field,
            readers: readers as u32,
            consumers: consumers as u32,
            producers: fields.number("producersPerTopic", 1..=CLIENTS_MAX, None)? as u32,
            rate: fields.number("producerRate", 0..=RATE_MAX, Some(0))?,
            duration: Duration::from_mins(duration),
            warm_up: Duration::from_mins(warm_up),
        })
    }

    /// Sets the flags that the command line has left out.
    fn fill_in(&self, flags: &mut SharedFlags) {
        if !flags.sweeps("partitions") {
            flags.partitions.get_or_insert(self.partitions);
        }
        if !flags.sweeps("record-size") && flags.lines.is_none() {
            let sizes = (self.record_bytes, self.record_bytes);
            flags.record_size.get_or_insert(sizes);
        }
        if !flags.sweeps("rate") {
            flags.rate.get_or_insert(self.rate);
        }
        if self.keys > 0 {
            flags.random_keys |= *flags.keys.get_or_insert(self.keys) > 0;
        }
        // Kafka's client keeps its own defaults.
        if flags.client.is_none() {
            flags.linger.get_or_insert(LINGER);
        }
        flags.readers.get_or_insert(self.readers);
        flags.duration.get_or_insert(self.duration);
        flags.warm_up.get_or_insert(self.warm_up);
        flags.producers.get_or_insert(self.producers);
        flags.consumers.get_or_insert(self.consumers);
    }
}

/// The values of a file by their names, without those that are null.
struct WorkloadFields(BTreeMap<&'static str, Yaml>);

impl WorkloadFields {
    fn parse(text: &str) -> Result<WorkloadFields, String> {
        check_flat(text)?;
        let documents = YamlLoader::load_from_str(text).map_err(|why| plain(&why.to_string()))?;
        let [Yaml::Hash(mapping)] = &documents[..] else {
            return Err("it must have one workload, with a `field: value` on each line".to_owned());
        };
        let mut fields = BTreeMap::new();
        for (name, value) in mapping {
            let name = shown(name);
            let Some(known) = FIELDS.into_iter().find(|known| *known == name) else {
                return Err(match closest(&name, &FIELDS.map(str::to_owned)) {
                    Some(meant) => format!("the field {name} is unknown; did you mean {meant}?"),
                    None => format!("the field {name} is unknown; remove it"),
                });
            };
            if !value.is_null() {
                fields.insert(known, value.clone());
            }
        }
        Ok(WorkloadFields(fields))
    }

    /// Refuses the loads that the runner cannot send. `backlogDrainRatio` matters only to a
    /// backlog, and the ratio and the pool of random payloads only to `useRandomizedPayloads`.
    fn check_supported(&self) -> Result<(), String> {
        let topics = self.number("topics", 0..=u64::MAX, None)?;
        let backlog = self.number("consumerBacklogSizeGB", 0..=u64::MAX, Some(0))?;
        if topics != 1 {
            return Err(format!(
                "topics is {topics}, and a run has one topic; write 1, and multiply \
                 partitionsPerTopic for as many partitions"
            ));
        }
        if backlog > 0 {
            return Err(format!(
                "consumerBacklogSizeGB is {backlog}, and the runner cannot pause its consumers; \
                 write 0, and give --fill for a backlog that is there from the start"
            ));
        }
        if self.is_true("consumerOnly")? {
            let why = "consumerOnly is true, and the runner cannot stop its producers; remove the \
                       field, and give --producers 0 with --fill";
            return Err(why.to_owned());
        }
        if self.0.contains_key("messageSizeDistribution") {
            let why = "messageSizeDistribution gives sizes weights, and the runner spreads them \
                       evenly; write messageSize, and give --record-size a range";
            return Err(why.to_owned());
        }
        Ok(())
    }

    /// Without a `default`, the field is required. OMB also takes a number in quotes.
    fn number(
        &self,
        name: &str,
        range: RangeInclusive<u64>,
        default: Option<u64>,
    ) -> Result<u64, String> {
        let Some(value) = self.0.get(name) else {
            return default.ok_or_else(|| format!("the field {name} is missing"));
        };
        let text = shown(value);
        // YAML 1.1, which OMB reads, allows `100_000`.
        match text.replace('_', "").parse() {
            Ok(number) if range.contains(&number) => Ok(number),
            Ok(_) => Err(format!(
                "{name} is {text}; it must be from {} to {}",
                range.start(),
                range.end()
            )),
            Err(_) => Err(format!("{name} is {text}; it must be a whole number")),
        }
    }

    fn is_true(&self, name: &str) -> Result<bool, String> {
        match self.0.get(name).map(shown).as_deref() {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(other) => Err(format!("{name} is {other}; it must be true or false")),
        }
    }

    fn text(&self, name: &str) -> Result<Option<String>, String> {
        match self.0.get(name) {
            Some(Yaml::Array(_) | Yaml::Hash(_)) => Err(format!("{name} must be one text")),
            value => Ok(value.map(shown)),
        }
    }
}

/// Refuses what could exhaust the loader: an alias copies its anchor, however large that is.
fn check_flat(text: &str) -> Result<(), String> {
    let mut parser = Parser::new_from_str(text);
    let mut collections = 0;
    loop {
        let (event, place) = parser.next_token().map_err(|why| plain(&why.to_string()))?;
        let line = place.line();
        match event {
            Event::StreamEnd => return Ok(()),
            Event::Alias(_) => return Err(format!("line {line} has an alias; write its value")),
            Event::MappingStart(..) | Event::SequenceStart(..) => collections += 1,
            _ => {}
        }
        if collections > COLLECTIONS_MAX {
            return Err(format!("line {line} has more nesting than any workload"));
        }
    }
}

/// A value as text that is safe to print.
fn shown(value: &Yaml) -> String {
    match value {
        Yaml::String(text) | Yaml::Real(text) => plain(text),
        Yaml::Integer(number) => number.to_string(),
        Yaml::Boolean(truth) => truth.to_string(),
        Yaml::Array(_) => "a list".to_owned(),
        Yaml::Hash(_) => "a mapping".to_owned(),
        Yaml::Alias(_) | Yaml::Null | Yaml::BadValue => "null".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use streambus_shards::sim::explored;

    use super::*;

    const WHOLE: &str = "name: quotes\ntopics: 1\npartitionsPerTopic: 6\nmessageSize: '200'\n\
        keyDistributor: \"KEY_ROUND_ROBIN\"\nsubscriptionsPerTopic: 2\nconsumerPerSubscription: 3\n\
        producersPerTopic: 4\nproducerRate: 50_000 # a second\ntestDurationMinutes: 5\n";

    #[test]
    fn fields_become_the_defaults_of_flags() {
        let mut flags = SharedFlags {
            producers: Some(9),
            sweep: Some("partitions=1,2".to_owned()),
            ..SharedFlags::default()
        };
        WorkloadFile::parse(WHOLE).unwrap().fill_in(&mut flags);
        assert_eq!(flags.producers, Some(9));
        assert_eq!(flags.partitions, None);
        assert_eq!(flags.record_size, Some((200, 200)));
        assert_eq!(flags.rate, Some(50_000));
        assert_eq!(flags.keys, Some(10_000));
        assert!(flags.random_keys);
        assert_eq!([flags.readers, flags.consumers], [Some(2), Some(3)]);
        assert_eq!(flags.duration, Some(Duration::from_mins(5)));
        assert_eq!(flags.warm_up, Some(Duration::from_mins(1)));
    }

    #[test]
    fn what_cannot_be_honoured_is_refused_by_name() {
        let deep = format!("name:\n {}x\n", "- ".repeat(20_000));
        for (line, changed, words) in [
            ("topics: 1", "topics: 10", "topics is 10, and a run has one"),
            ("topics: 1", "", "the field topics is missing"),
            ("topics: 1", "topic: 1", "did you mean topics?"),
            ("'200'", "1.5", "messageSize is 1.5; it must be a whole"),
            ("'200'", "-1", "messageSize is -1"),
            ("'200'", "[1]", "messageSize is a list"),
            ("Minutes: 5", "Minutes: 0", "testDurationMinutes is 0"),
            ("tion: 3", "tion: 0", "consumerPerSubscription is 0"),
            ("KEY_ROUND_ROBIN", "ZIPF", "keyDistributor is ZIPF"),
            ("name: quotes", "consumerBacklogSizeGB: 2", "SizeGB is 2"),
            ("name: quotes", "consumerOnly: true", "consumerOnly is true"),
            ("name: quotes", "consumerOnly: 7", "true or false"),
            ("name: quotes", "sampleRateMillis: 9", "sampleRateMillis is"),
            ("name: quotes", "topics: 1", "duplicated key"),
            (
                "name: quotes",
                "name: &a x\npayloadFile: *a",
                "2 has an alias",
            ),
            ("name: quotes", "name: a\n---", "one workload"),
            ("name: quotes\n", &deep, "more nesting"),
            (
                "name: quotes",
                "messageSizeDistribution: {0-9: 1}",
                "messageSizeDistribution gives",
            ),
        ] {
            let why = WorkloadFile::parse(&WHOLE.replace(line, changed)).unwrap_err();
            assert!(why.contains(words), "{why}");
        }
    }

    #[test]
    fn any_bytes_give_a_workload_or_a_refusal() {
        explored(&[WHOLE], |bytes| {
            match WorkloadFile::parse(&String::from_utf8_lossy(bytes)) {
                Ok(file) => {
                    assert!(file.partitions > 0 && file.producers > 0 && file.record_bytes > 0);
                    file.keys.to_string()
                }
                Err(why) => why,
            }
        });
    }
}
