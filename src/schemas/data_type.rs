//! The types that a schema declares at any depth, so that a file has them without a record.

use crate::{FieldOutline, Moment, TimeForm};

/// Deeper values, and those of a type that contains itself, are declared as [`DataType::Json`].
pub(crate) const DEPTH_MAX: usize = 30;
/// Named types can multiply each other. After this many records, others are declared as unknown.
pub(crate) const RECORDS_MAX: usize = 200;

/// The type of the values that a decoder gives for a field. Each value may also be null.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum DataType {
    /// Only the values can tell.
    #[default]
    Unknown,
    /// True or false.
    Bool,
    /// A whole number of 64 bits.
    Int,
    /// The same without a sign.
    Unsigned,
    /// A float or a double.
    Double,
    /// With a precision of at most 38, and a scale that is not larger.
    Decimal(u8, u8),
    /// A string, or the symbol of an enum.
    Text,
    /// Bytes.
    Bytes,
    /// A day.
    Date,
    /// A time of day, in [`TimeForm::MicrosOfDay`] or [`TimeForm::NanosOfDay`].
    TimeOfDay(TimeForm),
    /// An instant, or the reading of a local clock.
    Timestamp {
        /// [`TimeForm::Millis`], [`TimeForm::Micros`] or [`TimeForm::Nanos`].
        unit: TimeForm,
        /// As [`Moment::is_local`].
        is_local: bool,
    },
    /// Values without a fixed shape.
    Json,
    /// With the type of its items.
    List(Box<DataType>),
    /// From any texts to values of this type.
    Map(Box<DataType>),
    /// With the name and the type of each member.
    Struct(Vec<(String, DataType)>),
}

impl DataType {
    /// An instant in this unit.
    pub const fn instant(unit: TimeForm) -> DataType {
        DataType::Timestamp {
            unit,
            is_local: false,
        }
    }

    /// Unknown unless a decimal of 38 digits can have this scale.
    pub fn decimal(precision: u32, scale: u32) -> DataType {
        match (u8::try_from(precision.min(38)), u8::try_from(scale)) {
            (Ok(precision @ 1..), Ok(scale)) if scale <= precision => {
                DataType::Decimal(precision, scale)
            }
            _ => DataType::Unknown,
        }
    }

    /// The type of all times that have the form of this one.
    pub(crate) fn of_time(time: Moment) -> DataType {
        let is_local = time.is_local;
        match time.form {
            TimeForm::Days | TimeForm::IsoDate => DataType::Date,
            TimeForm::MillisOfDay | TimeForm::MicrosOfDay => {
                DataType::TimeOfDay(TimeForm::MicrosOfDay)
            }
            TimeForm::NanosOfDay => DataType::TimeOfDay(TimeForm::NanosOfDay),
            TimeForm::Iso | TimeForm::Protobuf => DataType::Timestamp {
                unit: TimeForm::Nanos,
                is_local,
            },
            unit => DataType::Timestamp { unit, is_local },
        }
    }

    /// The plain types at the top of a JSON Schema.
    pub(crate) fn of_json_fields(fields: Vec<FieldOutline>) -> DataType {
        let member = |mut field: FieldOutline| {
            let kind = match &*field.type_name {
                "boolean" => DataType::Bool,
                "integer" => DataType::Int,
                "number" => DataType::Double,
                "string" => DataType::Text,
                _ => DataType::Unknown,
            };
            (field.names.swap_remove(0), kind)
        };
        DataType::Struct(fields.into_iter().map(member).collect())
    }
}
