//! The memory that the rows of the table allow a request.

use streambus_broker_kafka::row::Row;
use streambus_proto::api::ApiKey;

use crate::APIS;

fn row(api: ApiKey) -> &'static Row {
    APIS.row(api as i16).expect("it is served")
}

#[test]
fn bytes_and_entries_share_one_bound() {
    // Proves that the request's bytes reduce the memory left for its entries, and that a
    // request is refused if its bytes alone exceed the limit. In a produce request, only the
    // names count, not the records.
    let bound = |api, body| row(api).memory(body, 48 << 20);
    let entries = |api, body| bound(api, body).map(|memory| memory.entries_max).ok();
    assert_eq!(entries(ApiKey::Metadata, 0), Some(65_536));
    assert_eq!(entries(ApiKey::Metadata, 8 << 20), Some(32_768));
    assert_eq!(entries(ApiKey::Metadata, 16 << 20), Some(0));
    assert_eq!(entries(ApiKey::Metadata, (16 << 20) + 1), None);
    assert_eq!(entries(ApiKey::Produce, 100 << 20), Some(157_286));
    assert_eq!(entries(ApiKey::ListOffsets, 1 << 20), Some(262_144));
    let mut produce = bound(ApiKey::Produce, 100 << 20).unwrap();
    assert_eq!(produce.copy(15 << 20), Ok(()));
    assert_eq!(produce.cost_bytes(2), (45 << 20) + 640);
    assert_eq!(produce.copy(2 << 20), Err(produce.too_large()));
}

#[test]
fn no_request_costs_more_than_its_bytes_could_name() {
    // Proves that a small request is charged little before it is read, because each entry takes
    // at least one byte.
    let memory = row(ApiKey::Metadata).memory(40, 48 << 20).unwrap();
    assert_eq!(memory.cost_bytes(usize::MAX), 3 * 40 + 40 * 768);
}

#[test]
fn a_node_of_the_largest_size_can_be_asked_about() {
    // Proves that the default limit admits what stock clients ask of a full node: one
    // ListOffsets for all `limits.partitions_max` partitions, and a fetch of the largest
    // session.
    let limits = streambus_settings::limits::LimitsConfig::default();
    let entries = |api, body| {
        let memory = row(api).memory(body, limits.request_memory_bytes_max);
        memory.unwrap().entries_max
    };
    let partitions = limits.partitions_max;
    assert!(entries(ApiKey::ListOffsets, partitions * 24) > partitions + limits.topics_max);
    assert!(entries(ApiKey::Fetch, 3 << 20) > limits.fetch_session_partitions_max);
    assert!(entries(ApiKey::Metadata, limits.topics_max * 24) > limits.topics_max);
    let memory = row(ApiKey::Fetch).memory(0, limits.request_memory_bytes_max);
    assert!(memory.unwrap().strings_max() > limits.topics_max);
}
