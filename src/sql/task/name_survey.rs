//! Looks for the names of a query in a sample of its sources. A misspelt name would be NULL in each
//! row, or would let a secret pass `EXCLUDE`.

use std::collections::BTreeSet;

use streambus_schemas::{Format, Schema, SchemaId};

use super::Record;
use super::decoder::Decoder;
use crate::expr::Leaf;
use crate::plan::{Label, Operator, Stage};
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
    },
    /// It would mean one field in some records, and another in others.
    #[error(
        "in topic {topic}, {name} would mean the field {one:?} in some records and {other:?} in \
         others; a name in double quotes means only its own spelling"
    )]
    Ambiguous {
        /// The source.
        topic: String,
        /// With its path.
        name: String,
        /// A field that it matches.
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
}

struct SoughtName {
    name: String,
    is_optional: bool,
    /// Whether it keeps a field of `*` from the sink.
    hides: bool,
    /// One of them must have it.
    places: Vec<Place>,
}

/// An object that may have a name.
#[derive(Default)]
struct Place {
    topic: String,
    path: Vec<String>,
    is_found: bool,
    /// Whether a record or a closed schema has shown the object.
    is_known: bool,
    /// Some of its members.
    choices: BTreeSet<String>,
    /// The first two spellings that the name has matched.
    spellings: BTreeSet<String>,
}

impl NameSurvey {
    /// Looks for all fields that the plan reads or hides.
    pub fn new(plan: &Plan) -> NameSurvey {
        let reader = whole_records("");
        NameSurvey {
            plan: plan.clone(),
            names: sought_names(plan),
            decoder: Decoder::new(plan, &reader),
            reader,
        }
    }

    /// Looks only for the names that keep a field of `*` from the sink.
    pub fn of_hidden_names(plan: &Plan) -> NameSurvey {
        let mut survey = NameSurvey::new(plan);
        survey.names.retain(|it| it.hides && !it.is_optional);
        survey
    }

    /// Takes records and schemas of this topic from now on. Returns whether it needs any.
    pub fn turn_to(&mut self, topic: &str) -> bool {
        self.reader = whole_records(topic);
        self.decoder = Decoder::new(&self.plan, &self.reader);
        let mut places = self.names.iter().flat_map(|it| &it.places);
        places.any(|it| it.topic == topic)
    }

    /// As [`crate::Task::add_schema`].
    pub fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>) {
        self.decoder.add_schema(id, schema);
    }

    /// Takes a record. One that can't be decoded shows nothing.
    ///
    /// # Errors
    /// [`Halt::NeedsSchema`].
    pub fn look(&mut self, record: &Record<'_>) -> Result<(), Halt> {
        self.decoder.check_schemas(record)?;
        edition::enter(self.plan.0.version);
        crate::work::begin_row(0);
        let Ok(contents) = self.decoder.decode(record) else {
            return Ok(());
        };
        let mut row = Vec::new();
        let filled = self
            .decoder
            .fill(&self.reader, (record, 0), &contents, &mut row);
        if filled.is_err() {
            return Ok(());
        }
        for SoughtName { name, places, .. } in &mut self.names {
            let own = |it: &&mut Place| self.reader.topic() == Some(&it.topic);
            for place in places.iter_mut().filter(own) {
                let step =
                    |it: Value<'_>, name: &String| it.get(&Value::Text(name.into())).into_owned();
                let object = place.path.iter().fold(row[0].view(), step);
                place.look(&object, name, self.plan.is_exact(name));
            }
        }
        Ok(())
    }

    /// Takes the versions of the topic's schema, the latest first. Only their top is looked at.
    pub fn declare(&mut self, versions: &[Schema]) {
        for (index, schema) in versions.iter().enumerate() {
            let Some((fields, is_closed)) = schema.fields() else {
                continue;
            };
            // Those are the fields of the first message, and a record may be another.
            let is_alone = schema.format() != Format::Protobuf || schema.top_messages().len() == 1;
            for SoughtName { name, places, .. } in &mut self.names {
                let is_exact = self.plan.is_exact(name);
                let is_it =
                    |one: &String| one == name || !is_exact && one.eq_ignore_ascii_case(name);
                let own =
                    |it: &&mut Place| self.reader.topic() == Some(&it.topic) && it.path.is_empty();
                for place in places.iter_mut().filter(own) {
                    place.is_found |= fields.iter().flat_map(|it| &it.names).any(is_it);
                    place.is_known |= index == 0 && is_closed && is_alone;
                    for field in &fields {
                        place.offer(&field.names[0]);
                    }
                }
            }
        }
    }

    /// Whether more of the topic at hand could still show a name.
    pub fn wants_more(&self) -> bool {
        let mut places = self.missing().flat_map(|it| &it.places);
        places.any(|it| self.reader.topic() == Some(&it.topic))
    }

    fn missing(&self) -> impl Iterator<Item = &SoughtName> {
        let required = self.names.iter().filter(|it| !it.is_optional);
        required.filter(|it| it.places.iter().all(|place| !place.is_found))
    }

    /// Returns whether it has found each name. An empty source may still get one.
    ///
    /// # Errors
    /// The first name that is wrong.
    pub fn verdict(&self) -> Result<bool, NameError> {
        let is_absent = |it: &&SoughtName| it.places.iter().all(|place| place.is_known);
        if let Some(SoughtName { name, places, .. }) = self.missing().find(is_absent) {
            let choices: Vec<_> = places[0].choices.iter().map(String::as_str).collect();
            return Err(NameError::Unknown {
                topic: places[0].topic.clone(),
                name: places[0].dotted(name),
                choices: choices.join(", "),
            });
        }
        // In an earlier plan, quotes are no remedy.
        for sought in self.names.iter().filter(|_| self.plan.is_strict()) {
            for place in &sought.places {
                if let [one, other, ..] = Vec::from_iter(&place.spellings)[..] {
                    return Err(NameError::Ambiguous {
                        topic: place.topic.clone(),
                        name: place.dotted(&sought.name),
                        one: brief(one).into(),
                        other: brief(other).into(),
                    });
                }
            }
        }
        Ok(self.missing().next().is_none())
    }
}

impl Place {
    fn look(&mut self, object: &Value<'_>, wanted: &str, is_exact: bool) {
        if object.has_member(wanted) {
            self.is_found = true;
            return self.spell(wanted);
        }
        let is_object = object.each_member(|name, _| {
            self.offer(name);
            if !is_exact && name.eq_ignore_ascii_case(wanted) {
                self.spell(name);
            }
        });
        self.is_known |= is_object.is_some();
        self.is_found |= !is_exact && object.has_member_like(wanted);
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

    fn dotted(&self, name: &str) -> String {
        let names = self.path.iter().map(String::as_str).chain([name]);
        brief(&names.collect::<Vec<_>>().join(".")).into()
    }
}

fn whole_records(topic: &str) -> Stage {
    Stage {
        leaves: vec![Leaf::Object],
        ..Stage::new(Operator::Read(topic.to_owned()))
    }
}

/// The hidden names come first, because a mistake in them costs most.
fn sought_names(plan: &Plan) -> Vec<SoughtName> {
    let (options, columns) = (&plan.0.options, &plan.result().1.columns);
    let place = |stage: usize, path: &[String]| Place {
        topic: plan.stages()[stage].topic().unwrap_or_default().to_owned(),
        path: path.to_vec(),
        ..Place::default()
    };
    let masks = plan.0.masks.iter().map(|mask| SoughtName {
        name: mask.name.clone(),
        is_optional: mask
            .places
            .iter()
            .any(|it| options.is_optional(&it.1, &mask.name)),
        hides: true,
        places: mask.places.iter().map(|it| place(it.0, &it.1)).collect(),
    });
    let has_star = columns.iter().any(|it| matches!(it.label, Label::Star(_)));
    let fields = plan.0.fields.iter().map(|field| {
        let is_column = columns.iter().any(|it| it.is_called(&field.name));
        SoughtName {
            name: field.name.clone(),
            is_optional: field.has_fallback || options.is_optional(&field.path, &field.name),
            // `*, md5("Card") AS "Card"` leaves the field `card` in `*`.
            hides: has_star && is_column && plan.is_exact(&field.name),
            places: vec![place(field.stage, &field.path)],
        }
    });
    masks.chain(fields).collect()
}
