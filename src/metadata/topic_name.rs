//! The rules for topic names. They are exactly Kafka's, because clients check them too.

/// The longest topic name. Kafka needs the rest of a file name's 255 bytes for `-` and the
/// partition number.
pub const NAME_BYTES_MAX: usize = 249;

/// The broker's own topics.
pub const INTERNAL: [&str; 3] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
];

/// The name of the controllers' log. Kafka shows it as a topic in `DescribeQuorum` only.
pub const METADATA_LOG: &str = "__cluster_metadata";

/// Whether clients cannot create a topic of this name.
pub fn is_reserved(name: &str) -> bool {
    is_internal(name) || name == METADATA_LOG
}

/// Whether the topic is one of the broker's own.
pub fn is_internal(name: &str) -> bool {
    INTERNAL.contains(&name)
}

/// Why no topic can have a name. The messages are Kafka's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTopicName {
    /// The name is empty.
    #[error("Topic name is invalid: the empty string is not allowed")]
    Empty,
    /// The name is `.` or `..`.
    #[error("Topic name is invalid: '{0}' is not allowed")]
    Dots(String),
    /// The name has this many bytes. It is left out, because it can be as long as the request.
    #[error(
        "Topic name is invalid: its length {0} is longer than the max allowed length {NAME_BYTES_MAX}"
    )]
    TooLong(usize),
    /// This name, which is escaped, has an illegal character.
    #[error(
        "Topic name is invalid: '{0}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
    )]
    Characters(String),
}

/// Checks a name.
///
/// # Errors
/// Kafka's message about what is wrong.
pub fn check(name: &str) -> Result<(), InvalidTopicName> {
    if name.is_empty() {
        Err(InvalidTopicName::Empty)
    } else if name == "." || name == ".." {
        Err(InvalidTopicName::Dots(name.to_owned()))
    } else if name.len() > NAME_BYTES_MAX {
        Err(InvalidTopicName::TooLong(name.len()))
    } else if !name.bytes().all(is_legal) {
        Err(InvalidTopicName::Characters(
            name.escape_default().to_string(),
        ))
    } else {
        Ok(())
    }
}

fn is_legal(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')
}

/// The name with every `.` replaced by `_`, as metrics show it. Kafka refuses `a.b` if `a_b`
/// exists.
pub fn unified(name: &str) -> String {
    name.replace('.', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_kafkas_rules() {
        // Proves each rule with a valid and an invalid name.
        let longest = "x".repeat(NAME_BYTES_MAX);
        for good in [
            "a",
            "A-z_0.9",
            "...",
            "__consumer_offsets",
            longest.as_str(),
        ] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        let too_long = "x".repeat(NAME_BYTES_MAX + 1);
        for (bad, part) in [
            ("", "empty string"),
            (".", "'.' is not allowed"),
            ("..", "'..' is not allowed"),
            (too_long.as_str(), "longer than the max allowed length 249"),
            ("a/b", "'a/b' contains"),
            ("a\0b", "'a\\u{0}b' contains"),
            ("ü", "contains one or more characters"),
            ("a b", "contains one or more characters"),
        ] {
            let refused = check(bad).expect_err(bad).to_string();
            assert!(refused.contains(part), "{refused}");
        }
    }
}
