//! No call takes a part for the whole, whatever a broker leaves unsaid.

use streambus_proto::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use streambus_proto::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use streambus_proto::messages::{
    FetchResponse, ListGroupsResponse, ListOffsetsResponse, list_groups_response,
};
use streambus_proto::records::{BatchBuilder, NewRecord};
use streambus_proto::wire::Records;

use super::*;
use crate::gathered::Gap;

const ID: TopicId = TopicId([7; 16]);
const ALL: Isolation = Isolation::ReadUncommitted;

/// The records' offsets and the high watermark.
type FetchAnswer = Result<(&'static [i64], i64), ErrorCode>;

/// A client of a leader of `t-0` that gives these answers in turn.
fn leader(offsets: Vec<Result<i64, ErrorCode>>, fetches: Vec<FetchAnswer>) -> Client {
    let (listener, address) = listen();
    let mut offsets = offsets.into_iter();
    let mut fetches = fetches.into_iter();
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
        ApiKey::ApiVersions => versions(header),
        ApiKey::Metadata => metadata(header, &[address], 1, 0),
        ApiKey::ListOffsets => listed(header, offsets.next()),
        _ => fetched(header, fetches.next().unwrap()),
    };
    serve(listener, Box::new(script));
    Client::connect(&address.to_string(), ClientConfig::default()).unwrap()
}

fn listed(header: &RequestHeader<'_>, offset: Option<Result<i64, ErrorCode>>) -> Deed {
    let partitions = offset.iter().map(|offset| ListOffsetsPartitionResponse {
        error_code: offset.err().map_or(0, ErrorCode::code),
        offset: offset.unwrap_or(-1),
        ..Default::default()
    });
    let topic = ListOffsetsTopicResponse {
        name: "t".into(),
        partitions: partitions.collect(),
    };
    let message = ListOffsetsResponse {
        topics: vec![topic].into(),
        ..Default::default()
    };
    answer(header, header.api_version, &message)
}

fn fetched(header: &RequestHeader<'_>, outcome: FetchAnswer) -> Deed {
    let (offsets, high_watermark) = outcome.unwrap_or_default();
    let mut bytes = Vec::new();
    for offset in offsets {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(&NewRecord {
            timestamp: 1,
            key: None,
            value: Some(b"v"),
            headers: &[],
        });
        bytes.extend(offset.to_be_bytes());
        bytes.extend(&batch.build()[8..]);
    }
    let data = PartitionData {
        error_code: outcome.err().map_or(0, ErrorCode::code),
        high_watermark,
        records: Records::Bytes(&bytes),
        ..Default::default()
    };
    let topic = FetchableTopicResponse {
        topic_id: ID,
        partitions: vec![data].into(),
        ..Default::default()
    };
    let message = FetchResponse {
        responses: vec![topic].into(),
        ..Default::default()
    };
    answer(header, header.api_version, &message)
}

fn read_all(client: &mut Client) -> Result<Vec<i64>, Option<ErrorCode>> {
    let mut seen = Vec::new();
    let read = client.read_to_end(&TopicPartition::new("t", 0), ALL, |_, record| {
        seen.push(record.offset.0);
    });
    read.map(|_| seen).map_err(|error| error.code())
}

#[test]
fn a_stale_high_watermark_does_not_end_a_read() {
    let offsets = vec![Ok(0), Err(ErrorCode::OffsetNotAvailable), Ok(4)];
    let fetches: Vec<FetchAnswer> = vec![
        Ok((&[0, 1], 2)),
        Ok((&[], 2)),
        Err(ErrorCode::NotLeaderOrFollower),
        Ok((&[2, 3, 4], 5)),
    ];
    assert_eq!(
        read_all(&mut leader(offsets, fetches)),
        Ok(vec![0, 1, 2, 3])
    );
}

#[test]
fn a_read_goes_on_to_the_records_that_replaced_compacted_ones() {
    let mut client = leader(vec![Ok(0), Ok(3)], vec![Ok((&[0, 2], 4)), Ok((&[3, 4], 5))]);
    assert_eq!(read_all(&mut client), Ok(vec![0, 2, 3]));
}

#[test]
fn a_read_that_cannot_reach_the_end_fails() {
    let cases: [(FetchAnswer, _); 2] = [
        (Ok((&[], 1)), ErrorCode::OffsetNotAvailable),
        (
            Err(ErrorCode::OffsetOutOfRange),
            ErrorCode::OffsetOutOfRange,
        ),
    ];
    for (second, code) in cases {
        let mut client = leader(vec![Ok(0), Ok(3)], vec![Ok((&[0], 1)), second]);
        assert_eq!(
            client.with_patience(Duration::ZERO, read_all),
            Err(Some(code))
        );
    }
}

fn missing(gaps: &[Gap]) -> Vec<i32> {
    gaps.iter()
        .flat_map(Gap::partitions)
        .map(|one| one.index)
        .collect()
}

#[test]
fn each_partition_is_found_or_named() {
    let mut client = leader(vec![Ok(9)], Vec::new());
    client.set_patience(Duration::ZERO);
    let both = [0, 1].map(|index| TopicPartition::new("t", index));
    let (ends, gaps) = client.end_offsets(&both, ALL).partial();
    assert_eq!((ends[&both[0]], missing(&gaps)), (Offset(9), vec![1]));
    // The next answer leaves the partition out.
    let (ends, gaps) = client.end_offsets(&both[..1], ALL).partial();
    assert_eq!((ends.len(), missing(&gaps)), (0, vec![0]));
}

/// Broker 1 leads partition 0 of the groups. `second` gives the leader and the epoch of partition 1
/// after a number of listings. Each listing has a group of its own.
fn coordinator(second: fn(i32) -> (i32, i32)) -> Client {
    let (listener, address) = listen();
    let mut listings = 0;
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
        ApiKey::ApiVersions => versions(header),
        ApiKey::Metadata => {
            let partitions = (0..).zip([(1, 0), second(listings)]);
            let partitions = partitions.map(|(partition_index, (leader_id, leader_epoch))| {
                MetadataResponsePartition {
                    partition_index,
                    leader_id,
                    leader_epoch,
                    ..Default::default()
                }
            });
            let topic = MetadataResponseTopic {
                name: Some("__consumer_offsets".into()),
                partitions: partitions.collect(),
                ..Default::default()
            };
            let broker = MetadataResponseBroker {
                node_id: 1,
                host: address.ip().to_string().into(),
                port: address.port().into(),
                rack: None,
            };
            let message = MetadataResponse {
                brokers: vec![broker].into(),
                topics: vec![topic].into(),
                ..Default::default()
            };
            answer(header, header.api_version, &message)
        }
        _ => {
            listings += 1;
            let group = list_groups_response::ListedGroup {
                group_id: listings.to_string().into(),
                ..Default::default()
            };
            let message = ListGroupsResponse {
                groups: vec![group].into(),
                ..Default::default()
            };
            answer(header, header.api_version, &message)
        }
    };
    serve(listener, Box::new(script));
    Client::connect(&address.to_string(), ClientConfig::default()).unwrap()
}

#[test]
fn groups_without_a_coordinator_are_a_gap() {
    let mut client = coordinator(|_| (-1, 0));
    client.set_patience(Duration::ZERO);
    let (groups, gaps) = client.gather_groups().unwrap().partial();
    assert_eq!((groups.len(), missing(&gaps)), (1, vec![1]));
    let code = client.gather_groups().unwrap().whole().unwrap_err().code();
    assert_eq!(code, Some(ErrorCode::CoordinatorNotAvailable));
}

#[test]
fn a_coordinator_that_changes_during_a_listing_is_asked_again() {
    let mut client = coordinator(|listings| (1, listings.min(1)));
    assert_eq!(client.gather_groups().unwrap().whole().unwrap().len(), 2);
}
