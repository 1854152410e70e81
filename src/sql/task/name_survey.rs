//! Looks for the names of a query in a sample of its sources. A misspelt name would be NULL in each
//! row, or would let a secret pass `EXCLUDE`.

use std::collections::BTreeSet;

use streambus_schemas::{Format, Schema, SchemaId};

use super::Record;
use super::decoder::Decoder;
use crate::expr::Leaf;
use crate::names::{NameUse, Place, Sighting, each_at};
use crate::plan::{Operator, Stage};
use crate::values::{Value, brief, edition};
use crate::{Halt, Plan};

/// An error lists this many fields.
const CHOICES_MAX: usize = 30;

/// Why a name of a query can't be what its author means.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// Neither a schema nor a sampled record has it.
    #[error(
        "topic {topic} has no field {name:?} in a schema or in a sample of its records; choose from \
         {choices}, write text in single quotes, or for a rare field add \
         WITH (optional_fields = '{name}')"
    )]
    Unknown {
        /// The source.
        topic: String,
        /// With its path.
        name: String,
        /// The fields beside it, with commas between them.
        choices: String,
        /// Whether the name should keep a field of `*` from the sink.
        hides: bool,
    },
    /// It would mean one field in some records, and another in others.
    #[error(
        "in topic {topic}, {name} would mean {one} in some records and {other} in others; a name \
         in double quotes means only its own spelling"
    )]
    Ambiguous {
        /// The source.
        topic: String,
        /// With its path.
        name: String,
        /// A field that it matches, in words.
        one: String,
        /// Another.
        other: String,
    },
}

/// Gathers what records and schemas say about the names of a plan, one topic after the other.
pub struct NameSurvey {
    plan: Plan,
    names: Vec<SoughtName>,
    /// The topic at hand, as a stage that reads whole records.
    reader: Stage,
    decoder: Decoder,
    /// The schemas that its records have had: each for keys or not, and with a Protobuf message.
    schemas: Vec<(SchemaId, bool, Option<String>)>,
}

struct SoughtName {
    /// Among the names of the plan.
    index: usize,
    /// Whether an earlier survey or a task has found it.
    is_settled: bool,
    /// Whether a task has rows that lack it, and can't wait for another source to have it.
    is_urgent: bool,
    /// One for each of its places.
    findings: Vec<Finding>,
}

/// What is known of a name in one object.
#[derive(Default)]
struct Finding {
    /// A closed schema that lacks the name counts like a record that does.
    seen: Sighting,
    /// Some of the object's members.
    choices: BTreeSet<String>,
    /// The first two spellings that the name has matched.
    spellings: BTreeSet<String>,
}

impl NameSurvey {
    /// Looks for all fields that the plan reads or hides.
    pub fn new(plan: &Plan) -> NameSurvey {
        let reader = Stage::new(Operator::Nothing);
        let sought = |(index, used): (usize, &NameUse)| SoughtName {
            index,
            is_settled: used.is_optional,
            is_urgent: false,
            findings: used.places.iter().map(|_| Finding::default()).collect(),
        };
        NameSurvey {
            plan: plan.clone(),
            names: plan.0.names.iter().enumerate().map(sought).collect(),
            decoder: Decoder::new(plan, &reader),
            reader,
            schemas: Vec::new(),
        }
    }

    /// Begins with what a task of this stage knows. Before plan version 4, it looks only for the
    /// names that keep a field of `*` from the sink.
    pub fn for_task(plan: &Plan, stage: usize, sightings: &[Sighting]) -> NameSurvey {
        let mut survey = NameSurvey::new(plan);
        // A row of an inner join needs a record of each side, so the last task to get one decides.
        let passes_one_side = plan.stages().iter().any(|it| match &it.operator {
            Operator::Join(join) | Operator::Lookup(join) => join.is_outer,
            other => matches!(other, Operator::Union),
        });
        for ((sought, used), seen) in survey.names.iter_mut().zip(&plan.0.names).zip(sightings) {
            let is_shared = used.places.iter().any(|it| it.stage != stage);
            sought.is_settled |= seen.is_found();
            sought.is_urgent =
                seen.has(Sighting::LACKING) && (!is_shared || used.hides && passes_one_side);
            let findings = sought.findings.iter_mut().zip(&used.places);
            for (finding, _) in findings.filter(|it| it.1.stage == stage) {
                finding.seen = *seen;
            }
        }
        let names = &plan.0.names;
        survey
            .names
            .retain(|it| plan.is_strict() || names[it.index].hides);
        survey
    }

    /// Takes records and schemas of this topic from now on. Returns whether it needs any.
    pub fn turn_to(&mut self, topic: &str) -> bool {
        self.reader = Stage::new(Operator::Read(topic.to_owned()));
        let mut leaves = Vec::new();
        self.each_finding(|_, _, place, _| {
            let leaf = if place.is_in_key {
                Leaf::Key
            } else {
                Leaf::Object
            };
            if !leaves.contains(&leaf) {
                leaves.push(leaf);
            }
        });
        self.reader.leaves = leaves;
        self.decoder = Decoder::new(&self.plan, &self.reader);
        self.schemas.clear();
        !self.reader.leaves.is_empty()
    }

    /// Visits each place in the topic at hand, with its name and whether that is exact.
    fn each_finding(&mut self, mut visit: impl FnMut(&str, bool, &Place, &mut Finding)) {
        for sought in &mut self.names {
            let used = &self.plan.0.names[sought.index];
            for (place, finding) in used.places.iter().zip(&mut sought.findings) {
                if self.plan.stages()[place.stage].topic() == self.reader.topic() {
                    visit(&used.name, self.plan.is_exact(&used.name), place, finding);
                }
            }
        }
    }

    /// As [`crate::Task::add_schema`].
    pub fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>) {
        self.decoder.add_schema(id, schema);
    }

    /// Takes a record and its schemas. One that can't be decoded shows nothing.
    ///
    /// # Errors
    /// [`Halt::NeedsSchema`].
    pub fn look(&mut self, record: &Record<'_>) -> Result<(), Halt> {
        self.decoder.check_schemas(record)?;
        edition::enter(self.plan.0.version);
        crate::work::begin_row(0);
        let Some([value, key]) = self.decode(record) else {
            return Ok(());
        };
        self.each_finding(|name, is_exact, place, finding| {
            let whole = if place.is_in_key { &key } else { &value };
            each_at(whole, &place.path, &mut |it| {
                finding.look(it, name, is_exact);
            });
            if place.is_top() && !whole.is_null() {
                finding.seen |= Sighting::LACKING;
            }
        });
        for is_key in [false, true] {
            let Some((framed, schema)) = self.decoder.schema_of(record, is_key) else {
                continue;
            };
            let (schema, used) = (
                schema.clone(),
                (framed.id, is_key, schema.message_of(&framed)),
            );
            if !self.schemas.contains(&used) {
                self.take_schema(&schema, (is_key, used.2.as_deref()), true);
                self.schemas.push(used);
            }
        }
        Ok(())
    }

    /// The value and the key, as far as a name is sought in them.
    fn decode(&self, record: &Record<'_>) -> Option<[Value<'static>; 2]> {
        let contents = self.decoder.decode(record).ok()?;
        let mut row = Vec::new();
        let filled = self
            .decoder
            .fill(&self.reader, (record, 0), &contents, &mut row);
        filled.ok()?;
        Some([Leaf::Object, Leaf::Key].map(|leaf| {
            let slot = self.reader.leaves.iter().position(|it| *it == leaf);
            slot.map_or(Value::Null, |it| row[it].view().into_owned())
        }))
    }

    /// A schema that values of the topic at hand have had.
    pub fn value_schema(&self) -> Option<SchemaId> {
        self.schemas.iter().find(|it| !it.1).map(|it| it.0)
    }

    /// Takes the versions of the schema of the topic's values, the latest first.
    pub fn declare(&mut self, versions: &[Schema]) {
        let of_values = self.schemas.iter().filter(|it| !it.1);
        let messages: BTreeSet<_> = of_values.filter_map(|it| it.2.clone()).collect();
        for (index, schema) in versions.iter().enumerate() {
            for message in &messages {
                self.take_schema(schema, (false, Some(message)), index == 0);
            }
            if messages.is_empty() {
                // That takes the first message, and a record may be another.
                let is_alone =
                    schema.format() != Format::Protobuf || schema.top_messages().len() == 1;
                self.take_schema(schema, (false, None), index == 0 && is_alone);
            }
        }
    }

    fn take_schema(
        &mut self,
        schema: &Schema,
        (is_key, message): (bool, Option<&str>),
        may_refuse: bool,
    ) {
        let Ok(message) = message.map_or(Ok(Vec::new()), |it| schema.message_indexes(it)) else {
            return;
        };
        self.each_finding(|name, is_exact, place, finding| {
            let members = schema.members_at(&message, &place.path);
            let Some(members) = members.filter(|_| place.is_in_key == is_key) else {
                return;
            };
            let is_it = |one: &String| one == name || !is_exact && one.eq_ignore_ascii_case(name);
            if members.names.iter().flatten().any(is_it) {
                finding.seen |= Sighting::CONFIRMED;
            } else if may_refuse && members.is_closed {
                finding.seen |= Sighting::LACKING;
            }
            for names in &members.names {
                finding.offer(&names[0]);
            }
        });
    }

    /// Whether more of the topic at hand could still show a name.
    pub fn wants_more(&self) -> bool {
        let mut places = self.missing().flat_map(|it| &self.used(it).places);
        places.any(|it| self.topic_of(it) == self.reader.topic().unwrap_or_default())
    }

    fn used(&self, sought: &SoughtName) -> &NameUse {
        &self.plan.0.names[sought.index]
    }

    fn topic_of(&self, place: &Place) -> &str {
        self.plan.stages()[place.stage].topic().unwrap_or_default()
    }

    fn missing(&self) -> impl Iterator<Item = &SoughtName> {
        self.names.iter().filter(|it| !it.is_found())
    }

    /// For each name of the plan, whether it is confirmed, and how `stage` has it spelt.
    pub fn sightings(&self, stage: Option<usize>) -> Vec<Sighting> {
        let mut all = vec![Sighting::default(); self.plan.0.names.len()];
        for sought in self.names.iter().filter(|it| it.is_found()) {
            all[sought.index] = Sighting::CONFIRMED;
            let findings = sought.findings.iter().zip(&self.used(sought).places);
            for (finding, _) in findings.filter(|it| Some(it.1.stage) == stage) {
                all[sought.index] |= finding.seen;
            }
        }
        all
    }

    /// Returns whether it has found each name. An empty source, or an object that is null so far,
    /// may still get one.
    ///
    /// # Errors
    /// The first name that is wrong.
    pub fn verdict(&self) -> Result<bool, NameError> {
        for sought in self.missing() {
            let used = self.used(sought);
            let findings = &sought.findings;
            let is_lacking = |it: &Finding| it.seen.has(Sighting::LACKING);
            if let Some(first) = findings.iter().position(is_lacking)
                && (sought.is_urgent || findings.iter().all(is_lacking))
            {
                return Err(NameError::Unknown {
                    topic: self.topic_of(&used.places[first]).to_owned(),
                    name: brief(&used.places[first].dotted(&used.name)).into(),
                    choices: findings[first].listed_choices(),
                    hides: used.hides,
                });
            }
        }
        // In an earlier plan, quotes are no remedy.
        for sought in self.names.iter().filter(|_| self.plan.is_strict()) {
            let used = self.used(sought);
            for (place, finding) in used.places.iter().zip(&sought.findings) {
                if let Some([one, other]) = finding.two_fields(&used.name) {
                    return Err(NameError::Ambiguous {
                        topic: self.topic_of(place).to_owned(),
                        name: brief(&place.dotted(&used.name)).into(),
                        one,
                        other,
                    });
                }
            }
        }
        Ok(self.missing().next().is_none())
    }
}

impl SoughtName {
    fn is_found(&self) -> bool {
        self.is_settled || self.findings.iter().any(|it| it.seen.is_found())
    }
}

impl Finding {
    fn look(&mut self, object: &Value<'_>, wanted: &str, is_exact: bool) {
        let seen = Sighting::of(object, wanted, is_exact);
        self.seen |= seen;
        if seen == Sighting::OWN_SPELLING {
            return self.spell(wanted);
        }
        object.each_member(|name, _| {
            self.offer(name);
            if !is_exact && name.eq_ignore_ascii_case(wanted) {
                self.spell(name);
            }
        });
    }

    fn spell(&mut self, name: &str) {
        if self.spellings.len() < 2 && !self.spellings.contains(name) {
            self.spellings.insert(name.to_owned());
        }
    }

    fn offer(&mut self, name: &str) {
        if self.choices.len() < CHOICES_MAX {
            self.choices.insert(brief(name).into());
        }
    }

    fn listed_choices(&self) -> String {
        if self.choices.is_empty() {
            return "the fields that DESCRIBE lists".to_owned();
        }
        let choices: Vec<_> = self.choices.iter().map(String::as_str).collect();
        choices.join(", ")
    }

    /// Two fields that the name has matched. A task remembers only that a spelling was another.
    fn two_fields(&self, wanted: &str) -> Option<[String; 2]> {
        let field = |name: &str| format!("the field {:?}", brief(name));
        match Vec::from_iter(&self.spellings)[..] {
            [one, other, ..] => Some([field(one), field(other)]),
            _ if self.seen.is_ambiguous() => {
                Some([field(wanted), "a field in another case".to_owned()])
            }
            _ => None,
        }
    }
}
