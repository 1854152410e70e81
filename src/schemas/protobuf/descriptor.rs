//! File descriptors in base64, which some clients send and ask for in place of text.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DynamicMessage, FileDescriptor, Kind, ReflectMessage, Value};

use super::imports::{Imports, parse_text};
use super::{OWN_FILE, options, print};
use crate::error::sentence;

const DESCRIPTOR_FILE: &str = "google/protobuf/descriptor.proto";
const DESCRIPTOR_MESSAGE: &str = "google.protobuf.FileDescriptorProto";
const UNINTERPRETED: &str = "uninterpreted_option";

/// The bytes, if the text is base64. No `.proto` text is, because it has `;` or `{`.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    STANDARD
        .decode(text.trim())
        .ok()
        .filter(|bytes| !bytes.is_empty())
}

/// The descriptor of a file with its custom options, and without positions in the source.
pub(super) fn encode(file: &FileDescriptor) -> Vec<u8> {
    let bytes = file.encode_to_vec();
    // Custom options survive as unknown fields of a dynamic message.
    let kind = FileDescriptorProto::default().descriptor();
    let Ok(mut message) = DynamicMessage::decode(kind, bytes.as_slice()) else {
        return bytes;
    };
    message.clear_field_by_name("source_code_info");
    drop_default_json_names(&mut message);
    message.encode_to_vec()
}

/// The library fills them in. They would appear in the text when the descriptor is registered.
fn drop_default_json_names(message: &mut DynamicMessage) {
    let text = |name| Some(message.get_field_by_name(name)?.as_str()?.to_owned());
    if text("json_name") == text("name").as_deref().map(options::default_json_name) {
        message.clear_field_by_name("json_name");
    }
    inner_messages(message).for_each(drop_default_json_names);
}

fn inner_messages(message: &mut DynamicMessage) -> impl Iterator<Item = &mut DynamicMessage> {
    let values = message.fields_mut().flat_map(|(_, value)| match value {
        Value::List(values) => values.as_mut_slice(),
        value => std::slice::from_mut(value),
    });
    values.filter_map(Value::as_message_mut)
}

/// A file without its custom options. It passes through text, so that the same limits apply.
pub(super) fn without_options(name: &str, bytes: &[u8]) -> Result<FileDescriptorProto, String> {
    let mut file = FileDescriptorProto::decode(bytes).map_err(unreadable)?;
    file.source_code_info = None;
    options::retain(&mut file, &|_| false);
    spell_aliases(&mut file.message_type, &mut file.enum_type);
    parse_text(name, &print::print(&file, None))
}

/// Keeps `allow_alias` in the text, because an enum with aliases is invalid without it.
fn spell_aliases(messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto]) {
    for options in enums.iter_mut().filter_map(|kind| kind.options.as_mut()) {
        if options.allow_alias() {
            options.uninterpreted_option.push(UninterpretedOption {
                name: vec![NamePart {
                    name_part: "allow_alias".to_owned(),
                    is_extension: false,
                }],
                ..spell(&Value::Bool(true), &Kind::Bool)
            });
        }
    }
    for message in messages {
        spell_aliases(&mut message.nested_type, &mut message.enum_type);
    }
}

/// The text of a descriptor. Its custom options need their definitions, which it imports or holds.
pub(super) fn to_text(bytes: &[u8], imports: &mut Imports<'_>) -> Result<String, String> {
    let plain = without_options(OWN_FILE, bytes)?;
    imports.load(&plain.dependency)?;
    let file = imports.fork().add(plain)?;
    let pool = file.parent_pool();
    let kind = pool.get_file_by_name(DESCRIPTOR_FILE);
    let kind = kind.and_then(|_| pool.get_message_by_name(DESCRIPTOR_MESSAGE));
    let kind = kind.unwrap_or_else(|| FileDescriptorProto::default().descriptor());
    let mut message = DynamicMessage::decode(kind, bytes).map_err(unreadable)?;
    message.clear_field_by_name("source_code_info");
    spell_options(&mut message).map_err(unreadable)?;
    let file: FileDescriptorProto = message.transcode_to().map_err(unreadable)?;
    Ok(print::print(&file, None))
}

/// Replaces all options inside `message` by the uninterpreted form that the parser produces.
fn spell_options(message: &mut DynamicMessage) -> Result<(), prost::DecodeError> {
    let kind = message.descriptor();
    let Some(field) = kind.get_field_by_name(UNINTERPRETED) else {
        return inner_messages(message).try_for_each(spell_options);
    };
    let (Kind::Message(option_kind), true) = (field.kind(), field.is_list()) else {
        return Ok(());
    };
    message.clear_field(&field);
    let own = message
        .fields()
        .map(|(one, value)| (one.name().to_owned(), false, one.kind(), value));
    let custom = message.extensions();
    let custom = custom.map(|(one, value)| (one.full_name().to_owned(), true, one.kind(), value));
    let mut spelled = Vec::new();
    for (name_part, is_extension, kind, value) in own.chain(custom) {
        for value in value.as_list().unwrap_or(std::slice::from_ref(value)) {
            let mut option = spell(value, &kind);
            option.name = vec![NamePart {
                name_part: name_part.clone(),
                is_extension,
            }];
            let mut dynamic = DynamicMessage::new(option_kind.clone());
            dynamic.transcode_from(&option)?;
            spelled.push(Value::Message(dynamic));
        }
    }
    message.clear();
    message.set_field(&field, Value::List(spelled));
    Ok(())
}

fn spell(value: &Value, kind: &Kind) -> UninterpretedOption {
    let mut option = UninterpretedOption::default();
    match value {
        Value::String(text) => option.string_value = Some(text.clone().into_bytes()),
        Value::Bytes(bytes) => option.string_value = Some(bytes.to_vec()),
        Value::Message(message) => option.aggregate_value = Some(message.to_text_format()),
        Value::EnumNumber(number) => {
            let symbol = kind.as_enum().and_then(|kind| kind.get_value(*number));
            let name = symbol.map(|symbol| symbol.name().to_owned());
            option.identifier_value = Some(name.unwrap_or_else(|| number.to_string()));
        }
        // The printer writes an identifier as it is.
        other => option.identifier_value = Some(other.to_string()),
    }
    option
}

fn unreadable(error: impl std::fmt::Display) -> String {
    format!(
        "the schema is neither Protobuf text nor a file descriptor in base64: {}",
        sentence(&error.to_string())
    )
}
