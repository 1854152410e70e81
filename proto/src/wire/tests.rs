use super::*;
use crate::messages::Message;
use crate::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use crate::messages::fetch_response::{FetchResponse, FetchableTopicResponse, PartitionData};

#[test]
fn counts_above_what_is_left_are_refused_before_anything_is_made() {
    // Proves that false lengths are refused for arrays, strings and bytes, in both encodings.
    let mut reader = Reader::new(&[0x7f, 0xff, 0xff, 0xff]);
    assert!(matches!(
        reader.array::<i32>(0),
        Err(DecodeError::Truncated { .. })
    ));
    let mut reader = Reader::new(&[0xff, 0xff, 0xff, 0xff, 0x0f, 1, 2]);
    reader.set_flexible(true);
    assert!(matches!(
        reader.array::<i8>(0),
        Err(DecodeError::Truncated { .. })
    ));
    let mut reader = Reader::new(&[0x7f, 0xff, b'a']);
    assert!(matches!(
        reader.string(),
        Err(DecodeError::Truncated { .. })
    ));
    let mut reader = Reader::new(&[0xff, 0xfe]);
    assert_eq!(reader.string(), Err(DecodeError::BadLength(-2)));
    let mut reader = Reader::new(&[0xff; 10]);
    reader.set_flexible(true);
    assert_eq!(reader.bytes(), Err(DecodeError::VarintTooLong));
}

#[test]
fn arrays_are_walked_as_they_were_written() {
    // Proves a nested round trip: an array of items decodes to equal items, and can be iterated
    // repeatedly.
    let items: Array<'_, i64> = vec![1, -1, i64::MAX].into();
    let mut writer = Writer::new();
    writer.set_flexible(true);
    items.encode(&mut writer, 0).unwrap();
    let bytes = writer.as_slice().to_vec();
    let mut reader = Reader::new(&bytes);
    reader.set_flexible(true);
    let read: Array<'_, i64> = reader.array(0).unwrap();
    reader.finish().unwrap();
    assert_eq!(read, items);
    assert_eq!(read.iter().collect::<Vec<_>>(), [1, -1, i64::MAX]);
}

#[test]
fn spliced_bytes_count_but_are_not_copied() {
    // Proves that a splice stands at its place and in the total, also inside a tagged field.
    let mut writer = Writer::new();
    writer.set_flexible(true);
    writer.i8(1);
    writer.records(Records::Splice(1_000)).unwrap();
    writer.i8(2);
    writer
        .tagged(5, |inside| inside.records(Records::Splice(10)))
        .unwrap();
    writer
        .tagged(6, |inside| inside.records(Records::Splice(200)))
        .unwrap();
    assert_eq!(writer.total_len(), writer.len() + 1_210);
    let (bytes, splices) = writer.into_parts();
    let long = [6, 0xca, 1, 0xc9, 1];
    assert_eq!(bytes, [&[1, 0xe9, 0x07, 2, 5, 11, 11][..], &long].concat());
    assert_eq!(
        splices,
        [
            Splice {
                position: 3,
                len: 1_000,
                encoded: None
            },
            Splice {
                position: 7,
                len: 10,
                encoded: None
            },
            Splice {
                position: 12,
                len: 200,
                encoded: None
            }
        ]
    );
}

#[test]
fn varints_of_every_length_return() {
    // Proves both sides of each boundary between two lengths, as lengths of 1 to 5 bytes.
    for (shift, bytes) in [(7, 1), (14, 2), (21, 3), (28, 4), (32, 5)] {
        let first_too_long = 1_u64 << shift;
        let values = [first_too_long - 1, first_too_long].map(u32::try_from);
        for (value, bytes) in values.into_iter().flatten().zip([bytes, bytes + 1]) {
            let mut writer = Writer::new();
            writer.uvarint(value);
            assert_eq!(writer.len(), bytes, "{value}");
            let mut reader = Reader::new(writer.as_slice());
            assert_eq!(reader.uvarint(), Ok(value));
            assert_eq!(reader.finish(), Ok(()), "{value}");
        }
    }
}

#[test]
fn a_run_keeps_only_what_was_written() {
    // Proves that a field left out of a run leaves no gap, and that the next bytes follow the run
    // directly.
    for with_second in [false, true] {
        let mut writer = Writer::new();
        writer.i8(9);
        writer.run::<{ 2 + 4 + 1 }>(|run| {
            run.i16(0x0102);
            if with_second {
                run.i32(-1);
            }
            run.bool(true);
        });
        writer.i8(8);
        let second: &[u8] = if with_second { &[0xff; 4] } else { &[] };
        assert_eq!(writer.as_slice(), [&[9, 1, 2], second, &[1, 8]].concat());
    }
}

#[test]
fn a_writer_knows_the_errors_that_it_wrote() {
    // Proves: each error code of an answer is counted. Success is not counted, and neither is a
    // code in a field that the version lacks.
    let partition = |error_code| PartitionData {
        error_code,
        ..PartitionData::default()
    };
    let response = FetchResponse {
        error_code: 70,
        responses: vec![FetchableTopicResponse {
            partitions: vec![partition(3), partition(0), partition(3)].into(),
            ..FetchableTopicResponse::default()
        }]
        .into(),
        ..FetchResponse::default()
    };
    for (version, errors) in [(4, vec![(3, 2)]), (12, vec![(70, 1), (3, 2)])] {
        let mut writer = Writer::new();
        response.write(&mut writer, version).unwrap();
        assert_eq!(writer.errors(), errors, "version {version}");
        writer.clear();
        assert_eq!(writer.errors(), []);
    }
}

/// Encodes a minimal fetch request with `topics` topics of `partitions` partitions each.
fn fetch_of(topics: usize, partitions: usize) -> Vec<u8> {
    let topic = FetchTopic {
        partitions: (0..partitions).map(|_| FetchPartition::default()).collect(),
        ..FetchTopic::default()
    };
    let request = FetchRequest {
        topics: (0..topics).map(|_| topic.clone()).collect(),
        ..FetchRequest::default()
    };
    let mut writer = Writer::new();
    request.write(&mut writer, 12).unwrap();
    writer.as_slice().to_vec()
}

#[test]
fn entries_of_all_levels_are_counted_before_they_are_walked() {
    // Proves the bound on entries. Entries of nested arrays count, exactly the allowed number
    // passes, and one more is refused. Skipped entries are not counted again when iterated later.
    let bytes = fetch_of(3, 5);
    for (allowed, left) in [
        (18, Ok(0)),
        (20, Ok(2)),
        (17, Err(DecodeError::TooManyEntries { count: 5, left: 4 })),
        (2, Err(DecodeError::TooManyEntries { count: 3, left: 2 })),
    ] {
        let mut reader = Reader::new(&bytes);
        reader.set_entries_left(allowed);
        let read = FetchRequest::read(&mut reader, 12);
        assert_eq!(
            read.as_ref().map(|_| reader.entries_left()),
            left.as_ref().copied(),
            "{allowed} entries are allowed"
        );
        if let Ok(request) = read {
            let partitions = request.topics.iter().map(|topic| topic.partitions.len());
            assert_eq!(partitions.sum::<usize>(), 15);
            assert_eq!(reader.entries_left(), left.unwrap());
        }
    }
}

#[test]
fn strings_of_arrays_have_a_bound_of_their_own() {
    // Proves that exactly the allowed number passes, and that entries without a string do not
    // count.
    let bytes = fetch_of(3, 5);
    for (allowed, expected) in [(3, Ok(3)), (2, Err(DecodeError::TooManyStrings))] {
        let mut reader = Reader::new(&bytes);
        reader.set_strings_left(allowed);
        let read = FetchRequest::read(&mut reader, 12);
        assert_eq!(read.map(|read| read.topics.iter().count()), expected);
    }
}

#[test]
fn long_strings_count_as_several() {
    // Proves what a string counts by its length and its characters, and that null counts nothing.
    let name = "a".repeat(249);
    let ascii = "a".repeat(1_024);
    let other = "é".repeat(512);
    for (text, counts) in [
        (None, 0),
        (Some(&name), 1),
        (Some(&ascii), 5),
        (Some(&other), 69),
    ] {
        let mut writer = Writer::new();
        writer.string(text.map(String::as_str)).unwrap();
        let passes = |allowed: &usize| {
            let mut reader = Reader::new(writer.as_slice());
            reader.set_strings_left(*allowed);
            reader.skip_nullable_string().is_ok()
        };
        assert_eq!((0..100).find(passes), Some(counts));
    }
}

#[test]
fn elements_with_long_arrays_are_encoded_as_they_come() {
    // Proves that a builder keeps few nested elements for the last step.
    let mut builder = ArrayBuilder::new(0, 0);
    let written = [1_000, 1_000, 1_000, 0].map(|nested| {
        builder.push_with(nested, 7_i32).unwrap();
        builder.written_bytes()
    });
    assert_eq!(written, [0, 0, 12, 16]);
}

#[test]
fn tagged_fields_are_entries() {
    // Proves that unknown tagged fields count against the bound on entries, both in the struct
    // itself and within a field.
    let fields = |count: u8| {
        let mut bytes = vec![count];
        for tag in 0..count {
            bytes.extend([tag + 100, 1, 0]);
        }
        bytes
    };
    for (allowed, left) in [
        (9, Ok(1)),
        (7, Err(DecodeError::TooManyEntries { count: 8, left: 7 })),
    ] {
        let bytes = fields(8);
        let mut reader = Reader::new(&bytes);
        reader.set_flexible(true);
        reader.set_entries_left(allowed);
        let read = reader.tagged(|_, _| Ok(false));
        assert_eq!(read.map(|()| reader.entries_left()), left);
    }
    let inside = fields(3);
    let outside = [&[1, 0, u8::try_from(inside.len()).unwrap()], &*inside].concat();
    for (allowed, left) in [
        (4, Ok(0)),
        (3, Err(DecodeError::TooManyEntries { count: 3, left: 2 })),
    ] {
        let mut reader = Reader::new(&outside);
        reader.set_flexible(true);
        reader.set_entries_left(allowed);
        let read = reader.tagged(|_, reader| {
            reader.tagged(|_, _| Ok(false))?;
            Ok(true)
        });
        assert_eq!(read.map(|()| reader.entries_left()), left);
    }
}

#[test]
fn strings_are_as_long_as_kafkas_at_most() {
    // Proves that a compact length can't announce a string that the first encoding could not carry.
    for (length, fits) in [(0x7fff_u32, true), (0x8000, false)] {
        let mut writer = Writer::new();
        writer.uvarint(length + 1);
        writer.raw(&vec![b'a'; length as usize]);
        let mut reader = Reader::new(writer.as_slice());
        reader.set_flexible(true);
        assert_eq!(reader.string().is_ok(), fits, "{length} bytes");
    }
}

#[test]
fn many_elements_are_sent_as_few_are() {
    // Proves that an array built element by element gives the same bytes, splices and errors as an
    // array of items. Covers nesting, both encodings, short arrays, and arrays long enough to be
    // encoded as the elements arrive.
    let partition = |index: usize| PartitionData {
        error_code: i16::from(index.is_multiple_of(2)) * 3,
        records: Records::Splice(index),
        ..PartitionData::default()
    };
    for (version, count) in [(4, 3), (12, 3), (4, 700), (12, 700)] {
        let topic = |partitions| FetchableTopicResponse {
            topic: "t".into(),
            partitions,
            ..FetchableTopicResponse::default()
        };
        let mut topics = ArrayBuilder::new(version, FetchResponse::FLEXIBLE_FROM);
        let mut items = Vec::new();
        for _ in 0..count / 2 {
            topics.push(topic(Array::default())).unwrap();
            items.push(topic(Array::default()));
        }
        let mut partitions = ArrayBuilder::new(version, FetchResponse::FLEXIBLE_FROM);
        for index in 0..count {
            partitions.push(partition(index)).unwrap();
        }
        topics.push(topic(partitions.finish())).unwrap();
        items.push(topic((0..count).map(partition).collect()));
        let written = [topics.finish(), items.into()].map(|responses| {
            let mut writer = Writer::new();
            let response = FetchResponse {
                responses,
                ..FetchResponse::default()
            };
            response.write(&mut writer, version).unwrap();
            let errors = writer.errors().to_vec();
            (writer.into_parts(), errors)
        });
        assert!(written[0] == written[1], "{count} in version {version}");
        assert_eq!(written[0].1, [(3, count.div_ceil(2) as u64)]);
    }
}

#[test]
fn a_long_array_is_sent_from_where_it_was_encoded() {
    // Proves that its bytes are those of an array of items, and that few of them are copied.
    let numbers = 0..300_000_i64;
    let mut builder = ArrayBuilder::new(0, 0);
    for number in numbers.clone() {
        builder.push(number).unwrap();
    }
    assert_eq!(builder.written_bytes(), 2_400_000);
    let [writer, copied] = [builder.finish(), numbers.collect()].map(|array| {
        let mut writer = Writer::new();
        writer.set_flexible(true);
        writer.i8(1);
        array.encode(&mut writer, 0).unwrap();
        writer.i8(2);
        writer
    });
    assert!(writer.len() < 10);
    assert_eq!(writer.total_len(), copied.len());
    let (bytes, splices) = writer.into_parts();
    assert_eq!(splices.len(), 3, "no buffer grows much beyond a megabyte");
    let (before, after) = bytes.split_at(splices[0].position);
    let mut sent = before.to_vec();
    for splice in &splices {
        let (elements, begin) = splice.encoded.as_ref().unwrap();
        sent.extend_from_slice(&elements[*begin..begin + splice.len]);
    }
    assert!([&sent, after].concat() == copied.as_slice());
}
