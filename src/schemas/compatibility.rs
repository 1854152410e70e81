//! The levels of compatibility, and what a check reports. Each format has its rules in `compare`.

use std::fmt;

/// The most incompatibilities that one direction of a check reports.
pub(crate) const FINDINGS_MAX: usize = 50;
/// How deep a check follows types into each other.
pub(crate) const COMPARE_DEPTH_MAX: usize = 150;
/// The work of one direction of a check: about a second.
pub(crate) const COMPARE_UNITS: usize = 5_000_000;

/// A text names no format, level or policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a {what}; use one of {}", names.join(", "))]
pub struct UnknownName {
    pub(crate) text: String,
    pub(crate) what: &'static str,
    pub(crate) names: &'static [&'static str],
}

/// Declares an enum whose variants have names in the REST API.
macro_rules! named_enum {
    ($(#[$meta:meta])* $kind:ident, $what:literal:
     $($(#[$more:meta])* $variant:ident = $name:literal,)+) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
        #[derive(serde::Serialize, serde::Deserialize)]
        pub enum $kind {
            $($(#[$more])* #[serde(rename = $name)] $variant,)+
        }

        impl $kind {
            /// All variants.
            pub const ALL: [$kind; [$($name),+].len()] = [$($kind::$variant),+];

            /// The name in the REST API.
            pub fn name(self) -> &'static str {
                match self {
                    $($kind::$variant => $name,)+
                }
            }
        }

        impl std::fmt::Display for $kind {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.pad(self.name())
            }
        }

        impl std::str::FromStr for $kind {
            type Err = crate::UnknownName;

            fn from_str(text: &str) -> Result<$kind, Self::Err> {
                let mut all = $kind::ALL.into_iter();
                all.find(|one| one.name().eq_ignore_ascii_case(text)).ok_or_else(|| crate::UnknownName {
                    text: crate::error::brief(text),
                    what: $what,
                    names: &[$($name),+],
                })
            }
        }
    };
}
pub(crate) use named_enum;

named_enum! {
    /// Which changes a subject allows.
    Level, "compatibility level":
    /// Any change.
    None = "NONE",
    /// The new schema reads the data of the latest version.
    #[default]
    Backward = "BACKWARD",
    /// The new schema reads the data of all versions.
    BackwardTransitive = "BACKWARD_TRANSITIVE",
    /// The latest version reads the data of the new schema.
    Forward = "FORWARD",
    /// All versions read the data of the new schema.
    ForwardTransitive = "FORWARD_TRANSITIVE",
    /// Backward and forward.
    Full = "FULL",
    /// Backward and forward, with all versions.
    FullTransitive = "FULL_TRANSITIVE",
}

impl Level {
    /// Whether a new schema is checked against all versions, and not only the latest.
    pub fn is_transitive(self) -> bool {
        matches!(
            self,
            Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive
        )
    }

    pub(crate) fn is_backward(self) -> bool {
        !matches!(
            self,
            Level::None | Level::Forward | Level::ForwardTransitive
        )
    }

    pub(crate) fn is_forward(self) -> bool {
        !matches!(
            self,
            Level::None | Level::Backward | Level::BackwardTransitive
        )
    }
}

named_enum! {
    /// How JSON Schemas, and the logical types of Avro, are compared.
    Policy, "compatibility policy":
    /// The reader must accept every document that the writer accepts.
    #[default]
    Strict = "STRICT",
    /// Writers are trusted to send only the properties that they declare. Avro's scales and units
    /// may change.
    Lenient = "LENIENT",
}

/// One reason why a schema may not follow another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// The rule that broke, such as `TYPE_MISMATCH`.
    pub rule: &'static str,
    /// The place in the schema.
    pub path: String,
    /// What differs.
    pub message: String,
}

impl Incompatibility {
    /// The verdict of a check that has reached a limit.
    pub(crate) fn too_complex(path: &str) -> Incompatibility {
        Incompatibility {
            rule: "TOO_COMPLEX",
            path: path.to_owned(),
            message: "the schemas are too deep or too branched to compare; simplify them, or use the level NONE".to_owned(),
        }
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} at {}: {}",
            self.rule, self.path, self.message
        )
    }
}

/// What messages call the two schemas of a check.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Roles {
    pub(crate) reader: &'static str,
    pub(crate) writer: &'static str,
}

impl Roles {
    pub(crate) const BACKWARD: Roles = Roles {
        reader: "the new schema",
        writer: "the old schema",
    };
    pub(crate) const FORWARD: Roles = Roles {
        reader: "the old schema",
        writer: "the new schema",
    };
}
