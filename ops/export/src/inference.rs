//! Finds for each column a type that holds all its values exactly.

use streambus_schemas::{DataType, TimeForm};
use streambus_sql::{Cell, CellRows, Content};

use crate::error::{ExportError, quoted};
use crate::members::Members;
use crate::scalar::stored;

/// The most columns of a file, with the members of structs. A JSON object whose names are ids
/// would have a column for each.
pub(crate) const COLUMNS_MAX: usize = 4096;
/// Each of these bytes in a name counts as a further column.
const NAME_BYTES: usize = 256;
/// A list takes two levels of a file's schema, and Arrow reads at most 100.
const DEPTH_MAX: usize = 32;
const DIGITS_MAX: u8 = 38;
/// Readers refuse a file without a column.
const PLACEHOLDER: &str = "_empty";

/// The types that a value may get, the preferred one first. A decimal comes after all of them.
const CHOICES: [DataType; 13] = [
    DataType::Bool,
    DataType::Int,
    DataType::Unsigned,
    DataType::Double,
    DataType::Text,
    DataType::Bytes,
    DataType::Date,
    DataType::TimeOfDay(TimeForm::MicrosOfDay),
    DataType::TimeOfDay(TimeForm::NanosOfDay),
    DataType::instant(TimeForm::Micros),
    DataType::instant(TimeForm::Nanos),
    local(TimeForm::Micros),
    local(TimeForm::Nanos),
];

const fn local(unit: TimeForm) -> DataType {
    DataType::Timestamp {
        unit,
        is_local: true,
    }
}

/// The columns of a result, and what their values so far allow.
#[derive(Debug)]
pub struct ColumnTypes {
    row: Observed,
    /// The members that rows have added, at any depth.
    added: usize,
}

/// The values at one place of the rows.
#[derive(Debug)]
enum Observed {
    /// Only NULL so far. The declared type counts unless the values contradict it.
    Nothing(DataType),
    Scalar(Candidates),
    List(Box<Observed>),
    Map(Box<Observed>),
    Struct(Members<Observed>),
}

/// The types that hold all values so far.
#[derive(Debug)]
struct Candidates {
    /// The preferred one first.
    kinds: Vec<DataType>,
    /// The digits before and after the point, while a decimal holds all values.
    digits: Option<(u8, u8)>,
}

/// A value that no type of its column holds.
struct Conflict {
    /// The innermost name first.
    names: Vec<String>,
    problem: String,
    cast: &'static str,
}

impl ColumnTypes {
    /// Begins with the columns that the query declares.
    pub fn new(declared: Vec<(String, DataType)>) -> ColumnTypes {
        ColumnTypes {
            row: Observed::Nothing(DataType::Struct(declared)),
            added: 0,
        }
    }

    pub(crate) fn observe(&mut self, rows: &CellRows) -> Result<(), ExportError> {
        for row in rows.cells() {
            let observed = self.row.observe(&row, 0, &mut self.added);
            observed.map_err(Conflict::into_error)?;
        }
        Ok(())
    }

    /// At least one, and each name once.
    pub(crate) fn columns(&self) -> Vec<(String, DataType)> {
        match self.row.data_type() {
            DataType::Struct(all) if !all.is_empty() => Members::new(all).list().to_vec(),
            _ => vec![(PLACEHOLDER.to_owned(), DataType::Unknown)],
        }
    }
}

impl Observed {
    fn data_type(&self) -> DataType {
        match self {
            Observed::Nothing(declared) => declared.clone(),
            Observed::Scalar(candidates) => candidates.best().unwrap_or_default(),
            Observed::List(item) => DataType::List(Box::new(item.data_type())),
            Observed::Map(value) => DataType::Map(Box::new(value.data_type())),
            Observed::Struct(members) => {
                let all = members.list().iter();
                DataType::Struct(all.map(|it| (it.0.clone(), it.1.data_type())).collect())
            }
        }
    }

    /// For the first value, without having observed it.
    fn begin(declared: DataType, content: Content<'_>) -> Observed {
        let inner = |declared: DataType| Box::new(Observed::Nothing(declared));
        match (content, declared) {
            (_, DataType::Json) => Observed::Scalar(Candidates {
                kinds: vec![DataType::Json],
                digits: None,
            }),
            (Content::List, DataType::List(item)) => Observed::List(inner(*item)),
            (Content::List, _) => Observed::List(inner(DataType::Unknown)),
            (Content::Object, DataType::Map(value)) => Observed::Map(inner(*value)),
            (Content::Object, DataType::Struct(members)) => {
                let all = members.into_iter();
                Observed::Struct(Members::new(all.map(|it| (it.0, Observed::Nothing(it.1)))))
            }
            (Content::Object, _) => Observed::Struct(Members::new([])),
            (_, declared) => Observed::Scalar(Candidates {
                kinds: [declared].into_iter().chain(CHOICES).collect(),
                digits: Some((0, 0)),
            }),
        }
    }

    fn observe(
        &mut self,
        cell: &Cell<'_>,
        depth: usize,
        added: &mut usize,
    ) -> Result<(), Conflict> {
        let content = cell.content();
        if matches!(content, Content::Null) {
            return Ok(());
        }
        let mut is_first = false;
        if let Observed::Nothing(declared) = self {
            is_first = true;
            *self = Observed::begin(std::mem::take(declared), content);
        }
        let mut result = Ok(());
        let visited = match (self, content) {
            (Observed::Scalar(candidates), _) => return candidates.observe(cell, depth, is_first),
            _ if depth > DEPTH_MAX => None,
            (Observed::List(item), Content::List) => cell.each_item(&mut |value| {
                if result.is_ok() {
                    result = item.observe(&value, depth + 1, added);
                }
            }),
            (Observed::Map(entry), Content::Object) => cell.each_member(&mut |_, value| {
                if result.is_ok() {
                    result = entry.observe(&value, depth + 1, added);
                }
            }),
            (Observed::Struct(members), Content::Object) => {
                let mut next = 0;
                cell.each_member(&mut |name, value| {
                    if result.is_ok() {
                        result = place_of(members, name, (&mut next, is_first), added)
                            .and_then(|place| members.at(place).observe(&value, depth + 1, added))
                            .map_err(|conflict| conflict.within(name));
                    }
                })
            }
            (Observed::List(_), _) => return Err(Conflict::after(cell, "lists")),
            _ => return Err(Conflict::after(cell, "objects")),
        };
        visited.ok_or_else(|| Conflict::new(format!("nests more than {DEPTH_MAX} levels deep")))?;
        result
    }
}

/// Finds or adds a member, and moves `next` behind it. The first object decides the order, because
/// a declared column may come after the fields of `*`.
fn place_of(
    members: &mut Members<Observed>,
    name: &str,
    (next, is_first): (&mut usize, bool),
    added: &mut usize,
) -> Result<usize, Conflict> {
    let place = if let Some(known) = members.find(name, *next) {
        known
    } else {
        *added += 1 + name.len() / NAME_BYTES;
        if *added > COLUMNS_MAX {
            return Err(Conflict::new(format!(
                "would be one of more than {COLUMNS_MAX} columns and members"
            )));
        }
        let place = if is_first {
            *next
        } else {
            members.list().len()
        };
        members.insert(place, name.to_owned(), Observed::Nothing(DataType::Unknown));
        place
    };
    *next = place + 1;
    Ok(place)
}

impl Candidates {
    fn best(&self) -> Option<DataType> {
        let decimal = || self.digits.map(|it| DataType::Decimal(DIGITS_MAX, it.1));
        self.kinds.first().cloned().or_else(decimal)
    }

    fn observe(&mut self, cell: &Cell<'_>, depth: usize, is_first: bool) -> Result<(), Conflict> {
        let before = self.best();
        self.kinds.retain(|kind| stored(kind, cell).is_some());
        self.digits = self.digits.and_then(|(whole, scale)| {
            let (units, own_scale) = cell.decimal()?;
            let digits = units.unsigned_abs().checked_ilog10().map_or(0, |it| it + 1);
            let whole = whole.max(u8::try_from(digits).ok()?.saturating_sub(own_scale));
            let scale = scale.max(own_scale);
            (whole + scale <= DIGITS_MAX).then_some((whole, scale))
        });
        if !self.kinds.is_empty() || self.digits.is_some() {
            return Ok(());
        }
        Err(match (cell.content(), before) {
            (Content::LongNumber, _) => Conflict {
                // Only a cast of a list or an object keeps the text.
                cast: if depth == 1 { "DOUBLE" } else { "VARCHAR" },
                ..Conflict::new(format!(
                    "has the number {}, which needs rounding",
                    String::from_utf8_lossy(&cell.json())
                        .chars()
                        .take(80)
                        .collect::<String>()
                ))
            },
            (_, Some(before)) if !is_first => Conflict::after(cell, values_of(&before)),
            _ => Conflict::new(format!(
                "has {}, for which Parquet has no type",
                cell.described()
            )),
        })
    }
}

/// The values of a type, for a message.
fn values_of(kind: &DataType) -> &'static str {
    match kind {
        DataType::Bool => "booleans",
        DataType::Int | DataType::Unsigned => "whole numbers",
        DataType::Double => "doubles",
        DataType::Decimal(..) => "decimals",
        DataType::Bytes => "bytes",
        DataType::Date => "dates",
        DataType::TimeOfDay(_) => "times of day",
        DataType::Timestamp { is_local: true, .. } => "local timestamps",
        DataType::Timestamp { .. } => "timestamps",
        _ => "texts",
    }
}

impl Conflict {
    fn new(problem: String) -> Conflict {
        Conflict {
            names: Vec::new(),
            problem,
            cast: "VARCHAR",
        }
    }

    fn after(cell: &Cell<'_>, earlier: &str) -> Conflict {
        Conflict::new(format!(
            "has {} after {earlier}, and no type holds both exactly",
            cell.described()
        ))
    }

    fn within(mut self, name: &str) -> Conflict {
        self.names.push(quoted(name));
        self
    }

    fn into_error(mut self) -> ExportError {
        self.names.reverse();
        ExportError::Misfit {
            path: self.names.join("."),
            column: self.names.first().cloned().unwrap_or_default(),
            problem: self.problem,
            cast: self.cast,
        }
    }
}
