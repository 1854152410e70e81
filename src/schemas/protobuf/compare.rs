//! Whether one Protobuf schema reads the data of another. Fields are matched by number.

use std::collections::{HashSet, VecDeque};

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::ProtobufSchema;
use crate::Incompatibility;
use crate::compatibility::{FINDINGS_MAX, Roles};
use crate::error::extended;

impl ProtobufSchema {
    /// Why this schema cannot read all data of `writer`.
    pub(crate) fn reads(&self, writer: &ProtobufSchema, roles: Roles) -> Vec<Incompatibility> {
        let mut matching = Matching {
            roles,
            open: VecDeque::new(),
            seen: HashSet::new(),
            found: Vec::new(),
        };
        let ours = self.file.package_name();
        let theirs = writer.file.package_name();
        if ours != theirs {
            let Roles { reader, writer } = roles;
            let message =
                format!("the package is `{ours}` in {reader}, and `{theirs}` in {writer}");
            matching.report("PACKAGE_CHANGED", "/package".to_owned(), message);
            return matching.found;
        }
        let mut declared: VecDeque<_> = writer.file.messages().collect();
        while let Some(theirs) = declared.pop_front() {
            let name = theirs.full_name();
            if let Some(ours) = self.file.parent_pool().get_message_by_name(name) {
                declared.extend(theirs.child_messages().filter(|one| !one.is_map_entry()));
                matching.enqueue(ours, theirs);
            } else {
                let Roles { reader, writer } = roles;
                let message = format!("{reader} lacks the message `{name}` of {writer}");
                matching.report("MESSAGE_REMOVED", extended("", name), message);
            }
        }
        while let Some((ours, theirs)) = matching.open.pop_front() {
            matching.messages(&ours, &theirs);
        }
        matching.found
    }
}

struct Matching {
    roles: Roles,
    /// The reader's and the writer's messages that are still to compare.
    open: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    seen: HashSet<(String, String)>,
    found: Vec<Incompatibility>,
}

impl Matching {
    fn report(&mut self, rule: &'static str, path: String, message: String) {
        if self.found.len() < FINDINGS_MAX {
            self.found.push(Incompatibility {
                rule,
                path,
                message,
            });
        }
    }

    fn enqueue(&mut self, ours: MessageDescriptor, theirs: MessageDescriptor) {
        if self
            .seen
            .insert((ours.full_name().to_owned(), theirs.full_name().to_owned()))
        {
            self.open.push_back((ours, theirs));
        }
    }

    fn messages(&mut self, ours: &MessageDescriptor, theirs: &MessageDescriptor) {
        let Roles { reader, writer } = self.roles;
        for field in ours.fields() {
            let number = field.number();
            let written = theirs.get_field(field.number());
            if field.is_required() && !written.as_ref().is_some_and(FieldDescriptor::is_required) {
                let message = format!("{reader} requires field {number}, and {writer} does not");
                self.report("REQUIRED_FIELD_ADDED", path(&field), message);
            }
            if let Some(written) = written {
                self.fields(&field, &written);
            }
        }
        let our_oneofs: HashSet<_> = ours.oneofs().map(|oneof| oneof.name().to_owned()).collect();
        for field in theirs.fields() {
            let number = field.number();
            let read = ours.get_field(field.number());
            if field.is_required() && read.is_none() {
                let message = format!("{writer} requires field {number}, and {reader} lacks it");
                self.report("REQUIRED_FIELD_REMOVED", path(&field), message);
            }
            let Some(oneof) = real_oneof(&field).filter(|one| our_oneofs.contains(one.name()))
            else {
                continue;
            };
            if read
                .as_ref()
                .and_then(real_oneof)
                .is_none_or(|one| one.name() != oneof.name())
            {
                let name = oneof.name();
                let message = format!(
                    "the oneof `{name}` has field {number} in {writer}, and not in {reader}"
                );
                self.report("ONEOF_FIELD_REMOVED", path(&field), message);
            }
        }
        for oneof in ours.oneofs() {
            self.oneof(&oneof, theirs);
        }
    }

    /// The reader keeps only one field of a oneof, so the writer must not be able to set two.
    fn oneof(&mut self, ours: &OneofDescriptor, theirs: &MessageDescriptor) {
        let mut written = ours
            .fields()
            .filter_map(|field| theirs.get_field(field.number()));
        let Some(first) = written.next() else {
            return;
        };
        let home = real_oneof(&first);
        let Some(other) = written.find(|field| home.is_none() || real_oneof(field) != home) else {
            return;
        };
        let rule = match (home, real_oneof(&other)) {
            (None, None) => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
            _ => "FIELD_MOVED_TO_EXISTING_ONEOF",
        };
        let Roles { reader, writer } = self.roles;
        let first = first.number();
        let other = other.number();
        let message = format!(
            "{writer} can set both fields {first} and {other}, and the oneof of {reader} keeps only one"
        );
        self.report(
            rule,
            extended(&extended("", theirs.full_name()), ours.name()),
            message,
        );
    }

    fn fields(&mut self, ours: &FieldDescriptor, theirs: &FieldDescriptor) {
        let read = ours.kind();
        let written = theirs.kind();
        let rule = match (&read, &written) {
            _ if ours.is_group() != theirs.is_group() => "FIELD_KIND_CHANGED",
            (Kind::Message(read), Kind::Message(written)) => {
                // The name of a map's entry follows the name of its field, which may change.
                let is_map = read.is_map_entry() && written.is_map_entry();
                if is_map || read.full_name() == written.full_name() {
                    return self.enqueue(read.clone(), written.clone());
                }
                "FIELD_NAMED_TYPE_CHANGED"
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if family(&read) != family(&written) => "FIELD_SCALAR_KIND_CHANGED",
            (Kind::String | Kind::Bytes, _) => return,
            // Repeated numbers may be packed, which a single field cannot read. Confluent also
            // refuses the other direction, if the single field has a label.
            _ if theirs.is_list() && !ours.is_list() || ours.is_list() && has_label(theirs) => {
                "FIELD_NUMERIC_LABEL_CHANGED"
            }
            _ => return,
        };
        let Roles { reader, writer } = self.roles;
        let number = ours.number();
        let read = type_name(ours);
        let written = type_name(theirs);
        let message =
            format!("field {number} is `{read}` in {reader}, and `{written}` in {writer}");
        self.report(rule, path(ours), message);
    }
}

/// The oneof of a field, unless it only stands for `optional`.
fn real_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field
        .containing_oneof()
        .filter(|_| !field.field_descriptor_proto().proto3_optional())
}

/// Whether a field is `optional` or `required`.
fn has_label(field: &FieldDescriptor) -> bool {
    field.supports_presence() && real_oneof(field).is_none()
}

/// Types of one family have the same encoding.
fn family(kind: &Kind) -> &'static str {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            "varint"
        }
        Kind::Sint32 | Kind::Sint64 => "zigzag",
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64",
        Kind::String | Kind::Bytes => "bytes",
        Kind::Float => "float",
        Kind::Double => "double",
        Kind::Message(_) => "message",
    }
}

fn type_name(field: &FieldDescriptor) -> String {
    let label = if field.is_list() { "repeated " } else { "" };
    format!("{label}{:?}", field.kind())
}

fn path(field: &FieldDescriptor) -> String {
    extended(
        &extended("", field.parent_message().full_name()),
        field.name(),
    )
}
