//! Prints an Avro schema with the member order of Avro's Java library, on which GUIDs depend.

use super::{AvroSchema, Field, Shape, TypeIndex, TypeName, split_name};
use crate::json::{Json, Member, print_name, print_string, separate};

impl AvroSchema {
    /// The compact text. `normalize` sorts properties and aliases.
    pub(crate) fn print(&self, normalize: bool) -> String {
        let mut printer = AvroPrinter {
            schema: self,
            normalize,
            is_defined: (0..self.types.len())
                .map(|index| index < self.first_own)
                .collect(),
            out: String::new(),
        };
        printer.kind(self.root, "");
        printer.out
    }
}

struct AvroPrinter<'a> {
    schema: &'a AvroSchema,
    normalize: bool,
    /// For each type, whether its name is enough.
    is_defined: Vec<bool>,
    out: String,
}

impl AvroPrinter<'_> {
    fn kind(&mut self, index: TypeIndex, namespace: &str) {
        let kind = &self.schema.types[index];
        if let Some(name) = &kind.name
            && std::mem::replace(&mut self.is_defined[index], true)
        {
            return print_string(relative(&name.full, namespace), &mut self.out);
        }
        if let Shape::Union(branches) = &kind.shape {
            self.out.push('[');
            for branch in branches {
                separate(&mut self.out);
                self.kind(*branch, namespace);
            }
            return self.out.push(']');
        }
        let keyword = match &kind.shape {
            Shape::Record(fields) if fields.is_error => "error",
            shape => shape.keyword(),
        };
        if kind.properties.is_empty() && Shape::primitive(keyword).is_some() {
            return print_string(keyword, &mut self.out);
        }
        self.out.push('{');
        self.text("type", Some(keyword));
        let name = kind.name.as_deref();
        let namespace = name.map_or(namespace, |name| self.name(name, namespace));
        self.parts(&kind.shape, namespace);
        self.properties(&kind.properties);
        let aliases = name.iter().flat_map(|name| &name.aliases);
        self.aliases(aliases.map(|alias| match split_name(alias) {
            ("", short) if !namespace.is_empty() => format!(".{short}"),
            _ => relative(alias, namespace).to_owned(),
        }));
        self.out.push('}');
    }

    /// Returns the namespace of the type.
    fn name<'n>(&mut self, name: &'n TypeName, outer: &str) -> &'n str {
        let (namespace, short) = split_name(&name.full);
        self.text("name", Some(short));
        self.text("namespace", Some(namespace).filter(|own| *own != outer));
        self.text("doc", name.doc.as_deref());
        namespace
    }

    fn parts(&mut self, shape: &Shape, namespace: &str) {
        match shape {
            Shape::Array(items) => {
                print_name("items", &mut self.out);
                self.kind(*items, namespace);
            }
            Shape::Map(values) => {
                print_name("values", &mut self.out);
                self.kind(*values, namespace);
            }
            Shape::Fixed(size) => {
                print_name("size", &mut self.out);
                self.out.push_str(&size.to_string());
            }
            Shape::Enum(symbols) => {
                self.list("symbols", &symbols.list);
                self.text("default", symbols.default.as_deref());
            }
            Shape::Record(fields) => {
                print_name("fields", &mut self.out);
                self.out.push('[');
                for field in &fields.list {
                    separate(&mut self.out);
                    self.field(field, namespace);
                }
                self.out.push(']');
            }
            _ => {}
        }
    }

    fn field(&mut self, field: &Field, namespace: &str) {
        self.out.push('{');
        self.text("name", Some(&field.name));
        print_name("type", &mut self.out);
        self.kind(field.kind, namespace);
        self.text("doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            self.value("default", default);
        }
        self.text("order", field.order.as_deref());
        self.aliases(field.aliases.iter().cloned());
        self.properties(&field.properties);
        self.out.push('}');
    }

    fn properties(&mut self, properties: &[Member<'_>]) {
        let mut properties: Vec<_> = properties.iter().collect();
        if self.normalize {
            properties.sort_by_key(|property| &property.0);
        }
        for (name, value) in properties {
            self.value(name, value);
        }
    }

    fn aliases(&mut self, aliases: impl Iterator<Item = String>) {
        let mut aliases: Vec<_> = aliases.collect();
        if self.normalize {
            aliases.sort();
        }
        if !aliases.is_empty() {
            self.list("aliases", &aliases);
        }
    }

    fn value(&mut self, name: &str, value: &Json<'_>) {
        print_name(name, &mut self.out);
        if self.normalize {
            value.clone().sorted().print(&mut self.out);
        } else {
            value.print(&mut self.out);
        }
    }

    fn list(&mut self, name: &str, texts: &[String]) {
        print_name(name, &mut self.out);
        let texts = texts.iter().map(|text| Json::String(text.into()));
        Json::Array(texts.collect()).print(&mut self.out);
    }

    fn text(&mut self, name: &str, text: Option<&str>) {
        if let Some(text) = text {
            print_name(name, &mut self.out);
            print_string(text, &mut self.out);
        }
    }
}

/// The shortest name that means `full` inside `namespace`.
fn relative<'a>(full: &'a str, namespace: &str) -> &'a str {
    match split_name(full) {
        (own, short) if own == namespace && Shape::primitive(short).is_none() => short,
        _ => full,
    }
}
