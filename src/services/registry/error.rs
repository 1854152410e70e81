//! Refusals, with Confluent's error codes.

use streambus_schemas::SchemaError;

/// Why a request is refused. Its first three digits are the HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 400,
    NoSuchPath = 404,
    WrongMethod = 405,
    Denied = 40301,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    InvalidRuleSet = 42210,
    ContextNotEmpty = 42211,
    /// The topic cannot be used. Nothing was changed.
    Store = 50001,
    /// No answer in time. A change may still take effect.
    Timeout = 50002,
}

impl Code {
    pub(crate) fn number(self) -> u16 {
        self as u16
    }

    pub(crate) fn status(self) -> u16 {
        match self.number() {
            status @ ..1_000 => status,
            number => number / 100,
        }
    }

    pub(crate) fn because(self, message: impl Into<String>) -> RegistryError {
        RegistryError {
            code: self,
            message: message.into(),
        }
    }
}

/// The answer to a request that is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RegistryError {
    pub(crate) code: Code,
    pub(crate) message: String,
}

/// Stands for reasons that the caller may not learn.
pub(crate) const HIDDEN_REASONS: &str =
    "the details involve a subject that the user may not read; ask a user who may";

impl RegistryError {
    /// The same refusal without what it says about other subjects.
    pub(crate) fn without_reasons(self) -> RegistryError {
        let what = match self.code {
            Code::Incompatible => "The schema is incompatible with an earlier one",
            Code::Referenced => "Other schemas refer to it",
            _ => return self,
        };
        self.code.because(format!("{what}; {HIDDEN_REASONS}"))
    }
}

pub(crate) type Result<T, E = RegistryError> = std::result::Result<T, E>;

impl From<SchemaError> for RegistryError {
    fn from(error: SchemaError) -> RegistryError {
        match error {
            SchemaError::Invalid(why) => {
                Code::InvalidSchema.because(format!("Invalid schema: {why}"))
            }
            SchemaError::TooLarge(why) => Code::TooLarge.because(why),
        }
    }
}

/// The start of a client's text, for a message.
pub(crate) fn short(text: &str) -> &str {
    &text[..text.floor_char_boundary(200)]
}
