//! Compares what a selection returns with a reader that decodes and filters by itself.

use fastrand::Rng;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::{
    AbortedTransaction, BatchBuilder, BatchView, Batches, Codec, ControlKind, DecompressLimits,
    EndTransactionMarker, Header, NewRecord, Progress, RecordsError, set_base_offset,
    set_log_append_time, set_max_timestamp, set_partition_leader_epoch,
};

use super::*;

const END: Offset = Offset(i64::MAX);

/// A record or a marker, with all that a consumer learns of it.
type Seen = (Offset, String);

fn keys_filter(keys: &str) -> Filter {
    let text = FilterText {
        keys: Some(keys),
        ..FilterText::default()
    };
    Filter::parse(text).unwrap()
}

fn decode_into(decoded: &mut DecodedBatches, batch: &[u8]) -> Result<(), RecordsError> {
    let effort = &mut Effort::default();
    let limits = DecompressLimits::default();
    let mut steps = BatchDecoder::new(BatchView::whole(batch)?, limits, decoded, effort)?;
    while steps.step(decoded, effort)? == Progress::More {}
    Ok(())
}

fn decode(start: Offset, log: &[Vec<u8>]) -> DecodedBatches {
    let mut decoded = DecodedBatches::new(start, 0);
    for batch in log {
        decode_into(&mut decoded, batch).unwrap();
    }
    decoded
}

fn bounds(from: Offset, bytes_max: usize) -> SelectionBounds {
    SelectionBounds {
        from,
        log_start: Offset(0),
        bytes_max,
        whole_first: true,
        first_bytes_max: 1 << 20,
    }
}

/// One fetch, which scans one window.
fn select(
    decoded: &mut DecodedBatches,
    filter: &Filter,
    bounds: SelectionBounds,
    scan_bytes_max: usize,
) -> (SelectedRecords, Result<Progress, SelectionEnd>, Effort) {
    let mut selection = Selection::new(bounds);
    let mut window = decoded.window(bounds.from, END, scan_bytes_max).unwrap();
    let mut effort = Effort::default();
    loop {
        let progress = selection.step(decoded, &mut window, filter, &mut effort);
        if progress != Ok(Progress::More) {
            return (selection.finish(), progress, effort);
        }
    }
}

/// The real markers from an offset on, and the records that the filter matches, if there is one.
fn consume(batches: &[u8], from: Offset, filter: Option<&Filter>) -> Vec<Seen> {
    let mut seen = Vec::new();
    let mut scratch = Vec::new();
    for batch in Batches::new(batches).map(Result::unwrap) {
        batch.verify().unwrap();
        let attributes = batch.attributes();
        let origin = (
            batch.partition_leader_epoch(),
            batch.producer_id(),
            attributes.is_transactional(),
            attributes.timestamp_type(),
        );
        let records = batch.records(&mut scratch, DecompressLimits::default());
        for record in records.unwrap().map(Result::unwrap) {
            let is_shown = attributes.is_control() || filter.is_none_or(|it| it.matches(&record));
            if is_shown && record.offset >= from && batch.producer_id() != Some(VIEW_PRODUCER) {
                seen.push((record.offset, format!("{origin:?} {record:?}")));
            }
        }
    }
    seen
}

fn keyed_batch(codec: Codec, base_offset: i64, keys: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    builder.set_place(Offset(base_offset), LeaderEpoch(3));
    for key in keys {
        builder.push(&NewRecord {
            key: Some(key.as_bytes()),
            value: Some(&[7; 200]),
            ..NewRecord::default()
        });
    }
    builder.build()
}

fn word(random: &mut Rng) -> String {
    let letters = random.usize(1..4);
    (0..letters).map(|_| random.char('a'..='e')).collect()
}

/// A batch of any codec. Compaction may have removed any of its records.
fn random_batch(random: &mut Rng) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::ALL[random.usize(..Codec::ALL.len())]);
    if random.bool() {
        builder.set_producer(ProducerId(random.i64(0..9)), ProducerEpoch(1), 0);
        builder.set_transactional();
    }
    let count = if random.u8(..60) == 0 { 2_500 } else { 12 };
    for _ in 0..random.usize(1..=count) {
        let words = [(); 3].map(|()| word(random));
        let [key, first, second] = [0, 1, 2].map(|at| Some(words[at].as_bytes()));
        let headers = [first, second, None].map(|value| Header { key: b"h", value });
        builder.push(&NewRecord {
            timestamp: random.i64(0..1_000),
            key: key.filter(|_| random.u8(..9) > 0),
            value: first.filter(|_| random.bool()),
            headers: &headers[random.usize(..2)..random.usize(1..4)],
        });
    }
    let mut whole = builder.build();
    if random.u8(..4) == 0 {
        set_log_append_time(&mut whole, 5_000);
    }
    if random.u8(..4) > 0 {
        return whole;
    }
    let batch = BatchView::whole(&whole).unwrap();
    let mut rest = BatchBuilder::remaining_of(&batch, random.bool().then_some(9_000)).unwrap();
    let mut scratch = Vec::new();
    let records = batch.records(&mut scratch, DecompressLimits::default());
    for record in records.unwrap().filter(|_| random.bool()) {
        rest.push_again(&record.unwrap());
    }
    rest.stretch_to(batch.last_offset_delta());
    rest.build()
}

/// Batches and markers, with gaps between some. Each has its own leader epoch.
fn random_log(random: &mut Rng) -> Vec<Vec<u8>> {
    let abort = EndTransactionMarker {
        kind: ControlKind::Abort,
        coordinator_epoch: 1,
        decision: None,
    };
    let mut next = 0;
    let place = |leader_epoch| {
        let mut batch = match random.u8(..8) {
            0 => abort.to_batch(ProducerId(2), ProducerEpoch(1), 7),
            _ => random_batch(random),
        };
        set_base_offset(&mut batch, Offset(next + random.i64(0..3) / 2));
        set_partition_leader_epoch(&mut batch, LeaderEpoch(leader_epoch));
        next = BatchView::whole(&batch).unwrap().next_offset().0;
        batch
    };
    (0..40).map(place).collect()
}

fn random_filter(random: &mut Rng) -> Filter {
    loop {
        let mut list = || {
            let words: Vec<String> = (0..random.usize(1..5)).map(|_| word(random)).collect();
            random.bool().then(|| words.join(","))
        };
        let lists = [list(), list(), list()];
        let text = FilterText {
            keys: lists[0].as_deref(),
            key_prefixes: lists[1].as_deref(),
            header: lists[2].as_ref().map(|_| "h"),
            header_values: lists[2].as_deref(),
        };
        if let Ok(filter) = Filter::parse(text) {
            return filter;
        }
    }
}

/// Checks that the batches of a response ascend, and that a made-up marker is the last of them and
/// has the leader epoch of its offset.
fn check_order(selected: &SelectedRecords, stored: &[u8]) {
    let mut next = Offset(0);
    for batch in Batches::new(&selected.batches).map(Result::unwrap) {
        assert!(batch.base_offset() >= next);
        next = batch.next_offset();
        if batch.producer_id() == Some(VIEW_PRODUCER) {
            let mut originals = Batches::new(stored).map(Result::unwrap);
            let hidden = originals.find(|it| it.next_offset() == next).unwrap();
            let leader_epoch = hidden.partition_leader_epoch();
            assert_eq!(batch.partition_leader_epoch(), leader_epoch);
            assert_eq!(next, selected.next_offset);
        }
    }
    assert_eq!(next, selected.next_offset);
}

#[test]
fn fetches_of_any_size_return_what_a_reader_of_the_base_keeps() {
    for seed in 0..40 {
        let random = &mut Rng::with_seed(seed);
        let log = random_log(random);
        let (early, late) = log.split_at(random.usize(1..log.len()));
        let mut decoded = decode(Offset(0), early);
        // The index that this builds must grow with the batches that follow.
        let first = random_filter(random);
        let _ = select(&mut decoded, &first, bounds(Offset(0), 1 << 20), 1 << 20);
        decoded.append(&decode(decoded.offsets().end, late));
        let end = decoded.offsets().end;
        let stored = log.concat();
        for filter in [first, random_filter(random), random_filter(random)] {
            let start = Offset(random.i64(0..end.0) / 3);
            let mut from = start;
            let mut seen = Vec::new();
            while from < end {
                let bytes_max = [1, 400, 1 << 20][random.usize(..3)];
                let scan_bytes_max = [0, 900, 1 << 20][random.usize(..3)];
                let limits = bounds(from, bytes_max);
                let (selected, ..) = select(&mut decoded, &filter, limits, scan_bytes_max);
                assert!(selected.next_offset > from, "seed {seed}: stuck at {from}");
                assert!(selected.batches.len() <= bytes_max.max(200), "seed {seed}");
                check_order(&selected, &stored);
                seen.extend(consume(&selected.batches, Offset(0), None));
                from = selected.next_offset;
            }
            assert_eq!(from, end, "seed {seed}");
            let expected = consume(&stored, start, Some(&filter));
            assert!(seen == expected, "seed {seed}: {filter:?}");
        }
    }
}

#[test]
fn a_batch_that_matches_whole_is_sent_as_stored() {
    for codec in Codec::ALL {
        let whole = keyed_batch(codec, 0, &["a", "b", "a"]);
        let log = [whole.clone(), keyed_batch(codec, 3, &["c", "b", "c"])];
        let mut decoded = decode(Offset(0), &log);
        let filter = keys_filter("a,b");
        let (selected, ..) = select(&mut decoded, &filter, bounds(Offset(0), 9_999), 9_999);
        let sent: Vec<_> = Batches::new(&selected.batches).flatten().collect();
        assert_eq!(sent[0].as_bytes(), whole, "{codec:?}");
        assert_eq!(sent[1].codec(), Ok(Codec::None));
        assert_eq!(sent[1].last_offset(), Offset(4));
        let marker = EndTransactionMarker::of_batch(&sent[2]).unwrap().unwrap();
        assert_eq!(marker.kind, ControlKind::Commit);
        assert_eq!(sent[2].base_offset(), Offset(5));
        assert_eq!(selected.record_count, 4);
        assert_eq!(selected.marker_bytes, MARKER_BYTES);
        assert_eq!(selected.scanned_bytes, log.concat().len());
    }
}

#[test]
fn only_hidden_records_may_be_skipped_before_the_log_start() {
    let log = [keyed_batch(Codec::None, 0, &["a", "b", "c"])];
    let mut decoded = decode(Offset(0), &log);
    let limits = SelectionBounds {
        log_start: Offset(2),
        ..bounds(Offset(0), 9_999)
    };
    let (selected, end, _) = select(&mut decoded, &keys_filter("c"), limits, 9_999);
    assert_eq!((selected.record_count, end), (1, Ok(Progress::Done)));
    let (selected, end, _) = select(&mut decoded, &keys_filter("b,c"), limits, 9_999);
    assert_eq!(end, Err(SelectionEnd::Deleted));
    assert!(selected.batches.is_empty());
}

#[test]
fn aborted_transactions_are_listed_once_if_they_reach_into_the_response() {
    let aborted = |first, last| AbortedTransaction {
        producer_id: ProducerId(first),
        first_offset: Offset(first),
        last_offset: Offset(last),
        last_stable_offset: Offset(0),
    };
    let mut decoded = decode(Offset(0), &[keyed_batch(Codec::None, 0, &["a"; 4])]);
    decoded.finish(vec![aborted(0, 1), aborted(2, 9)]);
    let mut later = decode(Offset(4), &[keyed_batch(Codec::None, 4, &["a"; 4])]);
    later.finish(vec![aborted(7, 8), aborted(2, 9)]);
    decoded.append(&later);
    // The limit admits the offsets from 2 to 5.
    let limits = bounds(Offset(2), 1_150);
    let (selected, end, _) = select(&mut decoded, &keys_filter("a"), limits, 9_999);
    assert_eq!(end, Err(SelectionEnd::Full));
    assert_eq!(selected.next_offset, Offset(6));
    assert_eq!(selected.aborted, [aborted(2, 9)]);
}

#[test]
fn a_transaction_whose_marker_is_deleted_is_not_listed() {
    let log = [keyed_batch(Codec::None, 0, &["b", "b", "a"])];
    let mut decoded = decode(Offset(0), &log);
    decoded.finish(vec![AbortedTransaction {
        producer_id: ProducerId(1),
        first_offset: Offset(0),
        last_offset: Offset(1),
        last_stable_offset: Offset(2),
    }]);
    let limits = SelectionBounds {
        log_start: Offset(2),
        ..bounds(Offset(0), 9_999)
    };
    let (selected, ..) = select(&mut decoded, &keys_filter("a"), limits, 9_999);
    assert_eq!((selected.record_count, selected.aborted), (1, Vec::new()));
}

#[test]
fn a_large_record_is_copied_only_into_reserved_memory_and_up_to_a_limit() {
    let large = |bytes: usize, keys: &[&str]| {
        let mut builder = BatchBuilder::new(Codec::Lz4);
        for (key, bytes) in keys.iter().zip([bytes, 1]) {
            builder.push(&NewRecord {
                key: Some(key.as_bytes()),
                value: Some(&vec![0; bytes]),
                ..NewRecord::default()
            });
        }
        builder.build()
    };
    let fetch = |batch: &[u8], first_bytes_max| {
        let mut decoded = decode(Offset(0), &[batch.to_vec()]);
        let limits = SelectionBounds {
            first_bytes_max,
            ..bounds(Offset(0), 1)
        };
        let (selected, end, _) = select(&mut decoded, &keys_filter("a"), limits, 0);
        (selected.batches, end)
    };
    let batch = large(2 << 20, &["a", "b"]);
    let (sent, Err(SelectionEnd::Unreserved(needed))) = fetch(&batch, 1 << 20) else {
        panic!("it is copied without a reservation");
    };
    assert_eq!((sent.len(), fetch(&batch, needed).0.len()), (0, needed));
    let batch = large(RECORD_BYTES_MAX, &["a", "b"]);
    assert_eq!(fetch(&batch, usize::MAX).1, Err(SelectionEnd::TooLarge));
    let alone = large(RECORD_BYTES_MAX, &["a"]);
    assert!(fetch(&alone, 1 << 20).0 == alone);
}

#[test]
fn records_with_many_headers_take_many_steps_or_are_refused() {
    let with_headers = |records, count| {
        let mut builder = BatchBuilder::new(Codec::None);
        let value = Some(&b"v"[..]);
        let headers = vec![Header { key: b"h", value }; count];
        for _ in 0..records {
            builder.push(&NewRecord {
                headers: &headers,
                ..NewRecord::default()
            });
        }
        builder.build()
    };
    let mut decoded = decode(Offset(0), &[]);
    assert!(decode_into(&mut decoded, &with_headers(1, 10_001)).is_err());
    decode_into(&mut decoded, &with_headers(10, 10_000)).unwrap();
    let text = FilterText {
        header: Some("h"),
        header_values: Some("v"),
        ..FilterText::default()
    };
    let filter = Filter::parse(text).unwrap();
    let mut window = decoded.window(Offset(0), END, 0).unwrap();
    let mut results = SearchResults::default();
    let mut found = Vec::new();
    while !window.is_scanned() {
        decoded.search(&mut window, &filter, &mut results, &mut Effort::default());
        found.push(results.found.len());
    }
    // Each step indexes or compares two records.
    assert_eq!(found, [0, 0, 0, 0, 2, 2, 2, 2, 2]);
}

#[test]
fn a_further_view_costs_a_small_part_of_one_pass() {
    let symbols: Vec<String> = (0..3_000).map(|number| format!("S{number}")).collect();
    let symbols: Vec<&str> = symbols.iter().map(String::as_str).collect();
    let batch = |number: usize| {
        let keys = &symbols[number % 30 * 100..][..100];
        keyed_batch(Codec::None, i64::try_from(number * 100).unwrap(), keys)
    };
    let mut decoded = decode(Offset(0), &(0..300).map(batch).collect::<Vec<_>>());
    let efforts = symbols.chunks(20).take(3).map(|keys| {
        let filter = keys_filter(&keys.join(","));
        let limits = bounds(Offset(0), 1 << 20);
        let (selected, _, effort) = select(&mut decoded, &filter, limits, usize::MAX);
        assert_eq!(selected.record_count, 200);
        effort.0
    });
    let efforts: Vec<usize> = efforts.collect();
    // The first view builds the index of all 30,000 records.
    assert!(efforts[0] > 30_000, "{efforts:?}");
    assert!(efforts[1].max(efforts[2]) < 1_500, "{efforts:?}");
}

#[test]
fn filters_beyond_the_most_indexes_still_find_their_records() {
    let log = [keyed_batch(Codec::None, 0, &["abcdefghijkl"; 50])];
    let mut decoded = decode(Offset(0), &log);
    let mut sizes = Vec::new();
    for bytes in 1..=12 {
        let text = FilterText {
            key_prefixes: Some(&"abcdefghijkl"[..bytes]),
            ..FilterText::default()
        };
        let filter = Filter::parse(text).unwrap();
        let (selected, ..) = select(&mut decoded, &filter, bounds(Offset(0), 1 << 20), 0);
        assert_eq!(selected.record_count, 50, "{bytes}");
        sizes.push(decoded.memory_bytes());
    }
    sizes.dedup();
    assert_eq!(sizes.len(), 6);
}

#[test]
fn any_bytes_are_refused_or_filtered_as_a_consumer_reads_them() {
    let samples = Codec::ALL.map(|codec| keyed_batch(codec, 1, &["a", "b", "a"]));
    let filter = keys_filter("a");
    let first = keyed_batch(Codec::None, 0, &["a"]);
    streambus_shards::sim::mutated(&samples, |batch| {
        if BatchView::whole(batch).is_err() {
            return;
        }
        set_base_offset(batch, Offset(1));
        // This corrects the checksum, as a producer with a bug would have it.
        set_max_timestamp(batch, 0);
        let mut decoded = decode(Offset(0), std::slice::from_ref(&first));
        let is_decoded = decode_into(&mut decoded, batch).is_ok();
        let limits = bounds(Offset(0), usize::MAX / 2);
        let (selected, ..) = select(&mut decoded, &filter, limits, usize::MAX);
        let view = BatchView::whole(batch).unwrap();
        if !is_decoded {
            assert_eq!(selected.batches, first);
        } else if !view.attributes().is_control() && view.record_count() > 0 {
            let expected = consume(&[&first[..], batch].concat(), Offset(0), Some(&filter));
            assert_eq!(consume(&selected.batches, Offset(0), None), expected);
        }
    });
}
