//! Options, in the uninterpreted form that the parser gives them.

use std::fmt::Write;
use std::iter::Peekable;

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};

use crate::error::brief;

/// The deepest nesting of brackets. The libraries recurse into the values of options.
pub(super) const NESTING_MAX: usize = 40;

/// The options of a part of a file.
macro_rules! options_of {
    ($part:expr) => {
        $part
            .options
            .as_ref()
            .map_or(&[][..], |options| &options.uninterpreted_option[..])
    };
}
pub(super) use options_of;

macro_rules! retain_in {
    ($part:expr, $keep:expr) => {
        if let Some(options) = &mut $part.options {
            options.uninterpreted_option.retain($keep);
        }
    };
}

type OptionFilter<'a> = &'a dyn Fn(&UninterpretedOption) -> bool;

/// Removes the options that `keep` refuses from the whole file.
pub(super) fn retain(file: &mut FileDescriptorProto, keep: OptionFilter<'_>) {
    retain_in!(file, keep);
    retain_in_scope(
        &mut file.message_type,
        &mut file.enum_type,
        &mut file.extension,
        keep,
    );
    for service in &mut file.service {
        retain_in!(service, keep);
        for method in &mut service.method {
            retain_in!(method, keep);
        }
    }
}

fn retain_in_scope(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    extensions: &mut [FieldDescriptorProto],
    keep: OptionFilter<'_>,
) {
    for message in messages {
        retain_in!(message, keep);
        for field in &mut message.field {
            retain_in!(field, keep);
        }
        for oneof in &mut message.oneof_decl {
            retain_in!(oneof, keep);
        }
        for range in &mut message.extension_range {
            retain_in!(range, keep);
        }
        let nested = &mut message.nested_type;
        let enums = &mut message.enum_type;
        retain_in_scope(nested, enums, &mut message.extension, keep);
    }
    for kind in enums {
        retain_in!(kind, keep);
        for value in &mut kind.value {
            retain_in!(value, keep);
        }
    }
    for field in extensions {
        retain_in!(field, keep);
    }
}

/// Whether an option is `map_entry = true`. A schema that came as a descriptor has it in its text.
pub(super) fn is_map_entry(option: &UninterpretedOption) -> bool {
    name(option) == "map_entry" && option.identifier_value() == "true"
}

/// Interprets `map_entry`, and checks what the library takes for granted about such messages.
pub(super) fn mark_map_entries(messages: &mut [DescriptorProto]) -> Result<(), String> {
    for message in messages {
        if options_of!(message).iter().any(is_map_entry) {
            if !has_key_and_value(message) {
                let name = brief(message.name());
                return Err(format!(
                    "the map entry `{name}` must have a key = 1 and a value = 2"
                ));
            }
            let options = message.options.get_or_insert_default();
            options
                .uninterpreted_option
                .retain(|option| !is_map_entry(option));
            options.map_entry = Some(true);
        }
        mark_map_entries(&mut message.nested_type)?;
    }
    Ok(())
}

/// Whether a message has the fields of a map's entry.
pub(super) fn has_key_and_value(message: &DescriptorProto) -> bool {
    use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
    let [key, value] = &message.field[..] else {
        return false;
    };
    let is_key = key.type_name.is_none()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes);
    let is_single = |field: &FieldDescriptorProto| field.label() != Label::Repeated;
    is_key && (key.number(), value.number()) == (1, 2) && is_single(key) && is_single(value)
}

pub(super) fn name(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|part| match &part.name_part {
        name if part.is_extension => format!("({name})"),
        name => name.clone(),
    });
    parts.collect::<Vec<_>>().join(".")
}

/// `name = value`. A value with parts takes several lines; `sorted` orders them by name.
pub(super) fn assignment(option: &UninterpretedOption, sorted: bool) -> String {
    let value = if let Some(text) = &option.aggregate_value {
        aggregate(&mut tokens(text).peekable(), None, sorted, 0)
            .unwrap_or_else(|| format!("{{{text}}}"))
    } else if let Some(bytes) = &option.string_value {
        quoted(bytes)
    } else if let Some(number) = option.double_value {
        format!("{number:?}")
    } else if let Some(number) = option.positive_int_value {
        number.to_string()
    } else if let Some(number) = option.negative_int_value {
        number.to_string()
    } else {
        option.identifier_value().to_owned()
    };
    format!("{} = {value}", name(option))
}

/// Whether the value of an option is valid text format, if it has parts. The parser only counts its
/// braces, and nobody else reads an option that is not defined.
pub(super) fn is_well_formed(option: &UninterpretedOption) -> bool {
    let text = option.aggregate_value();
    aggregate(&mut tokens(text).peekable(), None, false, 0).is_some()
}

/// Prints the fields of a message in text format, up to the token `end`.
fn aggregate<'a>(
    tokens: &mut Peekable<impl Iterator<Item = &'a str>>,
    end: Option<&str>,
    sorted: bool,
    depth: usize,
) -> Option<String> {
    let mut entries = Vec::new();
    while tokens.peek().copied() != end {
        let key = match tokens.next()? {
            "," | ";" => continue,
            "[" => {
                let parts =
                    std::iter::from_fn(|| tokens.next_if(|one| *one == "/" || is_word(one)));
                let name = parts.collect::<String>();
                tokens.next_if_eq(&"]").map(|_| format!("[{name}]"))?
            }
            name => is_word(name).then(|| name.to_owned())?,
        };
        tokens.next_if_eq(&":");
        entries.push((key, value(tokens, sorted, depth + 1)?));
    }
    tokens.next();
    if sorted {
        entries.sort_by(|one, other| one.0.cmp(&other.0));
    }
    let entries: Vec<_> = entries
        .iter()
        .map(|(key, value)| format!("{key}: {value}"))
        .collect();
    Some(format!("{{\n{}}}", indented(&entries.join(",\n"))))
}

fn value<'a>(
    tokens: &mut Peekable<impl Iterator<Item = &'a str>>,
    sorted: bool,
    depth: usize,
) -> Option<String> {
    let is_string = |token: &&str| token.starts_with(['"', '\'']);
    match tokens.next().filter(|_| depth <= NESTING_MAX)? {
        "{" => aggregate(tokens, Some("}"), sorted, depth),
        "<" => aggregate(tokens, Some(">"), sorted, depth),
        "[" => {
            let mut items = Vec::new();
            while tokens.next_if_eq(&"]").is_none() {
                items.push(value(tokens, sorted, depth + 1)?);
                tokens.next_if_eq(&",");
            }
            Some(format!("[\n{}]", indented(&items.join(",\n"))))
        }
        "-" => tokens
            .next_if(|one| is_word(one))
            .map(|number| format!("-{number}")),
        first if is_string(&first) => {
            let mut text = first.to_owned();
            while let Some(more) = tokens.next_if(is_string) {
                text.extend([" ", more]);
            }
            Some(text)
        }
        word => is_word(word).then(|| word.to_owned()),
    }
}

fn is_word(token: &str) -> bool {
    token.starts_with(in_word)
}

fn in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || "_.+-".contains(character)
}

/// The name that a field has in JSON unless it states another.
pub(super) fn default_json_name(field: &str) -> String {
    let mut words = field.split('_');
    let mut name = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        name.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        name.extend(letters);
    }
    name
}

/// The words, strings and punctuation of Protobuf text, without its comments.
pub(super) fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        loop {
            text = text.trim_start();
            let (comment, end) = match text.as_bytes() {
                [b'/', b'/', comment @ ..] | [b'#', comment @ ..] => (comment.len(), "\n"),
                [b'/', b'*', comment @ ..] => (comment.len(), "*/"),
                _ => break,
            };
            text = text[text.len() - comment..].split_once(end)?.1;
        }
        let first = text.chars().next()?;
        let length = if first == '"' || first == '\'' {
            let mut is_escaped = true;
            let end = text.find(|one: char| {
                let is_end = !is_escaped && (one == first || one == '\n');
                is_escaped = !is_escaped && one == '\\';
                is_end
            });
            end.map_or(text.len(), |end| end + 1)
        } else if in_word(first) {
            text.find(|one| !in_word(one)).unwrap_or(text.len())
        } else {
            first.len_utf8()
        };
        let (token, rest) = text.split_at(length);
        text = rest;
        Some(token)
    })
}

/// A string literal.
pub(super) fn quoted(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' | '\n' | '\r' | '\t' => out.extend(character.escape_default()),
                '\0'..' ' => _ = write!(out, "\\{:03o}", u32::from(character)),
                _ => out.push(character),
            }
        }
        for byte in chunk.invalid() {
            _ = write!(out, "\\{byte:03o}");
        }
    }
    out + "\""
}

/// Indents each line that is not empty, and ends the last one.
pub(super) fn indented(text: &str) -> String {
    let mut out = String::new();
    for line in text.lines() {
        out.extend([if line.is_empty() { "" } else { "  " }, line, "\n"]);
    }
    out
}
