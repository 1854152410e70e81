//! Exact arithmetic on JSON numbers. With doubles, 0.3 would not be a multiple of 0.1.

use std::cmp::Ordering;
use std::fmt;

use super::Dialect;

/// The digits that fit an `i128`. Later digits of a number are ignored.
const DIGITS_MAX: u32 = 38;
/// Larger exponents count as this one, so that sums of exponents fit an `i64`.
const EXPONENT_MAX: i64 = 1 << 60;

/// `digits` times ten to the power of `exponent`. `digits` does not end with a zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Decimal {
    digits: i128,
    exponent: i64,
}

impl Decimal {
    pub(crate) const ZERO: Decimal = Decimal {
        digits: 0,
        exponent: 0,
    };
    pub(crate) const ONE: Decimal = Decimal {
        digits: 1,
        exponent: 0,
    };

    /// The value of a valid JSON number.
    pub(crate) fn of(text: &str) -> Decimal {
        let (mantissa, exponent) = split_exponent(text);
        let mut value = Decimal {
            digits: 0,
            exponent,
        };
        let mut in_fraction = false;
        for byte in mantissa.bytes() {
            if byte == b'.' {
                in_fraction = true;
            } else if byte.is_ascii_digit() {
                if value.digits < 10_i128.pow(DIGITS_MAX - 1) {
                    value.digits = value.digits * 10 + i128::from(byte - b'0');
                } else {
                    value.exponent += 1;
                }
                value.exponent -= i64::from(in_fraction);
            }
        }
        if value.digits == 0 {
            return Decimal::ZERO;
        }
        while value.digits % 10 == 0 {
            value.digits /= 10;
            value.exponent += 1;
        }
        if text.starts_with('-') {
            value.digits = -value.digits;
        }
        value
    }

    pub(crate) fn is_whole(self) -> bool {
        self.exponent >= 0
    }

    /// The value times ten to the power of `scale`, if that is whole and fits.
    pub(crate) fn scaled(self, scale: u32) -> Option<i128> {
        let power = u32::try_from(self.exponent + i64::from(scale)).ok()?;
        self.digits.checked_mul(10_i128.checked_pow(power)?)
    }

    pub(crate) fn is_multiple_of(self, step: Decimal) -> bool {
        if self.digits == 0 || step.digits == 0 {
            return self.digits == 0;
        }
        let tens = self.exponent - step.exponent;
        let mut divisor = step.digits;
        for prime in [2, 5] {
            let mut left = tens;
            while left > 0 && divisor % prime == 0 {
                (divisor, left) = (divisor / prime, left - 1);
            }
        }
        tens >= 0 && self.digits % divisor == 0
    }

    fn length(self) -> u32 {
        self.digits.unsigned_abs().checked_ilog10().unwrap_or(0) + 1
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Decimal) -> Ordering {
        let size = |value: &Decimal| {
            let padded = value.digits.abs() * 10_i128.pow(DIGITS_MAX - value.length());
            (value.exponent + i64::from(value.length()), padded)
        };
        let signs = self.digits.signum().cmp(&other.digits.signum());
        signs.then_with(|| match self.digits {
            ..0 => size(other).cmp(&size(self)),
            _ => size(self).cmp(&size(other)),
        })
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Decimal) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(whole) = self.scaled(0) {
            return write!(formatter, "{whole}");
        }
        let sign = if self.digits < 0 { "-" } else { "" };
        let digits = self.digits.unsigned_abs().to_string();
        write!(formatter, "{sign}{}", big_decimal(&digits, self.exponent))
    }
}

fn split_exponent(text: &str) -> (&str, i64) {
    let Some(at) = text.bytes().position(|byte| byte | 0x20 == b'e') else {
        return (text, 0);
    };
    let exponent = &text[at + 1..];
    let beyond = if exponent.starts_with('-') {
        -EXPONENT_MAX
    } else {
        EXPONENT_MAX
    };
    let exponent = exponent.parse().unwrap_or(beyond);
    (&text[..at], exponent.clamp(-EXPONENT_MAX, EXPONENT_MAX))
}

/// A number as Java prints it after parsing it.
pub(super) fn as_java_prints(text: &str, dialect: Dialect) -> String {
    if !text.contains(['.', 'e', 'E']) {
        return if text == "-0" { "0" } else { text }.to_owned();
    }
    if dialect == Dialect::Avro {
        let value = text.parse::<f64>().ok().filter(|value| value.is_finite());
        return value.map_or_else(|| text.to_owned(), double);
    }
    let (mantissa, exponent) = split_exponent(text);
    if exponent.abs() == EXPONENT_MAX {
        return text.to_owned();
    }
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = exponent - i64::try_from(fraction.len()).unwrap_or(0);
    let digits = format!("{whole}{fraction}");
    match digits.trim_start_matches(['-', '0']) {
        "" => big_decimal("0", exponent),
        digits if text.starts_with('-') => format!("-{}", big_decimal(digits, exponent)),
        digits => big_decimal(digits, exponent),
    }
}

/// Java's `Double.toString`.
fn double(value: f64) -> String {
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    if text.contains('.') {
        text
    } else {
        text.replace('E', ".0E")
    }
}

/// Java's `BigDecimal.toString`, without the sign.
fn big_decimal(digits: &str, exponent: i64) -> String {
    let adjusted = exponent + i64::try_from(digits.len()).unwrap_or(0) - 1;
    match usize::try_from(-exponent) {
        Ok(0) => digits.to_owned(),
        Ok(scale) if adjusted >= -6 => {
            let padded = "0".repeat((scale + 1).saturating_sub(digits.len())) + digits;
            let (whole, fraction) = padded.split_at(padded.len() - scale);
            format!("{whole}.{fraction}")
        }
        _ => match digits.split_at(1) {
            (first, "") => format!("{first}E{adjusted:+}"),
            (first, rest) => format!("{first}.{rest}E{adjusted:+}"),
        },
    }
}
