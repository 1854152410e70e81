//! The logical types of Kafka Connect and Debezium. Their converters put these names beside a
//! plain type, so only the name tells days from microseconds.

use crate::datum::units_of;
use crate::{Datum, Moment, TimeForm};

/// What a number, some bytes or a record of a connector stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectType {
    /// A number that counts in this form.
    Time(TimeForm),
    /// A number of microseconds.
    Duration,
    /// The units of a decimal. The schema has the scale.
    Decimal,
    /// A record of `scale` and `value`.
    VariableDecimal,
}

impl ConnectType {
    /// The type with this full name. Those that are text need none.
    pub fn named(name: &str) -> Option<ConnectType> {
        let (package, name) = name.rsplit_once('.')?;
        let packages = [
            "org.apache.kafka.connect.data",
            "io.debezium.time",
            "io.debezium.data",
        ];
        Some(match name {
            _ if !packages.contains(&package) => return None,
            "Date" => Self::Time(TimeForm::Days),
            "Time" => Self::Time(TimeForm::MillisOfDay),
            "MicroTime" => Self::Time(TimeForm::MicrosOfDay),
            "NanoTime" => Self::Time(TimeForm::NanosOfDay),
            "Timestamp" => Self::Time(TimeForm::Millis),
            "MicroTimestamp" => Self::Time(TimeForm::Micros),
            "NanoTimestamp" => Self::Time(TimeForm::Nanos),
            "MicroDuration" => Self::Duration,
            "Decimal" => Self::Decimal,
            "VariableScaleDecimal" => Self::VariableDecimal,
            _ => return None,
        })
    }

    /// What a whole number of this type means.
    pub fn of_number(self, number: i64) -> Datum<'static> {
        match self {
            Self::Time(form) => Datum::Time(Moment::new(0, form).with_count(number)),
            Self::Duration => {
                Datum::Duration(Box::new(Datum::Int(number)), i128::from(number) * 1000)
            }
            Self::Decimal | Self::VariableDecimal => Datum::Int(number),
        }
    }

    /// The decimal with these big-endian units. `None` if it has more than 38 digits.
    pub fn decimal(units: &[u8], scale: i64) -> Option<Datum<'static>> {
        Datum::of_units(units_of(units)?, i32::try_from(scale).ok()?.into())
    }
}
