use std::rc::Rc;

use streambus_broker_kafka::testing::{TestHost, answered, sent};
use streambus_proto::messages::describe_client_quotas_request::ComponentData;
use streambus_proto::wire::Reader;

use super::*;

/// The names of an entity, as in `user=a client-id`. One without a name is the default.
fn parts(text: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    let words = text.split_whitespace();
    words.map(|word| {
        word.split_once('=')
            .map_or((word, None), |it| (it.0, Some(it.1)))
    })
}

/// The codes of a request with an entry for each entity, which all set these values.
fn alter(host: &Rc<TestHost>, entities: &[&str], ops: &[(&str, f64)], is_dry: bool) -> Vec<i16> {
    let entries = entities.iter().map(|entity| {
        let entity = parts(entity).map(|(kind, name)| asked::EntityData {
            entity_type: kind.into(),
            entity_name: name.map(Into::into),
        });
        let ops = ops.iter().map(|(key, value)| asked::OpData {
            key: (*key).into(),
            value: *value,
            remove: false,
        });
        asked::EntryData {
            entity: entity.collect(),
            ops: ops.collect(),
        }
    });
    let request = AlterClientQuotasRequest {
        entries: entries.collect(),
        validate_only: is_dry,
    };
    let bytes = sent(&answered(alter_client_quotas(&host.call(1), &request)), 1);
    let answer = AlterClientQuotasResponse::read(&mut Reader::new(&bytes), 1).unwrap();
    answer.entries.iter().map(|it| it.error_code).collect()
}

/// How many entities a filter finds, or its error. The name `*` matches any.
fn found(host: &Rc<TestHost>, filter: &str, strict: bool) -> Result<usize, i16> {
    let components = parts(filter).map(|(kind, name)| ComponentData {
        entity_type: kind.into(),
        match_type: name.map_or(1, |name| if name == "*" { 2 } else { 0 }),
        r#match: name.filter(|name| *name != "*").map(Into::into),
    });
    let request = DescribeClientQuotasRequest {
        components: components.collect(),
        strict,
    };
    let answer = answered(describe_client_quotas(&host.call(1), &request));
    answer.entries.map(|it| it.len()).ok_or(answer.error_code)
}

const RATE: (&str, f64) = ("producer_byte_rate", 1_024.0);

#[test]
fn filters_find_what_kafka_finds() {
    let host = TestHost::new(&[]);
    host.finalize();
    let entities = [
        "user=a",
        "user",
        "user=a client-id=c",
        "client-id=c",
        "client-id",
    ];
    assert_eq!(alter(&host, &entities, &[RATE], false), [0; 5]);
    for (filter, strict, expected) in [
        ("", false, Ok(5)),
        ("", true, Ok(0)),
        ("user=a", false, Ok(2)),
        ("user=a", true, Ok(1)),
        ("user", true, Ok(1)),
        ("user=*", true, Ok(2)),
        ("client-id=*", false, Ok(3)),
        ("user=* client-id=c", true, Ok(1)),
        ("ip=*", false, Ok(0)),
        ("ip=* user=a", false, Err(42)),
        ("user=a user=b", false, Err(42)),
        ("group=g", false, Err(35)),
    ] {
        assert_eq!(found(&host, filter, strict), expected, "{filter} {strict}");
    }
}

#[test]
fn wrong_quotas_change_nothing() {
    let host = TestHost::new(&[]);
    host.finalize();
    let long = format!("client-id={}", "x".repeat(256));
    let wrong = [
        "",
        "user=",
        "ip=::1",
        "user=a user=b",
        &long,
        "user",
        "user",
    ];
    assert_eq!(alter(&host, &wrong, &[RATE], false), [42; 7]);
    for ops in [
        &[("speed", 1.0)][..],
        &[RATE, RATE],
        &[RATE, ("request_percentage", 0.0)],
        &[("request_percentage", f64::NAN)],
        &[("consumer_byte_rate", 1.5)],
    ] {
        assert_eq!(alter(&host, &["user=a"], ops, false), [42], "{ops:?}");
    }
    assert_eq!(alter(&host, &["user=a"], &[RATE], true), [0]);
    assert_eq!(found(&host, "", false), Ok(0));
}

#[test]
fn an_address_has_one_spelling_and_a_whole_rate_of_connections() {
    let host = TestHost::new(&[]);
    let key = "connection_creation_rate";
    host.finalize();
    assert_eq!(
        alter(&host, &["ip=::ffff:10.0.0.1", "ip"], &[(key, 5.0)], false),
        [0, 0]
    );
    for (filter, count) in [
        ("", 2),
        ("ip=*", 2),
        ("ip", 1),
        ("ip=10.0.0.1", 1),
        ("user=*", 0),
    ] {
        assert_eq!(found(&host, filter, false), Ok(count), "{filter}");
    }
    for (entity, rate) in [
        ("ip=host", 1.0),
        ("ip user", 1.0),
        ("user", 1.0),
        ("ip", 0.0),
        ("ip", 1.5),
        ("ip", 1e10),
    ] {
        assert_eq!(
            alter(&host, &[entity], &[(key, rate)], false),
            [42],
            "{entity} {rate}"
        );
    }
    assert_eq!(
        alter(&host, &["ip=::1", "ip=0::1"], &[(key, 1.0)], false),
        [42, 42]
    );
}
