//! `topic consume --latest`: prints the latest record of each key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::Write;
use std::path::Path;

use streambus_client::blocking::{Client, KeyRecord, LatestQuery};
use streambus_client::consumer::Bookmark;
use streambus_client::partition::TopicPartition;
use streambus_proto::records::{BatchBuilder, BatchView, Codec, Header, NewRecord, Record};
use streambus_rules::views::{self, FilterError};

use super::printer::Printer;
use crate::CliError;

/// Where the records after the latest ones begin.
pub(super) type NextPositions = BTreeMap<TopicPartition, Bookmark>;

/// The keys of all values of `--keys`, each written as the keys of a view. `None` without a value.
///
/// The parser of flags does not do this, because its errors repeat the whole value.
pub(super) fn all_keys(lists: &[String]) -> Result<Option<BTreeSet<Vec<u8>>>, CliError> {
    let mut keys = BTreeSet::new();
    for list in lists {
        let entries = views::entries("--keys", list).map_err(refusal)?;
        keys.extend(entries.into_iter().map(Vec::from));
    }
    Ok((!lists.is_empty()).then_some(keys))
}

/// Words an error of a view's list for `--keys`.
fn refusal(error: FilterError) -> CliError {
    CliError::Refused(match error {
        FilterError::Empty(_) => "--keys is refused: it names no key".to_owned(),
        FilterError::TooLarge {
            found, unit, most, ..
        } => format!(
            "--keys has {found} {unit}, but the limit is {most}; repeat the flag for more keys"
        ),
        error => error.to_string(),
    })
}

/// Prints the latest records of the printer's keys in these partitions, in the order of their logs.
/// Prints nothing unless all partitions answer.
pub(super) fn print_latest(
    client: &mut Client,
    partitions: &[TopicPartition],
    printer: &mut Printer<'_, impl Write>,
) -> Result<NextPositions, CliError> {
    let mut records = Vec::new();
    let mut positions = NextPositions::new();
    for of_topic in partitions.chunk_by(|one, next| one.topic == next.topic) {
        let topic = &of_topic[0].topic;
        let mut query = LatestQuery::of_all_keys(topic);
        query.keys = printer.keys.clone().map(Vec::from_iter);
        query.partitions = Some(of_topic.iter().map(|one| one.index).collect());
        let latest = client.latest(&query)?;
        for (key, record) in latest.records {
            let partition = TopicPartition::new(topic.clone(), record.partition);
            records.push((partition, key, record));
        }
        positions.extend(latest.bookmarks);
    }
    records.sort_by_key(|(partition, _, record)| (partition.clone(), record.offset));
    for (partition, key, record) in &records {
        as_fetched(key, record, |record| printer.take(partition, record));
    }
    printer.flush();
    Ok(positions)
}

/// Shows a record in the form of a fetched one, whose headers only a batch can hold.
fn as_fetched(key: &[u8], found: &KeyRecord, show: impl FnOnce(&Record<'_>)) {
    let headers = found.headers.iter().map(|(key, value)| Header {
        key,
        value: value.as_deref(),
    });
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(&NewRecord {
        timestamp: found.timestamp,
        key: Some(key),
        value: found.value.as_deref(),
        headers: &headers.collect::<Vec<_>>(),
    });
    let bytes = builder.build();
    let batch = BatchView::whole(&bytes).expect("it was just built");
    let mut records = batch.records_in(batch.body()).expect("it was just built");
    let record = records.find_map(Result::ok).expect("it was just pushed");
    show(&Record {
        offset: found.offset,
        ..record
    });
}

/// Writes the lines that `--from from-file:PATH` reads.
pub(super) fn save_positions(path: &Path, positions: &NextPositions) -> Result<(), CliError> {
    let mut text = String::new();
    for (partition, bookmark) in positions {
        let TopicPartition { topic, index } = partition;
        let _ = writeln!(text, "{topic},{index},{}", bookmark.offset());
    }
    std::fs::write(path, text)
        .map_err(|error| CliError::Refused(format!("{} can't be written: {error}", path.display())))
}
