//! Generates the code that answers a request with an error, for the request and for each of its
//! entries.

use std::fmt::Write;

use super::emit::{is_optional, lifetime, rust_name, snake};
use super::encode::is_error_code;
use super::table::{Api, Field, Message, Struct};

/// Connects a request with its response.
pub(crate) fn refuse(out: &mut String, api: &Api) {
    let Api {
        request, response, ..
    } = api;
    let whole = &response.structs[0];
    let carries_error = |field: &Field| is_error_code(field) || field.of.is_some();
    assert!(
        whole.fields.iter().any(carries_error),
        "{}: a refusal would carry no error; say with `of` what its entries answer",
        response.name
    );
    let throttle = whole
        .fields
        .iter()
        .any(|field| field.name == "throttle_time_ms");
    let throttle = if throttle {
        "self.throttle_time_ms = throttle_time_ms;"
    } else {
        ""
    };
    let response_type = format!("{}{}", response.name, lifetime(response, &response.name));
    let _ = writeln!(
        out,
        "impl<'a> Response<'a> for {response_type} {{\n    fn set_throttle(&mut self, throttle_time_ms: i32) {{\n        {throttle}\n    }}\n}}\n"
    );
    let _ = writeln!(
        out,
        "impl<'a> Request<'a> for {}{} {{\n    type Response = {response_type};\n\n    \
         async fn refused(&self, version: i16, code: ErrorCode, message: Option<&'a str>, mut pause: impl AsyncFnMut()) -> Result<{response_type}, EncodeError> {{\n        \
         use {}::*;\n        let flexible_from = <{response_type} as Message<'a>>::FLEXIBLE_FROM;",
        request.name,
        lifetime(request, &request.name),
        snake(&response.name),
    );
    let source = Source {
        request,
        entry: Entry::Struct(&request.structs[0]),
        place: "self".to_owned(),
    };
    let refusal = refused(response, whole, &source);
    let _ = writeln!(out, "        Ok({refusal})\n    }}\n}}\n");
}

/// The part of the request that a part of the response refers to.
struct Source<'m> {
    request: &'m Message,
    entry: Entry<'m>,
    /// The variable that holds it.
    place: String,
}

/// An element of an array of the request, or the request itself.
enum Entry<'m> {
    Struct(&'m Struct),
    /// A string or number, which identifies the entry.
    Plain,
}

impl<'m> Source<'m> {
    fn field(&self, name: &str) -> Option<&'m Field> {
        match self.entry {
            Entry::Struct(item) => item.fields.iter().find(|field| field.name == name),
            Entry::Plain => None,
        }
    }

    /// The elements of one of its arrays, in a variable with an unused name.
    fn element(&self, field: &Field) -> Source<'m> {
        let structs = &self.request.structs;
        let depth = self.place.trim_start_matches("entry").parse().unwrap_or(0);
        Source {
            request: self.request,
            entry: match structs.iter().find(|item| item.name == field.kind) {
                Some(item) => Entry::Struct(item),
                None => Entry::Plain,
            },
            place: format!("entry{}", depth + 1),
        }
    }
}

/// Generates the struct of the response that refuses `source`.
fn refused(response: &Message, item: &Struct, source: &Source<'_>) -> String {
    let mut fields = String::new();
    let mut is_named = false;
    for field in &item.fields {
        let name = rust_name(field);
        let value = match (field.name.as_str(), field.of.as_deref()) {
            _ if is_error_code(field) => "i16::from(code)".to_owned(),
            ("error_message", _) => "message.map(Cow::Borrowed)".to_owned(),
            (_, Some(of)) if field.is_array => array(response, field, source, of),
            (own, of) => match (&source.entry, source.field(of.unwrap_or(own))) {
                (Entry::Struct(_), Some(from))
                    if source.place != "self" && (of.is_some() || names_an_entry(field)) =>
                {
                    converted(
                        &format!("{}.{}", source.place, rust_name(from)),
                        from,
                        field,
                    )
                }
                (Entry::Plain, _) if !is_named => {
                    is_named = true;
                    let value = format!("{}.clone()", source.place);
                    if is_optional(field) {
                        format!("Some({value})")
                    } else {
                        value
                    }
                }
                _ => continue,
            },
        };
        let _ = write!(fields, "{name}: {value}, ");
    }
    format!("{} {{ {fields}..Default::default() }}", item.name)
}

/// Whether a field identifies an entry.
fn names_an_entry(field: &Field) -> bool {
    const PARTITIONS: [&str; 3] = ["index", "partition", "partition_index"];
    let by_type = matches!(field.kind.as_str(), "string" | "uuid");
    !field.is_array && (by_type || PARTITIONS.contains(&field.name.as_str()))
}

/// Converts a field of the request to the type of the response's field.
fn converted(value: &str, from: &Field, to: &Field) -> String {
    match (is_optional(from), is_optional(to)) {
        (false, true) => format!("Some({value}.clone())"),
        (true, false) => format!("{value}.clone().unwrap_or_default()"),
        _ => format!("{value}.clone()"),
    }
}

/// Generates an array of the response, with one element for each entry of the request.
fn array(response: &Message, field: &Field, source: &Source<'_>, of: &str) -> String {
    let item = response.structs.iter().find(|item| item.name == field.kind);
    let item = item.unwrap_or_else(|| panic!("{}: `of` is for structs", field.name));
    let mut code = format!(
        "{{ let mut elements = ArrayBuilder::<{}{}>::new(version, flexible_from); ",
        item.name,
        lifetime(response, &item.name)
    );
    for path in of.split('|') {
        let steps: Vec<&str> = path.split('.').collect();
        code.push_str(&pushed(response, item, source, &steps));
    }
    code.push_str("elements.finish() }");
    code
}

/// Generates loops over the arrays of a path, and adds one element for each entry of the last
/// array.
fn pushed(response: &Message, item: &Struct, source: &Source<'_>, path: &[&str]) -> String {
    let Some((name, rest)) = path.split_first() else {
        return format!("elements.push({})?; ", refused(response, item, source));
    };
    let field = source.field(name);
    let field = field.unwrap_or_else(|| panic!("{}: no array {name}", source.request.name));
    let inner = source.element(field);
    let list = format!("self.{}", rust_name(field)).replace("self", &source.place);
    let list = if is_optional(field) {
        format!("{list}.iter().flatten()")
    } else {
        format!("&{list}")
    };
    format!(
        "for {} in {list} {{ pause().await; {}}} ",
        inner.place,
        pushed(response, item, &inner, rest)
    )
}
