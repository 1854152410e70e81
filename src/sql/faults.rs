//! What a query of an earlier plan version may get wrong.

use streambus_schemas::{Format, Schema};

use crate::Plan;
use crate::expr::Leaf;
use crate::plan::Stage;
use crate::task::feeds_table;
use crate::values::connect::TypedParts;

impl Plan {
    /// A sentence for each fault that `newest`, the plan of the same text, does not have.
    /// `schemas` are those of the sources, and other queries write the topics in `sinks`.
    pub fn faults(
        &self,
        newest: &Plan,
        schemas: &[(String, Schema)],
        sinks: &[String],
    ) -> Vec<String> {
        let mut faults = Vec::new();
        for (stage, new) in self.stages().iter().zip(newest.stages()) {
            let Some(topic) = stage.topic() else { continue };
            let schema = schemas.iter().find(|it| it.0 == topic).map(|it| &it.1);
            let mut checks = Vec::new();
            if !self.is_faithful() {
                let is_sink = sinks.iter().any(|it| it == topic);
                checks.extend(self.faults_before_3(stage, (newest, new), schema, is_sink));
            }
            checks.extend([
                (
                    feeds_table(self, stage),
                    "chooses between versions with the same time by their arrival",
                ),
                (
                    schema.is_some_and(has_defaults),
                    "reads NULL, and not the default, where a record's Avro schema lacks a field",
                ),
            ]);
            let found = checks.into_iter().filter(|it| it.0);
            faults.extend(found.map(|(_, fault)| format!("in topic {topic}, it {fault}")));
        }
        let names = &newest.result().1.exact_names;
        let twin = |one: &String| {
            names
                .iter()
                .find(|it| *it != one && it.eq_ignore_ascii_case(one))
        };
        if let Some((one, other)) = names.iter().find_map(|one| Some((one, twin(one)?))) {
            faults.push(format!(
                "it may take the fields {one:?} and {other:?} for each other"
            ));
        }
        faults
    }

    /// Whether a stage has each fault that plan version 3 has mended.
    fn faults_before_3(
        &self,
        stage: &Stage,
        (newest, new): (&Plan, &Stage),
        schema: Option<&Schema>,
        is_sink: bool,
    ) -> [(bool, &'static str); 7] {
        let sink = self.result().1;
        let has_connect_types = schema
            .is_some_and(|it| it.has_connect_types() || TypedParts::of_schema(it).is_some())
            || stage.leaves.contains(&Leaf::Field("payload".to_owned()));
        [
            (
                stage.timing().is_some() && is_sink,
                "takes rows for late when the tasks of the writing query interleave",
            ),
            (
                has_connect_types,
                "takes any date or time of Connect or Debezium for milliseconds",
            ),
            (
                new.sends_sequences(),
                "takes a sequence number in ORDER BY for a time",
            ),
            (
                new.leaves.contains(&Leaf::RawKey)
                    && stage.leaves.contains(&Leaf::Key)
                    && (self.is_stateful() || sink.key.is_some()),
                "writes a key that is binary or has a schema as text",
            ),
            (
                sink.headers.is_some() && stage.leaves.contains(&Leaf::Headers),
                "changes the bytes of a header that is not UTF-8",
            ),
            (
                new.leaves.contains(&Leaf::MessageFamily)
                    && schema.is_some_and(|it| it.top_messages().len() > 1),
                "writes each Protobuf message as the first of the sink's schema",
            ),
            (
                self.tombstones(stage) == crate::lineage::Tombstones::Skipped
                    && newest.tombstones(new) != self.tombstones(stage),
                "skips tombstones, so a deleted row stays in the sink",
            ),
        ]
    }
}

/// Whether a default is not null. The registry's text has no spaces.
fn has_defaults(schema: &Schema) -> bool {
    let mut defaults = schema.text().split("\"default\":").skip(1);
    schema.format() == Format::Avro && defaults.any(|it| !it.starts_with("null"))
}
