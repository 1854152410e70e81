//! Which values a column without parts takes, and how Parquet stores them.

use std::borrow::Cow;

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as PhysicalType};
use parquet::schema::types::Type;
use streambus_schemas::{DataType, Moment, TimeForm};
use streambus_sql::{Cell, Content};

/// A decimal with more digits takes 16 bytes, and not 8.
const NARROW_DIGITS_MAX: u8 = 18;
pub(crate) const WIDE_BYTES: usize = 16;
/// A double holds each whole number up to this one.
const EXACT_DOUBLE_MAX: u64 = 1 << 53;
const DAY_NANOS: i128 = 86_400 * 1_000_000_000;

/// A value in one of Parquet's physical types.
pub(crate) enum Stored<'a> {
    Bool(bool),
    Int32(i32),
    Int64(i64),
    Double(f64),
    Wide([u8; WIDE_BYTES]),
    Bytes(Cow<'a, [u8]>),
}

/// `None` unless a column of this type holds the value exactly. The value is not NULL.
#[inline]
pub(crate) fn stored<'a>(kind: &DataType, cell: &'a Cell<'_>) -> Option<Stored<'a>> {
    Some(match (kind, cell.content()) {
        (DataType::Bool, Content::Bool(value)) => Stored::Bool(value),
        (DataType::Int, Content::Int(number))
        | (DataType::Unsigned, Content::Int(number @ 0..)) => Stored::Int64(number),
        // A decoder makes a decimal of only those whole numbers that have no other type.
        (DataType::Unsigned, Content::Decimal(units, 0)) if units > i128::from(i64::MAX) => {
            Stored::Int64(u64::try_from(units).ok()?.cast_signed())
        }
        (DataType::Double, Content::Double(number)) => Stored::Double(number),
        #[allow(clippy::cast_precision_loss, reason = "the guard rules it out")]
        (DataType::Double, Content::Int(number)) if number.unsigned_abs() <= EXACT_DOUBLE_MAX => {
            Stored::Double(number as f64)
        }
        (DataType::Decimal(precision, scale), _) => decimal(*precision, *scale, cell)?,
        (DataType::Text | DataType::Bytes, Content::Text(text)) => {
            Stored::Bytes(text.as_bytes().into())
        }
        (DataType::Bytes, Content::Bytes(bytes)) => Stored::Bytes(bytes.into()),
        (DataType::Json, _) => Stored::Bytes(cell.json().into()),
        (_, Content::Time(moment)) => time(kind, moment)?,
        // Parquet has no struct without members.
        (DataType::Struct(_), Content::Object) => {
            let mut is_empty = true;
            cell.each_member(&mut |_, _| is_empty = false)?;
            is_empty.then_some(Stored::Bytes(Cow::Borrowed(b"{}")))?
        }
        _ => return None,
    })
}

fn decimal(precision: u8, scale: u8, cell: &Cell<'_>) -> Option<Stored<'static>> {
    let (units, own_scale) = cell.decimal()?;
    let units = units.checked_mul(10_i128.pow(scale.checked_sub(own_scale)?.into()))?;
    if units.unsigned_abs() >= 10_u128.pow(precision.into()) {
        return None;
    }
    Some(match precision {
        ..=NARROW_DIGITS_MAX => Stored::Int64(units.try_into().ok()?),
        _ => Stored::Wide(units.to_be_bytes()),
    })
}

fn time(kind: &DataType, moment: Moment) -> Option<Stored<'static>> {
    let nanos = moment.nanos;
    let count = |unit| Moment::new(nanos, unit).count();
    let is_date = matches!(moment.form, TimeForm::Days | TimeForm::IsoDate);
    let is_of_day = moment.form.is_of_day();
    match *kind {
        DataType::Date if is_date => count(TimeForm::Days)?.try_into().ok().map(Stored::Int32),
        DataType::TimeOfDay(unit) if is_of_day && (0..DAY_NANOS).contains(&nanos) => {
            count(unit).map(Stored::Int64)
        }
        DataType::Timestamp { unit, is_local }
            if !is_date && !is_of_day && is_local == moment.is_local =>
        {
            count(unit).map(Stored::Int64)
        }
        _ => None,
    }
}

/// The column in the file's schema.
pub(crate) fn field(name: &str, kind: &DataType, repetition: Repetition) -> Type {
    use PhysicalType::{BOOLEAN, BYTE_ARRAY, DOUBLE, FIXED_LEN_BYTE_ARRAY, INT32, INT64};
    let unit = |form| match form {
        TimeForm::Millis => TimeUnit::MILLIS,
        TimeForm::Micros | TimeForm::MicrosOfDay => TimeUnit::MICROS,
        _ => TimeUnit::NANOS,
    };
    let of = |physical, logical| {
        let builder = Type::primitive_type_builder(name, physical);
        builder.with_logical_type(logical)
    };
    let builder = match *kind {
        DataType::Unknown => of(INT32, Some(LogicalType::Unknown)),
        DataType::Bool => of(BOOLEAN, None),
        DataType::Int => of(INT64, None),
        DataType::Unsigned => of(INT64, Some(LogicalType::integer(64, false))),
        DataType::Double => of(DOUBLE, None),
        DataType::Decimal(precision, scale) => {
            let logical = Some(LogicalType::decimal(scale.into(), precision.into()));
            let builder = match precision {
                ..=NARROW_DIGITS_MAX => of(INT64, logical),
                _ => of(FIXED_LEN_BYTE_ARRAY, logical).with_length(16),
            };
            builder
                .with_precision(precision.into())
                .with_scale(scale.into())
        }
        DataType::Bytes => of(BYTE_ARRAY, None),
        DataType::Date => of(INT32, Some(LogicalType::Date)),
        DataType::TimeOfDay(form) => of(INT64, Some(LogicalType::time(false, unit(form)))),
        DataType::Timestamp {
            unit: form,
            is_local,
        } => of(INT64, Some(LogicalType::timestamp(!is_local, unit(form)))),
        _ => of(BYTE_ARRAY, Some(LogicalType::String)),
    };
    let built = builder.with_repetition(repetition).build();
    built.expect("each logical type above suits its physical type")
}

/// The type of a `CAST` that holds such values. Text holds any that has no type of its own.
pub(crate) fn cast_to(kind: &DataType) -> String {
    match kind {
        DataType::Bool => "BOOLEAN",
        DataType::Int => "BIGINT",
        DataType::Unsigned => "DECIMAL(20, 0)",
        DataType::Double => "DOUBLE",
        DataType::Decimal(precision, scale) => return format!("DECIMAL({precision}, {scale})"),
        DataType::Date => "DATE",
        DataType::Timestamp {
            unit: TimeForm::Nanos,
            ..
        } => "TIMESTAMP_NS",
        DataType::Timestamp { .. } => "TIMESTAMP",
        _ => "VARCHAR",
    }
    .to_owned()
}
