//! The validator of the broker, with a registry in memory.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use streambus_proto::records::{BatchBuilder, BatchView, Codec, Header, NewRecord};
use streambus_proto::validation::{
    CoreValidator, NameStrategy, PartValidation, RecordVerdict, RegistryUnavailable,
    TopicValidation, ValidationMode,
};

use super::parsed;
use crate::{Catalog, Format, Registered, SchemaId, VALUE_HEADER, validators};

/// Has one schema, with the id 7 and with any GUID.
struct OneSchema {
    subjects: Mutex<Vec<String>>,
    deletions: AtomicU64,
    look_ups: AtomicU64,
}

impl Catalog for OneSchema {
    fn deletions(&self) -> u64 {
        self.deletions.load(Relaxed)
    }

    fn find(
        &self,
        context: &str,
        id: SchemaId,
        _: bool,
    ) -> Pin<Box<dyn Future<Output = Result<Option<Registered>, RegistryUnavailable>> + Send>> {
        assert_eq!(context, ".");
        self.look_ups.fetch_add(1, Relaxed);
        let text =
            "syntax = \"proto3\"; package p; message A { repeated string s = 1; } message B {}";
        Box::pin(std::future::ready(match id {
            SchemaId::Number(0) => Err(RegistryUnavailable {
                reason: "no leader".to_owned(),
            }),
            SchemaId::Number(7) | SchemaId::Guid(_) => Ok(Some(Registered {
                schema: Ok(parsed(Format::Protobuf, text)),
                subjects: self.subjects.lock().unwrap().clone(),
            })),
            SchemaId::Number(_) => Ok(None),
        }))
    }
}

fn core(subjects: &[&str]) -> (Arc<OneSchema>, Rc<dyn CoreValidator>) {
    let catalog = Arc::new(OneSchema {
        subjects: Mutex::new(subjects.iter().map(|one| (*one).to_owned()).collect()),
        deletions: AtomicU64::new(0),
        look_ups: AtomicU64::new(0),
    });
    (catalog.clone(), validators(catalog).for_core())
}

/// Checks one record as the broker does. Keys and values have the same rule.
fn checked(
    core: &Rc<dyn CoreValidator>,
    mode: ValidationMode,
    strategy: NameStrategy,
    record: &NewRecord<'_>,
) -> String {
    let rule = PartValidation { mode, strategy };
    let topic = TopicValidation {
        topic: "t".to_owned(),
        context: ".".to_owned(),
        key: rule,
        value: rule,
    };
    let validator = Rc::clone(core).begin(Rc::new(topic));
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(record);
    let bytes = builder.build();
    let batch = BatchView::produced(&bytes).unwrap();
    let record = batch
        .records_in(batch.body())
        .unwrap()
        .next()
        .unwrap()
        .unwrap();
    for _ in 0..3 {
        match validator.check(&record) {
            RecordVerdict::Valid(_) => return "valid".to_owned(),
            RecordVerdict::Invalid(why) => return why,
            RecordVerdict::Slow(check) => {
                return format!("slow: {}", check().err().unwrap_or_default());
            }
            RecordVerdict::Unknown => {}
        }
        let mut look_up = Rc::clone(&validator).look_up();
        if let Poll::Ready(Err(why)) = look_up
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            return format!("later: {why}");
        }
    }
    panic!("the look-ups do not end")
}

fn value(bytes: &[u8]) -> NewRecord<'_> {
    NewRecord {
        value: Some(bytes),
        ..NewRecord::default()
    }
}

#[test]
fn each_mode_and_strategy_gives_its_verdict() {
    use NameStrategy::{Record, Topic, TopicRecord};
    use ValidationMode::{Id, Off, Payload};
    let (_, core) = core(&["t-value", "p.A", "t-p.B"]);
    let first = b"\0\0\0\0\x07\0";
    let second = b"\0\0\0\0\x07\x02\x02";
    let broken = b"\0\0\0\0\x07\0\x08\x01";
    let long = [&first[..], &b"\x0a\0".repeat(20_000)].concat();
    let long_and_broken = [&long[..], b"\x0a"].concat();
    let guid = [1; 17];
    let headers = [Header {
        key: VALUE_HEADER.as_bytes(),
        value: Some(&guid),
    }];
    for (mode, strategy, record, wanted) in [
        (Off, Topic, value(b"text"), "valid"),
        (Payload, Topic, NewRecord::default(), "valid"),
        (Id, Topic, value(b"text"), "the value names no schema"),
        (
            Id,
            Topic,
            value(b"\0\0\0\0\x08"),
            "schema 8, which is not registered",
        ),
        (Id, Topic, value(b"\0\0\0\0\0"), "later: no leader"),
        (Id, Topic, value(broken), "valid"),
        (
            Payload,
            Topic,
            value(broken),
            "the value does not fit schema 7: at /s:",
        ),
        (
            Payload,
            Topic,
            NewRecord {
                headers: &headers,
                ..value(b"\x0a\0")
            },
            "valid",
        ),
        (
            Id,
            Topic,
            NewRecord {
                key: Some(first),
                ..value(first)
            },
            "under the subject `t-key`",
        ),
        (Id, Record, value(first), "valid"),
        (Id, Record, value(second), "under the subject `p.B`"),
        (Id, TopicRecord, value(first), "under the subject `t-p.A`"),
        (Id, TopicRecord, value(second), "valid"),
        (Payload, Topic, value(&long), "slow: "),
        (
            Payload,
            Topic,
            value(&long_and_broken),
            "slow: the value does not fit",
        ),
    ] {
        let found = checked(&core, mode, strategy, &record);
        assert!(
            found.contains(wanted),
            "{mode:?} {strategy:?}: {found}, not {wanted}"
        );
    }
}

#[test]
fn the_cache_follows_new_subjects_and_deletes() {
    let (catalog, core) = core(&["other"]);
    let is_valid = || {
        checked(
            &core,
            ValidationMode::Id,
            NameStrategy::Topic,
            &value(b"\0\0\0\0\x07"),
        ) == "valid"
    };
    assert!(!is_valid());
    catalog.subjects.lock().unwrap().push("t-value".to_owned());
    assert!(is_valid());
    let look_ups = catalog.look_ups.load(Relaxed);
    assert!(is_valid());
    assert_eq!(catalog.look_ups.load(Relaxed), look_ups);
    catalog.subjects.lock().unwrap().pop();
    catalog.deletions.fetch_add(1, Relaxed);
    assert!(!is_valid());
}
