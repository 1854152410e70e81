//! Validates produced records for the broker.
//!
//! Each core caches the schemas that it has used, and drops them when the registry deletes any.
//! The cache only ever accepts: a schema or a subject that it lacks is asked of the [`Catalog`]. So
//! a producer can use a schema right after registering it, on any node.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use streambus_proto::records::Record;
use streambus_proto::validation::{
    BatchValidator, CoreValidator, NameStrategy, PartValidation, RecordVerdict,
    RegistryUnavailable, TopicValidation, ValidationMode, Validators,
};

use crate::budget::Budget;
use crate::error::brief;
use crate::{
    Catalog, DataError, Format, Framed, KEY_HEADER, Registered, Schema, SchemaId, VALUE_HEADER,
};

/// The most text of the schemas in one core's cache. A full cache starts over.
const CACHED_BYTES_MAX: usize = 16 << 20;
/// What a cached schema or subject counts besides its text.
const ENTRY_BYTES: usize = 1 << 10;
/// The most different schemas that the records of one batch may name.
const SCHEMAS_PER_BATCH_MAX: usize = 1_000;
/// The most schemas of one look-up. A batch of garbage is refused after the first.
const LOOK_UPS_MAX: usize = 100;

/// The validators of a node whose registry is `catalog`.
pub fn validators(catalog: Arc<dyn Catalog>) -> Arc<dyn Validators> {
    Arc::new(NodeValidators(catalog))
}

struct NodeValidators(Arc<dyn Catalog>);

impl Validators for NodeValidators {
    fn for_core(&self) -> Rc<dyn CoreValidator> {
        Rc::new(CoreCache {
            catalog: Arc::clone(&self.0),
            deletions: Cell::new(0),
            bytes: Cell::new(0),
            by_context: RefCell::default(),
        })
    }
}

struct CoreCache {
    catalog: Arc<dyn Catalog>,
    /// The catalog's count of deletions for which the entries hold.
    deletions: Cell<u64>,
    bytes: Cell<usize>,
    by_context: RefCell<HashMap<String, HashMap<SchemaId, Rc<Registered>>>>,
}

impl CoreCache {
    fn get(&self, context: &str, id: SchemaId) -> Option<Rc<Registered>> {
        self.by_context.borrow().get(context)?.get(&id).cloned()
    }

    fn put(&self, context: &str, id: SchemaId, found: Rc<Registered>) {
        let text = found.schema.as_ref().map_or(0, Schema::source_bytes);
        let bytes = text + ENTRY_BYTES * (1 + found.subjects.len() / 8);
        if self.bytes.get() + bytes > CACHED_BYTES_MAX {
            self.clear();
        }
        self.bytes.set(self.bytes.get() + bytes);
        let mut by_context = self.by_context.borrow_mut();
        by_context
            .entry(context.to_owned())
            .or_default()
            .insert(id, found);
    }

    fn clear(&self) {
        self.by_context.borrow_mut().clear();
        self.bytes.set(0);
    }

    /// Drops all entries if something was deleted. Returns the count of deletions.
    fn refresh(&self) -> u64 {
        let deletions = self.catalog.deletions();
        if self.deletions.replace(deletions) != deletions {
            self.clear();
        }
        deletions
    }
}

impl CoreValidator for CoreCache {
    fn begin(self: Rc<Self>, topic: Rc<TopicValidation>) -> Rc<dyn BatchValidator> {
        self.refresh();
        Rc::new(BatchCheck {
            cache: self,
            topic,
            state: RefCell::default(),
        })
    }
}

struct BatchCheck {
    cache: Rc<CoreCache>,
    topic: Rc<TopicValidation>,
    state: RefCell<BatchState>,
}

#[derive(Default)]
struct BatchState {
    /// The schemas of this batch. The cache may lose them between two passes over the records.
    known: HashMap<SchemaId, Answer>,
    /// The schemas to look up, and whether the registry must catch up first.
    wanted: Vec<(SchemaId, bool)>,
    /// What the previous key and value named. Most batches name only one schema.
    approved: [Option<Approved>; 2],
}

#[derive(Clone)]
struct Answer {
    found: Option<Rc<Registered>>,
    /// Whether it holds all that was registered before the batch came.
    is_fresh: bool,
}

/// A schema that is registered under the subject which the topic requires.
struct Approved {
    id: SchemaId,
    /// The message that gave the subject its name, if the strategy uses one.
    message: Option<Vec<i32>>,
    found: Rc<Registered>,
}

#[derive(Clone, Copy)]
enum Part {
    Key,
    Value,
}

impl Part {
    fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    #[cold]
    fn unfit(self, id: SchemaId, why: &DataError) -> String {
        format!("the {} does not fit schema {id}: {why}", self.name())
    }
}

impl BatchValidator for BatchCheck {
    fn check(&self, record: &Record<'_>) -> RecordVerdict {
        let key = self.part(Part::Key, self.topic.key, record.key, record);
        if matches!(key, RecordVerdict::Invalid(_)) {
            return key;
        }
        match (
            key,
            self.part(Part::Value, self.topic.value, record.value, record),
        ) {
            (RecordVerdict::Valid(key), RecordVerdict::Valid(value)) => {
                RecordVerdict::Valid(key + value)
            }
            (RecordVerdict::Slow(key), RecordVerdict::Slow(value)) => {
                RecordVerdict::Slow(Box::new(|| key().and_then(|()| value())))
            }
            (key, RecordVerdict::Valid(_))
            | (key @ RecordVerdict::Unknown, RecordVerdict::Slow(_)) => key,
            (_, value) => value,
        }
    }

    fn look_up(self: Rc<Self>) -> Pin<Box<dyn Future<Output = Result<(), RegistryUnavailable>>>> {
        Box::pin(async move {
            let wanted = std::mem::take(&mut self.state.borrow_mut().wanted);
            let cache = &self.cache;
            let context = &self.topic.context;
            for (id, fresh) in wanted {
                let deletions = cache.refresh();
                let found = cache.catalog.find(context, id, fresh).await?.map(Rc::new);
                // A delete in between may have outdated the answer.
                if let Some(found) = found.as_ref().filter(|_| cache.refresh() == deletions) {
                    cache.put(context, id, Rc::clone(found));
                }
                let is_fresh = fresh || found.is_none();
                self.state
                    .borrow_mut()
                    .known
                    .insert(id, Answer { found, is_fresh });
            }
            Ok(())
        })
    }
}

impl BatchCheck {
    /// Checks a key or a value. One that is null passes, so tombstones do.
    #[inline]
    fn part(
        &self,
        part: Part,
        rule: PartValidation,
        data: Option<&[u8]>,
        record: &Record<'_>,
    ) -> RecordVerdict {
        match data {
            Some(data) if rule.mode != ValidationMode::Off => self
                .data(part, rule, data, record)
                .unwrap_or_else(|verdict| verdict),
            _ => RecordVerdict::Valid(0),
        }
    }

    fn data(
        &self,
        part: Part,
        rule: PartValidation,
        data: &[u8],
        record: &Record<'_>,
    ) -> Result<RecordVerdict, RecordVerdict> {
        let name = [KEY_HEADER, VALUE_HEADER][part as usize].as_bytes();
        let header = record
            .headers
            .iter()
            .filter(|header| header.key == name)
            .last();
        let framed =
            Framed::split(data, header.and_then(|header| header.value)).map_err(|why| {
                RecordVerdict::Invalid(format!("the {} names no schema: {why}", part.name()))
            })?;
        let id = framed.id;
        let mut work = 1 + record.headers.len();
        let mut state = self.state.borrow_mut();
        let approved = match &mut state.approved[part as usize] {
            Some(approved) if approved.covers(&framed) => approved,
            _ => {
                let approved = self.approve(&mut state, part, rule.strategy, &framed)?;
                work += 20 + approved.found.subjects.len() / 4;
                state.approved[part as usize].insert(approved)
            }
        };
        if rule.mode == ValidationMode::Id {
            return Ok(RecordVerdict::Valid(work));
        }
        let schema = parsed(&approved.found, id)?;
        let invalid = |why: DataError| RecordVerdict::Invalid(part.unfit(id, &why));
        let (message, body) = framed.parts(schema.format()).map_err(invalid)?;
        if let Some((verdict, units)) = schema.validate_briefly(&message, body) {
            return verdict
                .map(|()| RecordVerdict::Valid(work + units))
                .map_err(invalid);
        }
        // Refuses a message that is too large before it is copied.
        Budget::of_message(body.len()).map_err(invalid)?;
        let schema = schema.clone();
        let body = body.to_vec();
        Ok(RecordVerdict::Slow(Box::new(move || {
            schema
                .validate(&message, &body)
                .map_err(|why| part.unfit(id, &why))
        })))
    }

    /// Checks that the schema is registered under the subject that the strategy names.
    fn approve(
        &self,
        state: &mut BatchState,
        part: Part,
        strategy: NameStrategy,
        framed: &Framed<'_>,
    ) -> Result<Approved, RecordVerdict> {
        let id = framed.id;
        let topic = &self.topic.topic;
        let invalid = |why: &str| {
            RecordVerdict::Invalid(format!("the {} names schema {id}, {why}", part.name()))
        };
        if state.known.len() >= SCHEMAS_PER_BATCH_MAX && !state.known.contains_key(&id) {
            let why = format!("and a batch may name only {SCHEMAS_PER_BATCH_MAX} schemas");
            return Err(invalid(&why));
        }
        let cached = || {
            let found = self.cache.get(&self.topic.context, id)?;
            Some(Answer {
                found: Some(found),
                is_fresh: false,
            })
        };
        let Some(answer) = state.known.get(&id).cloned().or_else(cached) else {
            return Err(state.want(id, false));
        };
        state.known.insert(id, answer.clone());
        let found = answer
            .found
            .ok_or_else(|| invalid("which is not registered"))?;
        let mut subject = format!("{topic}-{}", part.name());
        let mut message = None;
        if strategy != NameStrategy::Topic {
            let schema = parsed(&found, id)?;
            let indexes = framed
                .parts(schema.format())
                .ok()
                .map(|(indexes, _)| indexes);
            let name = indexes
                .as_ref()
                .and_then(|indexes| schema.message_name(indexes));
            let name = name.ok_or_else(|| {
                invalid("and no record name in it, which the topic's subject name strategy needs")
            })?;
            subject = if strategy == NameStrategy::Record {
                name.to_owned()
            } else {
                format!("{topic}-{name}")
            };
            message = indexes.filter(|_| schema.format() == Format::Protobuf);
        }
        if found.subjects.contains(&subject) {
            Ok(Approved { id, message, found })
        } else if answer.is_fresh {
            Err(invalid(&format!(
                "which is not registered under the subject `{}`",
                brief(&subject)
            )))
        } else {
            Err(state.want(id, true))
        }
    }
}

impl BatchState {
    fn want(&mut self, id: SchemaId, fresh: bool) -> RecordVerdict {
        if self.wanted.len() < LOOK_UPS_MAX && !self.wanted.contains(&(id, fresh)) {
            self.wanted.push((id, fresh));
        }
        RecordVerdict::Unknown
    }
}

impl Approved {
    #[inline]
    fn covers(&self, framed: &Framed<'_>) -> bool {
        let is_named = |message: &Vec<i32>| {
            framed
                .parts(Format::Protobuf)
                .is_ok_and(|(indexes, _)| indexes == *message)
        };
        self.id == framed.id && self.message.as_ref().is_none_or(is_named)
    }
}

fn parsed(found: &Registered, id: SchemaId) -> Result<&Schema, RecordVerdict> {
    let unreadable =
        |why| RecordVerdict::Invalid(format!("the stored schema {id} cannot be parsed: {why}"));
    found.schema.as_ref().map_err(unreadable)
}
