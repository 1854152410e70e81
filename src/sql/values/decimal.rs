//! Exact numbers of up to 38 digits. With a scale of 0 they also serve as DuckDB's `HUGEINT`.

use std::cmp::Ordering;
use std::fmt;

pub(crate) const DIGITS_MAX: u8 = 38;
const POWERS: [i128; DIGITS_MAX as usize + 1] = {
    let mut powers = [1; DIGITS_MAX as usize + 1];
    let mut at = 1;
    while at < powers.len() {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// `units` divided by ten to the power of `scale`. Packed, so that a value has 32 bytes.
#[derive(Debug, Clone, Copy, PartialEq)]
#[repr(C, packed(8))]
pub(crate) struct Decimal {
    pub(crate) units: i128,
    pub(crate) scale: u8,
}

impl Decimal {
    /// `None` if it has too many digits.
    pub(crate) fn new(units: i128, scale: u8) -> Option<Decimal> {
        let decimal = Decimal { units, scale };
        (scale <= DIGITS_MAX && decimal.fits(DIGITS_MAX)).then_some(decimal)
    }

    pub(crate) fn of(number: i64) -> Decimal {
        let units = number.into();
        Decimal { units, scale: 0 }
    }

    /// Reads digits with an optional sign and point.
    pub(crate) fn parse(text: &str) -> Option<Decimal> {
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let mut units: i128 = 0;
        for digit in whole.chars().chain(fraction.chars()) {
            units = units.checked_mul(10)?;
            units = units.checked_add(digit.to_digit(10)?.into())?;
        }
        let units = if text.starts_with('-') { -units } else { units };
        Decimal::new(units, fraction.len().try_into().ok()?)
    }

    /// The same for a number of JSON, which may have an exponent.
    pub(crate) fn of_json(text: &str) -> Option<Decimal> {
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let number = Decimal::parse(digits)?.shortest();
        let scale = i32::from(number.scale).checked_sub(exponent.parse().ok()?)?;
        let factor = 10_i128.checked_pow(scale.min(0).unsigned_abs())?;
        Decimal::new(
            number.units.checked_mul(factor)?,
            scale.max(0).try_into().ok()?,
        )
    }

    pub(crate) fn fits(self, digits: u8) -> bool {
        self.units.unsigned_abs() < POWERS[usize::from(digits)].unsigned_abs()
    }

    /// The units of the number 1.
    pub(crate) fn one(self) -> i128 {
        POWERS[usize::from(self.scale)]
    }

    /// Rounds half away from zero. `digits` may be negative.
    pub(crate) fn rounded(self, digits: i64) -> Option<Decimal> {
        let dropped = i64::from(self.scale).saturating_sub(digits);
        if dropped <= 0 {
            return Some(self);
        }
        let scale = u8::try_from(digits).unwrap_or(0);
        let Some(step) = u32::try_from(dropped)
            .ok()
            .and_then(|n| 10_i128.checked_pow(n))
        else {
            return Decimal::new(0, scale);
        };
        let units = (self.units + self.units.signum() * (step / 2)) / step;
        let zeros = u32::try_from(-digits).unwrap_or(0);
        Decimal::new(units.checked_mul(10_i128.pow(zeros))?, scale)
    }

    pub(crate) fn with_scale(self, scale: u8) -> Option<Decimal> {
        match scale.checked_sub(self.scale) {
            Some(more) => {
                let factor = 10_i128.checked_pow(more.into())?;
                Decimal::new(self.units.checked_mul(factor)?, scale)
            }
            None => self.rounded(scale.into()),
        }
    }

    /// Applies `operation` to the units of both at the larger scale.
    pub(crate) fn aligned(
        self,
        other: Decimal,
        operation: fn(i128, i128) -> Option<i128>,
    ) -> Option<Decimal> {
        let scale = self.scale.max(other.scale);
        let one = self.with_scale(scale)?;
        let two = other.with_scale(scale)?;
        Decimal::new(operation(one.units, two.units)?, scale)
    }

    pub(crate) fn compare(self, other: Decimal) -> Ordering {
        if self.scale == other.scale {
            return i128::cmp(&{ self.units }, &{ other.units });
        }
        let scale = self.scale.max(other.scale);
        let parts = |number: Decimal| {
            let factor = 10_i128.pow((scale - number.scale).into());
            let one = number.one();
            (number.units / one, number.units % one * factor)
        };
        parts(self).cmp(&parts(other))
    }

    /// The decimal that a double prints as.
    pub(crate) fn of_double(number: f64) -> Option<Decimal> {
        Decimal::parse(&number.to_string())
    }

    /// Without zeros at the end of its fraction.
    pub(crate) fn shortest(mut self) -> Decimal {
        while self.scale > 0 && self.units % 10 == 0 {
            self = Decimal {
                units: self.units / 10,
                scale: self.scale - 1,
            };
        }
        self
    }

    pub(crate) fn double(self) -> f64 {
        // The division gives the nearest double only if both its sides are exact.
        if (self.units.unsigned_abs() >= 1 << 53 || self.scale > 22) && super::edition::is_typed() {
            return self.to_string().parse().unwrap_or(f64::NAN);
        }
        self.units as f64 / self.one() as f64
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = self.units.abs();
        let one = self.one();
        let sign = if self.units < 0 { "-" } else { "" };
        write!(formatter, "{sign}{}", units / one)?;
        match usize::from(self.scale) {
            0 => Ok(()),
            width => write!(formatter, ".{:0width$}", units % one),
        }
    }
}
