//! Writes lines of standard input to a topic.

use std::time::Duration;

use argh::{ArgsInfo, FromArgValue, FromArgs};
use streambus_auth::text::is_utf16;
use streambus_client::blocking::{Acks, Client};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::partitioner::Partitioner;
use streambus_client::producer::ProducerConfig;
use streambus_operations::{partitions, topics};
use streambus_proto::conditions::{APPEND_CONDITIONS, ConditionMode, is_condition};
use streambus_proto::ids::Offset;
use streambus_proto::records::{Codec, Header, NewRecord};
use streambus_schemas::subjects::context_of;
use streambus_telemetry::now_ms;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::count;
use streambus_terminal::progress::Progress;

use crate::CliError;
use crate::connect::{connect, pair};
use crate::input::{CHUNKS_READ_MAX, Event, Input};
use crate::line::{Lines, TooLong, split_key};
use crate::registry::RegistryClient;
use crate::time::seconds;
use crate::topic::codecs::{RecordEncoder, subject_prefix};
use crate::topic::delivery::{Chain, Delivery, DeliveryStop, Tally};
use crate::topic::separator::Separator;
use crate::topic::settings::{BATCH_BYTES_SETTING, TopicSettings};

/// How long to wait for input before handling answers: about as long as a batch waits for more
/// records.
const INPUT_WAIT: Duration = Duration::from_millis(5);
/// The same while no records are being sent. A signal is noticed after at most this time.
const IDLE_WAIT: Duration = Duration::from_millis(100);
/// How long to wait for a broker that does not answer, in seconds. Kafka's `request.timeout.ms`.
pub(super) const TIMEOUT_SECONDS: u64 = 30;

/// The error for input whose lines would all become one record.
const ONLY_RETURNS: &str = "the lines of the input end in \\r alone; convert them with \
    `tr '\\r' '\\n'`, or write them as one record with --raw";

/// A codec, by Kafka's name.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
struct CodecName(Codec);

impl FromArgValue for CodecName {
    fn from_arg_value(value: &str) -> Result<Self, String> {
        Ok(Self(match value {
            "none" => Codec::None,
            "gzip" => Codec::Gzip,
            "snappy" => Codec::Snappy,
            "lz4" => Codec::Lz4,
            "zstd" => Codec::Zstd,
            _ => return Err("expected none, gzip, snappy, lz4 or zstd".to_owned()),
        }))
    }
}

/// A value of `acks`, by Kafka's name.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
struct AcksName(Acks);

impl FromArgValue for AcksName {
    fn from_arg_value(value: &str) -> Result<Self, String> {
        Ok(Self(match value {
            "0" => Acks::None,
            "1" => Acks::Leader,
            "all" | "-1" => Acks::All,
            _ => return Err("expected 0, 1 or all".to_owned()),
        }))
    }
}

/// Write each line of standard input as a record.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "produce")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Produce {
    /// the topic's name
    #[argh(positional)]
    name: String,
    /// text between key and value in a line; \t is a tab (default: lines are values without keys)
    #[argh(option, short = 'K')]
    key_separator: Option<Separator>,
    /// the key of every record
    #[argh(option, short = 'k')]
    key: Option<String>,
    /// write a line with an empty value as a tombstone, which deletes its key from a compacted
    /// topic
    #[argh(switch, short = 'Z')]
    tombstone: bool,
    /// keep every byte of a line, also a byte order mark and a carriage return at its end
    #[argh(switch)]
    raw: bool,
    /// a header of every record as NAME=VALUE or NAME:VALUE; may be repeated
    #[argh(option, short = 'H')]
    header: Vec<String>,
    /// the partition (default: chosen by the key as the Java client does, or each in turn without a
    /// key)
    #[argh(option, short = 'p')]
    partition: Option<i32>,
    /// write the first line only at this offset, and each further one only right behind it; the
    /// topic needs append.conditions
    #[argh(option)]
    at: Option<i64>,
    /// how batches are compressed: none, gzip, snappy, lz4 or zstd (default: none)
    #[argh(option, short = 'z', default = "CodecName(Codec::None)")]
    codec: CodecName,
    /// which replicas must have a batch: 0, 1 or all (default: all)
    #[argh(option, default = "AcksName(Acks::All)")]
    acks: AcksName,
    /// allow a retry to write a record twice (always the case if acks is not all)
    #[argh(switch)]
    no_idempotence: bool,
    /// give up if the broker has stored nothing for this long: seconds, or a duration such as 2m
    /// (default: 30)
    #[argh(option, default = "TIMEOUT_SECONDS", from_str_fn(seconds))]
    timeout: u64,
    /// read values as JSON, and encode them with the schema of the subject TOPIC-value
    #[argh(switch)]
    encode: bool,
    /// the subject whose schema encodes the values; implies --encode
    #[argh(option)]
    subject: Option<String>,
    /// the version of that subject; implies --encode (default: latest)
    #[argh(option)]
    schema_version: Option<String>,
    /// the Protobuf message of the values; implies --encode (default: the first)
    #[argh(option)]
    message: Option<String>,
    /// read keys as JSON, and encode them with the latest schema of this subject
    #[argh(option)]
    key_subject: Option<String>,
    /// the registry's context that has these subjects (default: the topic's schema.context)
    #[argh(option)]
    context: Option<String>,
    /// the schema registry's URL (default: that of the profile, or /registry on the admin port of
    /// the first broker)
    #[argh(option)]
    registry: Option<String>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Why reading ended.
enum InputEnd {
    /// The input ended.
    Input,
    /// Ctrl-C or a termination signal. `unfinished` bytes of an incomplete line were read.
    Stopped { unfinished: usize },
    /// A line or the input was invalid.
    Wrong(CliError),
    /// The producer accepts no more records.
    Gone(DeliveryStop),
}

/// How much of the input was sent.
#[derive(Copy, Clone, Default)]
struct InputTotals {
    lines: u64,
    bytes: u64,
}

/// How lines become records.
struct Recipe<'a> {
    partitions: Vec<TopicPartition>,
    headers: Vec<Header<'a>>,
    key: Option<&'a str>,
    key_separator: Option<&'a str>,
    tombstone: bool,
    is_raw: bool,
    bytes_max: usize,
    key_encoder: Option<RecordEncoder>,
    value_encoder: Option<RecordEncoder>,
}

impl Produce {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let headers = self.header.iter().map(|text| match text.split_once(':') {
            Some((name, value)) if !name.is_empty() && !text.contains('=') => {
                Ok((name.to_owned(), value.to_owned()))
            }
            _ => pair("--header", text),
        });
        let headers: Vec<(String, String)> = headers.collect::<Result<_, _>>()?;
        let key_separator = self.key_separator.as_ref().map(Separator::as_str);
        if key_separator.is_some_and(|text| text.contains('\n')) {
            return Err(CliError::Refused(
                "--key-separator must not hold a line break, which ends the record".to_owned(),
            ));
        }
        if self.key.is_some() && self.key_separator.is_some() {
            return Err(CliError::Refused(
                "--key and --key-separator both give the key; leave one out".to_owned(),
            ));
        }
        let mut client = connect(&self.bootstrap)?;
        let topic = topics::find_stored(&mut client, &self.name)?;
        let [key_encoder, value_encoder] = self.encoders(&mut client)?;
        let settings = TopicSettings::read(&mut client, &self.name)?;
        let recipe = Recipe {
            key_encoder,
            value_encoder,
            partitions: self.partitions(&topic)?,
            headers: headers.iter().map(header).collect(),
            key: self.key.as_deref(),
            key_separator,
            tombstone: self.tombstone,
            is_raw: self.raw,
            bytes_max: settings.batch_bytes_max(),
        };
        let chain = self.chain(&settings, &recipe)?;
        let input = Input::begin()?;
        let progress = if Input::is_typed() {
            // A progress bar would overwrite what the person types.
            eprintln!("each line is a record; Ctrl-D ends the input");
            Progress::hidden()
        } else {
            Progress::start(format!("producing to {}", self.name), None)
        };
        let producer = client
            .producer(self.config(recipe.bytes_max))
            .with_acks(self.acks.0);
        let limit = Duration::from_secs(self.timeout.max(1));
        let mut delivery = Delivery::new(producer, progress, limit);
        delivery.chain = chain;
        let mut taken = InputTotals::default();
        let mut ended = recipe.produce_lines(&input, &mut delivery, &mut taken);
        // Even after a bad line or a signal, write the lines before it.
        if !matches!(ended, InputEnd::Gone(_))
            && let Err(gone) = delivery.flush(|| input.is_stopped())
        {
            ended = InputEnd::Gone(gone);
        }
        let elapsed = delivery.end();
        if Input::is_typed() && input.is_stopped() {
            // The terminal has printed ^C, and the cursor is still on that line.
            eprintln!();
        }
        let tally = &delivery.tally;
        eprintln!(
            "{} written to {} in {:.1} s",
            count(tally.stored, "record"),
            self.name,
            elapsed.as_secs_f64()
        );
        Self::verdict(ended, tally, &input, taken)
    }

    /// Checks that the records can have the conditions of `--at` or of a header.
    fn chain(
        &self,
        settings: &TopicSettings,
        recipe: &Recipe<'_>,
    ) -> Result<Option<Chain>, CliError> {
        let name = &self.name;
        let has_condition = recipe.headers.iter().any(|it| is_condition(it.key));
        let is_off = settings.condition_mode() == Some(ConditionMode::Off);
        let unchecked = format!(
            "{name} checks no conditions; turn them on with `streambus topic alter {name} --set {APPEND_CONDITIONS}=required`"
        );
        let Some(at) = self.at else {
            if has_condition && is_off {
                let why = format!("the condition in --header is refused: {unchecked}");
                return Err(CliError::Refused(why));
            }
            return Ok(None);
        };
        let why = if at < 0 {
            "an offset is not negative; give the end of the partition".to_owned()
        } else if recipe.partitions.len() > 1 {
            format!("{name} has several partitions; choose one with --partition")
        } else if !self.config(0).idempotent {
            "it needs idempotence and --acks all; leave out the flags that say otherwise".to_owned()
        } else if has_condition {
            "a --header is a condition too; leave one out".to_owned()
        } else if is_off {
            unchecked
        } else {
            return Ok(Some(Chain::new(Offset(at))));
        };
        Err(CliError::Refused(format!("--at {at} is refused: {why}")))
    }

    /// The encoders of keys and of values that the flags ask for.
    fn encoders(&self, client: &mut Client) -> Result<[Option<RecordEncoder>; 2], CliError> {
        let implied = [&self.subject, &self.schema_version, &self.message];
        let encodes = self.encode || implied.iter().any(|flag| flag.is_some());
        if self.key_subject.is_some() && self.key.is_none() && self.key_separator.is_none() {
            let why =
                "--key-subject is refused: the records have no keys; add --key or --key-separator";
            return Err(CliError::Refused(why.to_owned()));
        }
        if !encodes && self.key_subject.is_none() {
            let why = "--registry and --context are refused: nothing is encoded; add --encode";
            return match self.registry.as_ref().or(self.context.as_ref()) {
                Some(_) => Err(CliError::Refused(why.to_owned())),
                None => Ok([None, None]),
            };
        }
        let registry = &mut RegistryClient::new(self.registry.as_deref(), &self.bootstrap)?;
        // Readers look the id up in the topic's context.
        let prefix = subject_prefix(client, &self.name, self.context.as_deref())?;
        let in_context = |subject: &str| match context_of(subject) {
            "" => format!("{prefix}{subject}"),
            _ => subject.to_owned(),
        };
        let key = self.key_subject.as_deref().map(in_context);
        let key = key.map(|subject| RecordEncoder::new(registry, &subject, "latest", None));
        let value = encodes.then(|| {
            let own = format!("{}-value", self.name);
            let subject = in_context(self.subject.as_ref().unwrap_or(&own));
            let version = self.schema_version.as_deref().unwrap_or("latest");
            RecordEncoder::new(registry, &subject, version, self.message.as_deref())
        });
        Ok([key.transpose()?, value.transpose()?])
    }

    fn config(&self, bytes_max: usize) -> ProducerConfig {
        let default = ProducerConfig::default();
        ProducerConfig {
            codec: self.codec.0,
            idempotent: self.acks.0 == Acks::All && !self.no_idempotence,
            batch_bytes_max: default.batch_bytes_max.min(bytes_max),
            record_bytes_max: bytes_max,
            buffered_bytes_max: default.buffered_bytes_max.max(2 * bytes_max),
            // This deadline never applies. If the broker is silent for too long, all records are
            // given up together.
            delivery_timeout_ms: u64::MAX / 2,
            ..default
        }
    }

    /// Describes what went wrong, and how much of the input it concerns.
    fn verdict(
        ended: InputEnd,
        tally: &Tally,
        input: &Input,
        taken: InputTotals,
    ) -> Result<(), CliError> {
        let mut parts = Vec::new();
        let mut unread = true;
        match ended {
            InputEnd::Input => unread = false,
            InputEnd::Stopped { unfinished } => {
                unread = false;
                if unfinished > 0 {
                    let bytes = count(unfinished as u64, "byte");
                    eprintln!("{bytes} of a line without an end were not written");
                }
            }
            InputEnd::Wrong(CliError::Refused(why)) => parts.push(why),
            InputEnd::Wrong(error) => parts.push(error.to_string()),
            InputEnd::Gone(DeliveryStop::Broken(why)) => {
                // Lines that were read have failed too, so their count names no place to go on.
                unread = false;
                parts.push(why);
            }
            InputEnd::Gone(stop) => parts.push(stop.to_string()),
        }
        tally.add_loss(&mut parts);
        if unread {
            let bytes = input.unread_bytes(taken.bytes);
            let bytes = bytes.map(|bytes| format!(" ({})", count(bytes, "byte")));
            parts.push(format!(
                "the input is unread from line {} on{}",
                taken.lines + 1,
                bytes.unwrap_or_default(),
            ));
        }
        if parts.is_empty() {
            return Ok(());
        }
        Err(CliError::Refused(parts.join("; ")))
    }

    fn partitions(
        &self,
        topic: &streambus_client::router::Topic,
    ) -> Result<Vec<TopicPartition>, CliError> {
        Ok(match self.partition {
            Some(index) => vec![partitions::find(topic, index)?],
            None => partitions::all(topic),
        })
    }
}

fn header((name, value): &(String, String)) -> Header<'_> {
    Header {
        key: name.as_bytes(),
        value: Some(value.as_bytes()),
    }
}

impl Recipe<'_> {
    /// Sends lines until one of them, the input or the broker ends it.
    fn produce_lines(
        &self,
        input: &Input,
        delivery: &mut Delivery<'_>,
        taken: &mut InputTotals,
    ) -> InputEnd {
        let mut lines = Lines::new(self.bytes_max, self.is_raw);
        let mut partitioner = Partitioner::new(self.partitions.len());
        // After a signal, send what was already read, and stop waiting for more.
        let mut chunks_left = CHUNKS_READ_MAX;
        loop {
            let stopped = input.is_stopped();
            let wait = match (stopped, delivery.is_idle()) {
                (true, _) => Duration::ZERO,
                (false, true) => IDLE_WAIT,
                (false, false) => INPUT_WAIT,
            };
            match input.next(wait) {
                Event::Chunk(chunk) if !stopped || chunks_left > 0 => {
                    chunks_left -= usize::from(stopped);
                    lines.put(chunk);
                }
                Event::Chunk(_) | Event::Nothing if stopped => {
                    let unfinished = lines.unfinished();
                    return InputEnd::Stopped { unfinished };
                }
                Event::Chunk(_) | Event::Nothing => {}
                Event::End(Some(error)) => return InputEnd::Wrong(CliError::Input(error)),
                Event::End(None) => {
                    let number = lines.count() + 1;
                    let last = lines.last();
                    if number == 1 && !self.is_raw && last.is_some_and(|all| all.contains(&b'\r')) {
                        return InputEnd::Wrong(CliError::Refused(ONLY_RETURNS.to_owned()));
                    }
                    let last =
                        last.map(|line| self.append(line, number, &mut partitioner, delivery));
                    return last.and_then(Result::err).unwrap_or(InputEnd::Input);
                }
            }
            loop {
                let number = lines.count() + 1;
                let appended = match lines.next() {
                    Ok(Some(line)) => self.append(line, number, &mut partitioner, delivery),
                    Ok(None) => break,
                    Err(TooLong) => return InputEnd::Wrong(self.too_long(number)),
                };
                if let Err(ended) = appended {
                    return ended;
                }
                *taken = InputTotals {
                    lines: lines.count(),
                    bytes: lines.bytes(),
                };
            }
            if let Err(gone) = delivery.look() {
                return InputEnd::Gone(gone);
            }
        }
    }

    fn append(
        &self,
        line: &[u8],
        number: u64,
        partitioner: &mut Partitioner,
        delivery: &mut Delivery<'_>,
    ) -> Result<(), InputEnd> {
        if self.is_skipped(line, number).map_err(InputEnd::Wrong)? {
            return Ok(());
        }
        let (key, value) = self.key_and_value(line, number).map_err(InputEnd::Wrong)?;
        let value = (!self.tombstone || !value.is_empty()).then_some(value);
        let encoded = |encoder: &Option<RecordEncoder>, json: Option<&[u8]>, what| {
            let encoded = encoder
                .as_ref()
                .zip(json)
                .map(|(encoder, json)| encoder.encode(json, what, number));
            encoded.transpose().map_err(InputEnd::Wrong)
        };
        let encoded_key = encoded(&self.key_encoder, key, "key")?;
        let encoded_value = encoded(&self.value_encoder, value, "value")?;
        let key = encoded_key.as_deref().or(key);
        // The partitioner chooses among exactly these partitions.
        let Some(partition) = self.partitions.get(partitioner.choose(key)) else {
            return Ok(());
        };
        let record = NewRecord {
            timestamp: now_ms(),
            key,
            value: encoded_value.as_deref().or(value),
            headers: &self.headers,
        };
        match delivery.append(partition, &record) {
            Err(DeliveryStop::Failed(ClientError::Append(_))) => {
                Err(InputEnd::Wrong(self.too_long(number)))
            }
            taken => taken.map_err(InputEnd::Gone),
        }
    }

    /// Whether a line is blank and can't be a record, because it has no key. Without a separator a
    /// blank line is a record, or the tombstone of `--key`. Among lines of JSON it is skipped.
    ///
    /// # Errors
    /// If the input is UTF-16. Its lines would become records with a zero in every second byte.
    fn is_skipped(&self, line: &[u8], number: u64) -> Result<bool, CliError> {
        if self.is_raw {
            return Ok(false);
        }
        if number == 1 && is_utf16(line) {
            return Err(CliError::Refused(
                "the input is UTF-16; convert it with `iconv -f UTF-16 -t UTF-8`, or keep its \
                 bytes with --raw"
                    .to_owned(),
            ));
        }
        let lacks = |separator: &str| split_key(line, separator.as_bytes()).is_none();
        let is_json = self.value_encoder.is_some() && !self.tombstone;
        Ok(line.trim_ascii().is_empty() && self.key_separator.map_or(is_json, lacks))
    }

    fn too_long(&self, number: u64) -> CliError {
        let topic = self
            .partitions
            .first()
            .map_or("the topic", |partition| &partition.topic);
        CliError::Refused(format!(
            "line {number} is too long: {topic} takes batches of {} bytes; raise it with `streambus topic alter {topic} --set {BATCH_BYTES_SETTING}=BYTES`",
            self.bytes_max
        ))
    }

    fn key_and_value<'l>(
        &'l self,
        line: &'l [u8],
        number: u64,
    ) -> Result<(Option<&'l [u8]>, &'l [u8]), CliError> {
        let Some(separator) = self.key_separator else {
            return Ok((self.key.map(str::as_bytes), line));
        };
        match split_key(line, separator.as_bytes()) {
            Some((key, value)) => Ok((Some(key), value)),
            None => Err(CliError::Refused(format!(
                "line {number} has no key separator {separator:?}"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recipe(key_separator: Option<&str>) -> Recipe<'_> {
        Recipe {
            key_encoder: None,
            value_encoder: None,
            partitions: Vec::new(),
            headers: Vec::new(),
            key: None,
            key_separator,
            tombstone: false,
            is_raw: false,
            bytes_max: 1_000,
        }
    }

    #[test]
    fn a_blank_line_is_skipped_only_if_it_can_be_no_record() {
        for (separator, line, expected) in [
            (Some(":"), "", true),
            (Some(":"), " \t", true),
            (Some("\t"), "\t", false),
            (Some(":"), "k", false),
            (None, "", false),
        ] {
            let skipped = recipe(separator).is_skipped(line.as_bytes(), 1);
            assert_eq!(skipped.unwrap(), expected, "{separator:?} {line:?}");
        }
    }

    #[test]
    fn a_line_without_its_separator_is_refused_by_number() {
        // Proves: the separator splits a line into key and value, and the error for a line without
        // a separator names that line.
        let keyed = recipe(Some("::"));
        let (key, value) = keyed.key_and_value(b"k::v", 7).unwrap();
        assert_eq!((key, value), (Some(&b"k"[..]), &b"v"[..]));
        let refused = keyed
            .key_and_value(b"k:v", 7)
            .map_err(|error| error.to_string());
        assert_eq!(
            refused,
            Err("line 7 has no key separator \"::\"".to_owned())
        );
        assert_eq!(
            recipe(None).key_and_value(b"k::v", 7).unwrap(),
            (None, &b"k::v"[..])
        );
    }
}
