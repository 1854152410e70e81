//! Prints a Protobuf file in the layout of Confluent's registry, on which GUIDs depend.
//!
//! A block has sections in a fixed order, with an empty line between them. Messages keep their
//! order, also when normalized, because records select them by index.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, Kind, ServiceDescriptor};

use super::options::{self, indented, options_of, quoted};
use super::{is_implied, joined};

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// The numbers of the fields of `descriptor.proto` that make up a position's path.
const FILE_MESSAGES: i32 = 4;
const FILE_ENUMS: i32 = 5;
const FILE_SYNTAX: i32 = 12;
const MESSAGE_MESSAGES: i32 = 3;
const MESSAGE_ENUMS: i32 = 4;
/// Those of reserved numbers. Reserved names have the next number.
const MESSAGE_RESERVED: i32 = 9;
const ENUM_RESERVED: i32 = 4;

/// The text of a file. With the pool that has resolved the file, the text is normalized.
pub(super) fn print(file: &FileDescriptorProto, resolved: Option<&DescriptorPool>) -> String {
    let mut starts: HashMap<_, Vec<_>> = HashMap::new();
    for location in file.source_code_info.iter().flat_map(|info| &info.location) {
        starts
            .entry(&location.path[..])
            .or_default()
            .extend(location.span.get(..2));
    }
    for all in starts.values_mut() {
        all.sort_unstable();
    }
    let printer = ProtoPrinter {
        is_proto3: file.syntax() == "proto3",
        resolved,
        starts,
    };
    printer.file(file)
}

struct ProtoPrinter<'a> {
    is_proto3: bool,
    resolved: Option<&'a DescriptorPool>,
    /// The lines and columns where the parts of the file begin, by their path.
    starts: HashMap<&'a [i32], Vec<&'a [i32]>>,
}

/// A file or a message, as the place of declarations.
struct Scope<'a> {
    name: &'a str,
    path: &'a [i32],
    /// Its messages that are printed as part of a field: groups, and the entries of maps.
    inlined: HashMap<&'a str, &'a DescriptorProto>,
    /// The groups that are printed already.
    groups: RefCell<HashSet<&'a str>>,
}

impl ProtoPrinter<'_> {
    fn file(&self, file: &FileDescriptorProto) -> String {
        let mut out = String::new();
        let is_stated = file.syntax.is_some() || self.starts.contains_key(&[FILE_SYNTAX][..]);
        if self.is_proto3 || is_stated && self.resolved.is_none() {
            out = format!(
                "syntax = \"{}\";\n",
                file.syntax.as_deref().unwrap_or("proto2")
            );
        }
        if !file.package().is_empty() {
            out.extend(["package ", file.package(), ";\n"]);
        }
        let public: HashSet<_> = file.public_dependency.iter().collect();
        let imports = (0..).zip(&file.dependency);
        let mut imports: Vec<_> = imports
            .map(|(at, name)| (public.contains(&at), name))
            .collect();
        imports.sort_by_key(|(is_public, name)| (*is_public, self.resolved.map(|_| *name)));
        let imports = imports.into_iter().map(|(is_public, name)| {
            let kind = if is_public { "public " } else { "" };
            format!("import {kind}{};\n", quoted(name.as_bytes()))
        });
        let scope = self.scope(
            file.package(),
            &[],
            &file.message_type,
            file.extension.iter(),
        );
        let types = (&file.message_type[..], &file.enum_type[..]);
        let services = file
            .service
            .iter()
            .map(|one| self.service(one, file.package()));
        out + &sections(&[
            imports.collect(),
            self.statements(options_of!(file)),
            self.types(&scope, types, [FILE_MESSAGES, FILE_ENUMS]),
            self.extends(&file.extension, &scope),
            services.collect(),
        ])
    }

    fn scope<'s>(
        &self,
        name: &'s str,
        path: &'s [i32],
        messages: &'s [DescriptorProto],
        fields: impl Iterator<Item = &'s FieldDescriptorProto>,
    ) -> Scope<'s> {
        let by_name: HashMap<_, _> = messages.iter().map(|one| (one.name(), one)).collect();
        let mut inlined = HashMap::new();
        for field in fields {
            let Some(message) = by_name.get(short_type_name(field)) else {
                continue;
            };
            // Text from a descriptor spells its maps out. Normalized, it equals any other text.
            let is_map = is_entry(message) && (is_implied(message) || self.resolved.is_some());
            if is_map || field.r#type() == Type::Group {
                inlined.insert(message.name(), *message);
            }
        }
        Scope {
            name,
            path,
            inlined,
            groups: RefCell::default(),
        }
    }

    fn types(
        &self,
        scope: &Scope<'_>,
        (messages, enums): (&[DescriptorProto], &[EnumDescriptorProto]),
        [message_tag, enum_tag]: [i32; 2],
    ) -> String {
        let mut out = String::new();
        for (index, message) in (0..).zip(messages) {
            if !scope.inlined.contains_key(message.name()) {
                let path = [scope.path, &[message_tag, index]].concat();
                let body = self.message_body(message, scope.name, &path);
                out.extend(["message ", message.name(), " ", &body]);
            }
        }
        for (index, kind) in (0..).zip(enums) {
            out.push_str(&self.enumeration(kind, &[scope.path, &[enum_tag, index]].concat()));
        }
        out
    }

    fn message_body(&self, message: &DescriptorProto, outer: &str, path: &[i32]) -> String {
        let name = joined(outer, message.name());
        let all_fields = message.field.iter().chain(&message.extension);
        let scope = self.scope(&name, path, &message.nested_type, all_fields);
        let mut fields: Vec<_> = message.field.iter().collect();
        if self.resolved.is_some() {
            fields.sort_by_key(|field| field.number());
        }
        let mut plain = String::new();
        let mut oneofs = Vec::new();
        let mut places = HashMap::new();
        for field in fields {
            let index = field.oneof_index.filter(|_| !field.proto3_optional());
            let index = index.and_then(|index| usize::try_from(index).ok());
            match index.and_then(|index| Some((index, message.oneof_decl.get(index)?))) {
                None => plain.push_str(&self.field(field, &scope, true)),
                Some((index, oneof)) => {
                    let place = *places.entry(index).or_insert_with(|| {
                        oneofs.push((oneof, String::new()));
                        oneofs.len() - 1
                    });
                    oneofs[place].1.push_str(&self.field(field, &scope, false));
                }
            }
        }
        let oneofs = oneofs.into_iter().map(|(oneof, fields)| {
            let body = block(&[self.statements(options_of!(oneof)), fields]);
            format!("oneof {} {body}", oneof.name())
        });
        let reserved = message.reserved_range.iter();
        let reserved = reserved.map(|range| (range.start(), range.end().saturating_sub(1)));
        let extensions = message.extension_range.iter().map(|range| {
            let last = range.end().saturating_sub(1);
            [
                "extensions ",
                &span(range.start(), last, FIELD_NUMBER_MAX),
                ";\n",
            ]
            .concat()
        });
        let types = (&message.nested_type[..], &message.enum_type[..]);
        block(&[
            self.reserved(reserved, &message.reserved_name, (path, MESSAGE_RESERVED)),
            self.statements(options_of!(message)),
            plain,
            oneofs.collect(),
            extensions.collect(),
            self.types(&scope, types, [MESSAGE_MESSAGES, MESSAGE_ENUMS]),
            self.extends(&message.extension, &scope),
        ])
    }

    fn field(&self, field: &FieldDescriptorProto, scope: &Scope<'_>, has_label: bool) -> String {
        let label = match field.label() {
            _ if !has_label => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.is_proto3 && !field.proto3_optional() => "",
            Label::Optional => "optional ",
        };
        let name = field.name();
        let number = field.number();
        let options = self.field_options(field);
        match scope.inlined.get(short_type_name(field)) {
            // A descriptor could use one group in many fields, and so multiply its text.
            Some(group)
                if field.r#type() == Type::Group
                    && scope.groups.borrow_mut().insert(group.name()) =>
            {
                let body = self.message_body(group, scope.name, &[-1]);
                format!("{label}group {} = {number}{options} {body}", group.name())
            }
            Some(entry) if label == "repeated " && is_entry(entry) => {
                let within = joined(scope.name, entry.name());
                let [key, value] = [0, 1].map(|at| self.type_name(&entry.field[at], &within));
                format!("map<{key}, {value}> {name} = {number}{options};\n")
            }
            _ => format!(
                "{label}{} {name} = {number}{options};\n",
                self.type_name(field, scope.name)
            ),
        }
    }

    fn type_name(&self, field: &FieldDescriptorProto, scope: &str) -> String {
        let Some(written) = &field.type_name else {
            return field
                .r#type()
                .as_str_name()
                .trim_start_matches("TYPE_")
                .to_lowercase();
        };
        let kind = self.resolved.and_then(|pool| match field.extendee {
            Some(_) => Some(
                pool.get_extension_by_name(&joined(scope, field.name()))?
                    .kind(),
            ),
            None => Some(
                pool.get_message_by_name(scope)?
                    .get_field_by_name(field.name())?
                    .kind(),
            ),
        });
        match kind {
            Some(Kind::Message(message)) => format!(".{}", message.full_name()),
            Some(Kind::Enum(kind)) => format!(".{}", kind.full_name()),
            _ => written.clone(),
        }
    }

    fn field_options(&self, field: &FieldDescriptorProto) -> String {
        let mut all = self.assignments(options_of!(field));
        if let Some(default) = &field.default_value {
            all.push(match field.r#type() {
                Type::String => format!("default = {}", quoted(default.as_bytes())),
                // A descriptor holds the default of bytes escaped.
                Type::Bytes => format!("default = \"{default}\""),
                _ => format!("default = {default}"),
            });
        }
        let json_name = field
            .json_name
            .as_ref()
            .filter(|_| field.extendee.is_none());
        let json_name = json_name.filter(|name| {
            self.resolved.is_none() || **name != options::default_json_name(field.name())
        });
        all.extend(json_name.map(|name| format!("json_name = {}", quoted(name.as_bytes()))));
        if self.resolved.is_some() {
            all.sort_by_cached_key(|option| sort_key(option));
        }
        bracketed(&all)
    }

    fn enumeration(&self, kind: &EnumDescriptorProto, path: &[i32]) -> String {
        let mut values: Vec<_> = kind.value.iter().collect();
        if self.resolved.is_some() {
            // In proto3 the first value must be zero.
            values.sort_by_key(|one| {
                (
                    self.is_proto3 && one.number() != 0,
                    one.number(),
                    one.name(),
                )
            });
        }
        let mut body = self.statements(options_of!(kind));
        for value in values {
            let options = bracketed(&self.assignments(options_of!(value)));
            body.extend([
                value.name(),
                " = ",
                &value.number().to_string(),
                &options,
                ";\n",
            ]);
        }
        let reserved = kind
            .reserved_range
            .iter()
            .map(|range| (range.start(), range.end()));
        let reserved = self.reserved(reserved, &kind.reserved_name, (path, ENUM_RESERVED));
        format!("enum {} {}", kind.name(), block(&[reserved, body]))
    }

    /// Keeps the statements as they were written. Without a source, each item has its own.
    fn reserved(
        &self,
        ranges: impl Iterator<Item = (i32, i32)>,
        names: &[String],
        (path, tag): (&[i32], i32),
    ) -> String {
        let mut ranges = ranges.collect::<Vec<_>>();
        let mut names = names.to_vec();
        if self.resolved.is_some() {
            ranges.sort_unstable();
            names.sort();
        }
        let highest = if tag == ENUM_RESERVED {
            i32::MAX
        } else {
            FIELD_NUMBER_MAX
        };
        let ranges = ranges
            .iter()
            .map(|(first, last)| span(*first, *last, highest));
        let names = names.iter().map(|name| quoted(name.as_bytes()));
        let ranges = (0..).zip(ranges).map(|(index, text)| (tag, index, text));
        let names = (0..).zip(names).map(|(index, text)| (tag + 1, index, text));
        let starts = |tail: &[i32]| self.starts.get(&[path, tail].concat()[..]);
        let mut items = Vec::new();
        for (tag, index, text) in ranges.chain(names) {
            let statement = starts(&[tag])
                .zip(starts(&[tag, index]))
                .and_then(|(all, own)| {
                    all[..all.partition_point(|start| Some(start) <= own.first())].last()
                });
            items.push((statement, text));
        }
        items.sort_by_key(|(statement, _)| *statement);
        let mut out = String::new();
        for statement in items.chunk_by(|one, other| one.0.is_some() && one.0 == other.0) {
            let texts: Vec<_> = statement.iter().map(|(_, text)| text.as_str()).collect();
            out.extend(["reserved ", &texts.join(", "), ";\n"]);
        }
        out
    }

    fn extends(&self, fields: &[FieldDescriptorProto], scope: &Scope<'_>) -> String {
        let mut out = String::new();
        for fields in fields.chunk_by(|one, other| one.extendee == other.extendee) {
            let name = joined(scope.name, fields[0].name());
            let resolved = self
                .resolved
                .and_then(|pool| pool.get_extension_by_name(&name));
            let resolved = resolved.map(|one| format!(".{}", one.containing_message().full_name()));
            let body = block(&[fields
                .iter()
                .map(|field| self.field(field, scope, true))
                .collect()]);
            out.extend([
                "extend ",
                resolved.as_deref().unwrap_or(fields[0].extendee()),
                " ",
                &body,
            ]);
        }
        out
    }

    fn service(&self, service: &ServiceDescriptorProto, package: &str) -> String {
        let name = joined(package, service.name());
        let resolved = self
            .resolved
            .and_then(|pool| pool.get_service_by_name(&name));
        let resolved = resolved
            .as_ref()
            .map(ServiceDescriptor::service_descriptor_proto);
        let mut methods = String::new();
        for (method, named) in service
            .method
            .iter()
            .zip(&resolved.unwrap_or(service).method)
        {
            let stream = |is_stream: bool| if is_stream { "stream " } else { "" };
            methods.extend([
                "rpc ",
                method.name(),
                " (",
                stream(method.client_streaming()),
            ]);
            methods.extend([
                named.input_type(),
                ") returns (",
                stream(method.server_streaming()),
            ]);
            methods.extend([named.output_type(), ")"]);
            let options = self.statements(options_of!(method));
            if !options.is_empty() {
                methods.extend([" {\n", &indented(&options), "}"]);
            }
            methods.push_str(";\n");
        }
        let body = block(&[self.statements(options_of!(service)), methods]);
        format!("service {} {body}", service.name())
    }

    fn assignments(&self, options: &[UninterpretedOption]) -> Vec<String> {
        let sorted = self.resolved.is_some();
        let mut all: Vec<_> = options
            .iter()
            .map(|one| options::assignment(one, sorted))
            .collect();
        if sorted {
            all.sort_by_cached_key(|option| sort_key(option));
        }
        all
    }

    fn statements(&self, options: &[UninterpretedOption]) -> String {
        let all = self.assignments(options);
        all.iter()
            .flat_map(|option| ["option ", option, ";\n"])
            .collect()
    }
}

fn is_entry(message: &DescriptorProto) -> bool {
    (is_implied(message) || options_of!(message).iter().any(options::is_map_entry))
        && options::has_key_and_value(message)
}

fn short_type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().rsplit('.').next().unwrap_or_default()
}

/// The name in an assignment. The values of a repeated option keep their order.
fn sort_key(assignment: &str) -> String {
    assignment
        .split(' ')
        .next()
        .unwrap_or_default()
        .replace(['(', ')'], "")
}

fn span(first: i32, last: i32, highest: i32) -> String {
    if first == last {
        first.to_string()
    } else if last == highest {
        format!("{first} to max")
    } else {
        format!("{first} to {last}")
    }
}

fn bracketed(options: &[String]) -> String {
    match options {
        [] => String::new(),
        [option] => format!(" [{option}]"),
        _ => format!(" [\n{}]", indented(&options.join(",\n"))),
    }
}

fn sections(sections: &[String]) -> String {
    let filled = sections.iter().filter(|section| !section.is_empty());
    filled.flat_map(|section| ["\n", section]).collect()
}

fn block(parts: &[String]) -> String {
    format!("{{{}}}\n", indented(&sections(parts)))
}
