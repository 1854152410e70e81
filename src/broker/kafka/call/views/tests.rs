use streambus_broker_control::Submit;
use streambus_metadata::commands::CreateView;
use streambus_metadata::tables::views::ViewOwner;
use streambus_settings::views::KEYS;

use super::*;
use crate::access::OnViews::{self, Filters, NoTopic, Refuses, Serves};
use crate::access::Operation::{
    Alter, Delete, DeleteRecords, Describe, DescribeConfigs, FindOffsets, Read, Write,
};
use crate::testing::{REVOKED_USER, TestHost, answered, memory, restricted_conn, topic_id};

const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

/// A host with the topic "secret-ticks", which [`restricted_conn`] may not use, and views of it.
fn host() -> Rc<TestHost> {
    let host = TestHost::new(&[("secret-ticks", 2)]);
    host.finalize();
    for (name, owner) in [
        ("mine", "ann"),
        ("secret-view", "ann"),
        ("stale", REVOKED_USER),
    ] {
        let creation = CreateView {
            name: name.to_owned(),
            id: topic_id(name),
            base: "secret-ticks".to_owned(),
            partitions: -1,
            replication_factor: -1,
            owner: ViewOwner::new(owner, [10, 0, 0, 1].into()),
            configs: vec![(KEYS.to_owned(), Some("A".to_owned()))],
            is_owner_deleted: false,
            is_by_link: false,
        };
        answered(async { Ok(host.submit(creation.into()).await) }).unwrap();
    }
    host
}

fn call(on_views: OnViews) -> Call<TestHost> {
    Call::new(host(), restricted_conn(), 0, memory(usize::MAX)).with_views(on_views)
}

#[test]
fn a_handler_gets_a_view_only_as_its_row_allows() {
    // The operation, and the rows that get the view for it.
    let cases: [(Operation, &[OnViews]); 8] = [
        (Read, &[Filters]),
        (Describe, &[Serves, Filters]),
        (DescribeConfigs, &[Serves, Filters]),
        (FindOffsets, &[Serves, Filters]),
        (Delete, &[Serves, Filters]),
        (Write, &[]),
        (DeleteRecords, &[]),
        (Alter, &[]),
    ];
    for row in [NoTopic, Refuses, Serves, Filters] {
        let call = call(row);
        for (operation, rows) in cases {
            let refusal = (!rows.contains(&row)).then_some(IS_A_VIEW);
            for (name, refusal) in [("mine", refusal), ("secret-view", Some(DENIED))] {
                for topic in [TopicName::Name(name), TopicName::Id(topic_id(name))] {
                    let at = format!("{row:?} {operation:?} {topic:?}");
                    let found = call.resolve_with_views(operation, topic);
                    assert_eq!(found.err(), refusal, "{at}");
                    let unaware = call.resolve(operation, topic).err();
                    assert_eq!(unaware, refusal.or(Some(IS_A_VIEW)), "{at}");
                }
            }
        }
        let listed = call.topics_and_views().len();
        assert_eq!(
            listed,
            if matches!(row, Serves | Filters) {
                2
            } else {
                0
            }
        );
        assert!(call.topics().is_empty());
    }
}

#[test]
fn a_right_on_a_view_grants_its_records_and_not_the_base() {
    let call = call(Filters);
    let found = call.resolve_with_views(Read, "mine").unwrap();
    assert_eq!(found.id(), topic_id("mine"));
    assert_eq!(call.resolved_name(&found), "mine");
    let filter = found.filter().unwrap();
    assert!(filter.matches_key(Some(b"A")) && !filter.matches_key(Some(b"B")));
    let base = call.resolve_with_views(Read, found.base().id);
    assert_eq!(base.err(), Some(DENIED));
}

#[test]
fn a_view_of_a_denied_owner_serves_nothing_but_can_be_deleted() {
    let call = call(Filters);
    for (operation, refusal) in [
        (Read, Some(DENIED)),
        (FindOffsets, Some(DENIED)),
        (Describe, None),
        (DescribeConfigs, None),
    ] {
        let found = call.resolve_with_views(operation, "stale");
        assert_eq!(found.err(), refusal, "{operation:?}");
    }
    assert!(call.resolve_to_delete("stale".into()).is_ok());
}
