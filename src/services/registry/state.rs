//! What the records of `_schemas` add up to.
//!
//! [`State::apply`] takes any sequence of records: what compaction has left, and schemas that we
//! would refuse today. So it parses no schema and follows no reference.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::{Map, Value};
use streambus_proto::ids::Offset;
use streambus_schemas::{Guid, Schema};

use crate::record::{
    Content, DeletionValue, HighestIds, Key, Mode, ModeValue, SchemaValue, StoredRecord, from_json,
};
use crate::subject::{self, ANY_CONTEXT, DEFAULT_CONTEXT};

/// The most text of the schemas that stay parsed. A parsed one takes about ten times as much.
const PARSED_BYTES_MAX: usize = 4 << 20;
/// What a parsed schema counts at least.
const PARSED_BYTES_MIN: usize = 2 << 10;

/// In the record of the highest ids, from cluster version 3: the least that each context has.
pub(crate) const EVERY_CONTEXT: &str = "*";

/// A subject and one of its versions.
pub(crate) type Place = (Arc<str>, i32);
/// The settings of one scope, by their names in the topic.
pub(crate) type Settings = Map<String, Value>;

/// A version of a subject.
#[derive(Debug, Clone)]
pub(crate) struct Version {
    pub(crate) id: i32,
    pub(crate) is_deleted: bool,
    pub(crate) content: Arc<Content>,
}

/// A space of ids.
#[derive(Debug, Default)]
pub(crate) struct Context {
    /// No id up to this one is given again.
    pub(crate) highest_id: i32,
    /// Whether the record of the highest ids has it.
    pub(crate) is_marked: bool,
    /// Whether it has a record of its own.
    pub(crate) is_stored: bool,
    uses: BTreeSet<(i32, Arc<str>, i32)>,
    /// The ids by their hash, and by their stored GUID if that is another.
    guids: BTreeSet<(Guid, i32)>,
}

#[derive(Debug, Default)]
struct ParsedSchemas {
    by_id: HashMap<(String, i32), Schema>,
    bytes: usize,
}

/// All subjects and settings.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// None is empty.
    subjects: BTreeMap<Arc<str>, BTreeMap<i32, Version>>,
    contexts: BTreeMap<String, Context>,
    configs: HashMap<String, Settings>,
    modes: HashMap<String, Mode>,
    /// Subjects with a record of a soft delete.
    deleted_subjects: BTreeSet<String>,
    /// The versions that refer to a version.
    referrers: HashMap<(String, i32), BTreeSet<Place>>,
    /// The bytes of keys that another registry has spelled differently.
    spellings: HashMap<Key, Vec<Vec<u8>>>,
    /// Of each subject, the highest version whose record cannot be read.
    unreadable: HashMap<String, i32>,
    parsed: Mutex<ParsedSchemas>,
    version_count: usize,
    text_bytes: usize,
    deletions: u64,
    /// The offset of the last record.
    pub(crate) last_offset: Option<Offset>,
    /// See [`HighestIds::sources`].
    pub(crate) skipped_sources: BTreeSet<(String, bool)>,
}

impl State {
    /// Applies the next record.
    ///
    /// # Errors
    /// Why the record cannot be read. The state stays usable.
    pub(crate) fn apply(&mut self, record: &StoredRecord) -> Result<(), String> {
        let Some(key) = Key::read(&record.key)? else {
            return Ok(());
        };
        // Karapace writes an empty value for none.
        let value = record.value.as_deref().filter(|value| !value.is_empty());
        if key.bytes() != record.key {
            let known = self.spellings.entry(key.clone()).or_default();
            known.retain(|other| *other != record.key);
            known.extend(value.map(|_| record.key.clone()));
            if known.is_empty() {
                self.spellings.remove(&key);
            }
        }
        if let Some(value) = value {
            return self.put(key, value);
        }
        match key {
            Key::Schema(subject, version) => self.remove_version(&subject, version),
            Key::Config(scope) => self.set_config(scope, None),
            Key::Mode(scope) => drop(self.modes.remove(&scope)),
            Key::Deletion(subject) => drop(self.deleted_subjects.remove(&subject)),
            Key::Context(name) => self.context_mut(&name).is_stored = false,
            Key::HighestIds => {}
        }
        Ok(())
    }

    fn put(&mut self, key: Key, value: &[u8]) -> Result<(), String> {
        match key {
            Key::Schema(subject, version) => match from_json(value) {
                Ok(value) => self.put_version(&subject, version, value),
                Err(why) => {
                    self.reserve(subject, version, value);
                    return Err(why);
                }
            },
            Key::Config(scope) => {
                let mut settings: Settings = from_json(value)?;
                settings.retain(|name, value| {
                    !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str())
                });
                self.set_config(scope, Some(settings));
            }
            Key::Mode(scope) => {
                self.modes
                    .insert(scope, from_json::<ModeValue>(value)?.mode);
            }
            Key::Deletion(subject) => {
                let last = from_json::<DeletionValue>(value)?.version;
                if let Some(versions) = self.subjects.get_mut(&*subject) {
                    for (_, version) in versions.range_mut(..=last) {
                        version.is_deleted = true;
                    }
                }
                self.deleted_subjects.insert(subject);
                self.deletions += 1;
            }
            Key::Context(name) => self.context_mut(&name).is_stored = true,
            Key::HighestIds => {
                let HighestIds {
                    highest_ids,
                    sources,
                } = from_json(value)?;
                self.skipped_sources = sources;
                for (name, id) in highest_ids {
                    let context = self.context_mut(&name);
                    (context.highest_id, context.is_marked) = (context.highest_id.max(id), true);
                }
            }
        }
        Ok(())
    }

    fn set_config(&mut self, scope: String, settings: Option<Settings>) {
        // Whoever has cached what an alias leads to must forget it.
        self.deletions += u64::from(self.alias(&scope).is_some());
        match settings {
            Some(settings) => self.configs.insert(scope, settings),
            None => self.configs.remove(&scope),
        };
    }

    /// Keeps the id and the number of a version that only another registry can read.
    fn reserve(&mut self, subject: String, version: i32, value: &[u8]) {
        let id = from_json::<Value>(value)
            .ok()
            .and_then(|it| it["id"].as_i64());
        let id = id.and_then(|id| i32::try_from(id).ok()).unwrap_or(0);
        let context = self.context_mut(subject::context_of(&subject));
        context.highest_id = context.highest_id.max(id);
        let highest = self.unreadable.entry(subject).or_default();
        *highest = version.max(*highest);
    }

    fn context_mut(&mut self, name: &str) -> &mut Context {
        self.contexts.entry(name.to_owned()).or_default()
    }

    fn put_version(&mut self, subject: &str, number: i32, value: SchemaValue) {
        self.remove_version(subject, number);
        let id = value.id;
        let is_deleted = value.deleted.unwrap_or(false);
        let (content, hash) = value.into_content();
        let home = subject::context_of(subject);
        let shared = self
            .content(home, id)
            .filter(|known| known.equals(&content));
        let content = shared.cloned().unwrap_or_else(|| Arc::new(content));
        let known = self.subjects.get_key_value(subject);
        let name: Arc<str> = known.map_or_else(|| subject.into(), |(name, _)| Arc::clone(name));
        for reference in &content.references {
            let target = (
                subject::qualified(home, &reference.subject),
                reference.version,
            );
            let referrers = self.referrers.entry(target).or_default();
            referrers.insert((Arc::clone(&name), number));
        }
        let space = self.context_mut(home);
        space.highest_id = space.highest_id.max(id);
        space.uses.insert((id, Arc::clone(&name), number));
        space.guids.extend([(hash, id), (content.guid, id)]);
        self.version_count += 1;
        self.text_bytes += content.text.len();
        let version = Version {
            id,
            is_deleted,
            content,
        };
        self.subjects
            .entry(name)
            .or_default()
            .insert(number, version);
    }

    fn remove_version(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else {
            return;
        };
        let Some(Version { id, content, .. }) = versions.remove(&number) else {
            return;
        };
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        let (home, place): (_, Place) = (subject::context_of(subject), (subject.into(), number));
        for reference in &content.references {
            let target = (
                subject::qualified(home, &reference.subject),
                reference.version,
            );
            if let Some(referrers) = self.referrers.get_mut(&target) {
                referrers.remove(&place);
                if referrers.is_empty() {
                    self.referrers.remove(&target);
                }
            }
        }
        self.context_mut(home).uses.remove(&(id, place.0, number));
        if self.content(home, id).is_none() {
            let guids = &mut self.context_mut(home).guids;
            guids.remove(&(content.guid, id));
            guids.remove(&(content.hash(), id));
        }
        self.version_count -= 1;
        self.text_bytes -= content.text.len();
        self.deletions += 1;
        // A parsed schema holds those that it refers to.
        *self.parsed_schemas() = ParsedSchemas::default();
    }

    /// The records that remove a key, in each spelling that the topic has.
    pub(crate) fn tombstones(&self, key: &Key) -> impl Iterator<Item = StoredRecord> + use<> {
        let others = self.spellings.get(key).cloned().unwrap_or_default();
        let keys = others.into_iter().chain([key.bytes()]);
        keys.map(|key| StoredRecord { key, value: None })
    }

    /// The versions of a subject, the oldest first.
    pub(crate) fn versions<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = (i32, &'a Version)> + use<'a> {
        let all = self.subjects.get(subject).into_iter().flatten();
        all.map(|(number, version)| (*number, version))
    }

    /// Those that are not deleted.
    pub(crate) fn live_versions<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = (i32, &'a Version)> + use<'a> {
        self.versions(subject)
            .filter(|(_, version)| !version.is_deleted)
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        self.subjects.get(subject)?.get(&number)
    }

    /// The highest number that a version of the subject has, or 0.
    pub(crate) fn highest_version(&self, subject: &str) -> i32 {
        let read = self.versions(subject).next_back().map(|(number, _)| number);
        read.max(self.unreadable.get(subject).copied()).unwrap_or(0)
    }

    /// The subjects that begin with a prefix in its context, sorted.
    pub(crate) fn subjects<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let anywhere = prefix.strip_prefix(ANY_CONTEXT);
        let start = if anywhere.is_some() { "" } else { prefix };
        let rest = self
            .subjects
            .range::<str, _>((Bound::Included(start), Bound::Unbounded));
        let names = rest.map(|(name, _)| &**name);
        let names = names.take_while(move |name| name.starts_with(start));
        names.filter(move |name| match anywhere {
            Some(prefix) => subject::split(name).1.starts_with(prefix),
            None => subject::context_of(name) == subject::context_of(prefix),
        })
    }

    /// All contexts that ever had an id or a record, sorted.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = (&str, &Context)> {
        self.contexts
            .iter()
            .map(|(name, context)| (&**name, context))
    }

    pub(crate) fn context(&self, name: &str) -> Option<&Context> {
        self.contexts.get(name)
    }

    /// A new schema of this context gets an id above this one.
    pub(crate) fn highest_id(&self, context: &str) -> i32 {
        let of = |name| self.context(name).map_or(0, |it| it.highest_id);
        of(context).max(of(EVERY_CONTEXT))
    }

    /// Whether a context is listed.
    pub(crate) fn has_context(&self, name: &str) -> bool {
        let is_used = |context: &Context| context.is_stored || !context.uses.is_empty();
        name == DEFAULT_CONTEXT || self.context(name).is_some_and(is_used)
    }

    /// The subjects and versions that have an id, sorted.
    pub(crate) fn uses<'a>(
        &'a self,
        context: &str,
        id: i32,
    ) -> impl Iterator<Item = (&'a str, i32, &'a Version)> + use<'a> {
        let rest = self.context(context).into_iter();
        let rest =
            rest.flat_map(move |context| context.uses.range((id, Arc::from(""), i32::MIN)..));
        let places = rest.take_while(move |(other, ..)| *other == id);
        places
            .filter_map(|(_, name, number)| Some((&**name, *number, self.version(name, *number)?)))
    }

    pub(crate) fn content(&self, context: &str, id: i32) -> Option<&Arc<Content>> {
        let (.., version) = self.uses(context, id).next()?;
        Some(&version.content)
    }

    /// The ids of a context that have a GUID, the lowest first.
    pub(crate) fn ids<'a>(
        &'a self,
        context: &str,
        guid: Guid,
    ) -> impl Iterator<Item = i32> + use<'a> {
        let all = self.context(context).into_iter();
        let all =
            all.flat_map(move |context| context.guids.range((guid, i32::MIN)..=(guid, i32::MAX)));
        all.map(|(_, id)| *id)
    }

    /// The versions that refer to a version.
    pub(crate) fn referrers(&self, subject: &str, number: i32) -> Vec<(&str, &Version)> {
        let places = self.referrers.get(&(subject.to_owned(), number));
        let places = places.into_iter().flatten();
        let found =
            places.filter_map(|(name, number)| Some((&**name, self.version(name, *number)?)));
        found.collect()
    }

    /// The settings that a scope has itself.
    pub(crate) fn config(&self, scope: &str) -> Option<&Settings> {
        self.configs.get(scope)
    }

    /// The subject that an alias leads to.
    pub(crate) fn alias(&self, name: &str) -> Option<String> {
        let target = self.config(name)?.get("alias")?.as_str()?;
        (!target.is_empty()).then(|| subject::qualified(subject::context_of(name), target))
    }

    /// All aliases, with the subjects that they lead to.
    pub(crate) fn aliases(&self) -> impl Iterator<Item = (&str, String)> {
        let names = self.configs.keys();
        names.filter_map(|name| Some((&**name, self.alias(name)?)))
    }

    /// The mode that a scope has itself.
    pub(crate) fn mode(&self, scope: &str) -> Option<Mode> {
        self.modes.get(scope).copied()
    }

    pub(crate) fn has_deletion(&self, subject: &str) -> bool {
        self.deleted_subjects.contains(subject)
    }

    /// Grows whenever a version or an alias is deleted or replaced.
    pub(crate) fn deletions(&self) -> u64 {
        self.deletions
    }

    pub(crate) fn subject_count(&self) -> usize {
        self.subjects.len()
    }

    pub(crate) fn version_count(&self) -> usize {
        self.version_count
    }

    /// The versions, settings and modes together, and the bytes of the versions' texts.
    pub(crate) fn size(&self) -> (usize, usize) {
        let entries = self.version_count + self.configs.len() + self.modes.len();
        (entries, self.text_bytes)
    }

    /// The parsed schema of an id, if it was used lately. Otherwise `parse` returns it, with the
    /// bytes of its text and of those that it refers to.
    pub(crate) fn parsed<E>(
        &self,
        context: &str,
        id: i32,
        parse: impl FnOnce() -> Result<(Schema, usize), E>,
    ) -> Result<Schema, E> {
        let key = (context.to_owned(), id);
        if let Some(known) = self.parsed_schemas().by_id.get(&key) {
            return Ok(known.clone());
        }
        let (schema, bytes) = parse()?;
        let mut parsed = self.parsed_schemas();
        if parsed.bytes > PARSED_BYTES_MAX {
            *parsed = ParsedSchemas::default();
        }
        parsed.bytes += bytes.max(PARSED_BYTES_MIN);
        parsed.by_id.insert(key, schema.clone());
        Ok(schema)
    }

    fn parsed_schemas(&self) -> MutexGuard<'_, ParsedSchemas> {
        self.parsed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
