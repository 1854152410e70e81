//! What a query of an earlier plan version may get wrong.

use streambus_schemas::Schema;

use crate::Plan;
use crate::expr::Leaf;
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
        let (mut faults, sink) = (Vec::new(), self.result().1);
        for (stage, new) in self.stages().iter().zip(newest.stages()) {
            let Some(topic) = stage.topic() else { continue };
            let schema = schemas.iter().find(|it| it.0 == topic).map(|it| &it.1);
            let has_connect_types = schema
                .is_some_and(|it| it.has_connect_types() || TypedParts::of_schema(it).is_some())
                || stage.leaves.contains(&Leaf::Field("payload".to_owned()));
            let checks = [
                (
                    stage.timing().is_some() && sinks.iter().any(|it| it == topic),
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
            ];
            let found = checks.into_iter().filter(|it| it.0);
            faults.extend(found.map(|(_, fault)| format!("in topic {topic}, it {fault}")));
        }
        faults
    }
}
