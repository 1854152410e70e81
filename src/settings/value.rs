//! Checks the values of settings, with Kafka's types and error texts.

/// The type of a setting. The numbers are those of `DescribeConfigs`.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`.
    Boolean = 1,
    /// A text.
    String = 2,
    /// 32 bits.
    Int = 3,
    /// 16 bits.
    Short = 4,
    /// 64 bits.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// Texts separated by commas.
    List = 7,
    /// The name of a Java class.
    Class = 8,
    /// A text that is never shown.
    Password = 9,
}

impl Kind {
    /// The number in `DescribeConfigs`.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// Whether its values are whole numbers.
    pub fn is_whole_number(self) -> bool {
        matches!(self, Kind::Int | Kind::Short | Kind::Long)
    }

    /// Whether its values are numbers.
    pub fn is_number(self) -> bool {
        self.is_whole_number() || self == Kind::Double
    }

    /// Kafka's name of the type.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Boolean => "BOOLEAN",
            Kind::String => "STRING",
            Kind::Int => "INT",
            Kind::Short => "SHORT",
            Kind::Long => "LONG",
            Kind::Double => "DOUBLE",
            Kind::List => "LIST",
            Kind::Class => "CLASS",
            Kind::Password => "PASSWORD",
        }
    }
}

/// The allowed values.
#[derive(Copy, Clone, Debug, PartialEq)]
pub enum Bound {
    /// All values of the type.
    Any,
    /// Numbers from this one on.
    AtLeast(i64),
    /// Numbers in this range, both ends included.
    Between(i64, i64),
    /// Numbers in this range, or one other number.
    BetweenOr(i64, i64, i64),
    /// Real numbers in this range, both ends included.
    Real(f64, f64),
    /// One of these texts. For a list, each item must be one of them.
    OneOf(&'static [&'static str]),
    /// `true`, `false` or this word, in any case.
    BooleanOr(&'static str),
    /// A list of `partition:broker`, or `*`.
    ThrottledReplicas,
    /// A text of 1 to this many bytes, without control characters.
    TextBytes(usize),
}

impl Bound {
    /// An allowed value as it is shown. A word that may be typed in any case has one spelling.
    pub(crate) fn spelling(self, value: &str) -> String {
        match self {
            Bound::BooleanOr(_) => value.trim().to_ascii_lowercase(),
            _ => value.to_owned(),
        }
    }

    /// The allowed values in words. Empty if the type says enough.
    pub fn words(self, kind: Kind) -> String {
        match self {
            Bound::Any | Bound::ThrottledReplicas => String::new(),
            Bound::AtLeast(least) => format!("of at least {least}"),
            Bound::Between(least, most) => format!("from {least} to {most}"),
            Bound::BetweenOr(least, most, other) => format!("from {least} to {most}, or {other}"),
            Bound::Real(least, most) => format!("from {least} to {most}"),
            Bound::OneOf(names) if kind == Kind::List => {
                format!("a list, with commas, of {}", names.join(" "))
            }
            Bound::OneOf(names) => format!("one of {}", names.join(" ")),
            Bound::BooleanOr(word) => format!("one of true false {word}"),
            Bound::TextBytes(most) => {
                format!("of 1 to {most} bytes without control characters")
            }
        }
    }
}

/// Checks a trimmed value.
///
/// # Errors
/// Kafka's sentence about the problem.
pub(crate) fn check_value(kind: Kind, bound: Bound, value: &str) -> Result<(), String> {
    let number = match kind {
        Kind::Boolean => {
            return match value.to_ascii_lowercase().as_str() {
                "true" | "false" => Ok(()),
                _ => Err("Expected value to be either true or false".to_owned()),
            };
        }
        Kind::Double => return real(value, bound),
        Kind::List => return list(bound, value),
        Kind::String | Kind::Class | Kind::Password => return text(bound, value),
        Kind::Int => value.parse::<i32>().map(i64::from).ok(),
        Kind::Short => value.parse::<i16>().map(i64::from).ok(),
        Kind::Long => value.parse::<i64>().ok(),
    };
    let Some(number) = number else {
        return Err(format!("Not a number of type {}", kind.name()));
    };
    match bound {
        Bound::AtLeast(least) | Bound::Between(least, _) if number < least => {
            Err(format!("Value must be at least {least}"))
        }
        Bound::Between(_, most) if number > most => {
            Err(format!("Value must be no more than {most}"))
        }
        Bound::BetweenOr(least, most, other)
            if number != other && !(least..=most).contains(&number) =>
        {
            Err(format!(
                "Value must be between {least} and {most} or equal to {other}"
            ))
        }
        _ => Ok(()),
    }
}

fn real(value: &str, bound: Bound) -> Result<(), String> {
    let Ok(number) = value.parse::<f64>() else {
        return Err("Not a number of type DOUBLE".to_owned());
    };
    match bound {
        Bound::Real(least, _) if number < least => Err(format!("Value must be at least {least}")),
        Bound::Real(_, most) if number > most => Err(format!("Value must be no more than {most}")),
        Bound::Real(..) if number.is_nan() => Err("Not a number of type DOUBLE".to_owned()),
        _ => Ok(()),
    }
}

fn text(bound: Bound, value: &str) -> Result<(), String> {
    match bound {
        Bound::OneOf(names) if !names.contains(&value) => {
            Err(format!("String must be one of: {}", names.join(", ")))
        }
        Bound::BooleanOr(word) if !["true", "false", word].contains(&&*value.to_lowercase()) => {
            Err(format!("String must be one of: true, false, {word}"))
        }
        Bound::TextBytes(most)
            if !(1..=most).contains(&value.len()) || value.chars().any(char::is_control) =>
        {
            Err(format!(
                "Value must be of 1 to {most} bytes without control characters"
            ))
        }
        _ => Ok(()),
    }
}

/// Items may repeat, as in Kafka.
fn list(bound: Bound, value: &str) -> Result<(), String> {
    let items = list_items(value);
    for item in &items {
        match bound {
            Bound::OneOf(names) if !names.contains(item) => {
                return Err(format!("String must be one of: {}", names.join(", ")));
            }
            Bound::ThrottledReplicas if !is_throttled_replica(item) && items != ["*"] => {
                return Err(
                    "must be the literal '*' or a list of replicas in the following format: \
                     [partitionId]:[brokerId],[partitionId]:[brokerId],..."
                        .to_owned(),
                );
            }
            _ => {}
        }
    }
    Ok(())
}

fn is_throttled_replica(item: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    item.split_once(':')
        .is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
}

/// The items of a list. Empty if the text is empty.
pub fn list_items(value: &str) -> Vec<&str> {
    value
        .split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
        .collect()
}

/// The longest unknown name that is compared with the known ones. A client's name may be as long as
/// its request, and comparing takes time proportional to both lengths.
const COMPARED_BYTES_MAX: usize = 249;

/// The known name that is most similar to an unknown one, if it is similar enough.
pub fn suggestion<'a>(unknown: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    const NEAR: f64 = 0.85;
    if unknown.len() > COMPARED_BYTES_MAX {
        return None;
    }
    known
        .map(|name| (strsim::jaro_winkler(unknown, name), name))
        .filter(|(nearness, _)| *nearness >= NEAR)
        .max_by(|one, other| one.0.total_cmp(&other.0))
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_judged_as_kafka_does() {
        // Proves the border of each type and bound, and Kafka's sentences.
        const CODECS: Bound = Bound::OneOf(&["gzip", "zstd"]);
        const POLICIES: Bound = Bound::OneOf(&["compact", "delete"]);
        let at_least_0 = Bound::AtLeast(0);
        let to_17 = Bound::Between(1, 17);
        let to_9 = Bound::BetweenOr(1, 9, -1);
        let share = Bound::Real(0.0, 1.0);
        let short = Bound::TextBytes(3);
        let cases: &[(Kind, Bound, &str, &str)] = &[
            (Kind::Boolean, Bound::Any, "true", ""),
            (Kind::Boolean, Bound::Any, "TRUE", ""),
            (Kind::Boolean, Bound::Any, "1", "either true or false"),
            (Kind::Int, at_least_0, "0", ""),
            (Kind::Int, at_least_0, "-1", "Value must be at least 0"),
            (Kind::Int, Bound::Any, "2147483648", "number of type INT"),
            (Kind::Short, Bound::Any, "32768", "number of type SHORT"),
            (Kind::Long, Bound::AtLeast(-1), "9223372036854775807", ""),
            (Kind::Long, Bound::Any, "9223372036854775808", "type LONG"),
            (Kind::Long, Bound::Any, "", "Not a number of type LONG"),
            (Kind::Int, to_17, "17", ""),
            (Kind::Int, to_17, "18", "Value must be no more than 17"),
            (Kind::Int, to_9, "-1", ""),
            (Kind::Int, to_9, "0", "between 1 and 9 or equal to -1"),
            (Kind::Double, share, "0.5", ""),
            (Kind::Double, share, "1.5", "Value must be no more than 1"),
            (Kind::Double, share, "NaN", "Not a number"),
            (Kind::String, CODECS, "zstd", ""),
            (Kind::String, CODECS, "brotli", "must be one of: gzip, zstd"),
            (Kind::String, short, "abc", ""),
            (Kind::String, short, "", "1 to 3 bytes"),
            (Kind::String, short, "abcd", "1 to 3 bytes"),
            (Kind::String, short, "a\n", "control characters"),
            (Kind::List, POLICIES, "compact, delete", ""),
            (Kind::List, POLICIES, "", ""),
            (Kind::List, POLICIES, "shred", "one of: compact, delete"),
            (Kind::List, POLICIES, "delete,delete", ""),
            (Kind::List, Bound::ThrottledReplicas, "*", ""),
            (Kind::List, Bound::ThrottledReplicas, "0:1,1:1", ""),
            (Kind::List, Bound::ThrottledReplicas, "0-1", "the literal"),
        ];
        for (kind, bound, value, expected) in cases {
            match check_value(*kind, *bound, value) {
                Ok(()) => assert_eq!(*expected, "", "{value:?} as {kind:?} {bound:?}"),
                Err(why) => assert!(
                    !expected.is_empty() && why.contains(expected),
                    "{value:?}: {why}"
                ),
            }
        }
    }

    #[test]
    fn a_suggestion_is_near_or_absent() {
        // Proves that a slip is mended and that nonsense is not guessed at.
        let known = || ["retention.ms", "segment.ms"].into_iter();
        assert_eq!(suggestion("retenton.ms", known()), Some("retention.ms"));
        assert_eq!(suggestion("colour", known()), None);
        assert_eq!(suggestion(&"retention.ms".repeat(99), known()), None);
    }
}
