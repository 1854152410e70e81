//! Finds the files that a schema imports, among its references and the built-in ones.

use std::cell::Cell;
use std::collections::{HashMap, HashSet};

use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor};
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::options::{self, NESTING_MAX};
use super::{OWN_FILE, builtin, descriptor};
use crate::Dependency;
use crate::error::{brief, sentence};
use crate::schema::without_bom;

/// The library searches all positions in the source for each error. In a file with more positions,
/// errors name no line.
const POSITIONS_MAX: usize = 20_000;
/// Every full name repeats the names around it, so long ones multiply the size of a schema.
const NAME_BYTES_MAX: usize = 255;

/// The files that are loaded so far.
pub(super) struct Imports<'a> {
    texts: HashMap<&'a str, &'a str>,
    pool: DescriptorPool,
}

impl<'a> Imports<'a> {
    pub(super) fn new(dependencies: &'a [Dependency]) -> Imports<'a> {
        let texts = dependencies
            .iter()
            .map(|one| (one.name.as_str(), without_bom(&one.text)));
        Imports {
            texts: texts.collect(),
            pool: DescriptorPool::new(),
        }
    }

    /// A copy that can take files without changing this one.
    pub(super) fn fork(&self) -> Imports<'a> {
        Imports {
            texts: self.texts.clone(),
            pool: self.pool.clone(),
        }
    }

    /// Loads these files, each after its own imports.
    pub(super) fn load(&mut self, names: &[String]) -> Result<(), String> {
        let mut begun = HashSet::new();
        let mut open = vec![(None, Vec::from(names).into_iter())];
        while let Some((_, rest)) = open.last_mut() {
            let Some(name) = rest.next() else {
                if let Some((Some(file), _)) = open.pop() {
                    self.add(file)?;
                }
                continue;
            };
            if self.pool.get_file_by_name(&name).is_some() {
                continue;
            }
            let file = self.open(&name)?;
            if !begun.insert(name) || file.name() == OWN_FILE {
                return Err(format!("`{}` imports itself", brief(file.name())));
            }
            let further = file.dependency.clone().into_iter();
            open.push((Some(file), further));
        }
        Ok(())
    }

    fn open(&self, name: &str) -> Result<FileDescriptorProto, String> {
        if let Some(text) = self.texts.get(name) {
            return match descriptor::decode(text) {
                Some(bytes) => descriptor::without_options(name, &bytes),
                None => parse_text(name, text),
            };
        }
        if let Some(text) = builtin::text(name) {
            return parse_text(name, &text);
        }
        // This resolver holds its files in memory.
        let file = GoogleFileResolver::new().open_file(name).map_err(|_| {
            let name = brief(name);
            format!("the import `{name}` is not built in; register it, and add a reference with that name")
        })?;
        Ok(file.into())
    }

    /// Checks a file whose imports are loaded, and resolves its names.
    pub(super) fn add(&mut self, mut file: FileDescriptorProto) -> Result<FileDescriptor, String> {
        let name = file.name().to_owned();
        file.source_code_info
            .take_if(|info| info.location.len() > POSITIONS_MAX);
        options::mark_map_entries(&mut file.message_type)?;
        if self.pool.add_file_descriptor_proto(file.clone()).is_err() {
            // Confluent's registry takes custom options that are not defined, and schemas rely
            // on it. They do not change the encoding.
            options::retain(&mut file, &|option| {
                !option.name.iter().any(|part| part.is_extension)
            });
            let added = self.pool.add_file_descriptor_proto(file);
            added.map_err(|error| message(&format!("{error:?}")))?;
        }
        let added = self.pool.get_file_by_name(&name);
        added.ok_or_else(|| format!("`{}` could not be loaded", brief(&name)))
    }
}

/// Parses a file. Its names stay as they are written.
pub(super) fn parse_text(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    if text.trim().is_empty() {
        return Err("the schema is empty".to_owned());
    }
    let mut depth = 0_usize;
    for token in options::tokens(text) {
        match token {
            "{" | "[" | "<" => depth += 1,
            "}" | "]" | ">" => depth = depth.saturating_sub(1),
            _ if token.len() > NAME_BYTES_MAX && !token.starts_with(['"', '\'']) => {
                return Err(format!(
                    "`{}` is longer than {NAME_BYTES_MAX} bytes",
                    brief(token)
                ));
            }
            _ => {}
        }
        if depth > NESTING_MAX {
            return Err(format!(
                "the schema is nested deeper than {NESTING_MAX} levels"
            ));
        }
    }
    let file = File::from_source(name, text).map_err(|error| message(&format!("{error:?}")))?;
    let mut file = FileDescriptorProto::from(file);
    let malformed = Cell::new(None);
    options::retain(&mut file, &|option| {
        if !options::is_well_formed(option) {
            malformed.set(Some(options::name(option)));
        }
        true
    });
    match malformed.take() {
        Some(name) => Err(format!(
            "the value of the option `{name}` is not valid text format"
        )),
        None => Ok(file),
    }
}

/// The libraries begin a message with `FILE:LINE:COLUMN: `.
fn message(text: &str) -> String {
    let text = sentence(text);
    let Some(rest) = text
        .strip_prefix(OWN_FILE)
        .and_then(|rest| rest.strip_prefix(':'))
    else {
        return text;
    };
    match rest.splitn(3, ':').collect::<Vec<_>>()[..] {
        [line, column, what] if line.parse::<u32>().is_ok() => {
            format!("line {line}, column {column}:{what}")
        }
        _ => rest.trim_start().to_owned(),
    }
}
