//! Validates Protobuf's binary encoding without building the message.
//!
//! As in every Protobuf library, fields that the schema does not know are skipped. A known field
//! with another wire type is an error here, where libraries would drop it silently.

use std::collections::HashMap;

use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

use crate::budget::Budget;
use crate::{DataError, varint};

const VARINT: u8 = 0;
const FIXED_64: u8 = 1;
const COUNTED: u8 = 2;
const GROUP_START: u8 = 3;
const GROUP_END: u8 = 4;
const FIXED_32: u8 = 5;

/// What the library takes for a decoded value, and for a message with fields: a node of a B-tree.
const VALUE_BYTES: usize = size_of::<prost_reflect::Value>();
const MESSAGE_BYTES: usize = 12 * VALUE_BYTES;

/// The fields of all messages of a pool. The pool's own look-ups count references atomically, which
/// the cores would fight over.
pub(super) struct WireTables {
    messages: Vec<WireMessage>,
    places: HashMap<String, usize>,
}

struct WireMessage {
    descriptor: MessageDescriptor,
    /// Sorted by number.
    fields: Vec<WireField>,
    required: Vec<u32>,
}

struct WireField {
    number: u32,
    name: String,
    wire_type: u8,
    is_string: bool,
    is_repeated: bool,
    is_required: bool,
    /// The table of its message or group.
    message: Option<usize>,
}

impl WireTables {
    pub(super) fn new(pool: &DescriptorPool) -> WireTables {
        let names = pool
            .all_messages()
            .map(|message| message.full_name().to_owned());
        let places: HashMap<_, _> = names.zip(0..).collect();
        let table = |descriptor: MessageDescriptor| {
            let mut fields: Vec<_> = descriptor
                .fields()
                .map(|one| field(&one, &places))
                .collect();
            fields.sort_by_key(|field| field.number);
            let required = fields.iter().filter(|field| field.is_required);
            WireMessage {
                required: required.map(|field| field.number).collect(),
                descriptor,
                fields,
            }
        };
        WireTables {
            messages: pool.all_messages().map(table).collect(),
            places,
        }
    }

    pub(super) fn place(&self, full_name: &str) -> Option<usize> {
        self.places.get(full_name).copied()
    }

    pub(super) fn descriptor(&self, table: usize) -> MessageDescriptor {
        self.messages[table].descriptor.clone()
    }

    pub(super) fn validate(
        &self,
        table: usize,
        mut body: &[u8],
        budget: &mut Budget,
    ) -> Result<(), DataError> {
        self.fields(Some(table), &mut body, None, budget, 0)
    }

    /// A valid message without the fields whose numbers `keeps` refuses.
    pub(super) fn only(
        &self,
        mut body: &[u8],
        keeps: impl Fn(u32) -> bool,
    ) -> Result<Vec<u8>, DataError> {
        let mut kept = Vec::new();
        let budget = &mut Budget::of_message(body.len())?;
        while !body.is_empty() {
            let start = body;
            let tag = varint::take(&mut body)?;
            let number = u32::try_from(tag).unwrap_or(0) >> 3;
            match (tag & 7) as u8 {
                GROUP_START => self.fields(None, &mut body, Some(number), budget, 0)?,
                wire_type => _ = take(&mut body, wire_type)?,
            }
            if keeps(number) {
                kept.extend_from_slice(&start[..start.len() - body.len()]);
            }
        }
        Ok(kept)
    }

    /// Whether `body` is valid, and has only fields that the message declares.
    pub(super) fn fits(&self, table: usize, body: &[u8], budget: &mut Budget) -> bool {
        let is_unknown = |number| self.messages[table].field(number).is_none();
        self.validate(table, body, budget).is_ok()
            && self
                .only(body, is_unknown)
                .is_ok_and(|rest| rest.is_empty())
    }

    /// Reads fields up to the end of `bytes`, or of the group with this number.
    fn fields(
        &self,
        table: Option<usize>,
        bytes: &mut &[u8],
        group: Option<u32>,
        budget: &mut Budget,
        depth: usize,
    ) -> Result<(), DataError> {
        let message = table.map(|table| &self.messages[table]);
        let mut present = Vec::new();
        budget.foresee(usize::from(!bytes.is_empty()) * MESSAGE_BYTES);
        while !bytes.is_empty() || group.is_some() {
            budget.enter(depth)?;
            budget.foresee(VALUE_BYTES);
            let tag = varint::take(bytes)?;
            let number = u32::try_from(tag).unwrap_or(0) >> 3;
            let wire_type = (tag & 7) as u8;
            if number == 0 {
                return Err(DataError::new(format!(
                    "{} is not a field number",
                    tag >> 3
                )));
            }
            if wire_type == GROUP_END && group == Some(number) {
                break;
            }
            let Some(field) = message.and_then(|message| message.field(number)) else {
                match wire_type {
                    GROUP_START => self.fields(None, bytes, Some(number), budget, depth + 1),
                    _ => take(bytes, wire_type).map(drop),
                }
                .map_err(|error| error.within(number))?;
                continue;
            };
            let read = self.value(field, wire_type, bytes, budget, depth);
            read.map_err(|error| error.within(&field.name))?;
            if field.is_required {
                present.push(number);
            }
        }
        message.map_or(Ok(()), |message| message.check_required(present))
    }

    #[inline]
    fn value(
        &self,
        field: &WireField,
        wire_type: u8,
        bytes: &mut &[u8],
        budget: &mut Budget,
        depth: usize,
    ) -> Result<(), DataError> {
        if wire_type != field.wire_type {
            if wire_type != COUNTED || !field.is_repeated || field.message.is_some() {
                return Err(DataError::new(format!(
                    "the field has wire type {wire_type}, and its type needs {}",
                    field.wire_type
                )));
            }
            let mut packed = take(bytes, COUNTED)?;
            budget.spend(packed.len() / 4)?;
            while !packed.is_empty() {
                take(&mut packed, field.wire_type)?;
                budget.foresee(VALUE_BYTES);
            }
            return Ok(());
        }
        if wire_type == GROUP_START {
            return self.fields(field.message, bytes, Some(field.number), budget, depth + 1);
        }
        let mut value = take(bytes, wire_type)?;
        if field.message.is_some() {
            return self.fields(field.message, &mut value, None, budget, depth + 1);
        }
        if field.is_string && str::from_utf8(value).is_err() {
            return Err(DataError::new("the string is not UTF-8"));
        }
        Ok(())
    }
}

impl WireMessage {
    #[inline]
    fn field(&self, number: u32) -> Option<&WireField> {
        // Most messages number their fields from 1 without gaps.
        let usual = self.fields.get(number as usize - 1);
        usual.filter(|field| field.number == number).or_else(|| {
            let found = self
                .fields
                .binary_search_by_key(&number, |field| field.number);
            found.ok().map(|place| &self.fields[place])
        })
    }

    fn check_required(&self, mut present: Vec<u32>) -> Result<(), DataError> {
        if self.required.is_empty() {
            return Ok(());
        }
        present.sort_unstable();
        let lacking = self
            .required
            .iter()
            .find(|one| present.binary_search(one).is_err());
        match lacking.and_then(|number| self.field(*number)) {
            Some(field) => Err(DataError::new("the required field is missing").within(&field.name)),
            None => Ok(()),
        }
    }
}

fn field(field: &FieldDescriptor, places: &HashMap<String, usize>) -> WireField {
    let kind = field.kind();
    WireField {
        number: field.number(),
        name: field.name().to_owned(),
        wire_type: if field.is_group() {
            GROUP_START
        } else {
            kind.wire_type() as u8
        },
        is_string: kind == Kind::String,
        is_repeated: field.is_list() || field.is_map(),
        is_required: field.is_required(),
        message: kind
            .as_message()
            .and_then(|message| places.get(message.full_name()).copied()),
    }
}

/// Takes one value. Returns its bytes, unless it is a varint.
#[inline]
fn take<'a>(bytes: &mut &'a [u8], wire_type: u8) -> Result<&'a [u8], DataError> {
    let count = match wire_type {
        VARINT => varint::take(bytes).map(|_| 0)?,
        FIXED_64 => 8,
        FIXED_32 => 4,
        COUNTED => varint::take(bytes)?,
        _ => {
            return Err(DataError::new(format!(
                "wire type {wire_type} is not valid here"
            )));
        }
    };
    varint::take_bytes(bytes, count)
}
